//! Adds the flags of `--on kubernetes` to a campaign's command, and reads them.

use clap::{ArgMatches, Args, FromArgMatches};
use ordeal_runner::JobOptions;

/// The flags that only a Job has. `--image`, `--namespace` and `--context` are among those of `run`.
pub(super) fn flags() -> Vec<clap::Arg> {
    let command = JobOptions::augment_args(clap::Command::new("jobs").next_display_order(200));
    command.get_arguments().cloned().collect()
}

/// The Job's options, if the command was given `--on`.
pub(super) fn options(matches: &ArgMatches) -> Result<Option<JobOptions>, clap::Error> {
    if !matches.try_contains_id("on").unwrap_or(false) {
        return Ok(None);
    }
    let value = |id: &str| matches.get_one::<String>(id).cloned();
    Ok(Some(JobOptions {
        image: value("image").unwrap_or_default(),
        namespace: value("namespace"),
        context: value("context"),
        ..JobOptions::from_arg_matches(matches)?
    }))
}
