//! The built-in system files.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::problem::nearest;
use super::{Operation, System};

/// The names and the texts of these files in `systems/`.
macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../../systems/", $name)))),*]
    };
}

/// The built-in systems, in the order of `workloads list`. If one name is a prefix of another, the shorter
/// one must come first.
const SYSTEMS: &[(&str, &str)] = files![
    "kvnode.toml",
    "kvnode-grpc.toml",
    "kvnode-sharded.toml",
    "etcd.toml",
    "etcd-grpc.toml",
    "redis.toml",
    "redis-cluster.toml",
    "redis-sentinel.toml",
    "zookeeper.toml",
    "postgres.toml",
    "postgres-sessions.toml",
    "mariadb.toml",
    "galera.toml",
    "dqlite-demo.toml",
    "nats.toml",
    "mongodb.toml",
    "valkey.toml",
    "seaweedfs.toml",
    "rabbitmq.toml",
    "nats-streams.toml",
    "redis-streams.toml",
    "sqlite.toml"
];

/// The default operations of Maelstrom's `lin-kv` workload. A system file may override them.
///
/// The error codes are the protocol's. 0 (timeout), 13 (crash) and any unlisted code are indeterminate. 20 means
/// that the key does not exist, and 22 that the value differs from the expected one.
///
/// There is no `create`: `lin-kv` has no cas from nothing, and typed nodes crash on `from: null`. Such a cas fails unsent.
const MAELSTROM: &str = r#"
[get]
command = ["read", "key", "{key}"]
rules = [
  { outcome = "ok", json = { "/type" = "read_ok" }, value = "/value" },
  { outcome = "ok", json = { "/type" = "error", "/code" = 20 }, missing = true },
  { outcome = "fail", status = "*" },
]
[set]
command = ["write", "key", "{key}", "value", "{value}"]
rules = [
  { outcome = "ok", json = { "/type" = "write_ok" } },
  { outcome = "fail", json = { "/code" = 1 } },
  { outcome = "fail", json = { "/code" = 10 } },
  { outcome = "fail", json = { "/code" = 11 } },
  { outcome = "fail", json = { "/code" = 12 } },
  { outcome = "fail", json = { "/code" = 14 } },
  { outcome = "fail", json = { "/code" = 30 } },
]
[cas]
command = ["cas", "key", "{key}", "from", "{old}", "to", "{new}"]
rules = [
  { outcome = "ok", json = { "/type" = "cas_ok" } },
  { outcome = "mismatch", json = { "/code" = 22 } },
  { outcome = "mismatch", json = { "/code" = 20 } },
  { outcome = "fail", json = { "/code" = 1 } },
  { outcome = "fail", json = { "/code" = 10 } },
  { outcome = "fail", json = { "/code" = 11 } },
  { outcome = "fail", json = { "/code" = 12 } },
  { outcome = "fail", json = { "/code" = 14 } },
  { outcome = "fail", json = { "/code" = 30 } },
]
"#;

/// The operations of Maelstrom's `lin-kv` workload.
pub(super) fn maelstrom() -> BTreeMap<String, Operation> {
    toml::from_str(MAELSTROM).expect("it is checked by a test")
}

/// Maps a name such as `etcd:grpc` to its built-in file, `etcd-grpc`. These are separate files because a variant
/// cannot change the driver.
pub(super) fn canonical(typed: &str) -> String {
    let joined = typed.replacen(':', "-", 1);
    match joined.split(':').next().and_then(text) {
        Some(_) => joined,
        None => typed.to_owned(),
    }
}

/// The text of the file called `name`.
pub(super) fn text(name: &str) -> Option<&'static str> {
    let place = names().position(|known| known == name)?;
    Some(SYSTEMS[place].1)
}

/// The names of the built-in systems.
pub(super) fn names() -> impl DoubleEndedIterator<Item = &'static str> {
    SYSTEMS.iter().map(|(file, _)| file.trim_end_matches(".toml"))
}

/// The Python helper, which every client program can import.
pub const HELPER: (&str, &str) = (
    "ordeal_client.py",
    include_str!("../../../../clients/python/ordeal_client.py"),
);
/// The programs of built-in systems, by their names in `systems/`.
const CLIENTS: &[(&str, &str)] = files![
    "redis_exercise.py",
    "nats_exercise.py",
    "sqlite_client.py",
    "mongodb_client.py",
    "nats-streams_client.py",
    "rabbitmq_client.py"
];

/// The names and texts of the files that a run writes for the client program of `system`. A built-in system finds them
/// in `{here}`.
pub fn client_files(system: &System) -> impl Iterator<Item = (&'static str, &'static str)> {
    let base = names().rfind(|name| system.file.is_none() && system.name.starts_with(name));
    let file = base.and_then(text).unwrap_or_default();
    let is_its_own = move |(name, _): &&(&str, &str)| file.contains(*name);
    CLIENTS.iter().filter(is_its_own).copied().chain([HELPER])
}

/// The path of a built-in system's file in the repository.
pub(super) fn path(name: &str) -> PathBuf {
    PathBuf::from(format!("systems/{name}.toml"))
}

/// The error message for an unknown system name.
pub(super) fn unknown(name: &str) -> String {
    let hint = nearest(name, names()).map_or(String::new(), |meant| format!(" (did you mean `{meant}`?)"));
    format!(
        "unknown system `{name}`{hint}; choose from {}, or give the path of your own file, such as \
         ./{name}.toml",
        Vec::from_iter(names()).join(", ")
    )
}

/// The file of a built-in system, by any name that `--system` takes.
pub fn shipped_text(typed: &str) -> Option<&'static str> {
    text(canonical(typed).split(':').next()?)
}
