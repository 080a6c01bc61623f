//! Displays the runs in progress. In a terminal, each run has a status line that is redrawn in place. Otherwise, a
//! progress line is printed periodically.

use std::io::{IsTerminal, stderr, stdout};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressStyle};
use nemesis::os::out::one_line;

/// How often the live lines are redrawn.
pub(super) const TICK: Duration = Duration::from_millis(120);
/// The interval between progress lines when the output is not a terminal.
const HEARTBEAT: Duration = Duration::from_secs(8);

fn is_terminal() -> bool {
    stdout().is_terminal() && stderr().is_terminal()
}

fn style() -> ProgressStyle {
    ProgressStyle::with_template("{prefix}  {spinner} {elapsed} {wide_msg:.dim}").expect("a valid template")
}

/// A live line that redraws itself. Hidden unless the output is a terminal.
pub(crate) fn spinner(label: &str) -> ProgressBar {
    if !is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new_spinner()
        .with_style(style())
        .with_prefix(label.to_owned());
    bar.enable_steady_tick(TICK);
    bar
}

/// The display of the runs in progress. Dropping it clears any status lines from the terminal, so that other output can
/// follow.
pub(super) enum Progress {
    Live(Vec<ProgressBar>),
    /// Periodically prints a line about the oldest run in progress.
    Heartbeat {
        started: Instant,
    },
    Silent,
}

impl Progress {
    /// Creates the display. `runs` yields the label and start time of each run, oldest first.
    pub(super) fn new<'a>(mut runs: impl Iterator<Item = (&'a str, Instant)>, has_heartbeat: bool) -> Self {
        if !is_terminal() {
            let oldest = runs.next().filter(|_| has_heartbeat);
            return oldest.map_or(Self::Silent, |(_, started)| Self::Heartbeat { started });
        }
        let lines = MultiProgress::new();
        let line = |(label, started): (&str, Instant)| {
            (lines.add(ProgressBar::new_spinner()).with_style(style()))
                .with_prefix(label.to_owned())
                .with_elapsed(started.elapsed())
                .with_finish(ProgressFinish::AndClear)
        };
        Self::Live(runs.map(line).collect())
    }

    /// Updates the display. `last_lines` yields the last line that each run has printed, oldest run first. `last` is when
    /// the command last printed a line.
    pub(super) fn show(&self, mut last_lines: impl Iterator<Item = String>, last: &mut Instant) {
        match self {
            Self::Live(lines) => {
                for (line, text) in lines.iter().zip(last_lines) {
                    line.set_message(one_line(&text));
                    line.tick();
                }
            }
            Self::Heartbeat { started } if last.elapsed() >= HEARTBEAT => {
                let text = one_line(&last_lines.next().unwrap_or_default());
                nemesis::say!("{:12}running for {:.0?}: {text:.110}", "", started.elapsed());
                *last = Instant::now();
            }
            _ => {}
        }
    }
}
