//! A cluster of Docker containers, from the user's compose file or from our own `docker-compose.yml`.
//!
//! Every run starts a private copy of the project, so that it conflicts with neither other runs nor the user's containers.
//! A janitor saves the logs and removes the copy, even after SIGKILL.

mod copier;
mod dependencies;
mod model;
mod mounts;
mod project;
mod sharing;
mod tool;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use nemesis::backend::docker::DockerBackend;
use nemesis::control::cluster_file::BackendKind;
use nemesis::{FaultSpec, NodeId};
use ordeal_model::{RunDir, System, write_whole};
use rand::RngExt;
use rand::rngs::ChaCha12Rng;
use tokio::runtime::Runtime;

use copier::Copier;
pub use project::Project;
use project::Published;

use super::janitor::Janitor;
use super::provisioner::{Provisioned, Provisioner, StartPlan};
use super::{Cluster, Member, Parts, binary};
use crate::client::KeySpace;

/// The built-in compose file, embedded so that an installed `workloads` has it.
const COMPOSE_FILE: &str = include_str!("../../../../../docker-compose.yml");
/// The number of nodes in the built-in compose file.
pub const NODES: usize = 5;
/// The default image, which `ORDEAL_IMAGE` overrides.
const IMAGE: &str = "ordeal/kvnode:latest";
/// Where ports are published: below the kernel's ephemeral range, so that no outgoing connection takes the port of a node
/// while it is down.
const HOST_PORTS: Range<u16> = 20_000..32_000;

/// The image that a run uses, and its id.
///
/// # Errors
/// If Docker or the image is missing. The message says how to build the image.
pub(super) fn image() -> Result<(String, String)> {
    let image = std::env::var("ORDEAL_IMAGE").unwrap_or_else(|_| IMAGE.to_owned());
    let id = tool::image_id(&image)?.with_context(|| {
        format!("there is no image {image}; build it with ci/image (or: docker build -t {image} .)")
    })?;
    Ok((image, id))
}

/// Starts private copies of a compose project.
pub(super) struct ComposeProvisioner {
    project: Project,
    /// The id of each image, by name.
    images: BTreeMap<String, String>,
    /// SHA-256 of the user's file.
    file_hash: Option<String>,
}

impl ComposeProvisioner {
    pub(super) fn new(project: Project) -> Result<Self> {
        Ok(Self {
            images: project.images()?,
            file_hash: project.file.as_deref().map(binary::sha256).transpose()?,
            project,
        })
    }

    /// The provisioner for the built-in compose file. It picks a random subnet, which no other run on this machine is
    /// likely to use.
    pub(super) fn built_in() -> Result<Self> {
        image()?;
        let subnet = format!("10.198.{}", rand::make_rng::<ChaCha12Rng>().random_range(1..=250));
        Self::new(Project::from_text(COMPOSE_FILE, ("ORDEAL_SUBNET", &subnet))?)
    }

    fn up(&self, system: &System, dir: &RunDir, seed: u64, faults: &[FaultSpec]) -> Result<Cluster> {
        let (project, nodes) = (&self.project, self.project.nodes());
        let file = match &project.file {
            Some(file) => file.clone(),
            None => {
                let file = dir.join("docker-compose.yml");
                write_whole(&file, COMPOSE_FILE.as_bytes())?;
                file
            }
        };
        let ready_port = system.ready.as_ref().and_then(|ready| ready.port);
        let published = publish(nodes, &[project.port, ready_port.unwrap_or(project.port)])?;
        let deployment = Containers::up(project, &file, published, dir.path())?;
        let mut backend = DockerBackend::find(Some(&deployment.name))?;
        let dependencies = project.dependencies();
        let services = dependencies.iter().flat_map(|dependency| &dependency.nodes);
        let targets = services.filter(|service| faults.iter().any(|fault| fault.kind.names(service)));
        backend.keep(&nodes.iter().chain(targets).cloned().collect::<Vec<_>>())?;
        let member = |id: &NodeId| {
            let client = SocketAddr::from((Ipv4Addr::LOCALHOST, deployment.mapped_port(id, project.port)));
            Ok(Member {
                id: id.clone(),
                address: project.address(id),
                client,
                host: Some(client),
                log: Some(dir.node(id.as_str())?.join("node.log")),
            })
        };
        let parts = Parts {
            members: nodes.iter().map(member).collect::<Result<_>>()?,
            backend: Box::new(backend),
            backend_kind: BackendKind::Docker {
                project: deployment.name.clone(),
                file,
            },
            deployment: Box::new(deployment),
            stops: Vec::new(),
            seed,
            owner: std::process::id(),
        };
        Ok(Cluster::assemble(parts, system, dir)?.with_dependencies(dependencies))
    }
}

impl Provisioner for ComposeProvisioner {
    fn versions(&self) -> Vec<(&'static str, String)> {
        let (names, ids): (Vec<String>, Vec<String>) = self.images.clone().into_iter().unzip();
        let mut versions = vec![("image", names.join(", ")), ("its id", ids.join(", "))];
        versions.retain(|(_, value)| !value.is_empty());
        versions.extend((self.file_hash.clone()).map(|hash| ("compose file's SHA-256", hash)));
        versions
    }

    fn fingerprint(&self) -> String {
        let parts: Vec<String> = self.images.values().chain(&self.file_hash).cloned().collect();
        parts.join(" ")
    }

    fn start(&mut self, plan: &StartPlan<'_>, _: &Runtime) -> Result<Cluster> {
        self.up(plan.system, plan.dir, plan.seed, plan.faults)
    }
}

/// A private copy of a project that is up.
struct Containers {
    /// The copy's project name.
    name: String,
    /// The container of each service.
    ids: BTreeMap<String, String>,
    client_port: u16,
    published: Published,
    /// The keys that clients must stay within, because the copied mounts may already hold data.
    keys: Option<KeySpace>,
    janitor: Janitor,
}

impl Containers {
    fn up(project: &Project, file: &Path, published: Published, dir: &Path) -> Result<Self> {
        // A process id alone is not unique: in a container it is the same at every start.
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let name = format!("ordeal-{}-{:x}", std::process::id(), now.as_millis());
        let mut janitor = Janitor::start(dir, Duration::ZERO)?;
        janitor.set_script(Some(&include_str!("teardown.sh").replace("@PROJECT@", &name)))?;

        // The copy is never written to a file: its environment may hold secrets.
        let mut copy = project.private_copy(&published);
        let mut warnings = sharing::warnings(&copy);
        warnings.extend(mounts::make_private(
            &mut copy,
            &mut Copier::new(&name, &mut janitor),
        )?);
        for warning in warnings {
            nemesis::complain!("warning: {warning}");
        }
        let copy = copy.to_string();
        let mut up = tool::compose(&name)?;
        up.current_dir(project::folder_of(file))
            .args(["--file", "-", "up", "--detach"]);
        let output = janitor.supervise(&mut up, |child| tool::communicate(child, &copy));
        tool::succeeded(&output.context("cannot run docker compose")?, "docker compose up")?;

        let filter = format!("label=com.docker.compose.project={name}");
        let format = r#"{{.Label "com.docker.compose.service"}} {{.ID}}"#;
        let listed = tool::docker(&["ps", "--all", "--filter", &filter, "--format", format])?;
        let ids = listed.lines().filter_map(|line| line.split_once(' '));
        Ok(Self {
            name,
            ids: ids
                .map(|(service, id)| (service.to_owned(), id.to_owned()))
                .collect(),
            client_port: project.port,
            published,
            keys: project.file.is_some().then(KeySpace::fresh),
            janitor,
        })
    }

    fn id(&self, node: &NodeId) -> &str {
        self.ids.get(node.as_str()).map_or("", String::as_str)
    }
}

impl Provisioned for Containers {
    fn is_dead(&self, node: &NodeId) -> Result<bool> {
        let status = tool::docker(&["inspect", "--format", "{{.State.Status}}", self.id(node)])?;
        Ok(status.trim() == "exited")
    }

    fn log_tail(&self, node: &NodeId, lines: usize) -> Vec<String> {
        tool::log_tail(self.id(node), lines)
    }

    fn stop(&mut self, _healed: bool) {
        self.janitor.finish();
    }

    fn mapped_port(&self, node: &NodeId, port: u16) -> u16 {
        let published = self.published.get(node).and_then(|ports| ports.get(&port));
        published.copied().unwrap_or(port)
    }

    fn describe_port(&self, member: &Member, port: Option<u16>) -> String {
        let port = port.unwrap_or(self.client_port);
        let published = self.mapped_port(&member.id, port);
        format!("port {port} of its container (published at 127.0.0.1:{published})")
    }

    fn key_space(&self) -> Option<KeySpace> {
        self.keys.clone()
    }
}

/// Chooses a free port of the host for each of these ports of each node.
fn publish(nodes: &[NodeId], ports: &[u16]) -> Result<Published> {
    let first = rand::make_rng::<ChaCha12Rng>().random_range(HOST_PORTS);
    let candidates = (first..HOST_PORTS.end).chain(HOST_PORTS.start..first);
    let mut free = candidates.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
    let mut published = Published::new();
    for node in nodes {
        for port in ports {
            let outside = free.next().context("no free port on 127.0.0.1")?;
            published.entry(node.clone()).or_default().insert(*port, outside);
        }
    }
    Ok(published)
}
