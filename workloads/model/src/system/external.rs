//! The `[external]` table: how to inject faults into a cluster that is already running.

use nemesis::backend::ssh::SshCluster;
use serde::Deserialize;

use super::System;
use super::check::known;
use super::problem::Problem;
use super::template::Template;

/// Placeholders of the commands that act on one node.
const NODE_PLACEHOLDERS: &[&str] = &["here", "node", "index", "host", "port"];
/// Placeholders of the commands that act on the link from one node to another.
const LINK_PLACEHOLDERS: &[&str] = &[
    "here",
    "from",
    "from_index",
    "from_host",
    "from_port",
    "to",
    "to_index",
    "to_host",
    "to_port",
];

/// A program and its arguments.
pub type CommandTemplate = Vec<Template>;

/// The means of injecting faults under `--endpoints`. With neither, there are no faults.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExternalFaults {
    pub ssh: Option<SshCluster>,
    #[serde(default)]
    pub commands: FaultCommands,
}

/// The user's commands. Each fault comes with the command that undoes it.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultCommands {
    pub kill: Option<CommandTemplate>,
    pub start: Option<CommandTemplate>,
    pub pause: Option<CommandTemplate>,
    pub resume: Option<CommandTemplate>,
    /// Drops the packets from one node to another.
    pub cut: Option<CommandTemplate>,
    pub restore: Option<CommandTemplate>,
    /// Succeeds if one node can reach another. The runner cannot see that for itself.
    pub reach: Option<CommandTemplate>,
}

impl ExternalFaults {
    pub(super) fn check(&self, system: &System) -> Result<(), Problem> {
        const SECTION: &str = "external.commands";
        let params: Vec<&str> = system.params.keys().map(String::as_str).collect();
        let it = &self.commands;
        if self.ssh.is_some() && *it != FaultCommands::default() {
            let message = "give either [external.ssh] or [external.commands], not both";
            return Err(Problem::new(SECTION, "", message));
        }
        let links = [("cut", &it.cut), ("restore", &it.restore), ("reach", &it.reach)];
        for (group, placeholders) in [
            (&[("kill", &it.kill), ("start", &it.start)][..], NODE_PLACEHOLDERS),
            (&[("pause", &it.pause), ("resume", &it.resume)], NODE_PLACEHOLDERS),
            (&links, LINK_PLACEHOLDERS),
        ] {
            for (name, command) in group {
                let Some(words) = command else { continue };
                if let Some((missing, _)) = group.iter().find(|(_, other)| other.is_none()) {
                    let message = format!("`{name}` needs `{missing}` as well: add it, or remove `{name}`");
                    return Err(Problem::new(SECTION, *name, message));
                }
                if words.is_empty() {
                    return Err(Problem::new(
                        SECTION,
                        *name,
                        format!("`{name}` must name a program"),
                    ));
                }
                for word in words {
                    known(SECTION, word, &[placeholders, &params])?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::system::System;

    fn parse(external: &str) -> Result<(), String> {
        let text = format!("name = \"s\"\n[ready]\npath = \"/\"\n{external}");
        let parsed = System::parse(&text, std::path::Path::new("s.toml"));
        parsed.map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn a_fault_command_needs_its_undo_and_known_placeholders() {
        assert_eq!(parse(""), Ok(()));
        let commands = |lines: &str| parse(&format!("[external.commands]\n{lines}"));
        assert_eq!(commands("kill = ['k', '{host}']\nstart = ['{here}/s']"), Ok(()));
        for (lines, expected) in [
            (
                "kill = ['k']",
                "s.toml:5: [external.commands]: `kill` needs `start`",
            ),
            ("cut = ['c']\nrestore = ['r']", "`cut` needs `reach`"),
            ("pause = []\nresume = ['r']", "`pause` must name a program"),
            ("pause = ['{to}']\nresume = ['r']", "unknown placeholder {to}"),
            ("kil = ['k']", "did you mean `kill`?"),
            (
                "kill = ['k']\n[external.ssh]\npids = 'p'\nstart = 's'",
                "not both",
            ),
        ] {
            let error = commands(lines).expect_err(lines);
            assert!(error.contains(expected), "{error}");
        }
    }
}
