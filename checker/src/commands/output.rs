//! Output to standard output, or atomically to a file.

use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::os::fd::AsRawFd;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process;

use checker::history::History;
use checker::{Validity, Verdict};
#[cfg(target_os = "linux")]
use nix::fcntl::OFlag;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::linkat;
use serde::Serialize;

use super::{BAD_INPUT, INTERNAL, complain, inform};

/// A file being written, or standard output.
///
/// Data goes to a temporary file in the same directory, which is renamed when complete. Readers never see a
/// partial file, and an existing file survives a failed write.
#[derive(Debug)]
pub(crate) struct Output {
    to: To,
}

#[derive(Debug)]
enum To {
    Standard(BufWriter<io::Stdout>),
    /// A device or a pipe, which cannot be replaced.
    Special(BufWriter<File>),
    Aside {
        file: BufWriter<File>,
        aside: PathBuf,
        place: PathBuf,
        /// Whether the file is unnamed (`O_TMPFILE`), so that nothing is left behind if the process dies.
        nameless: bool,
    },
    /// The temporary file has been moved into place.
    Done,
}

const BUFFER: usize = 1 << 18;

impl Output {
    /// A file, or standard output for `-`.
    pub(crate) fn create(path: &Path) -> io::Result<Output> {
        if path.as_os_str() == "-" {
            let to = To::Standard(BufWriter::with_capacity(BUFFER, io::stdout()));
            return Ok(Output { to });
        }
        // Keep a symbolic link, and replace its target.
        let place = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let special = fs::metadata(&place).is_ok_and(|found| !found.is_file());
        if special {
            let file = File::options().write(true).open(&place)?;
            let to = To::Special(BufWriter::with_capacity(BUFFER, file));
            return Ok(Output { to });
        }
        let name = place.file_name().ok_or(ErrorKind::InvalidInput)?;
        let mut hidden = std::ffi::OsString::from(".");
        hidden.push(name);
        hidden.push(format!(".{}.part", process::id()));
        let aside = place.with_file_name(hidden);
        let (file, nameless) = match without_name(&place) {
            Some(file) => (file, true),
            None => (File::create(&aside)?, false),
        };
        let to = To::Aside {
            file: BufWriter::with_capacity(BUFFER, file),
            aside,
            place,
            nameless,
        };
        Ok(Output { to })
    }

    /// Flushes the output and moves a temporary file into place.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.flush()?;
        if let To::Aside {
            file,
            aside,
            place,
            nameless,
        } = &self.to
        {
            let file = file.get_ref();
            file.sync_all()?;
            if *nameless {
                give_name(file, aside)?;
            }
            fs::rename(aside, place)?;
            self.to = To::Done;
        }
        Ok(())
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.to {
            To::Standard(out) => out.write(bytes),
            To::Special(file) | To::Aside { file, .. } => file.write(bytes),
            To::Done => Ok(bytes.len()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.to {
            To::Standard(out) => out.flush(),
            To::Special(file) | To::Aside { file, .. } => file.flush(),
            To::Done => Ok(()),
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let To::Aside { aside, .. } = &self.to {
            // Remove the partial file. It may already be gone.
            let _ = fs::remove_file(aside);
        }
    }
}

/// Creates an unnamed file in the directory of `place`, if the system supports it.
#[cfg(target_os = "linux")]
fn without_name(place: &Path) -> Option<File> {
    let folder = place.parent().filter(|folder| !folder.as_os_str().is_empty());
    let nameless = File::options()
        .write(true)
        .custom_flags(OFlag::O_TMPFILE.bits())
        .open(folder.unwrap_or(Path::new(".")));
    // Linking it later needs its path under /proc.
    nameless.ok().filter(|file| own_path(file).exists())
}

#[cfg(not(target_os = "linux"))]
fn without_name(_place: &Path) -> Option<File> {
    None
}

/// The path of an open file under /proc.
fn own_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

fn give_name(file: &File, name: &Path) -> io::Result<()> {
    // An earlier process with the same id may have left a file of this name.
    let _ = fs::remove_file(name);
    linkat(
        AT_FDCWD,
        &own_path(file),
        AT_FDCWD,
        name,
        AtFlags::AT_SYMLINK_FOLLOW,
    )?;
    Ok(())
}

/// Rejects an output path that would overwrite the history.
pub(crate) fn spare(history: &Path, output: &Path) -> Result<(), String> {
    let place = |path: &Path| fs::canonicalize(path).ok().filter(|place| place.is_file());
    let piped = [history, output].iter().any(|path| path.as_os_str() == "-");
    match History::locate(history).ok().and_then(|file| place(&file)) {
        Some(there) if !piped && place(output).as_ref() == Some(&there) => Err(format!(
            "{}: this would overwrite the history; choose another output file",
            output.display()
        )),
        _ => Ok(()),
    }
}

/// Whether the reader closed the pipe, as in `checker ... | head`. That is not treated as a failure.
pub(crate) fn nobody_reads(error: &io::Error) -> bool {
    error.kind() == ErrorKind::BrokenPipe
}

/// Writes a file's result as one line of JSON, with the file name first.
pub(crate) fn json_line(out: &mut impl Write, file: &Path, found: &impl Serialize) -> io::Result<()> {
    #[derive(Serialize)]
    struct Line<'a, T> {
        file: String,
        #[serde(flatten)]
        found: &'a T,
        /// The version of the rules by which imported histories are read, so that `verify-proof` can read the history
        /// in the same way. Releases before 0.6 omit this field.
        import_rules: u8,
    }
    let line = Line {
        file: file.display().to_string(),
        found,
        import_rules: 1,
    };
    serde_json::to_writer(&mut *out, &line)?;
    writeln!(out)
}

/// Writes the verdict and the file name, or with `json` the full result.
pub(crate) fn verdict_line(
    out: &mut impl Write,
    file: &Path,
    valid: Validity,
    found: &impl Serialize,
    json: bool,
) -> io::Result<()> {
    if json {
        return json_line(out, file, found);
    }
    let word = match valid {
        Validity::True => "legal",
        Validity::False => "illegal",
        Validity::Unknown => "unknown",
    };
    writeln!(out, "{word}\t{}", file.display())
}

/// Says on stderr why a history is invalid or unknown, if it is.
pub(crate) fn explain_verdict(file: &Path, verdict: &Verdict) {
    match verdict {
        Verdict::Linearizable(_) => {}
        Verdict::Illegal(found) => inform(format_args!("{}: {}", file.display(), found.sentence)),
        Verdict::Unknown(limit) => inform(format_args!("{}: {limit}", file.display())),
    }
}

/// The exit code after printing a verdict. A closed pipe keeps the verdict's code; any other write error, such as
/// a full disk, is a failure.
pub(crate) fn printed(written: io::Result<()>, verdict: u8) -> u8 {
    match written {
        Err(error) if !nobody_reads(&error) => {
            complain(format_args!("standard output: {error}"));
            INTERNAL
        }
        _ => verdict,
    }
}

/// Writes `text` as the complete output.
pub(crate) fn write_text(path: &Path, text: &str) -> io::Result<()> {
    let mut out = Output::create(path)?;
    out.write_all(text.as_bytes())?;
    out.finish()
}

/// Writes `text` and returns the exit code, which is `code` on success.
pub(crate) fn text_to(path: &Path, text: &str, code: u8) -> u8 {
    match write_text(path, text) {
        Err(error) if !nobody_reads(&error) => failed(path, &error),
        _ => code,
    }
}

/// Reports a write error and returns the exit code.
pub(crate) fn failed(output: &Path, error: &io::Error) -> u8 {
    if nobody_reads(error) {
        return 0;
    }
    let name = if output.as_os_str() == "-" {
        "standard output".into()
    } else {
        output.display().to_string()
    };
    complain(format_args!("{name}: {error}; nothing was written"));
    match error.kind() {
        // The output path is unusable, which is bad input rather than an internal failure.
        ErrorKind::NotFound
        | ErrorKind::NotADirectory
        | ErrorKind::IsADirectory
        | ErrorKind::PermissionDenied
        | ErrorKind::InvalidInput => BAD_INPUT,
        _ => INTERNAL,
    }
}
