//! Input that would exhaust memory or time ends with a message, never with an abort.

use std::fs;
use std::io::Write;
use std::process::{Command, Output};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::text;

/// Runs the checker on a file, with its address space limited to `mebibytes`.
fn capped(mebibytes: u64, arguments: &[&str], history: &[u8]) -> Output {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, history).expect("a file");
    let script = format!("ulimit -v {} && exec \"$@\"", mebibytes << 10);
    let mut command = Command::new("sh");
    command.args(["-c", &script, "sh", env!("CARGO_BIN_EXE_checker")]);
    command
        .args(arguments)
        .arg(file.path())
        .output()
        .expect("the command runs")
}

/// A gzip file that holds `beginning`, followed by `mebibytes` MiB of `repeated`.
fn bomb(beginning: &str, repeated: &str, mebibytes: usize) -> Vec<u8> {
    let gzip = |text: &str| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(text.as_bytes()).expect("memory");
        encoder.finish().expect("memory")
    };
    let mebibyte = gzip(&repeated.repeat((1 << 20) / repeated.len()));
    [gzip(beginning), mebibyte.repeat(mebibytes)].concat()
}

fn assert_ends(output: &Output, code: i32, message: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(text(&output.stderr).contains(message), "{output:?}");
}

#[test]
fn the_memory_limit_covers_reading() {
    for (beginning, repeated) in [
        (
            "",
            "{\"process\":0,\"type\":\"invoke\",\"f\":\"get\"}\n{\"process\":0,\"type\":\"ok\",\"f\":\"get\"}\n",
        ),
        (
            "",
            "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"kill\",\"value\":[1,2,3]}\n",
        ),
        ("[", "{:type :invoke :f :read}{:type :ok :f :read}"),
        ("[", "{:index 7 :type :invoke :f :read}"),
        ("", "0\t:invoke\t:read\tnil\n0\t:ok\t:read\tnil\n"),
        ("op,value,call,return\n", "get,1,1,2\n"),
    ] {
        let history = bomb(beginning, repeated, 200);
        let output = capped(2048, &["check", "--memory-limit", "2M"], &history);
        assert_ends(&output, 2, "more than 2 MiB of memory; increase --memory-limit");
        assert!(text(&output.stdout).starts_with("unknown\t"), "{output:?}");
    }
}

#[test]
fn the_default_memory_limit_respects_the_address_space() {
    let history = bomb("", ":nemesis\t:info\t:kill\tnil\n", 200);
    assert_ends(&capped(200, &["stats"], &history), 254, "increase --memory-limit");
}

#[test]
fn an_allocation_that_fails_is_an_unknown_verdict() {
    let history = bomb("{:value [", "1 ", 14);
    assert_ends(&capped(200, &["check"], &history), 2, "out of memory");
}

#[test]
fn a_bomb_is_refused() {
    let long_line = format!("{}\n", "x".repeat((1 << 20) - 1));
    let endless = bomb("INFO jepsen.util - 0 :invoke :read nil\n", &long_line, 4096);
    assert_ends(&capped(2048, &["check"], &endless), 254, "200 times its size");
    let blank = bomb("INFO starting\n", "\n", 4096);
    assert_ends(&capped(2048, &["check"], &blank), 254, "10 million lines");
    let wide = bomb("{\"process\":0,\"value\":[", "1,", 20);
    assert_ends(&capped(2048, &["check"], &wide), 254, "8 million values");
}

/// Storing one bit for each open operation at each step would take 200 MB, far above the limit given here.
#[test]
fn memory_is_not_quadratic_in_the_number_of_open_operations() {
    let mut history = String::new();
    for kind in ["invoke", "ok"] {
        for process in 0..40_000 {
            let (f, value) = (["read", "write"][process % 2], process % 5);
            history +=
                &format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n");
        }
    }
    let output = capped(2048, &["check", "--memory-limit", "40M"], history.as_bytes());
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}
