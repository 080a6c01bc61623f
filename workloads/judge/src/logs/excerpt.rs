//! Node log excerpts: the lines around the violation, and the last ones.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use nemesis::os::node_log::RESTART_LINE;
use ordeal_model::redact;

/// The part of a log that a report shows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogExcerpt {
    /// The lines with timestamps around the violation; empty if there was no violation, or nothing was logged then.
    pub around: Vec<String>,
    /// The number of earlier lines around the violation that were omitted.
    pub around_left_out: u64,
    /// The last lines.
    pub tail: Vec<String>,
    /// The number of lines before `tail`.
    pub before_tail: u64,
}

/// The maximum number of lines in `around`, and in `tail`.
const KEPT: usize = 60;

/// Only the end of a larger log is read.
const MOST_BYTES: u64 = 64 << 20;

/// The maximum length of a line, in bytes. Longer lines are split.
const LONGEST_LINE: u64 = 4096;

/// A timestamp must start within this many bytes of the start of its line.
const STAMP_WITHIN: usize = 64;

impl LogExcerpt {
    /// Reads the lines with timestamps within `window`, and the last lines.
    ///
    /// A line's timestamp is the first one near its start. It may be in RFC 3339 format, as `tracing`, zap and most
    /// others write it, or in the format of etcd, Redis, PostgreSQL or NATS, which is local time unless a zone is
    /// given. A line without a timestamp belongs to the previous line. Invalid UTF-8 is replaced, and colour codes are
    /// removed.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn read(log: impl Read + Seek, window: Option<(Timestamp, Timestamp)>) -> io::Result<Self> {
        Self::read_in(log, window, &TimeZone::system())
    }

    /// Like [`Self::read`], for a log whose local time is that of `zone`.
    pub(crate) fn read_in(
        log: impl Read + Seek,
        window: Option<(Timestamp, Timestamp)>,
        zone: &TimeZone,
    ) -> io::Result<Self> {
        let mut excerpt = Self::default();
        let mut tail: VecDeque<String> = VecDeque::with_capacity(KEPT + 1);
        let mut around: VecDeque<String> = VecDeque::new();
        let mut inside = false;
        for line in lines(log)? {
            let (_, line) = line?;
            if let Some((from, to)) = window {
                if let Some(stamp) = stamp_in(&line, zone) {
                    inside = from <= stamp && stamp <= to;
                }
                if inside {
                    // The violation is complete at the end of the window, so keep the latest lines.
                    around.push_back(line.clone());
                    if around.len() > KEPT {
                        around.pop_front();
                        excerpt.around_left_out += 1;
                    }
                }
            }
            tail.push_back(line);
            if tail.len() > KEPT {
                tail.pop_front();
                excerpt.before_tail += 1;
            }
        }
        excerpt.around = around.into();
        excerpt.tail = tail.into();
        Ok(excerpt)
    }
}

/// The lines of a log as plain text, each with the offset of its end.
pub fn lines(mut log: impl Read + Seek) -> io::Result<impl Iterator<Item = io::Result<(u64, String)>>> {
    let length = log.seek(SeekFrom::End(0))?;
    let mut end = log.seek(SeekFrom::Start(length.saturating_sub(MOST_BYTES)))?;
    let (mut reader, mut bytes) = (BufReader::new(log), Vec::new());
    Ok(std::iter::from_fn(move || {
        bytes.clear();
        match reader.by_ref().take(LONGEST_LINE).read_until(b'\n', &mut bytes) {
            Ok(0) => None,
            read => Some(read.map(|length| {
                end += length as u64;
                (end, plain(&bytes))
            })),
        }
    }))
}

/// The time of a line, in `zone` unless it names another.
pub fn stamp_in(line: &str, zone: &TimeZone) -> Option<Timestamp> {
    stamp(line).or_else(|| local_stamp(line, zone))
}

/// A line without its line ending, colour codes and secrets, and with invalid UTF-8 replaced.
fn plain(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let mut rest = text.trim_end_matches(['\n', '\r']);
    let mut line = String::with_capacity(rest.len());
    while let Some(at) = rest.find("\u{1b}[") {
        line.push_str(&rest[..at]);
        let sequence = &rest[at + 2..];
        // A control sequence ends with its first byte from @ to ~.
        rest = match sequence.find(|c: char| ('@'..='~').contains(&c)) {
            Some(end) => &sequence[end + 1..],
            None => "",
        };
    }
    line.push_str(rest);
    match line == RESTART_LINE {
        true => line,
        false => redact(&line),
    }
}

/// The first RFC 3339 time near the start of a line.
fn stamp(line: &str) -> Option<Timestamp> {
    let near: usize = line
        .char_indices()
        .map(|(at, _)| at)
        .take_while(|at| *at <= STAMP_WITHIN)
        .last()
        .unwrap_or(0);
    let starts = line[..near]
        .match_indices('2')
        .map(|(at, _)| at)
        .chain((near == 0).then_some(0));
    starts.into_iter().find_map(|at| {
        let candidate = &line[at..];
        let end = candidate
            .find(|c: char| !(c.is_ascii_digit() || matches!(c, '-' | ':' | '.' | 'T' | 'Z' | '+')))
            .unwrap_or(candidate.len());
        // The shortest is 2026-11-20T22:40:00Z.
        (end >= 20).then(|| candidate[..end].parse().ok()).flatten()
    })
}

/// Date formats that systems use in logs, each with its number of words. A time follows the date.
const DATES: [(&str, usize); 3] = [("%Y-%m-%d", 1), ("%Y/%m/%d", 1), ("%d %b %Y", 3)];

/// The first date and time near the start of a line, in this zone unless UTC is named.
fn local_stamp(line: &str, zone: &TimeZone) -> Option<Timestamp> {
    let words: Vec<&str> = line.split_ascii_whitespace().take(8).collect();
    (0..words.len()).find_map(|at| {
        DATES.iter().find_map(|(form, count)| {
            let date = words.get(at..at + count)?.join(" ");
            let time = words.get(at + count)?;
            let text = format!("{date} {time}");
            let found = DateTime::strptime(format!("{form} %H:%M:%S%.f"), text).ok()?;
            let zone_name = words.get(at + count + 1);
            let zone = if zone_name == Some(&"UTC") {
                &TimeZone::UTC
            } else {
                zone
            };
            zone.to_timestamp(found).ok()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    fn time(text: &str) -> Timestamp {
        text.parse().expect("a time")
    }

    #[test]
    fn lines_around_a_time_and_the_last_ones() {
        let mut log = String::new();
        for second in 0..200 {
            log.push_str(&format!(
                "2026-11-20T22:{:02}:{:02}.5Z  INFO line {second}\n",
                second / 60,
                second % 60
            ));
            if second == 100 {
                log.push_str("    at its heart\n");
            }
        }
        log.push_str("thread 'main' panicked");
        let window = (time("2026-11-20T22:01:40Z"), time("2026-11-20T22:01:42Z"));
        let excerpt = LogExcerpt::read(Cursor::new(log), Some(window)).expect("read");
        assert_eq!(
            excerpt.around,
            [
                "2026-11-20T22:01:40.5Z  INFO line 100",
                "    at its heart",
                "2026-11-20T22:01:41.5Z  INFO line 101"
            ]
        );
        assert_eq!(excerpt.tail.len(), KEPT);
        assert_eq!(
            excerpt.tail.last().map(String::as_str),
            Some("thread 'main' panicked")
        );
        assert_eq!(excerpt.before_tail, 202 - KEPT as u64);
    }

    #[test]
    fn stamps_are_found_where_loggers_put_them() {
        let expected = Some(time("2026-11-20T22:40:00.25Z"));
        for line in [
            "2026-11-20T22:40:00.250000Z  INFO kvnode: ready",
            "{\"level\":\"info\",\"ts\":\"2026-11-20T22:40:00.250Z\",\"msg\":\"ready\"}",
            "[22] 2026-11-20T23:40:00.25+01:00 ready",
        ] {
            assert_eq!(stamp(line), expected, "{line}");
        }
        for line in [
            "",
            "2",
            "ready",
            "2026-11-20",
            "ä2026-99-99T99:99:99.999Z",
            "222222222222222222222222",
        ] {
            assert_eq!(stamp(line), None, "{line}");
        }
    }

    #[test]
    fn stores_stamp_their_logs_in_ways_of_their_own() {
        let zone = TimeZone::fixed(jiff::tz::offset(1));
        let expected = Some(time("2026-11-20T22:40:00.25Z"));
        for line in [
            "2026-11-20 23:40:00.250000 I | etcdserver: published",
            "17:M 20 Nov 2026 23:40:00.250 * Ready to accept connections",
            "2026-11-20 22:40:00.250 UTC [17] LOG:  database system is ready",
            "[17] 2026/11/20 23:40:00.250000 [INF] Server is ready",
        ] {
            assert_eq!(local_stamp(line, &zone), expected, "{line}");
        }
        assert_eq!(local_stamp("ready at 20:00 2026-11-20", &zone), None);
    }

    #[test]
    fn whatever_bytes_a_node_wrote_become_lines() {
        let log = b"\x1b[32mINFO\x1b[0m ok\r\n\xff\xfe\n\x1b[".to_vec();
        let excerpt = LogExcerpt::read(Cursor::new(log), None).expect("read");
        assert_eq!(excerpt.tail, ["INFO ok", "\u{fffd}\u{fffd}", ""]);
        assert_eq!(
            LogExcerpt::read(Cursor::new(""), None).expect("read"),
            LogExcerpt::default()
        );
        let endless = vec![b'x'; 3 * LONGEST_LINE as usize];
        let excerpt = LogExcerpt::read(Cursor::new(endless), None).expect("read");
        assert_eq!(excerpt.tail.len(), 3);
    }
}
