//! Reports the files that each power failure changed.

use super::Nemesis;
use crate::fault::LostFile;
use crate::fault::node::NodeId;

pub(super) type LossObserver = Box<dyn FnMut(&NodeId, &[LostFile]) + Send>;

impl Nemesis {
    /// Calls `observer` whenever a node has lost power, with the files that this changed, if the backend can list them.
    /// It is called with the nemesis locked, and before the fault is [reported](Nemesis::observe) as applied.
    pub fn observe_losses(&mut self, observer: impl FnMut(&NodeId, &[LostFile]) + Send + 'static) {
        self.loss_observers.push(Box::new(observer));
    }

    pub(super) fn report_losses(&mut self, node: &NodeId) {
        if let Some(files) = self.backend.lost_files(node) {
            for observer in &mut self.loss_observers {
                observer(node, &files);
            }
        }
    }
}
