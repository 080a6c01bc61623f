//! The containers that Ordeal adds to a namespace: pods of its own, and agents in the store's pods.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::PodsError;
use super::kubectl::{Kubectl, KubectlError};
use super::pod::{Exit, PENDING_LIMIT, Pod, Stall, explanation, items};
use super::protocol::Role;

/// The label of our own pods, which no selection includes.
pub(super) const OWN_LABEL: &str = "ordeal-runner";
/// The timeout for one request.
pub(super) const REQUEST: Duration = Duration::from_secs(30);

/// A pod without privileges or credentials that runs one command of the runner's image.
#[derive(Debug)]
pub struct OwnPod {
    kubectl: Kubectl,
    manifest: Value,
}

impl OwnPod {
    /// The name of its container.
    pub const CONTAINER: &str = "ordeal";
    /// Its working directory, which is writable.
    pub const FOLDER: &str = "/ordeal";

    /// Describes a pod that is to run beside the pod `store`, and that uses its image pull secrets.
    pub(super) fn new(kubectl: &Kubectl, image: &str, store: &Pod, command: &[&str]) -> OwnPod {
        let manifest = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": unique("ordeal-runner"), "labels": {OWN_LABEL: "true"}},
            "spec": {
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 1,
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "imagePullSecrets": store.json["spec"]["imagePullSecrets"],
                "tolerations": store.json["spec"]["tolerations"],
                "securityContext": {
                    "runAsNonRoot": true, "runAsUser": 65532, "runAsGroup": 65532,
                    "seccompProfile": {"type": "RuntimeDefault"},
                },
                "containers": [{
                    "name": Self::CONTAINER,
                    "image": image,
                    "imagePullPolicy": "IfNotPresent",
                    "command": command,
                    "stdin": true,
                    "stdinOnce": true,
                    "workingDir": Self::FOLDER,
                    "env": [{"name": "HOME", "value": Self::FOLDER}],
                    "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
                    "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
                    "volumeMounts": [{"name": "work", "mountPath": Self::FOLDER}],
                }],
                "volumes": [{"name": "work", "emptyDir": {}}],
            },
        });
        let kubectl = kubectl.clone();
        OwnPod { kubectl, manifest }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.manifest["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// The arguments of kubectl that delete it, whether or not it exists.
    pub fn deletion(&self) -> [&str; 5] {
        [
            "delete",
            "pod",
            self.name(),
            "--ignore-not-found",
            "--timeout=15s",
        ]
    }

    /// Creates it, and waits until its command has started. The caller deletes it, also after an error.
    ///
    /// # Errors
    /// If it cannot start, or has not started within [`PENDING_LIMIT`]. The error names the cause.
    pub fn start(&self) -> Result<(), PodsError> {
        let deadline = Instant::now() + PENDING_LIMIT;
        let mut pod = self.kubectl.create(&self.manifest)?;
        while let Some(stall) = Stall::of_pod(&pod) {
            if stall.permanent || Instant::now() > deadline {
                return Err(stall.into());
            }
            std::thread::sleep(Duration::from_millis(500));
            pod = self.kubectl.get(&["pod", self.name()])?;
        }
        if pod["status"]["phase"] != "Failed" {
            return Ok(());
        }
        let mut states =
            items(&pod["status"]["containerStatuses"]).map(|status| &status["state"]["terminated"]);
        let cause = explanation(states.next().unwrap_or(&pod["status"]));
        let image = self.manifest["spec"]["containers"][0]["image"]
            .as_str()
            .unwrap_or_default();
        Err(PodsError::Unusable(format!(
            "pod {} failed: {cause}; check that {image} was built by `ci/image --runner` of this version",
            self.name()
        )))
    }
}

/// The prefix of the names of agents' containers.
pub(super) fn agent_prefix(role: Role) -> String {
    format!("ordeal-{}", role.name())
}

/// The ephemeral container of an agent.
pub(super) fn agent(role: Role, image: &str, pod: &Pod) -> Value {
    let (capabilities, target): (&[&str], _) = match role {
        // The legacy iptables needs a raw socket.
        Role::Network => (&["NET_ADMIN", "NET_RAW"], None),
        Role::Process => (&["SYS_PTRACE"], Some(pod.container())),
    };
    json!({
        "name": unique(&agent_prefix(role)),
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["nemesis", "agent", role.name()],
        "targetContainerName": target,
        "stdin": true,
        "stdinOnce": true,
        "securityContext": {
            "runAsUser": 0,
            "runAsNonRoot": false,
            "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"], "add": capabilities},
        },
    })
}

/// Adds an ephemeral container. False if the pod has changed since it was read, and so may no longer be selected.
pub(super) fn add_ephemeral(kubectl: &Kubectl, pod: &Pod, container: &Value) -> Result<bool, PodsError> {
    let mut json = Value::clone(&pod.json);
    let all: Vec<&Value> = items(&pod.json["spec"]["ephemeralContainers"])
        .chain([container])
        .collect();
    json["spec"]["ephemeralContainers"] = json!(all);
    let url = format!("--raw={}/ephemeralcontainers", url(kubectl, pod));
    match kubectl.run_with(
        &["replace", &url, "--filename=-"],
        json.to_string().as_bytes(),
        REQUEST,
    ) {
        Ok(_) => Ok(true),
        Err(KubectlError::Failed { message, .. }) if message.contains("Operation cannot be fulfilled") => {
            Ok(false)
        }
        Err(KubectlError::Failed { message, .. }) if message.contains("violates PodSecurity") => {
            Err(PodsError::Unusable(format!(
                "Pod Security in namespace {} forbids the capabilities NET_ADMIN and SYS_PTRACE, which faults need; \
                 label it pod-security.kubernetes.io/enforce=privileged",
                kubectl.namespace()
            )))
        }
        Err(error) => Err(error.into()),
    }
}

/// Deletes this pod by its uid, so that a later pod of the same name is never deleted.
pub(super) fn delete(kubectl: &Kubectl, pod: &Pod) -> Result<(), KubectlError> {
    let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": pod.uid()}});
    let url = format!("--raw={}", url(kubectl, pod));
    let deleted = kubectl.run_with(
        &["delete", &url, "--filename=-"],
        options.to_string().as_bytes(),
        REQUEST,
    );
    deleted.map(drop)
}

/// The last lines that the exited container instance logged, as far as they can be read.
pub(super) fn log_of(kubectl: &Kubectl, pod: &Pod, exit: &Exit) -> String {
    let since = (exit.started_at.as_ref()).map(|time| format!("--since-time={time}"));
    let read = |instance| {
        let mut args = vec![
            "logs",
            pod.name(),
            "--container",
            pod.container(),
            "--tail=20000",
            instance,
        ];
        args.extend(since.as_deref());
        kubectl.run_with(&args, &[], REQUEST).unwrap_or_default()
    };
    // The kubelet may restart the container at any moment, which turns the current log into the previous one. Reading
    // the current log first ensures that one of the two reads gets the exited instance.
    let logs = ["--previous=false", "--previous=true"].map(read);
    String::from_utf8_lossy(&logs.join(&b'\n')).into_owned()
}

fn url(kubectl: &Kubectl, pod: &Pod) -> String {
    format!("/api/v1/namespaces/{}/pods/{}", kubectl.namespace(), pod.name())
}

fn unique(prefix: &str) -> String {
    use rand::RngExt;
    let suffix: u32 = rand::make_rng::<rand::rngs::ChaCha8Rng>().random();
    format!("{prefix}-{suffix:08x}")
}
