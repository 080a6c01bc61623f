//! The parts of a system file without which a kind of finding cannot arise. If they change, a pass shows no fix.

use std::collections::BTreeMap;

use ordeal_model::{IncidentKind, shipped_text};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::Settings;

/// The field of a history's header that has [`Settings::check_digests`].
pub const CHECKS: &str = "checks";

/// The values of all fields with this name, at any depth.
fn fields<'a>(json: &'a Value, name: &str) -> Vec<&'a Value> {
    match json {
        Value::Object(members) => {
            let inner = members.values().flat_map(|it| fields(it, name));
            members.get(name).into_iter().chain(inner).collect()
        }
        Value::Array(items) => items.iter().flat_map(|it| fields(it, name)).collect(),
        _ => Vec::new(),
    }
}

fn digests(file: &Value) -> BTreeMap<&'static str, String> {
    use IncidentKind::*;
    let operations = &file["operation"];
    let rules = fields(operations, "rules")
        .into_iter()
        .filter_map(Value::as_array)
        .flatten();
    let losses = Vec::from_iter(rules.filter(|it| it["outcome"] == "lost"));
    let revisions = json!([file["revisions"], fields(operations, "rev")]);
    let checks = [
        (Assertion, json!([file["fatal_log"]])),
        (DataLost, json!(losses)),
        (Divergence, json!([file["state"], file["replica"]])),
        (RevisionDecreased, revisions.clone()),
        (RevisionReused, revisions),
        (TwoLeaders, json!([file["leader"], file["exclusive_terms"]])),
    ];
    let digest = |mut check: Value| {
        check.sort_all_objects();
        let bytes = Sha256::digest(check.to_string());
        String::from_iter(bytes[..4].iter().map(|byte| format!("{byte:02x}")))
    };
    checks
        .into_iter()
        .map(|(kind, check)| (kind.name(), digest(check)))
        .collect()
}

impl Settings {
    /// For each kind of finding that rests on declarations in the system file, a digest of those. Empty if the file
    /// cannot be read again.
    pub fn check_digests(&self) -> BTreeMap<&'static str, String> {
        let text = match &self.system.file {
            _ if self.system.is_piped => None,
            Some(file) => std::fs::read_to_string(file).ok(),
            None => shipped_text(&self.system_name).map(str::to_owned),
        };
        let file = text.and_then(|it| toml::from_str(&it).ok());
        file.as_ref().map(digests).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_changes_only_with_its_own_declarations() {
        let of = |text: &str| digests(&toml::from_str(text).expect(text));
        let original = of("replica = { path = '/a', method = 'GET' }");
        for (text, changed) in [
            ("name = 'x'\n[replica]\nmethod = \"GET\"\npath = '/a' # all", ""),
            ("replica = { path = '/b', method = 'GET' }", "divergence"),
            ("exclusive_terms = true", "divergence two-leaders"),
            (
                "operation.get.rules = [{ outcome = 'lost' }]",
                "data-lost divergence",
            ),
        ] {
            let kinds = of(text).into_iter().filter(|(kind, it)| original[kind] != *it);
            assert_eq!(Vec::from_iter(kinds.map(|it| it.0)).join(" "), changed, "{text}");
        }
    }
}
