//! How much memory the checker may use when no limit is given.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};

/// The default memory limit in bytes. It makes a check end as unknown before the check is killed or starves other
/// processes.
///
/// It is three quarters of what is free in the system and the container, and at most half of what `ulimit -v` and
/// `ulimit -d` leave, because a table that grows reserves twice its size.
pub fn available() -> Option<u64> {
    static FREE: OnceLock<Option<u64>> = OnceLock::new();
    let free = *FREE.get_or_init(|| {
        let free = kilobytes("/proc/meminfo", "MemAvailable:")?;
        Some(free.min(left_in_container().unwrap_or(u64::MAX)) / 4 * 3)
    });
    let limits = [
        (Resource::RLIMIT_AS, "VmSize:"),
        (Resource::RLIMIT_DATA, "VmData:"),
    ];
    let left = limits.into_iter().filter_map(|(resource, used)| {
        let (limit, _) = getrlimit(resource)
            .ok()
            .filter(|&(soft, _)| soft != RLIM_INFINITY)?;
        Some(limit.saturating_sub(kilobytes("/proc/self/status", used).unwrap_or(0)) / 2)
    });
    left.chain(free).min()
}

/// A field of a file in `/proc`, in bytes.
fn kilobytes(file: &str, field: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    let kilobytes: u64 = line.trim().strip_suffix(" kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// The bytes left under the tightest cgroup limit (v1 or v2), or `None` if there is no limit.
fn left_in_container() -> Option<u64> {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = own.lines().find_map(|line| line.strip_prefix("0::/"));
    let root = Path::new("/sys/fs/cgroup");
    let number = |file: PathBuf| fs::read_to_string(file).ok()?.trim().parse::<u64>().ok();
    let left = |group: &Path, limit: &str, used: &str| {
        let limit = number(group.join(limit))?;
        let stat = fs::read_to_string(group.join("memory.stat")).ok()?;
        let used = stat.lines().find_map(|line| line.strip_prefix(used))?;
        // The page cache is not counted, because the kernel reclaims it on demand.
        Some(limit.saturating_sub(used.trim().parse().ok()?))
    };
    let group = root.join(own.unwrap_or_default());
    let groups = group.ancestors().take_while(|group| group.starts_with(root));
    let unified = groups.filter_map(|group| left(group, "memory.max", "anon "));
    let older = left(&root.join("memory"), "memory.limit_in_bytes", "total_rss ");
    unified.chain(older).min()
}
