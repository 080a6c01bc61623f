//! Operating-system helpers that know nothing about faults.

mod confirm;
pub mod current_exe;
pub mod https;
pub(crate) mod namespace;
pub mod node_log;
pub mod out;
pub(crate) mod process_tree;
pub mod ptrace;
pub mod scheduling;
pub mod search_path;
pub mod shell;
pub mod signals;
mod tls;

pub use confirm::confirm;
