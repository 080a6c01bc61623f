//! Builds the entries of the scheduler's lists (scenarios, storms and holds) from `table.rs` and the supported
//! workloads, and counts how often each entry was tried.

use std::time::Duration;

use ordeal_model::Stress;

use super::Search;
use super::avoid::is_hidden_by_known_bug;
use super::goals::{Goal, goals};
use super::schedule::{List, Slot, Tries};
use super::table::Sizes;
use crate::campaign::hunt::runs::experiment::{Entry, Experiment, Scenario};
use crate::campaign::hunt::space::faults::FaultSet;
use crate::campaign::hunt::space::{Supported, nodes};

/// How many more runs an item of the checklist gets than its scenario has turns.
const RETRIES: usize = 3;

/// An entry of a list: a row of the table on one cluster size, or a workload other than the main one.
#[derive(Clone)]
pub(in crate::campaign::hunt) struct Choice<'a> {
    pub(in crate::campaign::hunt) list: List,
    /// Its name in the closing table.
    pub(in crate::campaign::hunt) name: String,
    /// Whether the entry exists to try a workload, rather than a row of the table. Such an entry is not repeated,
    /// because the repeats of other entries choose among the workloads at random.
    pub(in crate::campaign::hunt) is_workload: bool,
    /// Whether it is a scenario that goes before the others.
    pub(super) is_early: bool,
    /// Whether an open item of the checklist needs a run of it.
    pub(in crate::campaign::hunt) is_owed: bool,
    /// Whether it has had a conclusive try.
    pub(in crate::campaign::hunt) is_done: bool,
    /// How long the runs of its first try are expected to take, if it has had none.
    pub(in crate::campaign::hunt) cost: Duration,
    pub(super) tries: Tries,
    /// The scenario of the entry's first try, which also uses `workload` and the cluster size of `set`. `None` for a
    /// workload that needs no particular scenario.
    pub(super) scenario: Option<Scenario>,
    pub(super) workload: &'a Supported,
    pub(super) set: &'a FaultSet,
    /// Whether the entry's repeats keep the cluster size of `set`.
    pub(super) is_size_fixed: bool,
}

impl Choice<'_> {
    pub(in crate::campaign::hunt) fn slot(&self) -> Slot {
        (self.list, self.tries)
    }

    pub(in crate::campaign::hunt) fn is_repeat(&self) -> bool {
        matches!(self.tries, Tries::Some(_))
    }

    pub(super) fn is_scheduled(&self) -> bool {
        !(self.is_workload && self.is_repeat())
    }
}

/// Returns how often an entry was tried, where one try takes `turns` runs. `all` is the number of its runs, `first` the
/// number of those that used the workload of its first try, and `done` the number of those `first` runs that were
/// conclusive. An inconclusive first try gets one more.
fn tries(all: usize, first: usize, done: usize, turns: usize) -> Tries {
    match first - done {
        0 if done < turns => Tries::None,
        1 if done < turns => Tries::Failed,
        _ => Tries::Some(all / turns),
    }
}

impl<'a> Search<'a> {
    /// Returns the entries that the system allows. Rows marked `is_first` come first. Next are the workloads that test a
    /// feature of their own, and what else the checklist needs, and then the other rows. Each of these two groups
    /// begins with its cheapest entry. Workloads whose feature another workload already covers come last.
    pub(in crate::campaign::hunt) fn items(&self) -> Vec<Choice<'a>> {
        let scenarios = Scenario::all().filter(|it| self.is_open(*it));
        let mut items = Vec::from_iter(scenarios.flat_map(|it| self.items_of(it)));
        let others = self.workloads().into_iter().skip(1);
        items.extend(others.filter_map(|it| self.item_of_workload(it)));
        for goal in goals(self.space, self.past)
            .iter()
            .filter(|it| self.needs_run(it))
        {
            self.add_owed(goal, &mut items);
        }
        // A sweep takes many runs, so the early ones take turns.
        let swept = |scenario: Scenario| match scenario.row().list {
            Some(List::Holds) => self
                .runs(|it| it.includes(scenario))
                .map(|it| it.experiment.length.0)
                .sum(),
            _ => Duration::ZERO,
        };
        items.sort_by_key(|it| match it.scenario {
            Some(_) if it.is_workload => (1, it.cost),
            Some(scenario) if (scenario.row().is_first)(self.space) => (0, swept(scenario)),
            Some(_) if it.is_owed => (1, it.cost),
            Some(_) => (2, it.cost),
            None => (3, Duration::ZERO),
        });
        items
    }

    /// Whether `goal` is open, has tries left, and no run in progress aims at it.
    pub(in crate::campaign::hunt) fn needs_run(&self, goal: &Goal<'_>) -> bool {
        let (finished, running) = self.past.split_at(self.past.len() - self.running as usize);
        let is_settled = finished.iter().any(|it| it.observation.has_ticked(&goal.item))
            || is_hidden_by_known_bug(goal, finished);
        if is_settled || running.iter().any(|it| goal.is_aim_of(&it.experiment)) {
            return false;
        }
        let pace = self.pace(self.space.sizes[0].nodes);
        let row = goal.scenario.filter(|it| !it.is_own()).map(Scenario::row);
        let turns = row.map_or(1, |it| (it.turns)(self.space, &pace, finished));
        let tries = finished
            .iter()
            .filter(|it| goal.is_aim_of(&it.experiment) && !it.is_cut_short());
        tries.count() < turns.max(1) + RETRIES
    }

    /// Marks the entry whose first try would tick `goal`, or adds one. Does nothing if no run could.
    fn add_owed(&self, goal: &Goal<'a>, items: &mut Vec<Choice<'a>>) -> Option<()> {
        let is_aimed = |it: &Choice<'_>| {
            goal.scenario
                .map_or(it.is_workload, |wanted| it.scenario == Some(wanted))
                && goal
                    .workload
                    .is_none_or(|wanted| wanted.workload == it.workload.workload)
        };
        if !items.iter().any(is_aimed) {
            let (scenario, workload) = goal.scenario.zip(goal.workload)?;
            let mut usable = self.workloads_for(scenario).into_iter();
            usable.find(|it| it.workload == workload.workload)?;
            let usual = items
                .iter()
                .find(|it| it.scenario == Some(scenario) && !it.is_workload)?;
            let has_run = self.runs(|it| goal.is_aim_of(it)).next().is_some();
            items.push(Choice {
                is_workload: true,
                is_early: false,
                cost: self.first_cost(scenario, workload, usual.set)?,
                tries: if has_run { Tries::Failed } else { Tries::None },
                workload,
                ..usual.clone()
            });
        }
        let item = items.iter_mut().find(|it| is_aimed(it))?;
        if item.is_repeat() {
            item.cost = self.first_cost(item.scenario?, item.workload, item.set)?;
            item.tries = Tries::Failed;
        }
        item.is_owed = true;
        Some(())
    }

    /// The entries of a row, one for each of its cluster sizes.
    fn items_of(&self, scenario: Scenario) -> Vec<Choice<'a>> {
        let (row, sizes, workloads) = (scenario.row(), self.sizes(), self.workloads_for(scenario));
        let preferred = workloads.iter().find(|it| (row.prefers)(self.space, it));
        let (Some(list), Some(&workload)) = (row.list, preferred.or(workloads.first())) else {
            return Vec::new();
        };
        let (usual, single) = (sizes[0], sizes.iter().copied().find(|set| set.nodes == 1));
        let mut sets = match row.sizes {
            Sizes::Usual => vec![usual],
            Sizes::OfRun if !self.space.config.system.scope.nodes.is_empty() => vec![usual],
            Sizes::Largest | Sizes::OfRun => {
                Vec::from_iter(sizes.iter().copied().max_by_key(|set| set.nodes))
            }
            Sizes::Single => vec![single.unwrap_or(usual)],
            Sizes::UsualAndSingle => Vec::from_iter([usual].into_iter().chain(single)),
            Sizes::Each => sizes,
        };
        sets.dedup_by_key(|set| set.nodes);
        let is_size_fixed = sets.len() > 1;
        let item = |set: &'a FaultSet| {
            let is_own = |it: &Experiment| it.includes(scenario) && (!is_size_fixed || it.nodes == set.nodes);
            // A user's scenario may name its own workload.
            let is_first = |it: &Experiment| {
                is_own(it) && (scenario.is_own() || it.workload == workload.workload.name())
            };
            // A run that the budget has cut short counts for nothing.
            let first = self.runs(is_first).filter(|it| !it.is_cut_short()).count();
            let done = self
                .runs(is_first)
                .filter(|it| it.is_conclusive() && it.reached(scenario))
                .count();
            let turns = (row.turns)(self.space, &self.pace(set.nodes), self.past).max(1);
            let cost = match turns.saturating_sub(done) {
                0 => Duration::ZERO,
                left => self.first_cost(scenario, workload, set)? * left as u32,
            };
            Some(Choice {
                list,
                name: match is_size_fixed {
                    true => format!("{scenario} on {}", nodes(set.nodes)),
                    false => scenario.to_string(),
                },
                is_workload: false,
                is_early: list == List::Scenarios && (row.is_first)(self.space),
                is_owed: false,
                is_done: done >= turns,
                cost,
                tries: tries(self.runs(is_own).count(), first, done, turns),
                scenario: Some(scenario),
                workload,
                set,
                is_size_fixed,
            })
        };
        sets.into_iter().filter_map(item).collect()
    }

    /// Returns the list entry for a workload. Its first try uses the scenario that offers the [`Stress`] that the
    /// workload needs, or else the one that offers races.
    fn item_of_workload(&self, workload: &'a Supported) -> Option<Choice<'a>> {
        let (name, set) = (workload.workload.name(), self.sizes()[0]);
        let runs = Vec::from_iter(self.runs(|it| it.workload == name));
        let done = runs.iter().filter(|it| Entry::is_conclusive(it)).count();
        let offering =
            |stress| Scenario::all().find(|it| it.row().offers == Some(stress) && self.is_open(*it));
        let mut suitable = (workload.stress.into_iter().chain([Stress::Races])).filter_map(offering);
        let (scenario, cost) = suitable.find_map(|it| Some((it, self.first_cost(it, workload, set)?)))?;
        Some(Choice {
            list: List::Scenarios,
            name: name.to_owned(),
            is_workload: true,
            is_early: false,
            is_owed: false,
            is_done: done > 0,
            cost: if done > 0 { Duration::ZERO } else { cost },
            tries: tries(runs.len(), runs.len(), done, 1),
            scenario: workload.stress.map(|_| scenario),
            workload,
            set,
            is_size_fixed: false,
        })
    }
}
