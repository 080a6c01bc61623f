//! The two processes in a Job's pod. `work` runs the pod's share, and puts each outcome in an outbox on the pod's volume.
//! `collect`, which the command starts with `kubectl exec`, sends the outbox and empties it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use ordeal_model::{files_in, origin, write_whole};

use super::archive::{Packer, unpack};
use super::protocol::{
    FILES, Message, Order, PARTS, PodResult, Reply, SPEC, Spec, VERSION, receive, send, share,
};
use crate::campaign::child::{Attempts, Ran};
use crate::campaign::execute::fits;
use crate::campaign::job::Job;
use crate::campaign::keep::lighten;
use crate::campaign::results::Verdict;

/// The exit code after SIGTERM, which makes the Job replace the pod.
pub(super) const TERMINATED: u8 = 143;
const OUTBOX: &str = "outbox";
/// The keys that need no run, as the command last sent them.
const DONE: &str = "done.json";
const PROGRESS: &str = "progress";
const POLL: Duration = Duration::from_millis(100);
const HEARTBEAT: Duration = Duration::from_secs(1);
/// A pod that starts later than this after its Job may be the replacement of a lost pod. It then waits up to this long
/// for [`DONE`], so that it does not repeat finished runs.
const LATE: Duration = Duration::from_secs(10);
/// Files that may name paths in the pod, which are changed to the local ones.
const REWRITTEN: [&str; 6] = ["html", "json", "jsonl", "md", "toml", "xml"];
const MOST_REWRITTEN_BYTES: u64 = 64 << 20;

/// Runs `workloads job-pod VERSION work|collect|follow HOME`, given the words after `job-pod`.
pub(crate) fn serve_job_pod(words: &[String]) -> Result<u8> {
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        [VERSION, "work", home] => work(Path::new(home)),
        [VERSION, mode @ ("collect" | "follow"), home] => collect(Path::new(home), mode == "follow"),
        _ => bail!(
            "the image has another version of workloads than the command; rebuild it with ci/image --runner"
        ),
    }
}

fn work(home: &Path) -> Result<u8> {
    let index = std::env::var("JOB_COMPLETION_INDEX")
        .ok()
        .and_then(|it| it.parse().ok());
    let index: usize =
        index.context("JOB_COMPLETION_INDEX is not set; this command runs in an Indexed Job")?;
    let worker = Worker::unpack(home)?;
    let spec = &worker.spec;
    let age = spec.submitted.elapsed().unwrap_or_default();
    let deadline = spec
        .budget
        .map(|budget| Instant::now() + budget.saturating_sub(age));
    if age > LATE {
        worker.wait(LATE, || home.join(DONE).exists());
    }
    let mut is_first = true;
    for (number, order) in share(&spec.orders, index, spec.pods).enumerate() {
        if worker.attempts.interrupted() || worker.done().contains(&order.key) {
            continue;
        }
        let ran = fits(order.estimate, deadline)
            .then(|| worker.run(order))
            .transpose()?;
        if let Some(ran) = &ran {
            // A run that was cut short tested less than it should have. The next pod repeats it.
            if worker.attempts.cut_short(ran) {
                break;
            }
            if std::mem::take(&mut is_first) {
                worker.require_start(ran)?;
            }
        }
        worker.post(number, order, ran)?;
    }
    let is_collected = || outbox(home).is_ok_and(|outcomes| outcomes.is_empty());
    worker.wait(spec.linger, is_collected);
    if !worker.attempts.interrupted() {
        return Ok(0);
    }
    // The pod is being terminated. Use its grace period to let the command collect any remaining violation.
    let until = Instant::now() + 3 * HEARTBEAT;
    while !is_collected() && Instant::now() < until {
        sleep(POLL);
    }
    Ok(TERMINATED)
}

struct Worker<'a> {
    home: &'a Path,
    /// What [`FILES`] stands for.
    root: String,
    store: PathBuf,
    spec: Spec,
    attempts: Attempts,
}

impl<'a> Worker<'a> {
    /// Unpacks the Job's archive, and enters the copy of the user's working directory.
    fn unpack(home: &'a Path) -> Result<Self> {
        let parts = (0..).map_while(|number| fs::read(home.join(PARTS).join(format!("{number:03}"))).ok());
        unpack(&parts.collect::<Vec<_>>().concat()[..], home).context("cannot unpack the Job's files")?;
        let spec: Spec = serde_json::from_slice(&fs::read(home.join(SPEC))?)?;
        let root = home.join("files").display().to_string();
        let here = |path: &Path| PathBuf::from(format!("{root}{}", path.display()));
        for system in spec.systems.iter().map(|path| here(path)) {
            fs::write(&system, fs::read_to_string(&system)?.replace(FILES, &root))?;
        }
        let (directory, store) = (here(&spec.directory), here(&spec.store));
        for folder in [&directory, &store, &home.join(OUTBOX)] {
            fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        }
        std::env::set_current_dir(directory)?;
        // Default to one cluster at a time. The pod can see all of its node's processors, but has requested only enough
        // for one cluster.
        let mut env = spec.env.clone();
        env.entry(crate::campaign::Jobs::VARIABLE.to_owned())
            .or_insert("1".to_owned());
        let attempts = Attempts::new()?.with_env(env);
        Ok(Self {
            home,
            root,
            store,
            spec,
            attempts,
        })
    }

    fn wait(&self, limit: Duration, is_over: impl Fn() -> bool) {
        let start = Instant::now();
        while !is_over() && !self.attempts.interrupted() && start.elapsed() < limit {
            sleep(POLL);
        }
    }

    fn done(&self) -> BTreeSet<String> {
        serde_json::from_slice(&fs::read(self.home.join(DONE)).unwrap_or_default()).unwrap_or_default()
    }

    fn run(&self, order: &Order) -> Result<Ran> {
        let local = |path: &str| path.replace(FILES, &self.root);
        let mut spec = order.spec.clone();
        if let Some(spec) = &mut spec {
            spec.system_name = local(&spec.system_name);
            spec.plan_file = spec
                .plan_file
                .take()
                .map(|it| local(&it.to_string_lossy()).into());
        }
        let job = Job {
            task: spec.map(crate::campaign::Task::run),
            arguments: order.arguments.iter().map(|it| local(it)).collect(),
            timeout: order.timeout,
            ..Job::default()
        };
        let mut ran = self.attempts.run(&job, &self.store, |line| {
            let line = format!("{}: {}", order.name, line.trim().replace(&self.root, ""));
            nemesis::say!("{line}");
            // Progress is only for display.
            let _ = write_whole(&self.home.join(PROGRESS), line.as_bytes());
        })?;
        ran.last_words = ran.last_words.replace(&self.root, "");
        if let Some(folder) = &order.folder {
            ran.folder = Some(self.store.join(folder)).filter(|folder| folder.is_dir());
        }
        Ok(ran)
    }

    /// Fails the pod, and with it the campaign, if its first run shows that none can start.
    fn require_start(&self, ran: &Ran) -> Result<()> {
        let cause = ran.last_words.trim_start_matches("workloads: ");
        if !matches!(ran.code, Some(254 | 255)) {
            return Ok(());
        }
        if cause.contains("cannot set up the lab") && !nix::unistd::geteuid().is_root() {
            let cause = cause.rsplit("cannot start the lab: ").next().unwrap_or(cause);
            let cause = cause.split("; ").next().unwrap_or(cause);
            bail!("the lab cannot start in an unprivileged pod: {cause}; use --privilege full");
        }
        ensure!(ran.folder.is_some() || !self.spec.one_system, "{cause}");
        Ok(())
    }

    /// Puts an outcome in the outbox, and deletes the run's folder. `None` is a run that did not fit the budget.
    fn post(&self, number: usize, order: &Order, ran: Option<Ran>) -> Result<()> {
        let path = self.home.join(OUTBOX).join(format!("{number:09}.json"));
        let mut outcome = PodResult {
            key: order.key.clone(),
            skipped: ran.is_none(),
            ..PodResult::default()
        };
        if let Some(ran) = ran {
            if let Some(folder) = &ran.folder {
                if ran.verdict() == Verdict::Valid && order.folder.is_none() && !self.spec.keep_all {
                    lighten(folder);
                }
                match self.pack(folder, &path.with_extension("gz")) {
                    Ok(bytes) => {
                        outcome.bytes = bytes;
                        outcome.folder = folder.strip_prefix(&self.store).ok().map(Path::to_owned);
                    }
                    // Send the outcome without its folder. Its exit code still reports any violation.
                    Err(error) => outcome.last_words = format!("{error:#}; "),
                }
                let _ = fs::remove_dir_all(folder);
            }
            outcome.last_words += &ran.last_words;
            (outcome.code, outcome.took) = (ran.code, ran.took);
        }
        write_whole(&path, &serde_json::to_vec(&outcome)?)
    }

    /// Writes the archive of a folder, and returns its size.
    fn pack(&self, folder: &Path, to: &Path) -> Result<u64> {
        let mut packer = Packer::new(BufWriter::new(File::create(to)?));
        // The pod's stamp would make the folder look like a copy that the user has made.
        for file in files_in(folder)?
            .into_iter()
            .filter(|it| *it != folder.join(origin::FILE))
        {
            let name = file.strip_prefix(folder)?;
            let is_text = file
                .extension()
                .is_some_and(|it| REWRITTEN.iter().any(|ending| it == *ending));
            let is_small = file.metadata()?.len() <= MOST_REWRITTEN_BYTES;
            match (is_text && is_small).then(|| fs::read_to_string(&file)) {
                Some(Ok(text)) => packer.add_bytes(name, text.replace(&self.root, "").as_bytes())?,
                _ => packer.add_file(name, &file)?,
            }
        }
        packer.finish()?.flush()?;
        Ok(to.metadata()?.len())
    }
}

/// The outcomes that the command has not recorded yet, oldest first.
fn outbox(home: &Path) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(home.join(OUTBOX)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut outcomes: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|it| it == "json"))
        .collect();
    outcomes.sort();
    Ok(outcomes)
}

/// Sends the outbox, and with `follow` whatever arrives in it later. Exits when the command's end of the stream closes.
fn collect(home: &Path, follow: bool) -> Result<u8> {
    let (sender, replies) = channel();
    std::thread::spawn(move || {
        let mut input = BufReader::new(io::stdin());
        while let Ok(Some(reply)) = receive::<Reply>(&mut input) {
            let _ = sender.send(reply);
        }
    });
    let Ok(Reply::Done(keys)) = replies.recv() else {
        return Ok(0);
    };
    write_whole(&home.join(DONE), &serde_json::to_vec(&keys)?)?;
    let mut output = io::stdout().lock();
    let mut heartbeat = Instant::now();
    loop {
        for path in outbox(home)? {
            let outcome: PodResult = serde_json::from_slice(&fs::read(&path)?)?;
            let (archive, has_archive) = (path.with_extension("gz"), outcome.bytes > 0);
            send(&mut output, &Message::PodResult(outcome))?;
            if has_archive {
                io::copy(&mut File::open(&archive)?, &mut output)?;
                output.flush()?;
            }
            if replies.recv().is_err() {
                return Ok(0);
            }
            fs::remove_file(path)?;
            let _ = fs::remove_file(archive);
        }
        if Instant::now() >= heartbeat {
            heartbeat = Instant::now() + HEARTBEAT;
            let line = fs::read_to_string(home.join(PROGRESS)).unwrap_or_default();
            send(&mut output, &Message::Progress(line))?;
        }
        if !follow
            || replies
                .recv_timeout(POLL)
                .is_err_and(|it| it == std::sync::mpsc::RecvTimeoutError::Disconnected)
        {
            return Ok(0);
        }
    }
}
