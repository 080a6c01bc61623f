//! The checkers for a broker's queue and for a Kafka-style log.

mod log;
mod log_brute_force;
mod queue;

use std::collections::BTreeMap;
use std::process::Command;

use checker::broker::{self, BrokerAnalysis};
use checker::history::History;
use checker::{CheckOptions, Proof, ReadOptions, Required, Verdict};
use serde_json::{Value as Json, json};

/// A history under construction, as JSON lines.
#[derive(Clone)]
struct Script(Vec<Json>);

impl Script {
    fn new(mut header: Json) -> Script {
        header["ordeal"] = json!(1);
        Script(vec![header])
    }

    fn event(&mut self, process: u64, kind: &str, f: &str, value: Json) -> &mut Json {
        let at = self.0.len();
        self.0.push(json!({ "index": at, "time": at * 1_000_000, "process": process, "type": kind, "f": f, "value": value }));
        &mut self.0[at]
    }

    fn text(&self) -> String {
        self.0.iter().map(|line| format!("{line}\n")).collect()
    }

    fn try_check(&self) -> Result<BrokerAnalysis, String> {
        let history =
            History::read(self.text().as_bytes(), None, &ReadOptions::default()).expect("a history");
        let result = broker::check(&history, &CheckOptions::default()).map_err(|error| error.to_string())?;
        if let Verdict::Illegal(_) = result.analysis.verdict {
            let proof = verified(&serde_json::to_value(&result).expect("JSON"), &history);
            assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}\n{}", self.text());
        }
        Ok(result)
    }

    fn check(&self) -> BrokerAnalysis {
        self.try_check()
            .unwrap_or_else(|error| panic!("{error}\n{}", self.text()))
    }
}

fn verified(results: &Json, history: &History) -> Proof {
    checker::verify(
        &results.to_string(),
        history,
        &CheckOptions::default(),
        Required::Any,
    )
    .expect("a claim")
}

#[test]
fn verifier_rejects_a_loss_that_the_history_refutes() {
    let script = |received: Json| {
        let mut script = Script::new(json!({ "model": "broker-queue" }));
        script.event(0, "invoke", "publish", json!(1));
        script.event(0, "ok", "publish", json!(1));
        script.event(1, "invoke", "receive", Json::Null);
        script.event(1, "ok", "receive", received);
        script.event(1, "invoke", "drain", Json::Null);
        script.event(1, "ok", "drain", json!([]));
        script
    };
    let history = |script: Script| {
        History::read(script.text().as_bytes(), None, &ReadOptions::default()).expect("read")
    };
    let mut lost = serde_json::to_value(script(Json::Null).check()).expect("JSON");
    assert_eq!(lost["counterexample"]["anomaly"], "lost");
    assert!(matches!(
        verified(&lost, &history(script(json!(1)))),
        Proof::Wrong(_)
    ));
    for other in ["redelivered", "unexpected", "out-of-order", "G1c"] {
        lost["counterexample"]["anomaly"] = other.into();
        assert!(
            matches!(verified(&lost, &history(script(Json::Null))), Proof::Wrong(_)),
            "{other}"
        );
    }
}

/// `valid`, `unknown`, or the name of the anomaly that makes the history invalid.
fn verdict(result: &BrokerAnalysis) -> String {
    let json = serde_json::to_value(result).expect("JSON");
    match &json["valid"] {
        Json::Bool(true) => "valid",
        Json::Bool(false) => json["counterexample"]["anomaly"].as_str().expect("a name"),
        _ => "unknown",
    }
    .to_owned()
}

fn counts(result: &BrokerAnalysis) -> BTreeMap<&'static str, usize> {
    result
        .findings
        .iter()
        .map(|finding| (finding.anomaly.as_str(), finding.count))
        .collect()
}

/// Runs `checker` on a history, and returns its exit code and all that it printed.
pub(crate) fn run(arguments: &[&str], history: &str) -> (i32, String) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("history");
    std::fs::write(&file, history).expect("written");
    let output = Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(arguments)
        .arg(file)
        .output()
        .expect("it runs");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("it exits"), printed)
}
