//! What Ordeal's own crates need from the lab's disks. Not a stable interface.

use std::sync::Arc;

pub use super::disk::CallKind;
use super::disk::Disk;
use super::{Lab, NodeExtras};
use crate::disk::internal::AtomicWrite;
use crate::fault::FilePattern;

/// Sets the size of the blocks that a node's disk writes atomically.
pub fn set_atomic_write(extras: &mut NodeExtras, unit: AtomicWrite) {
    extras.atomic_write = unit;
}

/// Makes a node's power failures leave the matching paths as they are. Other files lose what they otherwise would.
pub fn spare_files(extras: &mut NodeExtras, files: Vec<FilePattern>) {
    extras.spared = files;
}

/// Runs `hook` before each call takes effect on a disk, except for the write-back of memory maps. That disk serves
/// nothing meanwhile.
pub fn before_each_call(lab: &Lab, hook: Arc<dyn Fn(CallKind) + Send + Sync>) {
    each_disk(lab, |disk| disk.before_each_call(Arc::clone(&hook)));
}

/// Makes the changes in all memory maps appear as unsynced writes. It waits for the disks.
pub fn observe_maps(lab: &Lab) {
    each_disk(lab, Disk::observe_maps);
}

fn each_disk(lab: &Lab, work: impl Fn(&Disk)) {
    for machine in lab.nodes().iter().flat_map(|node| lab.machine(node)) {
        machine.with_disk(&work);
    }
}
