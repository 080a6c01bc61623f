//! What a hunt prints and writes.

pub(super) mod checklist;
pub(super) mod functions;
pub(super) mod lines;
pub(super) mod page;
pub(super) mod summary;
pub(super) mod verdict;
