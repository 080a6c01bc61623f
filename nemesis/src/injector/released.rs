//! The released methods of [`Nemesis`] and [`Journal`] whose arguments or results hold a [`Fault`].

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::journal::{self, Instances, Journal, JournalError};
use super::{Nemesis, NemesisError};
use crate::backend::Unsupported;
use crate::fault::effect::Effect;
use crate::fault::record::{Applied, FaultId, Healed, InForce, Record, Status, Undone};
use crate::fault::{Fault, FaultSpec, events};
use crate::plan::Plan;

impl Nemesis {
    /// Applies `fault` and verifies that it took effect. It stays until it is undone, which [`Nemesis::tick`] does after
    /// `lasting`.
    ///
    /// # Errors
    /// A [`NemesisError`]; the fault is then not active.
    pub fn inject(&mut self, fault: &FaultSpec, lasting: Option<Duration>) -> Result<Applied, NemesisError> {
        self.apply_fault(fault, lasting).map(events::Applied::released)
    }

    /// Undoes one fault and verifies the result.
    ///
    /// # Errors
    /// If it is not active, or cannot be fully undone. In the latter case it is no longer enforced, and the undo is
    /// retried later.
    pub fn undo(&mut self, id: FaultId) -> Result<Undone, NemesisError> {
        self.undo_fault(id).map(events::Undone::released)
    }

    /// Undoes every active fault, including those found in the journal, and verifies the whole cluster.
    ///
    /// # Errors
    /// The first error, after every fault has been tried.
    pub fn heal(&mut self) -> Result<Healed, NemesisError> {
        self.undo_all().map(events::Healed::released)
    }

    /// Calls `observer` with every [`Record`], whether a schedule, the control socket or a timer caused it. Nodes
    /// that crashed earlier and are still dead are reported immediately. The observer runs with the nemesis locked
    /// and must not call back into it.
    pub fn observe(&mut self, mut observer: impl FnMut(&Record) + Send + 'static) {
        self.add_observer(move |record| observer(&record.clone().released()));
    }

    /// The active faults.
    pub fn in_force(&self) -> Vec<InForce> {
        self.active_faults()
            .into_iter()
            .map(events::InForce::released)
            .collect()
    }

    /// Probes every process and every link, and finds the leader.
    ///
    /// # Errors
    /// If the cluster cannot be probed.
    pub fn status(&mut self) -> Result<Status, NemesisError> {
        self.survey().map(events::Status::released)
    }

    /// Whether this fault can be applied here.
    ///
    /// # Errors
    /// The reason why it cannot.
    pub fn can_do(&self, fault: &Fault) -> Result<(), Unsupported> {
        self.supports(&fault.into())
    }

    /// See [`Nemesis::check_plan`].
    ///
    /// # Errors
    /// Every step that cannot run.
    pub fn check(&self, plan: &Plan) -> Result<(), NemesisError> {
        self.check_plan(&plan.into())
    }

    /// What `fault` would do if it were applied now: the same random choices, though the leader may change meanwhile.
    ///
    /// # Errors
    /// As [`Nemesis::inject`].
    pub fn preview(&self, fault: &Fault) -> Result<(Effect, String), NemesisError> {
        self.resolve(&fault.into())
    }

    /// Applies `fault` until it is undone.
    ///
    /// # Errors
    /// As [`Nemesis::inject`].
    pub fn apply(&mut self, fault: &Fault) -> Result<Applied, NemesisError> {
        self.inject(&fault.into(), None)
    }

    /// Applies `fault` for the time `lasting`.
    ///
    /// # Errors
    /// As [`Nemesis::inject`].
    pub fn apply_for(&mut self, fault: &Fault, lasting: Duration) -> Result<Applied, NemesisError> {
        self.inject(&fault.into(), Some(lasting))
    }
}

/// A fault as recorded in the journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The fault's ID.
    pub id: FaultId,
    /// The requested fault.
    pub fault: Fault,
    /// The fault resolved to specific nodes and links.
    pub effect: Effect,
    /// A description of the affected nodes.
    pub sentence: String,
    /// When the fault expires, in milliseconds since the Unix epoch. A process that takes over the journal honours
    /// this deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

impl journal::Entry {
    fn released(self) -> Entry {
        Entry {
            id: self.id,
            fault: Fault::from(&self.fault),
            effect: self.effect,
            sentence: self.sentence,
            until_ms: self.until_ms,
        }
    }
}

impl Journal {
    /// Opens or creates the journal at `path`, and returns its faults that have begun and not ended.
    ///
    /// # Errors
    /// If another process has it open, it cannot be written, or is damaged.
    pub fn open(path: &Path) -> Result<(Journal, Vec<Entry>), JournalError> {
        let (journal, held) = Journal::open_with_instances(path)?;
        Ok((
            journal,
            held.into_iter().map(|begun| begun.entry.released()).collect(),
        ))
    }

    /// Records that a fault is about to be applied. Returns once the record is on disk.
    ///
    /// # Errors
    /// If it could not be written: then the fault must not be applied.
    pub fn begin(
        &mut self,
        fault: &Fault,
        effect: &Effect,
        sentence: &str,
        until_ms: Option<u64>,
    ) -> Result<Entry, JournalError> {
        self.begin_on(Instances::new(), &fault.into(), effect, sentence, until_ms)
            .map(journal::Entry::released)
    }
}
