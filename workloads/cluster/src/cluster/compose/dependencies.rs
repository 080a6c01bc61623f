//! The services of a compose project that are not nodes, such as a database.

use std::collections::BTreeSet;

use nemesis::NodeId;
use ordeal_model::Dependency;
use serde_json::Value as Json;

use super::model::{section, strings};

/// Every service that is not one of `nodes` and is not known to run to completion. Those that the nodes refer to,
/// directly or through other services, are faulted by default.
pub(super) fn of(model: &Json, nodes: &[NodeId]) -> Vec<Dependency> {
    let services = || section(model, "services");
    let is_job = |name: &str| {
        let awaits =
            |service: &Json| service["depends_on"][name]["condition"] == "service_completed_successfully";
        services().any(|(_, service)| awaits(service))
    };
    let mut used: BTreeSet<&str> = nodes.iter().map(NodeId::as_str).collect();
    while let Some((name, _)) = services().find(|(name, service)| {
        let is_called_by = |caller: &&str| refers_to(&model["services"][*caller], name, service);
        !used.contains(name.as_str()) && used.iter().any(is_called_by)
    }) {
        used.insert(name);
    }
    let others =
        services().filter(|(name, _)| !is_job(name) && nodes.iter().all(|node| node.as_str() != *name));
    let dependency = |(name, service): (&String, &Json)| {
        // Faults need one container with a network of its own.
        let replicas = service["deploy"]["replicas"]
            .as_u64()
            .or(service["scale"].as_u64());
        let can_fault = service.get("network_mode").is_none() && replicas.unwrap_or(1) == 1;
        let nodes = Vec::from_iter(name.parse().ok().filter(|_| can_fault));
        Dependency {
            name: name.clone(),
            is_default: !nodes.is_empty() && used.contains(name.as_str()),
            nodes,
        }
    };
    others.map(dependency).collect()
}

/// Whether `caller` depends on the service `name`, or has one of its host names in its settings.
fn refers_to(caller: &Json, name: &str, service: &Json) -> bool {
    let networks = service["networks"].as_object().into_iter().flatten();
    let mut hosts: Vec<&str> = networks
        .flat_map(|(_, network)| strings(&network["aliases"]))
        .collect();
    hosts.extend(service["container_name"].as_str().into_iter().chain([name]));
    let fields = ["depends_on", "links", "environment", "command", "entrypoint"];
    fields.iter().any(|field| {
        let text = caller[field].to_string();
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c));
        words.any(|word| hosts.contains(&word))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_running_services_that_a_node_uses_are_faulted_by_default() {
        let model = json!({"services": {
            "app": {
                "environment": {"DATABASE_URL": "postgres://app@pool:5432/shop"},
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}, "sidecar": {}},
            },
            "bouncer": {"container_name": "pool", "depends_on": {"db": {"condition": "service_started"}}},
            "db": {},
            "migrate": {},
            "seed": {"depends_on": {"app": {}}},
            "sidecar": {"network_mode": "service:app"},
        }});
        let found = of(&model, &["app".parse().unwrap()]);
        let found: Vec<_> = found
            .iter()
            .map(|it| (&*it.name, it.is_default, it.nodes.len()))
            .collect();
        assert_eq!(
            found,
            [
                ("bouncer", true, 1),
                ("db", true, 1),
                ("seed", false, 1),
                ("sidecar", false, 0)
            ]
        );
    }
}
