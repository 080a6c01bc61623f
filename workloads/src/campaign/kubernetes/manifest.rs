//! The Kubernetes objects of a campaign: an Indexed Job, and the Secrets that carry its archive.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use ordeal_runner::{JobOptions, Privilege};
use serde_json::{Value, json};

use super::protocol::{HOME, PARTS, SUBCOMMAND, Spec, VERSION, share};

/// The label that has the Job's name on all its objects.
pub(super) const INSTANCE: &str = "app.kubernetes.io/instance";
pub(super) const CONTAINER: &str = "runner";
/// A Secret holds at most 1 MiB.
const PART_BYTES: usize = 1_000_000;
/// How often the pod of one index is replaced after it failed. Evictions do not count.
const RETRIES: u32 = 6;
/// How long Kubernetes keeps a finished Job.
const TTL_SECONDS: u32 = 600;
const NOBODY: u32 = 65534;

pub(super) struct Manifests {
    pub(super) job: Value,
    pub(super) secrets: Vec<Value>,
}

impl Manifests {
    pub(super) fn new(
        name: &str,
        options: &JobOptions,
        privilege: Privilege,
        spec: &Spec,
        archive: &[u8],
    ) -> Self {
        let labels = json!({"app.kubernetes.io/name": "ordeal", INSTANCE: name});
        let metadata = |name: &str| {
            let mut metadata = json!({"name": name, "labels": labels});
            if let Some(namespace) = &options.namespace {
                metadata["namespace"] = json!(namespace);
            }
            metadata
        };
        let secret = |(number, part): (usize, &[u8])| {
            json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": metadata(&format!("{name}-{number}")),
                "immutable": true,
                "data": {format!("{number:03}"): BASE64_STANDARD.encode(part)},
            })
        };
        let secrets: Vec<Value> = archive.chunks(PART_BYTES).enumerate().map(secret).collect();
        let job = json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": metadata(name),
            "spec": {
                "completionMode": "Indexed",
                "completions": spec.pods,
                "parallelism": spec.pods,
                "backoffLimitPerIndex": RETRIES,
                "podFailurePolicy": {"rules": [
                    {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
                ]},
                "activeDeadlineSeconds": longest_life(spec).as_secs(),
                "ttlSecondsAfterFinished": TTL_SECONDS,
                "template": {"metadata": {"labels": labels}, "spec": pod(options, privilege, &secrets)},
            },
        });
        Self { job, secrets }
    }

    pub(super) fn to_yaml(&self) -> anyhow::Result<String> {
        let documents = [&self.job]
            .into_iter()
            .chain(&self.secrets)
            .map(yaml_serde::to_string);
        Ok(documents.collect::<Result<Vec<_>, _>>()?.join("---\n"))
    }
}

/// A Secret that Kubernetes deletes together with `job`, which is as the server returned it.
pub(super) fn owned(secret: &Value, job: &Value) -> Value {
    let (mut secret, owner) = (secret.clone(), &job["metadata"]);
    secret["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "batch/v1", "kind": "Job", "name": owner["name"], "uid": owner["uid"]}]);
    secret
}

/// The Job's deadline, which ends a Job whose pods never start. Running pods exit by themselves before it.
fn longest_life(spec: &Spec) -> Duration {
    let time = |index| {
        share(&spec.orders, index, spec.pods)
            .map(|order| order.timeout)
            .sum()
    };
    let longest: Duration = (0..spec.pods).map(time).max().unwrap_or_default();
    longest + spec.linger
}

fn pod(options: &JobOptions, privilege: Privilege, secrets: &[Value]) -> Value {
    let security = match privilege {
        Privilege::Full => json!({"privileged": true, "runAsUser": 0}),
        // The lab gets its capabilities from a user namespace, which the runtime's seccomp profile would forbid.
        Privilege::None => json!({
            "runAsNonRoot": true, "runAsUser": NOBODY, "runAsGroup": NOBODY,
            "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]},
        }),
    };
    let source = |secret: &Value| json!({"secret": {"name": secret["metadata"]["name"]}});
    json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        // A Service called etcd would set ETCD_PORT and the like, which the nodes would take for their settings.
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": 5,
        "containers": [{
            "name": CONTAINER,
            "image": options.image,
            "imagePullPolicy": "IfNotPresent",
            "command": ["workloads", SUBCOMMAND, VERSION, "work", HOME],
            // With CI set, a run prints its reproduction command with `workloads`, not with a path in the image.
            "env": [{"name": "CI", "value": "true"}],
            // Set no resource limits, because a throttled node looks like a paused one.
            "resources": {"requests": {"cpu": options.pod_cpu, "memory": options.pod_memory}},
            "securityContext": security,
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "volumeMounts": [
                {"name": "home", "mountPath": HOME},
                {"name": PARTS, "mountPath": format!("{HOME}/{PARTS}"), "readOnly": true},
            ],
        }],
        "volumes": [
            {"name": "home", "emptyDir": {}},
            {"name": PARTS, "projected": {"sources": secrets.iter().map(source).collect::<Vec<_>>()}},
        ],
    })
}
