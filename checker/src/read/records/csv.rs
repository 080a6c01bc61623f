//! Gives the cells of a CSV file their roles and types.

use std::borrow::Cow;

use rustc_hash::FxHashSet;

use super::marks::Marks;
use super::python;
use super::row::Row;
use crate::history::{ImportRules, Value};
use crate::read::atom::atom;
use crate::read::edn::parser::Parser;
use crate::read::names::Role;

/// How the numbers of some rows are spelled.
#[derive(Debug, Default)]
pub(super) struct Spellings {
    times: Marks,
    values: Marks,
    /// The values, such as `5.0`, that spell an integer. They are kept as text until all rows are known.
    pub(super) whole: FxHashSet<Box<str>>,
}

impl Spellings {
    /// Adds what later rows showed.
    pub(super) fn add(&mut self, later: Spellings) {
        self.times.add(later.times);
        self.values.add(later.values);
        self.whole.extend(later.whole);
    }

    /// A time or value whose point or comma is ambiguous. A value with a comma is a string, so it is never ambiguous.
    pub(super) fn ambiguous_number(&self, separator: u8) -> Option<(&'static str, &str)> {
        let time = self.times.ambiguous_point(separator);
        match time.or_else(|| self.times.ambiguous_comma()) {
            Some(time) => Some(("time", time)),
            None => Some(("value", self.values.ambiguous_point(separator)?)),
        }
    }
}

/// The meaning of each column.
pub(super) struct Columns {
    names: Vec<String>,
    roles: Vec<Option<Role>>,
    rules: ImportRules,
}

impl Columns {
    pub(super) fn new(names: Vec<String>, rules: ImportRules) -> Result<Columns, String> {
        let roles: Vec<Option<Role>> = names.iter().map(|name| Role::of(name)).collect();
        for (at, role) in roles.iter().enumerate().filter(|(_, role)| role.is_some()) {
            if let Some(first) = roles[..at].iter().position(|earlier| earlier == role) {
                let (one, other) = (&names[first], &names[at]);
                return Err(format!(
                    "the columns {one:?} and {other:?} mean the same; rename or remove one"
                ));
            }
        }
        Ok(Columns { names, roles, rules })
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.roles.contains(&Some(role))
    }

    /// Replaces the contents of `row`. Returns `false` for a comment or a repeated header.
    pub(super) fn fill(
        &self,
        row: &mut Row,
        cells: &[Cow<'_, str>],
        spellings: &mut Spellings,
    ) -> Result<bool, String> {
        let is_short = cells.len() < self.names.len();
        if cells.iter().eq(&self.names) || is_short && cells[0].starts_with('#') {
            return Ok(false);
        }
        let mut missing = self.roles.iter().skip(cells.len()).flatten();
        if missing.any(|role| {
            !matches!(
                role,
                Role::Error
                    | Role::Applied
                    | Role::Node
                    | Role::Rev
                    | Role::Current
                    | Role::Prefix
                    | Role::Limit
            )
        }) || cells.iter().skip(self.names.len()).any(|cell| !cell.is_empty())
        {
            return Err(format!(
                "the row has {} cells, but the header has {}",
                cells.len(),
                self.names.len()
            ));
        }
        row.clear();
        for ((cell, role), name) in cells.iter().zip(&self.roles).zip(&self.names) {
            let Some(role) = *role else {
                row.keep_name(None, || (name.clone(), value(cell)));
                continue;
            };
            if !cell.is_empty() {
                row.keep_name(Some(role), || (name.clone(), value(cell)));
            }
            if let Some(value) = self.value_as(role, cell, spellings)? {
                row.set(role, value);
            }
        }
        row.settle_reply();
        Ok(true)
    }

    #[inline(always)]
    fn value_as(&self, role: Role, cell: &str, spellings: &mut Spellings) -> Result<Option<Value>, String> {
        let is_value = matches!(
            role,
            Role::Value | Role::Input | Role::Output | Role::From | Role::To | Role::Amount
        ) || role == Role::Reply && self.has(Role::Return);
        let is_time = !is_value && matches!(role, Role::Call | Role::Return | Role::Reply | Role::Time);
        let is_text = matches!(role, Role::Prefix | Role::Node);
        if let Some(number) = natural(cell).filter(|_| !is_text) {
            if is_time {
                spellings.times.see_integer();
            } else if is_value {
                spellings.values.see_integer();
            }
            return Ok(Some(Value::Int(number)));
        }
        if is_rounded(cell) {
            return Err(format!(
                "a spreadsheet has rounded the number {cell}; use the original file, or import its columns as text"
            ));
        }
        Ok(Some(match role {
            // Only a failed cas fills in this column, so an empty cell means "not reported" rather than nil.
            Role::Current if cell.is_empty() => return Ok(None),
            _ if is_nil(cell) => Value::Nil,
            // A time stays text, which keeps all its digits. It may have a decimal comma.
            _ if is_time => {
                spellings.times.see(cell);
                Value::from(cell.replace(',', "."))
            }
            _ if is_value => {
                spellings.values.see(cell);
                self.as_written(cell, spellings)
            }
            _ if is_text => Value::from(cell),
            Role::Current => self.as_written(cell, spellings),
            Role::Key | Role::Process => identifier(cell),
            _ => value(cell),
        }))
    }

    /// Parses a cell that holds a stored value.
    fn as_written(&self, cell: &str, spellings: &mut Spellings) -> Value {
        if self.rules < ImportRules::Current {
            return value(cell);
        }
        match identifier(cell) {
            Value::Int(_) | Value::Big(_) if cell.contains('.') => {
                spellings.whole.insert(cell.into());
                Value::from(cell)
            }
            other => other,
        }
    }
}

/// The number in a cell of up to 18 digits without a leading zero, as most cells are.
#[inline(always)]
fn natural(cell: &str) -> Option<i64> {
    if !matches!(cell.as_bytes(), [b'0'] | [b'1'..=b'9', ..]) || cell.len() > 18 {
        return None;
    }
    let add = |number: i64, digit: u8| {
        digit
            .is_ascii_digit()
            .then(|| number * 10 + i64::from(digit - b'0'))
    };
    cell.bytes().try_fold(0, add)
}

/// The list in a cell such as `[1, 2]`, as a cas has it.
fn pair_of_naturals(cell: &str) -> Option<Value> {
    let inside = cell.strip_prefix('[')?.strip_suffix(']')?;
    let (first, second) = inside.split_once([',', ' '])?;
    Some(Value::List(vec![
        natural(first)?.into(),
        natural(second.trim_ascii_start())?.into(),
    ]))
}

/// Whether a cell is a number of 12 digits or more, as a spreadsheet saves it: with at most six of them.
fn is_rounded(cell: &str) -> bool {
    let is_short = |digits: &str| digits.len() <= 7 && digits.replace(',', ".").parse::<f64>().is_ok();
    let is_large = |exponent: &str| exponent.parse().is_ok_and(|it: u16| it > 10);
    cell.starts_with(|first: char| !first.is_alphabetic())
        && cell.contains('+')
        && cell
            .split_once("E+")
            .is_some_and(|(digits, exponent)| is_short(digits) && is_large(exponent))
}

fn is_nil(cell: &str) -> bool {
    ["", "nil", "null", "none", "NA", "\\N"]
        .iter()
        .any(|nil| cell.eq_ignore_ascii_case(nil))
}

/// Parses a cell that holds a key, a process or a value. `1.10` stays a string, because as a number it would equal `1.1`.
fn identifier(cell: &str) -> Value {
    match value(cell) {
        number @ Value::Float(_) if number.to_string() != cell => Value::from(cell),
        other => other,
    }
}

/// The value in a cell: nil, a boolean, a number, a collection in JSON, EDN or Python, or else text.
fn value(cell: &str) -> Value {
    if is_nil(cell) {
        return Value::Nil;
    }
    if let Some(pair) = pair_of_naturals(cell) {
        return pair;
    }
    if cell.starts_with(['[', '{', '(']) || cell.starts_with("#{") {
        let json = python::to_json(cell);
        let mut parser = Parser::new(json.as_bytes());
        if let (Ok(value), Ok(None)) = (parser.value(0), parser.peek()) {
            return value;
        }
    }
    if let Some(truth) = [false, true]
        .into_iter()
        .find(|&truth| cell.eq_ignore_ascii_case(["false", "true"][usize::from(truth)]))
    {
        return Value::Bool(truth);
    }
    // 007 and 1e5 are more likely identifiers than numbers, and must not equal 7 and 100000.
    let digits = cell.strip_prefix('-').unwrap_or(cell).as_bytes();
    let is_number = digits.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.'))
        && !matches!(digits, [b'0', b'0'..=b'9', ..]);
    let number = is_number.then(|| atom(cell, false)).flatten();
    number.unwrap_or_else(|| Value::from(cell))
}
