//! The client ids and sequence numbers by which a Raft store recognises a retry.
//!
//! Such a store expects one request of a client at a time, numbered from 1 without gaps. So a client whose last request
//! has had no definite response continues under a new id, unless it retries that request.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use ordeal_model::{Invocation, Outcome};

/// Counts from the time in microseconds, so that a store which outlives a run never sees an id twice. The ids fit in a
/// JSON number.
static NEXT_CLIENT: LazyLock<AtomicU64> = LazyLock::new(|| {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    AtomicU64::new(now.unwrap_or_default().as_micros() as u64)
});

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Number {
    pub(super) client: u64,
    pub(super) sequence: u64,
}

/// The latest request of one client.
#[derive(Debug, Default)]
pub(super) struct Numbering {
    latest: Number,
    /// Its request id, if it may be retried.
    name: Option<String>,
    is_answered: bool,
}

impl Numbering {
    pub(super) fn begin(&mut self, invocation: &Invocation) -> Number {
        let name = invocation.repeat.as_ref().map(|it| it.name.clone());
        if name.is_some() && name == self.name {
            return self.latest;
        }
        if !self.is_answered {
            self.latest = Number {
                client: NEXT_CLIENT.fetch_add(1, Ordering::Relaxed),
                sequence: 0,
            };
        }
        self.latest.sequence += 1;
        self.name = name;
        self.is_answered = false;
        self.latest
    }

    pub(super) fn end(&mut self, number: Number, outcome: &Outcome) {
        if number == self.latest && matches!(outcome, Outcome::Ok { .. } | Outcome::Mismatch { .. }) {
            self.is_answered = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use checker::history::Value;
    use ordeal_model::Repeat;

    use super::*;

    #[test]
    fn retry_keeps_its_number_and_an_open_request_ends_the_session() {
        let mut numbering = Numbering::default();
        let mut send = |name: Option<&str>, outcome: Outcome| {
            let mut append = Invocation::new("append", "k", Value::Nil);
            append.repeat = name.map(|it| Repeat {
                name: it.to_owned(),
                lost: None,
            });
            let number = numbering.begin(&append);
            numbering.end(number, &outcome);
            number
        };
        let sent = [
            send(None, Outcome::DONE),
            send(Some("a"), Outcome::info("timeout")),
            send(Some("a"), Outcome::DONE),
            send(Some("b"), Outcome::info("timeout")),
            send(None, Outcome::DONE),
        ];
        assert_eq!(sent.map(|it| it.sequence), [1, 2, 2, 3, 1]);
        assert_eq!(
            sent.map(|it| it.client == sent[0].client),
            [true, true, true, true, false]
        );
    }
}
