//! The `doctor` command: tests a system file against a live node.
//!
//! A missing rule makes good responses indeterminate, and the run unknown. A rule that claims too much records a write
//! that happened as failed, and causes a false positive. The doctor finds both before a run.

mod error_replies;
mod functions;
mod next_step;
mod node_count;
mod program;
mod replication;
mod reply;
mod roles;
mod rule;
mod shards;
mod simulated;
mod transactions;
mod trial;
mod workloads;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use checker::history::Value;
use clap::Args;
use nemesis::fault::target::Target;
use nemesis::{FaultKind, NemesisError};
use ordeal_cluster::{Client, Cluster, Exerciser, StartPlan, guest};
use ordeal_model::responses::Response;
use ordeal_model::{
    CONSISTENCY_MODEL, CallTemplate, Clients, Invocation, Method, Outcome, RunDir, Step, System, is_read,
    reply_status,
};
use ordeal_runner::{Placement, duration, simulates_disk};
use tokio::task::block_in_place;

use error_replies::unsafe_rules;
use replication::Writes;
pub(crate) use trial::trials;

/// How long a ready cluster may take to elect a leader.
const ELECTED: Duration = Duration::from_secs(5);
/// Used as a finding's section when the problem is in how the nodes are started.
const NODE: &str = "node";
/// Used as a finding's section when the problem is in the store and not in the system file.
const STORE: &str = "store";

/// Flags of `doctor`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorArgs {
    /// System to examine: a built-in name (see `list`) or the path of a system file
    #[arg(
        id = "system",
        long = "system",
        value_name = "NAME|FILE",
        required_unless_present = "named"
    )]
    system: Option<String>,
    /// Same as --system
    #[arg(id = "named", value_name = "NAME|FILE", conflicts_with = "system")]
    named: Option<String>,
    /// Number of nodes. Default: the first that the system starts with, of those in `[scope]` or else of 3, 1 and 5
    #[arg(long, default_value_t = 1, hide_default_value = true, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    pub nodes: u8,
    /// Whether `--nodes` was omitted from this program's command line.
    #[arg(skip)]
    pub(super) picks_nodes: bool,
    /// Only validate the file and its rules; start nothing
    #[arg(long)]
    pub check: bool,
    /// Examine the system in the guest kernel of `run --simulate`. Needs no privileges
    #[arg(long)]
    pub(super) simulate: bool,
    /// Request timeout
    #[arg(long, default_value = "2s", value_parser = duration, value_name = "TIME")]
    pub timeout: Duration,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub store: PathBuf,
}

impl DoctorArgs {
    /// The name or path of the system to examine.
    #[must_use]
    pub(crate) fn system(&self) -> &str {
        let named = self.system.as_deref().or(self.named.as_deref());
        named.expect("one of the two is required")
    }
}

/// A problem in a system file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Complaint {
    /// The operation, or other section of the file, that has the problem.
    pub operation: String,
    /// The problem and how to fix it, in one line.
    pub message: String,
}

impl Complaint {
    fn new(operation: &str, message: impl Into<String>) -> Self {
        Self {
            operation: operation.to_owned(),
            message: message.into(),
        }
    }
}

/// Examines `system` on a running cluster. Returns 0 if it finds no problem, else 1.
pub(super) fn examine_system(args: &DoctorArgs, system: &System, placement: &Placement) -> Result<u8> {
    if args.check {
        // Assume that the system's 404 has no body: only a running node could show otherwise.
        let findings = unsafe_rules(system, true)
            .into_iter()
            .chain(no_load(system))
            .chain(unfilled(system));
        return Ok(report(args, system, &findings.collect::<Vec<_>>()));
    }
    let spec = placement.spec_alone(system)?;
    let is_on_loopback = spec.is_on_loopback();
    let mut provisioner = spec.provisioner(system, None)?;
    let mut nodes = args.nodes;
    if args.picks_nodes && !placement.is_own() {
        match system.sizes()[..] {
            [_, _, ..] if !system.is_piped => return node_count::try_counts(system),
            ref sizes => nodes = sizes[0],
        }
    }
    if args.simulate {
        let code = simulated::examine(args, system, nodes)?;
        if code == 0 {
            next_step::suggest(args, system, nodes, placement);
        }
        return Ok(code);
    }
    // Planning a power failure turns on the simulated disk. Do so only if a default run would, because a system may
    // work only on a real disk.
    let power = FaultKind::PowerFailure {
        target: Target::All,
        torn: false,
    };
    let faults = Vec::from_iter(
        (!placement.is_own() && !is_on_loopback && simulates_disk(system)).then(|| power.into()),
    );
    if is_on_loopback {
        nemesis::say!("{}", ordeal_cluster::loopback_reason());
    }
    let owner = std::process::id();
    provisioner.enter(system)?;
    let name = format!("{}-doctor", system.name);
    let dir = RunDir::create(&args.store, &name, jiff::Timestamp::now())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the tokio runtime")?;
    let plan = StartPlan {
        system,
        nodes: usize::from(nodes),
        dir: &dir,
        seed: 0,
        faults: &faults,
        has_all_faults: false,
        functions: (!guest::is_inside()).then(|| functions::pattern(system)),
        watches_files: false,
        owner,
    };
    let findings = provisioner.start(&plan, &runtime).and_then(|cluster| {
        let findings = runtime.block_on(examine(system, args, &cluster));
        cluster.stop();
        findings
    });
    if guest::is_inside() {
        // The guest's first process finds the folder by its link, and the host suggests the next step.
        return Ok(report(args, system, &findings?));
    }
    // This is not a run, so `latest` keeps pointing at the last run.
    dir.release()
        .context("cannot update the links in the results directory")?;
    let findings = findings?;
    let code = report(args, system, &findings);
    if findings.iter().all(|finding| finding.operation == STORE) {
        next_step::suggest(args, system, nodes, placement);
    }
    Ok(code)
}

/// Prints the findings and returns the exit code.
fn report(args: &DoctorArgs, system: &System, findings: &[Complaint]) -> u8 {
    let is_program = system.client.is_some();
    for finding in findings {
        if is_program && !finding.operation.contains('.') && ![NODE, STORE].contains(&&*finding.operation) {
            nemesis::say!("  ! [client] {}", finding.message);
            continue;
        }
        let section = match system.operation.contains_key(&finding.operation) {
            true => format!("operation.{}", finding.operation),
            false => finding.operation.clone(),
        };
        nemesis::say!("  ! [{section}] {}", finding.message);
    }
    match findings.len() {
        0 => nemesis::say!("{}: no problems found", args.system()),
        1 => nemesis::say!("{}: 1 problem found", args.system()),
        n => nemesis::say!("{}: {n} problems found", args.system()),
    }
    u8::from(!findings.is_empty())
}

/// Runs all checks against a running node, a paused node and a dead node.
async fn examine(system: &System, args: &DoctorArgs, cluster: &Cluster) -> Result<Vec<Complaint>> {
    let client = cluster.client(system, args.timeout)?;
    cluster.wait_ready(system, &client).await?;
    cluster.set_up(system, &client).await.context("setup failed")?;
    let ready = Instant::now();
    let (members, writes) = replication::served_first(system, &client, cluster).await;
    let (node, others) = members.split_first().context("the cluster has no nodes")?;
    match members.len() {
        1 => nemesis::say!("{}: one node is up and ready", system.name),
        n => nemesis::say!(
            "{}: {n} nodes are up and ready; examining {}",
            system.name,
            node.id
        ),
    }
    if writes == Writes::Redirected {
        // Skip the remaining checks, which would all fail because no node accepts writes.
        let seen = "every node redirects writes, so there is no leader";
        let exited = roles::examine(system, cluster, ready).await?;
        return Ok([exited, vec![replication::not_formed(cluster, seen)]].concat());
    }
    let routed = shards::client_for(system, &client, &members).await;
    let is_sharded = routed.is_some();
    let client = routed.unwrap_or(client);
    let mut findings = unsafe_rules(system, has_bare_404(system, &client, node.client).await);
    findings.extend(no_load(system));
    findings.extend(unfilled(system));
    let (problems, functions_run) = functions::watch(cluster, on_a_node(system, &client, node.client)).await;
    findings.extend(problems);
    if writes == Writes::Failed {
        let advice = cluster.listening_advice(&node.id, node.client);
        findings
            .extend(advice.map(|advice| Complaint::new(NODE, format!("no node accepted a write. {advice}"))));
    }
    findings.extend(transactions::examine(system, &client, node.client).await);
    findings.extend(workloads::examine(system, &client, &members, cluster.folder()).await?);
    let exited = roles::examine(system, cluster, ready).await?;
    if !exited.is_empty() {
        // An exit explains the other problems, and the remaining checks need the nodes.
        return Ok([exited, findings].concat());
    }
    if system.clients == Clients::All {
        findings.extend(replication::examine(system, &client, cluster, node, others).await);
    }
    findings.extend(check_leader(system, &client, cluster, is_sharded).await);
    findings.extend(cluster.bypass().map(|seen| Complaint::new(NODE, seen)));
    findings.extend(check_terms(system, &client, cluster).await);
    findings.extend(check_state_digest(system, &client, node.client).await);
    if let Some(request) = cluster.replica_request(system) {
        let error = client.replica(system, request, node.client).await.err();
        nemesis::say!("  {} {:<44}", mark(error.is_none()), "state of the replica");
        findings.extend(error.map(|error| Complaint::new("replica", error)));
    }
    // The programs of a built-in system are written only for a run.
    let here = system.here.as_ref().filter(|_| !cluster.outlives_run());
    if let Some(exerciser) = here.and_then(|it| Exerciser::new(system, it, members.len())) {
        let listed = exerciser.sequences(node, 0).await.err().map(|it| it.to_string());
        let error = listed.or(exerciser.dump(&client, node, (0, 1)).await.err());
        nemesis::say!("  {} dump of [exercise]", mark(error.is_none()));
        findings.extend(error.map(|error| Complaint::new("exercise", error)));
    }
    functions::report(system, cluster, &functions_run);
    if cluster.outlives_run() {
        let what = "requests to a paused or dead node";
        row("?", what, "not tried on a running cluster");
        return Ok(findings);
    }
    let exclusions =
        ordeal_runner::exclusions(&system.scope.except, system, members.len(), &cluster.dependencies)?;
    cluster.nemesis.lock().exclude(exclusions);
    let target = || Target::Named(vec![node.id.clone()]);
    let inject = |fault: FaultKind, what: &str| match block_in_place(|| {
        cluster.nemesis.lock().inject(&fault.into(), None)
    }) {
        Err(excluded @ NemesisError::Excluded(_)) => {
            row("?", what, format!("not tried: {excluded}"));
            Ok(None)
        }
        injected => injected.map(Some),
    };
    if let Some(pause) = inject(FaultKind::Pause { target: target() }, "requests to a paused node")? {
        let (paused, refused) = when_stopped(system, &client, node.client, true).await;
        block_in_place(|| cluster.nemesis.lock().undo(pause.id))?;
        findings.extend(paused);
        if let Some(error) = refused {
            findings.extend(program::failed_while_paused(system, &client, node.client, &error).await);
        }
    }
    if inject(FaultKind::Kill { target: target() }, "requests to a dead node")?.is_some() {
        findings.extend(when_stopped(system, &client, node.client, false).await.0);
    }
    Ok(findings)
}

/// Whether the system's response for a missing key is a 404 with an empty body.
async fn has_bare_404(system: &System, client: &Client, node: SocketAddr) -> bool {
    // Without rules, the outcome's error quotes the response.
    let mut without_rules = system.clone();
    let get = without_rules.operation.get_mut("get");
    if let Some(step) = get.and_then(|get| get.steps.last_mut()) {
        step.rules.clear();
    }
    let read = Invocation::new("get", "doctor-nothing", Value::Nil);
    let outcome = client.invoke(&without_rules, node, &read).await;
    matches!(outcome, Outcome::Fail { error } if reply_status(error.trim_end()) == Some((404, "")))
}

/// Reports the placeholders that nothing replaces, and that would therefore be sent or compared as literal text.
fn unfilled(system: &System) -> impl Iterator<Item = Complaint> {
    let found = system.unfilled_placeholders().into_iter();
    found.map(|(section, message)| Complaint::new(&section, message))
}

/// Reports a system file that supports no workload, and so cannot be tested.
fn no_load(system: &System) -> Option<Complaint> {
    next_step::first_workload(system).is_none().then(|| {
        Complaint::new(
            "operation",
            "no workload can run: define at least [operation.get] and [operation.set]",
        )
    })
}

/// Exactly one leader must be reported, or faults cannot target it. A sharded system has several, each with its own term.
async fn check_leader(
    system: &System,
    client: &Client,
    cluster: &Cluster,
    is_sharded: bool,
) -> Option<Complaint> {
    let prober = cluster.leader_prober(system, client)?;
    let begun = Instant::now();
    let (mut leaders, mut stranger) = (BTreeSet::new(), None);
    let fits = |count: usize| count == 1 || is_sharded && count > 1;
    while !fits(leaders.len()) && begun.elapsed() < ELECTED {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let reported = prober.leaders(ELECTED).await;
        // An unknown name is remembered but is not an error yet: before an election, it may mean "no leader".
        stranger = reported.iter().find_map(|(_, it)| it.clone().err()).or(stranger);
        let known = reported
            .iter()
            .filter_map(|(term, it)| Some((*term, it.as_ref().ok()?.to_string())));
        // A deposed leader that does not know it yet reports an older term.
        let newest = known.clone().map(|(term, _)| term).max();
        leaders = known
            .filter(|(term, _)| is_sharded || Some(*term) == newest)
            .map(|(_, it)| it)
            .collect();
    }
    let names = Vec::from_iter(leaders.iter().cloned()).join(" and ");
    let (mark, seen, advice) = match (leaders.len(), stranger) {
        (count, _) if fits(count) => ("✓", names, ""),
        (2.., _) => (
            "!",
            format!("{names} are all reported as leader"),
            "Make the rule match only on the leader",
        ),
        (_, Some(name)) => (
            "!",
            format!("{name:?} is reported as leader, but no node has that name or address"),
            "Remove `value` and make the rule match only on the leader",
        ),
        // This is not a finding, because a node without peers might never report itself as the leader.
        _ if cluster.members.len() == 1 => ("?", "none reported; try --nodes 3".to_owned(), ""),
        _ => (
            "!",
            format!("no node reported a leader within {ELECTED:?}"),
            "Check the request, and the pointer into its response",
        ),
    };
    row(mark, "leader", &seen);
    if !fits(leaders.len()) {
        for (place, member) in cluster.members.iter().enumerate() {
            let (_, response) = Response::during(prober.standing(place, ELECTED)).await;
            let text = response.map_or("response: none".to_owned(), |it| it.to_string());
            nemesis::say!("      {} {}", member.id, nemesis::os::out::one_line(&text));
        }
    }
    let section = system.leader.as_ref().map_or("requests.leader", |_| "leader");
    (mark == "!").then(|| Complaint::new(section, format!("{seen}. {advice}")))
}

/// `exclusive_terms` checks nothing unless the nodes report their terms.
async fn check_terms(system: &System, client: &Client, cluster: &Cluster) -> Option<Complaint> {
    system.has_exclusive_terms.then_some(())?;
    let prober = cluster.leader_prober(system, client)?;
    let advice = "`exclusive_terms` is set, but no node reports a term. Make `term` point to it";
    let reports = prober.standings(ELECTED).await;
    let mut terms = reports.into_iter().filter_map(|(_, report)| report?.term);
    terms.next().is_none().then(|| Complaint::new("leader", advice))
}

/// If the replicas expose a digest of their state, checks that it has both the applied index and the hash.
async fn check_state_digest(system: &System, client: &Client, node: SocketAddr) -> Option<Complaint> {
    let state = system.state.as_ref()?;
    let complaint = match client.get(node, &state.path).await {
        Err(error) => Some(format!("no response from {}: {error}", state.path)),
        Ok((status, json)) => {
            let mut pointers = [&state.applied, &state.hash].into_iter();
            let missing =
                pointers.find(|pointer| json.pointer(pointer).is_none_or(serde_json::Value::is_null));
            missing.map(|pointer| format!("{} (status {status}) has nothing at {pointer}", state.path))
        }
    };
    let mark = mark(complaint.is_none());
    nemesis::say!("  {mark} {:<44}", "digest of the replicated state");
    complaint.map(|message| Complaint::new("state", message))
}

/// Runs the trials against one node, in order, and prints each result.
pub(crate) async fn on_a_node(system: &System, client: &Client, node: SocketAddr) -> Vec<Complaint> {
    let (mut findings, mut late) = (Vec::new(), None);
    // `was_written` tracks whether the last write was acknowledged. A read that misses an acknowledged write is
    // retried, in case the write becomes visible late. `may_settle` is cleared once such retries have not helped, so
    // that later reads are not retried.
    let (mut was_written, mut may_settle) = (false, true);
    // The keys whose value is unknown, because a write that later trials rely on has not succeeded.
    let mut unsettled = BTreeSet::new();
    for trial in trials(system) {
        let outcome = client.invoke(system, node, &trial.invocation).await;
        let (key, is_ok) = (&trial.invocation.key, matches!(outcome, Outcome::Ok { .. }));
        if is_ok && matches!(trial.invocation.f, "set" | "delete") {
            unsettled.remove(key);
        } else if unsettled.contains(key) && (is_ok || matches!(outcome, Outcome::Mismatch { .. })) {
            let why = "not checked, because an earlier write did not succeed";
            row("?", &trial.what, format!("{}; {why}", shown(&outcome)));
            continue;
        } else if !is_ok && trial.must_succeed() {
            unsettled.insert(key.clone());
        }
        if !is_read(trial.invocation.f) {
            was_written = is_ok;
        }
        if let Some(wanted) = trial.wanted_read().filter(|_| was_written && may_settle)
            && replication::lacks(&outcome, wanted)
        {
            let (read, waited) =
                replication::read_until(system, client, node, &trial.invocation, wanted).await;
            may_settle = trial.complaint(&read).is_none();
            if may_settle {
                let seen = format!("{}; {wanted} only after {waited:.1?}", shown(&outcome));
                row("!", &trial.what, seen);
                late.get_or_insert(waited);
                continue;
            }
        }
        let complaint = trial.complaint_about(&outcome, client.is_program());
        let mark = match &complaint {
            Some(_) => "!",
            None if trial.is_open(&outcome) => "?",
            None => "✓",
        };
        row(mark, &trial.what, shown(&outcome));
        let f = trial.invocation.f;
        let hint =
            is_written_by_get(system, f).then_some("; writes are sent with GET: is a `method` missing?");
        let message = |complaint: String| complaint + hint.unwrap_or_default();
        findings.extend(complaint.map(message).map(|message| Complaint::new(f, message)));
    }
    // Report a write that became visible late only if the store promises linearizability. Weaker models may allow it.
    let is_linearizable = system
        .params
        .get(CONSISTENCY_MODEL)
        .is_none_or(|model| model == "linearizable");
    findings.extend(late.filter(|_| is_linearizable).map(|waited| {
        let message = format!(
            "the store acknowledged a write {waited:.1?} before the same node returned it. The rules are right: the store \
             must apply a write before it responds. `workloads run` reports this as a stale read"
        );
        Complaint::new(STORE, message)
    }));
    findings
}

/// Whether the write behind the operation `f` is sent with GET, the default method. If `f` is a read, that write is the
/// `set` before it.
fn is_written_by_get(system: &System, f: &str) -> bool {
    let f = if is_read(f) { "set" } else { f };
    let by_get =
        |step: &Step| matches!(step.call, CallTemplate::Http { method, .. } if method == Method::Get);
    let operation = system.operation.get(f);
    operation.is_some_and(|operation| operation.steps.iter().all(by_get))
}

/// Sends requests to a paused or dead node. Also returns the error if a write to a paused node was classified as fail,
/// although it may still take effect.
async fn when_stopped(
    system: &System,
    client: &Client,
    node: SocketAddr,
    is_paused: bool,
) -> (Vec<Complaint>, Option<String>) {
    let (mut findings, mut refused) = (Vec::new(), None);
    let state = if is_paused { "paused" } else { "dead" };
    let asked = ["get", "set"]
        .into_iter()
        .filter(|f| system.operation.contains_key(*f));
    for f in asked {
        let invocation = Invocation::new(
            f,
            program::KEY,
            if f == "get" { Value::Nil } else { Value::Int(1) },
        );
        let outcome = client.invoke(system, node, &invocation).await;
        let mark = match (&outcome, f) {
            (Outcome::Ok { .. } | Outcome::Mismatch { .. }, _) => {
                let message = format!(
                    "a {state} node returned {}: another process is serving its port",
                    shown(&outcome)
                );
                findings.push(Complaint::new(f, message));
                "!"
            }
            (Outcome::Fail { error }, "set") if is_paused => {
                refused = Some(error.clone());
                if client.is_program() { "?" } else { "!" }
            }
            _ => "✓",
        };
        row(mark, &format!("{f} on a {state} node"), shown(&outcome));
    }
    (findings, refused)
}

fn shown(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok {
            value: Some(value), ..
        } => format!("ok, {value}"),
        Outcome::Ok { value: None, .. } => "ok".to_owned(),
        Outcome::Mismatch { current: Some(value) } => format!("mismatch, found {value}"),
        Outcome::Mismatch { current: None } => "mismatch".to_owned(),
        Outcome::Fail { error } => format!("fail: {error}"),
        Outcome::Info { error } => format!("info: {error}"),
    }
}

/// Prints one line of the examination: a mark, what was tried, and what was seen.
fn row(mark: &str, what: &str, seen: impl std::fmt::Display) {
    nemesis::say!("  {mark} {what:<44} {seen}");
}

/// The mark of a check that passed, or of one that did not.
fn mark(is_ok: bool) -> &'static str {
    if is_ok { "✓" } else { "!" }
}
