//! The parts of a [hold](super::FaultKind::Hold): where a node waits ([`HoldPoint`]), the situation that makes it reach
//! that point ([`During`]), and what happens while it waits ([`Meanwhile`]).

use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::pattern::FilePattern;
use super::target::Target;

/// A kind of file call. The kinds that stores make least often come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum FileCall {
    /// Renames a file or a directory.
    Rename,
    /// Unlinks a file.
    Delete,
    /// Makes a file shorter.
    Truncate,
    /// Syncs a file or a directory.
    Fsync,
    /// Writes to a file.
    Write,
}

/// Whether a file call waits before or after the disk performs it. In both cases the call has not
/// returned to the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    /// The disk has not performed the call.
    #[default]
    #[display("before")]
    Before,
    /// The disk has performed the call.
    #[display("after")]
    After,
}

/// The moment just before or just after the disk performs a call.
#[derive(Clone, Copy, Debug)]
pub struct CallStep<'a> {
    /// The kind of call.
    pub call: FileCall,
    /// Whether this step is before or after the disk performs the call.
    pub side: Side,
    /// Its file, or the old and the new name of a rename.
    pub paths: &'a [PathBuf],
}

impl std::fmt::Display for CallStep<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (verb, past) = match self.call {
            FileCall::Fsync => ("sync", "synced"),
            FileCall::Rename => ("rename", "renamed"),
            FileCall::Truncate => ("truncate", "truncated"),
            FileCall::Delete => ("delete", "deleted"),
            FileCall::Write => ("write to", "wrote to"),
        };
        let names = match self.paths {
            [] => "an unlinked file".to_owned(),
            paths => Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(" to "),
        };
        match self.side {
            Side::Before => write!(f, "was about to {verb} {names}"),
            Side::After => write!(f, "{past} {names}"),
        }
    }
}

/// Where a hold stops a node. A plan has it as text, such as `before rename snap/*.db` or `connection to n2`.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum HoldPoint {
    /// Nothing is held, but the run still causes the hold's [`During`] and [`Meanwhile`] events. This is the control
    /// experiment that shows whether a failure depends on the hold itself.
    #[display("none")]
    Nothing,
    /// The run observes which file calls the nodes make in the hold's situation ([`During`]), and holds each in turn.
    #[display("each call")]
    EachCall,
    /// The next matching file call.
    #[display("{side} {call} {files}")]
    Call {
        /// Whether the call waits before or after it takes effect.
        side: Side,
        /// Its kind.
        call: FileCall,
        /// Its file. For a rename, this is the old name.
        files: FilePattern,
    },
    /// The next TCP connection on which the node sends data to one of the nodes in `to`. Only that direction is held.
    #[display("{}", matching.as_ref().map_or(format!("connection to {to}"), |it| format!("message to {to} matching {it}")))]
    Connection {
        /// The receiving nodes. Connections to any other node are not held.
        to: Target,
        /// A regular expression. The connection is held from the first piece of data that it matches.
        matching: Option<String>,
    },
    /// The run holds a thread in each traced function that runs in the hold's situation ([`During`]), one at a time.
    #[display("each function")]
    EachFunction,
    /// The next thread that enters a function.
    #[display("function {name}")]
    Function {
        /// Its full name, without parameters.
        name: String,
    },
}

/// The situation, such as an election, that a run causes so that a node reaches a hold's [`HoldPoint`].
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "kebab-case")]
pub enum During {
    /// Only the load runs.
    #[default]
    #[display("the load")]
    Load,
    /// The leader is cut off, and the others elect a new one.
    #[display("an election")]
    Election,
    /// The node falls behind, and receives a snapshot.
    #[display("a snapshot transfer")]
    Snapshot,
    /// The node starts again after a kill.
    #[display("a restart")]
    Restart,
    /// The operator action of this name runs.
    #[serde(untagged)]
    #[display("`{_0}`")]
    Action(String),
}

/// The event that a run causes while a node is held. The node is released after that event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum Meanwhile {
    /// Only the load goes on.
    #[display("the load goes on")]
    Load,
    /// The node is killed.
    #[display("it is killed")]
    Kill,
    /// The node loses power.
    #[display("it loses power")]
    PowerFailure,
    /// The leader is cut off until a new leader has acknowledged a write.
    #[display("the leader changes")]
    LeaderChange,
    /// The hold's situation ([`During`]) happens a second time. It must be an election or a snapshot transfer.
    #[display("that happens again")]
    Again,
    /// The held connection is reset, and its bytes are lost.
    #[display("it is reset")]
    Reset,
    /// The operator action of this name runs.
    #[serde(untagged)]
    #[display("`{_0}` runs")]
    Action(String),
}

impl FromStr for HoldPoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        use FileCall::{Delete, Fsync, Rename, Truncate, Write};
        let refusal = || {
            format!(
                "`{text}` is not a point of a hold; write `function NAME`, `connection to NODE`, `message to NODE matching \
                 PATTERN`, or `before` or `after`, one of write, \
                 fsync, rename, truncate and delete, and optionally a file pattern"
            )
        };
        if let Some(name) = text.trim().strip_prefix("function ") {
            let name = name.trim().to_owned();
            return Ok(Self::Function { name });
        }
        let connection = |to: &str, matching: Option<&str>| {
            let to = to.parse().map_err(|error| format!("in `{text}`: {error}"))?;
            let checked = matching.map(regex_lite::Regex::new).transpose();
            checked.map_err(|error| format!("in `{text}`: this is not a regular expression: {error}"))?;
            let matching = matching.map(str::to_owned);
            Ok(Self::Connection { to, matching })
        };
        if let Some(rest) = text.trim().strip_prefix("message to ") {
            let (to, pattern) = rest.split_once(" matching ").ok_or_else(refusal)?;
            return connection(to, Some(pattern));
        }
        let (side, call, files) = match Vec::from_iter(text.trim().splitn(3, ' '))[..] {
            ["none"] => return Ok(Self::Nothing),
            ["each", "call"] => return Ok(Self::EachCall),
            ["each", "function"] => return Ok(Self::EachFunction),
            ["connection"] => return connection("all", None),
            ["connection", "to", to] => return connection(to, None),
            [side, call] => (side, call, "*"),
            [side, call, files] => (side, call, files),
            _ => return Err(refusal()),
        };
        let side = [Side::Before, Side::After]
            .into_iter()
            .find(|it| it.to_string() == side);
        let call = [Rename, Delete, Truncate, Fsync, Write]
            .into_iter()
            .find(|it| it.to_string() == call);
        let ((side, call), files) = (side.zip(call).ok_or_else(refusal)?, files.parse()?);
        Ok(Self::Call { side, call, files })
    }
}

serde_as_text!(HoldPoint);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultSpec;

    #[test]
    fn hold_is_saved_and_shown_as_written() {
        for (json, shown, label) in [
            (
                r#"{"fault":"hold","target":"n3","point":"before rename snap/a b*.db","during":"snapshot","meanwhile":["again"]}"#,
                "hold n3 before rename snap/a b*.db, during a snapshot transfer, while that happens again",
                "hold-call",
            ),
            (
                r#"{"fault":"hold","target":"one","point":"connection to leader","during":"compact","meanwhile":["defragment"]}"#,
                "hold one connection to leader, during `compact`, while `defragment` runs",
                "hold-connection",
            ),
            (
                r#"{"fault":"hold","target":"n1","point":"message to n2 matching snap(shot)? [0-9]","during":"load"}"#,
                "hold n1 message to n2 matching snap(shot)? [0-9]",
                "hold-connection",
            ),
            (
                r#"{"fault":"hold","target":"n1","point":"function <a::Log as b::Store>::append","during":"load"}"#,
                "hold n1 function <a::Log as b::Store>::append",
                "hold-function",
            ),
        ] {
            let fault: FaultSpec = serde_json::from_str(json).expect(json);
            assert_eq!(serde_json::to_string(&fault).expect("plain data"), json);
            assert_eq!([fault.to_string(), fault.label()], [shown, label]);
        }
    }

    #[test]
    fn bad_point_is_refused_with_the_syntax() {
        for text in ["", "rename", "before open x", "during write x", "connection n2"] {
            let error = text.parse::<HoldPoint>().expect_err(text);
            assert!(error.contains("`connection to NODE`"), "{error}");
        }
    }
}
