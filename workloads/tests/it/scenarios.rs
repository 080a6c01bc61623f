//! Scenarios that a user writes, on a small Raft store.

use std::path::Path;

use serde_json::Value;

use crate::program::folder;
use crate::schema;
use crate::services::{expect, read};
use crate::storms::{SYSTEM, store};

/// Writes the store with `more` at the end of its system file, and returns the start of a command that runs it.
fn with(dir: &Path, system: &str, more: &str) -> String {
    store(dir, &format!("{system}\n{more}"), ("import", "import"))
}

fn scenario(steps: &str) -> String {
    format!("[scenario.mine]\nsteps = [\n{steps}\n]\n")
}

#[test]
fn example_of_the_tutorial_takes_its_steps_in_order_with_the_nodes_that_it_names() {
    let (dir, tutorial) = (folder(), include_str!("../../../docs/your-store.md"));
    let example = tutorial
        .split("```")
        .find_map(|it| it.strip_prefix("toml\n[scenario"))
        .unwrap();
    let example = format!("[scenario{}", example.replace("repeat = 20", "repeat = 3"));
    let run = with(dir.path(), SYSTEM, &example);
    expect(dir.path(), &format!("{run} --scenario deposed-leader"), 0);
    schema::history(&dir.path().join("store/latest/history.jsonl")).expect("as its schema says");
    let history = read(dir.path(), "history.jsonl");
    let lines = history
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let steps = Vec::from_iter(
        lines
            .map(|it| it["value"].clone())
            .filter(|it| it["event"] == "step"),
    );
    assert_eq!(steps.len(), 21, "{steps:?}");
    for round in steps.chunks(7) {
        let verbs = round
            .iter()
            .map(|it| it["step"].as_str().unwrap().split(' ').nth(1).unwrap());
        assert_eq!(
            Vec::from_iter(verbs).join(" "),
            "isolate await kill heal await restart read"
        );
        assert_ne!(round[0]["nodes"], round[1]["nodes"], "another node acknowledges");
        assert_eq!(round[1]["nodes"], round[2]["nodes"], "and is killed");
    }
}

#[test]
fn armed_event_stops_a_node_until_its_kill() {
    let dir = folder();
    let steps = r#"{ pick = "one", as = "slow" },
        { arm = { event = "fsync", side = "after", nth = 3, node = "slow" } },
        { await = "point", as = "caught" },
        { kill = "caught" }, { release = "all" }, { await = "write" }"#;
    let run = with(dir.path(), SYSTEM, &scenario(steps));
    expect(dir.path(), &format!("{run} --scenario mine"), 0);
    let history = read(dir.path(), "history.jsonl");
    let events = Vec::from_iter(
        history
            .lines()
            .map(|it| serde_json::from_str::<Value>(it).unwrap()["value"].clone()),
    );
    let picked = &events.iter().find(|it| it["event"] == "step").unwrap()["nodes"][0];
    let calls = events
        .iter()
        .find_map(|it| it["last_calls"].get(picked.as_str().unwrap()));
    let calls = calls.expect("the picked node is killed").to_string();
    assert!(calls.contains("sync"), "{calls}");
}

#[test]
fn event_that_never_comes_makes_the_run_unknown_and_is_named() {
    let dir = folder();
    let steps = r#"{ isolate = "all" }, { await = "500ms" }, { heal = "all" }, { kill = "all" }, { await = "write", within = "1s" }"#;
    let run = with(dir.path(), SYSTEM, &scenario(steps));
    let out = expect(dir.path(), &format!("{run} --scenario mine"), 2);
    assert!(out.contains("partition n1/n2/n3"), "{out}");
    assert!(
        out.contains(r#"ended in round 1 at { await = "write", within = "1s" }"#),
        "{out}"
    );
}

#[test]
fn mistakes_are_refused_with_their_line_before_any_node_starts() {
    let system = SYSTEM.replace("[scope]", "[scope]\nexcept = [\"pause\"]");
    let line = system.lines().count() + 5;
    for (step, message) in [
        (r#"{ kill = "odl" }"#, "did you mean `old`"),
        (r#"{ kil = "old" }"#, "`kil`"),
        (r#"{ kill = "old", heal = "old" }"#, "exactly one verb"),
        (r#"{ await = "wirte" }"#, "cannot await"),
        (r#"{ heal = "old", count = 3 }"#, "takes no `count`"),
        (r#"{ await = "log", pattern = "(" }"#, "not a regular expression"),
        (r#"{ await = "point" }"#, "no point is armed"),
        (r#"{ arm = { event = "fsnyc" } }"#, "unknown event"),
        (
            r#"{ arm = { event = "rejoin", node = "odl" } }"#,
            "did you mean `old`",
        ),
        (
            r#"{ arm = { event = "rejoin", delay = "1s" } }"#,
            "no `within` or `delay`",
        ),
        (r#"{ fault = "nonsense" }"#, "unknown fault"),
        (r#"{ fault = "wipe", at = "n1,n2" }"#, "2 of 3 disks empty"),
        (r#"{ audit = true }"#, "add `heal`"),
        (r#"{ await = "write", within = 5 }"#, "`within`"),
        (r#"{ pause = "old" }"#, "[scope]"),
    ] {
        let dir = folder();
        let steps = format!("{{ isolate = \"leader\", as = \"old\" }},\n{step},");
        let run = with(dir.path(), &system, &scenario(&steps));
        let out = expect(dir.path(), &format!("{run} --scenario mine"), 254);
        assert!(
            out.contains(message) && out.contains(&line.to_string()),
            "{step}: {out}"
        );
        assert!(!dir.path().join("store/latest").exists(), "{step}");
    }
}

#[test]
fn printed_scenarios_can_be_copied_into_a_system_file() {
    let dir = folder();
    let output = crate::program::workloads(dir.path())
        .arg("scenarios")
        .output()
        .unwrap();
    let copies = String::from_utf8(output.stdout)
        .unwrap()
        .replace("[scenario.", "[scenario.my-");
    let run = with(dir.path(), SYSTEM, &copies);
    expect(dir.path(), &format!("{run} --scenario my-laggard-returns"), 0);
}

#[test]
fn hunt_tries_the_users_scenario_first_and_names_what_it_leaves_out() {
    let dir = folder();
    let frozen = scenario(r#"{ pause = "one" }"#).replace("mine", "frozen");
    let more = scenario(r#"{ kill = "one" }, { await = "write" }"#) + &frozen;
    let hunt = with(dir.path(), SYSTEM, &more).replacen("run", "hunt --runs 2 --jobs 1 --except pause", 1);
    let out = expect(dir.path(), &hunt, 2);
    assert!(
        out.lines()
            .any(|it| it.contains("2  mine ") && it.contains(" valid")),
        "{out}"
    );
    assert!(
        out.lines()
            .any(|it| it.contains("excluded ") && it.contains("scenario ran to its end: frozen")),
        "{out}"
    );
}

#[test]
fn flags_of_a_hunt_go_before_the_settings_of_a_scenario() {
    let more = "[scenario.mine]\nworkload = 'write-once'\nnodes = 5\nsteps = [{ pause = 'one' }, { await = 'write' }]";
    for (flags, workload, nodes) in [
        ("", "write-once", 5),
        (" --workload register --nodes 3", "register", 3),
    ] {
        let dir = folder();
        let hunt = with(dir.path(), SYSTEM, more).replacen("run", "hunt --runs 2 --jobs 1", 1);
        let out = expect(dir.path(), &format!("{hunt}{flags}"), 2);
        let line = out.lines().find(|it| it.contains("2  mine ")).expect(&out);
        assert!(
            line.contains(&format!(" {workload} ")) && line.contains(&format!(" {nodes} nodes")),
            "{line}"
        );
    }
}

#[test]
fn audit_may_follow_a_heal_by_name_only_if_no_other_fault_is_left() {
    let heals = r#"{ isolate = "one", as = "away" }, { heal = "away" }, { audit = true }"#;
    for (steps, code) in [
        (heals.to_owned(), 0),
        (format!(r#"{{ kill = "one" }}, {heals}"#), 254),
    ] {
        let dir = folder();
        with(dir.path(), SYSTEM, &scenario(&steps));
        let doctor = format!("doctor --check --system {}/system.toml", dir.path().display());
        assert_eq!(
            expect(dir.path(), &doctor, code).contains("add `heal`"),
            code != 0
        );
    }
}

#[test]
fn scenario_past_the_limit_of_steps_is_refused() {
    let dir = folder();
    let run = with(
        dir.path(),
        SYSTEM,
        &scenario(&"{ await = \"1ms\" },\n".repeat(10_001)),
    );
    let out = expect(dir.path(), &run, 254);
    assert!(out.contains("10001 steps, and the limit is 10000"), "{out}");
}

#[test]
fn endless_scenario_ends_with_the_load() {
    for step in [r#"{ await = "write", optional = true }"#, r#"{ load = "usual" }"#] {
        let dir = folder();
        let endless = scenario(step).replace("steps", "repeat = 4000000000\nsteps");
        let run = format!(
            "{} --scenario mine --time-limit 2s",
            with(dir.path(), SYSTEM, &endless)
        );
        let out = expect(dir.path(), &run, 2);
        assert!(out.contains("the load has ended"), "{out}");
        assert!(
            read(dir.path(), "history.jsonl").contains(r#""event":"over""#),
            "{step}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn scenario_that_has_not_done_what_it_says_is_unknown() {
    for (steps, reason) in [
        (r#"{ await = "10m" }"#, "the load has ended"),
        (
            r#"{ arm = "before rename no-such-file" }, { await = "write" }"#,
            "no node reached its point",
        ),
    ] {
        let dir = folder();
        let run = with(dir.path(), SYSTEM, &scenario(steps));
        let out = expect(dir.path(), &format!("{run} --scenario mine --time-limit 4s"), 2);
        assert!(out.contains(reason), "{out}");
    }
}

#[test]
fn plan_that_wipes_most_disks_at_once_is_refused() {
    let dir = folder();
    let (run, plan) = (with(dir.path(), SYSTEM, ""), dir.path().join("plan.json"));
    let wipe = |at: &str, node: &str| serde_json::json!({"at": at, "lasting": "1s", "recovery": "0s", "fault": {"fault": "wipe", "target": node}});
    let steps = [wipe("1s", "n1"), wipe("1500ms", "n2")];
    let json = serde_json::json!({"seed": 1, "length": "5s", "steps": steps});
    std::fs::write(&plan, json.to_string()).unwrap();
    let out = expect(dir.path(), &format!("{run} --plan {}", plan.display()), 254);
    assert!(out.contains("2 of 3 disks empty"), "{out}");
}

#[test]
fn short_scenario_completes_its_checklist_without_the_rarer_operations() {
    let dir = folder();
    let run = with(
        dir.path(),
        SYSTEM,
        &scenario(r#"{ pause = "one" }, { heal = "all" }, { await = "write", count = 20 }"#),
    );
    let out = expect(
        dir.path(),
        &format!("{run} --scenario mine --weights get:50,set:50,cas:1"),
        0,
    );
    assert!(out.contains("done      scenario ran to its end: mine"), "{out}");
    let results: Value = serde_json::from_str(&read(dir.path(), "results.json")).unwrap();
    let item = serde_json::json!({"topic": "scenario", "name": "mine", "state": "done"});
    assert!(results["checklist"].as_array().unwrap().contains(&item), "{out}");
}
