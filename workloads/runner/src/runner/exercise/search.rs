//! Chooses the rounds of a run: reads them from a script, or draws them at random.

use std::time::Duration;

use anyhow::Result;
use ordeal_model::{IDLE, LARGEST_DUMP, Request, Round, Script, Sequences, is_scenario};

use super::options::is_upgrade;
use super::round::{Exerciser, control};
use super::scenario::add_scenario_sequences;
use super::testbed::Testbed;

/// The maximum number of sequences in the final round, which has no faults.
const CLOSING: usize = 10;

impl<T: Testbed> Exerciser<T> {
    pub(super) async fn follow(&mut self, mut script: Script) -> Result<()> {
        if self.options.is_stall_control {
            script.rounds.iter_mut().for_each(Round::remove_faults);
        }
        self.testbed.await_leader().await?;
        self.play(&control(Vec::new()), Duration::ZERO).await?;
        self.marker = script.marker;
        for round in &script.rounds {
            self.play(round, Duration::ZERO).await?;
        }
        if script.shrink {
            self.shrink().await?;
        }
        Ok(())
    }

    /// Plays random rounds, cycling through the faults with one round for each. Ends with a round without faults, which
    /// shows that the store still works after the last fault. A scenario has only one round, since it repeats itself.
    pub(super) async fn search(&mut self, generator: &mut Sequences) -> Result<()> {
        self.testbed.await_leader().await?;
        self.play(&control(Vec::new()), Duration::ZERO).await?;
        let count = if generator.are_separate() {
            self.options.sequences
        } else {
            1
        };
        let (turns, mut sent) = (self.options.faults.len().max(1), 0);
        for (pass, turn) in (0..).map(|number: usize| (number / turns, number % turns)) {
            let options = &self.options;
            if pass > 0 && options.faults.get(turn).is_some_and(is_scenario) {
                if options.faults.iter().all(is_scenario) {
                    break;
                }
                continue;
            }
            let limit = if pass == 0 {
                options.longest_load
            } else {
                options.time_limit
            };
            // Stop before the dump gets too large: a dump of the whole store grows with each round.
            let is_full = pass > 0 && self.dump_size > LARGEST_DUMP / 2;
            let is_over = self.testbed.now() > limit || is_full || options.ops.is_some_and(|ops| sent >= ops);
            // If the dumps contain no keys, stop at the first difference. Without keys to separate the rounds' data,
            // that difference would recur in every later round and hide any other.
            let is_spoilt = !self.ledger.differences.is_empty() && !self.ledger.has_keys;
            if is_over && sent > 0 || is_spoilt || !self.ledger.unstable.is_empty() {
                break;
            }
            self.is_late = options.deadline.is_some_and(|it| self.testbed.now() > it);
            if self.is_late {
                break;
            }
            let round = self.draw_round(generator, count, (pass, turn));
            if round.faults.iter().any(is_scenario) {
                self.control_scenario(&round).await?;
                if !self.ledger.unstable.is_empty() {
                    break;
                }
            }
            self.play(&round, Duration::ZERO).await?;
            sent += self.count_towards_ops(&round);
            generator.learn(self.ledger.reached());
            self.control_unowned_fields().await?;
        }
        self.note_missed_scenarios();
        if !self.injected.is_empty() && self.ledger.unstable.is_empty() {
            let closing = Round {
                sequences: (0..count.min(CLOSING)).map(|_| generator.draw()).collect(),
                ..Round::default()
            };
            self.play(&closing, Duration::ZERO).await?;
        }
        Ok(())
    }

    /// How many requests of the round just played count towards `--ops`. In the control of a stall only the accepted ones
    /// do, because the load of a scenario has hardly any others, and the control must write at least as much.
    fn count_towards_ops(&self, round: &Round) -> u64 {
        if !self.options.is_stall_control {
            return round.sequences.iter().flatten().count() as u64;
        }
        let sent = self.ledger.rounds[self.keys.0].sequences.iter().flatten();
        sent.filter(|it| it.is_accepted).count() as u64
    }

    /// Draws a random round for the fault at index `turn`. `pass` counts the completed cycles through all faults. In
    /// every second pass, an additional random fault is injected partway through the sequences.
    fn draw_round(&self, generator: &mut Sequences, count: usize, (pass, turn): (usize, usize)) -> Round {
        let (faults, mut round) = (&self.options.faults, Round::default());
        if pass % 2 == 1 {
            let any = faults.get(generator.below(faults.len().max(1)));
            round
                .faults
                .extend(any.filter(|it| !is_upgrade(it) && !is_scenario(it)).cloned());
        }
        for _ in 0..count {
            let mut requests = generator.draw();
            let cut = generator.below(requests.len());
            requests[cut..]
                .iter_mut()
                .for_each(|it| it.after = round.faults.len());
            // In every second round, drop the requests without a key. A single whole-store request, such as a
            // checkpoint, can hide the differences of all sequences.
            if count > 1 && (pass + turn) % 2 == 1 {
                requests.retain(Request::has_key);
            }
            round.sequences.push(requests);
        }
        if let Some(fault) = faults.get(turn) {
            let is_newest = is_upgrade(fault) && pass >= self.options.upgrades;
            round.faults.extend(if is_newest {
                self.options.stop.clone()
            } else {
                Some(fault.clone())
            });
            round
                .faults
                .extend(fault.kind.action().and(self.options.restart.clone()));
            if is_scenario(fault) {
                add_scenario_sequences(&mut round);
            }
        }
        round
    }

    /// For each new difference that belongs to no key, repeats its round's faults without any requests. This shows
    /// whether the faults alone cause the difference.
    pub(super) async fn control_unowned_fields(&mut self) -> Result<()> {
        let mut rounds = Vec::new();
        for difference in self.ledger.differences.iter().filter(|it| !it.has_key()) {
            for change in &difference.changes {
                if self.controlled.insert(change.field()) && !rounds.contains(&difference.round) {
                    rounds.push(difference.round);
                }
            }
        }
        for round in rounds {
            let mut faults = self.ledger.rounds[round].faults.clone();
            faults.retain(|it| !is_upgrade(it));
            self.play(&control(faults), IDLE).await?;
        }
        Ok(())
    }
}
