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
        let Self {
            system,
            workload,
            nodes,
            nemesis,
            time_limit,
            rate,
            keys,
            timeout,
            seed,
            ..
        } = self;
        let mut words = vec!["run".to_owned()];
        let flags = [
            ("--system", (*system).to_owned()),
            ("--workload", (*workload).to_owned()),
            ("--nodes", nodes.to_string()),
            ("--nemesis", (*nemesis).to_owned()),
            ("--time-limit", format!("{}s", time_limit.as_secs())),
            ("--rate", rate.to_string()),
            ("--keys", keys.to_string()),
            ("--timeout", format!("{}s", timeout.as_secs())),
            ("--seed", seed.to_string()),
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

/// All controls, in the order in which they are run.
pub const ROWS: &[Row] = &[
    Row {
        name: "etcd, linearizable reads",
        system: "etcd",
        nemesis: "partition,pause,kill-one,kill-all",
        ..LEGAL
    },
    Row {
        name: "etcd, cas in two requests",
        system: "etcd:two-step-cas",
        nemesis: "partition-one,partition-halves,pause-one",
        ..LEGAL
    },
    Row {
        name: "etcd, serializable reads",
        system: "etcd:serializable",
        nemesis: "partition",
        ..ILLEGAL
    },
    Row {
        name: "etcd, over gRPC",
        system: "etcd:grpc",
        nemesis: "partition,kill-one",
        ..LEGAL
    },
    Row {
        name: "zookeeper, get",
        system: "zookeeper",
        nemesis: "partition,pause",
        ..ILLEGAL
    },
    Row {
        name: "zookeeper, sync then get",
        system: "zookeeper:sync",
        nemesis: "partition-n1",
        ..LEGAL
    },
    Row {
        name: "zookeeper, sync at a paused leader",
        system: "zookeeper:sync",
        nemesis: "pause-leader",
        time_limit: Duration::from_secs(60),
        // A request sent before the pause gets its response after it, if the client is still waiting.
        timeout: Duration::from_secs(10),
        ..ILLEGAL
    },
    Row {
        name: "redis, read at a replica",
        system: "redis-sentinel",
        nemesis: "partition",
        ..ILLEGAL
    },
    Row {
        name: "redis sentinel, partition",
        system: "redis-sentinel:master-reads",
        nemesis: "partition-leader",
        ..ILLEGAL
    },
    Row {
        name: "redis sentinel, pause",
        system: "redis-sentinel:master-reads",
        nemesis: "pause-leader",
        ..ILLEGAL
    },
    Row {
        name: "redis sentinel, kill",
        system: "redis-sentinel:master-reads",
        nemesis: "kill-leader",
        time_limit: Duration::from_secs(60),
        ..ILLEGAL
    },
    Row {
        name: "redis, master only",
        system: "redis-sentinel:master-only",
        nemesis: "partition-n2",
        ..LEGAL
    },
    Row {
        name: "postgres, async replica read",
        system: "postgres",
        ..ILLEGAL
    },
    Row {
        name: "postgres, synchronous_commit=off",
        system: "postgres:async-commit",
        nodes: 1,
        nemesis: "kill-one",
        time_limit: Duration::from_secs(60),
        ..ILLEGAL
    },
    Row {
        name: "postgres, one node",
        system: "postgres",
        nodes: 1,
        nemesis: "kill-one",
        time_limit: Duration::from_secs(60),
        ..LEGAL
    },
    Row {
        name: "postgres, serializable transactions",
        system: "postgres:sessions:no-probes",
        ..SQL
    },
    Row {
        name: "postgres, repeatable read",
        system: "postgres:sessions:repeatable-read",
        expected: Verdict::Illegal,
        ..SQL
    },
    Row {
        name: "mariadb, serializable",
        system: "mariadb",
        ..SQL
    },
    Row {
        name: "mariadb, repeatable read",
        system: "mariadb:repeatable-read",
        expected: Verdict::Illegal,
        ..SQL
    },
    Row {
        name: "mariadb, innodb_snapshot_isolation",
        system: "mariadb:snapshot-isolation",
        ..SQL
    },
    Row {
        name: "dqlite-demo",
        system: "dqlite-demo",
        workload: "register",
        nemesis: "partition-one,partition-halves,partition-majority,pause-one,kill-one",
        rate: 200,
        ..LEGAL
    },
    // Valid from 2.9.21 on: see `known_bugs`.
    Row {
        name: "nats, conditional writes",
        system: "nats",
        ..ILLEGAL
    },
    Row {
        name: "nats, plain writes",
        system: "nats",
        workload: "register",
        ..LEGAL
    },
    Row {
        name: "mongodb, majority writes",
        system: "mongodb",
        nemesis: "partition-leader",
        time_limit: Duration::from_secs(60),
        rate: 100,
        ..LEGAL
    },
    Row {
        name: "mongodb, w:1",
        system: "mongodb:w1",
        nemesis: "partition-leader",
        time_limit: Duration::from_secs(120),
        rate: 100,
        // A lost write shows only if its key is read before it is written again.
        keys: 10,
        ..ILLEGAL
    },
    Row {
        name: "valkey, appendfsync always",
        system: "valkey",
        nodes: 1,
        nemesis: "kill-one,power-failure",
        ..LEGAL
    },
    Row {
        name: "valkey, appendfsync everysec",
        system: "valkey:everysec",
        nodes: 1,
        nemesis: "power-failure",
        ..ILLEGAL
    },
    Row {
        name: "valkey, read at a replica",
        system: "valkey:replica-reads",
        nemesis: "partition",
        ..ILLEGAL
    },
    // These two are valid in later versions: see `known_bugs`.
    Row {
        name: "etcd, locks with leases",
        system: "etcd",
        workload: "lease",
        nemesis: "partition-one,pause-one",
        ..ILLEGAL
    },
    Row {
        name: "etcd, watches and compaction",
        system: "etcd",
        workload: "watch-delete",
        nemesis: "compact",
        time_limit: Duration::from_secs(60),
        rate: 200,
        ..ILLEGAL
    },
    // Invalid in 4.09: <https://github.com/seaweedfs/seaweedfs/issues/8800>.
    Row {
        name: "seaweedfs, racing creates",
        system: "seaweedfs",
        workload: "create",
        rate: 100,
        ..LEGAL
    },
    Row {
        name: "rabbitmq, quorum queues",
        system: "rabbitmq",
        nemesis: "partition-one,kill-one",
        time_limit: Duration::from_secs(90),
        ..BROKER
    },
    Row {
        name: "rabbitmq, transient messages",
        system: "rabbitmq:transient",
        nemesis: "kill-all",
        time_limit: Duration::from_secs(60),
        expected: Verdict::Illegal,
        ..BROKER
    },
    // Without faults, because the replicas of Debian 12's NATS 2.9.10 diverge under partitions.
    Row {
        name: "nats streams, pull consumers",
        system: "nats-streams",
        ..BROKER
    },
    Row {
        name: "nats streams, lazy sync",
        system: "nats-streams:lazy-sync",
        workload: "log",
        nemesis: "power-failure",
        expected: Verdict::Illegal,
        ..BROKER
    },
    Row {
        name: "redis streams, appendfsync always",
        system: "redis-streams",
        nodes: 1,
        nemesis: "kill-one,power-failure",
        ..BROKER
    },
    Row {
        name: "redis streams, appendfsync everysec",
        system: "redis-streams:everysec",
        nodes: 1,
        nemesis: "power-failure",
        expected: Verdict::Illegal,
        ..BROKER
    },
];
