//! Chooses between the lab in namespaces and plain processes on loopback, and knows what the latter cannot do.

use anyhow::{Context, Result, bail};
use nemesis::backend::lab::{
    self, LabHandle, Net, Routing, enter_without_namespaces, why_unavailable, works_on_loopback,
};
use nemesis::fault::script::{Point, Step, Verb};
use nemesis::fault::{ClientFault, Event, Meanwhile, StormPart};
use nemesis::{Ability, FaultKind, FaultSpec};
use ordeal_model::System;

use super::provisioner::StartPlan;
use crate::simulation::{HINT, guest};

/// The environment variable that has the effect of `--cluster lab`.
const REQUIRE_LAB: &str = "ORDEAL_REQUIRE_LAB";
/// What a run on loopback never tests.
pub const NOT_ON_LOOPBACK: &str = "power failures, disk faults, clock faults or packet loss";

/// A value of `--cluster` that starts local processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Isolation {
    /// In Linux namespaces
    Lab,
    /// Plain processes behind TCP proxies
    Loopback,
}

/// How local processes reach each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabNetwork {
    Namespaces(Net),
    Loopback,
}

/// Enters the lab; see [`lab::enter`]. To be called before any thread is started.
///
/// # Errors
/// If this machine does not support the lab. The message says how to enable it.
pub fn enter() -> Result<LabHandle> {
    lab::enter().with_context(refusal)
}

fn refusal() -> String {
    format!("cannot set up the lab (run `nemesis doctor` for details; {HINT})")
}

impl LabNetwork {
    /// The network that the flags demand. If they demand none, a fit system uses loopback where the lab is unavailable.
    pub fn choose(isolation: Option<Isolation>, net: Net, system: &System) -> Self {
        let startup = &system.node;
        let needs_lab = net != Net::Auto
            || system.defaults.is_simulated
            || guest::is_inside()
            || std::env::var_os(REQUIRE_LAB).is_some_and(|value| !value.is_empty() && value != "0");
        match isolation {
            Some(Isolation::Loopback) => Self::Loopback,
            None if startup.loopback && !needs_lab && why_unavailable(startup.localhost).is_some() => {
                Self::Loopback
            }
            _ => Self::Namespaces(net),
        }
    }

    /// Like [`Self::choose`], but refuses what cannot run on loopback.
    pub fn checked(isolation: Option<Isolation>, net: Net, system: &System) -> Result<Self> {
        let network = Self::choose(isolation, net, system);
        if network == Self::Loopback {
            if net != Net::Auto || system.defaults.is_simulated {
                bail!("--cluster loopback has a network of its own: remove --net and --simulate");
            }
            if let Some(why) = system.unfit_for_loopback() {
                bail!("system {} cannot run without namespaces: {why}", system.name);
            }
        }
        Ok(network)
    }

    /// Whether packets pass through the lab's switch.
    pub fn has_switch(self) -> bool {
        matches!(self, Self::Namespaces(net) if net != Net::Iptables)
    }

    /// Like [`enter`], for this network.
    pub fn enter(self, system: &System) -> Result<LabHandle> {
        match self {
            Self::Loopback => Ok(enter_without_namespaces()?),
            Self::Namespaces(_) => lab::enter()
                .map_err(|error| with_loopback_advice(&error.to_string(), system))
                .with_context(refusal),
        }
    }
}

/// Whether `fault` needs the proxies between plain processes.
pub fn is_link_fault(fault: &FaultSpec) -> bool {
    matches!(fault.kind.needs(), Ability::Partition | Ability::Links)
}

/// Chooses how nodes on loopback reach each other. With `Routing::PerSender`, the nodes know the same member by
/// different addresses. That can break a store that depends on those addresses, for example to place its keys, so it is
/// chosen only if a link fault may be injected.
pub(super) fn routing(plan: &StartPlan<'_>) -> Routing {
    if plan.system.advertises() {
        Routing::Advertised
    } else if plan.has_all_faults && !plan.faults.iter().any(is_link_fault) {
        Routing::Direct
    } else {
        Routing::PerSender
    }
}

/// Adds the second remedy to an error that says how to enable the lab.
pub(super) fn with_loopback_advice(error: &str, system: &System) -> anyhow::Error {
    let how = match system.node.loopback {
        true => "use --cluster loopback in a new run",
        false => {
            "set `loopback = true` in [node], if the nodes listen only on {address} (see docs/clusters.md)"
        }
    };
    anyhow::anyhow!("{error}. Or, to test plain processes with fewer faults, {how}")
}

/// Says that the nodes have no namespaces, and how to get the full lab.
pub fn loopback_reason() -> String {
    match why_unavailable(true) {
        Some(why) => format!(
            "the nodes run as plain processes, because {}; for the full lab, {}",
            why.reason, why.mend
        ),
        None => "the nodes run as plain processes; for the full lab, use --cluster lab".to_owned(),
    }
}

/// Whether a fault, or the event that it waits for, needs the switch, a simulated disk or a fake clock.
pub(super) fn needs_namespaces(fault: &FaultSpec) -> bool {
    let is_unseen = |event: &Event| event.disk_call().is_some() || matches!(event, Event::Exchange { .. });
    let works = match &fault.kind {
        FaultKind::Links { link, .. } => works_on_loopback(link.needs(), Some(link)),
        FaultKind::Script(script) => {
            let arms_unseen =
                |step: &Step| matches!(&step.verb, Verb::Arm(Point::Event(it)) if is_unseen(&it.event));
            !script.holds_calls()
                && !script.steps.iter().any(arms_unseen)
                && !script
                    .faults()
                    .into_iter()
                    .flatten()
                    .any(|it| needs_namespaces(&it.into()))
        }
        FaultKind::Storm { with } => !with.contains(&StormPart::KillAtSave),
        FaultKind::Hold { meanwhile, .. }
            if meanwhile.contains(&Meanwhile::PowerFailure) && meanwhile.len() == 1 =>
        {
            false
        }
        FaultKind::Clients { clients, .. } => *clients != ClientFault::LostReplyToNode,
        kind => works_on_loopback(kind.needs(), None),
    };
    !works || fault.trigger.iter().any(|trigger| is_unseen(&trigger.event))
}
