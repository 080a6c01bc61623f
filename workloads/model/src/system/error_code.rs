//! Codes for the operation errors that change what Ordeal does.
//!
//! A history, like [`Outcome`](super::Outcome), holds an error as one string. Its code is a prefix of that string, and a
//! part of the history format: stored histories are analysed again, so a prefix never changes. Only this file knows them.

use std::fmt::Display;

/// Why an operation did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorCode {
    /// The node redirected the client to another node.
    Elsewhere,
    /// A `lost` rule matched: the node reports that data is gone.
    Lost,
    /// No rule matched the response.
    Unmatched,
    /// The system answered correctly, but the operation had nothing to do, such as a transfer from an empty account.
    InVain,
    /// A watch asked for changes that the node no longer keeps.
    Compacted,
    /// A cas of several requests stopped after its read, which found another value or a key that it cannot create. The
    /// system file does not call that a mismatch, because the read may be stale.
    GaveUp,
}

impl ErrorCode {
    const ALL: [Self; 6] = [
        Self::Elsewhere,
        Self::Lost,
        Self::Unmatched,
        Self::InVain,
        Self::Compacted,
        Self::GaveUp,
    ];

    const fn prefix(self) -> &'static str {
        match self {
            Self::Elsewhere => "sent to another node: ",
            Self::Lost => "data lost: ",
            Self::Unmatched => "no rule matches: ",
            Self::InVain => "in vain: ",
            Self::Compacted => "the node has compacted these changes",
            Self::GaveUp => "gave up after its read: ",
        }
    }

    /// The error with this code.
    pub fn with(self, detail: impl Display) -> String {
        format!("{}{detail}", self.prefix())
    }

    /// The code of an error, and the rest of it.
    pub fn split(error: &str) -> (Option<Self>, &str) {
        let coded = |code: &Self| Some((Some(*code), error.strip_prefix(code.prefix())?));
        Self::ALL.iter().find_map(coded).unwrap_or((None, error))
    }

    /// An error with its code, and without secrets.
    pub fn redact(error: &str) -> String {
        let (code, text) = error.split_at(error.len() - Self::split(error).1.len());
        code.to_owned() + &crate::secrets::redact(text)
    }

    /// The code of an error.
    pub fn of(error: &str) -> Option<Self> {
        Self::split(error).0
    }

    /// Makes an error without a code from external text, quoting the text if it happens to start like a code.
    pub fn none(text: String) -> String {
        if Self::of(&text).is_some() {
            format!("\"{text}\"")
        } else {
            text
        }
    }
}

/// Whether the node redirected the client to another node.
pub fn is_elsewhere(error: &str) -> bool {
    ErrorCode::of(error) == Some(ErrorCode::Elsewhere)
}

/// Why a transfer was in vain, if its account held less than the amount. Stored histories contain this text.
pub(crate) const OVERDRAFT: &str = "not enough money";

/// Whether the node reports that data is gone.
pub fn is_lost(error: &str) -> bool {
    ErrorCode::of(error) == Some(ErrorCode::Lost)
}

/// Whether this indeterminate operation is an `ack` that reached a broker which confirms none. It can do no better, so
/// it counts as served. No other operation does: a run must not pass on writes that were never acknowledged.
pub fn is_unconfirmed_ack(f: &str, error: &str) -> bool {
    (f, error) == ("ack", "unconfirmed")
}

/// The status and the body, if the error is a node's own reply and not a timeout or a broken connection.
pub fn reply_status(error: &str) -> Option<(u16, &str)> {
    let reply = ErrorCode::split(error).1;
    let (status, body) = reply.split_once(' ').unwrap_or((reply, ""));
    let status = status.parse().ok().filter(|status| (100..600).contains(status))?;
    Some((status, body))
}

/// Whether the error is a node's own reply.
pub fn is_reply(error: &str) -> bool {
    reply_status(error).is_some()
}

/// Whether an error means that the node was unavailable: HTTP status 408, 429 or 500 and above, or a connection error.
pub fn is_unavailable(error: &str) -> bool {
    match reply_status(error) {
        Some((status, _)) => matches!(status, 408 | 429 | 500..),
        None => ["connection", "os error", "errno", "not running"]
            .iter()
            .any(|it| error.to_lowercase().contains(it)),
    }
}

/// Whether a request that definitely failed with `error` was rejected by a node that was available, as in a conflict.
pub fn is_rejection(error: &str) -> bool {
    matches!(ErrorCode::of(error), None | Some(ErrorCode::GaveUp))
        && error != "mismatch"
        && !is_unavailable(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_errors_keep_their_codes_and_foreign_text_gets_none() {
        for (stored, code) in [
            ("sent to another node: 307", ErrorCode::Elsewhere),
            ("data lost: 404 stream not found", ErrorCode::Lost),
            ("no rule matches: 500", ErrorCode::Unmatched),
            ("in vain: aborted", ErrorCode::InVain),
            ("gave up after its read: 200 7", ErrorCode::GaveUp),
        ] {
            assert_eq!(ErrorCode::of(stored), Some(code));
            assert_eq!(ErrorCode::of(&ErrorCode::none(stored.to_owned())), None);
        }
        assert_eq!(reply_status("data lost: 404 gone"), Some((404, "gone")));
        assert_eq!(reply_status("timeout"), None);
    }
}
