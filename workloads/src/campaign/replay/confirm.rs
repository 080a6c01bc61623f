//! The last step before GONE. Passes can also come from a weaker check, a reduced run or a slower system.

use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::{self, History};
use ordeal_judge::consistency::accepts_now;
use ordeal_judge::{Decision, Exercised, Recurrence, Required, Waiver};
use ordeal_model::{REDUCED_SCRIPT, write_whole};
use ordeal_runner::{CHECKS, Settings};

use crate::campaign::Results;
use crate::campaign::experiment::{LiveRunner, Recipe, Subject, findings_of};

const LABEL: &str = "the finding's own run";
/// The time for this step if the passes have used up the budget.
const EXTRA_TIME: Duration = Duration::from_secs(120);
/// The most load that is added for a slow system.
const MOST_ADDED: Duration = Duration::from_secs(60);

/// The decision, after enough runs of the recipe `passed` have passed. Adds what remains open to `live.not_checked`.
pub(super) fn confirm(
    subject: &Subject,
    live: &mut LiveRunner<'_>,
    passed: &Recipe,
    waived: &[Waiver],
) -> Result<Decision> {
    live.cancel_ahead();
    if live.has_unconfirmed_failure {
        return Ok(Decision::Unconfirmed);
    }
    let (config, finding) = (live.config, &subject.finding);
    // A campaign may have deleted the history to save space.
    let history = History::open(subject.folder.join("history.jsonl"), &Default::default()).ok();
    let is_incident =
        (Results::read(&subject.folder)?.anomalies.iter()).any(|it| it.kind == finding.signature.what);
    let (promise, rule) = (
        config.consistency.as_deref(),
        config.own.as_ref().map(|it| &it.command),
    );
    if !is_incident
        && history
            .iter()
            .any(|it| accepts_now(it, promise, rule, config.check_limit))
    {
        return Ok(Decision::WeakerCheck);
    }
    if has_changed_check(subject, history.as_ref(), config) && !waived.contains(&Waiver::ChangedCheck) {
        return Ok(Decision::ChangedCheck);
    }
    if let Some(exercised) = history.as_ref().and_then(Exercised::of) {
        return confirm_script(subject, live, &exercised);
    }
    let end = subject.proof()[1].as_secs_f64();
    let needed = (history.iter().flat_map(History::operations))
        .filter(|it| it.outcome() == history::Outcome::Ok && it.invoked_at().as_seconds() <= end)
        .count() as u64;
    let own = subject.recipe();
    if config.script.is_some() || own == *passed && live.most_successes >= needed {
        return Ok(Decision::Gone);
    }
    let recipe = with_time_for(
        needed,
        own,
        passed.length().div_f64(live.most_successes.max(1) as f64),
    );
    run_own(subject, live, &format!("{LABEL} ({recipe})"), &recipe, needed)
}

/// Whether `config` differs from the finding's run in the declarations that the finding rests on. If its `history` does
/// not record them, they are taken from its system file as that is now.
fn has_changed_check(subject: &Subject, history: Option<&History>, config: &Settings) -> bool {
    let kind = subject.finding.signature.what.as_str();
    let recorded = history.and_then(|it| it.header().other.get(CHECKS)?[kind].as_str());
    let of_file = || Settings::new(&subject.spec).ok()?.check_digests().remove(kind);
    let Some(now) = config.check_digests().remove(kind) else {
        return false;
    };
    (recorded.map(str::to_owned).or_else(of_file)).is_some_and(|then| then != now)
}

/// A fix may cover only the values of a shrunk script, so the sequences that it came from are run too.
fn confirm_script(
    subject: &Subject,
    live: &mut LiveRunner<'_>,
    exercised: &Exercised<'_>,
) -> Result<Decision> {
    if let Some(difference) = exercised.difference(&subject.finding)
        && let Some(table) = &live.config.system.exercise
        && difference.changes[0].is_ignored(&table.ignore)
    {
        return Ok(Decision::WeakerCheck);
    }
    live.not_checked
        .insert("other requests and values; for those, run the workload again".to_owned());
    let is_reduced = subject.folder.join(REDUCED_SCRIPT).is_file();
    let unreduced = || is_reduced.then(|| exercised.script(&subject.finding));
    let Some(script) = exercised.originals(&subject.finding).or_else(unreduced) else {
        return Ok(Decision::Gone);
    };
    let (path, mut config) = (live.executor.store.join("originals.json"), live.config.clone());
    write_whole(&path, &serde_json::to_vec(&script)?)?;
    config.script = Some(path);
    let mut own = LiveRunner::new(live.executor, &config, subject.finding.all_symptoms());
    let decision = run_own(
        subject,
        &mut own,
        "the sequences before shrinking",
        &subject.recipe(),
        0,
    )?;
    live.not_checked.append(&mut own.not_checked);
    Ok(decision)
}

/// The decision after one more run, in which `needed` operations should succeed.
fn run_own(
    subject: &Subject,
    live: &mut LiveRunner<'_>,
    label: &str,
    recipe: &Recipe,
    needed: u64,
) -> Result<Decision> {
    let (config, finding) = (live.config, &subject.finding);
    live.executor.deadline = live
        .executor
        .deadline
        .map(|it| it.max(Instant::now() + EXTRA_TIME));
    let Some((run, folder)) = live.run(label, recipe, &Required::default())? else {
        live.not_checked
            .insert(format!("{LABEL}, which needs a larger --budget"));
        return Ok(Decision::Gone);
    };
    if let Some(folder) = folder.filter(|_| !matches!(run.outcome, Recurrence::Broken(_))) {
        nemesis::say!("    report: {}", folder.join("report.html").display());
        // A known bug that the finding itself fits does not excuse it.
        let mut excuses = config.known_bugs();
        excuses.retain(|bug| !finding.fits(&bug.signature));
        let mut again = findings_of(&folder)?
            .into_iter()
            .filter(|it| it.shows(&finding.all_symptoms()));
        if again.any(|it| !excuses.iter().any(|bug| it.fits(&bug.signature))) {
            return Ok(Decision::Back);
        }
    }
    if !run.outcome.others().is_empty() {
        return Ok(Decision::AnotherBug(run.outcome.others().to_vec()));
    }
    if !run.outcome.is_pass() {
        live.not_checked.insert(format!("{LABEL} ({})", run.outcome));
    } else if live.most_successes < needed {
        let most = live.most_successes;
        live.not_checked.insert(format!(
            "runs of over {most} successful operations; the finding took {needed}"
        ));
    }
    Ok(Decision::Gone)
}

/// The recipe with enough load before its faults for so many `operations`, and a quarter more, if each takes `pace`.
fn with_time_for(operations: u64, recipe: Recipe, pace: Duration) -> Recipe {
    let lacking = pace
        .mul_f64(1.25 * operations as f64)
        .saturating_sub(recipe.length());
    let added = Duration::from_secs_f64(lacking.min(MOST_ADDED).as_secs_f64().ceil());
    recipe.delayed(added)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_system_gets_more_load_before_the_faults() {
        let recipe = Recipe::example(&["kill", "pause"]);
        for (millis, seconds) in [(100, 0), (200, 10), (9000, 60)] {
            let longer = with_time_for(100, recipe.clone(), Duration::from_millis(millis));
            let added = [
                longer.length() - recipe.length(),
                longer.plan.steps[0].at.0 - recipe.plan.steps[0].at.0,
            ];
            assert_eq!(added, [Duration::from_secs(seconds); 2]);
        }
    }
}
