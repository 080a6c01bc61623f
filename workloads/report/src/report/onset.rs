//! The interval in which a simulated run went wrong, with the log lines and disk calls inside it.

use std::fmt::Write;
use std::fs::{self, File};
use std::path::Path;

use checker::history::{Header, Nanos};
use jiff::tz::TimeZone;
use ordeal_judge::excerpt::{lines, stamp_in};
use ordeal_model::simulation::{DISK_CALLS, Onset};

use super::escape::{Escaped, shortened};

/// The most lines that are shown of each file.
const MOST_LINES: usize = 200;

#[derive(Debug)]
pub struct OnsetDetails {
    pub(super) interval: Onset,
    /// The lines within the interval, by file.
    excerpts: Vec<(String, Vec<String>)>,
}

impl OnsetDetails {
    pub fn read(interval: Onset, run: &Path, header: &Header) -> Self {
        let seconds = Nanos(interval.from_ns).as_seconds()..=Nanos(interval.to_ns).as_seconds();
        let zero: Option<jiff::Timestamp> = header.started.as_ref().and_then(|it| it.parse().ok());
        let mut excerpts = Vec::new();
        for node in &header.nodes {
            let (log, calls) = (format!("{node}/node.log"), format!("{node}/{DISK_CALLS}"));
            let mut is_inside = false;
            let logged = File::open(run.join(&log)).and_then(lines).into_iter().flatten();
            let logged = logged.map_while(Result::ok).map(|(_, line)| line).filter(|line| {
                if let Some((at, zero)) = stamp_in(line, &TimeZone::UTC).zip(zero) {
                    is_inside = seconds.contains(&at.duration_since(zero).as_secs_f64());
                }
                is_inside
            });
            excerpts.push((log, Vec::from_iter(logged)));
            let text = fs::read_to_string(run.join(&calls)).unwrap_or_default();
            let time = |line: &str| line.split(' ').next()?.parse::<f64>().ok();
            let called = text
                .lines()
                .filter(|line| time(line).is_some_and(|at| seconds.contains(&at)));
            excerpts.push((calls, called.map(str::to_owned).collect()));
        }
        excerpts.retain(|(_, lines)| !lines.is_empty());
        Self { interval, excerpts }
    }

    pub(super) fn html(&self) -> String {
        let mut html = format!("<h3>When it went wrong</h3>\n<p>{}</p>\n", self.interval);
        for (file, lines) in &self.excerpts {
            let shown = Vec::from_iter(lines.iter().take(MOST_LINES).map(|line| shortened(line, 400)));
            let _ = writeln!(
                html,
                "<details><summary>{}: {} of {} lines in this interval</summary><pre>{}</pre></details>",
                Escaped(file),
                shown.len(),
                lines.len(),
                Escaped(shown.join("\n"))
            );
        }
        html
    }
}
