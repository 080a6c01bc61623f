//! Paths of the released API whose items have since moved or been renamed.

pub use crate::backend::{docker, doctor, ssh};
pub use crate::control::{attach as site, watchdog};
pub use crate::fault::{duration, effect, grudge, link, node, probe, record, target};
pub use crate::injector::ticker::Ticker as Keeper;
pub use crate::os::{current_exe as itself, https, out, scheduling as punctual, signals};

/// Now [`crate::control::cluster_file`].
pub mod cluster_file {
    pub use crate::control::cluster_file::*;
    pub use crate::fault::node::ClusterNode;
}

/// The fault journal.
pub mod journal {
    pub use crate::fault::record::FaultId;
    pub use crate::injector::journal::{Journal, JournalError};
    pub use crate::injector::released::Entry;
}

/// Now [`crate::Ticker`].
pub mod keeper {
    pub use crate::injector::ticker::Ticker as Keeper;
}

/// Now [`crate::backend::lab`].
pub mod lab {
    pub use crate::backend::lab::{LabHandle as Seat, *};
}

/// Now [`crate::backend::admin`].
pub mod requests {
    pub use crate::backend::admin::{AdminClient as Asker, *};
}
