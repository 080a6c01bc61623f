//! Copies files between the launcher and the runner: the system file and what it names, and the run's folder.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::protocol::Chunk;

const CHUNK: u64 = 1 << 18;
/// The extensions of files that may import other files with the same extension from their folder.
const IMPORTING: [&str; 6] = ["py", "proto", "js", "mjs", "rb", "sh"];
/// The tables that the runner in the pod does not use: they only say how to start nodes or reach machines.
const UNUSED: [&str; 3] = ["node", "role", "external"];

/// What a system file needs in the runner's pod.
#[derive(Debug)]
pub(super) struct Needs {
    /// The system file, the files that it names and their possible imports, relative to its folder.
    pub(super) files: BTreeSet<PathBuf>,
    /// The variable that holds the password.
    pub(super) password_env: Option<String>,
}

pub(super) fn of_system(file: &Path) -> Result<Needs> {
    let folder = file.parent().context("a system file is in a folder")?;
    let mut table: toml::Table = toml::from_str(&fs::read_to_string(file)?)?;
    table.retain(|key, _| !UNUSED.contains(&key));
    let field = |section: &str, key: &str| Some(strings(table.get(section)?.get(key)?));
    let password_env = field("login", "password_env").and_then(|mut names| names.pop());
    let mut files = BTreeSet::from([file.strip_prefix(folder)?.to_owned()]);
    for include in field("grpc", "include").unwrap_or_default() {
        let all = below(Path::new(&include))
            .into_iter()
            .flat_map(|path| list(folder, &path));
        files.extend(all.filter(|path| path.extension().is_some_and(|kind| kind == "proto")));
    }
    for text in strings(&table.into()) {
        // A string without `{here}` counts as a path only if it names a file. A bare word, such as a header's value,
        // may match a folder's name by accident.
        let is_file = folder.join(&text).is_file();
        let after_here = text.split("{here}/").skip(1);
        let paths = after_here.filter_map(|rest| rest.split([' ', '\n', ':', ';', ',', '"', '\'']).next());
        let whole = text.strip_prefix("{here}/").or(is_file.then_some(&text));
        for path in paths.chain(whole).filter_map(|path| below(Path::new(path))) {
            files.extend(list(folder, &path));
            files.extend(importable(folder, &path));
        }
    }
    Ok(Needs { files, password_env })
}

/// The files beside a script that it may import.
fn importable(folder: &Path, script: &Path) -> Vec<PathBuf> {
    let Some(kind) = script
        .extension()
        .filter(|kind| IMPORTING.iter().any(|known| kind == known))
    else {
        return Vec::new();
    };
    let entries = fs::read_dir(folder.join(script).with_file_name(""))
        .into_iter()
        .flatten()
        .flatten();
    let siblings = entries.map(|entry| script.with_file_name(entry.file_name()));
    let is_package = |path: &Path| kind == "py" && folder.join(path).join("__init__.py").is_file();
    let modules = siblings.filter(|path| path.extension() == Some(kind) || is_package(path));
    modules.flat_map(|path| list(folder, &path)).collect()
}

fn strings(value: &toml::Value) -> Vec<String> {
    match value {
        toml::Value::String(text) => vec![text.clone()],
        toml::Value::Array(values) => values.iter().flat_map(strings).collect(),
        toml::Value::Table(table) => table.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

/// `path` without `./`, if it names something below the folder that it is relative to.
fn below(path: &Path) -> Option<PathBuf> {
    let parts: Vec<Component<'_>> = path
        .components()
        .filter(|part| *part != Component::CurDir)
        .collect();
    let is_below = !parts.is_empty() && parts.iter().all(|part| matches!(part, Component::Normal(_)));
    is_below.then(|| parts.iter().collect())
}

/// The regular files at or below `path`. All paths are relative to `root`. Links to folders are not followed.
pub(super) fn list(root: &Path, path: &Path) -> Vec<PathBuf> {
    let full = root.join(path);
    if full.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(&full).into_iter().flatten().flatten();
    let entries = entries.filter(|entry| !entry.path().is_symlink() || entry.path().is_file());
    entries
        .flat_map(|entry| list(root, &path.join(entry.file_name())))
        .collect()
}

/// Passes the file `source` to `send` in chunks, under the name `path`.
pub(super) fn send(source: &Path, path: &Path, mut send: impl FnMut(Chunk) -> io::Result<()>) -> Result<()> {
    let mut copy = || {
        let file = File::open(source)?;
        let is_executable = file.metadata()?.permissions().mode() & 0o100 != 0;
        let mut offset = 0;
        loop {
            let mut bytes = Vec::new();
            let length = (&file).take(CHUNK).read_to_end(&mut bytes)? as u64;
            let (path, data) = (path.to_owned(), STANDARD.encode(bytes));
            send(Chunk {
                path,
                offset,
                is_executable,
                data,
            })?;
            offset += length;
            if length < CHUNK {
                return io::Result::Ok(());
            }
        }
    };
    copy().with_context(|| format!("cannot copy {}", source.display()))
}

/// Writes a chunk below `root`. A gap is an error: a history with a part missing could get a wrong verdict.
pub(super) fn receive(root: &Path, chunk: &Chunk) -> Result<()> {
    let path =
        below(&chunk.path).with_context(|| format!("{} is not a relative path", chunk.path.display()))?;
    let path = root.join(path);
    let write = || {
        fs::create_dir_all(path.with_file_name(""))?;
        let mut options = File::options();
        options.write(true).create(true).truncate(chunk.offset == 0);
        let file = options
            .mode(if chunk.is_executable { 0o777 } else { 0o666 })
            .open(&path)?;
        ensure!(
            file.metadata()?.len() == chunk.offset,
            "a part of it was lost on the way"
        );
        Ok(file.write_all_at(&STANDARD.decode(&chunk.data)?, chunk.offset)?)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_system_file_names_travels() {
        let folder = tempfile::tempdir().expect("a folder");
        let text = "name = 'lib'\n[node]\ncommand = ['{here}/server']\n[grpc]\ninclude = ['api']\n\
                    [login]\nkey = './tls/key.pem'\npassword_env = 'SECRET'\n\
                    [client]\ncommand = ['python3', '{here}/client.py', '--data={here}/data', '{here}/../up']";
        let travel = "s.toml client.py helper.py pkg/__init__.py data/a/b tls/key.pem api/v1/kv.proto";
        let stay = "server tls/ca.pem lib/c.py api/notes ../up";
        for name in travel.split(' ').chain(stay.split(' ')) {
            let path = folder.path().join("system").join(name);
            fs::create_dir_all(path.with_file_name("")).expect("created");
            fs::write(path, text).expect("written");
        }
        let needs = of_system(&folder.path().join("system/s.toml")).expect("read");
        assert_eq!(
            needs.files,
            travel.split(' ').map(PathBuf::from).collect::<BTreeSet<_>>()
        );
        assert_eq!(needs.password_env.as_deref(), Some("SECRET"));
    }

    #[test]
    fn a_file_arrives_whole_and_only_below_its_folder() {
        let folder = tempfile::tempdir().expect("a folder");
        let (source, root) = (folder.path().join("source"), folder.path().join("root"));
        let bytes: Vec<u8> = (0..2 * CHUNK + 5).map(|at| (at % 251) as u8).collect();
        fs::write(&source, &bytes).expect("written");
        let mut chunks = Vec::new();
        let collect = |chunk| {
            chunks.push(chunk);
            Ok(())
        };
        send(&source, Path::new("a/b"), collect).expect("sent");
        chunks
            .iter()
            .try_for_each(|chunk| receive(&root, chunk))
            .expect("received");
        assert!(fs::read(root.join("a/b")).expect("read") == bytes);

        receive(&root, &chunks[0]).expect("received");
        assert!(receive(&root, &chunks[2]).is_err(), "a chunk is missing");
        chunks[0].path = "../outside".into();
        assert!(receive(&root, &chunks[0]).is_err());
    }
}
