//! Has the judge decide, from a folder, each failure that only a start of the store or a check has shown.

use std::time::Duration;

use anyhow::Result;
use checker::history::Header;
use nemesis::disk::Image;
use ordeal_judge::RunMetadata;
use ordeal_judge::crash_state::{Promise, Rule, Timing};
use ordeal_model::{Contrast, Grade, RunDir};
use ordeal_runner::judge_silently;

use super::explore::{Explored, Plan};
use super::findings::FailureGroup;
use super::subject::Subject;

/// The rules for such a history take no time limit.
const NO_LIMIT: Duration = Duration::MAX;

/// Gives each group the folder of its trial. A group in whose folder the judge finds nothing is no finding.
pub(super) fn judge_all(
    explored: &mut Explored,
    subject: &dyn Subject,
    plan: Plan<'_>,
    dir: &RunDir,
) -> Result<()> {
    for mut group in std::mem::take(&mut explored.findings) {
        let Some(writes) = group.violation.writes() else {
            explored.findings.push(group);
            continue;
        };
        let folder = tempfile::tempdir_in(dir.path())?;
        let rule = subject.rule();
        store(&group, writes, rule, plan, &RunDir::existing(folder.path()))?;
        let program = match rule {
            Rule::Own(own) => Some(&own.command),
            Rule::KeyValue | Rule::Dumps(_) => None,
        };
        let judged = judge_silently(folder.path(), program, NO_LIMIT, || Contrast::Skipped)?;
        if judged.assessment.grade() == Grade::Fail {
            group.trial = Some(Image::load(folder.path(), &[])?);
            explored.findings.push(group);
        } else {
            explored.doubts.extend_from_slice(judged.assessment.doubts());
        }
    }
    Ok(())
}

fn store(
    group: &FailureGroup,
    (sent, acknowledged): (usize, usize),
    rule: Rule<'_>,
    plan: Plan<'_>,
    dir: &RunDir,
) -> Result<()> {
    let load = &group.rerun.as_deref().unwrap_or(plan.timeline.recording).load;
    let promise = Promise {
        rule,
        durability: plan.profile.durability,
        past: load.past(sent.min(load.writes.len()), acknowledged),
    };
    let timing = Timing {
        sent: &load.sent,
        acknowledged: &load.acknowledged,
    };
    let mut header = Header {
        seed: Some(plan.seed),
        system: Some(plan.profile.name.clone()),
        ..Header::default()
    };
    let metadata = RunMetadata {
        test: format!("{}-crash", plan.profile.name),
        notes: vec![format!("The cause: {}", group.cause.sentence)],
        ..RunMetadata::default()
    };
    metadata.into_header(&mut header);
    promise.store(
        &group.violation,
        &group.signature,
        &timing,
        header,
        &dir.join("history.jsonl"),
    )
}
