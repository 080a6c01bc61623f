//! The limits of input, as docs/formats.md lists them.

/// The longest line or event, in bytes.
pub(super) const LONGEST: u64 = 64 << 20;
pub(super) const TOO_LONG: &str = "the line exceeds the limit of 64 MiB";
/// Deeper values are refused rather than overflowing the stack.
pub(super) const DEEPEST: usize = 128;
/// The most values in one event. Each takes 32 bytes or more, though its text may take two.
pub(super) const MOST_VALUES: usize = 8_000_000;
pub(super) const TOO_MANY_VALUES: &str = "the event exceeds the limit of 8 million values";
/// The maximum number of consecutive lines without an operation in a log or a table.
pub(super) const MOST_SKIPPED: u64 = 10_000_000;
pub(super) const TOO_MANY_SKIPPED: &str =
    "10 million lines in a row have no operation, which is the limit; remove them";
/// A compressed file may always expand to this many bytes, whatever its size.
pub(super) const ALWAYS_EXPANDED: u64 = 256 << 20;
/// Beyond that, it may expand to this multiple of its size. Recorded histories expand 10 to 50 times.
pub(super) const MOST_EXPANSION: u64 = 200;
/// The minimum memory limit for reading, in bytes. The readers' buffers alone take this much.
pub(super) const LEAST_MEMORY: u64 = 1 << 20;
