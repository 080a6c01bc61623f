//! The pods that a namespace and a selector name, and what may be done to them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::containers::{OWN_LABEL, agent_prefix};
use super::kubectl::Kubectl;
use super::pod::{PENDING_LIMIT, Pod, Stall, items};
use super::protocol::Role;
use super::{DEFAULT_IMAGE, PodsError};
use crate::backend::Unsupported;
use crate::fault::Ability;
use crate::fault::node::NodeId;

/// The manifest that grants the permissions that [`Selection::require_permissions`] checks.
const RULES: &str = "workloads/deploy/kubernetes/rbac-pods.yaml";
const HEADING: &str = "Kubernetes";

/// Flags that name existing pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[group(skip)]
pub struct PodFlags {
    /// The namespace. Nothing outside it is touched
    #[arg(long, value_name = "NS", help_heading = HEADING)]
    pub namespace: Option<String>,
    /// Label selector of the existing pods that are the nodes, such as app=etcd
    #[arg(long, value_name = "LABELS", help_heading = HEADING)]
    pub selector: Option<String>,
    /// The kubeconfig context. Default: the current one
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub context: Option<String>,
    /// The store's container, in pods that have several. Default: the one that declares the client port
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub container: Option<String>,
    /// Ordeal's image, from `ci/image --runner`. Default with --selector: $ORDEAL_RUNNER_IMAGE, or ordeal/runner:latest
    #[arg(long, value_name = "IMAGE", help_heading = HEADING)]
    pub image: Option<String>,
    /// Do not ask before injecting faults into the selected pods, or before deleting or damaging a node's data
    #[arg(long, help_heading = HEADING)]
    pub yes: bool,
}

impl PodFlags {
    /// The flags that have a value, by name.
    pub fn values(&self) -> [(&'static str, Option<String>); 5] {
        [
            ("namespace", self.namespace.clone()),
            ("selector", self.selector.clone()),
            ("context", self.context.clone()),
            ("container", self.container.clone()),
            ("image", self.image.clone()),
        ]
    }

    /// Whether the flags select pods.
    ///
    /// # Errors
    /// If they are incomplete.
    pub fn select_pods(&self) -> Result<bool, PodsError> {
        let is_blank = |flag: &Option<String>| flag.as_ref().is_none_or(|text| text.trim().is_empty());
        let problem = match self.values().iter().find(|(_, value)| value.is_some()) {
            None => return Ok(false),
            Some((name, _)) if self.selector.is_none() => format!("--{name} needs --selector LABELS"),
            _ if is_blank(&self.selector) => {
                "--selector is empty; name the pods' labels, such as app=etcd".into()
            }
            _ if is_blank(&self.namespace) => "--selector needs --namespace NS".into(),
            _ => return Ok(true),
        };
        Err(PodsError::Unusable(problem))
    }
}

/// The pods that matched at one moment, in the order of their names.
#[derive(Clone, Debug)]
pub struct Selection {
    pub(super) kubectl: Kubectl,
    /// The user's selector, narrowed to exclude our own pods.
    pub(super) selector: String,
    pub(super) image: String,
    pub(super) pods: Vec<Pod>,
    flags: PodFlags,
    port: Option<u16>,
}

impl Selection {
    /// Lists the pods, and changes nothing. `port`, the clients' port, identifies the store among several containers.
    ///
    /// # Errors
    /// If the cluster cannot be read, no pod matches, or the store's container is unknown.
    pub fn find(flags: &PodFlags, port: Option<u16>) -> Result<Selection, PodsError> {
        if !flags.select_pods()? {
            return Err(PodsError::Unusable(
                "name the pods with --namespace and --selector".into(),
            ));
        }
        let from_environment = || {
            std::env::var("ORDEAL_RUNNER_IMAGE")
                .ok()
                .filter(|name| !name.is_empty())
        };
        let image = flags.image.clone().or_else(from_environment);
        let mut selection = Selection {
            kubectl: Kubectl::new(flags.context.as_deref(), flags.namespace.as_deref())?,
            selector: format!("{},!{OWN_LABEL}", flags.selector.as_deref().unwrap_or_default()),
            image: image.unwrap_or_else(|| DEFAULT_IMAGE.to_owned()),
            pods: Vec::new(),
            flags: flags.clone(),
            port,
        };
        selection.list()?;
        Ok(selection)
    }

    fn list(&mut self) -> Result<(), PodsError> {
        let list = self
            .kubectl
            .get(&["pods", &format!("--selector={}", self.selector)])?;
        self.pods.clear();
        for json in items(&list["items"]) {
            let mut pod = Pod::new(Arc::new(json.clone()), "");
            // Skip finished pods, such as that of a Helm chart's setup job.
            if !pod.is_finished() {
                pod = Pod::new(pod.json.clone(), self.container_of(&pod)?);
                self.pods.push(pod);
            }
        }
        // kv-2 comes before kv-10.
        self.pods.sort_by_key(|pod| {
            let stem = pod.name().trim_end_matches(|c: char| c.is_ascii_digit());
            (stem.to_owned(), pod.name().len(), pod.name().to_owned())
        });
        if self.pods.is_empty() {
            let namespace = self.kubectl.namespace();
            return Err(PodsError::Unusable(format!(
                "no pod matches --selector {} in namespace {namespace} of context {}; see `kubectl get pods \
                 --show-labels --namespace {namespace}`",
                self.flags.selector.as_deref().unwrap_or_default(),
                self.kubectl.context(),
            )));
        }
        Ok(())
    }

    /// The name of the store's container in `pod`. Never guesses among several, because killing a
    /// sidecar would test nothing.
    fn container_of<'a>(&self, pod: &'a Pod) -> Result<&'a str, PodsError> {
        let all: Vec<&Value> = items(&pod.json["spec"]["containers"]).collect();
        let named = |name: &str| all.iter().copied().find(|container| container["name"] == name);
        let serves = |container: &&Value| ports(container).any(|port| Some(port) == self.port);
        let default = pod.json["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"].as_str();
        let found = match (&self.flags.container, &all[..]) {
            (Some(name), _) => named(name),
            (None, [only]) => Some(*only),
            (None, _) => all.iter().copied().find(serves).or_else(|| named(default?)),
        };
        found
            .and_then(|container| container["name"].as_str())
            .ok_or_else(|| {
                let names: Vec<&str> = all
                    .iter()
                    .filter_map(|container| container["name"].as_str())
                    .collect();
                PodsError::Unusable(format!(
                    "pod {} has the containers {}; name the store's with --container",
                    pod.name(),
                    names.join(", ")
                ))
            })
    }

    /// Waits until the store's container runs in every pod.
    ///
    /// # Errors
    /// If one cannot start, or has not started within [`PENDING_LIMIT`]. The error names the cause.
    pub fn await_running(&mut self) -> Result<(), PodsError> {
        let deadline = Instant::now() + PENDING_LIMIT;
        while let Some(pod) = self
            .pods
            .iter()
            .find(|pod| !pod.is_up() || pod.instance().is_none())
        {
            let is_late = Instant::now() > deadline;
            let stalls = self.pods.iter().filter_map(|pod| Stall::of_pod(&pod.json));
            if let Some(stall) = stalls.into_iter().find(|stall| stall.permanent || is_late) {
                return Err(stall.into());
            }
            let name = pod.name();
            if pod.address().is_none() && pod.addresses().next().is_some() {
                return Err(PodsError::Unusable(format!(
                    "pod {name} has no IPv4 address, which Ordeal requires"
                )));
            }
            if is_late {
                return Err(PodsError::Unusable(format!(
                    "pod {name} is not running: {}",
                    pod.why_down()
                )));
            }
            std::thread::sleep(Duration::from_secs(1));
            self.list()?;
        }
        Ok(())
    }

    /// Drops the pods that are not among `nodes`.
    pub(crate) fn retain(&mut self, nodes: &[NodeId]) {
        self.pods
            .retain(|pod| nodes.iter().any(|node| node.as_str() == pod.name()));
    }

    /// The nodes, which have the names of their pods.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.pods
            .iter()
            .filter_map(|pod| pod.name().parse().ok())
            .collect()
    }

    /// Its context and namespace.
    pub fn kubectl(&self) -> &Kubectl {
        &self.kubectl
    }

    /// Flags that select the same pods and image whatever the current context and the environment are.
    pub fn pinned_flags(&self) -> PodFlags {
        PodFlags {
            context: self.kubectl.named_context().map(str::to_owned),
            image: Some(self.image.clone()),
            ..self.flags.clone()
        }
    }

    /// The TCP ports that the store's container declares in the first pod.
    pub fn ports(&self) -> Vec<u16> {
        self.pods
            .iter()
            .take(1)
            .flat_map(|pod| ports(pod.spec()))
            .collect()
    }

    /// The store's images, with their digests where the runtime reports them.
    pub fn images(&self) -> Vec<String> {
        let image = |pod: &Pod| {
            let digest = pod.status()["imageID"]
                .as_str()
                .and_then(|id| id.rsplit('@').next());
            let name = pod.spec()["image"].as_str().unwrap_or_default();
            digest.map_or_else(|| name.to_owned(), |digest| format!("{name} ({digest})"))
        };
        let mut images: Vec<String> = self.pods.iter().map(image).collect();
        images.sort();
        images.dedup();
        images
    }

    /// Whether the runner's image is known to work, because an ephemeral container of these pods has run it.
    pub(crate) fn has_run_image(&self) -> bool {
        self.pods.iter().any(|pod| {
            let ran = |spec: &Value| {
                let mut statuses = pod.ephemeral().filter(|status| status["name"] == spec["name"]);
                statuses.any(|status| {
                    status["state"].get("running").is_some() || status["state"]["terminated"]["exitCode"] == 0
                })
            };
            items(&pod.json["spec"]["ephemeralContainers"])
                .any(|spec| spec["image"] == *self.image && ran(spec))
        })
    }

    /// Whether an agent is running in one of the pods.
    pub(crate) fn has_agents(&self) -> bool {
        let is_agent = |name: &str| {
            Role::ALL
                .iter()
                .any(|role| name.starts_with(&agent_prefix(*role)))
        };
        let mut statuses = self.pods.iter().flat_map(Pod::ephemeral);
        statuses.any(|status| {
            status["name"].as_str().is_some_and(is_agent) && status["state"].get("running").is_some()
        })
    }

    /// Whether these pods allow such faults.
    ///
    /// # Errors
    /// If the fault is unsupported, or a pod's configuration rules it out.
    pub fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        let (cuts, signals) = match ability {
            Ability::Partition | Ability::Loss => (true, false),
            Ability::Kill | Ability::Pause => (false, true),
            _ => {
                let reason = format!("pods do not support {ability} faults");
                return Err(Unsupported::new(reason, "run the cluster in the lab"));
            }
        };
        let kills = ability == Ability::Kill;
        self.require_all(|pod| match &pod.json["spec"] {
            spec if (cuts || kills) && spec["hostNetwork"] == true => Some((
                "uses hostNetwork, so iptables rules would affect its whole machine",
                "deploy it without hostNetwork",
            )),
            spec if signals && spec["hostPID"] == true => Some((
                "uses hostPID, so an agent in it could reach every process of its machine",
                "deploy it without hostPID",
            )),
            spec if kills && spec["restartPolicy"] == "Never" => {
                Some(("would never be restarted", "set its restartPolicy to Always"))
            }
            _ if cuts && pod.addresses().count() > 1 => Some((
                "also has an IPv6 address, which would bypass network faults",
                "use a cluster with IPv4 only",
            )),
            _ => None,
        })
    }

    /// Whether these pods may be deleted.
    ///
    /// # Errors
    /// If one would not be replaced.
    pub fn can_delete(&self) -> Result<(), Unsupported> {
        let why = (
            "has no controller that would replace it",
            "deploy it as a StatefulSet",
        );
        self.require_all(|pod| pod.controller().is_none().then_some(why))
    }

    /// Whether these pods can be expected to keep their data when they are deleted.
    ///
    /// # Errors
    /// If a store's only writable volumes are deleted with its pod.
    pub fn survives_deletion(&self) -> Result<(), Unsupported> {
        let why = (
            "has no volume that outlives it, so a deletion would erase the store's data",
            "replace its emptyDir with a persistent volume, or test it with kills",
        );
        self.require_all(|pod| pod.has_only_temporary_volumes().then_some(why))
    }

    fn require_all(
        &self,
        problem: impl Fn(&Pod) -> Option<(&'static str, &'static str)>,
    ) -> Result<(), Unsupported> {
        self.pods.iter().try_for_each(|pod| match problem(pod) {
            Some((reason, fix)) => Err(Unsupported::new(format!("pod {} {reason}", pod.name()), fix)),
            None => Ok(()),
        })
    }

    /// Checks the permissions that a run needs. With `faults`, these include adding ephemeral containers.
    ///
    /// # Errors
    /// Names those that are missing.
    pub fn require_permissions(&self, faults: bool) -> Result<(), PodsError> {
        let mut needed = ["get", "watch", "create", "delete"]
            .map(|verb| (verb, "pods"))
            .to_vec();
        needed.extend([("create", "pods/attach"), ("get", "pods/log")]);
        needed.extend(faults.then_some(("update", "pods/ephemeralcontainers")));
        Ok(self.kubectl.require(&needed, RULES)?)
    }

    /// Asks on the terminal whether to inject faults, unless `--yes` was given. The caller should print
    /// the selection first.
    ///
    /// # Errors
    /// If the answer is no, or there is no terminal.
    pub fn confirm(&self) -> Result<(), PodsError> {
        if self.flags.yes {
            return Ok(());
        }
        let place = format!(
            "{} pods in namespace {} of context {}",
            self.pods.len(),
            self.kubectl.namespace(),
            self.kubectl.context()
        );
        match crate::os::confirm(&format!("Inject faults into these {place}?")) {
            Some(true) => Ok(()),
            Some(false) => Err(PodsError::Unusable("not confirmed; nothing was changed".into())),
            None => Err(PodsError::Unusable(format!(
                "faults against {place} need a confirmation: add --yes"
            ))),
        }
    }
}

impl std::fmt::Display for Selection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let selector = self.flags.selector.as_deref().unwrap_or_default();
        let (context, namespace) = (self.kubectl.context(), self.kubectl.namespace());
        write!(f, "context {context}, namespace {namespace}, selector {selector}")?;
        for pod in &self.pods {
            let address = pod.addresses().next().unwrap_or("no address");
            let image = pod.spec()["image"].as_str().unwrap_or_default();
            write!(
                f,
                "\n  pod {} ({address}), container {}, image {image}",
                pod.name(),
                pod.container()
            )?;
        }
        Ok(())
    }
}

fn ports(container: &Value) -> impl Iterator<Item = u16> {
    let tcp =
        items(&container["ports"]).filter(|port| port["protocol"].as_str().is_none_or(|name| name == "TCP"));
    tcp.filter_map(|port| port["containerPort"].as_u64()?.try_into().ok())
}
