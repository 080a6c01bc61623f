//! `--errors`: runs the load again for each call that can fail, and checks the files that it leaves.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use ordeal_judge::crash_state::Symptom;
use parking_lot::Mutex;

use super::cause::Cause;
use super::explore::{Explored, LOG_LINES, Plan};
use super::findings::FailureGroup;
use super::injection::{Counter, DiskError, Injection, Site};
use super::names::{RandomNames, StableNames};
use super::recording::{Load, Recording};
use super::stacks::{Stack, Tracer};
use super::subject::{Attempt, Tester};
use super::timeline::Timeline;
use super::{LEAST_RERUN, sites};

/// A command may take at least this much longer than three times its duration without an error.
const HANG: Duration = Duration::from_secs(60);

pub(super) struct ErrorExplorer<'a> {
    plan: Plan<'a>,
    /// The file-system calls that the load makes when no error is injected.
    sites: Vec<Site>,
    /// Whether there was enough time to capture the stack of every call.
    are_traced: bool,
    /// The calls to fail, as indexes into `sites`, each with the error to inject.
    tasks: Vec<(usize, DiskError)>,
    /// How many of the tasks, from the first, a pass requires.
    required: usize,
    next: AtomicUsize,
    names: Arc<StableNames>,
    limit: Duration,
    /// The tasks whose error was injected.
    done: Mutex<BTreeSet<usize>>,
    explored: Mutex<Explored>,
}

/// A run of the load that reached the call that was chosen to fail.
struct Run {
    site: Site,
    recording: Arc<Recording>,
    injection: Arc<Injection>,
}

/// Returns the calls to fail, as sorted pairs of a rank and an index into `sites`. Lower ranks are tested first. Calls
/// are of the same kind if they do the same thing to the same file pattern from the same code. Within a kind, the first
/// call has rank 0. The last has rank 1, because no later call overwrites its damage, and the others follow in reverse
/// order. A call in the growth phase (the writes added to make the store grow) is kept only if it is the first of its
/// kind.
fn ranked(sites: &[Site], load: &Load, skip_creation: bool) -> Vec<(usize, usize)> {
    let (mut kinds, mut previous) = (HashMap::<_, Vec<usize>>::new(), HashMap::new());
    for (place, site) in sites.iter().enumerate().filter(|(_, it)| !it.errors().is_empty()) {
        let shape = (site.call.verb, &site.file);
        let before = (shape.0 != "read").then(|| previous.insert(site.node, shape));
        // Without stack frames, the preceding call is the best way to tell calls from different code apart.
        let before = before.filter(|_| !site.stack.as_ref().is_some_and(|it| it.has_frames()));
        let code = site.stack.as_ref().map(|stack| stack.call_site(&site.file).name);
        let is_early =
            !load.sent.is_empty() && load.acknowledged.first().is_none_or(|first| site.at < *first);
        let kind = kinds
            .entry((shape, code, before, site.errors(), is_early))
            .or_default();
        let is_wanted = kind.is_empty() || load.growth.as_ref().is_none_or(|growth| site.at < growth.start);
        kind.extend((is_wanted && !(is_early && skip_creation)).then_some(place));
    }
    let mut ranked = Vec::new();
    for mut kind in kinds.into_values().filter(|kind| !kind.is_empty()) {
        kind[1..].reverse();
        ranked.extend(kind.into_iter().enumerate());
    }
    ranked.sort_unstable();
    ranked
}

/// Gives each call its stack, and returns notes that explain missing stack information. A read gets the stack of the
/// call that opened its file, because the kernel may issue the read as read-ahead while the program is running
/// unrelated code.
fn add_stacks(sites: &mut [Site], tracer: &Tracer) -> Vec<String> {
    let (stacks, notes) = tracer.stacks(sites.iter().map(|site| (site.node, site.at)));
    let mut opened = HashMap::new();
    for (site, stack) in sites.iter_mut().zip(stacks) {
        let file = (site.node, site.call.path.clone());
        site.stack = match site.call.verb {
            "read" => opened.get(&file).cloned().flatten(),
            _ => stack.map(Arc::new),
        };
        if ["open", "create"].contains(&site.call.verb) {
            opened.insert(file, site.stack.clone());
        }
    }
    notes
}

/// Records in `group` where the failed call `site` was made: the lines of `stack`, and its call site.
fn locate(group: &mut FailureGroup, site: &Site, stack: &Stack) {
    let code = stack.call_site(&site.file);
    group.code = stack.lines(site.call.verb);
    (group.signature.sites, group.origins) = ([code.name].into(), [code.origin].into());
}

impl<'a> ErrorExplorer<'a> {
    /// Runs the load once without errors to list the calls that can be failed. This run does not count against the
    /// budget.
    pub(super) fn new(mut plan: Plan<'a>, tester: &mut dyn Tester, skip_creation: bool) -> Result<Self> {
        let (began, tracer) = (Instant::now(), Arc::new(Tracer::new()?));
        let (usual, share) = (plan.started.elapsed() * 3, (plan.deadline - began) / 4);
        let tracing = share.max(LEAST_RERUN);
        let survey = Arc::new(Injection {
            tracer: Some(tracer.clone()),
            traces_until: Some(began + tracing),
            ..Injection::default()
        });
        let recording = tester.record_with(&survey, plan.timeline, usual + tracing + HANG)?;
        let mut sites = std::mem::take(&mut survey.progress.lock().sites);
        let paths = sites.iter().map(|site| &*site.call.path);
        let names = StableNames::new(paths, &Timeline::new(&recording), plan.timeline);
        let mut counter = Counter::default();
        sites.iter_mut().for_each(|site| counter.number(site, &names));
        let notes = add_stacks(&mut sites, &tracer);
        let (mut tasks, mut required) = (Vec::new(), 0);
        for (rank, place) in ranked(&sites, &recording.load, skip_creation) {
            let errors = sites[place].errors().iter();
            let errors = errors.filter(|error| !covers(&plan.profile.except, &sites[place], **error));
            tasks.extend(errors.map(|error| (place, *error)));
            required = if rank == 0 { tasks.len() } else { required };
        }
        let doubt = match recording.load.failure {
            Some(failure) => Some(format!(
                "the load cannot be repeated, even without an error: {failure}"
            )),
            None => tasks
                .is_empty()
                .then(|| "[scope] or --skip-creation excludes every disk error".to_owned()),
        };
        plan.deadline += began.elapsed();
        Ok(Self {
            plan,
            are_traced: sites.last().is_none_or(|site| site.at < began + tracing),
            sites,
            tasks,
            required,
            next: AtomicUsize::new(0),
            names: Arc::new(names),
            limit: usual + HANG.max(share),
            done: Mutex::default(),
            explored: Mutex::new(Explored {
                doubt,
                notes,
                ..Explored::default()
            }),
        })
    }

    /// Injects errors until none is left or the time is up.
    pub(super) fn work(&self, tester: &mut dyn Tester) -> Result<()> {
        loop {
            let (place, explored) = (self.next.fetch_add(1, Relaxed), self.explored.lock());
            let is_new = |group: &FailureGroup| {
                group.known.is_empty() && !sites::is_listed(group, &self.plan.profile.known_bugs)
            };
            let has_enough = explored.findings.iter().any(is_new)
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
            let (site, error) = (&self.sites[self.tasks[place].0], self.tasks[place].1);
            // The number of calls in the background varies from run to run.
            let mut earlier = site.clone();
            earlier.nth /= 2;
            if self.inject(tester, site, error)?
                || place < self.required && self.inject(tester, &earlier, error)?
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
            .map(|place| self.tasks[place]);
        let mut explored = self.explored.into_inner();
        sites::accept_other_errors(&mut explored.findings);
        if !self.are_traced && done.len() < self.tasks.len() {
            let doubt = "there was no time to find the call site of every call, so a rare one may not have been tested; \
                         increase --budget";
            explored.doubt.get_or_insert(doubt.to_owned());
        }
        Explored {
            checked: done.len() as u64,
            total: self.tasks.len() as u64,
            kinds: self.required,
            kinds_unchecked: left
                .map(|(site, error)| self.sites[site].describe(error))
                .collect(),
            injected: Some(injected),
            ..explored
        }
    }

    /// Runs the load once. `None` if it did not make the call.
    fn run(
        &self,
        tester: &mut dyn Tester,
        site: &Site,
        error: Option<DiskError>,
        tracer: Option<Arc<Tracer>>,
    ) -> Result<Option<Run>> {
        let injection = Arc::new(Injection {
            target: Some(site.clone()),
            error,
            names: self.names.clone(),
            tracer,
            ..Injection::default()
        });
        let recording = Arc::new(tester.record_with(&injection, self.plan.timeline, self.limit)?);
        Ok(injection.hit().map(|site| Run {
            site,
            recording,
            injection,
        }))
    }

    /// Finds where the load resumed after the error at `target`, as an index into the calls of the error-free run.
    /// Returns the number of those calls if the load skipped to its end. The result helps to group findings: if two
    /// different errors make the load resume at the same call, the same code is assumed to have swallowed both.
    fn resumption(&self, target: &Site, run: &Run) -> Option<usize> {
        let later = std::mem::take(&mut run.injection.progress.lock().later);
        let start = self.sites.partition_point(|site| site.at <= target.at);
        let others = later
            .iter()
            .filter(|(verb, file)| (*verb, file) != (target.call.verb, &target.file));
        let mut places = others.filter_map(|(verb, file)| {
            let is_same = |it: &Site| (it.node, it.call.verb, &it.file) == (target.node, *verb, file);
            Some(start + self.sites[start..].iter().position(is_same)?)
        });
        (places.next()).or_else(|| run.recording.load.failure.is_none().then_some(self.sites.len()))
    }

    /// Checks the files at the end of a run. With `loses_power`, they lack everything that is unsynced.
    fn check(
        &self,
        tester: &mut dyn Tester,
        Run { site, recording, .. }: &Run,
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
        let load = &run.recording.load;
        // A probe is a short write that only tests whether the program checks the number of bytes written. A program
        // that fails without making another call has evidently checked it, and so passes.
        if run.site.is_probe(error)
            && load.failure.is_some()
            && run.injection.progress.lock().later.is_empty()
        {
            return Ok(true);
        }
        let mut found = self.check(tester, &run, (error, false), Attempt::Cached)?;
        // The kill may be what left the files incomplete.
        if found.is_some() && load.timed_out {
            self.explored.lock().doubt = Some(format!(
                "--run did not finish within {:.0?} after {}; if it retries for longer, increase --budget",
                self.limit,
                site.describe(error)
            ));
            return Ok(true);
        }
        // Only a power failure shows that the failed sync of a directory was ignored.
        let was_ignored = site.call.verb == "fsync" && load.failure.is_none();
        if found.is_none() && was_ignored && !self.plan.profile.except.iter().any(|it| it == "power-failure")
        {
            found = self.check(tester, &run, (error, true), Attempt::Cached)?;
        }
        drop(shared);
        if let Some(found) = found {
            let is_swallowed = error != DiskError::Short && site.stack.is_some();
            let resumption = self.resumption(site, &run).filter(|_| is_swallowed);
            self.confirm(tester, site, error, (found, resumption))?;
        }
        if error == DiskError::StaysFull && run.injection.has_refused_again() {
            self.inject(tester, site, DiskError::Full)?;
        }
        Ok(true)
    }

    /// Keeps a new failure if it recurs while nothing else runs, and the same load passes without the error.
    fn confirm(
        &self,
        tester: &mut dyn Tester,
        site: &Site,
        error: DiskError,
        (mut found, resumption): (FailureGroup, Option<usize>),
    ) -> Result<()> {
        site.stack
            .iter()
            .for_each(|stack| locate(&mut found, site, stack));
        let resumption = resumption.map(|place| place.to_string());
        let (_alone, mut explored) = (self.plan.turn.write(), self.explored.lock());
        let key = |it: &FailureGroup| (it.signature.clone(), it.cause.is_early, it.known.clone());
        if let Some(same) = explored.findings.iter_mut().find(|it| key(it) == key(&found)) {
            same.states += 1;
            same.origins.extend(resumption);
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
        // A load's calls may vary between runs, so the failed call may come from different code than in the error-free
        // run. Capture its stack in another run with the error injected.
        let tracer = Tracer::new().ok().filter(|_| site.call.verb != "read");
        let stack = tracer.map(Arc::new).and_then(|tracer| {
            self.run(tester, site, Some(error), Some(tracer.clone())).ok()?;
            tracer.first_stack(site.node)
        });
        match stack.as_ref().or(site.stack.as_deref()) {
            Some(stack) => locate(&mut group, site, stack),
            None => group.origins = [group.signature.to_string()].into(),
        }
        group.origins.extend(resumption);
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
