//! System files: TOML files that say how to start a system, send it requests and classify its responses.
//!
//! A [`System`] is plain data: the command that starts a node, the readiness
//! request, and for each operation its requests and the rules that classify the
//! responses. Everything is validated when the file is read, so a typo stops the
//! run before any node starts, with a line number and a suggested correction.
//! `systems/template.toml` explains every field.
//!
//! Classification decides verdicts. Rules are tried in order and the first that
//! matches wins; a write or cas that no rule matches is `info`, since it may
//! have happened, and a read that no rule matches is `fail`, since a read
//! without a result constrains nothing.

mod check;
mod custom_fault;
mod deployment;
#[cfg(test)]
mod documented;
mod durability;
pub(crate) mod embedded;
mod error_code;
mod exercise;
mod external;
mod grpc;
mod login;
mod member;
mod membership;
mod names;
mod node;
mod operation;
mod parts;
pub(crate) mod planted_bugs;
mod pointer;
mod ports;
mod problem;
mod program;
mod range;
mod role;
mod rules;
pub(crate) mod scenario;
mod scope;
mod shipped;
mod spec;
mod stream;
mod template;
mod tls;
mod unfilled;
pub(crate) mod vary;
mod workloads;

pub use custom_fault::CustomKind;
pub use deployment::{Dependency, Deployment, aimed_at_each};
pub use durability::Durability;
pub(crate) use error_code::OVERDRAFT;
pub use error_code::{
    ErrorCode, is_elsewhere, is_lost, is_rejection, is_reply, is_unavailable, is_unconfirmed_ack,
    reply_status,
};
pub use exercise::{DumpSource, ExerciseTable, RequestSource, call_of};
pub use external::{CommandTemplate, ExternalFaults, FaultCommands};
pub use login::{Login, Secret};
pub use member::Member;
pub use membership::{MemberCall, MemberRequest};
pub use names::is_plain_name;
pub use node::StateProbe;
pub use node::startup::ARGS;
pub(crate) use node::{Node, Ready};
pub use operation::{
    Body, CLIENT_ID, Call, CallTemplate, LeaderProbe, Method, Operation, Rpc, SEQUENCE_NUMBER, Step,
};
pub(crate) use pointer::Pointer;
pub(crate) use problem::SystemError;
pub use problem::nearest;
pub use program::ClientProgram;
pub use range::{DurationRange, WEEK};
pub use role::Role;
pub use rules::Outcome;
pub use rules::{Answer, Rule, Ruling, VERBATIM, classify};
pub(crate) use rules::{OutcomeKind, StatusPattern};
pub use shipped::{HELPER, client_files, shipped_text};
pub use spec::{CONSISTENCY_MODEL, Revisions, ScanPromise};
pub use stream::{Change, Stream};
pub(crate) use template::JsonTemplate;
pub use template::{Bindings, Template};
pub use tls::Tls;
pub use workloads::ProgramCommand;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use checker::history::Value;
use serde::Deserialize;

/// The client protocol of a system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DriverKind {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP over TLS.
    Https,
    /// The protocol of Redis (RESP).
    Redis,
    /// The protocol of PostgreSQL.
    Postgres,
    /// The protocol of ZooKeeper.
    Zookeeper,
    /// The protocol of NATS, with JetStream's key-value buckets.
    Nats,
    /// Maelstrom's protocol: JSON lines on standard input and output, over a network that the runner simulates.
    StdinJson,
    /// A client program of the user's.
    Program,
    /// gRPC.
    Grpc,
    /// gRPC over TLS.
    Grpcs,
    /// A client program that opens the store as a library.
    Embedded,
}

impl DriverKind {
    /// The URL scheme of the nodes.
    #[must_use]
    pub fn scheme(self) -> &'static str {
        match self {
            Self::Https | Self::Grpcs => "https",
            _ => "http",
        }
    }

    /// Whether requests are commands for a built-in client of another protocol than HTTP.
    pub fn is_native(self) -> bool {
        matches!(
            self,
            Self::Redis | Self::Postgres | Self::Zookeeper | Self::Nats | Self::StdinJson
        )
    }

    /// Whether a client program sends the requests.
    pub fn is_program(self) -> bool {
        matches!(self, Self::Program | Self::Embedded)
    }
}

/// Which nodes clients connect to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Clients {
    /// Every node.
    #[default]
    All,
    /// Only the first node, for systems in which the others just replicate it.
    First,
}

/// A variant of a system, which overrides some operations and params.
#[derive(Debug, Clone)]
pub struct Variant {
    /// One line for `workloads list`.
    pub about: String,
    /// Overrides which nodes clients connect to.
    pub clients: Option<Clients>,
    /// Params that override the file's.
    pub params: BTreeMap<String, String>,
    /// Operations that replace the file's.
    pub operation: BTreeMap<String, Operation>,
    defaults: spec::RunDefaults,
    scope: scope::Scope,
}

/// How the integers of a history look on the wire.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Values {
    /// As JSON strings or as JSON integers.
    #[serde(default)]
    pub encode: Encoding,
}

/// The wire form of a value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Encoding {
    /// `"17"`.
    #[default]
    String,
    /// `17`.
    Int,
}

impl Encoding {
    /// Encodes a value for a request.
    #[must_use]
    pub fn encode(self, value: &Value) -> serde_json::Value {
        match (self, value) {
            (Self::String, Value::Int(n)) => serde_json::Value::String(n.to_string()),
            (_, other) => other.to_json(),
        }
    }

    /// Decodes a value from a response. One that no client can have written is returned unchanged, for the checker.
    #[must_use]
    pub fn decode(self, json: &serde_json::Value) -> Value {
        match (self, json) {
            // Systems that append to lists return a list, which stands for the concatenation of its elements.
            (_, serde_json::Value::Array(pieces)) if pieces.iter().all(serde_json::Value::is_string) => {
                let pieces: Vec<&str> = pieces.iter().filter_map(serde_json::Value::as_str).collect();
                match &pieces[..] {
                    [] => Value::Nil,
                    pieces => Value::from(pieces.concat()),
                }
            }
            (Self::String, serde_json::Value::String(text)) => match text.parse::<i64>() {
                Ok(n) if n.to_string() == *text => Value::Int(n),
                _ => Value::from(json.clone()),
            },
            _ => Value::from(json.clone()),
        }
    }
}

/// How long a Maelstrom node may take to reply to `init`. This is Maelstrom's own limit.
const MAELSTROM_READY: Duration = Duration::from_secs(10);

/// Whether the operation `f` is read-only, so that a lost response is a definite failure.
pub fn is_read(f: &str) -> bool {
    matches!(
        f,
        "get" | "read" | "scan" | "watch" | "set-read" | "counter-read" | "lock-read" | "poll" | "depth"
    )
}

/// Whether the operation `f` writes a value. Without any such operation, no read can be wrong.
pub fn is_write(f: &str) -> bool {
    !is_read(f) && !matches!(f, "delete" | "dequeue" | "release" | "receive" | "ack" | "drain")
}

/// A system under test, as its system file describes it.
#[derive(Debug, Clone, serde::Deserialize, derive_more::Display)]
#[serde(from = "spec::RawSystem")]
#[display("{name}: {about}")]
pub struct System {
    /// The tables `[scenario.NAME]`.
    pub scenarios: scenario::Scenarios,
    /// The name used in histories, reports and folders.
    pub name: String,
    /// One line for `workloads list`.
    pub about: String,
    /// The client protocol.
    pub driver: DriverKind,
    /// The credentials of native clients.
    pub login: Login,
    /// The Debian packages that provide the system.
    pub packages: Vec<String>,
    /// Faults that are added to the default set for runs in the lab.
    pub faults: Vec<String>,
    /// User-defined parameters, usable as placeholders everywhere. Variants may override them.
    pub params: BTreeMap<String, String>,
    /// Which nodes clients connect to.
    pub clients: Clients,
    /// How a node is started.
    pub node: Node,
    /// The readiness check.
    pub ready: Option<Ready>,
    /// A request that creates tables, buckets and the like. It is sent once, to the first node, when all are ready.
    pub setup: Option<Operation>,
    /// The HTTP requests that find the leader and change the membership, if the system has them.
    pub requests: nemesis::backend::admin::Requests,
    /// The leader request, for systems that `requests.leader` cannot describe.
    pub leader: Option<LeaderProbe>,
    /// The request for a replica's state, if the system reports it.
    pub state: Option<StateProbe>,
    /// How values look on the wire.
    pub values: Values,
    /// The supported operations, by their name in histories. Maelstrom's are predefined.
    pub operation: BTreeMap<String, Operation>,
    /// Other configurations of the system, by name: `--system NAME:VARIANT`.
    pub variant: BTreeMap<String, Variant>,
    /// The folder of the file, used to find programs beside it; `None` for a built-in system.
    pub here: Option<PathBuf>,
    /// The path of the file; `None` for a built-in system.
    pub file: Option<PathBuf>,
    /// Defaults for runs.
    pub defaults: spec::RunDefaults,
    /// The `[external]` table.
    pub external: ExternalFaults,
    /// The `[client]` table.
    pub client: Option<ClientProgram>,
    /// The `[grpc]` table.
    pub grpc: Option<grpc::Protos>,
    /// Roles, shell commands and the file's own faults.
    pub deployment: Deployment,
    /// The `[tls]` table.
    pub tls: Tls,
    /// The `[vary]` table, without the params that the variant sets.
    pub vary: vary::Vary,
    /// The `[scope]` table.
    pub scope: scope::Scope,
    /// The `[[known_bug]]` tables.
    pub known_bugs: Vec<crate::finding::KnownBug>,
    /// The `[replica]` table.
    pub replica: Option<Operation>,
    /// The `[exercise]` table.
    pub exercise: Option<ExerciseTable>,
    /// The `[workload.*]` tables.
    pub workloads: BTreeMap<String, workloads::WorkloadProgram>,
    pub revisions: Revisions,
    /// Whether a log may delete its oldest messages.
    pub retention: bool,
    /// Whether several clusters of this system can run in the lab at once, because they share no file and no server.
    pub allows_parallel_runs: bool,
    /// Whether at most one node may lead in each term.
    pub has_exclusive_terms: bool,
    /// What scans promise. Without it, an operation `scan` belongs to a workload of the user.
    pub scans: Option<ScanPromise>,
    /// A part of the line that a node logs when it receives a snapshot.
    pub snapshot_log: Option<String>,
    /// The patterns of the log lines that are findings.
    pub fatal_log: Vec<String>,
    /// Whether the text came from a pipe, which no other process can read again.
    pub is_piped: bool,
}

impl System {
    /// Whether nodes may redirect their clients to another node.
    #[must_use]
    pub fn sends_on(&self) -> bool {
        let steps = self.operation.values().flat_map(|operation| &operation.steps);
        let mut rules = steps.flat_map(|step| &step.rules);
        rules.any(|rule| rule.outcome == OutcomeKind::Elsewhere)
    }

    /// The built-in systems.
    #[must_use]
    pub fn shipped() -> Vec<Self> {
        let find = |name| Self::find(name).expect("the shipped system files are checked by a test");
        shipped::names().map(find).collect()
    }

    /// The variant called `name`, as a system of its own.
    fn varied(mut self, name: &str) -> Result<Self, SystemError> {
        let Some(variant) = self.variant.remove(name) else {
            let names: Vec<&str> = self.variant.keys().map(String::as_str).collect();
            let message = if names.is_empty() {
                format!("system {} has no variants: remove `:{name}`", self.name)
            } else {
                format!(
                    "system {} has no variant `{name}`; choose from {}",
                    self.name,
                    names.join(", ")
                )
            };
            return Err(SystemError(message));
        };
        self.name = format!("{}-{name}", self.name);
        if !variant.about.is_empty() {
            self.about = variant.about;
        }
        self.clients = variant.clients.unwrap_or(self.clients);
        (self.defaults, self.scope) = (variant.defaults, variant.scope);
        self.vary
            .values
            .retain(|name, _| !variant.params.contains_key(name));
        self.params.extend(variant.params);
        self.operation.extend(variant.operation);
        self.variant.clear();
        Ok(self)
    }

    /// The operation that performs `f` with this value, or `None` if the system cannot express it. A cas that
    /// expects a missing key uses `create`, if the system defines that.
    #[must_use]
    pub fn speaks(&self, f: &str, value: &Value) -> Option<&Operation> {
        let expects_nothing =
            f == "cas" && matches!(value, Value::List(pair) if pair.first() == Some(&Value::Nil));
        let plain = self.operation.get(f);
        if !expects_nothing {
            return plain;
        }
        let create = self.operation.get("create");
        create.or_else(|| plain.filter(|operation| operation.can_expect_nothing()))
    }

    /// Whether a cas can create a missing key.
    #[must_use]
    pub fn can_begin(&self) -> bool {
        let from_nothing = Value::List(vec![Value::Nil, Value::Int(1)]);
        self.speaks("cas", &from_nothing)
            .is_some_and(Operation::can_succeed)
    }

    /// The program that starts a node: `program`, or else the first word of the command.
    #[must_use]
    pub fn program(&self) -> PathBuf {
        let word = self.node.program.as_ref().or(self.node.command.first());
        word.map(|word| self.fill_program(word)).unwrap_or_default()
    }

    /// The name or path of a program, with `{here}` and the params filled in.
    pub fn fill_program(&self, word: &Template) -> PathBuf {
        let here = self.here.as_deref().unwrap_or(Path::new("."));
        let bound = Bindings::of(&self.params);
        word.fill(&bound.text("here", here.to_string_lossy())).into()
    }

    /// How long a node may take to be ready.
    #[must_use]
    pub fn ready_within(&self) -> Duration {
        let within_s = self.ready.as_ref().map(|ready| ready.within_s);
        within_s.map_or(MAELSTROM_READY, Duration::from_secs)
    }

    /// The leader request: `[leader]`, or else `requests.leader` if that is a plain GET.
    #[must_use]
    pub fn leader_probe(&self) -> Option<LeaderProbe> {
        let query = self.requests.leader.as_ref();
        self.leader
            .clone()
            .or_else(|| query.and_then(LeaderProbe::from_query))
    }

    /// Classifies an answer to the only request of the operation named `f`.
    #[cfg(test)]
    pub fn classify(&self, f: &str, answer: &Answer) -> Outcome {
        let steps = self.operation.get(f).map_or(&[][..], |op| &op.steps[..]);
        let ruled = steps
            .last()
            .and_then(|step| classify(&step.rules, answer, self.values.encode, &Bindings::new()));
        match ruled {
            Some(Ruling::Done(outcome)) => outcome,
            _ => unmatched(is_read(f), answer),
        }
    }
}

/// The outcome of a response that no rule matches.
pub fn unmatched(reads_only: bool, answer: &Answer) -> Outcome {
    let error = ErrorCode::Unmatched.with(answer);
    if reads_only {
        Outcome::Fail { error }
    } else {
        Outcome::Info { error }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KVNODE: &str = include_str!("../../../../systems/kvnode.toml");

    fn problem(from: &str, to: &str) -> String {
        assert!(KVNODE.contains(from), "the test must change something");
        System::parse(&KVNODE.replacen(from, to, 1), Path::new("s.toml"))
            .expect_err("refused")
            .to_string()
    }

    #[test]
    fn a_stop_without_a_program_is_refused() {
        let said = problem("port = 8000", "port = 8000\nstop = []");
        assert!(said.contains("`stop` must name a program"), "{said}");
    }

    #[test]
    fn the_shipped_files_and_their_variants_are_valid() {
        for system in System::shipped() {
            assert!(shipped::names().any(|name| name == system.name));
            for variant in system.variant.keys() {
                let typed = format!("{}:{variant}", system.name);
                let varied = System::find(&typed).expect("valid");
                assert_eq!(varied.name, format!("{}-{variant}", system.name));
            }
        }
    }

    #[test]
    fn a_typo_in_an_inline_table_is_refused_like_any_other() {
        let text = "\
name = \"s\"
driver = \"stdin-json\"
[node]
command = [\"./node\"]
[requests]
";
        let cases = [
            ("add = { metod = \"POST\", url = \"{url}/\" }", "metod", "method"),
            ("remove = { url = \"{url}/\", boddy = \"\" }", "boddy", "body"),
            ("ad = { url = \"{url}/\" }", "ad", "add"),
            (
                "leader = { url = \"{url}/\", pointr = \"/leader\" }",
                "pointr",
                "pointer",
            ),
            (
                "members = { url = \"{url}/\", pointer = \"/m\", nam = \"/id\" }",
                "nam",
                "name",
            ),
            (
                "leader = { url = \"{url}/\", pointer = \"/l\", candidate = { pointer = \"/r\", equal = 1 } }",
                "equal",
                "equals",
            ),
        ];
        for (line, typed, meant) in cases {
            let error = System::parse(&format!("{text}{line}\n"), Path::new("s.toml")).expect_err(line);
            let error = error.to_string();
            let expected = format!("s.toml:6: [requests]: unknown field `{typed}`");
            assert!(error.starts_with(&expected), "{error}");
            assert!(error.ends_with(&format!("did you mean `{meant}`?")), "{error}");
        }
    }

    #[test]
    fn a_later_step_cannot_mismatch() {
        let etcd = shipped::text("etcd").expect("shipped");
        let moved = "{ outcome = \"fail\", status = \"200\", present";
        assert!(etcd.contains(moved));
        let text = etcd.replacen(moved, "{ outcome = \"mismatch\", status = \"200\", present", 1);
        let error = System::parse(&text, Path::new("s.toml")).expect_err("refused");
        assert!(error.to_string().contains("use `fail`"), "{error}");
        let steps = text
            .lines()
            .enumerate()
            .filter(|(_, line)| line.contains(".cas.steps]]"));
        let (second, _) = steps.last().expect("there are two");
        let rules = text
            .lines()
            .skip(second)
            .position(|line| line.starts_with("rules"));
        let line = second + rules.expect("it has some") + 1;
        assert!(
            error.to_string().starts_with(&format!("s.toml:{line}: ")),
            "{error}"
        );
    }

    #[test]
    fn what_would_never_be_sent_is_refused() {
        let begin = "name = \"s\"\n[node]\ncommand = [\"./node\"]\nport = 1\n[ready]\npath = \"/\"\n";
        let step = "steps = [{ path = \"/{key}\", rules = [{ outcome = \"ok\" }] }]\n";
        for field in [
            "method = \"PUT\"",
            "headers = { A = \"b\" }",
            "json = {}",
            "reads_only = true",
        ] {
            let text = format!("{begin}[operation.get]\n{field}\n{step}");
            let error = System::parse(&text, Path::new("s.toml"))
                .expect_err(field)
                .to_string();
            let name = field.split(' ').next().expect("a name");
            assert!(error.contains(&format!("`{name}`")), "{error}");
        }
        let begin = begin
            .replace("[node]", "driver = \"redis\"\n[node]")
            .replace("path = \"/\"", "command = [\"PING\"]");
        let command =
            "command = [\"GET\", \"{key}\"]\nquery = { a = \"b\" }\nrules = [{ outcome = \"ok\" }]\n";
        let text = format!("{begin}[operation.get]\n{command}");
        let error = System::parse(&text, Path::new("s.toml"))
            .expect_err("refused")
            .to_string();
        assert!(error.contains("are for HTTP"), "{error}");
    }

    #[test]
    fn placeholders_of_rules_that_nobody_fills_in_are_refused() {
        for (from, to) in [
            ("[ready]\n", "[ready]\njson = { \"/a\" = \"{node}\" }\n"),
            (
                "[operation.get]\n",
                "[leader]\npath = \"/\"\nrules = [{ outcome = \"ok\", json = { \"/a\" = \"{nod}\" } }]\n[operation.get]\n",
            ),
        ] {
            assert!(problem(from, to).contains("unknown placeholder"), "{to}");
        }
    }

    #[test]
    fn maelstrom_s_operations_need_not_be_written() {
        let text = "name = \"m\"\ndriver = \"stdin-json\"\n[node]\ncommand = [\"./node\"]\n";
        let system = System::parse(text, Path::new("s.toml")).expect("valid");
        let refused = |code: u64| Answer::refused(serde_json::json!({"type": "error", "code": code}));
        assert!(matches!(
            system.classify("set", &refused(11)),
            Outcome::Fail { .. }
        ));
        for open in [0, 13, 1000] {
            assert!(matches!(
                system.classify("set", &refused(open)),
                Outcome::Info { .. }
            ));
            assert!(matches!(
                system.classify("cas", &refused(open)),
                Outcome::Info { .. }
            ));
        }
        assert!(matches!(
            system.classify("cas", &refused(22)),
            Outcome::Mismatch { .. }
        ));
        assert_eq!(system.classify("get", &refused(20)), Outcome::told(Value::Nil));
    }

    #[test]
    fn mistakes_are_named_with_their_line() {
        let line = |needle: &str| KVNODE.lines().position(|l| l.contains(needle)).expect("there") + 1;
        let cases = [
            (
                "within_s = 20",
                "within = 20",
                line("within_s"),
                "[ready]: unknown field `within`",
            ),
            (
                "within_s = 20",
                "within = 20",
                line("within_s"),
                "did you mean `within_s`?",
            ),
            ("port = 8000", "port = 80000", line("port = 8000"), "80000"),
            ("{data}", "{datta}", line("--data-dir"), "did you mean {data}?"),
            ("{data}", "{datta}", line("--data-dir"), "{datta}"),
            ("\"{old}\"", "\"{olds}\"", line("{old}"), "{olds}"),
            ("status = \"4xx\"", "status = \"4x\"", line("\"4xx\""), "4x"),
            (
                "outcome = \"mismatch\"",
                "outcome = \"missmatch\"",
                line("\"mismatch\""),
                "did you mean `mismatch`?",
            ),
        ];
        for (from, to, line, expect) in cases {
            let message = problem(from, to);
            assert!(
                message.starts_with(&format!("s.toml:{line}: ")),
                "{from} -> {to}: {message}"
            );
            assert!(message.contains(expect) && !message.contains('\n'), "{message}");
        }
    }

    #[test]
    fn answers_of_kvnode_are_classified() {
        let system = System::find("kvnode").expect("valid");
        let answer = |status, body: &str| Answer::new(status, body.as_bytes());
        let cases = [
            (
                "get",
                answer(200, r#"{"key":"a","value":"7","version":3}"#),
                Outcome::told(Value::Int(7)),
            ),
            (
                "get",
                answer(200, r#"{"key":"a","value":"07"}"#),
                Outcome::told(Value::from("07")),
            ),
            (
                "get",
                answer(404, r#"{"error":"not_found","message":""}"#),
                Outcome::told(Value::Nil),
            ),
            ("set", answer(200, r#"{"ok":true}"#), Outcome::DONE),
            (
                "cas",
                answer(409, r#"{"error":"mismatch","current":"4"}"#),
                Outcome::Mismatch {
                    current: Some(Value::Int(4)),
                },
            ),
            (
                "cas",
                answer(409, r#"{"error":"mismatch","current":null}"#),
                Outcome::Mismatch {
                    current: Some(Value::Nil),
                },
            ),
        ];
        for (f, answer, expected) in cases {
            assert_eq!(system.classify(f, &answer), expected, "{f} {answer}");
        }
        let unsure = [
            ("set", 503, r#"{"outcome":"unknown"}"#),
            ("set", 504, "{}"),
            ("cas", 500, "<html>"),
            ("set", 302, ""),
            // A proxy may return this although the node applied the write.
            ("set", 413, "{}"),
        ];
        for (f, status, body) in unsure {
            assert!(
                matches!(system.classify(f, &answer(status, body)), Outcome::Info { .. }),
                "{f} {status}"
            );
        }
        let nothing = [
            ("set", 503, r#"{"outcome":"not_applied"}"#),
            ("set", 413, r#"{"outcome":"not_applied"}"#),
            ("get", 503, "{}"),
            ("get", 404, "gone"),
        ];
        for (f, status, body) in nothing {
            assert!(
                matches!(system.classify(f, &answer(status, body)), Outcome::Fail { .. }),
                "{f} {status}"
            );
        }
    }

    #[test]
    fn nats_write_refused_for_contention_certainly_failed() {
        let system = System::find("nats").expect("shipped");
        for operation in ["cas", "create"] {
            for (code, is_certain) in [(10071, true), (10164, true), (10077, false)] {
                let reply = format!(r#"{{"error":{{"code":400,"err_code":{code}}},"seq":0}}"#);
                let outcome = system.classify(operation, &Answer::new(200, reply.as_bytes()));
                assert_eq!(
                    matches!(outcome, Outcome::Fail { .. }),
                    is_certain,
                    "{operation}: {outcome:?}"
                );
            }
        }
    }
}
