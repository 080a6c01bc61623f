//! Finds the program of one of our packages in an installation, or gives the command that installs it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use nemesis::os::search_path::{find_file, path_folders};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::PLANTED;
use nemesis::os::shell::quoted;

/// The program `name`, with or without planted bugs, for a `workloads` that is installed in the folder `bin`.
///
/// # Errors
/// When it is neither there nor on `PATH`; the message says how to install it.
pub(super) fn find(bin: &Path, name: &str, planted: bool) -> Result<PathBuf> {
    let root = bin.parent().unwrap_or(bin);
    let planted_root = root.join("planted");
    let (file, elsewhere) = match planted {
        true => (
            format!("{name}-planted"),
            vec![planted_root.join("bin"), planted_root.join("release")],
        ),
        false => (name.to_owned(), vec![root.join("release")]),
    };
    let found = find_file(&file, [bin])
        .or_else(|| find_file(name, elsewhere))
        .or_else(|| find_file(&file, path_folders()));
    if let Some(found) = found {
        return Ok(std::path::absolute(found)?);
    }
    let missing = format!("{file} is not installed in {} or on PATH", bin.display());
    let Some(source) = source(root, name, name) else {
        let flag = if planted { " --planted" } else { "" };
        bail!(
            "{missing}; copy it there from the release archive, run `ci/install{flag}` in a checkout, or test \
             another system with --system"
        );
    };
    let (features, root) = match planted {
        true => (format!(" --features {PLANTED}"), planted_root.as_path()),
        false => (String::new(), root),
    };
    let root = quoted(&root.to_string_lossy());
    bail!("{missing}; install it with: cargo install --locked {source}{features} --root {root}")
}

/// Cargo's record of what it installed below a root: `NAME VERSION (SOURCE)` and the programs.
#[derive(Deserialize)]
struct Record {
    v1: BTreeMap<String, Vec<String>>,
}

/// The `cargo install` arguments that install the package `name` from the same source as `workloads`. `within` is
/// the package's folder in the repository.
pub(super) fn source(root: &Path, name: &str, within: &str) -> Option<String> {
    let record: Record = toml::from_str(&fs::read_to_string(root.join(".crates.toml")).ok()?).ok()?;
    let entry = record
        .v1
        .into_keys()
        .find(|entry| entry.starts_with("workloads "))?;
    let source = entry.split_once(" (")?.1.strip_suffix(')')?;
    if let Some(folder) = source.strip_prefix("path+file://") {
        let folder = percent_decode_str(folder).decode_utf8_lossy();
        let package = Path::new(&*folder).with_file_name(within);
        return Some(format!("--path {}", quoted(&package.to_string_lossy())));
    }
    let (url, commit) = source.strip_prefix("git+")?.rsplit_once('#')?;
    let url = url.split_once('?').map_or(url, |(url, _branch)| url);
    Some(format!("--git {} --rev {commit} {name}", quoted(url)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No program on anybody's `PATH` has this name.
    const NAME: &str = "kvnode-of-a-test";

    #[test]
    fn the_error_gives_the_command_that_installs_from_the_same_source() {
        let root = tempfile::tempdir().expect("a folder");
        let (bin, shown) = (root.path().join("bin"), root.path().display());
        let error = |source: &str, planted| {
            let record = format!("[v1]\n\"workloads 0.1.0 ({source})\" = [\"workloads\"]\n");
            fs::write(root.path().join(".crates.toml"), record).expect("written");
            find(&bin, NAME, planted).expect_err("not there").to_string()
        };
        let git = "git+https://example.com/ordeal?branch=main#0123abc";
        let from = format!("cargo install --locked --git https://example.com/ordeal --rev 0123abc {NAME}");
        for (error, command) in [
            (error(git, false), format!("{from} --root {shown}")),
            (
                error(git, true),
                format!("{from} --features planted-bugs --root {shown}/planted"),
            ),
            (
                error("path+file:///my%20code/workloads", false),
                format!("--path '/my code/{NAME}' --root {shown}"),
            ),
        ] {
            assert!(error.ends_with(&command), "{error}");
        }
    }

    #[test]
    fn programs_are_found_where_the_archive_and_cargo_put_them() {
        let root = tempfile::tempdir().expect("a folder");
        let bin = root.path().join("bin");
        let error = find(&bin, NAME, false).expect_err("not there").to_string();
        assert!(error.contains("release archive"), "{error}");
        for (file, planted) in [
            (format!("planted/bin/{NAME}"), true),
            (format!("bin/{NAME}-planted"), true),
            (format!("bin/{NAME}"), false),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().expect("a folder")).expect("made");
            fs::write(&file, "a program").expect("written");
            assert_eq!(find(&bin, NAME, planted).expect("found"), file);
        }
    }
}
