//! Interprets successive listings of a Job and its pods. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use nemesis::backend::kubernetes::Stall;
use serde_json::Value;

use super::manifest::CONTAINER;
use super::pod::TERMINATED;

/// The longest that Kubernetes waits before it replaces a failed pod.
const LONGEST_BACKOFF: Duration = Duration::from_secs(600);
const KILLED: u8 = 137;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum State {
    Active,
    /// The Job is over or gone, for this reason.
    Ended(String),
    /// The Job cannot do its work, for this reason.
    Broken(String),
    /// No pod runs, and this one has been pending for too long.
    Pending {
        pod: String,
        message: String,
    },
    /// The Job has had no pod for too long. Only its events have the cause.
    NoPods,
}

#[derive(Debug)]
pub(super) struct Status {
    /// The pods that can be collected from, with their indexes.
    pub(super) running: BTreeMap<String, usize>,
    /// The digests of the image that they run.
    pub(super) images: BTreeSet<String>,
    /// Messages for the user. The caller drains them.
    pub(super) notices: Vec<String>,
    /// Whether any pod has delivered an outcome. After that, a pod failure is attributed to its node, and the pod is
    /// replaced.
    pub(super) has_worked: bool,
    start_timeout: Duration,
    /// When a pod was last seen running, or else when watching began.
    last_active: Instant,
    pending_since: BTreeMap<String, Instant>,
    lost: BTreeSet<String>,
    stall_reported: bool,
}

impl Status {
    pub(super) fn new(start_timeout: Duration, now: Instant) -> Self {
        Self {
            running: BTreeMap::new(),
            images: BTreeSet::new(),
            notices: Vec::new(),
            has_worked: false,
            start_timeout,
            last_active: now,
            pending_since: BTreeMap::new(),
            lost: BTreeSet::new(),
            stall_reported: false,
        }
    }

    /// Takes the output of `kubectl get jobs,pods`.
    pub(super) fn update(&mut self, listing: &Value, now: Instant) -> State {
        let of_kind = |kind: &'static str| items(&listing["items"]).filter(move |item| item["kind"] == kind);
        let Some(job) = of_kind("Job").find(|job| !is_deleted(job)) else {
            return State::Ended("was deleted".to_owned());
        };
        let pods: Vec<&Value> = of_kind("Pod").collect();
        for (pod, cause) in pods.iter().filter_map(|pod| Some((name(pod), failure(pod)?))) {
            if !self.has_worked {
                return State::Broken(cause);
            }
            if self.lost.insert(pod.to_owned()) {
                self.notices
                    .push(format!("{cause}; its unfinished runs will be repeated"));
            }
        }
        self.track(&pods, now);
        let mut conditions = items(&job["status"]["conditions"]).filter(|it| it["status"] == "True");
        if let Some(end) = conditions.find(|it| it["type"] == "Complete" || it["type"] == "Failed") {
            return State::Ended(format!("ended: {}", text(&end["message"])));
        }
        let pending: Vec<(&Value, Stall)> = (pods.iter().filter(|pod| !is_deleted(pod)))
            .filter_map(|pod| Some((*pod, Stall::of_pod(pod)?)))
            .collect();
        if pending.is_empty() && self.running.is_empty() {
            let has_failed = job["status"]["failed"].as_u64() > Some(0) || !self.lost.is_empty();
            let backoff = if has_failed {
                LONGEST_BACKOFF
            } else {
                Duration::ZERO
            };
            if now - self.last_active > self.start_timeout + backoff {
                return State::NoPods;
            }
        }
        self.judge_pending(pending, now)
    }

    fn track(&mut self, pods: &[&Value], now: Instant) {
        let before = std::mem::take(&mut self.running);
        for pod in pods
            .iter()
            .filter(|pod| container(pod)["state"].get("running").is_some())
        {
            let index = &pod["metadata"]["annotations"]["batch.kubernetes.io/job-completion-index"];
            if let (Ok(index), "Running") = (text(index).parse(), text(&pod["status"]["phase"])) {
                self.running.insert(name(pod).to_owned(), index);
                let digest = text(&container(pod)["imageID"]).rsplit_once("sha256:");
                self.images.extend(digest.map(|(_, digest)| digest.to_owned()));
                self.last_active = now;
            }
        }
        for gone in before.keys().filter(|name| !self.running.contains_key(*name)) {
            let cause = match pods.iter().find(|pod| name(pod) == gone) {
                Some(pod) if container(pod)["state"]["terminated"]["exitCode"] == 0 => continue,
                Some(pod) if !is_deleted(pod) => {
                    let reason = pod["status"].get("reason");
                    text(reason.unwrap_or(&container(pod)["state"]["terminated"]["reason"]))
                }
                _ => "deleted",
            };
            if self.lost.insert(gone.clone()) {
                self.notices.push(format!(
                    "pod {gone} was lost ({cause}); its unfinished runs will be repeated"
                ));
            }
        }
    }

    /// While other pods run, a pending pod may only be waiting for their resources.
    fn judge_pending(&mut self, pending: Vec<(&Value, Stall)>, now: Instant) -> State {
        for (pod, stall) in pending {
            let since = *self.pending_since.entry(name(pod).to_owned()).or_insert(now);
            let is_overdue = |since: Instant| stall.permanent || now - since > self.start_timeout;
            if self.running.is_empty() && is_overdue(since.max(self.last_active)) {
                return match stall.permanent {
                    true => State::Broken(stall.message),
                    false => State::Pending {
                        pod: name(pod).to_owned(),
                        message: stall.message,
                    },
                };
            }
            if is_overdue(since)
                && !self.running.is_empty()
                && !std::mem::replace(&mut self.stall_reported, true)
            {
                self.notices
                    .push(format!("{stall}; continuing with the pods that run"));
            }
        }
        State::Active
    }
}

/// Why a pod failed, if its replacement would fail too.
fn failure(pod: &Value) -> Option<String> {
    let end = container(pod)["state"].get("terminated")?;
    let code = end["exitCode"].as_i64()?;
    let is_disrupted = items(&pod["status"]["conditions"]).any(|it| it["type"] == "DisruptionTarget");
    // A runtime reports `Unknown` for a container that its node's reboot ended.
    if [0, TERMINATED, KILLED].map(i64::from).contains(&code)
        || is_deleted(pod)
        || is_disrupted
        || end["reason"] == "Unknown"
    {
        return None;
    }
    let last_line = text(&end["message"])
        .lines()
        .rfind(|line| !line.trim().is_empty());
    let cause = last_line.unwrap_or("no output").trim_start_matches("workloads: ");
    let advice = match end["reason"] == "StartError" || cause.contains("unrecognized subcommand") {
        true => "; the image needs this version of workloads on its PATH (ci/image --runner)",
        false => "",
    };
    let image = text(&pod["spec"]["containers"][0]["image"]);
    Some(format!(
        "pod {} failed in image {image}: {cause}{advice}",
        name(pod)
    ))
}

fn container(pod: &Value) -> &Value {
    let mut statuses = items(&pod["status"]["containerStatuses"]);
    statuses
        .find(|status| status["name"] == CONTAINER)
        .unwrap_or(&Value::Null)
}

fn is_deleted(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, phase: &str, state: &Value) -> Value {
        json!({
            "kind": "Pod",
            "metadata": {"name": name, "annotations": {"batch.kubernetes.io/job-completion-index": "1"}},
            "status": {"phase": phase, "containerStatuses": [{"name": CONTAINER, "state": state}]},
        })
    }

    fn running(name: &str) -> Value {
        pod(name, "Running", &json!({"running": {}}))
    }

    fn waiting(name: &str, reason: &str) -> Value {
        pod(name, "Pending", &json!({"waiting": {"reason": reason}}))
    }

    fn exited(name: &str, code: u8, reason: &str) -> Value {
        let end = json!({"exitCode": code, "reason": reason, "message": "first\nworkloads: no etcd\n"});
        pod(name, "Failed", &json!({"terminated": end}))
    }

    /// The state and the notices after these listings, each at its second. Asserts that all earlier states are active.
    fn after(listings: &[(u64, &[Value])]) -> (State, Vec<String>) {
        let start = Instant::now();
        let (mut status, mut state) = (Status::new(Duration::from_secs(40), start), State::Active);
        for (second, pods) in listings {
            assert_eq!(state, State::Active, "before second {second}");
            let items = [&[json!({"kind": "Job"})], *pods].concat();
            state = status.update(&json!({"items": items}), start + Duration::from_secs(*second));
        }
        (state, status.notices)
    }

    fn is_broken(state: &State, cause: &str) -> bool {
        matches!(state, State::Broken(message) if message.contains(cause))
    }

    #[test]
    fn a_job_that_cannot_start_is_reported() {
        let (state, _) = after(&[(1, &[waiting("a", "InvalidImageName")])]);
        assert!(is_broken(&state, "cannot pull"), "{state:?}");
        let retried = [waiting("a", "ErrImagePull")];
        assert_eq!(after(&[(1, &retried), (20, &[running("a")])]).0, State::Active);
        let (state, _) = after(&[(1, &retried), (42, &retried)]);
        assert!(matches!(state, State::Pending { .. }), "{state:?}");
        let slow = [waiting("a", "ContainerCreating")];
        let (state, _) = after(&[(1, &slow), (40, &slow), (42, &slow)]);
        assert!(matches!(state, State::Pending { .. }), "{state:?}");
        let (state, _) = after(&[(1, &[exited("a", 255, "Error")])]);
        assert!(is_broken(&state, ": no etcd"), "{state:?}");
        assert_eq!(after(&[(39, &[]), (41, &[])]).0, State::NoPods);
    }

    #[test]
    fn a_pod_may_wait_for_the_place_of_another() {
        let (both, alone) = (
            [running("a"), waiting("b", "")],
            [exited("a", 0, ""), waiting("b", "")],
        );
        let (state, notices) = after(&[(1, &both), (100, &both), (200, &both), (205, &alone)]);
        assert_eq!((state, notices.len()), (State::Active, 1), "{notices:?}");
    }

    #[test]
    fn a_lost_pod_is_reported_once_and_its_replacement_is_awaited() {
        let dead = exited("a", KILLED, "OOMKilled");
        let replaced = [dead.clone(), waiting("b", "ContainerCreating")];
        let (state, notices) = after(&[(1, &[running("a")]), (5, &[dead]), (100, &[]), (160, &replaced)]);
        assert_eq!(state, State::Active);
        assert_eq!(
            notices,
            ["pod a was lost (OOMKilled); its unfinished runs will be repeated"]
        );
    }
}
