//! Errors in system files, with their line and a suggested correction.

use std::path::Path;

/// An error in a system file. It displays as one line.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SystemError(pub(super) String);

/// A validation error whose line has not been located yet.
#[derive(Debug)]
pub(super) struct Problem {
    /// The table that contains it, such as `operation.get`; empty for the top level.
    pub(super) section: String,
    /// A substring of the offending line.
    pub(super) needle: String,
    /// What is wrong.
    pub(super) message: String,
    /// The index of the operation's step, from 0.
    step: usize,
    /// Its line, if that is known without a search.
    line: Option<usize>,
}

impl Problem {
    pub(super) fn new(
        section: impl Into<String>,
        needle: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self {
            section: section.into(),
            needle: needle.into(),
            message: message.into(),
            step: 0,
            line: None,
        }
    }

    /// Sets the index of the operation's step, from 0.
    pub(super) fn in_step(self, step: usize) -> Self {
        Self { step, ..self }
    }

    pub(super) fn at_line(self, line: usize) -> Self {
        Self {
            line: Some(line),
            ..self
        }
    }

    /// Converts it to an error with its line number in `text`.
    pub(super) fn locate(self, path: &Path, text: &str) -> SystemError {
        let section = self.section.as_str();
        let begins = |line: &str| section_of(line).is_some_and(|name| name == section);
        // In a multi-step operation, only the steps have table headers.
        let goes_on = |line: &str| {
            let rest = section_of(line).and_then(|name| name.strip_prefix(section));
            rest.is_some_and(|rest| rest.starts_with('.'))
        };
        let start = match section {
            "" => Some(0),
            _ => text.lines().position(begins).or_else(|| {
                let mut headers = text.lines().enumerate().filter(|(_, line)| goes_on(line));
                headers.nth(self.step).map(|(number, _)| number)
            }),
        };
        let within = text.lines().enumerate().skip(start.unwrap_or(0));
        let found = within
            .clone()
            .find(|(_, line)| !line.trim_start().starts_with('#') && line.contains(&self.needle))
            .map(|(number, _)| number)
            .or(start)
            .map_or(0, |number| number + 1);
        let place = if section.is_empty() {
            String::new()
        } else {
            format!("[{section}]: ")
        };
        let line = self.line.unwrap_or(found);
        SystemError(format!("{}:{line}: {place}{}", path.display(), self.message))
    }
}

/// Converts a TOML error, adding its line, its table and a suggested correction.
pub(super) fn syntax(path: &Path, text: &str, error: &toml::de::Error) -> SystemError {
    let start = error.span().map(|span| span.start);
    let line = start.map_or(0, |start| text[..start].matches('\n').count() + 1);
    let section = text
        .lines()
        .take(line)
        .filter_map(section_of)
        .last()
        .map_or(String::new(), |name| format!("[{name}]: "));
    let message = error.message().trim().replace('\n', " ");
    let hint = suggestion(&message).map_or(String::new(), |meant| format!("; did you mean `{meant}`?"));
    SystemError(format!("{}:{line}: {section}{message}{hint}", path.display()))
}

/// The table's name, if the line is a table header.
fn section_of(line: &str) -> Option<&str> {
    let line = line.split('#').next().unwrap_or_default().trim();
    let inner = line.strip_prefix('[')?.strip_suffix(']')?;
    let inner = inner
        .strip_prefix('[')
        .and_then(|inner| inner.strip_suffix(']'))
        .unwrap_or(inner);
    let is_name = |c: char| c.is_ascii_alphanumeric() || "._- \"".contains(c);
    inner.chars().all(is_name).then_some(inner.trim())
}

/// Of the names that serde says it expected, the one nearest to what it found.
fn suggestion(message: &str) -> Option<String> {
    let (found, expected) = message.split_once("expected")?;
    let found = found.split('`').nth(1)?;
    let known: Vec<&str> = expected.split('`').skip(1).step_by(2).collect();
    nearest(found, known.iter().copied()).map(str::to_owned)
}

/// The name that `typed` was probably meant to be.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let distance = |name: &str| strsim::damerau_levenshtein(typed, name);
    known
        .into_iter()
        .map(|name| (distance(name), name))
        .filter(|(distance, name)| *distance <= 2.max(name.len() / 3) || name.starts_with(typed))
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_meant_is_the_nearest_name() {
        let known = ["path", "status", "within_s", "command"];
        for (typed, meant) in [
            ("within", Some("within_s")),
            ("staus", Some("status")),
            ("pth", Some("path")),
            ("comand", Some("command")),
            ("elephant", None),
        ] {
            assert_eq!(nearest(typed, known), meant, "{typed}");
        }
    }
}
