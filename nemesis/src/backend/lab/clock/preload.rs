//! Clock faults through libfaketime, a preloaded library.
//!
//! libfaketime reads a file on every clock access: `+60.0 x1` is a minute ahead, and `+0 x1.5` runs 50%
//! faster. It applies the rate from the start of the process, so a rate that is set later needs an offset
//! that cancels the drift up to that point.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use parking_lot::Mutex;

use crate::backend::Unsupported;
use crate::fault::ClockFault;
use crate::os::search_path::{find_file, path_folders};
use crate::symbols::{self, Elf};

/// The real time over which a clock's rate is measured.
const STRETCH: Duration = Duration::from_millis(300);
/// The longest strobe period for which a probe waits until the clock is correct again.
const LONGEST_WATCHED_PERIOD: Duration = Duration::from_secs(2);
/// The maximum number of attempts to measure a rate.
const TRIES: u32 = 5;

/// A node's clock.
#[derive(Debug)]
pub(crate) struct Clock {
    library: PathBuf,
    file: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    fault: Option<(ClockFault, SystemTime)>,
    started: SystemTime,
    strobe: Option<Strobe>,
}

/// A thread that toggles the clock's offset until it is dropped.
#[derive(Debug)]
struct Strobe {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Clock {
    /// Creates a clock without a fault. Its file is on a tmpfs at `folder/clock` that only the lab sees, so
    /// the file disappears however the lab exits.
    pub(crate) fn new(library: &Path, folder: &Path) -> std::io::Result<Clock> {
        let folder = folder.join("clock");
        std::fs::create_dir_all(&folder)?;
        let quiet = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(
            Some("ordeal-clock"),
            &folder,
            Some("tmpfs"),
            quiet,
            Some("size=64k"),
        )?;
        Clock::in_folder(library, &folder)
    }

    fn in_folder(library: &Path, folder: &Path) -> std::io::Result<Clock> {
        let file = folder.join("faketime");
        write(&file, 0.0, 1.0)?;
        let state = State {
            fault: None,
            started: SystemTime::now(),
            strobe: None,
        };
        Ok(Clock {
            library: library.to_owned(),
            file,
            state: Mutex::new(state),
        })
    }

    /// The environment variables that make a process use this clock.
    pub(crate) fn env(&self) -> Vec<(OsString, OsString)> {
        vec![
            ("LD_PRELOAD".into(), self.library.clone().into()),
            ("FAKETIME_TIMESTAMP_FILE".into(), self.file.clone().into()),
            ("FAKETIME_NO_CACHE".into(), "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC".into(), "1".into()),
        ]
    }

    /// Records that the node is about to start, which is when libfaketime starts applying the rate.
    pub(crate) fn starting(&self) -> std::io::Result<()> {
        let mut state = self.state.lock();
        state.started = SystemTime::now();
        if let Some((ClockFault::Rate { rate }, _)) = state.fault {
            // Reset the offset, because a new process begins at the correct time and drifts from there.
            write(&self.file, 0.0, rate)?;
        }
        Ok(())
    }

    /// Sets the clock fault, or clears it if `fault` is `None`.
    pub(crate) fn set(&self, fault: Option<ClockFault>) -> std::io::Result<()> {
        let mut state = self.state.lock();
        state.strobe = None;
        let now = SystemTime::now();
        state.fault = fault.map(|fault| (fault, now));
        match fault {
            None => write(&self.file, 0.0, 1.0),
            Some(ClockFault::Jump { offset_ms }) => write(&self.file, offset_ms as f64 / 1e3, 1.0),
            Some(ClockFault::Rate { rate }) => {
                let run = now
                    .duration_since(state.started)
                    .unwrap_or_default()
                    .as_secs_f64();
                write(&self.file, -run * (rate - 1.0), rate)
            }
            Some(ClockFault::Strobe { offset_ms, period }) => {
                let period = period.0.max(Duration::from_millis(1));
                state.strobe = Some(Strobe::start(self.file.clone(), offset_ms as f64 / 1e3, period)?);
                Ok(())
            }
        }
    }

    /// Verifies the fault by running `date` under this clock and comparing its output with the real time. A
    /// rate is measured over [`STRETCH`]. A strobe is sampled until both of its offsets have been seen.
    pub(crate) fn trial(&self) -> (bool, String) {
        let fault = self.state.lock().fault.map(|(fault, _)| fault);
        match fault {
            None => self.trial_of_offset(0),
            Some(ClockFault::Jump { offset_ms }) => self.trial_of_offset(offset_ms),
            Some(ClockFault::Rate { rate }) => self.trial_of_rate(rate),
            Some(ClockFault::Strobe { offset_ms, period }) => self.trial_of_strobe(offset_ms, period.0),
        }
    }

    fn trial_of_offset(&self, wanted_ms: i64) -> (bool, String) {
        let Some(off) = self
            .offsets(&[Duration::ZERO])
            .and_then(|off| off.first().copied())
        else {
            return (
                false,
                "could not run `date` under libfaketime to verify the clock".to_owned(),
            );
        };
        (
            (off - wanted_ms as f64 / 1e3).abs() < 0.5,
            format!("the clock is off by {off:+.3} s"),
        )
    }

    fn trial_of_rate(&self, wanted: f64) -> (bool, String) {
        let mut seen = "could not run `date` under libfaketime to verify the clock".to_owned();
        // On a busy machine a sample may be late, so try several times.
        for _ in 0..TRIES {
            let Some([first, last]) = self
                .offsets(&[Duration::ZERO, STRETCH])
                .and_then(|off| <[f64; 2]>::try_from(off).ok())
            else {
                continue;
            };
            let measured = 1.0 + (last - first) / STRETCH.as_secs_f64();
            seen = format!(
                "in {} ms of real time the clock advanced {:.0} ms (x{measured:.2})",
                STRETCH.as_millis(),
                measured * STRETCH.as_secs_f64() * 1e3
            );
            if (measured - wanted).abs() <= 0.02 + 0.1 * (wanted - 1.0).abs() {
                return (true, seen);
            }
        }
        (false, seen)
    }

    fn trial_of_strobe(&self, offset_ms: i64, period: Duration) -> (bool, String) {
        let wanted = offset_ms as f64 / 1e3;
        let near = |off: f64, what: f64| (off - what).abs() < (wanted.abs() / 3.0).max(0.001);
        let (mut wrong, mut right) = (0, 0);
        // For a slow strobe, sample only the first period, in which the offset is applied.
        let sees_both = period <= LONGEST_WATCHED_PERIOD;
        let is_shown = |wrong, right| wrong > 0 && (right > 0 || !sees_both);
        let deadline = Instant::now() + period.min(LONGEST_WATCHED_PERIOD) * 4 + Duration::from_secs(2);
        while !is_shown(wrong, right) && Instant::now() < deadline {
            let Some(off) = self
                .offsets(&[Duration::ZERO])
                .and_then(|off| off.first().copied())
            else {
                break;
            };
            wrong += u32::from(near(off, wanted));
            right += u32::from(near(off, 0.0));
        }
        (
            is_shown(wrong, right),
            format!("clock samples: {wrong} off by {offset_ms:+} ms, {right} correct"),
        )
    }

    /// Samples the clock's offset in seconds after each of these real-time delays. All samples come from one
    /// process, because a rate applies from the start of the process.
    fn offsets(&self, after: &[Duration]) -> Option<Vec<f64>> {
        let mut date = Command::new("date")
            .args(["-f", "-", "+%s.%N"])
            .envs(self.env())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;
        let mut asked = Vec::new();
        if let Some(mut stdin) = date.stdin.take() {
            for wait in after {
                std::thread::sleep(*wait);
                asked.push(SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs_f64());
                // `date` reads the clock after each complete line.
                let _ = stdin.write_all(b"now\n");
            }
        }
        let output = date.wait_with_output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let seen: Vec<f64> = text.lines().map_while(|line| line.parse().ok()).collect();
        (seen.len() == asked.len())
            .then(|| seen.iter().zip(asked).map(|(seen, asked)| seen - asked).collect())
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        self.state.lock().strobe = None;
        let Some(folder) = self.file.parent() else { return };
        let _ = umount2(folder, MntFlags::MNT_DETACH);
        let _ = std::fs::remove_dir(folder);
    }
}

/// Replaces the file atomically, because a node may read it at any moment.
fn write(file: &Path, offset_s: f64, rate: f64) -> std::io::Result<()> {
    let aside = file.with_extension("new");
    std::fs::write(&aside, format!("{offset_s:+.6} x{rate}\n"))?;
    std::fs::rename(aside, file)
}

impl Strobe {
    fn start(file: PathBuf, offset_s: f64, period: Duration) -> std::io::Result<Strobe> {
        write(&file, offset_s, 1.0)?;
        let (stop, stopped) = channel::<()>();
        let thread = std::thread::Builder::new()
            .name("lab-strobe".into())
            .spawn(move || {
                let mut off = true;
                while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(period) {
                    off = !off;
                    if let Err(error) = write(&file, if off { offset_s } else { 0.0 }, 1.0) {
                        tracing::warn!(%error, "could not update a strobing clock");
                    }
                }
            })?;
        Ok(Strobe {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for Strobe {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Checks that libfaketime can intercept the program's clock reads. A script is assumed to allow it.
pub(super) fn can_intercept(program: &Path) -> Result<(), Unsupported> {
    let found = find_file(program, path_folders()).unwrap_or_else(|| program.to_owned());
    let file = std::fs::read(&found).unwrap_or_default();
    let obstacle = match Elf::parse(&file) {
        Some(elf) if symbols::is_go(&elf) => "is written in Go",
        Some(elf) if elf.section(".interp").is_none() => "is a static binary",
        Some(elf) if elf.dynamic_symbol("__asan_init").is_some() => "has AddressSanitizer",
        _ => return Ok(()),
    };
    Err(Unsupported::new(
        format!(
            "{} {obstacle}, so libfaketime cannot change its clock",
            found.display()
        ),
        "use an x86-64 machine that allows ptrace, or run without clock faults",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn static_program_is_refused() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        std::fs::write(dir.path().join("main.c"), "void _start(void) {}").expect("writable");
        let mut build = Command::new("cc");
        build.args(["-static", "-nostdlib", "main.c"]).current_dir(&dir);
        assert!(build.status().expect("a C compiler").success());
        let refusal = can_intercept(&dir.path().join("a.out")).expect_err("it is static");
        assert!(refusal.reason.contains("static binary"), "{refusal}");
        assert_eq!(can_intercept(Path::new("date")), Ok(()));
        assert_eq!(can_intercept(&dir.path().join("main.c")), Ok(()));
    }

    #[test]
    #[ignore = "needs libfaketime"]
    fn preloaded_program_sees_a_jump() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let library = crate::backend::doctor::find_faketime().expect("installed");
        let clock = Clock::in_folder(&library, dir.path()).expect("writable");
        clock
            .set(Some(ClockFault::Jump { offset_ms: 3_600_000 }))
            .expect("writable");
        let offsets = clock.offsets(&[Duration::ZERO]).expect("`date` runs");
        assert!((3500.0..3700.0).contains(&offsets[0]), "{offsets:?}");
    }

    #[test]
    fn a_clock_is_set_strobed_and_set_right() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let clock = Clock::in_folder(Path::new("/nowhere"), dir.path()).expect("writable");
        let read = || std::fs::read_to_string(dir.path().join("faketime")).expect("there");
        assert_eq!(read(), "+0.000000 x1\n");
        clock
            .set(Some(ClockFault::Jump { offset_ms: -1500 }))
            .expect("writable");
        assert_eq!(read(), "-1.500000 x1\n");
        let period = units::Span::from_millis(1);
        clock
            .set(Some(ClockFault::Strobe {
                offset_ms: 500,
                period,
            }))
            .expect("writable");
        let deadline = Instant::now() + Duration::from_secs(10);
        let mut seen = std::collections::BTreeSet::new();
        while seen.len() < 2 {
            seen.insert(read());
            assert!(Instant::now() < deadline, "{seen:?}");
        }
        clock.set(None).expect("writable");
        assert_eq!(read(), "+0.000000 x1\n");
    }
}
