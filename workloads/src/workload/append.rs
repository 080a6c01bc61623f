//! The `append` workload: a read shows every earlier append, in order.

use super::mix::keys;
use super::{Workload, plainly};
use crate::generator::Kind;

/// `get` and `append`.
pub(super) static APPEND: Workload = Workload {
    name: "append",
    about: "get and append on many keys; each read shows which appends took effect, and in what order",
    finds: "any lost, duplicated, reordered or resurrected write, at the first read after it",
    often: "every change to the log, snapshots or replication, 30 s",
    model: "kv",
    header: &[],
    needs: &["get", "append"],
    faults: None,
    load: |options| keys(options, vec![(Kind::Text, 1)]),
    speak: plainly,
};
