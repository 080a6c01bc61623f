//! `workloads replay`: repeats a finding until it comes back, or [`decide`] calls it gone.

mod conclusion;
mod confirm;
mod crash;
mod forecast;
mod simulated;
mod variation;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use ordeal_cluster::Stop;
use ordeal_judge::{
    Decision, Evidence, Observation, Progress, Rate, Recurrence, Required, Side, Terms, Waiver, decide,
    measure, principal,
};
use ordeal_model::{KnownBug, Signature, origin, results_below};
use ordeal_runner::{Settings, duration, latest};

use super::experiment::{
    Baseline, Exact, LiveRunner, Order, Recipe, Subject, announce, findings_of, fingerprint, is_untouched,
    keep_if_telling,
};
use super::{Attempts, Executor, Jobs};
use conclusion::{REPRODUCED, conclusion};
use crash::CrashReplay;

const ORIGINAL: &str = "the original, run";
const BUDGET: Duration = Duration::from_secs(600);
/// Without `--budget`, no run beyond the fewest passes starts after this time.
const SPARE_TIME: Duration = Duration::from_secs(270);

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
    /// Time budget; if it ends before the fewest passes that show a fix, the exit code is 2. Default: 5m, or up to 10m
    /// for those passes
    #[arg(long, value_parser = duration, value_name = "TIME")]
    budget: Option<Duration>,
    /// Stop after the fewest passes that show a fix. They do not exclude a bug that has only become rarer
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    jobs: Jobs,
    /// Count passes that lack this situation, such as `failover`, because the fix removes it. `changed-files` states
    /// that the fix is in a file that no command names, such as a library, and `changed-check` that a changed
    /// [replica] or the like still checks the same. Repeatable
    #[arg(long, value_name = "SITUATION")]
    waive: Vec<Waiver>,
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
    Crash(Box<CrashReplay>),
}

impl Replay {
    pub(crate) fn open(args: &ReplayArgs) -> Result<Self> {
        let folder = first_finding(&args.folder).unwrap_or_else(|| args.folder.clone());
        // The folder of a finding of `crash` also holds its earlier replays, which may have other findings.
        let crash = match CrashReplay::open(&args.folder, args)? {
            None => CrashReplay::open(&folder, args)?,
            given => given,
        };
        if let Some(crash) = crash {
            ensure!(
                !args.simulate && args.at.is_none(),
                "a finding of `crash` is a saved disk, not a run: remove --simulate and --at"
            );
            return Ok(Self::Crash(Box::new(crash)));
        }
        let mut subject = Subject::open(&folder)?;
        origin::confirm_programs(&subject.folder, &subject.spec.system_name, args.run_program)?;
        ensure!(
            args.at.is_none() || subject.spec.simulate,
            "--at requires a simulated finding; `workloads replay --simulate` makes one of this finding"
        );
        let nodes = subject.executed.nodes;
        if let Some(node) = &args.node {
            ensure!(
                (1..=nodes).any(|n| nemesis::NodeId::numbered(n).as_str() == node),
                "--node {node}: the run's nodes are n1 to n{nodes}"
            );
        }
        if args.simulate {
            subject.spec.move_to_guest();
        }
        subject.spec.known_bug.extend(args.known_bug.iter().cloned());
        let settings = |system: &Option<String>| {
            let mut spec = subject.spec.clone();
            system.iter().for_each(|name| spec.replace_system(name));
            Settings::new(&spec)
        };
        Ok(Self::Run(Box::new(RunReplay {
            target: settings(&args.system)?,
            original: match settings(&args.original) {
                // The finding's own system need not exist any more.
                Err(_) if args.original.is_none() => None,
                original => Some(original?),
            },
            baseline: Baseline::open(&subject.folder, subject.recipe())?,
            subject,
        })))
    }

    /// Returns the exit code: 1 if the finding is back, 0 if it is gone, and otherwise 2.
    pub(crate) fn run(self, args: &ReplayArgs) -> Result<u8> {
        const SKIP_COMMIT: u8 = 125;
        let code = match self {
            Self::Run(replay) => replay.run(args),
            Self::Crash(replay) => replay_crash(&replay, args),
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
        let findings = findings_of(&run).unwrap_or_else(|_| ordeal_crash::findings(&run));
        // The name of a run is its start time.
        Some((
            principal(&findings)?.known.is_some(),
            run.file_name()?.to_owned(),
            run,
        ))
    });
    ranked.min().map(|(.., run)| run)
}

/// One replay of a finding of either kind.
struct RunningReplay<'a> {
    args: &'a ReplayArgs,
    attempts: Attempts,
    store: PathBuf,
    started: Instant,
    /// The kinds of fault that `reduce` has shown the bug to need.
    needs: Vec<String>,
}

/// Creates a results directory for one replay of the finding in `folder`.
fn new_store(folder: &Path) -> Result<PathBuf> {
    let store = folder.join(format!("replays/{}", jiff::Timestamp::now().as_millisecond()));
    fs::create_dir_all(&store).with_context(|| format!("cannot create {}", store.display()))?;
    Ok(store)
}

impl<'a> RunningReplay<'a> {
    fn start(args: &'a ReplayArgs, store: PathBuf, bug: &Signature) -> Result<Self> {
        nemesis::say!("replaying `{bug}`");
        Ok(Self {
            args,
            attempts: Attempts::new()?.with_jobs(args.jobs),
            store,
            started: Instant::now(),
            needs: bug.needs.iter().flatten().cloned().collect(),
        })
    }

    fn executor(&self) -> Executor<'_> {
        Executor {
            attempts: &self.attempts,
            store: &self.store,
            deadline: self.started.checked_add(self.args.budget.unwrap_or(BUDGET)),
        }
    }

    /// Numbers the runs of a system, and keeps one folder for each outcome.
    fn side(
        &'a self,
        name: &'a str,
        fingerprint: String,
        mut run: impl FnMut(&str, &Required) -> Result<Option<(Observation, Option<PathBuf>)>> + 'a,
    ) -> Side<'a> {
        let (mut number, mut kept) = (0, BTreeSet::new());
        let run = move |required: &Required| {
            number += 1;
            let Some((run, folder)) = run(&format!("{name} {number}"), required)? else {
                return Ok(None);
            };
            match folder {
                Some(folder) if !kept.insert(run.outcome.to_string()) => super::forget(&self.store, &folder),
                Some(folder) if !matches!(run.outcome, Recurrence::Broken(_)) => {
                    nemesis::say!("    report: {}", folder.join("report.html").display());
                }
                _ => {}
            }
            Ok(Some(run))
        };
        Side {
            run: Box::new(run),
            fingerprint,
            runs: Vec::new(),
        }
    }

    /// Counts runs, prints the conclusion, and returns the exit code. `confirm` has the last word on a fix, and also
    /// returns what was not checked.
    fn count(
        &self,
        evidence: &mut Evidence,
        mut target: Side<'_>,
        original: Option<Result<Side<'_>>>,
        [is_untouched, is_changed]: [bool; 2],
        confirm: impl FnOnce() -> Result<(Decision, BTreeSet<String>)>,
    ) -> Result<u8> {
        let complain = |why: &anyhow::Error| nemesis::say!("cannot run the original: {why:#}");
        let (args, original) = (self.args, original.and_then(|it| it.inspect_err(complain).ok()));
        if evidence.rate().failed == 0 && original.is_none() {
            let advice = match is_changed {
                true => {
                    "and the system has changed, so no run can show a fix. For that, add --original with the unfixed system"
                }
                false => "yet. If this system is already fixed, add --original with one that is not",
            };
            nemesis::say!("  its rate here is not known {advice}");
        }
        let (began, announced) = (Instant::now(), Cell::new(0));
        let report = |progress: Progress| {
            let has_changed = announced.replace(progress.fewest) != progress.fewest;
            if has_changed || progress.runs.is_multiple_of(forecast::EVERY) {
                nemesis::say!("  {}", forecast::forecast(progress, began.elapsed()));
            }
        };
        let terms = Terms {
            needs: &self.needs,
            report: &report,
            waived: &args.waive,
            is_untouched,
            is_changed,
            has_spare_time: &|| !args.quick && (args.budget.is_some() || self.started.elapsed() < SPARE_TIME),
        };
        let (mut decision, before, mut now) = decide(evidence, &mut target, original, &terms)?;
        let mut not_checked = BTreeSet::new();
        if decision == Decision::Gone && !self.attempts.interrupted() {
            (decision, not_checked) = confirm()?;
            let failed = usize::from(decision == Decision::Back);
            now = now.plus(Rate { failed, runs: failed });
        }
        match before.failed {
            0 => nemesis::say!("\nBefore: not measured. Now: {now}."),
            _ => nemesis::say!("\nBefore: {before} runs. Now: {now}."),
        }
        if self.attempts.interrupted() && decision != Decision::Back {
            nemesis::say!("UNKNOWN: the replay was interrupted.");
            // Ctrl-C must stop a bisection, and not skip one commit.
            return Ok(if args.bisect { 130 } else { 2 });
        }
        let (grade, sentence) = (decision.grade(), conclusion(&decision, before, now, &args.waive));
        for what in not_checked.iter().filter(|_| grade.is_pass()) {
            nemesis::say!("Not checked: {}", nemesis::os::out::one_line(what));
        }
        nemesis::say!("{}", nemesis::os::out::one_line(&sentence));
        Ok(grade.exit_code())
    }
}

fn replay_crash(finding: &CrashReplay, args: &ReplayArgs) -> Result<u8> {
    let mut baseline = Baseline::open(&finding.folder, ())?;
    let (found_on, rate, reached) = finding.found();
    baseline
        .evidence
        .rates
        .entry(found_on.unwrap_or_default())
        .or_insert(rate);
    baseline.evidence.required.add_failure(&reached);
    let session = &RunningReplay::start(args, new_store(&finding.folder)?, &finding.bug)?;
    let side = |name, system: Option<String>| {
        let fingerprint = finding.fingerprint(system.as_deref())?;
        anyhow::Ok(session.side(name, fingerprint, move |label, required| {
            let started = Instant::now();
            let explored = finding.explore(system.as_deref(), &session.executor())?;
            Ok(explored.map(|(run, folder)| {
                announce(label, &required.judge(&run), started.elapsed());
                let folder = keep_if_telling(&session.store, folder, &run.outcome);
                (run, folder)
            }))
        }))
    };
    let original = (args.system != args.original).then(|| side(ORIGINAL, args.original.clone()));
    let code = session.count(
        &mut baseline.evidence,
        side("run", args.system.clone())?,
        original,
        [false; 2],
        || Ok((Decision::Gone, finding.not_checked.take())),
    )?;
    baseline.write(&finding.folder)?;
    Ok(code)
}

pub(crate) struct RunReplay {
    subject: Subject,
    baseline: Baseline<Recipe>,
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
        let session = RunningReplay::start(args, store, bug)?;
        let (executor, recipe) = (session.executor(), &self.baseline.recipe.clone());
        let runner = |config| LiveRunner::new(executor, config, self.subject.finding.all_symptoms());
        let (live, evidence) = (RefCell::new(runner(&self.target)), &mut self.baseline.evidence);
        live.borrow_mut().awaits_verdict = true;
        let side = |name, config| {
            let mut live = live.borrow().beside(config);
            let run = move |label: &str, required: &Required| live.run(label, recipe, required);
            anyhow::Ok(session.side(name, fingerprint(config)?, run))
        };
        let original = self.original.as_ref().filter(|_| args.system != args.original);
        let may_vary =
            !args.quick && self.target.script.is_none() && (evidence.rate().failed > 0 || original.is_some());
        let mut done = 0;
        let run = |label: &str, required: &Required| {
            let mut live = live.borrow_mut();
            let spent = session
                .started
                .elapsed()
                .div_duration_f64(args.budget.unwrap_or(BUDGET));
            let order = |number| Order {
                variation: variation::of_run(number, spent) * u64::from(may_vary && live.awaits_verdict),
                ..recipe.clone().into()
            };
            // Run the first attempt alone. It often decides the verdict, and a failure in parallel with other runs
            // might have to be repeated alone to confirm it.
            let ahead = if done == 0 { 0 } else { live.lookahead() as u64 };
            done += 1;
            let orders = Vec::from_iter((done..=done + ahead).map(order));
            live.run_first(label, &orders, required)
        };
        let mut target = session.side("run", fingerprint(&self.target)?, run);
        if args.simulate {
            return simulated::bring_in(runner(&self.target), recipe);
        }
        if let Some((outcome, matches)) = exact.map(|mut it| it.repeat(&executor)).transpose()?.flatten() {
            if matches {
                super::reduce::update_reports(folder, &self.target);
            }
            if outcome.is_failure() {
                live.borrow_mut().awaits_verdict = false;
                if evidence.rate().failed == 0 {
                    nemesis::say!(
                        "measuring its rate with other timing, to judge a fix by (Ctrl-C skips this)"
                    );
                    measure(evidence, &mut target)?;
                    self.baseline.write(folder)?;
                }
                nemesis::say!("\n{REPRODUCED}");
                return Ok(1);
            }
            nemesis::say!("one seed proves no fix, so counting runs");
            if matches!(outcome, Recurrence::AnotherBug(_)) {
                target.runs.push(outcome.into());
            }
        }
        match &self.target.script {
            Some(script) => nemesis::say!("  with {}", script.display()),
            None => nemesis::say!("  with {recipe}"),
        }
        let is_untouched = args.system.is_none() && is_untouched(folder, &self.target)?;
        // Only a system in the lab can count as changed, because Ordeal cannot see the files of any other.
        let is_changed = !is_untouched && evidence.place.is_empty() && self.target.is_in_lab();
        let code = session.count(
            evidence,
            target,
            original.map(|it| side(ORIGINAL, it)),
            [is_untouched, is_changed],
            || {
                let mut live = live.borrow_mut();
                let decision = confirm::confirm(&self.subject, &mut live, recipe, &args.waive)?;
                Ok((decision, live.not_checked.clone()))
            },
        )?;
        self.baseline.write(folder)?;
        Ok(code)
    }
}
