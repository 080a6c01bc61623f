//! The values that an operation read, failed to match, wrote or added.

use std::str::FromStr;

use super::{Invocation, Observed};
use crate::history::Value;
use crate::verdict::ModelName;

/// What an operation implies about the value of its subhistory. Ordering constraints between operations follow from
/// this without a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Effect {
    /// The value that the operation observed.
    pub(crate) saw: Option<Value>,
    /// A value that the operation found not to be current.
    pub(crate) missed: Option<Value>,
    /// The value after the operation, if it is independent of the previous value.
    pub(crate) made: Option<Value>,
    /// What the operation appended or added to the previous value.
    pub(crate) added: Option<Value>,
}

impl Effect {
    /// The effect of an operation. It is empty for models other than registers and sets.
    pub(crate) fn of(model: &str, call: &Invocation) -> Effect {
        match ModelName::from_str(model) {
            Ok(ModelName::Register | ModelName::CasRegister | ModelName::Kv) => Effect::on_register(call),
            Ok(ModelName::Set) => Effect::on_set(call),
            _ => Effect::default(),
        }
    }

    /// Whether the operation replaced the value that it observed with a different one.
    pub(crate) fn exchanged(&self) -> bool {
        self.saw.is_some() && self.made.is_some() && self.saw != self.made
    }

    fn on_register(call: &Invocation) -> Effect {
        let mut effect = Effect::default();
        let pair = call.input.as_list().and_then(|pair| match pair {
            [expected, new] => Some((expected.clone(), new.clone())),
            _ => None,
        });
        match (&*call.f, &call.result, pair) {
            ("get", Observed::Ok(seen, _), _) => effect.saw = Some(seen.clone()),
            ("set", ..) => effect.made = Some(call.input.clone()),
            ("delete", ..) => effect.made = Some(Value::Nil),
            ("append", ..) => effect.added = Some(call.input.clone()),
            ("cas", Observed::Mismatch(Some(current)), _) => effect.saw = Some(current.clone()),
            // A cas that fails on the revision may still have found the expected value.
            ("cas", Observed::Mismatch(None), Some((expected, _))) if call.asked_rev.is_none() => {
                effect.missed = Some(expected);
            }
            // A cas from a value to itself changes nothing. If it is indeterminate, it also observes nothing.
            ("cas", result, Some((expected, new))) if expected == new && call.asked_rev.is_none() => {
                effect.saw = matches!(result, Observed::Ok(..)).then_some(expected);
            }
            ("cas", Observed::Unknown | Observed::Ok(..), Some((expected, new))) => {
                // A cas by revision need not specify an expected value.
                if call.asked_rev.is_none() || !expected.is_nil() {
                    effect.saw = Some(expected);
                }
                effect.made = Some(new);
            }
            _ => {}
        }
        effect
    }

    fn on_set(call: &Invocation) -> Effect {
        let mut effect = Effect::default();
        match (&*call.f, &call.result) {
            ("add", _) => effect.added = Some(call.input.clone()),
            ("read", Observed::Ok(Value::Nil, _)) => effect.saw = Some(Value::List(Vec::new())),
            ("read", Observed::Ok(seen, _)) => effect.saw = Some(seen.clone()),
            _ => {}
        }
        effect
    }
}
