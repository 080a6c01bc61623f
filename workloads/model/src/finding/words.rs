//! The parts of messages and paths that are the same in every run.

/// The most words that are kept of a message. Later ones are mostly values.
const WORDS: usize = 14;
/// The words of timestamps, and log levels.
const NOISE: &str = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun UTC GMT AM PM \
                     INFO WARN WARNING ERROR FATAL";
pub const PANICKED: &str = "panicked at";
const NUMBER: &str = "N";
/// Stands for an id, an address or a path.
const VALUE: &str = "*";

/// A glob for a file and its numbered or randomly named siblings: `wal/*.log` for `wal/000a-17.log`.
pub fn file_pattern(path: &str) -> String {
    let path = Vec::from_iter(path.split('/').map(without_random_parts)).join("/");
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

/// A file's name with `*` for what looks like the work of `mkstemp` or its relatives, or like a UUID.
fn without_random_parts(name: &str) -> String {
    let (mut kept, mut previous) = (String::new(), "");
    for piece in name.split_inclusive(['.', '-']) {
        let word = piece.trim_end_matches(['.', '-']);
        let has = |first: fn(&u8) -> bool, second: fn(&u8) -> bool| {
            (word.as_bytes().windows(2)).any(|pair| first(&pair[0]) && second(&pair[1]))
        };
        let is_jumbled = has(u8::is_ascii_digit, u8::is_ascii_alphabetic)
            && (word.len() == 8 || !word.contains('_'))
            || word.len() == 6 && has(u8::is_ascii_alphanumeric, u8::is_ascii_uppercase);
        let is_added = !previous.is_empty() || name.ends_with(".tmp") || word.len() >= 20;
        let is_in_uuid = name.matches('-').count() >= 4
            && word.len() >= 4
            && word.bytes().all(|it| it.is_ascii_hexdigit());
        kept += match word.len() {
            9.. if word.starts_with("tmp") => "tmp*",
            6.. if previous == "tmp" || is_added && is_jumbled => "*",
            _ if is_in_uuid => "*",
            _ => word,
        };
        kept += &piece[word.len()..];
        previous = word;
    }
    kept
}

/// The tokens of a message, without the fields before `msg` and the name of a thread that panicked.
pub fn tokens(line: &str) -> impl Iterator<Item = &str> {
    let message = line.split_once("\"msg\":").map_or(line, |(_, message)| message);
    let message = message.find(PANICKED).map_or(message, |at| &message[at..]);
    message.split(|c: char| c.is_whitespace() || "\"'`=,()[]{}".contains(c))
}

pub fn is_variable(token: &str) -> bool {
    token.contains(|c: char| c == '/' || c.is_ascii_digit()) || token.contains(crate::secrets::STAND_IN)
}

fn words(token: &str) -> impl Iterator<Item = &str> {
    let words = token.split(|c: char| !c.is_alphabetic() && c != '_');
    words.filter(|word| word.len() > 1 && !NOISE.split(' ').any(|noise| noise == *word))
}

/// The form in which messages are compared: no numbers, times, ids, addresses or paths. Users' files hold signatures in
/// this form, so it must not change.
pub fn constant_words(line: &str) -> String {
    let constant = tokens(line).filter(|token| !is_variable(token));
    Vec::from_iter(constant.flat_map(words)).join(" ")
}

/// The first words of a message, with placeholders for what varies. A log line loses those of its prefix.
pub(super) fn readable_words(message: &str, is_log_line: bool) -> String {
    // An apostrophe would end the quotes around a signature in a shell.
    let message = message
        .replace("an't", "annot")
        .replace("won't", "will not")
        .replace("n't", " not");
    let mut kept = Vec::new();
    for token in tokens(&message) {
        if token == VALUE || is_variable(token) || without_random_parts(token) != token {
            let is_number = token
                .chars()
                .all(|c| c.is_ascii_digit() || "+-.:;%$#".contains(c));
            if kept
                .last()
                .map_or(!is_log_line, |last| ![NUMBER, VALUE].contains(last))
            {
                kept.push(if is_number { NUMBER } else { VALUE });
            }
        } else if ["a", "<", ">"].contains(&token) {
            kept.push(token);
        } else {
            kept.extend(words(token));
        }
    }
    kept.truncate(WORDS);
    kept.join(" ")
}

/// The file's name and the line in a token such as `src/wal.rs:12:5` or `/data/wal`.
pub fn named_file(token: &str) -> Option<(String, Option<u32>)> {
    let mut parts = token.rsplit('/').next()?.split(':');
    let name = file_pattern(parts.next()?.trim_end_matches(['.', ';']));
    let line = parts.next().and_then(|line| line.parse().ok());
    let is_file = token.contains('/') || line.is_some() && name.contains('.');
    (is_file && name.contains(char::is_alphabetic)).then_some((name, line))
}
