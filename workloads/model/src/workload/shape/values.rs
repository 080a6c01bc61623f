//! Replaces the values that a load writes: by long ones that can be searched for, or by those that a store allows.

use checker::history::Value;

use crate::generator::{Context, Generator, Invocation, Next, Unused};
use crate::system::Outcome;
use crate::workload::Load;

/// The values that are long enough to be searched for in a node's files. They fit into 24 bits.
pub const SEARCHABLE: std::ops::Range<i64> = 1_000_000..10_000_000;
/// The step between successive searchable values, modulo the size of [`SEARCHABLE`]. It is coprime to that size, so
/// every value is used once before any repeats. It is also near 0.618 times that size (the golden section), which
/// spreads the values evenly, so that a run's values differ in more than their last digit. That matters because base64
/// can blend the last digit with the next byte.
const STRIDE: i64 = 5_562_307;

/// Which values a load writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Values {
    /// A new searchable value for each write.
    Searchable,
    /// Values from 1 to this. They repeat, which suits only a load that writes each key once.
    UpTo(i64),
}

struct Revalued {
    load: Box<dyn Load>,
    values: Values,
    written: i64,
}

/// Wraps `load` so that it writes `values` instead of its own. Each operation of `load` must use a single key, and the
/// expected value of each cas must come from earlier outcomes, because the load's own values are never written.
pub fn with_values(load: Box<dyn Load>, values: Values) -> Box<dyn Load> {
    Box::new(Revalued {
        load,
        values,
        written: 0,
    })
}

impl Revalued {
    fn value(&mut self) -> i64 {
        self.written += 1;
        let count = SEARCHABLE.end - SEARCHABLE.start;
        match self.values {
            Values::Searchable => SEARCHABLE.start + self.written % count * STRIDE % count,
            Values::UpTo(largest) => 1 + self.written % largest,
        }
    }
}

impl Generator for Revalued {
    fn next(&mut self, context: Context) -> Next {
        let mut next = self.load.next(context);
        if let Next::Invoke { invocation, .. } = &mut next {
            match (invocation.f, &mut invocation.value) {
                ("set" | "add", value) => *value = Value::Int(self.value()),
                ("append", value) => *value = format!("{},", self.value()).into(),
                ("cas", Value::List(pair)) => pair[1] = Value::Int(self.value()),
                _ => {}
            }
        }
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.load.update(context, invocation, outcome);
    }
}

impl Load for Revalued {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        let reserved = self.load.reserve(wanted)?;
        Some(match wanted {
            Unused::Key => reserved,
            Unused::Value(_) => self.value(),
        })
    }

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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::system::System;
    use crate::workload::{LoadOptions, Workload};

    /// Draws operations from a workload. Returns the values that they write, and the values that the cas operations
    /// expect.
    fn drawn(workload: &str, values: Values) -> (Vec<i64>, Vec<i64>) {
        let system = System::find("kvnode").expect("built in");
        let options = LoadOptions::for_system(&system, 1, 10, 400);
        let mut load = with_values((Workload::named(workload).expect("known").load)(&options), values);
        let (context, mut written, mut expected) = (Context::at(0, 0, 0), Vec::new(), Vec::new());
        for _ in 0..20_000 {
            let Next::Invoke { invocation, .. } = load.next(context) else {
                panic!("the load never waits");
            };
            match &invocation.value {
                Value::List(pair) => {
                    expected.extend(pair[0].as_int());
                    written.extend(pair[1].as_int());
                }
                value => written.extend(value.as_int()),
            }
            load.update(context, &invocation, &Outcome::DONE);
        }
        (written, expected)
    }

    #[test]
    fn searchable_values_differ_before_their_last_digit_and_are_expected_by_cas() {
        let (written, expected) = drawn("cas-register", Values::Searchable);
        assert!(written.iter().all(|it| SEARCHABLE.contains(it)));
        assert_eq!(
            BTreeSet::from_iter(written.iter().map(|it| it / 10)).len(),
            written.len()
        );
        let written = BTreeSet::from_iter(written);
        assert!(expected.len() > 1000 && expected.iter().all(|it| written.contains(it)));
    }

    #[test]
    fn limited_values_stay_within_their_range() {
        let (written, _) = drawn("write-once", Values::UpTo(255));
        assert_eq!(BTreeSet::from_iter(written), BTreeSet::from_iter(1..=255));
    }
}
