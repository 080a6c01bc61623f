//! Operating-system helpers that know nothing about faults.

pub mod current_exe;
pub mod https;
#[doc(hidden)]
pub mod internal;
pub(crate) mod namespace;
pub(crate) mod node_log;
pub mod out;
pub(crate) mod process_tree;
pub(crate) mod ptrace;
pub mod scheduling;
pub(crate) mod search_path;
pub mod signals;
mod tls;
