//! The `completion` command: shell completion scripts.

use std::ffi::OsString;

use clap_complete::Shell;

const NAME: &str = "completion";

pub(super) fn subcommand() -> clap::Command {
    let shell =
        clap::arg!(<SHELL> "Shell to generate the script for").value_parser(clap::value_parser!(Shell));
    clap::Command::new(NAME)
        .about("Print a completion script for a shell")
        .arg(shell)
}

/// The script that a command line asks for, if it is a well-formed `workloads completion SHELL`.
pub fn completion_script(words: impl IntoIterator<Item = OsString>) -> Option<String> {
    let matches = super::command().try_get_matches_from(words).ok()?;
    let shell: Shell = *matches.subcommand_matches(NAME)?.get_one("SHELL")?;
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut super::command(), "workloads", &mut script);
    Some(String::from_utf8_lossy(&script).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_printed_only_on_request() {
        let script = |line: &str| completion_script(line.split(' ').map(OsString::from));
        assert!(
            script("workloads completion bash")
                .expect("a script")
                .contains("--time-limit")
        );
        assert_eq!(script("workloads completion"), None);
        assert_eq!(script("workloads run"), None);
    }
}
