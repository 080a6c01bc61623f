//! Fuzzes peer frames: any input is decoded or rejected with an error, using no more memory than its length.
#![no_main]

use kvnode::rpc::frame;
use kvnode::rpc::message::{Hello, Reply, Request, Welcome};
use libfuzzer_sys::fuzz_target;
use serde::de::DeserializeOwned;

/// Reads frames until the input ends or a frame fails to decode.
fn read_all<T: DeserializeOwned>(runtime: &tokio::runtime::Runtime, mut bytes: &[u8], limit: usize) {
    runtime.block_on(async {
        while let Ok(Some(_)) = frame::read_within::<T>(&mut bytes, limit).await {}
    });
}

fuzz_target!(|bytes: &[u8]| {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    read_all::<Hello>(&runtime, bytes, frame::MAX_GREETING_BYTES);
    read_all::<Welcome>(&runtime, bytes, frame::MAX_GREETING_BYTES);
    read_all::<(u64, Request)>(&runtime, bytes, frame::MAX_FRAME_BYTES);
    read_all::<(u64, Reply)>(&runtime, bytes, frame::MAX_FRAME_BYTES);
    // Repeat with a correct checksum; otherwise the decoder would rarely be reached.
    let body = &bytes[..bytes.len().min(frame::MAX_FRAME_BYTES)];
    let framed = frame::around(body);
    read_all::<Hello>(&runtime, &framed, frame::MAX_GREETING_BYTES);
    read_all::<(u64, Request)>(&runtime, &framed, frame::MAX_FRAME_BYTES);
    read_all::<(u64, Reply)>(&runtime, &framed, frame::MAX_FRAME_BYTES);
});
