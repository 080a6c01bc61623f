//! Glob patterns that select the files to damage.

use std::path::Path;
use std::str::FromStr;

use glob::{MatchOptions, Pattern};

/// A glob for files below a node's data directory, such as `*.wal` or `snap/**/*.db`. It matches at any depth.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub struct FilePattern(Pattern);

impl FilePattern {
    /// Whether it selects the file at `path`, which is relative to the data directory.
    pub fn matches(&self, path: &Path) -> bool {
        let options = MatchOptions {
            require_literal_separator: true,
            ..MatchOptions::new()
        };
        let mut tails = path.ancestors().filter_map(|head| path.strip_prefix(head).ok());
        tails.any(|tail| self.0.matches_path_with(tail, options))
    }
}

impl FromStr for FilePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<FilePattern, String> {
        let refuse =
            |why: &str| format!("{text:?} is not a file pattern: {why}; write one such as \"*.wal\"");
        if text.is_empty() || text.starts_with('/') {
            return Err(refuse("it must be a path below the data directory"));
        }
        Pattern::new(text)
            .map(FilePattern)
            .map_err(|error| refuse(error.msg))
    }
}

serde_as_text!(FilePattern);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_at_any_depth() {
        for (pattern, path, matches) in [
            ("*.blk", "1.blk", true),
            ("*.blk", "streams/kv/msgs/1.blk", true),
            ("*.blk", "1.blk/index", false),
            ("blk", "1.blk", false),
            ("snap/*", "member/snap/db", true),
            ("snap/*", "member/snap/old/db", false),
            ("$SYS/**/snap.*", "js/$SYS/_js_/S-1/snapshots/snap.1.7", true),
            ("$SYS/**/snap.*", "js/$G/snap.1.7", false),
        ] {
            let parsed: FilePattern = pattern.parse().expect("a pattern");
            assert_eq!(parsed.matches(Path::new(path)), matches, "{pattern} {path}");
        }
        for bad in ["", "/var/*", "a[", "a**"] {
            assert!(bad.parse::<FilePattern>().is_err(), "{bad}");
        }
    }
}
