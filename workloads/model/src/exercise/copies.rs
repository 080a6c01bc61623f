//! Compares the copies of one sequence, which have sent the same requests to different keys.
//!
//! A field that is equal in an earlier and a later copy depends on neither the keys nor the time. A copy between those two
//! should therefore have it too.

use std::collections::BTreeSet;

use super::dump::{Change, Dump, MISSING};
use super::keys::Owner;

/// The owners of three copies of a sequence, in the order in which they were sent.
#[derive(Debug, Clone, Copy)]
pub struct Copies {
    pub before: Owner,
    pub during: Owner,
    pub after: Owner,
}

/// The entries of `owner`, as if they were those of `name`.
fn renamed(dump: &Dump, owner: Owner, name: Owner) -> Dump {
    let rename = |text: &str| text.replace(&owner.prefix(), &name.prefix());
    let mut own = Dump::default();
    for (path, json) in dump
        .entries
        .iter()
        .filter(|(path, _)| Owner::of(path) == Some(owner))
    {
        let json = serde_json::from_str(&rename(&json.to_string())).expect("a key needs no escapes");
        own.entries.insert(rename(path), json);
    }
    own
}

fn is_presence(change: &Change) -> bool {
    change.from == MISSING || change.to == MISSING
}

fn parent(change: &Change) -> Option<&str> {
    Some(change.path.rsplit_once('/')?.0)
}

/// A field in which a middle copy differs from both of the others, although that field does not vary.
pub fn odd_copy(dump: &Dump, all: &[Copies]) -> Option<Change> {
    let changes = |copies: &Copies, other: Owner| {
        renamed(dump, copies.before, copies.during).changes(&renamed(dump, other, copies.during))
    };
    let usual = Vec::from_iter(all.iter().map(|it| changes(it, it.after)));
    // Two values may be equal by chance, so one that varies in any sequence is compared in none.
    let varying = BTreeSet::from_iter(usual.iter().flatten().map(Change::field));
    let is_explained = |change: &Change, usual: &Change| {
        // The names of a map's fields may vary too.
        let is_renamed = is_presence(change) && is_presence(usual) && parent(change) == parent(usual);
        is_renamed || format!("{}/", change.path).starts_with(&format!("{}/", usual.path))
    };
    all.iter().zip(&usual).find_map(|(copies, usual)| {
        changes(copies, copies.during).into_iter().find(|change| {
            let may_vary = !is_presence(change) && varying.contains(&change.field());
            !may_vary && !usual.iter().any(|it| is_explained(change, it))
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::exercise::DumpRules;

    /// The path of the odd field, if the three copies of a key have these values. Null stands for a missing key.
    fn odd(values: [Json; 3]) -> Option<String> {
        let [before, during, after] = [0, 1, 2].map(|sequence| Owner { round: 1, sequence });
        let keys = [before, during, after].map(|it| format!("{}0", it.prefix()));
        let output = keys.into_iter().zip(values).filter(|(_, it)| !it.is_null());
        let dump = DumpRules::default().read(Json::Object(output.collect()), 1);
        odd_copy(
            &dump,
            &[Copies {
                before,
                during,
                after,
            }],
        )
        .map(|it| it.path)
    }

    #[test]
    fn lost_creation_overwrite_and_deletion_are_odd() {
        let entry = |value: &str, revision: u32| json!({"value": value, "revision": revision});
        let key = Some("/r1s1k0".to_owned());
        assert_eq!(odd([entry("a", 1), Json::Null, entry("a", 3)]), key);
        assert_eq!(odd([Json::Null, entry("a", 2), Json::Null]), key);
        let overwritten = odd([entry("b", 1), entry("a", 2), entry("b", 3)]);
        assert_eq!(overwritten.as_deref(), Some("/r1s1k0/value"));
    }

    #[test]
    fn revisions_generated_names_and_own_keys_are_not() {
        assert_eq!(odd([1, 2, 3].map(|it| json!({"revision": it}))), None);
        assert_eq!(odd([1, 2, 3].map(|it| json!({format!("id{it}"): "a"}))), None);
        assert_eq!(
            odd([0, 1, 2].map(|it| json!({"link": format!("r1s{it}k1")}))),
            None
        );
    }
}
