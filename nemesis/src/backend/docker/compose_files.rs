//! Finds a project's external volumes in its Compose files. The engine cannot tell: a volume keeps the labels of the
//! project that first created it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use parking_lot::Mutex;

use super::engine::PROJECT;

/// The names of the external volumes in the files that a container's `labels` name; none if they name no file. The
/// error says why the files cannot be read.
pub(super) fn external_volumes(labels: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    /// Compose is slow to start, and all nodes have the same files.
    static KNOWN: Mutex<BTreeMap<Vec<PathBuf>, Vec<String>>> = Mutex::new(BTreeMap::new());
    let label = |name: &str| labels.get(&format!("{PROJECT}{name}")).map_or("", String::as_str);
    let (folder, files) = (Path::new(label(".working_dir")), label(".config_files"));
    if files.is_empty() || Path::new(files).ends_with("-") {
        return Ok(Vec::new());
    }
    let mut arguments = vec![
        "--project-name".into(),
        label("").into(),
        "--project-directory".into(),
        folder.to_owned(),
    ];
    for (flag, files) in [("--file", files), ("--env-file", label(".environment_file"))] {
        for file in files.split_terminator(',').map(Path::new) {
            // Compose 1 records a path as it was typed, but not the directory in which it was typed.
            let beside = folder.join(file.file_name().unwrap_or_default());
            let mut candidates = folder.ancestors().map(|above| above.join(file));
            let found =
                candidates.find(|path| path.is_file() && !(file.starts_with("..") && beside.is_file()));
            arguments.extend([flag.into(), found.unwrap_or(beside)]);
        }
    }
    let mut known = KNOWN.lock();
    if !known.contains_key(&arguments) {
        let config = |words: &[&str]| {
            let mut compose = Command::new(words[0]);
            compose
                .args(&words[1..])
                .args(&arguments)
                .arg("config")
                .env("COMPOSE_PROFILES", "*");
            compose
                .stdin(Stdio::null())
                .output()
                .ok()
                .filter(|output| output.status.success())
        };
        let output = config(&["docker", "compose"]).or_else(|| config(&["docker-compose"]));
        let output = output
            .ok_or_else(|| format!("`docker compose config` fails on {files} in {}", folder.display()))?;
        known.insert(
            arguments.clone(),
            external_in(&String::from_utf8_lossy(&output.stdout)),
        );
    }
    Ok(known[&arguments].clone())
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
    fn external_volumes_are_read_in_each_form_that_compose_prints() {
        let config = "networks:\n  n:\n    external: true\nservices:\n  db:\n    volumes:\n    - a:/a:rw\nvolumes:\n  \
                      a:\n    external: true\n    name: p_a\n  b:\n    name: \"p_b\"\n    external: true\n  own: {}\n  \
                      c:\n    external:\n      name: p_c\n  d:\n    external: true\n  e:\n    external: false\n\
                      secrets:\n  s:\n    external: true\n";
        assert_eq!(external_in(config), ["p_a", "p_b", "p_c", "d"]);
    }
}
