//! Validation of roles, shell commands, a file's own faults, and pointers to headers.

use nemesis::Target;
use nemesis::plan::{OVERRIDABLE_FAULT_NAMES, Preset, specs_named};
use regex_lite::Regex;

use super::{MEMBER_PLACEHOLDERS, check_operation, known, startup};
use crate::system::custom_fault::{CustomFault, CustomKind};
use crate::system::deployment::Deployment;
use crate::system::pointer::Pointer;
use crate::system::problem::Problem;
use crate::system::role::Role;
use crate::system::rules::Rule;
use crate::system::template::Template;
use crate::system::{DriverKind, MemberCall, MemberRequest, Operation, System, is_plain_name};

/// Names of the placeholders in an action. They describe the node that it targets.
const ACTION_PLACEHOLDERS: &[&str] = &["node", "address", "port", "here"];

/// The names of the placeholders that the file defines through its roles and its additional named ports.
pub(super) fn placeholders(system: &System) -> Vec<String> {
    let deployment = &system.deployment;
    let ports = ["", "first.", "advertise."].map(|prefix| startup::placeholders(&system.node, prefix));
    [deployment.role_placeholders(), ports.concat()].concat()
}

/// Validates `deployment`. `of_nodes` holds the placeholder names that [`placeholders`] returns for it.
pub(super) fn check(
    system: &System,
    deployment: &Deployment,
    params: &[&str],
    of_nodes: &[&str],
) -> Result<(), Problem> {
    let on_a_node = |section: &str, template: &Template, lists: &[&str]| {
        if system.driver == DriverKind::StdinJson {
            return Err(one_process(section));
        }
        startup::check_template(system, section, template, &[of_nodes, params, lists])?;
        if template.names("program") && system.node.program.is_none() && system.node.cargo.is_none() {
            let message = "{program} is used but not defined: set `program` (or `cargo`) in [node]";
            return Err(Problem::new(section, "", message));
        }
        Ok(())
    };
    for template in system.node.before_start.iter().chain(&system.node.after_start) {
        on_a_node("node", template, &[])?;
    }
    if system.node.user.is_some() && system.driver == DriverKind::StdinJson {
        return Err(Problem::new(
            "node",
            "user",
            "a stdin-json node runs as you: remove `user`",
        ));
    }
    let ports = ["", "advertise."]
        .map(|prefix| startup::placeholders(&system.node, prefix))
        .concat();
    let ports: Vec<&str> = ports.iter().map(String::as_str).collect();
    if let Some(member) = &system.node.member {
        known("node", member, &[MEMBER_PLACEHOLDERS, &ports, params])?;
    }
    for (name, role) in &deployment.roles {
        let section = format!("role.{name}");
        check_role(system, &section, name, role)?;
        for (number, template) in role.templates().enumerate() {
            let is_argument = number < role.command.len();
            on_a_node(&section, template, if is_argument { startup::LISTS } else { &[] })?;
        }
        if let Some(member) = &role.member {
            known(&section, member, &[MEMBER_PLACEHOLDERS, &ports, params])?;
        }
    }
    for (name, fault) in &deployment.faults {
        check_fault(system, deployment, name, fault, params)?;
    }
    let of_members = [ACTION_PLACEHOLDERS, &["member", "member_address"], params].concat();
    for (call, how) in &deployment.membership {
        let fields = how.member_fields();
        let can_list =
            *call != MemberCall::Members && deployment.membership.contains_key(&MemberCall::Members);
        if let Some(field) = fields.first().filter(|_| !can_list) {
            let message =
                format!("{{{field}}} comes from the response of [membership.members]: add that table");
            return Err(Problem::new(call.section(), *field, message));
        }
        let allowed = [&of_members[..], &fields].concat();
        match how {
            MemberRequest::Request(request) => check_request(system, &call.section(), request, &allowed)?,
            MemberRequest::Shell(script) => known(&call.section(), script, &[&allowed])?,
        }
    }
    let mut changed = system.node.rejoin.iter().flat_map(|rejoin| rejoin.params.keys());
    if let Some(name) = changed.find(|name| !params.contains(&name.as_str())) {
        let message = format!("`{name}` of `rejoin` needs its value for the first start: add it to [params]");
        return Err(Problem::new("node", "rejoin", message));
    }
    check_upgrades(system, params)?;
    check_headers(system)
}

fn one_process(section: &str) -> Problem {
    let message = "a stdin-json node is one process: it has no roles, `before_start` or `after_start`";
    Problem::new(section, "", message)
}

/// Whether it is `n1`, `n2`, ...
fn is_node(name: &str) -> bool {
    name.strip_prefix('n')
        .is_some_and(|number| number.parse::<usize>().is_ok())
}

fn check_role(system: &System, section: &str, name: &str, role: &Role) -> Result<(), Problem> {
    let refuse = |needle: &str, message: &str| Err(Problem::new(section, needle, message));
    let is_target = !matches!(name.parse::<Target>(), Ok(Target::Named(_)));
    if system.driver == DriverKind::StdinJson {
        Err(one_process(section))
    } else if !is_plain_name(name) {
        refuse("", "a role's name may contain only letters, digits, - and _")
    } else if is_node(name)
        || is_target
        || is_built_in(&format!("partition-{name}"))
        || is_built_in(&format!("kill-{name}"))
    {
        refuse(
            "",
            "faults already use this name for their targets: rename the role",
        )
    } else if role.port == Some(0) {
        refuse(
            "port",
            "`port` must be the port on which the role's process listens",
        )
    } else if role.clients && role.port.is_some_and(|port| port != system.node.first_port()) {
        refuse(
            "port",
            "clients connect to `port` of [node]: make the two ports equal, or remove this one",
        )
    } else if role.command.is_empty() && role.restart.is_some() {
        refuse("restart", "a role without a `command` has nothing to restart")
    } else if role
        .ready
        .as_ref()
        .is_some_and(|it| it.log.is_none() && it.shell.is_none())
    {
        refuse(
            "ready",
            "`ready` needs `log`, a regular expression, or `shell`, a command",
        )
    } else if let Some(Err(error)) = role
        .ready
        .as_ref()
        .and_then(|it| it.log.as_deref())
        .map(Regex::new)
    {
        refuse(
            "log",
            &format!("`log` of `ready` is not a regular expression: {error}"),
        )
    } else {
        Ok(())
    }
}

fn is_built_in(name: &str) -> bool {
    name == "none"
        || specs_named(name).is_some() && !OVERRIDABLE_FAULT_NAMES.contains(&name)
        || Preset::named(name).is_some()
}

fn check_fault(
    system: &System,
    deployment: &Deployment,
    name: &str,
    fault: &CustomFault,
    params: &[&str],
) -> Result<(), Problem> {
    let section = format!("fault.{name}");
    let refuse = |needle: &str, message: &str| Err(Problem::new(&section, needle, message));
    if !is_plain_name(name) {
        return refuse("", "a fault's name may contain only letters, digits, - and _");
    }
    if is_built_in(name) {
        return refuse("", "a built-in fault or preset has this name: choose another");
    }
    if let Target::Named(nodes) = &fault.target
        && !deployment.roles.contains_key(&fault.target.to_string())
        && !nodes.iter().all(|node| is_node(node.as_str()))
    {
        return refuse(
            "target",
            "`target` must be one, minority, majority, all, leader, followers, a role, or nodes such as \"n1,n3\"",
        );
    }
    match &fault.kind {
        CustomKind::Request(request) => {
            check_request(system, &section, request, &[ACTION_PLACEHOLDERS, params].concat())
        }
        CustomKind::Shell(script) => known(&section, script, &[ACTION_PLACEHOLDERS, params]),
        CustomKind::Damage(..) => Ok(()),
    }
}

/// Checks the request of an action or a membership change.
fn check_request(
    system: &System,
    section: &str,
    request: &Operation,
    allowed: &[&str],
) -> Result<(), Problem> {
    // Check the placeholders here first: `check_operation` accepts {key} and {value}, which this request does not have.
    let mut captured = Vec::new();
    for (number, step) in request.steps.iter().enumerate() {
        for template in step.call.templates() {
            known(section, template, &[allowed, &captured]).map_err(|it| it.in_step(number))?;
        }
        captured.extend(
            step.rules
                .iter()
                .flat_map(|rule| rule.capture.keys().map(String::as_str)),
        );
    }
    check_operation(system.driver, section, "fault", request, allowed)?;
    if request.can_succeed() {
        return Ok(());
    }
    Err(Problem::new(
        section,
        "request",
        "the last request needs a rule with outcome \"ok\"",
    ))
}

/// An upgrade changes `{program}`, so a node that does not use it would only seem to be upgraded.
fn check_upgrades(system: &System, params: &[&str]) -> Result<(), Problem> {
    let of_roles =
        (system.deployment.roles.values()).flat_map(|role| role.command.iter().chain(role.env.values()));
    let mut templates = (system.node.command.iter().chain(system.node.env.values())).chain(of_roles);
    let message = if system.node.upgrades.is_empty() {
        return Ok(());
    } else if system.driver == DriverKind::StdinJson {
        "stdin-json nodes cannot be upgraded"
    } else if !templates.any(|template| template.names("program")) {
        "`upgrades` are later values of {program}: use {program} in `command`"
    } else {
        return (system.node.upgrades.iter())
            .try_for_each(|program| known("node", program, &[&["here"], params]));
    };
    Err(Problem::new("node", "upgrades", message))
}

/// Rejects a pointer to a header where there are no headers: in a native response, a streamed change or a part of a
/// transaction.
fn check_headers(system: &System) -> Result<(), Problem> {
    let setup = system.setup.iter().map(|it| ("setup".to_owned(), it));
    for (section, operation) in system.operation_tables().chain(setup) {
        let streams = operation.steps.iter().filter_map(|step| step.stream.as_ref());
        let in_streams = streams.flat_map(|it| [&it.changes, &it.rev, &it.key, &it.value]);
        let rules = operation.steps.iter().flat_map(|step| &step.rules);
        let native = rules
            .flat_map(Rule::pointers)
            .filter(|_| system.driver.is_native());
        let in_parts = operation.parts.iter().map(|parts| &parts.value);
        if in_streams.chain(in_parts).chain(native).any(Pointer::is_header) {
            let message = "`header:` works only in the rules of HTTP requests: use a JSON pointer here";
            return Err(Problem::new(section, "header:", message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::system::System;

    const BASE: &str =
        "name = \"s\"\n[ready]\npath = \"/\"\n[node]\nprogram = \"p\"\ncommand = [\"p\"]\nport = 1\n";

    fn parse(text: &str) -> Result<Deployment, String> {
        let file = System::parse(text, Path::new("s.toml")).map_err(|error| error.to_string())?;
        Ok(file.deployment)
    }

    #[test]
    fn each_mistake_gets_one_line_that_says_where() {
        let request = "request = { path = \"/{key}\", rules = [{ outcome = \"ok\" }] }";
        for (more, line, expected) in [
            ("before_start = \"init {dta}\"", 8, "did you mean {data}?"),
            ("after_start = \"join {members}\"", 8, "`member` is required"),
            ("befor_start = \"x\"", 8, "did you mean `before_start`?"),
            (
                "member = \"{a.first}\"\n[role.a]",
                8,
                "unknown placeholder {a.first}",
            ),
            ("[role.a]\nnodes = 3", 9, "3 is not a range of nodes"),
            (
                "[role.a]\ncommand = [\"{b.members}\"]",
                9,
                "did you mean {a.members}?",
            ),
            ("[role.a]\nmember = \"{data}\"", 9, "unknown placeholder {data}"),
            (
                "[role.a]\nclients = true\nport = 2",
                10,
                "clients connect to `port` of [node]",
            ),
            ("[role.a]\nclient = true", 9, "did you mean `clients`?"),
            ("[role.a]\nrestart = \"always\"", 9, "nothing to restart"),
            ("[role.a]\nready = {}", 9, "`ready` needs `log`"),
            ("[role.a]\nready.log = \"(\"", 9, "not a regular expression"),
            (
                "[role.a]\nalive.shell = \"{adress}\"",
                9,
                "did you mean {address}?",
            ),
            ("rejoin.params.state = \"old\"", 8, "add it to [params]"),
            (
                "[membership.add]\nshell = \"{member.id}\"",
                9,
                "[membership.members]",
            ),
            ("[role.leader]", 8, "rename the role"),
            ("[role.n1]", 8, "rename the role"),
            ("[fault.kill]\nshell = \"x\"", 8, "a built-in fault"),
            ("[fault.\"a b\"]\nshell = \"x\"", 1, "only letters"),
            ("[fault.a]\ntarget = \"one\"", 8, "exactly one of"),
            ("[fault.a]\nshell = \"x\"\nflip_bits = 1", 8, "exactly one of"),
            ("[fault.a]\nshell = \"x\"\nfiles = \"*\"", 8, "`files` needs"),
            ("[fault.a]\nflip_bits = 0", 8, "at least 1"),
            (
                "[fault.a]\nflip_bits = 1\nfiles = \"/x\"",
                10,
                "not a file pattern",
            ),
            (
                "[fault.a]\nshell = \"x\"\ntarget = \"master\"",
                10,
                "a role, or nodes",
            ),
            ("[fault.a]\nshell = \"{data}\"", 9, "unknown placeholder {data}"),
            (&format!("[fault.a]\n{request}"), 9, "unknown placeholder {key}"),
            (
                "[fault.a]\nrequest = { path = \"/\" }",
                9,
                "a rule with outcome \"ok\"",
            ),
            (
                "[setup]\npath = \"/\"\nrules = [{ outcome = \"ok\", present = [\"header:a b\"] }]",
                10,
                "header name",
            ),
        ] {
            let error = parse(&format!("{BASE}{more}\n")).expect_err(more);
            assert!(
                error.contains(expected) && !error.contains('\n'),
                "{more}: {error}"
            );
            assert!(error.starts_with(&format!("s.toml:{line}: ")), "{more}: {error}");
        }
    }

    #[test]
    fn other_drivers_refuse_what_they_cannot_do() {
        let piped = format!("driver = \"stdin-json\"\n{BASE}[role.a]\n");
        assert!(parse(&piped).expect_err("refused").contains("one process"));
        let native = BASE.replace("path = \"/\"", "command = [\"PING\"]");
        let get = "command = [\"GET\"]\nrules = [{ outcome = \"ok\", value = \"header:A\" }]";
        let error = parse(&format!("driver = \"redis\"\n{native}[operation.get]\n{get}\n"));
        assert!(error.expect_err("refused").contains("only in the rules of HTTP"));
    }

    #[test]
    fn roles_must_fit_the_cluster() {
        let roles = "[role.a]\nnodes = \"1\"\ncommand = [\"a\"]\n[role.b]\nnodes = \"2-3\"\ncommand = [\"b\"]\nclients = true\n";
        let text = BASE.replace("command = [\"p\"]\n", "") + roles;
        let file = System::parse(&text, Path::new("s.toml")).expect("valid");
        let fit = |nodes| file.deployment.require_fit(&file.node, nodes);
        assert!(fit(1).expect_err("too few").contains("--nodes 2 or more"));
        assert_eq!((fit(2), fit(3)), (Ok(()), Ok(())));
        assert!(fit(4).expect_err("too many").contains("n4 would run nothing"));
        let serves = [0, 1, 2].map(|place| file.deployment.serves_clients(place));
        assert_eq!(serves, [false, true, true]);
    }

    #[test]
    fn roles_alone_give_the_program_and_the_port() {
        let text = "name = 's'\nready.path = '/'\nrole.a.command = ['a']\nrole.b = { command = ['b'], clients = true, port = 7 }";
        let file = System::parse(text, Path::new("s.toml")).expect("valid");
        assert_eq!((file.program(), file.node.first_port()), ("b".into(), 7));
        let undefined = parse(&text.replace("['a']", "['{program}']"));
        assert!(undefined.expect_err("refused").contains("not defined"));
    }
}
