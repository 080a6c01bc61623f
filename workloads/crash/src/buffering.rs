//! Detects whether a command buffers its output. The output serves as the acknowledgement of the command's writes, so
//! buffering makes those writes appear to be acknowledged later than they were.

use std::ffi::OsString;

use anyhow::Result;

use super::recording::Recording;
use super::timeline::Timeline;

/// Shell code that starts `sh`. If `stdbuf` is installed, it also turns off the buffering of standard output in
/// programs that use C's stdio.
pub(super) const UNBUFFERED_SHELL: &str = "$(command -v stdbuf >/dev/null && echo stdbuf -o0) sh";

/// The minimum number of lines that count as a burst, which is output with no file-system call in between. Two lines
/// are not enough, because even a program that flushes every line may print two between consecutive calls.
const BURST: usize = 3;

/// The environment variables that turn off output buffering in Python and Perl.
pub(super) fn unbuffered_variables() -> [(OsString, OsString); 2] {
    let mut perl = std::env::var_os("PERL5OPT").unwrap_or_default();
    perl.push(" -M5;$|=1");
    [("PYTHONUNBUFFERED".into(), "1".into()), ("PERL5OPT".into(), perl)]
}

/// A command's output and file-system calls, and their relative order. Timestamps are left out, so that two runs can be
/// compared.
struct Behaviour {
    output: Vec<u8>,
    /// The verb (such as `write`) and the size in bytes of each file-system call.
    calls: Vec<(&'static str, usize)>,
    /// For each piece of the output, its length and the number of calls before it.
    pieces: Vec<(usize, usize)>,
}

impl Behaviour {
    fn of(recording: &Recording) -> Self {
        let (timeline, load) = (Timeline::new(recording), &recording.load);
        let calls = timeline.calls.iter().map(|(_, call)| call);
        let calls =
            Vec::from_iter(calls.filter(|call| !["journal commit", "write-back"].contains(&call.verb)));
        let pieces = load.output.iter().zip(&load.acknowledged);
        Self {
            output: load.output.concat(),
            calls: calls.iter().map(|call| (call.verb, call.bytes)).collect(),
            pieces: (pieces.map(|(piece, at)| (piece.len(), calls.partition_point(|call| call.at <= *at))))
                .collect(),
        }
    }

    /// Measures how late the output arrives: the fraction of all calls that precede an output byte, averaged over the
    /// bytes.
    fn delay(&self) -> f64 {
        let sum: usize = self.pieces.iter().map(|(bytes, calls)| bytes * calls).sum();
        sum as f64 / (self.output.len() * self.calls.len()) as f64
    }

    /// Whether most output lines arrived in bursts, each after many file-system calls without any output. This detects
    /// a script in which one process buffers its output until it exits, while the other processes do not.
    fn arrives_in_bursts(&self) -> bool {
        let (mut rest, mut before, mut late) = (&self.output[..], 0, 0);
        for burst in self.pieces.chunk_by(|one, other| one.1 == other.1) {
            let text;
            (text, rest) = rest.split_at(burst.iter().map(|(bytes, _)| bytes).sum());
            let lines = text.iter().filter(|byte| **byte == b'\n').count();
            if lines >= BURST && 2 * (burst[0].1 - before) >= lines {
                late += lines;
            }
            before = burst[0].1;
        }
        2 * late >= self.lines()
    }

    fn lines(&self) -> usize {
        self.output.split(|byte| *byte == b'\n').count()
    }
}

/// Returns an unbuffered recording of the command if its output arrives earlier that way and nothing else changes.
/// Otherwise returns `buffered`. If buffering or a lack of output affects the check, the returned recording says so.
///
/// `record` runs the command again, unbuffered if its argument is true. The returned flag is true for an unbuffered
/// recording.
pub(super) fn earliest(
    mut buffered: Recording,
    record: impl Fn(bool) -> Result<Recording>,
) -> Result<(Recording, bool)> {
    let before = Behaviour::of(&buffered);
    if before.output.is_empty() {
        let note = "--run printed nothing, so the check could not tell which changes had to be durable";
        buffered.load.notes.push(note.to_owned());
        return Ok((buffered, false));
    }
    let mut unbuffered = record(true)?;
    let after = Behaviour::of(&unbuffered);
    let is_earlier = unbuffered.load.failure.is_none() && after.delay() < before.delay();
    let mut is_same = (&after.output, &after.calls) == (&before.output, &before.calls);
    if is_earlier && !is_same {
        // The two recordings may differ because of timestamps or random values rather than buffering. Record a second
        // buffered run, and ignore the kinds of difference that also occur between the two buffered runs.
        let again = Behaviour::of(&record(false)?);
        is_same = (after.output == before.output
            || again.output != before.output && after.lines() == before.lines())
            && (after.calls == before.calls || again.calls != before.calls);
    }
    if is_earlier && is_same {
        let note =
            "--run buffers its output, so it was run unbuffered: each line counts from when it was printed";
        unbuffered.load.notes.push(note.to_owned());
        return Ok((unbuffered, true));
    }
    if is_earlier {
        let why = "--run buffers its output, and behaves differently unbuffered. Make it flush each line";
        buffered.load.late_output = Some(why);
    } else if before.arrives_in_bursts() {
        let why = "most of the output of --run arrived many lines at a time. Make it flush each line. If it acknowledges \
                   only by its exit, append `>/dev/null && echo done`";
        buffered.load.late_output = Some(why);
    } else if before
        .pieces
        .iter()
        .all(|(_, calls)| *calls == before.calls.len())
    {
        let note = "all of the output of --run arrived after its last file call, so only that moment had to be durable. If \
                    it acknowledges changes earlier, make it flush each line";
        buffered.load.notes.push(note.to_owned());
    }
    Ok((buffered, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each piece is a number of lines, and the number of calls before them.
    fn arrives_in_bursts(pieces: &[(usize, usize)]) -> bool {
        let behaviour = Behaviour {
            output: b"\n".repeat(pieces.iter().map(|it| it.0).sum()),
            calls: Vec::new(),
            pieces: pieces.to_vec(),
        };
        behaviour.arrives_in_bursts()
    }

    #[test]
    fn burst_follows_a_call_for_most_of_its_lines() {
        assert!(
            arrives_in_bursts(&[(1, 0), (10, 20)]),
            "a banner, and then a buffer"
        );
        assert!(
            arrives_in_bursts(&[(400, 800), (400, 1600), (50, 1700)]),
            "a buffer that fills"
        );
        assert!(
            !arrives_in_bursts(&[(1, 0), (2, 2), (2, 4), (1, 6)]),
            "flushed lines"
        );
        assert!(
            !arrives_in_bursts(&[(100, 2), (100, 4)]),
            "batches that commit at once"
        );
    }
}
