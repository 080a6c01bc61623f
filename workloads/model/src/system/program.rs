//! The `[client]` table: the program that performs the operations of a system with `driver = "program"`.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::problem::Problem;
use super::{Deployment, LeaderProbe, Login, Operation, System, Template};

/// What a program may list. `ready` is sent whether or not it is listed.
const OPERATIONS: &[&str] = &[
    "get",
    "set",
    "cas",
    "delete",
    "append",
    "txn",
    "watch",
    "grant",
    "lock",
    "revoke",
    "list-append",
    "rw-register",
    "bank",
    "scan",
    "scan-txn",
    "ready",
    "setup",
    "leader",
    "replica",
    "members",
    "add-member",
    "remove-member",
    "transfer-leader",
    "maintain",
    "request",
    "dump",
];
/// The placeholders of `command` and `env`, besides the params.
const PLACEHOLDERS: &[&str] = &["here", "address", "host", "port", "addresses", "node", "nodes"];

/// How a client program is started, and what it can do.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientProgram {
    /// Program and arguments.
    pub command: Vec<Template>,
    /// Added to the runner's environment.
    #[serde(default)]
    pub env: BTreeMap<String, Template>,
    /// The operations that it performs.
    operations: Vec<String>,
    /// Whether only the leader serves, and the other nodes fail with `elsewhere`.
    #[serde(default)]
    leader_only: bool,
    /// Whether the system applies writes with the same `request` once, so that they may be retried.
    #[serde(default)]
    idempotent: bool,
    /// Whether a client's processes, one for each node, count as one session.
    #[serde(default)]
    pub move_sessions: bool,
}

/// Checks `[client]` and the tables that it replaces.
pub(super) fn check(system: &System) -> Result<(), Problem> {
    match (system.driver.is_program(), &system.client) {
        (false, None) => Ok(()),
        (false, Some(_)) => Err(Problem::new(
            "client",
            "",
            "[client] needs `driver = \"program\"` at the top of the file",
        )),
        (true, None) => Err(Problem::new(
            "",
            "driver",
            "`driver = \"program\"` needs a [client] table with `command` and `operations`",
        )),
        (true, Some(client)) => client
            .check(system, &system.deployment, !system.workloads.is_empty())
            .and_then(|()| check_replaced(system)),
    }
}

/// Rejects the tables that a client program replaces, because they would have no effect.
fn check_replaced(system: &System) -> Result<(), Problem> {
    let replaced = (system.operation_tables().map(|(section, _)| section))
        .chain(system.setup.as_ref().map(|_| "setup".to_owned()))
        .chain(system.leader.as_ref().map(|_| "leader".to_owned()))
        .next();
    if let Some(section) = replaced {
        let message = "the client program does this: remove the table, and list the operation in [client]";
        return Err(Problem::new(section, "", message));
    }
    if system.login != Login::default() {
        let message = "a client program logs in by itself: pass it credentials in `env` of [client]";
        return Err(Problem::new("login", "", message));
    }
    let has_request = system.ready.as_ref().is_some_and(|ready| {
        ready.call().is_some() || ready.port.is_some() || !ready.json.is_empty() || ready.contains.is_some()
    });
    if has_request {
        let message = "the client program reports whether a node is ready: keep only `within_s` here";
        return Err(Problem::new("ready", "", message));
    }
    Ok(())
}

impl ClientProgram {
    fn check(&self, system: &System, deployment: &Deployment, has_workloads: bool) -> Result<(), Problem> {
        if self.command.is_empty() {
            return Err(Problem::new("client", "command", "`command` must name a program"));
        }
        let params: Vec<&str> = system.params.keys().map(String::as_str).collect();
        super::check::known("client", &self.command[0], &[&["here"], &params])?;
        let of_roles = deployment.role_placeholders();
        let of_roles = Vec::from_iter(of_roles.iter().map(String::as_str));
        for template in self.command.iter().chain(self.env.values()) {
            super::check::known("client", template, &[PLACEHOLDERS, &of_roles, &params])?;
        }
        let known = [OPERATIONS, super::names::NATIVE_OPERATIONS].concat();
        let is_unknown = |name: &&String| !has_workloads && !known.contains(&name.as_str());
        let Some(unknown) = self.operations.iter().find(is_unknown) else {
            return Ok(());
        };
        let message = super::check::unknown_operation(unknown, &known);
        Err(Problem::new("client", format!("\"{unknown}\""), message))
    }

    /// Whether `operations` has this name.
    pub(super) fn lists(&self, name: &str) -> bool {
        self.operations.iter().any(|listed| listed == name)
    }

    /// Fills `system` with stand-in tables, from which workloads learn what the program can do. The requests in them
    /// are never sent.
    pub(super) fn describe(&self, system: &mut System) {
        const VALID: &str = "a constant, which the tests parse";
        let elsewhere = match self.leader_only {
            true => r#"{ outcome = "elsewhere", json = { "/error" = "elsewhere" } }"#,
            false => "",
        };
        let table = format!(
            r#"method = "POST"
               path = "/"
               rules = [{{ outcome = "ok", json = {{ "/type" = "ok" }}, rev = "/rev" }}, {elsewhere}]
               headers = {{ {} }}"#,
            if self.idempotent {
                r#"request = "{request}""#
            } else {
                ""
            }
        );
        let operation: Operation = toml::from_str(&table).expect(VALID);
        for name in &self.operations {
            match name.as_str() {
                "ready" | "members" | "add-member" | "remove-member" | "transfer-leader" => {}
                "setup" => system.setup = Some(operation.clone()),
                "leader" => system.leader = Some(toml::from_str::<LeaderProbe>(&table).expect(VALID)),
                _ => drop(system.operation.insert(name.clone(), operation.clone())),
            }
        }
        system
            .ready
            .get_or_insert_with(|| toml::from_str("").expect(VALID));
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use crate::system::System;

    const FILE: &str = r#"name = "s"
driver = "program"
[node]
command = ["s"]
port = 1
[client]
command = ["c", "{address}"]
operations = ["get", "cas", "append"]
"#;

    fn parse(text: &str) -> Result<System, String> {
        let file = System::parse(text, Path::new("s.toml"));
        file.map_err(|error| error.to_string())
    }

    #[test]
    fn the_system_can_do_what_the_program_lists() {
        let plain = parse(FILE).expect("valid");
        assert_eq!(Vec::from_iter(plain.operation.keys()), ["append", "cas", "get"]);
        assert!(plain.can_begin() && plain.setup.is_none() && plain.leader.is_none());
        assert!(!plain.sends_on() && !plain.operation["append"].can_repeat());
        assert_eq!(plain.ready_within(), Duration::from_secs(30));

        let text = FILE.replace("\"get\"", "\"setup\", \"leader\"");
        let full =
            parse(&(text + "leader_only = true\nidempotent = true\n[ready]\nwithin_s = 7")).expect("valid");
        assert!(full.setup.is_some() && full.leader.is_some());
        assert!(full.sends_on() && full.operation["append"].can_repeat());
        assert_eq!(full.ready_within(), Duration::from_secs(7));
    }

    #[test]
    fn mistakes_are_reported_with_their_line() {
        let changed = |from, to| FILE.replace(from, to);
        let added = |table| format!("{FILE}{table}");
        for (text, expected) in [
            (
                changed("\"get\"", "\"read\""),
                "s.toml:8: [client]: unknown operation `read`; did you mean `get`?",
            ),
            (
                changed("{address}", "{adress}"),
                "s.toml:7: [client]: unknown placeholder {adress}; did you mean {address}?",
            ),
            (
                changed("\"c\", \"{address}\"", ""),
                "s.toml:7: [client]: `command` must name",
            ),
            (
                changed("\"program\"", "\"http\""),
                "s.toml:6: [client]: [client] needs `driver",
            ),
            (changed("\"program\"", "\"progam\""), "did you mean `program`?"),
            (
                FILE[..FILE.find("[client]").expect("there")].to_owned(),
                "s.toml:2: `driver = \"program\"` needs a [client]",
            ),
            (
                added("[ready]\npath = \"/\""),
                "s.toml:9: [ready]: the client program reports",
            ),
            (
                added("[operation.get]\npath = \"/\""),
                "s.toml:9: [operation.get]: the client program does",
            ),
            (
                added("[login]\nuser = \"u\""),
                "s.toml:9: [login]: a client program logs in",
            ),
        ] {
            let error = parse(&text).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
