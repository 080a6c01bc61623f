//! A user's own workload: a program that generates operations and checks them with a model, invariants or both.
//!
//! The protocol is in `docs/reference/own-workloads.md`. A program that crashes, hangs or is not deterministic yields a
//! [`ProgramError`], never a verdict: a second process must repeat every response that a verdict rests on.

mod check;
mod error;
mod generate;
mod invariants;
mod model;
mod process;
mod violation;

use std::fmt;
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;

use crate::history::Value;
use process::{Process, Request};

pub use error::ProgramError;
pub use generate::Generated;
pub use violation::{Violation, message, rejection, violations};

/// The version of the protocol.
const VERSION: u64 = 1;

/// What a program says about itself when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Greeting {
    ordeal: u64,
    /// The requests that it handles.
    pub offers: Vec<Offer>,
    /// The functions of its operations.
    pub functions: Vec<String>,
    /// Those of the functions that never change the state.
    #[serde(default, deserialize_with = "list_or_null")]
    pub reads: Vec<String>,
}

/// Go encodes an empty list as `null`.
fn list_or_null<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    Option::<Vec<String>>::deserialize(input).map(Option::unwrap_or_default)
}

/// A part of the protocol that a program implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Offer {
    /// It generates operations from a seed.
    Generate,
    /// It generates operations for after the faults are healed.
    Final,
    /// It has a model: `init` and `step`.
    Model,
    /// Its model also checks operations that failed with the error `mismatch`.
    Mismatch,
    /// It describes the model's states in words.
    Describe,
    /// It checks invariants over the whole history.
    Invariants,
}

/// A running program. Every method blocks. Dropping it stops its processes.
pub struct Program {
    command: Box<dyn Fn() -> Command + Send + Sync>,
    timeout: Duration,
    greeting: Greeting,
    first: Process,
    /// The process that repeats requests, once one was needed.
    second: Option<Process>,
}

impl Program {
    /// The default time that a program has for one response.
    pub const TIMEOUT: Duration = Duration::from_secs(30);

    /// Starts a program and reads its greeting. `command` is called once more when a history is checked. The
    /// program inherits standard error unless `command` redirects it, and finds the Python helper on `PYTHONPATH`.
    ///
    /// # Errors
    /// If the program cannot be started, or sends no valid greeting within `timeout`.
    pub fn start(
        command: impl Fn() -> Command + Send + Sync + 'static,
        timeout: Duration,
    ) -> Result<Program, ProgramError> {
        let (first, line) = Process::start(command(), timeout)?;
        Ok(Program {
            command: Box::new(command),
            timeout,
            greeting: Greeting::parse(&line)?,
            first,
            second: None,
        })
    }

    /// What the program offers.
    pub fn greeting(&self) -> &Greeting {
        &self.greeting
    }

    fn offers(&self, offer: Offer) -> bool {
        self.greeting.offers.contains(&offer)
    }

    /// Sends requests to the second process.
    fn repeat(&mut self, requests: &[Request]) -> Result<Vec<Value>, ProgramError> {
        let second = match &mut self.second {
            Some(second) => second,
            empty => {
                let mut command = (self.command)();
                // The first process has printed the warnings about these requests.
                command.env("ORDEAL_REPEATS", "1");
                empty.insert(Process::start(command, self.timeout)?.0)
            }
        };
        second.exchange(requests)
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Program").field(&self.greeting).finish()
    }
}

impl Greeting {
    fn parse(line: &str) -> Result<Greeting, ProgramError> {
        let refuse = |problem: &str| ProgramError::protocol("its greeting", problem, line);
        let greeting: Greeting = serde_json::from_str(line).map_err(|error| refuse(&error.to_string()))?;
        if greeting.ordeal != VERSION {
            return Err(refuse(&format!("\"ordeal\" must be {VERSION}")));
        }
        if greeting.functions.is_empty() {
            return Err(refuse("\"functions\" must list the functions of its operations"));
        }
        if let Some(f) = greeting.reads.iter().find(|f| !greeting.functions.contains(f)) {
            return Err(refuse(&format!("{f:?} is in \"reads\" but not in \"functions\"")));
        }
        Ok(greeting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_is_an_empty_list_but_a_missing_field_is_not() {
        let greeting = r#"{"ordeal":1,"offers":["model"],"functions":["book"],"reads":null}"#;
        assert!(Greeting::parse(greeting).expect("a greeting").reads.is_empty());
        let request = Request(String::new());
        let response = Value::from_json(r#"{"states":null,"operations":0}"#).expect("JSON");
        assert!(request.list(&response, "states").expect("a list").is_empty());
        assert!(request.list(&response, "operations").is_err());
        assert!(request.list(&response, "violations").is_err());
    }
}
