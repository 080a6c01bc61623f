//! Checks that requests still take effect after the faults. A store that acknowledges and ignores them has equal dumps on
//! all nodes.

use anyhow::Result;
use ordeal_model::{IDLE, Request, Round, abridged};

use super::round::Exerciser;
use super::testbed::Testbed;

/// The most distinct sequences that are repeated.
const REPEATED: usize = 10;
/// A random request may empty its key, so a single sequence without an effect shows nothing.
const FEWEST_IGNORED: usize = 2;

impl<T: Testbed> Exerciser<T> {
    /// The accepted requests of the shortest sequences of this round that have left a key.
    pub(super) fn effective_sequences(&self) -> Vec<Vec<Request>> {
        let sequences = &self.ledger.rounds[self.keys.0].sequences;
        let shown = self.ledger.shown_sequences().filter(|(_, is_shown)| *is_shown);
        let accepted = |(number, _): (usize, bool)| {
            let requests = sequences[number].iter().filter(|it| it.is_accepted);
            Vec::from_iter(requests.cloned())
        };
        let mut effective = Vec::from_iter(shown.map(accepted));
        effective.retain(|all| !all.is_empty() && all.iter().all(|it| it.has_key() && it.after == 0));
        effective.sort_by_key(Vec::len);
        effective.truncate(REPEATED);
        effective
    }

    /// Repeats the `effective` sequences on new keys, and doubts the run if several are accepted but leave no key.
    pub(super) async fn require_effects(&mut self, effective: Vec<Vec<Request>>) -> Result<()> {
        if effective.len() < FEWEST_IGNORED {
            return Ok(());
        }
        // A store may ignore only a few writes, so the round is as large as any other.
        let count = self.options.sequences.max(effective.len());
        let round = Round {
            sequences: effective.into_iter().cycle().take(count).collect(),
            ..Round::default()
        };
        self.play(&round, IDLE.max(self.options.settle)).await?;
        let sent = &self.ledger.rounds[self.keys.0].sequences;
        let is_ignored = |(number, is_shown): &(usize, bool)| {
            let accepted = sent[*number].iter().filter(|it| it.is_accepted).count();
            !is_shown
                && round
                    .sequences
                    .get(*number)
                    .is_some_and(|it| it.len() == accepted)
        };
        let ignored = Vec::from_iter(self.ledger.shown_sequences().filter(is_ignored));
        if ignored.len() >= FEWEST_IGNORED {
            let texts = Vec::from_iter(round.sequences[ignored[0].0].iter().map(|it| abridged(&it.text)));
            self.doubts.push(format!(
                "since the faults, {} accepted sequences leave no key, although they did before, such as `{}`. The store \
                 may lose these writes; confirm that with a built-in workload. If their effect may vary, list such a \
                 request in `except` of [exercise]",
                ignored.len(),
                texts.join("; ")
            ));
        }
        Ok(())
    }
}
