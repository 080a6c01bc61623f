//! A workload of either kind: built in, or defined by a system file.

use std::collections::BTreeSet;

use checker::ModelName;
use parking_lot::Mutex;

use super::{DEFAULT, Load, Say, Workload, all_workloads, plainly};
use crate::exercise::EXERCISE;
use crate::generator::{Context, Generator, Invocation, Next};
use crate::system::{Outcome, System};

/// The workload that a run uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnyWorkload {
    BuiltIn(&'static Workload),
    /// The name of a `[workload.NAME]` table. [`OwnWorkload`](super::OwnWorkload) runs its program.
    Own(&'static str),
    /// The `[exercise]` table. It has its own runner, and no generator or model.
    Exercise,
    /// The requests of `[exercise]` as a load, whose generator the runner supplies. Only `crash` chooses it.
    Sequences,
}

impl AnyWorkload {
    pub fn own(name: &str) -> Self {
        Self::Own(interned(name))
    }

    /// Every built-in workload, and then those that the file of `system` defines.
    pub fn all_of(system: &System) -> impl Iterator<Item = Self> {
        (all_workloads()
            .filter(|it| !system.workloads.contains_key(it.name))
            .map(Self::BuiltIn))
        .chain(system.workloads.keys().map(|name| Self::own(name)))
        .chain(
            (system.exercise.is_some() && !system.workloads.contains_key(EXERCISE)).then_some(Self::Exercise),
        )
    }

    /// What its name means for `system`, whose `[workload.exercise]` comes before `[exercise]`.
    pub fn resolved(self, system: &System) -> Self {
        match self {
            Self::Own(EXERCISE) if !system.workloads.contains_key(EXERCISE) => Self::Exercise,
            other => other,
        }
    }

    pub fn built_in(self) -> Option<&'static Workload> {
        match self {
            Self::BuiltIn(workload) => Some(workload),
            Self::Own(_) | Self::Exercise | Self::Sequences => None,
        }
    }

    pub fn is_default(self) -> bool {
        self == Self::BuiltIn(DEFAULT)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::BuiltIn(workload) => workload.name,
            Self::Own(name) => name,
            Self::Exercise | Self::Sequences => EXERCISE,
        }
    }

    /// The model that checks its histories.
    pub fn model(self) -> &'static str {
        match self {
            Self::BuiltIn(workload) => workload.model,
            Self::Own(_) => ModelName::Program.as_str(),
            Self::Exercise | Self::Sequences => EXERCISE,
        }
    }

    /// Whether it is built in, and needs the operation `f`.
    pub fn needs(self, f: &str) -> bool {
        self.built_in().is_some_and(|it| it.needs.contains(&f))
    }

    /// See [`Workload::is_about_members`].
    pub fn is_about_members(self) -> bool {
        self.built_in().is_some_and(Workload::is_about_members)
    }

    /// See [`Workload::is_verbatim`].
    pub fn is_verbatim(self, system: &System) -> bool {
        self != Self::Exercise && self.built_in().is_none_or(|it| it.is_verbatim(system))
    }

    /// See [`Workload::say`].
    pub fn say(self, system: &System, invocation: &Invocation, answers: &[Outcome]) -> Say {
        match self {
            Self::BuiltIn(workload) => workload.say(system, invocation, answers),
            Self::Own(_) | Self::Exercise | Self::Sequences => plainly(invocation, answers),
        }
    }
}

/// Names of workloads and functions are `'static`, so each is leaked once.
pub(super) fn interned(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock();
    names.get(name).copied().unwrap_or_else(|| {
        let name = &*name.to_owned().leak();
        names.insert(name);
        name
    })
}

/// A load without operations.
pub struct NoLoad;

impl Generator for NoLoad {
    fn next(&mut self, _context: Context) -> Next {
        Next::Done
    }
}

impl Load for NoLoad {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }
}
