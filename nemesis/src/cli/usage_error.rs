//! Formats a command-line usage error as one line.

/// Formats a usage error of `program` as one line that states the problem and the fix. clap's own message has
/// several lines, including the usage.
#[must_use]
pub fn one_line(error: &clap::Error, program: &str) -> String {
    let text = error.to_string();
    let line = short_help::one_line(error);
    let usage = text.lines().find_map(|line| line.trim().strip_prefix("Usage: "));
    let command = usage
        .into_iter()
        .flat_map(str::split_whitespace)
        .take_while(|word| word.chars().all(|c| c.is_ascii_lowercase() || c == '-'))
        .filter(|word| !word.starts_with('-'))
        .collect::<Vec<_>>()
        .join(" ");
    let command = if command.is_empty() { program } else { &command };
    format!("{line}; see `{command} --help`")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::args::Args;

    #[test]
    fn a_usage_error_is_one_line_that_names_the_fix() {
        for (typed, expected) in [
            (
                "nemesis partion halves",
                "a similar subcommand exists: 'partition'",
            ),
            ("nemesis kill", "required arguments were not provided: <TARGET>"),
            ("nemesis kill n1 --fro 3s", "unexpected argument '--fro'"),
            ("nemesis kill n1 --for soon", "invalid value 'soon' for '--for"),
        ] {
            let error = Args::try_parse_from(typed.split(' ')).expect_err("refused");
            let line = one_line(&error, "nemesis");
            assert!(line.contains(expected), "{line}");
            assert!(!line.contains('\n') && line.contains("--help`"), "{line}");
            assert!(!line.contains("error:") && !line.contains("Usage"), "{line}");
        }
    }
}
