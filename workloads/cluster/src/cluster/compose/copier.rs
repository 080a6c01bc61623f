//! Copies files, folders and volumes into new volumes of a project, which its teardown removes.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

use super::mounts::{ContainerMount, Copied, Engine, Source};
use super::tool;
use crate::cluster::janitor::Janitor;

/// The name of a single file's copy in its volume.
const FILE: &str = "file";

/// The [`Engine`] that is Docker.
pub(super) struct Copier<'a> {
    project: &'a str,
    janitor: &'a mut Janitor,
    copies: usize,
}

impl<'a> Copier<'a> {
    pub(super) fn new(project: &'a str, janitor: &'a mut Janitor) -> Self {
        Self {
            project,
            janitor,
            copies: 0,
        }
    }
}

impl Engine for Copier<'_> {
    fn root(&self) -> Result<PathBuf> {
        Ok(tool::docker(&["info", "--format", "{{.DockerRootDir}}"])?
            .trim()
            .into())
    }

    fn mounts_of(&self, container: &str) -> Result<Vec<ContainerMount>> {
        let text = tool::docker(&[
            "inspect",
            "--type",
            "container",
            "--format",
            "{{json .Mounts}}",
            "--",
            container,
        ])?;
        serde_json::from_str(&text).context("cannot parse the output of docker inspect")
    }

    fn copy(&mut self, source: Source<'_>) -> Result<Copied> {
        let is_file = matches!(source, Source::Path(path) if path.is_file());
        let target = if is_file {
            format!("/copy/{FILE}")
        } else {
            "/copy".to_owned()
        };
        let mount = match source {
            Source::Path(path)
                if path
                    .metadata()
                    .is_err_and(|error| error.kind() == ErrorKind::NotFound) =>
            {
                String::new()
            }
            Source::Path(path) => {
                nemesis::say!("  copying {}", path.display());
                // The option is a line of CSV.
                let quoted = path.to_string_lossy().replace('"', "\"\"");
                format!("type=bind,\"source={quoted}\",target={target}")
            }
            Source::Volume(name) => {
                nemesis::say!("  copying volume {name}");
                format!("type=volume,source={name},target={target},volume-nocopy")
            }
        };
        self.copies += 1;
        let volume = format!("{}-copy{}", self.project, self.copies);
        let mut script = Command::new("sh");
        script.args([
            "-c",
            include_str!("copy.sh"),
            "ordeal-copy",
            self.project,
            &volume,
            &mount,
        ]);
        script
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let output = self.janitor.supervise(&mut script, Child::wait_with_output)?;
        let mut path = PathBuf::from(tool::succeeded(&output, "docker")?.trim());
        path.extend(is_file.then_some(FILE));
        Ok(Copied { volume, path })
    }
}
