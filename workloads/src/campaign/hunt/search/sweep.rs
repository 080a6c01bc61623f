//! The sweep: the order of the first runs, which try each scenario and each workload once.

use super::{Choice, DEFAULT_RUN, Search};
use crate::campaign::hunt::experiment::{Entry, Experiment, Scenario};
use crate::campaign::hunt::goal::Goal;
use crate::campaign::hunt::pace::Failover;
use crate::campaign::hunt::space::{LONG_WATCH, Supported};
use crate::campaign::hunt::table::TABLE;
use crate::campaign::hunt::walks;

/// The sweep starts with this many scenarios. It then alternates between the remaining scenarios and the workloads that
/// it has yet to try.
const OPENING: usize = 8;
/// The sweep spends at most this many further runs on a goal that it has missed.
const PURSUITS: u32 = 2;

impl<'a> Search<'a> {
    /// Candidates for the next run of the sweep.
    pub(super) fn sweep_runs(&self) -> impl Iterator<Item = Experiment> {
        let (mut random, sweep) = (self.random(0), self.sweep());
        let mut pursuits = Vec::from_iter(
            Goal::ALL
                .into_iter()
                .filter_map(|goal| self.pursuit(goal, &sweep)),
        );
        pursuits.sort_by_key(|((scenario, ..), effort)| {
            *effort > 1 || matches!(scenario, Scenario::Survey | Scenario::Timeouts)
        });
        let all = sweep.into_iter().map(|choice| (choice, 0)).chain(pursuits);
        all.filter_map(move |(choice, effort)| self.run(choice, effort, false, &mut random))
    }

    /// A further attempt at a goal that was missed, and its effort.
    fn pursuit(&self, goal: Goal, sweep: &[Choice<'a>]) -> Option<(Choice<'a>, u32)> {
        let (scenario, main) = (goal.pursuer(), *self.workloads().first()?);
        let is_missed = match goal {
            // Its survey has only the families that are left.
            Goal::Faults => goal.attempts(self.past) > 0,
            // The sweep itself persists, since it needs the failover time.
            Goal::Failover => false,
            _ => self.misses(goal) > 0,
        };
        let is_planned = sweep
            .iter()
            .any(|(it, with, _)| *it == scenario && with.workload != main.workload);
        let effort = 1 + self.runs(|it| it.effort > 0 && it.scenario == scenario).count() as u32;
        (is_missed && !is_planned && effort <= PURSUITS && self.is_open(scenario))
            .then(|| ((scenario, main, self.sizes()[0]), effort))
    }

    /// What remains of the sweep, in order.
    pub(super) fn sweep(&self) -> Vec<Choice<'a>> {
        let (sizes, workloads) = (self.sizes(), self.workloads());
        let (usual, Some(main)) = (sizes[0], workloads.first().copied()) else {
            return Vec::new();
        };
        let sized = |nodes: u8| sizes.iter().copied().find(|set| set.nodes == nodes);
        let largest = sizes.iter().copied().max_by_key(|set| set.nodes).unwrap_or(usual);
        // Operator actions rarely hide a race between clients, so one run looks for both.
        let has_actions = usual.all().iter().any(|fault| fault.kind.action().is_some());
        let scenario_for = |workload: &Supported| match workload.workload.name() {
            LONG_WATCH if usual.nodes > 1 => Scenario::Absence,
            // Not `Actions`: a compaction would remove most of the events that the watches should see.
            "watch" if usual.nodes > 1 => Scenario::Lagging,
            _ if has_actions && !workload.is_transactional() => Scenario::Actions,
            _ => Scenario::Quiet,
        };
        let has = |name: &str| {
            workloads
                .iter()
                .find(|it| it.is_distinct && it.workload.name() == name)
        };
        // list-append finds most of the bugs that the other transactional workloads find, so run those last.
        let transactions = has("list-append");
        let is_covered = |it: &Supported| {
            it.is_transactional() && transactions.is_some_and(|by| by.workload != it.workload)
        };
        let (distinct, similar): (Vec<&Supported>, Vec<_>) = workloads[1..]
            .iter()
            .partition(|it| it.is_distinct && !is_covered(it));
        let distinct = distinct.into_iter();
        let mut distinct = distinct.map(|workload| (scenario_for(workload), workload, usual));
        let mut sweep: Vec<Choice<'a>> = Vec::new();
        let stormy = workloads
            .iter()
            .copied()
            .find(|it| self.space.is_for_storms(it))
            .unwrap_or(main);
        for (place, scenario) in TABLE.iter().map(|row| row.name).enumerate() {
            if place >= OPENING && scenario != Scenario::Catchup {
                sweep.extend(distinct.next());
            }
            match scenario {
                Scenario::Storm => sweep.extend(
                    sizes
                        .iter()
                        .filter(|set| !set.storm.is_empty())
                        .map(|set| (scenario, stormy, *set)),
                ),
                Scenario::Saves => sweep.push((scenario, stormy, usual)),
                Scenario::Stragglers => sweep.push((scenario, main, largest)),
                // Use a transactional workload if there is one, because only a transaction can survive in part.
                Scenario::Tears => {
                    sweep.push((scenario, transactions.unwrap_or(&main), sized(1).unwrap_or(usual)));
                }
                // An absence is the longest scenario. Skip it here if the sweep runs it with the `long-watch` workload.
                Scenario::Absence if has(LONG_WATCH).is_some() => {}
                Scenario::Quiet if self.lease_runs() > 0 => {
                    sweep.extend([Scenario::Timeouts, scenario].map(|it| (it, main, usual)));
                }
                // These scenarios are inserted into the sweep below.
                Scenario::Default | Scenario::Timeouts | Scenario::Exercise => {}
                _ => sweep.push((scenario, main, usual)),
            }
            // Also run an outage on a single node, where no replica hides a write that was acknowledged before it was
            // synced.
            if scenario == Scenario::Elections && usual.nodes > 1 {
                sweep.extend(sized(1).map(|alone| (Scenario::Outage, main, alone)));
            }
        }
        sweep.extend(distinct);
        for exercise in self.workloads_for(Scenario::Exercise) {
            // A system with a leader has more bugs in its protocol than in its formats.
            let failover = sweep
                .iter()
                .position(|(it, ..)| *it == Scenario::Failover && self.space.config.knows_leader());
            sweep.insert(
                failover.map_or(0, |place| place + 1),
                (Scenario::Exercise, exercise, usual),
            );
        }
        sweep.push((Scenario::Timeouts, main, usual));
        let is_untried = |it: &&Supported| {
            self.runs(|run| run.workload == it.workload.name())
                .all(Entry::is_broken)
        };
        sweep.extend(
            similar
                .into_iter()
                .filter(is_untried)
                .map(|it| (Scenario::Quiet, it, usual)),
        );
        let is_due = |(scenario, workload, set): &Choice<'a>| {
            let same = |it: &Experiment| {
                it.includes(*scenario) && it.workload == workload.workload.name() && it.nodes == set.nodes
            };
            let turns = self.runs(|it| it.includes(*scenario)).count();
            match scenario {
                Scenario::Role => turns < set.roles.len(),
                Scenario::Exchanges => {
                    let config = &self.space.config;
                    let roles = config.system.deployment.callers(set.names.len()).len();
                    turns < roles * (1 + usize::from(walks::has_short_lease(config)))
                }
                Scenario::Catchup => turns == 0 && self.space.config.system.snapshot_log.is_some(),
                Scenario::Timeouts => turns < self.lease_runs().max(1),
                // A scenario that its run did not reach gets one more chance.
                _ => self.runs(same).count() < 2 && !self.runs(same).any(|entry| entry.reached(*scenario)),
            }
        };
        sweep.retain(is_due);
        // Postpone a scenario's second run until everything has had its first. Some scenarios are exempt,
        // because each of their runs has a different target or size.
        sweep.sort_by_key(|(scenario, workload, _)| {
            !matches!(
                scenario,
                Scenario::Storm | Scenario::Role | Scenario::Exchanges | Scenario::Timeouts
            ) && self.runs(|it| it.includes(*scenario)).next().is_some()
                && self
                    .runs(|it| it.workload == workload.workload.name())
                    .next()
                    .is_some()
        });
        // The other scenarios need the failover time, so keep trying to measure it with longer faults.
        if matches!(self.pace(usual.nodes).failover, Failover::Unseen(stalled) if !stalled.is_zero())
            && self.runs(|it| it.scenario == Scenario::Failover).count() < 3
        {
            let survey = sweep.iter().position(|(it, ..)| *it == Scenario::Survey);
            sweep.insert(
                survey.map_or(0, |place| place + 1),
                (Scenario::Failover, main, usual),
            );
        }
        if self
            .runs(|it| it.scenario == Scenario::Default)
            .all(Entry::is_broken)
        {
            let standard = sized(DEFAULT_RUN.1).filter(|_| self.space.config.system.scope.nodes.is_empty());
            let opens_with_storms = self.space.expects_failover() && !self.space.is_narrowed;
            sweep.sort_by_key(|(it, ..)| *it != Scenario::Storm);
            let place = sweep.partition_point(|(it, ..)| opens_with_storms && *it == Scenario::Storm);
            sweep.insert(place, (Scenario::Default, main, standard.unwrap_or(usual)));
        }
        sweep.retain(|(scenario, ..)| self.is_open(*scenario));
        sweep
    }
}
