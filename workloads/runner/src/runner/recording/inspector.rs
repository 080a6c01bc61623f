//! In a guest: starts the latency of links and disks, saves the disks' calls, and serves `replay --at`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::Nanos;
use nemesis::Nemesis;
use nemesis::backend::lab::Lab;
use ordeal_cluster::guest::Extent;
use ordeal_cluster::{Cluster, guest};
use ordeal_model::recorder::Recorder;
use ordeal_model::simulation::DISK_CALLS;
use parking_lot::Mutex;

/// The simulated time that a command of `--exec` may take.
const COMMAND_TIMEOUT: &str = "10s";

#[derive(Clone)]
pub(crate) struct Inspector {
    lab: Option<Lab>,
    nemesis: Arc<Mutex<Nemesis>>,
    recorder: Arc<Recorder>,
    run: PathBuf,
}

impl Inspector {
    /// `None` outside a guest. Every simulated run has an inspector, since adding one later would change the run.
    pub(crate) fn start(cluster: &Cluster, recorder: &Arc<Recorder>, run: &Path) -> Option<Self> {
        let inspector = guest::is_inside().then(|| Self {
            lab: cluster.lab(),
            nemesis: cluster.nemesis.clone(),
            recorder: recorder.clone(),
            run: run.to_owned(),
        })?;
        guest::start_latency(inspector.lab.as_ref());
        let waiting = inspector.clone();
        std::thread::spawn(move || guest::end_stop(waiting.serve_stop()));
        Some(inspector)
    }

    pub(crate) fn save_disk_calls(&self) -> Result<()> {
        let zero = self.recorder.instant(Nanos(0));
        let line = |(at, call): (Instant, String)| {
            format!(
                "{:.6} {}\n",
                (at - zero).as_secs_f64(),
                nemesis::os::out::one_line(&call)
            )
        };
        for (node, calls) in self.lab.iter().flat_map(Lab::logged_disk_calls) {
            let text = String::from_iter(calls.into_iter().map(line));
            std::fs::write(self.run.join(node.as_str()).join(DISK_CALLS), text)?;
        }
        Ok(())
    }

    fn serve_stop(&self) -> Result<()> {
        let stop = guest::await_stop(Duration::from_nanos(self.recorder.now().0))?;
        // No fault starts or ends from here on, unless one is being injected.
        let faults = self.nemesis.try_lock();
        self.recorder.flush()?;
        self.save_disk_calls()?;
        guest::copy_out(&self.run, Extent::WithData)?;
        let Some(script) = &stop.command else {
            return Ok(());
        };
        let Some(lab) = &self.lab else {
            anyhow::bail!("these nodes have no namespaces: remove --exec");
        };
        guest::thaw();
        let _faults = faults.unwrap_or_else(|| self.nemesis.lock());
        for node in lab
            .nodes()
            .iter()
            .filter(|node| stop.node.iter().all(|it| it == node.as_str()))
        {
            let mut command = Command::new("timeout");
            command.args([
                "--signal=KILL",
                COMMAND_TIMEOUT,
                "sh",
                "-c",
                &format!("exec 2>&1\n{script}"),
            ]);
            let done = lab.run_in_node(node, command.env("PATH", &stop.path))?;
            nemesis::say!(
                "--- {node} ({})\n{}",
                done.status,
                String::from_utf8_lossy(&done.stdout).trim_end()
            );
            guest::copy_out_after_exec(&self.run, node.as_str())?;
        }
        Ok(())
    }
}
