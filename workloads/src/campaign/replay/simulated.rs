//! `replay --at`, which looks inside a simulated finding, and `replay --simulate`, which makes one of a normal finding.

use std::path::Path;

use anyhow::{Context, Result};
use ordeal_cluster::{AFTER_EXEC, Simulation, Stop};
use ordeal_judge::{Recurrence, Required};
use ordeal_runner::{command_on, run_to_stop};

use crate::campaign::experiment::{Exact, LiveRunner, Recipe, Subject};

/// Returns 0, or 2 if the run was not that of the finding.
pub(super) fn look_inside(exact: &Exact<'_>, stop: Stop, store: &Path) -> Result<u8> {
    let mut config = exact.config.clone();
    config.store = store.to_owned();
    let (at, options) = (stop.at, config.simulation.clone().unwrap_or_default());
    let folder = run_to_stop(
        &config,
        &Simulation {
            stop: Some(stop),
            ..options
        },
    )?;
    if folder.join(AFTER_EXEC).exists() {
        nemesis::say!(
            "\nWarning: from {} on, this run differs from the finding, because the command changes its timing. What \
             happened later in the finding may not happen here; to see that, use a later --at.\nThe nodes' folders \
             after the command, with the files that it wrote, are in {}",
            nemesis::Span(at),
            folder.join(AFTER_EXEC).display()
        );
    }
    nemesis::say!(
        "\nThe nodes' data and logs at {} are in {}",
        nemesis::Span(at),
        folder.display()
    );
    // An event may have its time and still wait for the recorder.
    let matches = exact.compare(&folder, (at.as_nanos() as u64).saturating_sub(1_000_000))?;
    Ok(if matches { 0 } else { 2 })
}

/// Runs `recipe` in guests until it fails. Returns 1 if it does, and otherwise 2.
pub(super) fn bring_in(mut runner: LiveRunner<'_>, recipe: &Recipe) -> Result<u8> {
    let mut runs = 0;
    while let Some((run, folder)) = runner.run(
        &format!("simulated run {}", runs + 1),
        recipe,
        &Required::default(),
    )? {
        runs += 1;
        match (run.outcome, folder) {
            (Recurrence::Failed(_), Some(folder)) => {
                let subject = Subject::open(&folder)?;
                let mut exact =
                    Exact::open(&subject, None, runner.executor.store)?.context("a normal run")?;
                exact.repeat(&runner.executor)?;
                nemesis::say!(
                    "\nREPRODUCED in a guest. Repeat that run with: {}",
                    command_on("replay", &folder)
                );
                return Ok(1);
            }
            (Recurrence::Broken(why), _) => anyhow::bail!(why),
            _ => {}
        }
    }
    nemesis::say!(
        "\nUNKNOWN: the bug did not appear in {runs} simulated runs. Increase --budget, or run `workloads reduce` first."
    );
    Ok(2)
}
