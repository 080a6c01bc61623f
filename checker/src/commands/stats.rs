//! The `checker stats` command.

use std::fmt::Write as _;
use std::path::PathBuf;

use checker::stats::{Latency, Stats as Counted};
use clap::Args;

use super::input::Reading;
use super::output::{spare, text_to};
use super::printable_lines;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  checker stats store/latest/history.jsonl
  checker stats --json history.edn.gz | jq .functions.read.latency.p99
  curl -s https://example.org/history.jsonl.zst | checker stats -")]
pub(crate) struct Stats {
    #[command(flatten)]
    reading: Reading,
    /// The history, in any supported format, optionally compressed (gzip, zstd); - is standard input.
    #[arg(value_name = "HISTORY")]
    file: PathBuf,
    /// Print one line of JSON instead, with latencies in nanoseconds.
    #[arg(long)]
    json: bool,
    /// Output file, or - for standard output. The file appears only once it is complete.
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    output: PathBuf,
}

impl Stats {
    pub(crate) fn run(&self) -> Result<u8, String> {
        spare(&self.file, &self.output)?;
        super::output::spare_histories(&self.output)?;
        let history = self
            .reading
            .open(&[&self.file], None)
            .map_err(|unread| unread.to_string())?;
        let stats = Counted::of(&history);
        let text = if self.json {
            serde_json::to_string(&stats).expect("counts are JSON") + "\n"
        } else {
            printable_lines(&table(&stats).expect("a text takes everything"))
        };
        Ok(text_to(&self.output, &text, 0))
    }
}

fn table(stats: &Counted) -> Result<String, std::fmt::Error> {
    let mut out = String::new();
    let model = stats.model.as_deref().unwrap_or("not named");
    writeln!(out, "operations   {} (model {model})", stats.operations)?;
    writeln!(
        out,
        "unknown      {} ({} never completed)",
        stats.unknown, stats.unanswered
    )?;
    writeln!(out, "keys         {}", stats.keys)?;
    writeln!(out, "processes    {}", stats.processes)?;
    let mean = stats.concurrency.mean;
    let mean = mean.map_or_else(String::new, |mean| format!(", {mean:.1} on average"));
    writeln!(out, "concurrency  {} at most{mean}", stats.concurrency.max)?;
    let display = if stats.times_are_exact {
        ""
    } else {
        " (timestamps in this format are for display only)"
    };
    writeln!(out, "duration     {:.3} s{display}", stats.seconds)?;
    if let Some(rate) = stats.rate {
        writeln!(out, "rate         {rate:.1} operations/s")?;
    }
    if !stats.functions.is_empty() {
        writeln!(
            out,
            "\n{:<16} {:>9} {:>9} {:>9} {:>9} {:>10} {:>10} {:>10} {:>10} {:>10}",
            "function", "ok", "mismatch", "fail", "unknown", "p50", "p90", "p99", "p99.9", "max"
        )?;
    }
    for (f, counts) in &stats.functions {
        write!(
            out,
            "{f:<16} {:>9} {:>9} {:>9} {:>9}",
            counts.ok, counts.mismatch, counts.fail, counts.info
        )?;
        if let Some(Latency {
            p50,
            p90,
            p99,
            p999,
            max,
            ..
        }) = counts.latency
        {
            for latency in [p50, p90, p99, p999, max] {
                write!(out, " {:>7.2} ms", latency as f64 / 1e6)?;
            }
        }
        writeln!(out)?;
    }
    if !stats.faults.is_empty() {
        writeln!(out, "\nnemesis")?;
    }
    for (fault, count) in &stats.faults {
        writeln!(out, "{fault:<24} {count:>5} events")?;
    }
    Ok(out)
}
