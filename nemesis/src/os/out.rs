//! Printing to standard output and standard error that tolerates a closed pipe and escapes untrusted text.
//!
//! `println!` panics when the reader has exited, as in `workloads run | head -1`. That must not be fatal: a
//! run still has to reach its verdict, heal the cluster and set its exit code. So after a failed write,
//! further output is discarded. Commands that do nothing but print can check [`is_read`] to stop early.
//!
//! Messages quote a store's responses and logs, so [`say!`](crate::say) and [`complain!`](crate::complain) print them
//! [`inert`].

use std::fmt::{Arguments, Display};
use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

static GONE: AtomicBool = AtomicBool::new(false);
static FILTER: OnceLock<fn(&str) -> String> = OnceLock::new();

/// Passes all later messages of [`say!`](crate::say) and [`complain!`](crate::complain) through `filter`.
pub fn set_filter(filter: fn(&str) -> String) {
    FILTER.get_or_init(|| filter);
}

fn safe_line(message: Arguments<'_>) -> String {
    let filter = FILTER.get().copied().unwrap_or(str::to_owned);
    inert(&filter(&message.to_string())) + "\n"
}

/// Prints a line like `println!`, but tolerates a closed pipe.
#[macro_export]
macro_rules! say {
    () => { $crate::os::out::text("\n") };
    ($($arg:tt)*) => { $crate::os::out::line(::std::format_args!($($arg)*)) };
}

/// Prints a line to standard error like `eprintln!`, but tolerates a closed pipe.
#[macro_export]
macro_rules! complain {
    ($($arg:tt)*) => { $crate::os::out::complaint(::std::format_args!($($arg)*)) };
}

/// Prints an escaped line to standard output.
pub fn line(message: Arguments<'_>) {
    text(safe_line(message));
}

/// Prints text unescaped and without adding a newline. Anything from a store must already be [`inert`].
pub fn text(message: impl Display) {
    if GONE.load(Ordering::Relaxed) {
        return;
    }
    // Write it in one piece, because another process may share the terminal.
    let message = message.to_string();
    handle_write_result(write(io::stdout().lock(), &message), &GONE);
}

/// Prints an escaped line to standard error, ignoring write errors.
pub fn complaint(message: Arguments<'_>) {
    let _ = write(io::stderr().lock(), &safe_line(message));
}

/// Escapes everything in `text` that a terminal or a CI system would interpret.
///
/// Control characters other than newline and tab, bidirectional text marks, and the prefixes of GitHub's and
/// Azure's log commands are written as `\uXXXX`. Inside a JSON string, that denotes the same character.
#[must_use]
pub fn inert(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    let mut line_start = true;
    for (at, c) in text.char_indices() {
        let active = match c {
            '\n' | '\t' => false,
            ':' => line_start && text[at..].starts_with("::"),
            '[' => text[..at].ends_with("##") || text[..at].ends_with("##vso"),
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
            _ => c.is_control(),
        };
        match active {
            true => safe.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => safe.push(c),
        }
        line_start = c == '\n' || (line_start && c.is_whitespace());
    }
    safe
}

/// Makes `text` [`inert`] and escapes its newlines, so that it cannot imitate a line of our own output.
#[must_use]
pub fn one_line(text: &str) -> String {
    inert(&text.replace('\n', "\\n"))
}

/// Whether standard output still has a reader, as far as is known.
pub fn is_read() -> bool {
    !GONE.load(Ordering::Relaxed)
}

/// Formats an error and its causes on one line, skipping any cause that an earlier message already includes.
#[must_use]
pub fn chain(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain() {
        let cause_text = cause.to_string();
        if !line.contains(&cause_text) {
            if !line.is_empty() {
                line.push_str(": ");
            }
            line.push_str(&cause_text);
        }
    }
    line
}

fn write(mut to: impl Write, message: &str) -> io::Result<()> {
    to.write_all(message.as_bytes())?;
    to.flush()
}

/// Disables further output after a failed write. A broken pipe is silent; any other error, such as a
/// full disk, is reported.
fn handle_write_result(outcome: io::Result<()>, gone: &AtomicBool) {
    let Err(error) = outcome else { return };
    if !gone.swap(true, Ordering::Relaxed) && error.kind() != io::ErrorKind::BrokenPipe {
        complaint(format_args!("standard output: {error}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context as _;

    struct Refusing(io::ErrorKind);

    impl Write for Refusing {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn nothing_is_left_for_a_terminal_or_a_ci_system_to_obey() {
        for (text, expected) in [
            ("a\tb\n[::1]:80 ヽ(‘ー`)ノ", "a\tb\n[::1]:80 ヽ(‘ー`)ノ"),
            ("\u{1b}[2J\u{9b}\r\u{202e}", r"\u001b[2J\u009b\u000d\u202e"),
            (
                "::error::a\n  ::warning::b",
                "\\u003a:error::a\n  \\u003a:warning::b",
            ),
            ("x ##[error]y ##vso[task]", r"x ##\u005berror]y ##vso\u005btask]"),
        ] {
            assert_eq!(inert(text), expected);
            assert_eq!(inert(expected), expected, "escaping twice changes nothing");
            let json = inert(&serde_json::to_string(text).expect("a string"));
            assert_eq!(serde_json::from_str::<String>(&json).expect("still JSON"), text);
        }
        assert_eq!(one_line("a\nb"), r"a\nb");
    }

    #[test]
    fn a_reader_that_has_gone_is_remembered() {
        let gone = AtomicBool::new(false);
        let mut written = Vec::new();
        handle_write_result(write(&mut written, "a line\n"), &gone);
        assert_eq!(
            (written, gone.load(Ordering::Relaxed)),
            (b"a line\n".to_vec(), false)
        );
        handle_write_result(write(Refusing(io::ErrorKind::BrokenPipe), "x"), &gone);
        assert!(gone.load(Ordering::Relaxed));
    }

    #[test]
    fn a_cause_is_not_repeated() {
        let missing = || io::Error::from_raw_os_error(2);
        let cause = missing().to_string();
        let error = anyhow::anyhow!("plan.json: {cause}; give another");
        assert_eq!(chain(&error), format!("plan.json: {cause}; give another"));
        let error = Err::<(), _>(missing())
            .context("plan.json")
            .expect_err("an error");
        assert_eq!(chain(&error), format!("plan.json: {cause}"));
        #[derive(Debug, thiserror::Error)]
        #[error("{path}: {source}; give another")]
        struct Read {
            path: &'static str,
            source: io::Error,
        }
        let error = anyhow::Error::from(Read {
            path: "plan.json",
            source: missing(),
        });
        assert_eq!(chain(&error), format!("plan.json: {cause}; give another"));
    }
}
