//! `driver = "embedded"`: a store that is a library, which the client program opens itself.
//!
//! The program becomes the system's only node, behind a host process that accepts requests on a port. The clients reach
//! that port through a relay, which is an ordinary client program. Both are in `client/embedded.rs`.

use super::check::known;
use super::ports::Port;
use super::problem::Problem;
use super::{System, Template};

/// The hidden command of the host process.
pub const HOST: &str = "embedded-host";
/// The hidden command of the relay.
pub const RELAY: &str = "embedded-relay";
/// The port of the host process, in the node's own network.
const PORT: u16 = 8000;

/// Makes the client program the node of `system`, and replaces it with the relay.
pub(super) fn deploy(system: &mut System) -> Result<(), Problem> {
    let Some(client) = &mut system.client else {
        let message = "`driver = \"embedded\"` needs a [client] table with `command` and `operations`";
        return Err(Problem::new("", "driver", message));
    };
    if !system.node.is_absent()
        || !system.node.env.is_empty()
        || !system.deployment.roles.is_empty()
        || !system.node.is_plain()
    {
        let message = "an embedded store has no node and no roles: remove them, and pass {data} to the program in [client]";
        return Err(Problem::new("node", "", message));
    }
    let Some((program, arguments)) = client.command.split_first() else {
        return Err(Problem::new("client", "command", "`command` must name a program"));
    };
    let params: Vec<&str> = system.params.keys().map(String::as_str).collect();
    known("client", program, &[&["here"], &params])?;
    let templates = || arguments.iter().chain(client.env.values());
    templates().try_for_each(|template| known("client", template, &[&["here", "data"], &params]))?;
    if !templates().any(|template| template.names("data")) {
        let message = "the program must keep its files in {data}: pass that in `command` or `env`";
        return Err(Problem::new("client", "command", message));
    }
    let this = std::env::current_exe()
        .map_err(|error| Problem::new("", "driver", format!("cannot find this program: {error}")))?;
    let this = this.to_string_lossy().replace('{', "{{").replace('}', "}}");
    let words = |words: &[&str]| -> Vec<Template> {
        words
            .iter()
            .map(|word| Template::parse(word).expect("braces are escaped"))
            .collect()
    };
    let port = PORT.to_string();
    let mut host = vec![&this, HOST, "--port", &port, "--dir", "{here}"];
    host.extend(client.lists("maintain").then_some("--maintain"));
    host.extend(["--", "{program}"]);
    let node = &mut system.node;
    (node.program, node.port) = (Some(program.clone()), Port::Same(PORT));
    node.command = [&words(&host), arguments].concat();
    node.env = std::mem::take(&mut client.env);
    client.command = words(&[&this, RELAY, "{address}"]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::system::System;

    const FILE: &str = "name = \"s\"\ndriver = \"embedded\"\n[client]\ncommand = [\"c\", \"{data}\"]\noperations = [\"get\"]\n";

    #[test]
    fn an_embedded_store_is_one_node_with_a_disk_and_mistakes_are_reported_with_their_line() {
        let parse = |text: &str| System::parse(text, Path::new("s.toml"));
        let system = parse(FILE).expect("valid");
        assert!(system.uses_disk() && !system.is_clustered());
        for (text, expected) in [
            (
                FILE.replace("{data}", "db"),
                "s.toml:4: [client]: the program must keep its files in {data}",
            ),
            (
                FILE.replace("{data}", "{address}"),
                "s.toml:4: [client]: unknown placeholder {address}",
            ),
            (
                format!("{FILE}[node]\ncommand = [\"n\"]"),
                "s.toml:6: [node]: an embedded store has no node",
            ),
            (
                format!("durability = \"prefx\"\n{FILE}"),
                "did you mean `prefix`?",
            ),
        ] {
            let error = parse(&text).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
