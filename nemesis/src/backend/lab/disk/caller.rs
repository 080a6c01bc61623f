//! Which thread of a node made the request that this thread is serving.

use std::cell::Cell;

thread_local! {
    static THREAD: Cell<u32> = const { Cell::new(0) };
}

/// Marks this thread as serving another one, until it is dropped.
pub(super) struct Caller;

impl Caller {
    pub(super) fn enter(thread: u32) -> Self {
        THREAD.set(thread);
        Self
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        THREAD.set(0);
    }
}

/// When called from a disk's hook, returns the id of the thread that made the file-system call. Returns `None` for a
/// read or a `syncfs`, or if that thread is in another PID namespace.
pub fn calling_thread() -> Option<u32> {
    Some(THREAD.get()).filter(|thread| *thread != 0)
}
