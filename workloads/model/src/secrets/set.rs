//! Collects secrets from declarations, files and logs, and replaces them.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use regex_lite::{Captures, Regex};
use serde_json::{Deserializer, Value};

use super::known::{Known, STAND_IN, Text};
use super::patterns::{
    REFERENCE, after_hint, is_credential, is_mixed, is_program, looks_random, parts, patterns,
};

/// The most texts that are taken from logs, since each is searched for in every line.
const MOST_LEARNED: usize = 1000;
/// The most lines that are searched among those that differ only in words with digits. The patterns are slow.
const MOST_ALIKE: usize = 20;
/// A longer line is not searched for new secrets, and a longer value is remembered only word by word.
const LONGEST: usize = 4096;
/// A larger file that a declaration names is not read.
const LARGEST_FILE: u64 = 100_000;

/// The secrets that were seen so far.
#[derive(Debug, Clone, Default)]
pub struct Secrets {
    /// The longest first, so that a secret is replaced before any that is a part of it.
    known: BTreeMap<(Reverse<usize>, String), Known>,
    /// The params that are used as credentials. Their values are secrets, whatever their names.
    params: BTreeSet<String>,
    searches: BTreeMap<String, usize>,
    learned: usize,
}

impl Secrets {
    fn insert(&mut self, before: &str, value: &str) {
        if !value.is_empty() && value.len() <= LONGEST && !value.contains(STAND_IN) {
            let (phrase, number) = (format!("{before}{value}"), self.known.len());
            let entry = self.known.entry((Reverse(phrase.len()), phrase));
            entry.or_insert_with(|| Known::new(before, value, number));
        }
    }

    /// Remembers a secret as it is written, without its escapes, and in base64 and hex.
    pub fn add(&mut self, written: &str) {
        let unescaped: String = serde_json::from_str(&format!("\"{written}\"")).unwrap_or_default();
        let decoded = percent_encoding::percent_decode_str(written).decode_utf8_lossy();
        for value in BTreeSet::from([written, &unescaped, &decoded]) {
            self.insert("", value);
            // The lines of a key may be logged one by one.
            value
                .lines()
                .filter(|it| looks_random(it))
                .for_each(|it| self.insert("", it));
            // Within a longer text, base64 has three forms, whose first and last characters depend on the neighbours.
            let base64 = [0, 1, 2].map(|shift| {
                let encoded = BASE64_STANDARD_NO_PAD.encode(" ".repeat(shift) + value);
                let own = encoded.get([0, 2, 3][shift]..(shift + value.len()) * 4 / 3);
                own.unwrap_or_default().to_owned()
            });
            let hex = String::from_iter(value.bytes().map(|it| format!("{it:02x}")));
            for encoded in base64
                .iter()
                .chain([&hex])
                .filter(|it| it.len() >= 7 && !written.contains(STAND_IN))
            {
                self.insert("", encoded);
            }
        }
    }

    /// Remembers the credentials in environment variables, which programs may log.
    pub(super) fn add_variables(&mut self, variables: impl Iterator<Item = (String, String)>) {
        for (name, value) in variables {
            let line = format!("{name}={}", Value::from(value));
            if after_hint(&line).is_some() {
                self.extract(Path::new(""), &line);
            }
        }
    }

    /// Remembers the secrets in a system file or a command line, and in the files that it names from `folder`.
    pub fn declare(&mut self, text: &str, folder: &Path) {
        self.extract(Path::new(""), text);
        let words = text.split(|c: char| c.is_whitespace() || "=:;,'\"()<>|&".contains(c));
        for word in BTreeSet::from_iter(words.filter(|it| !it.ends_with(".jsonl"))) {
            let path = folder.join(word.trim_start_matches("{here}/"));
            if path
                .metadata()
                .is_ok_and(|it| it.is_file() && it.len() <= LARGEST_FILE)
            {
                let text = fs::read_to_string(&path).unwrap_or_default();
                let hinted = text.split_inclusive('\n').filter(|it| after_hint(it).is_some());
                self.extract(&path, &String::from_iter(hinted));
                self.add_file(&path, &text);
                self.allow(word);
            }
        }
    }

    /// Returns whether a whole file is a secret, and if so remembers it. `text` is empty for a binary file.
    pub fn add_file(&mut self, path: &Path, text: &str) -> bool {
        let is_secret = is_credential(path, text);
        if is_secret {
            self.extract(path, text);
            self.add(text.trim());
            let words = text.split(|c: char| c.is_whitespace() || "=:,'\"".contains(c));
            words
                .filter(|it| looks_random(it))
                .for_each(|it| self.insert("", it));
        }
        is_secret
    }

    /// Replaces the values that the text of the file `path` marks as credentials, and remembers them.
    pub fn extract(&mut self, path: &Path, text: &str) -> String {
        let is_program = is_program(path);
        let mut text = text.to_owned();
        for (pattern, is_secret) in patterns(is_program) {
            text = self.extract_matches(pattern, is_secret, &text, is_program);
        }
        for name in self
            .params
            .clone()
            .iter()
            .filter(|name| !name.is_empty() && !is_program)
        {
            let param = format!(r#"[\s.,{{"'=]{name}(?: *= *["']([^"'\n]+)|=([^\s"']+))"#);
            text = self.extract_matches(
                &Regex::new(&param).expect("a valid pattern"),
                |_| true,
                &text,
                false,
            );
        }
        text
    }

    /// Replaces the first group of each match. If that is a placeholder, its param is remembered instead.
    fn extract_matches(
        &mut self,
        pattern: &Regex,
        is_secret: fn(&str) -> bool,
        text: &str,
        is_program: bool,
    ) -> String {
        let replace = |found: &Captures<'_>| {
            let ((before, value), mut replaced) = (parts(found), found[0].to_owned());
            if let Some(reference) = REFERENCE.captures(value) {
                let name = reference.get(1).filter(|_| !is_program);
                self.params.extend(name.map(|it| it.as_str().to_owned()));
            } else if is_secret(value) {
                self.add(value);
                self.insert(before, value);
                replaced.replace_range(before.len()..before.len() + value.len(), STAND_IN);
            }
            replaced
        };
        pattern.replace_all(text, replace).into_owned()
    }

    /// Remembers the credentials in a line of the file `path`, such as a log.
    pub fn learn(&mut self, path: &Path, line: &str) {
        if line.len() > LONGEST || self.learned >= MOST_LEARNED || after_hint(line).is_none() {
            return;
        }
        let line = self.replace(line, Text::Markup);
        let words = after_hint(&line)
            .unwrap_or_default()
            .split(|c: char| !c.is_alphanumeric());
        let shape = words.filter(|it| !it.contains(char::is_numeric)).collect();
        let searches = self.searches.entry(shape).or_default();
        *searches += 1;
        if *searches > MOST_ALIKE {
            return;
        }
        let count = self.known.len();
        for (pattern, is_secret) in patterns(is_program(path)) {
            for (before, value) in pattern.captures_iter(&line).map(|it| parts(&it)) {
                // The token of a lock is data, which the history must keep.
                let is_data = before.starts_with("token") && !looks_random(value);
                if is_secret(value) && !is_data && !REFERENCE.is_match(value) {
                    // The value alone may be an ordinary word, as in `password: expired`.
                    self.insert(before, value);
                    self.insert(
                        "",
                        if is_mixed(value) && value.len() >= 6 || looks_random(value) {
                            value
                        } else {
                            ""
                        },
                    );
                }
            }
        }
        self.learned += self.known.len() - count;
    }

    /// Remembers a [suspect](super::suspects) in a line of the file `path`, unless it looks like the name of a
    /// setting or a function.
    pub fn suspect(&mut self, path: &Path, line: &str, word: &str) {
        let is_code = is_program(path) && (word.contains('.') || line.contains(&format!("{word}(")));
        if !is_code
            && self.learned < MOST_LEARNED
            && (looks_random(word) || word.chars().all(char::is_alphanumeric))
        {
            let count = self.known.len();
            self.insert("", word);
            self.learned += self.known.len() - count;
        }
    }

    /// Keeps the secrets that are part of `name`, a path or a system's name, where Ordeal refers to it.
    pub fn allow(&mut self, name: &str) {
        let within = self
            .known
            .iter_mut()
            .filter(|((_, phrase), _)| name.contains(phrase));
        within.for_each(|(_, known)| known.reach = Text::Store);
    }

    pub(super) fn known(&self) -> impl Iterator<Item = &Known> {
        self.known.values()
    }

    /// Whether a line of a file that cannot be edited has a secret. An executable contains almost every plain word.
    pub fn occur_in(&self, line: &str, is_executable: bool) -> bool {
        let mut counted = self.known().filter(|it| !is_executable || !it.is_plain());
        counted.any(|it| matches!(it.replace(line.into(), Text::Markup), Cow::Owned(_)))
    }

    pub fn replace<'a>(&self, text: &'a str, kind: Text) -> Cow<'a, str> {
        self.known().fold(text.into(), |text, it| it.replace(text, kind))
    }

    /// Like [`Self::replace`], but changes only the strings of a line of JSON. The names of fields are never prose.
    pub fn replace_in_json(&self, line: &str, kind: Text) -> String {
        let (mut replaced, mut rest) = (String::new(), line);
        if matches!(self.replace(line, kind), Cow::Borrowed(_)) {
            return line.to_owned();
        }
        while let Some(start) = rest.find('"') {
            let mut strings = Deserializer::from_str(&rest[start..]).into_iter::<String>();
            let Some(Ok(string)) = strings.next() else {
                return replaced + &self.replace(rest, kind);
            };
            replaced += &rest[..start];
            rest = &rest[start + strings.byte_offset()..];
            let kind = if rest.starts_with(':') {
                kind.max(Text::Markup)
            } else {
                kind
            };
            replaced += &Value::from(self.replace(&string, kind)).to_string();
        }
        replaced + rest
    }

    /// Replaces the secrets in whole lines of the results or the report at `path`.
    pub fn replace_in_report(&self, path: &Path, text: &str) -> String {
        match path.extension().and_then(|it| it.to_str()) {
            Some("json") => text
                .split_inclusive('\n')
                .map(|line| self.replace_in_json(line, Text::Prose))
                .collect(),
            Some("md") => self.replace(text, Text::Prose).into_owned(),
            _ => self.replace(text, Text::Markup).into_owned(),
        }
    }
}
