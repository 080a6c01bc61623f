//! Patterns for file names, without the parts that vary from one file or recording to the next.

use std::collections::{HashMap, HashSet};

use ordeal_model::file_pattern;

use super::timeline::Timeline;

/// A path in which `*` replaces each number, hash, id or random name.
pub(super) fn pattern(path: &str) -> String {
    let general = |name: &str| {
        let (stem, slash) = name.split_at(name.trim_end_matches('/').len());
        let is_fan_out =
            !slash.is_empty() && stem.len() == 2 && stem.bytes().all(|byte| byte.is_ascii_hexdigit());
        // mkstemp(3) and its relatives end a name with at least six random letters and digits.
        let suffix = stem.rsplit(['.', '-', '_']).next().unwrap_or_default();
        let has = |class: fn(&u8) -> bool| suffix.as_bytes()[1..].iter().any(class);
        let kept = match stem.find("tmp") {
            _ if is_fan_out => 0,
            Some(at) if stem.len() >= at + 9 => at + 3,
            _ if suffix.len() >= 6 && has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase) => {
                stem.len() - suffix.len()
            }
            _ => {
                return name
                    .split_inclusive(is_separator)
                    .map(without_random_word)
                    .collect();
            }
        };
        format!("{}*{slash}", &stem[..kept])
    };
    file_pattern(&String::from_iter(path.split_inclusive('/').map(general)))
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric()
}

/// A long word in which a letter follows a digit is taken to be random.
fn without_random_word(piece: &str) -> String {
    let word = piece.trim_end_matches(is_separator);
    let stem = word.trim_end_matches(char::is_numeric);
    match word.len() >= 8 && stem.contains(char::is_numeric) {
        true => piece.replacen(word, "*", 1),
        false => piece.to_owned(),
    }
}

/// A pattern for both paths, which keeps the whole words that begin and end both. `None` if their depths differ.
pub(super) fn common(one: &str, other: &str) -> Option<String> {
    let name = |(one, other): (&str, &str)| {
        if one == other {
            return one.to_owned();
        }
        let mut starts = one
            .rmatch_indices(is_separator)
            .map(|(at, it)| &one[..at + it.len()]);
        let start = starts.find(|start| other.starts_with(start)).unwrap_or_default();
        let (one, other) = (&one[start.len()..], &other[start.len()..]);
        let mut ends = one.match_indices(is_separator).map(|(at, _)| &one[at..]);
        format!(
            "{start}*{}",
            ends.find(|end| other.ends_with(end)).unwrap_or_default()
        )
    };
    let names = Vec::from_iter(one.split('/').zip(other.split('/')).map(name));
    (one.matches('/').count() == other.matches('/').count()).then(|| file_pattern(&names.join("/")))
}

/// The names that a second recording did not use again, each with its pattern.
#[derive(Default)]
pub(super) struct RandomNames(HashMap<String, String>);

impl RandomNames {
    pub(super) fn new(first: &Timeline<'_>, second: &Timeline<'_>) -> Self {
        let [first, second] = [first, second].map(|timeline| Vec::from_iter(timeline.new_names()));
        let [old, new] = [&first, &second].map(HashSet::<_>::from_iter);
        let pairs = first
            .iter()
            .zip(&second)
            .filter(|(one, other)| !new.contains(one) && !old.contains(other) && one.len() == other.len());
        let general = |(one, other): (&&str, &&str)| {
            let is_hidden = pattern(one) == pattern(other);
            Some(((*one).to_owned(), common(one, other).filter(|_| !is_hidden)?))
        };
        Self(pairs.filter_map(general).collect())
    }

    /// Like [`pattern`], and also without these names.
    pub(super) fn pattern(&self, path: &str) -> String {
        let names = path
            .split('/')
            .map(|name| self.0.get(name).map_or(name, String::as_str));
        pattern(&Vec::from_iter(names).join("/"))
    }
}

/// The file and directory names that are the same in every run of a load, stored with their digits removed.
#[derive(Default)]
pub(super) struct StableNames(HashSet<String>);

impl StableNames {
    /// Collects the names in `paths`, which come from `run`. A name that `run` created and `other` did not is left out,
    /// because it is presumably random.
    pub(super) fn new<'a>(
        paths: impl Iterator<Item = &'a str>,
        run: &Timeline<'_>,
        other: &Timeline<'_>,
    ) -> Self {
        let [created, shared] =
            [run, other].map(|it| HashSet::<_>::from_iter(it.new_names().map(without_digits)));
        let names = paths.flat_map(|path| path.split('/')).map(without_digits);
        Self(
            names
                .filter(|name| shared.contains(name) || !created.contains(name))
                .collect(),
        )
    }

    /// Like [`pattern`], but replaces each name that is not stable with `*`, so that the result does not depend on
    /// random names.
    pub(super) fn pattern(&self, path: &str) -> String {
        let stable = |name| {
            if self.0.contains(&without_digits(name)) {
                name
            } else {
                "*"
            }
        };
        pattern(&Vec::from_iter(path.split('/').map(stable)).join("/"))
    }
}

fn without_digits(name: &str) -> String {
    name.replace(|c: char| c.is_ascii_digit(), "")
}

#[cfg(test)]
mod tests {
    #[test]
    fn common_pattern_keeps_only_whole_words() {
        for (one, other, expected) in [
            ("live/file-g", "live/file-h", Some("live/file-*")),
            ("a/seg_qwe.dat", "b/seg_qxe.dat", Some("*/seg_*.dat")),
            ("file-*", "file-h", Some("file-*")),
            ("a.b", "a.c.b", Some("a.*")),
            ("a/b", "b", None),
        ] {
            assert_eq!(super::common(one, other).as_deref(), expected);
        }
    }

    #[test]
    fn numbers_and_ids_do_not_distinguish_files() {
        let patterns = ["wal/000012.log", "seg7.dat", "snap-00a3f1.db", "db-wal"].map(super::pattern);
        assert_eq!(patterns, ["wal/*.log", "seg*.dat", "snap-*.db", "db-wal"]);
    }

    #[test]
    fn random_names_do_not_distinguish_files() {
        let patterns = [
            "objects/ab/tmp_obj_qwerty",
            "conf.aXbYcz",
            "snapshot.tmp",
            "CURRENT",
            "seg_qw3rtyui.dat",
            "ib_logfile0",
        ]
        .map(super::pattern);
        assert_eq!(
            patterns,
            [
                "objects/*/tmp*",
                "conf.*",
                "snapshot.tmp",
                "CURRENT",
                "seg_*.dat",
                "ib_logfile*"
            ]
        );
    }
}
