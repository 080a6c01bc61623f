//! Verifies link faults with UDP packets between the pods' agents, and the receivers' iptables counters.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::keeper::Shared;
use super::protocol::{Request, Role};
use crate::backend::linux::netfilter::everywhere;
use crate::backend::linux::prober;
use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::NodeId;
use crate::fault::probe::LinkProbe;

/// How long each attempt waits for its probes to arrive.
const FLIGHTS: [Duration; 3] = [
    Duration::from_millis(30),
    Duration::from_millis(200),
    Duration::from_secs(1),
];

/// One end of a link: the node's index and address.
type End = (usize, Ipv4Addr);

/// Probes the links between nodes that have an agent and are not fenced.
pub(super) fn probe(
    shared: &Shared,
    wanted: &LinkMatrix,
    links: &[(NodeId, NodeId)],
) -> io::Result<Vec<LinkProbe>> {
    let end = |id: &NodeId| {
        let index = wanted.index_of(id)?;
        let node = shared.node(index);
        let address = node.pod().filter(|pod| pod.is_up())?.address()?;
        (!node.is_fenced && shared.is_attached(index, Role::Network)).then_some((index, address))
    };
    let ends = links.iter().filter_map(|(from, to)| end(from).zip(end(to)));
    let ends: Vec<(End, End)> = ends.filter(|(from, to)| from != to).collect();
    let mut probes = Vec::new();
    for flight in FLIGHTS {
        probes = attempt(shared, wanted, &ends, flight)?;
        // Stop if every link behaves as wanted, or if a probe crossed a cut link. Otherwise retry, because probes may
        // only have been late.
        if probes.iter().all(|it| it.as_wanted) || probes.iter().any(|it| it.wanted.cut && it.arrived > 0) {
            break;
        }
    }
    Ok(probes)
}

fn attempt(
    shared: &Shared,
    wanted: &LinkMatrix,
    ends: &[(End, End)],
    flight: Duration,
) -> io::Result<Vec<LinkProbe>> {
    static ROUND: AtomicU32 = AtomicU32::new(0);
    let round = ROUND.fetch_add(1, Ordering::Relaxed);
    let count = |link: &Link| if link.cut || link.is_good() { 3 } else { 20 };
    let senders: BTreeSet<usize> = ends.iter().map(|(from, _)| from.0).collect();
    let sent = everywhere(senders, |sender| {
        let own = ends.iter().filter(|(from, _)| from.0 == sender);
        let targets = own
            .map(|(_, to)| (to.1, count(wanted.at(sender, to.0))))
            .collect();
        shared.call::<()>(sender, Role::Network, &Request::Send { round, targets })
    });
    sent.into_iter().collect::<io::Result<()>>()?;
    std::thread::sleep(flight);
    let receivers: BTreeSet<usize> = ends.iter().map(|(_, to)| to.0).collect();
    let counted = everywhere(receivers, |receiver| {
        let arrived: BTreeMap<Ipv4Addr, u32> =
            shared.call(receiver, Role::Network, &Request::Received { round })?;
        let dropped: BTreeMap<Ipv4Addr, u64> = match wanted.is_good() {
            true => BTreeMap::new(),
            false => shared.call(receiver, Role::Network, &Request::Dropped)?,
        };
        Ok((receiver, (arrived, dropped)))
    });
    let counted: BTreeMap<_, _> = counted.into_iter().collect::<io::Result<_>>()?;
    let judge = |&((from, address), (to, _)): &(End, End)| {
        let (link, (arrived, dropped)) = (*wanted.at(from, to), &counted[&to]);
        let sent = count(&link);
        let arrived = arrived.get(&address).map_or(0, |arrived| sent.min(*arrived));
        let stopped = (!link.is_good()).then(|| dropped.get(&address).copied().unwrap_or(0));
        LinkProbe {
            from: wanted.nodes()[from].clone(),
            to: wanted.nodes()[to].clone(),
            wanted: link,
            sent,
            arrived,
            mean_us: None,
            rate: None,
            stopped,
            as_wanted: prober::behaves(&link, sent, arrived, None, stopped),
        }
    };
    Ok(ends.iter().map(judge).collect())
}
