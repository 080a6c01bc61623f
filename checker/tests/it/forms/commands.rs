//! The commands convert, stats, cut and generate, and compressed and piped input.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use super::{checker, own, text};

/// Runs the checker with these arguments and this standard input.
fn piped(arguments: &[&str], input: &[u8]) -> std::process::Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command runs");
    // The write may fail, because the checker stops reading at a violation.
    let _ = child.stdin.take().expect("piped").write_all(input);
    child.wait_with_output().expect("it ends")
}

#[test]
fn histories_come_through_pipes_and_packed() {
    let plain = fs::read(own("stale-read.jsonl")).expect("a history");
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(&plain).expect("memory");
    let gzip = packer.finish().expect("memory");
    let zstd = ruzstd::encoding::compress_to_vec(&plain[..], ruzstd::encoding::CompressionLevel::Fastest);
    for bytes in [plain, gzip, zstd] {
        let output = piped(&["check", "-"], &bytes);
        assert_eq!(text(&output.stdout), "illegal\t-\n");
        assert_eq!(output.status.code(), Some(1));
        let output = piped(&["stats", "-"], &bytes);
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        assert!(
            text(&output.stdout).contains("operations   "),
            "{}",
            text(&output.stdout)
        );
        let output = piped(&["convert", "--to", "edn-lines", "-"], &bytes);
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        let again = piped(&["check", "-"], &output.stdout);
        assert_eq!(again.status.code(), Some(1));
    }
    let broken = piped(&["check", "-"], b"{\"process\":0,\n");
    assert_eq!(broken.status.code(), Some(254));
    assert!(
        text(&broken.stderr).contains("standard input:1: "),
        "{}",
        text(&broken.stderr)
    );
}

#[test]
fn what_is_generated_is_what_it_says() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("h.jsonl").display().to_string();
    let run = checker(&[
        "generate",
        "--operations",
        "500",
        "--keys",
        "7",
        "--unknown",
        "0.1",
        &path,
    ]);
    assert_eq!(run.status.code(), Some(0), "{}", text(&run.stderr));
    let stats = checker(&["stats", "--json", &path]);
    let stats: serde_json::Value = serde_json::from_slice(&stats.stdout).expect("JSON");
    assert_eq!(stats["operations"], 500);
    assert_eq!(stats["keys"], 7);
    assert!(stats["unknown"].as_u64() > Some(20), "{stats}");
    assert_eq!(stats["concurrency"]["max"], 5);
    assert_eq!(checker(&["check", &path]).status.code(), Some(0));
    let wrong = checker(&[
        "generate",
        "--bug",
        "stale-reads",
        "--share",
        "0.3",
        "--operations",
        "300",
    ]);
    assert_eq!(piped(&["check", "-q", "-"], &wrong.stdout).status.code(), Some(1));
    let again = checker(&[
        "generate",
        "--bug",
        "stale-reads",
        "--share",
        "0.3",
        "--operations",
        "300",
    ]);
    assert!(again.stdout == wrong.stdout, "one seed, one history");
}

#[test]
fn no_store_is_simulated_that_memory_or_clocks_cannot_hold() {
    for (flag, value, bound) in [
        ("--processes", "1000000000", "100000"),
        ("--keys", "1000000000", "1000000"),
        ("--rest", "inf", "1000"),
        ("--mix", "get=4294967295,set=1", "65535"),
    ] {
        let refused = checker(&["generate", "--operations", "10", flag, value]);
        assert_eq!(refused.status.code(), Some(254), "{flag} {value}");
        let stderr = text(&refused.stderr);
        assert!(stderr.contains(flag) && stderr.contains(bound), "{stderr}");
        assert!(refused.stdout.is_empty(), "{flag} {value}");
    }
}

#[test]
fn statistics_are_counted_right() {
    let lines = r#"{"ordeal":1,"model":"kv"}
{"index":0,"time":0,"process":0,"type":"invoke","f":"set","key":"a","value":1}
{"index":1,"time":1000000,"process":1,"type":"invoke","f":"get","key":"b"}
{"index":2,"time":2000000,"process":0,"type":"ok","f":"set","key":"a","value":1}
{"index":3,"time":3000000,"process":"nemesis","type":"info","f":"kill","value":null}
{"index":4,"time":4000000,"process":1,"type":"info","f":"get","key":"b"}
{"index":5,"time":5000000,"process":0,"type":"invoke","f":"cas","key":"a","value":[2,3]}
{"index":6,"time":9000000,"process":0,"type":"fail","f":"cas","key":"a","value":[2,3],"error":"mismatch"}
{"index":7,"time":10000000,"process":0,"type":"invoke","f":"set","key":"a","value":4}
"#;
    let output = piped(&["stats", "--json", "-"], lines.as_bytes());
    let stats: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(stats["operations"], 4);
    assert_eq!((&stats["unknown"], &stats["unanswered"]), (&2.into(), &1.into()));
    assert_eq!((&stats["keys"], &stats["processes"]), (&2.into(), &2.into()));
    assert_eq!(stats["concurrency"]["max"], 2);
    assert_eq!(stats["concurrency"]["mean"], 0.9);
    assert_eq!(stats["seconds"], 0.01);
    assert_eq!(stats["rate"], 400.0);
    assert_eq!(stats["functions"]["cas"]["mismatch"], 1);
    assert_eq!(stats["functions"]["cas"]["latency"]["p99"], 4_000_000);
    assert_eq!(stats["functions"]["set"]["info"], 1);
    assert_eq!(stats["functions"]["get"]["latency"], serde_json::Value::Null);
    assert_eq!(stats["faults"]["kill"], 1);
    let table = piped(&["stats", "-"], lines.as_bytes());
    assert!(text(&table.stdout).contains("concurrency  2 at most, 0.9 on average"));
}

#[test]
fn a_part_is_cut_out() {
    let folder = tempfile::tempdir().expect("a folder");
    let output = folder.path().join("part.edn").display().to_string();
    let stale = own("stale-read.jsonl");
    let run = checker(&["cut", "--key", "k", &stale, &output]);
    assert_eq!(run.status.code(), Some(0), "{}", text(&run.stderr));
    assert!(
        text(&run.stderr).contains("operations kept"),
        "{}",
        text(&run.stderr)
    );
    assert_eq!(checker(&["check", "-q", &output]).status.code(), Some(1));
    for arguments in [
        &["cut", "--key", "nowhere", &stale, "-"][..],
        &["cut", "--index", "9..3", &stale, "-"],
        &["cut", "--from", "soon", &stale, "-"],
        &["cut", "--from", "9", "--to", "3", &stale, "-"],
        &["convert", &stale, "history.xyz"],
        &["convert", &stale],
    ] {
        let run = checker(arguments);
        assert_eq!(run.status.code(), Some(254), "{arguments:?}");
        assert!(run.stdout.is_empty() && !run.stderr.is_empty(), "{arguments:?}");
    }
    for command in ["convert", "stats", "cut", "generate"] {
        let help = checker(&[command, "--help"]);
        assert!(text(&help.stdout).contains("Examples:"), "{command}");
    }
}

#[test]
fn a_stream_is_checked_like_the_whole() {
    let arguments = ["generate", "--operations", "30000", "--keys", "20", "--seed", "5"];
    let legal = checker(&arguments).stdout;
    let bug = [&arguments[..], &["--bug", "stale-reads", "--share", "0.001"]].concat();
    let illegal = checker(&bug).stdout;
    // The memory limit is so low that almost all operations are dropped along the way.
    let stream = ["check", "--stream", "--memory-limit", "1M", "-"];
    for (history, code) in [(&legal, 0), (&illegal, 1)] {
        assert_eq!(piped(&["check", "-q", "-"], history).status.code(), Some(code));
        let streamed = piped(&stream, history);
        assert_eq!(streamed.status.code(), Some(code), "{}", text(&streamed.stderr));
        if code == 1 {
            assert!(
                text(&streamed.stderr).contains("process "),
                "{}",
                text(&streamed.stderr)
            );
        }
    }
    let broken = [&legal[..], b"nonsense\n"].concat();
    let refused = piped(&stream, &broken);
    assert_eq!(refused.status.code(), Some(254));
    assert_eq!(
        text(&refused.stderr),
        "checker: standard input:60002: expected an event, which is a JSON object\n"
    );
    let edn = piped(&stream, b"{:process 0, :type :invoke, :f :read, :value nil}\n");
    assert_eq!(edn.status.code(), Some(254));
    assert!(
        text(&edn.stderr).contains("only JSON Lines can be streamed"),
        "{}",
        text(&edn.stderr)
    );
}

/// The exit code of `checker check -c MODEL` for a table, whose rows are separated by spaces.
fn table_code(model: &str, header: &str, rows: &str) -> Option<i32> {
    let table = format!("{header}\n{}\n", rows.replace(' ', "\n"));
    piped(&["check", "-c", model, "-"], table.as_bytes())
        .status
        .code()
}

#[test]
fn limit_of_eventual_uses_the_unit_that_the_columns_name() {
    let rows = "0,put,x,1,0,1,n1 0,get,x,1,5000,5001,n1 1,get,x,,5000,5001,n2 1,get,x,1,9000,9001,n2";
    for (times, code) in [
        ("call_ms,return_ms", 1),
        ("startTimeSeconds,endTimeSeconds", 1),
        ("start_s,end_s", 1),
        ("call,return", 2),
        ("start_ts,end_ts", 2),
    ] {
        let header = format!("client,op,key,value,{times},node");
        assert_eq!(table_code("eventual:1s", &header, rows), Some(code), "{times}");
    }
    let header = "client,op,key,value,call_ms,return_ms,node";
    assert_eq!(table_code("eventual:6s", header, rows), Some(0));
}

#[test]
fn session_models_pass_a_table_without_sessions_only_if_it_is_linearizable() {
    let header = "client,op,key,value,call,return";
    let missed = "0,put,x,1,0,1 0,get,x,,4,5";
    for model in ["read-your-writes", "sequential", "causal"] {
        assert_eq!(table_code(model, header, missed), Some(1), "{model}");
        let overlap = format!("{missed} 1,put,y,1,0,3 1,put,y,2,2,7");
        assert_eq!(table_code(model, header, &overlap), Some(254), "{model}");
        let unnamed = table_code(model, "op,key,value,call,return", "put,x,1,0,1 get,x,,4,5");
        assert_eq!(unnamed, Some(254), "{model}");
        let linearizable = table_code(model, "op,key,value,call,return", "put,x,1,0,1 get,x,1,4,5");
        assert_eq!(linearizable, Some(0), "{model}");
    }
}

#[test]
fn keys_that_differ_only_as_text_stay_apart() {
    let code = |rows| table_code("linearizable", "client,op,key,value,call,return", rows);
    assert_eq!(code("0,put,1.1,1,0,1 0,put,1.10,2,2,3 0,get,1.1,1,4,5"), Some(0));
    assert_eq!(
        code("0,put,1.10,1,0,1 0,put,1.10,2,2,3 0,get,1.10,1,4,5"),
        Some(1)
    );
}

#[test]
fn value_column_may_hold_the_result_of_a_scan_as_an_object() {
    for (result, code) in [(r#"{"keys":["a2"],"more":true}"#, 1), (r#"{"a1":1,"a2":2}"#, 0)] {
        let rows = format!("0,set,a1,1,0,1, 0,set,a2,2,2,3, 0,scan,,{result},4,5,a");
        let header = "client,op,key,value,call,return,prefix";
        assert_eq!(
            table_code("strict-serializable", header, &rows),
            Some(code),
            "{result}"
        );
    }
}

#[test]
fn limit_of_eventual_starts_when_a_write_has_timed_out() {
    let rows = "0,put,x,1,1,2,ok,a 0,put,x,2,3,10,timeout,a 1,get,x,1,9,10,ok,b 1,get,x,2,60,61,ok,a 1,get,x,2,62,63,ok,b";
    let header = "client,op,key,value,call_s,return_s,status,node";
    assert_eq!(table_code("eventual:5s", header, rows), Some(0));
    assert_eq!(
        table_code("eventual:5s", header, &rows.replace("3,10", "3,4")),
        Some(1)
    );
}
