//! Follows a Job until its outcomes are in: lists its pods, keeps streams open to them, and shows the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use indicatif::ProgressBar;

use super::job::{Job, Jobs};
use super::ledger::Ledger;
use super::protocol::share;
use super::status::{State, Status};
use super::stream::{Event, Stream};
use crate::campaign::child::Attempts;
use crate::campaign::execute::spinner;

/// Each stream is a kubectl process. The pods of a larger Job are visited in turn.
const MOST_STREAMS: usize = 32;
/// The time between listings while every pod runs, and between visits to a pod of a large Job.
const SLOW: Duration = Duration::from_secs(5);
/// The time between listings while a pod is awaited, and between attempts to connect to one.
const FAST: Duration = Duration::from_secs(1);
/// The minimum average time between two visits to any pods of a large Job.
const VISIT: Duration = Duration::from_millis(30);
/// How long the cluster, or a running pod, may be unreachable.
const OUTAGE: Duration = Duration::from_secs(300);

/// Why watching ended. If it fails with an error, the Job keeps running, so that its results can still be collected.
pub(super) enum End {
    /// No more outcomes are needed, or a signal arrived.
    Satisfied,
    /// The Job is over or gone, for this reason.
    Ended(String),
    /// The Job cannot do its work.
    Broken(String),
}

pub(super) struct Watch<'a> {
    jobs: &'a Jobs<'a>,
    job: &'a Job,
    status: Status,
    streams: BTreeMap<String, Stream>,
    /// When each pod's last stream closed.
    visited: BTreeMap<String, Instant>,
    /// Since when each pod has been unreachable.
    failing: BTreeMap<String, Instant>,
    cluster_failing: Option<Instant>,
    next_listing: Instant,
    sender: Sender<Event>,
    events: Receiver<Event>,
    bar: ProgressBar,
}

impl<'a> Watch<'a> {
    pub(super) fn new(jobs: &'a Jobs<'a>, job: &'a Job, start_timeout: Duration) -> Self {
        let (sender, events) = channel();
        Self {
            jobs,
            job,
            status: Status::new(start_timeout, Instant::now()),
            streams: BTreeMap::new(),
            visited: BTreeMap::new(),
            failing: BTreeMap::new(),
            cluster_failing: None,
            next_listing: Instant::now(),
            sender,
            events,
            bar: spinner("waiting for pods"),
        }
    }

    pub(super) fn run(mut self, ledger: &mut Ledger<'_>, attempts: &Attempts) -> Result<End> {
        let mut wanted: BTreeSet<&String> = self.job.keys.iter().filter(|key| ledger.wants(key)).collect();
        self.status.has_worked = wanted.len() < self.job.keys.len();
        while !wanted.is_empty() && !ledger.stopped && !attempts.interrupted() {
            if Instant::now() >= self.next_listing
                && let Some(end) = self.list()?
            {
                return Ok(end);
            }
            self.connect(ledger)?;
            let first = self.events.recv_timeout(Duration::from_millis(100));
            for event in first
                .into_iter()
                .chain(self.events.try_iter())
                .collect::<Vec<_>>()
            {
                if let Some(key) = self.handle(event, ledger)? {
                    wanted.remove(&key);
                }
            }
            let (left, pods) = (wanted.len(), self.status.running.len());
            self.bar
                .set_prefix(format!("{left} to go, {pods} of {} pods running", self.job.pods));
        }
        Ok(End::Satisfied)
    }

    fn list(&mut self) -> Result<Option<End>> {
        let listing = match self.jobs.list(self.job) {
            Ok(listing) => listing,
            Err(error) => {
                if self.cluster_failing.is_none() {
                    self.say(&format!(
                        "{error}; retrying for {} minutes",
                        OUTAGE.as_secs() / 60
                    ));
                }
                self.next_listing = Instant::now() + SLOW;
                let since = self.cluster_failing.get_or_insert_with(Instant::now);
                return if since.elapsed() > OUTAGE {
                    Err(error.into())
                } else {
                    Ok(None)
                };
            }
        };
        self.cluster_failing = None;
        let state = self.status.update(&listing, Instant::now());
        std::mem::take(&mut self.status.notices)
            .iter()
            .for_each(|notice| self.say(notice));
        let is_awaiting = self.status.running.len() < self.job.pods && self.is_small();
        self.next_listing = Instant::now() + if is_awaiting { FAST } else { SLOW };
        if let Err(error) = self
            .status
            .images
            .iter()
            .try_for_each(|it| self.jobs.require_image(it))
        {
            return Ok(Some(End::Broken(format!("{error:#}"))));
        }
        let cause = match state {
            State::Active => return Ok(None),
            State::Ended(why) => return Ok(Some(End::Ended(why))),
            State::Broken(cause) => cause,
            State::Pending { pod, message } => self.jobs.why_pending(&pod, &message),
            State::NoPods => self.jobs.why_no_pods(self.job),
        };
        // If any outcome has arrived, end normally, so that the campaign still prints its summary.
        Ok(Some(match self.status.has_worked {
            true => End::Ended(format!("failed: {cause}")),
            false => End::Broken(cause),
        }))
    }

    fn is_small(&self) -> bool {
        self.job.pods <= MOST_STREAMS
    }

    /// Opens streams to the running pods that have none, starting with the one that has waited longest.
    fn connect(&mut self, ledger: &Ledger<'_>) -> Result<()> {
        self.streams.values_mut().for_each(Stream::close_if_silent);
        let round = VISIT * u32::try_from(self.job.pods)?;
        let pause = if self.is_small() { FAST } else { SLOW.max(round) };
        let is_due = |pod: &String| self.visited.get(pod).is_none_or(|at| at.elapsed() > pause);
        let running = self.status.running.iter();
        let mut due: Vec<_> = running
            .filter(|(pod, _)| !self.streams.contains_key(*pod) && is_due(pod))
            .collect();
        due.sort_by_key(|(pod, _)| self.visited.get(*pod));
        for (pod, index) in due
            .into_iter()
            .take(MOST_STREAMS.saturating_sub(self.streams.len()))
        {
            let keys = share(&self.job.keys, *index, self.job.pods);
            let done = keys.filter(|key| !ledger.wants(key)).cloned().collect();
            let (follow, events) = (self.is_small(), self.sender.clone());
            let stream = Stream::open(self.jobs.kubectl, pod, follow, done, &ledger.incoming, events)?;
            self.streams.insert(pod.clone(), stream);
        }
        Ok(())
    }

    /// Returns the key of the order that the event settles.
    fn handle(&mut self, event: Event, ledger: &mut Ledger<'_>) -> Result<Option<String>> {
        match event {
            Event::Progress(line) if line.is_empty() => {}
            Event::Progress(line) => self.bar.set_message(line),
            Event::Delivered {
                outcome,
                files,
                recorded,
            } => {
                let key = outcome.key.clone();
                self.status.has_worked = true;
                self.bar.suspend(|| ledger.deliver(outcome, &files))?;
                let _ = recorded.send(());
                return Ok(Some(key));
            }
            Event::Truncated(outcome) => self.bar.suspend(|| ledger.deliver_truncated(outcome))?,
            Event::Closed { pod, error } => {
                self.streams.remove(&pod);
                self.visited.insert(pod.clone(), Instant::now());
                if self.is_small() {
                    self.next_listing = self.next_listing.min(Instant::now() + FAST / 2);
                }
                match error {
                    None => drop(self.failing.remove(&pod)),
                    Some(error)
                        if self
                            .failing
                            .get(&pod)
                            .is_some_and(|since| since.elapsed() > OUTAGE) =>
                    {
                        return Err(anyhow!("cannot collect from pod {pod}: {error}"));
                    }
                    Some(_) => drop(self.failing.entry(pod).or_insert_with(Instant::now)),
                }
            }
            Event::Failed(error) => return Err(error),
        }
        Ok(None)
    }

    fn say(&self, line: &str) {
        self.bar.suspend(|| nemesis::say!("{line}"));
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
