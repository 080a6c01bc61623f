//! What is known of each node, from the pods that the API server reports and the faults that we injected. No I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::pod::{Exit, Pod};
use crate::backend::Restart;
use crate::fault::node::{EndStatus, NodeId, NodeState};

/// An exit with code 1 within this time of the container's start is not a crash. Stores in Kubernetes often exit that
/// way until their peers' names resolve, and rely on being restarted.
const STARTUP: Duration = Duration::from_secs(10);
/// A Go program exits with this code when it panics, but also when it is PID 1 and gets a SIGTERM that it does not
/// handle. Only its log tells the two apart.
const GO_EXIT: i32 = 2;
/// How the Go runtime starts a line when it reports a panic, a fatal error or a fatal signal.
const GO_CRASHES: [&str; 3] = ["panic: ", "fatal error: ", "PC=0x"];
const HEALTH_CHECK: &str = "a health check may have failed";

/// One node, across the restarts of its container and the replacements of its pod.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) id: NodeId,
    /// Its latest pod, which may be gone.
    latest: Pod,
    exists: bool,
    /// True from a kill or deletion until the store is known to run again. No exit in that time counts as a
    /// crash.
    pub(super) is_held: bool,
    pub(super) is_fenced: bool,
    /// The container instance that we killed. The API server reports it as running for a moment longer.
    pub(super) killed: Option<String>,
    /// The container instance that we stopped.
    pub(super) paused: Option<String>,
    pub(super) crash: Option<EndStatus>,
    /// An exit that only the log can explain. The watcher takes it, and calls [`Node::explain_exit`].
    pub(super) unexplained: Option<Exit>,
    /// The exits that were no crash, and have not been reported.
    pub(super) restarts: Vec<Restart>,
}

impl Node {
    pub(super) fn new(id: NodeId, pod: Pod) -> Node {
        Node {
            id,
            latest: pod,
            exists: true,
            is_held: false,
            is_fenced: false,
            killed: None,
            paused: None,
            crash: None,
            unexplained: None,
            restarts: Vec::new(),
        }
    }

    pub(super) fn pod(&self) -> Option<&Pod> {
        self.exists.then_some(&self.latest)
    }

    /// The instance of the store's container that runs now.
    pub(super) fn instance(&self) -> Option<&str> {
        let instance = self.pod()?.instance();
        instance.filter(|instance| self.killed.as_deref() != Some(instance))
    }

    pub(super) fn state(&self) -> NodeState {
        let (asked, status) = (self.crash.is_none(), self.crash);
        match self.instance() {
            Some(instance) if self.paused.as_deref() == Some(instance) => NodeState::Paused,
            Some(_) if asked && !self.is_held => NodeState::Running,
            _ => NodeState::Dead { asked, status },
        }
    }

    /// Applies a newer version of the pod.
    fn update(&mut self, pod: Pod) {
        let known = self.latest.last_exit().map(|exit| exit.instance);
        let exit = pod
            .last_exit()
            .filter(|exit| known.as_ref() != Some(&exit.instance));
        self.latest = pod;
        self.exists = true;
        let is_ours = |exit: &Exit| self.is_held || self.killed.as_ref() == Some(&exit.instance);
        let Some(exit) = exit.filter(|exit| !is_ours(exit)) else {
            return;
        };
        let why = excuse(&self.latest, &exit);
        if why.is_none() && exit.code == GO_EXIT && exit.reason != "OOMKilled" && is_probed(&self.latest) {
            self.unexplained = Some(exit);
        } else {
            self.record_exit(&exit, why);
        }
    }

    /// Decides by the container's log whether an unexplained exit was a crash.
    pub(super) fn explain_exit(&mut self, exit: &Exit, log: &str) {
        let is_crash = |line: &str| GO_CRASHES.iter().any(|start| line.starts_with(start));
        self.record_exit(exit, (!log.lines().any(is_crash)).then_some(HEALTH_CHECK));
    }

    fn record_exit(&mut self, exit: &Exit, excuse: Option<&'static str>) {
        let status = EndStatus::of_container(exit.code);
        match excuse {
            None => self.crash = Some(status),
            Some(reason) => self.restarts.push(Restart {
                node: self.id.clone(),
                status,
                reason,
            }),
        }
    }
}

/// Whether the kubelet stops the store's container when a health check fails.
fn is_probed(pod: &Pod) -> bool {
    let probes = ["livenessProbe", "startupProbe"];
    probes.iter().any(|probe| pod.spec().get(probe).is_some())
}

/// The reason not to count an unrequested exit as a crash of the store, if there is one.
fn excuse(pod: &Pod, exit: &Exit) -> Option<&'static str> {
    match (exit.reason.as_str(), exit.code) {
        _ if pod.is_terminating() => Some("its pod was deleted"),
        _ if pod.json["status"]["reason"].is_string() => Some("its pod was evicted"),
        ("Unknown" | "ContainerStatusUnknown" | "StartError", _) => Some("the container runtime failed"),
        ("OOMKilled", _) => None,
        (_, 0 | 137 | 143) if is_probed(pod) => Some(HEALTH_CHECK),
        (_, 1) if exit.lifetime.is_some_and(|lifetime| lifetime < STARTUP) => Some("it had just started"),
        _ => None,
    }
}

/// Updates each node from its pod in `pods`, which holds every pod that the selector matches now, keyed by name.
pub(super) fn update(nodes: &mut [Node], pods: &BTreeMap<String, Arc<Value>>) {
    for index in 0..nodes.len() {
        let latest = &nodes[index].latest;
        let view = |json: &Arc<Value>| Pod::new(json.clone(), latest.container());
        // A StatefulSet gives a replacement pod the same name. Other controllers, such as a Deployment's, choose a new
        // name, so their replacement is recognised by its controller.
        let controller = latest.controller().filter(|owner| owner["kind"] != "StatefulSet");
        let replaces = |pod: &Pod| {
            controller
                .zip(pod.controller())
                .is_some_and(|(ours, its)| ours["uid"] == its["uid"])
                && !pod.is_finished()
                && nodes.iter().all(|node| node.latest.name() != pod.name())
        };
        match (pods.get(latest.name()).map(view)).or_else(|| pods.values().map(view).find(replaces)) {
            Some(pod) => nodes[index].update(pod),
            None => nodes[index].exists = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, kind: &str, instance: &str, exit: Value) -> Value {
        json!({
            "metadata": {"name": name, "ownerReferences": [{"controller": true, "kind": kind, "uid": kind}]},
            "spec": {"containers": [{"name": "db"}]},
            "status": {"phase": "Running", "containerStatuses": [{
                "name": "db", "containerID": format!("containerd://{instance}"),
                "state": {"running": {}}, "lastState": exit,
            }]},
        })
    }

    fn node(kind: &str) -> [Node; 1] {
        let first = Pod::new(Arc::new(pod("a", kind, "1", json!({}))), "db");
        [Node::new("a".parse().expect("a name"), first)]
    }

    /// Returns the number of new restarts.
    fn report(nodes: &mut [Node], pods: &[Value]) -> usize {
        let named = |pod: &Value| {
            (
                pod["metadata"]["name"].as_str().expect("a name").to_owned(),
                Arc::new(pod.clone()),
            )
        };
        update(nodes, &pods.iter().map(named).collect());
        std::mem::take(&mut nodes[0].restarts).len()
    }

    fn restarted(code: i32, reason: &str, finished: &str) -> Value {
        let exit = json!({"terminated": {
            "containerID": "containerd://1", "exitCode": code, "reason": reason,
            "startedAt": "2026-01-01T00:00:00Z", "finishedAt": format!("2026-01-01T00:00:{finished}Z"),
        }});
        pod("a", "StatefulSet", "2", exit)
    }

    #[test]
    fn an_exit_is_a_crash_unless_we_or_kubernetes_may_have_caused_it() {
        let (signaled, exited) = (|n| Some(EndStatus::Signaled(n)), |n| Some(EndStatus::Exited(n)));
        for (code, reason, finished, is_probed, crash) in [
            (101, "Error", "01", true, exited(101)),
            (1, "Error", "30", true, exited(1)),
            (1, "Error", "01", false, None),
            (2, "Error", "30", false, exited(2)),
            (137, "Error", "30", false, signaled(9)),
            (137, "Error", "30", true, None),
            (137, "OOMKilled", "30", true, signaled(9)),
            (255, "Unknown", "30", false, None),
        ] {
            let (mut nodes, mut pod) = (node("StatefulSet"), restarted(code, reason, finished));
            if is_probed {
                pod["spec"]["containers"][0]["livenessProbe"] = json!({});
            }
            let restarts = report(&mut nodes, &[pod.clone()]);
            assert_eq!(nodes[0].state().end_status(), crash, "{code} {reason}");
            assert_eq!(restarts, usize::from(crash.is_none()));
            nodes[0].crash = None;
            assert_eq!(
                (report(&mut nodes, &[pod]), nodes[0].state()),
                (0, NodeState::Running)
            );
        }
    }

    #[test]
    fn exit_code_2_under_a_health_check_is_a_crash_only_if_go_reported_one() {
        for (log, is_crash) in [
            ("serving\n", false),
            (
                "12:00 http: panic serving a client\ngoroutine 7 [running]:\n",
                false,
            ),
            (
                "serving\npanic: index out of range\n\ngoroutine 1 [running]:\n",
                true,
            ),
            ("fatal error: concurrent map writes\n", true),
            ("SIGSEGV: segmentation violation\nPC=0x7f00 m=0 sigcode=1\n", true),
        ] {
            let (mut nodes, mut pod) = (node("StatefulSet"), restarted(2, "Error", "30"));
            pod["spec"]["containers"][0]["livenessProbe"] = json!({});
            report(&mut nodes, &[pod]);
            let exit = nodes[0].unexplained.take().expect("it needs the log");
            nodes[0].explain_exit(&exit, log);
            assert_eq!(
                (nodes[0].state().has_crashed(), nodes[0].restarts.is_empty()),
                (is_crash, is_crash),
                "{log}"
            );
        }
    }

    #[test]
    fn a_killed_node_is_dead_until_another_instance_runs() {
        let mut nodes = node("StatefulSet");
        nodes[0].killed = Some("1".into());
        assert_eq!(
            nodes[0].state(),
            NodeState::Dead {
                asked: true,
                status: None
            }
        );
        assert_eq!(report(&mut nodes, &[restarted(137, "Error", "30")]), 0);
        assert_eq!(nodes[0].state(), NodeState::Running);
    }

    #[test]
    fn a_node_follows_only_a_pod_that_replaces_its_own() {
        for (kind, expected) in [("ReplicaSet", Some("c")), ("StatefulSet", None)] {
            let mut nodes = node(kind);
            let others = [pod("b", "Job", "2", json!({})), pod("c", kind, "3", json!({}))];
            report(&mut nodes, &others);
            assert_eq!(nodes[0].pod().map(Pod::name), expected);
            assert!(!nodes[0].state().has_crashed());
        }
    }
}
