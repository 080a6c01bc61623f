//! Retries of an operation that carries a request id.
//!
//! All attempts share the id, and the system promises to apply the operation at most once. The history has one
//! invocation and one completion, however many attempts there are. Once an attempt has an unknown outcome, a later
//! definite failure does not rule out that the earlier one took effect.

use std::time::Duration;

use ordeal_model::{Outcome, Repeat};

/// The maximum number of attempts.
const ATTEMPTS: usize = 4;
/// How long an attempt may take; the next one goes to another node.
const PATIENCE: Duration = Duration::from_millis(700);

/// Calls `send` for each node in turn, starting at `first`, until the outcome is definite or the attempts run out. Also
/// returns the node that was tried last.
pub(crate) async fn until_answered<F: Future<Output = Outcome>>(
    send: impl Fn(usize) -> F,
    nodes: usize,
    first: usize,
    repeat: &Repeat,
) -> (Outcome, usize) {
    let (mut so_far, mut node) = (None, first);
    for attempt in 0..ATTEMPTS {
        node = (first + attempt) % nodes;
        let said = tokio::time::timeout(PATIENCE, send(node)).await;
        let mut outcome = said.unwrap_or_else(|_| Outcome::info(format!("no response within {PATIENCE:?}")));
        if let (0, Some(wait)) = (attempt, repeat.lost)
            && !matches!(outcome, Outcome::Fail { .. })
        {
            outcome = Outcome::info("the response was dropped on purpose, to force a retry");
            tokio::time::sleep(wait).await;
        }
        let merged = after(so_far, outcome);
        if !matches!(merged, Outcome::Info { .. }) {
            return (merged, node);
        }
        so_far = Some(merged);
    }
    (so_far.expect("there is at least one attempt"), node)
}

/// Combines an attempt's outcome with the unknown outcome of the earlier attempts, if any.
fn after(before: Option<Outcome>, outcome: Outcome) -> Outcome {
    match (before, outcome) {
        (Some(Outcome::Info { error }), Outcome::Fail { error: refused }) => {
            Outcome::info(format!("{error}; then {refused}"))
        }
        (_, outcome) => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_nothing_of_an_attempt_that_was_never_answered() {
        let info = || Outcome::info("timeout");
        let fail = || Outcome::fail("no leader");
        let ok = || Outcome::DONE;
        assert_eq!(after(None, fail()), fail());
        assert_eq!(after(None, info()), info());
        assert_eq!(after(Some(info()), ok()), ok());
        assert_eq!(
            after(Some(info()), Outcome::Mismatch { current: None }),
            Outcome::Mismatch { current: None }
        );
        assert!(matches!(after(Some(info()), fail()), Outcome::Info { .. }));
    }
}
