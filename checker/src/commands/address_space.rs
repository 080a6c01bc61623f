//! Keeps the program from aborting when its address space is limited, as by `ulimit -v`.
//!
//! The memory limit counts only the large tables of the readers and the search. If any other allocation fails, the
//! process prints one line and exits with the code of an unknown verdict.

use std::alloc::{GlobalAlloc, Layout, System};
use std::{env, thread};

use nix::libc;
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};

/// Each thread of the pool needs this much of a limited address space, for its stack, buffers and allocations.
const PER_THREAD: u64 = 128 << 20;
/// The address space to allow per malloc arena, in bytes. By default glibc creates an arena for each thread, and
/// reserves 64 MiB for each.
#[cfg(target_env = "gnu")]
const PER_ARENA: u64 = 1 << 30;

/// Limits the numbers of threads and malloc arenas to what fits in the address space. Call it before any thread
/// starts.
pub(crate) fn fit() {
    let Ok((limit, _)) = getrlimit(Resource::RLIMIT_AS) else {
        return;
    };
    if limit == RLIM_INFINITY {
        return;
    }
    #[cfg(target_env = "gnu")]
    // SAFETY: `mallopt` takes two integers, and no other thread allocates yet.
    unsafe {
        libc::mallopt(
            libc::M_ARENA_MAX,
            (limit / PER_ARENA).clamp(1, 1024) as libc::c_int,
        );
    }
    let threads = (limit / PER_THREAD).max(1);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    // Set the thread count through the environment. Building the pool here would start threads, and `follow` must
    // block SIGINT before the first one starts.
    if threads < cores as u64 && env::var_os("RAYON_NUM_THREADS").is_none() {
        // SAFETY: no other thread exists that could read the environment.
        unsafe { env::set_var("RAYON_NUM_THREADS", threads.to_string()) };
    }
}

/// The system's allocator, except that a failure exits instead of aborting.
struct Exiting;

#[global_allocator]
static ALLOCATOR: Exiting = Exiting;

// SAFETY: every call is passed on to `System` unchanged, and its result is returned unless the process exits.
unsafe impl GlobalAlloc for Exiting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller upholds the contract, which is the same for both allocators.
        or_exit(unsafe { System.alloc(layout) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        or_exit(unsafe { System.alloc_zeroed(layout) })
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as in `alloc`; the block came from `System`.
        or_exit(unsafe { System.realloc(block, layout, size) })
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as in `realloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[inline]
fn or_exit(block: *mut u8) -> *mut u8 {
    if block.is_null() { out_of_memory() } else { block }
}

#[cold]
fn out_of_memory() -> ! {
    const MESSAGE: &[u8] =
        b"checker: out of memory, so the verdict is unknown; raise `ulimit -v`, or split the history\n";
    // SAFETY: the buffer is valid for its length. Neither call allocates or takes a lock.
    unsafe {
        libc::write(libc::STDERR_FILENO, MESSAGE.as_ptr().cast(), MESSAGE.len());
        libc::_exit(2)
    }
}
