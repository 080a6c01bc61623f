//! Takes the stack of each thread that changes a simulated disk.
//!
//! The nodes run under `strace -k`, which traces no system call: unwinding at every `open` of a program's start would take
//! minutes. Instead, the disk sends the waiting thread SIGURG, which programs ignore. The signal arrives as the call
//! returns, and strace prints the stack. Python's own frames come from `sitecustomize.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use nemesis::NodeId;
use nemesis::lab::NodeSpec;
use nemesis::lab::internal::calling_thread;
use nix::libc;
use parking_lot::Mutex;

use super::stack::{Frame, Stack, is_python, is_runtime, is_tool};
use super::symbols::{Unwinder, hex, output, resolve};

/// With `-D`, the program keeps its process id. With `-ff`, each thread has its own log.
const FLAGS: [&str; 8] = [
    "-D",
    "-ff",
    "--seccomp-bpf",
    "-qq",
    "-k",
    "-ttt",
    "-etrace=none",
    "-esignal=URG",
];
/// How long a Python process has to respond. It cannot while an extension holds the interpreter's lock, so each timeout
/// divides this by four until it responds again.
const PYTHON_TIMEOUT: Duration = Duration::from_secs(2);

/// A thread that was signalled during a call.
struct Sample {
    at: Instant,
    /// The same time on strace's clock.
    microsecond: i64,
    thread: u32,
    process: String,
    is_tool: bool,
    python: Option<Vec<Frame>>,
}

/// The time of a signal, and the module and number of each frame.
type Delivery = (i64, Vec<(String, u64)>);

pub(in crate::crash) struct Tracer {
    strace: PathBuf,
    unwinder: Unwinder,
    /// A temporary folder for strace's logs and Python's sockets.
    folder: PathBuf,
    samples: Mutex<Vec<Sample>>,
    python_timeouts: Mutex<BTreeMap<u32, Duration>>,
}

impl Tracer {
    pub(in crate::crash) fn new() -> Result<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let strace = (std::env::split_paths(&path).map(|folder| folder.join("strace")))
            .find(|file| file.is_file())
            .context("strace is not installed (apt install strace binutils)")?;
        let unwinder = match output(Command::new(&strace).arg("-V")) {
            version if version.contains("=libunwind") => Unwinder::Libunwind,
            version if version.contains("=libdw") => Unwinder::Libdw,
            _ => bail!(
                "{} cannot print stacks; install a build of strace that has -k",
                strace.display()
            ),
        };
        let trial = Command::new(&strace)
            .args(["-f", "--seccomp-bpf", "-etrace=none", "true"])
            .output()?;
        ensure!(
            trial.status.success(),
            "strace 5.3 or later must be allowed to use ptrace, but: {}",
            String::from_utf8_lossy(&trial.stderr)
                .lines()
                .next()
                .unwrap_or_default()
        );
        let folder =
            std::env::temp_dir().join(format!("ordeal-stacks-{:x}", Timestamp::now().as_nanosecond()));
        (DirBuilder::new().mode(0o700).create(&folder))
            .and_then(|()| fs::write(folder.join("sitecustomize.py"), include_str!("sitecustomize.py")))
            .with_context(|| format!("cannot create {}", folder.display()))?;
        Ok(Self {
            strace,
            unwinder,
            folder,
            samples: Mutex::default(),
            python_timeouts: Mutex::default(),
        })
    }

    /// Makes a node run under strace.
    pub(in crate::crash) fn wrap(&self, node: &mut NodeSpec) {
        let program = std::mem::replace(&mut node.program, self.strace.clone());
        let rest = [
            "-o".into(),
            self.folder.join(node.id.as_str()),
            "--".into(),
            program,
        ];
        node.args.splice(
            ..0,
            FLAGS
                .map(OsString::from)
                .into_iter()
                .chain(rest.map(OsString::from)),
        );
        let mut variables = std::env::vars_os()
            .chain(node.env.clone())
            .collect::<BTreeMap<_, _>>();
        let (name, mut path) = (OsString::from("PYTHONPATH"), OsString::from(&self.folder));
        if let Some(given) = variables.remove(&name).filter(|it| !it.is_empty()) {
            path.extend([OsString::from(":"), given]);
        }
        node.env.push((name, path));
    }

    /// Call this in the disk's hook.
    pub(in crate::crash) fn before_call(&self) {
        calling_thread().and_then(|thread| self.sample(thread));
    }

    /// Takes the stack of a thread that waits in a system call.
    pub(super) fn sample(&self, thread: u32) -> Option<()> {
        let status = fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
        let field = |name: &str| {
            status
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .map(str::trim)
        };
        // A blocked signal would arrive later, in other code.
        if field("TracerPid:")? == "0" || hex(field("SigBlk:")?)? & (1 << (libc::SIGURG - 1)) != 0 {
            return None;
        }
        let pid: u32 = field("Tgid:")?.parse().ok()?;
        let program = fs::read_link(format!("/proc/{thread}/exe")).ok()?;
        let sample = Sample {
            process: fs::read_to_string(format!("/proc/{pid}/comm"))
                .ok()?
                .trim()
                .to_owned(),
            is_tool: is_tool(&program.to_string_lossy()),
            python: self.python_frames(pid, thread),
            at: Instant::now(),
            microsecond: Timestamp::now().as_microsecond(),
            thread,
        };
        // SAFETY: the call takes no pointers.
        let sent = unsafe { libc::syscall(libc::SYS_tgkill, pid, thread, libc::SIGURG) };
        (sent == 0).then(|| self.samples.lock().push(sample))
    }

    fn python_frames(&self, pid: u32, thread: u32) -> Option<Vec<Frame>> {
        let timeout = self
            .python_timeouts
            .lock()
            .get(&pid)
            .copied()
            .unwrap_or(PYTHON_TIMEOUT);
        // Give up before unanswered connections fill the socket's queue, which would block this thread.
        if timeout < Duration::from_millis(1) {
            return None;
        }
        let mut socket = UnixStream::connect(self.folder.join(format!("python.{pid}"))).ok()?;
        socket.set_read_timeout(Some(timeout)).ok()?;
        socket.write_all(thread.to_string().as_bytes()).ok()?;
        let mut line = String::new();
        let read = BufReader::new(socket).read_line(&mut line);
        self.python_timeouts
            .lock()
            .insert(pid, read.map_or(timeout / 4, |_| PYTHON_TIMEOUT));
        let frame = |text: &str| match Vec::from_iter(text.split('\t'))[..] {
            [function, file, line] => Some(Frame::in_source(Some(function), file, line.parse().ok()?)),
            _ => None,
        };
        Some(line.strip_suffix('\n')?.split('\0').map_while(frame).collect())
    }

    /// The signals that strace saw in a thread; none if it belongs to another node.
    fn deliveries(&self, node: usize, thread: u32) -> Vec<Delivery> {
        let log = fs::read(
            self.folder
                .join(format!("{}.{thread}", NodeId::numbered(node + 1))),
        );
        let log = String::from_utf8_lossy(&log.unwrap_or_default()).into_owned();
        let lines = Vec::from_iter(log.lines());
        // A frame is ` > MODULE(NEAREST SYMBOL) [NUMBER]`. Anything else ends the stack.
        let frame = |line: &&str| {
            let (module, rest) = line.strip_prefix(" > ")?.split_once('(')?;
            Some((
                module.to_owned(),
                hex(rest.strip_suffix(']')?.rsplit_once('[')?.1)?,
            ))
        };
        let entries = lines
            .chunk_by(|_, next| next.starts_with(" > "))
            .filter_map(|entry| {
                let time = entry[0]
                    .split_once(" --- SIGURG")?
                    .0
                    .replace('.', "")
                    .parse()
                    .ok()?;
                Some((time, entry[1..].iter().map_while(frame).collect()))
            });
        entries.collect()
    }

    /// The stack of each call, and notes on what is missing. `calls` are nodes and times, in order for each node.
    pub(super) fn stacks(
        &self,
        calls: impl Iterator<Item = (usize, Instant)>,
    ) -> (Vec<Option<Stack>>, Vec<String>) {
        let mut samples = self.samples.lock();
        samples.sort_by_key(|sample| sample.at);
        let (mut logs, mut previous, mut notes) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        let mut numbers = BTreeMap::<String, BTreeSet<u64>>::new();
        let mut pythons = BTreeMap::new();
        let raw = Vec::from_iter(calls.map(|(node, at)| {
            // A disk serves one call at a time, so its sample lies between the previous call and this one.
            let end = samples.partition_point(|sample| sample.at <= at);
            let start = previous.insert(node, end).unwrap_or(0);
            let (sample, mut frames) = samples.get(start..end)?.iter().find_map(|sample| {
                let log = logs
                    .entry((node, sample.thread))
                    .or_insert_with(|| self.deliveries(node, sample.thread));
                let (_, frames) = log.get(log.partition_point(|(time, _)| *time < sample.microsecond))?;
                Some((sample, frames.clone()))
            })?;
            let interpreter = (frames.iter())
                .position(|(it, _)| *pythons.entry(it.clone()).or_insert_with(|| is_python(it)));
            frames.truncate(if sample.is_tool {
                0
            } else {
                interpreter.unwrap_or(usize::MAX)
            });
            for (module, number) in &frames {
                numbers.entry(module.clone()).or_default().insert(*number);
            }
            Some((sample, frames, interpreter.is_some()))
        }));
        let names = BTreeMap::from_iter((numbers.iter().filter(|(module, _)| !is_runtime(module))).map(
            |(module, numbers)| {
                let mut names = resolve(module, numbers, self.unwinder);
                names
                    .values_mut()
                    .for_each(|frames| frames.retain(|it| !it.is_runtime()));
                (module, names)
            },
        ));
        let lacks_lines = names
            .values()
            .flat_map(BTreeMap::values)
            .flatten()
            .any(|it| it.line.is_none());
        if lacks_lines && output(Command::new("addr2line").arg("-v")).is_empty() {
            notes.insert(
                "call stacks have no names, because addr2line is not installed (apt install binutils)",
            );
        }
        let stacks = Vec::from_iter(raw.into_iter().map(|raw| {
            let (sample, frames, is_python) = raw?;
            let native = frames.iter().filter_map(|(module, number)| names.get(module)?.get(number));
            let native = Vec::from_iter(native.flatten().cloned());
            if is_python && native.is_empty() && sample.python.is_none() {
                notes.insert("some calls have no Python frames: those need Python 3.8 without -E, -I or -S, and a command that keeps $PYTHONPATH");
            }
            Some(Stack::new(&sample.process, native, sample.python.as_deref().unwrap_or_default()))
        }));
        (stacks, notes.into_iter().map(str::to_owned).collect())
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}
