//! Detects signals that this process inherited as ignored.

use nix::sys::signal::Signal;

/// Whether this process was started with the signal ignored, as `nohup` does for SIGHUP. False if that cannot
/// be determined. Call it before installing a handler.
pub fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal as i32 - 1) & 1 == 1)
}
