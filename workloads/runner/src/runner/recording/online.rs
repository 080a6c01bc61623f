//! The online checker: checks the history as it is recorded, so that a run stops at the first violation.
//!
//! Its result only stops the run. The verdict comes from the final check, which reads the history file.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use checker::history::{Event, Header};
use checker::{CheckOptions, Monitor, Status};
use ordeal_judge::Violated;
use ordeal_judge::consistency::Consistency;
use ordeal_model::is_checked_at_the_end;
use ordeal_report::nothing_found;
use tokio::sync::watch;

use crate::runner::process::progress::Live;

/// How long events are batched. Waking the checker for each one would cost the clients more than the checking does.
const GATHER: Duration = Duration::from_millis(5);
/// How often the checker's progress is displayed.
const TELL: Duration = Duration::from_millis(500);
/// How long the load continues after a violation. What follows helps the diagnosis: whether the value reappears,
/// whether other clients see the same, and whether the replicas stay diverged.
const LOOK_ON: Duration = Duration::from_secs(1);

/// A running online checker.
pub(crate) struct Judge {
    /// The checker's input. Its thread exits when the last sender is dropped.
    pub events: Sender<Event>,
    /// The first violation, once there is one.
    pub(crate) violated: watch::Receiver<Option<Violated>>,
}

/// Starts a thread that checks the events sent to it and shows its progress in `live`. Sets `stop`, if given,
/// [`LOOK_ON`] after the first violation.
pub(crate) fn judge(header: &Header, stop: Option<watch::Sender<bool>>, live: &Arc<Live>) -> Result<Judge> {
    let (events, heard) = channel::<Event>();
    let (found, violated) = watch::channel(None);
    let consistency = Consistency::of(header)?;
    if !consistency.is_checked_online() || header.model.as_deref().is_some_and(is_checked_at_the_end) {
        live.judged("checked at the end".to_owned());
        return Ok(Judge { events, violated });
    }
    let mut monitor = Monitor::new(header, &consistency.options(CheckOptions::default()))?;
    let live = live.clone();
    let work = move || {
        let mut displayed = Instant::now();
        // Block for one event, then drain the batch behind it.
        while let Ok(first) = heard.recv() {
            let mut at = first.time;
            let mut status = Status::Fine;
            for event in std::iter::once(first).chain(heard.try_iter()) {
                at = event.time;
                status = match monitor.push(&event) {
                    Ok(status) => status,
                    // The history is malformed. The final check reports the details.
                    Err(error) => {
                        tracing::error!("the online checker stopped: {error}");
                        live.judged(format!("not checked after {:.1} s", at.as_seconds()));
                        return;
                    }
                };
                if status != Status::Fine {
                    break;
                }
            }
            if status == Status::Fine && displayed.elapsed() >= TELL {
                // Run the deferred checks before reporting progress.
                status = monitor.look();
                displayed = Instant::now();
                if status == Status::Fine {
                    live.judged(nothing_found(&monitor));
                }
            }
            if let Status::Violated { key } = status {
                let violated = Violated::new(key, at);
                let (on_key, seconds) = (violated.on_key(), at.as_seconds());
                live.say(&format!("{seconds:>6.1} s  VIOLATION{on_key}"));
                live.judged(format!("a violation{on_key}, seen at {seconds:.1} s"));
                found.send_replace(Some(violated));
                if let Some(stop) = stop {
                    thread::sleep(LOOK_ON);
                    stop.send_replace(true);
                }
                return;
            }
            thread::sleep(GATHER);
        }
    };
    thread::Builder::new()
        .name("judge".into())
        .spawn(work)
        .context("cannot start the online checker")?;
    Ok(Judge { events, violated })
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker::history::{EventKind, Nanos, ProcessId, Value};

    /// Feeds the checker one operation repeatedly, with alternating results, until it finds a violation or `done`
    /// accepts the displayed status. Returns that status, and whether the load was stopped.
    fn heard(model: &str, f: &str, values: [&str; 3], done: impl Fn(&str) -> bool) -> (String, bool) {
        let [input, first, second] = values.map(|json| {
            let json: serde_json::Value = serde_json::from_str(json).expect("JSON");
            Value::from(json)
        });
        let live = Arc::new(Live::new(Duration::from_secs(1)));
        let (stop, stopped) = watch::channel(false);
        let judge = judge(&Header::for_model(model), Some(stop), &live).expect("a judge");
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut index = 0;
        while judge.violated.borrow().is_none() && !done(&live.verdict()) && Instant::now() < deadline {
            for output in [&first, &second] {
                for (kind, value) in [(EventKind::Invoke, &input), (EventKind::Ok, output)] {
                    let time = Nanos(index * 1_000_000);
                    let event = Event::new(index, time, ProcessId(0), kind, f.to_owned(), value.clone());
                    // The checker exits at the first violation.
                    let _ = judge.events.send(event);
                    index += 1;
                }
            }
            thread::sleep(GATHER);
        }
        while judge.violated.borrow().is_some() && !*stopped.borrow() && Instant::now() < deadline {
            thread::sleep(GATHER);
        }
        (live.verdict(), *stopped.borrow())
    }

    /// An invalid pattern for each model: an operation, its input, and two results.
    const WRONG: [(&str, &str, [&str; 3]); 14] = [
        ("scan", "scan", ["null", "[7]", "[7]"]),
        ("register", "get", ["null", "7", "7"]),
        ("cas-register", "get", ["null", "7", "7"]),
        ("kv", "get", ["null", "7", "7"]),
        ("set", "read", ["null", "[7]", "[7]"]),
        ("counter", "read", ["null", "7", "7"]),
        ("queue", "dequeue", ["null", "7", "7"]),
        ("lock", "acquire", ["1", "1", "1"]),
        (
            "list-append",
            "txn",
            [r#"[["r", 1, null]]"#, r#"[["r", 1, [7]]]"#, r#"[["r", 1, [7]]]"#],
        ),
        (
            "rw-register",
            "txn",
            [r#"[["r", 1, null]]"#, r#"[["r", 1, 7]]"#, r#"[["r", 1, 7]]"#],
        ),
        (
            "long-fork",
            "txn",
            [
                r#"[["r", 1, null], ["r", 2, null]]"#,
                r#"[["r", 1, 1], ["r", 2, null]]"#,
                r#"[["r", 1, null], ["r", 2, 1]]"#,
            ],
        ),
        (
            "bank",
            "read",
            ["null", r#"{"0": 5, "1": 5}"#, r#"{"0": 5, "1": 6}"#],
        ),
        ("watch", "get", ["null", "7", "7"]),
        ("monotonic", "read", ["null", r#"{"0": 7}"#, r#"{"0": 7}"#]),
    ];

    #[test]
    fn a_violation_stops_the_load_for_every_model() {
        thread::scope(|scope| {
            for (model, f, values) in WRONG {
                scope.spawn(move || {
                    let (said, stopped) = heard(model, f, values, |_| false);
                    let shown = said.starts_with("a violation") && said.contains(", seen at ");
                    assert!(shown && !said.contains("nil"), "{model}: {said}");
                    assert!(stopped, "{model}");
                });
            }
        });
        for workload in ordeal_model::all_workloads().filter(|workload| !workload.is_checked_at_the_end()) {
            assert!(
                WRONG.iter().any(|(model, ..)| *model == workload.model),
                "{}",
                workload.name
            );
        }
    }

    #[test]
    fn the_view_shows_how_far_no_violation_was_found() {
        let found_nothing = |said: &str| said.starts_with("no violation up to ");
        for (model, f, value) in [("register", "get", "null"), ("set", "read", "[]")] {
            let (said, stopped) = heard(model, f, ["null", value, value], found_nothing);
            assert!(found_nothing(&said) && !stopped, "{model}: {said}");
        }
    }
}
