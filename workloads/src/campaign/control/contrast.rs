//! Repeats a run without the faults or the addresses that may have caused its failure.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use checker::history::{History, Operation};
use ordeal_cluster::is_link_fault;
use ordeal_judge::{Conduct, lasting_errors, mutates, never_served};
use ordeal_model::{Blamed, Contrast, Stall};

use super::Controls;
use crate::campaign::Ran;

/// The control of a stall sends this multiple of the original's requests. They fall on other keys, so with the same
/// number it could just miss a limit that one key of the original has reached.
const MORE_REQUESTS: f64 = 1.25;
/// It ends after this multiple of the original's load at the latest, since requests to a dead node fail faster than a
/// slow store serves them.
const MORE_TIME: u32 = 3;
/// The operations on each key in a control that must reach more keys. Nearly every key then gets a write.
const BRIEF_KEY: u32 = 12;

pub(super) fn run(controls: &Controls<'_>, blamed: Blamed) -> Result<Contrast> {
    match blamed {
        Blamed::Faults => {
            let (folder, stalls) = finished(controls, without_faults(controls)?)?;
            let unserved = never_served(&history_of(&controls.folder.join(&folder))?);
            Ok(Contrast::without_faults(folder, stalls, unserved))
        }
        Blamed::Addresses => {
            let (folder, failures) = finished(controls, with_same_addresses(controls)?)?;
            Ok(Contrast::Finished {
                folder,
                failures,
                functions: Vec::new(),
            })
        }
    }
}

/// The folder of a control, relative to the original's, and its outcome. Fails if it has none.
fn finished<T>(controls: &Controls<'_>, (ran, outcome): (Ran, Option<T>)) -> Result<(PathBuf, T)> {
    let verdict = ran.verdict().describe(None);
    let (folder, outcome) = (ran.folder.zip(outcome)).with_context(|| format!("it is {verdict}"))?;
    Ok((
        folder.strip_prefix(controls.folder.canonicalize()?)?.to_owned(),
        outcome,
    ))
}

fn history_of(run: &Path) -> Result<History> {
    Ok(History::open(run.join("history.jsonl"), &Default::default())?)
}

/// Returns the control, and what kept failing in it.
fn without_faults(controls: &Controls<'_>) -> Result<(Ran, Option<Vec<Stall>>)> {
    nemesis::say!("  the store may have reached a limit of its own, so the load is repeated without faults");
    let history = history_of(controls.folder)?;
    let load = Duration::from_millis(Conduct::of(&history).load_end_ns / 1_000_000 + 1);
    let recipe = controls.recipe(false)?.without_faults(load * MORE_TIME);
    let control = |name: &str, operations: u64, per_key: Option<u32>| -> Result<_> {
        let ran = controls.run(&recipe, name, |spec| {
            spec.ops = Some(operations);
            spec.operations_per_key = per_key.unwrap_or(spec.operations_per_key);
            (spec.is_stall_control, spec.open_ended, spec.extend_to) = (true, false, None);
        })?;
        let history = ran.folder.as_deref().and_then(|it| history_of(it).ok());
        Ok((
            ran,
            history.as_ref().and_then(lasting_errors),
            history.as_ref().map_or(0, written_keys),
        ))
    };
    let more = |count: usize| (count as f64 * MORE_REQUESTS).ceil() as u64;
    let (ran, failures, keys) = control("without-faults", more(history.operations().len()), None)?;
    // Faults and audits make the load move on to new keys, so the original may have reached a limit on their number.
    let needed = written_keys(&history);
    if failures.as_ref().is_some_and(Vec::is_empty)
        && keys < needed
        && controls.config.workload.built_in().is_some()
    {
        nemesis::say!(
            "  that run wrote {keys} keys and the original {needed}, so it is repeated with more keys"
        );
        let operations = (more(needed) + controls.config.keys as u64) * u64::from(BRIEF_KEY);
        let (ran, failures, _) = control("more-keys", operations, Some(BRIEF_KEY))?;
        return Ok((ran, failures));
    }
    Ok((ran, failures))
}

/// How many keys the clients have tried to change.
fn written_keys(history: &History) -> usize {
    let writes = history.operations().filter(|it| mutates(*it));
    HashSet::<_>::from_iter(writes.filter_map(Operation::key)).len()
}

/// Returns the control, and the signatures of its new bugs. Only link faults need the other addresses.
fn with_same_addresses(controls: &Controls<'_>) -> Result<(Ran, Option<Vec<String>>)> {
    nemesis::say!(
        "  the nodes had different addresses for each other, so the run is repeated without link faults"
    );
    let mut recipe = controls.recipe(false)?;
    recipe.plan.steps.retain(|step| !is_link_fault(&step.fault));
    let ran = controls.run(&recipe, "same-addresses", |_| ())?;
    let signatures = ran.results.as_ref().map(|results| {
        let new = results.findings.iter().filter(|it| it.known.is_none());
        new.map(|it| it.signature.to_string()).collect()
    });
    Ok((ran, signatures))
}
