//! A store as the subject: it is started on each state, and its workload checks what it has recovered.

use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nemesis::backend::lab::{LabHandle, MAX_NODES, Net};
use nemesis::disk::{Image, Trace};
use nemesis::{FaultKind, Target};
use ordeal_cluster::{Binary, Boot, Exerciser, LabSpec, Restartable, StartPlan};
use ordeal_judge::crash_state::{Observed, Past, Read, Recovery, Rule, Seen, Unusable, Violation};
use ordeal_model::{
    AnyWorkload, DriverKind, Durability, EXERCISE, OwnWorkload, PADDING, RunDir, System, SystemFiles,
};
use ordeal_runner::{Settings, default_recovery_limit, exclusions, is_in_scope, promises_recovery};
use parking_lot::Mutex;

use super::args::CrashArgs;
use super::exercise::Exercise;
use super::injection::Injection;
use super::key_value::KeyValue;
use super::own::Own;
use super::record::{Size, record, record_with};
use super::recording::{CrashState, Recording};
use super::refusals;
use super::saved::{SavedWorkload, Source};
use super::store::Store;
use super::subject::{Attempt, Cache, Place, Profile, Rerun, Subject, Tester};
use super::timeline::Timeline;
use super::workload::Workload;

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The load may grow for the budget divided by this.
const GROWTH_SHARE: u32 = 6;
/// The same with `--errors`, which repeats the load many times.
const REPEATED_GROWTH_SHARE: u32 = 60;

pub(super) struct SystemSubject {
    pub(super) source: Source,
    system: System,
    /// The operator actions whose calls get disk errors too.
    actions: Vec<String>,
    workload: Box<dyn Workload>,
    seed: u64,
    /// Set for the workload `exercise`.
    exercise_seed: Option<u64>,
    is_replay: bool,
    injects_errors: bool,
    writes: Option<usize>,
    binary: OnceLock<Binary>,
    /// Verdicts are not cached, because the same images can be valid at one point and invalid at the next.
    cache: Cache<Arc<Recovery>>,
    /// The distinct recoveries. Most recoveries are equal and each holds large values, so equal ones share memory.
    distinct: Mutex<HashSet<Arc<Recovery>>>,
    /// How the store is started, except to confirm a failure.
    start: OnceLock<Boot>,
    hangs: AtomicBool,
    /// The doubt, if the store changes by itself in the first state that breaks the rule.
    lag: OnceLock<Option<&'static str>>,
    /// The disks before the store's first start.
    empty: OnceLock<Vec<Image>>,
    room: Mutex<Room>,
    /// The user's own functions that did not work after some recovery, each with its error.
    unserved: Mutex<BTreeMap<&'static str, String>>,
    doubt: Mutex<Option<String>>,
}

/// What the controls have shown about the store's capacity, in writes of the load.
#[derive(Default)]
struct Room {
    /// It takes further writes after this many.
    enough_until: Option<usize>,
    /// It may be full after this many.
    full_from: Option<usize>,
}

impl Room {
    fn is_full(&self, writes: usize) -> bool {
        self.full_from.is_some_and(|from| writes >= from)
    }
}

/// Why the states of `system` cannot be explored, if they cannot.
fn unsupported(system: &System) -> Option<String> {
    let name = &system.name;
    if system.driver == DriverKind::StdinJson || !system.uses_disk() {
        return Some(format!(
            "system {name} keeps no files in {{data}}, so a power failure has nothing to lose"
        ));
    }
    lacks_key_values(system).filter(|_| system.workloads.is_empty() && system.exercise.is_none())
}

/// Why `system` cannot run the built-in load, if it cannot.
pub(super) fn lacks_key_values(system: &System) -> Option<String> {
    let name = &system.name;
    let missing = ["get", "set"]
        .into_iter()
        .find(|f| !system.operation.contains_key(*f));
    missing.map(|f| format!("`crash` needs the operation `{f}`, which the file of system {name} lacks"))
}

/// Reads a system file, with the changes that the flags make to it.
pub(super) fn find(args: &CrashArgs, typed: &str) -> Result<System> {
    let mut system = System::find(typed)?;
    system.require_command()?;
    system.defaults.disk = args.disk.unwrap_or(system.defaults.disk);
    system.defaults.recovery = args.recovery.or(system.defaults.recovery);
    system.defaults.consistency = args.consistency.clone().or(system.defaults.consistency);
    system.scope.except.extend_from_slice(&args.except);
    system.choose(&args.param)?;
    let outage = FaultKind::Kill { target: Target::All }.into();
    if let Some(rule) = exclusions(&system.scope.except, &system, MAX_NODES, &[])?.rule(&outage) {
        bail!(
            "every crash state is a kill of all nodes, but [scope] excludes `{rule}`; use `workloads hunt` instead"
        );
    }
    Ok(system)
}

/// The operator actions of the system file that `[scope]` allows.
pub(super) fn operator_actions(system: &System, nodes: usize) -> impl Iterator<Item = FaultKind> {
    let deployment = &system.deployment;
    let faults = deployment
        .faults
        .keys()
        .filter_map(move |name| deployment.faults_named(name, nodes)?.pop());
    let actions = faults.filter(move |it| {
        it.kind.action().is_some() && is_in_scope(system, nodes, it) && promises_recovery(system, nodes, it)
    });
    actions.map(|it| it.kind)
}

impl SystemSubject {
    /// `typed` is the value of `--system`, and `replayed` the source of the finding to replay. `cluster` has the
    /// settings of the recording, if the nodes are recorded in their situations.
    pub(super) fn new(
        args: &CrashArgs,
        (typed, mut system): (&str, System),
        replayed: Option<&Source>,
        cluster: Option<&Settings>,
    ) -> Result<Self> {
        let writes = args.writes.map(|writes| writes as usize);
        if let (None, Some(why)) = (cluster, unsupported(&system)) {
            bail!(why);
        }
        // The load of a single store has large values of its own.
        if cluster.is_none() {
            system.params.remove(PADDING);
        }
        let variant = typed
            .rsplit_once(':')
            .map(|(_, variant)| variant)
            .filter(|variant| !variant.contains('/'));
        let system_name = match (&system.file, variant) {
            (Some(file), Some(variant)) => format!("{}:{variant}", file.display()),
            (Some(file), None) => file.display().to_string(),
            (None, _) => typed.to_owned(),
        };
        let fits = |nodes: usize| system.require_size(nodes);
        let fewest = system
            .sizes()
            .into_iter()
            .map(usize::from)
            .filter(|nodes| fits(*nodes).is_ok())
            .min();
        let nodes = replayed
            .map(|saved| saved.nodes)
            .or(cluster.map(|it| it.nodes))
            .or(args.nodes.map(usize::from))
            .or(fewest)
            .unwrap_or(1);
        fits(nodes).map_err(anyhow::Error::msg)?;
        ensure!(
            nodes == 1 || system.is_clustered(),
            "system {} does not say how its nodes find each other: remove --nodes",
            system.name
        );
        let saved_bug = replayed
            .filter(|_| args.system.is_none())
            .and_then(|saved| saved.bug.clone());
        let bug = args.bug.clone().or(saved_bug);
        ensure!(
            bug.is_none() || system.node.cargo.is_some(),
            "--bug works only with kvnode, not with {}",
            system.name
        );
        let first_own = || {
            lacks_key_values(&system).and(
                system
                    .workloads
                    .keys()
                    .next()
                    .cloned()
                    .or(system.exercise.as_ref().map(|_| EXERCISE.to_owned())),
            )
        };
        let own = match (cluster, replayed) {
            (Some(config), _) => Some(SavedWorkload {
                name: config.workload.name().to_owned(),
                seed: config.seed,
            }),
            (None, Some(saved)) => saved.workload.clone(),
            (None, None) => (args.workload.clone().or_else(first_own)).map(|name| SavedWorkload {
                name,
                seed: args.seed,
            }),
        };
        let is_exercise =
            |it: &&SavedWorkload| AnyWorkload::own(&it.name).resolved(&system) == AnyWorkload::Exercise;
        let exercise_seed = own.as_ref().filter(is_exercise).map(|it| it.seed);
        let workload: Box<dyn Workload> = match &own {
            _ if exercise_seed.is_some() => {
                ensure!(
                    system.exercise.is_some(),
                    "the file of system {} has no [exercise]",
                    system.name
                );
                ensure!(
                    nodes == 1 || cluster.is_some(),
                    "`crash` exercises a single node: add --nodes 1, or record a cluster with --workload exercise \
                     --nodes {nodes}, and without --scenario none, --errors and --writes"
                );
                Box::new(Exercise::new(writes.unwrap_or(0)))
            }
            Some(SavedWorkload { name, seed }) if cluster.is_none() => {
                let program = OwnWorkload::examine(AnyWorkload::own(name), &system, *seed)?;
                let missing = || format!("the file of system {} has no [workload.{name}]", system.name);
                Box::new(Own::new(program.with_context(missing)?, &system, *seed, writes)?)
            }
            _ => Box::new(KeyValue::new(&system, args.seed)),
        };
        if replayed.is_some() {
            workload.stop_sampling();
        }
        Ok(Self {
            source: Source {
                system: system_name,
                bug,
                nodes,
                workload: own,
                consistency: args.consistency.clone(),
                param: args.param.clone(),
                commands: None,
            },
            actions: Vec::from_iter(
                operator_actions(&system, nodes)
                    .filter_map(|it| it.action().filter(|_| args.errors).map(str::to_owned)),
            ),
            system,
            workload,
            seed: args.seed,
            writes,
            exercise_seed,
            is_replay: replayed.is_some(),
            injects_errors: args.errors,
            binary: OnceLock::new(),
            cache: Cache::new(),
            distinct: Mutex::default(),
            start: OnceLock::new(),
            hangs: AtomicBool::new(false),
            lag: OnceLock::new(),
            empty: OnceLock::new(),
            room: Mutex::default(),
            unserved: Mutex::default(),
            doubt: Mutex::default(),
        })
    }

    pub(super) fn binary(&self) -> &Binary {
        self.binary.get().expect("prepared")
    }

    /// The files of `[node.files]` whose saved copies have the paths and the settings of another exploration.
    pub(super) fn renewed_files(&self) -> Vec<String> {
        let names = self.system.node.files.keys().filter(|_| self.is_replay);
        names.map(ToString::to_string).collect()
    }

    /// A cluster that has not been started, and whose requests time out after `timeout`.
    pub(super) fn restartable(&self, dir: &RunDir, timeout: Duration) -> Result<Restartable> {
        let start = StartPlan {
            system: &self.system,
            nodes: self.source.nodes,
            dir,
            seed: self.seed,
            faults: &[],
            has_all_faults: false,
            functions: None,
            watches_files: false,
            owner: std::process::id(),
        };
        let plan = LabSpec {
            start,
            binary: self.binary(),
            bug: self.source.bug.as_deref(),
            net: Net::Auto,
            host_port: None,
            adapt: None,
            saved: None,
        };
        let mut cluster = Restartable::new(&plan, timeout)?;
        if let Some(reads) = self.workload.own_reads() {
            cluster.client = cluster.client.clone().verbatim(Some(reads));
        }
        cluster.pin(&self.renewed_files())?;
        Ok(cluster)
    }
}

impl Subject for SystemSubject {
    fn profile(&self) -> Profile {
        let system = &self.system;
        Profile {
            name: system.name.clone(),
            promise: format!("the store {}", system.defaults.durability.promise()),
            durability: system.defaults.durability,
            disk: system.defaults.disk,
            except: system.scope.except.clone(),
            no_recovery: system.scope.no_recovery.clone(),
            known_bugs: system.known_bugs.clone(),
            actions: system.deployment.faults.keys().cloned().collect(),
            is_server: !system.is_embedded(),
        }
    }

    fn skips_creation(&self) -> bool {
        self.system.node.has_first_start()
    }

    fn prepare(&self) -> Result<()> {
        if self.binary.get().is_none() {
            let binary = Binary::of(&self.system, self.source.bug.as_deref())?;
            self.binary.get_or_init(|| binary);
        }
        Ok(())
    }

    fn versions(&self) -> Vec<(&'static str, String)> {
        let Binary {
            path,
            version,
            sha256,
            ..
        } = self.binary();
        let program = if version.is_empty() {
            path.display().to_string()
        } else {
            version.clone()
        };
        vec![("node program", program), ("its SHA-256", sha256.clone())]
    }

    fn tester<'a>(&'a self, dir: &RunDir, handle: &'a LabHandle) -> Result<Box<dyn Tester + 'a>> {
        // An embedded store recovers during its first request, which is not retried.
        let timeout = match self.system.is_embedded() {
            true => TIMEOUT + default_recovery_limit(&self.system),
            false => TIMEOUT,
        };
        let cluster = self.restartable(dir, timeout)?;
        let mut store = Store::new(cluster, handle, &self.system, &*self.workload)?;
        store.actions = &self.actions;
        if self.exercise_seed.is_some() {
            let here = ordeal_cluster::programs_folder(&self.system, dir)?;
            store.exerciser = Exerciser::new(&self.system, &here, 1).zip(self.exercise_seed);
        }
        Ok(Box::new(StoreTester { subject: self, store }))
    }

    fn files(&self) -> Result<Vec<PathBuf>> {
        let mut files = vec![self.binary().path.clone()];
        if let (Some(file), Some(here)) = (&self.system.file, &self.system.here) {
            let document = toml::from_str(&std::fs::read_to_string(file)?)?;
            files.extend(SystemFiles::find(&document, self.source.variant(), here, here)?.files);
            files.push(file.clone());
        }
        Ok(files)
    }

    fn doubt(&self, _: Place<'_>, timeline: &Timeline<'_>, _: bool) -> Result<Option<String>> {
        let unserved = || refusals::after_recovery(&timeline.recording.load, &self.unserved.lock());
        Ok(self.lag().or_else(unserved).or_else(|| self.doubt.lock().clone()))
    }

    fn lag(&self) -> Option<String> {
        self.lag.get()?.map(str::to_owned)
    }

    fn rule(&self) -> Rule<'_> {
        self.workload.rule()
    }

    fn forget(&self) {
        self.cache.clear();
    }

    fn distinct_states(&self) -> usize {
        self.cache.count()
    }
}

struct StoreTester<'a> {
    subject: &'a SystemSubject,
    store: Store<'a>,
}

impl StoreTester<'_> {
    fn recover(&mut self, state: &CrashState<'_>, attempt: Attempt) -> Result<Arc<Recovery>> {
        let subject = self.subject;
        let reads = &subject.workload.reads(state.past)?;
        subject.cache.get(&state.data, reads, attempt, || {
            if subject.skips_creation() && state.past.writes.is_empty() {
                // The calibration's empty store may wait to be bootstrapped, which is not a hang.
                let recovery = self
                    .store
                    .recover(state, (reads, false), state.limit(), Boot::Restart);
                return Ok(Arc::new(recovery?.0));
            }
            let start = subject.start.get().filter(|_| attempt == Attempt::Cached);
            let quick = start.map(|start| self.recover_once(state, reads, state.limit(), *start));
            let recovery = Arc::new(match quick.transpose()? {
                Some(recovery) if !recovery.timed_out() || subject.hangs.load(Relaxed) => recovery,
                _ => {
                    let limit = state
                        .generous_limit()
                        .max(default_recovery_limit(&subject.system));
                    self.recover_once(state, reads, limit, Boot::Restart)?
                }
            });
            subject.hangs.fetch_or(recovery.timed_out(), Relaxed);
            let mut distinct = subject.distinct.lock();
            distinct.insert(recovery.clone());
            Ok(distinct.get(&recovery).cloned().unwrap_or(recovery))
        })
    }

    /// If the store refuses the further writes, and a control shows that it may be full, it is started again without them.
    fn recover_once(
        &mut self,
        state: &CrashState<'_>,
        reads: &[Read],
        limit: Duration,
        start: Boot,
    ) -> Result<Recovery> {
        let is_full = self.subject.room.lock().is_full(state.past.writes.len());
        let (recovery, is_refused) = self.store.recover(state, (reads, is_full), limit, start)?;
        if state.past.acknowledged > 0 && recovery.again.is_ok() {
            self.subject.unserved.lock().append(&mut self.store.unserved);
        }
        if is_refused && self.may_be_full(state)? {
            return Ok(self.store.recover(state, (reads, true), limit, start)?.0);
        }
        Ok(recovery)
    }

    fn may_be_full(&mut self, state: &CrashState<'_>) -> Result<bool> {
        let (writes, mut room) = (state.past.writes.len(), self.subject.room.lock());
        if !room.is_full(writes) && room.enough_until < Some(writes) {
            // A finding's folder does not have the first disks.
            let emptied = || state.data.iter().map(Image::emptied).collect();
            if self
                .store
                .lacks_room(state, self.subject.empty.get_or_init(emptied))?
            {
                room.full_from = Some(writes);
            } else {
                room.enough_until = Some(writes);
            }
        }
        Ok(room.is_full(writes))
    }

    /// Whether background work may explain why what was `found` in `state` breaks the rule.
    fn is_lagging(&mut self, state: &CrashState<'_>, found: &Observed) -> Result<bool> {
        let subject = self.subject;
        if let Some(lag) = subject
            .workload
            .lag(&subject.system)
            .filter(|_| subject.lag.get().is_none())
        {
            let promise = subject
                .workload
                .promise(state.past, subject.system.defaults.durability);
            let is_wrong = promise.objection(found)?.is_some();
            let is_repaired = |again: &Observed| Ok(is_wrong && promise.objection(again)?.is_none());
            let changes = self.store.changes_by_itself(state, lag.longest, is_repaired)?;
            subject.lag.get_or_init(|| changes.then_some(lag.doubt));
        }
        Ok(subject.lag().is_some())
    }

    /// Whether forking gives the same recovery from `state` as a fresh process.
    fn forks_faithfully(&mut self, state: &CrashState<'_>) -> Result<bool> {
        let (fresh, reads) = (
            self.recover(state, Attempt::Cached)?,
            self.subject.workload.reads(state.past)?,
        );
        Ok(self.recover_once(state, &reads, state.limit(), Boot::Forked)? == *fresh)
    }

    /// How the store differs on a copy of `state` from what it was on the original.
    fn difference(&mut self, state: &CrashState<'_>, attempt: Attempt) -> Result<Option<String>> {
        Ok(match &self.recover(state, attempt)?.first {
            Ok(found) => {
                let promise = self
                    .subject
                    .workload
                    .promise(state.past, Durability::Acknowledged);
                match promise.objection(found)? {
                    Some(_) if attempt == Attempt::Fresh && self.is_lagging(state, found)? => None,
                    objection => objection,
                }
            }
            // A new store may need `after_start` or `args.bootstrap`, which a copy does not get.
            Err(_) if state.past.writes.is_empty() => None,
            Err(unusable) => Some(format!("the store does not open: {}", unusable.why)),
        })
    }
}

impl Tester for StoreTester<'_> {
    fn record(&mut self, budget: Duration) -> Result<Recording> {
        let SystemSubject { system, writes, .. } = self.subject;
        let share = if self.subject.injects_errors {
            REPEATED_GROWTH_SHARE
        } else {
            GROWTH_SHARE
        };
        let mut recording = record(
            &mut self.store,
            writes.map_or(Size::GrowFor(budget / share), Size::Writes),
            None,
        )?;
        let missing = Vec::from_iter(
            ["txn", "maintain"]
                .into_iter()
                .filter(|f| !system.operation.contains_key(*f)),
        );
        if !missing.is_empty() && self.store.exerciser.is_none() {
            let note = format!(
                "not tested, because the system file lacks the operation: {}",
                missing.join(", ")
            );
            recording.load.notes.push(note);
        }
        if self.subject.injects_errors && self.subject.workload.own_reads().is_some() {
            let note =
                "not tested, because only the built-in load continues after an error: later reads and writes";
            recording.load.notes.push(note.to_owned());
        }
        if self.subject.skips_creation() {
            let note = "not tested, because a node might have to bootstrap or join again: failures before the first \
                        acknowledged write";
            recording.load.notes.push(note.to_owned());
        }
        Ok(recording)
    }

    fn record_again(&mut self, rerun: &Rerun) -> Result<Recording> {
        record(&mut self.store, Size::Writes(rerun.writes), Some(rerun))
    }

    fn record_with(
        &mut self,
        injection: &Arc<Injection>,
        first: &Timeline<'_>,
        _: Duration,
    ) -> Result<Recording> {
        record_with(&mut self.store, injection, first)
    }

    /// Repeats each start of the recording on a copy of `{data}`.
    fn calibrate(&mut self, timeline: &Timeline<'_>, worker: usize) -> Result<()> {
        let load = &timeline.recording.load;
        let mut states = Vec::from_iter(load.restarts.iter().map(|at| {
            let writes = load.sent.partition_point(|sent| sent < at);
            let state = timeline.state(&timeline.at(timeline.point_of(*at)), &[], 0);
            CrashState {
                past: load.past(writes, writes),
                ..state
            }
        }));
        let first = timeline.state(&timeline.at(0), &[], 0);
        self.subject.empty.get_or_init(|| first.data.clone());
        states.push(CrashState {
            past: Past::default(),
            ..first
        });
        for state in states.iter().cycle().skip(worker).take(states.len()) {
            if self.difference(state, Attempt::Cached)?.is_some()
                && let Some(difference) = self.difference(state, Attempt::Fresh)?
            {
                bail!(
                    "the store depends on something outside {{data}}; make it keep all of its files there. Without any \
                     crash, on an exact copy of {{data}} after {} writes, {difference}",
                    state.past.acknowledged
                );
            }
        }
        let subject = self.subject;
        if worker == 0
            && subject.system.defaults.durability != Durability::Opens
            && let Some(state) = states.iter().max_by_key(|state| state.past.acknowledged)
            && let Ok(found) = &self.recover(state, Attempt::Cached)?.first
        {
            let doubt = subject.workload.doubt(state.past, found)?;
            *subject.doubt.lock() = doubt.or_else(|| subject.workload.stopped_request(load));
        }
        subject.start.get_or_init(|| {
            let mut ends = states.iter().rev().take(2);
            if self.store.cluster.can_fork()
                && ends.all(|state| self.forks_faithfully(state).unwrap_or(false))
            {
                Boot::Forked
            } else {
                Boot::Restart
            }
        });
        Ok(())
    }

    fn test(&mut self, state: &CrashState<'_>, attempt: Attempt) -> Result<Option<Violation>> {
        let SystemSubject { system, workload, .. } = self.subject;
        // The search for a cause may go back this far.
        if self.subject.skips_creation() && state.past.acknowledged == 0 && !self.subject.is_replay {
            return Ok(None);
        }
        if self.subject.lag().is_some() {
            return Ok(None);
        }
        let recovery = self.recover(state, attempt)?;
        let promise = workload.promise(state.past, system.defaults.durability);
        let violation = promise.check(Seen::Recovery(recovery.clone()))?;
        if violation.is_some()
            && attempt == Attempt::Fresh
            && let (Ok(found), Ok(_), None) = (&recovery.first, &recovery.again, &recovery.assertion)
            && self.is_lagging(state, found)?
        {
            return Ok(None);
        }
        Ok(violation)
    }

    fn record_recovery(&mut self, state: &CrashState<'_>) -> Result<Option<Vec<Trace>>> {
        let recorded = self.store.record_recovery(state)?;
        if let Err(Unusable {
            why,
            has_exited: true,
            ..
        }) = &recorded
            && self.recover(state, Attempt::Cached)?.first.is_ok()
        {
            let doubt = format!("the store failed once, but not again on the same state: {why}");
            self.subject.doubt.lock().get_or_insert(doubt);
        }
        Ok(recorded
            .ok()
            .filter(|traces| traces.iter().all(Trace::is_complete)))
    }

    fn log(&self, lines: usize) -> String {
        ordeal_model::redact(&self.store.cluster.logs(lines))
    }
}
