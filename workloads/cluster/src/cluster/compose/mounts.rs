//! Rewrites a project's mounts, so that its services cannot write to the files of the host or of other containers.
//!
//! Everything that a service could write to is copied into a new volume. A bind mount remains a bind mount, of its path
//! in that volume, so faults still do not damage it. Mounts that overlap in the original overlap in the copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::model::{remove, section, section_mut, strings};

/// What the rewriting needs from Docker.
pub(super) trait Engine {
    /// The folder in which it keeps volumes and images.
    fn root(&self) -> Result<PathBuf>;

    /// The mounts of a container outside the project.
    fn mounts_of(&self, container: &str) -> Result<Vec<ContainerMount>>;

    /// Copies `source` into a new volume.
    fn copy(&mut self, source: Source<'_>) -> Result<Copied>;
}

/// What is copied.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source<'a> {
    /// A file or folder of the host. One that does not exist is an empty folder.
    Path(&'a Path),
    Volume(&'a str),
}

/// A private copy.
#[derive(Debug)]
pub(super) struct Copied {
    pub(super) volume: String,
    /// The copy of the file or folder, on the host.
    pub(super) path: PathBuf,
}

/// A mount, as `docker inspect` prints it.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ContainerMount {
    r#type: String,
    name: String,
    source: String,
    destination: String,
    #[serde(rename = "RW")]
    is_writable: bool,
}

/// An entry of a service's `volumes`, in the short or the long syntax.
struct Mount {
    /// A path or the name of a volume; empty for an anonymous volume.
    source: String,
    target: String,
    is_writable: bool,
}

impl Mount {
    fn of(entry: &Json) -> Self {
        let text = |field: &str| entry[field].as_str().unwrap_or_default();
        let (source, target, is_writable) =
            match entry.as_str().map(|short| short.split(':').collect::<Vec<_>>()) {
                None => (text("source"), text("target"), entry["read_only"] != true),
                Some(parts) if parts.len() == 1 => ("", parts[0], true),
                Some(parts) => (
                    parts[0],
                    parts[1],
                    !parts.get(2).is_some_and(|mode| has_option(mode, "ro")),
                ),
            };
        Self {
            source: source.to_owned(),
            target: target.to_owned(),
            is_writable,
        }
    }

    fn all(service: &Json) -> impl Iterator<Item = Self> {
        service["volumes"].as_array().into_iter().flatten().map(Self::of)
    }
}

/// Gives `model` private copies of what it could write to. Returns warnings about what could not be copied.
pub(super) fn make_private(model: &mut Json, engine: &mut impl Engine) -> Result<Vec<String>> {
    inline_other_containers(model, engine)?;
    let mut warnings = Vec::new();
    let mut written = Vec::new();
    let engine_root = resolve(&engine.root()?);
    let mut consider = |owner: String, path: PathBuf, is_writable: bool| {
        if !can_be_copied(&path, &engine_root) {
            let path = path.display();
            warnings.push(format!(
                "{owner} mounts {path}, which cannot be copied and is shared with the host"
            ));
        } else if is_writable {
            written.push(path);
        }
    };
    let mut sources = BTreeSet::new();
    for (name, service) in section(model, "services") {
        for mount in Mount::all(service) {
            if let Some(path) = host_path(&mount.source) {
                consider(format!("service {name}"), path, mount.is_writable);
            }
            sources.insert(mount.source);
        }
    }
    for (name, volume) in section(model, "volumes").filter(|(name, _)| sources.contains(*name)) {
        if let Some(path) = bound_folder(volume) {
            // It counts as writable even if it is mounted read-only, because Docker fills an empty volume from the
            // image.
            consider(format!("volume {name}"), path, true);
        }
    }

    // Sorting puts a folder before its contents, which then need no copies of their own.
    written.sort();
    let mut copies = Copies::default();
    for path in written {
        if copies.place_of(&path).is_none() {
            let copy = engine.copy(Source::Path(&path));
            let copy = copy.with_context(|| format!("cannot copy {}", path.display()))?;
            copies.0.insert(path, copy);
        }
    }
    for (_, service) in section_mut(model, "services") {
        let entries = service.get_mut("volumes").and_then(Json::as_array_mut);
        entries
            .into_iter()
            .flatten()
            .for_each(|entry| copies.redirect_bind(entry));
    }
    for (name, volume) in section_mut(model, "volumes").filter(|(name, _)| sources.contains(*name)) {
        if let Some(path) = bound_folder(volume) {
            copies.redirect_volume(volume, &path);
        } else if is_outside_storage(volume) {
            remove(volume, &["driver", "driver_opts"]);
            warnings.push(format!(
                "volume {name} has `driver_opts` that may lead to existing data, so the copy gets an empty local volume"
            ));
        }
    }
    Ok(warnings)
}

/// Replaces each `volumes_from: container:NAME` by that container's mounts, with copies of its volumes.
fn inline_other_containers(model: &mut Json, engine: &mut impl Engine) -> Result<()> {
    // Maps the name of each original volume to that of its copy.
    let mut copies: BTreeMap<String, String> = BTreeMap::new();
    for (name, service) in section_mut(model, "services") {
        let (outside, inside): (Vec<String>, Vec<String>) = strings(&service["volumes_from"])
            .map(str::to_owned)
            .partition(|entry| entry.starts_with("container:"));
        if outside.is_empty() {
            continue;
        }
        let mut entries = service["volumes"].as_array().cloned().unwrap_or_default();
        // If several mounts have the same target, the service's own wins, and otherwise that of the last container.
        for entry in outside.iter().rev() {
            let container = entry.split(':').nth(1).unwrap_or_default();
            let mounts = (engine.mounts_of(container))
                .with_context(|| format!("service {name} takes its volumes from container {container}"))?;
            for mount in mounts {
                let target = escape(&mount.destination);
                if entries
                    .iter()
                    .any(|entry| Path::new(&Mount::of(entry).target) == Path::new(&target))
                {
                    continue;
                }
                let source = match mount.r#type.as_str() {
                    "bind" => escape(&mount.source),
                    "volume" if let Some(copy) = copies.get(&mount.name) => copy.clone(),
                    "volume" => {
                        let copy = engine.copy(Source::Volume(&mount.name));
                        let copy = copy.with_context(|| format!("cannot copy volume {}", mount.name))?;
                        copies.entry(mount.name).or_insert(copy.volume).clone()
                    }
                    _ => continue,
                };
                let read_only = !mount.is_writable || entry.ends_with(":ro");
                entries.push(
                    json!({"type": mount.r#type, "source": source, "target": target, "read_only": read_only}),
                );
            }
        }
        service["volumes"] = entries.into();
        service["volumes_from"] = inside.into();
    }
    for volume in copies.values() {
        model["volumes"][volume] = existing(volume);
    }
    Ok(())
}

/// The copies of files and folders, by their original. None is inside another.
#[derive(Default)]
struct Copies(BTreeMap<PathBuf, Copied>);

impl Copies {
    /// Where the copy of `path` is, as a compose file writes it.
    fn place_of(&self, path: &Path) -> Option<String> {
        self.0.iter().find_map(|(original, copy)| {
            let mut place = copy.path.clone();
            place.extend(path.strip_prefix(original).ok()?);
            Some(escape(&place.to_string_lossy()))
        })
    }

    /// Points a bind mount at the copy. Read-only mounts are included, since they must show other services' writes.
    fn redirect_bind(&self, entry: &mut Json) {
        let source = Mount::of(entry).source;
        let Some(place) = host_path(&source).and_then(|path| self.place_of(&path)) else {
            return;
        };
        match entry {
            Json::String(short) => short.replace_range(..source.len(), &place),
            long => long["source"] = place.into(),
        }
    }

    fn redirect_volume(&self, volume: &mut Json, folder: &Path) {
        if let Some(copy) = self.0.get(folder) {
            *volume = existing(&copy.volume);
        } else if let Some(place) = self.place_of(folder) {
            volume["driver_opts"]["device"] = place.into();
        }
    }
}

/// The definition of a volume that Compose does not have to create.
fn existing(volume: &str) -> Json {
    json!({ "name": volume, "external": true })
}

/// Escapes each `$` as `$$`, so that Compose does not read it as the start of a variable.
fn escape(text: &str) -> String {
    text.replace('$', "$$")
}

fn has_option(options: &str, wanted: &str) -> bool {
    options.split(',').any(|option| option.trim() == wanted)
}

/// The file or folder that a mount's source names, if it is not a volume.
fn host_path(source: &str) -> Option<PathBuf> {
    (source.starts_with('/')).then(|| resolve(Path::new(&source.replace("$$", "$"))))
}

/// `path` without symbolic links, as far as it exists.
fn resolve(path: &Path) -> PathBuf {
    path.canonicalize()
        .unwrap_or_else(|_| match (path.parent(), path.file_name()) {
            (Some(parent), Some(name)) => resolve(parent).join(name),
            _ => path.to_owned(),
        })
}

/// The folder of the host to which a volume's `driver_opts` bind it.
fn bound_folder(volume: &Json) -> Option<PathBuf> {
    let options = volume["driver_opts"]["o"].as_str()?;
    let is_bind = has_option(options, "bind") || has_option(options, "rbind");
    host_path(volume["driver_opts"]["device"].as_str().filter(|_| is_bind)?)
}

/// Whether a volume can write to a disk, a network share or a plugin's storage that its options select.
fn is_outside_storage(volume: &Json) -> bool {
    let options = &volume["driver_opts"];
    if volume["driver"].as_str().is_some_and(|driver| driver != "local") {
        return options.as_object().is_some_and(|options| !options.is_empty());
    }
    let is_read_only = options["o"].as_str().is_some_and(|list| has_option(list, "ro"));
    options.get("device").is_some() && options["type"] != "tmpfs" && !is_read_only
}

/// Whether `path` can be copied. Sockets, devices, the system folders that hold them, and a folder that would contain
/// its own copy cannot.
fn can_be_copied(path: &Path, engine_root: &Path) -> bool {
    let is_special = path
        .metadata()
        .is_ok_and(|file| !file.is_file() && !file.is_dir());
    let is_kernels = ["/proc", "/sys", "/dev"]
        .iter()
        .any(|folder| path.starts_with(folder))
        && !path.starts_with("/dev/shm");
    !(is_special || is_kernels || path == Path::new("/run") || engine_root.join("volumes").starts_with(path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    /// Copies nothing, and lists the sources.
    #[derive(Default)]
    struct Fake(Vec<String>);

    impl Engine for Fake {
        fn root(&self) -> Result<PathBuf> {
            Ok("/engine/docker".into())
        }

        fn mounts_of(&self, container: &str) -> Result<Vec<ContainerMount>> {
            anyhow::ensure!(container == "other", "no such container");
            Ok(serde_json::from_value(json!([
                {"Type": "volume", "Name": "precious", "Destination": "/data", "RW": true},
                {"Type": "bind", "Source": "/host/logs", "Destination": "/logs", "RW": true},
                {"Type": "bind", "Source": "/host/etc", "Destination": "/etc/x", "RW": false},
                {"Type": "tmpfs", "Destination": "/tmp", "RW": true},
            ]))?)
        }

        fn copy(&mut self, source: Source<'_>) -> Result<Copied> {
            self.0.push(match source {
                Source::Path(path) => path.display().to_string(),
                Source::Volume(name) => name.to_owned(),
            });
            let volume = format!("copy{}", self.0.len());
            let path = Path::new("/").join(&volume);
            Ok(Copied { volume, path })
        }
    }

    fn parse(yaml: &str) -> Json {
        yaml_serde::from_str(yaml).expect("YAML")
    }

    /// The private model, what was copied, and the warnings.
    fn private(yaml: &str) -> (Json, Vec<String>, Vec<String>) {
        let (mut model, mut engine) = (parse(yaml), Fake::default());
        let warnings = make_private(&mut model, &mut engine).expect("usable");
        (model, engine.0, warnings)
    }

    #[test]
    fn writable_binds_lead_to_copies_that_overlap_like_their_originals() {
        let (model, copied, warnings) = private(
            "
             services:
               a: {volumes: ['/host/p/a$$:/a:rw', '/host/conf:/c:ro,z', 'named:/n', '/anonymous', '/host/p-2:/q']}
               b: {volumes: [{type: bind, source: /host/p, target: /p}, '/host/p/certs:/certs:ro', 'x:/x', 'y:/y:ro']}
             volumes:
               named: null
               x: {driver_opts: {type: none, o: bind, device: /host/x}}
               y: {driver_opts: {type: none, o: 'rbind,rw', device: /host/p/y}}
               unused: {driver_opts: {type: none, o: bind, device: /host/unused}}",
        );
        let expected = parse(
            "
             services:
               a: {volumes: ['/copy1/a$$:/a:rw', '/host/conf:/c:ro,z', 'named:/n', '/anonymous', '/copy2:/q']}
               b: {volumes: [{type: bind, source: /copy1, target: /p}, '/copy1/certs:/certs:ro', 'x:/x', 'y:/y:ro']}
             volumes:
               named: null
               x: {name: copy3, external: true}
               y: {driver_opts: {type: none, o: 'rbind,rw', device: /copy1/y}}
               unused: {driver_opts: {type: none, o: bind, device: /host/unused}}"
        );
        assert_eq!(model, expected);
        assert_eq!(copied, ["/host/p", "/host/p-2", "/host/x"]);
        assert_eq!(warnings, [""; 0]);
    }

    #[test]
    fn the_volumes_of_another_container_are_copied_once() {
        let (model, copied, _) = private(
            "
             services:
               a: {volumes_from: ['container:other:rw', 'service:b:rw'], volumes: ['/etc/x/']}
               b: {volumes_from: ['container:other:ro']}",
        );
        let mount = |kind, source, target, read_only| json!({"type": kind, "source": source, "target": target, "read_only": read_only});
        let expected = json!({
            "services": {
                "a": {
                    "volumes_from": ["service:b:rw"],
                    "volumes": ["/etc/x/", mount("volume", "copy1", "/data", false), mount("bind", "/copy2", "/logs", false)],
                },
                "b": {
                    "volumes_from": [],
                    "volumes": [
                        mount("volume", "copy1", "/data", true), mount("bind", "/copy2", "/logs", true),
                        mount("bind", "/host/etc", "/etc/x", true),
                    ],
                },
            },
            "volumes": {"copy1": {"name": "copy1", "external": true}},
        });
        assert_eq!(model, expected);
        assert_eq!(copied, ["precious", "/host/logs"]);
        let mut missing = parse("services: {a: {volumes_from: ['container:gone']}}");
        let error = make_private(&mut missing, &mut Fake::default()).expect_err("refused");
        assert!(
            error
                .to_string()
                .contains("service a takes its volumes from container gone")
        );
    }

    #[test]
    fn what_cannot_be_copied_gets_a_warning() {
        let folder = tempfile::tempdir().expect("a folder");
        let socket = folder.path().join("socket");
        let _listener = UnixListener::bind(&socket).expect("bound");
        let (model, copied, warnings) = private(&format!(
            "
             services:
               a: {{volumes: ['{}:/s:ro', '/sys/x:/x', '/engine:/e', 'nfs:/n', 'shelf:/r', 'memory:/m', 'cloud:/c']}}
             volumes:
               nfs: {{driver_opts: {{type: nfs, o: addr=files, device: ':/export'}}}}
               shelf: {{driver_opts: {{type: nfs, o: 'addr=files,ro', device: ':/export'}}}}
               memory: {{driver_opts: {{type: tmpfs, device: tmpfs}}}}
               cloud: {{driver: plugin, driver_opts: {{share: production}}}}",
            socket.display()
        ));
        assert_eq!(copied, [""; 0]);
        let expected = ["/socket,", "/sys/x,", "/engine,", "volume cloud", "volume nfs"];
        let is_named = |text: &&str| warnings.iter().any(|warning| warning.contains(text));
        assert!(
            expected.iter().all(is_named) && warnings.len() == expected.len(),
            "{warnings:?}"
        );
        assert_eq!(
            [&model["volumes"]["nfs"], &model["volumes"]["cloud"]],
            [&json!({}); 2]
        );
    }
}
