//! The grow-only set model.

use std::collections::BTreeSet;

use rustc_hash::FxHashSet;

use super::shared::Elements;
use super::{Collection, General, Invocation, Model, Observed};
use crate::history::Value;

/// `add` x, `read` -> [x...] in any order.
#[derive(Clone, Debug)]
pub(crate) struct Set {
    init: Elements,
}

impl Set {
    /// The set domain with the given initial elements. Nil counts as the empty set.
    pub(crate) fn domain(init: &Value) -> Result<General<Set>, String> {
        let elements = match init {
            Value::Nil => &[][..],
            other => other
                .as_list()
                .ok_or_else(|| format!("a set's initial value must be a list, not {other}"))?,
        };
        let elements: BTreeSet<Value> = elements.iter().cloned().collect();
        let init = Value::List(elements.iter().cloned().collect());
        let model = Set {
            init: elements.into_iter().collect(),
        };
        Ok(General {
            flaw,
            collection: Some(Collection::Set),
            ..General::new("set", model, &["add", "read"], init)
        })
    }
}

fn flaw(operation: &Invocation) -> Option<&'static str> {
    match (&*operation.f, &operation.result) {
        ("read", Observed::Ok(Value::List(_) | Value::Nil, _) | Observed::Unknown) | ("add", _) => None,
        _ => Some("no argument and returns a list"),
    }
}

impl Model for Set {
    type State = Elements;

    fn init(&self) -> Elements {
        self.init.clone()
    }

    fn step(&self, elements: &Elements, operation: &Invocation) -> Option<Elements> {
        match (&*operation.f, &operation.result) {
            ("add", _) => {
                let mut grown = elements.clone();
                if !grown.contains(&operation.input) {
                    grown.put(operation.input.clone());
                }
                Some(grown)
            }
            (_, Observed::Ok(seen, _)) => {
                let seen = seen.items();
                // Cheap checks first: most mismatching reads are too short or soon show an absent element.
                let possible =
                    seen.len() >= elements.len() && seen.iter().all(|seen| elements.contains(seen));
                let all = || seen.iter().collect::<FxHashSet<_>>().len() == elements.len();
                (possible && all()).then(|| elements.clone())
            }
            _ => Some(elements.clone()),
        }
    }

    fn size(&self, elements: &Elements) -> usize {
        size_of_val(elements) + elements.size()
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        operation.f == "read"
    }

    fn always_possible(&self, operation: &Invocation) -> bool {
        operation.f == "add"
    }

    fn only_grows(&self, _operation: &Invocation) -> bool {
        true
    }

    fn outgrown(&self, elements: &Elements, operation: &Invocation) -> bool {
        match &operation.result {
            Observed::Ok(seen, _) if operation.f == "read" => {
                let seen: FxHashSet<&Value> = seen.items().iter().collect();
                elements.len() > seen.len() || elements.iter().any(|element| !seen.contains(element))
            }
            _ => false,
        }
    }

    fn describe(&self, elements: &Elements) -> String {
        let elements = elements.iter().cloned().collect();
        format!("the set is {}", Value::List(elements))
    }
}
