//! What Ordeal's own crates need from the disk model. Not a stable interface.

pub use super::pages::AtomicWrite;
use super::pages::PAGE;
pub use super::watcher::{FileChange, FileEvent, OnFileEvent};
use super::{Deviation, Image, Replay, Trace};

/// Describes a partial loss of a file's data, in words that follow the file's name. `None` for other losses.
pub fn tear(deviation: Deviation) -> Option<String> {
    let byte = |page| page * PAGE as u64;
    Some(match deviation {
        Deviation::Tail { page, .. } => format!("keeps its unsynced writes only up to byte {}", byte(page)),
        Deviation::Page { page, .. } => format!("keeps its old page at byte {} among newer ones", byte(page)),
        Deviation::Sector { page, bytes, .. } => {
            format!(
                "keeps only the first {bytes} bytes of its new page at byte {}",
                byte(page)
            )
        }
        Deviation::Allocation { .. } => "keeps what was overwritten, but not what was added last".to_owned(),
        Deviation::Mixed { .. } => {
            "has its pages and its length from different moments since its last sync".to_owned()
        }
        Deviation::Data { .. } | Deviation::JournalFrom { .. } | Deviation::Change { .. } => return None,
    })
}

/// A path that a file has at this point, or else one that a power failure would give back to it.
pub fn path_of(replay: &Replay<'_>, inode: u64) -> Option<String> {
    let images = [&replay.model.live, &replay.model.durable];
    let path = images.into_iter().find_map(|image| image.path_of(inode))?;
    Some(path.display().to_string())
}

/// Whether a power failure at this point can leave `wanted`, apart from owners and times.
pub fn can_leave(replay: &Replay<'_>, wanted: &Image) -> bool {
    replay.model.can_leave(wanted)
}

/// Whether some data is durable only because `sync_file_range` wrote it before another file was synced.
pub fn relies_on_write_range(replay: &Replay<'_>) -> bool {
    replay.model.relies_on_write_range
}

/// If the trace may lack calls of `sync` and `syncfs`: the reason, and the remedy.
pub fn unseen_syncs(trace: &Trace) -> Option<&str> {
    trace.unseen.syncs.as_deref()
}

/// If the trace may have a sync of a whole file in place of an `msync` of a part: the reason, and the remedy.
pub fn unseen_ranges(trace: &Trace) -> Option<&str> {
    trace.unseen.ranges.as_deref().filter(|_| trace.may_have_msync())
}

/// Like [`Image::save`], but read-only directories stay so. Only the lab's privileges can remove them.
pub fn save_exactly(image: &Image, path: &std::path::Path) -> std::io::Result<()> {
    image.save_with(path, 0)
}

/// Deliberate damage, to test whether a check notices it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spoil {
    /// The file loses its contents.
    Empty,
    /// The file loses its second half.
    Halve,
    /// The file loses its last byte.
    Clip,
    /// Every byte changes, and differently in different files.
    Garble,
    /// The file or directory loses its names.
    Remove,
}

/// `image` with this damage to each of the sorted `inodes`. `None` if it applies to none of them.
pub fn spoiled(image: &Image, inodes: &[u64], how: Spoil) -> Option<Image> {
    let mut spoiled = image.clone();
    for (path, inode, _) in image.walk() {
        match (how, image.file(inode)) {
            _ if inodes.binary_search(&inode).is_err() => {}
            (Spoil::Remove, _) => spoiled.set_entry(&image.entry_of(&path)?, None),
            (Spoil::Empty, _) => spoiled.change_file(inode, |file| file.resize(0)),
            (Spoil::Halve, _) => spoiled.change_file(inode, |file| file.resize(file.length() / 2)),
            (Spoil::Clip, _) => {
                spoiled.change_file(inode, |file| file.resize(file.length().saturating_sub(1)));
            }
            (Spoil::Garble, Ok(intact)) => {
                for offset in intact.page_numbers().map(|number| number * PAGE as u64) {
                    let mut bytes = intact.read(offset, PAGE);
                    bytes.iter_mut().for_each(|byte| *byte ^= 0x80 | inode as u8);
                    spoiled.change_file(inode, |file| file.write(offset, &bytes));
                }
            }
            (Spoil::Garble, Err(_)) => {}
        }
    }
    (spoiled.digest() != image.digest()).then_some(spoiled)
}
