//! What the exploration of crash states needs from the lab: recorded disks, and several labs side by side.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::disk::Disk;
use super::{Lab, LabHandle, net};
use crate::disk::Trace;
use crate::fault::node::NodeId;

impl LabHandle {
    /// Gives the calling thread, and the threads and processes that it starts, their own network, mounts and shared
    /// memory. Each of `private` becomes an empty directory in memory. Returns the handle for a lab that can use the same
    /// addresses and paths as the labs of other threads. It cannot forward ports.
    ///
    /// # Errors
    /// If a namespace or a mount cannot be created.
    pub fn isolate_thread(&self, private: &[PathBuf]) -> io::Result<LabHandle> {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC)?;
        net::loopback_up()?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        let _ = mount(Some("tmpfs"), "/dev/shm", Some("tmpfs"), flags, None::<&str>);
        for path in private {
            // Huge pages, if the kernel has them, halve the cost of the large logs that some stores allocate at each start.
            let with = |options| mount(Some("tmpfs"), path, Some("tmpfs"), flags, Some(options));
            with("mode=755,huge=within_size").or_else(|_| with("mode=755"))?;
        }
        self.duplicate()
    }
}

impl Lab {
    /// Ends the recording of a node's disk, and returns it. `None` unless
    /// [`DiskSpec::record_limit`](super::DiskSpec::record_limit) was set.
    pub fn take_trace(&self, node: &NodeId) -> Option<Trace> {
        self.machine(node).ok()?.with_disk(Disk::take_trace)?
    }

    /// Whether one of a node's threads runs, or waits for a processor or a disk.
    pub fn is_busy(&self, node: &NodeId) -> bool {
        self.machine(node).is_ok_and(|machine| machine.is_busy())
    }

    /// Sends SIGTERM to a node's program, and waits at most `timeout` for it to exit.
    pub fn terminate(&self, node: &NodeId, timeout: Duration) {
        if let Ok(machine) = self.machine(node) {
            machine.request_exit(timeout);
        }
    }
}
