//! The launcher: starts the runner's pod, injects the faults that it asks for, and fetches the run's folder.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use nemesis::backend::kubernetes::{OwnPod, PodState, Pods, PodsError, Selection, Stream};
use nemesis::{Ability, Backend, BackendError, FaultSpec};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use super::protocol::{Call, FromRunner, Order, ToRunner, VERSION};
use super::{IN_POD, Kubernetes, STORE, files};
use crate::cluster::janitor::Janitor;
use nemesis::os::shell::quoted;
use ordeal_model::{RunDir, System};

/// The folder of the system file in the runner's pod.
const SYSTEM: &str = "system";
/// The fault plan's file in the runner's pod.
const PLAN: &str = "plan.json";
/// How long the launcher waits for the runner's first response.
const GREETING: Duration = Duration::from_secs(30);
/// How often the pods' states are compared with those that the runner has.
const REPORT_EVERY: Duration = Duration::from_millis(20);

/// A run, as the user's command has configured it.
pub struct Launch<'a> {
    pub system: &'a System,
    /// The `--system` argument, including any variant.
    pub system_name: &'a str,
    pub plan: Option<&'a Path>,
    /// The run's `RunSpec` as JSON.
    pub spec: String,
    pub left_out: Vec<String>,
    pub faults: &'a [FaultSpec],
    pub dir: &'a RunDir,
}

impl Kubernetes {
    /// Performs a run in a pod, and leaves its files in the run's folder. When the load is about to start, `on_start` is
    /// called; it returns a flag that interrupts the run. No pod or rule is left behind, even after SIGKILL.
    pub fn launch<'a>(
        &self,
        run: &Launch<'_>,
        on_start: impl FnOnce() -> Result<&'a AtomicBool>,
    ) -> Result<()> {
        let selection = self
            .selection()
            .context("the runner in a pod cannot launch another")?;
        let pod = Pods::own_pod(selection, &["workloads", IN_POD]);
        let _janitor = deleter(selection, &pod, run.dir)?;
        // Start this pod before the fault agents. If the image is wrong, this pod can be removed, but they cannot.
        pod.start()?;
        let stream = attach(selection, &pod, run.dir)?;
        let mut pods = Pods::watch(selection.clone());
        for node in self.nodes() {
            let log = run
                .dir
                .node(node.as_str())
                .and_then(|folder| File::create(folder.join("node.log")));
            pods.follow_log(&node, log.context("cannot create a node's log")?);
        }
        let with_agents = run.faults.iter().filter(|fault| fault.kind.action().is_none());
        pods.prepare(
            &with_agents
                .map(|fault| fault.kind.needs())
                .collect::<Vec<Ability>>(),
        )?;
        let order = self.upload(run, &stream)?;
        let session = PodRun {
            stream,
            pods,
            reported: Mutex::default(),
            is_over: AtomicBool::new(false),
        };
        let outcome = session.serve(order, run.dir, on_start()?);
        session.stream.close();
        outcome?.map_err(anyhow::Error::msg)
    }

    /// Sends the user's files, and returns the order that refers to the copies.
    fn upload(&self, run: &Launch<'_>, stream: &Stream) -> Result<Order> {
        let send = |source: &Path, path: &Path| {
            files::send(source, path, |chunk| stream.send(&ToRunner::File(chunk)))
        };
        let (mut system_name, mut password) = (run.system_name.to_owned(), None);
        if let (Some(file), Some(here)) = (&run.system.file, &run.system.here) {
            // Use the file name that the user typed: if that is a symbolic link, `file` may be in another folder.
            let (typed, variant) = match run.system_name.rsplit_once(':') {
                Some((path, variant)) if !variant.contains('/') => (path, format!(":{variant}")),
                _ => (run.system_name, String::new()),
            };
            let name = PathBuf::from(Path::new(typed).file_name().unwrap_or(file.as_os_str()));
            let needs = files::of_system(&here.join(&name))?;
            password = needs
                .password_env
                .and_then(|name| std::env::var(&name).ok().map(|value| (name, value)));
            for path in needs.files {
                send(&here.join(&path), &Path::new(SYSTEM).join(path))?;
            }
            system_name = format!("{SYSTEM}/{}{variant}", name.display());
        }
        if let Some(plan) = run.plan {
            send(plan, Path::new(PLAN))?;
        }
        Ok(Order {
            spec: run.spec.clone(),
            system_name,
            plan: run.plan.map(|_| PLAN.into()),
            left_out: run.left_out.clone(),
            password,
            pods: self.description.clone(),
        })
    }
}

/// A janitor that deletes `pod` when it is dropped or this process dies.
fn deleter(selection: &Selection, pod: &OwnPod, dir: &RunDir) -> Result<Janitor> {
    let kubectl = selection.kubectl().words();
    let words = kubectl.iter().map(String::as_str).chain(pod.deletion());
    let command: Vec<String> = words.map(quoted).collect();
    // The script returns to the current directory first, because KUBECONFIG may be a relative path.
    let here = quoted(&std::env::current_dir()?.to_string_lossy());
    let janitor = Janitor::start(dir.path(), Duration::ZERO)?;
    janitor.set_script(Some(&format!("cd {here}\n{}\n", command.join(" "))))?;
    Ok(janitor)
}

/// Connects to the runner, whose output is printed from now on, and checks its version.
fn attach(selection: &Selection, pod: &OwnPod, dir: &RunDir) -> Result<Stream> {
    let local = dir.path().display().to_string();
    let print = move |line: String| nemesis::say!("{}", with_local_paths(&line, &local));
    let stream = Stream::attach(selection.kubectl(), pod.name(), OwnPod::CONTAINER, print)?;
    let problem = match stream
        .send(&ToRunner::Hello)
        .and_then(|()| stream.receive(GREETING))
    {
        Ok(FromRunner::Hello(version)) if version == VERSION => return Ok(stream),
        Ok(FromRunner::Hello(version)) => format!("has version {version}, and this program {VERSION}"),
        Ok(other) => format!("sent {other:?}"),
        Err(error) => format!("does not respond: {error}"),
    };
    let advice = "check that --image was built by `ci/image --runner` of this version";
    Err(PodsError::Unusable(format!("the runner in pod {} {problem}; {advice}", pod.name())).into())
}

/// `line` with the run's folder in the pod, `…/STORE/TEST/TIME`, replaced by `local`.
fn with_local_paths(line: &str, local: &str) -> String {
    let localize = |word: &str| {
        let (_, below) = word.split_once(&format!("/{STORE}/"))?;
        let (_test, below) = below.split_once('/')?;
        let rest = below.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '.');
        Some(format!("{local}{rest}"))
    };
    let words = line
        .split(' ')
        .map(|word| localize(word).unwrap_or_else(|| word.to_owned()));
    words.collect::<Vec<_>>().join(" ")
}

/// A run in progress.
struct PodRun {
    stream: Stream,
    pods: Pods,
    /// The pod states last sent to the runner.
    reported: Mutex<Vec<PodState>>,
    is_over: AtomicBool,
}

impl PodRun {
    /// Returns the runner's own outcome.
    fn serve(&self, order: Order, dir: &RunDir, interrupt: &AtomicBool) -> Result<Result<(), String>> {
        self.report();
        self.send(&ToRunner::Run(Box::new(order)));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut is_interrupted = false;
                while !self.is_over.load(Ordering::Relaxed) {
                    self.report();
                    if interrupt.load(Ordering::Relaxed) && !std::mem::replace(&mut is_interrupted, true) {
                        self.send(&ToRunner::Interrupt);
                        self.pods.interrupt();
                    }
                    std::thread::sleep(REPORT_EVERY);
                }
            });
            let outcome = self.receive_all(dir);
            self.is_over.store(true, Ordering::Relaxed);
            if outcome.is_err() {
                // Without `Done`, the history may be incomplete, so rename it to keep it from being taken for a whole
                // one.
                let _ = std::fs::rename(dir.join("history.jsonl"), dir.join("history.part"));
            }
            outcome
        })
    }

    fn receive_all(&self, dir: &RunDir) -> Result<Result<(), String>> {
        loop {
            match self.stream.receive(Duration::from_secs(60)) {
                Ok(FromRunner::Call(call)) => {
                    let reply = perform(self.pods.clone(), call);
                    self.report();
                    self.send(&ToRunner::Reply(reply));
                }
                Ok(FromRunner::File(chunk)) => files::receive(dir.path(), &chunk)?,
                Ok(FromRunner::Done(outcome)) => return Ok(outcome),
                Ok(other) => bail!("the runner in the pod sent {other:?}"),
                // Keep waiting: in a run without faults, the runner sends nothing for a long time. A dead connection is
                // detected separately, when its heartbeats are not acknowledged.
                Err(error) if error.kind() == ErrorKind::TimedOut => {}
                Err(error) => {
                    return Err(anyhow!(error).context("the runner's pod was lost, and the history with it"));
                }
            }
        }
    }

    fn report(&self) {
        let mut reported = self.reported.lock();
        let states = self.pods.states();
        if *reported != states {
            self.send(&ToRunner::States(states.clone()));
            *reported = states;
        }
    }

    /// A broken stream is noticed by the receiving side.
    fn send(&self, message: &ToRunner) {
        let _ = self.stream.send(message);
    }
}

fn perform(mut pods: Pods, call: Call) -> Result<Json, String> {
    let done = |result: Result<(), BackendError>| result.map(|()| Json::Null);
    let result = match call {
        Call::SetLinks(links) => done(pods.set_links(&links)),
        Call::ProbeLinks(wanted, links) => pods.probe_links(&wanted, &links).map(|probes| json!(probes)),
        Call::Kill(node) => done(pods.kill(&node)),
        Call::Start(node) => done(pods.start(&node)),
        Call::Pause(node) => done(pods.pause(&node)),
        Call::Resume(node) => done(pods.resume(&node)),
        Call::Delete(node) => return pods.delete(&node).map(|()| Json::Null),
    };
    result.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_the_local_folder() {
        let run = format!("/ordeal/{STORE}/etcd-mix/20260101T000000.000Z");
        assert_eq!(
            with_local_paths(&format!("  in {run}: see {run}/clients.log"), "/me/run"),
            "  in /me/run: see /me/run/clients.log"
        );
    }
}
