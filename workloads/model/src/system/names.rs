//! The names of the operations whose meaning Ordeal defines, and the rule for names that a user chooses.

/// The operations that workloads ask for.
pub(super) const OPERATIONS: &[&str] = &[
    "get", "set", "cas", "create", "delete", "append", "txn", "watch", "grant", "lock", "revoke", "maintain",
];

/// The operations of sets, counters, queues, locks, id generators, brokers and logs.
pub(super) const NATIVE_OPERATIONS: &[&str] = &[
    "set-add",
    "set-read",
    "counter-add",
    "counter-read",
    "enqueue",
    "dequeue",
    "acquire",
    "release",
    "lock-read",
    "generate",
    "publish",
    "receive",
    "ack",
    "depth",
    "send",
    "poll",
];

/// Whether Ordeal defines the meaning of this request.
pub(super) fn is_built_in(name: &str) -> bool {
    [OPERATIONS, NATIVE_OPERATIONS, &["setup", "replica"]]
        .iter()
        .any(|names| names.contains(&name))
}

/// Whether a system, a workload, a role or a fault may have this name, which also names folders.
pub fn is_plain_name(name: &str) -> bool {
    !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}
