//! The round of a scenario. Unlike a fault, a scenario runs under load.
//!
//! The round's first sequences are sent before it, and their keys must not change. The load then repeats their accepted
//! requests on new keys. Some of those copies are further sequences of the round, on which the replicas must agree.
//! One more copy follows the scenario, to show what those should hold.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, ensure};
use checker::history::Outcome;
use ordeal_model::{Change, Copies, IDLE, Owner, Purpose, Request, Round, Scope, is_scenario, odd_copy};

use super::load::ScenarioRequests;
use super::round::Exerciser;
use super::testbed::Testbed;
use crate::runner::driver::rounds::Injection;

/// The most copies that are compared: for each sequence of the round, and in all.
const COPIES_OF_EACH: usize = 4;
const MOST_COPIES: usize = 120;

/// Adds the sequences that are sent during the round's scenario. They are empty until it is known what the store accepts.
pub(super) fn add_scenario_sequences(round: &mut Round) {
    let count = round.sequences.len();
    round
        .sequences
        .resize(count + (count * COPIES_OF_EACH).min(MOST_COPIES), Vec::new());
}

/// Those of `requests` that `keep` accepts and that can change only their own keys, unless none is left.
fn with_keys(requests: &[Request], keep: impl Fn(&Request) -> bool) -> Option<Vec<Request>> {
    let kept = Vec::from_iter(requests.iter().filter(|it| it.has_key() && keep(it)).cloned());
    (!kept.is_empty()).then_some(kept)
}

impl<T: Testbed> Exerciser<T> {
    /// Plays the `round` of a scenario without its faults. That shows the fields of a key that change when other keys are
    /// written, as the store's revision does.
    pub(super) async fn control_scenario(&mut self, round: &Round) -> Result<()> {
        let mut control = round.clone();
        control.purpose = Purpose::Control;
        control.remove_faults();
        control.sequences.retain(|it| !it.is_empty());
        self.play(&control, IDLE).await?;
        ensure!(
            self.ledger.has_keys,
            "the dump names no key, so it cannot be compared across the load of a scenario. Include the name of each \
             key in `dump` of [exercise]"
        );
        Ok(())
    }

    pub(super) fn note_missed_scenarios(&mut self) {
        for fault in &self.options.faults {
            if is_scenario(fault) && !self.injected.contains(fault) {
                self.doubts
                    .push(format!("the load ended before the round of `{fault}`"));
            }
        }
    }

    /// The accepted requests of each sequence of this round so far.
    fn accepted_sequences(&self) -> Vec<Vec<Request>> {
        let sequences = self.ledger.rounds[self.keys.0].sequences.iter();
        sequences
            .filter_map(|all| with_keys(all, |it| it.is_accepted))
            .collect()
    }

    /// Repeats this round's accepted requests on keys that are not compared, as the load of a scenario does.
    pub(super) async fn write_other_keys(&mut self) -> Result<()> {
        let copies = self.accepted_sequences();
        let first = self.keys.1 + self.probes;
        self.probes += copies.len();
        self.send(self.writer, (first..).zip(copies).collect()).await
    }

    /// Runs the last of the round's first `after` faults, which is a scenario.
    pub(super) async fn run_scenario(&mut self, round: &Round, after: usize) -> Result<Injection> {
        let requests = self.scenario_requests(round, after);
        ensure!(
            !requests.others.is_empty(),
            "the store has accepted no request with {{key}}, {{prefix}} or {{id}}, so the scenario has no load"
        );
        let scenario = &round.faults[after - 1];
        let (injection, responses) = self.testbed.run_scenario(scenario, self.writer, requests).await?;
        for response in responses {
            self.ledger
                .request(response.owner, response.request, response.outcome);
        }
        Ok(injection)
    }

    /// A script has the requests that were sent during its scenario. An empty sequence becomes a copy.
    fn scenario_requests(&self, round: &Round, after: usize) -> ScenarioRequests {
        let given = |all: &Vec<Request>| with_keys(all, |it| it.after == after);
        let mut others = self.accepted_sequences();
        if others.is_empty() {
            others.extend(round.sequences.iter().filter_map(given));
        }
        let mut copies = others.iter().cycle();
        let mut requests = ScenarioRequests::default();
        let sent = &self.ledger.rounds[self.keys.0].sequences;
        for (sequence, planned) in round.sequences.iter().enumerate() {
            let due = match planned.is_empty() && sent[sequence].is_empty() {
                true => copies.next().cloned(),
                false => given(planned),
            };
            let Some(mut due) = due else { continue };
            due.iter_mut().for_each(|it| it.after = after);
            let owner = Owner {
                round: self.keys.0,
                sequence,
            };
            requests.compared.push_back((owner, due));
        }
        requests.others = others;
        requests
    }

    /// Waits until the store serves again. Then compares the earlier keys with the dump from before the scenario, and
    /// the newer ones between the replicas. `marker` is the number of the marker's sequence.
    pub(super) async fn compare_after_scenario(
        &mut self,
        marker: usize,
        after: usize,
        is_baseline: bool,
    ) -> Result<()> {
        self.find_writer().await?;
        self.confirm_requests(Scope::Keys).await?;
        let copies = self.send_last_copies(after).await?;
        self.send_marker(marker).await?;
        self.compare(after, false, false).await?;
        self.compare(after, true, is_baseline).await?;
        self.compare_copies(&copies).await
    }

    /// Repeats each sequence that the store accepted whole, both before the scenario and during it.
    async fn send_last_copies(&mut self, after: usize) -> Result<Vec<Copies>> {
        let round = self.keys.0;
        let owner = |sequence| Owner { round, sequence };
        let mut originals = BTreeMap::<Vec<&str>, usize>::new();
        let mut repeats = BTreeMap::<usize, (Owner, Vec<Request>)>::new();
        let mut all = Vec::new();
        for (sequence, requests) in self.ledger.rounds[round].sequences.iter().enumerate() {
            let accepted = requests.iter().filter(|it| it.is_accepted && it.has_key());
            let texts = Vec::from_iter(accepted.map(|it| it.text.as_str()));
            if requests.iter().any(|it| it.after < after) {
                originals.insert(texts, sequence);
            } else if let Some(original) = originals.get(&texts)
                && texts.len() == requests.len()
                && !texts.is_empty()
            {
                let unused = owner(self.keys.1 + self.probes + repeats.len());
                let (last, _) = repeats.entry(*original).or_insert((unused, requests.clone()));
                all.push(Copies {
                    before: owner(*original),
                    during: owner(sequence),
                    after: *last,
                });
            }
        }
        self.probes += repeats.len();
        for response in self
            .testbed
            .send(self.writer, repeats.into_values().collect())
            .await?
        {
            if response.outcome != Outcome::Ok {
                all.retain(|it| it.after != response.owner);
            }
            self.ledger
                .request(response.owner, response.request, response.outcome);
        }
        Ok(all)
    }

    /// Looks for a write of the scenario that every replica has lost. A random request can have the same effect, so that
    /// is only a doubt.
    async fn compare_copies(&mut self, copies: &[Copies]) -> Result<()> {
        let keys = (self.keys.0, self.keys.1 + self.probes);
        let dumped = self.testbed.dump(self.writer, keys, &[]).await;
        let (dump, _) = dumped.map_err(|error| anyhow!("a dump fails: {error:.300}"))?;
        if let Some(change) = odd_copy(&dump, copies) {
            let Change { path, from, to } = &change;
            self.doubts.push(format!(
                "a write of the scenario may be lost: {path} is {to}, but the same requests left {from} before and \
                 after the scenario. Confirm it with a built-in workload. If their effect may vary, list such a \
                 request in `except` of [exercise], or \"{}\" in `ignore`",
                change.field()
            ));
        }
        Ok(())
    }
}
