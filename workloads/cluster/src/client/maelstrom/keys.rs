//! Integer keys for Maelstrom's `lin-kv` workload, whose typed nodes accept no others.

use std::collections::HashMap;

use ordeal_model::{Bindings, CallTemplate, System};

/// Keys other than `k0`, `k1`, ... are numbered from here, which leaves room within an `i32`.
const FIRST_OTHER: u32 = 1_000_000_000;

/// Gives each key of a history its own integer. `k17` is 17, so that a node's log can be read beside the history.
#[derive(Debug, Default)]
pub struct IntegerKeys {
    others: HashMap<String, usize>,
}

impl IntegerKeys {
    /// The mapping for a system that sends only `lin-kv` messages. Any other system gets `None`: its nodes were written
    /// for its system file, and accept keys by name.
    pub fn of(system: &System) -> Option<Self> {
        let is_lin_kv = |call: &CallTemplate| match call {
            CallTemplate::Command(words) => {
                let kind = words.first().map(|word| word.fill(&Bindings::new()));
                matches!(kind.as_deref(), Some("read" | "write" | "cas"))
            }
            _ => false,
        };
        let mut steps = system.operation.values().flat_map(|operation| &operation.steps);
        steps.all(|step| is_lin_kv(&step.call)).then(Self::default)
    }

    pub fn number(&mut self, key: &str) -> u64 {
        let number = key
            .strip_prefix('k')
            .and_then(|digits| digits.parse::<u32>().ok());
        if let Some(number) = number.filter(|number| *number < FIRST_OTHER && format!("k{number}") == key) {
            return number.into();
        }
        let next = self.others.len();
        u64::from(FIRST_OTHER) + *self.others.entry(key.to_owned()).or_insert(next) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_keys_get_different_numbers_and_keep_them() {
        let mut keys = IntegerKeys::default();
        let names = ["k7", "k07", "k+7", "k1000000000", "doctor", "k0", "k07", "k7"];
        let other = |place| u64::from(FIRST_OTHER) + place;
        assert_eq!(
            names.map(|name| keys.number(name)),
            [7, other(0), other(1), other(2), other(3), 0, other(0), 7]
        );
    }

    #[test]
    fn a_system_with_messages_of_its_own_keeps_key_names() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("node.toml");
        for (operation, kind, is_numbered) in [("set", "write", true), ("append", "append", false)] {
            let text = format!(
                "name = 'm'\ndriver = 'stdin-json'\nnode.command = ['node']\n[operation.{operation}]\n\
                 command = ['{kind}', 'key', '{{key}}', 'value', '{{value}}']\nrules = []"
            );
            std::fs::write(&path, text).expect("written");
            let system = System::open(&path).expect("valid");
            assert_eq!(IntegerKeys::of(&system).is_some(), is_numbered, "{kind}");
        }
    }
}
