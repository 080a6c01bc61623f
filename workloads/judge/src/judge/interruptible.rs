//! Runs the checker so that a signal can interrupt it.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::history::History;
use checker::{Analysis, CheckOptions, Explain, Limit, Verdict};
use ordeal_model::ProgramCommand;

use crate::analysis::consistency;

/// Returns the name of a signal that asks the process to stop, once one has come.
pub(crate) type Signal<'a> = &'a dyn Fn() -> Option<String>;

/// How long the check may continue after a signal.
const MOMENT: Duration = Duration::from_millis(700);
/// Time limit of the quick check that replaces an interrupted one.
pub(super) const GLANCE: Duration = Duration::from_millis(200);
/// How often to poll for a signal during the check.
const LOOK_UP: Duration = Duration::from_millis(20);

/// Checks a history. After a signal the check gets [`MOMENT`] to finish; if it does not, this returns the result of
/// a quick check and the signal's name.
pub(super) fn checked(
    history: &Arc<History>,
    options: CheckOptions,
    program: Option<&ProgramCommand>,
    signal: Option<Signal<'_>>,
) -> Result<(Analysis, Option<String>)> {
    let Some(signal) = signal else {
        return Ok((consistency::check(history, &options, program)?, None));
    };
    let (sender, found) = mpsc::channel();
    let (theirs, wanted, command) = (history.clone(), options.clone(), program.cloned());
    let work = move || drop(sender.send(consistency::check(&theirs, &wanted, command.as_ref())));
    thread::Builder::new()
        .name("check".into())
        .spawn(work)
        .context("cannot start the checker")?;
    let mut give_up = None;
    loop {
        match found.recv_timeout(LOOK_UP) {
            Ok(analysis) => return Ok((analysis?, None)),
            Err(RecvTimeoutError::Disconnected) => bail!("the checker panicked: see above"),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(name) = signal()
            && Instant::now() > *give_up.get_or_insert_with(|| Instant::now() + MOMENT)
        {
            // The thread cannot be cancelled and runs until the program exits. Do a quick check alongside it.
            let options = CheckOptions {
                time_limit: Some(GLANCE),
                threads: Some(1),
                explain: Explain::Prefix,
                ..options
            };
            let mut analysis = consistency::check(history, &options, program)?;
            if let Verdict::Unknown(limit @ Limit::Time { .. }) = &mut analysis.verdict {
                *limit = Limit::Stopped;
            }
            return Ok((analysis, Some(name)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use serde_json::json;

    /// A history that is too hard to check: a subset sum without a solution. A counter reads 4 n + 2 while many
    /// multiples of 4 and a single 1 are being added.
    fn too_hard() -> String {
        let event = |index: usize, process: usize, kind: &str, f: &str, value: serde_json::Value| json!({ "index": index, "time": index, "process": process, "type": kind, "f": f, "value": value });
        let mut lines = vec![json!({ "ordeal": 1, "model": "counter" })];
        let mut add = |process, kind, f, value| lines.push(event(lines.len() - 1, process, kind, f, value));
        (2..10_000).for_each(|n| add(n, "invoke", "add", json!(n * n % 99_991 * 4 + 4)));
        add(1, "invoke", "add", json!(1));
        add(0, "invoke", "read", json!(null));
        add(0, "ok", "read", json!(123_456_790));
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    #[test]
    fn a_check_ends_soon_after_somebody_asked_to_end_and_says_so() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("history.jsonl");
        fs::write(&path, too_hard()).expect("written");
        let history = Arc::new(History::open(&path, &Default::default()).expect("a history"));
        let options = CheckOptions {
            time_limit: Some(Duration::from_secs(3600)),
            ..CheckOptions::default()
        };
        let (analysis, name) =
            checked(&history, options, None, Some(&|| Some("Ctrl-C".to_owned()))).expect("checked");
        assert_eq!(name.as_deref(), Some("Ctrl-C"));
        assert!(
            matches!(analysis.verdict, Verdict::Unknown(Limit::Stopped)),
            "{:?}",
            analysis.verdict
        );
        // A check that finishes within the grace period is not reported as interrupted.
        fs::write(&path, "{\"ordeal\":1,\"model\":\"register\"}\n").expect("written");
        let history = Arc::new(History::open(&path, &Default::default()).expect("a history"));
        let (_, name) = checked(
            &history,
            CheckOptions::default(),
            None,
            Some(&|| Some("Ctrl-C".to_owned())),
        )
        .expect("checked");
        assert_eq!(name, None);
    }
}
