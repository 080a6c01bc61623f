//! What a run keeps of the nodes' responses and of the traffic between them.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::program::folder;
use crate::services::{expect, read};

const RELAY: &str = concat!(
    "--system ",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/mocks/relay.toml --nodes 3"
);
const LOAD: &str = "--workload register --rate 100 --keys 2 --concurrency 6 --seed 1";

/// The files of the last run that hold responses or traffic.
fn kept(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir.join("store/latest")).unwrap();
    let mut names = Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.retain(|name| {
        ["traffic", "messages", "responses"]
            .iter()
            .any(|it| name.contains(it))
    });
    names.sort();
    names
}

#[test]
#[ignore = "needs TUN"]
fn finding_shows_responses_and_keeps_its_traffic_out_of_bundles() {
    let dir = folder();
    let dir = dir.path();
    let out = expect(
        dir,
        &format!("run {RELAY} {LOAD} --nemesis partition --keep-going --time-limit 6s"),
        1,
    );
    assert!(!out.contains('\x1b') && !out.contains("survived on"), "{out}");
    assert!(out.contains("(classified by rule 1 of [operation.get])"), "{out}");
    assert_eq!(kept(dir), ["messages.html", "responses.jsonl", "traffic.pcapng"]);
    let responses = read(dir, "responses.jsonl");
    assert!(responses.contains("200 relay-failed") && responses.contains("rule 2 of [operation.set]"));
    assert!(read(dir, "report.html").contains("href=\"messages.html\""));
    let path = dir.join("store/latest/traffic.pcapng");
    let capture = String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
    for part in ["n2 > n1", "relay /k", "dropped by a partition", "the whole run"] {
        assert!(capture.contains(part), "{part}");
    }
    // Only probes go from n2 to n3.
    assert!(!capture.contains("n2 > n3") && !(capture + &responses).contains("only-in-a-header"));

    for (name, flag) in [("plain", ""), ("full", " --traffic")] {
        let out = dir.join(name);
        expect(
            dir,
            &format!(
                "bundle {}/store/latest --out {}{flag}",
                dir.display(),
                out.display()
            ),
            0,
        );
        let list = fs::read_to_string(out.join("bundle.txt")).unwrap();
        let has = ["/traffic.pcapng", "/messages.html", "/responses"].map(|it| list.contains(it));
        assert_eq!(has, [!flag.is_empty(), !flag.is_empty(), false], "{list}");
        let report = list.split_whitespace().find(|it| it.ends_with("/report.html"));
        let report = fs::read_to_string(out.join(report.unwrap())).unwrap();
        for link in ["href=\"messages.html\"", "href=\"traffic.pcapng\""] {
            assert_eq!(report.contains(link), !flag.is_empty(), "{link}");
        }
    }

    fs::write(&path, "damaged").unwrap();
    let out = expect(dir, &format!("analyze {}/store/latest", dir.display()), 1);
    assert!(out.contains("classified by rule"), "{out}");
    assert!(read(dir, "report.html").contains("were not drawn"));
}

#[test]
#[ignore = "needs TUN"]
fn flag_keeps_the_traffic_of_all_runs_or_none() {
    let dir = folder();
    let dir = dir.path();
    expect(dir, &format!("init raft {}", dir.display()), 0);
    let load = format!("{LOAD} --nemesis none --time-limit 3s");
    let valid = format!("run --system {}/system.toml {load}", dir.display());
    expect(dir, &valid, 0);
    assert_eq!(kept(dir), [""; 0]);
    expect(dir, &format!("{valid} --capture all"), 0);
    assert_eq!(kept(dir), ["messages.html", "traffic.pcapng"]);
    expect(dir, &format!("run {RELAY} {load} --capture none"), 1);
    assert_eq!(kept(dir), ["responses.jsonl"]);
    assert!(read(dir, "report.html").contains("There is no capture"));
}

#[test]
#[ignore = "needs TUN"]
fn doctor_shows_the_responses_when_no_node_leads() {
    let out = expect(folder().path(), &format!("doctor {RELAY}"), 1);
    assert!(
        out.contains(r#"n3 response: 200 {"value":null}  (classified by no rule of [leader])"#),
        "{out}"
    );
}

#[test]
#[ignore = "needs TUN"]
fn proto_files_name_the_fields_of_grpc_between_nodes() {
    let dir = folder();
    let dir = dir.path();
    let system = include_str!("../mocks/relay.toml")
        .replace(
            "{here}/relay.py",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/grpc_peers.py"),
        )
        .replace("localhost = true", "localhost = true\nports.peer = '900{index}'");
    fs::write(
        dir.join("system.toml"),
        system + "[grpc]\nproto = ['peers.proto']",
    )
    .unwrap();
    let run = format!(
        "run --system {}/system.toml --nodes 3 {LOAD} --nemesis none --time-limit 3s",
        dir.display()
    );
    let proto = "syntax = 'proto3'; package peers; service Peers { rpc Copy(Entry) returns (Entry); }
                 message Entry { bytes key = 1; string value = 2; }";
    let payloads = || {
        let page = read(dir, "messages.html");
        let (_, rest) = page.split_once("id=\"payloads\">").unwrap();
        String::from_utf8_lossy(&STANDARD.decode(rest.split('<').next().unwrap()).unwrap()).into_owned()
    };

    fs::write(dir.join("peers.proto"), proto.replace("bytes", "bytez")).unwrap();
    let out = expect(dir, &run, 255);
    assert!(out.contains("peers.proto:2") && out.contains("bytez"), "{out}");

    fs::write(dir.join("peers.proto"), proto).unwrap();
    expect(dir, &run, 1);
    assert!(payloads().contains(r#"POST /peers.Peers/Copy {"key":base64("/k"#));

    fs::remove_file(dir.join("peers.proto")).unwrap();
    expect(dir, &format!("analyze {}/store/latest", dir.display()), 1);
    assert!(payloads().contains(r#"POST /peers.Peers/Copy {1: "/k"#));
    assert!(read(dir, "messages.html").contains("The .proto files were not used"));
}
