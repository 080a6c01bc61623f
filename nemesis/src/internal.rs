//! What only Ordeal's other crates need. It is not public API, and may change in any release.

pub use crate::backend::latch::{Caught, Latch};
pub use crate::fault::events::{Applied, Record, Undone};
pub use crate::injector::action::PendingAction;
pub use crate::injector::clients::lose_replies_with;
pub use crate::injector::clients::pause_clients_with;
pub use crate::injector::exits::detect_panics;
pub use crate::injector::holds::{ArmedHold, expect_exits_on_stall};
pub use crate::injector::membership::{Rejoin, define_handover, set_rejoin};
pub use crate::injector::supervisor::{RestartPolicy, restart_unresponsive, supervise};
pub use crate::injector::versions::is_forced_stop;
pub use crate::injector::{faults_if_calm, inject, observe};
pub use crate::os::node_log::{RESTART_LINE, mark_restart};

/// When any other file of the same disk was last synced.
#[must_use]
pub fn synced_elsewhere(file: &crate::fault::LostFile) -> Option<std::time::Instant> {
    file.synced_elsewhere
}
