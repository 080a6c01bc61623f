//! Watches a cluster for the event that a trigger waits for.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nemesis::backend::lab::{ExchangeTrap, Replies};
use nemesis::backend::latch::Selector;
use nemesis::fault::effect::Effect;
use nemesis::fault::{Event, Trigger};
use nemesis::{ArmedHold, FaultKind, FaultPlan, Nemesis, NodeId, Target};
use ordeal_cluster::{Client, Cluster, LeaderProber};
use ordeal_model::recorder::Recorder;
use ordeal_model::{Deployment, Member, System};
use parking_lot::Mutex;
use regex_lite::Regex;
use tokio::sync::{Notify, broadcast};
use tokio::task::{JoinSet, spawn_blocking};

use crate::config::hold::Hold;
use crate::config::storm;
use crate::runner::clients::rereads::Returned;
use crate::runner::policy::observer::{Claim, Observer};
use crate::runner::policy::sides::returning;
use crate::runner::recording::log_tail::LogTail;

/// How often logs are read.
const READ_EVERY: Duration = Duration::from_millis(2);
/// How often a node is asked for its role, or whether it is ready.
const ASK_EVERY: Duration = Duration::from_millis(15);
/// How long it may take to report its role.
const ROLE_TIMEOUT: Duration = Duration::from_millis(400);
/// How many characters of a log line are recorded.
const QUOTED: usize = 200;

/// Checks a plan as if the first node fired every trigger.
pub(crate) fn check_plan(plan: &FaultPlan, nemesis: &Nemesis, deployment: &Deployment) -> Result<()> {
    let (mut plain, nodes) = (plan.clone(), nemesis.nodes());
    for (number, step) in (1..).zip(&mut plain.steps) {
        if let Some(hold) = Hold::of(&step.fault) {
            // Check a hold as a pause of the same target. Its other requirements were checked when the run's settings
            // were validated.
            step.fault = FaultKind::Pause { target: hold.target }.into();
        } else if storm::is_composite(&step.fault) {
            let mut faults = storm::components(&step.fault);
            faults.retain(|fault| !storm::is_composite(fault));
            if step.fault.script().is_some() {
                // Its nodes are chosen as it runs, so only the kinds of its faults can be checked.
                faults.retain(|it| it.kind.action().is_none());
                for fault in &faults {
                    nemesis
                        .can(fault.kind.needs())
                        .with_context(|| format!("`{}` needs `{fault}`", step.fault))?;
                }
                continue;
            }
            faults.sort_by_key(|fault| nemesis.can(fault.kind.needs()).is_ok());
            // Check the storm through one of its faults: one that the cluster lacks, if there is any.
            step.fault = faults.into_iter().next().with_context(|| {
                format!("step {number} of the plan: the storm has no fault; add `partition` to `with`")
            })?;
        }
        let Some(trigger) = &step.fault.trigger else {
            continue;
        };
        let mut targets = vec![("node", &trigger.node)];
        if let Event::Exchange { with, .. } = &trigger.event {
            targets.push(("with", with));
        }
        for (field, target) in targets.into_iter().filter(|(_, it)| !it.needs_leader()) {
            let watched = nemesis.select(&deployment.expand_roles(target, nodes.len()));
            watched.with_context(|| format!("step {number} of the plan, `{field}` of its trigger"))?;
        }
        step.fault = step.fault.caused_by(&nodes[0], nodes);
    }
    plain.steps.retain(|step| step.fault.script().is_none());
    Ok(nemesis.check_plan(&plain)?)
}

/// The event that fired a trigger.
#[derive(Debug, Clone)]
pub(crate) struct Fired {
    /// On the run's clock.
    pub at: Duration,
    pub node: NodeId,
    /// A sentence that starts with the node's name.
    pub detail: String,
}

/// Waits for one trigger's event. A disk call or reply that fired it stays blocked until the watcher is dropped or its
/// traps are removed.
pub(crate) struct Watcher {
    tally: Arc<Tally>,
    tasks: JoinSet<()>,
    latch: Option<ArmedHold>,
    exchanges: Vec<Arc<ExchangeTrap>>,
}

impl Watcher {
    pub(crate) fn fired(&self) -> Option<&Fired> {
        self.tally.fired.get()
    }

    pub(crate) fn remove_traps(&mut self) {
        self.latch = None;
        self.exchanges.clear();
    }
}

/// Counts the occurrences of an event, and keeps the one that fires the trigger.
struct Tally {
    nth: u32,
    count: AtomicU32,
    fired: OnceLock<Fired>,
    recorder: Arc<Recorder>,
    wake: Arc<Notify>,
}

impl Tally {
    /// Notes that `node` did `what`; true if that fired the trigger.
    fn occurred(&self, node: &NodeId, what: &str) -> bool {
        if self.count.fetch_add(1, Ordering::Relaxed) + 1 != self.nth {
            return false;
        }
        self.fired.get_or_init(|| Fired {
            at: Duration::from_nanos(self.recorder.now().0),
            node: node.clone(),
            detail: format!("{node} {what}"),
        });
        self.wake.notify_one();
        true
    }
}

/// The sources of a cluster's events. Nodes are identified by their index in the cluster.
pub(crate) struct Events {
    members: Vec<Member>,
    /// For each node that serves clients, the system with its readiness probe.
    ready_probes: Vec<System>,
    deployment: Deployment,
    /// The switch's filter, and the nodes in the order of its ports.
    switch: Option<(Arc<Replies>, Vec<NodeId>)>,
    /// For each node that calls another role, a trap that only counts its commands.
    counters: Vec<(NodeId, Arc<ExchangeTrap>)>,
    pub client: Client,
    leaders: Option<LeaderProber>,
    nemesis: Arc<Mutex<Nemesis>>,
    observer: Arc<Observer>,
    recorder: Arc<Recorder>,
    /// The nodes whose fault has just ended.
    returning: broadcast::Sender<usize>,
    /// The same nodes, for the load's rereads.
    pub(crate) returned: Returned,
    wake: Arc<Notify>,
}

impl Events {
    pub(crate) fn new(
        cluster: &Cluster,
        system: &System,
        client: &Client,
        observer: Arc<Observer>,
        recorder: Arc<Recorder>,
    ) -> Arc<Self> {
        let ready_probe = |member: &Member| cluster.with_ready_port(system, &member.id).into_owned();
        let switch = cluster
            .lab()
            .and_then(|lab| Some((lab.replies()?, lab.nodes().to_vec())));
        let counter = |node: NodeId| {
            let (switch, nodes) = switch.as_ref()?;
            let port = nodes.iter().position(|it| *it == node)?;
            let trap = ExchangeTrap::new(port, Vec::from_iter(0..nodes.len()), 1, Box::new(|_, _| false));
            Some((node, switch.set_trap(trap)))
        };
        let callers = system.deployment.callers(cluster.members.len()).concat();
        let counters = callers.into_iter().filter_map(counter).collect();
        Arc::new(Self {
            members: cluster.members.clone(),
            ready_probes: cluster.serving().iter().map(ready_probe).collect(),
            deployment: system.deployment.clone(),
            switch,
            counters,
            client: client.clone(),
            leaders: cluster.leader_prober(system, client),
            nemesis: cluster.nemesis.clone(),
            observer,
            recorder,
            returning: broadcast::Sender::new(cluster.members.len() * 4),
            returned: Returned::default(),
            wake: Arc::default(),
        })
    }

    /// Writes beside each caller's log how often it sent each command.
    pub(crate) fn save_commands(&self) {
        for (node, counter) in &self.counters {
            let member = self.members.iter().find(|it| it.id == *node);
            if let Some(log) = member.and_then(|it| it.log.as_ref()) {
                // Without the file, a hunt counts the exchanges of all commands together.
                let _ = std::fs::write(
                    log.with_file_name("exchanges.json"),
                    serde_json::json!(counter.commands()).to_string(),
                );
            }
        }
    }

    /// Returns when a trigger may have fired.
    pub(crate) async fn changed(&self) {
        self.wake.notified().await;
    }

    /// Notes that a fault with this effect has ended, so that its nodes may rejoin.
    pub(crate) fn ended(&self, effect: &Effect) {
        let nodes: Vec<NodeId> = self.members.iter().map(|it| it.id.clone()).collect();
        for place in returning(&nodes, effect) {
            self.returned.lock().insert(place);
            // Sending fails if no trigger is waiting for a rejoin.
            let _ = self.returning.send(place);
        }
    }

    pub(crate) async fn select(&self, target: &Target, turn: u64) -> Result<Vec<NodeId>> {
        let nemesis = self.nemesis.clone();
        let target = self.deployment.expand_roles(target, self.members.len());
        let select = move || {
            let mut nemesis = nemesis.lock();
            nemesis.set_turn(turn);
            nemesis.select(&target)
        };
        Ok(spawn_blocking(select).await??)
    }

    /// Starts to watch for the event of `trigger`. `turn` seeds the choice of its nodes.
    pub(crate) async fn watch(self: &Arc<Self>, trigger: &Trigger, turn: u64) -> Result<Watcher> {
        let nodes = self.select(&trigger.node, turn).await?;
        let places = (0..self.members.len()).filter(|place| nodes.contains(&self.members[*place].id));
        let places: Vec<usize> = places.collect();
        let is_disk_call = trigger.event.disk_call().is_some();
        let is_trapped = is_disk_call || matches!(trigger.event, Event::Exchange { .. });
        let tally = Arc::new(Tally {
            // Each trap counts its node's events and reports only the nth, so the first report fires the trigger.
            nth: if is_trapped { 1 } else { trigger.nth },
            count: AtomicU32::new(0),
            fired: OnceLock::new(),
            recorder: self.recorder.clone(),
            wake: self.wake.clone(),
        });
        let mut watcher = Watcher {
            tally: tally.clone(),
            tasks: JoinSet::new(),
            latch: None,
            exchanges: Vec::new(),
        };
        match &trigger.event {
            Event::Log { pattern } => self.follow_logs(&places, Regex::new(pattern)?, &tally)?,
            Event::LeaderChange => {
                for place in places {
                    let last = self.observer.claim(place);
                    (watcher.tasks).spawn(self.clone().watch_role(place, last, tally.clone()));
                }
            }
            Event::Rejoin => {
                for place in places {
                    let returning = self.returning.subscribe();
                    (watcher.tasks).spawn(self.clone().watch_rejoins(place, returning, tally.clone()));
                }
            }
            Event::Exchange { with, command } => {
                let servers = self.select(with, turn).await?;
                watcher.exchanges =
                    self.trap_exchanges(&nodes, &servers, (command.as_ref(), trigger.nth), &tally)?;
            }
            _ if is_disk_call => {
                watcher.latch = Some(self.stop_at_call(nodes, trigger.clone(), tally).await?);
            }
            event => bail!("the runner cannot observe the event {}", event.name()),
        }
        Ok(watcher)
    }

    fn trap_exchanges(
        &self,
        clients: &[NodeId],
        servers: &[NodeId],
        (command, nth): (Option<&String>, u32),
        tally: &Arc<Tally>,
    ) -> Result<Vec<Arc<ExchangeTrap>>> {
        let (switch, nodes) = self
            .switch
            .as_ref()
            .context("the lab has no switch; see `nemesis doctor`")?;
        let ports =
            |of: &[NodeId]| Vec::from_iter((0..nodes.len()).filter(|port| of.contains(&nodes[*port])));
        let trap = |client: usize| {
            let (tally, nodes) = (tally.clone(), nodes.clone());
            let report = move |server: usize, command: Option<String>| {
                let request = command.as_deref().unwrap_or("a request");
                let what = format!("was about to receive {}'s reply to {request}", nodes[server]);
                tally.occurred(&nodes[client], &what)
            };
            switch.set_trap(
                ExchangeTrap::new(client, ports(servers), nth, Box::new(report)).only(command.cloned()),
            )
        };
        Ok(ports(clients).into_iter().map(trap).collect())
    }

    async fn stop_at_call(
        &self,
        nodes: Vec<NodeId>,
        trigger: Trigger,
        tally: Arc<Tally>,
    ) -> Result<ArmedHold> {
        let (nemesis, mut counts) = (self.nemesis.clone(), BTreeMap::<NodeId, u32>::new());
        let selector: Selector = Box::new(move |node, step| {
            let count = counts.entry(node.clone()).or_default();
            *count += u32::from(trigger.event.is_call(step));
            *count == trigger.nth && tally.occurred(node, &step.to_string())
        });
        Ok(
            spawn_blocking(move || ArmedHold::at_selected_call(&mut nemesis.lock(), nodes, selector))
                .await??,
        )
    }

    /// Reads logs on a separate thread, since a node may log a lot. The thread exits when the tally is dropped.
    fn follow_logs(&self, places: &[usize], pattern: Regex, tally: &Arc<Tally>) -> Result<()> {
        let open = |place: &usize| {
            let Member { id, log, .. } = &self.members[*place];
            let path = log.as_ref().with_context(|| format!("{id} has no log file"))?;
            let tail = LogTail::open(path).with_context(|| format!("cannot read {}", path.display()))?;
            Ok((id.clone(), tail))
        };
        let tails = places.iter().map(open).collect::<Result<Vec<_>>>()?;
        let tally = Arc::downgrade(tally);
        let thread = std::thread::Builder::new().name("log-trigger".into());
        thread.spawn(move || match_lines(tails, &pattern, &tally))?;
        Ok(())
    }

    async fn claim(&self, place: usize) -> Option<Claim> {
        let standing = self.leaders.as_ref()?.standing(place, ROLE_TIMEOUT).await?;
        Some(Claim::of(&self.members[place].id, &standing))
    }

    /// Polls a node until it becomes the leader. One that only resumes responding in the same term does not count.
    async fn watch_role(self: Arc<Self>, place: usize, mut last: Option<Claim>, tally: Arc<Tally>) {
        let mut has_answered = last.is_some() || self.observer.has_claims();
        loop {
            if let Some(claim) = self.claim(place).await {
                if claim.leads && has_answered && last != Some(claim) {
                    let term = claim
                        .term
                        .map_or_else(String::new, |term| format!(" in term {term}"));
                    tally.occurred(&self.members[place].id, &format!("became the leader{term}"));
                }
                (last, has_answered) = (Some(claim), true);
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }

    async fn watch_rejoins(
        self: Arc<Self>,
        place: usize,
        mut returning: broadcast::Receiver<usize>,
        tally: Arc<Tally>,
    ) {
        loop {
            match returning.recv().await {
                Ok(node) if node == place => {}
                Err(broadcast::error::RecvError::Closed) => return,
                _ => continue,
            }
            while !self.has_rejoined(place).await {
                tokio::time::sleep(ASK_EVERY).await;
            }
            // Discard the notifications that arrived meanwhile, so that overlapping faults count as one rejoin.
            returning = returning.resubscribe();
            tally.occurred(&self.members[place].id, "rejoined");
        }
    }

    /// Whether a node is ready and, if it reports terms, has reached the leader's. A node without clients
    /// counts as ready.
    async fn has_rejoined(&self, place: usize) -> bool {
        let Some(system) = self.ready_probes.get(place) else {
            return true;
        };
        if self
            .client
            .is_ready(system, self.members[place].client)
            .await
            .is_err()
        {
            return false;
        }
        if self
            .observer
            .claim(place)
            .is_none_or(|claim| claim.term.is_none())
        {
            return true;
        }
        (self.claim(place).await).is_some_and(|claim| claim.term >= self.observer.leader_term())
    }
}

fn match_lines(mut tails: Vec<(NodeId, LogTail)>, pattern: &Regex, tally: &Weak<Tally>) {
    while let Some(tally) = tally.upgrade().filter(|tally| tally.fired.get().is_none()) {
        let mut is_idle = true;
        for (node, tail) in &mut tails {
            let Some(line) = tail.next_line() else { continue };
            is_idle = false;
            if let Some(found) = pattern.find(&line) {
                // For a long line, quote from the start of the match.
                let from = if found.end() > QUOTED { found.start() } else { 0 };
                let quoted: String = line[from..].chars().take(QUOTED).collect();
                tally.occurred(node, &format!("logged: {quoted}"));
            }
        }
        if is_idle {
            std::thread::sleep(READ_EVERY);
        }
    }
}
