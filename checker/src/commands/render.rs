//! The `checker render` command.

use std::fs;
use std::path::PathBuf;

use checker::render::{Found, page};
use clap::Args;

use super::inform;
use super::input::CheckedInput;
use super::output::{failed, write_text};

#[derive(Debug, Args)]
pub(crate) struct Render {
    #[command(flatten)]
    source: CheckedInput,
    /// Output file, or - for standard output.
    #[arg(long, short, value_name = "PAGE", default_value = DEFAULT_PAGE)]
    output: PathBuf,
    /// Results to show: a line of `checker check --json`, or a run's results.json. Default: check the history
    /// first.
    #[arg(long, value_name = "RESULTS", conflicts_with_all = CHECK_GROUPS)]
    results: Option<PathBuf>,
    /// Render the history without checking it.
    #[arg(long, conflicts_with = "results", conflicts_with_all = CHECK_GROUPS)]
    unjudged: bool,
}

const DEFAULT_PAGE: &str = "history.html";
/// Marks the pages that this command has written.
const GENERATOR: &str = r#"<meta name="generator" content="Ordeal "#;

/// The argument groups that apply only when the history is checked.
const CHECK_GROUPS: [&str; 6] = [
    "ProgramFlags",
    "Rules",
    "Assumptions",
    "Conventions",
    "Limits",
    "Flags",
];

impl Render {
    /// Renders the page. The exit code does not depend on the verdict.
    pub(crate) fn run(&self) -> Result<u8, String> {
        let is_foreign = |page: Vec<u8>| !String::from_utf8_lossy(&page).contains(GENERATOR);
        if self.output.as_os_str() == DEFAULT_PAGE && fs::read(DEFAULT_PAGE).is_ok_and(is_foreign) {
            return Err(format!(
                "{DEFAULT_PAGE} is in the way, and Ordeal did not make it: move it, or choose another file with --output"
            ));
        }
        if let Err(error) = write_text(&self.output, &self.draw()?) {
            return Ok(failed(&self.output, &error));
        }
        if self.output.as_os_str() != "-" {
            inform(format_args!(
                "{}: rendered to {}",
                self.source.input.file.display(),
                self.output.display()
            ));
        }
        Ok(0)
    }

    fn draw(&self) -> Result<String, String> {
        let history = self.source.open_for(&self.output)?;
        super::output::spare_histories(&self.output)?;
        let found = match &self.results {
            Some(path) => {
                let text =
                    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
                Found::from_json(&text, &history).map_err(|error| format!("{}: {error}", path.display()))?
            }
            None if self.unjudged => Found::default(),
            None => {
                let analysis = self.source.check(&history)?;
                Found::of(&analysis, &history).map_err(|error| error.to_string())?
            }
        };
        Ok(page(&history, &found))
    }
}
