//! Finds the counterparts of a call in another recording of the same load, whose timing and random names differ.

use std::collections::HashSet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) node: usize,
    pub(super) verb: &'static str,
    pub(super) path: String,
    pub(super) detail: String,
    /// False for syncs and for what the kernel does by itself.
    pub(super) has_caller: bool,
}

impl Call {
    /// Its path, and the former path if it is a rename.
    fn paths(&self) -> [&str; 2] {
        [&self.path, self.detail.strip_prefix("from ").unwrap_or_default()]
    }

    /// What it shares with the calls that may come from the same code.
    fn kind(&self) -> [String; 2] {
        let is_id = |word: &str| word.bytes().all(|c| c.is_ascii_digit());
        self.paths().map(|path| {
            let parts = path.split_inclusive('/').map(|part| match part.as_bytes() {
                [a, b, b'/'] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit() => "*/".to_owned(),
                _ => masked(part, is_id),
            });
            parts.collect()
        })
    }
}

/// Two recordings, in whose paths `*` replaces each word that only one of them has.
#[derive(Default)]
pub(super) struct Matcher {
    first: Vec<Call>,
    second: Vec<Call>,
    /// The result of `Call::kind` for each call, in `first` and in `second`.
    kinds: [Vec<[String; 2]>; 2],
}

impl Matcher {
    pub(super) fn new(mut first: Vec<Call>, mut second: Vec<Call>) -> Self {
        let words = [&first, &second].map(|calls| {
            let words = calls
                .iter()
                .flat_map(Call::paths)
                .flat_map(|path| path.split(is_separator));
            words.map(str::to_owned).collect::<HashSet<_>>()
        });
        let is_random = |word: &str| !words.iter().all(|words| words.contains(word));
        for call in first.iter_mut().chain(&mut second) {
            call.path = masked(&call.path, is_random);
            if let Some(former) = call.detail.strip_prefix("from ") {
                call.detail = format!("from {}", masked(former, is_random));
            }
        }
        let kinds = [&first, &second].map(|calls| calls.iter().map(Call::kind).collect());
        Self { first, second, kinds }
    }

    /// The places in the second recording of all calls that may correspond to the first one's call at `place`.
    pub(super) fn counterparts(&self, place: usize) -> Vec<usize> {
        let Some(call) = self.first.get(place).filter(|call| call.has_caller) else {
            return Vec::new();
        };
        let select = |wanted: &dyn Fn(&Call) -> bool| {
            [&self.first[..=place], &self.second[..]].map(|calls| {
                let is_wanted = |it: &Call| it.node == call.node && it.has_caller && wanted(it);
                Vec::from_iter((0..calls.len()).filter(|place| is_wanted(&calls[*place])))
            })
        };
        // There is one counterpart if the whole node, or this very file, has the same history in both recordings.
        let is_named = !call.path.contains('*');
        for [ours, theirs] in [select(&|_| true), select(&|it| is_named && it.path == call.path)] {
            let are_equal = ours
                .iter()
                .zip(&theirs)
                .all(|(a, b)| self.first[*a] == self.second[*b]);
            // A temporary file is known only by the name that it gets.
            if are_equal
                && (1..=theirs.len()).contains(&ours.len())
                && (is_named
                    || next_rename(&self.first[place..])
                        == next_rename(&self.second[theirs[ours.len() - 1]..]))
            {
                return vec![theirs[ours.len() - 1]];
            }
        }
        let [mut ours, mut theirs] = select(&|it| it.verb == call.verb);
        ours.retain(|other| self.kinds[0][*other] == self.kinds[0][place]);
        theirs.retain(|other| self.kinds[1][*other] == self.kinds[0][place]);
        // A second recording that ended earlier may never have reached the code that made this call.
        if theirs.len() < ours.len() {
            Vec::new()
        } else {
            theirs
        }
    }
}

/// The first rename from the path of the first call, or from one like it.
fn next_rename(calls: &[Call]) -> Option<&Call> {
    calls
        .iter()
        .find(|it| it.node == calls[0].node && it.paths()[1] == calls[0].path)
}

/// An underscore is not one, because Python's random names contain it.
fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

/// Replaces some words of a path by `*`.
fn masked(path: &str, is_masked: impl Fn(&str) -> bool) -> String {
    let pieces = path.split_inclusive(is_separator).flat_map(|piece| {
        let (word, end) = piece.split_at(piece.find(is_separator).unwrap_or(piece.len()));
        [
            if !word.is_empty() && is_masked(word) {
                "*"
            } else {
                word
            },
            end,
        ]
    });
    pieces.collect()
}
