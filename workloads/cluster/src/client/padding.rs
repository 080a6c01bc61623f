//! Makes the values of registers large on their way to the store. The history keeps the workload's own numbers.

use std::sync::LazyLock;

use checker::history::Value;
use ordeal_model::{Invocation, LARGEST_VALUE, Outcome, PADDING, System};
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::ChaCha8Rng;

/// Each value takes another part of it, so that a mix of two values is noticed.
static FILLER: LazyLock<String> = LazyLock::new(|| {
    Alphanumeric
        .sample_string(&mut ChaCha8Rng::seed_from_u64(0), 1 << 16)
        .repeat(2 * (LARGEST_VALUE >> 16))
});

#[derive(Clone, Copy)]
pub(super) struct Padding {
    bytes: usize,
    /// They are added to the multiples of this.
    every: i64,
}

impl Padding {
    pub(super) fn of(system: &System) -> Option<Self> {
        let text = system.params.get(PADDING)?;
        let (bytes, every) = text.split_once('/').unwrap_or((text, "1"));
        Some(Self {
            bytes: bytes.parse().ok()?,
            every: every.parse().ok()?,
        })
    }

    fn padded(self, value: &Value) -> Value {
        match value {
            Value::Int(number) if number % self.every == 0 => {
                let start = (*number as usize).wrapping_mul(7919) % LARGEST_VALUE;
                format!("{number}x{}", &FILLER[start..start + self.bytes]).into()
            }
            Value::List(pair) => Value::List(pair.iter().map(|it| self.padded(it)).collect()),
            other => other.clone(),
        }
    }

    pub(super) fn enter(self, mut invocation: Invocation) -> Invocation {
        if matches!(invocation.f, "set" | "cas") {
            invocation.value = self.padded(&invocation.value);
        }
        invocation
    }

    /// A damaged value stays as it is, so that the checker rejects it.
    pub(super) fn leave(self, mut outcome: Outcome) -> Outcome {
        if let Outcome::Ok {
            value: Some(value), ..
        }
        | Outcome::Mismatch { current: Some(value) } = &mut outcome
            && let Some(number) = value
                .as_str()
                .and_then(|text| text.split_once('x')?.0.parse::<i64>().ok())
            && self.padded(&Value::Int(number)) == *value
        {
            *value = Value::Int(number);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_value_loses_its_padding() {
        let padding = Padding { bytes: 100, every: 1 };
        let [one, two] = [1, 2].map(|it| padding.enter(Invocation::new("set", "k", Value::Int(it))).value);
        let [one, two] = [&one, &two].map(|it| it.as_str().expect("a string"));
        assert_eq!(
            padding.leave(Outcome::told(Value::from(one))),
            Outcome::told(Value::Int(1))
        );
        for damaged in [one[..99].to_owned(), [&one[..50], &two[50..]].concat()] {
            let read = Outcome::told(Value::from(damaged));
            assert_eq!(padding.leave(read.clone()), read);
        }
    }
}
