//! Slows the writers of slots that are being copied to another group, so that the copy catches up with them.
//!
//! For each chunk that the destination has stored, clients may write half as many bytes. So each round of the copy is
//! at most about half as long as the one before. Reads, and writes to other slots, are never delayed.

use std::time::Duration;

use parking_lot::Mutex;

use crate::config::Config;
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::raft::machine::Machine;
use crate::rpc::message::Refusal;
use crate::state::command::{Command, Operation};
use crate::state::slots::SlotSet;

/// The minimum number of bytes that a key counts as. Small keys are not free, because a chunk also limits its number of
/// keys.
pub(crate) const ITEM_BYTES: usize = 512;
/// Most credit that can be saved up, in bytes.
const MAX_CREDIT: isize = 512 << 10;
/// How long a write may be delayed before it is refused.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// How long a copy may make no progress before the throttle lets writes through. The copy is then stuck, and slowing
/// the writers would not help it.
const STALLED: Timeout = Timeout::at_least_ms(1_000).round_trips(12);
const POLL: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(crate) struct Throttle {
    budget: Mutex<Option<Budget>>,
    /// Makes delayed writes proceed in their order of arrival.
    queue: tokio::sync::Mutex<()>,
}

struct Budget {
    slots: SlotSet,
    /// The bytes that clients may still write. A large write makes it negative.
    credit: isize,
    progressed: Instant,
}

/// A guard that keeps the throttle active until it is dropped.
pub(crate) struct Throttling<'a>(&'a Throttle);

impl Throttle {
    pub(crate) fn start(&self, slots: SlotSet) -> Throttling<'_> {
        *self.budget.lock() = Some(Budget {
            slots,
            credit: MAX_CREDIT,
            progressed: clock::now(),
        });
        Throttling(self)
    }

    /// Whether the command may change a slot that is throttled.
    pub(super) fn applies_to(&self, command: &Command) -> bool {
        let writes = !matches!(command.operation, Operation::Get { .. });
        self.budget.lock().as_ref().is_some_and(|budget| {
            let mut keys = command.operation.keys();
            writes && keys.any(|key| !key.is_empty() && budget.slots.contains_key(key))
        })
    }

    /// Waits until there is credit for the command, and takes it.
    pub(super) async fn pay(
        &self,
        machine: &Machine,
        command: &Command,
        config: &Config,
    ) -> Result<(), Refusal> {
        let operation = &command.operation;
        // An append also pays for the existing value, because the whole value must be copied again.
        let appends = matches!(operation, Operation::Append { .. } | Operation::Txn(_));
        let existing = |key: &str| machine.look(|state| state.get(key).map_or(0, |entry| entry.value.len()));
        let keys = operation.keys();
        let keys: usize = keys
            .map(|key| ITEM_BYTES + if appends { existing(key) } else { 0 })
            .sum();
        let paid = async {
            let _turn = self.queue.lock().await;
            while !self.take(keys + operation.weight(), STALLED.of(config)) {
                clock::sleep(POLL).await;
            }
        };
        clock::timeout(MAX_DELAY, paid).await.map_err(|_| Refusal::Busy)
    }

    fn take(&self, bytes: usize, stalled_after: Duration) -> bool {
        match &mut *self.budget.lock() {
            Some(budget) if budget.credit > 0 => {
                budget.credit = budget.credit.saturating_sub_unsigned(bytes);
                true
            }
            Some(budget) => budget.progressed.elapsed() >= stalled_after,
            None => true,
        }
    }
}

impl Throttling<'_> {
    /// Records that the destination has stored a chunk of this size.
    pub(crate) fn copied(&self, bytes: usize) {
        if let Some(budget) = &mut *self.0.budget.lock() {
            budget.credit = budget.credit.saturating_add_unsigned(bytes / 2).min(MAX_CREDIT);
            budget.progressed = clock::now();
        }
    }
}

impl Drop for Throttling<'_> {
    fn drop(&mut self) {
        *self.0.budget.lock() = None;
    }
}
