//! Reserving keys and values from a load. The load then never uses them, so that other requests, such as probes, can
//! use them without leaving the range of keys and values that the load uses.

/// What to reserve from a load: an unused key number or an unused value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unused<'a> {
    /// The number in the name of the load's next key, or of its next group of keys.
    Key,
    /// The next value that the load would write to the named key.
    Value(&'a str),
}

/// The number after the letter of a built-in workload's key: 12 for `k12`, `m12.1` and `k12x3`.
pub(crate) fn key_number(key: &str) -> Option<usize> {
    key.get(1..)?.split(['.', 'x']).next()?.parse().ok()
}
