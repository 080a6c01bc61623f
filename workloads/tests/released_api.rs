//! Compiles only while the released API is intact.

#[rustfmt::skip]
#[path = "../../ci/released/api/workloads.rs"]
mod api;
