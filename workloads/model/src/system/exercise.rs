//! The `[exercise]` table: a system's requests, and how to dump its state.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use nemesis::Span;
use serde::Deserialize;

use super::problem::Problem;
use super::{Body, Call, DriverKind, Method, System, Template, check};
use crate::exercise::{DUMP, EXERCISE, Parser, Pattern, REQUEST, ValueSets};

/// The fields are documented in `docs/schema/system.schema.json`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExerciseTable {
    pub requests: RequestSource,
    #[serde(default)]
    pub start: Vec<String>,
    #[serde(default)]
    pub clear: Vec<String>,
    #[serde(default)]
    pub except: Vec<String>,
    #[serde(default)]
    values: ValueSets,
    #[serde(default)]
    pub headers: BTreeMap<String, Template>,
    pub dump: Option<DumpSource>,
    pub position: Option<String>,
    #[serde(default)]
    pub ignore: Vec<String>,
    #[serde(default)]
    pub unordered: Vec<String>,
    pub settle: Option<Span>,
    pub sequences: Option<NonZeroU16>,
    pub faults: Option<Vec<String>>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "`requests` must be a list of strings, or a table with `shell`"
)]
pub enum RequestSource {
    Listed(Vec<String>),
    Printed { shell: Template },
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DumpSource {
    Shell(Template),
    Requests(BTreeMap<String, String>),
}

impl ExerciseTable {
    /// Returns a function that parses a request template and checks that the system's driver can send the request.
    pub fn parser(
        &self,
        system: &System,
        nodes: usize,
        is_program: bool,
    ) -> impl FnMut(&str) -> Result<Pattern, String> + use<> {
        let mut values = ValueSets::from([("nodes".to_owned(), vec![nodes.to_string()])]);
        values.extend(
            system
                .params
                .iter()
                .map(|(name, it)| (name.clone(), vec![it.clone()])),
        );
        values.extend(self.values.clone());
        let (mut parser, driver) = (Parser::new(values), system.driver);
        move |text| {
            let pattern = parser.parse(text)?;
            if !is_program {
                call_of(driver, &pattern.for_key(1)).map_err(|why| format!("`{text:.200}`: {why}"))?;
            }
            Ok(pattern)
        }
    }

    pub(super) fn check(&self, system: &System, is_program: bool, has_replica: bool) -> Result<(), Problem> {
        let fail = |needle: &str, message: &str| Err(Problem::new(EXERCISE, needle, message));
        let lists = |f: &str| is_program && system.operation.contains_key(f);
        let params = Vec::from_iter(system.params.keys().map(String::as_str));
        let check_shell = |shell: &Template| {
            check::known(
                EXERCISE,
                shell,
                &[&["node", "address", "port", "here", "prefix"], &params],
            )
        };
        self.headers
            .values()
            .try_for_each(|it| check::known(EXERCISE, it, &[&params]))?;
        let mut texts = Vec::from_iter(self.start.iter().chain(&self.clear));
        match &self.requests {
            _ if is_program && !lists(REQUEST) => {
                return fail("", "list `request` in `operations` of [client]");
            }
            RequestSource::Listed(list) if list.is_empty() => return fail("requests", "`requests` is empty"),
            RequestSource::Listed(list) => texts.extend(list),
            RequestSource::Printed { shell } => check_shell(shell)?,
        }
        match &self.dump {
            Some(DumpSource::Shell(shell)) => check_shell(shell)?,
            Some(DumpSource::Requests(requests)) => texts.extend(requests.values()),
            None if has_replica || lists(DUMP) => {}
            None => {
                return fail(
                    "",
                    "say how to read a node's state: add `dump = { shell = \"...\" }`, or [replica]",
                );
            }
        }
        if self.position.as_ref().is_some_and(|it| !it.starts_with('/')) {
            return fail(
                "position",
                "`position` must be a path in the dump, such as \"/index\"",
            );
        }
        let mut parse = self.parser(system, 1, is_program);
        texts.into_iter().try_for_each(|text| match parse(text) {
            Ok(_) => Ok(()),
            Err(why) => fail(text.lines().next().unwrap_or_default(), &why),
        })
    }
}

/// A request of `[exercise]`, as a driver sends it.
pub struct ExerciseCall {
    pub call: Call,
    /// The HTTP method to send instead of the one in `call`, whose [`Method`] type can represent only four methods.
    pub method: Option<reqwest::Method>,
}

/// What a driver sends for a request.
pub fn call_of(driver: DriverKind, text: &str) -> Result<ExerciseCall, &'static str> {
    const HTTP: &str =
        "write METHOD /PATH, and then any body; the method is in upper case, such as GET or PATCH";
    let command = |words| ExerciseCall {
        call: Call::Command(words),
        method: None,
    };
    match driver {
        _ if !driver.is_native() => {
            let (method, rest) = text.trim().split_once(" /").ok_or(HTTP)?;
            let (path, body) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            let is_json = body.trim_start().starts_with(['{', '[']);
            let method = Some(method.trim()).filter(|it| !it.contains(char::is_lowercase));
            let method = method.and_then(|it| it.parse().ok()).ok_or(HTTP)?;
            let call = Call::Http {
                method: Method::Get,
                path: format!("/{path}"),
                query: Vec::new(),
                headers: Vec::from_iter(
                    is_json.then(|| ("Content-Type".to_owned(), "application/json".to_owned())),
                ),
                body: (!body.is_empty()).then(|| Body::Text(body.to_owned())),
            };
            Ok(ExerciseCall {
                call,
                method: Some(method),
            })
        }
        DriverKind::Postgres => Ok(command(vec![text.to_owned()])),
        _ => {
            let (mut words, mut rest) = (Vec::new(), text.trim());
            while let Some(first) = rest.chars().next() {
                let (word, after) = match first {
                    '\'' | '"' => rest[1..].split_once(first).ok_or("a quote is never closed")?,
                    _ => rest.split_once(char::is_whitespace).unwrap_or((rest, "")),
                };
                words.push(word.to_owned());
                rest = after.trim_start();
            }
            (!words.is_empty())
                .then(|| command(words))
                .ok_or("the request is empty")
        }
    }
}
