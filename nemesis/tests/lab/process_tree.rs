//! A node of several processes. One leaves its process group, as PostgreSQL's do, or also its parent and its network
//! namespace, as a sandbox does.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use nemesis::backend::lab::Lab;
use nemesis::fault::FaultSpec;
use nemesis::{Nemesis, NodeId, NodeState};

use crate::node::ask;
use nemesis::fault::FaultKind;

const PORT: u16 = 7000;
/// The port of the node's second process.
const SECOND: u16 = 7001;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Pauses and kills a node that has two processes. `start` is the request that makes the node start the second one,
/// whose name is `name`.
pub(crate) fn pause_and_kill(lab: &Lab, folder: &Path, start: &str, name: &str) {
    let n1 = NodeId::numbered(1);
    let mut nemesis = Nemesis::new(Box::new(lab.backend()), &folder.join("journal"), 1).expect("a nemesis");
    let at = |port| SocketAddr::from((lab.address(&n1).expect("a node of the lab"), port));
    let second = |what: &str| ask(at(SECOND), what, Duration::from_secs(1));
    let response = ask(at(PORT), &format!("{start} {SECOND}"), TIMEOUT).expect("answers");
    assert_eq!(response, "ok");
    lab.wait_until(&n1, || second("id").is_ok(), TIMEOUT)
        .expect("it listens");

    let target = "n1".parse().expect("a target");
    let paused = nemesis
        .inject(&FaultSpec::from(FaultKind::Pause { target }), None)
        .expect("pauses");
    assert!(paused.bit, "{paused:?}");
    assert_eq!(lab.state(&n1).expect("a node"), NodeState::Paused);
    assert!(
        second("id").is_err(),
        "a paused node answers nobody, whoever of it is asked"
    );
    assert!(nemesis.undo(paused.id).expect("resumes").healed);
    assert_eq!(ask(at(SECOND), "id", TIMEOUT).expect("answers"), name);

    let target = "n1".parse().expect("a target");
    let killed = nemesis
        .inject(&FaultSpec::from(FaultKind::Kill { target }), None)
        .expect("kills");
    assert!(killed.bit, "{killed:?}");
    assert!(second("id").is_err(), "the whole machine is dead");
    assert!(nemesis.undo(killed.id).expect("starts it").healed);
    lab.wait_until(&n1, || ask(at(PORT), "id", TIMEOUT).is_ok(), TIMEOUT)
        .expect("is back");
    assert!(nemesis.heal().expect("heals").healed);
}
