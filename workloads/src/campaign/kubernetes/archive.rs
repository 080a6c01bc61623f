//! The archive in which files travel to and from pods: a gzip stream of entries, each a line of JSON and the file's bytes.
//! An image need not have `tar`.

use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use ordeal_model::owned;
use serde::{Deserialize, Serialize};

use super::protocol::{receive, send};

#[derive(Serialize, Deserialize)]
struct Header {
    path: PathBuf,
    executable: bool,
    bytes: u64,
}

pub(super) struct Packer<W: Write>(GzEncoder<W>);

impl<W: Write> Packer<W> {
    pub(super) fn new(to: W) -> Self {
        Self(GzEncoder::new(to, Compression::fast()))
    }

    pub(super) fn add_bytes(&mut self, name: &Path, bytes: &[u8]) -> Result<()> {
        self.add(name, false, bytes.len() as u64, bytes)
    }

    pub(super) fn add_file(&mut self, name: &Path, source: &Path) -> Result<()> {
        let mut add = || {
            let file = File::open(source)?;
            let metadata = file.metadata()?;
            self.add(
                name,
                metadata.permissions().mode() & 0o100 != 0,
                metadata.len(),
                file,
            )
        };
        add().with_context(|| format!("cannot pack {}", source.display()))
    }

    fn add(&mut self, name: &Path, executable: bool, bytes: u64, content: impl Read) -> Result<()> {
        let path = name.to_owned();
        send(
            &mut self.0,
            &Header {
                path,
                executable,
                bytes,
            },
        )?;
        let copied = io::copy(&mut content.take(bytes), &mut self.0)?;
        ensure!(copied == bytes, "it changed while it was read");
        Ok(())
    }

    pub(super) fn finish(self) -> Result<W> {
        Ok(self.0.finish()?)
    }
}

/// Writes an archive's files below `folder`.
pub(super) fn unpack(archive: impl Read, folder: &Path) -> Result<()> {
    let mut archive = BufReader::new(GzDecoder::new(archive));
    let created = owned::private().recursive(true).create(folder);
    created.with_context(|| format!("cannot create {}", folder.display()))?;
    while let Some(header) = receive::<Header>(&mut archive)? {
        let path = below(folder, &header.path)?;
        let mut write = || {
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            let mut file = File::create(&path)?;
            let copied = io::copy(&mut archive.by_ref().take(header.bytes), &mut file)?;
            ensure!(copied == header.bytes, "the archive is truncated");
            if header.executable {
                file.set_permissions(Permissions::from_mode(0o755))?;
            }
            Ok(())
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Joins a path that came from elsewhere, and refuses one that leads out of `folder`.
pub(super) fn below(folder: &Path, relative: &Path) -> Result<PathBuf> {
    let is_plain = relative
        .components()
        .all(|part| matches!(part, Component::Normal(_)));
    ensure!(
        is_plain && relative.file_name().is_some(),
        "refusing the path {relative:?}, which is not below {}",
        folder.display()
    );
    Ok(folder.join(relative))
}

#[cfg(test)]
mod tests {
    use ordeal_model::files_in;

    use super::*;

    fn archive_of(name: &str) -> Vec<u8> {
        let mut packer = Packer::new(Vec::new());
        packer.add_bytes(Path::new(name), b"one\n\0two").expect("packed");
        packer
            .add_file(Path::new("sh"), Path::new("/bin/sh"))
            .expect("packed");
        packer.finish().expect("finished")
    }

    #[test]
    fn contents_and_the_executable_bit_survive() {
        let folder = tempfile::tempdir().expect("a folder");
        unpack(&archive_of("a b/c\nd")[..], folder.path()).expect("unpacked");
        let files = files_in(folder.path()).expect("listed");
        assert_eq!(files, ["a b/c\nd", "sh"].map(|name| folder.path().join(name)));
        assert_eq!(fs::read(&files[0]).expect("there"), b"one\n\0two");
        let executable = |path: &PathBuf| path.metadata().expect("there").permissions().mode() & 0o100 != 0;
        assert_eq!(files.iter().map(executable).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn a_truncated_archive_and_a_path_outside_the_folder_are_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let inner = folder.path().join("inner");
        let whole = archive_of("a");
        for length in [20, whole.len() / 2, whole.len() - 1] {
            assert!(unpack(&whole[..length], &inner).is_err(), "{length} bytes");
        }
        let outside = folder.path().join("outside");
        for name in ["../outside", outside.to_str().expect("text"), ""] {
            let error = unpack(&archive_of(name)[..], &inner).expect_err(name);
            assert!(error.to_string().starts_with("refusing"), "{error}");
        }
        assert!(!outside.exists());
    }
}
