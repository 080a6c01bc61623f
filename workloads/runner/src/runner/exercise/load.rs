//! The requests of `[exercise]` as a load, which goes on during faults. `crash` records a cluster under a
//! [`SequenceLoad`], and the scenario of a round runs under a [`ScenarioLoad`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use checker::history::{self, Value};
use nemesis::fault::script::Script;
use ordeal_model::{
    Context, Generator, Invocation, Load, Next, Outcome, Owner, REQUEST, Request, Response, Retry, Sequences,
    at_once, soon,
};
use parking_lot::Mutex;
use serde_json::json;

/// A round has fewer sequences than this, or else their `{id}` would be that of the next round's.
const MOST_OTHERS: usize = 100_000;

/// The operation of a request that the judge attributes to its sequence.
pub(super) fn invocation_of(owner: Owner, request: &Request) -> Invocation {
    Invocation::new(REQUEST, owner.prefix(), Value::from(json!(request)))
}

/// The names of the templates of each sequence's requests, by the prefix of its keys.
pub(in crate::runner) type TemplateNames = Arc<Mutex<BTreeMap<String, Vec<String>>>>;

/// Each worker sends one sequence after another. Each sequence is a round of its own, so that it can be dumped alone.
pub(in crate::runner) struct SequenceLoad {
    sequences: Sequences,
    names: TemplateNames,
    rounds: usize,
    /// The rest of each worker's sequence.
    pending: BTreeMap<usize, VecDeque<Invocation>>,
}

impl SequenceLoad {
    pub(in crate::runner) fn new(sequences: Sequences, names: TemplateNames) -> Self {
        Self {
            sequences,
            names,
            rounds: 0,
            pending: BTreeMap::new(),
        }
    }

    /// Leaves out the requests that name none of the sequence's keys, because they may change those of others.
    fn draw(&mut self) -> VecDeque<Invocation> {
        self.rounds += 1;
        let owner = Owner {
            round: self.rounds,
            sequence: 0,
        };
        let mut requests = self.sequences.draw();
        requests.retain(Request::has_key);
        let names = requests.iter().map(|it| it.name.clone()).collect();
        self.names.lock().insert(owner.prefix(), names);
        requests
            .iter()
            .map(|it| Invocation::new(REQUEST, owner.prefix(), Value::from(it.text.as_str())))
            .collect()
    }
}

impl Generator for SequenceLoad {
    fn next(&mut self, context: Context) -> Next {
        let rest = self.pending.remove(&context.worker).filter(|it| !it.is_empty());
        let mut rest = rest.unwrap_or_else(|| self.draw());
        let request = rest.pop_front();
        self.pending.insert(context.worker, rest);
        request.map_or(soon(context), |it| at_once(context, it))
    }
}

impl Load for SequenceLoad {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![(REQUEST, 1.0)]
    }

    fn retry(&mut self, _retry: Retry<'_>) -> Option<Invocation> {
        self.draw().pop_front()
    }
}

/// What is sent during a scenario.
#[derive(Default)]
pub(super) struct ScenarioRequests {
    /// Sequences of the round, whose keys the replicas must agree on afterwards. None of them is empty.
    pub(super) compared: VecDeque<(Owner, Vec<Request>)>,
    /// Sequences that are repeated between those, each time on new keys. None of them is empty.
    pub(super) others: Vec<Vec<Request>>,
}

/// The load of a scenario. All clones share it.
///
/// A scenario may need more requests than a dump can hold, so most get the keys of round 0, which no dump asks for.
#[derive(Clone, Default)]
pub(super) struct ScenarioLoad(Arc<Mutex<ScenarioState>>);

/// A worker and a node. A sequence stays with one of each.
type Sender = (usize, usize);

#[derive(Default)]
struct ScenarioState {
    requests: ScenarioRequests,
    /// Set if only this node gets compared sequences.
    only_node: Option<usize>,
    quota: Quota,
    /// How many other sequences have begun since their keys were cleared.
    others: usize,
    /// The rest of each sender's sequence.
    pending: BTreeMap<Sender, VecDeque<Invocation>>,
    /// The senders whose last request was accepted. Any other would only waste a compared sequence.
    served: BTreeSet<Sender>,
    responses: Vec<Response>,
}

/// Spreads the compared sequences over a scenario. Each start and each end of a fault releases an equal share of them.
/// Those of a share become rarer as the load goes on, because it is not known how long the next step will wait.
#[derive(Default)]
pub(super) struct Quota {
    /// How often a fault has begun or ended in the run.
    changes: Arc<AtomicUsize>,
    /// Its value before the scenario, and when it was last read.
    first_change: usize,
    last_change: usize,
    expected_changes: usize,
    total: usize,
    begun: usize,
    begun_since_change: usize,
    accepted_since_change: usize,
}

impl Quota {
    pub(super) fn new(script: &Script, total: usize, changes: Arc<AtomicUsize>) -> Self {
        let faults = script.faults().iter().flatten().count();
        Self {
            first_change: changes.load(Ordering::Relaxed),
            changes,
            expected_changes: (2 * faults).saturating_mul(script.repeat as usize),
            total,
            ..Self::default()
        }
    }

    /// Returns whether a compared sequence may begin now, and counts it if so.
    fn take(&mut self) -> bool {
        let change = self.changes.load(Ordering::Relaxed);
        if change != self.last_change {
            self.last_change = change;
            self.begun_since_change = 0;
            self.accepted_since_change = 0;
        }
        let released = match self.expected_changes {
            0 => self.total,
            expected => (self.total * (change - self.first_change)).div_ceil(expected),
        };
        if self.begun >= released || self.accepted_since_change < self.begun_since_change.pow(2) / 2 {
            return false;
        }
        self.begun += 1;
        self.begun_since_change += 1;
        true
    }
}

impl ScenarioLoad {
    pub(super) fn begin(&self, requests: ScenarioRequests, only_node: Option<usize>, quota: Quota) {
        let state = &mut *self.0.lock();
        *state = ScenarioState {
            requests,
            only_node,
            quota,
            others: state.others,
            ..ScenarioState::default()
        };
    }

    /// The responses to the compared sequences.
    pub(super) fn take_responses(&self) -> Vec<Response> {
        std::mem::take(&mut self.0.lock().responses)
    }

    /// The round and the number of the other sequences since the last call, if there were any.
    pub(super) fn take_other_keys(&self) -> Option<(usize, usize)> {
        let count = std::mem::take(&mut self.0.lock().others);
        (count > 0).then_some((0, count.min(MOST_OTHERS)))
    }
}

impl ScenarioState {
    fn draw(&mut self, sender: Sender) -> VecDeque<Invocation> {
        let is_suitable = self.served.contains(&sender) && self.only_node.is_none_or(|node| node == sender.1);
        let is_due = is_suitable && self.quota.take();
        let Some((owner, requests)) = self.requests.compared.pop_front_if(|_| is_due) else {
            return self.draw_other();
        };
        requests.iter().map(|it| invocation_of(owner, it)).collect()
    }

    fn draw_other(&mut self) -> VecDeque<Invocation> {
        let Some(place) = self.others.checked_rem(self.requests.others.len()) else {
            return VecDeque::new();
        };
        let owner = Owner {
            round: 0,
            sequence: self.others % MOST_OTHERS,
        };
        self.others += 1;
        let requests = self.requests.others[place].iter();
        requests
            .map(|it| Invocation::new(REQUEST, owner.prefix(), Value::from(it.text.as_str())))
            .collect()
    }
}

/// `None` unless the request is one of a compared sequence.
fn response_to(invocation: &Invocation, outcome: &Outcome) -> Option<Response> {
    invocation.value.as_map()?;
    let (outcome, error) = kind_and_error(outcome);
    Some(Response {
        owner: Owner::of(&invocation.key)?,
        request: serde_json::from_value(invocation.value.to_json()).ok()?,
        outcome,
        error,
    })
}

/// The error of a success is empty.
pub(super) fn kind_and_error(outcome: &Outcome) -> (history::Outcome, String) {
    match outcome {
        Outcome::Ok { .. } => (history::Outcome::Ok, String::new()),
        Outcome::Info { error } => (history::Outcome::Info, error.clone()),
        Outcome::Fail { error } => (history::Outcome::Fail, error.clone()),
        Outcome::Mismatch { .. } => (history::Outcome::Fail, "mismatch".to_owned()),
    }
}

impl Generator for ScenarioLoad {
    fn next(&mut self, context: Context) -> Next {
        let state = &mut *self.0.lock();
        let sender = (context.worker, context.node);
        let rest = state.pending.remove(&sender).filter(|it| !it.is_empty());
        let mut rest = rest.unwrap_or_else(|| state.draw(sender));
        let request = rest.pop_front();
        state.pending.insert(sender, rest);
        request.map_or(soon(context), |it| at_once(context, it))
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let state = &mut *self.0.lock();
        let sender = (context.worker, context.node);
        state.responses.extend(response_to(invocation, outcome));
        if matches!(outcome, Outcome::Ok { .. }) {
            state.quota.accepted_since_change += 1;
            state.served.insert(sender);
        } else {
            state.pending.remove(&sender);
            state.served.remove(&sender);
        }
    }
}

impl Load for ScenarioLoad {
    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![(REQUEST, 1.0)]
    }

    fn retry(&mut self, _retry: Retry<'_>) -> Option<Invocation> {
        self.0.lock().draw_other().pop_front()
    }
}

#[cfg(test)]
mod tests {
    use nemesis::Target;
    use nemesis::fault::script::Verb;

    use super::*;

    /// Has `node` accept 100 requests, and returns how many of them are compared.
    fn compared_at(load: &mut ScenarioLoad, node: usize) -> usize {
        let context = Context::at(0, node, node);
        for _ in 0..100 {
            if let Next::Invoke { invocation, .. } = load.next(context) {
                load.update(context, &invocation, &Outcome::DONE);
            }
        }
        load.take_responses().len()
    }

    #[test]
    fn each_start_and_end_of_a_fault_gets_its_share_of_the_compared_sequences() {
        let sequence = vec![Request::default()];
        let compared = (0..12).map(|it| {
            (
                Owner {
                    round: 1,
                    sequence: it,
                },
                sequence.clone(),
            )
        });
        let requests = ScenarioRequests {
            compared: compared.collect(),
            others: vec![sequence],
        };
        let script = Script {
            name: String::new(),
            repeat: 2,
            steps: vec![Verb::Restart(Target::All).into()],
        };
        let changes = Arc::new(AtomicUsize::new(7));
        let mut load = ScenarioLoad::default();
        load.begin(requests, Some(0), Quota::new(&script, 12, changes.clone()));
        assert_eq!(compared_at(&mut load, 0), 0);
        for _ in 0..4 {
            changes.fetch_add(1, Ordering::Relaxed);
            assert_eq!(compared_at(&mut load, 1), 0);
            assert_eq!(compared_at(&mut load, 0), 3);
        }
        assert_eq!(load.take_other_keys(), Some((0, 888)));
    }
}
