//! The `list-append` workload: transactions that append to lists and read them.

use checker::history::Value;

use super::Workload;
use super::random_steps::{Transactions, Write, speak};
use super::texts::elements;

/// `txn` of `append` and `r`, sent as the system's `txn` (Kingsbury & Alvaro, "Elle", VLDB 2020).
pub(super) static LIST_APPEND: Workload = Workload {
    name: "list-append",
    about: "transactions that append to several lists and read them",
    model: "list-append",
    needs: &["txn"],
    load: |options| Box::new(Transactions::new(options, Write::Append)),
    speak: |invocation, answers| speak(invocation, answers, |text| Value::List(elements(&text))),
};
