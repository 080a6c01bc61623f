//! Re-exports that keep the released paths of moved items working (see docs/compatibility.md). This crate's own code
//! does not use them.

pub use crate::cli::{console, health, inspect};
pub use crate::env::out;
pub use crate::raft::data_dir;
pub use crate::rpc::request_id as tag;

/// The HTTP API.
pub mod http {
    pub use crate::api::http::{body, cluster, kv, reply, request, role, timeouts as pace, watch};
    pub use crate::api::server;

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

/// Declares each released module as a re-export of everything in the module that replaced it.
macro_rules! moved {
    ($($released:ident => $($current:ident)::+,)*) => {$(
        #[doc = concat!("The items of `", stringify!($($current)::+), "`.")]
        pub mod $released {
            pub use crate::$($current)::+::*;
        }
    )*};
}

moved! {
    bootstrap => node::bootstrap,
    cluster => config::cluster,
    command => state::command,
    feed => state::change_log,
    leader_clock => state::leader_clock,
    proposals => raft::proposals,
    settings => config::settings,
    work => node::in_flight,
}
