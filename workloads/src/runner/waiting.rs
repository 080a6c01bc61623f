//! A step of the schedule that waits for its trigger.

use std::time::Duration;

use nemesis::fault::{Outcome, Trigger};
use nemesis::{FaultSpec, Span};

use super::events::{Fired, Watcher};
use crate::config::schedule::Turn;

/// The state of one waiting step. All times are on the run's clock.
pub(super) struct Waiting {
    /// The turn whose fault has the trigger.
    pub(super) turn: Turn,
    pub(super) trigger: Trigger,
    /// Its index in the executed plan.
    pub(super) step: usize,
    /// Seeds the choice of its nodes.
    pub(super) number: u64,
    pub(super) since: Duration,
    /// Events after this time are ignored. `None` until the system has recovered from the provoking fault.
    pub(super) deadline: Option<Duration>,
    /// Whether the driver injected a fault to provoke the event.
    pub(super) provoked: bool,
    /// The watcher, or why the event cannot be watched.
    pub(super) watcher: Result<Watcher, String>,
}

impl Waiting {
    /// The event, if it came in time.
    pub(super) fn fired(&self) -> Option<&Fired> {
        let fired = self.watcher.as_ref().ok()?.fired()?;
        self.deadline.is_none_or(|end| fired.at <= end).then_some(fired)
    }

    /// When the driver must inject the fault, or else give up.
    pub(super) fn due(&self) -> Option<Duration> {
        let injection = self
            .fired()
            .map(|fired| fired.at.saturating_add(self.trigger.delay.0));
        injection.or(self.deadline)
    }

    /// Starts the trigger's timeout, if it was put off while a fault provoked the event.
    pub(super) fn resume_countdown(&mut self, now: Duration) {
        (self.deadline).get_or_insert(now + self.trigger.within.unwrap_or_default().0);
    }

    /// Unblocks the disk call or reply that fired the trigger, if any.
    pub(super) fn release(&mut self) {
        self.watcher.iter_mut().for_each(Watcher::remove_traps);
    }

    /// Why its fault was not injected.
    pub(super) fn never_fired(&self, now: Duration) -> String {
        match &self.watcher {
            Ok(_) => format!(
                "its trigger never fired in {:.1} s",
                (now - self.since).as_secs_f64()
            ),
            Err(why) => format!("its event cannot be watched: {why}"),
        }
    }

    /// The fault as `plan.json` records it, with the event that `fired` its trigger.
    pub(super) fn recorded(&self, fired: Option<&Fired>, now: Duration) -> FaultSpec {
        let millis = |time: Duration| Span::from_millis(time.as_millis() as u64);
        let mut trigger = self.trigger.clone();
        if let Some(within) = trigger.within.as_mut().filter(|_| self.provoked) {
            // The timeout began only after the provoking fault. A replay counts it from the start of the step, so add
            // the time that has passed.
            *within = millis(now - self.since + within.0);
        }
        let outcome = |it: &Fired| Outcome::fired(millis(it.at), it.node.clone(), it.detail.clone());
        trigger.outcome = Some(fired.map(outcome).unwrap_or_default());
        self.turn.fault.clone().when(trigger)
    }
}
