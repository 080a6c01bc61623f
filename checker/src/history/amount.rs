//! Amounts of money as SQL drivers return them: integers, decimals, floating-point numbers, or any of them as a string.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Neg, Sub};

use super::{History, Real, Value};

/// An amount in fixed point, so that 0.10 + 0.20 is 0.30.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Amount(i128);

const DECIMALS: usize = 12;
const ONE: i128 = 10_i128.pow(DECIMALS as u32);
/// The number of decimal digits that an `f64` always preserves.
const EXACT_DIGITS: usize = 15;

impl Amount {
    pub(crate) const ZERO: Amount = Amount(0);

    /// The amount that a value stands for, if it is a number within the range of `i64`.
    pub(crate) fn of(value: &Value) -> Option<Amount> {
        match value {
            Value::Int(number) => Some(Amount::from(*number)),
            // Its shortest decimal form is what the driver printed.
            Value::Float(Real(number)) => Amount::parse(&number.to_string()),
            Value::Str(text) => Amount::parse(text).or_else(|| Amount::parse(&float(value)?.to_string())),
            _ => None,
        }
    }

    /// The amount in a field of a history's header.
    pub(crate) fn in_header(history: &History, field: &str) -> Option<Amount> {
        Amount::of(&history.declared(field)?.clone().into())
    }

    fn parse(text: &str) -> Option<Amount> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        if !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(DECIMALS + 1);
        let tenths = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
        let sign = if whole.starts_with('-') { -1 } else { 1 };
        Some(Amount::from(whole.parse::<i64>().ok()?) + Amount(sign * ((tenths + 5) / 10)))
    }

    /// The amount by which two amounts in a bank's history may differ and still count as equal.
    ///
    /// It is zero unless some balance or transfer shows a rounding error, as 0.30000000000000004 does. The store then
    /// adds in floating point, and its sums drift in proportion to its largest amount.
    pub(crate) fn tolerance(history: &History) -> Amount {
        let (mut largest, mut rounded, mut single) = (0.0_f64, false, true);
        let mut see = |value: &Value| {
            let Some(number) = float(value) else { return };
            largest = largest.max(number.abs());
            if !matches!(value, Value::Int(_)) && is_rounded(number) {
                rounded = true;
                single &= f64::from(number as f32) == number;
            }
        };
        for operation in history.operations() {
            if operation.f() == "transfer" {
                operation.input().field("amount").into_iter().for_each(&mut see);
                continue;
            }
            match operation.output() {
                Value::Map(entries) => entries.iter().for_each(|(_, balance)| see(balance)),
                Value::List(steps) => {
                    let balances = steps
                        .iter()
                        .filter_map(|step| step.as_list().map_or(Some(step), <[Value]>::last));
                    balances.for_each(&mut see);
                }
                _ => {}
            }
        }
        if !rounded {
            return Amount::ZERO;
        }
        // Each addition errs by up to half a unit in the last place, and the errors add up like a random walk. The
        // tolerance is several times their typical sum.
        let epsilon = if single { f32::EPSILON.into() } else { f64::EPSILON };
        let drift = 4.0 * epsilon * largest * (history.len() as f64).sqrt();
        Amount((drift.max(1e-6) * ONE as f64) as i128)
    }

    pub(crate) fn abs(self) -> Amount {
        Amount(self.0.abs())
    }
}

fn float(value: &Value) -> Option<f64> {
    let number = match value {
        Value::Int(number) => *number as f64,
        Value::Float(Real(number)) => *number,
        Value::Str(text) => text.parse().ok()?,
        _ => return None,
    };
    number.is_finite().then_some(number)
}

/// Whether a number has more digits than a real amount would have, which indicates a floating-point rounding error.
fn is_rounded(number: f64) -> bool {
    let text = number.abs().to_string();
    let parts = text.split_once('.');
    parts.is_some_and(|(whole, fraction)| {
        fraction.len() > DECIMALS || whole.len() + fraction.len() > EXACT_DIGITS
    })
}

impl From<i64> for Amount {
    fn from(number: i64) -> Amount {
        Amount(i128::from(number) * ONE)
    }
}

impl Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        Amount(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Amount) {
        *self = *self + other;
    }
}

impl Sub for Amount {
    type Output = Amount;

    fn sub(self, other: Amount) -> Amount {
        Amount(self.0.saturating_sub(other.0))
    }
}

impl Neg for Amount {
    type Output = Amount;

    fn neg(self) -> Amount {
        Amount::ZERO - self
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Amount>>(amounts: I) -> Amount {
        amounts.fold(Amount::ZERO, Add::add)
    }
}

/// Formats without trailing zeros: `10`, `10.5`.
impl fmt::Display for Amount {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        let (whole, fraction) = ((self.0 / ONE).abs(), (self.0 % ONE).abs());
        let fraction = format!(".{fraction:0DECIMALS$}");
        write!(out, "{sign}{whole}{}", fraction.trim_end_matches(['0', '.']))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_in_every_form() {
        for (json, shown) in [
            ("10", Some("10")),
            ("10.0", Some("10")),
            ("-0.25", Some("-0.25")),
            ("1e2", Some("100")),
            ("0.30000000000000004", Some("0.3")),
            ("9.999999999999998", Some("10")),
            (r#""1234567890123456.78""#, Some("1234567890123456.78")),
            (r#""1.5E+2""#, Some("150")),
            (r#""ten""#, None),
            (r#""NaN""#, None),
            ("1e30", None),
            ("[1]", None),
        ] {
            let amount = Amount::of(&Value::from_json(json).expect("JSON"));
            assert_eq!(
                amount.map(|amount| amount.to_string()).as_deref(),
                shown,
                "{json}"
            );
        }
    }
}
