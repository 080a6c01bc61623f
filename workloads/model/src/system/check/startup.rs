//! Validation of how nodes are started: their placeholders, ports and arguments.

use super::{NODE_PLACEHOLDERS, known};
use crate::system::node::startup::ARGS;
use crate::system::problem::Problem;
use crate::system::{Deployment, DriverKind, Node, System, Template};

/// The list placeholders, which expand to separate arguments for each member.
pub(super) const LISTS: &[&str] = &["members...", "peers..."];

/// The placeholder names for a node's additional ports: `port.NAME` for each, preceded by `prefix`.
pub(super) fn placeholders(node: &Node, prefix: &str) -> Vec<String> {
    (node.ports.keys().map(|name| format!("{prefix}port.{name}"))).collect()
}

/// Checks a template that is filled in for a node. `more` lists the placeholders allowed besides the built-in ones.
pub(super) fn check_template(
    system: &System,
    section: &str,
    template: &Template,
    more: &[&[&str]],
) -> Result<(), Problem> {
    known(section, template, &[NODE_PLACEHOLDERS, &more.concat()])?;
    // `{members}`, `{peers}` and their `...` forms are lists of members. However, if the file defines a param named
    // `peers`, that param overrides the built-in list, so that such files keep working.
    let is_list = |name: &&str| {
        *name == "members" || (*name == "peers" || LISTS.contains(name)) && !system.params.contains_key(*name)
    };
    if let Some(list) = template
        .placeholders()
        .find(is_list)
        .filter(|_| system.node.member.is_none())
    {
        let message = format!(
            "{{{list}}} is used, so `member` is required in [node]: the format of one member, such as \"{{address}}:{{port}}\""
        );
        return Err(Problem::new(section, format!("{{{list}"), message));
    }
    if template
        .placeholders()
        .filter(|name| LISTS.contains(name) || *name == ARGS)
        .count()
        > 1
    {
        return Err(Problem::new(
            section,
            "...",
            "an argument can hold only one list with `...`",
        ));
    }
    Ok(())
}

/// Checks the keys that make nodes differ. `names` are the placeholders that the file defines.
pub(super) fn check(system: &System, deployment: &Deployment, names: &[&str]) -> Result<(), Problem> {
    let node = &system.node;
    let refuse = |needle: &str, message: &str| Err(Problem::new("node", needle, message));
    if system.driver == DriverKind::StdinJson && !node.is_plain() {
        return refuse(
            "",
            "a stdin-json node has no `localhost`, `ports`, `args`, `run_in_data` or `start_in_turn`",
        );
    }
    if node.functions.as_ref().is_some_and(|it| it.trim().is_empty()) {
        return refuse(
            "functions",
            "`functions` is empty: give a package, a crate or a namespace. `workloads doctor` suggests some once you remove it",
        );
    }
    if node.command.is_empty() && node.args.templates().next().is_some() {
        return refuse(
            "args",
            "`args` are added to `command`, which [node] does not have",
        );
    }
    if node.has_own_ports()
        && deployment
            .roles
            .values()
            .any(|role| role.clients && role.port.is_some())
    {
        return refuse(
            "port",
            "clients connect to this `port`, which differs by node: remove that of the role with `clients`",
        );
    }
    (node.args.templates()).try_for_each(|word| check_template(system, "node", word, &[names, LISTS]))?;
    let mut texts = (node.command.iter().chain(node.args.templates()))
        .chain(node.env.values())
        .chain(&node.member);
    if node.localhost && texts.any(|text| text.contains("[::1]")) {
        return refuse(
            "[::1]",
            "the lab cannot route ::1 between nodes: write 127.0.0.1 or localhost",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::system::System;

    fn parse(node: &str) -> Result<System, String> {
        let text = format!("name = 's'\nready.path = '/'\n[node]\n{node}\n");
        System::parse(&text, Path::new("s.toml")).map_err(|error| error.to_string())
    }

    #[test]
    fn mistakes_in_ports_and_arguments_are_refused() {
        for (node, expected) in [
            ("port = 1\nlocalhost = true", "n1 and n2 both have port 1"),
            (
                "port = '1{index}'\nlocalhost = true\nports.raft = 9",
                "n1 and n2 both have port 9",
            ),
            (
                "port = [1, 2]\nlocalhost = true\n[role.a]\nport = 7",
                "n1 and n2 both have port 7",
            ),
            ("port = [1, 65535]\nlocalhost = true", "port 65535"),
            ("port = [1, 2]\n[scope]\nnodes = [3]", "node n3 has no {port}"),
            (
                "port = [1, 2]\n[role.a]\nclients = true\nport = 1",
                "differs by node",
            ),
            ("port = 1\nargs.join = ['{peers}']", "`member` is required"),
            (
                "port = 1\nargs.join = ['{first.port.raft}']",
                "unknown placeholder",
            ),
            ("port = 1\nargs.join = ['{args...}']", "unknown placeholder"),
            ("port = 1\nargs.boostrap = []", "did you mean `bootstrap`?"),
            (
                "port = 1\nmember = 'x'\nenv.A = '{peers...}'",
                "unknown placeholder",
            ),
            (
                "port = 1\nmember = 'x'\nargs.first = ['{peers...}{members...}']",
                "only one list",
            ),
            (
                "port = [1]\nlocalhost = true\nmember = '[::1]:{port}'",
                "cannot route ::1",
            ),
        ] {
            let error = parse(&format!("command = ['p']\n{node}")).expect_err(node);
            assert!(error.contains(expected), "{node}: {error}");
        }
    }

    #[test]
    fn cluster_sizes_follow_from_peers_and_ports() {
        let sizes = |node: &str| parse(node).unwrap().sizes();
        assert_eq!(
            sizes("command = ['p', '{peers}']\nport = 1\nmember = 'x'"),
            [3, 1, 5]
        );
        assert_eq!(
            sizes("command = ['p', '{peers}']\nport = 1\n[params]\npeers = '2'"),
            [1]
        );
        assert_eq!(
            sizes("command = ['p']\nport = [1, 2, 3, 4]\nlocalhost = true"),
            [4]
        );
    }
}
