//! Where a run's folder came from, which decides where its system file is and whether its programs are trusted.
//!
//! A folder is local if it is the very directory that this user's Ordeal created: `origin.json` holds a digest of the
//! machine's id and of the directory's inode and creation time. A rename keeps those. A copy or an archive does not.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use nemesis::os::confirm;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub const FILE: &str = "origin.json";

/// The contents of `origin.json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Origin {
    /// The folder was created by a command whose working directory was `directory`.
    Run { stamp: String, directory: PathBuf },
    /// The folder is part of a bundle. `system` is the value of `--system` for the packed file, relative to the folder.
    Bundle {
        system: Option<String>,
        #[serde(default)]
        files: Vec<Attributes>,
        /// The packed copy of each absolute path in the commands of `crash --run`.
        #[serde(default)]
        paths: BTreeMap<String, PathBuf>,
        /// The original of each virtual environment, by the place at which the packed files expect it.
        #[serde(default)]
        environments: BTreeMap<PathBuf, PathBuf>,
        /// The original paths of the files and folders that the bundle stores under a different name (see
        /// [`packed_name`]).
        #[serde(default)]
        renamed: BTreeSet<PathBuf>,
    },
}

/// What a CI artifact or a zip archive may lose of a bundle's file, link or empty folder.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Attributes {
    /// Relative to the run's folder.
    pub path: PathBuf,
    mode: u32,
    modified: SystemTime,
    pub link: Option<PathBuf>,
}

impl Attributes {
    /// The attributes of `original`, for its copy at `path`.
    pub fn of(path: &Path, original: &Path) -> Result<Self> {
        let metadata = original.symlink_metadata()?;
        Ok(Self {
            path: path.to_owned(),
            mode: metadata.mode(),
            modified: metadata.modified()?,
            link: original.read_link().ok(),
        })
    }

    /// Returns these attributes with `path` replaced by its [`packed_name`].
    pub fn packed(&self) -> Self {
        Self {
            path: packed_name(&self.path),
            ..self.clone()
        }
    }

    /// Applies them in the folder `run`. A file that the bundle left out stays missing.
    pub fn restore(&self, run: &Path) -> Result<()> {
        let path = run.join(&self.path);
        if !stays_inside(run, &self.path) {
            return Ok(());
        }
        let restore = || {
            if let Some(target) = &self.link {
                return fs::create_dir_all(path.with_file_name("")).and_then(|()| symlink(target, &path));
            }
            if self.mode & nix::libc::S_IFMT == nix::libc::S_IFDIR {
                fs::create_dir_all(&path)?;
            }
            if path
                .metadata()
                .is_ok_and(|it| it.mode() != self.mode || it.modified().ok() != Some(self.modified))
            {
                fs::set_permissions(&path, PermissionsExt::from_mode(self.mode & 0o777))?;
                fs::File::open(&path)?.set_modified(self.modified)?;
            }
            Ok(())
        };
        restore().with_context(|| {
            format!(
                "cannot restore {}; copy the bundle to a folder of your own",
                path.display()
            )
        })
    }
}

/// The path under which a bundle stores the file `path`. GitHub rejects artifacts with certain characters in their file
/// names, so those characters are percent-encoded.
pub fn packed_name(path: &Path) -> PathBuf {
    let mut name = String::new();
    for character in path.to_string_lossy().chars() {
        match "\":<>|*?\r\n\\%".contains(character) {
            true => name += &format!("%{:02X}", u32::from(character)),
            false => name.push(character),
        }
    }
    name.into()
}

/// Renames the `renamed` files in the bundle folder `run`, and their parent folders, from their packed names back to
/// their original names.
fn restore_names(run: &Path, renamed: &BTreeSet<PathBuf>) -> Result<()> {
    let mut paths = Vec::from_iter(renamed.iter().flat_map(|path| path.ancestors()));
    // Rename the shortest paths first, so that a folder is renamed before its contents. This order also avoids
    // collisions: the original name `a%3A` is the packed name of the shorter `a:`, so it is free only after `a:` has
    // been restored.
    paths.sort_by_key(|path| path.as_os_str().len());
    for path in paths {
        let Some(name) = path.file_name() else { continue };
        let packed = path.with_file_name(packed_name(name.as_ref()));
        let (from, to) = (run.join(&packed), run.join(path));
        if stays_inside(run, &packed) && from.exists() && to.symlink_metadata().is_err() {
            fs::rename(&from, &to).with_context(|| {
                format!(
                    "cannot rename {}; copy the bundle to a folder of your own",
                    from.display()
                )
            })?;
        }
    }
    Ok(())
}

/// Whether `path` leads down from the folder `run` without passing a link.
fn stays_inside(run: &Path, path: &Path) -> bool {
    path.components().all(|part| matches!(part, Component::Normal(_)))
        && !run
            .join(path)
            .ancestors()
            .take(path.iter().count())
            .any(Path::is_symlink)
}

impl Origin {
    /// `None` for the folder of an older version.
    fn read(run: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(run.join(FILE)).ok()?).ok()
    }
}

/// Marks a new folder as local. Without the mark it only counts as foreign, so errors are ignored.
pub(super) fn mark(run: &Path) {
    if let (Some(stamp), Ok(directory)) = (stamp_of(run), std::env::current_dir())
        && let Ok(json) = serde_json::to_vec(&Origin::Run { stamp, directory })
    {
        let _ = fs::write(run.join(FILE), json);
    }
}

/// `None` if the directory is another user's.
pub fn stamp_of(run: &Path) -> Option<String> {
    let user = nix::unistd::geteuid().as_raw();
    let folder = run.metadata().ok().filter(|folder| folder.uid() == user)?;
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let created = folder
        .created()
        .ok()
        .and_then(|time| jiff::Timestamp::try_from(time).ok());
    let identity = format!("{machine} {} {}", folder.ino(), created.unwrap_or_default());
    Some(BASE64_STANDARD.encode(Sha256::digest(identity)))
}

/// The absolute path of `folder`, or of its exploration if it is a finding of `crash`.
fn run_of(folder: &Path) -> PathBuf {
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    let findings = folder.parent().filter(|parent| parent.ends_with("findings"));
    findings.and_then(Path::parent).unwrap_or(&folder).to_owned()
}

/// The working directory of the command that created a local folder; `None` if the folder came from elsewhere.
pub fn directory(folder: &Path) -> Option<PathBuf> {
    let run = run_of(folder);
    match Origin::read(&run)? {
        Origin::Run { stamp, directory } => (stamp_of(&run)? == stamp).then_some(directory),
        Origin::Bundle { .. } => None,
    }
}

/// The value of `--system` that names the folder's system from the current directory. `recorded` is the value that
/// the folder records, which may be relative to another directory or refer to another machine.
pub fn system(folder: &Path, recorded: &str) -> String {
    let run = run_of(folder);
    if let Some(Origin::Bundle {
        system: Some(packed), ..
    }) = Origin::read(&run)
    {
        return run.join(packed).display().to_string();
    }
    let file = recorded.rsplit_once(':').map_or(recorded, |(file, _)| file);
    let here = std::env::current_dir().unwrap_or_default();
    match directory(folder) {
        Some(there) if there != here && file.contains(['/', '.']) && there.join(file).is_file() => {
            there.join(recorded).display().to_string()
        }
        _ => recorded.to_owned(),
    }
}

/// The absolute paths in the folder's commands that have a copy in its bundle, each with that copy.
pub(crate) fn packed_paths(folder: &Path) -> Vec<(String, PathBuf)> {
    let run = run_of(folder);
    match Origin::read(&run) {
        Some(Origin::Bundle { paths, .. }) => paths
            .into_iter()
            .map(|(word, copy)| (word, run.join(copy)))
            .collect(),
        _ => Vec::new(),
    }
}

/// Asks before running the programs of a folder from elsewhere. `programs` names them: a system, or a command. Without a
/// terminal, or for a bundle, only `run_program` (the value of `--run-program`) allows them. If the
/// user consents and the folder belongs to a bundle, also restores the original names and [`Attributes`] of the
/// bundle's files.
pub fn confirm_programs(folder: &Path, programs: &str, run_program: bool) -> Result<()> {
    require_consent(folder, programs, run_program)?;
    let run = run_of(folder);
    let Some(Origin::Bundle {
        files,
        environments,
        renamed,
        ..
    }) = Origin::read(&run)
    else {
        return Ok(());
    };
    restore_names(&run, &renamed)?;
    files.iter().try_for_each(|file| file.restore(&run))?;
    let is_missing = |file: &&Attributes| run.join(&file.path).symlink_metadata().is_err();
    let missing = Vec::from_iter(files.iter().filter(is_missing));
    if let Some(first) = missing.first() {
        nemesis::complain!(
            "note: the bundle leaves out {} of the run's files, such as {}, so the result may differ. bundle.txt lists \
             them; put your own in their place",
            missing.len(),
            nemesis::os::out::one_line(&run.join(&first.path).to_string_lossy())
        );
    }
    environments
        .iter()
        .try_for_each(|(place, original)| provide_environment(&run, place, original))?;
    refuse_links(&run, &run)
}

/// The name of the list of packages for the virtual environment at `place`.
pub fn requirements_of(place: &Path) -> PathBuf {
    // CI artifacts leave out hidden files.
    let name = place.file_name().unwrap_or_default().to_string_lossy();
    place.with_file_name(format!("{}.requirements.txt", name.trim_start_matches('.')))
}

/// Links to the original virtual environment if this machine has it, and otherwise says how to make one.
fn provide_environment(run: &Path, place: &Path, original: &Path) -> Result<()> {
    let path = run.join(place);
    if path.exists() {
        return Ok(());
    }
    if original.join("pyvenv.cfg").is_file() && stays_inside(run, place) {
        return symlink(original, &path).with_context(|| format!("cannot create {}", path.display()));
    }
    let [list, path] =
        [requirements_of(&path), path].map(|it| nemesis::os::shell::quoted(&it.to_string_lossy()));
    nemesis::complain!(
        "note: the bundle requires a virtual environment. Create it with: python3 -m venv {path} && {path}/bin/pip \
         install -r {list}"
    );
    Ok(())
}

/// Fails if a link below `folder` could lead one of Ordeal's own writes out of the bundle's `run`.
fn refuse_links(run: &Path, folder: &Path) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let path = entry?.path();
        let name = path.strip_prefix(run)?;
        // The system's files and the saved disks are only read.
        let is_input = name.starts_with("system")
            || name.starts_with("findings")
                && name.iter().nth(3).is_some_and(|it| it == "data" || it == "files");
        if is_input {
            continue;
        }
        if let Ok(target) = path.read_link() {
            // Links among the inputs are not checked, so no other folder may lead to them.
            let is_above_inputs = folder == run || name.starts_with("findings") && name.iter().count() <= 3;
            ensure!(
                stays_inside(folder, &target) && !(is_above_inputs && path.is_dir()),
                "{} is a link to {}, and results would be written through it; remove the link",
                path.display(),
                target.display()
            );
        } else if path.is_dir() && directory(&path).is_none() {
            refuse_links(run, &path)?;
        }
    }
    Ok(())
}

fn require_consent(folder: &Path, programs: &str, run_program: bool) -> Result<()> {
    if run_program || directory(folder).is_some() {
        return Ok(());
    }
    let warning = nemesis::os::out::one_line(&format!(
        "{} may have come from elsewhere, and this command runs the programs that it names ({programs}) with your \
         permissions",
        folder.display()
    ));
    let is_bundle = matches!(Origin::read(&run_of(folder)), Some(Origin::Bundle { .. }));
    let answer = if is_bundle {
        None
    } else {
        confirm(&format!("{warning}. Run them?"))
    };
    let Some(yes) = answer else {
        bail!("{warning}. If you trust it, add --run-program");
    };
    ensure!(yes, "not confirmed; nothing was run");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_into_the_unchecked_inputs_is_refused() {
        let run = tempfile::tempdir().expect("a folder");
        fs::create_dir(run.path().join("system")).expect("made");
        symlink("system", run.path().join("n1")).expect("linked");
        assert!(refuse_links(run.path(), run.path()).is_err());
    }

    #[test]
    fn folder_is_local_after_a_rename_but_not_after_a_copy() {
        let store = tempfile::tempdir().expect("a folder");
        let [first, renamed, copy] = ["first", "renamed", "copy"].map(|name| store.path().join(name));
        for run in [&first, &copy] {
            fs::create_dir_all(run.join("findings/1")).expect("made");
        }
        assert_eq!(directory(&first), None);
        mark(&first);
        fs::copy(first.join(FILE), copy.join(FILE)).expect("copied");
        fs::rename(&first, &renamed).expect("renamed");
        for below in ["", "findings/1"] {
            assert_eq!(directory(&renamed.join(below)), std::env::current_dir().ok());
            assert_eq!(directory(&copy.join(below)), None);
        }
        assert!(confirm_programs(&renamed, "s", false).is_ok());
    }

    #[test]
    fn bundle_is_refused_if_a_link_would_redirect_results() {
        for (link, is_allowed) in [
            ("replays", false),
            ("n1/node.log", false),
            ("findings/1/n1/data/link", true),
        ] {
            let (run, outside) = (
                tempfile::tempdir().expect("a folder"),
                tempfile::tempdir().expect("a folder"),
            );
            let file = serde_json::json!({"path": link, "mode": 0, "modified": SystemTime::now(), "link": outside.path()});
            let origin = serde_json::json!({"kind": "bundle", "files": [file]});
            fs::write(run.path().join(FILE), origin.to_string()).expect("written");
            assert_eq!(
                confirm_programs(run.path(), "s", true).is_ok(),
                is_allowed,
                "{link}"
            );
        }
    }

    #[test]
    fn results_are_not_written_through_links() {
        let run = tempfile::tempdir().expect("a folder");
        symlink("other", run.path().join("results.json")).expect("linked");
        crate::record::folder::write_whole(&run.path().join("results.json"), b"{}").expect_err("refused");
        assert!(!run.path().join("other").exists());
    }

    #[test]
    fn bundle_needs_the_flag_and_names_its_own_system_file() {
        let run = tempfile::tempdir().expect("a folder");
        let run = &run.path().canonicalize().expect("there");
        fs::write(
            run.join(FILE),
            r#"{"kind": "bundle", "system": "system/s.toml:v"}"#,
        )
        .expect("written");
        let error = confirm_programs(run, "s", false).expect_err("refused");
        assert!(error.to_string().ends_with("add --run-program"), "{error}");
        assert!(confirm_programs(run, "s", true).is_ok());
        assert_eq!(
            Path::new(&system(run, "/else/s.toml:v")),
            run.join("system/s.toml:v")
        );
    }
}
