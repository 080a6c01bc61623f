//! Compiles only while the released API is intact.

#[rustfmt::skip]
#[path = "../../ci/released/api/kvnode.rs"]
mod api;
