//! Writes to standard output and standard error without panicking on a closed pipe.
//!
//! `println!` panics when the reader has closed the pipe, as in `kvnode client scan | head -1`. That is not a
//! failure: the command was executed, and the exit code reports its result. A command with more output stops
//! with [`Gone`], which propagates like an error so that resources (benchmark servers, temporary folders) are
//! released, but is never printed.

use std::fmt::Display;
use std::io::{self, Write};

use anyhow::Context;

/// Standard output has been closed by its reader.
#[derive(Debug, thiserror::Error)]
#[error("standard output is closed")]
pub(crate) struct Gone;

/// Prints a line, ignoring a closed pipe. Use it for final or short output.
///
/// # Errors
/// On any other write error, such as a full disk.
pub(crate) fn line(text: impl Display) -> anyhow::Result<()> {
    more(text).or_else(|error| error.downcast().map(|Gone| ()))
}

/// Prints one line of a long output.
///
/// # Errors
/// [`Gone`] if the pipe is closed, in which case the caller should stop; otherwise as [`line()`].
pub(crate) fn more(text: impl Display) -> anyhow::Result<()> {
    write(io::stdout().lock(), &text)
}

/// Prints a message to standard error, ignoring write errors.
pub(crate) fn complain(text: impl Display) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

fn write(mut to: impl Write, text: &dyn Display) -> anyhow::Result<()> {
    match writeln!(to, "{text}").and_then(|()| to.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(Gone.into()),
        written => written.context("standard output"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn a_closed_pipe_is_distinguished_from_a_full_disk() {
        let mut written = Vec::new();
        write(&mut written, &"a line").unwrap();
        assert_eq!(written, b"a line\n");
        let gone = write(Refusing(io::ErrorKind::BrokenPipe), &"x").unwrap_err();
        assert!(gone.is::<Gone>());
        let full = write(Refusing(io::ErrorKind::StorageFull), &"x").unwrap_err();
        assert_eq!(full.to_string(), "standard output");
    }
}
