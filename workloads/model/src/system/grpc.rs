//! gRPC in a system file: the `[grpc]` table and requests with `rpc`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::operation::CallTemplate;
use super::problem::Problem;
use super::rules::{Rule, status_pointer};
use super::stream::{Stream, StreamForm};
use super::template::{Bindings, Template};
use super::{DriverKind, Ready, System};

/// The .proto files of built-in systems.
const SHIPPED: [(&str, &str); 1] = [("etcd.proto", include_str!("../../../../systems/etcd.proto"))];

/// The `[grpc]` table: the schema of the clients' calls, and of those between nodes. Without it, the clients use server
/// reflection.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Protos {
    /// The .proto files, relative to one of the folders.
    proto: Vec<String>,
    /// Folders to search before that of the system file, and relative to it.
    #[serde(default)]
    include: Vec<PathBuf>,
}

impl Protos {
    /// The schema of `system` as `ordeal-drivers grpc` takes it.
    pub fn to_json(&self, system: &System) -> Json {
        let Some(here) = &system.here else {
            return json!({ "files": self.proto, "includes": [], "sources": BTreeMap::from(SHIPPED) });
        };
        let folders = self.include.iter().map(PathBuf::as_path).chain([Path::new("")]);
        let folders: Vec<String> = folders.map(|it| here.join(it).display().to_string()).collect();
        json!({ "files": self.proto, "includes": folders, "sources": {} })
    }
}

/// One request of a system file.
pub struct Request<'a> {
    /// Its table, such as `operation.get`.
    pub section: String,
    pub call: CallTemplate,
    pub stream: Option<&'a Stream>,
    rules: &'a [Rule],
}

impl System {
    /// The gRPC calls that a run may make.
    pub fn rpcs(&self) -> impl Iterator<Item = Request<'_>> {
        self.all_requests()
            .into_iter()
            .filter(|request| matches!(request.call, CallTemplate::Rpc { .. }))
    }

    /// The metadata of the system's gRPC calls that depends only on params, such as a token. It is sent with reflection
    /// requests, which may need it even if the call itself, such as a health check, does not.
    pub fn constant_metadata(&self, params: &Bindings<'_>) -> Vec<(String, String)> {
        let names: Vec<&str> = self.params.keys().map(String::as_str).collect();
        let requests = self
            .rpcs()
            .filter(|request| !request.section.starts_with("variant."));
        let headers = requests.flat_map(|request| match request.call {
            CallTemplate::Rpc { metadata, .. } => metadata,
            _ => BTreeMap::new(),
        });
        headers
            .filter(|(_, value)| value.unknown_placeholder(&names).is_none())
            .map(|(name, value)| (name, value.fill(params)))
            .collect()
    }

    fn all_requests(&self) -> Vec<Request<'_>> {
        let setup = self.setup.iter().map(|setup| ("setup".to_owned(), setup));
        let operations = setup.chain(self.operation_tables());
        let ready = self
            .ready
            .as_ref()
            .and_then(Ready::call)
            .map(|call| ("ready", call, &[][..]));
        let leader = self
            .leader
            .as_ref()
            .map(|it| ("leader", it.call.clone(), &it.rules[..]));
        let probes = ready
            .into_iter()
            .chain(leader)
            .map(|(section, call, rules)| Request {
                section: section.to_owned(),
                call,
                stream: None,
                rules,
            });
        let steps = operations.flat_map(|(section, operation)| {
            operation.steps.iter().map(move |step| Request {
                section: section.clone(),
                call: step.call.clone(),
                stream: step.stream.as_ref(),
                rules: &step.rules,
            })
        });
        probes.chain(steps).collect()
    }
}

/// Checks what can be checked without the schema.
pub(super) fn check(system: &System) -> Result<(), Problem> {
    let is_grpc = matches!(system.driver, DriverKind::Grpc | DriverKind::Grpcs);
    for request in system.all_requests() {
        let names_error = |rule: &Rule| rule.json.contains_key(&status_pointer());
        let is_http = |rule: &Rule| !rule.accepts(200) && !rule.accepts(500);
        let is_rpc = matches!(request.call, CallTemplate::Rpc { .. });
        let (needle, message) = match &request.call {
            _ if !is_rpc && request.rules.iter().any(names_error) => (
                "status",
                "a gRPC status name needs a request with `rpc`; for HTTP, write a number",
            ),
            _ if !is_rpc => continue,
            _ if !is_grpc => ("rpc", "`rpc` needs `driver = \"grpc\"` at the top of the file"),
            CallTemplate::Rpc { name, .. } if !is_method_name(name) => (
                "rpc",
                "`rpc` must be a method's full name, such as \"package.Service/Method\"",
            ),
            _ if request.rules.iter().any(is_http) => (
                "status",
                "a gRPC call has no HTTP status: write a name such as \"OK\" or \"NOT_FOUND\"",
            ),
            _ if request
                .stream
                .is_some_and(|stream| stream.form != StreamForm::Lines) =>
            {
                ("form", "a gRPC stream needs `form = \"messages\"`")
            }
            _ => continue,
        };
        return Err(Problem::new(request.section, needle, message));
    }
    Ok(())
}

fn is_method_name(name: &Template) -> bool {
    let name = name.fill(
        &name
            .placeholders()
            .fold(Bindings::new(), |all, it| all.text(it, "x")),
    );
    matches!(name.split('/').collect::<Vec<_>>()[..], [service, method] if !service.is_empty() && !method.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::{Answer, Outcome, System};

    const FILE: &str = r#"name = "s"
driver = "grpc"
node = { command = ["s"], port = 1 }
[ready]
rpc = "kv.Store/Ping"
[operation.set]
rpc = "kv.Store/Put"
rules = [{ outcome = "ok", status = "OK" }, { outcome = "fail", status = "ABORTED" }]
"#;

    fn parse(text: &str) -> Result<System, String> {
        let file = System::parse(text, Path::new("s.toml"));
        file.map_err(|error| error.to_string())
    }

    #[test]
    fn a_rule_matches_only_the_status_that_it_names() {
        let system = parse(FILE).expect("valid");
        assert_eq!(system.rpcs().count(), 2);
        assert_eq!(system.classify("set", &Answer::told(json!({}))), Outcome::DONE);
        for code in 1..20 {
            match system.classify("set", &Answer::of_grpc_status(code, "ABORTED")) {
                Outcome::Fail { .. } => assert_eq!(code, 10),
                other => assert!(
                    matches!(other, Outcome::Info { .. }) && code != 10,
                    "{code}: {other:?}"
                ),
            }
        }
    }

    #[test]
    fn only_metadata_that_is_the_same_for_every_operation_is_constant() {
        let headers = r#"headers = { authorization = "Bearer {token}", shard = "{key}", id = "{request}" }"#;
        let system = parse(&format!("{FILE}{headers}\n[params]\ntoken = 't'")).expect("valid");
        assert_eq!(
            system.constant_metadata(&Bindings::new().text("token", "t")),
            [("authorization".to_owned(), "Bearer t".to_owned())]
        );
    }

    #[test]
    fn mistakes_are_reported_with_their_line() {
        for (from, to, line, advice) in [
            ("driver = \"grpc\"", "", 7, "needs `driver = \"grpc\"`"),
            ("kv.Store/Put", "Put", 7, "package.Service/Method"),
            ("kv.Store/Ping", "Ping", 5, "package.Service/Method"),
            ("\"ABORTED\"", "409", 8, "no HTTP status"),
            ("ABORTED", "ABORTD", 8, "such as \"ABORTED\""),
            (
                "rpc = \"kv.Store/Put",
                "path = \"/put",
                8,
                "for HTTP, write a number",
            ),
            (
                "rules",
                "path = \"/\"\nrules",
                6,
                "`rpc` can be combined only with",
            ),
        ] {
            let text = FILE.replace(from, to);
            let text = if to.is_empty() {
                text.replace("rpc = \"kv.Store/Ping", "path = \"/")
            } else {
                text
            };
            let error = parse(&text).expect_err(advice);
            assert!(
                error.starts_with(&format!("s.toml:{line}:")) && error.contains(advice),
                "{error}"
            );
        }
    }
}
