//! Finds secrets, and replaces them before any text is quoted.
//!
//! A process knows the secrets of its environment, its command line and its system file, and learns others from the
//! forms in which logs hold them. Text of the system under test passes [`redact`] as it is read, and loses all of them.
//! Ordeal's own output passes [`redact_message`] or [`redact_file`] as it is written, and loses those that cannot be
//! mistaken for its own words and numbers.
//!
//! The values of operations are never changed before they are checked.

mod known;
mod patterns;
mod set;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::{LazyLock, OnceLock};

use parking_lot::{Mutex, MutexGuard};

pub use known::{STAND_IN, Text};
pub use patterns::{starts_key, suspects};
pub use set::Secrets;

/// The secrets that this process knows.
pub fn all_secrets() -> MutexGuard<'static, Secrets> {
    static ALL: LazyLock<Mutex<Secrets>> = LazyLock::new(|| {
        let mut secrets = Secrets::default();
        let variables = std::env::vars_os();
        secrets.add_variables(
            variables.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())),
        );
        Mutex::new(secrets)
    });
    ALL.lock()
}

/// The flags of the run that this process was given as a file.
static ADOPTED: OnceLock<Vec<String>> = OnceLock::new();

/// Treats `words` as a part of this process's command line.
pub fn adopt_arguments(words: Vec<String>) {
    ADOPTED.get_or_init(|| words);
    declare_arguments();
}

/// Remembers the secrets of this process's command line.
pub fn declare_arguments() {
    let words = std::env::args_os().skip(1).map(|it| format!(" {}", it.display()));
    let words = words.chain(ADOPTED.get().into_iter().flatten().map(|it| format!(" {it}")));
    let mut secrets = all_secrets();
    secrets.declare(&String::from_iter(words), Path::new(""));
    secrets.allow(&std::env::current_dir().unwrap_or_default().to_string_lossy());
}

/// Text of the system under test, without its secrets.
pub fn redact(text: &str) -> String {
    learn_and_replace(text, Text::Store)
}

/// Text for the terminal or a CI page, without its secrets.
pub fn redact_message(text: &str) -> String {
    learn_and_replace(text, Text::Prose)
}

fn learn_and_replace(text: &str, kind: Text) -> String {
    let mut secrets = all_secrets();
    text.lines().for_each(|line| secrets.learn(Path::new(""), line));
    secrets.replace(text, kind).into_owned()
}

/// The text of the results or the report at `path`, without its secrets.
pub(crate) fn redact_file(path: &Path, text: &str) -> String {
    let mut secrets = all_secrets();
    if path.extension().is_some_and(|it| it == "json") {
        text.lines().for_each(|line| secrets.learn(path, line));
    }
    secrets.replace_in_report(path, text)
}

/// The secrets that were replaced in some text.
pub(crate) fn seen() -> Vec<String> {
    let secrets = all_secrets();
    let seen = secrets.known().filter(|it| it.was_seen.get());
    seen.map(|it| it.value.clone()).collect()
}

/// `words` without those that redaction may have taken from a message.
pub fn without_secret_words(words: &str) -> String {
    let secrets = all_secrets();
    let plain = Vec::from_iter(
        secrets
            .known()
            .map(|it| &it.value)
            .filter(|it| !it.contains(char::is_numeric)),
    );
    let is_secret = |word: &&str| {
        plain.iter().any(|it| {
            it.split(|c: char| !c.is_alphabetic() && c != '_')
                .any(|it| it == *word)
        })
    };
    Vec::from_iter(words.split(' ').filter(|word| !is_secret(word))).join(" ")
}
