//! The times of the events in a JSON Lines file.

use memchr::{memchr, memmem, memrchr};

use super::fields::Fields;
use crate::history::{Flaw, Nanos};
use crate::read::stamp::{Stamp, Unit};

/// Whether the events of a file carry times, and in which unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clock {
    NotSeen,
    /// Whole nanoseconds.
    Given,
    /// Some times have a fraction, so all times are taken to be in this unit, such as seconds.
    Fractional(Unit),
    /// There are no times, so each event gets its line number as a distinct time.
    Missing,
}

/// Lines of this many bytes or more are skipped when inferring the unit, to avoid parsing them twice.
const LONGEST_SAMPLE: usize = 1 << 20;

impl Clock {
    /// Infers the clock from the first lines. The first time alone is not enough, because it is often a plain 0.
    pub(super) fn of_first(lines: &[u8]) -> Clock {
        const FIELD: &[u8] = b"\"time\"";
        let mut parsed_until = 0;
        for at in memmem::find_iter(lines, FIELD) {
            let mut after = lines[at + FIELD.len()..].iter();
            let next = after.find(|byte| !matches!(byte, b'0'..=b'9' | b':' | b' ' | b'"'));
            if at < parsed_until || !matches!(next, Some(b'.' | b'e' | b'E')) {
                continue;
            }
            let start = memrchr(b'\n', &lines[..at]).map_or(0, |end| end + 1);
            parsed_until = memchr(b'\n', &lines[at..]).map_or(lines.len(), |length| at + length);
            if parsed_until - start < LONGEST_SAMPLE
                && let Ok(Fields { time: Some(time), .. }) = Fields::read(&lines[start..parsed_until])
                && !time.is_whole()
            {
                return Clock::Fractional(Unit::of_fractional(time));
            }
        }
        Clock::NotSeen
    }

    /// The time of an event whose `time` field is an integer or absent.
    #[inline(always)]
    pub(super) fn time(&mut self, time: Option<u64>, line: u64) -> Result<Nanos, Flaw> {
        match (time, &*self) {
            (Some(time), Clock::Given) => Ok(Nanos(time)),
            (None, Clock::Missing) => Ok(Nanos(line)),
            _ => self.stamp(time.map(Stamp::whole), line),
        }
    }

    /// The time of any event. Either all events have a `time` field or none has.
    #[inline(never)]
    pub(super) fn stamp(&mut self, time: Option<Stamp>, line: u64) -> Result<Nanos, Flaw> {
        if *self == Clock::NotSeen {
            *self = match time {
                None => Clock::Missing,
                Some(time) if time.is_whole() => Clock::Given,
                Some(time) => Clock::Fractional(Unit::of_fractional(time)),
            };
        }
        let out_of_range = "the event's \"time\" is out of range; record integer nanoseconds";
        let time = match (time, *self) {
            (None, Clock::Missing) => Ok(Nanos(line)),
            (None, _) => Err("the event has no \"time\""),
            (Some(_), Clock::Missing) => Err("the event has a \"time\", but events before it have none"),
            (Some(time), Clock::Fractional(unit)) => time.nanos(unit).ok_or(out_of_range),
            (Some(time), _) if time.is_whole() => time.nanos(Unit::NANOSECONDS).ok_or(out_of_range),
            _ => Err(
                "the event's \"time\" has a fraction, but the first times had none; record integer nanoseconds",
            ),
        };
        time.map_err(|flaw| Flaw::Field(flaw.to_owned()))
    }
}
