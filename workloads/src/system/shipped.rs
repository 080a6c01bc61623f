//! The built-in system files.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::problem::nearest;
use super::{Operation, System};

/// The names of the built-in systems, in the order of `workloads list`. If one name is a prefix of another, the shorter
/// one must come first.
pub(super) const NAMES: &[&str] = &[
    "kvnode",
    "kvnode-grpc",
    "kvnode-sharded",
    "etcd",
    "etcd-grpc",
    "redis",
    "redis-cluster",
    "redis-sentinel",
    "zookeeper",
    "postgres",
    "postgres-sessions",
    "mariadb",
    "galera",
    "dqlite-demo",
    "nats",
    "mongodb",
    "valkey",
    "seaweedfs",
    "rabbitmq",
    "nats-streams",
    "redis-streams",
    "sqlite",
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
    Some(match name {
        "kvnode" => include_str!("../../../systems/kvnode.toml"),
        "kvnode-grpc" => include_str!("../../../systems/kvnode-grpc.toml"),
        "kvnode-sharded" => include_str!("../../../systems/kvnode-sharded.toml"),
        "etcd" => include_str!("../../../systems/etcd.toml"),
        "redis" => include_str!("../../../systems/redis.toml"),
        "redis-cluster" => include_str!("../../../systems/redis-cluster.toml"),
        "redis-sentinel" => include_str!("../../../systems/redis-sentinel.toml"),
        "zookeeper" => include_str!("../../../systems/zookeeper.toml"),
        "postgres" => include_str!("../../../systems/postgres.toml"),
        "etcd-grpc" => include_str!("../../../systems/etcd-grpc.toml"),
        "postgres-sessions" => include_str!("../../../systems/postgres-sessions.toml"),
        "mariadb" => include_str!("../../../systems/mariadb.toml"),
        "galera" => include_str!("../../../systems/galera.toml"),
        "dqlite-demo" => include_str!("../../../systems/dqlite-demo.toml"),
        "nats" => include_str!("../../../systems/nats.toml"),
        "mongodb" => include_str!("../../../systems/mongodb.toml"),
        "valkey" => include_str!("../../../systems/valkey.toml"),
        "seaweedfs" => include_str!("../../../systems/seaweedfs.toml"),
        "rabbitmq" => include_str!("../../../systems/rabbitmq.toml"),
        "nats-streams" => include_str!("../../../systems/nats-streams.toml"),
        "redis-streams" => include_str!("../../../systems/redis-streams.toml"),
        "sqlite" => include_str!("../../../systems/sqlite.toml"),
        _ => return None,
    })
}

/// The Python helper, which every client program can import.
pub(crate) const HELPER: (&str, &str) = (
    "ordeal_client.py",
    include_str!("../../../clients/python/ordeal_client.py"),
);
/// The programs of built-in systems, by their names in `systems/`.
const CLIENTS: &[(&str, &str)] = &[
    (
        "redis_exercise.py",
        include_str!("../../../systems/redis_exercise.py"),
    ),
    (
        "nats_exercise.py",
        include_str!("../../../systems/nats_exercise.py"),
    ),
    (
        "sqlite_client.py",
        include_str!("../../../systems/sqlite_client.py"),
    ),
    (
        "mongodb_client.py",
        include_str!("../../../systems/mongodb_client.py"),
    ),
    (
        "nats-streams_client.py",
        include_str!("../../../systems/nats-streams_client.py"),
    ),
    (
        "rabbitmq_client.py",
        include_str!("../../../systems/rabbitmq_client.py"),
    ),
];

/// The names and texts of the files that a run writes for the client program of `system`. A built-in system finds them
/// in `{here}`.
pub(crate) fn client_files(system: &System) -> impl Iterator<Item = (&'static str, &'static str)> {
    let base = NAMES
        .iter()
        .rfind(|name| system.file.is_none() && system.name.starts_with(**name));
    let file = base.and_then(|name| text(name)).unwrap_or_default();
    let is_its_own = move |(name, _): &&(&str, &str)| file.contains(*name);
    CLIENTS.iter().filter(is_its_own).copied().chain([HELPER])
}

/// The path of a built-in system's file in the repository.
pub(super) fn path(name: &str) -> PathBuf {
    PathBuf::from(format!("systems/{name}.toml"))
}

/// The error message for an unknown system name.
pub(super) fn unknown(name: &str) -> String {
    let hint = nearest(name, NAMES.iter().copied())
        .map_or(String::new(), |meant| format!(" (did you mean `{meant}`?)"));
    format!(
        "unknown system `{name}`{hint}; choose from {}, or give the path of your own file, such as \
         ./{name}.toml",
        NAMES.join(", ")
    )
}

/// The file of a built-in system, by any name that `--system` takes.
pub(crate) fn shipped_text(typed: &str) -> Option<&'static str> {
    text(canonical(typed).split(':').next()?)
}
