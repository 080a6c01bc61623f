//! Finds the Compose file that declares a volume external. The engine cannot tell: a volume keeps the labels of the
//! project that first created it, and a container that Compose keeps has those of the files that it was created from.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use parking_lot::Mutex;

use super::engine::PROJECT;

/// The Compose files that a container's labels name.
pub(super) struct ComposeFiles<'a> {
    project: &'a str,
    folder: &'a Path,
    files: Vec<PathBuf>,
    env_files: Vec<PathBuf>,
}

impl<'a> ComposeFiles<'a> {
    pub(super) fn of(labels: &'a BTreeMap<String, String>) -> Self {
        let label = |name: &str| labels.get(&format!("{PROJECT}{name}")).map_or("", String::as_str);
        let folder = Path::new(label(".working_dir"));
        // Compose 1 records a path as it was typed, but not the directory in which it was typed.
        let locate = |file: &Path| {
            let beside = folder.join(file.file_name().unwrap_or_default());
            let mut candidates = folder.ancestors().map(|above| above.join(file));
            let found =
                candidates.find(|path| path.is_file() && !(file.starts_with("..") && beside.is_file()));
            found.unwrap_or(beside)
        };
        let paths = |name| {
            let paths = label(name).split_terminator(',').map(Path::new);
            paths.filter(|path| !path.ends_with("-")).map(locate).collect()
        };
        Self {
            project: label(""),
            folder,
            files: paths(".config_files"),
            env_files: paths(".environment_file"),
        }
    }

    /// Why these files do not allow damage to a volume: it is external, or they cannot be read.
    pub(super) fn objection(&self, volume: &str) -> Option<String> {
        match self.is_external(volume, self.files.first().map(|_| &self.files[..])?) {
            Some(is_external) => is_external.then(|| "it is external".to_owned()),
            None => Some(format!(
                "it may be external, because `docker compose config` fails on {}",
                Vec::from_iter(self.files.iter().map(|file| file.to_string_lossy())).join(", ")
            )),
        }
    }

    /// The same for the other files in their folders, since the project may have been started from one of them later.
    pub(super) fn objection_nearby(&self, volume: &str) -> Option<String> {
        let folders = self.files.iter().filter_map(|file| file.parent());
        let entries = BTreeSet::from_iter(folders.chain([self.folder]))
            .into_iter()
            .flat_map(fs::read_dir)
            .flatten()
            .flatten();
        let is_other = |path: &PathBuf| {
            path.extension().is_some_and(|it| it == "yml" || it == "yaml")
                && path.is_file()
                && !self.files.contains(path)
        };
        let others = BTreeSet::from_iter(entries.map(|entry| entry.path()).filter(is_other));
        let declaring = others.into_iter().find(|file| {
            let text = fs::read_to_string(file).unwrap_or_default();
            let alone = [file.clone()];
            // An override file is valid only with the others. If Compose rejects it too, the volume's name decides.
            text.contains("external")
                && text.contains("volumes")
                && (self.is_external(volume, &alone))
                    .or_else(|| self.is_external(volume, &[&self.files[..], &alone].concat()))
                    .unwrap_or_else(|| text.contains(volume))
        });
        declaring.map(|file| format!("it is external in {}", file.display()))
    }

    /// `None` if Compose cannot read `files`.
    fn is_external(&self, volume: &str, files: &[PathBuf]) -> Option<bool> {
        /// Compose's arguments, and the contents of the files among them.
        type Input = (Vec<PathBuf>, Vec<Option<Vec<u8>>>);
        /// Compose is slow to start, and all nodes have the same files.
        static KNOWN: Mutex<BTreeMap<Input, Vec<String>>> = Mutex::new(BTreeMap::new());
        let mut arguments = vec![
            "--project-name".into(),
            self.project.into(),
            "--project-directory".into(),
            self.folder.to_owned(),
        ];
        for (flag, files) in [("--file", files), ("--env-file", &self.env_files)] {
            arguments.extend(files.iter().flat_map(|file| [flag.into(), file.clone()]));
        }
        let contents = files
            .iter()
            .chain(&self.env_files)
            .map(|file| fs::read(file).ok());
        let (input, mut known) = ((arguments, contents.collect()), KNOWN.lock());
        if !known.contains_key(&input) {
            let config = |words: &[&str]| {
                let mut compose = Command::new(words[0]);
                compose
                    .args(&words[1..])
                    .args(&input.0)
                    .arg("config")
                    .env("COMPOSE_PROFILES", "*");
                compose
                    .stdin(Stdio::null())
                    .output()
                    .ok()
                    .filter(|output| output.status.success())
            };
            let output = config(&["docker", "compose"]).or_else(|| config(&["docker-compose"]))?;
            known.insert(
                input.clone(),
                external_in(&String::from_utf8_lossy(&output.stdout)),
            );
        }
        Some(known[&input].iter().any(|name| name == volume))
    }
}

/// Reads the output of `compose config`, which is block-style YAML with a fixed indentation.
fn external_in(config: &str) -> Vec<String> {
    let section = config.lines().skip_while(|line| *line != "volumes:").skip(1);
    let mut volumes: Vec<(&str, bool)> = Vec::new();
    for line in section.take_while(|line| line.is_empty() || line.starts_with(' ')) {
        let (key, value) = line.split_once(':').unwrap_or((line, ""));
        match (key, volumes.last_mut()) {
            ("    external", Some((_, is_external))) => *is_external = value != " false",
            ("    name", Some((name, _))) | ("      name", Some((name, true))) => *name = value,
            _ if !key.starts_with("   ") => volumes.push((key, false)),
            _ => {}
        }
    }
    let external = volumes.into_iter().filter(|(_, is_external)| *is_external);
    external
        .map(|(name, _)| name.trim_matches([' ', '"', '\'']).to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_is_spared_if_a_file_that_may_declare_it_is_unreadable() {
        let folder = tempfile::tempdir().expect("a folder");
        let labels = BTreeMap::from([
            (
                format!("{PROJECT}.working_dir"),
                folder.path().display().to_string(),
            ),
            (format!("{PROJECT}.config_files"), "gone.yml".to_owned()),
        ]);
        fs::write(folder.path().join("broken.yml"), "volumes: {p_a: {external").expect("written");
        let files = ComposeFiles::of(&labels);
        assert!(
            files
                .objection("p_b")
                .is_some_and(|why| why.ends_with("gone.yml"))
        );
        assert!(
            files
                .objection_nearby("p_a")
                .is_some_and(|why| why.ends_with("broken.yml"))
        );
        assert_eq!(files.objection_nearby("p_b"), None);
    }

    #[test]
    fn external_volumes_are_read_in_each_form_that_compose_prints() {
        let config = "networks:\n  n:\n    external: true\nservices:\n  db:\n    volumes:\n    - a:/a:rw\nvolumes:\n  \
                      a:\n    external: true\n    name: p_a\n  b:\n    name: \"p_b\"\n    external: true\n  own: {}\n  \
                      c:\n    external:\n      name: p_c\n  d:\n    external: true\n  e:\n    external: false\n\
                      secrets:\n  s:\n    external: true\n";
        assert_eq!(external_in(config), ["p_a", "p_b", "p_c", "d"]);
    }
}
