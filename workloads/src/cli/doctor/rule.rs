//! The doctor's trial of a user's rule: it checks a short history of one client, without faults.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use checker::history::{Header, History, ProcessId};
use checker::{CheckOptions, ModelName, Verdict};
use ordeal_cluster::{Client, guest};
use ordeal_judge::rule::Settling;
use ordeal_judge::{Note, rule};
use ordeal_model::recorder::Recorder;
use ordeal_model::{Invocation, Member, Outcome, OwnWorkload, System};
use tokio::task::block_in_place;

use super::{Complaint, row};

/// The time limit of the check, and of the mutation test.
const LIMIT: Duration = Duration::from_secs(20);

pub(super) struct RuleTrial {
    name: &'static str,
    workload: Arc<OwnWorkload>,
    path: PathBuf,
    recorder: Recorder,
    process: u64,
}

impl RuleTrial {
    pub(super) fn new(name: &'static str, workload: Arc<OwnWorkload>, folder: &Path) -> Result<Self> {
        let path = folder.join(format!("history-{name}.jsonl"));
        Ok(Self {
            recorder: Recorder::create(&path, &Header::for_model(ModelName::Program.as_str()), None)?,
            name,
            workload,
            path,
            process: 0,
        })
    }

    /// Performs and records one operation.
    pub(super) async fn invoke(
        &mut self,
        system: &System,
        client: &Client,
        node: &Member,
        invocation: &Invocation,
    ) -> Outcome {
        let (process, name) = (ProcessId(self.process), node.id.as_str());
        self.recorder.invoke(process, name, invocation, None);
        let outcome = client.invoke(system, node.client, invocation).await;
        self.recorder.complete(process, name, invocation, &outcome);
        self.process += u64::from(matches!(outcome, Outcome::Info { .. }));
        outcome
    }

    /// Performs the final `reads` and checks the history. Unless the cluster `is_fresh`, an earlier workload may have
    /// used the same keys, so a violation is no problem.
    pub(super) async fn finish(
        mut self,
        reads: &[Invocation],
        is_fresh: bool,
        system: &System,
        client: &Client,
        node: &Member,
    ) -> Option<Complaint> {
        Note::LoadOver { cut_short: None }.record(&self.recorder, "load-over");
        let mut settling = Settling::of(&self.workload, reads, true, guest::is_inside()).filter(|_| is_fresh);
        loop {
            if settling.is_none() {
                self.recorder.start_final_phase();
            }
            for read in reads {
                self.invoke(system, client, node, read).await;
            }
            let Some(rounds) = &mut settling else { break };
            match block_in_place(|| self.recorder.flush().ok().and_then(|()| rounds.pause(&self.path))) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => settling = None,
            }
        }
        let checked = block_in_place(|| self.check(is_fresh));
        let (mark, seen) = checked.unwrap_or_else(|error| ("!", nemesis::os::out::chain(&error)));
        let what = format!("{}: the rule", self.name);
        row(mark, &what, if mark == "!" { "see below" } else { &seen });
        (mark == "!").then(|| Complaint::new(&format!("workload.{}", self.name), seen))
    }

    /// The mark of the trial, and what was seen.
    fn check(&self, is_fresh: bool) -> Result<(&'static str, String)> {
        self.workload.require_success()?;
        self.recorder.flush()?;
        let (command, history) = (
            &self.workload.command,
            History::open(&self.path, &Default::default())?,
        );
        let options = CheckOptions {
            time_limit: Some(LIMIT),
            ..CheckOptions::default()
        };
        let mut analysis = command.start()?.check(&history, &options)?;
        let notes = rule::review_violation(command, &history, &mut analysis);
        let with = |first: String, notes: Vec<String>| [vec![first], notes].concat().join(". ");
        let count = history.len();
        Ok(match analysis.verdict {
            Verdict::Unknown(limit) => ("?", limit.to_string()),
            Verdict::Illegal(_) if !is_fresh => (
                "?",
                "rejects its operations, but an earlier workload may have used the keys".to_owned(),
            ),
            Verdict::Illegal(found) => {
                let first = format!(
                    "the rule rejects a history of one client without faults: {}",
                    found.sentence.trim_end_matches('.')
                );
                ("!", with(first, notes))
            }
            Verdict::Linearizable(_) => {
                let review = rule::review_pass(command, &history, LIMIT, &|| false)?;
                // So few operations may be unable to break a correct rule, so a doubt is no problem.
                let mark = if review.doubt.is_some() { "?" } else { "✓" };
                let doubt = review.doubt.map(|doubt| format!(", but {doubt}"));
                (
                    mark,
                    with(
                        format!("accepts {count} operations{}", doubt.unwrap_or_default()),
                        review.notes,
                    ),
                )
            }
        })
    }
}
