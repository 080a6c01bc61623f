//! Keeps faults away from nodes that never came back. Such a fault would test nothing.

use nemesis::{FaultKind, FaultSpec, NodeId, Target};

/// `fault`, aimed at another node if its target is random and some nodes are `absent`. `turn` chooses that node.
///
/// # Errors
/// The reason to skip it, if it names an absent node.
pub(crate) fn avoid(
    fault: &FaultSpec,
    nodes: &[NodeId],
    absent: &[NodeId],
    turn: u64,
) -> Result<FaultSpec, String> {
    if let Some(node) = absent.iter().find(|node| fault.kind.names(node)) {
        return Err(format!("{node} never came back after an earlier fault"));
    }
    let present: Vec<&NodeId> = nodes.iter().filter(|node| !absent.contains(node)).collect();
    // An upgrade chooses its node by version.
    let is_rolling = matches!(
        fault.kind,
        FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. }
    );
    let mut fault = fault.clone();
    if let Some(target @ Target::One) = fault.kind.target_mut()
        && !(absent.is_empty() || present.is_empty() || is_rolling)
    {
        *target = Target::Named(vec![present[turn as usize % present.len()].clone()]);
    }
    Ok(fault)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_node_is_never_a_single_target() {
        let nodes = [1, 2, 3].map(NodeId::numbered);
        let kill = |target: &str, absent: &[NodeId], turn| {
            let fault = FaultKind::Kill {
                target: target.parse().unwrap(),
            };
            avoid(&fault.into(), &nodes, absent, turn).map_or_else(|why| why, |fault| fault.to_string())
        };
        assert_eq!(
            [0, 1, 2].map(|turn| kill("one", &nodes[..1], turn)),
            ["kill n2", "kill n3", "kill n2"]
        );
        assert_eq!(
            kill("n1", &nodes[..1], 0),
            "n1 never came back after an earlier fault"
        );
        assert_eq!(
            [kill("one", &[], 0), kill("all", &nodes[..1], 0)],
            ["kill one", "kill all"]
        );
    }
}
