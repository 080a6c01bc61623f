//! The `checker render` command.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use checker::render::{Found, page};
use clap::Args;

use super::input::Judged;
use super::output::{Output, failed};
use super::{BAD_INPUT, complain, explain};

#[derive(Debug, Args)]
pub(crate) struct Render {
    #[command(flatten)]
    judged: Judged,
    /// Output file, or - for standard output.
    #[arg(long, short, value_name = "PAGE", default_value = "history.html")]
    output: PathBuf,
    /// Results to show: a line of `checker check --json`, or a run's results.json. Default: check the history
    /// first.
    #[arg(long, value_name = "RESULTS", conflicts_with_all = JUDGING)]
    results: Option<PathBuf>,
    /// Render the history without checking it.
    #[arg(long, conflicts_with = "results", conflicts_with_all = JUDGING)]
    unjudged: bool,
}

/// What plays no part where nothing is judged.
const JUDGING: [&str; 4] = ["Rules", "Unsaid", "Limits", "Flags"];

impl Render {
    /// A page is drawn whatever the verdict: that is told by `check`.
    pub(crate) fn run(&self) -> u8 {
        let drawn = match self.draw() {
            Ok(drawn) => drawn,
            Err(problem) => {
                complain(problem);
                return BAD_INPUT;
            }
        };
        let written = Output::create(&self.output).and_then(|mut out| {
            out.write_all(drawn.as_bytes())?;
            out.finish()
        });
        match written {
            Ok(()) if self.output.as_os_str() == "-" => 0,
            Ok(()) => {
                explain(format_args!(
                    "{}: rendered to {}",
                    self.judged.input.file.display(),
                    self.output.display()
                ));
                0
            }
            Err(error) => failed(&self.output, &error),
        }
    }

    fn draw(&self) -> Result<String, String> {
        let history = self.judged.input.open_for(&self.output)?;
        let found = match &self.results {
            Some(path) => {
                let text =
                    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
                Found::from_json(&text, &history).map_err(|error| format!("{}: {error}", path.display()))?
            }
            None if self.unjudged => Found::nothing(),
            None => {
                let analysis = self.judged.judge(&history)?;
                Found::of(&analysis, &history).map_err(|error| error.to_string())?
            }
        };
        Ok(page(&history, &found))
    }
}
