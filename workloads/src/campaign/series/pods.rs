//! Runs the tasks of `soak` and `matrix` in the pods of a Kubernetes Job.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use ordeal_runner::{Flag, Privilege, Settings};

use super::{AROUND, Campaign, ManyArgs, NamedRun};
use crate::campaign::kubernetes::{Inputs, Order, Remote};
use crate::campaign::{Edition, Ending, Ran, Trial, Verdict, forget, timeout_of};

/// The pods of a campaign that was given `--on kubernetes`.
#[derive(Debug)]
pub(crate) struct Pods<'a> {
    remote: Remote<'a>,
    /// Whether the user did not choose the faults. Their default depends on the machine, so each pod chooses its own.
    has_default_faults: bool,
    omits_at_once: bool,
}

impl<'a> Pods<'a> {
    /// `None` for a local campaign. `names_faults` is whether the user chose the faults of `configs`.
    pub(crate) fn new(
        kind: &'static str,
        args: &ManyArgs,
        configs: &'a [Settings],
        names_faults: bool,
    ) -> Result<Option<Self>> {
        let Some(jobs) = configs.first().and_then(|config| config.jobs.as_ref()) else {
            return Ok(None);
        };
        for config in configs {
            config.system.require_file("--on kubernetes")?;
        }
        let systems: Vec<&str> = configs.iter().map(|config| config.system_name.as_str()).collect();
        let plan = configs.iter().find_map(|config| config.plan.as_ref());
        let has_default_faults = !names_faults && plan.is_none();
        let remote = Remote {
            kind,
            options: jobs,
            privilege: match has_default_faults {
                true => jobs.privilege.unwrap_or(Privilege::Full),
                false => jobs.privilege_for(configs.iter()),
            },
            inputs: Inputs::collect(&systems, plan.map(|(path, _)| path.as_path()), &jobs.send)?,
            deadline: args.budget.and_then(|budget| Instant::now().checked_add(budget)),
            keep_all: args.keep_all,
            one_system: systems.iter().all(|system| *system == systems[0]),
            fresh: args.fresh,
        };
        Ok(Some(Self {
            remote,
            has_default_faults,
            omits_at_once: args.run.omits(Flag::AtOnce),
        }))
    }

    /// The edition of runs with these settings. Their programs are in the image, and need not be installed here.
    pub(crate) fn edition(&self, mut settings: Vec<String>) -> Edition {
        settings.extend(self.remote.settings());
        let programs = self.remote.inputs.digests.clone();
        Edition { settings, programs }
    }

    /// Prints the manifests if `--dry-run` was given, and returns whether it was.
    pub(in crate::campaign) fn dry_run(&self, tasks: &[NamedRun], out: &Path) -> Result<bool> {
        if self.remote.options.dry_run {
            let orders = tasks.iter().map(|task| self.order(task));
            self.remote.dry_run(orders.collect(), &out.join("runs"))?;
        }
        Ok(self.remote.options.dry_run)
    }

    pub(super) fn execute(&self, campaign: &mut Campaign<'_>, tasks: &[NamedRun]) -> Result<Ending> {
        let mut orders: Vec<Order> = tasks.iter().map(|task| self.order(task)).collect();
        let keys = orders.iter().map(|order| order.key.clone());
        let by_key: BTreeMap<String, &NamedRun> = keys.zip(tasks).collect();
        orders.retain(|order| campaign.judged(by_key[&order.key]).is_none());
        let (mut done, mut skipped) = (tasks.len() - orders.len(), 0);
        let stops = campaign.args.stop_on_first;
        let mut trials = tasks.iter().filter_map(|task| campaign.trial_of(task));
        if stops && trials.any(|trial| trial.verdict == Verdict::Illegal) {
            skipped = std::mem::take(&mut orders).len();
        }
        let width = tasks.iter().map(|task| task.name.len()).max().unwrap_or(0);
        let (out, store, attempts) = (campaign.out, campaign.runs.clone(), campaign.attempts.clone());
        let mut record = |key: &str, ran: Ran| {
            let Some(task) = by_key.get(key) else {
                // This outcome belongs to an earlier command, which had more runs than this one.
                return Ok(ControlFlow::Continue(()));
            };
            let (folder, again) = (
                ran.folder.clone(),
                ran.results.as_ref().map(|it| it.again.clone()),
            );
            let mut trial = Trial::of(&task.config, ran, &store);
            trial.again = again.unwrap_or(trial.again);
            match campaign.judged(task) {
                Some(earlier) if !trial.replaces(earlier) => folder.iter().for_each(|it| forget(&store, it)),
                earlier => {
                    done += usize::from(earlier.is_none());
                    campaign.keep(
                        &format!("{done:>5}/{}  {:width$}", tasks.len(), task.name),
                        &trial,
                    )?;
                }
            }
            Ok(match stops && trial.verdict == Verdict::Illegal {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            })
        };
        let ending = self.remote.execute(orders, out, &store, &attempts, &mut record)?;
        for task in tasks {
            // Reductions run on this machine, which may lack the system under test.
            if let Some(Err(error)) = campaign.judged(task).map(|trial| campaign.reduce(task, trial)) {
                nemesis::say!("{} was not reduced on this machine: {error:#}", task.name);
            }
        }
        Ok(Ending {
            left_out: ending.left_out + skipped,
            interrupted: attempts.interrupted(),
        })
    }

    fn order(&self, task: &NamedRun) -> Order {
        let (mut spec, inputs) = (task.config.spec.clone(), &self.remote.inputs);
        if self.has_default_faults {
            spec.omit_faults();
            spec.omitted.extend(self.omits_at_once.then_some(Flag::AtOnce));
        }
        let key = self.remote.key(&[spec.digest()]);
        spec.system_name = inputs.relocate(&spec.system_name);
        spec.plan_file = spec
            .plan_file
            .map(|it| inputs.relocate(&it.to_string_lossy()).into());
        Order {
            key,
            name: task.name.clone(),
            spec: Some(spec),
            arguments: Vec::new(),
            estimate: task.config.time_limit + AROUND,
            timeout: timeout_of(&task.config),
            folder: None,
        }
    }
}
