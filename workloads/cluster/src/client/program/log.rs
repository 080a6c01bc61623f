//! The log of a run's client programs: their standard error and their restarts, up to a size limit.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// The size at which the log is cut off.
const LIMIT: usize = 16 << 20;
/// Longer lines are split.
const LONGEST_LINE: u64 = 4096;
/// The pause after each buffer that is discarded, so that a flood does not take a processor from the nodes.
const THROTTLE: Duration = Duration::from_millis(1);

/// One file that all processes share.
#[derive(Debug)]
pub(super) struct Log {
    path: PathBuf,
    /// The file and its size; none once it is full.
    file: Mutex<Option<(File, usize)>>,
}

impl Log {
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        let file = Mutex::new(Some((File::create(&path)?, 0)));
        Ok(Self { path, file })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The writer for one process, whose lines are marked with `label`.
    pub(super) fn source(self: &Arc<Self>, label: String) -> Source {
        Source {
            log: self.clone(),
            label,
        }
    }

    /// Appends a line; false if the log is full. A log that cannot be written does not stop a run.
    pub(super) fn line(&self, label: &str, text: &str) -> bool {
        let mut open = self.file.lock();
        let Some((file, size)) = &mut *open else {
            return false;
        };
        let line = format!("{:.3} [{label}] {text}\n", jiff::Timestamp::now());
        let _ = file.write_all(line.as_bytes());
        *size += line.len();
        if *size >= LIMIT {
            let _ = writeln!(
                file,
                "ordeal: the log has reached {} MiB; the rest is discarded",
                LIMIT >> 20
            );
            *open = None;
        }
        true
    }
}

/// Copies the standard error of one process to the log.
#[derive(Debug)]
pub(super) struct Source {
    log: Arc<Log>,
    label: String,
}

impl Source {
    /// Copies `stderr` until it is closed. Returns the line that most likely explains a crash: that of a Go or Rust panic,
    /// or else the last one that is not indented.
    pub(super) fn copy(&self, stderr: impl Read) -> String {
        let mut reader = BufReader::with_capacity(1 << 16, stderr);
        let (mut line, mut cause, mut discarded) = (Vec::new(), String::new(), 0);
        while (&mut reader)
            .take(LONGEST_LINE)
            .read_until(b'\n', &mut line)
            .is_ok_and(|read| read > 0)
        {
            let text = ordeal_model::redact(&String::from_utf8_lossy(line.trim_ascii_end()));
            let is_panic = cause.starts_with("panic: ") || cause.contains(" panicked at ");
            if !is_panic && text.starts_with(|first: char| !first.is_whitespace()) {
                cause.replace_range(.., &text);
            } else if is_panic && cause.ends_with(':') {
                // Rust gives the message of a panic on the next line.
                cause = format!("{cause} {}", text.trim_end_matches(':'));
            }
            if !self.log.line(&self.label, &text) {
                discarded += 1;
                if discarded % 64 == 0 {
                    std::thread::sleep(THROTTLE);
                }
            }
            line.clear();
        }
        cause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_panic_is_quoted_with_its_message() {
        let folder = tempfile::tempdir().expect("a folder");
        let log = Arc::new(Log::create(folder.path().join("log")).expect("created"));
        let stderr = "thread 'main' panicked at a.rs:3:9:\nbad header\nnote: run with `RUST_BACKTRACE=1`\n";
        assert_eq!(
            log.source("n1".into()).copy(stderr.as_bytes()),
            "thread 'main' panicked at a.rs:3:9: bad header"
        );
    }
}
