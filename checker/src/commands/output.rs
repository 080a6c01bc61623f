//! Output to standard output, or atomically to a file.

use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, ErrorKind, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use checker::Analysis;
use checker::history::{Event, Header, History, Writer};
use checker::{Validity, Verdict};
use itertools::Itertools;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::linkat;
use serde::Serialize;

use super::note;
use super::{BAD_INPUT, INTERNAL, complain};

/// A file being written, or standard output.
///
/// Data goes to an unnamed file in the same directory, which gets its name when it is complete. Readers never see a
/// partial file, an existing file survives a failed write, and a process that is killed leaves nothing behind. A file
/// that is replaced keeps its permissions.
pub(crate) struct Output {
    to: BufWriter<Box<dyn Write>>,
    /// The unnamed file and its destination. `None` for standard output, a device or a pipe.
    pending: Option<(File, PathBuf)>,
}

const BUFFER: usize = 1 << 18;

impl Output {
    /// A file, or standard output for `-`.
    pub(crate) fn create(path: &Path) -> io::Result<Output> {
        // Keep a symbolic link, and replace its target.
        let place = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
        let (to, pending): (Box<dyn Write>, _) = if path.as_os_str() == "-" {
            (Box::new(io::stdout()), None)
        } else if fs::metadata(&place).is_ok_and(|found| !found.is_file()) {
            (Box::new(File::options().write(true).open(&place)?), None)
        } else {
            let file = tempfile::tempfile_in(place.parent().ok_or(ErrorKind::InvalidInput)?)?;
            if let Ok(replaced) = fs::metadata(&place) {
                // Without its group, the file must not be readable by another one.
                let keeps_group = fchown(&file, None, Some(replaced.gid())).is_ok();
                let mode = replaced.mode() & if keeps_group { 0o777 } else { 0o707 };
                file.set_permissions(Permissions::from_mode(mode))?;
                // Only root may give a file away.
                let _ = fchown(&file, Some(replaced.uid()), None);
            }
            (Box::new(file.try_clone()?), Some((file, place)))
        };
        let to = BufWriter::with_capacity(BUFFER, to);
        Ok(Output { to, pending })
    }

    /// Flushes the output and moves a temporary file into place.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.flush()?;
        let Some((file, place)) = self.pending else {
            return Ok(());
        };
        let folder = place.parent().ok_or(ErrorKind::InvalidInput)?;
        let named = tempfile::Builder::new().make_in(folder, |name| give_name(&file, name))?;
        Ok(named.persist(place).map(drop)?)
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.to.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Stores an unnamed file under `name`. Only some file systems can link such a file; on the others it is copied.
fn give_name(mut file: &File, name: &Path) -> io::Result<()> {
    let own = format!("/proc/self/fd/{}", file.as_raw_fd());
    if linkat(
        AT_FDCWD,
        Path::new(&own),
        AT_FDCWD,
        name,
        AtFlags::AT_SYMLINK_FOLLOW,
    )
    .is_err()
    {
        file.rewind()?;
        let mode = file.metadata()?.mode();
        let mut copy = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(name)?;
        io::copy(&mut file, &mut copy)?;
    }
    File::open(name)?.sync_all()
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

/// Rejects an `output` for results that holds something else, as the first history of `-o *.jsonl` does.
pub(crate) fn spare_all_but_results(output: &Path) -> Result<(), String> {
    const START: &[u8] = br#"{"file":"#;
    if output.as_os_str() == "-" || !output.is_file() {
        return Ok(());
    }
    let mut start = Vec::new();
    let read = File::open(output).and_then(|file| file.take(START.len() as u64).read_to_end(&mut start));
    if read.is_ok() && (start.is_empty() || start == START) {
        return Ok(());
    }
    Err(format!(
        "{}: this would overwrite a file that holds no results of `checker check`; choose another output file",
        output.display()
    ))
}

/// Rejects an `output` for a text or a page that holds any history, as the first of `-o *.jsonl` does.
pub(crate) fn spare_histories(output: &Path) -> Result<(), String> {
    let is_file = output.as_os_str() != "-" && output.is_file();
    if is_file && History::open(output, &Default::default()).is_ok_and(|it| it.operations().next().is_some())
    {
        return Err(format!(
            "{}: this would overwrite a history; choose another output file",
            output.display()
        ));
    }
    Ok(())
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
        import_rules: checker::history::ImportRules::Current as u8,
    };
    serde_json::to_writer(&mut *out, &line)?;
    writeln!(out)
}

/// The word that `checker check` prints for a verdict.
pub(crate) fn verdict_word(valid: Validity) -> &'static str {
    match valid {
        Validity::True => "legal",
        Validity::False => "illegal",
        Validity::Unknown => "unknown",
    }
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
    writeln!(out, "{}\t{}", verdict_word(valid), file.display())
}

/// Says on stderr why a history is invalid or unknown, if it is.
pub(crate) fn explain_verdict(file: &Path, verdict: &Verdict) {
    match verdict {
        Verdict::Linearizable(_) => {}
        Verdict::Illegal(found) => note(file, &found.sentence),
        Verdict::Unknown(limit) => note(file, limit),
    }
}

/// Like [`explain_verdict`], with what the check assumed and what else it found.
pub(crate) fn explain_analysis(file: &Path, analysis: &Analysis) {
    let Analysis {
        init, illegal_keys, ..
    } = analysis;
    if analysis.init_guessed {
        note(
            file,
            format!("assumed the initial value {init}; use --init to override"),
        );
    }
    explain_verdict(file, &analysis.verdict);
    analysis.notes.iter().for_each(|line| note(file, line));
    if !illegal_keys.is_empty() {
        let (count, all) = (illegal_keys.len(), analysis.subhistories);
        let keys = illegal_keys.iter().join(", ");
        note(file, format!("violations on {count} of {all} keys: {keys}"));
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

/// Writes a history as the complete output.
pub(crate) fn write_events(
    path: &Path,
    header: &Header,
    events: impl IntoIterator<Item = Event>,
) -> io::Result<()> {
    let mut writer = Writer::new(Output::create(path)?, header)?;
    for event in events {
        writer.write(&event)?;
    }
    writer.into_inner()?.finish()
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
