//! Describes a checked run for its reports.

use std::path::Path;

use checker::history::{History, Nanos};
use ordeal_judge::node_log::excerpt;
use ordeal_judge::{Conduct, Role};
use ordeal_report::{FaultSpan, NodeReport, NodeState, RunInfo};

use super::examine::Examined;

/// How much of the nodes' logs around a violation a report shows, on either side.
const LOG_WINDOW: jiff::SignedDuration = jiff::SignedDuration::from_millis(500);

pub(super) fn run_info(dir: &Path, history: &History, examined: &Examined<'_>) -> RunInfo {
    let Examined {
        metadata, details, ..
    } = examined;
    let conduct = &examined.checked.conduct;
    let header = history.header();
    let started = header.started.clone().unwrap_or_default();
    let window = details
        .diagnosis
        .as_ref()
        .map(|it| it.failure)
        .and_then(|(from, to)| {
            let zero: jiff::Timestamp = started.parse().ok()?;
            let at = |nanos: Nanos| {
                zero.checked_add(jiff::SignedDuration::from_nanos(
                    nanos.0.min(i64::MAX as u64) as i64
                ))
            };
            Some((
                at(from).ok()?.checked_sub(LOG_WINDOW).ok()?,
                at(to).ok()?.checked_add(LOG_WINDOW).ok()?,
            ))
        });
    let nodes = header.nodes.iter().enumerate().map(|(place, name)| NodeReport {
        name: name.clone(),
        address: metadata.addresses.get(place).cloned().unwrap_or_default(),
        log_path: format!("{name}/node.log"),
        log: excerpt(dir, name, window),
    });
    let faults = conduct.faults.iter().map(|fault| FaultSpan {
        kind: fault.kind.clone(),
        description: fault.description.clone(),
        from: Nanos(fault.from_ns),
        to: fault.to_ns.map(Nanos),
        bit: fault.bit,
        seen: fault.seen.clone(),
        healed: fault.healed,
        seen_healed: fault.seen_healed.clone(),
    });
    let mut notes = metadata.notes.clone();
    if let Some(why) = &conduct.cut_short {
        let load_end = Nanos(conduct.load_end_ns);
        notes.push(format!("The run was cut short at {load_end}: {why}"));
    }
    notes.extend(conduct.troubles.iter().cloned());
    let refused = conduct.faults.iter().filter(|fault| !fault.applied);
    notes.extend(refused.map(|fault| {
        let at = Nanos(fault.from_ns);
        format!("{} was skipped at {at}: {}", fault.description, fault.seen)
    }));
    let mut files = vec![
        "history.jsonl".to_owned(),
        "results.json".to_owned(),
        "junit.xml".to_owned(),
        "summary.md".to_owned(),
        "over-time.svg".to_owned(),
    ];
    if dir.join("test.toml").is_file() {
        files.push("test.toml".to_owned());
    }
    RunInfo {
        available: conduct.available,
        name: metadata.test.clone(),
        started,
        seed: header.seed,
        length: Nanos(conduct.end_ns),
        load_end: (conduct.load_end_ns > 0).then_some(Nanos(conduct.load_end_ns)),
        command: metadata.again.clone(),
        settings: metadata.settings.clone(),
        versions: metadata.versions.clone(),
        nodes: nodes.collect(),
        node_states: node_states(conduct),
        faults: faults.collect(),
        anomalies: examined.anomalies.clone(),
        cause: (details.diagnosis.as_ref()).map(|diagnosis| diagnosis.summary.clone()),
        doubts: details.assessment.listed_doubts(),
        notes,
        files,
    }
}

/// Each node's role over time.
fn node_states(conduct: &Conduct) -> Vec<NodeState> {
    let mut states = Vec::new();
    for (place, (from, standing)) in conduct.standings.iter().enumerate() {
        let later = conduct.standings[place + 1..]
            .iter()
            .find(|(_, other)| other.node == standing.node);
        states.push(NodeState {
            node: standing.node.clone(),
            from: Nanos(*from),
            to: Nanos(later.map_or(conduct.end_ns, |(at, _)| *at)),
            role: match standing.role {
                Role::Leader => ordeal_report::Role::Leader,
                Role::Follower => ordeal_report::Role::Follower,
                Role::Silent => ordeal_report::Role::Silent,
            },
            note: standing
                .term
                .map_or_else(String::new, |term| format!("term {term}")),
        });
    }
    states
}
