//! Selects, among the files lost in power failures, those that can explain a failure.
//!
//! A correct system also loses files: the unacknowledged end of its log, a lock file, a text log. So a file is chosen only
//! by a clue. Either an error message names it, or it was being written when the lost writes were acknowledged, or it is
//! state that was written once and never made durable.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use checker::history::{History, Nanos, Outcome};
use serde::Serialize;

use super::disk_loss::{DiskLoss, FileLoss, LossKind};
use super::events::{Entry, Note};

/// How much later than its acknowledgement a write may reach a file and still be matched with it, in nanoseconds.
const WRITE_DELAY_NS: i64 = 250_000_000;
/// Changes within this many nanoseconds count as a single write of a file.
const WRITTEN_ONCE_NS: i64 = 100_000_000;
/// The size of a page, which a memory map reports once however often it was changed.
const PAGE: u64 = 4096;
/// The most files that are named when several fit the clues equally well.
const MOST_NAMED: usize = 4;

/// What is known of a failure besides its time.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Clues<'a> {
    /// Power failures before this are ruled out.
    pub(crate) since: Nanos,
    /// If writes were lost: when the first was acknowledged, and when the last was invoked.
    pub(crate) writes: Option<(Nanos, Nanos)>,
    /// The node that failed, if only one did.
    pub(crate) node: Option<&'a str>,
    /// Error messages from after the power failure.
    pub(crate) errors: &'a [String],
}

/// One path that one or more nodes lost in the same way.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct DecisiveFile {
    pub(crate) nodes: Vec<String>,
    /// The loss on the first of the nodes.
    #[serde(flatten)]
    pub(crate) file: FileLoss,
}

impl DecisiveFile {
    pub(crate) fn sentence(&self) -> String {
        format!("{}: {}", self.nodes.join(", "), self.file.sentence())
    }
}

/// Every `disk-loss` event of a history, with its time.
pub(crate) fn disk_losses(history: &History) -> Vec<(Nanos, DiskLoss)> {
    let events = history.nemesis_events().iter();
    events
        .filter_map(|event| match Entry::of(event) {
            Entry::Note(Note::DiskLoss(loss)) => Some((event.time, loss)),
            _ => None,
        })
        .collect()
}

/// The lost files that best explain a failure at `at`: one if the clues single it out, several if they fit equally, and none
/// if no lost file fits. With [`Clues::default`] it considers each node's last power failure before `at`.
pub(crate) fn decisive_files(history: &History, at: Nanos, clues: Clues<'_>) -> Vec<DecisiveFile> {
    let losses = disk_losses(history);
    let mut losses: Vec<&DiskLoss> = (losses.iter())
        .filter(|(time, _)| (clues.since..=at).contains(time))
        .map(|(_, loss)| loss)
        .collect();
    if clues
        .node
        .is_some_and(|node| losses.iter().any(|loss| loss.node == node))
    {
        losses.retain(|loss| Some(&*loss.node) == clues.node);
    }
    // For lost writes, use each node's first power failure after them. For a failed node, use its last.
    if clues.writes.is_some() {
        losses.reverse();
    }
    let by_node: BTreeMap<&str, &DiskLoss> = losses.into_iter().map(|loss| (&*loss.node, loss)).collect();
    let errors: Vec<String> = clues.errors.iter().map(|error| words(error)).collect();

    let mut groups: BTreeMap<(&str, LossKind), (u8, DecisiveFile)> = BTreeMap::new();
    for (node, loss) in by_node {
        for file in &loss.files {
            let rank = match clues.writes {
                Some(writes) => rank_by_writes(history, file, writes),
                None => rank_by_errors(file, &errors),
            };
            let Some(rank) = rank else { continue };
            let (best, group) = groups.entry((&file.path, file.lost)).or_insert_with(|| {
                let (nodes, file) = (Vec::new(), file.clone());
                (rank, DecisiveFile { nodes, file })
            });
            *best = rank.min(*best);
            group.nodes.push(node.to_owned());
        }
    }
    let best = groups.values().map(|(rank, _)| *rank).min();
    let mut files: Vec<DecisiveFile> = (groups.into_values())
        .filter_map(|(rank, group)| (Some(rank) == best).then_some(group))
        .collect();
    if clues.writes.is_some() {
        files.sort_by_key(|group| Reverse(group.file.bytes));
    } else {
        files.sort_by_key(|group| (Reverse(group.nodes.len()), group.file.from_ns));
    }
    files.truncate(MOST_NAMED);
    files
}

/// How well a loss explains that these writes are gone; 0 is best.
fn rank_by_writes(
    history: &History,
    file: &FileLoss,
    (first_acknowledged, last_invoked): (Nanos, Nanos),
) -> Option<u8> {
    let late_by = file.from_ns - first_acknowledged.0 as i64;
    let has_data = file.bytes > 0 && !is_scratch(&file.path);
    let was_being_written = has_data && file.to_ns + WRITE_DELAY_NS >= last_invoked.0 as i64;
    match file.lost {
        LossKind::FailedSync if late_by <= WRITE_DELAY_NS => Some(0),
        LossKind::Deletion => None,
        // If a file's only name is lost, its data is lost too, even the data that was synced.
        LossKind::Rename | LossKind::Name => (late_by <= WRITE_DELAY_NS).then_some(2),
        _ if was_being_written && late_by <= WRITE_DELAY_NS && is_too_small(history, file) => Some(4),
        _ if was_being_written && late_by <= 0 => Some(1),
        _ if was_being_written && late_by <= WRITE_DELAY_NS => Some(3),
        LossKind::File if has_data && late_by <= 0 => Some(5),
        _ => None,
    }
}

/// Whether a file lost less than a byte for the key and a byte for the value of each write that was acknowledged while it
/// was being written. Such a file can count the writes, but not hold them.
fn is_too_small(history: &History, file: &FileLoss) -> bool {
    let always_writes = |f: &str| matches!(f, "set" | "write" | "append" | "add" | "enqueue" | "send");
    let writes = history
        .operations()
        .filter(|it| it.outcome() == Outcome::Ok && always_writes(it.f()));
    let times = writes.filter_map(checker::history::Operation::completed_at);
    let meanwhile = times.filter(|at| (file.from_ns..=file.to_ns).contains(&(at.0 as i64)));
    file.bytes < PAGE && file.bytes < 2 * meanwhile.count() as u64
}

/// How well a loss explains that a node crashed or does not serve; 0 is best.
fn rank_by_errors(file: &FileLoss, errors: &[String]) -> Option<u8> {
    match file.lost {
        _ if is_named(file, errors) => Some(0),
        _ if is_scratch(&file.path) => None,
        LossKind::FailedSync | LossKind::Rename | LossKind::Name => Some(1),
        LossKind::File if file.bytes > 0 && file.to_ns - file.from_ns < WRITTEN_ONCE_NS => Some(1),
        LossKind::Torn => Some(2),
        LossKind::File | LossKind::Writes if file.bytes > 0 => Some(3),
        LossKind::File | LossKind::Writes | LossKind::Deletion => None,
    }
}

fn is_named(file: &FileLoss, errors: &[String]) -> bool {
    let name = words(file_name(&file.path));
    // A short or common word, such as `db` or `log`, occurs in errors by chance.
    name.trim().len() > 4 && errors.iter().any(|error| error.contains(&name))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether the name is one that systems give to files that they do not read back.
pub(super) fn is_scratch(path: &str) -> bool {
    let name = file_name(path);
    let extension = name.rsplit('.').next().unwrap_or(name).to_ascii_lowercase();
    matches!(&*extension, "pid" | "lock" | "tmp" | "temp" | "out" | "err")
        || matches!(name, "LOG" | "LOG.old")
}

/// The words of a text in lower case, each between spaces, so that `node-id` is found in `Node ID`.
fn words(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    words.fold(" ".to_owned(), |all, word| all + &word.to_lowercase() + " ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The files that are named after 100 lost writes, of those that lost so many bytes meanwhile.
    fn named(files: &[(&str, u64)]) -> Vec<String> {
        let file = |(path, bytes): &(&str, u64)| json!({"path": path, "lost": "writes", "bytes": bytes, "from_ns": 0, "to_ns": 200});
        let loss = json!({"event": "disk-loss", "node": "n1", "files": Vec::from_iter(files.iter().map(file)), "omitted": 0});
        let mut text = "{\"ordeal\": 1}\n".to_owned();
        for time in 0..=200 {
            let mut event = match time {
                200 => json!({"process": "nemesis", "type": "info", "f": "disk-loss", "value": loss}),
                _ => {
                    json!({"process": 0, "type": (["invoke", "ok"][time % 2]), "f": "set", "key": "k", "value": time / 2})
                }
            };
            (event["index"], event["time"]) = (time.into(), time.into());
            text += &format!("{event}\n");
        }
        let history = History::read(text.as_bytes(), None, &Default::default()).expect("a history");
        let clues = Clues {
            writes: Some((Nanos(1), Nanos(198))),
            ..Clues::default()
        };
        let files = decisive_files(&history, Nanos(200), clues);
        files.into_iter().map(|it| it.file.path).collect()
    }

    #[test]
    fn file_too_small_for_the_writes_is_named_only_if_no_other_fits() {
        assert_eq!(named(&[("count", 100), ("log", 600)]), ["log"]);
        assert_eq!(named(&[("count", 100)]), ["count"]);
        assert_eq!(named(&[("index", 400), ("log", 600)]), ["log", "index"]);
    }
}
