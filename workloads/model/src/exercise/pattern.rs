//! Templates of requests, such as `EXPIRE {key} {0|90000}`.
//!
//! Drawing makes the choices. It leaves `{prefix}`, `{id}`, `{blob:SIZE}` and `{base64:TEXT}` for [`render`], so that a request
//! stays short and can be repeated on other keys.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::keys::Owner;

/// The templates that each placeholder stands for.
pub type ValueSets = BTreeMap<String, Vec<String>>;

/// The first values are the most frequent, so that requests meet.
const BUILT_IN: [(&str, &str); 3] = [
    ("word", "{a|a|a|a|a|b|b|c}"),
    ("number", "{1|1|2|0|-1|3|{10|1000|9223372036854775807}}"),
    (
        "blob",
        "{{blob:70}|{blob:300}|{{blob:1000}|{blob:5000}|{{blob:9000}|{blob:70000}}}}",
    ),
];
const DEEPEST: usize = 32;
const LARGEST_BLOB: usize = 16 << 20;
/// The maximum size in bytes of a list of templates, after every reference to a set of values is expanded.
const LARGEST_EXPANSION: usize = 1 << 20;
/// The maximum size in bytes of a request as sent. `MOST_ENCODINGS` limits the number of its blobs and base64 parts.
const LARGEST_REQUEST: usize = 64 << 20;
const MOST_ENCODINGS: usize = 1000;

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Text(String),
    Key,
    Prefix,
    Choice(Vec<Pattern>),
    /// Literal braces, with this text after the first.
    Braces(&'static str, Pattern),
}

/// Splits `text` at its first `wanted` that is neither escaped nor inside braces.
fn split_at(text: &str, wanted: char) -> Option<(&str, &str)> {
    let (mut depth, mut letters) = (0, text.char_indices());
    while let Some((at, letter)) = letters.next() {
        match letter {
            _ if letter == wanted && depth == 0 => return Some((&text[..at], &text[at + 1..])),
            '\\' => _ = letters.next(),
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
    }
    None
}

fn is_name(text: &str) -> bool {
    text.starts_with(char::is_alphabetic) && text.chars().all(|it| it.is_alphanumeric() || it == '_')
}

/// Parses templates, and limits the total size of all the templates that it parses.
pub struct Parser {
    values: ValueSets,
    /// How many more bytes may be parsed before the total exceeds `LARGEST_EXPANSION`.
    room: usize,
}

impl Parser {
    pub fn new(values: ValueSets) -> Self {
        Self {
            values,
            room: LARGEST_EXPANSION,
        }
    }

    pub fn parse(&mut self, text: &str) -> Result<Pattern, String> {
        let mut parse = || {
            self.spend(text)?;
            let pattern = self.nested(text, 0)?;
            check_size(&pattern.largest()).map(|()| pattern)
        };
        parse().map_err(|why| format!("`{text:.200}`: {why}"))
    }

    fn spend(&mut self, text: &str) -> Result<(), String> {
        self.room = self.room.checked_sub(text.len() + 1).ok_or_else(|| {
            format!(
                "the templates exceed {} MiB with their `values` written out; use fewer levels of `values`, or {{blob:SIZE}}",
                LARGEST_EXPANSION >> 20
            )
        })?;
        Ok(())
    }

    fn nested(&mut self, mut text: &str, depth: usize) -> Result<Pattern, String> {
        if depth > DEEPEST {
            return Err("it is nested too deeply; does a set of `values` contain itself?".to_owned());
        }
        if split_at(text, '}').is_some() {
            return Err("a } was never opened; write \\} for a single brace".to_owned());
        }
        let plain = |text: &str| Part::Text(text.replace("\\|", "|").replace("\\{", "{").replace("\\}", "}"));
        let mut parts = Vec::new();
        while let Some((before, rest)) = split_at(text, '{') {
            let (inner, rest) =
                split_at(rest, '}').ok_or("a { is never closed; write \\{ for a single brace")?;
            parts.extend([plain(before), self.group(inner, depth + 1)?]);
            text = rest;
        }
        parts.push(plain(text));
        Ok(Pattern(parts))
    }

    fn choice(&mut self, options: &[&str], depth: usize) -> Result<Part, String> {
        let options = options.iter().map(|it| self.nested(it, depth));
        options.collect::<Result<_, _>>().map(Part::Choice)
    }

    /// Resolves the placeholder `{name}`, normally to a choice among the values in the set of that name.
    fn set(&mut self, name: &str, depth: usize) -> Result<Part, String> {
        let set = match (self.values.get(name), BUILT_IN.iter().find(|it| it.0 == name)) {
            (Some(set), _) if set.is_empty() => return Err(format!("`values.{name:.100}` is empty")),
            (Some(set), _) => set.clone(),
            (None, Some(set)) => vec![set.1.to_owned()],
            (None, None) if name == "id" => return Ok(Part::Text("{id}".to_owned())),
            (None, None) => {
                return Err(format!(
                    "unknown placeholder {{{name:.100}}}; use key, prefix, id, word, number or blob, or define `values.{name:.100}`"
                ));
            }
        };
        set.iter().try_for_each(|it| self.spend(it))?;
        self.choice(&Vec::from_iter(set.iter().map(String::as_str)), depth)
    }

    fn group(&mut self, inner: &str, depth: usize) -> Result<Part, String> {
        let (mut options, mut last) = (Vec::new(), inner);
        while let Some((option, rest)) = split_at(last, '|') {
            options.push(option);
            last = rest;
        }
        options.push(last);
        let (label, text) = match options[..] {
            [name, "base64"] if is_name(name) => {
                return Ok(Part::Braces(
                    "base64:",
                    self.nested(&format!("{{{name}}}"), depth)?,
                ));
            }
            [text, "base64"] => ("base64:", text),
            [_, _, ..] => return self.choice(&options, depth),
            ["key"] => return Ok(Part::Key),
            ["prefix"] => return Ok(Part::Prefix),
            [name] if is_name(name) => return self.set(name, depth),
            // Doubled braces are single ones, as in the rest of a system file.
            _ => match inner.strip_prefix('{').and_then(|it| split_at(it, '}')) {
                Some((doubled, "")) => ("", doubled),
                _ => ("", inner),
            },
        };
        Ok(Part::Braces(label, self.nested(text, depth)?))
    }
}

impl Pattern {
    /// Generates the request that would be largest once rendered for sending.
    fn largest(&self) -> String {
        let largest = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Key | Part::Prefix => "{prefix}".to_owned(),
            Part::Choice(options) if options.len() == 1 => options[0].largest(),
            Part::Choice(options) => {
                let all = options.iter().map(Self::largest);
                all.max_by_key(|it| rendered_size(it)).unwrap_or_default()
            }
            Part::Braces(label, inner) => format!("{{{label}{}}}", inner.largest()),
        };
        self.0.iter().map(largest).collect()
    }

    /// A request whose keys are drawn from the numbers in `keys`.
    pub fn draw(&self, keys: &[usize], random: &mut ChaCha12Rng) -> String {
        let draw = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Key => format!("{{prefix}}{}", keys[random.random_range(0..keys.len())]),
            Part::Prefix => "{prefix}".to_owned(),
            Part::Choice(options) => options[random.random_range(0..options.len())].draw(keys, random),
            Part::Braces(label, inner) => format!("{{{label}{}}}", inner.draw(keys, random)),
        };
        self.0.iter().map(draw).collect()
    }

    /// The request for one key, with the same choices every time.
    pub fn for_key(&self, key: usize) -> String {
        self.draw(&[key], &mut ChaCha12Rng::seed_from_u64(0))
    }

    pub fn has_key(&self) -> bool {
        self.has(|part| matches!(part, Part::Key))
    }

    pub(super) fn has_prefix(&self) -> bool {
        self.has(|part| matches!(part, Part::Key | Part::Prefix))
    }

    fn has(&self, wanted: fn(&Part) -> bool) -> bool {
        self.0.iter().any(|part| match part {
            Part::Choice(options) => options.iter().any(|it| it.has(wanted)),
            Part::Braces(_, inner) => inner.has(wanted),
            _ => wanted(part),
        })
    }

    /// The short words that occur in every request generated from this pattern.
    pub(super) fn words(&self) -> BTreeSet<String> {
        let words = |part: &Part| match part {
            Part::Text(text) => {
                let all = text.split(|it: char| !it.is_alphanumeric());
                all.filter(|it| it.len() <= 40 && is_name(it))
                    .map(str::to_owned)
                    .collect()
            }
            Part::Braces(_, inner) => inner.words(),
            _ => BTreeSet::new(),
        };
        self.0.iter().flat_map(words).collect()
    }

    /// Its words before the first placeholder, and `more` of the later ones: `XGROUP-CREATE`.
    pub(super) fn name(&self, more: usize) -> String {
        let mut texts = self.0.iter().filter_map(|part| match part {
            Part::Text(text) => Some(
                text.split(|it: char| !it.is_alphanumeric())
                    .filter(|it| it.len() > 1 && is_name(it)),
            ),
            _ => None,
        });
        let first = texts.next().into_iter().flatten().take(6);
        match Vec::from_iter(first.chain(texts.flatten().take(more))) {
            words if words.is_empty() => "request".to_owned(),
            words => format!("{:.200}", words.join("-")),
        }
    }
}

/// The approximate size in bytes of a generated request after [`render`] has expanded it.
pub fn rendered_size(text: &str) -> usize {
    // `open` has one entry per unclosed brace: the offset just after it, and the rendered size up to it.
    let (mut open, mut size) = (Vec::new(), 0_usize);
    for (at, byte) in text.bytes().enumerate() {
        if byte == b'{' {
            open.push((at + 1, size));
        } else if byte == b'}'
            && let Some((start, before)) = open.pop()
        {
            let inner = &text[start..at];
            if let Some(blob) = inner.strip_prefix("blob:") {
                size = before.saturating_add(blob.parse().unwrap_or(0).min(LARGEST_BLOB));
            } else if inner.starts_with("base64:") {
                size = size.saturating_add((size - before) / 3);
            }
        }
        size = size.saturating_add(1);
    }
    size
}

/// Returns an error if a generated request is too large to send, or has too many encoded parts.
pub(super) fn check_size(text: &str) -> Result<(), String> {
    if !text.contains("{b") && text.len() <= LARGEST_REQUEST {
        Ok(())
    } else if text.matches("{blob:").count() + text.matches("{base64:").count() > MOST_ENCODINGS {
        Err(format!(
            "a request may have at most {MOST_ENCODINGS} blobs and base64 parts"
        ))
    } else if rendered_size(text) > LARGEST_REQUEST {
        Err(format!(
            "a request may have at most {} MiB; use smaller blobs",
            LARGEST_REQUEST >> 20
        ))
    } else {
        Ok(())
    }
}

/// A drawn request as it is sent.
pub fn render(text: &str, prefix: &str) -> String {
    let blob = |size: &str| {
        let size = size.parse::<usize>().unwrap_or(0).min(LARGEST_BLOB);
        let letter = |at: usize| char::from(b'A' + ((at as u64).pow(2) % 8191 % 26) as u8);
        String::from_iter((size..2 * size).map(letter))
    };
    let id = Owner::of(prefix).map_or(0, |it| it.round * 100_000 + it.sequence);
    let text = replace(
        text.replace("{prefix}", prefix).replace("{id}", &id.to_string()),
        "{blob:",
        blob,
    );
    replace(text, "{base64:", |inner| STANDARD.encode(inner))
}

fn replace(mut text: String, opening: &str, with: impl Fn(&str) -> String) -> String {
    while let Some((before, rest)) = text.rsplit_once(opening)
        && let Some((inner, after)) = split_at(rest, '}')
    {
        text = format!("{before}{}{after}", with(inner));
    }
    text
}
