//! Times as other recorders write them: integers, decimals and RFC 3339.
//!
//! All times in a file are scaled by the same factor, so their order is exact. The unit is guessed unless a column name
//! gives it. A wrong guess affects the displayed times, and time limits such as that of `eventual:10s`.

use super::atom::atom;
use crate::history::{Nanos, Real, TimeScale, Value};

/// A time in billionths of the file's unit. For a date, that unit is the nanosecond, counted from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed(8))]
pub(super) struct Stamp(i128);

/// How many billionths of the file's unit make a nanosecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unit(i128);

const BILLION: i128 = 1_000_000_000;

impl Unit {
    /// The unit of integer times.
    pub(super) const NANOSECONDS: Unit = Unit(BILLION);

    pub(super) const MICROSECONDS: Unit = Unit(1_000_000);
    pub(super) const MILLISECONDS: Unit = Unit(1_000);
    pub(super) const SECONDS: Unit = Unit(1);

    pub(super) fn counted_from(self, origin: Stamp) -> TimeScale {
        TimeScale {
            origin: origin.0,
            unit: self.0,
            is_named: false,
        }
    }

    /// Guesses the unit of fractional times of about this size: the longest of seconds, milliseconds, microseconds
    /// and nanoseconds for which the time, converted to nanoseconds, fits in 64 bits.
    pub(super) fn of_fractional(stamp: Stamp) -> Unit {
        let fits = |unit: &i128| stamp.0.abs() / unit < 10 * BILLION * BILLION;
        Unit([1, 1_000, 1_000_000].into_iter().find(fits).unwrap_or(BILLION))
    }
}

impl Stamp {
    pub(super) fn whole(number: impl Into<i128>) -> Stamp {
        Stamp(number.into() * BILLION)
    }

    /// The time that a value stands for, if it is one.
    pub(super) fn of(value: &Value) -> Option<Stamp> {
        match value {
            Value::Int(number) => Some(Stamp::whole(*number)),
            Value::Big(digits) => digits.parse::<u64>().ok().map(Stamp::whole),
            Value::Float(Real(number)) if number.abs() <= u64::MAX as f64 => Some(Stamp(
                number.trunc() as i128 * BILLION + (number.fract() * 1e9).round() as i128,
            )),
            Value::Str(text) => Stamp::of_text(text.trim()),
            _ => None,
        }
    }

    fn of_text(text: &str) -> Option<Stamp> {
        // Parse the digits directly if possible: a float cannot hold Unix time with nanosecond precision.
        if let Some((units, fraction)) = text.split_once('.')
            && let Ok(units) = units.parse::<u64>()
            && fraction.bytes().all(|digit| digit.is_ascii_digit())
        {
            let billionths: i128 = format!("{fraction:0<9.9}").parse().ok()?;
            return Some(Stamp(Stamp::whole(units).0 + billionths));
        }
        match atom(text, true) {
            Some(number) => Stamp::of(&number),
            None => date(text).map(Stamp::whole),
        }
    }

    pub(super) fn is_whole(self) -> bool {
        self.0 % BILLION == 0
    }

    pub(super) fn is_negative(self) -> bool {
        self.0 < 0
    }

    pub(super) fn since(self, earlier: Stamp) -> Stamp {
        Stamp(self.0 - earlier.0)
    }

    /// `None` if the time is negative or too large.
    pub(super) fn nanos(self, unit: Unit) -> Option<Nanos> {
        u64::try_from(self.0 / unit.0).ok().map(Nanos)
    }
}

/// Nanoseconds since 1970. A time without a zone counts as UTC.
fn date(text: &str) -> Option<i128> {
    let day = text.get(..10)?;
    let time = text.get(11..).filter(|time| time.is_ascii() && day.is_ascii())?;
    let (time, zone) = time.split_at(time.find(['+', '-', 'Z', 'z', ' ']).unwrap_or(time.len()));
    let zone = zone.split_ascii_whitespace().next().unwrap_or("Z");
    let offset = match zone.split_at(1) {
        (sign @ ("+" | "-"), digits) => {
            let digits: u16 = format!("{:0<4}", digits.replace(':', "")).parse().ok()?;
            i128::from(digits / 100 * 60 + digits % 100) * if sign == "+" { 60 } else { -60 }
        }
        _ if matches!(zone, "Z" | "z" | "UTC" | "GMT") => 0,
        _ => return None,
    };
    let local: jiff::Timestamp = format!("{day}T{time}Z").parse().ok()?;
    Some(local.as_nanosecond() - offset * BILLION)
}

/// The time of an event in a format where times do not decide the order.
pub(super) fn displayed(value: &Value) -> Option<Nanos> {
    if let Value::Int(number) = value {
        return u64::try_from(*number).ok().map(Nanos);
    }
    let stamp = Stamp::of(value)?;
    // A small float such as 3.0 is taken as seconds, like the fractional times around it. Any other whole number is
    // taken as nanoseconds.
    let is_small = matches!(value, Value::Float(Real(number)) if *number < 1e5);
    stamp.nanos(match stamp.is_whole() && !is_small {
        true => Unit::NANOSECONDS,
        false => Unit::of_fractional(stamp),
    })
}
