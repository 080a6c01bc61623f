//! Starts the nodes of a system, and sends requests to them.
//!
//! It may start processes, containers and guests. It may not choose a fault, or interpret a history.

#![allow(missing_docs, reason = "only the other crates of `workloads` use this one")]

mod client;
mod cluster;
mod simulation;

pub use client::exercise::{Exerciser, TOO_LARGE};
pub use client::{Client, Leader, Router, Standing};
pub use cluster::binary::{Binary, CACHE_LOCK, client_program, drivers, sha256};
pub use cluster::kubernetes::{IN_POD, Kubernetes, Launch, Link, Order, STORE, pod_deletion};
pub use cluster::{
    Boot, Cluster, ClusterSpec, DOCKER_NODES, External, Isolation, LabNetwork, LabProvisioner, LabSpec,
    LeaderProber, LivenessProbe, NOT_ON_LOOPBACK, Project, Provisioner, Restartable, SavedDisks, StartPlan,
    act, assertion_files, enter, is_link_fault, loopback_reason, other_files, parse_endpoint,
    programs_folder, states_of,
};
pub use simulation::init::serve;
pub use simulation::{AFTER_EXEC, Branch, Guest, IN_GUEST, Inputs, Simulation, Stop, kernel};

pub mod embedded_host {
    pub use crate::client::embedded::{HostArgs, NOT_RUNNING, RESET, host, relay};
}

pub mod guest {
    pub use crate::simulation::guest::{
        Extent, await_stop, branched, copy_out, copy_out_after_exec, end_stop, is_inside, progress_mark,
        start_latency, thaw,
    };
}

pub mod idle {
    pub use crate::simulation::idle::{follow, pause};
}
