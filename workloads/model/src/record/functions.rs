//! `functions.json`: which of the traced functions a run, or a whole hunt, has reached.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use nemesis::fault::Function;
use serde::{Deserialize, Serialize};

use super::folder::write_whole;

pub const FILE: &str = "functions.json";
const VERSION: u32 = 1;

/// How far a test got with a function. Each step includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reach {
    NeverRan,
    Ran,
    Held,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TracedFunction {
    #[serde(flatten)]
    pub function: Function,
    pub reach: Reach,
}

/// The contents of the file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FunctionCoverage {
    version: u32,
    pub pattern: String,
    /// Why no function could be traced.
    pub(crate) unavailable: Option<String>,
    /// The functions that match the pattern.
    pub functions: Vec<TracedFunction>,
}

impl FunctionCoverage {
    /// `traced` has each function and whether it ran, or the reason why there are none.
    pub fn new(
        pattern: &str,
        traced: Result<Vec<(Function, bool)>, String>,
        held: &BTreeSet<String>,
    ) -> Self {
        let unavailable = traced.as_ref().err().cloned();
        let functions = traced.into_iter().flatten().map(|(function, has_run)| {
            let reach = match has_run {
                _ if held.contains(&function.name) => Reach::Held,
                true => Reach::Ran,
                false => Reach::NeverRan,
            };
            TracedFunction { function, reach }
        });
        Self {
            version: VERSION,
            pattern: pattern.to_owned(),
            unavailable,
            functions: functions.collect(),
        }
    }

    /// Reads the file in `folder`, if it has one.
    pub fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(folder.join(FILE)).ok()?).ok()
    }

    pub fn write(&self, folder: &Path) -> Result<()> {
        write_whole(&folder.join(FILE), &serde_json::to_vec(self)?)
    }

    /// Combines the coverage of two tests of the same program, keeping the furthest [`Reach`] of each function.
    pub fn merged(mut self, other: Self) -> Self {
        let mut all = Vec::from_iter(self.functions.into_iter().chain(other.functions));
        all.sort_by_key(|it| it.reach);
        let furthest = BTreeMap::from_iter(all.into_iter().map(|it| (it.function.name.clone(), it)));
        self.functions = furthest.into_values().collect();
        self.unavailable = self.unavailable.and(other.unavailable);
        self
    }

    /// How many functions have got at least this far.
    pub fn count(&self, reach: Reach) -> usize {
        self.functions.iter().filter(|it| it.reach >= reach).count()
    }

    /// One line for the terminal.
    pub fn line(&self) -> String {
        match &self.unavailable {
            Some(why) => format!("none can be held: {why}"),
            None => format!(
                "{} of the {} that match `{}` ran, and {} were held",
                self.count(Reach::Ran),
                self.functions.len(),
                self.pattern,
                self.count(Reach::Held)
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(ran: &[&str], held: &[&str]) -> FunctionCoverage {
        let function = |name: &str| Function {
            name: name.to_owned(),
            file: None,
            line: None,
        };
        let traced = ["append", "install", "vote"].map(|name| (function(name), ran.contains(&name)));
        let held = held.iter().map(ToString::to_string).collect();
        FunctionCoverage::new("raft", Ok(traced.into()), &held)
    }

    #[test]
    fn merge_keeps_the_furthest_reach_of_each_function() {
        let (first, second) = (run(&["append"], &["append"]), run(&["append", "vote"], &[]));
        let failed = FunctionCoverage::new("raft", Err("no node started".to_owned()), &BTreeSet::new());
        assert_eq!(failed.line(), "none can be held: no node started");
        assert_eq!(
            failed.merged(first).merged(second).line(),
            "2 of the 3 that match `raft` ran, and 1 were held"
        );
    }
}
