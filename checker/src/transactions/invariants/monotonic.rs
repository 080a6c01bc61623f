//! The monotonic checker: counters must never be seen to decrease.
//!
//! `inc` adds one to a key and returns the new value. `read` returns the value of its key or, without a key,
//! a map from key to value. A key that was never incremented reads 0 or nil. A successful `inc` may report
//! the store's revision in `rev`.
//!
//! What must hold:
//! - every number is produced once, and no read exceeds the number of increments invoked;
//! - an operation sees every key at least as high as any operation that completed before it began, in the
//!   same process or another;
//! - of two reads of several keys, one is at least as high as the other on every key;
//! - revisions increase with the numbers of a key, and a read that includes one revision includes all earlier
//!   ones.
//!
//! The last two come from Jepsen's `monotonic` tests, which use timestamps in place of revisions. Two or
//! three operations suffice to show each of these violations. If there is none, all operations must also fit
//! one total order ([`cycle`]).

mod cycle;

use std::collections::BTreeMap;

use super::passed::check_processes;
use super::passed::{Passed, Seen};
use crate::history::{History, HistoryError, OpId, Operation, Outcome, Value, by_name};
use crate::transactions::analysis::{Frame, TransactionAnalysis};
use crate::transactions::budget::{Bounds, WorkBudget};
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::{AnomalyKind, TransactionOptions};

/// Ends an explanation that compares the revisions of different keys.
const STORE_WIDE: &str =
    ". This also rests on the other increments, whose revisions are evidently store-wide";

/// Checks a history of counters that only increase.
///
/// # Errors
/// [`HistoryError::Malformed`] if an operation is neither `inc` nor `read`, or a read without a key returned no map.
pub(in crate::transactions) fn check(
    history: &History,
    options: &TransactionOptions,
    budget: &mut WorkBudget,
) -> Result<TransactionAnalysis, HistoryError> {
    let mut findings = Findings::default();
    let numbers = Numbers::of(history, budget)?;
    let passes: [&dyn Fn(&mut Findings); 6] = [
        &|findings| numbers.garbage(findings),
        &|findings| numbers.made_once(findings),
        &|findings| numbers.asked_for(findings),
        &|findings| numbers.time(findings),
        &|findings| numbers.comparable(findings),
        &|findings| numbers.revisions(findings),
    ];
    // The passes are sound only if all increments were parsed. Each pass scans and sorts all observed
    // numbers.
    let all = passes.into_iter().all(|pass| {
        let goes_on = budget.goes_on(2 * numbers.seen);
        if goes_on {
            pass(&mut findings);
        }
        goes_on
    });
    if all
        && !findings.kinds().into_iter().any(|kind| options.forbids(kind))
        && let Some(promise) = cycle::Promise::of(options)
        && budget.goes_on(2 * numbers.seen)
        && budget.holds(numbers.seen as u64 * cycle::BYTES_EACH)
        && let Some((kind, finding)) = cycle::find(&numbers, promise)
    {
        findings.add(kind, || finding);
    }
    let frame = Frame {
        doubt: all.then(|| numbers.doubt()).flatten(),
        ..Frame::without_graph(history, "monotonic", options, budget)
    };
    let describe = |id: OpId| {
        let operation = history.operation(id);
        format!("{} {}", operation.f(), operation.output())
    };
    Ok(TransactionAnalysis::new(frame, findings, describe))
}

/// Rejects the same malformed histories as [`check`].
pub(in crate::transactions) fn validate(history: &History) -> Result<(), HistoryError> {
    Numbers::of(history, &mut WorkBudget::new(Bounds::default())).map(|_| ())
}

/// An increment that may have happened.
struct Increment {
    by: OpId,
    /// The position of its invocation in the history.
    invoked: u32,
    /// Its result and revision, if known.
    made: Option<(i64, Option<i64>)>,
}

/// A successful read.
struct Read {
    by: OpId,
    /// The numbers returned, in key order.
    saw: Vec<(Value, i64)>,
}

struct Numbers<'a> {
    history: &'a History,
    increments: BTreeMap<Value, Vec<Increment>>,
    reads: Vec<Read>,
    /// Observed values that are not numbers, each with its operation and key.
    garbage: Vec<(OpId, Value, Value)>,
    /// How many numbers were seen.
    seen: usize,
}

impl<'a> Numbers<'a> {
    fn of(history: &'a History, budget: &mut WorkBudget) -> Result<Self, HistoryError> {
        let mut numbers = Numbers {
            history,
            increments: BTreeMap::new(),
            reads: Vec::new(),
            garbage: Vec::new(),
            seen: 0,
        };
        for operation in history.operations() {
            let seen = numbers.reads.last().map_or(1, |read| read.saw.len());
            numbers.seen += seen;
            if !budget.goes_on(1 + seen) {
                break;
            }
            let happened = operation.outcome() == Outcome::Ok;
            match operation.f() {
                "inc" if operation.outcome() != Outcome::Fail => {
                    let key = by_name(operation.key().unwrap_or_default());
                    let made = match happened {
                        true => numbers.number(operation, &key, &operation.output()),
                        false => None,
                    };
                    let made = made.map(|number| (number, operation.told_rev()));
                    numbers.increments.entry(key).or_default().push(Increment {
                        by: operation.id(),
                        invoked: operation.start(),
                        made,
                    });
                }
                "inc" => {}
                "read" if happened => {
                    let output = operation.output();
                    let returned = match (operation.key(), output.as_map()) {
                        (Some(key), _) => vec![(key, output)],
                        (None, Some(entries)) => entries.to_vec(),
                        (None, None) => {
                            let wanted = "a key, or else returns a map of numbers such as {\"k0\": 3}";
                            return Err(operation.wrong_value(wanted, &output));
                        }
                    };
                    let returned = returned.into_iter().map(|(key, value)| (by_name(key), value));
                    let saw = returned
                        .filter_map(|(key, value)| {
                            let number = numbers.number(operation, &key, &value)?;
                            Some((key, number))
                        })
                        .collect();
                    numbers.reads.push(Read {
                        by: operation.id(),
                        saw,
                    });
                }
                "read" => {}
                _ => return Err(operation.unknown_function("monotonic", "inc, read")),
            }
        }
        Ok(numbers)
    }

    /// Parses the value returned for a key. Records it as garbage and returns `None` if it is not a number.
    fn number(&mut self, operation: Operation<'_>, key: &Value, value: &Value) -> Option<i64> {
        let number = match value {
            Value::Nil => Some(0),
            value => value.as_int(),
        };
        if number.is_none() {
            self.garbage.push((operation.id(), key.clone(), value.clone()));
        }
        number
    }

    fn garbage(&self, findings: &mut Findings) {
        for (by, key, value) in &self.garbage {
            findings.add(AnomalyKind::GarbageRead, || {
                let sentence = format!("T{by} saw key {key} at {value}, which is not a number");
                Finding::new(Some(key.clone()), sentence, vec![*by])
            });
        }
    }

    /// The increments whose result is known, as (key, number, revision, operation).
    fn made(&self) -> impl Iterator<Item = (&Value, i64, Option<i64>, OpId)> {
        self.increments.iter().flat_map(|(key, increments)| {
            increments
                .iter()
                .filter_map(move |one| one.made.map(|(number, rev)| (key, number, rev, one.by)))
        })
    }

    fn made_once(&self, findings: &mut Findings) {
        let mut first: BTreeMap<(&Value, i64), OpId> = BTreeMap::new();
        for (key, number, _, by) in self.made() {
            let other = *first.entry((key, number)).or_insert(by);
            if other != by {
                findings.add(AnomalyKind::LostUpdate, || {
                    let sentence = format!("T{other} and T{by} both incremented key {key} to {number}");
                    Finding::new(Some(key.clone()), sentence, vec![other, by])
                });
            }
        }
    }

    /// By key, the sorted invocation positions of the increments.
    fn asked(&self) -> BTreeMap<&Value, Vec<u32>> {
        let times = |increments: &Vec<Increment>| {
            let mut times: Vec<u32> = increments.iter().map(|one| one.invoked).collect();
            times.sort_unstable();
            times
        };
        let by_key = self.increments.iter();
        by_key.map(|(key, increments)| (key, times(increments))).collect()
    }

    /// By key, the known results of increments, and the invocation positions of those with unknown results.
    /// Both are sorted.
    fn makers(&self) -> BTreeMap<&Value, (Vec<i64>, Vec<u32>)> {
        (self.increments.iter())
            .map(|(key, increments)| {
                let mut known: Vec<i64> = increments.iter().filter_map(|one| Some(one.made?.0)).collect();
                let unknown = increments.iter().filter(|one| one.made.is_none());
                let mut unknown: Vec<u32> = unknown.map(|one| one.invoked).collect();
                known.sort_unstable();
                unknown.sort_unstable();
                (key, (known, unknown))
            })
            .collect()
    }

    fn asked_for(&self, findings: &mut Findings) {
        let asked = self.asked();
        let made = self.made().map(|(key, number, _, by)| (key, number, by, 1));
        let read = self
            .reads
            .iter()
            .flat_map(|read| read.saw.iter().map(|(key, number)| (key, *number, read.by, 0)));
        let makers = self.makers();
        for (key, number, by, least) in made.chain(read) {
            let end = self.history.operation(by).end();
            let begun = |times: &Vec<u32>| times.partition_point(|at| *at < end);
            let (begun_by_then, ever) = asked.get(key).map_or((0, 0), |times| (begun(times), times.len()));
            // An increment that returned a higher number cannot have contributed to this one.
            let (possible, ever_possible) = makers.get(key).map_or((0, 0), |(known, unknown)| {
                let known = known.partition_point(|made| *made <= number);
                (known + begun(unknown), known + unknown.len())
            });
            if number >= least && number as usize <= begun_by_then.min(possible) {
                continue;
            }
            // If enough increments come later, a model that ignores real time may still allow this.
            let kind = match number >= least && number as usize <= ever.min(ever_possible) {
                true => AnomalyKind::RevisionOrder,
                false => AnomalyKind::GarbageRead,
            };
            findings.add(kind, || {
                let why = match number {
                    _ if number < least && least == 0 => "counters start at 0".to_owned(),
                    _ if number < least => "an increment returns at least 1".to_owned(),
                    _ if number as usize > begun_by_then => {
                        format!("only {begun_by_then} increments had been invoked by then")
                    }
                    _ => format!(
                        "at most {possible} of the increments can have contributed: the others returned \
                         higher values"
                    ),
                };
                let sentence = format!("T{by} saw key {key} at {number}, but {why}");
                Finding::new(Some(key.clone()), sentence, vec![by])
            });
        }
    }

    fn time(&self, findings: &mut Findings) {
        let seen = |by: OpId, key: &Value, number, writes| {
            Seen::new(self.history.operation(by), key.clone(), number, writes)
        };
        let mut all: Vec<Seen> = self
            .made()
            .map(|(key, number, _, by)| seen(by, key, number, true))
            .collect();
        let asked = self.asked();
        for read in &self.reads {
            // The read took effect after the increments that it saw were invoked, and so after everything
            // completed by then.
            let completed = self.history.operation(read.by).end();
            let nth = |(key, number): &(Value, i64)| {
                let at = usize::try_from(number.checked_sub(1)?).ok()?;
                // Ignore an increment that was invoked after the read completed. It shows that the number is wrong, and
                // says nothing about when the read took effect.
                asked.get(key)?.get(at).copied().filter(|&at| at < completed)
            };
            let from = read.saw.iter().filter_map(nth).max().unwrap_or(0);
            let saw = read.saw.iter();
            all.extend(saw.map(|(key, number)| seen(read.by, key, *number, false).not_before(from)));
        }
        let mut tell = |kind, who: &str, earlier: &Seen, later: &Seen, key: &Value| {
            findings.add(kind, || {
                let sentence = format!(
                    "T{} {who} key {key} at {}, but T{}, which had completed before that, had it at {}",
                    later.by, later.at, earlier.by, earlier.at
                );
                Finding::new(Some(key.clone()), sentence, vec![earlier.by, later.by])
            });
        };
        Passed::check(&all, |earlier, later| {
            let did = if later.writes { "made" } else { "saw" };
            tell(AnomalyKind::StaleRead, did, earlier, later, &later.key);
        });
        // Check each process against its own earlier operations.
        check_processes(&all, |earlier, later, key| {
            let did = match later.writes {
                true => "of the same process set",
                false => "of the same process saw",
            };
            tell(AnomalyKind::NonMonotonic, did, earlier, later, key);
        });
    }

    /// Checks that reads of the same keys are comparable: sorted by sum, each is at least as high as the
    /// previous one on every key.
    fn comparable(&self, findings: &mut Findings) {
        let mut groups: BTreeMap<Vec<&Value>, Vec<&Read>> = BTreeMap::new();
        for read in &self.reads {
            let keys = read.saw.iter().map(|(key, _)| key).collect();
            groups.entry(keys).or_default().push(read);
        }
        for reads in groups.values_mut() {
            let sum = |read: &Read| {
                read.saw
                    .iter()
                    .map(|(_, number)| i128::from(*number))
                    .sum::<i128>()
            };
            reads.sort_by_key(|read| (sum(read), read.by));
            for pair in reads.windows(2) {
                let [one, two] = pair else { continue };
                let back = (one.saw.iter().zip(&two.saw)).find(|((_, less), (_, more))| less > more);
                let on = (one.saw.iter().zip(&two.saw)).find(|((_, less), (_, more))| less < more);
                if let (Some(((back, high), (_, low))), Some(((on, few), (_, many)))) = (back, on) {
                    findings.add(AnomalyKind::LongFork, || {
                        let sentence = format!(
                            "T{} saw key {back} at {high} and key {on} at {few}, T{} saw key {back} at {low} and key {on} at {many}", one.by, two.by);
                        Finding::new(Some(back.clone()), sentence, vec![one.by, two.by])
                    });
                }
            }
        }
    }

    /// By key, the sorted (number, revision, operation) of each increment that reported a revision.
    fn with_revisions(&self) -> BTreeMap<&Value, Vec<(i64, i64, OpId)>> {
        let mut by_key: BTreeMap<&Value, Vec<(i64, i64, OpId)>> = BTreeMap::new();
        for (key, number, rev, by) in self.made() {
            if let Some(rev) = rev {
                by_key.entry(key).or_default().push((number, rev, by));
            }
        }
        by_key.values_mut().for_each(|made| made.sort_unstable());
        by_key
    }

    fn revisions(&self, findings: &mut Findings) {
        let by_key = self.with_revisions();
        for (key, made) in &by_key {
            for pair in made.windows(2) {
                let [(less, early, one), (more, late, two)] = pair else {
                    continue;
                };
                // A number produced twice is reported as a lost update instead.
                if less < more && early >= late {
                    findings.add(AnomalyKind::RevisionOrder, || {
                        let sentence = format!(
                            "T{one} set key {key} to {less} at revision {early}, T{two} set it to {more} at \
                             revision {late}"
                        );
                        Finding::new(Some((*key).clone()), sentence, vec![*one, *two])
                    });
                    // The lookups below need ordered revisions.
                    return;
                }
            }
        }
        if !are_of_the_store(&by_key) {
            return;
        }
        // Global revisions increase with time, across all keys.
        let made = by_key
            .iter()
            .flat_map(|(key, made)| made.iter().map(move |made| (*key, made)));
        let mut in_time: Vec<Seen> = made
            .map(|(key, &(_, rev, by))| {
                Seen::new(self.history.operation(by), Value::Nil, rev, true).named(key)
            })
            .collect();
        // The newest revision that a read shows, and the increment that produced it.
        let newest = |read: &Read| {
            let made = |(key, number): &(Value, i64)| {
                let of_key = by_key.get(key)?;
                let at = of_key.binary_search_by_key(number, |(number, ..)| *number).ok()?;
                Some((of_key[at].1, of_key[at].2))
            };
            read.saw.iter().filter_map(made).max()
        };
        let shown: BTreeMap<OpId, (i64, OpId)> = (self.reads.iter())
            .filter_map(|read| Some((read.by, newest(read)?)))
            .collect();
        in_time.extend(
            shown.iter().map(|(&by, &(rev, _))| {
                Seen::new(self.history.operation(by), Value::Nil, rev, false).telling()
            }),
        );
        Passed::check(&in_time, |earlier, later| {
            findings.add(AnomalyKind::RevisionOrder, || {
                let maker = shown.get(&earlier.by).map(|(_, by)| *by);
                let shows = maker.map_or_else(String::new, |by| format!("saw what T{by} wrote "));
                let sentence = format!(
                    "T{} took effect at revision {}, but T{}, which had completed before it was invoked, \
                     {shows}at revision {}",
                    later.by, later.at, earlier.by, earlier.at
                );
                let named = maker.into_iter().chain([earlier.by, later.by]).collect();
                Finding::new(Some(later.name.clone()), sentence, named)
            });
        });
        for read in self.reads.iter().filter(|read| read.saw.len() > 1) {
            let Some(&(newest, newest_by)) = shown.get(&read.by) else {
                continue;
            };
            for (key, number) in &read.saw {
                let of_key = by_key.get(key).map_or(&[][..], Vec::as_slice);
                let before = of_key.partition_point(|(_, rev, _)| *rev <= newest);
                let Some((owed, rev, by)) = of_key[..before].last().filter(|(owed, ..)| owed > number) else {
                    continue;
                };
                findings.add(AnomalyKind::RevisionOrder, || {
                    let sentence = format!(
                        "T{} saw what T{newest_by} wrote at revision {newest}, but key {key} at {number}, although \
                         T{by} had set it to {owed} at revision {rev}{STORE_WIDE}", read.by);
                    Finding::new(Some(key.clone()), sentence, vec![newest_by, *by, read.by])
                });
            }
        }
    }

    /// Why the history is inconclusive, if it is.
    fn doubt(&self) -> Option<String> {
        if self.made().next().is_none() {
            return Some("no increment was acknowledged".to_owned());
        }
        let saw_some = |read: &Read| read.saw.iter().any(|(_, number)| *number > 0);
        (!self.reads.iter().any(saw_some)).then(|| "no read saw an increment".to_owned())
    }
}

/// Whether the revisions are global, so that they order increments of different keys. Two signs count against that. If
/// each key's revisions differ from its numbers by a constant, they may be counted per key. If a revision occurs twice,
/// they may be counted per partition.
fn are_of_the_store(by_key: &BTreeMap<&Value, Vec<(i64, i64, OpId)>>) -> bool {
    let mut all: Vec<i64> = by_key.values().flatten().map(|&(_, rev, _)| rev).collect();
    all.sort_unstable();
    let once = all.windows(2).all(|pair| pair[0] != pair[1]);
    let apart = |&(number, rev, _): &(i64, i64, OpId)| rev.wrapping_sub(number);
    let in_step =
        |made: &Vec<(i64, i64, OpId)>| made.windows(2).all(|pair| apart(&pair[0]) == apart(&pair[1]));
    once && !by_key.values().all(in_step)
}
