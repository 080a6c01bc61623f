//! Reads the JSON of a pod.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

/// How long a pod may stay pending for a possibly transient cause, such as a full cluster.
pub const PENDING_LIMIT: Duration = Duration::from_secs(40);

/// Reasons of a failed pull that the kubelet retries: the registry may be busy or unreachable for a moment.
const RETRIED_PULLS: [&str; 2] = ["ErrImagePull", "ImagePullBackOff"];
/// How containerd, CRI-O and Docker report that the registry has no such image.
const NO_SUCH_IMAGE: [&str; 3] = [": not found", "manifest unknown", "repository does not exist"];
/// Reasons for which a container will not start until the user changes something.
const PULL_FAILURES: [&str; 2] = ["ErrImageNeverPull", "InvalidImageName"];
const START_FAILURES: [&str; 3] = [
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];

/// The kinds of volume that are deleted with their pod, and those to which no container can write.
const TEMPORARY_VOLUMES: [&str; 2] = ["emptyDir", "ephemeral"];
const READ_ONLY_VOLUMES: [&str; 5] = ["configMap", "secret", "projected", "downwardAPI", "image"];

/// Why a pod or one of its containers has not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Stall {
    /// One line that names the pod and the cause.
    pub message: String,
    /// Whether waiting cannot help. A stall that is not permanent is reported after [`PENDING_LIMIT`].
    pub permanent: bool,
    /// Whether a pull of the image has failed.
    pub(super) is_failed_pull: bool,
}

impl Stall {
    /// Why this pod is pending; `None` if it is not.
    pub fn of_pod(pod: &Value) -> Option<Stall> {
        if pod["status"]["phase"]
            .as_str()
            .is_some_and(|phase| phase != "Pending")
        {
            return None;
        }
        let containers = ["initContainerStatuses", "containerStatuses"]
            .into_iter()
            .flat_map(|list| items(&pod["status"][list]));
        let stalls = containers.filter_map(|status| Stall::of_container(pod, status));
        stalls
            .max_by_key(|stall| (stall.permanent, stall.is_failed_pull))
            .or_else(|| {
                let mut conditions = items(&pod["status"]["conditions"]);
                let unscheduled =
                    conditions.find(|it| it["type"] == "PodScheduled" && it["status"] == "False");
                let cause = unscheduled.map_or_else(|| "no node has started it".to_owned(), explanation);
                Some(Stall {
                    message: format!("pod {} stays pending: {cause}", name(pod)),
                    permanent: false,
                    is_failed_pull: false,
                })
            })
    }

    /// Why the container with this status is waiting; `None` if it is not.
    pub(super) fn of_container(pod: &Value, status: &Value) -> Option<Stall> {
        let waiting = status["state"].get("waiting")?;
        let (pod, cause) = (name(pod), explanation(waiting));
        let reason = waiting["reason"].as_str().unwrap_or_default();
        let image = status["image"].as_str().unwrap_or_default();
        let is_failed_pull = PULL_FAILURES.contains(&reason) || RETRIED_PULLS.contains(&reason);
        let (message, permanent) = if is_failed_pull {
            let advice = "check the image's name and that the cluster can reach it";
            (
                format!("pod {pod} cannot pull image {image}: {cause}; {advice}"),
                PULL_FAILURES.contains(&reason) || NO_SUCH_IMAGE.iter().any(|text| cause.contains(text)),
            )
        } else if START_FAILURES.contains(&reason) {
            (format!("pod {pod} cannot start image {image}: {cause}"), true)
        } else {
            (format!("pod {pod} stays pending: {cause} (image {image})"), false)
        };
        Some(Stall {
            message,
            permanent,
            is_failed_pull,
        })
    }
}

/// A pod, and the name of the store's container in it.
#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) json: Arc<Value>,
    container: String,
}

/// How an instance of a container ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exit {
    /// The instance's id.
    pub(super) instance: String,
    pub(super) code: i32,
    pub(super) reason: String,
    /// When it started, in RFC 3339.
    pub(super) started_at: Option<String>,
    pub(super) lifetime: Option<Duration>,
}

impl Pod {
    pub(super) fn new(json: Arc<Value>, container: &str) -> Pod {
        let container = container.to_owned();
        Pod { json, container }
    }

    pub(super) fn name(&self) -> &str {
        name(&self.json)
    }

    pub(super) fn uid(&self) -> &str {
        self.json["metadata"]["uid"].as_str().unwrap_or_default()
    }

    /// The name of the store's container.
    pub(super) fn container(&self) -> &str {
        &self.container
    }

    /// The reference to the object that replaces this pod when it is deleted.
    pub(super) fn controller(&self) -> Option<&Value> {
        items(&self.json["metadata"]["ownerReferences"]).find(|owner| owner["controller"] == true)
    }

    pub(super) fn is_terminating(&self) -> bool {
        !self.json["metadata"]["deletionTimestamp"].is_null()
    }

    /// Whether it has terminated permanently. Its address may then belong to another pod.
    pub(super) fn is_finished(&self) -> bool {
        matches!(
            self.json["status"]["phase"].as_str(),
            Some("Succeeded" | "Failed")
        )
    }

    /// Whether an ephemeral container can start in it.
    pub(super) fn is_up(&self) -> bool {
        self.json["status"]["phase"] == "Running" && !self.is_terminating() && self.address().is_some()
    }

    /// All of its addresses, of either family.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        items(&self.json["status"]["podIPs"]).filter_map(|entry| entry["ip"].as_str())
    }

    pub(super) fn address(&self) -> Option<Ipv4Addr> {
        let address = self.addresses().find_map(|address| address.parse().ok());
        address.filter(|_| !self.is_finished())
    }

    /// The address of the machine that it runs on.
    pub(super) fn host(&self) -> Option<Ipv4Addr> {
        self.json["status"]["hostIP"].as_str()?.parse().ok()
    }

    /// The specification of the store's container.
    pub(super) fn spec(&self) -> &Value {
        self.named(&self.json["spec"]["containers"])
    }

    /// Whether the store's container can write to some volumes, all of which are deleted with the pod.
    pub(super) fn has_only_temporary_volumes(&self) -> bool {
        let is_of = |volume: &Value, kinds: &[&str]| kinds.iter().any(|kind| volume.get(kind).is_some());
        let is_mounted = |volume: &Value| {
            items(&self.spec()["volumeMounts"])
                .any(|it| it["name"] == volume["name"] && it["readOnly"] != true)
        };
        let volumes = items(&self.json["spec"]["volumes"]);
        let writable = Vec::from_iter(volumes.filter(|it| is_mounted(it) && !is_of(it, &READ_ONLY_VOLUMES)));
        !writable.is_empty() && writable.iter().all(|it| is_of(it, &TEMPORARY_VOLUMES))
    }

    /// The status of the store's container.
    pub(super) fn status(&self) -> &Value {
        self.named(&self.json["status"]["containerStatuses"])
    }

    fn named<'a>(&self, list: &'a Value) -> &'a Value {
        let mut all = items(list);
        all.find(|entry| entry["name"] == *self.container)
            .unwrap_or(&Value::Null)
    }

    /// The id of the running instance of the store's container, without the runtime's name.
    pub(super) fn instance(&self) -> Option<&str> {
        let status = self.status();
        status["state"].get("running").and_then(|_| instance_id(status))
    }

    /// The latest exit of the store's container.
    pub(super) fn last_exit(&self) -> Option<Exit> {
        let status = self.status();
        let ended = status["state"]
            .get("terminated")
            .or(status["lastState"].get("terminated"))?;
        let time = |key: &str| ended[key].as_str()?.parse::<jiff::Timestamp>().ok();
        let times = time("startedAt").zip(time("finishedAt"));
        Some(Exit {
            instance: instance_id(ended).unwrap_or_default().to_owned(),
            code: ended["exitCode"].as_i64()?.try_into().ok()?,
            reason: ended["reason"].as_str().unwrap_or_default().to_owned(),
            started_at: ended["startedAt"].as_str().map(str::to_owned),
            lifetime: times.and_then(|(started, finished)| finished.duration_since(started).try_into().ok()),
        })
    }

    /// The statuses of its ephemeral containers.
    pub(super) fn ephemeral(&self) -> impl Iterator<Item = &Value> {
        items(&self.json["status"]["ephemeralContainerStatuses"])
    }

    /// Why the store's container is not running.
    pub(super) fn why_down(&self) -> String {
        match (self.status()["state"].get("waiting"), self.last_exit()) {
            _ if self.is_terminating() => "it is being deleted".to_owned(),
            (Some(waiting), _) => explanation(waiting),
            (None, Some(exit)) => format!("its container exited with code {}", exit.code),
            (None, None) => "its container has not started".to_owned(),
        }
    }
}

fn instance_id(status: &Value) -> Option<&str> {
    status["containerID"].as_str()?.rsplit("://").next()
}

/// The elements of a JSON array; none if it is absent.
pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn name(pod: &Value) -> &str {
    pod["metadata"]["name"].as_str().unwrap_or_default()
}

/// The reason and message of a state or a condition, on one line.
pub(super) fn explanation(state: &Value) -> String {
    let parts = ["reason", "message"]
        .into_iter()
        .filter_map(|key| state[key].as_str());
    let text = parts.collect::<Vec<_>>().join(": ");
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stall(status: &Value) -> Option<(String, bool)> {
        let stall = Stall::of_pod(&json!({"metadata": {"name": "p"}, "status": status}))?;
        Some((stall.message, stall.permanent))
    }

    #[test]
    fn a_pending_pod_is_explained() {
        assert_eq!(stall(&json!({"phase": "Running"})), None);
        let full = json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "1 Insufficient\ncpu."}
        ]});
        let expected = "pod p stays pending: Unschedulable: 1 Insufficient cpu";
        assert_eq!(stall(&full), Some((expected.into(), false)));
    }

    #[test]
    fn a_failed_pull_is_permanent_only_if_the_image_cannot_exist() {
        for (reason, cause, expected) in [
            (
                "ErrImagePull",
                "failed to resolve reference: i:1: not found",
                true,
            ),
            (
                "ImagePullBackOff",
                "Back-off pulling image: ErrImagePull: manifest unknown",
                true,
            ),
            ("InvalidImageName", "", true),
            ("ErrImagePull", "pull QPS exceeded", false),
            ("ErrImagePull", "503 Service Unavailable", false),
            ("ImagePullBackOff", "Back-off pulling image", false),
        ] {
            let waiting = |reason: &str| json!({"image": "i:1", "state": {"waiting": {"reason": reason, "message": cause}}});
            let statuses = [waiting(reason), waiting("ContainerCreating")];
            let (message, permanent) =
                stall(&json!({"phase": "Pending", "containerStatuses": statuses})).expect("stalled");
            assert_eq!(permanent, expected, "{message}");
            assert!(
                message.starts_with(&format!("pod p cannot pull image i:1: {reason}")),
                "{message}"
            );
        }
    }
}
