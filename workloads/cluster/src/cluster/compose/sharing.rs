//! Finds the settings by which a service reaches the host or other containers, and that no copy can replace.

use serde_json::Value as Json;

use super::model::section;

/// The settings whose value `host` or `container:NAME` joins a namespace outside the project.
pub(super) const NAMESPACES: [&str; 6] = ["network_mode", "pid", "ipc", "uts", "cgroup", "userns_mode"];
/// The settings that give access to the host or to other containers if they are true or not empty.
const GRANTS: [&str; 5] = [
    "privileged",
    "devices",
    "device_cgroup_rules",
    "external_links",
    "use_api_socket",
];

/// One warning for each such setting.
pub(super) fn warnings(model: &Json) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, service) in section(model, "services") {
        let joined = NAMESPACES.iter().filter_map(|field| {
            let mode = service[field].as_str()?;
            let is_outside = matches!(mode, "host" | "bridge") || mode.starts_with("container:");
            is_outside.then(|| format!("{field}: {mode}"))
        });
        let is_set = |value: &Json| *value == true || value.as_array().is_some_and(|list| !list.is_empty());
        let granted = GRANTS.iter().filter(|field| is_set(&service[field]));
        let settings = joined.chain(granted.map(ToString::to_string));
        warnings.extend(settings.map(|setting| {
            format!("service {name} has `{setting}`, so the copy can affect the host or other containers")
        }));
    }
    for (name, network) in section(model, "networks") {
        if let Some(driver @ ("macvlan" | "ipvlan")) = network["driver"].as_str() {
            warnings.push(format!(
                "network {name} has `driver: {driver}`, so the copy shares a network with other machines"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_leads_out_of_the_project_gets_a_warning() {
        let yaml = "
            services:
              a: {pid: host, ipc: 'container:other', privileged: true, devices: ['/dev/sda:/dev/sda']}
              b: {network_mode: 'service:a', ipc: shareable, privileged: false, devices: []}
            networks: {lan: {driver: macvlan}, inner: {driver: bridge}, default: null}";
        let warnings = warnings(&yaml_serde::from_str(yaml).expect("YAML"));
        let settings: Vec<_> = warnings
            .iter()
            .filter_map(|warning| warning.split('`').nth(1))
            .collect();
        assert_eq!(
            settings,
            [
                "pid: host",
                "ipc: container:other",
                "privileged",
                "devices",
                "driver: macvlan"
            ]
        );
    }
}
