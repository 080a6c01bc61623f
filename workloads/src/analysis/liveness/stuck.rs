//! Finds and describes the functions that have stopped working in a history, at one node or at all nodes.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Operation, Outcome};
use nemesis::effect::ProcessChange;

use super::calm::Calm;
use super::evidence::{Missing, Reply, Request, Scope};
use super::recorded::{fault_log, replay, requests};
use super::refusals::refusal;
use super::{FEWEST_FAILURES, Healed, notes};
use crate::analysis::events::Note;
use crate::analysis::faults::Interval;
use crate::analysis::incident::{Incident, node_of};
use crate::analysis::numbers::seconds;
use crate::finding::{IncidentKind, Signature};
use crate::system::{is_rejection, is_reply};

/// The place in the signature of a failure that affects only some keys.
const SOME_KEYS: &str = "some-keys";

/// The last request that failed for `missing`.
fn last_of<'a>(missing: &Missing<'_>, requests: &[(Request<'_>, Operation<'a>)]) -> Option<Operation<'a>> {
    let last = requests.iter().rfind(|(it, _)| {
        it.node == missing.node && (it.function, it.to) == (missing.function, missing.last.1)
    });
    last.map(|(_, operation)| *operation)
}

/// Whether contention could explain `missing`: in the second half of its time, a write of several requests gave up or
/// met conflicts at its node. A flaky store returns other errors too, so a quarter of the failures suffices.
fn has_lost_races(missing: &Missing<'_>, requests: &[(Request<'_>, Operation<'_>)]) -> bool {
    let late = requests
        .iter()
        .map(|(it, _)| it)
        .filter(|it| is_late(it, missing));
    let failures = late
        .clone()
        .filter(|it| it.reply == Reply::Failure && !(it.is_create && it.may_be_conflict));
    let conflicts = failures.clone().filter(|it| it.may_be_conflict).count();
    let has_steps = late.clone().any(|it| it.reply == Reply::Contended)
        || missing.function.name != "cas" && conflicts > 0;
    has_steps && 4 * conflicts >= failures.count()
}

/// Like [`has_lost_races`], for a cas whose errors do not have the status of a conflict. A rejection is taken for
/// a lost race if keys have repeatedly recovered from it, with no fault in between.
fn has_mostly_transient_errors<'a>(
    missing: &Missing<'_>,
    requests: &[(Request<'a>, Operation<'_>)],
    calm: &Calm<'a>,
) -> bool {
    let (mut last_errors, mut recoveries, mut late) =
        (BTreeMap::new(), BTreeMap::<_, u32>::new(), Vec::new());
    for (it, operation) in requests.iter().filter(|(it, _)| it.function.name == "cas") {
        let error = refusal(*operation).filter(|_| {
            it.reply == Reply::Failure
                && operation.outcome() == Outcome::Fail
                && operation.error().is_some_and(is_rejection)
        });
        let before = last_errors
            .insert((calm.phase(it.to), it.node, it.key), error)
            .flatten();
        if it.is_swap() && before.is_some() && calm.was_served_around(it) {
            *recoveries.entry(before).or_default() += 1;
        }
        if it.reply == Reply::Failure
            && is_late(it, missing)
            && missing.key.is_none_or(|key| it.key == Some(key))
        {
            late.push(error);
        }
    }
    // Such a cas has several errors, and no key may yet have recovered from the rarer ones.
    let transient = late
        .iter()
        .filter(|error| recoveries.get(*error) >= Some(&FEWEST_FAILURES));
    4 * transient.count() > 3 * late.len()
}

/// Whether `request` has the node and function of `missing`, and began in the second half of its time.
fn is_late(request: &Request<'_>, missing: &Missing<'_>) -> bool {
    (request.node, request.function) == (missing.node, missing.function)
        && request.from.0 >= missing.since.0.midpoint(missing.last.0.0)
}

/// Whether some key has failed, since its last success, at every node that serves the function of `stuck`. Otherwise a
/// node that was not asked may own the keys.
fn was_tried_everywhere(stuck: &Missing<'_>, requests: &[(Request<'_>, Operation<'_>)]) -> bool {
    let (mut servers, mut asked) = (BTreeSet::new(), BTreeMap::<_, BTreeSet<_>>::new());
    let later = requests
        .iter()
        .map(|(it, _)| it)
        .filter(|it| it.from >= stuck.since);
    for request in later.filter(|it| it.function == stuck.function) {
        if request.reply == Reply::Success {
            servers.insert(request.node);
            asked.remove(&request.key);
        } else if request.key.is_some() && matches!(request.reply, Reply::Failure | Reply::Redirect) {
            asked.entry(request.key).or_default().insert(request.node);
        }
    }
    asked.values().any(|nodes| nodes.is_superset(&servers))
}

/// Returns the time and a description of the first fault to end after `worked`, such as `it restarted at 4.2 s`. In the
/// description, "it" refers to `node`.
fn onset(faults: &[&Interval], node: Option<&str>, worked: Nanos) -> Option<(Nanos, String)> {
    let later = faults
        .iter()
        .filter_map(|it| Some((Nanos(it.record.to_ns?), *it)));
    let mut later = Vec::from_iter(later.filter(|(end, _)| *end > worked));
    later.sort_by_key(|(end, _)| *end);
    let (end, fault) = *later.first()?;
    let change = (fault.effect.processes.iter()).find(|(it, _)| Some(it.as_str()) == node);
    let event = match change {
        Some((_, ProcessChange::Pause)) => "it resumed from a pause".to_owned(),
        Some(_) if fault.action.is_none() && fault.record.kind != "membership" => "it restarted".to_owned(),
        _ => format!("the {} ended", fault.record.family),
    };
    Some((end, format!("{event} at {}", seconds(end.0 / 1_000_000))))
}

impl Healed<'_> {
    /// Whether the requests have failed for half of the recovery limit. The load stops when the first failure reaches
    /// the limit, so a second failure that began a little later cannot reach it.
    fn is_lasting(&self, missing: &Missing<'_>) -> bool {
        missing.failures >= FEWEST_FAILURES
            && 2 * self.counted_ms(missing.since, missing.last.0) >= self.measured.recovery_limit_ms
    }

    /// The signature of a failure to recover. If only some functions fail, the signature names them, so that a known
    /// bug for one function does not also match the failure of another. It also says if other functions fail on some
    /// keys.
    pub(super) fn signature(&self, load_end: Nanos) -> Signature {
        let (log, requests) = (fault_log(self.history), requests(self.history));
        let faults = Vec::from_iter(log.intervals().iter().filter(|it| it.record.applied));
        let evidence = replay(requests.iter().map(|(request, _)| *request), &faults, load_end);
        let missing = evidence.missing(Nanos(u64::MAX));
        let is_stuck = |it: &&Missing<'_>| self.is_lasting(it);
        let (keys, functions): (Vec<&Missing<'_>>, Vec<_>) = missing
            .iter()
            .filter(is_stuck)
            .partition(|it| it.scope.is_of_keys());
        // Failing keys can make a rarely called function look stuck, if its few requests happen to use those keys. So
        // report the keys, unless a function has been failing for the whole recovery limit.
        let is_overdue =
            |it: &&Missing<'_>| self.counted_ms(it.since, it.last.0) >= self.measured.recovery_limit_ms;
        if !keys.is_empty() && !functions.iter().any(is_overdue) {
            return Signature::new(IncidentKind::NoRecovery.name()).at(SOME_KEYS);
        }
        let stuck = BTreeSet::from_iter(functions.iter().map(|it| it.function.name));
        let is_partial = missing.iter().filter(is_stuck).all(|it| it.scope != Scope::Node)
            && (requests.iter())
                .any(|(it, _)| it.reply == Reply::Success && !stuck.contains(it.function.name));
        let has_keys = keys.iter().any(|it| !stuck.contains(it.function.name));
        let names = stuck.into_iter().chain(has_keys.then_some(SOME_KEYS));
        let names = Vec::from_iter(names.filter(|_| is_partial));
        Signature::new(IncidentKind::NoRecovery.name()).at(&names.join("."))
    }

    /// Builds the finding for keys on which a function always fails while other keys work.
    fn stuck_keys(&self, stuck: &Missing<'_>, requests: &[(Request<'_>, Operation<'_>)]) -> Option<Incident> {
        let (failed, last) = (requests.iter()).rfind(|(it, _)| (it.from, it.to) == stuck.last)?;
        let node = node_of(*last);
        // The headline names the failing function. If other functions of the same kind (reads or writes) were tried on
        // the key and all of them failed too, it says "read" or "write" instead.
        let is_alike = |it: &&Request<'_>| {
            (it.key, it.function.writes) == (failed.key, failed.function.writes)
                && it.function != failed.function
                && it.from > stuck.since
                && (stuck.scope == Scope::Keys || it.node == failed.node)
        };
        let mut others = requests.iter().map(|(it, _)| it).filter(is_alike).peekable();
        let kind = match others.peek().is_some() && others.all(|it| it.reply == Reply::Failure) {
            true if stuck.function.writes => "write",
            true => "read",
            false => stuck.function.name,
        };
        let place = match stuck.scope {
            Scope::KeysAtNode => format!(" at {node}"),
            _ => String::new(),
        };
        let since = seconds(stuck.since.0 / 1_000_000);
        let has_swapped = requests.iter().any(|(it, _)| {
            it.is_swap() && it.to > stuck.since && (place.is_empty() || it.node == failed.node)
        });
        let headline = match kind == "cas" && !has_swapped && !failed.is_create {
            true => format!("Every cas of an existing key{place} has failed since {since}"),
            false => {
                format!("Every {kind} of some keys{place} has failed since {since}, while other keys work")
            }
        };
        let error = last.error().unwrap_or("no response");
        let failure = format!(
            "the last {} of {} at {node} failed: {error}",
            last.f(),
            last.key()?
        );
        let sentence = format!("{headline}; {failure}").replacen('E', "e", 1);
        let facts = vec![
            (self.at, "the last fault was healed".to_owned()),
            (stuck.last.1, failure),
        ];
        Some(Incident::new(IncidentKind::NoRecovery, headline, sentence, facts).with_stuck([node]))
    }

    /// The recovery conditions whose requests have kept failing for the whole recovery limit.
    fn overdue<'a>(
        &self,
        requests: &[(Request<'a>, Operation<'_>)],
        faults: &[&Interval],
        load_end: Nanos,
    ) -> Vec<Missing<'a>> {
        let evidence = replay(requests.iter().map(|(request, _)| *request), faults, load_end);
        // The history omits most redirects that a client has followed. If there are any, only the runner knows whether
        // a key kept failing at one node.
        let is_complete = requests.iter().all(|(it, _)| it.reply != Reply::Redirect)
            || notes(self.history).any(|(_, note)| matches!(note, Note::Unrecovered { .. }));
        let mut missing = evidence.missing(Nanos(u64::MAX));
        missing.retain(|it| {
            it.failures >= FEWEST_FAILURES
                && self.counted_ms(it.since, it.last.0) >= self.measured.recovery_limit_ms
                && match it.scope {
                    // Where the nodes redirect the keys that they do not own, a node that fails a key is its owner.
                    Scope::Keys => {
                        was_tried_everywhere(it, requests)
                            || is_complete && evidence.is_uniform(it.function.writes)
                    }
                    Scope::KeysAtNode | Scope::KeysAtPresumedOwner => is_complete,
                    _ => true,
                }
        });
        missing
    }

    /// Why the store may be right to refuse the requests of `missing`.
    fn reason_for(&self, missing: &Missing<'_>, requests: &[(Request<'_>, Operation<'_>)]) -> Option<String> {
        let last = last_of(missing, requests)?;
        if has_lost_races(missing, requests)
            || has_mostly_transient_errors(missing, requests, &Calm::new(self.history, requests))
        {
            return Some(format!(
                "no {} has succeeded at {} for {}, with every fault healed; many seem to have read \
                 another value or met a conflict. The node may be stuck, its reads may lag, or other \
                 clients may always have been faster. Use more --keys to find out. If a conflict means that \
                 another node owns the key, give it the outcome `elsewhere`",
                missing.requests(),
                node_of(last),
                seconds(self.counted_ms(missing.since, missing.last.0)),
            ));
        }
        if missing.scope == Scope::KeysAtPresumedOwner {
            let node = node_of(last);
            return Some(format!(
                "every {} of {} at {node} has failed for {}, with every fault healed: {}. {node} seems to be stuck on \
                 that key, but the run cannot prove that {node} owns it. If nodes refuse the keys that they do not own, \
                 give that response the outcome `elsewhere`",
                last.f(),
                last.key().unwrap_or_default(),
                seconds(self.counted_ms(missing.since, missing.last.0)),
                last.error().unwrap_or("no response"),
            ));
        }
        let is_of_node = matches!(missing.scope, Scope::Node | Scope::FunctionAtNode);
        self.reason_to_refuse(last, missing.since, is_of_node)
    }

    /// Why the run is inconclusive, if a function has kept failing with a refusal that may be correct.
    pub(super) fn lasting_refusal(&self, load_end: Nanos) -> Option<String> {
        let (log, requests) = (fault_log(self.history), requests(self.history));
        let faults = Vec::from_iter(log.intervals().iter().filter(|it| it.record.applied));
        let overdue = self.overdue(&requests, &faults, load_end);
        overdue.iter().find_map(|it| self.reason_for(it, &requests))
    }

    /// Returns a finding if a function has kept failing for the whole recovery limit, at a node or on keys where it is
    /// required to work.
    pub(super) fn stuck_function(&self, load_end: Nanos) -> Option<Incident> {
        let (log, requests) = (fault_log(self.history), requests(self.history));
        let faults = Vec::from_iter(log.intervals().iter().filter(|it| it.record.applied));
        let mut stuck = self.overdue(&requests, &faults, load_end);
        stuck.retain(|it| self.reason_for(it, &requests).is_none());
        let counted_ms = |it: &Missing<'_>| self.counted_ms(it.since, it.last.0);
        let first = *stuck
            .iter()
            .min_by_key(|it| (it.scope.is_of_keys(), it.scope == Scope::KeysAtNode, it.since))?;
        if first.scope.is_of_keys() {
            return self.stuck_keys(&first, &requests);
        }
        stuck.retain(|it| !it.scope.is_of_keys());

        let name = |node: usize| self.history.header().nodes[node].as_str();
        let is_everywhere = first.scope == Scope::Function && self.history.header().nodes.len() > 1;
        let is_alike = |it: &&Missing<'_>| match is_everywhere {
            true => it.scope == Scope::Function,
            false => it.node == first.node,
        };
        let functions = BTreeSet::from_iter(stuck.iter().filter(is_alike).map(|it| it.function));
        let concerned = requests.iter().filter(|(request, _)| {
            functions.contains(&request.function) && (is_everywhere || request.node == first.node)
        });
        let worked = concerned
            .clone()
            .rfind(|(request, _)| request.reply == Reply::Success);
        let worked_at = worked.map_or(Nanos(0), |(request, _)| request.from);
        let later = concerned.filter(|(request, _)| request.from > worked_at.max(first.since));
        let (last, failed) = *later.clone().rfind(|(request, _)| {
            request.node == first.node
                && matches!(request.reply, Reply::Failure | Reply::Redirect | Reply::Decline)
        })?;
        let error = failed.error().unwrap_or("no response");
        let is_refusal = (failed.outcome() == Outcome::Fail || is_reply(error))
            && later
                .clone()
                .all(|(request, _)| matches!(request.reply, Reply::Failure | Reply::Decline));

        let (node, subject) = (name(first.node), (!is_everywhere).then(|| name(first.node)));
        let list = |word| Vec::from_iter(functions.iter().map(ToString::to_string)).join(word);
        // If the node has stopped responding altogether, date the onset from its last response instead of its last
        // success, because it may have redirected clients in between.
        let onset = onset(
            &faults,
            subject,
            if first.scope == Scope::Node {
                Nanos(first.since.0.saturating_sub(1))
            } else {
                worked_at
            },
        );
        let since =
            (onset.as_ref()).map_or_else(|| seconds(first.since.0 / 1_000_000), |(_, event)| event.clone());
        let headline = match subject {
            None => format!("No node has completed any {} since {since}", list(" or ")),
            Some(node) if is_refusal => {
                format!("{node} has refused every {} since {since}", list(" and "))
            }
            Some(node) => format!("{node} has completed no {} since {since}", list(" or ")),
        };
        let failure = format!("the last {} at {node} failed: {error}", last.function);
        let outage = format!(
            "{} such requests did not succeed in {}, with every fault healed (the slowest start or recovery took {})",
            later.count(),
            seconds(counted_ms(&first)),
            seconds(self.slowest_ms()),
        );
        let sentence = format!("{headline}; {failure}").replacen("No node", "no node", 1);
        let mut facts = Vec::from_iter(worked.map(|(request, _)| {
            (
                request.to,
                format!("{} completed its last {}", name(request.node), request.function),
            )
        }));
        facts.extend([
            (self.at, "the last fault was healed".to_owned()),
            (last.to, failure),
            (last.to, outage),
        ]);
        let others = stuck.iter().filter(|it| !is_alike(it));
        let mut others =
            BTreeSet::from_iter(others.map(|it| format!("{} at {}", it.function, name(it.node))));
        let evidence = replay(requests.iter().map(|(request, _)| *request), &faults, load_end);
        let keys = evidence.missing_keys(Nanos(u64::MAX));
        let keys = keys.filter(|it| self.is_lasting(it) && !functions.contains(&it.function));
        others.extend(keys.map(|it| it.requests()));
        if !others.is_empty() {
            facts.push((
                last.to,
                format!("also failing: {}", Vec::from_iter(others).join(", ")),
            ));
        }
        facts.sort_by_key(|(at, _)| *at);
        let incident = Incident::new(IncidentKind::NoRecovery, headline, sentence, facts);
        Some(incident.with_stuck(stuck.iter().map(|it| name(it.node))))
    }
}
