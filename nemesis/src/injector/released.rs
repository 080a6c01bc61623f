//! The released methods of [`Nemesis`] that take a [`Fault`] or a [`Plan`].

use std::time::Duration;

use super::{Nemesis, NemesisError};
use crate::backend::Unsupported;
use crate::fault::Fault;
use crate::fault::effect::Effect;
use crate::fault::record::Applied;
use crate::plan::Plan;

impl Nemesis {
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
