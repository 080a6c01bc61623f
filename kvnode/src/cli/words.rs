//! Splits a line of the client's prompt into a command and its arguments.
//!
//! Values are often JSON, so the rules differ from a shell's. There are no escapes, and double quotes are removed only
//! if they enclose a whole argument. The value of `set` and `append` is the rest of the line.

/// The command and its arguments. `set KEY=VALUE` becomes `set`, `KEY`, `VALUE`.
pub(super) fn words(line: &str) -> Vec<String> {
    let (command, mut rest) = first_word(line.trim_ascii());
    if let ("set", Some((key, value))) = (command, assignment(rest)) {
        return [command, key, unquoted(value)].map(str::to_owned).into();
    }
    let mut words = Vec::from_iter((!command.is_empty()).then(|| command.to_owned()));
    while !rest.is_empty() {
        let is_value = matches!(command, "set" | "append") && words.len() == 2;
        let (word, after) = if is_value {
            (unquoted(rest), "")
        } else {
            first_word(rest)
        };
        words.push(word.to_owned());
        rest = after;
    }
    words
}

fn is_space(letter: char) -> bool {
    letter.is_ascii_whitespace()
}

/// The first argument and the text after it.
fn first_word(text: &str) -> (&str, &str) {
    let split = quoted(text, is_space).or_else(|| text.split_once(is_space));
    let (word, rest) = split.unwrap_or((text, ""));
    (word, rest.trim_ascii_start())
}

/// Splits `text` into a leading quoted string, without its quotes, and the rest. The closing quote is the first one
/// that ends the text or precedes a separator. Returns `None` if either quote is missing.
fn quoted(text: &str, is_separator: impl Fn(char) -> bool) -> Option<(&str, &str)> {
    let text = text.strip_prefix('"')?;
    let mut splits = text
        .match_indices('"')
        .map(|(at, _)| (&text[..at], &text[at + 1..]));
    splits.find(|(_, rest)| rest.chars().next().is_none_or(&is_separator))
}

fn unquoted(text: &str) -> &str {
    match quoted(text, is_space) {
        Some((inside, "")) => inside,
        _ => text,
    }
}

/// The key and the value of `KEY=VALUE`, `"KEY"=VALUE` or `KEY = VALUE`.
fn assignment(text: &str) -> Option<(&str, &str)> {
    let (key, rest) = match quoted(text, |letter| letter == '=' || is_space(letter)) {
        Some(split) => split,
        None => text.split_at(text.find(|letter| letter == '=' || is_space(letter))?),
    };
    let spaced = || {
        rest.trim_ascii_start()
            .strip_prefix("= ")
            .map(str::trim_ascii_start)
    };
    Some((key, rest.strip_prefix('=').or_else(spaced)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_kept_as_typed() {
        for (line, expected) in [
            (r#"set j={"a":"b"}"#, &["set", "j", r#"{"a":"b"}"#][..]),
            (r#"set j {"a": "b  c"}"#, &["set", "j", r#"{"a": "b  c"}"#]),
            ("set greeting=hello world", &["set", "greeting", "hello world"]),
            ("set greeting = hello", &["set", "greeting", "hello"]),
            ("set url http://h/?a=b", &["set", "url", "http://h/?a=b"]),
            ("set k=a=b\r", &["set", "k", "a=b"]),
            ("set k=", &["set", "k", ""]),
            ("set k =", &["set", "k", "="]),
            (r#"set k "a" or "b""#, &["set", "k", r#""a" or "b""#]),
            (r#"set k "open"#, &["set", "k", r#""open"#]),
            (r#"set k 5" C:\dir"#, &["set", "k", r#"5" C:\dir"#]),
            ("append k é ü", &["append", "k", "é ü"]),
            (r#"cas j {"a":1} ["b"]"#, &["cas", "j", r#"{"a":1}"#, r#"["b"]"#]),
        ] {
            assert_eq!(words(line), expected, "{line}");
        }
    }

    #[test]
    fn quotes_around_a_whole_argument_are_removed() {
        for (line, expected) in [
            (r#"set k=" a b ""#, &["set", "k", " a b "][..]),
            (r#"set "a=b" c"#, &["set", "a=b", "c"]),
            (r#"set "a b"=c"#, &["set", "a b", "c"]),
            (r#"set k ""text"""#, &["set", "k", r#""text""#]),
            (r#"cas k "{"a": 1}" """#, &["cas", "k", r#"{"a": 1}"#, ""]),
            ("  ", &[]),
        ] {
            assert_eq!(words(line), expected, "{line}");
        }
    }
}
