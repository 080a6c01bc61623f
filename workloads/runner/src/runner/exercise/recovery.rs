//! The audit of a round: the requests that the store accepted before a fault must be accepted again after it.
//!
//! The limit is the run's own, and the judge decides a failed audit as in any other run.

use std::time::Duration;

use anyhow::{Error, Result, anyhow, bail};
use checker::history::Outcome;
use ordeal_judge::FailingRequest;
use ordeal_model::{Failing, Owner, Request, Response, Scope, Suspect, WITNESSES, is_scenario};

use super::round::Exerciser;
use super::testbed::Testbed;

/// The minimum and maximum delay between probes. The first `WITNESSES` attempts are not delayed, because they try the
/// request's different witnesses in turn.
const RETRY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(5));

/// How often accepted sequences are sent in search of a suspect's error. Only some keys may get it.
const PRECEDENT_TRIES: usize = 10;

impl<T: Testbed> Exerciser<T> {
    /// Sends probes until each unconfirmed request of `scope` has been accepted again. Reports the requests that are
    /// still refused at the recovery limit, which starts again whenever a refused request recovers.
    pub(super) async fn confirm_requests(&mut self, scope: Scope) -> Result<()> {
        let started = self.testbed.now();
        let mut progressed = started;
        let mut fewest = usize::MAX;
        for attempt in 0.. {
            let now = self.testbed.now();
            let unconfirmed = self.witnesses.unconfirmed(scope);
            if unconfirmed == 0 {
                self.testbed.pass_audit(now - started);
                return Ok(());
            }
            if unconfirmed < fewest {
                fewest = unconfirmed;
                progressed = now;
            }
            if attempt >= WITNESSES {
                self.testbed
                    .sleep(((now - started) / 2).clamp(RETRY.0, RETRY.1))
                    .await;
                self.find_writer().await?;
            }
            self.probe(self.writer, scope, attempt).await?;
            let is_late = attempt >= WITNESSES && now - progressed >= self.testbed.patience();
            if is_late && self.witnesses.unconfirmed(scope) >= fewest {
                break;
            }
        }
        self.report_refusals(scope, started).await
    }

    /// Repeats the requests of this round that got a new error, and reports those that are stuck. `after` of the
    /// round's faults have been injected.
    pub(super) async fn repeat_suspects(&mut self, after: usize) -> Result<()> {
        for mut suspect in self.suspects.take(self.keys.0) {
            suspect.request.after = after;
            if self.witnesses.works(&suspect.request.name) && !self.recovers(&suspect).await? {
                self.suspects.explain(suspect);
            }
        }
        Ok(())
    }

    /// Repeats a request on its own keys until its error ceases, and returns whether it did.
    ///
    /// The error may be the right response, so the request is stuck only if the store contradicts itself: it accepts the
    /// same sequence on new keys, or gives that error to a sequence that it has accepted.
    async fn recovers(&mut self, suspect: &Suspect) -> Result<bool> {
        let (started, request) = (self.testbed.now(), std::slice::from_ref(&suspect.request));
        let mut sequence = self.ledger.rounds[self.keys.0].sequences[suspect.owner.sequence].clone();
        sequence.retain(|it| it.is_accepted);
        let has_old_keys = sequence.iter().any(|it| it.after < suspect.request.after);
        sequence.extend_from_slice(request);
        loop {
            let elapsed = self.testbed.now() - started;
            let repeated = self.repeat(Some(suspect.owner), request).await?;
            let Some(refusal) = repeated.filter(|it| suspect.recurs_in(it)) else {
                return Ok(true);
            };
            let mut is_contradicted = false;
            if has_old_keys {
                let on_new_keys = self.repeat(None, &sequence).await?;
                is_contradicted = on_new_keys.is_some_and(|it| it.outcome == Outcome::Ok);
            }
            for precedent in suspect.precedents.iter().cycle().take(PRECEDENT_TRIES) {
                if !is_contradicted {
                    let again = self.repeat(None, precedent).await?;
                    is_contradicted = again.is_some_and(|it| suspect.recurs_in(&it));
                }
            }
            if !is_contradicted {
                return Ok(false);
            }
            if elapsed >= self.testbed.patience() {
                let node = self.options.nodes[self.writer].clone();
                let lasted = self.testbed.now() - started;
                self.fail_audit(
                    &node,
                    &Failing::Request(refusal.request.name),
                    &refusal.error,
                    lasted,
                );
                return Ok(false);
            }
            self.testbed.sleep((elapsed / 2).clamp(RETRY.0, RETRY.1)).await;
            self.find_writer().await?;
        }
    }

    /// Sends those of `requests` that have keys, on the keys of `owner` or else on new ones. Returns the response to
    /// the last, if it was sent.
    async fn repeat(&mut self, owner: Option<Owner>, requests: &[Request]) -> Result<Option<Response>> {
        let owner = owner.unwrap_or_else(|| self.new_probe());
        let requests = Vec::from_iter(requests.iter().filter(|it| it.has_key()).cloned());
        let count = requests.len();
        let responses = self.testbed.send(self.writer, vec![(owner, requests)]).await?;
        for response in &responses {
            self.ledger
                .request(response.owner, response.request.clone(), response.outcome);
        }
        Ok(responses.into_iter().nth(count - 1))
    }

    async fn probe(&mut self, node: usize, scope: Scope, attempt: usize) -> Result<()> {
        let (probes, first) = (self.witnesses.probes(scope, attempt), self.keys.1 + self.probes);
        self.probes += probes.len();
        self.send(node, (first..).zip(probes).collect()).await
    }

    /// Reports the requests that the writer (the node that receives the requests) still refuses at the recovery limit.
    async fn report_refusals(&mut self, scope: Scope, started: Duration) -> Result<()> {
        let (mut refusals, writer) = (self.witnesses.refusals(scope), self.writer);
        let node = self.options.nodes[writer].clone();
        for other in (0..self.options.nodes.len()).filter(|it| *it != writer) {
            self.probe(other, scope, 0).await?;
            let left = self.witnesses.refusals(scope);
            // If another node accepts the request, the writer may be stuck or may just have lost its leadership. The
            // two cannot be told apart, so end the load without a finding.
            if let Some(moved) = refusals
                .iter()
                .find(|it| left.iter().all(|own| own.name != it.name))
            {
                bail!(
                    "{node} now refuses every `{}` ({:.300}), but {} accepts it. If only the leader \
                     accepts requests, add [leader] to the system file",
                    moved.name,
                    moved.error,
                    self.options.nodes[other]
                );
            }
        }
        let is_total = refusals.len() > 1 && refusals.len() == self.witnesses.count(scope);
        self.witnesses.give_up(scope);
        // If some refusals are new, meaning that they began after a fault and with an error not seen before, report
        // only those. The other requests may fail merely because they depend on the newly refused ones.
        if refusals.iter().any(|it| it.is_new) {
            refusals.retain(|it| it.is_new);
        }
        let lasted = self.testbed.now() - started;
        for refusal in refusals {
            if !refusal.is_new {
                self.doubts.push(format!(
                    "{node} now refuses every `{}`, even in sequences that it had accepted: {:.300}. If that is \
                     correct, add `clear` to [exercise], or list the request in `except`",
                    refusal.name, refusal.error
                ));
            } else if is_total && scope == Scope::Keys {
                return Err(self.give_up(&node, &Failing::Requests, &refusal.error, lasted));
            } else {
                self.fail_audit(&node, &Failing::Request(refusal.name), &refusal.error, lasted);
            }
        }
        Ok(())
    }

    /// Reports that `failing` has kept failing at `node` for this long.
    fn fail_audit(&mut self, node: &str, failing: &Failing, error: &str, lasted: Duration) {
        // The control clears the store after each round, so it would never hold as much data as after a scenario.
        if self.options.clears && self.injected.iter().any(is_scenario) {
            self.doubts.push(format!(
                "`{}` keeps failing at {node} after a scenario, whose load may have filled the store: {error:.300}. \
                 Lower --rate, or remove `clear` from [exercise]",
                failing.name()
            ));
            return;
        }
        self.testbed
            .fail_audit(lasted, FailingRequest::of_exercise(node, failing, error));
    }

    /// Like [`Self::fail_audit`], for a failure after which no round can run. Returns the error that ends the load.
    pub(super) fn give_up(&mut self, node: &str, failing: &Failing, error: &str, lasted: Duration) -> Error {
        self.fail_audit(node, failing, error, lasted);
        anyhow!("the load ended early, because {node} has not recovered")
    }
}
