//! Chooses the node of each request during a storm.
//!
//! A leader may last for less time than a client needs to find it, and a leader that is cut off keeps its clients
//! waiting. So requests go straight to every node that claims to lead, and each node may hold only some of the clients.

use crate::runner::policy::sides::Nodes;

/// If followers redirect, one request in this many goes to any node. Otherwise every second one does.
const SCOUT_EVERY: usize = 8;

/// The requests of a storm that is in progress.
#[derive(Debug, Default)]
pub(in crate::runner) struct Traffic {
    /// The nodes that should be about to elect a leader. They are asked for their roles more often.
    pub(in crate::runner) electing: Vec<usize>,
    /// While this is set, no writes are sent.
    pub(in crate::runner) only_reads: bool,
    /// Unless it is empty, these nodes get all requests in turn.
    pub(in crate::runner) only_nodes: Vec<usize>,
    clients: usize,
    has_redirects: bool,
    /// For each node that clients use, its reads and its writes in flight.
    open: Vec<[usize; 2]>,
    /// The nodes that served their last write. Where followers redirect, these are leaders even without `[leader]`.
    serving: Nodes,
    /// The number of reads and of writes so far.
    turns: [usize; 2],
}

impl Traffic {
    pub(in crate::runner) fn new(nodes: usize, clients: usize, has_redirects: bool) -> Self {
        Self {
            clients,
            has_redirects,
            open: vec![[0; 2]; nodes],
            ..Self::default()
        }
    }

    /// The node for a request, or `None` if the request should be skipped. [`Self::completed`] must follow.
    pub(in crate::runner) fn route(&mut self, is_write: bool, leaders: &Nodes) -> Option<usize> {
        if is_write && self.only_reads {
            return None;
        }
        let (count, kind) = (self.open.len(), usize::from(is_write));
        self.turns[kind] += 1;
        let turn = self.turns[kind];
        let leads =
            |node: &usize| leaders.contains(node) || self.has_redirects && self.serving.contains(node);
        // Reads have a share of their own, because a deposed leader may serve them while its writes hang.
        let has_room = |node: &usize| {
            let share = if leads(node) { [10, 4][kind] } else { 4 * count };
            self.open[*node][kind] < self.clients.div_ceil(share)
        };
        let any = Vec::from_iter((0..count).filter(has_room));
        let leading = Vec::from_iter(any.iter().copied().filter(leads));
        let every = if self.has_redirects { SCOUT_EVERY } else { 2 };
        let (nodes, turn) = match turn.is_multiple_of(every) {
            _ if !self.only_nodes.is_empty() => (self.only_nodes.clone(), turn),
            // While the leaders are full, more redirects would show nothing.
            _ if leading.is_empty() && (leaders.is_empty() || !self.has_redirects) => (any, turn),
            true => (any, turn / every),
            false => (leading, turn - turn / every),
        };
        let node = nodes[turn.checked_rem(nodes.len())?];
        self.open[node][kind] += 1;
        Some(node)
    }

    pub(in crate::runner) fn completed(&mut self, node: usize, is_write: bool, is_served: bool) {
        // The request may be from an earlier storm.
        let open = &mut self.open[node][usize::from(is_write)];
        *open = open.saturating_sub(1);
        if is_write && is_served {
            self.serving.insert(node);
        } else if is_write {
            self.serving.remove(&node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_whose_writes_hang_keeps_getting_reads_and_leaves_clients_for_its_rival() {
        let (mut traffic, mut counts) = (Traffic::new(3, 40, true), [[0; 2]; 3]);
        for is_write in [true, false, true].repeat(200) {
            let node = traffic.route(is_write, &[0, 1].into()).expect("a node has room");
            counts[node][usize::from(is_write)] += 1;
            if (node, is_write) != (0, true) {
                traffic.completed(node, is_write, node != 2);
            }
        }
        let [deposed, rival, follower] = counts;
        assert!(deposed[0] > 60 && deposed[1] == 10, "{counts:?}");
        assert!(rival[0] > 60 && rival[1] > 300 && follower[0] > 0, "{counts:?}");
    }

    #[test]
    fn writes_are_skipped_while_the_storm_waits_for_reads() {
        let mut traffic = Traffic::new(3, 40, false);
        traffic.only_reads = true;
        assert_eq!(traffic.route(true, &Nodes::new()), None);
        let node = traffic.route(false, &Nodes::new()).expect("a node has room");
        traffic.completed(node, false, true);
    }
}
