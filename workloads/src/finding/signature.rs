//! The short name of a bug: `WHAT [needs FAULT+FAULT] [in FILE] [: LINE]`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::IncidentKind;

/// The most words that are kept of a line. Later ones are mostly values.
const WORDS: usize = 12;
/// In a known bug, it stands for every anomaly.
pub(crate) const ANY: &str = "*";
const LOST_WRITE: &str = "lost-write";
const NO_FAULT: &str = "no fault";
/// The words of timestamps, and log levels.
const NOISE: &str = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun UTC GMT AM PM \
                     INFO WARN WARNING ERROR FATAL";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Signature {
    /// What broke, such as `lost-write` or `crash`. A known bug may list alternatives: `lost-write|crash`.
    pub(crate) what: String,
    /// The [kinds of fault](fault_kind) that it needs; `None` if that is not known.
    pub(crate) needs: Option<BTreeSet<String>>,
    /// The [pattern](file_pattern) of the file that must be damaged.
    pub(crate) file: Option<String>,
    /// The constant words of the fatal log line, assertion or rule.
    pub(crate) line: Option<String>,
}

impl Signature {
    /// The signature of an anomaly. Names that depend only on which client noticed it are merged.
    pub(crate) fn new(anomaly: &str) -> Self {
        let what = match anomaly {
            "lost-after-power-failure" | "lost" | "unseen" | "resurrected-value" => LOST_WRITE,
            "reads-go-backwards" | "non-monotonic" => "stale-read",
            "duplicated" => "duplicate",
            other => other,
        };
        Self {
            what: what.to_owned(),
            needs: None,
            file: None,
            line: None,
        }
    }

    pub(crate) fn needing<'a>(self, faults: impl IntoIterator<Item = &'a str>) -> Self {
        let kinds = faults.into_iter().map(|fault| fault_kind(fault).to_owned());
        let needs = Some(kinds.collect());
        Self { needs, ..self }
    }

    /// `path` is relative to the data directory.
    pub(crate) fn in_file(self, path: &str) -> Self {
        let file = Some(file_pattern(path));
        Self { file, ..self }
    }

    pub(crate) fn with_line(self, line: &str) -> Self {
        let line = Some(constant_words(line)).filter(|words| !words.is_empty());
        Self { line, ..self }
    }

    /// The same cause with another symptom.
    pub(crate) fn showing_as(&self, symptom: &Self) -> Self {
        Self {
            what: symptom.what.clone(),
            line: symptom.line.clone(),
            ..self.clone()
        }
    }

    /// The symptom that names a bug, whichever was seen first. A lost write explains most others.
    pub(crate) fn leading(symptoms: &[Self]) -> Option<&Self> {
        (symptoms.iter()).min_by_key(|it| (it.what != LOST_WRITE, &it.what, &it.line))
    }

    /// Whether a run shows it only by waiting for the recovery limit.
    pub(crate) fn is_stall(&self) -> bool {
        self.what == IncidentKind::NoRecovery.name()
    }

    /// What broke, without its cause.
    pub(crate) fn symptom(&self) -> Self {
        Self {
            needs: None,
            file: None,
            ..self.clone()
        }
    }
}

/// The kind of the fault with this label: its family, without the trigger and the rhythm.
pub(crate) fn fault_kind(label: &str) -> &str {
    match label.rsplit_once("-at-").map_or(label, |(plain, _)| plain) {
        "restart" | "crash-loop" | "kill-election" => "kill",
        "flap" => "partition",
        other => other,
    }
}

/// Whether a fault of the kind `fault` also does what one of the kind `other` does.
pub(crate) fn includes(fault: &str, other: &str) -> bool {
    fault == other || weaker(fault).is_some_and(|weaker| includes(weaker, other))
}

/// The kind of fault that does a part of what this one does.
pub(crate) fn weaker(kind: &str) -> Option<&'static str> {
    match kind {
        "torn-write" | "hold-fsync" => Some("power-failure"),
        "upgrade" | "downgrade" => Some("stop"),
        "power-failure" | "wipe" | "damage" | "stop" => Some("kill"),
        "kill" => Some("pause"),
        _ => None,
    }
}

/// A glob for a file and its numbered siblings: `wal/*.log` for `wal/000a-17.log`.
pub(crate) fn file_pattern(path: &str) -> String {
    let mut pattern = String::new();
    for piece in path.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric());
        let is_id = word.chars().all(|c| c.is_ascii_hexdigit());
        match word.find(|c: char| c.is_ascii_digit()) {
            Some(digit) => pattern.extend([if is_id { "" } else { &word[..digit] }, "*"]),
            None => pattern += word,
        }
        // Other characters have a meaning in a glob or in a signature.
        let separator = piece[word.len()..].chars();
        pattern.extend(separator.map(|c| if "/.-_#@".contains(c) { c } else { '*' }));
        pattern = pattern.replace("*-*", "*").replace("**", "*");
    }
    pattern
}

/// The first words of a message that are likely to be constant: no numbers, times, ids, addresses or paths.
fn constant_words(line: &str) -> String {
    let message = line.split_once("\"msg\":").map_or(line, |(_, message)| message);
    // The name of the thread that panicked varies.
    let message = message.find("panicked at").map_or(message, |at| &message[at..]);
    let tokens = message.split(|c: char| c.is_whitespace() || "\"'`=,()[]{}".contains(c));
    let tokens = tokens.filter(|token| !token.contains(|c: char| c == '/' || c.is_ascii_digit()));
    let words = tokens.flat_map(|token| token.split(|c: char| !c.is_alphabetic() && c != '_'));
    let words = words.filter(|word| word.len() > 1 && !NOISE.split(' ').any(|noise| noise == *word));
    Vec::from_iter(words.take(WORDS)).join(" ")
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        match &self.needs {
            Some(needs) if needs.is_empty() => write!(f, " needs {NO_FAULT}")?,
            Some(needs) => write!(f, " needs {}", Vec::from_iter(needs.clone()).join("+"))?,
            None => {}
        }
        self.file.iter().try_for_each(|file| write!(f, " in {file}"))?;
        self.line.iter().try_for_each(|line| write!(f, ": {line}"))
    }
}

impl FromStr for Signature {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let malformed = || {
            format!(
                "`{text}` is not a signature: copy one from a report, or write WHAT [needs FAULT+FAULT] [in FILE] [: WORDS]"
            )
        };
        let (head, line) = text.split_once(':').unwrap_or((text, ""));
        let words: Vec<&str> = head.split_whitespace().collect();
        let (what, rest) = words.split_first().ok_or_else(malformed)?;
        let signature = Self::new(what).with_line(line);
        let (signature, rest) = match rest {
            ["needs", "no", "fault", rest @ ..] => (signature.needing([]), rest),
            ["needs", faults, rest @ ..] => (signature.needing(faults.split('+')), rest),
            _ => (signature, rest),
        };
        match rest {
            // Without its line, the signature would accept more than was written.
            _ if text.contains(':') && signature.line.is_none() => Err(malformed()),
            [] => Ok(signature),
            ["in", file] => Ok(signature.in_file(file)),
            _ => Err(malformed()),
        }
    }
}

impl TryFrom<String> for Signature {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Signature> for String {
    fn from(signature: Signature) -> Self {
        signature.to_string()
    }
}
