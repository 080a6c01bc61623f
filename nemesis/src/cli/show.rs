//! Human-readable output.

use crate::backend::doctor::Finding;
use crate::control::protocol::{Answer, Question};
use crate::fault::effect::{Effect, ProcessChange, Rhythm};
use crate::fault::node::{NodeId, NodeState, join};
use crate::fault::probe::Probe;
use crate::fault::record::{InForce, Status};
use crate::fault::{FaultKind, MembershipChange};
use units::Span;

/// Prints a response and its probes.
pub(super) fn answer(question: &Question, answer: &Answer) {
    let (kind, lasting) = match question {
        Question::Apply { fault, lasting } => (Some(fault.kind.clone()), *lasting),
        Question::Preview { fault } => (Some(fault.kind.clone()), None),
        _ => (None, None),
    };
    match answer {
        Answer::Able => {}
        Answer::Status(status) => crate::os::out::text(matrix(status)),
        Answer::Applied(applied) => {
            crate::say!("{applied}");
            if matches!(kind, Some(FaultKind::Wipe { .. } | FaultKind::Damage { .. })) {
                let undo = format!("`nemesis undo {}` or `nemesis heal`", applied.id.0);
                let when = lasting.map_or(undo, |lasting| lasting.to_string());
                crate::say!("will restart after {when}; the data will not be restored");
            } else if let Some(lasting) = lasting {
                crate::say!("will be undone automatically after {lasting}");
            } else if !applied.over && matches!(kind, Some(FaultKind::Restart { .. })) {
                crate::say!(
                    "restarting one node at a time; `nemesis undo {}` cancels the remaining restarts",
                    applied.id.0
                );
            } else if !applied.over {
                crate::say!("active until `nemesis undo {}` or `nemesis heal`", applied.id.0);
            }
            seen(&applied.seen);
        }
        Answer::Preview { effect, sentence } => {
            crate::say!("would target: {sentence}");
            crate::os::out::text(effect_lines(effect, matches!(kind, Some(FaultKind::Wipe { .. }))));
            if kind == Some(FaultKind::KillElection) {
                crate::say!("  then the first candidate for leader: kill");
            }
        }
        Answer::Undone(undone) => {
            crate::say!("{undone}");
            seen(&undone.seen);
        }
        Answer::Resumed { seen: probes } => seen(probes),
        Answer::Healed(healed) => {
            if healed.undone.is_empty() {
                crate::say!("no faults were active");
            }
            for undone in &healed.undone {
                crate::say!("{undone}");
            }
            let wrong: Vec<&Probe> = healed.seen.iter().filter(|probe| !probe.as_wanted()).collect();
            if wrong.is_empty() {
                crate::say!("healed: all links work and all nodes are running");
            } else {
                crate::say!("NOT healed:");
                wrong.iter().for_each(|probe| crate::say!("  {probe}"));
            }
        }
        Answer::Refused { message, .. } => crate::say!("refused: {message}"),
    }
}

fn seen(probes: &[Probe]) {
    for probe in probes {
        crate::say!("  observed: {probe}");
    }
}

fn effect_lines(effect: &Effect, is_wipe: bool) -> String {
    let mut text = String::new();
    for change in &effect.links {
        text += &format!("  {} -> {}: {}\n", change.from, change.to, change.link);
    }
    if let Some(rhythm) = &effect.rhythm {
        text += &format!("  repeating: {}\n", beat(rhythm));
    }
    for (node, change) in &effect.processes {
        let what = match change {
            ProcessChange::Kill if is_wipe => "kill, and delete its data permanently".to_owned(),
            ProcessChange::Kill => "kill".to_owned(),
            ProcessChange::Pause => "pause".to_owned(),
            ProcessChange::Restart { after } if after.0.is_zero() => "restart".to_owned(),
            ProcessChange::Restart { after } => format!("restart after {after}"),
            ProcessChange::CrashLoop { rhythm } => format!("kill repeatedly: {}", beat(rhythm)),
            ProcessChange::PowerFailure { torn: false } => "power failure".to_owned(),
            ProcessChange::PowerFailure { torn: true } => "power failure, torn writes".to_owned(),
        };
        text += &format!("  {node}: {what}\n");
    }
    for (node, damage) in &effect.damaged {
        text += &format!("  {node}: files: {damage}\n");
    }
    for (node, disk) in &effect.disks {
        text += &format!("  {node}: disk {disk}\n");
    }
    for (node, clock) in &effect.clocks {
        text += &format!("  {node}: clock {clock}\n");
    }
    for (node, change) in &effect.members {
        let what = match change {
            MembershipChange::Add => "add to the cluster",
            MembershipChange::Remove => "remove from the cluster",
            MembershipChange::Transfer => "make leader",
            MembershipChange::Replace => "remove from the cluster, kill, wipe, restart and add back",
        };
        text += &format!("  {node}: {what}\n");
    }
    text
}

fn beat(rhythm: &Rhythm) -> String {
    format!("fault on for {}, off for {}", rhythm.on, rhythm.off)
}

/// The `--dry-run` output of `undo`, `heal` and `resume`.
pub(super) fn would_undo(question: &Question, meant: &[&InForce], status: &Status) -> String {
    if let Question::Resume { target } = question {
        let paused = status
            .nodes
            .iter()
            .filter(|(_, state)| *state == NodeState::Paused);
        let paused = join(paused.map(|(node, _)| node));
        return if paused.is_empty() {
            "would resume nothing: no node is paused\n".to_owned()
        } else {
            format!("would resume the paused nodes among `{target}`; currently paused: {paused}\n")
        };
    }
    if meant.is_empty() {
        return "would undo nothing: no fault is active\n".to_owned();
    }
    let lines: String = meant.iter().map(|fault| in_force(fault)).collect();
    format!("would undo:\n{lines}")
}

/// The connectivity matrix: a row for each sender, a column for each receiver.
fn matrix(status: &Status) -> String {
    let leader = status
        .leader
        .as_ref()
        .map_or("no leader known".to_owned(), |node| format!("leader {node}"));
    let mut text = format!("{}, {} nodes, {leader}\n\n", status.backend, status.nodes.len());
    let wide = status
        .nodes
        .iter()
        .map(|(node, _)| node.as_str().len())
        .max()
        .unwrap_or(2)
        .max(2);
    let states: Vec<String> = status.nodes.iter().map(|(_, state)| state.to_string()).collect();
    let states_wide = states.iter().map(String::len).max().unwrap_or(0);
    text += &format!("{:wide$}  {:states_wide$}", "", "");
    for (node, _) in &status.nodes {
        text += &format!("  {node:>wide$}");
    }
    text += "\n";
    for ((from, _), state) in status.nodes.iter().zip(&states) {
        text += &format!("{from:wide$}  {state:states_wide$}");
        for (to, _) in &status.nodes {
            text += &format!("  {:>wide$}", cell(status, from, to));
        }
        text += if status.leader.as_ref() == Some(from) {
            "  leader\n"
        } else {
            "\n"
        };
    }
    text += "\nlinks from row to column: ok working, ~ degraded, x cut, ? unknown, ! not as expected\n";
    if status.faults.is_empty() {
        text += "\nno active faults\n";
    } else {
        text += "\nactive faults:\n";
        status.faults.iter().for_each(|fault| text += &in_force(fault));
    }
    text
}

fn cell(status: &Status, from: &NodeId, to: &NodeId) -> &'static str {
    if from == to {
        return ".";
    }
    match status
        .reach
        .iter()
        .find(|probe| probe.from == *from && probe.to == *to)
    {
        None => "?",
        Some(probe) if !probe.as_wanted => "!",
        Some(probe) if probe.arrived == 0 => "x",
        Some(probe) if probe.wanted.is_good() => "ok",
        Some(_) => "~",
    }
}

fn in_force(fault: &InForce) -> String {
    let millis = |ms: u64| Span::from_millis(if ms > 10_000 { ms / 1000 * 1000 } else { ms });
    let left = fault
        .left_ms
        .map(|left| format!(", {} left", millis(left)))
        .unwrap_or_default();
    format!(
        "  {} {}: {} (active for {}{left})\n",
        fault.id,
        fault.fault,
        fault.description,
        millis(fault.since_ms)
    )
}

/// Prints the doctor's table.
pub(super) fn findings(findings: &[Finding], json: bool) {
    if json {
        crate::say!("{}", serde_json::to_string(findings).expect("plain data"));
        return;
    }
    for finding in findings {
        match &finding.why_not {
            None => crate::say!("ok  {:<28} {}", finding.what, finding.gives),
            Some(why) => crate::say!("no  {:<28} {}; {}", finding.what, why.reason, why.mend),
        }
    }
    if findings
        .iter()
        .any(|it| it.what == "namespaces" && it.why_not.is_some())
    {
        crate::say!(
            "without the lab, `workloads run --cluster loopback` runs plain processes, with no disk or packet faults; \
             see docs/clusters.md#without-namespaces"
        );
    }
    let is_privilege = |what: &str| what.contains("namespaces") || what.starts_with("/dev/");
    if findings
        .iter()
        .any(|it| it.why_not.is_some() && is_privilege(it.what))
    {
        crate::say!("`workloads run --simulate` needs no namespaces or devices; see docs/simulation.md");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::link::{Link, LinkMatrix};
    use crate::fault::probe::LinkProbe;

    #[test]
    fn the_matrix_shows_reachability_between_nodes() {
        let nodes: Vec<NodeId> = (1..=2).map(NodeId::numbered).collect();
        let probe = |from: usize, to: usize, wanted: Link, arrived: u32, as_wanted: bool| LinkProbe {
            from: nodes[from].clone(),
            to: nodes[to].clone(),
            wanted,
            sent: 1,
            arrived,
            mean_us: None,
            rate: None,
            stopped: None,
            as_wanted,
        };
        let status = Status {
            backend: "lab".into(),
            leader: Some(nodes[1].clone()),
            nodes: vec![
                (nodes[0].clone(), NodeState::Running),
                (nodes[1].clone(), NodeState::Paused),
            ],
            links: LinkMatrix::good(&nodes),
            reach: vec![
                probe(0, 1, Link::CUT, 0, true),
                probe(1, 0, Link::default(), 1, true),
            ],
            faults: Vec::new(),
        };
        let text = matrix(&status);
        assert!(text.starts_with("lab, 2 nodes, leader n2\n"), "{text}");
        assert!(text.contains("n1  running   .   x\n"), "{text}");
        assert!(text.contains("n2  paused   ok   .  leader\n"), "{text}");
    }
}
