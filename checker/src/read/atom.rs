//! Literals and numbers as EDN, logs and CSV write them.

use crate::history::{Real, Value};

/// Parses a word as a literal or number; `None` for a symbol. Unless `keeps_floats` is set, `5.0` and `5.00M` are
/// read as `5`, because a database driver may return either for the integer that was written.
pub(super) fn atom(word: &str, keeps_floats: bool) -> Option<Value> {
    match word {
        "nil" => return Some(Value::Nil),
        "true" => return Some(Value::Bool(true)),
        "false" => return Some(Value::Bool(false)),
        _ => {}
    }
    let digits = word.strip_prefix('+').unwrap_or(word);
    let magnitude = digits.strip_prefix('-').unwrap_or(digits);
    if !magnitude.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    if let Some(number) = integer(digits.strip_suffix('N').unwrap_or(digits)) {
        return Some(number);
    }
    let decimal = digits.strip_suffix('M').unwrap_or(digits);
    let float = Value::Float(Real(decimal.parse().ok()?));
    if keeps_floats {
        return Some(float);
    }
    // Parse the digits directly if possible, because a decimal may be more precise than a float.
    let (units, fraction) = decimal.split_once('.').unwrap_or((decimal, ""));
    let exact = fraction
        .bytes()
        .all(|digit| digit == b'0')
        .then(|| integer(units));
    let rounded = || whole(decimal.parse().ok()?).filter(|_| decimal.contains(['e', 'E']));
    exact
        .flatten()
        .or_else(|| rounded().map(Value::Int))
        .or(Some(float))
}

fn integer(digits: &str) -> Option<Value> {
    if let Ok(number) = digits.parse() {
        return Some(Value::Int(number));
    }
    let (minus, magnitude) = digits.strip_prefix('-').map_or(("", digits), |rest| ("-", rest));
    let is_number = magnitude.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| Value::Big(format!("{minus}{}", magnitude.trim_start_matches('0')).into()))
}

/// The integer that a float equals, if no other integer rounds to that float.
pub(super) fn whole(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() < (1_u64 << 53) as f64).then_some(number as i64)
}
