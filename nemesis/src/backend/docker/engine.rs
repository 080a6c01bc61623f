//! Calls to the `docker` command, and its output.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::backend::docker::DockerError;

/// A container, as the engine describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Container {
    /// Its full id.
    pub(crate) id: String,
    /// Whether its image is labelled as kvnode.
    pub(crate) is_kvnode: bool,
    /// The name of the Compose service. `number` is the replica number within it.
    pub(crate) service: String,
    pub(crate) number: u32,
    /// The host pid of its first process; `None` if it is not running.
    pub(crate) pid: Option<i32>,
    /// `running`, `exited`, ...
    pub(crate) status: String,
    /// Its most recent exit code.
    pub(crate) exit_code: i32,
    /// Its addresses, one per network.
    pub(crate) addresses: Vec<Ipv4Addr>,
    /// Whether it also has an IPv6 address.
    pub(crate) has_ipv6: bool,
    /// Whether it uses the host's or another container's network. Our link rules would then affect that network too.
    pub(crate) shares_network: bool,
    /// The container-side numbers of its published TCP ports, sorted.
    pub(crate) ports: Vec<u16>,
    /// The volumes that it may write to.
    pub(crate) volumes: Vec<Volume>,
    pub(crate) labels: BTreeMap<String, String>,
}

/// A volume that a container mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Volume {
    pub(crate) name: String,
    /// Its path on the host.
    pub(crate) path: PathBuf,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspected {
    id: String,
    state: InspectedState,
    config: InspectedConfig,
    #[serde(default)]
    host_config: InspectedHost,
    network_settings: InspectedNetworks,
    #[serde(default)]
    mounts: Vec<InspectedMount>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedMount {
    /// `volume`, `bind`, ...
    #[serde(default)]
    r#type: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    source: PathBuf,
    #[serde(default, rename = "RW")]
    writable: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedState {
    status: String,
    pid: i32,
    exit_code: i32,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedConfig {
    #[serde(default)]
    labels: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct InspectedHost {
    network_mode: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedNetworks {
    #[serde(default)]
    networks: BTreeMap<String, InspectedNetwork>,
    /// Maps a port such as `8000/tcp` to its host bindings, or to null.
    #[serde(default)]
    ports: Option<BTreeMap<String, Option<serde_json::Value>>>,
}

#[derive(Deserialize)]
struct InspectedNetwork {
    #[serde(default, rename = "IPAddress")]
    address: String,
    #[serde(default, rename = "GlobalIPv6Address")]
    address_v6: String,
    /// A static address from the Compose file, which is known even while the container is stopped.
    #[serde(default, rename = "IPAMConfig")]
    fixed: Option<InspectedFixed>,
}

#[derive(Deserialize)]
struct InspectedFixed {
    #[serde(default, rename = "IPv4Address")]
    address: String,
}

/// The label that holds an image's title (opencontainers.org, image-spec, annotations).
const TITLE: &str = "org.opencontainers.image.title";
/// Labels that Compose sets on the objects it creates.
pub(crate) const PROJECT: &str = "com.docker.compose.project";
const SERVICE: &str = "com.docker.compose.service";
const NUMBER: &str = "com.docker.compose.container-number";
const ONE_OFF: &str = "com.docker.compose.oneoff";

/// Runs a docker command and returns what it printed.
pub(crate) fn docker(args: &[&str]) -> Result<String, DockerError> {
    let output = Command::new("docker").args(args).stdin(Stdio::null()).output();
    let output = output.map_err(|error| match error.kind() {
        ErrorKind::NotFound => DockerError::Missing,
        _ => DockerError::Command {
            command: "docker".to_owned(),
            message: error.to_string(),
        },
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    let is_up = || {
        let version = Command::new("docker")
            .arg("version")
            .stdin(Stdio::null())
            .output();
        version.is_ok_and(|version| version.status.success())
    };
    Err(classify(args, message, is_up))
}

/// Classifies the error message of a docker command. The wording of a failed connection varies between client
/// versions, so for an unknown message `is_up` checks whether the engine responds.
fn classify(args: &[&str], message: String, is_up: impl FnOnce() -> bool) -> DockerError {
    const UNREACHABLE: [&str; 4] = [
        "permission denied while trying to connect",
        "cannot connect to the docker daemon",
        "failed to connect to the docker api",
        "error during connect",
    ];
    let lowercase = message.to_lowercase();
    // Keep only the matched phrase: the rest of such a message is the address and the whole request.
    if let Some(reason) = UNREACHABLE.into_iter().find(|reason| lowercase.contains(reason)) {
        let message = reason.to_owned();
        return DockerError::Unreachable { message };
    }
    // Matching "no such" alone would be too broad: a socket, a host or a mounted file can be missing too.
    if lowercase.contains("no such container") || lowercase.contains("no such object") {
        return DockerError::Gone(message);
    }
    if !is_up() {
        return DockerError::Unreachable { message };
    }
    DockerError::Command {
        command: format!("docker {}", args.join(" ")),
        message,
    }
}

/// The Compose projects that have kvnode containers, running or not. Projects of other systems must be named
/// explicitly, because unrelated containers on this machine must never be selected by accident.
pub(crate) fn projects() -> Result<Vec<String>, DockerError> {
    let format = format!("{{{{.Label \"{PROJECT}\"}}}}");
    let (composed, ours) = (format!("label={PROJECT}"), format!("label={TITLE}=kvnode"));
    let listed = docker(&[
        "ps", "--all", "--filter", &composed, "--filter", &ours, "--format", &format,
    ])?;
    let mut projects: Vec<String> = listed
        .lines()
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .collect();
    projects.sort();
    projects.dedup();
    Ok(projects)
}

/// The engine's host name, if it runs on another machine. That includes a virtual machine, as with Docker
/// Desktop.
pub(super) fn elsewhere() -> Result<Option<String>, DockerError> {
    let host = docker(&["info", "--format", "{{.Name}}"])?.trim().to_owned();
    let here = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    Ok(Some(host).filter(|host| !host.is_empty() && host != here.trim()))
}

/// The containers of a compose project, running or not, by service.
pub(crate) fn containers(project: &str) -> Result<Vec<Container>, DockerError> {
    let filter = format!("label={PROJECT}={project}");
    // One-off containers from `docker compose run` are not nodes.
    let format = format!("{{{{.ID}}}} {{{{.Label \"{ONE_OFF}\"}}}}");
    let listed = docker(&[
        "ps",
        "--all",
        "--no-trunc",
        "--filter",
        &filter,
        "--format",
        &format,
    ])?;
    let nodes = listed.lines().filter(|line| !line.trim_end().ends_with(" True"));
    let ids: Vec<&str> = nodes.filter_map(|line| line.split_whitespace().next()).collect();
    let mut containers = if ids.is_empty() {
        Vec::new()
    } else {
        inspect(&ids)?
    };
    containers.sort_by_key(|container| natural(&container.service, container.number));
    Ok(containers)
}

/// Describes these containers.
pub(crate) fn inspect(ids: &[&str]) -> Result<Vec<Container>, DockerError> {
    let text = docker(&[&["inspect", "--type", "container"], ids].concat())?;
    parse(&text).map_err(|error| DockerError::Command {
        command: "docker inspect".to_owned(),
        message: error.to_string(),
    })
}

/// How many processes run in a container.
pub(super) fn processes(id: &str) -> Result<usize, DockerError> {
    // Skip the header line.
    Ok(docker(&["top", id])?.lines().count().saturating_sub(1))
}

fn parse(text: &str) -> Result<Vec<Container>, serde_json::Error> {
    let all: Vec<Inspected> = serde_json::from_str(text)?;
    Ok(all.into_iter().map(Inspected::into_container).collect())
}

impl Inspected {
    fn into_container(self) -> Container {
        let labels = self.config.labels.unwrap_or_default();
        let address = |network: InspectedNetwork| {
            let fixed = network.fixed.map(|fixed| fixed.address).unwrap_or_default();
            network.address.parse().or_else(|_| fixed.parse()).ok()
        };
        let published = self.network_settings.ports.unwrap_or_default();
        let mut ports: Vec<u16> = published
            .iter()
            .filter(|(_, host)| host.is_some())
            .filter_map(|(port, _)| port.strip_suffix("/tcp")?.parse().ok())
            .collect();
        ports.sort_unstable();
        // Bind mounts are excluded: their files may not belong to the node alone.
        let is_volume = |mount: &InspectedMount| mount.writable && mount.r#type == "volume";
        let volumes = self.mounts.into_iter().filter(is_volume);
        let networks = || self.network_settings.networks.values();
        let has_ipv6 = networks().any(|network| !network.address_v6.is_empty());
        let mode = &self.host_config.network_mode;
        Container {
            is_kvnode: labels.get(TITLE).is_some_and(|title| title == "kvnode"),
            shares_network: mode == "host" || mode.starts_with("container:"),
            has_ipv6,
            ports,
            volumes: volumes
                .map(|mount| Volume {
                    name: mount.name,
                    path: mount.source,
                })
                .collect(),
            id: self.id,
            service: labels.get(SERVICE).cloned().unwrap_or_default(),
            number: labels
                .get(NUMBER)
                .and_then(|number| number.parse().ok())
                .unwrap_or(1),
            pid: (self.state.pid > 0).then_some(self.state.pid),
            status: self.state.status,
            exit_code: self.state.exit_code,
            addresses: self
                .network_settings
                .networks
                .into_values()
                .filter_map(address)
                .collect(),
            labels,
        }
    }
}

/// Orders `n2` before `n10`.
fn natural(name: &str, number: u32) -> (String, u64, u32) {
    let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let (stem, tail) = name.split_at(name.len() - digits);
    (stem.to_owned(), tail.parse().unwrap_or(0), number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_engine_can_report_a_container_as_gone() {
        let kind = |message: &str, is_up: bool| match classify(&["ps"], message.to_owned(), || is_up) {
            DockerError::Unreachable { .. } => "unreachable",
            DockerError::Gone(_) => "gone",
            _ => "failed",
        };
        // These messages mean "unreachable" even if the engine responds again when `is_up` checks it.
        for message in [
            "failed to connect to the docker API at unix:///run/docker.sock; check if the path is correct and if the \
             daemon is running: dial unix /run/docker.sock: connect: no such file or directory",
            "Cannot connect to the Docker daemon at unix:///run/docker.sock. Is the docker daemon running?",
            "error during connect: Get \"http://engine:2375/_ping\": dial tcp: lookup engine: no such host",
            "permission denied while trying to connect to the docker API at unix:///run/docker.sock",
        ] {
            assert_eq!(kind(message, true), "unreachable", "{message}");
        }
        assert_eq!(
            kind("some new wording: no such file or directory", false),
            "unreachable"
        );
        for (response, expected) in [
            ("No such container: abc", "gone"),
            ("Cannot kill container: abc: No such container: abc", "gone"),
            ("exec: \"/node\": stat /node: no such file or directory", "failed"),
            ("Cannot kill container: abc: permission denied", "failed"),
        ] {
            let message = format!("Error response from daemon: {response}");
            assert_eq!(kind(&message, true), expected, "{message}");
        }
    }

    #[test]
    fn a_dead_container_keeps_its_fixed_address() {
        let text = r#"[{"Id":"abc","State":{"Status":"exited","Pid":0,"ExitCode":137},
            "Config":{"Labels":{"com.docker.compose.service":"n10","com.docker.compose.container-number":"1"}},
            "NetworkSettings":{"Networks":{"kv_default":{"IPAMConfig":{"IPv4Address":"172.28.0.11"},"IPAddress":""}}}}]"#;
        let containers = parse(text).expect("what docker prints");
        assert_eq!(containers[0].addresses, [Ipv4Addr::new(172, 28, 0, 11)]);
        assert_eq!((containers[0].pid, containers[0].exit_code), (None, 137));
        assert!(natural("n2", 1) < natural("n10", 1));
    }
}
