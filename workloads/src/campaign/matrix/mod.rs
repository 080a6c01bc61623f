//! `workloads matrix`: every combination of systems, workloads and faults.
//!
//! A combination that cannot run, because the system file does not support the workload or the system is not installed,
//! is listed with the reason. It counts as skipped, never as passed.

mod table;

use anyhow::{Context, Result, bail};
use clap::Args;
use nemesis::plan::FAULT_NAMES;
use ordeal_cluster::Binary;
use ordeal_model::redacted::write_report;
use ordeal_model::scenario::PREFIX;
use ordeal_model::{AnyWorkload, System};
use ordeal_runner::{ClusterKind, Flag, Settings, is_fault, is_fault_of, unsupported_by, workload};

use super::series::Pods;
use super::soak::{failures, folder, remainder, seeds, settings};
use super::{Campaign, Edition, Jobs, ManyArgs, NamedRun, Tally, Trial};
use table::{Cell, Table};

/// Flags of `matrix`.
#[derive(Debug, Clone, Args)]
pub(crate) struct MatrixArgs {
    /// Comma-separated systems under test. Default: --system
    #[arg(long, value_delimiter = ',', value_name = "NAME|FILE,...")]
    pub systems: Vec<String>,
    /// Comma-separated workloads. Default: --workload if given, or else all
    #[arg(long, value_delimiter = ',', value_parser = workload, value_name = "NAME,...")]
    pub workloads: Vec<AnyWorkload>,
    /// Comma-separated sets of faults, with + between the faults of a set: none,partition,kill+pause. Default: --nemesis
    #[arg(long, value_delimiter = ',', value_name = "FAULT+...,...")]
    pub nemeses: Vec<String>,
    /// Run each scenario of the system file, with its own workload, in place of other faults
    #[arg(long, conflicts_with_all = ["nemeses", "nemesis", "scenario"])]
    pub scenarios: bool,
    /// Number of runs of each combination. Their seeds count up from --seed, or from 1
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub runs: u32,
    /// The flags shared with `soak`.
    #[command(flatten)]
    pub many: ManyArgs,
}

/// One combination.
struct Combination {
    system: String,
    workload: AnyWorkload,
    nemesis: String,
    /// The settings of its run, or the reason that it is skipped.
    run: Result<Settings, String>,
}

/// The validated combinations to run.
pub(crate) struct Matrix(Vec<Combination>);

impl Matrix {
    /// Validates all arguments before anything is run.
    pub(crate) fn new(args: &MatrixArgs) -> Result<Self> {
        let run = &args.many.run;
        if run.plan_file.is_some() {
            bail!("`matrix` does not take --plan: remove it, or use `run` or `soak`");
        }
        let systems = match &args.systems[..] {
            [] => vec![run.system_name.clone()],
            some => some.to_vec(),
        };
        let nemeses: Vec<Vec<String>> = match &args.nemeses[..] {
            [] => vec![run.nemesis.clone()],
            some => some
                .iter()
                .map(|faults| faults.split('+').map(str::to_owned).collect())
                .collect(),
        };
        let found = systems.iter().map(|name| Ok((name, System::find(name)?)));
        let found: Vec<(&String, System)> = found.collect::<Result<_>>()?;
        let mut workloads = args.workloads.clone();
        if workloads.is_empty() && !run.omits(Flag::Workload) {
            workloads.push(run.workload);
        }
        let runs_all = workloads.is_empty() && !args.scenarios;
        let known = || found.iter().flat_map(|(_, system)| AnyWorkload::all_of(system));
        if let Some(unknown) = workloads
            .iter()
            .find(|workload| !known().any(|it| it.name() == workload.name()))
        {
            bail!(unsupported_by(*unknown, &found[0].1).unwrap_or_default());
        }
        for workload in known().filter(|_| runs_all) {
            if !workloads.contains(&workload) {
                workloads.push(workload);
            }
        }
        // An unknown name is an error. A fault that only some systems support is not.
        let is_own = |name: &str| {
            name.starts_with(PREFIX) || found.iter().any(|(_, system)| is_fault_of(system, name))
        };
        if let Some(unknown) = (nemeses.iter().flatten()).find(|name| !is_fault(name) && !is_own(name)) {
            let known = FAULT_NAMES.join(", ");
            bail!(
                "unknown fault `{unknown}`; use a preset (see `workloads list`), a fault on one node such as `kill-n1`, or one of: {known}"
            );
        }
        let mut workloads = Vec::from_iter(workloads.into_iter().map(Some));
        if workloads.is_empty() {
            workloads.push(None);
        }
        let mut combinations = Vec::new();
        for (name, system) in &found {
            // Two files may describe two versions of one system. They are then labelled as on the command line.
            let alike = found
                .iter()
                .filter(|(_, other)| other.name == system.name)
                .count();
            let called = if alike > 1 { name.as_str() } else { &system.name };
            let is_local = run.jobs.is_none() && !run.placement.is_own();
            let missing = (run.cluster_kind() == ClusterKind::Lab && is_local)
                .then(|| Binary::of(system, run.bug.as_deref()).err())
                .flatten();
            // A system that is not installed is skipped, but a failed cargo build is an error.
            let missing = match missing {
                Some(error) if system.node.cargo.is_some() => return Err(error),
                missing => missing.map(|error| format!("{error:#}")),
            };
            let own = system
                .scenarios
                .keys()
                .map(|name| vec![format!("{PREFIX}{name}")]);
            let nemeses = if args.scenarios {
                own.collect()
            } else {
                nemeses.clone()
            };
            if nemeses.is_empty() {
                bail!(
                    "the file of system {called} has no scenario: add one (see `workloads scenarios`), or remove --scenarios"
                );
            }
            for &workload in &workloads {
                for nemesis in &nemeses {
                    let mut spec = run.clone();
                    spec.system_name.clone_from(name);
                    if let Some(workload) = workload {
                        spec.give(Flag::Workload).workload = workload;
                    }
                    if !nemesis.is_empty() {
                        spec.give(Flag::Nemesis).nemesis.clone_from(nemesis);
                    }
                    let config = match workload
                        .and_then(|it| unsupported_by(it, system))
                        .or_else(|| missing.clone())
                    {
                        Some(why) => Err(why),
                        None => {
                            Settings::for_system(system.clone(), &spec).map_err(|error| format!("{error:#}"))
                        }
                    };
                    // The check of a pull request must not pass with a scenario that never ran.
                    if let (Err(why), true) = (&config, args.scenarios) {
                        bail!("{why}");
                    }
                    combinations.push(Combination {
                        system: called.to_owned(),
                        workload: workload
                            .or(config.as_ref().ok().map(|it| it.workload))
                            .unwrap_or(spec.workload),
                        nemesis: match &nemesis[..] {
                            [] => "usual".to_owned(),
                            some => some.join("+"),
                        },
                        run: config,
                    });
                }
            }
        }
        if let Some(why) = combinations.iter().find_map(|one| one.run.as_ref().err())
            && combinations.iter().all(|one| one.run.is_err())
        {
            bail!("no combination can run; for the first one: {why}");
        }
        Ok(Self(combinations))
    }

    /// Runs the matrix, and returns the worst verdict as an exit code.
    pub(crate) fn run(&self, args: &MatrixArgs, jobs: Jobs) -> Result<u8> {
        let configs: Vec<Settings> = self.0.iter().filter_map(|one| one.run.clone().ok()).collect();
        let common: Vec<String> = configs.iter().flat_map(settings).collect();
        let names_faults = args.scenarios || !(args.nemeses.is_empty() && args.many.run.nemesis.is_empty());
        let pods = Pods::new("matrix", &args.many, &configs, names_faults)?;
        let edition = match &pods {
            Some(pods) => pods.edition(common),
            None => Edition::of(common, &configs)?,
        };
        let out = folder(&args.many, "matrix", "matrix", &edition.settings);
        // Run every combination with one seed before moving to the next seed.
        let seeds = seeds(&args.many, args.runs);
        let tasks: Vec<NamedRun> = seeds.clone().flat_map(|seed| self.tasks(seed)).collect();
        if let Some(pods) = &pods
            && pods.dry_run(&tasks, &out)?
        {
            return Ok(0);
        }
        let mut campaign = Campaign::open(&args.many, &out, &edition, jobs)?;
        let ending = campaign.execute(&tasks, pods.as_ref())?;
        let cells = self.0.iter().map(|one| {
            let tasks = seeds.clone().filter_map(|seed| one.task(seed));
            let trials: Vec<&Trial> = tasks.filter_map(|task| campaign.trial_of(&task)).collect();
            Cell {
                system: one.system.clone(),
                workload: one.workload.name(),
                nemesis: one.nemesis.clone(),
                skipped: one.run.as_ref().err().cloned(),
                tally: Tally::of(trials.iter().copied()),
                wanted: if one.run.is_ok() { args.runs as usize } else { 0 },
                failures: failures(&campaign, &trials),
            }
        });
        let table = Table {
            cells: cells.collect(),
        };
        let text = table.markdown();
        nemesis::say!("\n{text}");
        nemesis::say!("{}", remainder(&ending, &out));
        write_report(&out.join("matrix.md"), text)?;
        write_report(
            &out.join("matrix.json"),
            serde_json::to_vec_pretty(&table).context("matrix.json")?,
        )?;
        let all: Vec<&Trial> = tasks.iter().filter_map(|task| campaign.trial_of(task)).collect();
        Ok(Tally::of(all).exit_code(&ending))
    }

    fn tasks(&self, seed: u64) -> impl Iterator<Item = NamedRun> {
        self.0.iter().filter_map(move |one| one.task(seed))
    }
}

impl Combination {
    fn task(&self, seed: u64) -> Option<NamedRun> {
        let config = self.run.as_ref().ok()?;
        let name = format!(
            "{} {} {} seed {seed}",
            self.system,
            self.workload.name(),
            self.nemesis
        );
        Some(NamedRun::new(name, config, seed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Command;

    fn matrix(words: &[&str]) -> Result<Matrix> {
        let words = [&["workloads", "matrix", "--cluster", "docker"], words].concat();
        match Command::parse(words).expect("understood") {
            Command::Matrix { flags: args, .. } => Matrix::new(&args),
            _ => panic!("a matrix"),
        }
    }

    #[test]
    fn everything_is_crossed_and_what_makes_no_sense_says_why() {
        let matrix =
            matrix(&["--workloads", "register,append", "--nemeses", "none,kill+pause"]).expect("a matrix");
        let names: Vec<String> = matrix.tasks(3).map(|task| task.name).collect();
        assert_eq!(
            names,
            [
                "kvnode register none seed 3",
                "kvnode register kill+pause seed 3",
                "kvnode append none seed 3",
                "kvnode append kill+pause seed 3"
            ]
        );
        let last = matrix.tasks(3).last().expect("four").config.spec;
        assert_eq!(
            (last.seed, last.nemesis),
            (3, vec!["kill".to_owned(), "pause".to_owned()])
        );
    }

    #[test]
    fn what_is_not_known_is_refused_before_anything_is_run() {
        for (words, expected) in [
            (&["--systems", "no-such"][..], "no-such"),
            (&["--scenarios"], "has no scenario"),
            (&["--nemeses", "kill,earthquake"], "unknown fault `earthquake`"),
        ] {
            let refused = matrix(words).map(|_| ()).expect_err("refused").to_string();
            assert!(refused.contains(expected), "{refused}");
        }
    }
}
