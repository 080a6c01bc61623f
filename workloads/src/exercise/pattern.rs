//! Templates of requests, such as `EXPIRE {key} {0|90000}`.
//!
//! Drawing makes the choices. It leaves `{prefix}`, `{id}`, `{blob:SIZE}` and `{base64:TEXT}` for [`render`], so that a request
//! stays short and can be repeated on other keys.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::keys::Owner;

/// The templates that each placeholder stands for.
pub(crate) type ValueSets = BTreeMap<String, Vec<String>>;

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

#[derive(Debug, Clone, Default)]
pub(crate) struct Pattern(Vec<Part>);

#[derive(Debug, Clone)]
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

impl Pattern {
    pub(crate) fn parse(text: &str, values: &ValueSets) -> Result<Self, String> {
        Self::nested(text, values, 0).map_err(|why| format!("`{text:.200}`: {why}"))
    }

    fn nested(mut text: &str, values: &ValueSets, depth: usize) -> Result<Self, String> {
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
            parts.extend([plain(before), Self::group(inner, values, depth + 1)?]);
            text = rest;
        }
        parts.push(plain(text));
        Ok(Self(parts))
    }

    fn group(inner: &str, values: &ValueSets, depth: usize) -> Result<Part, String> {
        let parse = |text: &str| Self::nested(text, values, depth);
        let choice = |all: &[&str]| {
            all.iter()
                .map(|it| parse(it))
                .collect::<Result<_, _>>()
                .map(Part::Choice)
        };
        let (mut options, mut last) = (Vec::new(), inner);
        while let Some((option, rest)) = split_at(last, '|') {
            options.push(option);
            last = rest;
        }
        options.push(last);
        match options[..] {
            [name, "base64"] if is_name(name) => Ok(Part::Braces("base64:", parse(&format!("{{{name}}}"))?)),
            [text, "base64"] => Ok(Part::Braces("base64:", parse(text)?)),
            [_, _, ..] => choice(&options),
            ["key"] => Ok(Part::Key),
            ["prefix"] => Ok(Part::Prefix),
            [name] if is_name(name) => match (values.get(name), BUILT_IN.iter().find(|it| it.0 == name)) {
                (Some(set), _) if set.is_empty() => Err(format!("`values.{name}` is empty")),
                (Some(set), _) => choice(&Vec::from_iter(set.iter().map(String::as_str))),
                (None, Some(set)) => choice(&[set.1]),
                (None, None) if name == "id" => Ok(Part::Text("{id}".to_owned())),
                (None, None) => Err(format!(
                    "unknown placeholder {{{name}}}; use key, prefix, id, word, number or blob, or define `values.{name}`"
                )),
            },
            // Doubled braces are single ones, as in the rest of a system file.
            _ => match inner.strip_prefix('{').and_then(|it| split_at(it, '}')) {
                Some((doubled, "")) => Ok(Part::Braces("", parse(doubled)?)),
                _ => Ok(Part::Braces("", parse(inner)?)),
            },
        }
    }

    /// A request whose keys are drawn from the numbers in `keys`.
    pub(crate) fn draw(&self, keys: &[usize], random: &mut ChaCha12Rng) -> String {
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
    pub(crate) fn for_key(&self, key: usize) -> String {
        self.draw(&[key], &mut ChaCha12Rng::seed_from_u64(0))
    }

    pub(crate) fn has_key(&self) -> bool {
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
            words => words.join("-"),
        }
    }
}

/// A drawn request as it is sent.
pub(crate) fn render(text: &str, prefix: &str) -> String {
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
