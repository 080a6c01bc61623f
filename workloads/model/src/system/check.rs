//! Validation of a system file beyond its syntax and types.

mod deployment;
mod startup;

use nemesis::backend::admin::Requests;
use nemesis::backend::lab::MAX_NODES;
use nemesis::plan::{FAULT_NAMES, specs_named};

use super::names::{NATIVE_OPERATIONS, OPERATIONS, is_built_in};
use super::node::startup::ARGS;
use super::operation::{CLIENT_ID, CallTemplate, Operation, REQUEST, SEQUENCE_NUMBER};
use super::problem::{Problem, nearest};
use super::rules::{self, Place, Rule};
use super::template::Template;
use super::{Deployment, DriverKind, Login, System};

/// Names of the placeholders that operations may use.
const OPERATION_PLACEHOLDERS: &[&str] = &[
    "key",
    "value",
    "old",
    "new",
    "run",
    REQUEST,
    CLIENT_ID,
    SEQUENCE_NUMBER,
];
/// Additional placeholders of a watch: the revision after which it wants changes, the next revision, the key prefix,
/// and the first string after all keys with that prefix.
const WATCH_PLACEHOLDERS: &[&str] = &["from", "next", "prefix", "after"];
/// Additional placeholders of a transaction: the lists of its parts.
const TXN_PLACEHOLDERS: &[&str] = &["compare", "then"];
/// Names of the placeholders in the parts of a transaction.
const PART_PLACEHOLDERS: &[&str] = &["key", "value"];
/// Names of the placeholders that a node's templates may use.
const NODE_PLACEHOLDERS: &[&str] = &[
    "program",
    "node",
    "address",
    "index",
    "data",
    "members",
    "first",
    "nodes",
    "here",
    "index0",
    "port",
    "peers",
    "first.port",
    "advertise",
    "advertise.port",
];
/// Names of the placeholders in the leader request. They describe the node that is queried.
pub(super) const LEADER_PLACEHOLDERS: &[&str] = &["node", "address", "port", "index", "index0"];
/// Names of the placeholders in the `member` template.
const MEMBER_PLACEHOLDERS: &[&str] = &[
    "node",
    "address",
    "index",
    "index0",
    "port",
    "advertise",
    "advertise.port",
];

/// Names of the placeholders in the requests that change the membership.
const REQUEST_PLACEHOLDERS: &[&str] = &["url", "node", "node_url", "address"];

/// Checks `[replica]`.
pub(super) fn check_replica(system: &System, replica: &Operation) -> Result<(), Problem> {
    let rules = replica.steps.iter().flat_map(|step| &step.rules);
    let mut rules = rules
        .filter(|rule| rule.outcome == super::OutcomeKind::Ok)
        .peekable();
    let is_whole = |rule: &Rule| rule.rev.is_some() && (rule.value.is_some() || rule.missing);
    let message = if system.driver.is_program() {
        "the client program does this: remove the table, and list `replica` in [client]"
    } else if system.state.is_some() {
        "[state] compares the replicas too: remove one of the two tables"
    } else if rules.peek().is_none() || !rules.all(is_whole) {
        "each ok rule needs `rev`, the position in the log, and `value`, the state at that position"
    } else {
        let params: Vec<&str> = system.params.keys().map(String::as_str).collect();
        return check_operation(system.driver, "replica", "replica", replica, &params);
    };
    Err(Problem::new("replica", "", message))
}

/// Checks the whole system. If it has workloads of its own, its operations may have any name.
pub(super) fn check(system: &System) -> Result<(), Problem> {
    let (deployment, has_workloads) = (&system.deployment, !system.workloads.is_empty());
    if !super::is_plain_name(&system.name) {
        return Err(Problem::new(
            "",
            "name",
            "`name` may contain only letters, digits, - and _",
        ));
    }
    let is_unknown =
        |name: &&String| specs_named(name).is_none() && deployment.faults_named(name, MAX_NODES).is_none();
    if let Some(unknown) = system.faults.iter().find(is_unknown) {
        let meant =
            nearest(unknown, FAULT_NAMES).map_or(String::new(), |meant| format!("; did you mean `{meant}`?"));
        let message = format!("unknown fault `{unknown}`{meant}");
        return Err(Problem::new("", "faults", message));
    }
    if system.login != Login::default()
        && let Some((field, flaw)) = system.login.flaw(system.driver)
    {
        return Err(Problem::new("login", field, flaw));
    }
    let params: Vec<&str> = system.params.keys().map(String::as_str).collect();
    let of_nodes = deployment::placeholders(system);
    let of_nodes: Vec<&str> = of_nodes.iter().map(String::as_str).collect();
    let defined = [&params[..], &of_nodes].concat();
    check_node(system, deployment, &defined)?;
    startup::check(system, deployment, &defined)?;
    deployment::check(system, deployment, &params, &of_nodes)?;
    if !system.driver.is_program() {
        check_ready(system, &params)?;
    }
    if let Some(state) = &system.state {
        for (name, text) in [
            ("path", &state.path),
            ("applied", &state.applied),
            ("hash", &state.hash),
        ] {
            if !text.starts_with('/') {
                let message = format!("`{name}` must begin with a slash");
                return Err(Problem::new("state", name, message));
            }
        }
    }
    check_requests(&system.requests)?;
    for (name, operation) in &system.operation {
        check_name(&format!("operation.{name}"), name, has_workloads)?;
        check_operation(
            system.driver,
            &format!("operation.{name}"),
            name,
            operation,
            &params,
        )?;
    }
    if let Some(setup) = &system.setup {
        let params = [&params[..], &["nodes"]].concat();
        check_operation(system.driver, "setup", "setup", setup, &params)?;
    }
    if let Some(leader) = &system.leader {
        check_call(
            system.driver,
            "leader",
            &leader.call,
            LEADER_PLACEHOLDERS,
            &params,
        )?;
        for template in leader.rules.iter().flat_map(Rule::templates) {
            known("leader", template, &[LEADER_PLACEHOLDERS, &params])?;
        }
    }
    for (variant, change) in &system.variant {
        let section = format!("variant.{variant}");
        for name in change.params.keys() {
            if !system.params.contains_key(name) {
                let message = format!(
                    "`{name}` is not defined in [params], which has: {}",
                    params.join(", ")
                );
                return Err(Problem::new(&section, name, message));
            }
        }
        for (name, operation) in &change.operation {
            let section = format!("{section}.operation.{name}");
            check_name(&section, name, has_workloads)?;
            check_operation(system.driver, &section, name, operation, &params)?;
        }
    }
    Ok(())
}

/// Rejects an operation that no workload uses. It is probably a typo, which would otherwise be silently ignored.
fn check_name(section: &str, name: &str, has_workloads: bool) -> Result<(), Problem> {
    let known = [OPERATIONS, NATIVE_OPERATIONS, &["scan"]].concat();
    if has_workloads || known.contains(&name) {
        return Ok(());
    }
    Err(Problem::new(section, "", unknown_operation(name, &known)))
}

/// The message for the name of an operation that is not among `known`.
pub(super) fn unknown_operation(name: &str, known: &[&str]) -> String {
    let meant = match name {
        "read" => Some("get"),
        "write" | "put" => Some("set"),
        "create" => Some("cas"),
        _ => nearest(name, known.iter().copied()),
    };
    match meant {
        Some(meant) => format!("unknown operation `{name}`; did you mean `{meant}`?"),
        None => format!(
            "unknown operation `{name}`; choose from {}, or define it in a [workload.NAME]",
            known.join(", ")
        ),
    }
}

/// Checks the placeholders in the URLs of these requests, because the nemesis silently ignores unknown ones.
fn check_requests(requests: &Requests) -> Result<(), Problem> {
    let urls = [
        ("add", requests.add.as_ref().map(|it| &it.url)),
        ("remove", requests.remove.as_ref().map(|it| &it.url)),
        ("transfer", requests.transfer.as_ref().map(|it| &it.url)),
        ("leader", requests.leader.as_ref().map(|it| &it.url)),
        ("members", requests.members.as_ref().map(|it| &it.url)),
    ];
    for (name, url) in urls {
        let section = format!("requests.{name}");
        let Some(url) = url else { continue };
        let url = Template::parse(url).map_err(|error| Problem::new(&section, "url", error))?;
        known(&section, &url, &[REQUEST_PLACEHOLDERS])?;
    }
    Ok(())
}

fn check_node(system: &System, deployment: &Deployment, params: &[&str]) -> Result<(), Problem> {
    let node = &system.node;
    if node.is_absent() && deployment.roles.is_empty() {
        return Ok(());
    }
    if node.command.is_empty() && deployment.roles.values().all(|role| role.command.is_empty()) {
        return Err(Problem::new("node", "command", "`command` must name a program"));
    }
    if node.first_port() == 0 && system.driver != DriverKind::StdinJson {
        return Err(Problem::new(
            "node",
            "",
            "`port` is required: the port on which a node serves clients",
        ));
    }
    if node.program.is_none() && node.cargo.is_none() && node.command.iter().any(|word| word.names("program"))
    {
        let message = "{program} is used but not defined: set `program` (or `cargo`)";
        return Err(Problem::new("node", "{program}", message));
    }
    if let Some(program) = &node.program {
        known("node", program, &[&["here"], params])?;
    }
    if node.stop.as_ref().is_some_and(Vec::is_empty) {
        let message = "`stop` must name a program; remove the field to have the nodes killed";
        return Err(Problem::new("node", "stop", message));
    }
    for word in &node.command {
        startup::check_template(system, "node", word, &[params, startup::LISTS, &[ARGS]])?;
    }
    for template in (node.env.values().chain(node.files.values())).chain(node.stop.iter().flatten()) {
        startup::check_template(system, "node", template, &[params])?;
    }
    if let Some(name) = node
        .files
        .keys()
        .find(|name| name.contains('/') || name.starts_with('.'))
    {
        let message = format!("`{name}` must be a plain file name, without a slash or a leading dot");
        return Err(Problem::new("node", name, message));
    }
    Ok(())
}

fn check_ready(system: &System, params: &[&str]) -> Result<(), Problem> {
    match (&system.ready, system.driver) {
        // A Maelstrom node is ready when it has answered its init.
        (None, DriverKind::StdinJson) => Ok(()),
        (None, _) => Err(Problem::new(
            "",
            "",
            "[ready] is required: a request that succeeds once a node can serve clients",
        )),
        (Some(ready), driver) => match ready.call() {
            Some(call) => {
                check_call(driver, "ready", &call, &[], params)?;
                let mut templates = ready.json.values().flat_map(|json| json.templates());
                templates.try_for_each(|template| known("ready", template, &[params]))
            }
            None => Err(Problem::new(
                "ready",
                "",
                "[ready] needs `path` (for HTTP) or `command` (for a native client)",
            )),
        },
    }
}

/// The placeholders that the operation `name` supports in addition to those that all operations have.
pub(super) fn special_placeholders(name: &str) -> &'static [&'static str] {
    match name {
        "watch" => WATCH_PLACEHOLDERS,
        "txn" => TXN_PLACEHOLDERS,
        "scan" => &["prefix", "from", "after", "to", "limit"],
        _ => &[],
    }
}

fn check_operation(
    driver: DriverKind,
    section: &str,
    name: &str,
    operation: &Operation,
    params: &[&str],
) -> Result<(), Problem> {
    if let Some(parts) = &operation.parts {
        if name != "txn" {
            return Err(Problem::new(
                section,
                "parts",
                "`parts` is for [operation.txn] only",
            ));
        }
        for template in parts.templates() {
            known(section, template, &[PART_PLACEHOLDERS])?;
        }
    }
    let mut captured: Vec<&str> = Vec::new();
    for (number, step) in operation.steps.iter().enumerate() {
        let special = special_placeholders(name);
        let templates = step
            .call
            .templates()
            .into_iter()
            .chain(step.rules.iter().flat_map(Rule::templates));
        let is_field = |placeholder: &&str| placeholder.starts_with("value.") && !is_built_in(name);
        let fields: Vec<&str> = templates
            .flat_map(Template::placeholders)
            .filter(is_field)
            .collect();
        let allowed = [&captured[..], OPERATION_PLACEHOLDERS, special, &fields].concat();
        match (&step.stream, driver.is_native()) {
            (Some(_), false) if name == "watch" => {}
            (Some(_), false) => {
                return Err(Problem::new(
                    section,
                    "stream",
                    "`stream` is for [operation.watch] only",
                ));
            }
            (Some(_), true) => {
                let message = "`stream` needs the http or https driver; native clients cannot watch";
                return Err(Problem::new(section, "stream", message));
            }
            (None, _) if name == "watch" => {
                let message =
                    "a watch needs `stream`, which says how to read changes from the streamed response";
                return Err(Problem::new(section, "", message));
            }
            (None, _) => {}
        }
        check_call(driver, section, &step.call, &allowed, params)
            .map_err(|problem| problem.in_step(number))?;
        let place = Place {
            step: number,
            last: number + 1 == operation.steps.len(),
        };
        rules::validate(&step.rules, name, place)
            .map_err(|message| Problem::new(section, "rules", message).in_step(number))?;
        for rule in &step.rules {
            for template in rule.templates() {
                known(section, template, &[&allowed, params]).map_err(|problem| problem.in_step(number))?;
            }
            captured.extend(rule.capture.keys().map(String::as_str));
        }
    }
    Ok(())
}

fn check_call(
    driver: DriverKind,
    section: &str,
    call: &CallTemplate,
    allowed: &[&str],
    params: &[&str],
) -> Result<(), Problem> {
    match (driver, call) {
        (DriverKind::StdinJson, _) if !section.starts_with("operation") => {}
        (_, CallTemplate::Rpc { .. }) => {}
        (driver, CallTemplate::Command(_)) if !driver.is_native() => {
            let message = "`command` is for native clients, but this system's driver is HTTP: use `path`";
            return Err(Problem::new(section, "command", message));
        }
        (driver, CallTemplate::Http { path, .. }) if !driver.is_native() && !path.may_begin_with('/') => {
            return Err(Problem::new(section, "path", "`path` must begin with a slash"));
        }
        (_, CallTemplate::Http { .. }) if driver.is_native() => {
            let message = "`path` is for HTTP, but this system's driver is a native client: use `command`";
            return Err(Problem::new(section, "path", message));
        }
        _ => {}
    }
    for template in call.templates() {
        known(section, template, &[allowed, params])?;
    }
    Ok(())
}

/// Every placeholder of `template` must be among the names.
pub(super) fn known(section: &str, template: &Template, names: &[&[&str]]) -> Result<(), Problem> {
    let names = names.concat();
    let Some(unknown) = template.unknown_placeholder(&names) else {
        return Ok(());
    };
    let meant = nearest(unknown, names.iter().copied());
    let hint = meant.map_or(String::new(), |meant| format!("; did you mean {{{meant}}}?"));
    let all: Vec<String> = names.iter().map(|name| format!("{{{name}}}")).collect();
    let message = format!(
        "unknown placeholder {{{unknown}}}{hint} (known here: {})",
        all.join(", ")
    );
    Err(Problem::new(section, format!("{{{unknown}"), message))
}
