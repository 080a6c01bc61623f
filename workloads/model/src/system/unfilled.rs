//! Finds placeholders that nothing replaces, and that would therefore be sent or compared as literal text.
//!
//! In field names, JSON pointers and the `contains` key of a rule, braces need no escaping and may be meant literally.
//! An unreplaced placeholder there is therefore not an error when the file is loaded; `workloads doctor` reports it
//! instead.

use super::check::{LEADER_PLACEHOLDERS, special_placeholders};
use super::operation::{BodyTemplate, CallTemplate, Operation};
use super::rules::Rule;
use super::template::braced_names;
use super::{JsonTemplate, Pointer, System};

/// The strings in one table of the system file that may contain placeholders.
#[derive(Default)]
struct Texts {
    /// The texts in which the table's placeholders are replaced.
    filled: Vec<String>,
    /// The texts in which no placeholder is replaced.
    literal: Vec<String>,
}

impl Texts {
    fn add_json(&mut self, json: &JsonTemplate) {
        match json {
            JsonTemplate::List(items) => items.iter().for_each(|item| self.add_json(item)),
            JsonTemplate::Object(entries) => {
                for (name, value) in entries {
                    self.filled.push(name.clone());
                    self.add_json(value);
                }
            }
            JsonTemplate::Text(_) | JsonTemplate::Plain(_) => {}
        }
    }

    fn add_request(&mut self, call: &CallTemplate, rules: &[Rule]) {
        if let CallTemplate::Http {
            query, headers, body, ..
        } = call
        {
            self.filled.extend(query.keys().cloned());
            self.literal.extend(headers.keys().cloned());
            if let Some(BodyTemplate::Json(json)) = body {
                self.add_json(json);
            }
        }
        if let CallTemplate::Rpc {
            metadata, message, ..
        } = call
        {
            self.literal.extend(metadata.keys().cloned());
            message.iter().for_each(|json| self.add_json(json));
        }
        for rule in rules {
            self.filled.extend(rule.pointers().map(Pointer::to_string));
            self.literal
                .extend(rule.contains.iter().chain(&rule.lacks).cloned());
            rule.json.values().for_each(|json| self.add_json(json));
        }
    }

    fn of_operation(operation: &Operation) -> Self {
        let mut texts = Self::default();
        for step in &operation.steps {
            texts.add_request(&step.call, &step.rules);
            let pointers = step
                .stream
                .iter()
                .flat_map(|it| [&it.changes, &it.rev, &it.key, &it.value]);
            texts.literal.extend(pointers.map(Pointer::to_string));
        }
        texts
            .literal
            .extend(operation.parts.iter().map(|parts| parts.value.to_string()));
        texts
    }

    /// Describes the first placeholder that would not be replaced. `known` lists the placeholders that the table
    /// supports.
    fn problem(&self, known: &[&str]) -> Option<String> {
        let is_known = |name: &str| known.contains(&name) || name.starts_with("value.");
        let unknown = self.filled.iter().find_map(|text| {
            let (_, name) = braced_names(text).find(|(_, name)| !is_known(name.split('|').next().unwrap_or(name)))?;
            let known = Vec::from_iter(known.iter().map(|name| format!("{{{name}}}"))).join(", ");
            Some(format!("{{{name}}} in `{text}` is not a placeholder here, and would be used as it stands (known here: {known})"))
        });
        let misplaced = self.literal.iter().find_map(|text| {
            let (_, name) = braced_names(text).find(|(_, name)| is_known(name))?;
            Some(format!("{{{name}}} in `{text}` would be used as it stands: placeholders work only in the values of requests, in JSON and query names, and in the pointers of rules"))
        });
        unknown.or(misplaced)
    }
}

impl System {
    /// Returns the name of each table that has an unreplaced placeholder, with a description of the problem.
    pub fn unfilled_placeholders(&self) -> Vec<(String, String)> {
        let mut tables: Vec<(String, Texts, Vec<&str>)> = Vec::new();
        let operations = self.operation.iter().map(|(name, operation)| {
            let cas: &[&str] = if name == "cas" || name == "create" {
                &["old", "new"]
            } else {
                &[]
            };
            let known = [
                &[
                    "key",
                    "value",
                    "request",
                    super::CLIENT_ID,
                    super::SEQUENCE_NUMBER,
                ],
                cas,
                special_placeholders(name),
            ]
            .concat();
            (format!("operation.{name}"), operation, known)
        });
        let setup = self
            .setup
            .iter()
            .map(|it| ("setup".to_owned(), it, vec!["nodes"]));
        let replica = self
            .replica
            .iter()
            .map(|it| ("replica".to_owned(), it, Vec::new()));
        for (section, operation, mut known) in operations.chain(setup).chain(replica) {
            let rules = operation.steps.iter().flat_map(|step| &step.rules);
            known.extend(
                rules
                    .flat_map(|rule| rule.capture.keys().map(String::as_str))
                    .chain(["run"]),
            );
            tables.push((section, Texts::of_operation(operation), known));
        }
        if let Some(leader) = &self.leader {
            let mut texts = Texts::default();
            texts.add_request(&leader.call, &leader.rules);
            texts.filled.extend(leader.term.iter().map(Pointer::to_string));
            tables.push(("leader".to_owned(), texts, LEADER_PLACEHOLDERS.to_vec()));
        }
        if let Some(ready) = &self.ready {
            let texts = Texts {
                filled: ready.json.keys().map(Pointer::to_string).collect(),
                literal: ready.headers.keys().chain(&ready.contains).cloned().collect(),
            };
            tables.push(("ready".to_owned(), texts, Vec::new()));
        }
        let problem = |(section, texts, known): (String, Texts, Vec<&str>)| {
            let params = self.params.keys().map(String::as_str);
            Some((
                section,
                texts.problem(&Vec::from_iter(known.into_iter().chain(params)))?,
            ))
        };
        tables.into_iter().filter_map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_that_stays_in_a_request_or_rule_is_reported() {
        let problems = |set: &str| {
            let text = format!("name = 's'\nready.path = '/'\n[operation.set]\npath = '/'\n{set}");
            let system = System::parse(&text, std::path::Path::new("s.toml")).unwrap();
            Vec::from_iter(
                system
                    .unfilled_placeholders()
                    .into_iter()
                    .map(|(_, problem)| problem),
            )
            .concat()
        };
        for (set, expected) in [
            (
                "json = [{ a = { '{kye}' = 1 } }]",
                "{kye} in `{kye}` is not a placeholder",
            ),
            (
                "rules = [{ outcome = 'ok', present = ['/{old}'] }]",
                "{old} in `/{old}`",
            ),
            (
                "rules = [{ outcome = 'ok', contains = 'set {key}' }]",
                "{key} in `set {key}` would be used",
            ),
            (
                "headers = { 'X-{key}' = '1' }",
                "{key} in `X-{key}` would be used",
            ),
        ] {
            assert!(problems(set).contains(expected), "{set}: {}", problems(set));
        }
        let fine = "json = { '{key|base64}' = 1, '{}' = 2 }\nrules = [{ outcome = 'ok', present = ['/{key}'], contains = '{ok}' }]";
        assert_eq!(problems(fine), "");
    }
}
