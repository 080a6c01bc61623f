//! Turns groups of failures into findings: joins those of one bug, names them, and accepts known bugs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nemesis::disk::{Image, Trace};
use ordeal_judge::Finding;
use ordeal_judge::crash_state::{Symptom, Violation, is_same_bug};
use ordeal_model::{KnownBug, Signature};

use super::cause::{Cause, describe};
use super::names::{RandomNames, common, pattern};
use super::recording::Recording;
use super::scene::Scene;
use super::stacks::Stacks;
use super::timeline::Timeline;

/// The most calls before a crash that are compared with those of a second recording.
const COMPARED_CALLS: usize = 50;
/// The most further places in the code that a finding lists.
const OTHER_SITES: usize = 3;

/// The crash states within one `FailureGroup` that lose the same calls and fail with the same symptom.
pub(super) struct FailingStates {
    pub(super) cause: Cause,
    pub(super) violation: Violation,
    pub(super) after: Duration,
    pub(super) states: u64,
}

/// The folder, inside a finding's, of the run that shows it.
pub(super) const TRIAL: &str = "trial";

/// A finding of the judge that needs no crash state, or that the user accepts whatever its state.
#[derive(Clone)]
pub(super) struct RunFinding {
    pub(super) finding: Finding,
    /// Where it was made, and what the store did.
    pub(super) sentence: String,
    /// The folder of its run. The load of a single store has none.
    pub(super) run: Option<Image>,
    pub(super) after: Duration,
}

/// The failures that have one cause.
pub(super) struct FailureGroup {
    /// The cause of the one failure that is kept as the example.
    pub(super) cause: Cause,
    pub(super) violation: Violation,
    pub(super) images: Vec<Image>,
    pub(super) log: String,
    /// When it was found.
    pub(super) after: Duration,
    /// The number of failing states.
    pub(super) states: u64,
    /// The failing states, grouped by lost calls and symptom. They are kept until their call sites are known.
    pub(super) failures: BTreeMap<(Vec<usize>, Symptom), FailingStates>,
    /// One lost call for each of the group's call sites.
    pub(super) lost_calls: BTreeSet<usize>,
    /// The number of failing states whose call site is unknown, if other states of the group have a known call site.
    pub(super) unlocated: u64,
    /// For an injected error: identifiers of the code that mishandles the error. Groups that share an identifier are
    /// the same bug.
    pub(super) origins: BTreeSet<String>,
    /// For an injected error: the signatures of the other errors that the same code mishandles.
    pub(super) joined: Vec<Signature>,
    /// If it fails after any kill: the files of the first calls at which it does. Signatures of 0.2.0 name one.
    pub(super) interrupted_files: BTreeSet<String>,
    pub(super) symptoms: BTreeSet<Symptom>,
    /// For a failure during a recovery: the point of the first power failure, and the calls that `cause` refers to.
    pub(super) recovery: Option<(usize, Arc<[Trace]>)>,
    /// For an injected error: the run that `cause` refers to.
    pub(super) rerun: Option<Arc<Recording>>,
    /// For a cluster: where it crashed, and how it was started.
    pub(super) scene: Option<Scene>,
    /// The folder of the trial that shows it.
    pub(super) trial: Option<Image>,
    pub(super) signature: Signature,
    /// The known bugs that accept it.
    pub(super) known: Vec<KnownBug>,
    /// The stacks of its calls, as lines.
    pub(super) code: Vec<String>,
    /// The places in the code that made the lost calls, if all are known.
    pub(super) sites: Option<BTreeSet<String>>,
    /// Whether a second recording had the same calls and acknowledgements before the crash.
    pub(super) has_recurred: bool,
}

/// The signature of one failure.
fn signature(cause: &Cause, violation: &Violation) -> Signature {
    let words = violation.check.as_ref().map_or("", |check| &check.words);
    let frame = [cause.error.map(|(_, verb)| verb), violation.request.as_deref()];
    let mut signature = Signature::new(&violation.symptom.name())
        .needing([cause.fault()])
        .at(&Vec::from_iter(frame.into_iter().flatten()).join("/"))
        .with_message(words);
    signature.file = path(cause).map(pattern);
    signature
}

/// The file that stands for a cause.
fn path(cause: &Cause) -> Option<&str> {
    let path = cause
        .files
        .iter()
        .map(|file| &*file.path)
        .min_by_key(|path| pattern(path));
    path.filter(|path| cause.is_reduced && !path.is_empty())
}

/// Whether a reduction could still show that `finding` is the known bug `bug`. Only a reduction tells which fault and
/// file a failure needs. Such a finding is not new, and the lack of its reduction makes the result unknown.
fn may_be_same_bug(finding: &Finding, bug: &Signature) -> bool {
    finding.fits(&Signature {
        needs: None,
        file: None,
        ..bug.clone()
    })
}

impl FailureGroup {
    pub(super) fn new(
        cause: Cause,
        violation: Violation,
        images: Vec<Image>,
        log: String,
        after: Duration,
    ) -> Self {
        Self {
            signature: signature(&cause, &violation),
            cause,
            violation,
            images,
            log,
            after,
            states: 0,
            failures: BTreeMap::new(),
            lost_calls: BTreeSet::new(),
            unlocated: 0,
            origins: BTreeSet::new(),
            joined: Vec::new(),
            interrupted_files: BTreeSet::new(),
            symptoms: BTreeSet::new(),
            recovery: None,
            rerun: None,
            scene: None,
            trial: None,
            known: Vec::new(),
            code: Vec::new(),
            sites: None,
            has_recurred: false,
        }
    }

    /// Counts one more failing state.
    pub(super) fn add(&mut self, cause: Cause, violation: Violation, after: Duration) {
        let key = (cause.lost_calls(), violation.symptom);
        let first = FailingStates {
            cause,
            violation,
            after,
            states: 0,
        };
        self.failures.entry(key).or_insert(first).states += 1;
        self.states += 1;
    }

    /// Records the symptom of one failing state, and the known bugs that match that state. The bugs' call sites are not
    /// compared here.
    pub(super) fn note(&mut self, violation: &Violation, known: &[KnownBug]) {
        self.symptoms.insert(violation.symptom);
        let mut own = signature(&self.cause, violation);
        if self.known.is_empty() && self.symptoms.first() == Some(&violation.symptom) {
            self.signature.what.clone_from(&own.what);
        }
        own.file = path(&self.cause).map(str::to_owned);
        let mut finding = violation.finding(own.clone());
        let mut forms = vec![finding.clone()];
        for file in &self.interrupted_files {
            finding.signature.file = Some(file.clone());
            forms.push(finding.clone());
        }
        let matches = if self.cause.is_reduced {
            is_same_bug
        } else {
            may_be_same_bug
        };
        for bug in known {
            if !self.known.contains(bug) && forms.iter().any(|it| matches(it, &bug.signature)) {
                self.signature.what.clone_from(&own.what);
                self.known.push(bug.clone());
            }
        }
    }

    /// The calls that its cause refers to, unless they are those of `load`.
    pub(super) fn own_timeline<'a>(&'a self, load: &Timeline<'a>) -> Option<Timeline<'a>> {
        let recovery = self
            .recovery
            .as_ref()
            .map(|(point, traces)| load.of_recovery(*point, traces));
        recovery.or_else(|| self.rerun.as_deref().map(Timeline::new))
    }

    pub(super) fn finding(&self) -> Finding {
        let mut finding = self.violation.finding(self.signature.clone());
        finding.known = self.known.first().map(|bug| bug.reason.clone());
        finding
    }

    /// Whether `other` is the same fault in the code. It may concern another file, which the check may name.
    fn has_the_origin_of(&self, other: &Self) -> bool {
        let effect = |it: &Self| {
            let name = path(&it.cause)
                .and_then(|path| path.rsplit('/').next())
                .unwrap_or_default();
            let check = it.violation.check_key().map(|(status, words)| {
                let is_name = |word: &&str| {
                    name.split(|c: char| !c.is_alphabetic() && c != '_')
                        .any(|it| it == *word)
                };
                (
                    status,
                    String::from_iter(words.split(' ').filter(|word| !is_name(word))),
                )
            });
            let lost = BTreeSet::from_iter(it.cause.files.iter().map(|file| file.lost));
            (
                check,
                lost,
                it.cause.is_early,
                it.violation.is_delayed,
                it.known.clone(),
            )
        };
        let is_renamed = || {
            self.signature == other.signature
                && path(&self.cause).map(pattern) != path(&other.cause).map(pattern)
        };
        let is_same_site = self
            .sites
            .as_ref()
            .zip(other.sites.as_ref())
            .map(|(own, other)| own == other);
        self.cause.error.is_none()
            && is_same_site.unwrap_or_else(is_renamed)
            && self.signature.what == other.signature.what
            && effect(self) == effect(other)
    }

    /// Whether `other` is an earlier or a harsher form of this failure.
    pub(super) fn explains(&self, other: &Self) -> bool {
        let effect = |it: &Self| {
            (
                it.violation.symptom,
                it.violation.is_delayed,
                it.violation.check_key(),
            )
        };
        if self.cause.error.is_some() {
            return !self.origins.is_disjoint(&other.origins)
                && (&self.known, &self.violation.request) == (&other.known, &other.violation.request)
                && self.cause.is_early <= other.cause.is_early;
        }
        let is_related = self.cause.continues(&other.cause)
            || self.cause.is_milder_than(&other.cause) && effect(self) == effect(other);
        is_related && may_join(self, other)
    }

    /// Merges `other`, a group that was found to be the same bug, into this group.
    fn join(&mut self, other: Self) {
        self.states += other.states;
        self.unlocated += other.unlocated;
        self.after = self.after.min(other.after);
        self.symptoms.extend(other.symptoms);
        self.origins.extend(other.origins);
        let (own, theirs) = (&mut self.signature, other.signature);
        if !theirs.sites.is_subset(&own.sites) && own.sites.len() <= OTHER_SITES && other.code != self.code {
            self.code.push(format!("also, {}:", other.cause.sentence));
            self.code.extend(other.code);
        }
        own.sites.extend(theirs.sites.clone());
        if self.cause.error.is_some() {
            self.joined.extend(other.joined.into_iter().chain([theirs]));
            return;
        }
        own.file = (own.file.take().zip(theirs.file)).and_then(|(own, other)| common(&own, &other));
        own.line.take_if(|line| theirs.line.as_ref() != Some(line));
    }
}

/// Adds what a second recording shows: the code of each failure, the random names, and whether its calls recur.
pub(super) fn locate(
    groups: &mut [FailureGroup],
    first: &Timeline<'_>,
    second: &Timeline<'_>,
    stacks: &Stacks,
) {
    let names = RandomNames::new(first, second);
    let [calls, again] =
        [(first, &names), (second, &RandomNames::new(second, first))].map(|(timeline, names)| {
            let numbered = (1..)
                .zip(&timeline.calls)
                .filter(|(_, (_, call))| call.verb != "journal commit");
            let shapes = numbered.map(|(point, (_, call))| {
                (
                    point,
                    (
                        call.verb,
                        names.pattern(&call.path),
                        timeline.is_acknowledged(point),
                    ),
                )
            });
            shapes.collect::<(Vec<usize>, Vec<_>)>()
        });
    for group in groups.iter_mut().filter(|group| group.recovery.is_none()) {
        let cause = &group.cause;
        let lines = cause
            .calls()
            .into_iter()
            .filter_map(|call| Some(stacks.of(call)?.lines(first.call(call).verb)));
        let mut lines = Vec::from_iter(lines);
        lines.dedup();
        group.code = lines.concat();
        group.sites = cause
            .files
            .iter()
            .map(|file| stacks.of(file.first_call)?.site())
            .collect();
        group.sites.take_if(|sites| sites.is_empty());
        if let Some(mut seen) = group.sites.clone() {
            let others = group.lost_calls.iter().filter_map(|number| {
                let (stack, call) = (stacks.of(*number)?, first.call(*number));
                let heading = format!("the same failure follows call {number} ({}):", describe(call));
                seen.insert(stack.site()?)
                    .then(|| [vec![heading], stack.lines(call.verb)].concat())
            });
            group.code.extend(others.take(OTHER_SITES).flatten());
        }
        group.signature.file = path(cause).map(|path| names.pattern(path));
        let start = cause
            .calls()
            .first()
            .map_or(cause.point, |call| *call)
            .max(cause.point.saturating_sub(COMPARED_CALLS));
        let [from, to] =
            [start, cause.point + 1].map(|point| calls.0.partition_point(|other| *other < point));
        group.has_recurred = from < to && again.1.windows(to - from).any(|it| *it == calls.1[from..to]);
    }
}

/// All call sites that the signatures of the `known` bugs list.
pub(super) fn listed(known: &[KnownBug]) -> BTreeSet<String> {
    known.iter().flat_map(|bug| bug.signature.sites.clone()).collect()
}

/// Whether the group matches at least one known bug, and every bug that it matches is restricted to listed call sites.
pub(super) fn is_known_by_site(group: &FailureGroup) -> bool {
    !group.known.is_empty() && group.known.iter().all(|bug| !bug.signature.sites.is_empty())
}

/// Removes the known bugs that do not match the group's call sites. A bug that lists call sites is kept only if it
/// lists at least one call site of the group, and every call site of the group is listed by one of the group's known
/// bugs. If the group's call sites are unknown, every bug is kept.
pub(super) fn require_listed(group: &mut FailureGroup) {
    let sites = &group.signature.sites;
    let are_listed = sites.is_subset(&listed(&group.known));
    group.known.retain(|bug| {
        let named = &bug.signature.sites;
        named.is_empty() || sites.is_empty() || are_listed && !named.is_disjoint(sites)
    });
}

/// Whether `other` can be merged into `one`. Merging must not let a known bug accept a call site that it does not list,
/// nor make a call site that a known bug does list part of a new finding.
fn may_join(one: &FailureGroup, other: &FailureGroup) -> bool {
    match is_known_by_site(one) {
        true => other.signature.sites.is_subset(&listed(&one.known)),
        false => !one.known.is_empty() || !is_known_by_site(other),
    }
}

/// Joins the groups that are one bug, and sorts them.
pub(super) fn merged(mut groups: Vec<FailureGroup>) -> Vec<FailureGroup> {
    // An unreduced failure may duplicate any other finding, so keep one only if there is nothing else, or if it is the
    // only sign of a new bug.
    groups.sort_by_key(|group| (!group.cause.is_reduced, group.cause.order()));
    groups.iter_mut().for_each(require_listed);
    let reduced = groups.partition_point(|group| group.cause.is_reduced);
    groups[reduced..].sort_by_key(|group| !group.known.is_empty());
    let first_new = groups.iter().position(|group| group.known.is_empty());
    groups.truncate(reduced + usize::from(reduced == 0 || first_new == Some(reduced)));
    for includes in [FailureGroup::explains, FailureGroup::has_the_origin_of] {
        for place in (0..groups.len()).rev() {
            let other = groups.remove(place);
            match groups.iter_mut().find(|one| includes(one, &other)) {
                Some(one) => one.join(other),
                None => groups.push(other),
            }
        }
    }
    // A known bug that names one finding's files exactly does not also accept other files that its glob matches.
    let is_exact = |bug: &KnownBug, own: &Signature| bug.signature.file == own.file;
    let exact = groups.iter().flat_map(|it| {
        it.known
            .iter()
            .filter(|bug| is_exact(bug, &it.signature))
            .cloned()
    });
    let exact = Vec::from_iter(exact);
    for group in &mut groups {
        group
            .known
            .retain(|bug| is_exact(bug, &group.signature) || !exact.contains(bug));
    }
    groups.sort_by_key(|group| (group.cause.is_early, group.cause.order()));
    groups
}

#[cfg(test)]
mod tests {
    #[test]
    fn unreduced_failure_may_be_any_known_bug_with_its_symptom() {
        let stored = serde_json::json!({"signature": "check-failed needs power-failure: payment is lost"});
        let own = serde_json::from_value(stored).expect("a finding");
        for (bug, expected) in [
            ("check-failed needs kill in live/file-g", true),
            ("check-failed needs torn-write: payment is lost", true),
            ("check-failed: half a record", false),
            ("lost-write needs power-failure", false),
        ] {
            assert_eq!(
                super::may_be_same_bug(&own, &bug.parse().expect(bug)),
                expected,
                "{bug}"
            );
        }
    }
}
