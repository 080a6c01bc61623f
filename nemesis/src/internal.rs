//! What only Ordeal's other crates need. It is not public API, and may change in any release.

pub use crate::backend::latch::{Caught, Latch};
pub use crate::fault::events::{Applied, Record, Undone};
pub use crate::fault::function::Function;
pub use crate::injector::action::PendingAction;
pub use crate::injector::clients::lose_replies_with;
pub use crate::injector::clients::pause_clients_with;
pub use crate::injector::exits::detect_panics;
pub use crate::injector::holds::{ArmedHold, expect_exits_on_stall, traced_functions};
pub use crate::injector::membership::{Rejoin, define_handover, set_rejoin};
pub use crate::injector::supervisor::{RestartPolicy, restart_unresponsive, supervise};
pub use crate::injector::versions::is_forced_stop;
pub use crate::injector::{faults_if_calm, inject, observe};
pub use crate::os::node_log::{RESTART_LINE, mark_restart};
pub use crate::os::ptrace::{Mapping, Registers, Tracee, mapped_code};

/// Reads the names in a compiled program.
pub mod symbols {
    pub use crate::symbols::{
        Elf, Location, Symbols, base_name, is_go, is_python, is_runtime, is_standard, is_tool, read,
    };
}
pub use crate::os::search_path::{find_file, path_folders};

/// When any other file of the same disk was last synced.
#[must_use]
pub fn synced_elsewhere(file: &crate::fault::LostFile) -> Option<std::time::Instant> {
    file.synced_elsewhere
}
