//! What a proof is about: its operations, keys and values, by which log lines and messages are selected.

use std::collections::BTreeSet;

use checker::history::{Nanos, Operation, Value};
use ordeal_model::responses::Invoked;

use super::ReportInput;
use super::counterexample::{Look, ProofOperation, counterexample, shown};
use crate::explain::Diagnosis;

/// The most keys, and the most values, that are searched for.
const MOST_TERMS: usize = 20;

#[derive(Debug, Default)]
pub struct Subject {
    pub(super) operations: Vec<ProofOperation>,
    /// When the lost or missed write was invoked. Without one, the start of the failure.
    pub(super) focus: Nanos,
    pub(super) keys: BTreeSet<String>,
    /// The values that the operations wrote.
    pub(super) values: BTreeSet<String>,
}

impl Subject {
    pub fn of(input: &ReportInput<'_>, diagnosis: Option<&Diagnosis>) -> Self {
        let operations = shown(input, diagnosis);
        let missed = diagnosis.and_then(|it| Some(it.example.as_ref()?.write));
        let write = (operations.iter().find(|it| Some(it.id) == missed))
            .or_else(|| operations.iter().rfind(|it| it.look == Look::Effect))
            .or(operations.first());
        let focus = write.map(|it| it.invoked).or(diagnosis.map(|it| it.failure.0));
        let mut subject = Self {
            focus: focus.unwrap_or_default(),
            ..Self::default()
        };
        for operation in write.into_iter().chain(&operations) {
            if (operation.id.0 as usize) < input.history.len() {
                subject.add(input.history.operation(operation.id));
            }
        }
        Self {
            operations,
            ..subject
        }
    }

    fn add(&mut self, operation: Operation<'_>) {
        add_terms(&mut self.keys, &operation.key().unwrap_or_default());
        let input = operation.input();
        match (operation.f(), input.as_list()) {
            ("cas", Some([_, new])) => add_terms(&mut self.values, new),
            ("txn", Some(steps)) => {
                for step in steps {
                    if let Some([_, key, value]) = step.as_list() {
                        add_terms(&mut self.keys, key);
                        add_terms(&mut self.values, value);
                    }
                }
            }
            _ => add_terms(&mut self.values, &input),
        }
    }

    /// The operations that a report lists: these, and those of the checker's counterexample.
    pub fn invocations(&self, input: &ReportInput<'_>) -> Vec<Invoked> {
        let checked = counterexample(input).into_iter().flat_map(|it| &it.operations);
        let shown = self.operations.iter().map(|it| (it.process, it.invoked));
        shown
            .chain(checked.map(|it| (it.process.0, it.invoked_at)))
            .collect()
    }
}

/// Adds the strings and integers in a value.
fn add_terms(terms: &mut BTreeSet<String>, value: &Value) {
    match value {
        _ if terms.len() >= MOST_TERMS => {}
        Value::Str(text) if !text.is_empty() => terms.extend([text.to_string()]),
        Value::Int(number) => terms.extend([number.to_string()]),
        Value::List(items) => items.iter().for_each(|it| add_terms(terms, it)),
        Value::Map(entries) => entries.iter().for_each(|(_, it)| add_terms(terms, it)),
        _ => {}
    }
}
