//! Takes the stack of each thread that changes a simulated disk.
//!
//! Native frames come from `unwind.rs`, and Python's own from `sitecustomize.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nemesis::NodeId;
use nemesis::backend::lab::{CallKind, NodeSpec, calling_thread};
use nemesis::symbols::{is_python, is_runtime, is_tool};
use nix::errno::Errno;
use parking_lot::Mutex;

use super::stack::{Frame, Stack};
use super::symbols::resolve;
use super::unwind::{Addresses, Unwinder};

/// Notes the node's network in the file `$0`, and stays its parent: the lab would take the stop of its own child for an exit.
const WRAPPER: &str = r#"readlink /proc/self/ns/net >"$0"; trap : TERM; "$@"; exit $?"#;
const NO_PTRACE: &str = "some calls have no stack, because ptrace is not allowed here";
const NO_PYTHON: &str = "some calls have no Python frames: those need Python 3.8 without -E, -I or -S, and a command that keeps $PYTHONPATH";
/// How long a Python process has to respond. It cannot while an extension holds the interpreter's lock, so each timeout
/// divides this by four until it responds again.
const PYTHON_TIMEOUT: Duration = Duration::from_secs(2);

/// A thread during a call.
struct Sample {
    at: Instant,
    /// Its network namespace, which identifies the node.
    network: PathBuf,
    process: String,
    native: Result<Addresses, Errno>,
    python: Option<Vec<Frame>>,
}

impl Sample {
    fn addresses(&self) -> &[(String, u64)] {
        self.native
            .as_ref()
            .ok()
            .and_then(|it| it.get())
            .map_or(&[], Vec::as_slice)
    }
}

pub(crate) struct Tracer {
    unwinder: Arc<Unwinder>,
    /// A temporary folder for the nodes' networks and Python's sockets.
    folder: tempfile::TempDir,
    samples: Mutex<Vec<Sample>>,
    python_timeouts: Mutex<BTreeMap<u32, Duration>>,
}

impl Tracer {
    pub(crate) fn new() -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder
            .prefix("ordeal-stacks-")
            .permissions(PermissionsExt::from_mode(0o700));
        let folder = builder.tempdir().context("cannot create a temporary folder")?;
        fs::write(
            folder.path().join("sitecustomize.py"),
            include_str!("sitecustomize.py"),
        )?;
        Ok(Self {
            unwinder: Arc::default(),
            folder,
            samples: Mutex::default(),
            python_timeouts: Mutex::default(),
        })
    }

    /// Prepares a node for being traced.
    pub(crate) fn wrap(&self, node: &mut NodeSpec) {
        let marker = self.folder.path().join(node.id.as_str());
        let main = node.main();
        let program = std::mem::replace(&mut main.program, "/bin/sh".into());
        let words = ["-c".into(), WRAPPER.into(), marker, program];
        for args in main.first_args.iter_mut().chain([&mut main.args]) {
            args.splice(..0, words.iter().map(OsString::from));
        }
        let mut variables = std::env::vars_os()
            .chain(main.env.clone())
            .collect::<BTreeMap<_, _>>();
        let (name, mut path) = (OsString::from("PYTHONPATH"), OsString::from(self.folder.path()));
        if let Some(given) = variables.remove(&name).filter(|it| !it.is_empty()) {
            path.extend([OsString::from(":"), given]);
        }
        main.env.push((name, path));
    }

    /// Call this in the disk's hook.
    pub(crate) fn before_call(&self) {
        calling_thread().and_then(|thread| self.sample(thread));
    }

    /// Like [`Self::before_call`], but skips syncs. A sync changes no data, so a power failure has nothing to undo.
    pub(crate) fn before_change(&self, call: CallKind) {
        if call != CallKind::Sync {
            self.before_call();
        }
    }

    /// Takes the stack of a thread that waits in a system call.
    pub(super) fn sample(&self, thread: u32) -> Option<()> {
        let status = fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
        let pid: u32 = status
            .lines()
            .find_map(|line| line.strip_prefix("Tgid:"))?
            .trim()
            .parse()
            .ok()?;
        let link = |name: &str| fs::read_link(format!("/proc/{thread}/{name}")).ok();
        let sample = Sample {
            at: Instant::now(),
            network: link("ns/net")?,
            process: fs::read_to_string(format!("/proc/{pid}/comm"))
                .ok()?
                .trim()
                .to_owned(),
            python: self.python_frames(pid, thread),
            native: match is_tool(&link("exe")?.to_string_lossy()) {
                true => Ok(Addresses::default()),
                false => self.unwinder.request(thread),
            },
        };
        self.samples.lock().push(sample);
        Some(())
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
        let mut socket = UnixStream::connect(self.folder.path().join(format!("python.{pid}"))).ok()?;
        socket.set_read_timeout(Some(timeout)).ok()?;
        socket.write_all(thread.to_string().as_bytes()).ok()?;
        let mut line = String::new();
        let read = BufReader::new(socket).read_line(&mut line);
        self.python_timeouts
            .lock()
            .insert(pid, read.map_or(timeout / 4, |_| PYTHON_TIMEOUT));
        let frame = |text: &str| match Vec::from_iter(text.split('\t'))[..] {
            [function, file, line, mark] => Some(Frame {
                statement: (!mark.is_empty()).then(|| mark.to_owned()),
                ..Frame::in_source(Some(function), file, line.parse().ok()?)
            }),
            _ => None,
        };
        Some(line.strip_suffix('\n')?.split('\0').map_while(frame).collect())
    }

    /// The stack of each call, and notes on what is missing. `calls` are nodes and times, in order for each node.
    pub(crate) fn stacks(
        &self,
        calls: impl Iterator<Item = (usize, Instant)>,
    ) -> (Vec<Option<Stack>>, Vec<String>) {
        let mut samples = self.samples.lock();
        samples.sort_by_key(|sample| sample.at);
        let mut addresses = BTreeMap::<&str, BTreeSet<u64>>::new();
        for (module, address) in samples.iter().flat_map(Sample::addresses) {
            addresses.entry(module).or_default().insert(*address);
        }
        let pythons = BTreeSet::from_iter(addresses.keys().copied().filter(|it| is_python(it)));
        addresses.retain(|module, _| !is_runtime(module) && !pythons.contains(module));
        let (mut names, mut notes) = (BTreeMap::new(), BTreeSet::new());
        for (module, addresses) in addresses {
            for (address, mut frames) in resolve(module, &addresses) {
                frames.retain(|it| !it.is_runtime());
                names.insert((module, address), frames);
            }
        }
        let mut previous = BTreeMap::new();
        let stacks = Vec::from_iter(calls.map(|(node, at)| {
            // A disk serves one call at a time, so its sample lies between the previous call and this one.
            let end = samples.partition_point(|sample| sample.at <= at);
            let start = previous.insert(node, end).unwrap_or(0);
            let network =
                fs::read_to_string(self.folder.path().join(NodeId::numbered(node + 1).as_str())).ok()?;
            let sample = samples
                .get(start..end)?
                .iter()
                .find(|it| it.network.as_os_str() == network.trim())?;
            let all = match sample.addresses() {
                // The last frame is the program's entry point, which has called the C library.
                [inner @ .., (library, _), _] if inner.len() > 1 && library.contains("/libc.so") => inner,
                all => all,
            };
            let interpreter = all
                .iter()
                .position(|(module, _)| pythons.contains(module.as_str()));
            let native = all.iter().take(interpreter.unwrap_or(usize::MAX));
            let native = native.filter_map(|(module, address)| names.get(&(module.as_str(), *address)));
            let native = Vec::from_iter(native.flatten().cloned());
            if native.is_empty() && sample.python.is_none() {
                notes.extend(interpreter.map(|_| NO_PYTHON));
                notes.extend(matches!(sample.native, Err(Errno::EPERM)).then_some(NO_PTRACE));
            }
            Some(Stack::new(
                &sample.process,
                native,
                sample.python.as_deref().unwrap_or_default(),
            ))
        }));
        (stacks, notes.into_iter().map(str::to_owned).collect())
    }
}
