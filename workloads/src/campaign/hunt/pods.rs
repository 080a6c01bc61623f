//! `hunt --on kubernetes`: an independent hunt in each pod, with consecutive seeds. The first finding ends them all.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use ordeal_model::owned;
use ordeal_runner::{JobOptions, Privilege, require_lab};
use serde_json::Value;

use super::Hunt;
use super::report::page;
use crate::campaign::kubernetes::{Inputs, Order, Remote, in_pod};
use crate::campaign::{Attempts, Edition, Journal, Ran, STOPPED, Tally, Trial, Verdict, bound, soak};

/// The hunts of a Job.
#[derive(Debug)]
pub(crate) struct Pods {
    pub(crate) options: JobOptions,
    /// The flags that each pod's hunt gets, besides its system, its seed and its directory.
    pub(crate) flags: Vec<String>,
}

impl Pods {
    /// Like [`Hunt::run`].
    pub(super) fn run(&self, hunt: &Hunt) -> Result<u8> {
        let remote = self.remote(hunt)?;
        let edition = Edition {
            settings: [
                &self.flags[..],
                std::slice::from_ref(&hunt.space.config.system_name),
                &remote.settings(),
            ]
            .concat(),
            programs: remote.inputs.digests.clone(),
        };
        let named = || soak::named_folder(&hunt.space.pins.store, "hunt", &hunt.name(), &edition.settings);
        let out = hunt.args.out.clone().unwrap_or_else(named);
        let seeds = (0..self.options.parallel).map(|more| hunt.args.seed.wrapping_add(more.into()));
        let orders = |out: &Path| {
            seeds
                .clone()
                .map(|seed| self.order(hunt, &remote, seed, out))
                .collect()
        };
        if self.options.dry_run {
            return remote
                .dry_run(orders(&std::path::absolute(&out)?), &out)
                .map(|()| 0);
        }
        let out = owned::claim(&out, &["trials.jsonl", "latest"])?;
        if hunt.args.fresh {
            Journal::<Trial>::begin_anew(&out.join("trials.jsonl"))?;
        }
        let mut journal = Journal::<Trial>::open(&out.join("trials.jsonl"), &edition)?;
        let all: Vec<(u64, Order)> = seeds.clone().zip::<Vec<Order>>(orders(&out)).collect();
        let ends = |trial: &Trial| trial.verdict == Verdict::Illegal && !hunt.args.keep_going;
        let is_over = journal.entries().iter().any(ends);
        let open = all
            .iter()
            .filter(|(seed, _)| !is_over && !has_verdict(last(&journal, *seed)));
        let open: Vec<Order> = open.map(|(_, order)| order.clone()).collect();
        for folder in open.iter().flat_map(|order| &order.folder) {
            set_aside(&out.join(folder))?;
        }
        let mut record = |key: &str, ran: Ran| {
            let Some((seed, _)) = all.iter().find(|(_, order)| order.key == key) else {
                return Ok(ControlFlow::Continue(()));
            };
            let trial = trial(*seed, &ran, &out);
            let flow = if ends(&trial) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            };
            if last(&journal, *seed)
                .is_none_or(|earlier| !has_verdict(Some(earlier)) || trial.replaces(earlier))
            {
                nemesis::say!("  seed {seed}  {}", trial.line());
                journal.keep(trial)?;
            }
            Ok(flow)
        };
        let ending = remote.execute(open, &out, &out, &Attempts::new()?, &mut record)?;
        let trials: Vec<&Trial> = seeds.filter_map(|seed| last(&journal, seed)).collect();
        trials.iter().for_each(|trial| report(trial, &out));
        let tally = Tally::of(trials);
        nemesis::say!("\n{}", tally.line().replacen("run", "hunt", 1));
        if ending.interrupted {
            nemesis::say!("{STOPPED}");
        }
        Ok(tally.exit_code(&ending))
    }

    fn remote(&self, hunt: &Hunt) -> Result<Remote<'_>> {
        let config = &hunt.space.config;
        config.system.require_file("--on kubernetes")?;
        require_lab(config.cluster)?;
        Ok(Remote {
            kind: "hunt",
            options: &self.options,
            // The search uses every fault that works where it runs.
            privilege: self.options.privilege.unwrap_or(Privilege::Full),
            inputs: Inputs::collect(&[&config.system_name], None, &self.options.send)?,
            deadline: None,
            keep_all: true,
            one_system: true,
            fresh: hunt.args.fresh,
        })
    }

    fn order(&self, hunt: &Hunt, remote: &Remote<'_>, seed: u64, out: &Path) -> Order {
        let folder = PathBuf::from(format!("seed-{seed}"));
        let own = [
            "hunt",
            "--system",
            &remote.inputs.relocate(&hunt.space.config.system_name),
            "--seed",
            &seed.to_string(),
            "--out",
            &in_pod(&out.join(&folder)),
        ]
        .map(str::to_owned);
        let arguments = [&own, &self.flags[..]].concat();
        let config = &hunt.space.config;
        // The last run of the search, and that of the reduction, may each exceed their budget.
        let margin = 2 * bound(config.longest_real_load(), config.check_limit);
        let reductions = if hunt.args.keep_going {
            super::MOST_REDUCED
        } else {
            1
        };
        Order {
            key: remote.key(&arguments),
            name: format!("seed {seed}"),
            spec: None,
            arguments,
            estimate: Duration::ZERO,
            timeout: hunt.args.budget() + hunt.args.reduction.reduce_budget * reductions + margin,
            folder: Some(folder),
        }
    }
}

/// Renames the directory of an earlier hunt, if any. The new one needs this exact path, because a pod's pages refer to
/// it.
fn set_aside(folder: &Path) -> Result<()> {
    owned::require_free(folder)?;
    if folder.exists() {
        let aside = format!(
            "{}-until-{}",
            folder.display(),
            jiff::Timestamp::now().as_millisecond()
        );
        fs::rename(folder, aside).with_context(|| format!("cannot rename {}", folder.display()))?;
    }
    Ok(())
}

fn last(journal: &Journal<Trial>, seed: u64) -> Option<&Trial> {
    journal.entries().iter().rfind(|trial| trial.seed == seed)
}

fn has_verdict(trial: Option<&Trial>) -> bool {
    trial.is_some_and(|trial| !matches!(trial.verdict, Verdict::Broken(_)))
}

/// A pod's hunt as one trial, from its exit code and its `hunt.json`.
fn trial(seed: u64, ran: &Ran, out: &Path) -> Trial {
    let json = ran
        .folder
        .as_ref()
        .and_then(|folder| fs::read(folder.join("hunt.json")).ok());
    let summary: Value = serde_json::from_slice(&json.unwrap_or_default()).unwrap_or_default();
    let (finding, text) = (&summary["finding"], |value: &Value| {
        value.as_str().map(str::to_owned)
    });
    let sentence = text(&finding["sentence"]).or(text(&summary["sentence"]));
    let sentence = sentence.unwrap_or_else(|| ran.last_words.clone());
    Trial {
        digest: String::new(),
        seed,
        verdict: match (ran.code, summary["verdict"].as_str()) {
            // A hunt that is killed while it reduces has written its finding.
            (Some(1), _) | (_, Some("invalid")) => Verdict::Illegal,
            (Some(0), Some("valid")) => Verdict::Valid,
            (Some(2), Some("unknown")) => Verdict::Unknown(vec![sentence.clone()]),
            (_, Some("error")) => Verdict::Broken(sentence.clone()),
            _ => Verdict::Broken(ran.last_words.clone()),
        },
        anomaly: text(&finding["anomaly"]),
        sentence,
        load_s: summary["seconds"].as_f64().unwrap_or_default(),
        operations: summary["operations"].as_u64().unwrap_or_default(),
        wall_s: ran.took.as_secs_f64(),
        again: text(&finding["reproduce"]).unwrap_or_default(),
        folder: ran
            .folder
            .as_ref()
            .and_then(|it| it.strip_prefix(out).ok())
            .map(Path::to_owned),
    }
}

fn report(trial: &Trial, out: &Path) {
    nemesis::say!("\nseed {}: {}", trial.seed, trial.sentence);
    if !trial.again.is_empty() {
        nemesis::say!("  reproduce with: {}", trial.again);
    }
    if let Some(folder) = &trial.folder {
        nemesis::say!("  report: {}", out.join(folder).join(page::PAGE).display());
    }
}
