//! CPU usage by thread and process, read from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::unistd::{SysconfVar, sysconf};

/// CPU time used so far.
#[derive(Debug, Clone, Default)]
pub(super) struct Usage {
    /// Time used by this process.
    pub(super) ours: Duration,
    /// Time used by all other processes in the lab.
    pub(super) others: Duration,
    /// Time used by the live threads of this process, by thread name.
    pub(super) threads: BTreeMap<String, Duration>,
    /// Steal time, which the hypervisor gave to other virtual machines.
    pub(super) stolen: Duration,
}

impl Usage {
    /// Reads the current totals.
    ///
    /// # Errors
    /// When `/proc` cannot be read.
    pub(super) fn now() -> Result<Self> {
        let ticks = sysconf(SysconfVar::CLK_TCK)
            .ok()
            .flatten()
            .context("cannot read the kernel's clock tick rate")?;
        let ours = std::process::id().to_string();
        let mut usage = Self {
            stolen: stolen(ticks)?,
            ..Self::default()
        };
        for entry in fs::read_dir("/proc").context("/proc")?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if !name.bytes().all(|byte| byte.is_ascii_digit()) {
                continue;
            }
            // The process may have exited meanwhile.
            let Some((_, used)) = used(&entry.path(), ticks) else {
                continue;
            };
            match name == ours {
                true => usage.ours += used,
                false => usage.others += used,
            }
        }
        for entry in fs::read_dir("/proc/self/task")
            .context("/proc/self/task")?
            .flatten()
        {
            if let Some((name, used)) = used(&entry.path(), ticks) {
                *usage.threads.entry(name).or_default() += used;
            }
        }
        Ok(usage)
    }

    /// What was used after `before`.
    pub(super) fn since(&self, before: &Self) -> Self {
        let threads = self.threads.iter().map(|(name, used)| {
            let then = before.threads.get(name).copied().unwrap_or_default();
            (name.clone(), used.saturating_sub(then))
        });
        Self {
            ours: self.ours.saturating_sub(before.ours),
            others: self.others.saturating_sub(before.others),
            threads: threads.filter(|(_, used)| !used.is_zero()).collect(),
            stolen: self.stolen.saturating_sub(before.stolen),
        }
    }
}

/// The name and CPU time of a process or thread (proc(5), `stat`: fields 2, 14 and 15).
fn used(folder: &Path, ticks: i64) -> Option<(String, Duration)> {
    let stat = fs::read_to_string(folder.join("stat")).ok()?;
    let (begin, rest) = stat.rsplit_once(')')?;
    let name = begin.split_once('(')?.1.to_owned();
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some((name, lasting(number(11)? + number(12)?, ticks)))
}

/// The machine's steal time (proc(5), `/proc/stat`: the eighth number on the `cpu` line).
fn stolen(ticks: i64) -> Result<Duration> {
    let stat = fs::read_to_string("/proc/stat").context("/proc/stat")?;
    let all = stat.lines().next().unwrap_or_default();
    let stolen = all
        .split_whitespace()
        .nth(8)
        .and_then(|stolen| stolen.parse().ok());
    Ok(lasting(
        stolen.context("/proc/stat does not start with a cpu line")?,
        ticks,
    ))
}

fn lasting(counted: u64, ticks: i64) -> Duration {
    Duration::from_secs_f64(counted as f64 / ticks as f64)
}
