//! Scheduler hints for latency-sensitive threads that share processors with the nodes.

/// Asks the kernel to run this thread as soon as it wakes up. Needs no privileges, and has no effect if the
/// kernel refuses.
pub fn be_punctual() {
    // By default the kernel may delay each wake-up by 50 us.
    // SAFETY: it only changes how timers of this thread are rounded.
    unsafe { nix::libc::prctl(nix::libc::PR_SET_TIMERSLACK, 1, 0, 0, 0) };
    // Request short time slices: among busy threads, EEVDF runs the one with the shortest slice first (older
    // kernels ignore this). The thread's CPU share does not change.
    ask_for(nix::libc::SCHED_OTHER, 100_000);
}

/// Keeps this thread from preempting others when it wakes up, until [`be_punctual`] is called. It then
/// handles its work in larger batches, and its CPU share stays the same. Needs no privileges, and has no
/// effect if the kernel refuses.
pub fn be_patient() {
    ask_for(nix::libc::SCHED_BATCH, 0);
}

/// Requests a sched(7) policy and a time slice in nanoseconds. 0 selects the kernel's default slice.
fn ask_for(policy: nix::libc::c_int, turn_ns: u64) {
    let attributes = nix::libc::sched_attr {
        size: size_of::<nix::libc::sched_attr>() as u32,
        sched_policy: policy as u32,
        sched_flags: 0,
        // SAFETY: this only reads the thread's nice value.
        sched_nice: unsafe { nix::libc::getpriority(nix::libc::PRIO_PROCESS, 0) },
        sched_priority: 0,
        sched_runtime: turn_ns,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel reads `size` bytes, which is the size of the struct. A failed call changes nothing.
    unsafe { nix::libc::syscall(nix::libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}
