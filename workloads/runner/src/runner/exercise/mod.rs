//! Runs the load of the `exercise` workload. The load plays rounds of requests and faults, either drawn at random (a
//! search) or read from a script, and compares dumps of the nodes' state. If dumps differ, further rounds shrink the
//! requests and faults that caused the difference.
//!
//! Of the submodules, only `live.rs` does I/O. It has the driver's interpreter perform the faults.

mod effects;
mod live;
pub(super) mod load;
mod options;
mod recovery;
mod round;
mod samples;
mod scenario;
mod search;
#[cfg(test)]
mod simulated;
mod testbed;
#[cfg(test)]
mod tests;
mod triage;

use std::time::Duration;

use anyhow::Result;
use ordeal_judge::Note;
use ordeal_model::{Script, write_whole};

use super::clients::workers::Workers;
use super::{Recording, Run};
use live::LiveTestbed;
use options::Options;
use round::Exerciser;
use testbed::Testbed;

impl Run<'_> {
    /// Runs the load and its faults. Returns the last note of the history, unless a signal came.
    pub(super) async fn exercise(
        &self,
        workers: &Workers,
        recording: &Recording,
        startup: Duration,
    ) -> Result<Option<Note>> {
        let (config, recorder, signals) = (self.config, &recording.recorder, &workers.signals);
        // The judge checks by the dumps that each fault has had its turn.
        let run = Run {
            named: Vec::new(),
            ..*self
        };
        let testbed = LiveTestbed::new(&run, workers, recording, startup)?;
        let (exerciser, members) = (testbed.exerciser.clone(), self.cluster.serving());
        let nodes = members.iter().map(|it| it.id.to_string()).collect();
        let options = Options {
            deadline: config.terms.time_left().map(|left| testbed.now() + left),
            ..Options::new(config, &exerciser.table, nodes)
        };
        let mut session = Exerciser::new(testbed, options);
        let script = config.script.as_deref().map(Script::read).transpose()?;
        let mut sequences = exerciser.sequences(&members[0], config.seed).await?;
        let mut stop = recording.stop.subscribe();
        let load = async {
            if let Some(script) = script {
                return session.follow(script).await;
            }
            session.search(&mut sequences).await?;
            session.doubts.extend(exerciser.failing_dump_request());
            session.shrink().await
        };
        let result = tokio::select! {
            result = load => result,
            _ = stop.wait_for(|it| *it) => Ok(()),
            _ = signals.first() => Ok(()),
        };
        let Exerciser {
            mut testbed,
            mut doubts,
            is_late,
            ..
        } = session;
        if is_late {
            recording.note_deadline();
        }
        testbed.notice_exits().await?;
        doubts.extend(testbed.unfinished_scenario());
        for why in result.err().map(|it| format!("{it:#}")).into_iter().chain(doubts) {
            Note::Incomplete { why }.record(recorder, "incomplete");
        }
        let cut_short = recording.cut_short(signals, false);
        let executed = testbed.faults.finish(cut_short.is_some());
        write_whole(&self.dir.join("plan.json"), executed.to_json().as_bytes())?;
        Note::LoadOver { cut_short }.record(recorder, "load-over");
        if signals.came().is_some() {
            return Ok(None);
        }
        let (not_ready, _) = self.heal(&workers.client, super::READY_AGAIN, recorder).await;
        testbed.notice_exits().await?;
        Note::Healed { not_ready }.record(recorder, "healed");
        Ok(Some(Note::Over {
            unread: 0,
            replicas: Vec::new(),
        }))
    }
}
