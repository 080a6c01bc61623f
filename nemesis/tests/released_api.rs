//! Compiles only while the released API is intact.

#[rustfmt::skip]
#[path = "../../ci/released/api/nemesis.rs"]
mod api;
