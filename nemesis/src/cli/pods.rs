//! `--namespace` and `--selector`: finds the pods, asks for confirmation, and opens them for a warden.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::args::Args;
use super::{bad, state_folder};
use crate::backend::kubernetes::{DELETE_POD, Kubectl, PodFlags, Pods, PodsError, Selection};
use crate::control::Client;
use crate::control::cluster_file::JOURNAL_NAME;
use crate::fault::node::NodeId;
use crate::injector::Nemesis;

/// How long a command may take. Undoing a kill waits for the kubelet's back-off.
pub(super) const RESPONSE_LIMIT: Duration = Duration::from_secs(1800);

/// The file in a warden's folder that stores its flags.
const FLAGS: &str = "flags.json";

/// The pods that a warden works on.
#[derive(Serialize, Deserialize, derive_more::Display)]
#[display("the pods {}", self.flags.selector.as_deref().unwrap_or_default())]
pub(super) struct PodSite {
    flags: PodFlags,
    /// The pods that the user was shown.
    nodes: Vec<NodeId>,
    /// The warden's folder.
    pub(super) folder: PathBuf,
}

impl PodSite {
    /// The pods that the command line names, if any. Before a fault, the user sees them and must agree.
    pub(super) fn of(args: &Args, injects: bool) -> anyhow::Result<Option<PodSite>> {
        // Accept `--cluster kubernetes` together with `--selector`, as `workloads run` does.
        let names_kubernetes = args.cluster.as_deref() == Some(Path::new("kubernetes"));
        if !args.pods.select_pods().map_err(bad)? {
            return Ok(None);
        }
        if args.project.is_some() || args.cluster.is_some() && !names_kubernetes {
            return Err(bad("--selector names the cluster: remove --cluster or --project"));
        }
        PodSite::find(&args.pods, injects).map(Some).map_err(bad)
    }

    fn find(flags: &PodFlags, injects: bool) -> Result<PodSite, PodsError> {
        let folder = folder(flags)?;
        // If a warden runs and nothing is injected, skip listing the pods: a heal must reach the warden
        // even while no pod matches.
        let has_warden = Client::connect(&folder).is_ok();
        if has_warden && !injects {
            let (flags, nodes) = (flags.clone(), Vec::new());
            return Ok(PodSite { flags, nodes, folder });
        }
        let mut selection = Selection::find(flags, None)?;
        if injects && !has_warden {
            selection.await_running()?;
        }
        crate::complain!("{selection}");
        if has_warden {
            require_same_flags(&selection.pinned_flags(), &folder)?;
        } else if selection.has_agents() && !injects {
            crate::complain!(
                "  another run or nemesis has agents in these pods; its faults are not shown or undone here"
            );
        }
        if injects {
            selection.require_permissions(true)?;
            selection.confirm()?;
            try_image(&selection)?;
        }
        let (flags, nodes) = (selection.pinned_flags(), selection.nodes());
        Ok(PodSite { flags, nodes, folder })
    }

    pub(super) fn open(&self) -> anyhow::Result<Nemesis> {
        let mut selection = Selection::find(&self.flags, None).map_err(bad)?;
        if !self.nodes.is_empty() {
            selection.retain(&self.nodes);
        }
        let pods = Pods::watch(selection);
        let mut nemesis = Nemesis::new(Box::new(pods.clone()), &self.folder.join(JOURNAL_NAME), 0)?;
        std::fs::write(self.folder.join(FLAGS), serde_json::to_vec(&self.flags)?)?;
        // Discard the faults in the journal: the agents undid them when the warden that injected them exited.
        nemesis.abandon()?;
        nemesis.define_action(DELETE_POD, move |node| pods.delete(node));
        Ok(nemesis)
    }
}

/// The folder of the warden for these pods. Its name is a hash that includes `KUBECONFIG`, because contexts of
/// different kubeconfigs often share a name.
fn folder(flags: &PodFlags) -> Result<PathBuf, PodsError> {
    let kubectl = Kubectl::new(flags.context.as_deref(), flags.namespace.as_deref())?;
    let mut hasher = DefaultHasher::new();
    (std::env::var_os("KUBECONFIG"), kubectl.words(), &flags.selector).hash(&mut hasher);
    Ok(state_folder().join(format!("pods-{:016x}", hasher.finish())))
}

/// Checks that the running warden was started with the same container and image. It keeps its own flags, so otherwise
/// it would inject a fault that the user confirmed for another container.
fn require_same_flags(flags: &PodFlags, folder: &Path) -> Result<(), PodsError> {
    let text = std::fs::read(folder.join(FLAGS)).unwrap_or_default();
    let message = "an earlier command holds these pods with another --container or --image; use the same, or run \
                   `nemesis heal` and wait a few seconds";
    match serde_json::from_slice::<PodFlags>(&text) {
        Ok(held) if held.container != flags.container || held.image != flags.image => {
            Err(PodsError::Unusable(message.into()))
        }
        _ => Ok(()),
    }
}

/// Runs the image in a pod of our own first, because an ephemeral container that cannot start can never be removed.
fn try_image(selection: &Selection) -> Result<(), PodsError> {
    if selection.has_run_image() {
        return Ok(());
    }
    let pod = Pods::own_pod(selection, &["nemesis", "agent", "--help"]);
    let started = pod.start();
    let deleted = selection.kubectl().run(&pod.deletion());
    started?;
    Ok(deleted.map(drop)?)
}
