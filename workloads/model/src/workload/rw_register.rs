//! The `rw-register` workload: transactions that overwrite registers and read them.

use super::Workload;
use super::random_steps::{Transactions, Write, speak};

/// `txn` of `w` and `r`, sent as the system's `txn` (Kingsbury & Alvaro, "Elle", VLDB 2020).
pub(super) static RW_REGISTER: Workload = Workload {
    name: "rw-register",
    about: "transactions that overwrite several registers and read them",
    model: "rw-register",
    needs: &["txn"],
    load: |options| Box::new(Transactions::new(options, Write::Set)),
    speak: |invocation, answers| speak(invocation, answers, |value| value),
};
