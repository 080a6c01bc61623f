//! The `register` and `cas-register` workloads.

use super::mix::keys;
use super::{Workload, plainly};
use crate::generator::Kind;

/// `get` and `set`.
pub(super) static REGISTER: Workload = Workload {
    name: "register",
    about: "get and set on many keys, every written value unique",
    finds: "stale reads, lost writes, resurrected values",
    often: "every change, 10 s; works with any system",
    model: "kv",
    header: &[],
    needs: &["get", "set"],
    faults: None,
    load: |options| keys(options, vec![(Kind::Plain, 1)]),
    speak: plainly,
};

/// `get`, `set` and `cas`.
pub(super) static CAS_REGISTER: Workload = Workload {
    name: "cas-register",
    about: "get, set and cas on many keys, every written value unique",
    finds: "everything that register finds, and non-atomic cas",
    often: "every change, 30 s",
    model: "kv",
    header: &[],
    needs: &["get", "set", "cas"],
    faults: None,
    load: |options| keys(options, vec![(Kind::Register, 1)]),
    speak: plainly,
};
