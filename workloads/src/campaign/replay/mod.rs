//! `workloads replay`: repeats a finding until it comes back, or has stayed away for longer than luck explains.

mod crash;
mod decide;
mod simulated;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::bugs::crash_findings;
use super::experiment::{
    Baseline, Exact, LiveRunner, Outcome, Rate, Recipe, Subject, findings_of, fingerprint, listed,
};
use super::{Attempts, Executor};
use crate::config::{Settings, duration, latest};
use crate::finding::{KnownBug, principal};
use crate::record::folder::results_below;
use crate::record::origin::{self, Consent};
use crate::simulation::Stop;
use crash::CrashReplay;
use decide::{Decision, Side, decide, measure};

/// Flags of `replay`.
#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    /// Directory of an invalid run or of a finding of `crash`. In a hunt, soak or bundle, the first finding is taken
    #[arg(default_value_os_t = latest())]
    folder: PathBuf,
    /// Test this system, such as a fixed version, instead of the finding's own and its planted bug
    #[arg(long, value_name = "NAME|FILE")]
    system: Option<String>,
    /// A system that still has the bug, to measure its rate on. Default: the finding's own
    #[arg(long, value_name = "NAME|FILE")]
    original: Option<String>,
    /// Time budget; when it ends first, the exit code is 2
    #[arg(long, default_value = "10m", value_parser = duration, value_name = "TIME")]
    budget: Duration,
    /// Accept another bug with this signature. Repeatable
    #[arg(long, value_delimiter = ';', value_name = "SIGNATURE=REASON")]
    known_bug: Vec<KnownBug>,
    /// Exit with 125 if the system cannot be tested or the result is undecided, so that `git bisect run` skips the commit
    #[arg(long)]
    bisect: bool,
    /// Run the programs of a bundle or another folder from elsewhere. Use this only for folders that you trust
    #[arg(long)]
    run_program: bool,
    /// Try a normal finding's plan in simulated runs, until one shows the same bug
    #[arg(long, conflicts_with_all = ["original", "bisect"], help_heading = "Simulation")]
    simulate: bool,
    /// Stop a simulated finding at this time of its run, and copy out the nodes' data and logs
    #[arg(long, conflicts_with_all = ["simulate", "original", "bisect"], value_parser = duration, value_name = "TIME", help_heading = "Simulation")]
    at: Option<Duration>,
    /// Then run this shell command in each node's network and folder, with $ADDRESS and $PID set
    #[arg(long, requires = "at", value_name = "COMMAND", help_heading = "Simulation")]
    exec: Option<String>,
    /// Run it only in this node
    #[arg(long, requires = "exec", value_name = "NODE", help_heading = "Simulation")]
    node: Option<String>,
}

/// A finding that is ready to be replayed.
pub(crate) enum Replay {
    Run(Box<RunReplay>),
    Crash(CrashReplay),
}

impl Replay {
    pub(crate) fn open(args: &ReplayArgs) -> Result<Self> {
        let folder = first_finding(&args.folder).unwrap_or_else(|| args.folder.clone());
        if let Some(crash) = CrashReplay::open(&folder, args)? {
            ensure!(
                !args.simulate && args.at.is_none(),
                "a finding of `crash` is a saved disk, not a run: remove --simulate and --at"
            );
            return Ok(Self::Crash(crash));
        }
        let mut subject = Subject::open(&folder)?;
        origin::confirm_programs(&folder, &subject.args.system, Consent::Flag(args.run_program))?;
        ensure!(
            args.at.is_none() || subject.options.simulate,
            "--at requires a simulated finding; `workloads replay --simulate` makes one of this finding"
        );
        let nodes = subject.executed.nodes;
        if let Some(node) = &args.node {
            ensure!(
                (1..=nodes).any(|n| nemesis::NodeId::numbered(n).as_str() == node),
                "--node {node}: the run's nodes are n1 to n{nodes}"
            );
        }
        subject.options.simulate |= args.simulate;
        subject.options.known_bug.extend(args.known_bug.iter().cloned());
        let settings = |system: &Option<String>| {
            let mut run = subject.args.clone();
            if let Some(system) = system {
                (run.system, run.bug) = (system.clone(), None);
            }
            Settings::new(&run, &subject.options)
        };
        Ok(Self::Run(Box::new(RunReplay {
            target: settings(&args.system)?,
            original: match settings(&args.original) {
                // The finding's own system need not exist any more.
                Err(_) if args.original.is_none() => None,
                original => Some(original?),
            },
            baseline: subject.baseline()?,
            subject,
        })))
    }

    /// Returns the exit code: 1 if the finding is back, 0 if it is gone, and otherwise 2.
    pub(crate) fn run(self, args: &ReplayArgs) -> Result<u8> {
        const SKIP_COMMIT: u8 = 125;
        let code = match self {
            Self::Run(replay) => replay.run(args),
            Self::Crash(replay) => replay.run(args),
        };
        match code {
            Ok(2) if args.bisect => Ok(SKIP_COMMIT),
            Err(error) if args.bisect => {
                nemesis::complain!("workloads: {error:#}");
                Ok(SKIP_COMMIT)
            }
            code => code,
        }
    }
}

/// The folder of the first new finding in or below `folder`, or else that of the first known one.
fn first_finding(folder: &Path) -> Option<PathBuf> {
    let ranked = results_below(folder).into_iter().filter_map(|run| {
        let findings = findings_of(&run).unwrap_or_else(|_| crash_findings(&run));
        // The name of a run is its start time.
        Some((
            principal(&findings)?.known.is_some(),
            run.file_name()?.to_owned(),
            run,
        ))
    });
    ranked.min().map(|(.., run)| run)
}

/// Creates a results directory for one replay of the finding in `folder`.
fn new_store(folder: &Path) -> Result<PathBuf> {
    let store = folder.join(format!("replays/{}", jiff::Timestamp::now().as_millisecond()));
    fs::create_dir_all(&store).with_context(|| format!("cannot create {}", store.display()))?;
    Ok(store)
}

pub(crate) struct RunReplay {
    subject: Subject,
    baseline: Baseline,
    target: Settings,
    original: Option<Settings>,
}

impl RunReplay {
    fn run(mut self, args: &ReplayArgs) -> Result<u8> {
        let (folder, bug) = (&self.subject.folder, &self.subject.finding.signature);
        let store = new_store(folder)?;
        let exact = Exact::open(&self.subject, args.system.as_deref(), &store)?;
        if let Some(at) = args.at {
            let stop = Stop {
                at,
                command: args.exec.clone(),
                path: std::env::var("PATH").unwrap_or_default(),
                node: args.node.clone(),
            };
            return simulated::look_inside(&exact.context("the run has no simulation.json")?, stop, &store);
        }
        let attempts = Attempts::new()?;
        let executor = Executor {
            attempts: &attempts,
            store: &store,
            deadline: Instant::now().checked_add(args.budget),
        };
        let runner = |config| LiveRunner::new(executor, config, self.subject.finding.all_symptoms());
        let mut target = side("run", runner(&self.target))?;
        nemesis::say!("replaying `{bug}`");
        if args.simulate {
            return simulated::bring_in(runner(&self.target), &self.baseline.recipe);
        }
        if let Some((outcome, matches)) = exact.map(|mut it| it.repeat(&executor)).transpose()?.flatten() {
            if matches {
                super::reduce::update_reports(folder, &self.target);
            }
            if matches!(outcome, Outcome::Failed(_)) {
                if self.baseline.rate().failed == 0 {
                    nemesis::say!(
                        "measuring its rate with other timing, to judge a fix by (Ctrl-C skips this)"
                    );
                    measure(&mut self.baseline, &mut target)?;
                    self.baseline.write(folder)?;
                }
                let (code, sentence) = conclusion(Decision::Back, &target);
                nemesis::say!("\n{sentence}");
                return Ok(code);
            }
            nemesis::say!("one seed proves no fix, so counting runs");
            target
                .outcomes
                .extend(matches!(outcome, Outcome::AnotherBug(_)).then_some(outcome));
        }
        let original = self
            .original
            .as_ref()
            .filter(|_| args.system != args.original)
            .map(|config| side("the original, run", runner(config)));
        let original = original.and_then(|side| {
            side.inspect_err(|why| nemesis::say!("cannot run the original: {why:#}"))
                .ok()
        });
        nemesis::say!("  with {}", self.baseline.recipe);
        if self.baseline.rate().failed == 0 && original.is_none() {
            nemesis::say!(
                "  its rate is not known yet. If this system is already fixed, add --original with one that is not"
            );
        } else if self.baseline.rate().failed > 0 && origin::directory(folder).is_none() {
            nemesis::say!("  its rate may come from another machine; delete replay.json to measure it here");
        }
        let (decision, before) = decide(&mut self.baseline, &mut target, original)?;
        self.baseline.write(folder)?;
        let before = if before.failed > 0 {
            format!("{before} runs")
        } else {
            "not measured".to_owned()
        };
        nemesis::say!("\nBefore: {before}. Now: {}.", Rate::of(&target.outcomes));
        let (code, sentence) = conclusion(decision, &target);
        nemesis::say!("{}", nemesis::out::one_line(&sentence));
        // Ctrl-C must stop a bisection, and not skip one commit.
        Ok(if code == 2 && args.bisect && attempts.interrupted() {
            130
        } else {
            code
        })
    }
}

fn side<'a>(name: &'a str, mut runner: LiveRunner<'a>) -> Result<Side<'a>> {
    let (fingerprint, mut number) = (fingerprint(runner.config)?, 0);
    let mut kept = BTreeSet::new();
    let run = move |recipe: &Recipe| {
        number += 1;
        let Some((outcome, folder)) = runner.run(&format!("{name} {number}"), recipe)? else {
            return Ok(None);
        };
        match folder {
            Some(folder) if kept.insert(outcome.to_string()) => {
                nemesis::say!("    report: {}", folder.join("report.html").display());
            }
            Some(folder) => super::forget(runner.executor.store, &folder),
            None => {}
        }
        Ok(Some(outcome))
    };
    Ok(Side {
        runner: Box::new(run),
        fingerprint,
        outcomes: Vec::new(),
    })
}

/// The exit code and its reason.
fn conclusion(decision: Decision, target: &Side<'_>) -> (u8, String) {
    let other = target
        .outcomes
        .iter()
        .map(Outcome::others)
        .find(|it| !it.is_empty());
    let why = match (decision, other, target.outcomes.last()) {
        (Decision::Back, ..) => return (1, "REPRODUCED: the bug is still there.".to_owned()),
        (Decision::Gone, None, _) => {
            return (0, "GONE: with the bug still there, so many passes have a chance of less than 5%.".to_owned());
        }
        (_, Some(other), _) => format!("this finding did not come back, but there is another: {}. Fix that, or accept it with --known-bug", listed(other)),
        (_, _, Some(last)) if target.is_given_up() => format!("run after run tested nothing. The last: {last}"),
        (Decision::Undecided(Some(needed)), ..) => format!("it takes {needed} passes to show a fix. Increase --budget, or raise the rate with `workloads reduce`"),
        (Decision::Undecided(None), ..) => "the finding has never come back, so passes show nothing. Increase --budget, give --original, or run `workloads reduce` on the unfixed system".to_owned(),
    };
    (2, format!("UNKNOWN: {why}."))
}
