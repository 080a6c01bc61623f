//! Finds what each append was applied to, so that it can be written as a cas.
//!
//! An observed string is a written value followed by appended suffixes. If it splits into these in only one way, it shows
//! the register's value before and after each of those appends, in every possible linearization.

use std::collections::BTreeSet;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::convert::ConvertError;
use crate::history::Value;
use crate::model::appended;

/// The appends to one key.
pub(super) struct Appends {
    init: Value,
    /// The values that appends may start from (the initial value and the written ones), keyed by their text.
    bases: FxHashMap<String, FxHashSet<Value>>,
    /// The values before and after the append of each suffix, once they are known.
    steps: FxHashMap<String, Option<(Value, Value)>>,
    /// The lengths of the bases and the suffixes.
    lengths: BTreeSet<usize>,
}

fn text(value: &Value) -> String {
    appended(value, &Value::Nil)
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

fn ambiguous(what: String) -> ConvertError {
    ConvertError::Unsayable(format!(
        "Knossos has no append, and {what}, so the appends cannot be rewritten as cas; use --to edn"
    ))
}

impl Appends {
    pub(super) fn new(init: &Value) -> Appends {
        let mut appends = Appends {
            init: init.clone(),
            bases: FxHashMap::default(),
            steps: FxHashMap::default(),
            lengths: BTreeSet::new(),
        };
        appends.add_base(init);
        appends
    }

    pub(super) fn init(&self) -> &Value {
        &self.init
    }

    pub(super) fn add_base(&mut self, value: &Value) {
        let text = text(value);
        self.lengths.insert(text.len());
        self.bases.entry(text).or_default().insert(value.clone());
    }

    pub(super) fn add_suffix(&mut self, suffix: &Value, index: u64) -> Result<(), ConvertError> {
        let text = text(suffix);
        self.lengths.insert(text.len());
        match text.is_empty() || self.steps.insert(text, None).is_some() {
            true => Err(ambiguous(format!(
                "event {index} appends an empty or repeated value"
            ))),
            false => Ok(()),
        }
    }

    /// The values before and after the append of `suffix`, if an observed value includes it.
    pub(super) fn step(&self, suffix: &Value) -> Option<&(Value, Value)> {
        self.steps.get(&text(suffix))?.as_ref()
    }

    /// Records the appends that built `observed`, and returns the value that they started from.
    ///
    /// Each append keeps the first before and after values that were found for it. If `observed` shows the same
    /// append at another position, the history is invalid. The converted history is then invalid too, because no cas
    /// produces `observed`.
    pub(super) fn explain(&mut self, observed: &Value, certain: bool) -> Result<Option<Value>, ConvertError> {
        let Some(whole) = observed.as_str().filter(|_| !self.steps.is_empty()) else {
            return Ok(None);
        };
        // For each prefix: in how many ways it can be built, and where its last suffix starts in one of them.
        let mut ways: Vec<(usize, Option<usize>)> = vec![(0, None); whole.len() + 1];
        for &length in &self.lengths {
            if let Some(bases) = whole.get(..length).and_then(|prefix| self.bases.get(prefix)) {
                ways[length].0 = match length == whole.len() {
                    true => usize::from(bases.contains(observed)),
                    false => bases.len(),
                };
            }
        }
        for start in 0..whole.len() {
            let count = ways[start].0;
            if count == 0 {
                continue;
            }
            for end in self.lengths.iter().map(|length| start + length) {
                if whole
                    .get(start..end)
                    .is_some_and(|suffix| self.steps.contains_key(suffix))
                {
                    ways[end] = (ways[end].0.saturating_add(count), Some(start));
                }
            }
        }
        let unclear = || {
            ambiguous(format!(
                "the history does not show how {} was built",
                observed.json_text()
            ))
        };
        if ways[whole.len()].0 > 1 {
            return Err(unclear());
        }
        let (mut end, mut base) = (whole.len(), None);
        while let Some(start) = ways[end].1 {
            if ways[start].1.is_none() {
                base = self.bases[&whole[..start]].iter().next().cloned();
            }
            let step = self.steps.get_mut(&whole[start..end]).expect("matched above");
            if step.is_none() {
                if !certain {
                    return Err(unclear());
                }
                let before = base.clone().unwrap_or_else(|| whole[..start].into());
                *step = Some((before, whole[..end].into()));
            }
            end = start;
        }
        Ok(base)
    }
}
