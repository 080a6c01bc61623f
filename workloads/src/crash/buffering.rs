//! Finds out whether a command buffers its output, which delays its acknowledgements.

use std::ffi::OsString;

use anyhow::Result;

use super::recording::Recording;
use super::timeline::Timeline;

/// Shell code that starts `sh` with the standard output of C's stdio unbuffered, if `stdbuf` is installed.
pub(super) const UNBUFFERED_SHELL: &str = "$(command -v stdbuf >/dev/null && echo stdbuf -o0) sh";

/// The variables that do the same for Python and Perl.
pub(super) fn unbuffered_variables() -> [(OsString, OsString); 2] {
    let mut perl = std::env::var_os("PERL5OPT").unwrap_or_default();
    perl.push(" -M5;$|=1");
    [("PYTHONUNBUFFERED".into(), "1".into()), ("PERL5OPT".into(), perl)]
}

/// What a command did, apart from its timing.
struct Behaviour {
    output: Vec<u8>,
    /// The verb and the size of each of its calls.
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

    /// The mean share of the calls that precede a byte of the output.
    fn delay(&self) -> f64 {
        let sum: usize = self.pieces.iter().map(|(bytes, calls)| bytes * calls).sum();
        sum as f64 / (self.output.len() * self.calls.len()) as f64
    }

    fn lines(&self) -> usize {
        self.output.split(|byte| *byte == b'\n').count()
    }
}

/// The recording of the command without its buffers, if the output then arrives earlier and nothing else changes.
/// Otherwise `buffered`. Adds notes on what follows from that.
///
/// `record` runs the command again, unbuffered or not. The flag of the result says which it is.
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
        // Times and random values differ between any two runs.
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
    let why = if before
        .pieces
        .iter()
        .all(|(_, calls)| *calls == before.calls.len())
    {
        Some(
            "durability was not tested before the end of --run, because all of its output arrived after its last file call",
        )
    } else {
        is_earlier.then_some("durability was not tested in full, because --run buffers its output and behaves differently unbuffered")
    };
    let note = why.map(|why| format!("{why}. If it acknowledges changes earlier, make it flush each line"));
    buffered.load.notes.extend(note);
    Ok((buffered, false))
}
