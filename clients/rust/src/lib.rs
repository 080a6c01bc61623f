//! Implements Ordeal's client and workload protocols, and runs Ordeal from a test.
//!
//! Responses go to standard output, so log with `eprintln!`.

use std::{env, io, path::Path, process::Command, time::UNIX_EPOCH};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
pub use serde_json::{Value, json};

/// An operation to perform: its function, key and value.
pub type Call = (&'static str, Option<String>, Value);
/// A model's next state, or the reason why the operation's result is impossible.
pub type Step<S> = Result<S, String>;
/// For each violation, a message and the ids of the operations involved.
pub type Violations = Vec<(String, Vec<u64>)>;

/// An operation, with the fields that the protocol gives a client, a model or an invariant.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Op {
    pub id: u64,
    pub f: String,
    pub key: Option<String>,
    pub value: Value,
    pub result: Value,
    /// The remaining fields, such as `op.fields["final"]`.
    #[serde(flatten)]
    pub fields: Value,
}

impl Op {
    /// Whether the operation certainly took effect, and has a result.
    pub fn ok(&self) -> bool {
        self.fields["type"] == "ok"
    }

    /// Returns `reason` if the operation is ok and its result does not decode to `result`.
    pub fn expect<T: DeserializeOwned + PartialEq>(&self, result: &T, reason: impl ToString) -> Step<()> {
        let possible = !self.ok() || T::deserialize(&self.result).is_ok_and(|found| found == *result);
        possible.then_some(()).ok_or_else(|| reason.to_string())
    }
}

/// A generator with a model, invariants or both. Every function must depend only on its arguments.
#[derive(Default)]
pub struct Workload<S> {
    pub functions: &'static [&'static str],
    /// The functions that never change the state.
    pub reads: &'static [&'static str],
    pub init: S,
    /// Returns operation number `n`, given random bits that follow from the run's seed.
    pub generate: Option<fn(random: u64, n: u64) -> Call>,
    /// Returns the operations for after the faults are healed, given the keys that were used.
    pub finals: Option<fn(Vec<String>) -> Vec<Call>>,
    pub step: Option<fn(S, &Op) -> Step<S>>,
    pub invariants: Option<fn(&[Op]) -> Violations>,
}

impl<S: Serialize + DeserializeOwned> Workload<S> {
    /// Responds to requests until standard input is closed.
    pub fn serve(&self) -> io::Result<()> {
        let offers = [
            self.generate.and(Some("generate")),
            self.finals.and(Some("final")),
            self.step.and(Some("model")),
            self.invariants.and(Some("invariants")),
        ];
        let offers = Value::from_iter(offers.into_iter().flatten());
        let hello = json!({"ordeal": 1, "offers": offers, "functions": self.functions, "reads": self.reads});
        println!("{hello}");
        serve(|request| (self.respond(request)).unwrap_or_else(|| json!({"error": "unsupported request"})))
    }

    fn respond(&self, Op { f, fields, .. }: &Op) -> Option<Value> {
        let call = |(f, key, value): Call| json!({"f": f, "key": key, "value": value});
        Some(match f.as_str() {
            "generate" => {
                let (generate, seed) = (self.generate?, fields["seed"].as_str()?.parse().ok()?);
                let calls = (decode(&fields["from"])..).map(|n| call(generate(split_mix(seed, n), n)));
                json!({"operations": Value::from_iter(calls.take(decode(&fields["count"])))})
            }
            "final" => {
                let calls = self.finals?(decode(&fields["keys"]));
                json!({"operations": Value::from_iter(calls.into_iter().map(call))})
            }
            "init" => json!({"state": self.init}),
            "step" => match self.step?(decode(&fields["state"]), &decode(&fields["operation"])) {
                Ok(state) => json!({"states": [state]}),
                Err(reason) => json!({"states": [], "reason": reason}),
            },
            "invariants" => {
                let found = self.invariants?(&decode::<Vec<Op>>(&fields["operations"])).into_iter();
                let found = found.map(|(message, ids)| json!({"message": message, "operations": ids}));
                json!({"violations": Value::from_iter(found)})
            }
            _ => return None,
        })
    }
}

/// Why a client's operation is not ok. The `?` operator makes any other error `Info`.
#[derive(Debug)]
pub enum Error {
    /// It certainly had no effect. A failed compare has the reason `mismatch`.
    Fail(String),
    /// It may have taken effect.
    Info(String),
}

impl<E: std::fmt::Display> From<E> for Error {
    fn from(error: E) -> Self {
        Self::Info(error.to_string())
    }
}

/// Performs requests until standard input is closed. A built-in write returns null or its revision.
pub fn serve_client(mut perform: impl FnMut(&Op) -> Result<Value, Error>) -> io::Result<()> {
    serve(|op| client_response(&op.f, perform(op)))
}

/// Calls `workloads run`, from `PATH`. Unless the run is valid, panics with the verdict and the report's path.
/// The folder of `program` is put on `PATH`, so that the system file can name the programs that cargo built.
#[track_caller]
pub fn assert_valid<'a>(system: &'a str, program: &str, flags: impl IntoIterator<Item = &'a str>) {
    let args = ["run", "--system", system].into_iter().chain(flags);
    let mut path = Path::new(program).with_file_name("").into_os_string();
    path.extend([":".into(), env::var_os("PATH").unwrap_or_default()]);
    // The report's path goes through the link `latest`, so each run gets its own results directory.
    let mut store = env::var_os("ORDEAL_STORE").unwrap_or("store".into());
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    store.push(format!("/{}", now.as_nanos()));
    let variables = [("PATH", path), ("ORDEAL_STORE", store)];
    let output = Command::new("workloads").args(args).envs(variables).output();
    let output = output.expect("`workloads` must be on PATH");
    let verdict = match output.status.code() {
        Some(0) => return,
        Some(1) => "is invalid",
        Some(2) => "is unknown",
        _ => "has no verdict",
    };
    let printed = [output.stderr, output.stdout].concat();
    panic!("the run {verdict}:\n{}", String::from_utf8_lossy(&printed));
}

/// Decodes a value or result, and panics if it is not a `T`.
pub fn decode<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).expect("the JSON value has another type")
}

fn client_response(f: &str, outcome: Result<Value, Error>) -> Value {
    match outcome {
        Ok(rev) if matches!(f, "set" | "cas" | "delete" | "append") => json!({"type": "ok", "rev": rev}),
        Ok(value) => json!({"type": "ok", "value": value}),
        Err(Error::Fail(error)) => json!({"type": "fail", "error": error}),
        Err(Error::Info(error)) => json!({"type": "info", "error": error}),
    }
}

fn serve(mut respond: impl FnMut(&Op) -> Value) -> io::Result<()> {
    for line in io::stdin().lines() {
        let request: Op = serde_json::from_str(&line?)?;
        let mut response = respond(&request);
        response["id"] = request.id.into();
        println!("{response}");
    }
    Ok(())
}

/// Output number `n` of SplitMix64.
fn split_mix(seed: u64, n: u64) -> u64 {
    let z = seed.wrapping_add((n + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests;
