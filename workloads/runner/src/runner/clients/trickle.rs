//! `--trickle`: lowers the rate of a load while the run only waits.

use std::sync::Arc;
use std::time::Duration;

use checker::history::Nanos;
use ordeal_model::recorder::Recorder;
use ordeal_model::{Context, Generator, Invocation, Load, Next, Outcome};

use crate::runner::policy::observer::Observer;

/// The requests that a trickle sends in a second. It bounds how late the end of an outage is noticed.
pub(crate) const RATE: f64 = 16.0;
/// How long a worker sleeps if it is not its turn.
const REST: Duration = Duration::from_millis(150);

pub(crate) struct Trickle {
    load: Box<dyn Load>,
    /// `None` if the rate is never lowered, or the load has ended.
    observer: Option<Arc<Observer>>,
    /// Has the run's clock. That of a [`Context`] stands still during audits.
    recorder: Arc<Recorder>,
    next_turn: Duration,
}

impl Trickle {
    pub(crate) fn new(load: Box<dyn Load>, observer: Option<Arc<Observer>>, recorder: Arc<Recorder>) -> Self {
        Self {
            load,
            observer,
            recorder,
            next_turn: Duration::ZERO,
        }
    }
}

impl Generator for Trickle {
    fn next(&mut self, context: Context) -> Next {
        if let Some(observer) = &self.observer
            && let now = Duration::from_nanos(self.recorder.now().0)
            && observer.tempo.is_waiting(now)
        {
            if now < self.next_turn {
                let until = Nanos(context.now.0 + REST.as_nanos() as u64);
                return Next::Wait { until };
            }
            self.next_turn = now + Duration::from_secs_f64(1.0 / RATE);
        }
        let next = self.load.next(context);
        self.observer.take_if(|_| matches!(next, Next::Done));
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.load.update(context, invocation, outcome);
    }
}

impl Load for Trickle {
    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        self.load.final_reads(node)
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.load.shares()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        self.load.parts()
    }
}
