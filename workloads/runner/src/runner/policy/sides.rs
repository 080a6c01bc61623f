//! Which nodes can still form a quorum under some faults.

use std::collections::BTreeSet;

use nemesis::NodeId;
use nemesis::fault::effect::Effect;

/// A set of nodes, by their index in the cluster.
pub(crate) type Nodes = BTreeSet<usize>;

/// The nodes that `effects` leave intact and connected to a majority. In a two-node cluster one node counts as a
/// quorum, because such a cluster is a primary with a standby.
pub(crate) fn quorum_side(nodes: &[NodeId], effects: &[&Effect]) -> Nodes {
    let intact = |node: &&NodeId| {
        !effects.iter().any(|effect| {
            effect.processes.contains_key(*node)
                || effect.members.contains_key(*node)
                || effect.disks.contains_key(*node)
        })
    };
    let links = effects.iter().flat_map(|effect| &effect.links);
    let cuts: BTreeSet<(&NodeId, &NodeId)> = links
        .filter(|change| change.link.cut)
        .flat_map(|change| [(&change.from, &change.to), (&change.to, &change.from)])
        .collect();
    let quorum = if nodes.len() == 2 { 1 } else { nodes.len() / 2 + 1 };
    let in_quorum = |node: &NodeId| {
        let peers = nodes.iter().filter(intact);
        intact(&node) && peers.filter(|peer| !cuts.contains(&(node, *peer))).count() >= quorum
    };
    (0..nodes.len())
        .filter(|place| in_quorum(&nodes[*place]))
        .collect()
}

/// The nodes that rejoin when a fault ends: those that it stopped, removed or cut off from a majority. If every node
/// still reaches a majority, they are the endpoints of the cut links.
pub(crate) fn returning(nodes: &[NodeId], effect: &Effect) -> Nodes {
    let connected = quorum_side(nodes, &[effect]);
    let returns = |place: &usize| {
        let node = &nodes[*place];
        let is_cut = (effect.links.iter()).any(|it| it.link.cut && (it.from == *node || it.to == *node));
        effect.processes.contains_key(node)
            || effect.members.contains_key(node)
            || is_cut && (connected.len() == nodes.len() || !connected.contains(place))
    };
    (0..nodes.len()).filter(returns).collect()
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn the_quorum_side_is_what_the_faults_leave_of_a_majority() {
        let cut = r#"{"fault":"partition","shape":"n1,n2/n3,n4,n5"}"#;
        let kill = r#"{"fault":"kill","target":"n3"}"#;
        let one_way = r#"{"fault":"partition","shape":"one n1","direction":"in"}"#;
        let cases: [(usize, &[&str], &[usize]); 5] = [
            (5, &[cut], &[2, 3, 4]),
            (5, &[cut, kill], &[]),
            (3, &[kill], &[0, 1]),
            (3, &[one_way], &[1, 2]),
            (2, &[r#"{"fault":"pause","target":"n1"}"#], &[1]),
        ];
        for (size, faults, expected) in cases {
            let nodes: Vec<NodeId> = (1..=size).map(NodeId::numbered).collect();
            let effect = |json: &&str| {
                let fault = serde_json::from_str(json).expect("a fault");
                let mut rng = rand::rngs::ChaCha12Rng::seed_from_u64(1);
                Effect::resolve(&fault, &nodes, None, &mut rng)
                    .expect("it fits")
                    .0
            };
            let effects: Vec<Effect> = faults.iter().map(effect).collect();
            let side = quorum_side(&nodes, &effects.iter().collect::<Vec<_>>());
            assert_eq!(Vec::from_iter(side), expected, "{faults:?}");
            if let [effect] = &effects[..] {
                let absent: Nodes = (0..size).filter(|node| !expected.contains(node)).collect();
                assert_eq!(returning(&nodes, effect), absent, "{faults:?}");
            }
        }
    }
}
