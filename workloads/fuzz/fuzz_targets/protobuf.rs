//! Fuzzes the decoder of captured gRPC messages: no message makes it panic, or exceed libFuzzer's time and memory limits.
#![no_main]
#![expect(dead_code, reason = "the target uses only a part of the driver's files")]

#[path = "../../drivers/src/grpc/decode.rs"]
mod decode;
#[path = "../../drivers/src/grpc/schema.rs"]
mod schema;

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use prost_reflect::DescriptorPool;
use serde_json::json;

/// It has every way to nest a message, and the well-known types, whose JSON forms have rules of their own.
const SCHEMA: &str = "syntax = 'proto3'; package r;
    import 'google/protobuf/any.proto'; import 'google/protobuf/duration.proto';
    import 'google/protobuf/field_mask.proto'; import 'google/protobuf/struct.proto';
    import 'google/protobuf/timestamp.proto';
    service R { rpc Send(Box) returns (Reply); }
    enum Kind { NONE = 0; SOME = 1; }
    message Reply { bool ok = 1; bytes data = 2; }
    message Box {
        google.protobuf.Any any = 1; repeated Box boxes = 2; map<string, Box> named = 3;
        google.protobuf.Timestamp time = 4; google.protobuf.Duration span = 5;
        google.protobuf.Value value = 6; google.protobuf.FieldMask mask = 7;
        repeated sint64 numbers = 8; oneof choice { double real = 9; Kind kind = 10; string text = 11; }
    }";

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let protos = json!({"files": ["r.proto"], "includes": [], "sources": {"r.proto": SCHEMA}});
    let protos: schema::Protos = serde_json::from_value(protos).expect("a list of files");
    protos.compile().expect("a file").expect("a valid schema")
});

fuzz_target!(|bytes: &[u8]| {
    // Without a path and a direction, the decoder tries every type.
    let request = serde_json::from_value(json!({"length": bytes.len()})).expect("a request");
    decode::decode(&POOL, &request, bytes);
});
