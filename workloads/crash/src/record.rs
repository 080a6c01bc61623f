//! Runs a store's load once, on disks that record every call: its script, concurrent writes, and growth.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use checker::history::Value;
use nemesis::backend::lab::CallKind;
use ordeal_cluster::Boot;
use ordeal_judge::ExitLog;
use ordeal_judge::crash_state::{Observed, Past, Seen, Unusable, change};
use ordeal_model::{Durability, ErrorCode, Invocation, Outcome};
use tokio::sync::Notify;

use super::barrier::Barrier;
use super::injection::Injection;
use super::recording::{LIMIT, Load, Recording, Refusal};
use super::refusals::is_alike;
use super::store::{CLIENTS, REFUSED, Store};
use super::subject::{Rerun, failed_check, with_quote};
use super::timeline::Timeline;
use super::workload::Step;

/// How long a server gets to finish maintenance that it runs in the background.
const BACKGROUND: Duration = Duration::from_millis(300);
/// The number of times that all clients write at once.
const BATCHES: usize = 6;
/// How long a sync takes while several clients write, so that their requests arrive during it.
const SLOW_SYNC: Duration = Duration::from_millis(5);
/// Growth ends once the store has reorganised its files this often, but not before the first of [`GROWTH_WRITES`].
const REORGANISATIONS: usize = 3;
/// The fewest and the most writes of the growth, if there is time. The most exceed a segment of 64 MiB.
const GROWTH_WRITES: (usize, usize) = (400, 12_000);
/// Refused writes are noted until there are this many notes.
const REFUSALS: usize = 5;
/// How often a refused write of the script is repeated, and the first pause. Each further one is twice as long.
const RETRIES: u32 = 10;
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// When a load ends.
#[derive(Debug, Clone, Copy)]
pub(super) enum Size {
    Writes(usize),
    /// When the store has reorganised its files, or after growing for this long.
    GrowFor(Duration),
}

fn error_of(refusal: &Outcome) -> &str {
    match refusal {
        Outcome::Fail { error } => error,
        _ => "mismatch",
    }
}

/// Sees each call before it takes effect.
#[derive(Default)]
struct Monitor {
    barrier: Barrier,
    bytes: AtomicU64,
    /// The number of calls that create, rename, remove or resize a file.
    layout_calls: AtomicU64,
    slows_syncs: AtomicBool,
    sync_began: Notify,
}

impl Monitor {
    fn before(&self, call: CallKind) {
        match call {
            CallKind::Write { bytes } => _ = self.bytes.fetch_add(bytes as u64, Relaxed),
            CallKind::Layout => _ = self.layout_calls.fetch_add(1, Relaxed),
            CallKind::Sync if self.slows_syncs.load(Relaxed) => {
                self.sync_began.notify_waiters();
                self.barrier.wait();
                std::thread::sleep(SLOW_SYNC);
            }
            _ => {}
        }
        self.barrier.wait();
    }
}

struct Recorder<'a, 'b> {
    store: &'a mut Store<'b>,
    monitor: Arc<Monitor>,
    load: Load,
    /// How many more writes may be sent.
    remaining: usize,
    /// When a second recording ends.
    deadline: Option<Instant>,
}

/// Starts the store and performs its load.
pub(super) fn record(store: &mut Store<'_>, size: Size, rerun: Option<&Rerun>) -> Result<Recording> {
    let tracer = rerun.and_then(|rerun| rerun.tracer.clone());
    if let Some(tracer) = &tracer {
        store.cluster.specs.iter_mut().for_each(|spec| tracer.wrap(spec));
    }
    store.cluster.start_recording(store.handle, LIMIT)?;
    store.start_in_turn()?;
    let dirs = store.cluster.load_dirs()?;
    let monitor = Arc::new(Monitor::default());
    let hook = monitor.clone();
    store.cluster.lab()?.before_each_call(Arc::new(move |call| {
        tracer.iter().for_each(|tracer| tracer.before_change(call));
        hook.before(call);
    }));
    let mut recorder = Recorder {
        store,
        monitor,
        load: Load::default(),
        deadline: rerun.map(|rerun| Instant::now() + rerun.limit),
        remaining: if let Size::Writes(writes) = size {
            writes
        } else {
            usize::MAX
        },
    };
    recorder.create()?;
    if recorder.follow_script()? {
        recorder.write_concurrently()?;
        recorder.grow(size)?;
        // Report a failing dump request only after enough writes. A short load may not have created the data that the
        // request reads.
        if let Some((exerciser, _)) = &recorder.store.exerciser
            && recorder.load.acknowledged.len() >= super::exercise::TYPICAL_WRITES
            && let Some(why) = exerciser.failing_dump_request()
        {
            bail!(why);
        }
    }
    recorder.store.cluster.kill()?;
    recorder.load.assertion = failed_check(&recorder.store.cluster, recorder.store.system);
    let traces = recorder.store.cluster.take_traces();
    if rerun.is_none() && recorder.load.failure.is_none() {
        recorder.read_all_keys()?;
    }
    let Recorder {
        monitor, mut load, ..
    } = recorder;
    if !monitor.barrier.was_exact() {
        let note = "a response just before a sync may have been missed, because the client or the machine was too busy";
        load.notes.push(note.to_owned());
    }
    if load.batches.is_empty() {
        let why = match store.system.is_embedded() {
            true => "an embedded store gets one request at a time",
            false => "the load had one client",
        };
        (load.notes).push(format!(
            "not tested, because {why}: concurrent writes and group commit"
        ));
    }
    if load.acknowledged.is_empty() {
        let failure = "the store acknowledged no write; check the system file with `workloads doctor`";
        load.failure.get_or_insert(failure.to_owned());
    }
    Recording::new(traces, dirs, load)
}

/// Repeats the load of `first` with one client, until shortly after the injection.
pub(super) fn record_with(
    store: &mut Store<'_>,
    injection: &Arc<Injection>,
    first: &Timeline<'_>,
) -> Result<Recording> {
    let (specs, start) = (store.cluster.specs.clone(), first.state(&first.at(0), &[], 0));
    for (node, spec) in store.cluster.specs.iter_mut().enumerate() {
        injection.attach(node, spec);
        injection.tracer.iter().for_each(|tracer| tracer.wrap(spec));
    }
    let earlier = &first.recording.load;
    let sent = earlier
        .sent
        .partition_point(|at| earlier.growth.as_ref().is_none_or(|growth| *at < growth.end));
    let recorded = store.recording(&start, Boot::First, |store| {
        store.start_in_turn()?;
        let mut recorder = Recorder {
            store,
            monitor: Arc::default(),
            load: Load::default(),
            remaining: sent - earlier.batches.iter().map(ExactSizeIterator::len).sum::<usize>(),
            deadline: None,
        };
        if recorder.store.exerciser.is_some() {
            // Only the first recording has the dump that follows a request which now fails.
            recorder.load.results.clone_from(&earlier.results);
        }
        match recorder.create() {
            Ok(()) => recorder.run_until(injection)?,
            Err(error) => recorder.load.failure = error.to_string().lines().next().map(str::to_owned),
        }
        anyhow::Ok(Load {
            startup: start.startup,
            ..recorder.load
        })
    });
    store.cluster.specs = specs;
    let (load, traces) = recorded?;
    Recording::new(traces, start.dirs.to_vec(), load?)
}

impl Recorder<'_, '_> {
    /// Performs the load up to the injection, and then one more write, which a damaged log would lose.
    fn run_until(&mut self, injection: &Injection) -> Result<()> {
        let (workload, script) = (self.store.workload, self.store.steps());
        let (length, mut is_intact) = (script.len(), true);
        let growth = (0..self.remaining)
            .map_while(|number| workload.growth(number))
            .map(Step::Write);
        for (place, step) in script.into_iter().chain(growth).enumerate() {
            if place == length {
                self.load.growth = Some(Instant::now()..Instant::now());
            }
            match step {
                _ if injection.hit().is_some() || !is_intact || self.load.failure.is_some() => break,
                Step::Write(_) if self.remaining == 0 => {}
                Step::Write(write) => self.write_despite(injection, write)?,
                Step::Maintain => self.load.failure = self.maintain().filter(|_| injection.hit().is_none()),
                Step::Action(name) => self.act(&name),
                Step::Reopen | Step::Kill => is_intact = self.restart(matches!(step, Step::Reopen))?,
            }
        }
        if let Some(write) = workload
            .independent_write(0)
            .filter(|_| is_intact && self.load.failure.is_none())
        {
            self.remaining += 1;
            self.write_despite(injection, write)?;
        }
        if !self.store.system.is_embedded() && self.store.cluster.exit().is_none() {
            std::thread::sleep(BACKGROUND);
        }
        if is_intact {
            self.check_running_store()?;
        }
        self.store.cluster.lab()?.observe_maps();
        Ok(())
    }

    /// After a disk error, a store may refuse reads. Those that it serves must be right.
    fn check_running_store(&mut self) -> Result<()> {
        let (workload, promise) = (self.store.workload, self.store.system.defaults.durability);
        if workload.own_reads().is_some() || self.store.cluster.exit().is_some() {
            return Ok(());
        }
        let reads = workload.reads(self.past())?;
        let limit = self.load.startup + Duration::from_secs(1);
        let Ok(found) = self.store.open(&reads, limit) else {
            return Ok(());
        };
        let seen = Seen::Reads {
            found,
            is_restarted: false,
        };
        if let Some(violation) = workload.promise(self.past(), promise).check(seen)? {
            self.load.violation = Some(violation);
        }
        Ok(())
    }

    /// A write that fails after the injection may have taken effect. It ends the load, unless a retry is safe and succeeds.
    fn write_despite(&mut self, injection: &Injection, write: Invocation) -> Result<()> {
        let sent = Instant::now();
        let mut outcome = self.store.write(&write);
        if self.store.exerciser.is_some() && outcome == REFUSED && injection.hit().is_some() {
            outcome = Outcome::fail("the store refused it".to_owned());
        }
        if let (Outcome::Fail { error } | Outcome::Info { error }, Some(_)) =
            (outcome.clone(), injection.hit())
        {
            // The retry would overwrite any damage to its key.
            self.load.writes.push(write.clone());
            self.check_running_store()?;
            self.load.writes.pop();
            let retry = self
                .store
                .workload
                .is_idempotent(&write)
                .then(|| self.store.write(&write));
            outcome = retry
                .filter(|it| matches!(it, Outcome::Ok { .. }))
                .unwrap_or(Outcome::Info { error });
        }
        self.complete(write, outcome, sent..Instant::now())
    }

    /// Returns how it failed, if it did.
    fn maintain(&mut self) -> Option<String> {
        match self.store.write(&Invocation::new("maintain", "", Value::Nil)) {
            Outcome::Fail { error } | Outcome::Info { error } => {
                return Some(format!("`maintain` failed: {error}"));
            }
            _ if self.store.system.is_embedded() => {}
            _ => std::thread::sleep(BACKGROUND),
        }
        None
    }

    /// An action may fail, as one does that needs a second node.
    fn act(&mut self, name: &str) {
        match self.store.act(name) {
            Ok(()) => std::thread::sleep(BACKGROUND),
            Err(error) => (self.load.notes).push(format!(
                "not tested, because it failed: the action `{name}`: {error}"
            )),
        }
    }

    fn past(&self) -> Past<'_> {
        self.load
            .past(self.load.writes.len(), self.load.acknowledged.len())
    }

    fn is_cut_short(&self) -> bool {
        self.deadline
            .is_some_and(|deadline| self.remaining == 0 || Instant::now() > deadline)
    }

    fn read(&mut self) -> Result<Result<Observed, Unusable>> {
        let reads = self.store.workload.reads(self.past())?;
        Ok(self.store.open(&reads, self.store.system.ready_within()))
    }

    /// Starts the store once more, and reads the keys that a state's sample omits. If one is wrong, no key and no
    /// crash point is skipped any more.
    fn read_all_keys(&mut self) -> Result<()> {
        let Some(reads) = self.store.workload.all_reads(self.past()) else {
            return Ok(());
        };
        self.store.cluster.start()?;
        let found = self.store.open(&reads, self.store.system.ready_within());
        self.store.cluster.kill()?;
        let found = match found {
            Ok(found) => found,
            Err(Unusable { why, .. }) => {
                self.load.failure = Some(format!(
                    "its keys could not be read after its last restart: {why}. If that takes longer, raise `within_s` of \
                     [ready]"
                ));
                return Ok(());
            }
        };
        if let Some(why) = self.objection(&found, self.store.system.defaults.durability)? {
            self.store.workload.stop_sampling();
            self.load.growth = None;
            self.load.failure = Some(format!("after its last restart, {why}"));
        }
        Ok(())
    }

    /// How `state` breaks `promise` after the writes so far, if it does.
    fn objection(&self, state: &Observed, promise: Durability) -> Result<Option<String>> {
        self.store.workload.promise(self.past(), promise).objection(state)
    }

    fn create(&mut self) -> Result<()> {
        let (store, started) = (&mut *self.store, Instant::now());
        let (within, reads) = (
            store.system.ready_within(),
            store.workload.reads(Past::default())?,
        );
        store.runtime.block_on(store.cluster.run_after_start(within))?;
        let opened = store.set_up(within).and_then(|()| store.open(&reads, within));
        let empty = opened.map_err(|Unusable { why, .. }| {
            let is_alone = store.cluster.members.len() == 1 && store.system.is_clustered();
            let advice = if is_alone {
                "\nIt has one node; if it needs a cluster, add --nodes 3"
            } else {
                ""
            };
            anyhow!(
                "the store does not start: {why}{advice}\n{}",
                ordeal_model::redact(store.cluster.logs(10).trim_end())
            )
        })?;
        self.load.startup = started.elapsed();
        if let Some((exerciser, seed)) = &store.exerciser {
            store.workload.draw_from(
                store
                    .runtime
                    .block_on(exerciser.sequences(&store.cluster.members[0], *seed))?,
            );
        }
        if let Some(text) = self.objection(&empty, Durability::Acknowledged)? {
            bail!(
                "the store is not empty at its first start, so it may keep its files outside {{data}}: {text}"
            );
        }
        Ok(())
    }

    /// Returns whether the load can continue.
    fn follow_script(&mut self) -> Result<bool> {
        for step in self.store.steps() {
            self.monitor.barrier.find_carriers();
            match step {
                Step::Write(_) if self.remaining == 0 => {}
                Step::Write(write) if self.store.workload.own_reads().is_some() => self.write(write)?,
                Step::Write(write) => self.write_insistently(write)?,
                Step::Maintain => self.load.failure = self.maintain(),
                Step::Action(name) => self.act(&name),
                Step::Reopen | Step::Kill => {
                    self.require_readable()?;
                    if !self.restart(matches!(step, Step::Reopen))? {
                        return Ok(false);
                    }
                }
            }
            if self.load.failure.is_some() || self.is_cut_short() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lets several clients write at once, unless the store serves only one.
    fn write_concurrently(&mut self) -> Result<()> {
        let workload = self.store.workload;
        let batches = (0..BATCHES.min(self.remaining / CLIENTS)).map_while(|number| {
            let writes = (0..CLIENTS).map(|client| workload.independent_write(number * CLIENTS + client));
            writes.collect::<Option<Vec<_>>>()
        });
        let batches = Vec::from_iter(batches);
        if batches.is_empty() || self.store.system.is_embedded() {
            return Ok(());
        }
        let Some(clients) = self.store.connect_clients()? else {
            return Ok(());
        };
        let monitor = self.monitor.clone();
        monitor.barrier.find_carriers();
        monitor.slows_syncs.store(true, Relaxed);
        for (number, writes) in batches.into_iter().enumerate() {
            let (first, sent) = (self.load.writes.len(), Instant::now());
            let send = || {
                self.store
                    .send_together(&clients, &writes, 1 + number % 2, &monitor.sync_began)
            };
            let mut responses = Vec::from_iter(monitor.barrier.during(send).into_iter().zip(writes));
            for (response, write) in &mut responses {
                // A store may give concurrent writers an error such as "database is locked", which leaves the outcome
                // open. An acknowledged retry settles it.
                if matches!(response.0, Outcome::Info { .. }) && workload.is_idempotent(write) {
                    let retry = monitor
                        .barrier
                        .during(|| (self.store.write(write), Instant::now()));
                    if matches!(retry.0, Outcome::Ok { .. }) {
                        *response = retry;
                    }
                }
            }
            responses.sort_by_key(|((outcome, at), _)| (!matches!(outcome, Outcome::Ok { .. }), *at));
            for ((outcome, at), write) in responses {
                self.complete(write, outcome, sent..at)?;
            }
            self.load.batches.push(first..self.load.writes.len());
            if self.load.failure.is_some() {
                break;
            }
        }
        monitor.slows_syncs.store(false, Relaxed);
        self.require_readable()
    }

    /// Writes until the load has its `size`. A write counts as a reorganisation if it brings more changes of names and
    /// lengths than the write before it.
    fn grow(&mut self, size: Size) -> Result<()> {
        if self.load.failure.is_some() {
            return Ok(());
        }
        let (workload, started) = (self.store.workload, Instant::now());
        let earlier = self.load.acknowledged.len();
        // The number of acknowledged writes at each reorganisation.
        let mut reorganisations = Vec::new();
        let mut previous = u64::MAX;
        for (number, mut write) in (0..self.remaining)
            .map_while(|number| workload.growth(number))
            .enumerate()
        {
            let acknowledged = self.load.acknowledged.len();
            let has_grown =
                acknowledged - earlier >= GROWTH_WRITES.0 && reorganisations.len() >= REORGANISATIONS;
            let is_large = number >= GROWTH_WRITES.1 || self.monitor.bytes.load(Relaxed) > LIMIT / 4;
            let is_done =
                matches!(size, Size::GrowFor(time) if has_grown || is_large || started.elapsed() > time);
            if is_done || self.is_cut_short() || self.load.failure.is_some() {
                break;
            }
            if number == 0 || number.is_power_of_two() {
                self.monitor.barrier.find_carriers();
            }
            let (mut outcome, mut time) = self.send(&write)?;
            // The store may limit the size of values.
            if matches!(outcome, Outcome::Fail { .. })
                && let Some(small) = workload.small_growth(number)
            {
                write = small;
                (outcome, time) = self.send(&write)?;
            }
            self.complete(write, outcome, time)?;
            let calls = self.monitor.layout_calls.swap(0, Relaxed);
            if self.load.acknowledged.len() > acknowledged {
                if calls > previous {
                    reorganisations.push(acknowledged);
                }
                previous = calls;
            }
        }
        std::thread::sleep(BACKGROUND);
        let writes = self.load.acknowledged.len();
        let exit = self.store.cluster.exit().map(|(how, log)| with_quote(how, log));
        if matches!(size, Size::GrowFor(_)) {
            let mut end = Instant::now();
            // The store may simply be full. Its last states are left out, since they may have no room for further writes.
            let kept = earlier.midpoint(writes);
            let has_grown = reorganisations.partition_point(|it| *it < kept) >= REORGANISATIONS;
            let is_harmless = self.load.failure.is_some() && exit.is_none() && (has_grown || self.is_full());
            if let Some(failure) = self.load.failure.take_if(|_| is_harmless) {
                end = self.load.sent[kept];
                self.load.notes.push(format!(
                    "the load stopped growing after {writes} writes, because {failure}"
                ));
            }
            self.load.growth = Some(started..end);
        }
        if let Some(exit) = exit {
            self.load.failure = Some(format!("after {writes} writes, {exit}"));
        }
        if reorganisations.is_empty() {
            self.load.notes.push(format!(
                "the store was not seen to rotate or compact a file as it grew to {writes} writes; if it does so \
                 later, increase --writes or lower its thresholds"
            ));
        }
        Ok(())
    }

    /// Whether the store keeps failing the load's last write. That is never known of a write that is unsafe to repeat.
    fn is_full(&mut self) -> bool {
        let last = self
            .load
            .writes
            .last()
            .filter(|it| self.store.workload.is_idempotent(it));
        let Some(write) = last.cloned() else {
            return false;
        };
        (0..RETRIES).all(|_| {
            let outcome = self.monitor.barrier.during(|| self.store.write(&write));
            !matches!(outcome, Outcome::Ok { .. })
        })
    }

    /// Reads the running store. If it fails before any crash, every later failure would be blamed on the wrong cause.
    fn require_readable(&mut self) -> Result<()> {
        if self.store.exerciser.is_some() && self.load.failure.is_none() {
            let first = self.dump()?;
            std::thread::sleep(ordeal_model::IDLE);
            return change(&first, &self.dump()?).map_or(Ok(()), |it| Err(anyhow!(it.advice())));
        }
        if self.store.workload.own_reads().is_some() || self.load.failure.is_some() {
            return Ok(());
        }
        let problem = match self.read()? {
            Ok(state) => self.objection(&state, Durability::Acknowledged)?,
            Err(Unusable { why, .. }) => Some(why),
        };
        problem.map_or(Ok(()), |problem| {
            Err(anyhow!(
                "the running store does not return what was written, without any fault: {problem}\nIf it cannot hold \
                 strings of 9 KB, set `encode = \"int\"` in [values]. Otherwise check it with `workloads run --nemesis none`"
            ))
        })
    }

    /// Repeats a write while the store refuses it, because the script has few of each kind.
    fn write_insistently(&mut self, write: Invocation) -> Result<()> {
        let is_hopeless = self.load.refusals.iter().any(|it| is_alike(&it.write, &write));
        let mut pauses = (0..RETRIES)
            .filter(|_| !is_hopeless)
            .map(|it| FIRST_PAUSE * (1 << it));
        loop {
            let (outcome, time) = self.send(&write)?;
            match (&outcome, pauses.next()) {
                (Outcome::Fail { .. }, Some(pause)) => {
                    std::thread::sleep(pause);
                    continue;
                }
                (Outcome::Fail { .. } | Outcome::Mismatch { .. }, _) => self.load.refusals.push(Refusal {
                    write: write.clone(),
                    error: error_of(&outcome).to_owned(),
                    after: self.load.acknowledged.len(),
                }),
                _ => {}
            }
            return self.complete(write, outcome, time);
        }
    }

    fn write(&mut self, write: Invocation) -> Result<()> {
        let (outcome, time) = self.send(&write)?;
        self.complete(write, outcome, time)
    }

    fn send(&mut self, write: &Invocation) -> Result<(Outcome, std::ops::Range<Instant>)> {
        let sent = Instant::now();
        let (mut outcome, at) = self
            .monitor
            .barrier
            .during(|| (self.store.write(write), Instant::now()));
        if let (Some(_), Outcome::Ok { value, .. }) = (&self.store.exerciser, &mut outcome) {
            let refusal = self.store.refusal.lock().take();
            let place = self.load.writes.len();
            self.load.refused.extend(refusal.map(|error| (place, error)));
            *value = Some(self.dump()?);
        }
        Ok((outcome, sent..at))
    }

    fn dump(&mut self) -> Result<Value> {
        let mut found = self
            .read()?
            .map_err(|it| anyhow!("the running store has no dump: {}", it.why))?;
        Ok(found.remove(0).1)
    }

    fn complete(
        &mut self,
        write: Invocation,
        outcome: Outcome,
        time: std::ops::Range<Instant>,
    ) -> Result<()> {
        self.store.cluster.lab()?.observe_maps();
        let (load, f) = (&mut self.load, write.f);
        self.remaining -= 1;
        match outcome {
            Outcome::Ok { value, .. } => {
                load.acknowledged.push(time.end);
                load.results.push(value.unwrap_or_default());
            }
            Outcome::Info { error } => {
                let advice = match ErrorCode::of(&error) {
                    Some(ErrorCode::Unmatched) => {
                        ". If such a write has no effect, give that response the outcome `fail`. Otherwise use a load that \
                         goes on, such as --workload register"
                    }
                    _ if self.store.system.client.is_some() => {
                        ". If such a write has no effect, make the client report `fail`"
                    }
                    _ => "",
                };
                load.failure = Some(format!("the outcome of a `{f}` is unknown: {error}{advice}"));
            }
            refusal => {
                if matches!(refusal, Outcome::Fail { .. }) {
                    load.refused_functions.insert(f);
                }
                let note = format!("the store refused a `{f}` of the load: {}", error_of(&refusal));
                if load.notes.len() < REFUSALS && !load.notes.contains(&note) {
                    load.notes.push(note);
                }
                return Ok(());
            }
        }
        load.writes.push(write);
        load.sent.push(time.start);
        Ok(())
    }

    /// A field such as a boot counter would make every recovered dump a finding.
    fn require_stable_restart(&mut self, state: &Observed) -> Result<()> {
        let (Some(_), [(_, before)]) = (&self.store.exerciser, &state[..]) else {
            return Ok(());
        };
        self.store.cluster.kill()?;
        self.store.cluster.start()?;
        if let Ok(after) = self.dump()
            && let Some(change) = change(before, &after)
            && ordeal_model::Owner::of(&change.path).is_none()
        {
            bail!(
                "{} changes from {} to {} in a restart without requests. If it may, add \"{}\" to `ignore` of [exercise]",
                change.path,
                change.from,
                change.to,
                change.field()
            );
        }
        Ok(())
    }

    /// Stops the store and starts it again. Later writes can be checked only if it has kept all earlier ones.
    fn restart(&mut self, is_graceful: bool) -> Result<bool> {
        if is_graceful && let Some((how, log)) = self.store.cluster.shut_down(ExitLog::of_shutdown) {
            self.load.failed_stop = Some(with_quote(how, log));
        }
        self.store.cluster.kill()?;
        let started = Instant::now();
        self.store.cluster.start()?;
        let state = match self.read()? {
            Ok(state) => state,
            Err(Unusable { why, .. }) => {
                self.load.failure = Some(format!("the store did not start again: {why}"));
                return Ok(false);
            }
        };
        self.load.startup = self.load.startup.max(started.elapsed());
        let (workload, promise) = (self.store.workload, self.store.system.defaults.durability);
        if self.objection(&state, Durability::Acknowledged)?.is_none() {
            self.load.restarts.push(started);
            return Ok(true);
        }
        let seen = Seen::Reads {
            found: state.clone(),
            is_restarted: true,
        };
        if let Some(violation) = workload.promise(self.past(), promise).check(seen)? {
            self.require_stable_restart(&state)?;
            self.load.failure = Some(format!("after a restart, {}", violation.text));
            self.load.violation = Some(violation);
        } else if self.load.restarts.is_empty()
            && workload
                .promise(Past::default(), Durability::Acknowledged)
                .objection(&state)?
                .is_none()
        {
            self.load.failure = Some("the store kept no write in {data}, even after a shutdown".to_owned());
        } else {
            let writes = self.load.writes.len();
            (self.load.notes).push(format!(
                "the load ended after {writes} writes, because a restart lost some of them"
            ));
        }
        Ok(false)
    }
}
