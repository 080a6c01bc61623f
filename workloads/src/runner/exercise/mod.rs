//! The load of the workload `exercise`: chooses the rounds of the search, and then those that shrink its differences.

mod round;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::{FaultKind, FaultSpec, Target};

use super::workers::Workers;
use super::{Recording, Run};
use crate::analysis::Note;
use crate::exercise::{
    Case, Difference, IDLE, LARGEST_DUMP, Purpose, Round, Script, Sequences, Shrinker, as_kill,
};
use crate::record::folder::write_whole;
use round::Session;

/// The default number of sequences in a round.
const SEQUENCES: usize = 30;
/// No further trial starts this long after the search. `workloads reduce` continues from there.
const SHRINKING: Duration = Duration::from_secs(60);

impl Run<'_> {
    /// Runs the load and its faults. Returns the last note of the history, unless a signal came.
    pub(super) async fn exercise(&self, workers: &Workers, recording: &Recording) -> Result<Option<Note>> {
        let (config, recorder, signals) = (self.config, &recording.recorder, &workers.signals);
        let mut session = Session::new(self, workers)?;
        let script = config.script.as_deref().map(Script::read).transpose()?;
        let mut sequences = session
            .exerciser
            .sequences(&self.cluster.serving()[0], config.seed)
            .await?;
        let mut stop = recording.stop.subscribe();
        let load = async {
            session.play(&control(Vec::new()), Duration::ZERO).await?;
            if let Some(script) = script {
                session.marker = script.marker;
                for round in &script.rounds {
                    session.play(round, Duration::ZERO).await?;
                }
                if !script.shrink {
                    return anyhow::Ok(());
                }
            } else {
                session.search(&mut sequences).await?;
            }
            session.shrink(|line| recording.live.say(line)).await
        };
        let result = tokio::select! {
            result = load => result,
            _ = stop.wait_for(|it| *it) => Ok(()),
            _ = signals.first() => Ok(()),
        };
        if let Err(error) = result {
            Note::Incomplete {
                why: format!("{error:#}"),
            }
            .record(recorder, "incomplete");
        }
        session.executed.length.0 = session.now() + Duration::from_secs(1);
        write_whole(&self.dir.join("plan.json"), session.executed.to_json().as_bytes())?;
        let cut_short = recording.cut_short(signals, false);
        Note::LoadOver { cut_short }.record(recorder, "load-over");
        if signals.came().is_some() {
            return Ok(None);
        }
        let (not_ready, _) = self.heal(&workers.client, super::READY_AGAIN, recorder).await;
        Note::Healed { not_ready }.record(recorder, "healed");
        Ok(Some(Note::Over {
            unread: 0,
            replicas: Vec::new(),
        }))
    }
}

/// A round without requests.
fn control(faults: Vec<FaultSpec>) -> Round {
    Case {
        faults,
        requests: Vec::new(),
    }
    .into_round(Purpose::Control)
}

fn is_upgrade(fault: &FaultSpec) -> bool {
    matches!(fault.kind, FaultKind::Upgrade { .. })
}

impl Session<'_> {
    fn sequences(&self) -> usize {
        self.exerciser
            .table
            .sequences
            .map_or(SEQUENCES, |it| it.get().into())
    }

    /// Gives each fault a round in turn. In every second pass, another fault also interrupts the sequences.
    async fn search(&mut self, generator: &mut Sequences) -> Result<()> {
        let config = self.config;
        let (mut faults, stop) = (
            config.families.concat(),
            FaultSpec::from(FaultKind::Stop { target: Target::All }),
        );
        // A known bug that needs a power failure would hide those that a kill shows.
        if !config.known_bugs().is_empty() && faults.iter().all(|it| it.kind.name() != "kill") {
            let kill = faults.iter().find_map(as_kill);
            faults.splice(..0, kill);
        }
        let restart = faults
            .iter()
            .find(|it| ["kill", "stop"].contains(&it.kind.name()));
        let restart = restart.or(config.system.uses_disk().then_some(&stop));
        let count = if generator.are_separate() {
            self.sequences()
        } else {
            1
        };
        let (turns, mut sent) = (faults.len().max(1), 0);
        for (pass, turn) in (0..).map(|number: usize| (number / turns, number % turns)) {
            let limit = if pass == 0 {
                config.longest_load()
            } else {
                config.time_limit
            };
            // A dump of the whole store grows with each round.
            let is_full = pass > 0 && self.dump_size > LARGEST_DUMP / 2;
            let is_over = self.now() > limit || is_full || config.ops.is_some_and(|ops| sent >= ops);
            if is_over && sent > 0 || !self.ledger.unstable.is_empty() {
                break;
            }
            let mut round = Round::default();
            if pass % 2 == 1 {
                round.faults.extend(
                    faults
                        .get(generator.below(turns))
                        .filter(|it| !is_upgrade(it))
                        .cloned(),
                );
            }
            for _ in 0..count {
                let mut requests = generator.draw();
                let cut = generator.below(requests.len());
                requests[cut..]
                    .iter_mut()
                    .for_each(|it| it.after = round.faults.len());
                // One request for the whole store, such as a checkpoint, can hide the differences of all sequences.
                if count > 1 && (pass + turn) % 2 == 1 {
                    requests.retain(|it| it.text.contains("{prefix}") || it.text.contains("{id}"));
                }
                sent += requests.len() as u64;
                round.sequences.push(requests);
            }
            if let Some(fault) = faults.get(turn) {
                let is_newest = is_upgrade(fault) && pass >= config.system.deployment.upgrades.len();
                round
                    .faults
                    .push(if is_newest { stop.clone() } else { fault.clone() });
                round.faults.extend(fault.kind.action().and(restart).cloned());
            }
            self.play(&round, Duration::ZERO).await?;
            generator.learn(self.ledger.reached());
            // A difference that belongs to no key would show in all later rounds too.
            if self.ledger.differences.iter().any(|it| !it.has_key()) {
                round.faults.retain(|it| !is_upgrade(it));
                return self.play(&control(round.faults), IDLE).await;
            }
        }
        Ok(())
    }

    /// Shrinks one difference of each kind, until the shrunk ones stand for all.
    async fn shrink(&mut self, say: impl Fn(&str)) -> Result<()> {
        let (started, mut tried, mut controlled) = (Instant::now(), BTreeSet::new(), BTreeSet::new());
        let kill = self
            .config
            .families
            .concat()
            .into_iter()
            .find(|it| it.kind.name() == "kill");
        let mut stripped = Vec::new();
        loop {
            let (mut shrinkers, mut idle, mut wait) = (Vec::new(), control(Vec::new()), IDLE);
            for difference in self.ledger.findings() {
                let is_open = self.ledger.culprit(&difference).is_none()
                    && tried.insert((difference.round, difference.sequence));
                let Some(case) = self.ledger.case(&difference).filter(|_| is_open) else {
                    continue;
                };
                // The time that the faults took may be all that the change needs.
                if !difference.comparison.follows_requests && controlled.insert(difference.field()) {
                    idle.sequences.push(case.requests.clone());
                    wait = wait.max(Duration::from_nanos(
                        difference.between.1.0 - difference.between.0.0,
                    ));
                }
                if !case.faults.iter().any(is_upgrade) && self.sequences() > 1 {
                    shrinkers.push(Shrinker::new(difference.field(), case));
                }
            }
            if idle.sequences.len() > 1 {
                idle.sequences.iter_mut().flatten().for_each(|it| it.after = 0);
                self.play(&idle, wait).await?;
            }
            shrinkers.retain(|it| !self.ledger.unstable.contains_key(&it.field));
            if shrinkers.is_empty() || started.elapsed() > SHRINKING {
                // A known bug must not excuse a sequence that merely contains its request.
                let mut cases = self.ledger.without_culprits();
                cases.retain(|it| !stripped.contains(it) && !it.faults.iter().any(is_upgrade));
                if cases.is_empty() || self.config.known_bugs().is_empty() {
                    return Ok(());
                }
                self.try_cases(&cases, Purpose::Trial).await?;
                stripped.append(&mut cases);
                continue;
            }
            let fields = Vec::from_iter(shrinkers.iter().map(|it| it.field.as_str())).join(", ");
            say(&format!(
                "{:>6.1} s  shrinking the differences in {fields}",
                self.now().as_secs_f64()
            ));
            while shrinkers.iter().any(|it| !it.is_done) && started.elapsed() < SHRINKING {
                let open = Vec::from_iter(shrinkers.iter_mut().filter(|it| !it.is_done));
                let candidates = Vec::from_iter(open.iter().map(|it| it.candidates(kill.as_ref())));
                let mut results = self
                    .try_cases(&candidates.concat(), Purpose::Trial)
                    .await?
                    .into_iter();
                for (shrinker, own) in open.into_iter().zip(&candidates) {
                    let same = |found: Option<Difference>| {
                        self.ledger.case(&found.filter(|it| it.has(&shrinker.field))?)
                    };
                    let own = Vec::from_iter(results.by_ref().take(own.len()).map(same));
                    shrinker.advance(own);
                }
            }
            let shrunk = Vec::from_iter(shrinkers.into_iter().filter(|it| it.is_done).map(|it| it.best));
            self.try_cases(&shrunk, Purpose::Shrunk).await?;
        }
    }

    /// The difference of each case. Those with the same faults share a round.
    async fn try_cases(&mut self, cases: &[Case], purpose: Purpose) -> Result<Vec<Option<Difference>>> {
        let (mut results, mut left) = (vec![None; cases.len()], Vec::from_iter(0..cases.len()));
        while let Some(first) = left.first() {
            let faults = cases[*first].faults.clone();
            let alike = left.iter().copied().filter(|it| cases[*it].faults == faults);
            let chosen = Vec::from_iter(alike.take(3 * self.sequences()));
            left.retain(|it| !chosen.contains(it));
            let sequences = chosen.iter().map(|it| cases[*it].requests.clone()).collect();
            let earlier = self.ledger.differences.len();
            self.play(
                &Round {
                    purpose,
                    faults,
                    sequences,
                },
                Duration::ZERO,
            )
            .await?;
            for difference in &self.ledger.differences[earlier..] {
                if let Some(sequence) = difference.sequence {
                    results[chosen[sequence]] = Some(difference.clone());
                }
            }
        }
        Ok(results)
    }
}
