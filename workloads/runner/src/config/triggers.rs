//! Checks, before a cluster starts, that it can observe the events that a run's faults wait for.

use anyhow::{Result, bail};
use nemesis::backend::lab::Net;
use nemesis::fault::{Event, HoldPoint, Meanwhile, StormPart};
use nemesis::{FaultKind, FaultSpec, NodeId};
use ordeal_model::DriverKind;
use regex_lite::Regex;

use super::hold::Hold;
use super::{ClusterKind, Settings};

/// Rejects a run with a trigger or an fsync hold that cannot work.
pub(super) fn check(config: &Settings) -> Result<()> {
    let Some((path, plan)) = &config.plan else {
        for fault in config.families.iter().flatten() {
            if let Some(why) = unsupported(config, fault) {
                bail!("cannot inject `{fault}`: {why}");
            }
        }
        return Ok(());
    };
    for (number, step) in (1..).zip(&plan.steps) {
        // A zero `lasting` is allowed at the very end of a plan: a run records that for a fault that began as its load
        // ended.
        let endless = (holds_fsyncs(&step.fault) && step.lasting.0.is_zero() && step.at < plan.length)
            .then(|| "`lasting` is the longest hold, and must be above zero".to_owned());
        if let Some(why) = endless.or_else(|| unsupported(config, &step.fault)) {
            bail!("{}: step {number}, {}: {why}", path.display(), step.fault);
        }
    }
    Ok(())
}

/// Why the run's cluster cannot observe the event that `fault` waits for, or cannot hold fsyncs for it.
pub fn unsupported(config: &Settings, fault: &FaultSpec) -> Option<String> {
    let in_lab = config.cluster == ClusterKind::Lab && !config.placement.is_own();
    let storm = match &fault.kind {
        FaultKind::Storm { with } => Some(with),
        _ => None,
    };
    if storm.is_some() && config.nodes < 3 {
        return Some(format!(
            "a storm needs 3 nodes, and the cluster has {}; use --nodes",
            config.nodes
        ));
    } else if storm.is_some() && config.system.scope.failover == Some(false) {
        return Some(
            "a storm needs failovers, and [scope] has `failover = false`; choose another fault".to_owned(),
        );
    } else if storm.is_some() && fault.trigger.is_some() {
        return Some("a storm cannot wait for an event; remove `when`".to_owned());
    }
    if (holds_fsyncs(fault) || storm.is_some_and(|parts| parts.contains(&StormPart::KillAtSave)))
        && let Some(why) = no_disk(config, in_lab)
    {
        return Some(why);
    }
    if let Some(hold) = Hold::of(fault) {
        let needs_disk = hold.is_of_call() || hold.meanwhile.contains(&Meanwhile::PowerFailure);
        let lacks_switch = config.net == Net::Iptables || config.system.driver == DriverKind::StdinJson;
        return match hold.point {
            _ if fault.trigger.is_some() => Some("a hold waits for its `point`; remove `when`".to_owned()),
            HoldPoint::Connection { .. } if !in_lab || lacks_switch => Some(
                "only TCP between local nodes can be held; run the cluster in the lab, with --net switch"
                    .to_owned(),
            ),
            _ if hold.is_of_function() && !in_lab => {
                Some("only the functions of local nodes can be held; run the cluster in the lab".to_owned())
            }
            _ => no_disk(config, in_lab)
                .filter(|_| needs_disk)
                .or_else(|| hold.problem(config)),
        };
    }
    let Some(trigger) = &fault.trigger else {
        // Only checked in the lab: in other clusters, a node may really be named `trigger` or `others`.
        let lacks_event = in_lab && fault.caused_by(&NodeId::numbered(1), &[NodeId::numbered(2)]) != *fault;
        return lacks_event
            .then(|| "the targets `trigger` and `others` require an event; add `when`".to_owned());
    };
    if let Err(why) = trigger.check() {
        return Some(why);
    }
    if config.nodes < 2 && fault.targets_others() {
        return Some("it targets `others`, but the cluster has one node".to_owned());
    }
    if (trigger.event == Event::LeaderChange || trigger.node.needs_leader()) && !config.knows_leader() {
        return Some(format!(
            "the file of system {} does not say how to find the leader; add [leader] to it, or wait for a log line",
            config.system.name
        ));
    }
    match &trigger.event {
        Event::Log { .. } if !in_lab => Some(
            "logs can be followed only in the lab; wait for `leader-change` or `rejoin` instead".to_owned(),
        ),
        Event::Log { pattern } => {
            let error = Regex::new(pattern).err()?;
            Some(format!("`pattern` is not a regular expression: {error}"))
        }
        Event::Exchange { .. } if !in_lab || config.net == Net::Iptables => {
            Some("only the lab's switch sees exchanges; run the cluster there, with --net switch".to_owned())
        }
        Event::Exchange { .. } if config.nodes < 2 || config.system.driver == DriverKind::StdinJson => {
            Some("an exchange needs TCP between two nodes; give each role its own `nodes`".to_owned())
        }
        event => event.disk_call().and_then(|_| no_disk(config, in_lab)),
    }
}

/// Whether it is `hold-fsync`, with or without a trigger.
pub fn holds_fsyncs(fault: &FaultSpec) -> bool {
    matches!(fault.kind, FaultKind::HoldFsync { .. })
}

/// Why the nodes' disk calls cannot be observed, if they cannot.
fn no_disk(config: &Settings, in_lab: bool) -> Option<String> {
    let system = &config.system;
    let why = if !in_lab {
        "only the lab has one; run the cluster there"
    } else if system.driver == DriverKind::StdinJson {
        "stdin-json nodes have none"
    } else if !system.uses_disk() {
        "[node] does not use {data}; make the node store its data there"
    } else {
        return None;
    };
    Some(format!("it requires the simulated disk, and {why}"))
}

#[cfg(test)]
mod tests {

    fn refusal(flags: &str, fault: &str, lasting: &str) -> Option<String> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("plan.json");
        let step = format!(r#"{{"at":"1s","fault":{fault},"lasting":"{lasting}","recovery":"0s"}}"#);
        std::fs::write(&path, format!(r#"{{"seed":1,"length":"5s","steps":[{step}]}}"#)).expect("written");
        let line = format!("--plan {} {flags}", path.display());
        super::Settings::typed(&line)
            .err()
            .map(|error| format!("{error:#}"))
    }

    #[test]
    fn a_trigger_that_cannot_work_is_refused_with_its_step_and_the_remedy() {
        let kill = |when: &str| format!(r#"{{"fault":"kill","target":"others","when":{when}}}"#);
        let piped = concat!(
            "--system ",
            env!("CARGO_MANIFEST_DIR"),
            "/../examples/maelstrom/maelstrom.toml"
        );
        let (log, fsync) = (r#"{"event":"log","pattern":"a+"}"#, r#"{"event":"fsync"}"#);
        let hold = r#"{"fault":"hold-fsync","target":"all"}"#;
        for (flags, fault, reason) in [
            (
                "",
                kill(r#"{"event":"log","pattern":"(a"}"#),
                "not a regular expression",
            ),
            ("--cluster docker", kill(log), "only in the lab"),
            ("--cluster docker", kill(fsync), "only the lab has one"),
            ("--net iptables", kill(r#"{"event":"exchange"}"#), "--net switch"),
            ("--nodes 1", kill(log), "the cluster has one node"),
            (piped, kill(r#"{"event":"leader-change"}"#), "add [leader]"),
            (piped, hold.to_owned(), "stdin-json nodes have none"),
            (
                "",
                r#"{"fault":"kill","target":"trigger"}"#.to_owned(),
                "add `when`",
            ),
        ] {
            let error = refusal(flags, &fault, "1s").expect(reason);
            assert!(
                error.contains("plan.json: step 1, ") && error.contains(reason),
                "{error}"
            );
        }
        assert!(refusal("", hold, "0s").is_some_and(|error| error.contains("above zero")));
        for fault in [kill(log), kill(fsync), hold.to_owned()] {
            assert_eq!(refusal("", &fault, "1s"), None);
        }
    }

    #[test]
    fn the_snapshot_pattern_matches_the_node_that_receives_one() {
        let fault = &nemesis::plan::specs_named("kill-at-snapshot").expect("a name")[0];
        let Some(super::Event::Log { pattern }) = fault.trigger.clone().map(|trigger| trigger.event) else {
            panic!("{fault} waits for a log line");
        };
        let pattern = super::Regex::new(&pattern).expect("a regular expression");
        for (line, matches) in [
            ("etcdserver: applying snapshot at index 12...", true),
            ("rafthttp: receiving database snapshot [index:9]", true),
            ("INFO kvnode::api::peer: installing a snapshot from=n1", true),
            ("etcdserver: start to snapshot (applied: 101, lastsnap: 0)", false),
            (
                "the follower is too far behind and will be sent a snapshot",
                false,
            ),
        ] {
            assert_eq!(pattern.is_match(line), matches, "{line}");
        }
    }
}
