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
    let prefix = owner.prefix();
    let is_own = |path: &str| path.contains(&prefix) && Owner::of(path) == Some(owner);
    for (path, json) in dump.entries.iter().filter(|(path, _)| is_own(path)) {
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

/// A field varies by nature if it differs in more than one of this many copies.
const RARELY: usize = 8;

/// What nearly all copies of a sequence have left.
#[derive(Debug)]
pub struct Effect {
    first: Owner,
    entries: Dump,
    /// The fields in which the copies often differ.
    varying: BTreeSet<String>,
}

impl Effect {
    /// `None` without copies, or if they often do not even have the same fields.
    pub fn of(dump: &Dump, copies: &[Owner]) -> Option<Self> {
        let first = *copies.first()?;
        let entries = renamed(dump, first, first);
        let changes = Vec::from_iter(
            copies
                .iter()
                .map(|it| entries.changes(&renamed(dump, *it, first))),
        );
        let is_frequent = |is_meant: &dyn Fn(&Change) -> bool| {
            changes.iter().filter(|it| it.iter().any(is_meant)).count() * RARELY > copies.len()
        };
        let mut varying = BTreeSet::from_iter(changes.iter().flatten().map(Change::field));
        varying.retain(|field| is_frequent(&|it| it.field() == *field));
        (!is_frequent(&is_presence)).then_some(Self {
            first,
            entries,
            varying,
        })
    }

    pub fn has_keys(&self) -> bool {
        !self.entries.entries.is_empty()
    }

    /// A field in which one of `copies` differs, although a copy after it does not, so that neither time nor an
    /// upgrade explains it. Nothing explains a copy that has left no key.
    pub fn exception(&self, dump: &Dump, copies: &[Owner]) -> Option<Change> {
        let changes = |copy: &Owner| {
            let mut changes = renamed(&self.entries, self.first, *copy).changes(&renamed(dump, *copy, *copy));
            changes.retain(|it| is_presence(it) || !self.varying.contains(&it.field()));
            changes
        };
        let last_usual = copies.iter().rposition(|it| changes(it).is_empty());
        let is_unexplained = |(place, copy): &(usize, &Owner)| {
            Some(*place) < last_usual || renamed(dump, **copy, **copy).entries.is_empty()
        };
        let mut unexplained = copies.iter().enumerate().filter(is_unexplained);
        unexplained.find_map(|(_, copy)| changes(copy).into_iter().next())
    }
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

    /// Whether the `later` copies of a key are an exception to the `earlier` ones. Null stands for a missing key.
    fn is_exception(earlier: &[Json], later: &[Json]) -> bool {
        let dump = |round: usize, values: &[Json]| {
            let owners = Vec::from_iter((0..values.len()).map(|sequence| Owner { round, sequence }));
            let keys = owners.iter().map(|it| format!("{}0", it.prefix()));
            let output = keys.zip(values.iter().cloned()).filter(|(_, it)| !it.is_null());
            (
                DumpRules::default().read(Json::Object(output.collect()), round),
                owners,
            )
        };
        let (before, owners) = dump(1, earlier);
        let (after, copies) = dump(2, later);
        Effect::of(&before, &owners).is_some_and(|it| it.exception(&after, &copies).is_some())
    }

    #[test]
    fn later_copy_is_an_exception_unless_time_or_chance_explains_it() {
        let [a, b, none] = [json!("a"), json!("b"), Json::Null];
        let both = [a.clone(), a.clone()];
        assert!(is_exception(&both, &[a.clone(), b.clone(), a.clone()]));
        assert!(is_exception(&both, &[none.clone(), none.clone()]));
        assert!(is_exception(
            &[none.clone(), none.clone()],
            &[a.clone(), none.clone()]
        ));
        let mut nearly_all = vec![a.clone(); 20];
        nearly_all[7] = b.clone();
        assert!(is_exception(&nearly_all, &nearly_all));
        assert!(!is_exception(&both, &[a.clone(), b.clone(), b.clone()]));
        assert!(!is_exception(&[a.clone(), b.clone()], &[b, a.clone()]));
        assert!(!is_exception(&[a.clone(), none.clone()], &[none, a]));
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
