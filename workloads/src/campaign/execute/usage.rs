//! Measures the machine's processors and memory, and how much of them the processes of a run use. The figures come from
//! `/proc` and the control groups.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Instant;

use nix::unistd::{SysconfVar, sysconf};

/// The interval between two samples counts as starved if one of the run's threads waited for a processor for more than
/// this share of it. The threshold is well above one half, because a search deliberately runs more clusters than the
/// processors can serve, so a busy thread often waits for half of the time.
const WAITING_SHARE: f64 = 0.75;
/// A run counts as starved if its starved intervals add up to at least this share of its duration, and to at least
/// [`LEAST_STARVED_S`] seconds. Shorter starvation is ignored, because nodes that start together compete briefly on any
/// machine.
const STARVED_SHARE: f64 = 0.25;
const LEAST_STARVED_S: f64 = 2.5;

/// The resources that this process may use.
#[derive(Debug, Clone, Copy)]
pub(super) struct Machine {
    pub(super) processors: usize,
    /// The available memory, in bytes.
    pub(super) memory: u64,
}

impl Machine {
    pub(super) fn now() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let available = read("/proc/meminfo").lines().find_map(|line| {
            let kib = line.strip_prefix("MemAvailable:")?.split_whitespace().next()?;
            Some(kib.parse::<u64>().ok()? * 1024)
        });
        let limit = memory_limit(&read("/proc/self/cgroup"), Path::new("/sys/fs/cgroup"));
        Self {
            // This respects a container's quota and the affinity mask.
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            memory: available.into_iter().chain(limit).min().unwrap_or(0),
        }
    }
}

/// For how many seconds the machine's processors have been idle in all.
pub(super) fn idle_s() -> Option<f64> {
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    uptime.split_whitespace().nth(1)?.parse().ok()
}

/// Returns the lowest memory limit of the control groups in `groups` and of their ancestors. `groups` is the content of
/// `/proc/self/cgroup`. Both cgroup v1 and v2 are supported.
fn memory_limit(groups: &str, root: &Path) -> Option<u64> {
    let of_group = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let limit = |group: &Path| {
            fs::read_to_string(root.join(group).join(file))
                .ok()?
                .trim()
                .parse()
                .ok()
        };
        Path::new(group).ancestors().filter_map(limit).min()
    };
    groups.lines().filter_map(of_group).min()
}

/// What a run has used, up to its last sample.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Usage {
    pub(super) wall_s: f64,
    pub(super) processor_s: f64,
    pub(super) starved_s: f64,
    /// The peak resident memory of the run's processes together, in bytes.
    pub(super) memory: u64,
    /// The largest number of clusters that ran at once during this run, including this run's cluster.
    pub(super) clusters: usize,
}

impl Usage {
    pub(super) fn is_starved(&self) -> bool {
        self.starved_s >= LEAST_STARVED_S.max(self.wall_s * STARVED_SHARE)
    }
}

/// The fields of a process's `stat` file that matter here (proc_pid_stat(5)).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) id: u64,
    parent: u64,
    /// The process's processor time in clock ticks, including that of the exited children that it has waited for.
    ticks: u64,
    pages: u64,
}

impl Process {
    pub(super) fn all() -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let numbered = entries.filter(|it| it.file_name().to_string_lossy().parse::<u32>().is_ok());
        Vec::from_iter(
            numbered.filter_map(|it| Self::parse(&fs::read_to_string(it.path().join("stat")).ok()?)),
        )
    }

    fn parse(stat: &str) -> Option<Self> {
        // The program's name may contain spaces and parentheses.
        let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self {
            id: stat.split_once(' ')?.0.parse().ok()?,
            parent: field(4)?,
            ticks: (14..=17).map(field).sum::<Option<u64>>()?,
            pages: field(24)?,
        })
    }

    /// Returns the id of each thread of this process, with the total nanoseconds that the thread has waited for a
    /// processor. Yields nothing if the kernel does not record these times.
    fn waits(&self) -> impl Iterator<Item = (u64, u64)> + use<> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id))
            .into_iter()
            .flatten()
            .flatten();
        threads.filter_map(|thread| {
            let counts = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            let waited = counts.split_whitespace().nth(1)?.parse().ok()?;
            Some((thread.file_name().to_str()?.parse().ok()?, waited))
        })
    }
}

/// Measures the resource usage of one run: its runner process and all descendants, such as clients and nodes.
pub(super) struct Meter {
    root: u64,
    pub(super) started: Instant,
    waits: BTreeMap<u64, u64>,
    pub(super) usage: Usage,
}

impl Meter {
    pub(super) fn new(root: u32) -> Self {
        Self {
            root: root.into(),
            started: Instant::now(),
            waits: BTreeMap::new(),
            usage: Usage::default(),
        }
    }

    /// Takes a sample, and returns the ids of the run's processes.
    pub(super) fn sample(&mut self, all: &[Process]) -> Vec<u64> {
        let mut family = Vec::from_iter(all.iter().filter(|it| it.id == self.root));
        let mut next = 0;
        while let Some(parent) = family.get(next).map(|it| it.id) {
            family.extend(all.iter().filter(|it| it.parent == parent && it.id != self.root));
            next += 1;
        }
        if family.is_empty() {
            return Vec::new();
        }
        let unit = |name, usual| sysconf(name).ok().flatten().unwrap_or(usual) as u64;
        let ticks: u64 = family.iter().map(|it| it.ticks).sum();
        let pages: u64 = family.iter().map(|it| it.pages).sum();
        let usage = &mut self.usage;
        usage.processor_s = usage
            .processor_s
            .max(ticks as f64 / unit(SysconfVar::CLK_TCK, 100) as f64);
        usage.memory = usage.memory.max(pages * unit(SysconfVar::PAGE_SIZE, 4096));
        let waits = family.iter().flat_map(|it| it.waits()).collect();
        self.add_waits(self.started.elapsed().as_secs_f64(), waits);
        family.iter().map(|it| it.id).collect()
    }

    fn add_waits(&mut self, wall_s: f64, waits: BTreeMap<u64, u64>) {
        let since =
            |(thread, total): (&u64, &u64)| total.saturating_sub(*self.waits.get(thread).unwrap_or(&0));
        let longest_s = waits.iter().map(since).max().unwrap_or(0) as f64 / 1e9;
        let interval_s = wall_s - self.usage.wall_s;
        if longest_s > interval_s * WAITING_SHARE {
            self.usage.starved_s += interval_s;
        }
        (self.usage.wall_s, self.waits) = (wall_s, waits);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_is_starved_if_one_thread_keeps_waiting() {
        // Simulates a run with two threads, of which only one ever waits for a processor. `waits` gives the
        // milliseconds that this thread waits in each second of the run.
        let is_starved = |waits: &[u64]| {
            let (mut meter, mut total) = (Meter::new(1), 0);
            for (second, wait) in (1..).zip(waits) {
                total += wait * 1_000_000;
                meter.add_waits(f64::from(second), [(1, 0), (2, total)].into());
            }
            meter.usage.is_starved()
        };
        assert!(is_starved(&[0, 900, 900, 900, 0, 0]));
        assert!(!is_starved(&[900, 900, 0, 0]));
        assert!(!is_starved(&[700; 20]));
        assert!(!is_starved(&[[900; 3].as_slice(), &[0; 20]].concat()));
    }

    #[test]
    fn run_uses_what_its_descendants_use() {
        let stat = |id: u32, parent: u32| {
            let text = format!("{id} (a) b) S {parent} 0 0 0 -1 0 0 0 0 0 40 30 20 10 20 0 1 0 5 999 7 0");
            Process::parse(&text).expect("well-formed")
        };
        // No real process has these ids.
        let [root, child, grandchild, other] = [0, 1, 2, 3].map(|it| u32::MAX - it);
        let mut meter = Meter::new(root);
        meter.sample(&[
            stat(grandchild, child),
            stat(other, 1),
            stat(child, root),
            stat(root, 1),
        ]);
        let page = sysconf(SysconfVar::PAGE_SIZE).ok().flatten().expect("known") as u64;
        assert_eq!((meter.usage.processor_s, meter.usage.memory), (3.0, 21 * page));
    }

    #[test]
    fn memory_limit_is_the_lowest_of_a_group_and_its_ancestors() {
        let root = tempfile::tempdir().expect("a folder");
        for (file, text) in [
            ("a/b/memory.max", "max\n"),
            ("a/memory.max", "700\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().expect("it has one")).expect("made");
            fs::write(path, text).expect("written");
        }
        let limits =
            ["0::/a/b", "4:memory:/hidden\n1:cpu:/a", "0::/"].map(|it| memory_limit(it, root.path()));
        assert_eq!(limits, [Some(700), Some(500), None]);
    }
}
