//! The faults that a name in `--nemesis` or `except` stands for.

use nemesis::plan::specs_named;
use nemesis::{FaultSpec, NodeId};
use ordeal_cluster::pod_deletion;
use ordeal_model::{Dependency, System, aimed_at_each};

/// A fault of one named node, and the node's number: `partition-n1`, `pause-n2`, `kill-n3`.
pub(super) fn at_a_node(name: &str) -> Option<(usize, FaultSpec)> {
    let (kind, node) = name.rsplit_once('-')?;
    let number = node.strip_prefix('n')?.parse().ok()?;
    Some((number, aimed_at_each(kind, &[NodeId::numbered(number)])?.pop()?))
}

/// The faults that `kill-SERVICE` and the like stand for.
fn of_a_dependency(name: &str, dependencies: &[Dependency]) -> Option<Vec<FaultSpec>> {
    let mut dependencies = dependencies.iter().filter(|it| !it.nodes.is_empty());
    dependencies
        .find_map(|it| aimed_at_each(name.strip_suffix(it.name.as_str())?.strip_suffix('-')?, &it.nodes))
}

/// The faults of a family's `name`, which the system file may define.
pub(super) fn resolve(
    name: &str,
    system: &System,
    nodes: usize,
    dependencies: &[Dependency],
) -> Option<Vec<FaultSpec>> {
    (system.deployment.faults_named(name, nodes))
        .or_else(|| specs_named(name))
        .or_else(|| of_a_dependency(name, dependencies))
        .or_else(|| pod_deletion(name))
}
