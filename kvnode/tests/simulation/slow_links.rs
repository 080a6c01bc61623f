//! Clusters whose links are slow, with the timings that the manual advises for them.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kvnode::env::clock;
use kvnode::env::rng::seeded;
use serde_json::{Value, json};
use turmoil::Sim;

use crate::setting;
use crate::world::{GROUP_SIZE, ONE_GROUP, TWO_GROUPS, align_task_ids, ask, config, host, members};

/// Round trips and heartbeat intervals, in milliseconds.
const LINKS: [(u64, u64); 3] = [(100, 400), (100, 120), (1_200, 1_500)];

/// Runs a test on each kind of link. It gets a world with these nodes, and their heartbeat interval.
fn on_slow_links(nodes: &[&str], test: impl Fn(&mut Sim<'_>, Duration)) {
    let _exclusive = align_task_ids();
    let seed = setting("SIMULATION_SEED", 1);
    for (round_trip_ms, heartbeat_ms) in LINKS {
        println!("seed {seed}: a round trip of {round_trip_ms} ms, heartbeats every {heartbeat_ms} ms");
        seeded::begin(seed);
        let folder = tempfile::tempdir().expect("a temporary folder");
        let heartbeat = Duration::from_millis(heartbeat_ms);
        let latency = Duration::from_millis(round_trip_ms / 2);
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(latency / 25)
            .simulation_duration(1_000 * heartbeat)
            .min_message_latency(latency)
            .max_message_latency(latency)
            .enable_tokio_io()
            .build();
        for group in nodes.chunks(GROUP_SIZE) {
            host_group(&mut sim, group, folder.path(), heartbeat_ms);
        }
        test(&mut sim, heartbeat);
    }
}

fn host_group(sim: &mut Sim<'_>, group: &[&str], folder: &Path, heartbeat_ms: u64) {
    for node in group {
        let mut config = config(node, group, &folder.join(node), &[]);
        config.heartbeat_ms = heartbeat_ms;
        config.election_min_ms = 4 * heartbeat_ms;
        config.election_max_ms = 6 * heartbeat_ms;
        config.deadline = Duration::from_millis(40 * heartbeat_ms);
        host(sim, config);
    }
}

/// Runs a client to its end.
fn run(sim: &mut Sim<'_>, name: &str, client: impl Future<Output = ()> + 'static) {
    sim.client(name, async move {
        client.await;
        Ok(())
    });
    sim.run().expect("the client finishes");
}

/// Sends a request about the key `a` once, and returns the response, which must be a success.
async fn served(node: &str, route: &str, request: Value) -> Value {
    let (status, body) = ask(node, route, "a", "", request).await.expect("a response");
    assert_eq!(status, 200, "{node} /{route}: {body}");
    body
}

async fn until_ready(nodes: &[&str], heartbeat: Duration) {
    for node in nodes {
        while !matches!(ask(node, "ready", "", "", Value::Null).await, Ok((200, _))) {
            clock::sleep(heartbeat).await;
        }
    }
}

/// Writes through each node, and reads the value through each.
async fn all_serve(nodes: &[&str]) {
    for writer in nodes {
        let write = json!({"key": "a", "value": writer});
        let name = format!("{writer}:{}", turmoil::elapsed().as_millis());
        let written = ask(writer, "set", "a", &name, write).await.expect("a response");
        assert_eq!(written.0, 200, "{writer} /set: {}", written.1);
        for reader in nodes {
            assert_eq!(served(reader, "get", Value::Null).await["value"], *writer);
        }
    }
}

#[test]
fn a_group_serves_and_keeps_its_leader_after_a_failover() {
    on_slow_links(ONE_GROUP, |sim, heartbeat| {
        let leader = Arc::new(OnceLock::new());
        let found = leader.clone();
        run(sim, "before", async move {
            until_ready(ONE_GROUP, heartbeat).await;
            let status = served("n1", "status", Value::Null).await;
            found.get_or_init(|| status["leader"].as_str().expect("a leader").to_owned());
        });
        let leader = leader.get().expect("a leader").as_str();
        sim.crash(leader);
        let mut others = ONE_GROUP.to_vec();
        others.retain(|node| *node != leader);
        run(
            sim,
            "during",
            async move { until_ready(&others, heartbeat).await },
        );
        sim.bounce(leader);
        run(sim, "after", async move {
            until_ready(ONE_GROUP, heartbeat).await;
            let term = served("n1", "status", Value::Null).await["term"].as_u64();
            all_serve(ONE_GROUP).await;
            for node in ONE_GROUP {
                served(node, "ready", Value::Null).await;
                assert_eq!(served(node, "status", Value::Null).await["term"].as_u64(), term);
            }
            served("n1", "cluster/transfer", json!({})).await;
        });
    });
}

#[test]
fn groups_move_slots_and_route_requests() {
    on_slow_links(TWO_GROUPS, |sim, heartbeat| {
        run(sim, "operator", async move {
            until_ready(TWO_GROUPS, heartbeat).await;
            let group = json!({"name": "g2", "members": members(&TWO_GROUPS[GROUP_SIZE..])});
            served("n1", "cluster/groups", group).await;
            // The key `a` is in these slots.
            let slots = json!({"slots": "512-600", "to": "g2", "wait": true});
            served("n1", "cluster/shards/move", slots).await;
            all_serve(&["n1", "n2", "n4", "n5"]).await;
        });
    });
}
