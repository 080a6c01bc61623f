//! Plays one round: sends its requests, injects its faults, and compares the nodes' dumps after each of these steps.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nemesis::FaultSpec;
use ordeal_cluster::TOO_LARGE;
use ordeal_model::{
    Case, Change, Comparison, Failing, IDLE, Ledger, Mark, Owner, Purpose, Request, Round, Scope, Suspects,
    Witnesses, is_scenario,
};

use super::options::Options;
use super::samples::{Effects, LONGEST_COPYING};
use super::testbed::Testbed;
use crate::runner::driver::rounds::Injection;

/// The shortest and the longest time between two dumps of a node.
const POLL: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// The least time for which a dump must keep changing before it counts as unstable.
const CHANGING: Duration = Duration::from_secs(3);
/// The most earlier rounds whose keys a round compares, if its dump lacks them.
const OLDER_ROUNDS: usize = 4;

pub(super) struct Exerciser<T> {
    pub(super) testbed: T,
    pub(super) options: Options,
    pub(super) ledger: Ledger,
    pub(super) witnesses: Witnesses,
    pub(super) suspects: Suspects,
    pub(super) effects: Effects,
    pub(super) marker: Vec<Request>,
    /// Reasons why the run is inconclusive, other than an error that ends the load.
    pub(super) doubts: Vec<String>,
    /// The dump fields for which a control round (the same faults, but no requests) has already been played, to test
    /// whether they change without any request.
    pub(super) controlled: BTreeSet<String>,
    /// The size of the last dump, in bytes.
    pub(super) dump_size: usize,
    /// The node that gets the requests.
    pub(super) writer: usize,
    /// The faults that have been injected so far, in all rounds.
    pub(super) injected: Vec<FaultSpec>,
    /// Identifies the keys of the current round: the round's number, and how many sequences and markers it has.
    pub(super) keys: (usize, usize),
    /// The keys of the search rounds so far, unless they are cleared.
    kept: Vec<(usize, usize)>,
    /// Those of them that the current round compares too.
    older: Vec<(usize, usize)>,
    /// How many probes this round has sent. Their keys are numbered after those of the markers.
    pub(super) probes: usize,
    /// Whether the deadline has ended the search.
    pub(super) is_late: bool,
    /// Whether the store has been seen to apply a request after responding to it, that is, whether the writer's dump
    /// has ever kept changing after the last response.
    applies_late: bool,
}

/// Creates a control round, which injects `faults` but sends no requests.
pub(super) fn control(faults: Vec<FaultSpec>) -> Round {
    Case {
        faults,
        requests: Vec::new(),
    }
    .into_round(Purpose::Control)
}

impl<T: Testbed> Exerciser<T> {
    pub(super) fn new(testbed: T, options: Options) -> Self {
        Self {
            testbed,
            options,
            ledger: Ledger::default(),
            witnesses: Witnesses::default(),
            suspects: Suspects::default(),
            effects: Effects::default(),
            marker: Vec::new(),
            doubts: Vec::new(),
            controlled: BTreeSet::new(),
            dump_size: 0,
            writer: 0,
            injected: Vec::new(),
            keys: (0, 0),
            kept: Vec::new(),
            older: Vec::new(),
            probes: 0,
            is_late: false,
            applies_late: false,
        }
    }

    pub(super) fn mark(&mut self, mark: &Mark) {
        let at = self.testbed.mark(mark);
        self.ledger.mark(mark, at);
    }

    /// Plays a round, and compares once more after `wait` unless that is zero.
    pub(super) async fn play(&mut self, round: &Round, wait: Duration) -> Result<()> {
        let (sequences, is_search) = (round.sequences.len(), round.purpose == Purpose::Search);
        self.keys = (self.ledger.rounds.len(), sequences + round.faults.len() + 1);
        self.probes = 0;
        self.older.clear();
        if is_search && !self.options.clears {
            // The sample is spread evenly, and shifts from round to round.
            let step = self.kept.len().div_ceil(OLDER_ROUNDS).max(1);
            self.older
                .extend(self.kept.iter().skip(self.keys.0 % step).step_by(step));
            self.kept.push(self.keys);
        }
        self.mark(&Mark::Round {
            purpose: round.purpose,
            faults: round.faults.clone(),
            sequences,
        });
        for after in 0..=round.faults.len() {
            let due = |all: &Vec<Request>| Vec::from_iter(all.iter().filter(|it| it.after == after).cloned());
            let mut due = Vec::from_iter(round.sequences.iter().map(due).enumerate());
            due.retain(|it| !it.1.is_empty());
            // Probe before the next fault, because that fault could repair what the last one broke.
            let must_probe =
                is_search && after < round.faults.len() && self.witnesses.has_unconfirmed(Scope::Keys);
            let is_baseline = after < round.faults.len() || !wait.is_zero();
            if round.has_scenario_at(after) {
                let compared = self
                    .compare_after_scenario(sequences + after, after, is_baseline)
                    .await;
                compared.with_context(|| format!("after `{}`", round.faults[after - 1]))?;
            } else if after == 0 || !due.is_empty() || must_probe {
                self.find_writer().await?;
                if is_search {
                    // Probe the requests that act on the whole store before sending the round's sequences. Sent after
                    // them, such a request (a checkpoint, for example) would hide the differences that they caused.
                    if after == 0 {
                        self.confirm_requests(Scope::Store).await?;
                    }
                    // A store may mishandle only its first writes after a fault.
                    self.compare_effects(Duration::ZERO).await?;
                    // Hold back the last sequence until after the probes. If a probe came last, it could make the store
                    // sync the earlier writes to disk, and so hide a bug in which those writes are not synced.
                    let bulk = Vec::from_iter(due.drain(..due.len().saturating_sub(1)));
                    self.send(self.writer, bulk.clone()).await?;
                    self.confirm_requests(Scope::Keys).await?;
                    // A store that was still recovering has refused them all, which would leave nothing to compare.
                    let mut sent = self.ledger.rounds[self.keys.0].sequences.iter().flatten();
                    if !self.injected.is_empty() && !sent.any(|it| it.after == after && it.is_accepted) {
                        self.send(self.writer, bulk).await?;
                    }
                    self.repeat_suspects(after).await?;
                    self.learn_effects().await?;
                    // This compares them if the store took too few copies the first time.
                    self.compare_effects(LONGEST_COPYING).await?;
                }
                self.send(self.writer, due).await?;
                self.send_marker(sequences + after).await?;
                self.compare(after, true, is_baseline).await?;
            }
            if after < round.faults.len() && !self.inject(round, after + 1).await? {
                break;
            }
        }
        if !wait.is_zero() {
            if self.options.has_scenario() {
                self.write_other_keys().await?;
            }
            self.testbed.sleep(wait).await;
            self.compare(round.faults.len(), false, false).await?;
        }
        if self.keys.0 > 0 {
            let keys = (self.keys.0, self.keys.1 + self.probes);
            self.testbed.clear(self.writer, keys).await;
        }
        Ok(())
    }

    pub(super) async fn find_writer(&mut self) -> Result<()> {
        self.writer = self.testbed.leader().await?.unwrap_or(self.writer);
        Ok(())
    }

    /// Sends `sequences` to `node` and records the responses. Each sequence is paired with its number within the
    /// current round, which determines its keys.
    pub(super) async fn send(&mut self, node: usize, sequences: Vec<(usize, Vec<Request>)>) -> Result<()> {
        let round = self.keys.0;
        let owned = |(sequence, requests)| (Owner { round, sequence }, requests);
        for response in self
            .testbed
            .send(node, sequences.into_iter().map(owned).collect())
            .await?
        {
            let earlier = self.ledger.rounds[round].sequences.get(response.owner.sequence);
            if let Some(earlier) = earlier {
                self.suspects
                    .observe(&response, earlier, !self.injected.is_empty());
            }
            self.witnesses.observe(&response, earlier.map(Vec::as_slice));
            self.ledger
                .request(response.owner, response.request, response.outcome);
        }
        Ok(())
    }

    pub(super) async fn send_marker(&mut self, sequence: usize) -> Result<()> {
        // The marker is a sequence that is sent last, so that a replica whose dump shows it is known to have caught up.
        // A single node needs no marker. Sending one anyway could hide a missing sync, because syncing the marker to
        // disk would also persist the earlier requests.
        let needs_marker = self.marker.is_empty() && self.options.nodes.len() > 1;
        if needs_marker && self.keys.0 > 0 && self.dump(self.writer).await.is_ok() {
            let writer = &self.options.nodes[self.writer];
            self.marker = self.ledger.visible_sequence(writer).unwrap_or_default();
        }
        // After a scenario, a request without a key could change the keys that are about to be compared.
        if self.options.has_scenario() {
            self.marker.retain(Request::has_key);
        }
        self.send(self.writer, vec![(sequence, self.marker.clone())])
            .await
    }

    /// Injects the last of the round's first `after` faults, and compares the dumps unless it is a scenario. Returns
    /// false if it could not be injected.
    async fn inject(&mut self, round: &Round, after: usize) -> Result<bool> {
        let fault = &round.faults[after - 1];
        let injection = match is_scenario(fault) {
            true => self.run_scenario(round, after).await?,
            false => self.testbed.inject(fault, self.writer).await?,
        };
        if let Injection::Refused = injection {
            return Ok(false);
        }
        self.injected.push(fault.clone());
        self.witnesses.require_again();
        if let Injection::NotReady { node, error, lasted } = injection {
            return Err(self.give_up(&node, &Failing::Start, &error, lasted));
        }
        if !is_scenario(fault) {
            let compared = self.compare(after, false, false).await;
            compared.with_context(|| format!("after `{fault}`"))?;
        }
        Ok(true)
    }

    /// Returns a change since the node's last dump.
    async fn dump(&mut self, node: usize) -> Result<Option<Change>, String> {
        let dump;
        (dump, self.dump_size) = self.testbed.dump(node, self.keys, &self.older).await?;
        Ok(self.ledger.dump(&self.options.nodes[node], dump))
    }

    /// Whether the store may apply a request after it has responded.
    pub(super) fn is_known_to_lag(&self) -> bool {
        self.options.has_settle || self.applies_late || self.testbed.has_queued()
    }

    /// The owner of keys that this round has not used, and does not compare between nodes.
    pub(super) fn new_probe(&mut self) -> Owner {
        let sequence = self.keys.1 + self.probes;
        self.probes += 1;
        Owner {
            round: self.keys.0,
            sequence,
        }
    }

    /// How long the dumps must stay unchanged before the comparison ends, even if they already agree. `is_baseline`
    /// means that later dumps will be compared with these.
    ///
    /// Waiting gives a store time to persist data that it has only in memory, which could hide a bug. So a baseline
    /// waits for the `settle` time only if the system file sets `settle`, or if the store is known to apply requests
    /// after responding to them.
    fn least_stable_time(&self, follows_requests: bool, is_baseline: bool) -> Option<Duration> {
        let (options, round) = (&self.options, self.keys.0);
        let times = [
            (is_baseline && self.is_known_to_lag() && round > 0).then_some(options.settle),
            (round == 1 && !options.is_script).then_some(IDLE),
            (options.nodes.len() == 1).then_some(Duration::ZERO),
        ];
        times.into_iter().flatten().max().filter(|_| follows_requests)
    }

    /// Dumps every node until all agree, or until they have caught up and stopped changing.
    pub(super) async fn compare(
        &mut self,
        after: usize,
        follows_requests: bool,
        is_baseline: bool,
    ) -> Result<()> {
        let comparison = Comparison {
            writer: self.options.nodes[self.writer].clone(),
            after,
            follows_requests,
        };
        let started = self.testbed.now();
        let mut settle = self.options.settle;
        // A scenario's load may have written to any node, so a marker does not show that the replicas have caught up.
        if self.ledger.rounds[self.keys.0].has_scenario_at(after) {
            settle = settle.max(self.testbed.patience());
        }
        let (mut stable_since, mut own_changes) = (None::<Duration>, 0);
        // For each node, whether all of its dumps have failed since the fault. All false unless this comparison
        // directly follows a fault.
        let mut unread = vec![after > 0 && !follows_requests; self.options.nodes.len()];
        loop {
            let (polled, mut obstacle) = (self.testbed.now(), None);
            for (node, name) in self.options.nodes.clone().into_iter().enumerate() {
                let dumped = self.dump(node).await;
                if unread[node] && dumped.is_ok() {
                    unread[node] = false;
                    self.testbed.pass_audit(polled - started);
                }
                match dumped {
                    Err(error) if error == TOO_LARGE => bail!(
                        "the dump of {name} is refused: {error}. Dump only the keys that start with {{prefix}}, print \
                         digests of large values, or lower `sequences`"
                    ),
                    Err(error) if unread[node] && polled - started >= self.testbed.patience() => {
                        let lasted = self.testbed.now() - started;
                        return Err(self.give_up(&name, &Failing::Dump, &error, lasted));
                    }
                    Err(error) => obstacle = Some(failing_dump(&name, &error)),
                    Ok(Some(change)) if stable_since.is_some() => {
                        own_changes += usize::from(node == self.writer && follows_requests);
                        obstacle = Some(change.advice());
                    }
                    Ok(_) => {}
                }
            }
            self.applies_late |= own_changes > 0;
            let (differences, behind) = self.ledger.assess(&comparison);
            let obstacle = obstacle.or(behind.map(|(node, change)| {
                format!(
                    "{node} differs in {}, but may not have caught up. If it has, check `position` of [exercise]",
                    change.path
                )
            }));
            let least = self.least_stable_time(follows_requests, is_baseline);
            let hold = least.max((!differences.is_empty()).then_some(settle));
            let elapsed = self.testbed.now() - started;
            let is_late = elapsed > self.options.catch_up + settle && !unread.contains(&true)
                || own_changes > 3 && elapsed > settle.max(CHANGING);
            match obstacle {
                Some(why) if is_late => bail!(why),
                Some(_) => stable_since = None,
                None if hold <= stable_since.map(|it| polled - it) => break,
                None => {}
            }
            stable_since.get_or_insert(started + elapsed);
            let pause = (elapsed / 4).max(hold.unwrap_or_default());
            self.testbed.sleep(pause.clamp(POLL.0, POLL.1)).await;
        }
        self.mark(&Mark::Compare(comparison));
        Ok(())
    }
}

pub(super) fn failing_dump(node: &str, error: &str) -> String {
    format!(
        "the dump of {node} fails: {error:.300}. If it fails only now and then, dump with a command that retries"
    )
}
