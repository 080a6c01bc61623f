//! A program's model, with its states interned and its steps cached.
//!
//! A step may have several next states, so the search works on the set of all possible states.

use std::panic;
use std::sync::{Mutex, MutexGuard};

use itertools::Itertools;
use rustc_hash::FxHashMap;

use super::process::Request;
use super::{Offer, Program, ProgramError};
use crate::FxIndexSet;
use crate::history::HistoryError;
use crate::history::{Flaw, History, Moments, Operation, Outcome, Value};
use crate::model::{Domain, General, Guarded, Invocation, Model, ModelFailure, Observed};
use crate::search::{Compile, DynMachine, Problem, compile_general};
use crate::sort::ColdSort;
use crate::verdict::ModelName;

/// The approximate size of an entry of a table, in bytes.
const ENTRY: u64 = 96;
/// The number of steps that the second process is sent at once.
const BATCH: usize = 1024;

/// Why a search was abandoned.
pub(super) enum Interruption {
    Failed(ProgramError),
    /// The cache exceeded the memory limit.
    Full,
    /// For the first time, a step had several next states. A read can then narrow down the set of possible states, so
    /// the search must restart without treating reads as read-only.
    Branched,
}

/// Interns JSON texts, giving each distinct text a number.
#[derive(Default)]
struct Texts {
    texts: FxIndexSet<String>,
    bytes: u64,
}

impl Texts {
    fn number(&mut self, text: String) -> u32 {
        let bytes = ENTRY + 2 * text.len() as u64;
        let (number, is_new) = self.texts.insert_full(text);
        self.bytes += if is_new { bytes } else { 0 };
        number as u32
    }

    fn text(&self, number: u32) -> &str {
        &self.texts[number as usize]
    }

    fn list(&self, numbers: &[u32]) -> String {
        format!(
            "[{}]",
            numbers.iter().map(|&number| self.text(number)).format(",")
        )
    }
}

/// The response to a step.
struct Step {
    /// The next states, sorted.
    states: Vec<u32>,
    /// Why there are none.
    reason: Option<String>,
}

/// The responses of a program during one check. The initial state has the number 0.
pub(super) struct Cache<'p> {
    program: &'p mut Program,
    pub(super) init: Value,
    states: Texts,
    operations: FxIndexSet<Invocation>,
    steps: FxHashMap<(u32, u32), Step>,
    /// The approximate size of `operations` and `steps`, in bytes.
    bytes: u64,
    memory_limit: u64,
    has_branched: bool,
    pub(super) interruption: Option<Interruption>,
}

fn operation_json(operation: &Invocation) -> String {
    let (f, value) = (
        serde_json::Value::from(&*operation.f),
        operation.input.json_text(),
    );
    let (kind, result) = match &operation.result {
        Observed::Ok(result, _) => ("ok", Some(result)),
        Observed::Mismatch(current) => ("fail", current.as_ref()),
        Observed::Unknown => ("info", None),
    };
    let result = result.map_or_else(String::new, |it| format!(r#","result":{}"#, it.json_text()));
    format!(r#"{{"type":"{kind}","f":{f},"value":{value}{result}}}"#)
}

fn observes(reads: &[String], operation: &Invocation) -> bool {
    matches!(operation.result, Observed::Mismatch(_)) || reads.iter().any(|read| **read == *operation.f)
}

fn init_request() -> Request {
    Request(r#""f":"init""#.to_owned())
}

fn initial_state(response: &Value) -> Result<Value, ProgramError> {
    let state = response.field("state").cloned();
    state.ok_or_else(|| init_request().refuse("\"state\" is missing", response))
}

impl<'p> Cache<'p> {
    pub(super) fn new(program: &'p mut Program, memory_limit: u64) -> Result<Cache<'p>, ProgramError> {
        let init = initial_state(&program.first.call(&init_request())?)?;
        let mut states = Texts::default();
        states.number(init.json_text());
        Ok(Cache {
            program,
            init,
            states,
            operations: FxIndexSet::default(),
            steps: FxHashMap::default(),
            bytes: 0,
            memory_limit,
            has_branched: false,
            interruption: None,
        })
    }

    fn number(&mut self, operation: &Invocation) -> u32 {
        if let Some(known) = self.operations.get_index_of(operation) {
            return known as u32;
        }
        self.bytes += 2 * (ENTRY + operation.input.bytes() as u64);
        self.operations.insert_full(operation.clone()).0 as u32
    }

    fn request(&self, (state, operation): (u32, u32)) -> Request {
        let (state, operation) = (self.states.text(state), &self.operations[operation as usize]);
        Request(format!(
            r#""f":"step","state":{state},"operation":{}"#,
            operation_json(operation)
        ))
    }

    fn parse(&mut self, request: &Request, response: &Value) -> Result<Step, ProgramError> {
        let states = request.list(response, "states")?.iter();
        let mut states: Vec<u32> = states
            .map(|state| self.states.number(state.json_text()))
            .collect();
        states.sort_unstable();
        states.dedup();
        let reason = response
            .field("reason")
            .and_then(Value::as_str)
            .map(str::to_owned);
        Ok(Step { states, reason })
    }

    fn step(&mut self, state: u32, operation: u32) -> Result<&Step, ProgramError> {
        if !self.steps.contains_key(&(state, operation)) {
            let request = self.request((state, operation));
            let response = self.program.first.call(&request)?;
            let step = self.parse(&request, &response)?;
            let is_read = observes(&self.program.greeting.reads, &self.operations[operation as usize]);
            if is_read && step.states.iter().any(|&next| next != state) {
                return Err(request.refuse(
                    "a mismatch, or a function in \"reads\", must not change the state",
                    &response,
                ));
            }
            self.bytes += ENTRY + step.reason.as_ref().map_or(0, String::len) as u64;
            self.steps.insert((state, operation), step);
        }
        Ok(&self.steps[&(state, operation)])
    }

    /// The cached steps, the newest operations first.
    fn cached(&self) -> Vec<(u32, u32)> {
        let mut steps: Vec<(u32, u32)> = self.steps.keys().copied().collect();
        steps.cold_sort_by_key(|&(state, operation)| std::cmp::Reverse((operation, state)));
        steps
    }

    /// Sends every cached step to the second process and requires the same responses. The steps are sent in a
    /// different order, which exposes any state that the program keeps between requests.
    pub(super) fn require_determinism(&mut self) -> Result<(), ProgramError> {
        let init = initial_state(&self.program.repeat(&[init_request()])?[0])?;
        if init != self.init {
            return Err(init_request().differs(&self.init.json_text(), &init.json_text()));
        }
        for batch in self.cached().chunks(BATCH) {
            let requests: Vec<Request> = batch.iter().map(|&step| self.request(step)).collect();
            let responses = self.program.repeat(&requests)?;
            for ((step, request), response) in batch.iter().zip(&requests).zip(&responses) {
                let second = self.parse(request, response)?.states;
                let first = &self.steps[step].states;
                if *first != second {
                    return Err(request.differs(&self.states.list(first), &self.states.list(&second)));
                }
            }
        }
        Ok(())
    }

    /// Requires that an indeterminate operation can reach every state that it reached with a known result. Otherwise
    /// the model takes a missing result for a wrong one, and would call a correct system invalid.
    pub(super) fn require_indeterminate_steps(&mut self) -> Result<(), ProgramError> {
        for (state, operation) in self.cached() {
            let mut reached = self.steps[&(state, operation)].states.clone();
            reached.retain(|&next| next != state);
            if reached.is_empty() {
                continue;
            }
            let unknown = self.number(&Invocation {
                result: Observed::Unknown,
                ..self.operations[operation as usize].clone()
            });
            let allowed = self.step(state, unknown)?.states.clone();
            if let Some(&missing) = reached.iter().find(|next| !allowed.contains(next)) {
                return Err(ProgramError::Unfit(format!(
                    "the model mishandles indeterminate operations: {} leads to {}, but without its result only to \
                     {}; for an operation of type \"info\", return every state that any result could lead to",
                    self.request((state, operation)).quoted(),
                    self.states.text(missing),
                    self.states.list(&allowed),
                )));
            }
        }
        Ok(())
    }

    fn next_states(&mut self, states: &[u32], operation: &Invocation) -> Result<Vec<u32>, Interruption> {
        let operation = self.number(operation);
        let mut next = Vec::new();
        for &state in states {
            next.extend_from_slice(&self.step(state, operation).map_err(Interruption::Failed)?.states);
        }
        next.sort_unstable();
        next.dedup();
        if self.bytes + self.states.bytes > self.memory_limit {
            return Err(Interruption::Full);
        }
        if next.len() > 1 && !std::mem::replace(&mut self.has_branched, true) {
            return Err(Interruption::Branched);
        }
        Ok(next)
    }

    fn describe(&mut self, state: u32) -> Result<String, ProgramError> {
        let state = self.states.text(state);
        if !self.program.offers(Offer::Describe) {
            return Ok(format!("the state is {state}"));
        }
        let request = Request(format!(r#""f":"describe","state":{state}"#));
        let response = self.program.first.call(&request)?;
        let text = response.field("text").and_then(Value::as_str).map(str::to_owned);
        text.ok_or_else(|| request.refuse("\"text\" must be a string", &response))
    }
}

/// The program's model, queried through the cache.
pub(super) struct Remote<'c, 'p> {
    cache: &'c Mutex<Cache<'p>>,
    /// The functions that the search may treat as read-only. `None` once a step has had several next states; see
    /// [`Interruption::Branched`].
    reads: Option<Vec<String>>,
    checks_mismatches: bool,
}

pub(super) fn locked<'c, 'p>(cache: &'c Mutex<Cache<'p>>) -> MutexGuard<'c, Cache<'p>> {
    cache.lock().expect("nothing panics with the lock")
}

impl<'p> Remote<'_, 'p> {
    /// Runs `work` on the cache. If it is interrupted, records the reason in the cache and unwinds out of the search.
    fn with<T>(&self, work: impl FnOnce(&mut Cache<'p>) -> Result<T, Interruption>) -> T {
        let mut cache = locked(self.cache);
        if cache.interruption.is_none() {
            match work(&mut cache) {
                Ok(result) => return result,
                Err(interruption) => cache.interruption = Some(interruption),
            }
        }
        drop(cache);
        let message = "the program was interrupted".to_owned();
        panic::resume_unwind(Box::new(ModelFailure { message }))
    }
}

impl Model for Remote<'_, '_> {
    /// The numbers of the possible states, sorted.
    type State = Vec<u32>;

    fn init(&self) -> Vec<u32> {
        vec![0]
    }

    fn step(&self, states: &Vec<u32>, operation: &Invocation) -> Option<Vec<u32>> {
        Some(self.with(|cache| cache.next_states(states, operation))).filter(|next| !next.is_empty())
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        self.reads
            .as_ref()
            .is_some_and(|reads| observes(reads, operation))
    }

    fn size(&self, states: &Vec<u32>) -> usize {
        size_of::<Vec<u32>>() + size_of_val(&states[..])
    }

    fn describe(&self, states: &Vec<u32>) -> String {
        const SHOWN: usize = 3;
        let mut shown = self.with(|cache| {
            let mut states = states.clone();
            states.cold_sort_by_key(|&state| cache.states.text(state));
            let shown = states.iter().take(SHOWN).map(|&state| cache.describe(state));
            shown.collect::<Result<Vec<_>, _>>().map_err(Interruption::Failed)
        });
        if states.len() > SHOWN {
            shown.push(format!("one of {} others", states.len() - SHOWN));
        }
        shown.join(", or ")
    }
}

/// The domain of a program's model.
pub(super) struct ProgramDomain<'c, 'p>(General<Remote<'c, 'p>>);

impl<'c, 'p> ProgramDomain<'c, 'p> {
    pub(super) fn new(cache: &'c Mutex<Cache<'p>>) -> Self {
        let known = locked(cache);
        let reads = (!known.has_branched).then(|| known.program.greeting.reads.clone());
        let checks_mismatches = known.program.offers(Offer::Mismatch);
        let model = Remote {
            cache,
            reads,
            checks_mismatches,
        };
        ProgramDomain(General::new(
            ModelName::Program.as_str(),
            model,
            &[],
            known.init.clone(),
        ))
    }
}

impl<'c, 'p> Domain for ProgramDomain<'c, 'p> {
    type Rules = Guarded<Remote<'c, 'p>>;

    fn rules(&self) -> &Self::Rules {
        self.0.rules()
    }

    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn init_value(&self) -> Value {
        self.0.init_value()
    }

    fn call(&self, operation: Operation<'_>, complete: bool) -> Result<Option<Invocation>, Flaw> {
        let is_mismatch = operation.outcome() == Outcome::Fail && operation.record().mismatched;
        if !(is_mismatch && complete && self.rules().checks_mismatches) {
            return self.0.call(operation, complete);
        }
        Ok(Some(Invocation {
            f: operation.f().to_owned().into(),
            input: operation.input(),
            asked_rev: None,
            result: Observed::Mismatch(operation.current()),
        }))
    }

    fn validate(&self, _history: &History) -> Result<(), HistoryError> {
        Ok(())
    }

    fn has_own_terms(&self) -> bool {
        true
    }

    fn rejection(&self, states: &Vec<u32>, call: &Invocation) -> Option<String> {
        self.rules().with(|cache| {
            let operation = cache.number(call);
            let steps = states
                .iter()
                .filter_map(|&state| cache.steps.get(&(state, operation)));
            Ok(steps.filter_map(|step| step.reason.clone()).min())
        })
    }
}

impl Compile for ProgramDomain<'_, '_> {
    type Compiled<'a>
        = Box<dyn DynMachine + 'a>
    where
        Self: 'a;

    fn compile<'a>(&'a self, history: &'a History, moments: &Moments<'a>) -> Problem<Self::Compiled<'a>> {
        compile_general(self, history, moments)
    }
}
