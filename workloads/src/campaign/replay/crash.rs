//! Repeats a finding of `crash` by exploring again. Its saved disk would not show a fix of the code that wrote it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nemesis::Span;
use ordeal_crash::{Crash, CrashArgs, FindingResult, NO_SCENARIO, RESULTS, Summary, findings};
use ordeal_judge::crash_state::is_same_bug;
use ordeal_judge::{Finding, Observation, Rate, Recurrence};
use ordeal_model::{Doubt, DoubtKind, KnownBug, Signature, Situation, includes, origin, with_packed_scripts};

use super::ReplayArgs;
use crate::campaign::{Executor, Job, Task};

/// A finding with this many failing states, and one for this many that were checked, did not depend on lucky timing.
const FREQUENT: u64 = 10;
/// A short exploration checks this many times the states that it took to make the finding.
const MARGIN: f64 = 2.0;

pub(crate) struct CrashReplay {
    /// The finding's own folder.
    pub(super) folder: PathBuf,
    pub(super) bug: Signature,
    exploration: PathBuf,
    summary: Summary,
    finding: FindingResult,
    known: Vec<KnownBug>,
    passes: Cell<usize>,
    /// The least budget of each exploration in seconds, once one has left kinds of call unchecked.
    budget: Cell<Option<f64>>,
    /// What known bugs may have hidden in the passes.
    pub(super) not_checked: RefCell<BTreeSet<String>>,
}

impl CrashReplay {
    /// `None` unless `given` is an exploration's folder or its `findings/N`.
    pub(super) fn open(given: &Path, args: &ReplayArgs) -> Result<Option<Self>> {
        let given = given
            .canonicalize()
            .with_context(|| format!("no run found at {}", given.display()))?;
        let mut folders = given.ancestors().step_by(2).take(2);
        let Some(exploration) = folders.find(|it| it.join(RESULTS).is_file()) else {
            return Ok(None);
        };
        let summary = Summary::read(exploration)?.unwrap_or_default();
        let (number, finding) = (1..)
            .zip(summary.findings.clone())
            .filter(|(number, _)| given == exploration || given.ends_with(format!("{number}")))
            .min_by_key(|(_, finding)| finding.known.is_some())
            .with_context(|| format!("{} has no finding to replay", given.display()))?;
        let bug = finding
            .signature
            .clone()
            .filter(|_| !summary.arguments.is_empty())
            .with_context(|| {
                format!(
                    "{} does not record its command; use `workloads crash --replay`",
                    given.display()
                )
            })?;
        origin::confirm_programs(exploration, &summary.arguments.join(" "), args.run_program)?;
        Ok(Some(Self {
            folder: exploration.join(format!("findings/{number}")),
            bug,
            exploration: exploration.to_owned(),
            summary,
            finding,
            known: args.known_bug.clone(),
            passes: Cell::new(0),
            budget: Cell::new(None),
            not_checked: RefCell::default(),
        }))
    }

    /// The recorded command line, for `system` instead of its own if there is one.
    fn arguments(&self, system: Option<&str>) -> Vec<String> {
        let (folder, mut arguments) = (&self.exploration, self.summary.arguments.clone());
        let mut take = |flag: &str| {
            let place = arguments.windows(2).position(|pair| pair[0] == flag)?;
            arguments.drain(place..place + 2).next_back()
        };
        let recorded = take("--system").map(|system| origin::system(folder, &system));
        let commands = ["--setup", "--run", "--check"]
            .map(|flag| Some(format!("{flag}={}", with_packed_scripts(folder, &take(flag)?))));
        if system.is_some() {
            take("--bug");
        }
        if let Some(needed) = self.budget.get() {
            let recorded = take("--budget").and_then(|it| it.parse::<Span>().ok());
            let seconds = needed.max(recorded.map_or(0.0, |it| it.0.as_secs_f64()));
            arguments.push(format!("--budget={}s", seconds.ceil()));
        }
        // Without situations, a cluster had the load of a single store.
        let has_scenario = arguments.iter().any(|it| it == "--scenario");
        if recorded.is_some() && self.summary.by_situation.is_empty() && !has_scenario {
            arguments.push(format!("--scenario={NO_SCENARIO}"));
        }
        arguments.extend(commands.into_iter().flatten());
        arguments.extend(
            system
                .or(recorded.as_deref())
                .map(|system| format!("--system={system}")),
        );
        arguments.extend(self.known.iter().map(|bug| format!("--known-bug={bug}")));
        arguments
    }

    pub(super) fn fingerprint(&self, system: Option<&str>) -> Result<String> {
        Crash::new(CrashArgs::parse(&self.arguments(system))?)?.fingerprint()
    }

    /// The fingerprint of the programs that failed, what that is worth as a rate, and the situations that they reached.
    pub(super) fn found(&self) -> (Option<String>, Rate, BTreeSet<Situation>) {
        let Self { summary, finding, .. } = self;
        let is_frequent = finding.states >= FREQUENT.max(summary.states_checked / FREQUENT);
        let runs = if is_frequent {
            3
        } else {
            1 + usize::from(finding.recurred)
        };
        (
            summary.fingerprint.clone(),
            Rate { failed: runs, runs },
            summary.situations.keys().cloned().collect(),
        )
    }

    /// Records and explores once. `None` after a signal, or when the budget ends.
    pub(super) fn explore(
        &self,
        system: Option<&str>,
        executor: &Executor<'_>,
    ) -> Result<Option<(Observation, Option<PathBuf>)>> {
        let Self { summary, finding, .. } = self;
        let left = || {
            executor
                .deadline
                .map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()))
        };
        // The exploration after the first pass is complete, since a partial fix may fail in later states.
        let enough = match self.passes.get() {
            1 => u64::MAX,
            // Recoveries are explored by time, so no number of states is sure to reach one.
            _ if finding.first_failure.is_some() => summary.states_checked,
            _ => (MARGIN * summary.states_checked as f64 * finding.seconds / summary.seconds) as u64,
        };
        let mut args = CrashArgs::parse(&self.arguments(system))?;
        args.enough = Some(enough);
        let job = Job {
            label: "exploring".to_owned(),
            task: Some(Task::Explore(Box::new(args))),
            estimate: Duration::ZERO,
            timeout: left(),
            ..Job::default()
        };
        let Some(ran) = executor.run(&job)? else {
            return Ok(None);
        };
        let Some(now) = ran.folder.as_deref().map(Summary::read).transpose()?.flatten() else {
            return Ok((!left().is_zero()).then(|| (Recurrence::Broken(ran.last_words).into(), ran.folder)));
        };
        let is_late = |it: &Doubt| it.kind == DoubtKind::OutOfTime;
        if !now.kinds_unchecked.is_empty() || now.assessment().doubts().iter().any(is_late) {
            self.budget
                .update(|it| Some(it.unwrap_or(0.0).max(2.0 * now.seconds)));
        }
        let mut found = ran.folder.as_deref().map(findings).unwrap_or_default();
        let blind_spots = Vec::from_iter(found.iter().flat_map(Finding::blind_spots));
        let joined = now
            .findings
            .iter()
            .flat_map(|it| it.joined.iter().map(|signature| it.finding(signature)));
        found.extend(joined.filter(|it| is_back(&self.bug, it)));
        found.retain(|it| it.known.is_none() || is_back(&self.bug, it));
        let outcome = Recurrence::of(
            &found,
            |it| is_back(&self.bug, it),
            &[],
            now.inconclusive.map_or(Ok(()), Err),
        );
        if outcome.is_pass() {
            self.not_checked.borrow_mut().extend(blind_spots);
        }
        self.passes.update(|count| count + usize::from(outcome.is_pass()));
        Ok(Some((
            Observation {
                outcome,
                reached: now.situations.into_keys().collect(),
                is_varied: false,
            },
            ran.folder,
        )))
    }
}

/// Whether `finding` is a recurrence of `bug`.
///
/// A new finding also counts if it has the same symptom under a weaker fault, which can happen with different timing. A
/// finding at a different call site still counts, because an attempted fix may have renamed the site, unless the
/// finding matches a known bug.
fn is_back(bug: &Signature, finding: &Finding) -> bool {
    let own = &finding.signature;
    let mut faults = bug.needs.iter().flatten().zip(own.needs.iter().flatten());
    let is_weaker = faults.any(|(earlier, fault)| earlier != fault && includes(earlier, fault));
    let has_sites = !bug.sites.is_empty() && !own.sites.is_empty();
    let is_elsewhere = finding.known.is_some() && has_sites && bug.sites.is_disjoint(&own.sites);
    is_same_bug(finding, bug) && !is_elsewhere
        || finding.known.is_none() && is_weaker && finding.fits(&bug.symptom())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_is_back_if_a_weaker_fault_causes_its_symptom() {
        let parse = |text: &str| text.parse::<Signature>().expect(text);
        for (found, expected) in [
            ("lost-write needs power-failure in wal", true),
            ("lost-write needs kill", true),
            ("lost-write needs power-failure in index", false),
            ("does-not-open needs kill", false),
        ] {
            let bug = parse("lost-write needs power-failure in wal");
            assert_eq!(
                is_back(&bug, &FindingResult::default().finding(&parse(found))),
                expected,
                "{found}"
            );
        }
    }
}
