//! Decides which of the files beside a script it uses, and describes the virtual environments that it needs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use ordeal_model::{folders, normalized};

/// A larger file, such as a program, is packed last and never searched.
pub(super) const LARGE: u64 = 1_000_000;
/// The words with which scripts load each other without an extension.
const IMPORTS: [&str; 4] = ["import", "require", "require_relative", "use"];

pub(super) struct Usage {
    pub(super) used: BTreeSet<PathBuf>,
    /// Other files whose names are in those.
    pub(super) mentioned: BTreeSet<PathBuf>,
}

impl Usage {
    /// `used`, and the `candidates` that these files or a command's `words` refer to, directly or not.
    pub(super) fn of(
        mut used: BTreeSet<PathBuf>,
        words: &BTreeSet<String>,
        candidates: &BTreeSet<PathBuf>,
    ) -> Self {
        let mut modules = BTreeSet::from_iter(
            words
                .iter()
                .filter_map(|it| it.split('.').next())
                .map(str::to_owned),
        );
        let (mut unread, mut mentioned) = (Vec::from_iter(used.clone()), BTreeSet::new());
        while !unread.is_empty() {
            for file in unread
                .drain(..)
                .filter(|it| it.metadata().is_ok_and(|it| it.len() <= LARGE))
            {
                let text = fs::read_to_string(&file).unwrap_or_default();
                let code = Vec::from_iter(text.lines().filter(|line| !line.trim_start().starts_with('#')));
                modules.extend(code.iter().flat_map(|line| module_names(line)).map(str::to_owned));
                let words = BTreeSet::from_iter(code.iter().flat_map(|line| split(line, "_-./")));
                // In `$DIR/lib.sh`, only the last part is known.
                let paths = (words.iter().filter(|word| word.contains('.'))).flat_map(|word| {
                    [
                        word.trim_start_matches('/'),
                        word.rsplit('/').next().unwrap_or(word),
                    ]
                });
                mentioned.extend(
                    paths
                        .map(|it| normalized(&file.with_file_name(it)))
                        .filter(|it| it.is_file()),
                );
            }
            let is_used = |file: &&PathBuf| {
                // A Python package is used as a whole.
                let packages = file
                    .ancestors()
                    .filter(|it| candidates.contains(&it.join("__init__.py")));
                let name = packages.last().unwrap_or(file).file_stem().unwrap_or_default();
                let own = file.file_stem().unwrap_or_default();
                let is_beside = || used.iter().any(|it| it.parent() == file.parent());
                mentioned.contains(*file)
                    || modules.contains(&*name.to_string_lossy())
                    || modules.contains(&*own.to_string_lossy()) && is_beside()
            };
            unread.extend(candidates.difference(&used).filter(is_used).cloned());
            used.extend(unread.iter().cloned());
        }
        Self {
            mentioned: &mentioned - &used,
            used,
        }
    }
}

fn split<'a>(line: &'a str, letters: &'static str) -> impl Iterator<Item = &'a str> {
    line.split(move |c: char| !c.is_alphanumeric() && !letters.contains(c))
}

/// The words of a line that may name a module: all of an import, and the start of a string such as `"tasks.send"`.
fn module_names(line: &str) -> Vec<&str> {
    if split(line, "_").any(|word| IMPORTS.contains(&word)) {
        return split(line, "_-").collect();
    }
    let strings = line.split(['"', '\'']).skip(1).step_by(2);
    let names = strings.filter_map(|it| it.trim_start_matches("./").split(['.', ':']).next());
    names
        .chain(line.split(" -m ").skip(1).filter_map(|it| split(it, "_").next()))
        .collect()
}

/// The virtual environment that `path` is part of, unless the project in `here` is inside it too.
pub(super) fn environment_of(path: &Path, here: &Path) -> Option<PathBuf> {
    let mut folders = path.ancestors().take_while(|folder| !here.starts_with(folder));
    folders
        .find(|folder| folder.join("pyvenv.cfg").is_file())
        .map(Path::to_owned)
}

/// The packages of a virtual environment, for `pip install -r`.
pub(super) fn requirements(environment: &Path) -> String {
    let name = |path: &Path| {
        path.file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let mut text = String::new();
    for python in folders(&environment.join("lib")) {
        text += &format!("# {}\n", name(&python));
        text.extend(
            folders(&python.join("site-packages"))
                .iter()
                .filter_map(|package| {
                    Some(name(package).strip_suffix(".dist-info")?.replacen('-', "==", 1) + "\n")
                }),
        );
    }
    text
}
