//! CPU usage by thread, read from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// The name of a program, and that of some of its threads.
type Threads = (String, String);

/// The CPU time that the live threads of a process and of its descendants have used so far.
#[derive(Default)]
pub(super) struct Usage(BTreeMap<Threads, Duration>);

impl Usage {
    pub(super) fn of(process: u32) -> Result<Self> {
        let (mut usage, mut processes) = (Self::default(), vec![process.to_string()]);
        while let Some(process) = processes.pop() {
            let program = fs::read_to_string(format!("/proc/{process}/comm"))?;
            for thread in fs::read_dir(format!("/proc/{process}/task"))?.flatten() {
                // The thread may have exited meanwhile.
                let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
                processes.extend(read("children").split_whitespace().map(str::to_owned));
                if let Some((name, used)) = used(&read("stat")) {
                    *usage.0.entry((program.trim().to_owned(), name)).or_default() += used;
                }
            }
        }
        Ok(usage)
    }

    /// What was used after `before`, by the threads that used any.
    pub(super) fn since(self, before: &Self) -> impl Iterator<Item = (Threads, Duration)> {
        self.0.into_iter().filter_map(|(threads, used)| {
            let used = used.saturating_sub(before.0.get(&threads).copied().unwrap_or_default());
            (!used.is_zero()).then_some((threads, used))
        })
    }
}

/// The name and CPU time of a thread (proc(5), `stat`: fields 2, 14 and 15).
fn used(stat: &str) -> Option<(String, Duration)> {
    let (begin, rest) = stat.rsplit_once(')')?;
    let number = |at| rest.split_whitespace().nth(at)?.parse::<u32>().ok();
    Some((
        begin.split_once('(')?.1.to_owned(),
        TICK * (number(11)? + number(12)?),
    ))
}

/// The machine's steal time (proc(5), `/proc/stat`: the eighth number on the `cpu` line).
pub(super) fn stolen() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/stat").context("/proc/stat")?;
    let ticks = stat
        .split_whitespace()
        .nth(8)
        .context("/proc/stat is too short")?;
    Ok(TICK * ticks.parse()?)
}
