//! The `append` workload: a read shows every earlier append, in order.

use super::mix::keys;
use super::{Workload, plainly};
use crate::generator::Kind;

/// `get` and `append`.
pub(super) static APPEND: Workload = Workload {
    name: "append",
    about: "get and append on many keys; each read shows which appends took effect, and in what order",
    model: "kv",
    needs: &["get", "append"],
    load: |options| keys(options, vec![(Kind::Text, 1)]),
    speak: plainly,
};
