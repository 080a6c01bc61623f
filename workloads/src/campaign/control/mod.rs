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

use super::experiment::{LiveRunner, Recipe};
use super::{Attempts, Executor, Ran, timeout_of};
use crate::config::schedule::Schedule;
use crate::config::{RunArgs, Settings};
use crate::finding::{Contrast, Control};
use crate::judge::Request;
use crate::runner::control::{save, save_contrast};

/// Serves the requests of the run with these arguments.
pub(crate) fn serve(arguments: &[String]) -> Result<()> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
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
        let config = &Settings::new(&RunArgs::parse(arguments)?)?;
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
        let original = Recipe {
            plan: match &config.plan {
                Some((_, plan)) => plan.clone(),
                None if is_complete => {
                    FaultPlan::from_json(&fs::read_to_string(self.folder.join("plan.json"))?)?
                }
                None => Schedule::of(config)?.plan(config.time_limit),
            },
            nodes: config.nodes,
            clients: config.concurrency,
            keys: config.keys,
            params: config.system.vary.chosen.clone(),
            spare: config.system.defaults.spare.as_ref().map(ToString::to_string),
        };
        let length = original.length().max(config.time_limit);
        Ok(original.lasting(length.max(original.plan.calm_from().0)))
    }

    /// Runs `recipe`, after `adjust` has changed its settings. `name` tells its plan from the others.
    fn run(&self, recipe: &Recipe, name: &str, adjust: impl FnOnce(&mut Settings)) -> Result<Ran> {
        let (attempts, store) = (self.attempts, &self.folder.join("control"));
        fs::create_dir_all(store)?;
        let executor = Executor {
            attempts,
            store,
            deadline: None,
        };
        let runner = LiveRunner::new(executor, self.config, Vec::new());
        let mut settings = runner.configure(recipe, &store.join(format!("plan-{name}.json")))?;
        // The user has confirmed the original's faults.
        settings.placement.pods.yes |= settings.placement.pods.selector.is_some();
        adjust(&mut settings);
        attempts.run(&settings.arguments(), store, timeout_of(&settings), |_| ())
    }
}
