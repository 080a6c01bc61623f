//! Request ids for logs: taken from `X-Request-Id` or generated, and forwarded to the leader.
//!
//! The id is local to the task that serves the request, and is not replicated.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::env::rng;

/// The maximum length of a client-supplied id, in bytes.
const LONGEST: usize = 128;

tokio::task_local! {
    static TAG: Arc<str>;
}

/// Generates request ids that are unique across nodes and restarts.
#[derive(Debug)]
pub(crate) struct Tags {
    base: u64,
    made: AtomicU64,
}

impl Default for Tags {
    fn default() -> Tags {
        Tags {
            base: rng::random_u64(),
            made: AtomicU64::new(0),
        }
    }
}

impl Tags {
    /// Returns the client's request id if it is short and printable, and a new one otherwise.
    pub(crate) fn of(&self, given: Option<&[u8]>) -> Arc<str> {
        let is_valid =
            |text: &&[u8]| (1..=LONGEST).contains(&text.len()) && text.iter().all(u8::is_ascii_graphic);
        match given
            .filter(is_valid)
            .and_then(|text| std::str::from_utf8(text).ok())
        {
            Some(text) => Arc::from(text),
            None => {
                let number = self.made.fetch_add(1, Ordering::Relaxed);
                Arc::from(format!("{:016x}", self.base.wrapping_add(number)))
            }
        }
    }
}

/// Runs `future` with `tag` as its request id.
pub(crate) fn tagged<F: Future>(tag: Arc<str>, future: F) -> impl Future<Output = F::Output> {
    TAG.scope(tag, future)
}

/// The id of the request that this task serves, if any.
pub(crate) fn current() -> Option<Arc<str>> {
    TAG.try_with(Clone::clone).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_taken_or_made() {
        let tags = Tags::default();
        assert_eq!(&*tags.of(Some(b"abc-1/2")), "abc-1/2");
        let long = [b'x'; LONGEST + 1];
        for wrong in [
            None,
            Some(&b""[..]),
            Some(b"a b"),
            Some(b"a\nb"),
            Some(b"\xff"),
            Some(&long),
        ] {
            let made = tags.of(wrong);
            assert!(made.len() == 16 && made != tags.of(wrong), "{made}");
        }
    }
}
