//! A compose file as Compose resolves it: its nodes and their port, and the private copy that a run starts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use nemesis::NodeId;
use ordeal_model::{Dependency, System};
use parking_lot::Mutex;
use serde_json::{Map, Value as Json, json};

use super::model::{remove, section, section_mut, strings};
use super::sharing::NAMESPACES;
use super::{dependencies, tool};

/// The project name under which files are resolved. Nothing is created under it.
const RESOLVING: &str = "ordeal";

/// A compose project and the services that are its nodes.
#[derive(Debug, Clone)]
pub struct Project {
    /// The user's file; none for the built-in one.
    pub(super) file: Option<PathBuf>,
    /// The output of `docker compose config`: variables, anchors and paths are resolved.
    model: Json,
    nodes: Vec<NodeId>,
    /// The port on which a node serves clients, inside its container.
    pub(super) port: u16,
}

/// For each node, the ports of its container and where each is published on the loopback address.
pub(super) type Published = BTreeMap<NodeId, BTreeMap<u16, u16>>;

impl Project {
    /// Reads the user's file. `services` are the nodes; if it is empty, all services are.
    pub fn open(file: &Path, services: &[String], system: &System) -> Result<Self> {
        let (model, profiles) = resolve_once(file)?;
        let project = Self::new(model, &profiles, services, system.node.first_port());
        Ok(Self {
            file: Some(file.to_owned()),
            ..project.with_context(|| file.display().to_string())?
        })
    }

    /// Resolves the text of a compose file with one variable set.
    pub(super) fn from_text(text: &str, (name, value): (&str, &str)) -> Result<Self> {
        let mut config = tool::compose(RESOLVING)?;
        // Run in `/`, so that Compose does not pick up an `.env` file from the working directory.
        config.current_dir("/").env(name, value).args(["--file", "-"]);
        Self::new(resolve(config, text)?, "", &[], 0)
    }

    /// `profiles` are the active ones, separated by commas.
    fn new(mut model: Json, profiles: &str, named: &[String], port: u16) -> Result<Self> {
        let Some(services) = model.get_mut("services").and_then(Json::as_object_mut) else {
            bail!("the file has no services")
        };
        let is_active = |profile: &str| {
            profiles
                .split(',')
                .any(|active| active == profile || active == "*")
        };
        services.retain(|name, service| {
            let mut profiles = strings(&service["profiles"]).peekable();
            profiles.peek().is_none() || profiles.any(is_active) || named.contains(name)
        });
        let names = select_nodes(services, named)?;
        let port = match port {
            0 => only_port(names.iter().map(|name| &services[name]))?,
            port => port,
        };
        for name in &names {
            check_node(&model, name)?;
        }
        let nodes = names.iter().map(|name| name.parse());
        Ok(Self {
            file: None,
            nodes: nodes.collect::<Result<_, _>>()?,
            model,
            port,
        })
    }

    /// The nodes, named after their services.
    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// The other services.
    pub fn dependencies(&self) -> Vec<Dependency> {
        dependencies::of(&self.model, &self.nodes)
    }

    /// The id of every image that the file names. Nothing is pulled, so a missing image is an error.
    pub fn images(&self) -> Result<BTreeMap<String, String>> {
        let mut ids = BTreeMap::new();
        for (name, service) in section(&self.model, "services") {
            let Some(image) = service["image"].as_str().filter(|it| !ids.contains_key(*it)) else {
                continue;
            };
            let Some(id) = tool::image_id(image)? else {
                let fix = match service.get("build") {
                    Some(_) => format!("build it with `docker compose build {name}`"),
                    None => format!("build it, or fetch it with `docker pull {image}`"),
                };
                bail!("there is no image {image}, which service {name} needs: {fix}");
            };
            ids.insert(image.to_owned(), id);
        }
        Ok(ids)
    }

    /// The address by which the other nodes know a node: its fixed IP address if it has one, or else its service's name.
    pub(super) fn address(&self, node: &NodeId) -> String {
        let networks = self.model["services"][node.as_str()]["networks"].as_object();
        let mut networks = networks.into_iter().flat_map(Map::values);
        let fixed = networks.find_map(|network| network["ipv4_address"].as_str());
        fixed.unwrap_or(node.as_str()).to_owned()
    }

    /// A copy of the project that can run beside the original. Its containers, volumes and networks have no fixed
    /// names, and the only host ports that it uses are those in `published`.
    pub(super) fn private_copy(&self, published: &Published) -> Json {
        let mut model = self.model.clone();
        remove(&mut model, &["name"]);
        refer_to_services(&mut model);
        for kind in ["networks", "volumes"] {
            for (_, definition) in section_mut(&mut model, kind) {
                remove(definition, &["name", "external"]);
            }
        }
        for (name, service) in section_mut(&mut model, "services") {
            keep_name_as_alias(service);
            remove(service, &["container_name", "ports", "profiles", "pull_policy"]);
            if service.get("image").is_some() {
                remove(service, &["build"]);
            }
            service["logging"] = json!({ "driver": "json-file" });
            let Some((_, ports)) = published.iter().find(|(node, _)| node.as_str() == name) else {
                continue;
            };
            // Clients use a fixed host port, which still reaches the node if its container restarts at a new address.
            let publish = |(inside, outside)| format!("127.0.0.1:{outside}:{inside}");
            service["ports"] = ports.iter().map(publish).collect();
            // A restart by Docker would hide a crash, and cut a kill short.
            service["restart"] = json!("no");
            if let Some(deploy) = service.get_mut("deploy") {
                remove(deploy, &["restart_policy"]);
            }
        }
        model
    }
}

/// Resolves a file once for each process: that takes up to a second, and `matrix` configures many runs. Returns
/// its model and its active profiles.
fn resolve_once(file: &Path) -> Result<(Json, String)> {
    static RESOLVED: Mutex<BTreeMap<PathBuf, (Json, String)>> = Mutex::new(BTreeMap::new());
    if let Some(resolved) = RESOLVED.lock().get(file) {
        return Ok(resolved.clone());
    }
    std::fs::read(file).with_context(|| format!("cannot read the compose file {}", file.display()))?;
    let mut config = tool::compose(RESOLVING)?;
    config.arg("--file").arg(file);
    let model = resolve(config, "").with_context(|| file.display().to_string())?;
    let profiles = active_profiles(file, &model).with_context(|| file.display().to_string())?;
    RESOLVED
        .lock()
        .insert(file.to_owned(), (model.clone(), profiles.clone()));
    Ok((model, profiles))
}

/// The active profiles, or `*` if every service in `model` is active. Only Compose 1, whose output has no `name`, also
/// prints the services of inactive profiles.
fn active_profiles(file: &Path, model: &Json) -> Result<String> {
    let has_profiles = section(model, "services").any(|(_, service)| service.get("profiles").is_some());
    if !has_profiles || model.get("name").is_some() {
        return Ok("*".to_owned());
    }
    // Let Compose expand `COMPOSE_PROFILES` in a dummy project, since it may be set in the environment or in `.env`.
    let question =
        json!({"services": {"s": {"image": "i", "labels": {"profiles": "${COMPOSE_PROFILES:-}"}}}});
    let mut config = tool::compose(RESOLVING)?;
    config.current_dir(folder_of(file)).args(["--file", "-"]);
    let resolved = resolve(config, &question.to_string())?;
    let profiles = resolved["services"]["s"]["labels"]["profiles"].as_str();
    Ok(profiles.unwrap_or_default().to_owned())
}

/// The folder of a compose file, which has its `.env`.
pub(super) fn folder_of(file: &Path) -> &Path {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    folder.unwrap_or(Path::new("."))
}

fn resolve(mut compose: std::process::Command, input: &str) -> Result<Json> {
    let output = (compose.arg("config").spawn())
        .and_then(|child| tool::communicate(child, input))
        .context("cannot run docker compose")?;
    let text = tool::succeeded(&output, "docker compose config")?;
    yaml_serde::from_str(&text).context("cannot parse the output of docker compose config")
}

/// The services that are nodes: those named, or else all, provided that they run the same software.
fn select_nodes(services: &Map<String, Json>, named: &[String]) -> Result<Vec<String>> {
    let mut all: Vec<String> = services.keys().cloned().collect();
    // n2 before n10.
    all.sort_by_key(|name| (name.len(), name.clone()));
    for (place, name) in named.iter().enumerate() {
        if !services.contains_key(name) {
            bail!(
                "there is no service `{name}`; choose --services from {}",
                all.join(", ")
            );
        }
        if named[..place].contains(name) {
            bail!("--services names `{name}` twice");
        }
    }
    if !named.is_empty() {
        return Ok(named.to_vec());
    }
    let software = |service: &Json| service.get("image").unwrap_or(&service["build"]).to_string();
    match services.values().map(software).collect::<BTreeSet<_>>().len() {
        0 => bail!("the file has no services"),
        1 => Ok(all),
        _ => bail!(
            "its services run different images; name those that are nodes with --services, from {}",
            all.join(", ")
        ),
    }
}

/// The one container port that these services publish or expose.
fn only_port<'a>(services: impl Iterator<Item = &'a Json>) -> Result<u16> {
    let listed = services.flat_map(|service| [&service["ports"], &service["expose"]]);
    let entries = listed.filter_map(Json::as_array).flatten();
    let port = |entry: &Json| match entry.get("target").unwrap_or(entry) {
        Json::String(text) => text.rsplit(':').next()?.trim_end_matches("/tcp").parse().ok(),
        number => u16::try_from(number.as_u64()?).ok(),
    };
    let ports: BTreeSet<u16> = entries.filter_map(port).collect();
    match ports.first() {
        Some(port) if ports.len() == 1 => Ok(*port),
        _ => bail!(
            "the nodes publish or expose {} ports, so their client port is not known: set `port` in [node] of the \
             system file",
            ports.len()
        ),
    }
}

/// A node must be one container, with a network of its own through which a port can be published.
fn check_node(model: &Json, name: &str) -> Result<()> {
    let service = &model["services"][name];
    if let Some(mode) = service["network_mode"].as_str().filter(|mode| *mode != "bridge") {
        bail!("service {name} has `network_mode: {mode}`, but a node needs a network of its own: remove it");
    }
    let replicas = service["deploy"]["replicas"].as_u64();
    if let Some(count) = replicas.or(service["scale"].as_u64()).filter(|count| *count != 1) {
        bail!("service {name} has {count} replicas: give each node a service of its own");
    }
    let is_internal = |network: &String| model["networks"][network]["internal"] == true;
    if networks_of(service).keys().all(is_internal) {
        bail!(
            "service {name} is only on internal networks, which clients cannot reach: remove `internal: true`"
        );
    }
    Ok(())
}

/// The networks of a service, with its settings for each.
fn networks_of(service: &Json) -> Map<String, Json> {
    match &service["networks"] {
        Json::Object(networks) if !networks.is_empty() => networks.clone(),
        Json::Array(names) if !names.is_empty() => {
            let names = strings(&service["networks"]);
            names.map(|name| (name.to_owned(), Json::Null)).collect()
        }
        _ => Map::from_iter([("default".to_owned(), Json::Null)]),
    }
}

/// Adds a service's `container_name` to its network aliases. The private copy cannot give its container that name, but
/// other services may still look it up.
fn keep_name_as_alias(service: &mut Json) {
    let (Some(name), None) = (service["container_name"].as_str(), service.get("network_mode")) else {
        return;
    };
    let mut networks = networks_of(service);
    for settings in networks.values_mut() {
        let aliases: BTreeSet<&str> = strings(&settings["aliases"]).chain([name]).collect();
        settings["aliases"] = json!(aliases);
    }
    service["networks"] = networks.into();
}

/// Replaces each `container:NAME` that refers to one of the project's containers with a reference to its service. In
/// the private copy, NAME would refer to the original project's container.
fn refer_to_services(model: &mut Json) {
    let named = section(model, "services").filter_map(|(name, service)| {
        Some((
            format!("container:{}", service["container_name"].as_str()?),
            name.clone(),
        ))
    });
    let named: BTreeMap<String, String> = named.collect();
    for (_, service) in section_mut(model, "services") {
        for field in NAMESPACES {
            if let Some(name) = service[field].as_str().and_then(|mode| named.get(mode)) {
                service[field] = format!("service:{name}").into();
            }
        }
        let sources = service.get_mut("volumes_from").and_then(Json::as_array_mut);
        for source in sources.into_iter().flatten() {
            let text = source.as_str().unwrap_or_default();
            let container = text.trim_end_matches(":ro").trim_end_matches(":rw");
            if let Some(name) = named.get(container) {
                *source = text.replacen(container, name, 1).into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn project(yaml: &str, services: &[&str]) -> Result<Project> {
        let services: Vec<String> = services.iter().map(|name| (*name).to_owned()).collect();
        Project::new(yaml_serde::from_str(yaml).expect("YAML"), "", &services, 0)
    }

    #[test]
    fn the_private_copy_shares_no_name_or_port_with_the_original() {
        let yaml = "
            name: shop
            services:
              db:
                image: db
                build: {context: /src}
                container_name: shop-db
                restart: always
                ports: [{target: 5432, published: '5432'}]
                networks: {outer: {aliases: [main]}}
              web: {build: {context: /web}, container_name: shop-web, ports: ['80:80'], restart: always}
              debug: {image: tools, profiles: [never-active]}
            networks: {outer: {name: office, external: true}}
            volumes: {data: {name: precious}, backup: {external: true}, plain: null}";
        let project = project(yaml, &["db"]).expect("usable");
        assert_eq!(project.port, 5432);
        let published = Published::from([(project.nodes[0].clone(), [(5432, 20001)].into())]);
        let logging = json!({ "driver": "json-file" });
        let expected = json!({
            "services": {
                "db": {
                    "image": "db", "restart": "no", "ports": ["127.0.0.1:20001:5432"], "logging": logging,
                    "networks": { "outer": { "aliases": ["main", "shop-db"] } },
                },
                "web": {
                    "build": { "context": "/web" }, "restart": "always", "logging": logging,
                    "networks": { "default": { "aliases": ["shop-web"] } },
                },
            },
            "networks": { "outer": {} },
            "volumes": { "data": {}, "backup": {}, "plain": null },
        });
        assert_eq!(project.private_copy(&published), expected);
    }

    #[test]
    fn a_container_of_the_project_is_not_taken_from_the_original() {
        let yaml = "
            services:
              db: {image: db, container_name: shop-db, expose: [1]}
              side: {image: x, pid: 'container:shop-db', volumes_from: ['container:shop-db:ro', 'container:shop-db2']}";
        let copy = project(yaml, &["db"])
            .expect("usable")
            .private_copy(&Published::new());
        assert_eq!(copy["services"]["side"]["pid"], "service:db");
        assert_eq!(
            copy["services"]["side"]["volumes_from"],
            json!(["db:ro", "container:shop-db2"])
        );
    }

    #[test]
    fn all_services_of_one_image_are_nodes() {
        let yaml = "services: {n10: {image: a, expose: ['7']}, n2: {image: a, ports: ['127.0.0.1:9:7/tcp']}}";
        let project = project(yaml, &[]).expect("usable");
        assert_eq!(project.nodes, [NodeId::numbered(2), NodeId::numbered(10)]);
        assert_eq!(project.port, 7);
    }

    #[test]
    fn a_project_that_cannot_be_tested_is_refused() {
        let cases: [(&str, &[&str], &str); 9] = [
            ("services: {}", &[], "no services"),
            ("services: {a: {image: x}}", &["b"], "no service `b`"),
            ("services: {a: {image: x}}", &["a", "a"], "`a` twice"),
            ("services: {a: {image: x}, b: {image: y}}", &[], "--services"),
            ("services: {a: {image: x}}", &[], "set `port` in [node]"),
            ("services: {a: {expose: [1, 2]}}", &[], "set `port` in [node]"),
            (
                "services: {a: {expose: [1], network_mode: host}}",
                &[],
                "network_mode",
            ),
            (
                "services: {a: {expose: [1], deploy: {replicas: 3}}}",
                &[],
                "3 replicas",
            ),
            (
                "{services: {a: {expose: [1]}}, networks: {default: {internal: true}}}",
                &[],
                "internal",
            ),
        ];
        for (yaml, services, expected) in cases {
            let error = project(yaml, services).expect_err(yaml).to_string();
            assert!(error.contains(expected), "{yaml}: {error}");
        }
    }
}
