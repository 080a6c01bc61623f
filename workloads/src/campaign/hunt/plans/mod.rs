//! Draws the fault plan of each scenario, storm and hold.

pub(super) mod bursts;
pub(super) mod chain;
pub(super) mod described;
pub(super) mod holds;
pub(super) mod scenarios;
pub(super) mod storms;
pub(super) mod timeline;
pub(super) mod timeouts;
pub(super) mod triggered;
pub(super) mod walks;
