//! Has a run judged, performs the controls that the judge asks for, and gathers what the reports show.

use std::collections::BTreeSet;

use anyhow::Result;
use ordeal_judge::results::AnomalyRecord;
use ordeal_judge::{Checked, Judgement, Request, RunMetadata, Timeline, node_log, violation};
use ordeal_model::Script;
use ordeal_report::{Details, Diagnosis, OnsetDetails};

use super::follow_up;
use crate::runner::recording::header::NOT_TESTED;

/// A judged run, with its explanations.
pub(super) struct Examined<'a> {
    pub(super) checked: &'a Checked<'a>,
    pub(super) metadata: RunMetadata,
    /// For the workload `exercise`, the script of each finding.
    pub(super) scripts: Vec<Script>,
    pub(super) anomalies: Vec<AnomalyRecord>,
    /// The keys of the acknowledged writes that a read has missed.
    pub(super) missed_keys: BTreeSet<String>,
    pub(super) details: Details,
}

/// `perform` stores the outcome of a control, and returns whether there may be a new one.
pub(super) fn examine<'a>(
    checked: &'a Checked<'a>,
    perform: impl Fn(&Request) -> bool,
) -> Result<Examined<'a>> {
    let timeline = Timeline::of(checked.run.history, &checked.conduct);
    let (mut judgement, mut asked) = (checked.judge(&timeline)?, Vec::new());
    while let Some(request) = std::mem::take(&mut judgement.lacks)
        .into_iter()
        .find(|it| !asked.contains(it))
    {
        if perform(&request) {
            asked.push(request);
            judgement = checked.judge(&timeline)?;
        }
    }
    explain(checked, &judgement)
}

fn explain<'a>(checked: &'a Checked<'a>, judgement: &Judgement<'_>) -> Result<Examined<'a>> {
    let (dir, history, assessment) = (checked.run.dir, &**checked.run.history, &judgement.assessment);
    let (findings, doubts, mut metadata) = (
        &assessment.findings,
        assessment.listed_doubts(),
        checked.metadata.clone(),
    );
    let mut details = Details {
        assessment: assessment.clone(),
        checklist: judgement.checklist.clone(),
        dumps: checked.dump_check(),
        incidents: judgement.incidents.clone(),
        follow_up: follow_up::of(dir, findings, &metadata.known_bugs, &doubts),
        ..Details::default()
    };
    // Reading the logs is slow, so skip it unless something went wrong.
    let missed = judgement.failure.iter().flat_map(|it| &it.run.missed);
    let missed_keys = missed
        .filter_map(|it| Some(it.write.key()?.to_string()))
        .collect();
    if judgement.failure.is_some() || !doubts.is_empty() {
        let failed_at = checked.analysis().and_then(violation).map(|(_, at)| at);
        let digest = |node: &String| {
            Some((
                node.clone(),
                node_log::digest(dir, history, &checked.conduct, node, failed_at)?,
            ))
        };
        details.logs = history.header().nodes.iter().filter_map(digest).collect();
    }
    if let Some(failure) = &judgement.failure {
        let diagnosis = details.diagnosis.insert(Diagnosis::of(failure));
        if let Some(reduced) = &judgement.reduced {
            follow_up::add_experiments(dir, reduced, failure, diagnosis);
        }
    }
    let notes = &mut details.follow_up.notes;
    notes.splice(..0, judgement.notes.clone());
    if findings.is_empty() {
        notes.extend(node_log::exception_note(dir, history));
        let not_tested = history.header().other.get(NOT_TESTED);
        notes.extend(not_tested.and_then(|note| Some(note.as_str()?.to_owned())));
    }
    if let Some(simulation) = ordeal_model::simulation::Record::read(dir)? {
        notes.push(simulation.note(!findings.is_empty()));
        details.onset = (simulation.onset).map(|it| OnsetDetails::read(it, dir, history.header()));
        metadata.again = simulation.again;
        metadata.notes.extend(simulation.notes);
    }
    let scripts = checked
        .exercised
        .iter()
        .flat_map(|it| findings.iter().map(|finding| it.script(finding)));
    Ok(Examined {
        missed_keys,
        checked,
        metadata,
        scripts: scripts.collect(),
        anomalies: judgement.anomalies.clone(),
        details,
    })
}
