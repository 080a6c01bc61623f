//! What one row says, as far as that can be worked out without the history, and so on any thread.

use std::borrow::Cow;

use super::course::{of_course, put_as_cas};
use super::operation::{
    Assumption, Meaning, WasSeen, argument, error, event_kind, function, is_delete, only_writes, result,
};
use super::row::Row;
use crate::history::{EventKind, ImportRules, Labels, RECIPE, Value, is_scan, reads};
use crate::read::ReadOptions;
use crate::read::names::{Role, without_colons};
use crate::read::stamp::Stamp;

/// An event, or the completion of an operation together with its call.
pub(super) struct Described {
    pub(super) time: Option<Stamp>,
    pub(super) kind: EventKind,
    pub(super) f: Cow<'static, str>,
    /// Nil if the row has none.
    pub(super) process: Value,
    pub(super) key: Value,
    pub(super) value: Value,
    pub(super) error: Option<String>,
    pub(super) call: Option<Call>,
    pub(super) rare: Option<Box<Rare>>,
}

/// The invocation of a row that is a whole operation.
pub(super) struct Call {
    pub(super) time: Stamp,
    /// The argument, or `None` if it can be derived from the result.
    pub(super) input: Option<Value>,
    /// Whether the row has a return time, or a status that explains why it has none.
    pub(super) has_return: bool,
}

/// What most rows lack.
#[derive(Default)]
pub(super) struct Rare {
    pub(super) index: Option<u64>,
    pub(super) current: Option<Value>,
    pub(super) rev: Option<i64>,
    /// The version that the call requires.
    pub(super) version: Option<i64>,
    pub(super) node: Option<String>,
    pub(super) assumption: Option<Assumption>,
    pub(super) labels: Labels,
}

impl Rare {
    /// The rare fields of a row whose function `f` has been interpreted.
    #[inline(always)]
    fn of(row: &mut Row, f: &str) -> Rare {
        let mut labels = Labels::default();
        let is_write = only_writes(f);
        let output = row
            .get(Role::Output)
            .filter(|it| is_write && it.as_map().is_some());
        let unused = row.unused(is_write || is_delete(f));
        for (path, value) in unused.chain(output.map(|it| ("output", it))) {
            labels.add(path, &value.to_json());
        }
        Rare {
            current: row.take(Role::Current),
            rev: row.get(Role::Rev).and_then(Value::as_int),
            node: row.get(Role::Node).map(Value::to_string),
            labels,
            ..Rare::default()
        }
    }

    fn boxed(self) -> Option<Box<Rare>> {
        let has_numbers = self.index.is_some() || self.rev.is_some() || self.version.is_some();
        let has_texts = self.node.is_some() || self.assumption.is_some() || !self.labels.is_empty();
        (has_numbers || has_texts || self.current.is_some()).then(|| Box::new(self))
    }
}

impl Described {
    /// Interprets a record with call and return times. `has_versions` says whether the history is one of MIT 6.5840.
    pub(super) fn operation(
        row: &mut Row,
        has_versions: bool,
        was_seen: WasSeen<'_>,
        options: &ReadOptions,
    ) -> Result<Described, String> {
        let (call, returned) = interval(row)?;
        let has_return = row.has(Role::Return) || row.get(Role::Status).or(row.get(Role::Outcome)).is_some();
        let version = put_as_cas(row, options);
        let is_of_course = has_versions && options.rules >= ImportRules::Release07;
        let mut meaning = match is_of_course.then(|| of_course(row, returned.is_some(), options)) {
            Some(Some(meaning)) => meaning,
            _ => Meaning::of(row, returned.is_some(), was_seen, options)?,
        };
        without_colons(&mut meaning.output);
        meaning.input.iter_mut().for_each(without_colons);
        let rare = Rare {
            version,
            assumption: meaning.assumption,
            ..Rare::of(row, &meaning.f)
        };
        Ok(Described {
            time: Some(returned.unwrap_or(call)),
            kind: meaning.kind,
            f: meaning.f,
            process: row.take(Role::Process).unwrap_or_default(),
            key: row.take(Role::Key).unwrap_or_default(),
            value: meaning.output,
            error: meaning.error,
            call: Some(Call {
                time: call,
                input: meaning.input,
                has_return,
            }),
            rare: rare.boxed(),
        })
    }

    /// Interprets a row that is an invocation or a completion.
    pub(super) fn event(row: &mut Row, options: &ReadOptions) -> Result<Described, String> {
        let kind = row.take(Role::Type).unwrap_or_default();
        let kind =
            event_kind(&kind).ok_or_else(|| format!("type {kind} is not one of invoke, ok, fail, info"))?;
        if row.get(Role::Function).is_none() || row.get(Role::Process).is_none() {
            return Err(format!("the event has no process or no function; {RECIPE}"));
        }
        let outcomes = [Role::Status, Role::Outcome, Role::Success];
        if outcomes.iter().any(|&role| row.get(role).is_some()) {
            return Err("the outcome of an event belongs in its type: ok, fail or info".to_owned());
        }
        let f = function(row, &options.renames)?;
        let result = result(row, &f).filter(|_| kind != EventKind::Invoke);
        let value = match reads(&f) || f == "txn" {
            true => row.take_first(&[Role::Output, Role::Value, Role::Input]),
            false if result.is_some() => result,
            false if kind == EventKind::Ok && is_scan(&f) => row.take_first(&[Role::Output, Role::Value]),
            false => Some(argument(row, &f)?),
        };
        let mut value = value.ok_or("the table has no \"value\" column")?;
        without_colons(&mut value);
        let time = row
            .get(Role::Time)
            .map(|time| stamp("the time", time))
            .transpose()?;
        let mut rare = Rare::of(row, &f);
        if let Some(index) = row.get(Role::Index) {
            let natural = index.as_int().and_then(|index| u64::try_from(index).ok());
            rare.index =
                Some(natural.ok_or_else(|| format!("an index must be a non-negative integer, not {index}"))?);
        }
        Ok(Described {
            time,
            kind,
            f,
            process: row.take(Role::Process).unwrap_or_default(),
            key: row.take(Role::Key).unwrap_or_default(),
            value,
            error: error(row, options),
            call: None,
            rare: rare.boxed(),
        })
    }
}

fn stamp(what: &str, value: &Value) -> Result<Stamp, String> {
    Stamp::of(value).ok_or_else(|| format!("{what} must be a number or an RFC 3339 time, not {value}"))
}

/// The call time, and the return time unless it is one of the usual ways to say "never".
fn interval(row: &Row) -> Result<(Stamp, Option<Stamp>), String> {
    let call = stamp(
        "the call time",
        row.get(Role::Call)
            .ok_or_else(|| format!("the record has no call time; {RECIPE}"))?,
    )?;
    let is_never = |time: &&Value| {
        let word = time.as_str().unwrap_or_default().trim_start_matches(['#', '+']);
        word.eq_ignore_ascii_case("inf")
            || word.eq_ignore_ascii_case("infinity")
            || word.starts_with("0001-01-01")
    };
    let returned = row.get(Role::Return).filter(|time| !is_never(time));
    match returned.map(|time| stamp("the return time", time)).transpose()? {
        Some(time)
            if time >= Stamp::whole(i64::MAX)
                || time <= Stamp::default() && time < call && !call.is_negative() =>
        {
            Ok((call, None))
        }
        Some(time) if time < call && !time.is_whole() => Err(
            "the return time is before the call time; if times have thousands separators, remove them"
                .to_owned(),
        ),
        Some(time) if time < call => Err("the return time is before the call time".to_owned()),
        returned => Ok((call, returned)),
    }
}
