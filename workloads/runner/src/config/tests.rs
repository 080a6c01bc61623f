//! Tests of how settings are derived from flags and system files.

use std::fs;

use ordeal_model::System;

use super::*;

#[test]
fn simulated_run_has_bursts_and_latency_unless_it_was_recorded_without() {
    let timing = |flags: &str, is_recorded| {
        let line = format!("run --simulate{flags}");
        let words = Vec::from_iter(line.split(' '));
        let mut spec = match is_recorded {
            true => stored(&format!("arguments = {words:?}")),
            false => RunSpec::parse(words).map_err(Into::into),
        }
        .expect("understood");
        (spec.bursts, spec.guest_latency) = (spec.largest_burst(), spec.simulation().map(|it| it.latency));
        spec.omitted.clear();
        let run = Settings { spec, ..typed("run") };
        let shown = run.options().map(|(name, value)| format!("--{name} {value}"));
        Vec::from_iter(shown).join(" ")
    };
    let usual = "--bursts 30 --guest-latency 1ms";
    assert_eq!(timing("", false), usual);
    assert_eq!(timing(&format!(" {usual}"), true), usual);
    assert_eq!(
        timing(" --arrivals even", false),
        "--bursts 1 --guest-latency 1ms"
    );
    assert_eq!(timing("", true), "--bursts 1 --guest-latency 0s");
}

/// Opens a run's folder whose `test.toml` has this text.
fn stored(text: &str) -> Result<RunSpec> {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("test.toml"), text).expect("written");
    RunSpec::open(folder.path())
}

#[test]
fn every_flag_survives_the_file_and_the_command() {
    let lines = [
        "--system s.toml:v --workload seats --nemesis kill,pause --time-limit 90.5s --nodes 3 --concurrency 7 --rate 0.25 \
         --seed 18446744073709551615 --at-once 2 --ops 9 --open-loop --arrivals burst:3 --reserve 2:get,1:set \
         --weights get:9,set:1 --keys 2 --key-distribution zipf:1.1 --ops-per-key 5 --timeout 1500ms --cluster loopback \
         --net switch --bug no-fsync --keep-going --check-limit 2m --consistency sequential --fault-duration 1s..9s \
         --recovery 2s --extend-to 1m --check-gap 1s --quiet-period 2s --functions a::b --known-bug lost-write=a \
         --known-bug stale-read=b --script s.json --stall-control --spare *.log --discard-data --capture none \
         --trace-writes --short-wait --bursts 4 --param a=1 --param b=c=d --simulate --timing-seed 3 --guest-latency 0s \
         --guest-memory 64 --guest-timeout 1s --branch 1,2,3",
        "--plan p.json --except kill,pause --phases 2s:50,1s:900:set --endpoints a:1,b:2",
        "--trickle --scenario s --cluster compose --compose-file /c.yml --services a,b",
        "--cluster kubernetes --namespace n --selector a=b --context c --container d --image e --yes",
    ];
    let folder = tempfile::tempdir().expect("a folder");
    for line in lines {
        let spec = RunSpec::parse(["run"].into_iter().chain(line.split(' '))).expect(line);
        spec.save(folder.path()).expect("saved");
        let received = serde_json::from_str(&spec.to_line()).expect("a spec");
        for other in [
            RunSpec::open(folder.path()).expect(line),
            received,
            RunSpec::parse(spec.arguments()).expect(line),
        ] {
            let other = RunSpec {
                store: spec.store.clone(),
                ..other
            };
            assert_eq!(format!("{other:?}"), format!("{spec:?}"));
        }
    }
    let command = <RunSpec as clap::Args>::augment_args(clap::Command::new("run"));
    for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
        let is_tested = lines.join(" ").split(' ').any(|word| word == format!("--{flag}"));
        assert!(is_tested || flag == "store", "add --{flag} to this test");
    }
}

#[test]
fn released_test_file_migrates_to_the_same_run() {
    let line = "run --system kvnode --workload watch --nemesis none --cluster lab --time-limit 12.5s --rate 60 \
                --concurrency 30 --nodes 3 --keys 4 --ops-per-key 400 --timeout 2s --seed 336666 --arrivals burst:10";
    let words = Vec::from_iter(line.split(' '));
    let old =
        format!("system = 'kvnode'\nnemesis = []\ntime_limit_s = 12.5\nphases = []\narguments = {words:?}");
    let run = Settings::new(&stored(&old).expect("migrated")).expect("valid");
    assert_eq!(run.to_line(), typed(line).to_line());
    assert_eq!(
        (run.time_limit.as_millis(), run.seed, run.families.len()),
        (12_500, 336_666, 0)
    );
}

#[test]
fn every_released_run_migrates_without_losing_a_flag() {
    let (folder, mut runs) = (tempfile::tempdir().expect("a folder"), 0);
    for archive in
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../ci/released/data")).expect("fixtures")
    {
        let mut tar = std::process::Command::new("tar");
        tar.arg("-xvzf").arg(archive.expect("an archive").path());
        let names = tar
            .args(["--wildcards", "*/test.toml"])
            .current_dir(&folder)
            .output();
        for name in String::from_utf8_lossy(&names.expect("tar starts").stdout).lines() {
            let path = folder.path().join(name);
            let old: toml::Table = fs::read_to_string(&path).expect(name).parse().expect(name);
            let run = path.parent().expect("a run");
            let migrated = RunSpec::open(run).expect(name);
            assert_eq!(old["seed"].as_integer(), Some(migrated.seed as i64), "{name}");
            migrated.save(run).expect("saved");
            let words = RunSpec::open(run).expect(name).arguments();
            assert_eq!(words, migrated.arguments(), "{name}");
            // Version 2 has the flags only in its command line.
            let flags: Vec<&str> = match old.get("arguments").and_then(toml::Value::as_array) {
                Some(words) => words.iter().filter_map(toml::Value::as_str).collect(),
                None => old["again"].as_str().expect(name).split(' ').collect(),
            };
            for flag in flags.into_iter().filter(|word| word.starts_with("--")) {
                assert!(words.iter().any(|word| word == flag), "{name} has lost {flag}");
            }
            runs += 1;
        }
    }
    assert!(runs >= 20, "only {runs} runs were found");
}

#[test]
fn damaged_test_file_is_refused() {
    for text in [
        "system = 'kvnode'",
        "version = 3",
        "version = 2\nkeys = 0",
        "version = 2\ntimeout = 'soon'",
    ] {
        let refusal = stored(text).expect_err(text).to_string();
        assert!(refusal.contains("test.toml is damaged"), "{refusal}");
    }
}

#[test]
fn secret_param_is_redacted_in_the_stored_spec() {
    let folder = tempfile::tempdir().expect("a folder");
    let spec = RunSpec::parse(["run", "--param", "pw=abc"]).expect("understood");
    spec.save(folder.path()).expect("saved");
    let text = fs::read_to_string(folder.path().join("test.toml")).expect("a file");
    let mut secrets = ordeal_model::Secrets::default();
    secrets.declare("env.DB_PASSWORD = '{pw}'", folder.path());
    secrets.declare(&text, folder.path());
    let redacted = secrets.replace(&text, ordeal_model::Text::Markup);
    assert!(
        text.contains("pw=abc") && !redacted.contains("pw=abc"),
        "{redacted}"
    );
}

fn config(words: &[String]) -> Settings {
    Settings::new(&RunSpec::parse(words).expect("understood")).expect("fits together")
}

fn typed(line: &str) -> Settings {
    config(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
}

#[test]
fn options_survive_the_command_that_repeats_a_run() {
    let options = |run: &Settings| {
        (
            run.options().collect::<Vec<_>>(),
            run.discard_data,
            run.open_ended,
        )
    };
    for (line, open_ended) in [
        ("run --consistency sequential --fault-duration 1s..9s", true),
        ("run --recovery 2s --discard-data --time-limit 30s", false),
        ("soak --discard-data", true),
    ] {
        let first = typed(line);
        assert_eq!(first.open_ended, open_ended, "{line}");
        assert_ne!(options(&first), (Vec::new(), false, open_ended), "{line}");
        assert_eq!(options(&config(&first.arguments())), options(&first), "{line}");
    }
}

#[test]
fn load_comes_from_the_flags_then_the_file_then_its_operations() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("s.toml");
    let load = |more: &str, flags: &str| {
        let text = r#"
            name = "s"
            node = { command = ["true"], port = 1 }
            ready.path = "/"
            operation.get = { path = "/{key}", rules = [{ outcome = "ok", value = "" }] }
            operation.set = { path = "/{key}/{value}", rules = [{ outcome = "ok" }] }
        "#;
        fs::write(&path, format!("{text}{more}")).expect("written");
        let run = typed(&format!("run --system {}{flags}", path.display()));
        (run.workload.name(), run.rate, run.concurrency)
    };
    let bundled = if cfg!(debug_assertions) { 300.0 } else { 1500.0 };
    assert_eq!(
        (typed("run").rate, typed("run --rate 1500").rate),
        (bundled, 1500.0)
    );
    let usual = "load = { workload = 'register', rate = 7, concurrency = 2 }";
    assert_eq!(load("", ""), ("register", 1500.0, 30));
    assert_eq!(load(usual, ""), ("register", 7.0, 2));
    assert_eq!(
        load(usual, " --rate 1500 --concurrency 30"),
        ("register", 1500.0, 30)
    );
}

#[test]
fn without_the_flag_the_system_file_decides_the_nodes_and_the_faults() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("s.toml");
    let text = r#"
        name = "alone"
        variant.scoped.scope = { nodes = [2, 4], except = ["kill-all"] }
        node = { command = ["true"], port = 1 }
        ready.path = "/"
        operation.get = { path = "/{key}", rules = [{ outcome = "ok", value = "" }] }
        operation.set = { path = "/{key}/{value}", rules = [{ outcome = "ok" }] }
    "#;
    fs::write(&path, text).expect("written");
    let nodes = |rest: &str| {
        typed(&format!(
            "run --workload register --system {}{rest}",
            path.display()
        ))
        .nodes
    };
    assert_eq!([nodes(""), nodes(":scoped"), nodes(" --nodes 5")], [1, 2, 5]);
    assert_eq!(typed("run").nodes, 5);
    let faults = typed(&format!(
        "run --workload register --system {}:scoped",
        path.display()
    ))
    .spec
    .nemesis;
    let has = |name: &str| faults.iter().any(|fault| fault == name);
    assert!(has("kill-one") && !has("kill-all"), "{faults:?}");
}

#[test]
fn a_membership_change_with_a_trigger_is_churn() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("plan.json");
    let fault = r#"{"fault":"membership","target":"one","change":"remove","when":{"event":"leader-change"}}"#;
    let step = format!(r#"{{"at":"1s","fault":{fault},"lasting":"1s","recovery":"0s"}}"#);
    fs::write(&path, format!(r#"{{"seed":1,"length":"5s","steps":[{step}]}}"#)).expect("written");
    let settings = typed(&format!("run --workload churn --plan {}", path.display()));
    assert_eq!(settings.families[0][0].label(), "membership-at-leader-change");
}

#[test]
fn a_flag_overrides_the_variant_which_overrides_the_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("s.toml");
    let text = format!(
        "consistency = \"sequential\"\nfault_duration = \"1s\"\nrecovery = \"2s\"\n{}\n[variant.v]\nrecovery = \"3s\"",
        include_str!("../../../../systems/kvnode.toml")
    );
    fs::write(&path, text).expect("written");
    let values = |rest: &str| {
        let settings = typed(&format!("run --system {}{rest}", path.display()));
        settings.options().map(|(_, value)| value).collect::<Vec<_>>()
    };
    assert_eq!(values(""), ["sequential", "1s", "2s"]);
    assert_eq!(values(":v"), ["sequential", "1s", "3s"]);
    assert_eq!(
        values(":v --recovery 4s --consistency linearizable"),
        ["linearizable", "1s", "4s"]
    );
}

#[test]
fn the_arguments_and_the_files_of_a_spec_give_the_same_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let plan = folder.path().join("it's a plan.json");
    let text = r#"{"seed":1,"length":"5s","steps":[
        {"at":"1s","fault":{"fault":"kill","target":"one"},"lasting":"2s","recovery":"0s"}]}"#;
    fs::write(&plan, text).expect("written");
    let plan = plan.to_str().expect("text");
    let cases: [&[&str]; 7] = [
        &["--nemesis", "none"],
        &[
            "--phases",
            "2s:50,1s:900:set",
            "--weights",
            "get:3,set:1",
            "--ops",
            "700",
        ],
        &[
            "--arrivals",
            "burst:50",
            "--reserve",
            "4:get,1:set",
            "--key-distribution",
            "zipf:1.1",
        ],
        &[
            "--nemesis",
            "kill,pause",
            "--at-once",
            "2",
            "--keep-going",
            "--net",
            "switch",
        ],
        // This preset defaults to two concurrent faults.
        &["--nemesis", "network", "--at-once", "1"],
        &["--plan", plan, "--bug", "no-fsync", "--check-limit", "90"],
        &[
            "--workload",
            "append",
            "--open-loop",
            "--rate",
            "0.5",
            "--timeout",
            "1500ms",
            "--nemesis",
            "kill",
        ],
    ];
    for words in cases {
        let words: Vec<String> = ["run", "--seed", "7", "--time-limit", "3.5s"]
            .iter()
            .chain(words)
            .map(|word| (*word).to_owned())
            .collect();
        let first = config(&words);
        let second = config(&first.arguments());
        first.save(folder.path()).expect("saved");
        let received = serde_json::from_str(&first.to_line()).expect("a spec");
        for spec in [RunSpec::open(folder.path()).expect("opened"), received] {
            let third = Settings::new(&spec).expect("valid");
            assert_eq!(
                (third.to_line(), &third.families),
                (first.to_line(), &first.families)
            );
        }
        assert_eq!(first.to_line(), second.to_line(), "{words:?}");
        assert_eq!(first.settings(), second.settings(), "{words:?}");
        assert_eq!(first.families, second.families, "{words:?}");
        assert_eq!(
            (first.at_once, first.keep_going, first.net),
            (second.at_once, second.keep_going, second.net)
        );
    }
}

#[test]
fn a_run_that_names_no_faults_has_the_usual_ones_and_those_of_the_systems_file() {
    let given = |words: &[&str]| {
        let config = config(&[&names(&["run"]), &names(words)[..]].concat());
        let skipped = (config.left_out.iter()).filter_map(|left| left.fault().map(str::to_owned));
        let mut names: Vec<String> = skipped.chain(config.nemesis.clone()).collect();
        names.sort_unstable();
        names
    };
    let of_kvnode = System::find("kvnode").expect("shipped").faults;
    assert!(!of_kvnode.is_empty());
    let mut all = [names(DEFAULT_FAULTS), of_kvnode].concat();
    all.sort_unstable();
    assert_eq!(given(&[]), all);
    assert!(all.len() <= 15, "each must come in thirty seconds");
    let mut usual = names(DEFAULT_FAULTS);
    usual.sort_unstable();
    assert_eq!(given(&["--cluster", "docker"]), usual);
    assert_eq!(given(&["--system", "etcd"]), usual);
    assert_eq!(given(&["--nemesis", "kill"]), ["kill"]);
    assert_eq!(
        given(&["--workload", "churn"]),
        ["kill-one", "membership", "partition-one"]
    );
    let maelstrom = "../examples/maelstrom/maelstrom.toml";
    let bearable = config(&names(&["run", "--system", maelstrom])).spec.nemesis;
    assert!(
        bearable
            .iter()
            .all(|name| name.starts_with("partition") || name.starts_with("pause")),
        "{bearable:?}"
    );
    assert!(bearable.len() > 3, "{bearable:?}");
}

#[test]
fn fault_that_needs_more_nodes_is_skipped() {
    let config = config(&names(&["run", "--workload", "register", "--nodes", "2"]));
    let is_skipped = config
        .left_out
        .iter()
        .any(|it| it.fault() == Some("partition-one"));
    assert!(is_skipped, "{:?}", config.left_out);
    assert!(!config.nemesis.iter().any(|name| name == "partition-one"));
}

#[test]
fn load_shaping_flags_are_reported_and_invalid_ones_rejected() {
    let typed = |words: &[&str]| names(&[&["run", "--workload", "register"], words].concat());
    let shaped = typed(&[
        "--arrivals",
        "burst:50",
        "--reserve",
        "4:get",
        "--key-distribution",
        "zipf",
        "--rate",
        "10",
    ]);
    let settings: std::collections::BTreeMap<String, String> =
        config(&shaped).settings().into_iter().collect();
    assert_eq!(
        settings["rate"],
        "10 operations a second, closed loop, in bursts of 50"
    );
    assert_eq!(settings["clients"], "30 (reserved: 4:get)");
    assert_eq!(settings["keys"], "10 at a time, 400 operations each, zipf:1");
    for (words, expected) in [
        (
            ["--ops=1000", "--rate=1500"],
            "1000 operations take only 666ms, which is too short for faults",
        ),
        (
            ["--reserve", "31:get"],
            "--reserve 31:get: 31 clients are reserved",
        ),
        (
            ["--weights", "get:1,cas:2"],
            "--weights get:1,cas:2: the workload has no `cas`",
        ),
        (
            ["--phases", "5s:9,5s:7:cas"],
            "--phases 5s:9,5s:7:cas: the workload has no `cas`",
        ),
        (
            ["--weights", "get:1"],
            "the clients would only read or remove data",
        ),
        (
            ["--weights", "delete:1"],
            "--weights delete:1: the workload has no `delete`",
        ),
        (
            ["--reserve", "30:get"],
            "the clients would only read or remove data",
        ),
        (
            ["--phases", "1s:1:get"],
            "the clients would only read or remove data",
        ),
    ] {
        let args = RunSpec::parse(typed(&words)).expect("understood");
        let refused = Settings::new(&args).expect_err(expected).to_string();
        assert!(refused.starts_with(expected), "{refused}");
    }
}

#[test]
fn members_that_never_change_are_no_churn() {
    let refused = |words: &[&str]| {
        let words = [&["run", "--workload", "churn"], words].concat();
        let args = RunSpec::parse(words).expect("understood");
        Settings::new(&args).expect_err("refused").to_string()
    };
    let named = refused(&["--nemesis", "kill"]);
    assert!(
        named.ends_with("add `membership` to --nemesis, or omit --nemesis"),
        "{named}"
    );
    let left_out = refused(&["--nodes", "1"]);
    assert!(
        left_out.ends_with("membership (needs 2 nodes, and the cluster has 1)"),
        "{left_out}"
    );
}

fn names(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

#[test]
fn storm_keeps_the_usual_workload_if_flags_or_scope_ask_for_it() {
    let workload = |flags: &str| typed(&format!("run --nemesis storm{flags}")).workload.name();
    assert_eq!(workload(""), "write-once");
    for flags in [
        " --keys 1",
        " --ops-per-key 400",
        " --key-distribution zipf",
        " --weights cas:1",
    ] {
        assert_eq!(workload(flags), "mix", "{flags}");
    }
    let folder = tempfile::tempdir().expect("created");
    let file = folder.path().join("system.toml");
    let text = "name = 'one'\ndriver = 'program'\nnode = { command = ['sleep', '9', '{members}'], port = 1, member = '{node}' }\n\
                client = { command = ['true'], operations = ['get', 'set'] }\nscope.except = ['write-once']";
    fs::write(&file, text).expect("written");
    assert_eq!(workload(&format!(" --system {}", file.display())), "register");
}
