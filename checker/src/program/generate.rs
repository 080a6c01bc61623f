//! Fetches the operations that a program generates.

use super::process::Request;
use super::{Offer, Program, ProgramError};
use crate::history::Value;

/// An operation that a program wants a client to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Generated {
    /// The function, which is one of [`Greeting::functions`](super::Greeting::functions).
    pub f: String,
    /// The key. The model checks each key on its own.
    pub key: Option<String>,
    /// The argument.
    pub value: Value,
}

impl Program {
    /// At most `count` further operations of the sequence for `seed`, of which `from` were fetched before. A `from`
    /// of 0 starts the sequence. The result is empty only when the sequence has ended.
    ///
    /// # Errors
    /// If the program has no generator, fails, or returns an operation whose function it did not declare.
    pub fn generate(&mut self, seed: u64, from: u64, count: usize) -> Result<Vec<Generated>, ProgramError> {
        if !self.offers(Offer::Generate) {
            let problem = "the workload program generates no operations; implement `generate`";
            return Err(ProgramError::Unfit(problem.to_owned()));
        }
        // The seed is a string, because many languages round a JSON number above 2^53.
        let request = Request(format!(
            r#""f":"generate","seed":"{seed}","from":{from},"count":{count}"#
        ));
        self.operations(&request, count)
    }

    /// The operations for after the faults are healed, given the keys that the clients used. It is empty if the
    /// program offers none.
    ///
    /// # Errors
    /// If the program fails, or returns an operation whose function it did not declare.
    pub fn final_operations(&mut self, keys: &[String]) -> Result<Vec<Generated>, ProgramError> {
        if !self.offers(Offer::Final) {
            return Ok(Vec::new());
        }
        let keys = serde_json::Value::from(keys);
        self.operations(&Request(format!(r#""f":"final","keys":{keys}"#)), usize::MAX)
    }

    fn operations(&mut self, request: &Request, most: usize) -> Result<Vec<Generated>, ProgramError> {
        let response = self.first.call(request)?;
        let operations = request.list(&response, "operations")?;
        if operations.len() > most {
            return Err(request.refuse("there are more operations than \"count\"", &response));
        }
        let parse = |operation: &Value| {
            let f = operation.field("f").and_then(Value::as_str);
            let f = f.filter(|f| self.greeting.functions.iter().any(|known| known == f));
            let f = f.ok_or_else(|| {
                request.refuse("\"f\" must be one of the program's \"functions\"", operation)
            })?;
            let key = match operation.field("key") {
                None | Some(Value::Nil) => None,
                Some(Value::Str(key)) => Some(key.to_string()),
                Some(_) => return Err(request.refuse("\"key\" must be a string or null", operation)),
            };
            Ok(Generated {
                f: f.to_owned(),
                key,
                value: operation.field("value").cloned().unwrap_or_default(),
            })
        };
        operations.iter().map(parse).collect()
    }
}
