//! Opening files strictly inside the results directory, and their content types.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use ordeal_model::RUN_FILES;

/// An open handle to the results directory.
#[derive(Debug)]
pub(super) struct Folder(File);

impl Folder {
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        Ok(Self(File::open(root)?))
    }

    /// Opens a regular file below the directory. The kernel resolves the path and rejects any escape through `..`, an
    /// absolute path or a link, even if the directory changes concurrently.
    ///
    /// # Errors
    /// When no such file exists inside the directory, or it is not a regular file.
    pub(super) fn file(&self, path: &Path) -> io::Result<File> {
        let how = OpenHow::new()
            // Opening a FIFO without a writer must not block.
            .flags(OFlag::O_RDONLY | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK | OFlag::O_NOCTTY)
            .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let opened = openat2(self.0.as_fd(), path, how).map_err(|errno| match errno {
            Errno::EXDEV | Errno::ELOOP | Errno::ENOTDIR | Errno::ENXIO => io::ErrorKind::NotFound.into(),
            other => io::Error::from(other),
        })?;
        let file = File::from(opened);
        if file.metadata()?.is_file() {
            Ok(file)
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    /// Whether a file is the report or diagram of a run. A page deeper inside a run may come from the system under test.
    pub(super) fn is_report(&self, path: &Path) -> bool {
        let is_run = |folder: &&Path| {
            let mut files = RUN_FILES.iter();
            files.any(|name| self.file(&folder.join(name)).is_ok())
        };
        (path.ends_with("report.html") || path.ends_with(ordeal_model::traffic::DIAGRAM))
            && path.ancestors().skip(1).filter(is_run).last() == path.parent()
    }
}

/// The content type for a file name. It is never HTML, so a browser does not render a page written by the system under
/// test.
pub(super) fn content_type(path: &Path) -> &'static str {
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    match name.rsplit_once('.').map(|(_, end)| end) {
        Some("json") => "application/json",
        Some("jsonl" | "ndjson") => "application/x-ndjson",
        Some("xml") => "application/xml",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("toml" | "md" | "log" | "txt" | "html" | "edn" | "conf" | "cfg" | "yaml" | "yml") => {
            "text/plain; charset=utf-8"
        }
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::fs::symlink;

    #[test]
    fn no_path_leads_outside() {
        let dir = tempfile::tempdir().expect("a folder");
        let root = dir.path().join("store");
        std::fs::create_dir_all(root.join("t/1")).expect("made");
        std::fs::write(root.join("t/1/a"), "inside").expect("written");
        std::fs::write(dir.path().join("secret"), "outside").expect("written");
        symlink("t/1", root.join("latest")).expect("linked");
        symlink("../secret", root.join("up")).expect("linked");
        symlink(dir.path().join("secret"), root.join("absolute")).expect("linked");
        symlink("..", root.join("folder")).expect("linked");
        symlink("loop", root.join("loop")).expect("linked");
        nix::unistd::mkfifo(&root.join("pipe"), nix::sys::stat::Mode::S_IRWXU).expect("made");
        let folder = Folder::open(&root).expect("opened");
        for path in ["t/1/a", "latest/a", "t/../t/1/a"] {
            let mut text = String::new();
            folder
                .file(Path::new(path))
                .and_then(|mut file| file.read_to_string(&mut text))
                .expect("inside");
            assert_eq!(text, "inside", "{path}");
        }
        let secret = dir.path().join("secret");
        let absolute = secret.to_str().expect("text");
        for path in [
            "up",
            "absolute",
            "folder/secret",
            "../secret",
            "t/../../secret",
            absolute,
            "loop",
            "pipe",
            "t",
            "nothing",
            "t/1/a/b",
            "/proc/self/root/etc/passwd",
        ] {
            let refused = folder.file(Path::new(path)).expect_err(path);
            assert_eq!(refused.kind(), io::ErrorKind::NotFound, "{path}: {refused}");
        }
    }

    #[test]
    fn what_a_store_wrote_is_no_page() {
        let dir = tempfile::tempdir().expect("a folder");
        for run in ["t/1", "soak/runs/t/2", "t/1/n1/data"] {
            std::fs::create_dir_all(dir.path().join(run)).expect("made");
            for file in ["report.html", "messages.html", "results.json"] {
                std::fs::write(dir.path().join(run).join(file), "").expect("written");
            }
        }
        let folder = Folder::open(dir.path()).expect("opened");
        for (path, expected) in [
            ("t/1/report.html", true),
            ("t/1/messages.html", true),
            ("t/1/n1/data/messages.html", false),
            ("soak/runs/t/2/report.html", true),
            ("t/1/n1/data/report.html", false),
            ("t/1/results.json", false),
        ] {
            assert_eq!(folder.is_report(Path::new(path)), expected, "{path}");
        }
        for (path, expected) in [
            ("t/1/n1/data/evil.html", "text/plain; charset=utf-8"),
            ("t/1/history.jsonl", "application/x-ndjson"),
            ("t/1/results.json", "application/json"),
            ("t/1/junit.xml", "application/xml"),
            ("t/1/n1/node.log", "text/plain; charset=utf-8"),
            ("t/1/n1/data/db", "application/octet-stream"),
        ] {
            assert_eq!(content_type(Path::new(path)), expected, "{path}");
        }
    }
}
