//! Decodes the input as a register history, and compares the search engines with brute force.

#![no_main]

#[path = "../src/engines.rs"]
mod judged;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    judged::judged(bytes);
});
