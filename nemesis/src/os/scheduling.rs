//! Scheduler hints for latency-sensitive threads that share processors with the nodes.

/// Has the kernel run this thread as soon as there is something to do. It takes no privilege, and where
/// the kernel refuses all stays as it was.
pub fn be_punctual() {
    // The default lets the kernel be 50 us late with every wake-up.
    // SAFETY: it only changes how timers of this thread are rounded.
    unsafe { nix::libc::prctl(nix::libc::PR_SET_TIMERSLACK, 1, 0, 0, 0) };
    // Many short turns rather than a few long ones: among busy nodes, who asks for
    // the shortest comes next (EEVDF; older kernels take no notice). It gets no
    // more of the processor by that.
    ask_for(nix::libc::SCHED_OTHER, 100_000);
}

/// Has this thread, when there is something to do and no processor is free, let whoever runs finish the turn; until
/// [`be_punctual`]. It then finds more to do at once, and its share of the processors stays the same. It takes no
/// privilege, and where the kernel refuses all stays as it was.
pub fn be_patient() {
    ask_for(nix::libc::SCHED_BATCH, 0);
}

/// Asks for a policy of sched(7) and for turns of this length; 0 leaves that to the kernel.
fn ask_for(policy: nix::libc::c_int, turn_ns: u64) {
    let attributes = nix::libc::sched_attr {
        size: size_of::<nix::libc::sched_attr>() as u32,
        sched_policy: policy as u32,
        sched_flags: 0,
        // SAFETY: it reads what this thread has.
        sched_nice: unsafe { nix::libc::getpriority(nix::libc::PRIO_PROCESS, 0) },
        sched_priority: 0,
        sched_runtime: turn_ns,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel reads as many bytes as the first member says; a refusal
    // leaves all as it was.
    unsafe { nix::libc::syscall(nix::libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}
