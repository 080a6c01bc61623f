//! A function of a store's program, and the patterns that select functions.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::symbols::plain_name;

/// A function at which a thread can be held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Function {
    /// Its full name, which a rebuild does not change.
    pub name: String,
    /// Its source file, if the program has debug information.
    pub file: Option<String>,
    /// Its first line in that file.
    pub line: Option<u64>,
}

impl Function {
    /// Whether its name or its file contains `pattern`, in which `*` matches any text.
    pub fn matches(&self, pattern: &str) -> bool {
        let contains = |text: &String| {
            let mut parts = pattern.split('*');
            (parts.try_fold(text.as_str(), |rest, part| Some(rest.split_once(part)?.1))).is_some()
        };
        contains(&self.name) || self.file.as_ref().is_some_and(contains)
    }

    /// Returns the source file's base name and the line, such as `raft.go:1023`, if both are known.
    pub(crate) fn place(&self) -> Option<String> {
        let name = self.file.as_ref()?.rsplit('/').next()?;
        Some(format!("{name}:{}", self.line?))
    }
}

/// The names in `all` that a plan means by `name`: itself, or else the same function in Rust's other mangling.
pub fn functions_named(all: &[(Function, bool)], name: &str) -> BTreeSet<String> {
    let (names, plain) = (all.iter().map(|(it, _)| &it.name), plain_name(name));
    match names.clone().any(|it| it == name) {
        true => BTreeSet::from([name.to_owned()]),
        false => names.filter(|it| plain_name(it) == plain).cloned().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_a_pattern_must_occur_in_order_in_the_name_or_the_file() {
        let function = Function {
            name: "example.org/raft.(*Log).append".to_owned(),
            file: Some("/src/wal/log.go".to_owned()),
            line: Some(3),
        };
        for pattern in ["*", "org/raft", "raft.(*Log)", "example*append", "wal/"] {
            assert!(function.matches(pattern), "{pattern}");
        }
        for pattern in ["append*example", "raft*log.go", "Raft"] {
            assert!(!function.matches(pattern), "{pattern}");
        }
    }
}
