//! Arguments and output of the single-pass checkers of `checker check --checker`.

use std::fmt::{Display, Write as _};

use checker::{Audit, Duplicate, Element, ModelName, Quantiles, SetFull, StaleBound, Validity};
use clap::{Args, ValueEnum};
use serde::Serialize;

use super::limits::duration;
use super::printable;

/// The property to check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Question {
    /// Linearizability: some order of the operations respects real time.
    #[default]
    Linearizable,
    /// Sequential consistency: some order of all operations, across keys, respects process order.
    Sequential,
    /// Jepsen's set-full: which elements of a set were lost, stale or duplicated.
    SetFull,
    /// How stale reads were, in time and in versions.
    StaleBound,
    /// No two generate operations return the same id.
    UniqueIds,
    /// Jepsen's comments test: a read that sees a write also sees all writes completed before it.
    Comments,
    /// Jepsen's sequential test: a read that sees a subkey also sees those written before it.
    Subkeys,
    /// Maelstrom's g-counter and pn-counter: each final read returns a possible sum of the adds.
    PnCounter,
}

impl Question {
    /// For a single-pass checker, its name and the models that it applies to.
    pub(crate) fn measures(self) -> Option<(&'static str, &'static [ModelName])> {
        match self {
            Question::Linearizable | Question::Sequential => None,
            Question::UniqueIds => Some(("unique-ids", &[])),
            Question::Comments => Some(("comments", &[])),
            Question::Subkeys => Some(("subkeys", &[])),
            Question::PnCounter => Some(("pn-counter", &[ModelName::Counter])),
            Question::SetFull => Some(("set-full", &[ModelName::Set])),
            Question::StaleBound => Some((
                "stale-bound",
                &[ModelName::Kv, ModelName::Register, ModelName::CasRegister],
            )),
        }
    }
}

/// Staleness bounds. A history that exceeds one is invalid.
#[derive(Debug, Args)]
pub(crate) struct Bounds {
    /// With set-full: the history is invalid if a read misses a known element, even if it appears later.
    #[arg(long)]
    pub(crate) no_stale: bool,
    /// With stale-bound: the history is invalid if a read is staler than this. A bare number is in
    /// milliseconds.
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    pub(crate) stale_ms: Option<f64>,
    /// With stale-bound: the history is invalid if a read is more than this many versions behind.
    #[arg(long, value_name = "N")]
    pub(crate) stale_versions: Option<u64>,
}

impl Bounds {
    /// Rejects a bound that belongs to another checker.
    pub(crate) fn fit(&self, question: Question) -> Result<(), String> {
        if self.no_stale && question != Question::SetFull {
            return Err("--no-stale requires --checker set-full".to_owned());
        }
        if (self.stale_ms.is_some() || self.stale_versions.is_some()) && question != Question::StaleBound {
            return Err("--stale-ms and --stale-versions require --checker stale-bound".to_owned());
        }
        Ok(())
    }
}

/// A bare number is in milliseconds.
fn milliseconds(text: &str) -> Result<f64, String> {
    let number = text
        .parse()
        .ok()
        .or_else(|| Some(duration(text).ok()?.as_nanos() as f64 / 1e6));
    let number = number.filter(|number: &f64| number.is_finite() && *number >= 0.0);
    number.ok_or_else(|| "expected a number of milliseconds, or a duration such as 2s".to_owned())
}

/// The result of a single-pass checker.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Measure {
    Set(SetFull),
    Staleness(StaleBound),
    Audit(Audit),
}

impl Measure {
    pub(crate) fn valid(&self) -> Validity {
        match self {
            Measure::Set(found) => found.valid,
            Measure::Staleness(found) => found.valid,
            Measure::Audit(found) => found.valid,
        }
    }

    pub(crate) fn table(&self) -> String {
        match self {
            Measure::Set(found) => set_table(found),
            Measure::Staleness(found) => staleness_table(found),
            Measure::Audit(found) => audit_table(found),
        }
    }
}

fn named(element: &Element) -> String {
    match &element.key {
        Some(key) => format!("{} of {key}", element.element),
        None => element.element.to_string(),
    }
}

/// Why the verdict on a set is not valid.
pub(crate) fn set_sentence(found: &SetFull) -> Option<String> {
    match found.valid {
        Validity::True => return None,
        Validity::Unknown => {
            return Some(
                "no read returned an added element, so nothing was tested; add a final read".to_owned(),
            );
        }
        Validity::False => {}
    }
    let lost = found.lost.first().map(|element| {
        let name = named(element);
        format!(
            "element {name} was lost: it was added, and the last read does not have it ({} lost in all)",
            found.lost_count
        )
    });
    let duplicated = found.duplicated.first().map(|duplicate| {
        let of_key = duplicate
            .key
            .as_ref()
            .map(|key| format!(" of {key}"))
            .unwrap_or_default();
        format!(
            "element {}{of_key} is duplicated: one read returned it {} times ({} duplicated in all)",
            duplicate.element, duplicate.times, found.duplicated_count
        )
    });
    let unexpected = found.unexpected.first().map(|element| {
        format!(
            "element {} was read, but its add had failed or had not been invoked ({} unexpected in all)",
            named(element),
            found.unexpected_count
        )
    });
    let reasons: Vec<String> = [lost, duplicated, unexpected].into_iter().flatten().collect();
    if !reasons.is_empty() {
        return Some(reasons.join("; "));
    }
    found.worst_stale.first().map(|element| {
        format!(
            "element {} was missing from a read {:.3} ms after it was added, which --no-stale forbids ({} stale in all)",
            named(element),
            element.latency_ms,
            found.stale_count
        )
    })
}

/// Why the verdict on the staleness of reads is not valid.
pub(crate) fn staleness_sentence(found: &StaleBound, bounds: &Bounds) -> Option<String> {
    match found.valid {
        Validity::True => return None,
        Validity::Unknown => return Some("no read succeeded, so nothing was measured".to_owned()),
        Validity::False => {}
    }
    if let Some(read) = found.impossible.first() {
        return Some(format!(
            "event {} {}, but no write of that value had been invoked yet",
            read.index, read.said
        ));
    }
    let versions = found.versions.as_ref().map(|versions| versions.max);
    if let Some((most, allowed)) = versions
        .zip(bounds.stale_versions)
        .filter(|(most, allowed)| most > allowed)
    {
        return Some(format!(
            "a read was {most} versions behind, and --stale-versions allows {allowed}"
        ));
    }
    let (most, allowed) = (found.ms.as_ref()?.max, bounds.stale_ms?);
    Some(format!(
        "a read was {most:.3} ms stale, and --stale-ms allows {allowed}"
    ))
}

/// Why the verdict of an audit is not valid.
pub(crate) fn audit_sentence(found: &Audit, question: Question) -> Option<String> {
    let unknown = match (found.valid, question) {
        (Validity::True | Validity::False, _) => return found.violations.first().cloned(),
        (Validity::Unknown, Question::PnCounter) if found.checked_count > 0 => {
            "the indeterminate adds have too many different sums to list; use smaller amounts"
        }
        (Validity::Unknown, Question::PnCounter) => {
            "no final read succeeded, so nothing was tested; end the test with a read on each node"
        }
        (Validity::Unknown, _) => "no operation that this checker tests succeeded, so nothing was tested",
    };
    Some(unknown.to_owned())
}

/// Formats the outcomes of a set's elements as a table.
pub(crate) fn set_table(found: &SetFull) -> String {
    let mut text = String::new();
    let rows = [
        ("attempts", found.attempt_count),
        ("acknowledged", found.acknowledged_count),
        ("ok (stable)", found.stable_count),
        ("lost", found.lost_count),
        ("never read", found.never_read_count),
        ("stale", found.stale_count),
        ("duplicated", found.duplicated_count),
        ("recovered", found.recovered_count),
        ("unexpected", found.unexpected_count),
    ];
    for (name, count) in rows {
        let _ = writeln!(text, "  {name:<22}{count:>10}");
    }
    heads(&mut text);
    row(&mut text, "ms until stable", found.stable_latencies.as_ref(), 3);
    row(&mut text, "ms until lost", found.lost_latencies.as_ref(), 3);
    row(
        &mut text,
        "ms until recovered",
        found.recovered_latencies.as_ref(),
        3,
    );
    list(&mut text, "lost", found.lost.iter().map(named), found.lost_count);
    let stale = found.worst_stale.iter();
    let stale = stale.map(|element| format!("{} ({:.3} ms)", named(element), element.latency_ms));
    list(&mut text, "stale", stale, found.stale_count);
    let doubled = |it: &Duplicate| match &it.key {
        Some(key) => format!("{} of {key} ({} times)", it.element, it.times),
        None => format!("{} ({} times)", it.element, it.times),
    };
    list(
        &mut text,
        "duplicated",
        found.duplicated.iter().map(doubled),
        found.duplicated_count,
    );
    list(
        &mut text,
        "unexpected",
        found.unexpected.iter().map(named),
        found.unexpected_count,
    );
    text
}

/// Formats the staleness of reads as a table.
pub(crate) fn staleness_table(found: &StaleBound) -> String {
    let mut text = String::new();
    let share = |count: usize| match found.reads {
        0 => String::new(),
        reads => format!("  {:.3} %", count as f64 * 100.0 / reads as f64),
    };
    let rows = [
        ("reads", found.reads, String::new()),
        ("stale", found.stale, share(found.stale)),
        ("value never written", found.phantoms, share(found.phantoms)),
        ("value written later", found.early, share(found.early)),
        ("ambiguous write", found.ambiguous, share(found.ambiguous)),
    ];
    for (name, count, share) in rows {
        let _ = writeln!(text, "  {name:<22}{count:>10}{share}");
    }
    heads(&mut text);
    row(&mut text, "ms, all reads", found.ms.as_ref(), 3);
    row(&mut text, "ms, stale reads", found.stale_ms.as_ref(), 3);
    row(&mut text, "versions, all reads", found.versions.as_ref(), 0);
    row(
        &mut text,
        "versions, stale reads",
        found.stale_versions.as_ref(),
        0,
    );
    for read in found.worst.iter().take(MOST_LISTED) {
        let _ = writeln!(
            text,
            "  event {} {}: {} versions and {:.3} ms stale",
            read.index, read.said, read.versions, read.ms
        );
    }
    for read in found.impossible.iter().take(MOST_LISTED) {
        let _ = writeln!(
            text,
            "  event {} {}: no write of that value had been invoked yet",
            read.index, read.said
        );
    }
    text
}

/// The counts and the first violations of an audit.
pub(crate) fn audit_table(found: &Audit) -> String {
    let mut text = String::new();
    for (name, count) in [
        ("checked", found.checked_count),
        ("violations", found.violation_count),
    ] {
        let _ = writeln!(text, "  {name:<22}{count:>10}");
    }
    for violation in found.violations.iter().take(MOST_LISTED) {
        let _ = writeln!(text, "  {}", printable(violation));
    }
    text
}

/// The maximum number of entries printed. The JSON output has more.
const MOST_LISTED: usize = 8;

fn heads(text: &mut String) {
    let _ = writeln!(
        text,
        "  {:<22}{:>10}{:>10}{:>10}{:>10}{:>10}",
        "", "p50", "p90", "p99", "p99.9", "max"
    );
}

fn row<T: Display>(text: &mut String, name: &str, quantiles: Option<&Quantiles<T>>, digits: usize) {
    let _ = match quantiles {
        None => writeln!(text, "  {name:<22}{:>10}", "-"),
        Some(Quantiles {
            p50,
            p90,
            p99,
            p999,
            max,
            ..
        }) => writeln!(
            text,
            "  {name:<22}{p50:>10.digits$}{p90:>10.digits$}{p99:>10.digits$}{p999:>10.digits$}{max:>10.digits$}"
        ),
    };
}

fn list(text: &mut String, name: &str, items: impl Iterator<Item = String>, count: usize) {
    let shown: Vec<String> = items.take(MOST_LISTED).collect();
    if shown.is_empty() {
        return;
    }
    let more = match count - shown.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let _ = writeln!(text, "  {name}: {}{more}", shown.join(", "));
}
