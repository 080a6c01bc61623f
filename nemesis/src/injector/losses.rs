//! Reports the files that each power failure changed.

use super::Nemesis;
use crate::fault::LostFile;
use crate::fault::node::NodeId;

pub(super) type LossObserver = Box<dyn FnMut(&NodeId, &[LostFile], &[String]) + Send>;

impl Nemesis {
    /// Calls `observer` whenever a node has lost power, with the files that this changed, if the backend can list them,
    /// and with the [calls that the disk does not model](crate::Backend::unmodelled_calls).
    /// It is called with the nemesis locked, and before the fault is [reported](Nemesis::observe) as applied.
    pub fn observe_losses(&mut self, observer: impl FnMut(&NodeId, &[LostFile], &[String]) + Send + 'static) {
        self.loss_observers.push(Box::new(observer));
    }

    pub(super) fn report_losses(&mut self, node: &NodeId) {
        if let Some(files) = self.backend.lost_files(node) {
            let unmodelled = self.backend.unmodelled_calls(node);
            for observer in &mut self.loss_observers {
                observer(node, &files, &unmodelled);
            }
        }
    }
}
