//! Second power failures: records the store's recovery from a state that it survives, and explores those calls too.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;

use super::explore::{Explorer, Plan, Survived};
use super::points::{Points, kind};
use super::subject::Tester;

/// While other states are left, recoveries get the elapsed time divided by this.
const SHARE: u32 = 5;
/// One recovery gets the remaining time divided by this, and time for the first starts of the store.
const SLICE: u32 = 8;
/// How many recoveries with the same kinds of call are explored.
const REPEATS: usize = 2;

/// How often each set of kinds of call was seen in a recovery.
#[derive(Default)]
pub(super) struct SecondFailures(Mutex<HashMap<BTreeSet<String>, usize>>);

impl SecondFailures {
    /// Alternates between the states of `explorer` and recoveries from them, until none is left or the time is up.
    pub(super) fn work(&self, explorer: &Explorer<'_>, tester: &mut dyn Tester) -> Result<()> {
        let (started, mut spent) = (Instant::now(), Duration::ZERO);
        loop {
            let has_more = explorer.step(tester)?;
            if has_more && spent * SHARE > started.elapsed() {
                continue;
            }
            let began = Instant::now();
            match explorer.take_survived() {
                Some(survived) => self.explore(explorer, tester, &survived)?,
                None if has_more => {}
                None => return Ok(()),
            }
            spent += began.elapsed();
        }
    }

    fn explore(&self, explorer: &Explorer<'_>, tester: &mut dyn Tester, survived: &Survived) -> Result<()> {
        let (plan, point) = (explorer.plan, survived.point);
        let state = plan
            .timeline
            .state(&plan.timeline.at(point), &survived.state, point);
        let shared = plan.turn.read();
        let Some(traces) = tester.record_recovery(&state)? else {
            return Ok(());
        };
        drop(shared);
        let traces = Arc::from(traces);
        let mut timeline = plan.timeline.of_recovery(point, &traces);
        let last = timeline.calls.len();
        let mut points = Points::new(&timeline, 1..=last, last, plan.seed);
        let kinds = points.representatives.iter().map(|point| kind(&timeline, *point));
        if *self
            .0
            .lock()
            .entry(kinds.collect())
            .and_modify(|count| *count += 1)
            .or_default()
            >= REPEATS
        {
            points.order.clear();
            points.representatives.clear();
            points.tears.clear();
        }
        timeline.focus(&points.order);
        let now = Instant::now();
        let second = Explorer::new(Plan {
            timeline: &timeline,
            points: &points,
            required_until: now,
            deadline: now + plan.deadline.saturating_duration_since(now) / SLICE + state.limit(),
            enough: None,
            ..plan
        });
        while second.step(tester)? {}
        explorer.absorb(second, &traces);
        Ok(())
    }
}
