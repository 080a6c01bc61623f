//! Reduces a finding of the workload `exercise`: its script and its settings, each candidate on a new cluster.

use std::path::Path;

use anyhow::Result;
use nemesis::FaultSpec;
use ordeal_judge::{EXPLAINED, Rate, Recurrence, Required};
use ordeal_model::{REDUCED_SCRIPT, Script, assignments, is_scenario, minimize, write_whole};
use ordeal_runner::Settings;

use super::{RESULT, Reduced, Size, update_reports};
use crate::campaign::experiment::{Baseline, LiveRunner, Recipe, Subject, fingerprint};
use crate::campaign::{Executor, forget};

/// The most lines of a script that the evidence lists.
const LISTED: usize = 30;

/// `out` is the folder of the reduction. Returns `None` if it was interrupted.
pub(super) fn reduce(
    subject: &Subject,
    mut script: Script,
    config: &Settings,
    executor: Executor<'_>,
    out: &Path,
    tries: usize,
) -> Result<Option<Reduced>> {
    let (candidate, result) = (out.join("candidate.json"), subject.folder.join(REDUCED_SCRIPT));
    let with = |script: &Path| {
        let mut config = config.clone();
        config.script = Some(script.to_owned());
        config
    };
    let (trial, mut finding, mut recipe) = (with(&candidate), subject.finding.clone(), subject.recipe());
    let (mut runs, from, mut reached) = (0, script.faults().count(), Default::default());
    let mut run = |script: &Script, recipe: &Recipe| {
        write_whole(&candidate, &serde_json::to_vec(script)?)?;
        let mut label = format!(
            "requests: {}, faults: {}",
            script.requests(),
            script.faults().count()
        );
        label.extend(assignments(&recipe.params).map(|it| format!(", with {it}")));
        let mut live = LiveRunner::new(executor, &trial, subject.finding.all_symptoms());
        anyhow::Ok(
            live.run(&label, recipe, &Required::default())?
                .map(|(run, folder)| {
                    runs += 1;
                    folder.iter().for_each(|it| forget(executor.store, it));
                    if run.outcome.is_failure() {
                        reached = run.reached;
                    }
                    run.outcome
                }),
        )
    };
    let (mut complete, mut rate, mut is_proved) = (false, Rate::default(), true);
    if run(&script, &recipe)?.is_some_and(|it| it.is_failure()) {
        // Each script that is kept has failed once.
        rate = Rate { failed: 1, runs: 1 };
        let mut requests = script.requests();
        complete = minimize(&mut script, |candidate| {
            // A candidate that keeps all the requests differs only in its faults, so it acts as a control. Only a pass
            // of that candidate proves that the removed faults are needed, so retry it once if it is inconclusive.
            let is_control = candidate.requests() == requests;
            let mut outcome = run(candidate, &recipe)?;
            if is_control && outcome.as_ref().is_some_and(is_open) {
                outcome = run(candidate, &recipe)?;
                is_proved &= !outcome.as_ref().is_some_and(is_open);
            }
            let has_failed = outcome.map(|it| it.is_failure());
            if has_failed == Some(true) {
                requests = candidate.requests();
            }
            anyhow::Ok(has_failed)
        })?;
        for name in subject.executed.params.keys() {
            let mut plain = recipe.clone();
            plain.params.remove(name);
            match run(&script, &plain)? {
                Some(outcome) if outcome.is_failure() => recipe = plain,
                other => complete &= other.is_some(),
            }
        }
    }
    write_whole(&result, &serde_json::to_vec_pretty(&script)?)?;
    for _ in 0..2 * tries {
        let Some(outcome) = (rate.runs < tries)
            .then(|| run(&script, &recipe))
            .transpose()?
            .flatten()
        else {
            break;
        };
        rate = rate.plus(Rate::of([&outcome]));
    }
    if executor.attempts.interrupted() {
        return Ok(None);
    }
    let (plan, size) = (out.join("plan.json"), Size::of(&recipe));
    let reduced = Reduced {
        from: Size { faults: from, ..size },
        to: Size {
            faults: script.faults().count(),
            ..size
        },
        failed: rate.failed,
        tries: rate.runs,
        anomalies: vec![finding.signature.what.clone()],
        runs,
        complete,
        again: recipe.apply(&with(&result), &plan)?.again(),
        plan,
    };
    write_whole(&out.join(RESULT), &serde_json::to_vec_pretty(&reduced)?)?;
    if rate.failed > 0 {
        let lines = (1..)
            .zip(&script.rounds)
            .flat_map(|(round, it)| it.lines(|sequence| ordeal_model::Owner { round, sequence }.prefix()));
        finding.evidence = vec![format!(
            "{REDUCED_SCRIPT} failed in {} of {} runs:",
            rate.failed, rate.runs
        )];
        finding
            .evidence
            .extend(assignments(&recipe.params).map(|it| format!("[with {it}]")));
        finding.evidence.extend(lines.take(LISTED));
        // A part that was tried once is needed only if the script fails every time.
        // No run has shown which faults of a scenario are needed.
        if complete && is_proved && rate.failed == tries && !script.faults().any(is_scenario) {
            let labels = Vec::from_iter(script.faults().map(FaultSpec::label));
            finding.signature = finding.signature.needing(labels.iter().map(String::as_str));
        }
        write_whole(
            &subject.folder.join(EXPLAINED),
            &serde_json::to_vec_pretty(&finding)?,
        )?;
        let mut baseline = Baseline::new(&subject.folder, recipe);
        baseline.evidence.add_rate(&fingerprint(config)?, rate);
        baseline.evidence.required.add_failure(&reached);
        baseline.write(&subject.folder)?;
        update_reports(&subject.folder, config);
    }
    Ok(Some(reduced))
}

/// Whether the run neither reproduced the finding nor passed, and so is inconclusive.
fn is_open(outcome: &Recurrence) -> bool {
    !outcome.is_failure() && !outcome.is_pass()
}
