//! Decodes the input as a register history, and compares the search engines with brute force.

#![no_main]

#[path = "../src/engines.rs"]
mod engines;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    engines::cross_check(bytes);
});
