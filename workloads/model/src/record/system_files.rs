//! The files that a system file names, which must accompany it to another machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};
use toml::Value;

use super::folder::is_result;
use super::program_copy::with_its_kind;

/// Keys of a system file, at any depth, that never name a file to take along. `params` and `variant` are resolved
/// first.
const NO_FILES: [&str; 10] = [
    "about",
    "faults",
    "name",
    "operation",
    "operations",
    "packages",
    "params",
    "rules",
    "ssh",
    "variant",
];

#[derive(Debug, Default)]
pub struct SystemFiles {
    /// The system file's folder.
    here: PathBuf,
    /// The working directory of the run.
    directory: PathBuf,
    /// The files, by absolute path, without the system file.
    pub files: BTreeSet<PathBuf>,
    /// Those of them that a word names, or whose folder it names. The others only lie beside a script.
    pub direct: BTreeSet<PathBuf>,
    /// The words that name a file or folder otherwise than from `here`, and its absolute path.
    pub unportable: BTreeMap<String, PathBuf>,
    /// Every word that may name a file or a program.
    pub words: BTreeSet<String>,
    /// The variables that `password_env` names.
    pub env: BTreeMap<String, String>,
}

impl SystemFiles {
    /// The files of the system file `document` in the folder `here`. `variant` may be empty.
    pub fn find(document: &Value, variant: &str, here: &Path, directory: &Path) -> Result<Self> {
        let mut found = Self {
            here: here.to_owned(),
            directory: directory.to_owned(),
            ..Self::default()
        };
        let params = params(document, variant);
        let mut strings: Vec<&str> = params.values().copied().collect();
        for table in tables(document, variant) {
            found.scan(table, &mut strings);
        }
        for string in strings {
            let filled = params
                .iter()
                .fold(string.to_owned(), |it, (name, value)| it.replace(name, value));
            // A whole string may be a path with spaces.
            for word in filled.split(is_separator).chain([filled.as_str()]) {
                found.add_named(word)?;
                found.words.insert(word.to_owned());
            }
        }
        Ok(found)
    }

    /// Collects the strings that may name files, and the variables that hold passwords.
    fn scan<'a>(&mut self, value: &'a Value, strings: &mut Vec<&'a str>) {
        match value {
            Value::String(string) => strings.push(string),
            Value::Array(items) => items.iter().for_each(|item| self.scan(item, strings)),
            Value::Table(table) => {
                for (key, value) in table.iter().filter(|(key, _)| !NO_FILES.contains(&key.as_str())) {
                    match (key.as_str(), value.as_str()) {
                        ("password_env", Some(name)) => {
                            self.env
                                .extend(std::env::var(name).map(|it| (name.to_owned(), it)));
                        }
                        _ => self.scan(value, strings),
                    }
                }
            }
            _ => {}
        }
    }

    /// Adds the file or folder that `word` names, if it names one.
    fn add_named(&mut self, word: &str) -> Result<()> {
        let (here, directory) = (&self.here, &self.directory);
        let relative = word.strip_prefix("{here}/").unwrap_or(word);
        let mut path = normalized(&here.join(relative));
        // An absolute path outside `here` and the working directory refers to something that is installed.
        let is_near = |folder: &Path| folder.parent().is_some() && path.starts_with(folder);
        if relative.starts_with('/') && !is_near(here) && !is_near(directory) {
            return Ok(());
        }
        // A program is also looked for from the working directory.
        let is_from_directory = !path.exists() && word.contains('/') && directory.join(word).is_file();
        if is_from_directory {
            path = normalized(&directory.join(word));
        }
        if is_from_directory || word.starts_with('/') && path.exists() {
            self.unportable.insert(word.to_owned(), path.clone());
        }
        if path.is_file() {
            self.files.extend(with_its_kind(&path));
            self.add_imports(&path)?;
            self.direct.insert(path);
        } else if path.is_dir() && !here.starts_with(&path) && !directory.starts_with(&path) {
            let files = files_in(&path)?;
            // Leave out a results directory, which a common word such as `store` may name by accident.
            if !files.iter().filter_map(|file| file.parent()).any(is_result) {
                self.direct.extend(files.clone());
                self.files.extend(files);
            }
        }
        Ok(())
    }

    /// Adds the packages beside a Python script, and the other .proto files beside one.
    fn add_imports(&mut self, file: &Path) -> Result<()> {
        let has_ending = |path: &Path, ending: &str| path.extension().is_some_and(|it| it == ending);
        let beside = file.parent().and_then(|folder| fs::read_dir(folder).ok());
        for other in beside.into_iter().flatten().flatten().map(|entry| entry.path()) {
            if has_ending(file, "py") && other.join("__init__.py").is_file() {
                self.files
                    .extend(files_in(&other)?.into_iter().filter(|it| !has_ending(it, "pyc")));
            } else if has_ending(file, "proto") && has_ending(&other, "proto") {
                self.files.insert(other);
            }
        }
        Ok(())
    }
}

pub fn is_separator(c: char) -> bool {
    c.is_whitespace() || "=:;,'\"()<>|&".contains(c)
}

/// The top table of a system file, and that of its variant.
fn tables<'a>(document: &'a Value, variant: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    std::iter::once(document).chain(document.get("variant").and_then(|all| all.get(variant)))
}

/// The values of the params, by their placeholders.
pub fn params<'a>(document: &'a Value, variant: &str) -> BTreeMap<String, &'a str> {
    let params = tables(document, variant).filter_map(|table| table.get("params")?.as_table());
    (params.flatten())
        .filter_map(|(name, value)| Some((format!("{{{name}}}"), value.as_str()?)))
        .collect()
}

/// A shell command that `folder` records, changed to use the scripts in its bundle, if it is in one.
pub fn with_packed_scripts(folder: &Path, command: &str) -> String {
    super::origin::packed_paths(folder)
        .iter()
        .fold(command.to_owned(), |command, (word, copy)| {
            let copy = nemesis::os::shell::quoted(&copy.to_string_lossy());
            let forms = [format!("'{word}'"), format!("\"{word}\""), word.clone()];
            forms
                .iter()
                .fold(command, |command, form| replace_word(&command, form, &copy))
        })
}

/// The absolute paths in a shell command at which there is nothing.
pub fn missing_paths(command: &str) -> impl Iterator<Item = &str> {
    command
        .split(is_separator)
        .filter(|word| word.starts_with('/') && !Path::new(word).exists())
}

/// Replaces `word` wherever it is a whole word.
pub fn replace_word(text: &str, word: &str, new: &str) -> String {
    let (mut changed, mut copied) = (String::new(), 0);
    for (at, _) in text.match_indices(word) {
        let end = at + word.len();
        let neighbours = [text[..at].chars().next_back(), text[end..].chars().next()];
        if neighbours.into_iter().flatten().all(is_separator) {
            changed += &text[copied..at];
            changed += new;
            copied = end;
        }
    }
    changed + &text[copied..]
}

/// Resolves `.` and `..` without following links, which become plain files and folders in a copy.
pub fn normalized(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(plain.pop()),
            part => plain.push(part),
        }
    }
    plain
}

/// The files in a folder and those below it, sorted. Links to folders are not followed.
pub fn files_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let (mut files, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("cannot read {}", folder.display()))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            } else if entry.path().is_file() {
                files.push(entry.path());
            }
        }
    }
    files.sort();
    Ok(files)
}
