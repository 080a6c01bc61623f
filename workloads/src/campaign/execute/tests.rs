//! Tests of the executor, which start a shell script in place of the `workloads` program.

use std::fs;

use super::limit::tests::exactly;
use super::*;
use crate::campaign::child::tests::program;

/// A stand-in for a run. It evaluates its first argument as a shell command, which may set the variables `code` (the
/// exit code) and `finding`. The second argument is the run's name. The command can call `await began-NAME` to wait
/// until the run with that name has started.
const SCRIPT: &str = r#"
    await() { until [ -e $store/$1 ]; do sleep 0.05; done; }
    run=t/20261229T150452.728Z-$$
    mkdir -p $store/$run; echo '{"kind":"run","stamp":""}' >$store/$run/origin.json
    ln -sfn $run $store/latest${ORDEAL_SLOT:+.$ORDEAL_SLOT}; touch $store/began-$2
    code=0; eval "$1"
    echo '{"ordeal":1,"sentence":"'$2'","findings":['${finding:+'{"signature":"'$finding'"}'}']}' >$store/$run/results.json
    exit $code"#;

/// A strategy that starts a fixed list of runs, each given as a name, a shell command and an estimated duration in
/// seconds. It needs no more results once it has recorded an invalid run.
struct Scripted {
    runs: VecDeque<(&'static str, &'static str, u64)>,
    recorded: Vec<(&'static str, Ran)>,
}

impl Strategy for Scripted {
    type Pending = &'static str;

    fn next(&mut self, _: &[&Self::Pending], _: usize) -> Result<Option<(Job, Self::Pending)>> {
        Ok(self.runs.pop_front().map(|(name, command, seconds)| {
            let job = Job {
                arguments: vec![command.to_owned(), name.to_owned()],
                estimate: Duration::from_secs(seconds),
                kept_after: match name {
                    "kept" => Some(Duration::ZERO),
                    "kept-later" => Some(Duration::MAX),
                    _ => None,
                },
                timeout: Duration::from_secs(100),
                ..Job::default()
            };
            (job, name)
        }))
    }

    fn review(&self, _: &Self::Pending, run: &Finished) -> Review {
        let assessment = run.ran.results.as_ref().map(Results::assessment);
        run.company.review(assessment.as_ref(), Demands::default())
    }

    fn record(&mut self, name: Self::Pending, ran: Ran) -> Result<()> {
        self.recorded.push((name, ran));
        Ok(())
    }

    fn is_decided(&self) -> bool {
        self.recorded
            .iter()
            .any(|(_, ran)| ran.verdict() == Verdict::Illegal)
    }
}

/// Executes `runs`, at most `jobs` at once. Returns the name and exit code of each recorded run, sorted by name, and
/// the number of runs that were skipped or cancelled.
fn execute(jobs: usize, runs: &[(&'static str, &'static str, u64)]) -> (Vec<(&'static str, i32)>, usize) {
    let folder = tempfile::tempdir().expect("a folder");
    let store = &folder.path().join("runs");
    let executor = Executor {
        attempts: &program(folder.path(), SCRIPT),
        store,
        deadline: Some(Instant::now() + Duration::from_secs(1000)),
    };
    let mut strategy = Scripted {
        runs: runs.iter().copied().collect(),
        recorded: Vec::new(),
    };
    let ending = executor.execute(exactly(jobs), &mut strategy).expect("executed");
    let names = Vec::from_iter(
        fs::read_dir(store)
            .expect("there")
            .flatten()
            .map(|it| it.file_name()),
    );
    assert!(
        !names.iter().any(|it| it.to_string_lossy().contains('.')),
        "{names:?}"
    );
    assert_eq!(
        fs::read_dir(store.join("t")).expect("there").count(),
        strategy.recorded.len()
    );
    let mut recorded = Vec::from_iter(strategy.recorded.iter().map(|(name, ran)| {
        assert!(
            ran.results.iter().all(|it| it.sentence.ends_with(name)),
            "{name}: {ran:?}"
        );
        (*name, ran.code.expect("it exited"))
    }));
    recorded.sort_unstable();
    (recorded, ending.left_out)
}

#[test]
fn run_that_exceeds_the_budget_is_skipped() {
    let runs = [("a", "", 1), ("b", "", 2000), ("c", "", 1)];
    assert_eq!(execute(1, &runs), (vec![("a", 0), ("c", 0)], 1));
}

#[test]
fn overlapping_runs_get_their_own_results() {
    let runs = [("a", "await began-c", 1), ("b", "", 1), ("c", "", 1)];
    assert_eq!(execute(2, &runs), (vec![("a", 0), ("b", 0), ("c", 0)], 0));
}

#[test]
fn finding_cancels_the_runs_that_are_no_longer_needed() {
    let runs = [
        ("a", "await began-b; code=1 finding=stale-read", 1),
        ("b", "await never", 1),
    ];
    assert_eq!(execute(2, &runs), (vec![("a", 1)], 1));
}

#[test]
fn stall_beside_other_runs_counts_only_if_it_recurs_alone() {
    let always = "await began-b; code=1 finding=no-recovery";
    let once = "await began-b; mkdir $store/once && code=1 finding=no-recovery";
    for (command, code) in [(always, 1), (once, 2)] {
        assert_eq!(
            execute(2, &[("a", command, 1), ("b", "", 1)]),
            (vec![("a", code), ("b", 0)], 0)
        );
    }
}

#[test]
fn run_without_a_verdict_beside_others_is_replaced_by_one_alone() {
    let runs = [
        ("a", "await began-b; mkdir $store/once && code=255", 1),
        ("b", "", 1),
    ];
    assert_eq!(execute(2, &runs), (vec![("a", 0), ("b", 0)], 0));
}

#[test]
fn output_of_a_run_goes_to_its_log() {
    let folder = tempfile::tempdir().expect("a folder");
    let (attempts, store) = (&program(folder.path(), "echo given $1"), folder.path());
    let job = Job {
        arguments: vec!["11".to_owned()],
        timeout: Duration::from_secs(100),
        log: Some(store.join("log")),
        ..Job::default()
    };
    Executor {
        attempts,
        store,
        deadline: None,
    }
    .run(&job)
    .expect("executed");
    assert_eq!(
        fs::read_to_string(store.join("log")).expect("written"),
        "given 11\n"
    );
}

#[test]
fn runs_keep_starting_while_a_repetition_waits_for_an_overdue_run() {
    let runs = [
        ("overdue", "await began-third", 0),
        ("broken", "code=255", 0),
        ("third", "", 0),
    ];
    assert_eq!(
        execute(2, &runs).0,
        [("broken", 255), ("overdue", 0), ("third", 0)]
    );
}

#[test]
fn new_finding_is_confirmed_without_waiting_for_an_overdue_run() {
    let runs = [
        ("overdue", "await never", 0),
        ("stalled", "code=1; finding=no-recovery", 0),
    ];
    assert_eq!(execute(2, &runs), (vec![("stalled", 1)], 1));
}

#[test]
fn confirmation_waits_for_an_overdue_run_that_has_done_most_of_its_work() {
    let runs = [
        ("kept", "sleep 13", 0),
        ("stalled", "code=1; finding=no-recovery", 0),
    ];
    assert_eq!(execute(2, &runs), (vec![("kept", 0), ("stalled", 1)], 0));
}

#[test]
fn runs_keep_starting_while_a_confirmation_waits_for_a_kept_run() {
    let runs = [
        ("kept", "await began-third", 0),
        ("stalled", "code=1; finding=no-recovery", 0),
        ("third", "", 0),
    ];
    assert_eq!(execute(2, &runs).0, [("kept", 0), ("stalled", 1), ("third", 0)]);
}

#[test]
fn cancelled_run_that_its_strategy_sizes_does_not_start_again() {
    let runs = [
        ("kept-later", "mkdir $store/first && await never", 0),
        ("stalled", "mkdir $store/once && code=1 finding=no-recovery", 0),
    ];
    assert_eq!(execute(2, &runs).0, [("stalled", 2)]);
}

#[test]
fn run_that_gave_way_to_a_confirmation_starts_again() {
    let runs = [
        ("overdue", "mkdir $store/first && await never", 0),
        ("stalled", "mkdir $store/once && code=1 finding=no-recovery", 0),
    ];
    assert_eq!(execute(2, &runs), (vec![("overdue", 0), ("stalled", 2)], 0));
}

#[test]
fn run_that_did_not_start_is_retried_beside_an_overdue_run() {
    let flaky = "[ -e $store/failed ] || { touch $store/failed; await began-overdue; exit 255; }; touch $store/retried";
    let runs = [("flaky", flaky, 0), ("overdue", "await retried", 0)];
    assert_eq!(execute(2, &runs).0, [("flaky", 0), ("overdue", 0)]);
}

#[test]
fn confirmed_finding_is_not_confirmed_again_after_the_budget() {
    let folder = tempfile::tempdir().expect("a folder");
    let executor = Executor {
        attempts: &program(folder.path(), SCRIPT),
        store: &folder.path().join("runs"),
        deadline: Some(Instant::now()),
    };
    let (mut pool, mut confirmed) = (Pool::new(executor, exactly(1)), Vec::new());
    let codes = ["no-recovery", "no-recovery", "crash"].map(|finding| {
        let job = Job {
            arguments: vec![format!("code=1; finding={finding}"), finding.to_owned()],
            estimate: Duration::from_secs(1),
            timeout: Duration::from_secs(100),
            ..Job::default()
        };
        let first = pool.run_alone(&job).expect("it runs").expect("no signal");
        let ran = executor.confirm(&mut pool, first.ran, job, &mut confirmed);
        ran.expect("it runs").code
    });
    assert_eq!(codes, [Some(1), Some(2), Some(1)]);
}
