//! Decides whether a run's result can be trusted if other runs shared its machine.

use std::time::Duration;

use ordeal_model::{DoubtKind, Grade, IncidentKind};

use super::Assessment;
use crate::finding::Finding;

/// Describes how a finished run shared the machine with other runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Company {
    /// Whether another run of the same command was in progress at any time during this run.
    pub has_others: bool,
    /// Whether this run's nodes or clients spent much of their time waiting for a processor.
    pub is_starved: bool,
    /// Whether the clusters of the overlapping runs may have shared a file or a server.
    pub may_collide: bool,
    /// How long after this run's start the last other run ended. `None` if another run outlasted this one.
    pub alone_after: Option<Duration>,
}

/// Whether a run's result is accepted as it is, or the run must first be repeated with no other runs in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Review {
    Accept,
    /// The run was inconclusive, perhaps because of the other runs. It is replaced by a repetition that runs alone.
    Repeat,
    /// The run failed, but its finding counts only if the run also fails when repeated alone. Otherwise the result is
    /// inconclusive, and never a pass.
    Confirm,
}

/// What the command requires of a run, which affects whether the run must be repeated alone.
#[derive(Debug, Clone, Copy, Default)]
pub struct Demands {
    /// Whether a slow but correct system can fail the workload's check, as with a lease or a background job.
    pub has_deadlines: bool,
    /// Whether the run failed only by its history, and no known bug could accept that under another name.
    pub is_proven: bool,
    /// Whether every inconclusive run prevents a pass.
    pub must_pass: bool,
    /// A stall needs no repetition if it lasted for this long after all other runs had ended. `None` if every stall
    /// needs one.
    pub recovery_limit: Option<Duration>,
}

impl Company {
    /// Decides whether to accept a run's result or to repeat the run alone. `run` is `None` if it reached no verdict.
    pub fn review(self, run: Option<&Assessment>, demands: Demands) -> Review {
        let Some(run) = run.filter(|_| self.has_others) else {
            return if self.has_others {
                Review::Repeat
            } else {
                Review::Accept
            };
        };
        let mut new = run.findings.iter().filter(|it| it.known.is_none());
        let has_doubt = |kind| run.has_doubt(kind);
        let prevents_pass = demands.must_pass
            || [
                DoubtKind::Unrecovered,
                DoubtKind::NeverFailedOver,
                DoubtKind::CheckUndecided,
            ]
            .into_iter()
            .any(has_doubt);
        match run.grade() {
            Grade::Fail if new.all(|it| self.may_explain(it, demands)) => Review::Confirm,
            // The kernel may have killed the node because the parallel clusters together ran out of memory.
            Grade::Inconclusive if has_doubt(DoubtKind::KilledFromOutside) => Review::Repeat,
            Grade::Inconclusive if prevents_pass && (self.is_starved || self.may_collide) => Review::Repeat,
            _ => Review::Accept,
        }
    }

    /// Reviews a run of an experiment that compares failure rates. A run that overlapped others and was starved of CPU
    /// is repeated whatever its result, because starvation could distort the rate. The exception is a failure that
    /// would decide the command's verdict (`is_verdict`), which is passed to `review` instead.
    pub fn review_experiment(
        self,
        run: Option<&Assessment>,
        has_deadlines: bool,
        is_verdict: bool,
    ) -> Review {
        if is_verdict && run.is_some_and(|it| it.grade() == Grade::Fail) {
            self.review(
                run,
                Demands {
                    has_deadlines,
                    must_pass: true,
                    ..Demands::default()
                },
            )
        } else if self.has_others && (self.is_starved || self.may_collide && run.is_none()) {
            Review::Repeat
        } else {
            Review::Accept
        }
    }

    /// Whether sharing the machine could have caused `finding`. A shared file or server can cause any finding. Slowness
    /// cannot excuse a consistency violation, unless the check has deadlines. It can cause a stall, a crash (a node may
    /// exit when its own timer expires), or make a stale read look like a divergence (replicas have a limited time to
    /// agree). The latter matters only if stale reads are accepted.
    fn may_explain(self, finding: &Finding, demands: Demands) -> bool {
        let timed = [
            IncidentKind::Crash,
            IncidentKind::Assertion,
            IncidentKind::Divergence,
        ];
        let has_timed_name = timed.iter().any(|it| it.name() == finding.signature.what);
        let is_timed = demands.has_deadlines || has_timed_name && !demands.is_proven;
        let is_doubtful_stall = finding.signature.is_stall() && !self.has_stalled_alone(finding, demands);
        self.may_collide || is_doubtful_stall || self.is_starved && is_timed
    }

    /// Whether the run was not starved, and `stall` lasted for a whole recovery limit after the other runs had ended.
    fn has_stalled_alone(self, stall: &Finding, demands: Demands) -> bool {
        let (Some(alone_after), Some(limit), Some((_, end_s))) = (
            self.alone_after,
            demands.recovery_limit,
            stall.circumstances.between_s,
        ) else {
            return false;
        };
        // `end_s` is on the run's clock, which starts later than the run's process. The difference therefore never
        // overstates the time alone.
        !self.is_starved && end_s - alone_after.as_secs_f64() >= limit.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::Review::{Accept, Confirm, Repeat};
    use super::*;
    use ordeal_model::Signature;

    /// The reviews of a run under four conditions: alone and starved, beside other runs, beside other runs and starved,
    /// and possibly sharing a file or server with other runs.
    fn reviews(run: Option<&Assessment>, demands: Demands) -> [Review; 4] {
        let conditions = [
            (false, true, true),
            (true, false, false),
            (true, true, false),
            (true, false, true),
        ];
        conditions.map(|(has_others, is_starved, may_collide)| {
            Company {
                has_others,
                is_starved,
                may_collide,
                alone_after: None,
            }
            .review(run, demands)
        })
    }

    #[test]
    fn finding_is_confirmed_if_the_other_runs_may_explain_it() {
        for (anomalies, has_deadlines, expected) in [
            (&["stale-read"][..], false, [Accept, Accept, Accept, Confirm]),
            (&["no-recovery"], false, [Accept, Confirm, Confirm, Confirm]),
            (
                &["no-recovery", "lost-write"],
                false,
                [Accept, Accept, Accept, Confirm],
            ),
            (&["crash"], false, [Accept, Accept, Confirm, Confirm]),
            (&["lost-write"], true, [Accept, Accept, Confirm, Confirm]),
            (&[], true, [Accept; 4]),
        ] {
            let run = Assessment::new(
                anomalies
                    .iter()
                    .map(|it| Finding::new(Signature::new(it)))
                    .collect(),
                [],
            );
            let demands = Demands {
                has_deadlines,
                must_pass: true,
                ..Demands::default()
            };
            assert_eq!(reviews(Some(&run), demands), expected, "{anomalies:?}");
        }
    }

    #[test]
    fn divergence_that_the_history_proves_needs_no_confirmation() {
        let run = Assessment::new(vec![Finding::new(Signature::new("divergence"))], []);
        for (is_proven, has_deadlines, expected) in [
            (true, false, [Accept, Accept, Accept, Confirm]),
            (true, true, [Accept, Accept, Confirm, Confirm]),
            (false, false, [Accept, Accept, Confirm, Confirm]),
        ] {
            let demands = Demands {
                has_deadlines,
                is_proven,
                ..Demands::default()
            };
            assert_eq!(reviews(Some(&run), demands), expected, "{demands:?}");
        }
    }

    #[test]
    fn stall_that_lasted_a_whole_limit_alone_is_not_repeated() {
        let mut stall = Finding::new(Signature::new("no-recovery"));
        stall.circumstances.between_s = Some((10.0, 100.0));
        let run = Assessment::new(vec![stall], []);
        for (alone_after, limit, is_starved, may_collide, expected) in [
            (Some(40), Some(60), false, false, Accept),
            (Some(41), Some(60), false, false, Confirm),
            (None, Some(60), false, false, Confirm),
            (Some(40), None, false, false, Confirm),
            (Some(40), Some(60), true, false, Confirm),
            (Some(40), Some(60), false, true, Confirm),
        ] {
            let company = Company {
                has_others: true,
                is_starved,
                may_collide,
                alone_after: alone_after.map(Duration::from_secs),
            };
            let demands = Demands {
                recovery_limit: limit.map(Duration::from_secs),
                ..Demands::default()
            };
            assert_eq!(
                company.review(Some(&run), demands),
                expected,
                "{company:?}, {demands:?}"
            );
        }
    }

    #[test]
    fn starved_experiment_counts_only_as_the_proof_that_ends_a_replay() {
        let starved = Company {
            has_others: true,
            is_starved: true,
            ..Company::default()
        };
        for (anomaly, is_verdict, expected) in [
            (None, true, [Repeat, Accept]),
            (Some("lost-write"), false, [Repeat, Accept]),
            (Some("lost-write"), true, [Accept, Accept]),
            (Some("no-recovery"), false, [Repeat, Accept]),
            (Some("no-recovery"), true, [Confirm, Confirm]),
        ] {
            let run = Assessment::new(
                Vec::from_iter(anomaly.map(|it| Finding::new(Signature::new(it)))),
                [],
            );
            let both = [
                starved,
                Company {
                    is_starved: false,
                    ..starved
                },
            ];
            assert_eq!(
                both.map(|it| it.review_experiment(Some(&run), false, is_verdict)),
                expected,
                "{anomaly:?}"
            );
        }
    }

    #[test]
    fn inconclusive_run_is_repeated_only_if_it_was_disturbed_and_prevents_a_pass() {
        for (doubt, must_pass, expected) in [
            (DoubtKind::TooFewOperations, false, [Accept; 4]),
            (
                DoubtKind::TooFewOperations,
                true,
                [Accept, Accept, Repeat, Repeat],
            ),
            (DoubtKind::Unrecovered, false, [Accept, Accept, Repeat, Repeat]),
            (
                DoubtKind::KilledFromOutside,
                false,
                [Accept, Repeat, Repeat, Repeat],
            ),
        ] {
            let run = Assessment::new(Vec::new(), [doubt.because("why")]);
            let demands = Demands {
                must_pass,
                ..Demands::default()
            };
            assert_eq!(reviews(Some(&run), demands), expected, "{doubt:?}");
        }
        assert_eq!(
            reviews(None, Demands::default()),
            [Accept, Repeat, Repeat, Repeat]
        );
    }
}
