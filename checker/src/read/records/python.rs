//! Reads collections in the syntax that Python's `csv.writer` produces, such as `[('a', None)]`.

/// Rewrites a Python collection so that the EDN/JSON parser can read it: strings get double quotes, and `None`, `True`
/// and `False` become `nil`, `true` and `false`.
pub(super) fn to_json(cell: &str) -> String {
    let (mut json, mut rest) = (String::with_capacity(cell.len()), cell);
    while let Some(first) = rest.chars().next() {
        let begins_value = json.ends_with(['[', '(', '{', ',', ':', ' ']);
        let mut literals = [("None", "nil"), ("True", "true"), ("False", "false")].into_iter();
        let literal = literals.find_map(|(python, ours)| {
            let after = rest.strip_prefix(python)?;
            after
                .starts_with([']', ')', '}', ','])
                .then(|| (ours.to_owned(), after))
        });
        let quoted = rest.strip_prefix('b').unwrap_or(rest);
        match literal.or_else(|| string(quoted)).filter(|_| begins_value) {
            Some((text, after)) => {
                json += &text;
                rest = after;
            }
            None => {
                json.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
    }
    json
}

/// Parses the Python string literal at the start of `text`. Returns it in double quotes, with the remaining text.
fn string(text: &str) -> Option<(String, &str)> {
    let mut characters = text.chars();
    let quote = characters.next().filter(|first| matches!(first, '\'' | '"'))?;
    let mut json = String::from('"');
    loop {
        match characters.next()? {
            end if end == quote => return Some((json + "\"", characters.as_str())),
            '\\' => json.extend(['\\', characters.next()?]),
            '"' => json += "\\\"",
            other => json.push(other),
        }
    }
}
