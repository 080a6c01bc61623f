//! The controls: real systems and faults, each with its expected verdict.

use std::time::Duration;

/// The expected verdict of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// No run may find a violation.
    Legal,
    /// A violation, found within the row's time.
    Illegal,
}

impl Verdict {
    /// The word used in output: `valid` or `invalid`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Legal => "valid",
            Self::Illegal => "invalid",
        }
    }
}

/// One control.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Row {
    /// A unique, human-readable name.
    pub name: &'static str,
    /// The system, with its variant.
    pub system: &'static str,
    /// The name of the workload.
    pub workload: &'static str,
    /// The number of nodes.
    pub nodes: u8,
    /// The faults.
    pub nemesis: &'static str,
    /// The maximum duration of the load.
    pub time_limit: Duration,
    /// Operations per second.
    pub rate: u32,
    /// The number of keys in use at a time. Use few if the violation needs reads that closely follow writes.
    pub keys: u8,
    /// The request timeout.
    pub timeout: Duration,
    /// The seed for the load and the faults.
    pub seed: u64,
    /// The expected verdict on Debian 12. A published bug, or its fix, can change it for other versions.
    pub expected: Verdict,
}

impl Row {
    /// The arguments of `workloads` that run this row, without `--store`.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let mut words = vec!["run".to_owned()];
        let flags = [
            ("--system", self.system.to_owned()),
            ("--workload", self.workload.to_owned()),
            ("--nodes", self.nodes.to_string()),
            ("--nemesis", self.nemesis.to_owned()),
            ("--time-limit", format!("{}s", self.time_limit.as_secs())),
            ("--rate", self.rate.to_string()),
            ("--keys", self.keys.to_string()),
            ("--timeout", format!("{}s", self.timeout.as_secs())),
            ("--seed", self.seed.to_string()),
        ];
        for (flag, value) in flags {
            words.extend([flag.to_owned(), value]);
        }
        words
    }
}

const LEGAL: Row = Row {
    name: "",
    system: "",
    workload: "cas-register",
    nodes: 3,
    nemesis: "none",
    time_limit: Duration::from_secs(30),
    rate: 500,
    keys: 10,
    timeout: Duration::from_secs(2),
    seed: 1,
    expected: Verdict::Legal,
};

const ILLEGAL: Row = Row {
    rate: 1000,
    keys: 4,
    expected: Verdict::Illegal,
    ..LEGAL
};

/// Random transactions on one SQL server.
const SQL: Row = Row {
    workload: "list-append",
    nodes: 1,
    keys: 4,
    ..LEGAL
};

/// A broker's queues, at a rate that Python clients sustain.
const BROKER: Row = Row {
    workload: "broker",
    rate: 200,
    ..LEGAL
};

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Each row is `name => base row, system, faults`, and the other fields that differ from the base row.
macro_rules! rows {
    ($($name:literal => $base:ident, $system:literal, $faults:literal $(, $field:ident: $value:expr)*;)*) => {
        &[$(Row { name: $name, system: $system, nemesis: $faults, $($field: $value,)* ..$base }),*]
    };
}

/// All controls, in the order in which they are run.
pub const ROWS: &[Row] = rows! {
    "etcd, linearizable reads" => LEGAL, "etcd", "partition,pause,kill-one,kill-all";
    "etcd, cas in two requests" => LEGAL, "etcd:two-step-cas", "partition-one,partition-halves,pause-one";
    "etcd, serializable reads" => ILLEGAL, "etcd:serializable", "partition";
    "etcd, over gRPC" => LEGAL, "etcd:grpc", "partition,kill-one";
    "zookeeper, get" => ILLEGAL, "zookeeper", "partition,pause";
    "zookeeper, sync then get" => LEGAL, "zookeeper:sync", "partition-n1";
    // A request sent before the pause gets its response after it, if the client is still waiting.
    "zookeeper, sync at a paused leader" => ILLEGAL, "zookeeper:sync", "pause-leader",
        time_limit: secs(60), timeout: secs(10);
    "redis, read at a replica" => ILLEGAL, "redis-sentinel", "partition";
    "redis sentinel, partition" => ILLEGAL, "redis-sentinel:master-reads", "partition-leader";
    "redis sentinel, pause" => ILLEGAL, "redis-sentinel:master-reads", "pause-leader";
    "redis sentinel, kill" => ILLEGAL, "redis-sentinel:master-reads", "kill-leader", time_limit: secs(60);
    "redis, master only" => LEGAL, "redis-sentinel:master-only", "partition-n2";
    "postgres, async replica read" => ILLEGAL, "postgres", "none";
    "postgres, synchronous_commit=off" => ILLEGAL, "postgres:async-commit", "kill-one",
        nodes: 1, time_limit: secs(60);
    "postgres, one node" => LEGAL, "postgres", "kill-one", nodes: 1, time_limit: secs(60);
    "postgres, serializable transactions" => SQL, "postgres:sessions:no-probes", "none";
    "postgres, repeatable read" => SQL, "postgres:sessions:repeatable-read", "none",
        expected: Verdict::Illegal;
    "mariadb, serializable" => SQL, "mariadb", "none";
    "mariadb, repeatable read" => SQL, "mariadb:repeatable-read", "none", expected: Verdict::Illegal;
    "mariadb, innodb_snapshot_isolation" => SQL, "mariadb:snapshot-isolation", "none";
    "dqlite-demo" => LEGAL, "dqlite-demo", "partition-one,partition-halves,partition-majority,pause-one,kill-one",
        workload: "register", rate: 200;
    // Valid from 2.9.21 on: see `known_bugs`.
    "nats, conditional writes" => ILLEGAL, "nats", "none";
    "nats, plain writes" => LEGAL, "nats", "none", workload: "register";
    "mongodb, majority writes" => LEGAL, "mongodb", "partition-leader", time_limit: secs(60), rate: 100;
    // A lost write shows only if its key is read before it is written again.
    "mongodb, w:1" => ILLEGAL, "mongodb:w1", "partition-leader", time_limit: secs(120), rate: 100, keys: 10;
    "valkey, appendfsync always" => LEGAL, "valkey", "kill-one,power-failure", nodes: 1;
    "valkey, appendfsync everysec" => ILLEGAL, "valkey:everysec", "power-failure", nodes: 1;
    "valkey, read at a replica" => ILLEGAL, "valkey:replica-reads", "partition";
    // These two are valid in later versions: see `known_bugs`.
    "etcd, locks with leases" => ILLEGAL, "etcd", "partition-one,pause-one", workload: "lease";
    "etcd, watches and compaction" => ILLEGAL, "etcd", "compact",
        workload: "watch-delete", time_limit: secs(60), rate: 200;
    // Invalid in 4.09: <https://github.com/seaweedfs/seaweedfs/issues/8800>.
    "seaweedfs, racing creates" => LEGAL, "seaweedfs", "none", workload: "create", rate: 100;
    "rabbitmq, quorum queues" => BROKER, "rabbitmq", "partition-one,kill-one", time_limit: secs(90);
    "rabbitmq, transient messages" => BROKER, "rabbitmq:transient", "kill-all",
        time_limit: secs(60), expected: Verdict::Illegal;
    // Without faults, because the replicas of Debian 12's NATS 2.9.10 diverge under partitions.
    "nats streams, pull consumers" => BROKER, "nats-streams", "none";
    "nats streams, lazy sync" => BROKER, "nats-streams:lazy-sync", "power-failure",
        workload: "log", expected: Verdict::Illegal;
    "redis streams, appendfsync always" => BROKER, "redis-streams", "kill-one,power-failure", nodes: 1;
    "redis streams, appendfsync everysec" => BROKER, "redis-streams:everysec", "power-failure",
        nodes: 1, expected: Verdict::Illegal;
};
