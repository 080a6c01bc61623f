//! Checks that requests have the same effect after a fault as before it. A store that ignores some writes, or applies
//! them wrongly, may do so on all nodes alike, and then has equal dumps.
//!
//! A few short sequences are the *samples*. Each is sent many times on new keys: before the first fault, and after the
//! first fault of each kind. A request may have a random effect, so a copy that differs is only a doubt.

use std::time::Duration;

use anyhow::Result;
use nemesis::FaultSpec;
use ordeal_cluster::TOO_LARGE;
use ordeal_model::{Change, Dump, Effect, IDLE, Owner, abridged};

use super::round::{Exerciser, failing_dump};
use super::samples::{LONGEST_COPYING, Sample, candidates, ends_accepted, has_half, is_comparable};
use super::testbed::Testbed;

/// The most samples that end with an accepted request, and with a refused one.
const MOST_ACCEPTED: usize = 4;
const MOST_REFUSED: usize = 2;
/// The copies of each sample. They show a bug that hits one request in twenty, 99 times in 100.
const COPIES: usize = 100;
/// After this time, half of the copies are enough.
const USUAL_COPYING: Duration = Duration::from_secs(3);
/// The wait after the store has refused copies or a dump.
const BACKOFF: Duration = Duration::from_secs(1);

impl<T: Testbed> Exerciser<T> {
    /// Compares the effects of the samples, if a new kind of fault has been injected. It waits up to `limit` for enough
    /// copies.
    pub(super) async fn compare_effects(&mut self, limit: Duration) -> Result<()> {
        let Some(fault) = self.injected.last().map(FaultSpec::label) else {
            return Ok(());
        };
        if self.effects.known.is_empty() || self.effects.compared.contains(&fault) {
            return Ok(());
        }
        let samples = Vec::from_iter(self.effects.known.iter().map(|(sample, _)| sample.clone()));
        let copies = self.send_copies(&samples, COPIES, limit).await?;
        let Some(dump) = self.dump_copies(Duration::ZERO).await else {
            return Ok(());
        };
        self.doubt_exception(dump, &copies, &format!("after `{fault}`"))
            .await;
        if !limit.is_zero() || has_half(&samples, &copies, COPIES) {
            self.effects.compared.insert(fault);
        }
        Ok(())
    }

    /// Doubts the run if one of the `copies` of the known samples has had another effect.
    async fn doubt_exception(&mut self, dump: Dump, copies: &[Vec<Owner>], when: &str) {
        let exception = |known: &[(Sample, Effect)], dump: &Dump| {
            let mut all = known.iter().zip(copies);
            all.find_map(|((sample, effect), copies)| {
                Some(describe(sample, &effect.exception(dump, copies)?, when))
            })
        };
        // The store may apply a request after it has responded, so only a second dump counts against it.
        if exception(&self.effects.known, &dump).is_some()
            && let dump = self
                .dump_copies(IDLE.max(self.options.settle))
                .await
                .unwrap_or(dump)
            && let Some(doubt) = exception(&self.effects.known, &dump)
        {
            self.doubts.push(doubt);
            self.effects.known.clear();
        }
    }

    /// Chooses the samples from the first round's sequences, and learns their effects.
    pub(super) async fn learn_effects(&mut self) -> Result<()> {
        if self.effects.has_sampled || self.options.faults.is_empty() || self.options.is_script {
            return Ok(());
        }
        self.effects.has_sampled = true;
        let mut samples = candidates(&self.ledger.rounds[self.keys.0].sequences);
        samples.truncate(self.options.sequences);
        let wait = if self.is_known_to_lag() {
            self.options.settle
        } else {
            Duration::ZERO
        };
        let tried = self.send_copies(&samples, 1, LONGEST_COPYING).await?;
        let Some(dump) = self.dump_copies(wait).await else {
            return Ok(());
        };
        let leaves_key = |copies: &[Owner]| Effect::of(&dump, copies).is_some_and(|it| it.has_keys());
        let tried = || samples.iter().zip(&tried);
        let accepted = tried().filter(|(sample, copies)| ends_accepted(sample) && leaves_key(copies));
        let refused = tried().filter(|(sample, copies)| !ends_accepted(sample) && !copies.is_empty());
        let chosen = accepted.take(MOST_ACCEPTED).chain(refused.take(MOST_REFUSED));
        let samples = Vec::from_iter(chosen.map(|(sample, _)| sample.clone()));
        let copies = self.send_copies(&samples, COPIES, LONGEST_COPYING).await?;
        let Some(dump) = self.dump_copies(wait).await else {
            return Ok(());
        };
        // A refusal may have come from a limit of the store, and not from the request.
        let accepted = samples
            .iter()
            .zip(&copies)
            .filter(|(sample, _)| ends_accepted(sample));
        let Some(usual @ 1..) = accepted.map(|(_, copies)| copies.len()).max() else {
            return Ok(());
        };
        let mut kept = Vec::new();
        for (sample, copies) in samples.into_iter().zip(copies) {
            if let Some(effect) = Effect::of(&dump, &copies).filter(|_| 2 * copies.len() >= usual) {
                self.effects.known.push((sample, effect));
                kept.push(copies);
            }
        }
        self.doubt_exception(dump, &kept, "before any fault").await;
        Ok(())
    }

    /// Sends each sample about `times` times, and returns the owners of its comparable copies in order. It goes on for up
    /// to `limit` while it lacks half of them.
    async fn send_copies(
        &mut self,
        samples: &[Sample],
        times: usize,
        limit: Duration,
    ) -> Result<Vec<Vec<Owner>>> {
        let started = self.testbed.now();
        let mut copies = vec![Vec::new(); samples.len()];
        let planned = samples.len() * times;
        if planned == 0 {
            return Ok(copies);
        }
        let mut sent = 0;
        loop {
            let size = self.options.sequences.min(planned - sent % planned);
            let turns = Vec::from_iter((sent..sent + size).map(|it| it % samples.len()));
            sent += size;
            let batch = Vec::from_iter(turns.iter().map(|it| (self.new_probe(), samples[*it].clone())));
            let responses = self.testbed.send(self.writer, batch.clone()).await?;
            let mut comparable = 0;
            for (turn, (owner, sample)) in turns.iter().zip(batch) {
                let own = Vec::from_iter(responses.iter().filter(|it| it.owner == owner));
                if is_comparable(&sample, &own, self.injected.is_empty()) {
                    copies[*turn].push(owner);
                    comparable += 1;
                }
            }
            for response in responses {
                self.ledger
                    .request(response.owner, response.request, response.outcome);
            }
            let elapsed = self.testbed.now() - started;
            let is_stuck = comparable < size / 2 || sent >= planned;
            if (is_stuck || elapsed > USUAL_COPYING)
                && (elapsed >= limit || has_half(samples, &copies, times))
            {
                return Ok(copies);
            }
            if is_stuck {
                self.testbed.sleep(BACKOFF).await;
            }
        }
    }

    /// `None`, with a doubt, if the dump fails until the recovery limit.
    async fn dump_copies(&mut self, wait: Duration) -> Option<Dump> {
        self.testbed.sleep(wait).await;
        let keys = (self.keys.0, self.keys.1 + self.probes);
        let deadline = self.testbed.now() + self.testbed.patience();
        loop {
            match self.testbed.dump(self.writer, keys, &[]).await {
                Ok((dump, _)) => return Some(dump),
                // The round's own comparison reports this.
                Err(error) if error == TOO_LARGE => return None,
                Err(error) if self.testbed.now() >= deadline => {
                    let node = &self.options.nodes[self.writer];
                    self.doubts.push(failing_dump(node, &error));
                    return None;
                }
                Err(_) => self.testbed.sleep(BACKOFF).await,
            }
        }
    }
}

fn describe(sample: &Sample, change: &Change, when: &str) -> String {
    let Change { path, from, to } = change;
    let texts = Vec::from_iter(sample.iter().map(|it| abridged(&it.text)));
    // Ignoring whole keys would leave nothing to compare.
    let is_key = path.rsplit('/').next().and_then(Owner::of).is_some();
    let ignore = (!is_key).then(|| format!(", or \"{}\" in `ignore`", change.field()));
    format!(
        "{when}, the requests `{}` had another effect than usual: {path} is {to}, not {from}. Confirm that \
         with a built-in workload. If their effect may vary, list such a request in `except` of [exercise]{}",
        texts.join("; "),
        ignore.unwrap_or_default()
    )
}
