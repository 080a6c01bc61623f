//! The `checker minimize` command.

use std::path::PathBuf;

use checker::history::History;
use checker::{Anomaly, Verdict, minimize};
use clap::Args;

use super::inform;
use super::input::CheckedInput;
use super::output::{failed, write_events};

#[derive(Debug, Args)]
pub(crate) struct Minimize {
    #[command(flatten)]
    source: CheckedInput,
    /// Output file (JSON Lines), or - for standard output. The file appears only once it is complete.
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    output: PathBuf,
}

impl Minimize {
    pub(crate) fn run(&self) -> Result<u8, String> {
        let file = self.source.input.file.display();
        let history = self.source.open_for(&self.output)?;
        let analysis = self.source.check(&history)?;
        if let Verdict::Unknown(limit) = &analysis.verdict {
            inform(format_args!("{file}: {limit}"));
            return Ok(analysis.verdict.exit_code());
        }
        if matches!(&analysis.verdict, Verdict::Illegal(found) if matches!(found.anomaly, Anomaly::Broker(_) | Anomaly::Invariant) || self.source.is_eventual(&history))
        {
            return Err(format!(
                "{file}: cannot minimize: this violation needs the whole history; use `checker explain`"
            ));
        }
        let (header, events) = minimize(&history, &self.source.options(&history)?, &analysis)
            .ok_or_else(|| format!("{file}: the history is valid, so there is nothing to minimize"))?;
        // The output must show a violation on its own, without the original history or options.
        let small =
            History::from_events(header.clone(), events.clone()).map_err(|error| error.to_string())?;
        let rechecked = self.source.recheck(&small)?;
        if !matches!(rechecked.verdict, Verdict::Illegal(_)) {
            return Err(format!(
                "{file}: cannot minimize: the violation does not reproduce without the rest of the history"
            ));
        }
        if let Err(error) = write_events(&self.output, &header, events) {
            return Ok(failed(&self.output, &error));
        }
        inform(format_args!(
            "{file}: {} of {} operations",
            small.len(),
            history.len()
        ));
        Ok(0)
    }
}
