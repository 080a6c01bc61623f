//! Tests of the search, with made-up results in place of real runs.
//!
//! A hunt plans disk faults only where FUSE is available, so the tests that expect them need it.

mod checklist;

use std::collections::BTreeSet;

use nemesis::fault::{DiskFault, During, Event, Meanwhile, StormPart};
use nemesis::plan::FaultStep;
use nemesis::{Ability, FaultKind, FaultSpec, NodeId, Target};
use ordeal_judge::checklist::{Checklist, Topic};
use ordeal_runner::removes_leader;

use super::plans::timeline;
use super::report::verdict;
use super::report::verdict::HuntVerdict;
use super::runs::executed::Suspect;
use super::runs::experiment::Scenario;
use super::runs::load_spec;
use super::search::schedule;
use super::search::schedule::List;
use super::space::faults::{is_damage, killed, plain, target};
use super::turns::Turns;
use super::*;
use crate::campaign::tally::tests::trial;
use crate::cli::{Command, Parsed};

fn hunt(flags: &str) -> Result<Hunt> {
    match Command::parse(format!("workloads hunt {flags}").split_whitespace()) {
        Ok(Command::Hunt(Parsed(flags))) => flags.configure(),
        other => panic!("{other:?}"),
    }
}

/// The verdict of these runs, if nothing else is on the checklist.
fn verdict(past: &[Entry], end: End) -> HuntVerdict {
    let mut checklist = Checklist::default();
    if past.iter().any(Entry::has_passed) {
        checklist.tick(Topic::Failover.item());
    }
    verdict::verdict(past, None, &checklist, end).0.into()
}

/// A valid run of a system that fails over in half a second. It ticks the items that it aims at.
fn passed(hunt: &Hunt, experiment: Experiment) -> Entry {
    let isolates = matches!(
        experiment.scenario,
        Scenario("measure") | Scenario("storm") | Scenario("default") | Scenario("failover")
    );
    let mut observation = Observation {
        startup_ms: Some(500),
        failover_ms: isolates.then_some(500),
        logs_snapshots: true,
        ticks: (search::goals::goals(&hunt.space, &[]).into_iter())
            .filter(|it| it.is_aim_of(&experiment))
            .map(|it| it.item)
            .collect(),
        ..Observation::default()
    };
    observation
        .faults
        .extend(experiment.plan().map(|_| ("kill".to_owned(), 1)));
    Entry {
        trial: Trial {
            wall_s: experiment.length.0.as_secs_f64() + 1.0,
            ..trial(experiment.seed, Verdict::Valid)
        },
        executed: Some(Executed {
            steps: usize::MAX,
            is_history_valid: true,
            ..Executed::default()
        }),
        experiment,
        observation,
        elapsed_s: 0.0,
        processor_s: None,
    }
}

/// Simulates the first `runs` runs of a hunt without a budget. Each result is a pass, modified by `change`.
fn simulate(hunt: &Hunt, runs: usize, change: impl Fn(&mut Entry)) -> Vec<Entry> {
    let mut past = Vec::new();
    for _ in 0..runs {
        let next = Search::new(&hunt.space, &hunt.args, &past, Duration::MAX)
            .candidates()
            .next();
        let mut entry = passed(hunt, next.expect("there is a run"));
        change(&mut entry);
        past.push(entry);
    }
    past
}

/// Simulates a hunt until it has tried every entry of its lists.
fn first_tries(hunt: &Hunt) -> Vec<Entry> {
    first_tries_with(hunt, |_| {})
}

fn first_tries_with(hunt: &Hunt, change: impl Fn(&mut Entry)) -> Vec<Entry> {
    let mut past = Vec::new();
    loop {
        let search = Search::new(&hunt.space, &hunt.args, &past, Duration::MAX);
        if search
            .items()
            .iter()
            .all(|it| it.slot().1 != schedule::Tries::None)
        {
            return past;
        }
        let mut entry = passed(hunt, search.candidates().next().expect("there is a run"));
        change(&mut entry);
        past.push(entry);
        assert!(past.len() < 200, "some entry never has its turn");
    }
}

/// The runs of [`first_tries`] with these flags.
fn all_once(flags: &str) -> Vec<Entry> {
    first_tries(&hunt(flags).expect(flags))
}

fn is_storm(entry: &Entry) -> bool {
    entry.experiment.scenario.row().list == Some(List::Storms)
}

/// Simulates a hunt to the end of its budget, in a system whose cluster costs `overhead` seconds for each run.
fn spend(hunt: &Hunt, overhead: u64) -> Vec<Entry> {
    let (mut past, mut spent) = (Vec::new(), Duration::ZERO);
    loop {
        let search = Search::new(
            &hunt.space,
            &hunt.args,
            &past,
            hunt.args.budget().saturating_sub(spent),
        );
        let Some(experiment) = search.candidates().next() else {
            return past;
        };
        let took = experiment.length.0 + Duration::from_secs(overhead);
        spent += took;
        let mut entry = passed(hunt, experiment);
        (entry.trial.wall_s, entry.elapsed_s) = (took.as_secs_f64(), spent.as_secs_f64());
        past.push(entry);
    }
}

/// Each scenario of a run, with its steps.
fn stages(entry: &Entry) -> Vec<(Scenario, Vec<FaultStep>)> {
    let experiment = &entry.experiment;
    let mut steps = experiment.plan().map(|plan| plan.steps).unwrap_or_default();
    let later = experiment.later.iter().rev();
    let mut stages: Vec<_> = later
        .map(|stage| (stage.scenario, steps.split_off(stage.step)))
        .collect();
    stages.push((experiment.scenario, steps));
    stages.reverse();
    stages
}

/// The steps of each turn of a scenario.
fn turns(past: &[Entry], scenario: Scenario) -> Vec<Vec<FaultStep>> {
    let all = past.iter().flat_map(stages);
    all.filter(|stage| stage.0 == scenario)
        .map(|stage| stage.1)
        .collect()
}

fn summary<'a>(hunt: &Hunt, past: &'a [Entry]) -> Summary<'a> {
    Summary::of(hunt, past, &no_turns(), Path::new("hunt"), End::Finished, 1)
}

fn untested(hunt: &Hunt, past: &[Entry]) -> String {
    summary(hunt, past).skipped.join("; ")
}

/// The names of the events that the triggers of these runs wait for.
fn events(past: &[Entry]) -> BTreeSet<&'static str> {
    let steps = past.iter().flat_map(stages).flat_map(|stage| stage.1);
    steps
        .filter_map(|step| Some(step.fault.trigger?.event.name()))
        .collect()
}

fn runs(flags: &str, runs: usize) -> Vec<Entry> {
    simulate(&hunt(flags).expect(flags), runs, |_| {})
}

/// Every planned fault, without its trigger, and the size of its cluster.
fn faults(past: &[Entry]) -> Vec<(FaultSpec, u8)> {
    let of_run = |entry: &Entry| {
        let (steps, nodes) = (
            entry.experiment.plan().map(|plan| plan.steps),
            entry.experiment.nodes,
        );
        steps
            .into_iter()
            .flatten()
            .map(move |step| (plain(&step.fault), nodes))
    };
    past.iter().flat_map(of_run).collect()
}

fn default_run(past: Vec<Entry>) -> Entry {
    past.into_iter()
        .find(|it| it.experiment.scenario == Scenario("default"))
        .expect("there is one")
}

fn values<T: Ord>(past: &[Entry], of: impl Fn(&Experiment) -> T) -> BTreeSet<T> {
    past.iter().map(|entry| of(&entry.experiment)).collect()
}

#[test]
fn run_accepts_every_experiment() {
    let folder = tempfile::tempdir().expect("a folder");
    for flags in [
        "",
        "--system etcd",
        "--system mariadb --nodes 1",
        "--system valkey --consistency durable",
        "--workload register --time-limit 6s --concurrency 2 --phases 1s:50,1s:500",
    ] {
        let hunt = hunt(flags).expect(flags);
        for entry in simulate(&hunt, 32, |_| {}) {
            let (experiment, left) = (&entry.experiment, Duration::from_secs(20));
            let configured = hunt.configure(experiment, &folder.path().join("plan.json"), left);
            let config = configured.unwrap_or_else(|error| panic!("{flags}: {error:#}: {experiment:?}"));
            assert!(
                config.longest_load() <= left.max(experiment.length.0),
                "{flags}: {experiment:?}"
            );
        }
    }
}

#[test]
#[ignore = "needs FUSE"]
fn first_tries_reach_every_feature_and_operator_action() {
    let past = first_tries(&hunt("--system etcd").expect("valid"));
    let of_run = |entry: &Entry| {
        let Experiment { workload, nodes, .. } = &entry.experiment;
        Vec::from_iter(entry.scenarios().map(|it| format!("{it} {workload} {nodes}")))
    };
    let tried: BTreeSet<_> = past.iter().flat_map(of_run).collect();
    for wanted in [
        "actions watch-delete 3",
        "actions lease 3",
        "quiet create 3",
        "quiet list-append 3",
        "failover mix 3",
        "outage mix 1",
        "absence long-watch 3",
        "lagging watch 3",
        "tears list-append 1",
        "stragglers mix 5",
        "calls write-once 3",
    ] {
        assert!(tried.contains(wanted), "{wanted}: {tried:?}");
    }
    let faults = faults(&past);
    let actions = BTreeSet::from_iter(faults.iter().filter_map(|(fault, _)| fault.kind.action()));
    assert!(
        actions.is_superset(&["compact", "defragment"].into()),
        "{actions:?}"
    );
}

#[test]
fn every_workload_and_scenario_has_a_turn_before_any_is_repeated() {
    for system in ["kvnode", "etcd"] {
        let hunt = hunt(&format!("--system {system}")).expect(system);
        let first = first_tries(&hunt);
        for run in first.iter().map(|it| &it.experiment) {
            let scenarios = Vec::from_iter(run.scenarios_within(usize::MAX).map(|it| it.0));
            println!("{} {} {} {scenarios:?}", run.length, run.workload, run.nodes);
        }
        let scenarios = |runs: &[Entry]| BTreeSet::from_iter(runs.iter().flat_map(Entry::scenarios));
        assert_eq!(
            scenarios(&first),
            scenarios(&simulate(&hunt, first.len() + 30, |_| {}))
        );
        assert_eq!(
            values(&first, |it| it.workload.clone()).len(),
            hunt.space.workloads.len()
        );
        assert_eq!(turns(&first, Scenario("absence")).len(), 1);
        let is_varied = |it: &Entry| !it.experiment.load.param.is_empty();
        let is_scenario = |it: &Entry| it.experiment.scenario.row().list == Some(List::Scenarios);
        let varied = first.iter().position(|it| is_scenario(it) && is_varied(it));
        let (before, after) = first.split_at(varied.expect("a varied scenario"));
        let items = Search::new(&hunt.space, &hunt.args, before, Duration::MAX).items();
        assert!(items.iter().all(|it| it.name != "lagging" || it.is_done));
        assert!(after.iter().filter(|it| is_varied(it)).count() > after.len() / 2);
    }
}

#[test]
fn each_feature_is_tried_with_the_files_settings_before_the_rarer_scenarios() {
    let past = all_once("--system etcd");
    let first = |wanted: &dyn Fn(&Experiment) -> bool| past.iter().position(|it| wanted(&it.experiment));
    let rarer = first(&|it| it.scenario == Scenario("relay") || it.scenario == Scenario("clients"));
    for workload in ["lease", "watch", "watch-delete", "long-watch"] {
        let place = first(&|it| it.workload == workload).expect(workload);
        assert!(Some(place) < rarer, "{workload}");
        assert!(past[place].experiment.load.param.is_empty(), "{workload}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn basic_scenarios_come_first() {
    let past = runs("--system etcd", 16);
    let first = |list: List, count: usize| {
        let all = past.iter().flat_map(Entry::scenarios);
        let of_list = all.filter(|it| it.row().list == Some(list));
        BTreeSet::from_iter(of_list.take(count).map(|it| it.0))
    };
    // These six scenarios make seven entries, because `outage` is tried on two cluster sizes.
    let basic = ["quiet", "outage", "restart", "lull", "failover", "lagging"];
    assert_eq!(first(List::Scenarios, 7), basic.into());
    assert_eq!(first(List::Holds, 1), ["saves"].into());
    assert!(past[..4].iter().any(is_storm));
    let restart = past
        .iter()
        .find(|it| it.reached(Scenario("restart")))
        .expect("tried");
    assert!(restart.experiment.load.quiet_period.is_some());
}

#[test]
fn storms_that_stall_get_only_their_share_of_the_time() {
    let past = simulate(&hunt(RAFT).expect("valid"), 60, |it| {
        it.trial.wall_s = if is_storm(it) { 140.0 } else { 10.0 };
    });
    assert_eq!(past.iter().filter(|it| is_storm(it)).count(), 3);
}

#[test]
fn clusters_side_by_side_share_the_processor_time() {
    let storms = |storm_s: f64| {
        let past = simulate(&hunt(RAFT).expect("valid"), 60, |it| {
            it.trial.wall_s = 10.0;
            it.processor_s = Some(if is_storm(it) { storm_s } else { 8.0 });
        });
        past.iter().filter(|it| is_storm(it)).count()
    };
    assert!(storms(2.0) > storms(8.0) * 3 / 2);
}

#[test]
fn run_that_the_budget_cut_short_counts_neither_way() {
    let mut past = runs("", 6);
    for entry in &mut past[1..] {
        (entry.trial.verdict, entry.observation.is_stopped) =
            (Verdict::Unknown(vec!["cut".to_owned()]), true);
        entry.observation.doubts = vec![ordeal_model::DoubtKind::CutShort];
    }
    assert_eq!(verdict(&past, End::Finished), HuntVerdict::Valid);
    assert_eq!(verdict(&past[1..], End::Finished), HuntVerdict::Unknown);
    past[1]
        .observation
        .doubts
        .push(ordeal_model::DoubtKind::Unrecovered);
    assert_eq!(verdict(&past, End::Finished), HuntVerdict::Unknown);
}

#[test]
fn runs_in_progress_are_not_chosen_again_and_plans_wait_for_the_first_result() {
    let (typed, hunt) = (
        hunt("--system etcd --rate 100").expect("valid"),
        hunt("--system etcd").expect("valid"),
    );
    let beside = |hunt: &Hunt, past: &[Entry]| {
        let (search, mut running) = (
            Search::new(&hunt.space, &hunt.args, past, Duration::MAX),
            Vec::new(),
        );
        while let Some(next) = search
            .first_beside(
                &Vec::from_iter(running.iter().map(|it| (it, Duration::ZERO))),
                Some,
            )
            .filter(|_| running.len() < 12)
        {
            running.push(next);
        }
        running
    };
    let is_untimed = |it: &Experiment| {
        it.scenario.row().list == Some(List::Storms) || it.is_calm() || matches!(it.faults, Faults::Paced(_))
    };
    for (hunt, may_be_heavy) in [(&hunt, false), (&typed, true)] {
        let first = beside(hunt, &[]);
        assert!(first.len() > 3 && first[1..].iter().all(is_untimed), "{first:?}");
        let has_heavy = first.iter().any(|it| it.scenario.row().style.is_heavy());
        assert_eq!(has_heavy, may_be_heavy, "{first:?}");
    }
    let later = beside(&hunt, &simulate(&hunt, 3, |_| {}));
    let others = Vec::from_iter(
        later
            .iter()
            .filter(|it| !["storm", "partitions", "saves"].contains(&it.scenario.0)),
    );
    let distinct = BTreeSet::from_iter(others.iter().map(|it| (it.scenario, &it.workload, it.nodes)));
    assert!(
        later.len() == 12 && distinct.len() == others.len(),
        "{distinct:?}"
    );
}

#[test]
fn keep_going_continues_when_its_only_workload_fails_without_faults() {
    for (flag, continues) in [("--keep-going", true), ("", false)] {
        let hunt = hunt(&format!("--workload register {flag}")).expect("valid");
        let past = simulate(&hunt, 1, |entry| entry.trial.verdict = Verdict::Illegal);
        let search = Search::new(&hunt.space, &hunt.args, &past, Duration::MAX);
        assert_eq!(search.candidates().next().is_some(), continues);
    }
}

fn exploration(job: Job) -> ordeal_crash::CrashArgs {
    match job.task {
        Some(Task::Explore(args)) => *args,
        other => panic!("{other:?}"),
    }
}

/// The turn of crash states that `hunt` would start after `turns`, given the seconds.
fn crash_turn(
    hunt: &Hunt,
    turns: &Turns,
    elapsed: u64,
    width: usize,
    startup: u64,
) -> Option<ordeal_crash::CrashArgs> {
    let [elapsed, startup] = [elapsed, startup].map(Duration::from_secs);
    let now = Moment {
        elapsed,
        width,
        startup,
    };
    let planned = hunt.crash.as_ref().ok().filter(|it| it.is_due(turns, elapsed))?;
    planned.job(turns, now).map(exploration)
}

fn no_turns() -> Turns {
    Turns::new(Path::new("out"))
}

fn open_journal(out: &Path) -> HuntJournal {
    HuntJournal::open(out, &Edition::of(Vec::new(), &[]).expect("an edition"), false).expect("opened")
}

/// Writes `summary` as the `crash.json` of a turn in `out`, and returns the name of its folder.
fn write_turn(out: &Path, number: usize, summary: &serde_json::Value) -> PathBuf {
    let name = PathBuf::from(format!("etcd-crash/20260101T00000{number}.000Z"));
    let folder = out.join("crash").join(&name);
    fs::create_dir_all(&folder).expect("made");
    fs::write(folder.join("crash.json"), summary.to_string()).expect("written");
    name
}

/// Records a turn of `hunt` that began after 5 s.
fn store_turn(hunt: &Hunt, out: &Path, journal: &mut HuntJournal, summary: &serde_json::Value) {
    let now = Moment {
        elapsed: Duration::from_secs(5),
        width: 1,
        startup: Duration::from_secs(1),
    };
    let turn = TurnEntry {
        allotment: hunt
            .crash
            .as_ref()
            .expect("crash states")
            .allotment(&journal.turns, now),
        outcome: Ok(write_turn(out, journal.turns.judged.len(), summary)),
    };
    journal.keep_turn(turn).expect("kept");
}

fn cluster_turn(reasons: &[ordeal_model::Doubt]) -> serde_json::Value {
    let election = serde_json::json!({"situation": "election", "points": 9, "points_checked": 4, "states": 7, "states_together": 1});
    let state = if reasons.is_empty() { "done" } else { "open" };
    let checklist = serde_json::json!([{"topic": "crash-states", "name": "election", "state": state}]);
    serde_json::json!({"checklist": checklist, "verdict": "valid", "seconds": 70, "states_checked": 7, "by_situation": [election], "reasons": reasons})
}

#[test]
#[ignore = "needs FUSE"]
fn crash_turn_fits_its_share_and_the_start_of_the_store() {
    for (flags, elapsed, width, startup, expected) in [
        ("etcd", 10, 3, 1, None),
        ("etcd", 90, 3, 1, Some("--nodes 3 --budget 120000ms")),
        ("etcd --keep-going", 90, 1, 1, Some("--nodes 3 --budget 60000ms")),
        (
            "etcd --nodes 5 --except compact",
            90,
            1,
            1,
            Some("--nodes 5 --except compact --budget 60000ms"),
        ),
        ("etcd", 280, 3, 1, None),
        ("etcd --budget 1m", 30, 3, 1, None),
        ("etcd --except kill-all", 90, 3, 1, None),
        (
            "etcd --nodes 1",
            5,
            1,
            2,
            Some("--writes 30 --nodes 1 --budget 60000ms"),
        ),
        ("etcd --nodes 1 --budget 45s", 5, 1, 6, None),
    ] {
        let hunt = hunt(&format!("--system {flags}")).expect(flags);
        let turn = crash_turn(&hunt, &no_turns(), elapsed, width, startup);
        assert!(
            turn.iter()
                .all(|it| it.stop_on_first != flags.contains("--keep-going"))
        );
        let is_shown =
            |pair: &&[String]| ["--nodes", "--except", "--budget", "--writes"].contains(&&*pair[0]);
        let shown = turn.map(|it| {
            Vec::from_iter(it.words().windows(2).filter(is_shown))
                .concat()
                .join(" ")
        });
        assert_eq!(shown.as_deref(), expected, "{flags}, {elapsed} s, {width}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn crash_turns_continue_each_other_until_the_share_is_used() {
    let out = tempfile::tempdir().expect("a folder");
    let (out, hunt) = (out.path(), hunt("--system etcd --budget 10m").expect("valid"));
    let mut journal = open_journal(out);
    journal.keep(simulate(&hunt, 1, |_| {}).remove(0)).expect("kept");
    let last = |turns: &Turns| {
        hunt.crash
            .as_ref()
            .expect("crash states")
            .closing_job(turns, Duration::ZERO)
            .map(exploration)
    };
    assert!(last(&journal.turns).is_some_and(|it| it.budget.is_none() && it.after.is_none()));
    let unfinished = cluster_turn(&[ordeal_model::DoubtKind::OutOfTime.because("late")]);
    store_turn(&hunt, out, &mut journal, &unfinished);
    assert!(last(&journal.turns).is_some_and(|it| it.after.is_some()));
    assert!(crash_turn(&hunt, &journal.turns, 200, 1, 1).is_none());
    let second = crash_turn(&hunt, &journal.turns, 400, 1, 1).expect("a second turn");
    assert!(second.workload.is_some(), "{second:?}");
    assert_eq!(second.after.as_ref(), Some(&journal.turns.judged[0].folder));
    store_turn(&hunt, out, &mut journal, &cluster_turn(&[]));
    assert!(last(&journal.turns).is_none());

    drop(journal);
    let journal = open_journal(out);
    assert!(crash_turn(&hunt, &journal.turns, 500, 1, 1).is_none());
    let total = journal.turns.stage().expect("results").by_situation.remove(0);
    assert_eq!((total.points_checked, total.states), (8, 14));
    assert_eq!(journal.entries().len(), 1);
    assert_eq!(
        RunningHunt::new(&hunt, out, journal).earlier,
        Duration::from_secs(75)
    );
}

#[test]
#[ignore = "needs FUSE"]
fn resumed_hunt_keeps_the_finding_of_a_turn_that_it_had_not_recorded() {
    let out = tempfile::tempdir().expect("a folder");
    let (out, hunt) = (out.path(), hunt("--system etcd").expect("valid"));
    write_turn(out, 0, &cluster_turn(&[]));
    let found = serde_json::json!({"verdict": "invalid", "findings": [{"signature": "lost-write"}]});
    let name = write_turn(out, 1, &found);
    let mut running = RunningHunt::new(&hunt, out, open_journal(out));
    running.plan_crash_stage().expect("planned");
    let turns = &running.journal.turns;
    assert!(turns.has_new_finding());
    assert!(matches!(&turns.judged[..], [only] if only.folder.ends_with(name.as_path())));
}

#[test]
#[ignore = "needs FUSE"]
fn crash_turns_follow_the_flags_or_say_why_there_are_none() {
    for (flags, expected) in [
        ("--recovery 1s..90s", Ok("--recovery 1s..")),
        ("--consistency sequential", Ok("--consistency sequential")),
        ("--workload write-once", Ok("--workload write-once")),
        ("--param value_size=1024", Ok("--param value_size=1024")),
        ("--runs 3", Err("--runs")),
        ("--nemesis kill-one", Err("--nemesis")),
        ("--budget 1m", Err("a budget of")),
    ] {
        let hunt = hunt(&format!("--system etcd {flags}")).expect(flags);
        match expected {
            Ok(flag) => {
                let turn = crash_turn(&hunt, &no_turns(), 90, 1, 1)
                    .expect(flags)
                    .words()
                    .join(" ");
                assert!(turn.contains(flag), "{turn}");
            }
            Err(words) => assert!(
                hunt.crash.is_err_and(|why| why.to_string().contains(words)),
                "{flags}"
            ),
        }
    }
}

#[test]
fn elections_are_slow_and_the_writes_between_them_are_not() {
    let past = all_once("--workload mix");
    let steps = turns(&past, Scenario("elections")).remove(0);
    assert!(steps.len() >= 8, "{steps:?}");
    for (episode, next) in steps.chunks(2).zip(steps.chunks(2).skip(1)) {
        let (slow, crash) = (&episode[0], &episode[1]);
        assert!(
            killed(&slow.fault).is_none() && killed(&crash.fault).is_some(),
            "{steps:?}"
        );
        assert!(slow.at == crash.at && slow.lasting >= crash.lasting, "{steps:?}");
        assert!(slow.at.0 + slow.lasting.0 < next[0].at.0, "{steps:?}");
    }
}

#[test]
fn nothing_exceeds_what_the_system_promises() {
    for (fault, _) in faults(&runs("--system etcd", 150)) {
        assert!(
            !is_damage(&fault) && !["clock", "disk-error"].contains(&fault.kind.family()),
            "{fault}"
        );
    }
    let mut damages = faults(&runs("--system nats", 150));
    damages.retain(|(fault, _)| is_damage(fault));
    assert!(!damages.is_empty());
    for (fault, nodes) in damages {
        assert!(nodes >= 3, "{fault}");
        assert_eq!(target(&fault), Some(Target::Named(vec![NodeId::numbered(1)])));
    }
    let durable = runs("--system valkey --consistency durable", 30);
    assert_eq!(
        values(&durable, |it| it.workload.clone()),
        ["set", "write-once"].map(str::to_owned).into()
    );
    let alone = runs("--system tests/data/fragile.toml", 30);
    assert_eq!(values(&alone, |it| it.nodes), [1].into());
}

#[test]
fn an_excluded_fault_is_left_out_with_its_harsher_forms() {
    let past = runs("--except kill-all,watch", 150);
    assert!(
        past.iter()
            .all(|it| it.experiment.nodes > 1 && it.experiment.workload != "watch")
    );
    assert!(
        faults(&past)
            .iter()
            .all(|(fault, _)| killed(fault) != Some(Target::All))
    );
    for (fault, _) in faults(&runs("--except power-failure", 150)) {
        assert!(fault.kind.needs() != Ability::PowerFailure, "{fault}");
    }
    let refused = hunt("--except power-failur").expect_err("refused").to_string();
    assert!(refused.contains("did you mean `power-failure`?"), "{refused}");
}

#[test]
fn the_scope_of_a_system_file_limits_the_search() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("scoped.toml");
    let scope = "[scope]\nnodes = [5]\nexcept = [\"pause\"]\n[variant.small]\nscope.nodes = [2]\n";
    fs::write(
        &path,
        format!("{}{scope}", include_str!("../../../../../systems/kvnode.toml")),
    )
    .expect("written");
    let past = runs(&format!("--system {}", path.display()), 60);
    assert_eq!(values(&past, |it| it.nodes), [5].into());
    assert!(
        faults(&past)
            .iter()
            .all(|(fault, _)| fault.kind.family() != "pause")
    );
    let small = runs(&format!("--system {}:small", path.display()), 20);
    assert_eq!(values(&small, |it| it.nodes), [2].into());
}

#[test]
fn typed_flags_hold_for_every_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let hunt = hunt("--workload append --nodes 5 --rate 77 --nemesis pause-one").expect("valid");
    let past = simulate(&hunt, 20, |_| {});
    for entry in &past {
        let config = hunt
            .configure(&entry.experiment, &folder.path().join("plan"), Duration::MAX)
            .expect("valid");
        assert_eq!(
            (config.workload.name(), config.nodes, config.rate),
            ("append", 5, 77.0)
        );
        assert!(
            config
                .families
                .concat()
                .iter()
                .all(|fault| fault.kind.family() == "pause")
        );
    }
    assert!(!faults(&past).is_empty());
}

#[test]
fn faults_grow_until_they_outlast_a_slow_failover() {
    let slow = |entry: &mut Entry| {
        let length = entry.experiment.length.0.as_millis() as u64;
        if entry.experiment.scenario == Scenario("failover") {
            entry.observation.failover_ms = (length > 12_000).then_some(12_000);
            entry.observation.stalled_ms = (length <= 12_000).then_some(length);
        } else {
            entry.observation.failover_ms = None;
        }
    };
    let past = first_tries_with(&hunt("--system etcd").expect("valid"), slow);
    assert!(
        past[..14]
            .iter()
            .any(|entry| entry.observation.failover_ms.is_some())
    );
    let of_three = |entry: &Entry| entry.experiment.nodes == 3;
    let steps = turns(
        &Vec::from_iter(past.into_iter().filter(of_three)),
        Scenario("relay"),
    )
    .remove(0);
    assert!(
        steps
            .iter()
            .all(|step| removes_leader(&step.fault) && step.lasting.0.as_secs() >= 12),
        "{steps:?}"
    );
}

#[test]
fn a_size_that_does_not_start_is_tried_once() {
    let broken = |entry: &mut Entry| {
        if entry.experiment.nodes == 3 {
            entry.trial.verdict = Verdict::Broken("not ready".to_owned());
        }
    };
    let past = simulate(&hunt("--system etcd").expect("valid"), 40, broken);
    assert_eq!(past.iter().filter(|entry| entry.is_broken()).count(), 1);
}

#[test]
fn faults_wait_for_events_unless_triggers_are_off() {
    let events = |flags: &str| {
        let past = runs(flags, 120);
        let plans = past.iter().filter_map(|it| it.experiment.plan());
        let steps = plans.flat_map(|plan| plan.steps);
        steps
            .filter_map(|step| Some(step.fault.trigger.as_ref()?.event.clone()))
            .collect::<Vec<_>>()
    };
    let pattern = "[Ss]napshot".to_owned();
    let all = events("--workload mix");
    for event in [Event::LeaderChange, Event::Rejoin, Event::Log { pattern }] {
        assert!(all.contains(&event), "{event:?}");
    }
    assert_eq!(events("--workload mix --no-triggers"), []);
}

#[test]
fn a_single_node_gets_no_fault_while_it_is_down() {
    let past = runs("--system valkey --nodes 1", 120);
    let steps = turns(&past, Scenario("mixed"));
    assert!(steps.len() > 2);
    for pair in steps.iter().flat_map(|steps| steps.windows(2)) {
        let is_up = killed(&pair[0].fault).is_none() || pair[0].at.0 + pair[0].lasting.0 <= pair[1].at.0;
        assert!(is_up, "{pair:?}");
    }
}

#[test]
fn the_seed_decides_the_runs() {
    let experiments = |flags| {
        runs(flags, 5)
            .into_iter()
            .map(|it| it.experiment)
            .collect::<Vec<_>>()
    };
    assert_eq!(experiments("--seed 2"), experiments("--seed 2"));
    assert_ne!(experiments("--seed 2"), experiments("--seed 3"));
}

#[test]
fn verdict_follows_from_the_runs_and_the_way_in_which_the_hunt_ended() {
    // Only the first run has no faults.
    let mut all = runs("--nemesis kill-all", 60).split_off(1);
    let quiet = all.remove(0);
    all.retain(|entry| !entry.observation.faults.is_empty());
    all.insert(0, quiet);
    all[0].observation.faults.clear();
    let outcome = |verdicts: &str, end| {
        let mut past = all[..verdicts.len()].to_vec();
        for (entry, letter) in past.iter_mut().zip(verdicts.chars()) {
            entry.trial.verdict = match letter {
                'v' => Verdict::Valid,
                'i' => Verdict::Illegal,
                'u' => Verdict::Unknown(vec!["too few".to_owned()]),
                _ => Verdict::Broken("no TUN".to_owned()),
            };
        }
        verdict(&past, end)
    };
    for (verdicts, end, expected) in [
        ("vvubv", End::Finished, HuntVerdict::Valid),
        ("vv", End::Interrupted, HuntVerdict::Unknown),
        ("uuu", End::Finished, HuntVerdict::Unknown),
        ("", End::Finished, HuntVerdict::Unknown),
        ("bb", End::Finished, HuntVerdict::Error),
        ("vvbb", End::Broken, HuntVerdict::Error),
        ("bui", End::Interrupted, HuntVerdict::Invalid),
    ] {
        assert_eq!(outcome(verdicts, end), expected, "{verdicts}");
    }
}

#[test]
fn hunt_for_function_holds_tries_no_other_hold() {
    let hunt = hunt("--system etcd --nemesis hold-function").expect("valid");
    let past = first_tries_with(&hunt, |entry| entry.observation.functions_run = Some(1));
    let tried = BTreeSet::from_iter(past.iter().flat_map(Entry::scenarios).map(|it| it.to_string()));
    assert!(
        tried.contains("functions") && tried.contains("overtaking"),
        "{tried:?}"
    );
    assert!(!tried.contains("calls") && !tried.contains("votes"), "{tried:?}");
}

#[test]
fn default_run_has_the_settings_of_run() {
    for system in ["kvnode", "etcd", "zookeeper", "valkey"] {
        let hunt = hunt(&format!("--system {system} --budget 1h")).expect(system);
        let first = default_run(first_tries(&hunt)).experiment;
        let configured = hunt.configure(&first, Path::new("unused"), Duration::from_secs(3600));
        let (seed, workload) = (first.seed, first.workload);
        let flags =
            format!("--system {system} --workload {workload} --seed {seed} --extend-to 5m --trace-writes");
        let default = Settings::typed(&flags).expect(system);
        assert_eq!(configured.expect(system).to_line(), default.to_line());
    }
    let first = default_run(all_once("--except kill-all")).experiment.faults;
    assert!(
        matches!(&first, Faults::Paced(names) if names.contains("kill-one") && !names.contains("kill-all") && !names.contains("power")),
        "{first:?}"
    );
}

#[test]
fn default_run_gets_at_most_a_third_of_the_budget() {
    for budget in [30, 90, 300] {
        let hunt = hunt(&format!("--budget {budget}s --except storm")).expect("valid");
        let first = default_run(first_tries(&hunt)).experiment;
        let config = hunt.configure(&first, Path::new("unused"), hunt.args.budget());
        assert_eq!(config.expect("valid").longest_load().as_secs(), budget / 3);
    }
}

#[test]
#[ignore = "needs FUSE"]
fn survey_has_each_basic_family_and_a_stop() {
    let survey = |flags: &str| {
        let steps = turns(&all_once(&format!("{flags} --workload mix")), Scenario("survey")).remove(0);
        Vec::from_iter(steps.iter().map(|step| step.fault.label())).join(" ")
    };
    assert_eq!(
        survey("--system etcd"),
        "kill power-failure pause torn-write partition stop"
    );
    assert_eq!(
        survey("--system etcd --except stop,power-failure"),
        "kill pause partition"
    );
    assert_eq!(survey("--system etcd --nemesis kill,pause"), "kill pause");
    assert!(!survey("--system etcd --except kill").contains("stop"));
}

/// The steps of each turn of a walk, in a system where each event occurs `occurrences` times.
fn walked(flags: &str, scenario: Scenario, occurrences: u32) -> Vec<Vec<FaultStep>> {
    let past = simulate(&hunt(flags).expect(flags), 70, |entry| {
        entry
            .observation
            .situations
            .insert("snapshot-transfer".parse().expect("a name"), 1);
        for mut step in entry.experiment.plan().into_iter().flat_map(|plan| plan.steps) {
            if let (Some(trigger), Some(executed)) = (&mut step.fault.trigger, &mut entry.executed) {
                trigger.outcome.get_or_insert_default().fired = trigger.nth <= occurrences;
                executed.points.push(step.fault);
            }
        }
    });
    turns(&past, scenario)
}

#[test]
#[ignore = "needs FUSE"]
fn first_tries_overlap_each_action_with_a_snapshot_transfer_and_interrupt_each_action() {
    // A hunt with `--runs` has no crash states.
    let past = all_once("--system etcd --nodes 3 --workload mix --runs 1000");
    let sweeps = |name| {
        let turns = turns(&past, Scenario(name));
        Vec::from_iter((turns.iter()).filter_map(|steps| ordeal_runner::Hold::of(&steps[0].fault)))
    };
    let actions = || ["compact", "defragment"].map(str::to_owned);
    let first_events = Vec::from_iter(sweeps("catchup").into_iter().map(|it| it.meanwhile[0].clone()));
    assert_eq!(first_events[0], Meanwhile::Again);
    assert_eq!(first_events[1..3], actions().map(Meanwhile::Action));
    let situations = Vec::from_iter(sweeps("interruptions").into_iter().map(|it| it.during));
    assert_eq!(situations[..2], actions().map(During::Action));
}

#[test]
#[ignore = "needs FUSE"]
fn holds_leave_the_kills_at_file_calls_to_the_crash_states() {
    let past = all_once("--system etcd --nodes 3");
    assert!(turns(&past, Scenario("interruptions")).is_empty());
    let sweep = ordeal_runner::Hold::of(&turns(&past, Scenario("calls"))[0][0].fault).expect("a hold");
    assert!(!sweep.meanwhile.contains(&Meanwhile::Kill), "{sweep:?}");
}

#[test]
#[ignore = "needs FUSE"]
fn sweep_continues_where_the_last_one_stopped_and_respects_the_scope() {
    let done = r#"{"fault":"hold","target":"n3","point":"before rename db","during":"snapshot","meanwhile":["again"]}"#;
    let sweeps = |flags: &str| {
        let past = simulate(&hunt(flags).expect(flags), 120, |entry| {
            (entry.executed.iter_mut()).for_each(|it| it.unfired.extend(["rename".to_owned()]));
            if let Some(executed) = entry
                .executed
                .as_mut()
                .filter(|_| entry.experiment.scenario.0 == "catchup")
            {
                executed.holds.push(serde_json::from_str(done).expect("a fault"));
            }
        });
        let turns = turns(&past, Scenario("catchup"));
        Vec::from_iter(
            turns
                .iter()
                .filter_map(|steps| ordeal_runner::Hold::of(&steps[0].fault)),
        )
    };
    // A hunt with `--runs` has no crash states.
    let all = sweeps("--system etcd --nodes 3 --workload mix --runs 1000");
    assert_eq!([all[0].tried.len(), all[1].tried.len()], [0, 1]);
    let kinds = |hold: &ordeal_runner::Hold| Vec::from_iter(hold.companions().iter().map(FaultSpec::label));
    assert_eq!(
        kinds(&all[0]),
        ["partition", "kill", "power-failure", "compact", "defragment"]
    );
    let gentle = sweeps("--system etcd --nodes 3 --workload mix --except kill-all,compact");
    assert_eq!(kinds(&gentle[0]), ["partition", "defragment"]);
    assert_eq!(
        sweeps("--system etcd --nodes 3 --workload mix --except hold-call"),
        []
    );
}

#[test]
fn exchanges_are_walked_in_order_and_not_beyond_their_end() {
    let flags = "--system templates/jobs/system.toml --except kill-all,pause";
    let nths = |steps: &Vec<FaultStep>| {
        Vec::from_iter(steps.iter().filter_map(|it| Some(it.fault.trigger.as_ref()?.nth)))
    };
    let turns = Vec::from_iter(walked(flags, Scenario("exchanges"), 6).iter().map(nths));
    assert!(turns[0].starts_with(&[1, 2, 3, 4, 5, 6, 7]), "{turns:?}");
    assert_eq!([turns[1][0], turns[2][0]], [7, 1], "{turns:?}");
}

#[test]
fn exchanges_aim_at_each_regular_command_of_the_role_first() {
    let hunt = hunt("--system templates/jobs/system.toml").expect("valid");
    let sent = r#"{"n1": {"SYNC": 99}, "n3": {"LPOP": 900, "PING": 3, "RPUSH": 40}}"#;
    let past = simulate(&hunt, 5, |it| {
        it.observation.commands = serde_json::from_str(sent).expect("JSON");
    });
    let steps = turns(&past, Scenario("exchanges")).remove(0);
    assert_eq!(
        [1, 3, 5].map(|step| steps[step].fault.to_string()),
        [
            "kill n2 after an exchange of n2 with n1 for LPOP",
            "kill n3 after an exchange of n3 with n1 for RPUSH",
            "kill n2 after an exchange of n2 with n1"
        ]
    );
}

#[test]
fn a_stated_lease_expires_at_an_exchange_in_the_second_turn() {
    let mut hunt = hunt("--system templates/jobs/system.toml").expect("valid");
    hunt.space.config.system.defaults.longest_timeout = Some(nemesis::Span::from_secs(4));
    let steps = turns(&first_tries(&hunt), Scenario("exchanges")).remove(1);
    assert!(
        steps
            .iter()
            .any(|it| it.fault.trigger.is_some() && it.lasting.0.as_secs() == 7)
    );
}

#[test]
fn worker_has_a_backlog_and_no_rival_when_its_long_pause_begins() {
    let steps = turns(
        &runs("--system examples/lease/system.toml", 14),
        Scenario("timeouts"),
    )
    .remove(0);
    let paused_at = |at| {
        steps
            .iter()
            .filter(|it| (it.at.0..it.at.0 + it.lasting.0).contains(&at))
            .count()
    };
    let long = steps.iter().filter(|it| it.lasting.0.as_secs() >= 30);
    let around = |it: &FaultStep| {
        [0, 1990, 2000, 3000]
            .map(|ms| paused_at(it.at.0 + Duration::from_millis(ms) - Duration::from_secs(2)))
    };
    assert_eq!(Vec::from_iter(long.map(around)), [[2, 1, 2, 1]; 2], "{steps:?}");
}

#[test]
fn long_simulated_fault_lowers_the_rate_unless_it_was_typed() {
    for (flag, is_lowered) in [("", true), ("--rate 20", false)] {
        let mut hunt = hunt(&format!("--system examples/lease/system.toml {flag}")).expect("valid");
        hunt.space.config.simulation = Some(Default::default());
        hunt.space.config.system.defaults.longest_timeout = Some(nemesis::Span::from_secs(600));
        let mut runs = simulate(&hunt, 14, |_| {}).into_iter().map(|it| it.experiment);
        let run = runs
            .find(|it| it.scenario == Scenario("timeouts"))
            .expect("an early run");
        let dir = tempfile::tempdir().expect("a folder");
        let config = hunt
            .configure(&run, &dir.path().join("plan.json"), run.length.0)
            .expect("valid");
        assert_eq!(config.rate < 1.0, is_lowered, "{}", config.rate);
    }
}

#[test]
#[ignore = "needs FUSE"]
fn disk_faults_go_to_the_role_with_files() {
    let mut all = faults(&all_once("--system templates/jobs/system.toml"));
    all.retain(|(it, _)| matches!(it.kind, FaultKind::Disk { .. }));
    assert!(
        !all.is_empty() && all.iter().all(|(it, _)| it.kind.names(&NodeId::numbered(1))),
        "{all:?}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn each_role_has_an_early_run_in_which_no_other_node_restarts() {
    let folder = tempfile::tempdir().expect("a folder");
    let (path, plan) = (folder.path().join("jobs.toml"), folder.path().join("plan"));
    let text = r#"
        name = "jobs"
        scope.nodes = [3]
        node = { program = "true", port = 1 }
        role.queue = { nodes = "1", clients = true, command = ["true", "{data}"] }
        role.worker = { nodes = "2-", command = ["true"] }
        ready.path = "/"
        operation.get = { path = "/{key}", rules = [{ outcome = "ok", value = "" }] }
        operation.set = { path = "/{key}/{value}", rules = [{ outcome = "ok" }] }
    "#;
    fs::write(&path, text).expect("written");
    let roles = |flags: &str| {
        let hunt = hunt(&format!("--system {} {flags}", path.display())).expect(flags);
        let mut past = simulate(&hunt, 5, |_| {});
        past.retain(|entry| entry.experiment.includes(Scenario("role")));
        let faults = |entry: &Entry| {
            let config = hunt
                .configure(&entry.experiment, &plan, Duration::MAX)
                .expect("valid");
            let only_rate = load_spec::Load {
                rate: Some(config.rate),
                ..Default::default()
            };
            assert!(entry.experiment.later.is_empty() && entry.experiment.load == only_rate);
            let faults = config.families.concat();
            let faults = faults.iter().map(|fault| fault.to_string().replace("n3", "n2"));
            Vec::from_iter(BTreeSet::from_iter(faults)).join(", ")
        };
        Vec::from_iter(past.iter().map(faults))
    };
    assert_eq!(
        roles(""),
        [
            "kill n1, pause n1, power-failure n1, stop n1",
            "kill n2, pause n2, stop n2"
        ]
    );
    assert_eq!(roles("--except kill-worker")[1], "pause n2");
}

#[test]
fn a_costly_cluster_is_kept_for_many_scenarios_with_a_check_between_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let hunt = hunt("--system zookeeper --budget 1h").expect("valid");
    let mut past = spend(&hunt, 20);
    // Look only at the last third of the runs, because first tries are kept short so that every entry runs soon.
    let repeats = &past[past.len() * 2 / 3..];
    let load: Duration = repeats.iter().map(Entry::load).sum();
    let wall: f64 = repeats.iter().map(|it| it.trial.wall_s).sum();
    assert!(load.as_secs_f64() > wall * 0.7, "{load:?} of {wall} s");
    past.retain(|it| it.experiment.scenario.row().is_chained);
    assert!(past.iter().flat_map(stages).count() > 2 * past.len());
    for entry in past.iter().filter(|entry| !entry.experiment.later.is_empty()) {
        let config = hunt.configure(&entry.experiment, &folder.path().join("plan"), Duration::MAX);
        let gap = config.expect("valid").check_gap.expect("it checks");
        for pair in stages(entry).windows(2) {
            let end = pair[0].1.iter().map(|step| step.at.0 + step.lasting.0).max();
            assert!(end.unwrap_or_default() + gap < pair[1].1[0].at.0, "{pair:?}");
        }
    }
}

#[test]
fn no_scenario_follows_one_that_may_cost_a_copy() {
    let costs_a_copy = |step: &FaultStep| is_damage(&step.fault) || step.fault.kind.name() == "membership";
    for flags in ["--system nats", ""] {
        let mut last = 0;
        for entry in runs(flags, 100) {
            let mut stages = stages(&entry);
            last += usize::from(stages.pop().is_some_and(|stage| stage.1.iter().any(costs_a_copy)));
            assert!(
                !stages.iter().flat_map(|stage| &stage.1).any(costs_a_copy),
                "{stages:?}"
            );
        }
        assert!(last > 1, "{flags}");
    }
}

#[test]
fn sizes_rates_and_kinds_of_fault_vary() {
    let past = runs("--system zookeeper", 200);
    let rate = |entry: &Entry| entry.experiment.load.rate.map(|it| it as u32);
    let is_slow_and_large =
        |entry: &Entry| entry.experiment.nodes == 5 && rate(entry).is_some_and(|rate| rate <= 50);
    assert!(past.iter().any(is_slow_and_large));
    let rates: BTreeSet<u32> = past.iter().filter_map(rate).collect();
    assert!(
        rates.len() > 15 && rates.first() < Some(&40) && rates.last() > Some(&4000),
        "{rates:?}"
    );
    assert!(turns(&past, Scenario("crashes"))[0].len() >= 24);
    let kinds = |steps: &Vec<FaultStep>| BTreeSet::from_iter(steps.iter().map(|step| step.fault.label()));
    // Only about one outage in twelve lacks all three kinds of power failure, so draw many repeats of it.
    let mut hunt = hunt("--system zookeeper --except storm --workload mix").expect("valid");
    let first = first_tries(&hunt);
    let mut repeats = |scenario: Scenario| {
        let draw = |seed| {
            hunt.args.seed = seed;
            let search = Search::new(&hunt.space, &hunt.args, &first, Duration::MAX);
            search
                .candidates()
                .find(|it| it.includes(scenario))
                .map(|it| passed(&hunt, it))
        };
        turns(&Vec::from_iter((0..60).filter_map(draw)), scenario)
    };
    let outages: Vec<_> = repeats(Scenario("outage")).iter().map(kinds).collect();
    assert!(
        outages
            .iter()
            .any(|kinds| kinds.iter().all(|kind| kind == "kill" || kind == "restart")),
        "{outages:?}"
    );
    // Whether the node that left first is the first to return.
    let in_order =
        |steps: &Vec<FaultStep>| steps[0].at.0 + steps[0].lasting.0 < steps[1].at.0 + steps[1].lasting.0;
    let orders: BTreeSet<bool> = repeats(Scenario("stragglers")).iter().map(in_order).collect();
    assert_eq!(orders.len(), 2);
}

#[test]
fn jitter_has_many_brief_faults_in_the_second_round_of_network() {
    let hunt = hunt("--system zookeeper --budget 1h").expect("valid");
    let past = spend(&hunt, 10);
    let pace = Search::new(&hunt.space, &hunt.args, &past, Duration::MAX).pace(3);
    let (set, length) = (&hunt.space.sizes[0], Duration::from_secs(20));
    let mut random = rand::SeedableRng::seed_from_u64(1);
    let mut plan = timeline::Timeline::new(Scenario("network"), set, &pace, &hunt.space, length, &mut random);
    plan.round = 1;
    let Some((Faults::Planned(steps), _)) = Scenario("network").row().draw(plan) else {
        panic!("no plan");
    };
    let (delays, brief): (Vec<_>, Vec<_>) = steps.iter().partition(|step| step.fault.label() == "delay");
    let end = |step: &FaultStep| step.at.0 + step.lasting.0;
    let is_covered = |step: &&FaultStep| delays[0].at <= step.at && end(step) < end(delays[0]);
    assert!(brief.len() >= 48 && brief.iter().all(is_covered), "{steps:?}");
    // They do not overlap, so the cluster keeps its quorum.
    assert!(
        brief.windows(2).all(|pair| end(pair[0]) < pair[1].at.0),
        "{steps:?}"
    );
    assert!(
        brief
            .iter()
            .all(|step| step.lasting.0 < Duration::from_millis(500)),
        "{steps:?}"
    );
}

/// The first runs of a hunt on five nodes that take seconds to restart and to fail over, and serve 200 operations a
/// second.
fn slow_runs(flags: &str) -> Vec<Entry> {
    let hunt = hunt(&format!("--system zookeeper --nodes 5 {flags}")).expect(flags);
    first_tries_with(&hunt, |entry| {
        entry.observation.restart_ms = Some(4000);
        entry.observation.failover_ms = Some(4000);
        (entry.observation.peak_rate, entry.observation.planned_rate) = (200, 1500);
    })
}

#[test]
fn a_minority_crashes_again_while_it_recovers_unless_crash_loops_are_excluded() {
    let end = |step: &FaultStep| step.at.0 + step.lasting.0;
    let is_delay = |step: &&FaultStep| step.fault.label() == "delay";
    let past = slow_runs("");
    let steps = turns(&past, Scenario("crashes")).remove(0);
    let mut crashes = 0;
    for delay in steps.iter().filter(is_delay) {
        let burst =
            Vec::from_iter((steps.iter()).filter(|step| delay.at < step.at && end(step) < end(delay)));
        let nodes = burst.iter().flat_map(|step| match killed(&step.fault) {
            Some(Target::Named(nodes)) => nodes,
            _ => panic!("{step:?}"),
        });
        assert_eq!(BTreeSet::from_iter(nodes).len(), 2, "{steps:?}");
        crashes += burst.len();
    }
    assert!(crashes >= 24, "{steps:?}");
    let run = past.iter().find(|entry| entry.reached(Scenario("crashes")));
    assert_eq!(run.expect("it has a run").experiment.load.rate, Some(100.0));

    let steps = turns(&slow_runs("--except crash-loop"), Scenario("crashes")).remove(0);
    assert!(
        steps.windows(2).all(|pair| end(&pair[0]) < pair[1].at.0),
        "{steps:?}"
    );
}

#[test]
fn a_relay_reaches_a_second_minority_however_slow_the_failover() {
    let steps = turns(&slow_runs(""), Scenario("relay")).remove(0);
    let absences = steps.iter().filter(|step| step.lasting.0.as_secs() >= 4);
    let absences = BTreeSet::from_iter(absences.map(|step| step.fault.to_string()));
    assert_eq!(absences.len(), 4, "{steps:?}");
}

#[test]
fn scenarios_are_counted_by_the_result_of_their_run() {
    let hunt = hunt("--except exercise,storm").expect("valid");
    let mut past = simulate(&hunt, 5, |it| it.trial.wall_s += 10.0);
    past[1].trial.verdict = Verdict::Illegal;
    past[2].trial.verdict = Verdict::Unknown(vec!["never fired".to_owned()]);
    past[2].observation.missing_faults = vec!["never fired".to_owned()];
    past[3].trial.verdict = Verdict::Unknown(vec!["too few".to_owned()]);
    (past[4].trial.verdict, past[4].executed) = (Verdict::Broken("not ready".to_owned()), None);
    let count = |run: usize| stages(&past[run]).len();
    assert!((1..4).any(|run| count(run) > 1));
    assert_eq!(
        serde_json::to_value(summary(&hunt, &past)).expect("plain data")["scenario_tally"],
        serde_json::json!({"conclusive": 1 + count(1), "valid_in_part": count(2), "inconclusive": count(3) + 1})
    );
}

#[test]
fn a_node_that_has_caught_up_is_left_as_the_only_one_with_every_write() {
    for nodes in [3, 5] {
        let past = all_once(&format!("--system zookeeper --nodes {nodes}"));
        let steps = turns(&past, Scenario("stragglers")).remove(0);
        let steps = &steps[..nodes];
        let absent = BTreeSet::from_iter(steps.iter().map(|step| step.fault.to_string()));
        assert_eq!(absent.len(), nodes, "{steps:?}");
        let end = |step: &FaultStep| step.at.0 + step.lasting.0;
        let successor = steps.iter().min_by_key(|step| end(step)).expect("steps");
        let (behind, current): (Vec<_>, Vec<_>) = (steps.iter())
            .filter(|step| *step != successor)
            .partition(|step| step.at < steps[nodes - 1].at);
        assert_eq!((behind.len(), current.len()), (nodes / 2, nodes / 2), "{steps:?}");
        let outlasts = |step: &&FaultStep| behind.iter().all(|it| step.at.0 < end(it) && end(it) < end(step));
        assert!(current.iter().all(outlasts), "{steps:?}");
        let early = behind.iter().filter(|step| step.at.0 < end(successor));
        assert_eq!(early.count(), nodes / 2 - 1, "{steps:?}");
    }
}

#[test]
fn first_try_of_each_workload_meets_the_actions_without_other_faults() {
    for seed in 1..=5 {
        let hunt = hunt(&format!("--system etcd --seed {seed}")).expect("valid");
        let turns = turns(&first_tries(&hunt), Scenario("actions"));
        assert!(turns.len() >= 3, "seed {seed}");
        let is_action = |step: &FaultStep| step.fault.kind.action().is_some();
        assert!(turns.iter().flatten().all(is_action), "seed {seed}: {turns:?}");
    }
}

#[test]
fn first_disk_errors_fail_every_fsync_and_no_write_before_a_power_failure() {
    let past = all_once("--system valkey --nodes 1 --nemesis disk-error,power-failure");
    let steps = turns(&past, Scenario("disks")).remove(0);
    let is_fsync_only = |step: &FaultStep| matches!(step.fault.kind, FaultKind::Disk { disk: DiskFault::Errors { write, fsync, .. }, .. } if write.get() == 0.0 && fsync.get() == 1.0);
    let is_wanted = |pair: &[FaultStep]| is_fsync_only(&pair[0]) && pair[1].fault.label() == "power-failure";
    assert!(steps.windows(2).any(is_wanted), "{steps:?}");
}

#[test]
fn the_budget_is_kept_and_a_short_one_is_reported_after_the_first_run() {
    for (budget, overhead) in [(40, 2), (180, 2), (180, 15), (600, 30)] {
        let hunt = hunt(&format!("--system etcd --budget {budget}s")).expect("valid");
        let past = spend(&hunt, overhead);
        // The unused budget must be too small for even the shortest run.
        let left = f64::from(budget) - past.last().expect("a run").elapsed_s;
        let shortest = overhead as f64 + 5.0;
        assert!(
            (0.0..shortest).contains(&left),
            "{budget} s, {overhead} s: {left}"
        );
        assert!(summary(&hunt, &past[..1]).is_short_of_time());
        assert!(untested(&hunt, &past).starts_with("scenarios "));
    }
    let short = hunt("--system etcd --budget 1m").expect("valid");
    let advice = summary(&short, &spend(&short, 2)).text(0);
    let flags = advice
        .split_once("to try all, use ")
        .and_then(|it| it.1.lines().next())
        .expect("a flag");
    let enough = hunt(&format!("--system etcd {flags}")).expect("valid");
    assert!(
        !summary(&enough, &spend(&enough, 2)).is_short_of_time(),
        "{advice}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn a_trigger_needs_a_sign_that_it_can_fire() {
    let hunt = hunt("--workload mix").expect("valid");
    let past = simulate(&hunt, 200, |entry| {
        entry.observation.logs_snapshots = false;
        let waited = events(std::slice::from_ref(entry));
        let executed = entry.executed.as_mut().expect("it ran");
        for event in waited {
            let outcome = if event == "rejoin" {
                &mut executed.unfired
            } else {
                &mut executed.fired
            };
            outcome.insert(event.to_owned());
        }
    });
    let waiting = |event| past.chunks(1).filter(|run| events(run).contains(event)).count();
    assert_eq!([waiting("log"), waiting("rejoin")], [0, 1]);
    assert!(waiting("leader-change") > 2);
}

#[test]
fn runs_with_known_bugs_neither_fail_a_hunt_nor_pass_it() {
    let mut past = simulate(&hunt("").expect("valid"), 5, |it| {
        it.trial.anomaly = Some("known crash".to_owned());
    });
    let verdict = |past: &[Entry]| verdict(past, End::Finished);
    assert_eq!(verdict(&past), HuntVerdict::Unknown);
    past[0].trial.anomaly = None;
    assert_eq!(verdict(&past), HuntVerdict::Valid);
    past[1].trial.verdict = Verdict::Illegal;
    assert_eq!(verdict(&past), HuntVerdict::Invalid);
}

#[test]
#[ignore = "needs FUSE"]
fn hunt_that_ends_at_a_finding_lists_the_rest_as_not_tested() {
    let hunt = hunt("").expect("the default");
    let past = simulate(&hunt, 1, |entry| {
        (entry.trial.verdict, entry.trial.anomaly) = (Verdict::Illegal, Some("crash".to_owned()));
        let (label, steps) = ("pause".to_owned(), 1);
        entry.executed.as_mut().expect("it ran").suspect = Some(Suspect { label, steps });
    });
    let text = untested(&hunt, &past);
    assert!(text.contains("outage") && text.contains("disks"), "{text}");
}

#[test]
#[ignore = "needs FUSE"]
fn keep_going_works_around_the_fault_of_a_finding() {
    let hunt = hunt("--system zookeeper --keep-going").expect("valid");
    let past = simulate(&hunt, 80, |entry| {
        let steps = entry.experiment.plan().map(|plan| plan.steps).unwrap_or_default();
        if let Some(place) = steps
            .iter()
            .position(|step| step.fault.kind.needs() == Ability::PowerFailure)
        {
            let (label, steps) = ("power-failure".to_owned(), place + 1);
            entry.trial.verdict = Verdict::Illegal;
            let executed = entry.executed.as_mut().expect("it ran");
            (executed.steps, executed.suspect) = (steps, Some(Suspect { label, steps }));
        }
    });
    let findings = past.iter().filter(|entry| entry.is_finding());
    assert_eq!(findings.count(), 2);
    assert!(!turns(&past[20..], Scenario("outage")).is_empty());
}

#[test]
fn a_run_counts_without_the_faults_that_had_no_effect_but_not_with_other_doubts() {
    let mut entry = runs("", 1).remove(0);
    entry.observation.missing_faults = vec!["never fired".to_owned()];
    let mut passes = |reasons: &[&str], is_history_valid| {
        entry.trial.verdict = Verdict::Unknown(reasons.iter().map(ToString::to_string).collect());
        entry.executed.as_mut().expect("it ran").is_history_valid = is_history_valid;
        entry.has_passed()
    };
    assert!(passes(&["never fired"], true));
    assert!(!passes(&["never fired"], false));
    assert!(!passes(&["never fired", "too few"], true));
}

#[test]
fn a_workload_of_the_system_file_is_hunted_in() {
    let folder = tempfile::tempdir().expect("a folder");
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/python/booking.py");
    let text = include_str!("../../../../templates/model/system.toml").replace("{here}/booking.py", program);
    let path = folder.path().join("system.toml");
    fs::write(&path, text).expect("written");
    for flags in ["", "--workload seats"] {
        let hunt = hunt(&format!("--system {} {flags}", path.display())).expect(flags);
        for entry in simulate(&hunt, 3, |_| {}) {
            let config = hunt.configure(
                &entry.experiment,
                &folder.path().join("plan"),
                Duration::from_secs(60),
            );
            assert_eq!(config.expect(flags).workload.name(), "seats");
        }
    }
}

#[test]
fn known_bug_without_a_trigger_neither_ends_the_search_nor_prevents_a_pass() {
    let past = simulate(&hunt("--workload register").expect("valid"), 3, |it| {
        it.trial.anomaly = Some("known stale-read".to_owned());
        it.executed.as_mut().expect("it ran").passed_despite_bugs = true;
    });
    assert_eq!(past.len(), 3);
    assert_eq!(verdict(&past, End::Finished), HuntVerdict::Valid);
}

#[test]
fn service_gets_early_long_pauses_and_no_scenario_that_needs_replicas() {
    let mut hunt = hunt("--system tests/mocks/background/system.toml --workload increments").expect("valid");
    for (timeout, lasting) in [(None, 30), (Some(nemesis::Span::from_secs(40)), 52)] {
        hunt.space.config.system.defaults.longest_timeout = timeout;
        let past = simulate(&hunt, 30, |entry| {
            (entry.observation.failover_ms, entry.observation.stalled_ms) = (None, Some(2000));
        });
        let step = &turns(&past[..12], Scenario("timeouts"))[0][0];
        assert_eq!(
            (step.fault.label().as_str(), step.lasting.0.as_secs()),
            ("pause-client", lasting)
        );
        for scenario in [
            Scenario("failover"),
            Scenario("elections"),
            Scenario("lagging"),
            Scenario("absence"),
        ] {
            assert!(turns(&past, scenario).is_empty(), "{scenario:?}");
        }
        assert!(!untested(&hunt, &past).contains("failover"));
    }
}

#[test]
fn runs_draw_the_settings_that_the_user_has_not_fixed() {
    let drawn = |flags: &str| {
        let (hunt, dir) = (
            hunt(flags).expect("valid"),
            tempfile::tempdir().expect("a folder"),
        );
        let of_run = |entry: Entry| {
            let config = hunt.configure(&entry.experiment, &dir.path().join("plan"), Duration::MAX);
            config
                .expect("valid")
                .spec
                .param
                .into_iter()
                .map(|(name, _)| name)
        };
        Vec::from_iter(
            simulate(&hunt, 40, |_| ())
                .into_iter()
                .flat_map(of_run)
                .collect::<BTreeSet<_>>(),
        )
    };
    assert_eq!(
        drawn("--workload mix"),
        ["log_keep", "snapshot_every", "value_size"]
    );
    assert_eq!(drawn("--workload mix --param log_keep=20"), ["log_keep"]);
    let error = hunt("--param log_keep=7").expect_err("not listed").to_string();
    assert!(error.contains("add it to [vary]"), "{error}");
}

#[test]
fn undecided_rule_under_the_usual_load_prevents_a_pass() {
    let mut past = runs("--except storm", 5);
    past[0] = default_run(all_once("--except storm"));
    past[0].trial.verdict = Verdict::Unknown(vec![past[0].trial.sentence.clone()]);
    past[0].executed.as_mut().expect("it ran").is_history_valid = false;
    assert_eq!(verdict(&past, End::Finished), HuntVerdict::Valid);
    past[0].experiment.workload = "jobs".to_owned();
    assert_eq!(verdict(&past, End::Finished), HuntVerdict::Unknown);
}

#[test]
fn kinds_of_doubt_decide_what_an_unknown_run_contributes() {
    use ordeal_judge::search::Contribution;
    use ordeal_model::DoubtKind;
    use ordeal_model::DoubtKind::{
        CheckUndecided, FaultHadNoEffect, TooFewOperations, Unrecovered, UnrecoveredWithExcuse,
    };

    let mut entry = default_run(all_once(""));
    entry.trial.verdict = Verdict::Unknown(vec!["any words".to_owned()]);
    entry.experiment.workload = "jobs".to_owned();
    for (doubts, has_fault, expected) in [
        (&[FaultHadNoEffect][..], true, Contribution::Pass),
        (&[FaultHadNoEffect], false, Contribution::Inconclusive),
        (
            &[FaultHadNoEffect, TooFewOperations],
            true,
            Contribution::Inconclusive,
        ),
        (&[Unrecovered, FaultHadNoEffect], true, Contribution::Suspicion),
        (&[UnrecoveredWithExcuse], true, Contribution::Inconclusive),
        (&[DoubtKind::FailedBesideOthers], true, Contribution::Suspicion),
        (&[DoubtKind::KilledFromOutside], true, Contribution::Suspicion),
        (&[DoubtKind::SuspectExit], true, Contribution::Suspicion),
        (&[DoubtKind::ExitAfterDiskFault], true, Contribution::Inconclusive),
        (&[CheckUndecided], true, Contribution::Suspicion),
        (
            &[DoubtKind::LinksBypassed, FaultHadNoEffect],
            true,
            Contribution::Suspicion,
        ),
    ] {
        entry.observation.doubts = doubts.to_vec();
        entry.observation.faults = has_fault.then(|| ("kill".to_owned(), 1)).into_iter().collect();
        entry.executed.as_mut().expect("it ran").is_history_valid = doubts != [CheckUndecided];
        assert_eq!(entry.contribution(), expected, "{doubts:?}");
    }
}

const RAFT: &str = "--system tests/data/raft/system.toml";

/// The parts of all storms in these runs.
fn storm_parts(past: &[Entry]) -> Vec<StormPart> {
    faults(past)
        .iter()
        .filter_map(|(it, _)| ordeal_runner::storm::parts(it))
        .flatten()
        .copied()
        .collect()
}

#[test]
fn store_with_a_leader_is_measured_briefly_and_then_gets_storms_on_both_sizes() {
    for flags in ["", "--system etcd", RAFT] {
        let past = runs(flags, 9);
        assert!(
            past[0].experiment.length.0.as_secs() < 8
                && storm_parts(&past[..1]).contains(&StormPart::KillAll)
        );
        let storms = past
            .iter()
            .filter(|it| is_storm(it))
            .map(|it| (&*it.experiment.workload, it.experiment.nodes));
        assert_eq!(
            Vec::from_iter(storms.take(2)),
            [("write-once", 3), ("write-once", 5)]
        );
    }
}

#[test]
fn one_of_the_first_storms_has_all_its_rounds_and_no_restart() {
    let past = first_tries_with(&hunt(RAFT).expect("valid"), |it| {
        it.observation.failover_ms = Some(2000);
    });
    let step = turns(&past, Scenario("partitions")).remove(0).remove(0);
    let parts = [
        StormPart::Partition,
        StormPart::Hold,
        StormPart::Delay,
        StormPart::LateConnection,
    ];
    assert_eq!(ordeal_runner::storm::parts(&step.fault), Some(&parts[..]));
    assert_eq!(
        step.lasting.0,
        Duration::from_secs(2) * ordeal_runner::storm::ROUNDS
    );
}

#[test]
fn hunt_keeps_to_the_keys_that_the_user_has_chosen() {
    let past = runs(&format!("{RAFT} --keys 1 --ops-per-key 100000"), 30);
    assert!(past.iter().any(is_storm));
    assert!(past.iter().all(|it| it.experiment.workload != "write-once"));
}

#[test]
#[ignore = "needs FUSE"]
fn storms_leave_out_what_is_excluded() {
    let parts = |flags: &str| storm_parts(&runs(&format!("{RAFT} {flags}"), 40));
    let harsh = [
        StormPart::Kill,
        StormPart::KillAll,
        StormPart::KillAtSave,
        StormPart::OneWay,
    ];
    let (all, narrow) = (parts(""), parts("--except kill-all,one-way"));
    assert!(
        harsh.iter().all(|it| all.contains(it) && !narrow.contains(it)),
        "{all:?}, {narrow:?}"
    );
    assert!(!narrow.is_empty() && !parts("--nemesis storm").is_empty());
    for flags in ["--except partition", "--except storm", "--nemesis partition,kill"] {
        assert_eq!(parts(flags), [], "{flags}");
    }
}

#[test]
fn rate_is_fitted_to_a_saturated_store_unless_it_was_typed() {
    let dir = tempfile::tempdir().expect("a folder");
    for (flag, peak, expected) in [
        ("", 50, [25.0, 100.0]),
        ("", 190, [150.0, 200.0]),
        ("--rate 200", 50, [200.0, 200.0]),
    ] {
        let hunt = hunt(&format!("{RAFT} --nodes 3 {flag}")).expect(flag);
        let past = simulate(&hunt, 4, |it| {
            (it.observation.peak_rate, it.observation.planned_rate) = (peak, 200);
        });
        let rate = |scenario| {
            let run = past.iter().find(|it| it.reached(scenario)).expect("an early run");
            let config = hunt.configure(&run.experiment, &dir.path().join("plan"), Duration::MAX);
            config.expect("valid").rate
        };
        assert_eq!(
            [Scenario("storm"), Scenario("quiet")].map(rate),
            expected,
            "{flag}"
        );
    }
}

#[test]
fn load_keeps_the_form_that_released_journals_have() {
    let stored = serde_json::json!({
        "arrivals": "burst:10", "check-gap": "1s200ms", "concurrency": "30", "key-distribution": "zipf:1", "keys": "4",
        "ops-per-key": "60", "param": "a=1;value_size=1024", "quiet-period": "1s", "rate": "0.5", "reserve": "9:get",
        "timeout": "5s", "weights": "get:2,set:4",
    });
    let load: load_spec::Load = serde_json::from_value(stored.clone()).expect("a load");
    assert_eq!(
        (load.rate, load.param.len(), load.weights.len()),
        (Some(0.5), 2, 2)
    );
    assert_eq!(serde_json::json!(load), stored);
}

#[test]
fn flags_that_the_search_sets_are_refused() {
    for flag in [
        "--plan p.json",
        "--scenario s",
        "--ops 9",
        "--at-once 2",
        "--discard-data",
    ] {
        let refusal = hunt(flag).expect_err(flag).to_string();
        assert!(refusal.starts_with("a hunt chooses --"), "{refusal}");
    }
}
