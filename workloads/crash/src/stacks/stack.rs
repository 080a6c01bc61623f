//! A call stack as it is shown: which frames matter, and their wording.

use std::fmt;

use nemesis::symbols::{base_name, is_standard};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The number of frames that are shown.
const SHOWN: usize = 6;
/// The number of frames that identify a place in stripped code, whose standard library cannot be left out.
const STRIPPED_SITE: usize = 12;
/// The number of frames that the name of a call site depends on. For a stripped program, twice as many are used.
const NAMED: usize = 4;

/// A place in a program: `file` and `line` if they are known, and otherwise `module` and `offset`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Frame {
    pub(super) function: Option<String>,
    pub(super) file: Option<String>,
    pub(super) line: Option<u64>,
    pub(super) module: Option<String>,
    /// The address that `addr2line` takes.
    pub(super) offset: Option<u64>,
    /// Identifies the frame's source line within its function, without depending on the line number.
    pub(super) statement: Option<String>,
    /// The position of the call within the function's machine code. It identifies the call if `statement` is
    /// unavailable.
    pub(super) position: Option<String>,
}

impl Frame {
    pub(super) fn in_source(function: Option<&str>, file: &str, line: u64) -> Self {
        Self {
            function: function.map(str::to_owned),
            file: Some(file.to_owned()),
            line: Some(line),
            ..Self::default()
        }
    }

    /// Whether it belongs to a language's standard library.
    pub(super) fn is_runtime(&self) -> bool {
        is_standard(self.function.as_deref(), self.file.as_deref())
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = base_name(self.file.as_deref().or(self.module.as_deref()).unwrap_or("?"));
        let place = match self.line {
            Some(line) => format!("{name}:{line}"),
            None => format!("{name}+{:#x}", self.offset.unwrap_or_default()),
        };
        match &self.function {
            // Go's names start with the path of their package.
            Some(function) if name.ends_with(".go") => write!(f, "{} ({place})", base_name(function)),
            Some(function) => write!(f, "{function} ({place})"),
            None => f.write_str(&place),
        }
    }
}

/// A place in the code, identified without line numbers.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct CallSite {
    /// The name used in signatures: a function name and a hash of the call and its callers, such as `save#3fa2c1`.
    pub(crate) name: String,
    /// A key that identifies the call without its callers.
    pub(crate) origin: String,
}

/// The code that made a file call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stack {
    process: String,
    /// Innermost first.
    frames: Vec<Frame>,
    #[serde(skip)]
    site: Option<String>,
    /// The frames from which the name of the call site is computed.
    #[serde(skip)]
    named: Vec<Frame>,
}

impl Stack {
    /// `native` are the frames that `python`, which may be empty, has called.
    pub(super) fn new(process: &str, mut native: Vec<Frame>, python: &[Frame]) -> Self {
        let is_stripped = native
            .first()
            .is_some_and(|frame| frame.function.is_none() && frame.line.is_none());
        let site = native
            .iter()
            .chain(python)
            .take(if is_stripped { STRIPPED_SITE } else { SHOWN });
        let site = String::from_iter(site.map(|frame| format!("{frame:?}")));
        let is_library =
            (native.first().and_then(|frame| frame.module.as_ref())).is_some_and(|it| it.contains(".so"));
        let depth = if is_stripped && !is_library {
            2 * NAMED
        } else {
            NAMED
        };
        let mut named = Vec::from_iter(native.iter().take(depth).cloned());
        // Use frames from Python's libraries only if the stack has no frame from the program's own Python code.
        let has_own = python.iter().any(|frame| frame.statement.is_some());
        let own = python.iter().filter(|frame| frame.statement.is_some() == has_own);
        named.extend(own.take(NAMED.saturating_sub(named.len()).max(1)).cloned());
        native.truncate(SHOWN);
        native.extend(python.iter().take((SHOWN - native.len()).max(1)).cloned());
        Self {
            process: process.to_owned(),
            frames: native,
            named,
            site: Some(site).filter(|site| !site.is_empty()),
        }
    }

    /// What is certain about a call that has one of two stacks.
    pub(super) fn shared_with(mut self, other: &Self) -> Option<Self> {
        let shared = self
            .frames
            .iter()
            .zip(&other.frames)
            .take_while(|(a, b)| a == b)
            .count();
        self.frames.truncate(shared);
        self.site.take_if(|site| Some(&*site) != other.site.as_ref());
        (self.process == other.process).then_some(self)
    }

    /// A key that is equal for calls from the same code; `None` if the stack does not identify that code.
    pub(crate) fn site(&self) -> Option<String> {
        self.site.clone()
    }

    /// A key that is equal for stacks with the same call site.
    pub(super) fn key(&self) -> (&str, &[Frame]) {
        (&self.process, &self.named)
    }

    /// Returns the call site of this stack. If the stack has no frames, the call site is derived from the process name
    /// and `file`, the pattern of the call's path.
    pub(crate) fn call_site(&self, file: &str) -> CallSite {
        let mut marks = Vec::from_iter(self.named.iter().enumerate().map(|(depth, frame)| {
            // Any edit of a calling function shifts the positions in its machine code, which would change the name of
            // the call site. A position is therefore used only for the innermost frame, and for frames without a
            // function name.
            let position = frame
                .position
                .as_ref()
                .filter(|_| depth == 0 || frame.function.is_none());
            let function = frame.function.as_deref().unwrap_or_default();
            let place = frame.statement.as_ref().or(position).map_or("", String::as_str);
            format!("{} {place}", function.split(".llvm.").next().unwrap_or(function))
        }));
        if marks.is_empty() {
            marks.push(format!("{} {file}", self.process));
        }
        let functions = self.named.iter().filter_map(|frame| frame.function.as_ref());
        let mut words = (functions.chain([&self.process]))
            .flat_map(|name| name.rsplit(|c: char| !c.is_alphanumeric() && c != '_'));
        let label = words.find(|word| word.contains(char::is_alphabetic));
        let digest = Sha256::digest(marks.join("\n"));
        CallSite {
            name: format!(
                "{}#{:02x}{:02x}{:02x}",
                label.unwrap_or("call"),
                digest[0],
                digest[1],
                digest[2]
            ),
            origin: marks.swap_remove(0),
        }
    }

    /// Whether the call site is based on stack frames, rather than only on the process name and the file.
    pub(crate) fn has_frames(&self) -> bool {
        !self.named.is_empty()
    }

    /// One line for each frame of a call that did `verb`.
    pub(crate) fn lines(&self, verb: &str) -> Vec<String> {
        let done = match verb {
            "write" => "written".to_owned(),
            "read" => "opened".to_owned(),
            "fsync" => "synced".to_owned(),
            "mkdir" => "created".to_owned(),
            "setattr" => "changed".to_owned(),
            "fallocate" => "allocated".to_owned(),
            verb => format!("{}ed", verb.trim_end_matches('e')),
        };
        let place = self.frames.first().map(|frame| format!(" in {frame},"));
        let first = format!("{done}{} by {}", place.unwrap_or_default(), self.process);
        let callers = self
            .frames
            .iter()
            .skip(1)
            .map(|frame| format!("  called from {frame}"));
        let lines = std::iter::once(first).chain(callers);
        lines.map(|line| line.replace(char::is_control, " ")).collect()
    }
}
