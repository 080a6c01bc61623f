//! Selects the volumes that a project created for one container. Faults may damage only those.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::compose_files::ComposeFiles;
use super::engine::{self, Container, PROJECT, Volume, docker};
use super::{DockerError, node_of};
use crate::fault::node::NodeId;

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

/// The volumes of a container.
#[derive(Default)]
pub(super) struct Volumes {
    /// Those that faults may damage: at least one.
    pub(super) own: Vec<Volume>,
    /// The name of each other one, with the reason to spare it.
    spared: Vec<String>,
}

impl Volumes {
    /// `is_copy` says that the project is a run's private copy, whose other containers have nothing to lose.
    pub(super) fn of(project: &str, container: &Container, is_copy: bool) -> Result<Self, DockerError> {
        let (mut volumes, files) = (Self::default(), ComposeFiles::of(&container.labels));
        for volume in &container.volumes {
            let text = docker(&["volume", "inspect", "--format", "{{json .}}", &volume.name])?;
            let inspected: Inspected = serde_json::from_str(&text).map_err(|error| DockerError::Command {
                command: "docker volume inspect".to_owned(),
                message: error.to_string(),
            })?;
            let filter = format!("volume={}", volume.name);
            let format = format!("{{{{.ID}}}} {{{{.Names}}}} {{{{.Label \"{PROJECT}\"}}}}");
            let users = docker(&[
                "ps",
                "--all",
                "--no-trunc",
                "--filter",
                &filter,
                "--format",
                &format,
            ])?;
            let other = users.lines().find_map(|line| {
                let mut words = line.split(' ');
                let (id, name) = (words.next()?, words.next()?);
                (id != container.id && !(is_copy && words.next() == Some(project))).then_some(name)
            });
            let nearby = || (!is_copy).then(|| files.objection_nearby(&volume.name))?;
            let why = inspected.reason_to_spare(project, other);
            match why.or_else(|| files.objection(&volume.name)).or_else(nearby) {
                Some(why) => volumes.spared.push(format!("volume {}: {why}", volume.name)),
                None => volumes.own.push(volume.clone()),
            }
        }
        if volumes.own.is_empty() {
            volumes.spared.push("bind mounts are never damaged".to_owned());
            return Err(DockerError::Project(format!(
                "service {} has no volume of its own: add one in the compose file ({})",
                container.service,
                volumes.spared.join("; ")
            )));
        }
        Ok(volumes)
    }
}

/// What a wipe of `node` deletes and keeps, a line for each. For `is_copy`, see [`Volumes::of`].
pub(crate) fn wipe_lines(project: &str, node: &NodeId, is_copy: bool) -> Result<Vec<String>, DockerError> {
    let containers = engine::containers(project)?;
    let container = containers
        .iter()
        .find(|it| node_of(it).is_ok_and(|name| name == *node));
    let container = container.ok_or_else(|| DockerError::Gone(format!("the container of {node} is gone")))?;
    let Volumes { own, spared } = Volumes::of(project, container, is_copy)?;
    let deleted = own
        .iter()
        .map(|volume| format!("delete everything in volume {}", volume.name));
    Ok(deleted
        .chain(spared.iter().map(|line| format!("keep {line}")))
        .collect())
}

impl Inspected {
    /// `other` is another container that mounts the volume.
    fn reason_to_spare(&self, project: &str, other: Option<&str>) -> Option<String> {
        // The `device` option names a host directory, a disk or a network share.
        if self.driver != "local"
            || self
                .options
                .as_ref()
                .is_some_and(|options| options.contains_key("device"))
        {
            return Some("its files are stored outside Docker".to_owned());
        }
        if let Some(other) = other {
            return Some(format!("it is shared with container {other}"));
        }
        let is_anonymous =
            self.name.len() == ANONYMOUS_NAME && self.name.chars().all(|c| c.is_ascii_hexdigit());
        let owner = self.labels.as_ref().and_then(|labels| labels.get(PROJECT));
        let is_own = owner.map_or(is_anonymous, |owner| owner == project);
        (!is_own).then(|| "the project did not create it".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_plain_volume_that_the_project_created_is_its_own() {
        let anonymous = "0f".repeat(32);
        let bind = &json!({"type": "none", "o": "bind", "device": "/home/me/data"});
        let (ours, theirs, null) = (&json!({PROJECT: "p"}), &json!({PROJECT: "q"}), &json!(null));
        for (name, driver, labels, options, other, expected) in [
            ("p_data", "local", ours, null, None, "own"),
            ("p_data", "local", ours, bind, None, "outside Docker"),
            ("p_data", "plugin", ours, null, None, "outside Docker"),
            ("p_data", "local", ours, null, Some("backup"), "container backup"),
            ("q_data", "local", theirs, null, None, "did not create"),
            ("external", "local", null, null, None, "did not create"),
            (&anonymous, "local", null, null, None, "own"),
            (&anonymous, "local", null, null, Some("c"), "shared"),
        ] {
            let volume = json!({"Name": name, "Driver": driver, "Labels": labels, "Options": options});
            let inspected = Inspected::deserialize(&volume).expect("what docker prints");
            let why = inspected.reason_to_spare("p", other);
            assert!(
                why.as_deref().unwrap_or("own").contains(expected),
                "{volume}: {why:?}"
            );
        }
    }
}
