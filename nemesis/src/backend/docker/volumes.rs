//! Selects the volumes that a project created. Faults may damage only those.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::DockerError;
use super::engine::{PROJECT, Volume, docker};

/// The length of an anonymous volume's generated name, in hexadecimal digits.
const ANONYMOUS_NAME: usize = 64;

/// The output of `docker volume inspect`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspected {
    name: String,
    driver: String,
    labels: Option<BTreeMap<String, String>>,
    options: Option<BTreeMap<String, String>>,
}

/// Those of `volumes` whose files the project created.
pub(super) fn created_by(project: &str, volumes: &[Volume]) -> Result<Vec<Volume>, DockerError> {
    let mut own = Vec::new();
    for volume in volumes {
        let text = docker(&["volume", "inspect", "--format", "{{json .}}", &volume.name])?;
        let inspected: Inspected = serde_json::from_str(&text).map_err(|error| DockerError::Command {
            command: "docker volume inspect".to_owned(),
            message: error.to_string(),
        })?;
        if inspected.is_of(project, || projects_that_mount(&volume.name))? {
            own.push(volume.clone());
        }
    }
    Ok(own)
}

/// The project of each container that mounts a volume; an empty name for one without a project.
fn projects_that_mount(volume: &str) -> Result<Vec<String>, DockerError> {
    let (filter, format) = (
        format!("volume={volume}"),
        format!("{{{{.Label \"{PROJECT}\"}}}}"),
    );
    let listed = docker(&["ps", "--all", "--filter", &filter, "--format", &format])?;
    Ok(listed.lines().map(str::to_owned).collect())
}

impl Inspected {
    fn is_of(
        &self,
        project: &str,
        users: impl FnOnce() -> Result<Vec<String>, DockerError>,
    ) -> Result<bool, DockerError> {
        // A volume with the `device` option is backed by a host directory, a disk or a network share, so its files may
        // not be the project's.
        let has_device = self
            .options
            .as_ref()
            .is_some_and(|options| options.contains_key("device"));
        if self.driver != "local" || has_device {
            return Ok(false);
        }
        if let Some(owner) = self.labels.as_ref().and_then(|labels| labels.get(PROJECT)) {
            return Ok(owner == project);
        }
        // An anonymous volume has no project label, and `volumes_from` may have taken it from any container. So it
        // belongs to the project only if every container that mounts it does.
        let is_anonymous =
            self.name.len() == ANONYMOUS_NAME && self.name.chars().all(|c| c.is_ascii_hexdigit());
        Ok(is_anonymous && users()?.iter().all(|user| user == project))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_plain_volume_that_the_project_created_is_its_own() {
        let anonymous = "0f".repeat(32);
        let bind = json!({"type": "none", "o": "bind", "device": "/home/me/data"});
        for (name, driver, labels, options, users, expected) in [
            (
                "p_data",
                "local",
                json!({PROJECT: "p"}),
                json!(null),
                ["p", "p"],
                true,
            ),
            ("p_data", "local", json!({PROJECT: "p"}), bind, ["p", "p"], false),
            (
                "p_data",
                "plugin",
                json!({PROJECT: "p"}),
                json!({}),
                ["p", "p"],
                false,
            ),
            (
                "q_data",
                "local",
                json!({PROJECT: "q"}),
                json!(null),
                ["p", "p"],
                false,
            ),
            ("external", "local", json!(null), json!(null), ["p", "p"], false),
            (&anonymous, "local", json!(null), json!(null), ["p", "p"], true),
            (&anonymous, "local", json!(null), json!(null), ["p", ""], false),
        ] {
            let volume = json!({"Name": name, "Driver": driver, "Labels": labels, "Options": options});
            let inspected = Inspected::deserialize(&volume).expect("what docker prints");
            let is_own = inspected.is_of("p", || Ok(users.map(str::to_owned).to_vec()));
            assert_eq!(is_own.ok(), Some(expected), "{volume} {users:?}");
        }
    }
}
