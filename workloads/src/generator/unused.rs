//! Keys and values that a load gives up, so that other requests can use them and stay within its range.

/// A number that a load has not used yet. Other crates cannot name this type, so they can neither call nor override
/// `Load::reserve`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unused<'a> {
    /// The number in the name of its next key, or of its next group of keys.
    Key,
    /// The next value that it would write to this key.
    Value(&'a str),
}

/// The number after the letter of a built-in workload's key: 12 for `k12`, `m12.1` and `k12x3`.
pub(crate) fn key_number(key: &str) -> Option<usize> {
    key.get(1..)?.split(['.', 'x']).next()?.parse().ok()
}
