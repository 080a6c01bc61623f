//! Checks recorded histories for linearizability and transactional anomalies, and proves the verdict.
//!
//! A history records each operation's invocation and completion. It is linearizable (Herlihy & Wing 1990) if every
//! operation can be placed at one instant between the two, so that a sequential [`model::Model`] gives all the
//! results. A valid verdict comes with a linearization, replayed by code that shares only the model with the
//! search. An invalid one comes with a minimal counterexample and an explanation.
//!
//! ```
//! use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
//! use checker::{CheckOptions, Verdict, check};
//!
//! let event = |index, process, kind, f: &'static str, value: Value| {
//!     Event::new(index, Nanos(index * 1_000_000), ProcessId(process), kind, f, value)
//! };
//! let history = History::from_events(Header::for_model("register"), vec![
//!     event(0, 1, EventKind::Invoke, "set", Value::Int(5)),
//!     event(1, 1, EventKind::Ok, "set", Value::Int(5)),
//!     event(2, 3, EventKind::Invoke, "get", Value::Nil),
//!     event(3, 3, EventKind::Ok, "get", Value::Nil),
//! ])?;
//! let Verdict::Illegal(found) = check(&history, &CheckOptions::default())?.verdict else {
//!     panic!("a write that had completed was not read");
//! };
//! assert_eq!(
//!     found.sentence,
//!     "process 3 read nil from 0.002 s to 0.003 s, but process 1 wrote 5 from 0.000 s to 0.001 s, before the former \
//!      began, and nothing wrote nil after it (nil was the initial value); no client ever saw 5"
//! );
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A custom model is an initial state and a step function:
//!
//! ```
#![doc = include_str!("../examples/own_model.rs")]
//! ```
//!
//! `docs/reference/checker.md` lists the names that stay the same between releases. The others are for Ordeal's own
//! programs, and may change.
//!
//! Guarantees:
//! - A [`history::History`] is always paired and validated.
//! - A check that reaches a limit returns [`Verdict::Unknown`], which never counts as success.
//! - Every reported linearization has been replayed, and every counterexample marked minimal was shown to be.
//! - When there are several violations, the one reported does not depend on thread scheduling.
//!
//! The crate has no network code and does not depend on how a history was recorded.
//!
//! Sources: Wing & Gong 1993 and Lowe 2017 (just-in-time linearization), Gibbons & Korach 1997 (unique values),
//! Horn & Kroening 2015 (partitioning by key), Junker 2004 (minimal counterexamples).

pub mod broker;
mod check;
mod convergence;
pub mod convert;
pub mod cut;
mod explain;
pub mod generate;
pub mod history;
mod measure;
mod minimize;
pub mod model;
mod monitor;
pub mod program;
mod proof;
#[cfg(test)]
mod properties;
mod read;
mod reference;
pub mod render;
mod search;
mod sequential;
mod sort;
pub mod transactions;
mod verdict;

pub use broker::log::RETENTION;
pub use check::{
    Untested, check, check_key_first, check_model, durable, explain_later, keys_with_losses, untested,
};
pub use convergence::{Convergence, check_convergence};
pub use explain::timeline;
pub use measure::{
    Audit, Duplicate, Element, Quantiles, SetFull, Stale, StaleBound, StaleLimits, StaleRead, comments,
    pn_counter, set_full, stale_bound, stats, subkeys, unique_ids,
};
pub use minimize::minimize;
pub use model::eventual::Eventual;
pub use model::infer::{CheckError, model_of};
pub use model::init::unfounded_init;
pub use model::scan::{DELETE_RESULTS, SCANS, is_continuation};
pub use model::shapes::refuse_other_shapes;
pub use monitor::{Monitor, Status};
pub use proof::{ClaimError, Fault, Proof, ProofError, Required, verify};
pub use read::{Omissions, ReadOptions, Renames, Tuples, open_input, splits};
pub use search::report_progress;
pub use sequential::sequential;
pub use transactions::visibility::check_visibility;
pub use verdict::{
    Analysis, Anomaly, Asked, CasFail, CheckOptions, CoreOperation, Counterexample, CycleEdge, Explain,
    Limit, Linearization, ModelName, Prefix, Stand, Validity, Verdict, Violations, Visibility, Witness,
};

/// A set that numbers its elements in the order of their first insertion.
type FxIndexSet<T> = indexmap::IndexSet<T, rustc_hash::FxBuildHasher>;
