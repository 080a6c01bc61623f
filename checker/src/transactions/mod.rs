//! Checkers for multi-key transactions, based on Elle's dependency graphs.
//!
//! The other models in this crate search for an order of the operations. For transactions that search
//! explodes, but a workload can make histories more informative. If every written value is unique, a read
//! identifies the transaction that it depends on. If writes append to lists, a read also reveals the order of
//! all earlier writes. This yields, in linear time, a dependency graph whose cycles are named anomalies
//! (Kingsbury & Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations", VLDB 2020,
//! after Adya, "Weak Consistency", 1999).
//!
//! ```
//! use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
//! use checker::transactions::{self, TransactionOptions};
//!
//! let txn = |text: &str| Value::from(serde_json::from_str::<serde_json::Value>(text).unwrap());
//! let mut events = Vec::new();
//! // Each of two transactions read what the other one did not write yet: write skew.
//! for (process, asked) in [(0, r#"[["r", "x", null], ["append", "y", 1]]"#), (1, r#"[["r", "y", null], ["append", "x", 2]]"#)] {
//!     events.push(Event::new(process, Nanos(process), ProcessId(process), EventKind::Invoke, "txn", txn(asked)));
//! }
//! for (process, output) in [(0, r#"[["r", "x", []], ["append", "y", 1]]"#), (1, r#"[["r", "y", []], ["append", "x", 2]]"#)] {
//!     events.push(Event::new(2 + process, Nanos(9), ProcessId(process), EventKind::Ok, "txn", txn(output)));
//! }
//! let history = History::from_events(Header::for_model("list-append"), events).unwrap();
//! let analysis = transactions::list_append(&history, &TransactionOptions::default()).unwrap();
//! assert_eq!(analysis.anomaly_types[0].to_string(), "G2-item");
//! assert_eq!(analysis.not[0].to_string(), "repeatable-read");
//! ```
//!
//! Operations are first parsed as transactions (`transaction`). If one sweep finds a serial order that
//! respects real time (`order`), the history is valid under every model. Otherwise the list or register
//! checker infers versions and dependencies, and finds the anomalies that need no graph (`list_append`,
//! `rw_register`). The dependencies go into a graph with process and real-time order (`graph`), whose cycles
//! are found (`cycles`) and explained (`explain`). The anomalies determine which consistency models are ruled
//! out (the `verdict` layer). Bank and long-fork histories need no graph. Nor do watch and monotonic
//! histories, which reveal their own order.
//!
//! Rules that hold throughout:
//! - a failed transaction did not take effect, and reading from it is an aborted read;
//! - a history in which nothing succeeded is unknown;
//! - an indeterminate transaction took effect if one of its writes was read, and is otherwise ignored;
//! - it may take effect at any time after its invocation, so real time alone orders nothing after it;
//! - inference is sound: no anomaly is reported for a history that a store with the requested model could
//!   have produced.
//!
//! Inference is not always complete. For lists, serializability and its session and strict variants are
//! decided exactly. Elsewhere, a history without anomalies is one in which none could be shown:
//! - **Registers.** Versions are ordered as far as reads, the initial value and the assumed orders allow.
//!   Whether some order of the remaining writes makes the history serializable is NP-complete (view
//!   serializability, Papadimitriou 1979), and likewise for snapshot isolation (Biswas & Enea, "On the
//!   Complexity of Checking Transactional Consistency", OOPSLA 2019). If each order of these writes closes a
//!   different cycle, no single cycle is found. For serializability, snapshot isolation and their variants, a
//!   bounded search then looks for an order of the transactions, or of their snapshots and commits (`order`);
//!   other models may miss such a history. If transactions read each key before they write it, all versions
//!   are ordered and nothing is missed.
//! - **Snapshot isolation of lists.** Unread appends follow those that were read, in an unknown order. That
//!   order does not matter for serializability. Under snapshot isolation it does: the first committer wins,
//!   so two transactions that append to one key must not overlap. Their order is searched for among
//!   transactions that depend on each other (`overlaps`), and the verdict is unknown if that search is
//!   abandoned. Generators should end with a read of every key, which leaves no append unread.
//! - **Banks** are checked by the total of each read, and by the range of balances that the transfers allow
//!   in each account. Indeterminate transfers widen that range permanently, and balances that fit each
//!   account separately may still fit no order.
//! - **Other models between read committed and serializability** are ruled out only by the cycles that they
//!   forbid, and by the writes that a read must see (`visibility`). That decides read atomic and causal
//!   consistency, and a search for snapshots decides prefix consistency. A pass under the others says that it is partial.
//!
//! The tests against brute force count how often this matters, on small histories of buggy stores
//! (`tests/it/transactions/random.rs` prints the counts).
//!
//! All passes but two take time and memory linear in the history. The search for cycles with exactly one rw
//! edge is bounded in proportion to the edges of the component. The search for an order of register
//! transactions takes a bounded number of steps per transaction. [`TransactionOptions::time_limit`] bounds
//! everything. If the search for a kind of cycle is abandoned, the verdict is unknown, provided that the
//! requested models forbid that kind and no forbidden anomaly was found.

mod analysis;
mod budget;
mod cycles;
mod digraph;
mod explain;
mod finding;
mod graph;
mod invariants;
mod list_append;
mod met;
mod order;
mod prefilled;
mod rw_register;
pub(crate) mod scan;
mod simulate;
mod tables;
mod transaction;
mod verdict;
mod version_order;
pub(crate) mod visibility;
mod write_index;

use std::time::Instant;

use crate::history::{History, HistoryError, OpId, Outcome};
use crate::search::available;
use crate::verdict::{ModelName, Validity, Visibility};
use analysis::Frame;
use budget::{Bounds, Stopped, WorkBudget};
use explain::Explain;
use finding::Findings;
use graph::Dependencies;
use order::{Seeker, Sought};
use prefilled::Prefilled;
use transaction::{Form, Transactions, describe_transaction};
use visibility::Accesses;

pub use crate::verdict::{
    AnomalyKind, BankOptions, ConsistencyModel, Evidence, RegisterOptions, Relation, Shape,
    TransactionOptions, Unwritten,
};
pub use analysis::{Anomalies, Case, TransactionAnalysis};
pub(crate) use digraph::{ranks, topological};
pub use order::TransactionOrder;
pub use simulate::{Store, TransactionSimulation, Workload};
pub use verdict::check;

impl TransactionOptions {
    /// The memory limit in bytes, if known.
    fn memory(&self) -> Option<u64> {
        self.memory_limit.or_else(available)
    }

    /// Starts the clock. A time limit too large to add to an instant is no limit.
    fn budget(&self) -> WorkBudget {
        WorkBudget::new(Bounds {
            deadline: self
                .time_limit
                .and_then(|limit| Instant::now().checked_add(limit)),
            memory: self.memory(),
        })
    }

    /// Describes the limit that stopped the passes, if any.
    fn ran_out(&self, history: &History, budget: &WorkBudget) -> Option<String> {
        let count = history.len();
        Some(match budget.stopped()? {
            Stopped::Time => format!(
                "the time limit of {} s ran out before {count} operations were processed; increase \
                 --time-limit, or check a part (checker cut)",
                self.time_limit.unwrap_or_default().as_secs_f64(),
            ),
            Stopped::Memory => format!(
                "checking {count} operations needs more than the {} MB allowed; increase --memory-limit, \
                 or check a part (checker cut)",
                self.memory().unwrap_or_default() >> 20,
            ),
        })
    }

    /// The bounds for building the graph. It gets half of the memory left after `held`, because it is copied
    /// once.
    fn room(&self, held: u64, budget: &WorkBudget) -> Bounds {
        Bounds {
            memory: self.memory().map(|most| most.saturating_sub(held) / 2),
            ..budget.bounds()
        }
    }
}

/// Checks transactions of `["append", key, element]` and `["r", key, list]`.
///
/// # Errors
/// [`HistoryError::Malformed`] if an operation holds no such transaction, or an element is appended to a key
/// twice.
pub fn list_append(
    history: &History,
    options: &TransactionOptions,
) -> Result<TransactionAnalysis, HistoryError> {
    check(history, ModelName::ListAppend, options)
}

/// Checks lists or registers.
fn decide(
    history: &History,
    form: Form,
    options: &TransactionOptions,
    budget: &mut WorkBudget,
) -> Result<TransactionAnalysis, HistoryError> {
    let Some(transactions) = Transactions::of(history, form, budget)? else {
        return Ok(given_up(history, form, Findings::default(), options, budget));
    };
    let prefilled = Prefilled::of(&transactions, &options.registers);
    if form == Form::RwRegister {
        transactions.refuse_writes_of(&prefilled.init)?;
    }
    if let Some(order) = TransactionOrder::strict(&transactions, &prefilled, budget) {
        let frame = Frame {
            witness: Some(order),
            notes: prefilled.notes(),
            ..Frame::without_graph(history, form.as_str(), options, budget)
        };
        return Ok(TransactionAnalysis::new(frame, Findings::default(), |id| {
            transactions.describe(id)
        }));
    }
    let mut analysis = by_graph(&transactions, &prefilled, options, budget);
    // If a search was abandoned, retry with stronger models. They infer more dependencies, so their search may succeed.
    let orders = Evidence::ALL
        .into_iter()
        .rev()
        .flat_map(|respects| [(respects, false), (respects, true)]);
    for stronger in orders.map(|(respects, snapshots)| ConsistencyModel::of_order(respects, snapshots)) {
        if !analysis.gave_up || budget.stopped().is_some() || budget.bounds().is_late() {
            break;
        }
        if !options.are_met_by(stronger) || options.consistency_models.contains(&stronger) {
            continue;
        }
        let stronger = TransactionOptions {
            consistency_models: vec![stronger],
            anomalies: Vec::new(),
            ..options.clone()
        };
        let found = by_graph(&transactions, &prefilled, &stronger, budget);
        if found.valid == Validity::True {
            analysis = TransactionAnalysis {
                valid: Validity::True,
                unknown: None,
                gave_up: false,
                witness: found.witness,
                notes: found.notes,
                ..analysis
            };
        }
        analysis.elapsed = budget.elapsed();
    }
    Ok(analysis)
}

/// Infers the dependency graph and checks it.
fn by_graph<'a>(
    transactions: &'a Transactions<'a>,
    prefilled: &'a Prefilled<'a>,
    options: &TransactionOptions,
    budget: &mut WorkBudget,
) -> TransactionAnalysis {
    let mut findings = Findings::default();
    let stopped = |findings, budget: &WorkBudget| {
        given_up(transactions.history, transactions.form, findings, options, budget)
    };
    let inferred = |held: u64, budget: &WorkBudget| Inferred {
        transactions,
        prefilled,
        graph: Dependencies::new(transactions.list.len(), options.room(held, budget)),
        held,
        happened: Vec::new(),
        notes: prefilled.notes(),
    };
    if transactions.form == Form::ListAppend {
        let lists = list_append::Lists::of(transactions, options.own_appends(), &mut findings, budget);
        if budget.stopped().is_some() {
            return stopped(findings, budget);
        }
        let mut inferred = inferred(transactions.bytes(), budget);
        inferred.happened = lists.link(&mut inferred.graph);
        inferred.notes.extend(lists.notes());
        return analyze(inferred, &lists, findings, options, budget);
    }
    let mut registers = rw_register::Registers::of(transactions, prefilled, options, &mut findings, budget);
    if budget.stopped().is_some() {
        return stopped(findings, budget);
    }
    let happened = registers.order(&mut findings, budget);
    if budget.stopped().is_some() {
        return stopped(findings, budget);
    }
    let mut inferred = inferred(transactions.bytes() + registers.bytes(), budget);
    registers.link(&mut inferred.graph, &happened);
    inferred.happened = happened;
    analyze(inferred, &registers, findings, options, budget)
}

/// Rejects the same malformed histories as [`check`], without searching for anomalies.
///
/// # Errors
/// Those of [`check`].
pub(crate) fn validate(
    history: &History,
    model: ModelName,
    options: &TransactionOptions,
) -> Result<(), HistoryError> {
    let transactions = |form| Transactions::of(history, form, &mut WorkBudget::new(Bounds::default()));
    match model {
        ModelName::RwRegister => match transactions(Form::RwRegister)? {
            Some(transactions) => transactions.refuse_writes_of(&options.registers.init_of(history)),
            None => Ok(()),
        },
        ModelName::LongFork => invariants::long_fork::validate(history),
        ModelName::Bank => invariants::bank::validate(history),
        ModelName::Watch => invariants::watch::validate(history),
        ModelName::Monotonic => invariants::monotonic::validate(history),
        _ => transactions(Form::ListAppend).map(|_| ()),
    }
}

/// The dependencies that reads and writes show.
struct Inferred<'a> {
    transactions: &'a Transactions<'a>,
    prefilled: &'a Prefilled<'a>,
    graph: Dependencies,
    /// Memory used besides the graph, in bytes.
    held: u64,
    happened: Vec<bool>,
    notes: Vec<String>,
}

fn analyze(
    inferred: Inferred<'_>,
    explain: &impl Explain,
    mut findings: Findings,
    options: &TransactionOptions,
    budget: &WorkBudget,
) -> TransactionAnalysis {
    let Inferred {
        transactions,
        prefilled,
        mut graph,
        held,
        happened,
        mut notes,
    } = inferred;
    graph.link_orders(transactions, |id| happened[id.0 as usize]);
    let deadline = budget.bounds().deadline;
    let mut given_up = Vec::new();
    let mut exhausted = None;
    let (mut witness, mut commit_order) = (None, None);
    match exceeded(transactions, &graph, held, options) {
        Some(problem) => exhausted = Some(problem),
        None => {
            let cycles = graph.cycles(deadline);
            given_up = cycles.given_up;
            for cycle in &cycles.found {
                findings.add(AnomalyKind::Cycle(cycle.shape, cycle.evidence), || {
                    explain::cycle(transactions, explain, cycle.shape, cycle.evidence, &cycle.edges)
                });
            }
            let is_forbidden = |kind| kind == Visibility::KIND || options.forbids(kind);
            let is_clean = |findings: &Findings| !findings.kinds().into_iter().any(is_forbidden);
            let models = &options.consistency_models;
            if let Some(rule) = Visibility::required_by(transactions.form.as_str(), models)
                && is_clean(&findings)
            {
                let accesses = Accesses::of(transactions, prefilled, false, false);
                match visibility::commit_order(&accesses, rule, &mut WorkBudget::new(budget.bounds())) {
                    Some(Ok(order)) => commit_order = Some(order),
                    Some(Err((rule, cases))) => findings.add_violations(rule, cases),
                    None => given_up.push(Visibility::KIND),
                }
            }
            if is_clean(&findings) {
                let seeker = Seeker {
                    transactions,
                    graph: &graph,
                    happened: &happened,
                    prefilled,
                    deadline,
                    snapshots: false,
                    allows_conflicts: false,
                };
                witness = seek(seeker, options, &mut findings, &mut notes, &mut given_up);
                if witness.is_none() && commit_order.is_some() && options.forbids(AnomalyKind::LongFork) {
                    commit_order = seek_prefixes(seeker, &mut findings, &mut given_up);
                }
            }
        }
    }
    debug_assert!(
        transactions
            .ids()
            .all(|id| transactions.outcome(id) != Outcome::Fail || !happened[id.0 as usize]),
        "what failed did not happen"
    );
    // A witness rules out some of the kinds whose search was abandoned.
    if let Some(order) = &witness {
        given_up.retain(|&kind| !order.excludes(kind));
    }
    let frame = Frame {
        given_up,
        exhausted,
        witness,
        notes,
        ..Frame::without_graph(transactions.history, transactions.form.as_str(), options, budget)
    };
    let mut analysis = TransactionAnalysis::new(frame, findings, |id| transactions.describe(id));
    analysis.commit_order =
        commit_order.filter(|_| analysis.valid == Validity::True && analysis.witness.is_none());
    analysis
}

/// Searches for a commit order of which each transaction saw a prefix. Adds a long fork if there is none.
fn seek_prefixes(
    seeker: Seeker<'_, '_>,
    findings: &mut Findings,
    given_up: &mut Vec<AnomalyKind>,
) -> Option<Vec<OpId>> {
    match seeker.seek_prefixes() {
        Sought::Found(TransactionOrder { mut order, .. }) => {
            let mut has_begun = vec![false; seeker.happened.len()];
            order.retain(|id| std::mem::replace(&mut has_begun[id.0 as usize], true));
            return Some(order);
        }
        Sought::Impossible(_, core) => findings.add(AnomalyKind::LongFork, || {
            explain::long_fork(seeker.transactions, core)
        }),
        Sought::Open => given_up.push(AnomalyKind::LongFork),
        Sought::Unclear => {}
    }
    None
}

/// Searches for a serial order that explains every read, strongest guarantee first, and failing that for an
/// order of snapshots and commits. Adds a finding if an order that the requested models require certainly
/// does not exist.
fn seek(
    seeker: Seeker<'_, '_>,
    options: &TransactionOptions,
    findings: &mut Findings,
    notes: &mut Vec<String>,
    given_up: &mut Vec<AnomalyKind>,
) -> Option<TransactionOrder> {
    let strongest_first = [Evidence::Realtime, Evidence::Process, Evidence::Data];
    let whole = strongest_first.map(|respects| (respects, false));
    // With snapshots, try only the weakest order that satisfies the request.
    let apart = strongest_first.map(|respects| (respects, true)).into_iter().rev();
    let models_forbid = |kind| options.consistency_models.iter().any(|model| model.forbids(kind));
    let proves = |&(respects, snapshots): &(Evidence, bool)| {
        options.are_met_by(ConsistencyModel::of_order(respects, snapshots))
    };
    let none = |respects: Evidence, snapshots: bool| match snapshots {
        true => AnomalyKind::NoSnapshotOrder(respects),
        false => AnomalyKind::NoSerialOrder(respects),
    };
    // With several requested models, one may require an order that does not satisfy the others. Search for such orders
    // too: finding one proves nothing, but its absence is a violation.
    let needed = whole.into_iter().chain(apart.clone().rev());
    let needed = needed.filter(|order| !proves(order) && models_forbid(none(order.0, order.1)));
    let apart = apart.filter(proves).take(1);
    let (mut given_up_whole, snapshots_do) = (false, apart.clone().count() > 0);
    for (respects, snapshots) in whole.into_iter().filter(proves).chain(apart).chain(needed) {
        // If a search for a serial order was abandoned and an order of snapshots is enough, skip the other serial
        // searches and spend the remaining time on snapshots.
        if given_up_whole && snapshots_do && !snapshots {
            continue;
        }
        let none = |respects: Evidence| none(respects, snapshots);
        let asked = models_forbid(none(respects));
        let seeker = Seeker { snapshots, ..seeker };
        match seeker.seek(respects, asked) {
            Sought::Found(order) if proves(&(respects, snapshots)) => return Some(order),
            Sought::Found(_) => {}
            Sought::Impossible(respects, core) => {
                findings.add(none(respects), || {
                    explain::no_order(seeker.transactions, respects, snapshots, core)
                });
                return None;
            }
            Sought::Open if asked => {
                notes.push(
                    "no anomaly was found, but the search for an order of the transactions that explains \
                     every read reached its limit"
                        .to_owned(),
                );
                // A search for a serial order of lists does not count as abandoned. Their graph contains every
                // dependency, so an acyclic history can lack an order only by being internally inconsistent.
                if snapshots || seeker.transactions.form == Form::RwRegister {
                    given_up.push(none(respects));
                }
                return None;
            }
            Sought::Open => given_up_whole = true,
            Sought::Unclear if snapshots_do && !snapshots => given_up_whole = true,
            Sought::Unclear => return None,
        }
    }
    None
}

/// The result when a limit stopped the passes: only the anomalies found so far.
fn given_up(
    history: &History,
    form: Form,
    findings: Findings,
    options: &TransactionOptions,
    budget: &WorkBudget,
) -> TransactionAnalysis {
    let describe = |id: OpId| describe_transaction(history.operation(id));
    TransactionAnalysis::new(
        Frame::without_graph(history, form.as_str(), options, budget),
        findings,
        describe,
    )
}

/// Describes the time or memory limit that the graph exceeds, if any. The cycle search copies each strongly
/// connected component once, and keeps numbers for its vertices.
fn exceeded(
    transactions: &Transactions<'_>,
    graph: &Dependencies,
    held: u64,
    options: &TransactionOptions,
) -> Option<String> {
    let count = transactions.list.len();
    if let (Some(Stopped::Time), Some(limit)) = (graph.stopped, options.time_limit) {
        return Some(format!(
            "the time limit of {} s ran out before the dependencies of {count} transactions were known; \
             increase --time-limit, or check a part (checker cut)",
            limit.as_secs_f64(),
        ));
    }
    let needed = held + 2 * graph.bytes();
    let limit = options.memory()?;
    let (least, stopped) = match graph.stopped {
        Some(_) => ("more than", true),
        None => ("about", false),
    };
    (stopped || needed > limit).then(|| {
        format!(
            "the dependencies of {count} transactions take {least} {} MB, more than the {} MB allowed; \
             increase --memory-limit, or check a part (checker cut)",
            needed.div_ceil(1 << 20),
            limit >> 20,
        )
    })
}
