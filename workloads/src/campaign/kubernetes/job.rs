//! The life of a Job: submitting it, finding it again after the command was killed, and deleting it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nemesis::backend::kubernetes::{Kubectl, KubectlError, PodsError};
use ordeal_model::{owned, write_whole};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::manifest::{self, INSTANCE, Manifests};
use super::status::{items, text};

/// The requests that a campaign makes, and the manifest that allows them.
pub(super) const PERMISSIONS: [(&str, &str); 8] = [
    ("create", "jobs.batch"),
    ("list", "jobs.batch"),
    ("delete", "jobs.batch"),
    ("create", "secrets"),
    ("get", "pods"),
    ("list", "pods"),
    ("create", "pods/exec"),
    ("list", "events"),
];
pub(super) const RULES: &str = "workloads/deploy/kubernetes/rbac-jobs.yaml";
/// The [`Job`], in the campaign's folder. It is written before the Job is created, and removed after it is deleted.
const FILE: &str = "job.json";
/// The digest of the image that the campaign's runs came from.
const IMAGE: &str = "image.sha256";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) context: String,
    pub(super) namespace: String,
    pub(super) pods: usize,
    /// The keys of its orders, in order.
    pub(super) keys: Vec<String>,
    /// Whether all its Secrets were created.
    pub(super) is_complete: bool,
}

/// The Jobs of the campaign in one folder, of which there is at most one at a time.
pub(super) struct Jobs<'a> {
    pub(super) kubectl: &'a Kubectl,
    pub(super) out: &'a Path,
}

pub(super) fn is_recorded(out: &Path) -> bool {
    out.join(FILE).exists()
}

impl Jobs<'_> {
    fn file(&self) -> PathBuf {
        self.out.join(FILE)
    }

    /// The Job of an earlier command, if its pods may hold results. With `fresh`, it is deleted instead.
    pub(super) fn earlier(&self, fresh: bool) -> Result<Option<Job>> {
        owned::claim(self.out, &[FILE, IMAGE])?;
        if fresh {
            owned::remove(&self.out.join(IMAGE));
        }
        let Ok(bytes) = fs::read(self.file()) else {
            return Ok(None);
        };
        let job: Job = serde_json::from_slice(&bytes)
            .with_context(|| format!("{} is damaged; delete it", self.file().display()))?;
        ensure!(
            job.context == self.kubectl.context() && job.namespace == self.kubectl.namespace(),
            "this campaign has the Job {} elsewhere; reattach with --context {} --namespace {}, or delete {} to abandon it",
            job.name,
            job.context,
            job.namespace,
            self.file().display()
        );
        if fresh || !job.is_complete {
            self.delete(&job)?;
            return Ok(None);
        }
        Ok(Some(job))
    }

    /// Creates the Job before its Secrets, so that every Secret has an owner and is deleted with it. The pods wait for
    /// the Secrets.
    pub(super) fn submit(&self, mut job: Job, manifests: &Manifests) -> Result<Job> {
        write_whole(&self.file(), &serde_json::to_vec(&job)?)?;
        let created = self.kubectl.create(&manifests.job).and_then(|stored| {
            let mut secrets = manifests.secrets.iter();
            secrets.try_for_each(|secret| self.kubectl.create(&manifest::owned(secret, &stored)).map(drop))
        });
        if let Err(error) = created {
            // If this fails too, the record stays, and the next command deletes the Job.
            let _ = self.delete(&job);
            return Err(PodsError::from(error).into());
        }
        job.is_complete = true;
        write_whole(&self.file(), &serde_json::to_vec(&job)?)?;
        Ok(job)
    }

    pub(super) fn delete(&self, job: &Job) -> Result<()> {
        let name = format!("job/{}", job.name);
        let deleted = self
            .kubectl
            .run(&["delete", &name, "--ignore-not-found", "--wait=false"]);
        deleted.with_context(|| format!("cannot delete Job {}", job.name))?;
        Ok(fs::remove_file(self.file())?)
    }

    /// The Job and its pods.
    pub(super) fn list(&self, job: &Job) -> Result<Value, KubectlError> {
        self.kubectl
            .get(&["jobs,pods", &format!("--selector={INSTANCE}={}", job.name)])
    }

    /// The message of the newest event about the object with this name.
    fn last_event(&self, name: &str) -> Option<String> {
        let selector = format!("--field-selector=involvedObject.name={name}");
        let events = self.kubectl.get(&["events", &selector]).ok()?;
        let newest = items(&events["items"]).max_by_key(|event| text(&event["lastTimestamp"]))?;
        Some(text(&newest["message"]).replace('\n', " "))
    }

    /// Why a Job has no pods, such as a quota or a pod security policy.
    pub(super) fn why_no_pods(&self, job: &Job) -> String {
        let (name, event) = (&job.name, self.last_event(&job.name).unwrap_or_default());
        match event.split_once("Error creating: ") {
            Some((_, cause)) if cause.contains("PodSecurity") => {
                format!("Job {name} cannot create pods: {cause}; see --privilege")
            }
            Some((_, cause)) => format!("Job {name} cannot create pods: {cause}"),
            None => format!("Job {name} has no pods; if a queue holds it back, increase --start-timeout"),
        }
    }

    /// Completes the message about a pending pod. Its status does not show a slow pull or a volume that fails to mount.
    pub(super) fn why_pending(&self, pod: &str, message: &str) -> String {
        if message.contains("Unschedulable") {
            return format!("{message}; see --pod-cpu, --pod-memory and --start-timeout");
        }
        let event = self.last_event(pod).map(|event| format!(": {event}"));
        format!("{message}{}; see --start-timeout", event.unwrap_or_default())
    }

    /// Refuses an image that is not the one of the campaign's earlier runs. A tag can be moved.
    pub(super) fn require_image(&self, digest: &str) -> Result<()> {
        let path = self.out.join(IMAGE);
        let Ok(known) = fs::read_to_string(&path) else {
            return write_whole(&path, digest.as_bytes());
        };
        ensure!(
            known == digest,
            "the image has changed since this campaign began (sha256:{known}, now sha256:{digest}); \
             use a new tag, or --fresh to start from scratch"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_shipped_role_has_exactly_the_permissions_that_are_required() {
        let yaml = include_str!("../../../deploy/kubernetes/rbac-jobs.yaml");
        let documents = yaml
            .split("\n---\n")
            .map(|it| yaml_serde::from_str::<Value>(it).expect("YAML"));
        let role = documents
            .into_iter()
            .find(|it| it["kind"] == "Role")
            .expect("a Role");
        let mut granted = BTreeSet::new();
        for rule in items(&role["rules"]) {
            let resource = format!("{}.{}", text(&rule["resources"][0]), text(&rule["apiGroups"][0]));
            let resource = resource.trim_end_matches('.');
            granted.extend(items(&rule["verbs"]).map(|verb| format!("{} {resource}", text(verb))));
        }
        // Not required, because kubectl can fall back from WebSockets to SPDY.
        assert!(granted.remove("get pods/exec"));
        assert_eq!(
            granted,
            PERMISSIONS
                .map(|(verb, resource)| format!("{verb} {resource}"))
                .into()
        );
    }
}
