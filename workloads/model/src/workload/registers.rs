//! The `register` and `cas-register` workloads.

use super::mix::keys;
use super::{Workload, plainly};
use crate::generator::Kind;

/// `get` and `set`. In a store without `cas` it also deletes, because no other workload can.
pub(super) static REGISTER: Workload = Workload {
    name: "register",
    about: "get and set on many keys, every written value unique; also delete, if there is no cas",
    model: "kv",
    needs: &["get", "set"],
    load: |options| {
        let mut kinds = vec![(Kind::Plain, 2)];
        kinds.extend((options.deletes && !options.swaps).then_some((Kind::Deletable, 1)));
        keys(options, kinds)
    },
    speak: plainly,
};

/// `get`, `set` and `cas`.
pub(super) static CAS_REGISTER: Workload = Workload {
    name: "cas-register",
    about: "get, set and cas on many keys, every written value unique",
    model: "kv",
    needs: &["get", "set", "cas"],
    load: |options| keys(options, vec![(Kind::Register, 1)]),
    speak: plainly,
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::System;
    use crate::workload::LoadOptions;

    #[test]
    fn register_deletes_only_where_no_other_workload_can() {
        let deletes = |system: &System| {
            let shares = (REGISTER.load)(&LoadOptions::for_system(system, 1, 4, 100)).shares();
            shares.iter().any(|(f, _)| *f == "delete")
        };
        let mut system = System::find("kvnode").unwrap();
        assert!(!deletes(&system));
        system.operation.remove("cas");
        assert!(deletes(&system));
    }
}
