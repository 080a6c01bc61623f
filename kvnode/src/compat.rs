//! The released paths of items that have moved (see docs/compatibility.md). This crate's own code does not use them.

pub use crate::cli::{console, health, inspect};
pub use crate::env::out;
pub use crate::raft::data_dir;
pub use crate::rpc::request_id as tag;

/// Cluster bootstrap.
pub mod bootstrap {
    pub use crate::node::bootstrap::*;
}

/// Node names and addresses.
pub mod cluster {
    pub use crate::config::cluster::*;
}

/// Log commands and their results.
pub mod command {
    pub use crate::state::command::*;
}

/// The change log behind `/watch`.
pub mod feed {
    pub use crate::state::change_log::*;
}

/// The HTTP API.
pub mod http {
    pub use crate::api::http::{body, cluster, kv, reply, request, role, server, timeouts as pace, watch};

    /// Size limits on bodies.
    pub mod intake {
        pub use crate::api::http::body_limits::*;
        pub use crate::node::body_budget::{Intake, Untaken};
    }

    /// Routing.
    pub mod routes {
        pub use crate::api::http::context::Ask;
        pub use crate::api::http::routes::*;
    }
}

/// The clock by which keys expire.
pub mod leader_clock {
    pub use crate::state::leader_clock::*;
}

/// Membership changes.
pub mod membership {
    pub use crate::node::membership::*;
    pub use crate::rpc::message::{Admin, AdminError};
}

/// Prometheus metrics.
pub mod metrics {
    pub use crate::api::metrics::*;
    pub use crate::node::request_stats::Requests;
}

/// Node-to-node RPC.
pub mod peer {
    pub use crate::api::peer as server;
    pub use crate::rpc::{connection as line, frame, link, message, piggyback as company};

    /// openraft's network traits.
    pub mod network {
        pub use crate::rpc::dial::*;
        pub use crate::rpc::network::*;
    }
}

/// Batching of proposals.
pub mod proposals {
    pub use crate::raft::proposals::*;
}

/// Batching of linearizable reads.
pub mod read_gate {
    pub use crate::node::service::{CONFIRM, ReadGate, confirm};
}

/// Hooks for planted bugs.
pub mod seams {
    pub use crate::raft::hooks::{Honest, LogHooks as Keeping, Place, Rules, Seams};
}

/// The read and write paths.
pub mod service {
    pub use crate::node::service::{Ballot, Forward, Level, RETRY, ReadError, Service, WriteError};
}

/// Precedence of flags, environment and file.
pub mod settings {
    pub use crate::config::settings::*;
}

/// Requests in flight.
pub mod work {
    pub use crate::node::in_flight::*;
}
