//! Splits groups of failures by call site, and restricts each known bug to the call sites that it lists.
//!
//! Call sites come from the stacks captured in a second recording of the load. Until that recording has been made,
//! known bugs are matched without regard to call sites.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ordeal_model::{KnownBug, Signature};

use super::cause::Cause;
use super::findings::{FailingStates, FailureGroup, is_known_by_site, listed, require_listed};
use super::points::kind;
use super::stacks::CallSite;
use super::timeline::Timeline;

/// The placeholder call site for all failures during a recovery, because no stacks are captured for a recovery.
pub(super) const RECOVERY: &str = "recovery";

/// Whether any of the `known` bugs lists one of the group's call sites.
pub(super) fn is_listed(group: &FailureGroup, known: &[KnownBug]) -> bool {
    !group.signature.sites.is_disjoint(&listed(known))
}

/// Returns one of the `points` for each combination of kind and call site that none of the `checked` points has.
///
/// The search chooses its points without knowing their call sites. A known bug at a frequent call site could therefore
/// use up the budget, and hide the same mistake at a rare one.
pub(super) fn unchecked(
    timeline: &Timeline<'_>,
    points: &[usize],
    checked: &BTreeSet<usize>,
    sites_of: impl Fn(usize) -> Vec<CallSite>,
) -> Vec<usize> {
    let class = |point: usize| {
        let sites = if point > 0 { sites_of(point) } else { Vec::new() };
        (
            kind(timeline, point),
            Vec::from_iter(sites.into_iter().map(|site| site.name)),
        )
    };
    let mut seen = BTreeSet::from_iter(checked.iter().map(|point| class(*point)));
    let others = points.iter().copied().filter(|point| !checked.contains(point));
    others
        .filter(|point| {
            let (kind, sites) = class(*point);
            !sites.is_empty() && seen.insert((kind, sites))
        })
        .collect()
}

/// The failures whose lost calls come from the same line of code. `calls` maps each call site (that line with one chain
/// of callers) to an example of a lost call.
#[derive(Default)]
struct Part {
    failures: Vec<FailingStates>,
    calls: BTreeMap<String, usize>,
}

/// Splits `group` into one group for each line of code that made the lost calls. If a line is also reached through
/// callers that no known bug lists, those failures get a separate group.
///
/// `confirm` tests a failure again, and returns it as the example of a new group if it recurs.
pub(super) fn split(
    mut group: FailureGroup,
    known: &[KnownBug],
    sites_of: impl Fn(usize) -> Vec<CallSite>,
    mut confirm: impl FnMut(&FailingStates) -> Result<Option<FailureGroup>>,
) -> Result<Vec<FailureGroup>> {
    let (mut parts, mut unlocated) = (BTreeMap::<_, Part>::new(), Vec::new());
    let accepted = listed(&group.known);
    for ((calls, _), failure) in std::mem::take(&mut group.failures) {
        let sites = calls
            .iter()
            .flat_map(|call| sites_of(*call).into_iter().map(move |site| (site, *call)));
        let sites = Vec::from_iter(sites);
        if sites.is_empty() {
            unlocated.push(failure);
            continue;
        }
        let is_new = sites.iter().any(|(site, _)| !accepted.contains(&site.name));
        let origins = BTreeSet::from_iter(sites.iter().map(|(site, _)| site.origin.clone()));
        let part = parts.entry((is_new, origins)).or_default();
        part.failures.push(failure);
        for (site, call) in sites {
            part.calls.entry(site.name).or_insert(call);
        }
    }
    let mut parts = Vec::from_iter(parts.into_values());
    let is_example = |cause: &Cause| cause.lost_calls() == group.cause.lost_calls();
    parts.sort_by_key(|part| !part.failures.iter().any(|it| is_example(&it.cause)));
    let Some(first) = parts.first_mut() else {
        return Ok(vec![group]);
    };
    let files = group.interrupted_files;
    let mut original = FailureGroup::new(group.cause, group.violation, group.images, group.log, group.after);
    original.unlocated = unlocated.iter().map(|it| it.states).sum();
    first.failures.extend(unlocated);
    let (mut original, mut groups) = (Some(original), Vec::new());
    for Part { failures, calls } in parts {
        let example = match original.take() {
            None => confirm(&failures[0])?,
            original => original,
        };
        let Some(mut group) = example else { continue };
        group.interrupted_files.clone_from(&files);
        group.note(&group.violation.clone(), known);
        for failure in failures {
            group.note(&failure.violation, known);
            group.states += failure.states;
        }
        (group.signature.sites, group.lost_calls) = calls.into_iter().unzip();
        groups.push(group);
    }
    Ok(groups)
}

/// Lets a known bug that has matched a finding also accept every other injected error at the call sites that the bug
/// lists. A single error-handling bug can show at several calls and with several errors, but its signature names only
/// the first of those failures.
pub(super) fn accept_other_errors(groups: &mut [FailureGroup]) {
    groups.iter_mut().for_each(require_listed);
    let shown = groups.iter().flat_map(|group| {
        let known = group.known.iter();
        known.map(|bug| (bug.clone(), group.violation.request.clone()))
    });
    for (bug, request) in Vec::from_iter(shown) {
        for group in groups.iter_mut().filter(|it| it.violation.request == request) {
            if !group.signature.sites.is_disjoint(&bug.signature.sites) && !group.known.contains(&bug) {
                group.known.push(bug.clone());
            }
        }
    }
}

/// Returns a reason to call the result inconclusive if a finding has no stack, but matches only known bugs that are
/// restricted to certain call sites.
pub(super) fn doubt(groups: &[FailureGroup]) -> Option<String> {
    let group = (groups.iter()).find(|group| group.signature.sites.is_empty() && is_known_by_site(group))?;
    Some(format!(
        "the calls of `{}` have no stack, so they may not come from the call sites of the known bug. To accept every \
         call site, remove `from` from its signature",
        group.signature
    ))
}

/// Whether a known bug that lists call sites has accepted a state whose call site is not known.
fn accepts_unlocated(group: &FailureGroup) -> bool {
    group.unlocated > 0 && is_known_by_site(group)
}

/// Returns notes for the report about failures that a known bug accepted without listing their call sites.
pub(super) fn notes(groups: &[FailureGroup], known: &[KnownBug]) -> Vec<String> {
    let broad = known.iter().filter(|bug| bug.signature.sites.is_empty());
    let covered = broad.filter_map(|bug| {
        let accepted = groups.iter().filter(|it| it.known.contains(bug));
        let narrow = accepted.map(|it| &it.signature).filter(|it| !it.sites.is_empty());
        let narrow = Vec::from_iter(narrow.map(|it: &Signature| format!("`{it}`")));
        (!narrow.is_empty()).then(|| {
            format!(
                "the known bug `{}` accepts every call site. It covered {}; list that instead, so that a new call site fails",
                bug.signature,
                narrow.join(" and ")
            )
        })
    });
    let unlocated = groups.iter().filter(|it| accepts_unlocated(it));
    let unlocated = unlocated.map(|it| {
        format!(
            "not checked: the call sites of {} of the failing states of `{}`, which have no stack",
            it.unlocated, it.signature
        )
    });
    covered.chain(unlocated).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::cause::{Lost, LostFile};
    use super::super::findings::merged;
    use super::*;
    use ordeal_judge::crash_state::{Symptom, Violation};

    const BROAD: &str = "lost-write needs power-failure in log";

    fn group_of(call: usize) -> FailureGroup {
        let mut cause = Cause::default();
        (cause.is_reduced, cause.point) = (true, call);
        cause.files.push(LostFile {
            node: 1,
            path: "log".to_owned(),
            lost: Lost::Data,
            first_call: call,
            never_synced: false,
        });
        let failure = ordeal_judge::crash_state::Failure::Unavailable {
            node: "n1".to_owned(),
            why: String::new(),
        };
        let mut violation = Violation::of(failure).expect("a failure");
        violation.symptom = Symptom::LostWrite;
        FailureGroup::new(cause, violation, Vec::new(), String::new(), Duration::ZERO)
    }

    /// Builds the findings for a load in which every call fails, and call N comes from `sites[N]`. Each site has the
    /// form `LINE#CALLERS`, or is empty if unknown.
    fn findings(sites: &[&str], bug: &str) -> (Vec<FailureGroup>, [KnownBug; 1]) {
        let known = [format!("{bug}=reported").parse::<KnownBug>().expect(bug)];
        let mut group = group_of(0);
        for FailureGroup { cause, violation, .. } in (0..sites.len()).map(group_of) {
            group.note(&violation, &known);
            group.add(cause, violation, Duration::ZERO);
        }
        let sites_of = |call: usize| {
            Vec::from_iter(sites[call].split_once('#').map(|(line, _)| CallSite {
                name: sites[call].to_owned(),
                origin: line.to_owned(),
            }))
        };
        let confirm = |it: &FailingStates| Ok(Some(group_of(it.cause.point)));
        (
            merged(split(group, &known, sites_of, confirm).expect("no test fails")),
            known,
        )
    }

    #[test]
    fn known_bug_accepts_only_the_call_sites_that_it_lists() {
        for (sites, bug, expected) in [
            (&["a#1", "a#1"][..], " from a#1", &[][..]),
            (&["a#1", "a#2"], " from a#1+a#2+b#1", &[]),
            (&["a#1", "b#1"], " from a#1", &["b#1"]),
            (&["a#2", "a#1"], " from a#1", &["a#2"]),
            (&["a#1", "b#1", "a#2"], " from c#1", &["a#1+a#2", "b#1"]),
            (&["a#1", "b#1"], "", &[]),
        ] {
            let (groups, _) = findings(sites, &format!("{BROAD}{bug}"));
            let new = groups.iter().filter(|it| it.known.is_empty());
            assert_eq!(
                Vec::from_iter(new.map(|it| it.signature.to_string())),
                Vec::from_iter(expected.iter().map(|it| format!("{BROAD} from {it}"))),
                "{sites:?}"
            );
        }
    }

    #[test]
    fn signature_without_sites_gets_a_note_on_what_it_covered() {
        let (groups, known) = findings(&["a#1", "b#1"], BROAD);
        let notes = notes(&groups, &known).concat();
        assert!(
            notes.contains("from a#1") && notes.contains("from b#1"),
            "{notes}"
        );
    }

    #[test]
    fn missing_stacks_are_reported() {
        let bug = format!("{BROAD} from a#1");
        assert!(doubt(&findings(&[""], &bug).0).is_some());
        assert_eq!(doubt(&findings(&[""], BROAD).0), None);
        let (groups, known) = findings(&["a#1", ""], &bug);
        assert!(notes(&groups, &known)[0].contains("1 of the failing states"));
    }
}
