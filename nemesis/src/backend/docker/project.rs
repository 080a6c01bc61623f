//! Selects the Compose project and maps its containers to nodes.

use super::DockerError;
use super::engine::{self, Container};
use crate::fault::node::NodeId;

/// The node name for a container: its service name, with the replica number appended from the second replica
/// on.
pub(super) fn node_of(container: &Container) -> Result<NodeId, DockerError> {
    let name = if container.number > 1 {
        format!("{}-{}", container.service, container.number)
    } else {
        container.service.clone()
    };
    name.parse()
        .map_err(|error| DockerError::Project(format!("{error}")))
}

/// The only Compose project that has kvnode containers.
///
/// # Errors
/// If the engine is unreachable, or there is not exactly one such project.
pub fn only_running_project() -> Result<String, DockerError> {
    only_project(engine::projects()?)
}

fn only_project(projects: Vec<String>) -> Result<String, DockerError> {
    match <[String; 1]>::try_from(projects) {
        Ok([project]) => Ok(project),
        Err(none) if none.is_empty() => Err(DockerError::NoProject),
        Err(several) => Err(DockerError::Project(format!(
            "several compose projects have containers of kvnode ({}): name one with --project",
            several.join(", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_is_found_where_there_is_just_one() {
        let found = |names: &[&str]| only_project(names.iter().map(|name| (*name).to_owned()).collect());
        assert_eq!(found(&["kv"]).ok().as_deref(), Some("kv"));
        assert!(matches!(found(&[]), Err(DockerError::NoProject)));
        let several = found(&["kv", "web"]).expect_err("which?").to_string();
        assert!(
            several.contains("kv, web") && several.contains("--project"),
            "{several}"
        );
    }
}
