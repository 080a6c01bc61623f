//! Where a cluster crashed, and how much of each situation was checked.

use nemesis::NodeId;
use nemesis::fault::effect::ProcessChange;
use nemesis::fault::script::Step;
use ordeal_model::LoadCall;
use serde::{Deserialize, Serialize};

/// Where a cluster crashed, and how it is started again. Nodes are numbered from 0.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Scene {
    pub(super) situation: String,
    /// The node that made the last call.
    pub(super) node: usize,
    /// The nodes that start only once the others serve.
    pub(super) late: Vec<usize>,
    /// The node that stays down, because its membership is changing.
    pub(super) absent: Option<usize>,
    /// How many writes follow the recovery, so that the nodes create files again.
    #[serde(default)]
    pub(super) further_writes: usize,
    /// The situation's steps, if they are repeated after those writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) repeated: Vec<Step>,
    /// How the nodes failed, if they were not just killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) failure: Option<ProcessChange>,
    /// Whether the clients pad some values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_large_values: bool,
    /// The lines of the history before the crash.
    #[serde(skip)]
    pub(super) history: Vec<u8>,
    /// The calls to the load before the crash.
    #[serde(skip)]
    pub(super) calls: Vec<LoadCall>,
}

impl Scene {
    pub(super) fn fits(&self, nodes: usize) -> bool {
        (self.late.iter().chain(&self.absent).chain([&self.node])).all(|it| *it < nodes)
    }

    /// How the state is reached, as a sentence.
    pub(super) fn describe(&self) -> String {
        let late = self
            .late
            .iter()
            .map(|it| format!(", and {} starts last", name(*it)));
        let absent = self.absent.map(|it| format!(", and {} stays down", name(it)));
        format!(
            "All nodes stop at that instant{}.",
            String::from_iter(late.chain(absent))
        )
    }
}

/// What was checked in one situation.
#[derive(Debug, Clone, Default, Serialize, Deserialize, derive_more::Display)]
#[display(
    "{situation}: {points_checked} of {points} points; {states} states, {states_together} on the whole cluster"
)]
pub struct Coverage {
    pub situation: String,
    pub points: usize,
    pub points_checked: usize,
    pub states: u64,
    pub(crate) states_together: u64,
}

impl Coverage {
    pub fn add(&mut self, other: &Self) {
        self.points += other.points;
        self.points_checked += other.points_checked;
        self.states += other.states;
        self.states_together += other.states_together;
    }
}

pub(super) fn name(place: usize) -> NodeId {
    NodeId::numbered(place + 1)
}
