//! Compares field names, ignoring case, spaces and punctuation.

/// The letters and digits of a name, in lower case.
pub(super) fn letters(name: &str) -> String {
    let letters = name.chars().filter(|letter| letter.is_alphanumeric());
    letters
        .take(40)
        .map(|letter| letter.to_ascii_lowercase())
        .collect()
}

/// Whether a field names the process, as `client` and `threadId` do.
pub(super) fn is_process(name: &str) -> bool {
    let name = letters(name);
    matches!(
        name.strip_suffix("id").unwrap_or(&name),
        "process" | "proc" | "p" | "client" | "thread" | "worker" | "session"
    ) || matches!(&*name, "tid" | "cid")
}
