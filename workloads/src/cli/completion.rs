//! The `completion` command: shell completion scripts.

use clap_complete::Shell;

use super::command::visible_interface;

/// The completion script for a shell.
pub(super) fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut visible_interface(), "workloads", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_offers_flags_and_commands_but_no_hidden_command() {
        let script = script(Shell::Bash);
        assert!(script.contains("--time-limit") && script.contains("hunt"));
        assert!(!script.contains("in-pod") && !script.contains("job-pod"));
    }
}
