//! The machinery for many runs, shared by `hunt`, `soak`, `matrix`, `reduce` and `replay`.
//!
//! One loop (`execute/`) starts the runs, and each command supplies a strategy that chooses them. Each run is a child
//! process ([`Attempts`]), which isolates it from other runs. A run's result is written to a [`Journal`] as soon as the
//! run ends, so that a killed command can resume. A run that Ctrl-C interrupted is deleted, and is repeated when the
//! command resumes.
//!
//! Invariants:
//! - Only finished runs are counted, and a run without a verdict never counts as passed.
//! - All runs in a journal have the same programs and settings. Opening it with others is an error.
//! - A run that did not pass keeps all its files.

mod bugs;
mod child;
pub(crate) mod control;
mod execute;
mod experiment;
pub(crate) mod hunt;
mod job;
pub(crate) mod journal;
mod keep;
pub(crate) mod kubernetes;
pub(crate) mod matrix;
pub(crate) mod reduce;
pub(crate) mod replay;
mod results;
mod series;
pub(crate) mod soak;
mod stop;
mod tally;

pub(crate) use child::{Attempts, Ran, bound};
pub(crate) use execute::Ending;
pub(crate) use execute::{Executor, Finished, Limit, STOPPED, Strategy, fits, timeout_of};
pub(crate) use job::{Job, Jobs, Task};
pub(crate) use journal::Journal;
pub(crate) use keep::forget;
pub use results::Results;
pub(crate) use results::Verdict;
use series::NamedRun;
pub(crate) use series::{Campaign, ManyArgs};
pub(crate) use tally::{Tally, Trial};

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use ordeal_cluster::sha256;
use ordeal_model::program_copy::with_its_kind;
use ordeal_model::{Bindings, System};
use ordeal_runner::Settings;
use serde::{Deserialize, Serialize};

/// The settings and programs that all runs of one journal share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Edition {
    /// The settings as strings, without the seed.
    pub settings: Vec<String>,
    /// By name, the SHA-256 of each program involved and of the files that it is started with, or an image id.
    pub programs: BTreeMap<String, String>,
}

impl Edition {
    /// The edition of these runs. Under cargo, this builds the nodes' program once, so that no run has to.
    fn of(settings: Vec<String>, configs: &[Settings]) -> Result<Self> {
        let mut programs = Self::systems(configs)?;
        programs.insert("workloads".to_owned(), sha256(&std::env::current_exe()?)?);
        Ok(Self { settings, programs })
    }

    /// The digests of the programs and files of these runs' systems.
    fn systems(configs: &[Settings]) -> Result<BTreeMap<String, String>> {
        let mut programs = BTreeMap::new();
        for config in configs {
            config.system.require_file("a command with many runs")?;
            // Two files may describe two versions of one system.
            let file = config.system.file.as_ref().map(|file| file.display().to_string());
            let name = format!("{}'s program", file.unwrap_or_else(|| config.system.name.clone()));
            if programs.contains_key(&name) {
                continue;
            }
            programs.insert(name, config.provisioner()?.fingerprint());
            for file in files(&config.system) {
                programs.insert(file.display().to_string(), sha256(&file)?);
            }
        }
        Ok(programs)
    }
}

/// The other files that determine how a user's system behaves: its system file, the files and directories that its
/// commands name, and the scripts next to a named script. If a command starts with `python3` or `java`, these files are
/// the actual program. A shell script is split into words, and relative paths are resolved against the system file's
/// directory.
fn files(system: &System) -> Vec<PathBuf> {
    let here = system.here.as_deref().unwrap_or(Path::new("/"));
    let bound = Bindings::of(&system.params);
    let bound = bound.text("here", here.to_string_lossy());
    let client = system.client.iter().flat_map(|client| &client.command);
    let client = client.chain(system.workloads.values().flat_map(|workload| &workload.command));
    let texts = system
        .node
        .command
        .iter()
        .skip(1)
        .chain(client)
        .map(|word| word.fill(&bound));
    let between = |c: char| c.is_whitespace() || "=:;,'\"()".contains(c);
    let named = texts.flat_map(|text| text.split(between).map(PathBuf::from).collect::<Vec<_>>());
    let (own, root) = (system.here.is_some(), here.canonicalize().unwrap_or_default());
    let named = named.filter(|path| own || path.is_absolute());
    let named = named.filter_map(|path| here.join(path).canonicalize().ok());
    let named = named.flat_map(|path| match path.is_dir() {
        // Only subdirectories count. Commands often name the file's own directory, and one outside it may be unrelated.
        true if path.starts_with(&root) && path != root => within(&path),
        false if path.is_file() => with_its_kind(&path),
        _ => Vec::new(),
    });
    let mut files: Vec<PathBuf> = system.file.iter().cloned().chain(named).collect();
    files.sort();
    files.dedup();
    files
}

/// The maximum number of files taken from one directory tree.
const MOST_FILES: usize = 1000;

/// The readable files in a directory tree, in a fixed order, up to [`MOST_FILES`].
fn within(folder: &Path) -> Vec<PathBuf> {
    let (mut files, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(folder) = folders.pop()
        && files.len() < MOST_FILES
    {
        let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let mut entries: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        entries.sort();
        for path in entries {
            // Do not follow symbolic links, which may form a cycle.
            match path.symlink_metadata() {
                Ok(meta) if meta.is_dir() => folders.push(path),
                Ok(meta) if meta.is_file() && std::fs::File::open(&path).is_ok() => files.push(path),
                _ => {}
            }
        }
    }
    files.truncate(MOST_FILES);
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_another_when_its_script_or_its_rules_are() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/tutorial");
        let system = System::open(&folder.join("notes.toml")).expect("a system");
        let folder = folder.canonicalize().expect("there");
        assert_eq!(
            files(&system),
            ["notes.py", "notes.toml"].map(|name| folder.join(name))
        );
        assert_eq!(
            files(&System::find("kvnode").expect("shipped")),
            [] as [PathBuf; 0]
        );
    }

    #[test]
    fn a_store_is_another_when_what_its_script_runs_is() {
        let folder = tempfile::tempdir().expect("a folder");
        let here = folder.path().canonicalize().expect("there");
        let write = |name: &str, text: &str| {
            let path = here.join(name);
            std::fs::create_dir_all(path.parent().expect("it has one")).expect("made");
            std::fs::write(path, text).expect("written");
        };
        write("build/store", "one");
        write("classes/a/B.class", "two");
        write("elsewhere", "three");
        let command = r#"command = ["sh", "-c", "cd {here} && exec ./build/store -cp classes"]"#;
        let text = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../docs/tutorial/notes.toml"
        ));
        let text = text.expect("there");
        let old = text
            .lines()
            .find(|line| line.starts_with("command"))
            .expect("it has one");
        write("store.toml", &text.replace(old, command));
        let system = System::open(&here.join("store.toml")).expect("a system");
        let expected = ["build/store", "classes/a/B.class", "store.toml"].map(|name| here.join(name));
        assert_eq!(files(&system), expected);
    }
}
