//! Arms and releases holds, which make one file call, connection or thread of a node wait. The lab's disks, switch,
//! proxies and tracers enforce them. All of those run in this process, so nothing stays held if it crashes.
//!
//! A run arms a hold before it causes the situation, such as an election, in which a node reaches the hold's point. It
//! records the hold as an active fault only once the hold has caught something.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::{Active, Nemesis, NemesisError, millis};
use crate::backend::latch::{Caught, Latch, Selector};
use crate::backend::{DiskTrap, Unsupported};
use crate::fault::effect::Effect;
use crate::fault::function::{Function, functions_named};
use crate::fault::node::{NodeId, join};
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, Record};
use crate::fault::target::Target;
use crate::fault::{During, FaultKind, FaultSpec, FileCall, HoldPoint, Meanwhile};

/// A hold that is waiting for a node to reach its point, or is already holding one there. Dropping it releases the
/// node.
pub struct ArmedHold {
    latch: Arc<Latch>,
    nodes: Vec<NodeId>,
    _watches: Vec<DiskTrap>,
}

impl ArmedHold {
    /// Watches the nodes of `target` for `point`. With `resets`, the release resets the connection.
    ///
    /// # Errors
    /// If a target cannot be resolved, or the cluster cannot hold such a point.
    pub fn new(
        nemesis: &mut Nemesis,
        target: &Target,
        point: &HoldPoint,
        resets: bool,
    ) -> Result<Self, NemesisError> {
        nemesis.require_permitted(&FaultKind::hold(target.clone(), point.clone(), Vec::new()).into())?;
        let (nodes, mut point) = (nemesis.select(target)?, point.clone());
        nemesis.choices += 1;
        if let HoldPoint::Connection { to, .. } = &mut point {
            *to = Target::Named(nemesis.select(to)?);
        }
        let functions = match &point {
            HoldPoint::Function { name } => {
                functions_named(&nemesis.traced_functions().unwrap_or_default(), name)
            }
            _ => BTreeSet::new(),
        };
        Self::watch(nemesis, nodes, Latch::new(point, resets, functions))
    }

    /// Watches the nodes of `target` for the first thread that enters one of these functions.
    ///
    /// # Errors
    /// As [`ArmedHold::new`].
    pub fn any_function(
        nemesis: &mut Nemesis,
        target: &Target,
        names: &[String],
    ) -> Result<Self, NemesisError> {
        let hold = FaultKind::hold(target.clone(), HoldPoint::EachFunction, Vec::new());
        nemesis.require_permitted(&hold.into())?;
        let nodes = nemesis.select(target)?;
        nemesis.choices += 1;
        let latch = Latch::new(HoldPoint::EachFunction, false, names.iter().cloned().collect());
        Self::watch(nemesis, nodes, latch)
    }

    /// Stops one of `nodes` at the first file call that `selector` accepts, for a few seconds at most.
    ///
    /// # Errors
    /// If a node has no simulated disk.
    pub fn at_selected_call(
        nemesis: &mut Nemesis,
        nodes: Vec<NodeId>,
        selector: Selector,
    ) -> Result<Self, NemesisError> {
        Self::watch(nemesis, nodes, Latch::selecting(selector))
    }

    fn watch(nemesis: &mut Nemesis, nodes: Vec<NodeId>, latch: Arc<Latch>) -> Result<Self, NemesisError> {
        let watches = nodes
            .iter()
            .map(|node| nemesis.backend.watch_for_hold(node, &latch));
        Ok(Self {
            _watches: watches.collect::<Result<_, _>>()?,
            latch,
            nodes,
        })
    }

    /// What it has caught, if anything.
    pub fn caught(&self) -> Option<&Caught> {
        self.latch.caught.get()
    }

    /// Returns a closure that counts how often each kind of call has completed on each file of the watched nodes while
    /// the hold was armed. The closure still works after the release.
    pub fn calls(&self) -> impl Fn() -> BTreeMap<(FileCall, PathBuf), u32> + Send + use<> {
        let latch = Arc::clone(&self.latch);
        move || latch.calls.lock().clone()
    }

    /// Returns a closure that lists the traced functions that a thread was seen to enter while the hold was armed. The
    /// closure still works after the release.
    pub fn functions(&self) -> impl Fn() -> BTreeSet<String> + Send + use<> {
        let latch = Arc::clone(&self.latch);
        move || latch.entered.lock().clone()
    }

    /// Returns a closure that makes the release reset the held connection. It still works after [`Self::report`].
    pub fn resetter(&self) -> impl Fn() + Send + Sync + use<> {
        let latch = Arc::clone(&self.latch);
        move || latch.resets.store(true, std::sync::atomic::Ordering::Release)
    }

    /// Records this hold as the active fault `fault`. The fault counts as having begun when the hold caught a node, or
    /// now if it has caught none yet. Undoing the fault releases the node.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn report(self, nemesis: &mut Nemesis, fault: &FaultSpec) -> Result<Applied, NemesisError> {
        let (description, probe) = match self.caught() {
            Some(Caught {
                node,
                to,
                function,
                what,
                ..
            }) => {
                let place = match (to, function.as_ref().and_then(Function::place)) {
                    (Some(to), _) => format!("{node} -> {to}"),
                    (None, Some(line)) => format!("{node} at {line}"),
                    (None, None) => node.to_string(),
                };
                (place, Probe::trial(node, format!("held when {what}"), true))
            }
            None => (
                join(&self.nodes),
                Probe::trial(&self.nodes[0], "it will be held at that point", true),
            ),
        };
        let since = self.caught().map_or_else(Instant::now, |caught| caught.since);
        let (instances, effect) = (nemesis.backend.instances(), Effect::default());
        let entry = nemesis
            .journal
            .begin(instances.clone(), fault, &effect, &description, None)?;
        let applied = Applied {
            id: entry.id,
            fault: fault.clone(),
            description,
            effect,
            seen: vec![probe],
            bit: true,
            idle: false,
            over: false,
            took_ms: millis(since.elapsed()),
        };
        nemesis.active.push(Active {
            since: Some(since),
            hold: Some(self),
            ..Active::new(fault.kind.clone(), entry, instances)
        });
        nemesis.notify(&Record::Applied(applied.clone()));
        Ok(applied)
    }

    /// Returns the node whose file call or thread is held. `None` if the hold has caught a connection, or nothing yet.
    fn stalled(&self) -> Option<&NodeId> {
        let caught = self.caught().filter(|caught| caught.to.is_none());
        caught.map(|it| &it.node)
    }
}

impl Drop for ArmedHold {
    fn drop(&mut self) {
        self.latch.release();
    }
}

impl Nemesis {
    /// Tells `nemesis` that the nodes exit on purpose when a file call hangs, so that such an exit during a hold is
    /// expected.
    pub fn expect_exits_on_stall(&mut self) {
        self.exits_on_stall = true;
    }

    /// Returns the traced functions, each with whether it has run on any node.
    ///
    /// # Errors
    /// If no function is traced. The error gives the reason.
    pub fn traced_functions(&self) -> Result<Vec<(Function, bool)>, String> {
        self.backend.traced_functions()
    }

    pub(super) fn can_hold(&self, hold: &FaultKind) -> Result<(), Unsupported> {
        let needs_no_run = matches!(hold, FaultKind::Hold {
            point: HoldPoint::Call { .. } | HoldPoint::Connection { .. } | HoldPoint::Function { .. },
            during: During::Load,
            meanwhile,
            ..
        } if matches!(meanwhile[..], [] | [Meanwhile::Load | Meanwhile::Reset]));
        if !needs_no_run {
            let reason = "this hold follows the progress of a load, which the nemesis alone does not have";
            Err(Unsupported::new(
                reason,
                "use `workloads run` with --nemesis or --plan",
            ))
        } else if self.backend.name() != "lab" {
            Err(Unsupported::new(
                "only local nodes can be held",
                "run the cluster in the lab",
            ))
        } else if let FaultKind::Hold {
            point: HoldPoint::Function { name },
            ..
        } = hold
        {
            self.can_hold_function(name)
        } else {
            self.can(hold.needs())
        }
    }

    fn can_hold_function(&self, name: &str) -> Result<(), Unsupported> {
        let all = self.traced_functions().map_err(|why| {
            Unsupported::new(
                format!("no function can be held: {why}"),
                "start the cluster with `workloads up --functions PATTERN`",
            )
        })?;
        if !functions_named(&all, name).is_empty() {
            return Ok(());
        }
        let similar = all
            .iter()
            .find(|(function, _)| function.name.contains(name))
            .or(all.first());
        let example = similar.map_or("", |(function, _)| &function.name);
        Err(Unsupported::new(
            format!("no traced function is named `{name}`"),
            format!("use a full name, such as `{example}`"),
        ))
    }

    /// Whether an exit of the node is expected: nodes are declared to exit when they stall, and one of this node's file
    /// calls or threads is held.
    pub(super) fn is_stalled_by_hold(&self, node: &NodeId) -> bool {
        let mut holds = self.active.iter().filter_map(|active| active.hold.as_ref());
        self.exits_on_stall && holds.any(|hold| hold.stalled() == Some(node))
    }

    /// Releases a hold. Returns a probe that reports how long the node was held, or that no node reached the point.
    pub(super) fn release_hold(&mut self, hold: ArmedHold) -> Probe {
        if let Some(node) = hold.stalled().filter(|_| self.exits_on_stall) {
            self.repaired_disks.insert(node.clone(), Instant::now());
        }
        match hold.caught() {
            Some(it) => Probe::trial(
                &it.node,
                format!("it was held for {:.1?}", it.since.elapsed()),
                true,
            ),
            None => Probe::trial(&hold.nodes[0], "it never reached that point", true),
        }
    }
}
