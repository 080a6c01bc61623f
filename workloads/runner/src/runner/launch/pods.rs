//! Launches a run on existing pods: the load runs in a pod, and the history is checked locally.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use nemesis::backend::kubernetes::PodsError;
use ordeal_cluster::{Kubernetes, Launch};
use ordeal_model::RunDir;

use crate::config::Settings;
use crate::runner::analyze::{closing_line, conclude, report_is_in};
use crate::runner::process::signals::TerminationSignals;

/// Set by the first signal, or when the run is over. A signal after that exits the program.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

pub(crate) fn run(config: &Settings) -> Result<u8> {
    config.system.require_file("--cluster kubernetes")?;
    let pods = Kubernetes::open(&config.placement.pods, &config.system)?;
    let selection = pods
        .selection()
        .context("the runner in a pod cannot launch another")?;
    let faults = config.families.concat();
    nemesis::say!("{selection}");
    selection.require_permissions(!faults.is_empty())?;
    if !faults.is_empty() {
        selection.confirm()?;
    }
    let mut pinned = config.spec.clone();
    pinned.placement.pods = selection.pinned_flags();
    let dir = RunDir::create(&config.store, &config.test_name(), jiff::Timestamp::now())?;
    let launch = Launch {
        system: &config.system,
        system_name: &config.system_name,
        plan: config.plan_file.as_deref(),
        spec: pinned.to_line(),
        left_out: config.left_out.iter().map(ToString::to_string).collect(),
        faults: &faults,
        dir: &dir,
    };
    let outcome = pods.launch(&launch, catch_signals);
    INTERRUPTED.store(true, Ordering::Relaxed);
    if outcome.as_ref().is_err_and(anyhow::Error::is::<PodsError>) {
        // The run never started, so release its directory.
        let _ = dir.release();
        if !dir.join("cleanup.sh").exists() {
            let _ = std::fs::remove_dir_all(dir.path());
        }
        return outcome.map(|()| 0);
    }
    let folder = dir.finish().unwrap_or_else(|_| dir.path().to_owned());
    outcome.with_context(|| format!("no verdict; the run's files are in {}", dir.path().display()))?;
    let code = conclude(dir.path(), config.check_limit, config.program(), None, None)?;
    report_is_in(&folder);
    nemesis::say!("{}", closing_line(code, &folder));
    Ok(code)
}

pub(crate) fn catch_signals() -> Result<&'static AtomicBool> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut signals = runtime.block_on(async { TerminationSignals::hear() })?;
    std::thread::spawn(move || {
        loop {
            let name = runtime.block_on(signals.next());
            if INTERRUPTED.swap(true, Ordering::Relaxed) {
                nemesis::complain!("{name}: exiting without a verdict");
                std::process::exit(255);
            }
        }
    });
    Ok(&INTERRUPTED)
}
