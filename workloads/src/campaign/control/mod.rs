//! The helper process that runs the controls of one run; see [`crate::runner::control`].

mod contrast;
mod known;

use std::fs;
use std::io::stdin;
use std::path::Path;
use std::sync::mpsc;

use anyhow::Result;
use nemesis::FaultPlan;
use nix::sys::signal::{Signal, raise};
use ordeal_judge::{Control, Request};
use ordeal_model::{Contrast, Grade};
use ordeal_runner::control::{save, save_contrast};
use ordeal_runner::{RunSpec, Schedule, Settings};

use super::experiment::Recipe;
use super::{Attempts, Job, Ran, timeout_of};

/// Serves the requests of the run whose spec is on the standard input.
pub(crate) fn serve() -> Result<()> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    let spec = RunSpec::receive()?;
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for line in stdin().lines().map_while(Result::ok) {
            let _ = if line.is_empty() {
                raise(Signal::SIGINT).ok()
            } else {
                sender.send(line).ok()
            };
        }
    });
    for line in requests {
        let attempts = &Attempts::new()?;
        let config = &Settings::new(&spec)?;
        match serde_json::from_str(&line)? {
            Request::Contrast { folder, blamed } => {
                let outcome = contrast::run(
                    &Controls {
                        config,
                        attempts,
                        folder: &folder,
                    },
                    blamed,
                );
                let reason = |error| format!("{error:#}");
                let outcome = outcome.unwrap_or_else(|error| Contrast::Inconclusive {
                    reason: reason(error),
                });
                save_contrast(&folder, blamed, outcome)?;
            }
            Request::KnownBug(request) => {
                let outcome = known::run(
                    &Controls {
                        config,
                        attempts,
                        folder: &request.folder,
                    },
                    &request,
                );
                let reason = |error| format!("the known bug may hide another: {error:#}");
                save(
                    &request.folder,
                    &outcome.unwrap_or_else(|error| Control::Inconclusive {
                        reason: reason(error),
                    }),
                )?;
            }
        }
        nix::unistd::write(stdin(), b"\n")?;
    }
    Ok(())
}

/// Starts the controls of the run in `folder`.
struct Controls<'a> {
    config: &'a Settings,
    attempts: &'a Attempts,
    folder: &'a Path,
}

impl Controls<'_> {
    /// The original run. If it `is_complete`, its `plan.json` has all the faults.
    fn recipe(&self, is_complete: bool) -> Result<Recipe> {
        let config = self.config;
        let plan = match &config.plan {
            Some((_, plan)) => plan.clone(),
            None if is_complete => FaultPlan::from_json(&fs::read_to_string(self.folder.join("plan.json"))?)?,
            None => Schedule::of(config)?.plan(config.time_limit),
        };
        let original = Recipe::of(config, plan);
        let length = original.length().max(config.time_limit);
        Ok(original.lasting(length.max(original.plan.calm_from().0)))
    }

    /// Runs `recipe`, after `adjust` has changed its spec. `name` tells its plan from the others.
    fn run(&self, recipe: &Recipe, name: &str, adjust: impl FnOnce(&mut RunSpec)) -> Result<Ran> {
        let store = &self.folder.join("control");
        fs::create_dir_all(store)?;
        let mut spec = recipe.apply(self.config, &store.join(format!("plan-{name}.json")))?;
        // The user has confirmed the original's faults.
        spec.placement.pods.yes |= spec.placement.pods.selector.is_some();
        adjust(&mut spec);
        let job = Job {
            timeout: timeout_of(&Settings {
                spec: spec.clone(),
                ..self.config.clone()
            }),
            task: Some(super::Task::run(spec)),
            ..Job::default()
        };
        // A cluster may fail to start by chance, which would leave the original's finding unconfirmed.
        let first = self.attempts.run(&job, store, |_| ())?;
        if first.code != Some(Grade::Broken.exit_code().into()) || self.attempts.interrupted() {
            return Ok(first);
        }
        nemesis::say!("  the control has no verdict, so it is started once more");
        self.attempts.run(&job, store, |_| ())
    }
}
