//! The runs of a hunt as its journal stores them, and what they have shown.

pub(super) mod executed;
pub(super) mod experiment;
pub(super) mod load_spec;
pub(super) mod observe;
pub(super) mod pace;
pub(super) mod started;
