//! Records the calls of all nodes while the scripts of the situations run.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use checker::history::{History, Nanos, Value};
use nemesis::backend::lab::{LabHandle, MAX_NODES, NodeSpec};
use nemesis::disk::{Image, Trace};
use nemesis::fault::MembershipChange;
use nemesis::fault::script::{Condition, Script, Step, Verb};
use nemesis::{Record, Span};
use ordeal_cluster::{LabProvisioner, other_files};
use ordeal_judge::{Entry, Note, lasting_errors};
use ordeal_model::{AnyWorkload, Contrast, LoadJournal, RunDir};
use ordeal_runner::{Judged, Player, judge_silently, with_player};

use super::name;
use super::sequences::{Expectations, expectations};
use super::setup::{CATCH_UP, LONG_ABSENCE, SNAPSHOT, Setup};
use super::transfer::WriteLog;
use super::volume::Volume;
use super::writes::{Acknowledged, acknowledged_writes};
use crate::recording::{LIMIT, Load, Recording};
use crate::saved::HISTORY;
use crate::stacks::Tracer;
use crate::subject::with_quote;
use crate::system::SystemSubject;

/// The history's name while it is written. A folder that kept this name would be taken for that of a run.
const RUNNING_HISTORY: &str = "history.jsonl";
/// The folder of a node's data.
pub(super) const DATA: &str = "data";
/// The folder of the run without faults.
const CONTROL: &str = "control";
/// The fewest writes that it waits for at a time.
const CONTROL_STEP: usize = 200;
/// A larger budget does not lengthen the recording.
const LONGEST_BUDGET: Duration = Duration::from_secs(600);
/// How long the nodes are left alone before the quiet moment.
const SETTLING: Duration = Duration::from_millis(300);
/// The last try at a snapshot transfer lets the node miss this many times as many writes.
const LAG_FACTOR: u64 = 8;
/// The step of `snapshot` and `long-absence` during which the node falls behind.
const LAG_STEP: usize = 1;

/// Runs the load, whose history is at `path`, until it has stored `wanted`. Returns false if writes stop before that.
fn fill(player: &mut Player<'_>, path: &Path, wanted: Volume) -> Result<bool> {
    let deadline = Instant::now() + LONGEST_BUDGET;
    let mut earlier = Volume::default();
    loop {
        // The step ends at the recovery limit at the latest.
        let mut step = Step::from(Verb::Await(Condition::Write));
        step.options.count = Some(wanted.writes.saturating_sub(earlier.writes).max(CONTROL_STEP) as u64);
        step.options.optional = true;
        let script = Script {
            name: CONTROL.to_owned(),
            repeat: 1,
            steps: vec![step],
        };
        player.play(&script, deadline)?;
        let history = History::open(path, &Default::default())?;
        let stored = Volume::of(&history);
        let has_stalled = history
            .nemesis_events()
            .iter()
            .any(|it| matches!(Entry::of(it), Entry::Note(Note::Audit(audit)) if !audit.failures.is_empty()));
        if has_stalled {
            return Ok(false);
        }
        if stored.covers(wanted, earlier) {
            return Ok(true);
        }
        if stored == earlier || Instant::now() >= deadline {
            return Ok(false);
        }
        earlier = stored;
    }
}

/// One run of a script.
pub(super) struct Episode {
    pub(super) situation: String,
    pub(super) script: Script,
    pub(super) began: Instant,
    /// The nodes that its first step has hit, if it has hit any. The situation is about them.
    pub(super) subjects: Vec<usize>,
    /// The node whose membership it has changed.
    pub(super) absent: Option<usize>,
    has_transfer: bool,
    /// Why it ended before its last step.
    pub(super) failure: Option<String>,
}

impl Episode {
    pub(super) fn is_about(&self, node: usize) -> bool {
        self.subjects.is_empty() || self.subjects.contains(&node)
    }
}

pub(super) struct ClusterRecord {
    pub(super) writes: Vec<Acknowledged>,
    pub(super) journal: LoadJournal,
    /// When the nodes were first started.
    pub(super) launched: Instant,
    pub(super) recording: Recording,
    pub(super) episodes: Vec<Episode>,
    /// The first situation for which there was too little time.
    pub(super) unfinished: Option<String>,
    /// Why the expected data cannot justify a pass.
    pub(super) doubt: Option<String>,
    /// Whether the data is checked with the dumps of `exercise`.
    pub(super) has_dumps: bool,
    pub(super) has_large_values: bool,
    /// A moment without load or faults, after the first episode.
    pub(super) quiet: Instant,
    pub(super) end: Instant,
    /// Whether a node changed files outside its data directory. The states lack those changes.
    pub(super) has_other_files: bool,
    pub(super) volume: Volume,
    /// With `exercise`, this has only the expected dumps.
    history: Vec<u8>,
    /// The time of each event of the history, and the offset of its line.
    lines: Vec<(Instant, usize)>,
}

impl ClusterRecord {
    /// The distinct situations, in order.
    pub(super) fn situations(&self) -> Vec<&str> {
        let names = self.episodes.iter().map(|it| it.situation.as_str());
        let is_first =
            |(place, name): &(usize, &str)| self.episodes[..*place].iter().all(|it| it.situation != *name);
        names.enumerate().filter(is_first).map(|(_, name)| name).collect()
    }

    pub(super) fn episode_at(&self, at: Instant) -> &Episode {
        &self.episodes[self
            .episodes
            .partition_point(|it| it.began <= at)
            .saturating_sub(1)]
    }

    pub(super) fn history_before(&self, at: Instant) -> &[u8] {
        let next = self.lines.get(self.lines.partition_point(|(time, _)| *time < at));
        &self.history[..next.map_or(self.history.len(), |(_, offset)| *offset)]
    }
}

#[derive(Clone, Copy)]
pub(super) struct Recorder<'a> {
    pub(super) subject: &'a SystemSubject,
    pub(super) setup: &'a Setup,
    pub(super) handle: &'a LabHandle,
}

/// A recording in progress.
struct Session<'a, 'b> {
    player: &'a mut Player<'b>,
    dir: &'a RunDir,
    deadline: Instant,
    episodes: Vec<Episode>,
    unfinished: Option<String>,
    load: Load,
}

impl Recorder<'_> {
    /// Records all situations, in at most two thirds of `budget` or a third of the `required_time`, whichever is longer.
    /// It needs a thread of its own.
    pub(super) fn record(
        self,
        dir: &RunDir,
        budget: Duration,
        required_time: Duration,
    ) -> Result<ClusterRecord> {
        let (began, budget) = (Instant::now(), budget.min(LONGEST_BUDGET));
        let record = self.with_cluster(dir, None, |player, has_large_values| {
            let folders = Vec::from_iter((0..self.setup.config.nodes).map(|it| dir.join(name(it).as_str())));
            let load_dirs = || {
                folders
                    .iter()
                    .map(|it| other_files(it))
                    .collect::<Result<Vec<_>>>()
            };
            let mut session = Session::new(player, dir, began + (budget * 2).max(required_time) / 3);
            session.play(&self.setup.scripts[0])?;
            std::thread::sleep(SETTLING);
            let (quiet, dirs) = (Instant::now(), load_dirs()?);
            let is_lag =
                |it: &&Script| self.setup.is_built_in && [SNAPSHOT, LONG_ABSENCE].contains(&&*it.name);
            let mut lags = Vec::from_iter(self.setup.scripts.iter().filter(is_lag).cloned());
            for script in &self.setup.scripts[1..] {
                match is_lag(&script) {
                    true => session.transfer_snapshot(
                        std::mem::take(&mut lags),
                        began + budget / 3,
                        budget / 5,
                    )?,
                    false => session.play(script)?,
                }
            }
            session.load.notes.extend_from_slice(&self.setup.skipped);
            let (end, traces) = (Instant::now(), take_traces(session.player)?);
            let (config, mut history) = (&self.setup.config, std::fs::read(dir.join(RUNNING_HISTORY))?);
            let has_other_files = digests(&dirs) != digests(&load_dirs()?);
            let recorded = session.history()?;
            let mut writes = acknowledged_writes(&recorded, session.player);
            if config.workload != AnyWorkload::Sequences {
                session.player.finish(true, config.is_linearizable())?;
            }
            let mut doubt = None;
            if config.workload == AnyWorkload::Sequences && session.load.failure.is_none() {
                Expectations {
                    history,
                    writes,
                    doubt,
                } = expectations(session.player, config, &history)?;
            }
            Ok(ClusterRecord {
                writes,
                journal: session.player.journal.clone(),
                launched: session.player.launched,
                has_other_files,
                volume: Volume::of(&recorded),
                lines: lines(&history, session.player),
                recording: Recording::new(traces, dirs, session.load)?,
                episodes: session.episodes,
                unfinished: session.unfinished,
                doubt,
                has_dumps: config.workload == AnyWorkload::Sequences,
                has_large_values,
                quiet,
                end,
                history,
            })
        });
        // There is no history if the cluster did not start.
        let _ = std::fs::rename(dir.join(RUNNING_HISTORY), dir.join(HISTORY));
        record
    }

    /// Has the judge decide the recording in `dir` as it does any run. Also returns the folder of that run.
    pub(super) fn judge(self, dir: &RunDir, control: impl Fn() -> Contrast) -> Result<(Judged, Image)> {
        let folder = tempfile::tempdir_in(dir.path())?;
        std::fs::copy(dir.join(HISTORY), folder.path().join(RUNNING_HISTORY))?;
        for node in (0..self.setup.config.nodes).map(name) {
            Image::load(&dir.join(node.as_str()), &[DATA])?.save(&folder.path().join(node.as_str()))?;
        }
        let config = &self.setup.config;
        let judged = judge_silently(folder.path(), config.program(), config.check_limit, control)?;
        Ok((judged, Image::load(folder.path(), &[])?))
    }

    /// The control of a stall: a new cluster gets the `wanted` writes, and an audit, but no fault.
    pub(super) fn without_faults(self, dir: &RunDir, wanted: Volume) -> Contrast {
        let folder = dir.join(CONTROL);
        let errors = crate::on_thread(|| {
            std::fs::create_dir_all(&folder)?;
            let path = folder.join(RUNNING_HISTORY);
            let has_enough = self.with_cluster(&RunDir::existing(&folder), None, |player, _| {
                let has_enough = fill(player, &path, wanted)?;
                player.finish(true, true)?;
                Ok(has_enough)
            })?;
            let history = History::open(&path, &Default::default())?;
            let stalls = lasting_errors(&history).context("it ended before its audit")?;
            ensure!(has_enough || !stalls.is_empty(), "its writes stopped early too");
            anyhow::Ok((stalls, ordeal_judge::never_served(&history)))
        });
        match errors {
            Ok((stalls, unserved)) => Contrast::without_faults(folder, stalls, unserved),
            Err(error) => Contrast::Inconclusive {
                reason: format!("{error:#}"),
            },
        }
    }

    /// Records `episodes` again, for at most `limit`, while `tracer` takes the stacks.
    pub(super) fn repeat(
        self,
        dir: &RunDir,
        episodes: &[Episode],
        tracer: &Arc<Tracer>,
        limit: Duration,
    ) -> Result<Recording> {
        let deadline = Instant::now() + limit;
        self.with_cluster(dir, Some(tracer.clone()), |player, _| {
            let tracer = tracer.clone();
            player
                .lab()?
                .before_each_call(Arc::new(move |call| tracer.before_change(call)));
            for episode in episodes.iter().take_while(|_| Instant::now() < deadline) {
                player.play(&episode.script, deadline)?;
            }
            Recording::new(take_traces(player)?, Vec::new(), Load::default())
        })
    }

    /// `work` also learns whether some values are large.
    fn with_cluster<T>(
        self,
        dir: &RunDir,
        tracer: Option<Arc<Tracer>>,
        work: impl FnOnce(&mut Player<'_>, bool) -> Result<T>,
    ) -> Result<T> {
        let adapt = move |spec: &mut NodeSpec| {
            spec.forward.clear();
            spec.disk.record_limit = Some(LIMIT);
            tracer.iter().for_each(|tracer| tracer.wrap(spec));
        };
        let (binary, bug) = (self.subject.binary().clone(), self.subject.source.bug.clone());
        let mut provisioner =
            LabProvisioner::entered(self.handle.isolate_thread(&[])?, binary, bug, Box::new(adapt));
        with_player(&self.setup.config, &mut provisioner, dir, |player| {
            let has_large_values = self.setup.wants_large_values() && player.pad_some_values();
            work(player, has_large_values)
        })
    }
}

impl<'a, 'b> Session<'a, 'b> {
    fn new(player: &'a mut Player<'b>, dir: &'a RunDir, deadline: Instant) -> Self {
        let load = Load {
            startup: player.startup,
            ..Load::default()
        };
        Self {
            player,
            dir,
            deadline,
            episodes: Vec::new(),
            unfinished: None,
            load,
        }
    }

    fn history(&self) -> Result<History> {
        Ok(History::open(
            self.dir.join(RUNNING_HISTORY),
            &Default::default(),
        )?)
    }

    /// Runs a script, unless a node has crashed or the time is up, and notes what the history shows of it.
    fn play(&mut self, script: &Script) -> Result<()> {
        let began = Instant::now();
        if self.load.failure.is_some() {
            return Ok(());
        }
        if began >= self.deadline && !self.episodes.is_empty() {
            self.unfinished.get_or_insert_with(|| script.name.clone());
            return Ok(());
        }
        self.player.play(script, self.deadline)?;
        let mut episode = Episode {
            situation: script.name.clone(),
            script: script.clone(),
            began,
            subjects: Vec::new(),
            absent: None,
            has_transfer: false,
            failure: None,
        };
        let history = self.history()?;
        let events = history.nemesis_events();
        for event in &events[events.partition_point(|it| self.player.instant(it.time) < began)..] {
            self.note(&mut episode, Entry::of(event));
        }
        let writes = acknowledged_writes(&history, self.player);
        self.load.acknowledged = writes.iter().map(|it| it.during.end).collect();
        self.load.acknowledged.sort_unstable();
        self.load.results = vec![Value::Nil; self.load.acknowledged.len()];
        self.episodes.push(episode);
        Ok(())
    }

    fn note(&mut self, episode: &mut Episode, entry: Entry) {
        match entry {
            Entry::Note(Note::SnapshotTransfer { .. }) => episode.has_transfer = true,
            Entry::Note(Note::Step { failure: Some(_), .. }) if Instant::now() >= self.deadline => {
                self.unfinished.get_or_insert_with(|| episode.situation.clone());
            }
            Entry::Note(Note::Step {
                step,
                failure: Some(why),
                ..
            }) => {
                episode.failure = Some(format!("{step}: {why}"));
            }
            Entry::Note(Note::Step { step, nodes, .. }) => {
                let first = episode
                    .script
                    .steps
                    .first()
                    .filter(|it| it.verb.target().is_some());
                if first.is_some_and(|it| it.to_string() == step) && episode.subjects.is_empty() {
                    let place_of = |node: &String| (0..MAX_NODES).find(|place| name(*place).as_str() == node);
                    episode.subjects = nodes.iter().filter_map(place_of).collect();
                }
            }
            Entry::Record(Record::Applied(applied)) => {
                let mut changes = applied.effect.members.iter();
                if let Some((node, _)) = changes.find(|(_, change)| **change != MembershipChange::Transfer) {
                    episode.absent = (0..).find(|place| name(*place) == *node);
                }
            }
            Entry::Record(Record::Crashed { node, .. }) => {
                let how = format!("node {node} crashed in the situation `{}`", episode.situation);
                let log = self.dir.join(node.as_str()).join(ordeal_judge::node_log::LOG);
                self.load.failure.get_or_insert(with_quote(how, &log));
            }
            _ => {}
        }
    }

    /// Lets a node miss more and more writes, each time for at most `longest_lag`, until it gets a snapshot. It plays
    /// `scripts`, and then the last of them with more writes. No further try begins after `until`.
    fn transfer_snapshot(
        &mut self,
        mut scripts: Vec<Script>,
        until: Instant,
        longest_lag: Duration,
    ) -> Result<()> {
        let (Some(mut longer), mut missed) = (scripts.last().cloned(), 0) else {
            return Ok(());
        };
        let count = &mut longer.steps[LAG_STEP].options.count;
        *count = count.map(|it| it * LAG_FACTOR);
        scripts.push(longer);
        for (attempt, mut script) in scripts.into_iter().enumerate() {
            SNAPSHOT.clone_into(&mut script.name);
            script.steps[LAG_STEP].options.within = Some(Span(longest_lag));
            let (before, writes) = (self.load.acknowledged.len(), WriteLog::start(&self.player.lab()?));
            self.play(&script)?;
            let history = self.history()?;
            let Some(episode) = self.episodes.last_mut().filter(|it| it.situation == SNAPSHOT) else {
                return Ok(());
            };
            let since = history
                .operations()
                .filter(|it| self.player.instant(it.invoked_at()) >= episode.began);
            if episode.has_transfer || writes.shows_transfer(since) {
                if attempt == 0 && Instant::now() < until {
                    script.steps.retain(|it| !matches!(it.verb, Verb::Load(_)));
                    self.play(&script)?;
                }
                return Ok(());
            }
            CATCH_UP.clone_into(&mut episode.situation);
            missed = self.load.acknowledged.len() - before;
            if episode.failure.is_some() || Instant::now() > until {
                break;
            }
        }
        self.load.notes.push(format!(
            "no snapshot transfer was seen after a node had missed about {missed} writes. If the store has them, set \
             `snapshot_log`, lower its thresholds, or increase --budget"
        ));
        Ok(())
    }
}

fn digests(dirs: &[Image]) -> Vec<u64> {
    dirs.iter().map(Image::digest).collect()
}

fn take_traces(player: &Player<'_>) -> Result<Vec<Trace>> {
    let lab = player.lab()?;
    Ok(lab
        .nodes()
        .iter()
        .filter_map(|node| lab.take_trace(node))
        .collect())
}

/// The time and the offset of each event in `history`.
fn lines(history: &[u8], player: &Player<'_>) -> Vec<(Instant, usize)> {
    #[derive(serde::Deserialize)]
    struct Timed {
        time: u64,
    }
    let mut end = 0;
    let timed = |line: &[u8]| {
        end += line.len();
        let event: Timed = serde_json::from_slice(line).ok()?;
        Some((player.instant(Nanos(event.time)), end - line.len()))
    };
    history
        .split_inclusive(|byte| *byte == b'\n')
        .filter_map(timed)
        .collect()
}
