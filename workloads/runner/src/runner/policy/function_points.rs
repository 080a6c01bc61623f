//! Chooses the next function in which to hold (block) a thread of the system under test.
//!
//! A sweep makes one pass over the functions for each event that is to happen during a hold, such as a kill. Each try
//! waits at all functions that the pass has not held yet, and holds whichever a thread enters first. The pass ends when
//! a try reaches none of them.

use std::collections::{BTreeMap, BTreeSet};

use nemesis::fault::{During, HoldPoint, Meanwhile};

use crate::config::hold::Hold;

/// The state of one sweep of functions.
#[derive(Debug)]
pub(crate) struct FunctionSweep {
    sweep: Hold,
    /// For each function, how often it was held for each of the sweep's events.
    tries: BTreeMap<String, Vec<usize>>,
    /// The number of passes that are over.
    passes: usize,
}

impl FunctionSweep {
    /// Creates a sweep over `all` functions that continues after the holds in `sweep.tried`. `of_load` lists the
    /// functions that run under ordinary load. A sweep during any other situation, such as an election, skips them,
    /// because the load would always reach them first.
    pub(crate) fn new(sweep: &Hold, all: impl Iterator<Item = String>, of_load: &BTreeSet<String>) -> Self {
        let mut sweep = sweep.clone();
        if sweep.meanwhile.is_empty() {
            sweep.meanwhile.push(Meanwhile::Load);
        }
        let own = all.filter(|name| sweep.during == During::Load || !of_load.contains(name));
        let mut state = Self {
            tries: own.map(|name| (name, vec![0; sweep.meanwhile.len()])).collect(),
            passes: 0,
            sweep,
        };
        for (point, event) in std::mem::take(&mut state.sweep.tried) {
            state.count(&point, &event);
        }
        let events = state.sweep.meanwhile.len();
        let begun = state.tries.values().flat_map(|tries| tries.iter().enumerate());
        let begun = begun.filter_map(|(event, tries)| Some(tries.checked_sub(1)? * events + event));
        state.passes = begun.max().unwrap_or(0);
        state
    }

    /// The next hold, and the functions that it waits for.
    pub(crate) fn next(&self) -> (Hold, Vec<String>) {
        let events = &self.sweep.meanwhile;
        let (round, event) = (self.passes / events.len(), self.passes % events.len());
        let due = self.tries.iter().filter(|(_, tries)| tries[event] <= round);
        let mut hold = Hold {
            meanwhile: vec![events[event].clone()],
            ..self.sweep.clone()
        };
        // There are hundreds of functions, so save time: skip the restart and the forced election that normally follow
        // a hold to expose the node's state.
        if hold.during == During::Load && matches!(events[event], Meanwhile::LeaderChange | Meanwhile::Load) {
            hold.with.clear();
        }
        (hold, due.map(|(name, _)| name.clone()).collect())
    }

    /// Records a try in which the situation happened. If the try held no function, the current pass ends.
    pub(crate) fn record(&mut self, executed: &Hold) {
        match (&executed.point, executed.meanwhile.first()) {
            (point @ HoldPoint::Function { .. }, Some(event)) => self.count(point, event),
            _ => self.passes += 1,
        }
    }

    fn count(&mut self, point: &HoldPoint, event: &Meanwhile) {
        if let HoldPoint::Function { name } = point
            && let Some(tries) = self.tries.get_mut(name)
            && let Some(event) = self.sweep.meanwhile.iter().position(|it| it == event)
        {
            tries[event] += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first holds of a sweep, if the situation runs `apply` and `commit`, and the load only `apply`.
    fn holds(fields: &str, tries: usize) -> Vec<String> {
        let json = format!(
            r#"{{"fault":"hold","target":"all","point":"each function","meanwhile":["load","kill"]{fields}}}"#
        );
        let hold = Hold::of(&serde_json::from_str(&json).expect("a fault")).expect("a hold");
        let all = ["apply", "commit", "unused"].map(str::to_owned).into_iter();
        let mut sweep = FunctionSweep::new(&hold, all, &["apply".to_owned()].into());
        Vec::from_iter((0..tries).filter_map(|_| {
            let (mut hold, due) = sweep.next();
            let entered = due.into_iter().find(|name| name != "unused");
            hold.point = entered
                .clone()
                .map_or(HoldPoint::Nothing, |name| HoldPoint::Function { name });
            sweep.record(&hold);
            Some(format!("{} {:?}", entered?, hold.meanwhile[0]))
        }))
    }

    #[test]
    fn each_function_is_held_for_one_event_before_any_is_held_for_the_next() {
        let expected = [
            "apply Load",
            "commit Load",
            "apply Kill",
            "commit Kill",
            "apply Load",
        ];
        assert_eq!(holds("", 7), expected);
    }

    #[test]
    fn sweep_continues_where_an_earlier_run_stopped() {
        let tried =
            r#","tried":[["function apply","load"],["function commit","load"],["function apply","kill"]]"#;
        assert_eq!(holds(tried, 3), ["commit Kill", "apply Load"]);
    }

    #[test]
    fn election_leaves_out_the_functions_of_the_load() {
        assert_eq!(
            holds(r#","during":"election""#, 4),
            ["commit Load", "commit Kill"]
        );
    }
}
