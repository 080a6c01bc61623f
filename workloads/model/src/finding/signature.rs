//! The short name of a bug: `WHAT [needs FAULT+FAULT] [in FILE] [at FRAME] [from SITE+SITE] [: WORDS]`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::IncidentKind;
use super::words::{constant_words, readable_words};

/// In a known bug, it stands for every anomaly.
pub const ANY: &str = "*";
const LOST_WRITE: &str = "lost-write";
/// In the frame of a failure to recover, it says that the function works on other keys.
const SOME_KEYS: &str = "some-keys";
const NO_FAULT: &str = "no fault";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(try_from = "String", into = "String")]
pub struct Signature {
    /// What broke, such as `lost-write` or `crash`. A known bug may list alternatives: `lost-write|crash`.
    pub what: String,
    /// The [kinds of fault](fault_kind) that it needs; `None` if that is not known.
    pub needs: Option<BTreeSet<String>>,
    /// The [pattern](super::file_pattern) of the file that must be damaged.
    pub file: Option<String>,
    /// The function or source file in which it failed.
    pub frame: Option<String>,
    /// The call sites at which the `workloads crash` command produced this finding. Only that command compares them,
    /// because an ordinary run does not know the call sites.
    pub sites: BTreeSet<String>,
    /// The words of the fatal log line, assertion or rule. A known bug has them as they were typed.
    pub line: Option<String>,
}

impl Signature {
    /// The signature of an anomaly. Names that depend only on which client noticed it are merged.
    pub fn new(anomaly: &str) -> Self {
        let what = match anomaly {
            "lost-after-power-failure" | "lost" | "unseen" | "resurrected-value" => LOST_WRITE,
            "reads-go-backwards" | "non-monotonic" => "stale-read",
            "duplicated" => "duplicate",
            other => other,
        };
        Self {
            what: what.to_owned(),
            ..Self::default()
        }
    }

    pub fn needing<'a>(self, faults: impl IntoIterator<Item = &'a str>) -> Self {
        let kinds = faults.into_iter().map(|fault| fault_kind(fault).to_owned());
        let needs = Some(kinds.collect());
        Self { needs, ..self }
    }

    /// `frame` is a function or a source file, without a line number, which any edit would change.
    pub fn at(self, frame: &str) -> Self {
        let frame = frame
            .replace("::", ".")
            .replace(|c: char| !c.is_alphanumeric() && !"._-/".contains(c), "");
        let frame = Some(frame).filter(|it| !it.is_empty());
        Self { frame, ..self }
    }

    /// The signature of a failed assertion. The words of a signature omit numbers and punctuation, and also match
    /// longer messages that contain them, so they could match a different assertion. A digest of the whole message is
    /// therefore added as the frame.
    pub fn of_assertion(message: &str) -> Self {
        let digest = String::from_iter(
            Sha256::digest(message)[..4]
                .iter()
                .map(|byte| format!("{byte:02x}")),
        );
        let signature = Self::new(IncidentKind::Assertion.name());
        signature.at(&format!("id-{digest}")).with_message(message)
    }

    /// The signature of a `function` that keeps failing with `error`, on all keys or only on some.
    pub fn of_stall(function: &str, is_of_keys: bool, error: &str) -> Self {
        let frame = if is_of_keys {
            &format!("{function}/{SOME_KEYS}")
        } else {
            function
        };
        Self::new(IncidentKind::NoRecovery.name())
            .at(frame)
            .with_message(error)
    }

    /// Whether this is a failure to recover that the frame of `bug` covers. Release 0.4.0 listed all that was stuck in
    /// one frame, as in `cas.set.some-keys`. One bug may also hit every key in one run, and only some in another.
    pub fn is_stall_within(&self, bug: &Self) -> bool {
        let Some((own, listed)) = self
            .frame
            .as_ref()
            .zip(bug.frame.as_ref())
            .filter(|_| self.is_stall())
        else {
            return false;
        };
        *listed == format!("{own}/{SOME_KEYS}")
            || bug.line.is_none()
                && listed
                    .split('.')
                    .any(|name| own.split('/').any(|part| part == name))
    }

    /// With the words of a log line, after its timestamp and level.
    pub fn with_line(self, line: &str) -> Self {
        self.with_words(readable_words(line, true))
    }

    /// With the words of a rule, a check or an assertion.
    pub fn with_message(self, message: &str) -> Self {
        self.with_words(readable_words(message, false))
    }

    fn with_words(self, words: String) -> Self {
        let line = Some(words).filter(|words| !constant_words(words).is_empty());
        Self { line, ..self }
    }

    /// The same cause with another symptom.
    pub fn showing_as(&self, symptom: &Self) -> Self {
        Self {
            what: symptom.what.clone(),
            frame: symptom.frame.clone(),
            line: symptom.line.clone(),
            ..self.clone()
        }
    }

    /// The symptom that names a bug, whichever was seen first. A lost write explains most others.
    pub fn leading(symptoms: &[Self]) -> Option<&Self> {
        (symptoms.iter()).min_by_key(|it| (it.what != LOST_WRITE, &it.what, &it.line))
    }

    /// Whether it is a crash whose words give no reason, such as an exit status or a runtime's closing line.
    pub fn lacks_reason(&self) -> bool {
        let mut anomalies = self.what.split('|');
        anomalies.any(|it| it == IncidentKind::Crash.name() || it == ANY)
            && self.line.as_deref().is_some_and(super::runtime::gives_no_reason)
    }

    /// Whether it has neither a reason nor a location, so that different crashes share it.
    pub fn is_vague(&self) -> bool {
        self.frame.is_none() && self.lacks_reason()
    }

    /// Whether a run shows it only by waiting for the recovery limit.
    pub fn is_stall(&self) -> bool {
        self.what == IncidentKind::NoRecovery.name()
    }

    /// Whether this kind of bug makes the system stop serving requests, or makes the run end early.
    pub fn stops_the_run(&self) -> bool {
        let kinds = [
            IncidentKind::Crash,
            IncidentKind::NoRecovery,
            IncidentKind::DataLost,
            IncidentKind::StateDiffers,
        ];
        kinds.iter().any(|kind| self.what == kind.name())
    }

    /// What broke, without its cause.
    pub fn symptom(&self) -> Self {
        Self {
            needs: None,
            file: None,
            sites: BTreeSet::new(),
            ..self.clone()
        }
    }
}

/// The kind of the fault with this label: its family, without the trigger and the rhythm.
pub fn fault_kind(label: &str) -> &str {
    match label.rsplit_once("-at-").map_or(label, |(plain, _)| plain) {
        "restart" | "crash-loop" | "kill-election" => "kill",
        "flap" => "partition",
        other => other,
    }
}

/// Whether a fault of the kind `fault` also does what one of the kind `other` does.
pub fn includes(fault: &str, other: &str) -> bool {
    fault == other || weaker(fault).is_some_and(|weaker| includes(weaker, other))
}

/// The kind of fault that does a part of what this one does.
pub fn weaker(kind: &str) -> Option<&'static str> {
    match kind {
        "torn-write" | "hold-fsync" => Some("power-failure"),
        "upgrade" | "downgrade" => Some("stop"),
        "power-failure" | "wipe" | "damage" | "stop" => Some("kill"),
        "kill" => Some("pause"),
        _ => None,
    }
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
        self.frame.iter().try_for_each(|frame| write!(f, " at {frame}"))?;
        if !self.sites.is_empty() {
            write!(f, " from {}", Vec::from_iter(self.sites.clone()).join("+"))?;
        }
        self.line.iter().try_for_each(|line| write!(f, ": {line}"))
    }
}

impl FromStr for Signature {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let malformed = || {
            format!(
                "`{text}` is not a signature: copy one from a report, or write WHAT [needs FAULT+FAULT] [in FILE] [at FRAME] [: WORDS]"
            )
        };
        let (head, line) = text.split_once(':').unwrap_or((text, ""));
        let words: Vec<&str> = head.split_whitespace().collect();
        let (what, rest) = words.split_first().ok_or_else(malformed)?;
        let what = Vec::from_iter(what.split('|').map(|it| Self::new(it).what)).join("|");
        let signature = Self::new(&what).with_words(line.trim().to_owned());
        let (signature, rest) = match rest {
            ["needs", "no", "fault", rest @ ..] => (signature.needing([]), rest),
            ["needs", faults, rest @ ..] => {
                let needs = Some(faults.split('+').map(str::to_owned).collect());
                (Self { needs, ..signature }, rest)
            }
            _ => (signature, rest),
        };
        let (signature, rest) = match rest {
            [rest @ .., "from", sites] => {
                let sites = sites.split('+').map(str::to_owned).collect();
                (Self { sites, ..signature }, rest)
            }
            _ => (signature, rest),
        };
        let (signature, rest) = match rest {
            [rest @ .., "at", frame] if frame.contains(char::is_alphabetic) => (signature.at(frame), rest),
            _ => (signature, rest),
        };
        match rest {
            // Without its line, the signature would accept more than was written.
            _ if text.contains(':') && signature.line.is_none() => Err(malformed()),
            [] => Ok(signature),
            ["in", file] => Ok(Self {
                file: Some((*file).to_owned()),
                ..signature
            }),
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
