//! `--errors`: runs the load again for each call that can fail, and checks the files that it leaves.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;

use super::cause::Cause;
use super::explore::{Explored, LOG_LINES, Plan};
use super::findings::FailureGroup;
use super::injection::{DiskError, Injection, Site};
use super::names::RandomNames;
use super::recording::{Load, Recording};
use super::stacks::Tracer;
use super::subject::{Attempt, Tester};
use super::timeline::Timeline;
use super::workload::Symptom;

/// A command may take at least this much longer than three times its duration without an error.
const HANG: Duration = Duration::from_secs(60);

pub(super) struct ErrorExplorer<'a> {
    plan: Plan<'a>,
    tasks: Vec<(Site, DiskError)>,
    /// How many of the tasks, from the first, a pass requires.
    required: usize,
    next: AtomicUsize,
    files: Arc<HashSet<String>>,
    limit: Duration,
    /// The tasks whose error was injected.
    done: Mutex<BTreeSet<usize>>,
    explored: Mutex<Explored>,
}

/// The calls to fail, each with its rank: 0 for the first of its kind, 1 for the last, whose damage nothing overwrites,
/// and then the others in turn. Of the growth, only new kinds are kept.
fn ranked<'a>(sites: &'a [Site], load: &Load, skip_creation: bool) -> Vec<(usize, &'a Site)> {
    let (mut kinds, mut previous) = (HashMap::<_, Vec<&Site>>::new(), HashMap::new());
    for site in sites {
        let shape = (site.call.verb, &site.file);
        let before = (shape.0 != "read").then(|| previous.insert(site.node, shape));
        let is_early =
            !load.sent.is_empty() && load.acknowledged.first().is_none_or(|first| site.at < *first);
        let kind = kinds
            .entry((shape, before, site.errors().len(), is_early))
            .or_default();
        let is_wanted = kind.is_empty() || load.growth.as_ref().is_none_or(|growth| site.at < growth.start);
        kind.extend((is_wanted && !(is_early && skip_creation)).then_some(site));
    }
    let mut ranked = Vec::new();
    for mut kind in kinds.into_values().filter(|kind| !kind.is_empty()) {
        kind[1..].reverse();
        ranked.extend(kind.into_iter().enumerate());
    }
    ranked.sort_by_key(|(rank, site)| (*rank, site.at));
    ranked
}

impl<'a> ErrorExplorer<'a> {
    /// Runs the load without an error, to list its calls.
    pub(super) fn new(plan: Plan<'a>, tester: &mut dyn Tester, skip_creation: bool) -> Result<Self> {
        let (survey, began) = (Arc::new(Injection::default()), Instant::now());
        let load = tester
            .record_with(&survey, plan.timeline, plan.started.elapsed() * 3 + HANG)?
            .load;
        let sites = std::mem::take(&mut survey.progress.lock().sites);
        let (mut tasks, mut required) = (Vec::new(), 0);
        for (rank, site) in ranked(&sites, &load, skip_creation) {
            let errors = site
                .errors()
                .iter()
                .filter(|error| !covers(&plan.profile.except, site, **error));
            tasks.extend(errors.map(|error| (site.clone(), *error)));
            required = if rank == 0 { tasks.len() } else { required };
        }
        let doubt = match load.failure {
            Some(failure) => Some(format!(
                "the load cannot be repeated, even without an error: {failure}"
            )),
            None => tasks
                .is_empty()
                .then(|| "[scope] or --skip-creation excludes every disk error".to_owned()),
        };
        Ok(Self {
            plan,
            tasks,
            required,
            next: AtomicUsize::new(0),
            files: Arc::new(sites.into_iter().map(|site| site.file).collect()),
            limit: began.elapsed() * 3 + HANG.max((plan.deadline - began) / 4),
            done: Mutex::default(),
            explored: Mutex::new(Explored {
                doubt,
                ..Explored::default()
            }),
        })
    }

    /// Injects errors until none is left or the time is up.
    pub(super) fn work(&self, tester: &mut dyn Tester) -> Result<()> {
        loop {
            let (place, explored) = (self.next.fetch_add(1, Relaxed), self.explored.lock());
            let has_enough = explored.findings.iter().any(|group| group.known.is_empty())
                || self.plan.enough.is_some_and(|enough| place as u64 >= enough);
            let is_stopped =
                explored.is_disturbed || explored.doubt.is_some() || self.plan.interrupted.load(Relaxed);
            drop(explored);
            let end = if has_enough {
                self.required
            } else {
                self.tasks.len()
            };
            if place >= end || is_stopped || Instant::now() > self.plan.deadline {
                return Ok(());
            }
            let (site, error) = &self.tasks[place];
            // The number of calls in the background varies from run to run.
            let earlier = Site {
                nth: site.nth.map(|nth| nth / 2),
                ..site.clone()
            };
            if self.inject(tester, site, *error)?
                || place < self.required && self.inject(tester, &earlier, *error)?
            {
                self.done.lock().insert(place);
            }
        }
    }

    pub(super) fn finish(self) -> Explored {
        let (done, mut injected) = (self.done.into_inner(), BTreeMap::new());
        for place in &done {
            *injected.entry(self.tasks[*place].1.fault()).or_default() += 1;
        }
        let left = (0..self.required)
            .filter(|place| !done.contains(place))
            .map(|place| &self.tasks[place]);
        Explored {
            checked: done.len() as u64,
            total: self.tasks.len() as u64,
            kinds: self.required,
            kinds_unchecked: left.map(|(site, error)| site.describe(*error)).collect(),
            injected: Some(injected),
            ..self.explored.into_inner()
        }
    }

    /// Runs the load once. `None` if it did not make the call.
    fn run(
        &self,
        tester: &mut dyn Tester,
        site: &Site,
        error: Option<DiskError>,
        tracer: Option<Arc<Tracer>>,
    ) -> Result<Option<(Site, Arc<Recording>)>> {
        let (target, files, progress) = (Some(site.clone()), self.files.clone(), Mutex::default());
        let injection = Arc::new(Injection {
            target,
            error,
            files,
            tracer,
            progress,
        });
        let recording = tester.record_with(&injection, self.plan.timeline, self.limit)?;
        Ok(injection.hit().map(|hit| (hit, Arc::new(recording))))
    }

    /// Checks the files at the end of a run. With `loses_power`, they lack everything that is unsynced.
    fn check(
        &self,
        tester: &mut dyn Tester,
        (site, recording): &(Site, Arc<Recording>),
        (error, loses_power): (DiskError, bool),
        attempt: Attempt,
    ) -> Result<Option<FailureGroup>> {
        let (timeline, profile) = (Timeline::new(recording), self.plan.profile);
        let disks = timeline.at(timeline.calls.len());
        let losses = Vec::from_iter(
            loses_power
                .then(|| disks.choices())
                .iter()
                .flatten()
                .map(|list| list[0]),
        );
        let state = timeline.state(&disks, &losses, disks.point);
        let violation = tester
            .test(&state, attempt)?
            .filter(|it| it.symptom != Symptom::DoesNotOpen || !covers(&profile.no_recovery, site, error))
            .or_else(|| recording.load.violation.clone());
        Ok(violation.map(|violation| {
            let (cause, after) = (
                Cause::of_error(&timeline, site, error, losses),
                self.plan.started.elapsed(),
            );
            let mut group =
                FailureGroup::new(cause, violation.clone(), state.data, tester.log(LOG_LINES), after);
            group.note(&violation, &profile.known_bugs);
            group.signature.file =
                Some(RandomNames::new(&timeline, self.plan.timeline).pattern(&site.call.path));
            (group.rerun, group.states) = (Some(recording.clone()), 1);
            group
        }))
    }

    /// Returns whether the load made the call.
    fn inject(&self, tester: &mut dyn Tester, site: &Site, error: DiskError) -> Result<bool> {
        let shared = self.plan.turn.read();
        let Some(run) = self.run(tester, site, Some(error), None)? else {
            return Ok(false);
        };
        let mut found = self.check(tester, &run, (error, false), Attempt::Cached)?;
        // The kill may be what left the files incomplete.
        if found.is_some() && run.1.load.timed_out {
            self.explored.lock().doubt = Some(format!(
                "--run did not finish within {:.0?} after {}; if it retries for longer, increase --budget",
                self.limit,
                site.describe(error)
            ));
            return Ok(true);
        }
        // Only a power failure shows that the failed sync of a directory was ignored.
        let was_ignored = site.call.verb == "fsync" && run.1.load.failure.is_none();
        if found.is_none() && was_ignored && !self.plan.profile.except.iter().any(|it| it == "power-failure")
        {
            found = self.check(tester, &run, (error, true), Attempt::Cached)?;
        }
        drop(shared);
        found
            .map_or(Ok(()), |found| self.confirm(tester, site, error, found))
            .map(|()| true)
    }

    /// Keeps a new failure if it recurs while nothing else runs, and the same load passes without the error.
    fn confirm(
        &self,
        tester: &mut dyn Tester,
        site: &Site,
        error: DiskError,
        found: FailureGroup,
    ) -> Result<()> {
        let (_alone, mut explored) = (self.plan.turn.write(), self.explored.lock());
        let key = |it: &FailureGroup| (it.signature.clone(), it.cause.is_early, it.known.clone());
        if let Some(same) = explored.findings.iter_mut().find(|it| key(it) == key(&found)) {
            same.states += 1;
            return Ok(());
        }
        let loses_power = !found.cause.state.is_empty();
        let mut repeat = |injected| match self.run(tester, site, injected, None)? {
            Some(run) => self
                .check(tester, &run, (error, loses_power), Attempt::Fresh)
                .map(Some),
            None => Ok(None),
        };
        let control = repeat(None)?;
        if let Some(Some(control)) = &control {
            if !loses_power {
                explored.doubt = Some(format!(
                    "when the load is repeated without a disk error, {}; run `crash` without --errors first",
                    control.violation.text
                ));
            }
            return Ok(());
        }
        let Some(mut group) = control.and(repeat(Some(error))?.flatten()) else {
            explored.is_disturbed |= self.plan.jobs > 1 && found.violation.check.is_some();
            explored.unconfirmed.push(found.violation);
            return Ok(());
        };
        nemesis::say!("{:>6.1} s  {}", group.after.as_secs_f64(), group.cause.sentence);
        // The finding stands without a stack.
        if self.plan.enough.is_none()
            && let Ok(tracer) = Tracer::new().map(Arc::new)
            && self.run(tester, site, Some(error), Some(tracer.clone())).is_ok()
            && let Some(stack) = tracer.first_stack(site.node)
        {
            group.code = stack.lines(site.call.verb);
            group.sites = stack.site().map(|place| [place + error.fault()].into());
        }
        group.has_recurred = true;
        explored.findings.push(group);
        Ok(())
    }
}

/// Whether one of these `faults` of `[scope]` causes the error.
fn covers(faults: &[String], site: &Site, error: DiskError) -> bool {
    faults
        .iter()
        .any(|fault| fault == error.fault() || fault == "fsync-error" && site.call.verb == "fsync")
}
