//! Tests the booking service with the client and the rule of `src/bin/booking.rs`.

fn run(system: &str) {
    let flags = "--nemesis none --time-limit 2s --rate 80 --arrivals burst:8 --concurrency 8 --seed 1";
    ordeal::assert_valid(system, env!("CARGO_BIN_EXE_booking"), flags.split(' '));
}

#[test]
fn service_never_oversells() {
    run("../booking.toml");
}

#[test]
#[should_panic(expected = "the run is invalid")]
fn race_is_found() {
    run("../booking.toml:race");
}
