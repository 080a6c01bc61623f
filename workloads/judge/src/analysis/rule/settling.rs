//! Waiting for background work before the final reads.
//!
//! The final reads are first performed as ordinary operations, in rounds, until the invariants would hold if the last
//! round were final. Only then are they performed once more and marked. So a rule about every read still sees each
//! round, and only a rule about the final ones waits.

use std::collections::HashMap;
use std::path::Path;
use std::time::{Duration, Instant};

use checker::history::{History, Nanos, Outcome, Value};
use checker::program::Program;
use nemesis::Span;
use ordeal_model::notation::IS_FINAL;
use ordeal_model::{Invocation, OwnWorkload, ProgramCommand, Stall};

use super::edited::ops_of;
use super::violations_of;

/// Without `settle`, how long a system gets whose results keep changing.
const DEFAULT_LIMIT: Duration = Duration::from_secs(60);
/// How long the results must stay the same before the system counts as idle.
const QUIET: Duration = Duration::from_secs(10);
/// Without `settle`, how long it must be idle before work counts as lost. Many queues redeliver after 30 or 60 s.
const LONG_QUIET: Duration = Duration::from_secs(70);
/// Replaces [`DEFAULT_LIMIT`] once the system has been idle.
const LONG_LIMIT: Duration = Duration::from_secs(150);
/// The shortest and the longest pause between two rounds, early in the wait.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));

/// Decides how long the rounds go on.
pub struct Settling {
    command: ProgramCommand,
    program: Option<Program>,
    began: Instant,
    wait: Wait,
    /// The time before which work does not count as lost, because a timeout may still release it.
    least: Duration,
    is_simulated: bool,
}

/// The stage of the wait for invariants that do not hold, without `settle`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// Like `First`, but never extended.
    Short,
    First,
    Extended,
}

impl Wait {
    /// The stage after `elapsed`, when nothing has changed for `quiet`. `None` ends the wait.
    fn after(self, elapsed: Duration, quiet: Duration) -> Option<Self> {
        match (self, quiet >= QUIET) {
            (Self::Short, true) => None,
            (Self::First | Self::Extended, true) => (quiet < LONG_QUIET).then_some(Self::Extended),
            (Self::Short | Self::First, false) => (elapsed < DEFAULT_LIMIT).then_some(self),
            (Self::Extended, false) => (elapsed < LONG_LIMIT).then_some(self),
        }
    }
}

impl Settling {
    /// `None` if the `final_operations` of this workload are performed only once. A wait that `is_short` ends as
    /// soon as the system is idle.
    pub fn of(
        workload: &OwnWorkload,
        final_operations: &[Invocation],
        is_short: bool,
        is_simulated: bool,
    ) -> Option<Self> {
        let only_reads = final_operations.iter().all(|it| workload.reads.contains(&it.f));
        let may_repeat = (workload.command.settle).map_or(only_reads, |limit| !limit.0.is_zero());
        (workload.has_invariants && !final_operations.is_empty() && may_repeat).then(|| Self {
            command: workload.command.clone(),
            program: None,
            began: Instant::now(),
            least: Duration::ZERO,
            is_simulated,
            wait: if is_short { Wait::Short } else { Wait::First },
        })
    }

    pub fn outlasting(self, timeouts: Option<Duration>) -> Self {
        Self {
            least: timeouts.unwrap_or_default(),
            ..self
        }
    }

    /// After a round, which is in the file `history`: the pause before the next, or `None` if the wait is over. An
    /// error ends the wait, and is left to the final check.
    pub fn pause(&mut self, history: &Path) -> Option<Duration> {
        let history = History::open(history, &Default::default()).ok()?;
        let rounds = Rounds::of(&history)?;
        // Delayed jobs keep finishing for as long as they were submitted. A guest can afford to wait for the last.
        let start = self.least + Duration::from_nanos(if self.is_simulated { 2 * rounds.first.0 } else { 0 });
        // Reads that fail do not count as quiet, so there is a limit in any case.
        let longest =
            (self.command.settle).map_or(start + LONG_LIMIT + LONG_QUIET, |limit| limit.0.max(self.least));
        let left = longest.checked_sub(self.began.elapsed())?;
        let program = match &mut self.program {
            Some(program) => program,
            none => none.insert(self.command.start_silently().ok()?),
        };
        let may_give_up = self.command.settle.is_none();
        match rounds.standing(program, &history)? {
            Standing::Holds => return None,
            Standing::BrokenByLoad if may_give_up => return None,
            Standing::Broken if may_give_up && self.began.elapsed() >= self.least => {
                let next = self
                    .wait
                    .after(self.began.elapsed().saturating_sub(start), rounds.quiet())?;
                if std::mem::replace(&mut self.wait, next) != next {
                    nemesis::say!(
                        "  the rule does not hold, and nothing has changed for {QUIET:?}. Waiting another {:?} for late \
                         work; `settle` in its [workload] table sets the limit",
                        LONG_QUIET - QUIET
                    );
                }
            }
            _ => {}
        }
        // Each round reads the whole history, so a long wait has fewer.
        let waited = self.began.elapsed();
        Some((waited / 4).clamp(PAUSES.0, PAUSES.1.max(waited / 50)).min(left))
    }
}

fn limit(command: &ProgramCommand) -> Duration {
    command.settle.map_or(DEFAULT_LIMIT, |limit| limit.0)
}

/// The reads after the load.
struct Rounds {
    /// How many operations the load has.
    load: usize,
    /// The id of the last success of each read at each node.
    latest: Vec<usize>,
    /// The most successes of one read.
    count: usize,
    first: Nanos,
    last: Nanos,
    /// When a read last returned something new, and its function.
    changed: Option<(Nanos, String)>,
}

/// The invariants, if the last round is final and the earlier ones are left out.
#[derive(Debug, PartialEq, Eq)]
enum Standing {
    Holds,
    Broken,
    /// The violations are the same without any round.
    BrokenByLoad,
}

impl Rounds {
    /// `None` if no read succeeded after the load.
    fn of(history: &History) -> Option<Self> {
        // The last audit follows the load, and writes too.
        let later = (history.nemesis_events().iter()).skip_while(|event| &*event.f != "load-over");
        let end = later
            .filter(|event| matches!(&*event.f, "load-over" | "audit"))
            .last()?;
        let load = (history.operations())
            .take_while(|op| op.invoked_index() < end.index)
            .count();
        let reads = (history.operations().skip(load)).filter(|op| op.outcome() == Outcome::Ok);
        let (mut latest, mut changed, mut times) = (HashMap::new(), None, None);
        for read in reads {
            let (result, at) = (unordered(read.output()), read.invoked_at());
            let identity = (read.f(), read.key(), read.input(), read.node());
            let (id, count, before) = latest.entry(identity).or_insert_with(|| (0, 0, result.clone()));
            if *before != result {
                changed = Some((at, read.f().to_owned()));
            }
            (*id, *count, *before) = (read.id().0 as usize, *count + 1, result);
            times = Some((times.map_or(at, |(first, _)| first), at));
        }
        let (first, last) = times?;
        Some(Self {
            load,
            count: latest.values().map(|(_, count, _)| *count).max()?,
            latest: latest.into_values().map(|(id, ..)| id).collect(),
            first,
            last,
            changed,
        })
    }

    /// How long the results have stayed the same.
    fn quiet(&self) -> Duration {
        let since = self.changed.as_ref().map_or(self.first, |(at, _)| *at);
        Duration::from_nanos(self.last.0 - since.0)
    }

    fn waited(&self) -> f64 {
        Nanos(self.last.0 - self.first.0).as_seconds()
    }

    fn standing(&self, program: &mut Program, history: &History) -> Option<Standing> {
        let all = ops_of(history);
        let mut ops = all[..self.load].to_vec();
        for id in &self.latest {
            let mut read = all[*id].clone();
            read.invocation.other.insert(IS_FINAL.to_owned(), true.into());
            ops.push(read);
        }
        let found = violations_of(program, &ops)?;
        // A bare message may also be what the rule says when it finds no final read.
        let is_specific = found.iter().all(|violation| !violation.operations.is_empty());
        Some(if found.is_empty() {
            Standing::Holds
        } else if is_specific && violations_of(program, &ops[..self.load]) == Some(found) {
            Standing::BrokenByLoad
        } else {
            Standing::Broken
        })
    }
}

/// Sorts the lists in a result, because a set may be returned in any order.
pub(super) fn unordered(value: Value) -> Value {
    match value {
        Value::List(elements) => {
            let mut elements = Vec::from_iter(elements.into_iter().map(unordered));
            elements.sort();
            Value::List(elements)
        }
        Value::Map(entries) => Value::map(entries.into_iter().map(|(name, it)| (name, unordered(it)))),
        other => other,
    }
}

/// What the wait has to do with a violation.
pub(super) enum Explanation {
    /// The system was still working, so the violation may be a backlog.
    Backlog(String),
    Note(String),
}

pub(super) fn explain(
    command: &ProgramCommand,
    program: &mut Program,
    history: &History,
) -> Option<Explanation> {
    let rounds = Rounds::of(history)?;
    let (waited, quiet) = (rounds.waited(), rounds.quiet());
    let advice = format!(
        "set `settle = \"{}\"` in its [workload] table",
        Span((command.settle.map_or(LONG_LIMIT, |limit| limit.0) * 2).max(QUIET))
    );
    let note = match (rounds.standing(program, history)?, &rounds.changed) {
        (Standing::BrokenByLoad, _) => return None,
        (Standing::Holds, _) if rounds.count == 1 => return None,
        (Standing::Holds, _) => format!(
            "The rule objects only to reads during the {waited:.1} s wait for background work; it accepts the last \
             ones. If the system may lag, check only the operations that are marked `final`"
        ),
        (Standing::Broken, _) if rounds.count == 1 => format!(
            "The final operations were performed only once. If the system finishes work in the background, {advice}"
        ),
        (Standing::Broken, Some((_, f))) if quiet < QUIET.min(limit(command) / 2) => {
            return Some(Explanation::Backlog(format!(
                "The workload's rule did not hold yet, but after {waited:.1} s the results of `{f}` were still \
                 changing, so the system may only be behind. Lower --rate, or {advice}"
            )));
        }
        (Standing::Broken, _) => format!(
            "The final reads were repeated for {waited:.1} s, and did not change in the last {:.1} s. If the system \
             may take longer to finish its work, {advice}",
            quiet.as_secs_f64()
        ),
    };
    Some(Explanation::Note(note))
}

/// The background work, if the final reads were repeated until Ordeal stopped waiting for it. They end at once when the
/// invariants hold.
pub(crate) fn unfinished_work(history: &History) -> Option<Stall> {
    let rounds = Rounds::of(history).filter(|_| history.header().model.as_deref() == Some("program"))?;
    let has_given_up = rounds.quiet() >= QUIET || rounds.waited() >= DEFAULT_LIMIT.as_secs_f64();
    has_given_up.then(|| Stall {
        function: "background work".to_owned(),
        error: "the invariants never held".to_owned(),
    })
}

/// Says so if a pass needed the default wait, which the user may not know of.
pub(super) fn note_on_pass(command: &ProgramCommand, history: &History) -> Option<String> {
    // Redirects also repeat a read at one node, so only a changed result shows that the wait was needed.
    let rounds =
        Rounds::of(history).filter(|it| it.count > 2 && it.changed.is_some() && command.settle.is_none())?;
    Some(format!(
        "The rule held only after the final reads were repeated for {:.1} s. If the system must not lag, set \
         `settle = \"0s\"` in its [workload] table",
        rounds.waited()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second in which the wait ends, if the results change in these seconds.
    fn end(mut wait: Wait, changes: impl Fn(u64) -> bool) -> Option<u64> {
        let mut changed = 0;
        (0..1000).find(|&now| {
            changed = if changes(now) { now } else { changed };
            let next = wait.after(Duration::from_secs(now), Duration::from_secs(now - changed));
            next.map(|next| wait = next).is_none()
        })
    }

    #[test]
    fn idle_system_gets_a_longer_wait() {
        assert_eq!(end(Wait::First, |_| false), Some(70));
        assert_eq!(end(Wait::First, |now| now == 62), Some(132));
        assert_eq!(end(Wait::First, |_| true), Some(60));
        assert_eq!(end(Wait::First, |now| now.is_multiple_of(40)), Some(160));
        assert_eq!(end(Wait::Short, |_| false), Some(10));
    }
}
