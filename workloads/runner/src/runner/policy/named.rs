//! Tracks the faults that the user named, in `--nemesis` or in a plan. A run that does not complete them is unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nemesis::fault::effect::ProcessChange;
use nemesis::{Applied, FaultKind, FaultSpec, NodeId};

use crate::config::Settings;
use crate::config::schedule::{Schedule, Turn, changes_version};

/// How long a named rolling restart stays active after its last node is due.
const LAST_RESTART: Duration = Duration::from_millis(500);

pub(crate) struct NamedFaults<'a> {
    config: &'a Settings,
    /// Each name, with the faults of which one must complete.
    names: Vec<(String, Vec<FaultSpec>)>,
    /// The faults that took effect, and when each is complete.
    done: Vec<(FaultSpec, Duration)>,
    /// The planned families that have had no effect. The analysis reports those by itself.
    unseen: BTreeSet<String>,
    versions: BTreeMap<NodeId, usize>,
    /// The reasons for which storms were incomplete.
    shortfalls: Vec<String>,
}

impl<'a> NamedFaults<'a> {
    /// `names` is the result of [`Settings::named_faults`].
    pub(crate) fn new(
        config: &'a Settings,
        mut names: Vec<(String, Vec<FaultSpec>)>,
        schedule: &Schedule,
    ) -> Self {
        for fault in schedule.owed().filter(|_| config.plan.is_some()) {
            if !names.iter().any(|(_, faults)| faults.contains(fault)) {
                names.push((fault.to_string(), vec![fault.clone()]));
            }
        }
        Self {
            config,
            names,
            done: Vec::new(),
            shortfalls: Vec::new(),
            unseen: schedule.owed().map(FaultSpec::label).collect(),
            versions: (1..=config.nodes)
                .map(|number| (NodeId::numbered(number), 0))
                .collect(),
        }
    }

    /// Notes that the fault of `turn` was applied. Prolongs a named rolling restart until it has reached every node.
    pub(crate) fn applied(&mut self, turn: &mut Turn, applied: &Applied, at: Duration) {
        let mut needs = Duration::ZERO;
        for (node, change) in &applied.effect.processes {
            match (&turn.fault.kind, self.versions.get_mut(node), change) {
                (FaultKind::Upgrade { .. }, Some(version), _) => *version += 1,
                (FaultKind::Downgrade { .. }, Some(version), _) => *version = version.saturating_sub(1),
                (.., ProcessChange::Restart { after }) => needs = needs.max(after.0),
                _ => {}
            }
        }
        let is_planned = self.config.plan.is_some();
        if !is_planned
            && !needs.is_zero()
            && self
                .names
                .iter()
                .any(|(_, faults)| faults.iter().eq([&turn.fault]))
        {
            turn.lasting = turn.lasting.max(needs + LAST_RESTART);
        }
        if applied.bit {
            self.unseen.remove(&turn.fault.label());
        }
        // A plan may target a node that is already down, and such a node still changes its version.
        if applied.bit || applied.idle && (is_planned || changes_version(&turn.fault)) {
            self.done.push((turn.fault.clone(), at + needs.min(turn.lasting)));
        }
    }

    /// Notes that a storm has ended, with the reason if it was incomplete.
    pub(crate) fn stormed(&mut self, storm: &FaultSpec, shortfall: Option<String>) {
        self.done.push((storm.clone(), Duration::ZERO));
        self.shortfalls.extend(shortfall);
    }

    /// How often `fault` must take effect. An upgrade or a downgrade needs all its steps.
    fn required(&self, fault: &FaultSpec) -> usize {
        match &self.config.plan {
            _ if !changes_version(fault) => 1,
            Some((_, plan)) => plan
                .steps
                .iter()
                .filter(|step| step.fault == *fault)
                .count()
                .max(1),
            None => self.config.nodes * self.config.system.node.upgrades.len(),
        }
    }

    /// A sentence for each name that is not completed at `now`.
    pub(crate) fn incomplete(&self, now: Duration) -> Vec<String> {
        let advice = match self.config.open_ended {
            true => "See the skipped faults, or increase --extend-to",
            false => "Increase or omit --time-limit",
        };
        let sentence = |(name, faults): &(String, Vec<FaultSpec>)| {
            let done = self
                .done
                .iter()
                .filter(|(fault, at)| faults.contains(fault) && *at <= now)
                .count();
            let required = self.required(&faults[0]);
            if done >= required {
                None
            } else if changes_version(&faults[0]) {
                Some(format!(
                    "`{name}` completed {done} of {required} steps: {}. {advice}",
                    self.programs()
                ))
            } else {
                let advice = match faults
                    .iter()
                    .all(|it| it.trigger.as_ref().is_some_and(|when| when.within.is_some()))
                {
                    true => "Its event must occur within the trigger's `within`; see the skipped faults",
                    false => advice,
                };
                let is_reported = faults.iter().any(|fault| self.unseen.contains(&fault.label()));
                (!is_reported).then(|| format!("`{name}` was requested, but never completed. {advice}"))
            }
        };
        self.names
            .iter()
            .filter_map(sentence)
            .chain(self.shortfalls.clone())
            .collect()
    }

    /// The program that each node runs.
    fn programs(&self) -> String {
        let system = &self.config.system;
        let each = self.versions.iter().map(|(node, version)| {
            let upgrade = system.node.upgrades.iter().take(*version).next_back();
            let program = upgrade.map_or_else(|| system.program(), |word| system.fill_program(word));
            format!("{node} runs {}", program.display())
        });
        Vec::from_iter(each).join(", ")
    }
}

#[cfg(test)]
mod tests {
    use nemesis::fault::effect::Effect;
    use rand::SeedableRng;

    use super::*;

    /// The reasons for unknown at `second`, in a run with three nodes and two versions that applied the `done` faults at 0.
    fn incomplete(names: &str, done: &[&str], second: u64) -> Vec<String> {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, versions) = (
            folder.path().join("system.toml"),
            "program = 'old'\nupgrades = ['new']",
        );
        let system =
            include_str!("../../../../../systems/kvnode.toml").replace("cargo = \"kvnode\"", versions);
        std::fs::write(&file, system).expect("written");
        let settings = |flags: &str| {
            let line = format!(
                "--nodes 3 --seed 1 --time-limit 5s --system {} {flags}",
                file.display()
            );
            Settings::typed(&line).expect("consistent")
        };
        let config = settings(&format!(
            "--nemesis {}",
            names.replace("STANDARD", &settings("").nemesis.join(","))
        ));
        let schedule = Schedule::of(&config).expect("long enough");
        let mut named = NamedFaults::new(&config, config.named_faults().expect("known"), &schedule);
        for (number, name) in done.iter().enumerate() {
            let fault = nemesis::plan::specs_named(name).expect("a fault").remove(0);
            let mut nodes = Vec::from_iter((1..=3).map(NodeId::numbered));
            if changes_version(&fault) {
                nodes = vec![nodes.remove(number % 3)];
            }
            let mut rng = rand::rngs::ChaCha8Rng::seed_from_u64(1);
            let (effect, description) =
                Effect::resolve(&fault.kind, &nodes, nodes.first(), &mut rng).expect("it fits");
            let applied = Applied {
                id: nemesis::FaultId(1),
                fault: fault.clone(),
                description,
                effect,
                seen: Vec::new(),
                bit: true,
                idle: false,
                over: false,
                took_ms: 0,
            };
            named.applied(
                &mut Turn {
                    fault,
                    ..schedule.turns[0].clone()
                },
                &applied,
                Duration::ZERO,
            );
        }
        named.incomplete(Duration::from_secs(second))
    }

    #[test]
    fn half_an_upgrade_lists_each_version() {
        let reasons = incomplete("upgrade,downgrade", &["upgrade"; 2], 5);
        assert!(
            reasons[0].starts_with("`upgrade` completed 2 of 3 steps: n1 runs new, n2 runs new, n3 runs old"),
            "{reasons:?}"
        );
        assert!(
            reasons[1].starts_with("`downgrade` completed 0 of 3"),
            "{reasons:?}"
        );
        assert_eq!(incomplete("upgrade", &["upgrade"; 3], 5), [""; 0]);
    }

    #[test]
    fn every_name_must_complete_except_in_the_standard_set() {
        for (names, done, second, missing) in [
            ("kill-one,kill-all", "kill-one", 5, Some("kill-all")),
            ("kill", "kill-one", 5, None),
            ("STANDARD", "kill-one", 5, None),
            ("rolling-restart", "rolling-restart", 3, Some("rolling-restart")),
            ("rolling-restart", "rolling-restart", 5, None),
        ] {
            let reasons = incomplete(names, &[done], second);
            let reported = Vec::from_iter(reasons.iter().filter_map(|reason| reason.split('`').nth(1)));
            assert_eq!(reported, Vec::from_iter(missing), "{names}");
        }
    }
}
