//! Follows a node's log as it grows.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

/// A longer line is returned in pieces of this many bytes.
const LONGEST_LINE: usize = 64 * 1024;

/// The lines that are appended to a file.
pub(crate) struct LogTail {
    reader: BufReader<File>,
    /// The start of a line whose end is not written yet.
    partial: Vec<u8>,
}

impl LogTail {
    /// Starts at the current end of the file.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::End(0))?;
        Ok(Self {
            reader: BufReader::new(file),
            partial: Vec::new(),
        })
    }

    /// The size of the whole file.
    pub(crate) fn size(&self) -> Option<u64> {
        Some(self.reader.get_ref().metadata().ok()?.len())
    }

    /// The next complete line without its colours, if there is one yet.
    pub(crate) fn next_line(&mut self) -> Option<String> {
        let room = (LONGEST_LINE - self.partial.len()) as u64;
        (&mut self.reader)
            .take(room)
            .read_until(b'\n', &mut self.partial)
            .ok()?;
        if !self.partial.ends_with(b"\n") && self.partial.len() < LONGEST_LINE {
            return None;
        }
        let bytes = std::mem::take(&mut self.partial);
        let line = String::from_utf8_lossy(&bytes);
        // A trigger must not match what Ordeal itself wrote.
        let line = line.replace(nemesis::os::node_log::RESTART_LINE, "");
        let mut pieces = line.trim_end_matches(['\r', '\n']).split("\x1b[");
        let first = pieces.next();
        let rest = pieces.map(|piece| piece.split_once('m').map_or(piece, |(_, text)| text));
        Some(first.into_iter().chain(rest).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn only_new_and_complete_lines_are_returned() {
        let mut log = tempfile::NamedTempFile::new().expect("a file");
        log.write_all(b"old\n").expect("written");
        let mut tail = LogTail::open(log.path()).expect("it exists");
        let mut append = |bytes: &[u8]| {
            log.write_all(bytes).expect("written");
            std::iter::from_fn(|| tail.next_line()).collect::<Vec<_>>()
        };
        assert_eq!(append(b"\x1b[32mINFO\x1b[0m new"), [""; 0]);
        assert_eq!(append(b" leader\r\n\xff\n"), ["INFO new leader", "\u{fffd}"]);
        assert_eq!(append(&vec![b'x'; LONGEST_LINE + 1]).len(), 1);
        assert_eq!(append(b"\n"), ["x"]);
    }
}
