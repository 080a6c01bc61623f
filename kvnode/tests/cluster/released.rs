//! A gRPC client that was generated from the released `kvnode.proto` keeps working.

use std::collections::BTreeSet;

use tonic::Code;

use crate::grpc_client::Channel;
use crate::harness::Cluster;

#[tokio::test]
async fn every_released_grpc_method_is_served() {
    let cluster = Cluster::started(1, &[]);
    let channel = Channel::open(cluster.http(1)).await;
    // An empty request may well be refused, but not as unimplemented.
    let is_served = async |method: &str| {
        let first = channel.start(method, &()).await.next::<()>().await;
        !first.is_err_and(|status| status.code() == Code::Unimplemented)
    };
    assert!(!is_served("kvnode.v1.KV/NoSuchMethod").await);
    let methods: Vec<&str> = include_str!("../../../ci/released/grpc.tsv")
        .lines()
        .skip(1)
        .collect();
    assert!(methods.len() >= 12);
    for method in methods {
        assert!(is_served(method).await, "{method}");
    }
}

/// Each method, field and enum value of a .proto file, preceded by the blocks that enclose it.
fn declarations(proto: &str) -> BTreeSet<String> {
    let (mut blocks, mut found) = (Vec::new(), BTreeSet::new());
    for line in proto.lines() {
        let line = line.split_once("//").map_or(line, |(code, _)| code).trim();
        if line.ends_with('{') {
            blocks.push(line);
        } else if line == "}" {
            blocks.pop();
        } else if line.ends_with(';') {
            found.insert(format!("{} {line}", blocks.join(" ")));
        }
    }
    found
}

/// A test of `ordeal-drivers` keeps the generated code in step with the .proto file.
#[test]
fn every_released_grpc_field_keeps_its_name_type_and_number() {
    let released = declarations(include_str!("../../../ci/released/kvnode.proto"));
    let current = declarations(include_str!("../../proto/kvnode.proto"));
    assert!(released.contains("message Step { message Get { string key = 1;"));
    let lost: Vec<_> = released.difference(&current).collect();
    assert!(lost.is_empty(), "changed or removed: {lost:#?}");
}
