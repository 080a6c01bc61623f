//! Backend for existing pods in Kubernetes, through `kubectl`. Experimental.
//!
//! A [`Selection`] names the pods, and [`Pods`] watches them and injects faults. The work inside a pod is done by two
//! ephemeral containers that run `nemesis agent`: one owns the pod's iptables rules, and one stops and kills the store's
//! processes. Each is attached through a [`Stream`], and undoes its faults when that ends or falls silent.

mod agent;
mod backend;
mod containers;
mod keeper;
mod kubectl;
mod node;
mod pod;
mod probe;
mod protocol;
mod selection;
mod stream;
mod watch;

pub(crate) use agent::serve as serve_agent;
pub use backend::{PodState, Pods};
pub use containers::OwnPod;
pub use kubectl::{Kubectl, KubectlError};
pub use pod::{PENDING_LIMIT, Stall};
pub(crate) use protocol::Role;
pub use selection::{PodFlags, Selection};
pub use stream::{LeasedInput, Stream};

/// The name that `ci/image --runner` gives the runner's image.
pub const DEFAULT_IMAGE: &str = "ordeal/runner:latest";
/// The name of the [action](crate::FaultKind::Action) that [`Pods::delete`] performs.
pub const DELETE_POD: &str = "delete-pod";

/// Why pods cannot be tested. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum PodsError {
    /// A request failed.
    #[error(transparent)]
    Kubectl(#[from] KubectlError),
    /// A pod or a container does not start.
    #[error(transparent)]
    Stalled(#[from] Stall),
    /// The flags are invalid, the pods are unsuitable, or the user did not confirm.
    #[error("{0}")]
    Unusable(String),
}
