//! Histories as other tools write them, and as editors and spreadsheets save them.

use std::fs;

use checker::history::{History, Operation, Outcome};
use checker::{CheckOptions, ReadOptions};

use super::{checker, read, text, word};

fn verdict(history: &str) -> &'static str {
    word(&read(history.as_bytes()), &CheckOptions::default())
}

fn refusal(bytes: impl AsRef<[u8]>) -> String {
    let read = History::read(bytes.as_ref(), Some("h".to_owned()), &ReadOptions::default());
    read.expect_err("no history").to_string()
}

fn notes(history: &str) -> String {
    read(history.as_bytes()).reading_notes().join("\n")
}

/// In every format: 1 is written, then 2 is written, and then `SEEN` is read.
fn formats() -> Vec<String> {
    let operations = [("write", "1"), ("write", "2"), ("read", "SEEN")];
    let fill = |template: &str, process: usize, time: usize, kind: &str, f: &str, value: &str| {
        let text = template
            .replace("$p", &process.to_string())
            .replace("$t", &time.to_string());
        let text = text.replace("$e", &(time + 1).to_string());
        text.replace("$k", kind).replace("$f", f).replace("$v", value)
    };
    let events = |template: &str, nil: &str| -> String {
        let both = operations.iter().enumerate().flat_map(|(at, &(f, value))| {
            let input = if f == "read" { nil } else { value };
            [
                fill(template, at, 2 * at, "invoke", f, input),
                fill(template, at, 2 * at + 1, "ok", f, value),
            ]
        });
        both.collect()
    };
    // The records are written latest first, so that only their times give the order.
    let records = |template: &str| -> String {
        let all = operations.iter().enumerate().rev();
        all.map(|(at, (f, value))| fill(template, at, 2 * at, "ok", f, value))
            .collect()
    };
    let array = |items: String| format!("[{}]\n", items.trim_end_matches([',', '\n']));
    let json = |fields: &str| {
        events(
            &format!("{{{fields},\"type\":\"$k\",\"f\":\"$f\",\"value\":$v}}\n"),
            "null",
        )
    };
    let log = |prefix: &str| events(&format!("{prefix}$p\t:$k\t:$f\t$v\n"), "nil");
    vec![
        log(""),
        log("INFO  jepsen.util - "),
        log("INFO [2021-02-08 11:17:57,842] jepsen worker 0 - jepsen.util "),
        log("2026-02-03 10:00:00,000{GMT}\tINFO\t[jepsen worker 0] jepsen.print: "),
        log("[main] INFO my.logger: "),
        log("INFO  jepsen.util - :client-"),
        events("$p  :$k   :$f $v\n", "nil"),
        events("$p,:$k,:$f,$v\n", "nil"),
        events(
            "{\"@timestamp\":\"$t\",\"message\":\"$p\\t:$k\\t:$f\\t$v\",\"logger_name\":\"jepsen.print\"}\n",
            "nil",
        ),
        events(
            "#jepsen.history.Op{:index -1, :time -1, :type :$k, :process $p, :f :$f, :value $v}\n",
            "nil",
        ),
        events(
            "{:process \"c$p\" :type :$k :f :$f :value $v :time $t.5}\n",
            "nil",
        ),
        array(events(
            "{\"process\":$p,\"type\":\"$k\",\"f\":\"$f\",\"value\":$v},\n",
            "null",
        )),
        array(events(
            "\n  {\n    \"type\" : \"$k\",\n    \"process\": $p, \"f\": \"$f\",\n    \"value\": $v\n  },",
            "null",
        )),
        json("\"process\":\"c$p\""),
        json("\"process\":$p,\"time\":0.$t"),
        json("\"process\":$p,\"time\":-1,\"index\":-1"),
        json("\"process\":$p,\"time\":\"2026-01-01T00:00:0$t.5+02:00\""),
        records(
            "{\"ClientId\":$p,\"Input\":{\"op\":\"$f\",\"value\":$v},\"Call\":$t,\"Output\":{\"value\":$v},\"Return\":$e}\n",
        ),
        array(records(
            "{\"op\":\"$f\",\"value\":$v,\"start_time\":1700000000.$t,\"end_time\":1700000000.$e},\n",
        )),
        records("{:process $p :f :$f :value $v :call $t :return $e}\n"),
        "client,op,value,call,return\n".to_owned() + &records("$p,$f,$v,$t,$e\n"),
        "Run 7\nThread ID;Operation;Value;Start (ms);End (ms)\n".to_owned()
            + &records("t$p;$f;\"$v\";$t,5;$e,5\n"),
        "type\tresult\tinput\tinvoked_at\tcompleted_at\n".to_owned()
            + &records("$f\t$v\t$v\t2026-01-01 00:00:0$t\t2026-01-01 00:00:0$e\n"),
        "process,type,f,value\n".to_owned() + &events("$p,$k,$f,$v\n", ""),
    ]
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn every_format_gives_the_same_verdict_however_it_was_saved() {
    for format in formats() {
        for (seen, expected) in [
            ("2", "legal"),
            ("2.0", "legal"),
            ("1", "illegal"),
            ("2.5", "illegal"),
        ] {
            let text = format.replace("SEEN", seen);
            let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            for saved in [
                text.clone().into_bytes(),
                text.trim_end().into(),
                text.replace('\n', "\r").into(),
                format!("\n \n{}", text.replace('\n', "\n\n")).into(),
                utf16(&marked, u16::to_le_bytes),
                utf16(&marked, u16::to_be_bytes),
                marked.into(),
            ] {
                let shown = saved.escape_ascii();
                let history = History::read(&saved, None, &ReadOptions::default());
                let history = history.unwrap_or_else(|error| panic!("{error}: {shown}"));
                let found = (history.len(), word(&history, &CheckOptions::default()));
                assert_eq!(found, (3, expected), "{shown}");
            }
        }
    }
}

#[test]
fn an_unreadable_encoding_is_refused_with_the_readable_ones() {
    let tar = [&b"h"[..], &[0; 256], b"ustar\x0000"].concat();
    let unmarked = utf16("{:process 0 :type :ok :f :write :value 1}", u16::to_le_bytes);
    for bytes in [
        &b"\xfd7zXZ\0\0"[..],
        b"BZh91AY&SY",
        b"PK\x03\x04",
        b"\x04\x22\x4d\x18",
        b"\xff\xfe\0\0{\0\0\0",
        b"JEPSEN\0\0\0\x01",
        b"{:process 0 :type :ok :f :write :value \"\xe9\"}",
        &unmarked,
        &tar,
    ] {
        let message = refusal(bytes);
        assert!(message.contains("UTF-8"), "{message}");
    }
}

#[test]
fn no_operation_line_is_dropped_silently() {
    let log = |more: &str| {
        format!("INFO jepsen.util - 0\t:invoke\t:write\t12\nINFO jepsen.util - 0\t:ok\t:write\t12\n{more}")
    };
    for prefix in [
        "INFO jepsen.util - :reader",
        "INFO jepsen.util - [1 2]",
        "INFO jepsen.util - -1",
        "INFO other: 1",
    ] {
        let stale = log(&format!(
            "{prefix}\t:invoke\t:read\tnil\n{prefix}\t:ok\t:read\t5\n"
        ));
        assert_eq!(verdict(&stale), "illegal", "{prefix}");
    }
    for (more, problem) in [
        (
            "INFO jepsen.util -\u{a0}1\t:ok\u{a0}:read\t5\n",
            "h:3: this line has an operation",
        ),
        (
            "INFO other: 1 :invoke :read nil\n",
            "h:3: this line has an operation",
        ),
        ("INFO jepsen.util - 1\t:okay\t:read\t5\n", "h:3: type :okay"),
        (
            "INFO jepsen.util - 1\t:invoke\n",
            "h:3: the operation has no function",
        ),
        (
            "1\t:invoke\t:read\tnil\nINFO jepsen.util - 2\t:invoke\t:read\tnil\n",
            "h:3: this operation has no logger",
        ),
        (
            "INFO jepsen.util - 1\t:invoke\t:read\tnil\nINFO jepsen.util - 1\t:ok\t:read\t1",
            "h:4: the last line",
        ),
    ] {
        let message = refusal(log(more));
        assert!(message.starts_with(problem), "{message}");
    }
    assert!(notes(&log("0\t:ok\t:write\t12\n")).contains("from line 3"));
    let noise = "INFO jepsen.util - 3 nodes are up\n\tat jepsen.util$retry.invoke(util.clj:1)\n  :type :ok,\n :type :ok :f :read\n";
    assert_eq!(notes(&log(noise)), "");
    assert!(refusal("0\t:invoke\t:read\tnil\ngarbage\n").starts_with("h:2: expected an operation"));
    assert_eq!(
        verdict("0\t:invoke\t:write\t1\n0\t:info\t:write\t1\tERROR: lost\n  Hint: retry\n"),
        "legal"
    );
}

#[test]
fn a_value_under_another_name_is_not_nil() {
    for history in [
        "{:process 0 :type :invoke :f :read}\n{:process 0 :type :ok :f :read :result 1}",
        "{\"process\":0,\"type\":\"invoke\",\"f\":\"get\"}\n{\"process\":0,\"type\":\"ok\",\"f\":\"get\",\"val\":1}",
    ] {
        assert_eq!(verdict(history), "illegal", "{history}");
    }
    for history in [
        "{:process 0 :type :invoke :f :write :data 1}\n{:process 0 :type :ok :f :write :data 1}",
        "{:process 0 :type :invoke :f :write :data 1}",
        "{\"op\":\"get\",\"answer\":1,\"call\":1,\"return\":2}",
        "op,data,call,return\nput,1,1,2",
    ] {
        assert!(refusal(history).contains("value"), "{history}");
    }
    let late = "{:type :invoke :f :write}{:type :ok :f :write :value 1}{:type :invoke :f :read}{:type :ok :f :read :value 1}";
    assert_eq!(verdict(late), "legal");
}

#[test]
fn any_clojure_form_may_be_in_a_field_that_decides_nothing() {
    let exact = [
        "#:sql{:state 1}",
        "#'a/b",
        "#object[A 0x1f \"a\"]",
        "#error {:via [{:at [a b]}]}",
        "'(1)",
        "1/2",
        "##Inf",
    ];
    let inexact = [
        "#\"\\d\\\"\"",
        "#<Foo a -> b, #<Bar>>",
        "#(f %)",
        "#=(f)",
        "{:a b c}",
        "\"\\ud800\"",
        "[#]",
        "[: 1]",
    ];
    for form in exact.iter().chain(&inexact) {
        let history = format!(
            "{{:process 0 :type :invoke :f :write :value 1 :debug {form}}}
             {{:value {form} :f {form} :type :info :process :nemesis}}
             {{:process 0 :type :info :f :write :error {form}}}"
        );
        assert_eq!(read(history.as_bytes()).events().len(), 3, "{form}");
        let deciding = format!("{{:process 0 :type :invoke :f :write :value {form}}}");
        let read = History::read(deciding.as_bytes(), None, &ReadOptions::default());
        assert_eq!(read.is_ok(), exact.contains(form), "{form}");
    }
    assert!(
        refusal("{:type :invoke :f :read :error #<Foo}\n{:process 1 :error #<Bar>}").contains("not closed")
    );
    for prefix in ["#_", "^", "#^", "#:a", "#=", "#_["] {
        let deep = format!(
            "{{:type :invoke :f :read :error {}1}}",
            format!("{prefix} ").repeat(20_000)
        );
        assert!(refusal(deep).ends_with("nested more than 128 deep"), "{prefix}");
    }
}

#[test]
fn completions_alone_keep_only_the_order_of_each_process() {
    let stale = |reader: u8| {
        format!(
            "{{:process 0 :type :ok :f :write :value 1}}{{:process 0 :type :ok :f :write :value 2}}{{:process {reader} :type :ok :f :read :value 1}}"
        )
    };
    assert_eq!((verdict(&stale(0)), verdict(&stale(1))), ("illegal", "legal"));
    assert!(notes(&stale(1)).contains("no invocations"));
    let aborted_read = "{\"process\":0,\"type\":\"fail\",\"value\":[[\"append\",1,5]]}\n\
                        {\"process\":1,\"type\":\"ok\",\"value\":[[\"r\",1,[5]]]}\n";
    assert_eq!(verdict(aborted_read), "illegal");
    assert_eq!(verdict(&aborted_read.replace("fail", "info")), "legal");
    let headless = stale(0) + "{:process 3 :type :invoke :f :read}";
    assert_eq!(
        refusal(headless),
        "h:1: process 0 completes write (ok), but it has no open invocation"
    );
}

#[test]
fn a_named_process_is_a_client_unless_it_does_something_else() {
    let history = "{:process :janitor :type :info :f :start}
        {:process 4 :type :invoke :f :write :value 1}{:process 4 :type :ok :f :write :value 1}
        {:process :janitor :type :invoke :f :compact}{:process :janitor :type :ok :f :compact}
        {:process :reader :type :invoke :f :read}{:process :reader :type :ok :f :read :value 7}";
    let read = read(history.as_bytes());
    let processes: Vec<u64> = read.operations().map(|operation| operation.process().0).collect();
    assert_eq!((processes, read.nemesis_events().len()), (vec![4, 5], 3));
    assert_eq!(verdict(history), "illegal");
    assert!(
        notes(history).contains("\"start\" by \"janitor\"") && notes(history).contains("\"reader\" is 5")
    );
}

#[test]
fn times_that_go_backwards_yield_to_indexes_or_are_sorted() {
    // In the file the read follows the write; by their times it comes first.
    let events = [
        (0, "invoke", "write", "1", 30),
        (0, "ok", "write", "1", 40),
        (1, "invoke", "read", "null", 10),
        (1, "ok", "read", "null", 20),
    ];
    let lines = |field: &str| -> String {
        let lines = events.iter().enumerate().map(|(at, (process, kind, f, value, time))| {
            format!("{{\"{field}\":{at},\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value},\"time\":{time}}}\n")
        });
        lines.collect()
    };
    assert_eq!(
        (verdict(&lines("index")), verdict(&lines("other"))),
        ("illegal", "legal")
    );
    assert!(notes(&lines("index")).contains("line 3"));
    assert!(refusal(lines("other").replace("20", "5")).contains("time goes backwards, from 10 to 5"));
    // JavaScript writes 30.0 as 30, among times with fractions.
    assert_eq!(verdict(&lines("other").replace("20", "20.5")), "legal");
}

#[test]
fn a_record_that_may_have_taken_effect_is_indeterminate() {
    for (fields, expected) in [
        ("\"end\":2", Outcome::Ok),
        ("\"end\":2,\"status\":\"FAILED\"", Outcome::Fail),
        ("\"end\":2,\"status\":\"timeout\"", Outcome::Info),
        ("\"end\":2,\"result\":\"error\"", Outcome::Info),
        ("\"end\":2,\"error\":\"reset\"", Outcome::Info),
        ("\"end\":2,\"ok\":false", Outcome::Info),
        (
            "\"end\":2,\"output\":{\"ok\":false,\"exists\":false,\"value\":0,\"unknown\":false}",
            Outcome::Ok,
        ),
        ("\"end\":2,\"output\":{\"unknown\":true}", Outcome::Info),
        ("\"end\":null", Outcome::Info),
        ("\"end\":-1", Outcome::Info),
        ("\"end\":9223372036854775807", Outcome::Info),
    ] {
        let history = format!(
            "{{\"client\":0,\"op\":\"put\",\"value\":1,\"start\":1,{fields}}}\n\
             {{\"client\":0,\"op\":\"get\",\"value\":1,\"start\":3,\"end\":4}}\n"
        );
        let outcomes: Vec<Outcome> = read(history.as_bytes())
            .operations()
            .map(Operation::outcome)
            .collect();
        assert_eq!(outcomes, [expected, Outcome::Ok], "{fields}");
    }
}

#[test]
fn a_definite_answer_is_read_as_such_or_warned_about() {
    let history = |f: &str, output: &str| {
        format!(
            "{{\"Input\":{{\"Op\":\"put\",\"Value\":\"a\"}},\"Call\":1,\"Output\":{{\"Ok\":true}},\"Return\":2}}\n\
             {{\"Input\":{{\"Op\":\"{f}\",\"Value\":\"\"}},\"Call\":3,\"Output\":{{{output}}},\"Return\":4}}\n"
        )
    };
    for (f, output, expected, note) in [
        (
            "get",
            r#""Value":"","Err":"ErrNoKey""#,
            "illegal",
            "count as reads of null",
        ),
        ("get", r#""Ok":false,"Err":"etcd: key not found""#, "legal", ""),
        (
            "get",
            r#""Ok":true,"Err":"etcd: key not found""#,
            "illegal",
            "line 2",
        ),
        (
            "get",
            r#""Status":"NOT_FOUND""#,
            "illegal",
            "count as reads of null",
        ),
        ("get", r#""Value":"","Found":false"#, "illegal", ""),
        ("get", r#""Value":"","Ok":false"#, "legal", ""),
        ("get", r#""Err":"leader not found""#, "legal", ""),
        ("get", r#""Err":"context deadline exceeded""#, "legal", ""),
        ("put", r#""Err":"ErrConflict""#, "legal", "count as indeterminate"),
        ("put", r#""Ok":false"#, "legal", "count as indeterminate"),
        ("put", r#""Status":"unknown""#, "legal", ""),
    ] {
        let history = history(f, output);
        assert_eq!(verdict(&history), expected, "{output}");
        let notes = notes(&history);
        assert!(
            notes.contains(note) && notes.is_empty() == note.is_empty(),
            "{output}: {notes}"
        );
    }
    let table = "op,value,call,return,error\nget,,1,2,ErrNoKey\nput,1,3,4,\nget,1,5,6,\n";
    assert_eq!(verdict(table), "legal");
    assert_eq!(verdict(&format!("{table}get,,7,8,ErrNoKey\n")), "illegal");
}

#[test]
fn a_mark_that_may_separate_thousands_is_refused() {
    let table = |separator: &str, rows: &str| {
        format!("op;value;call;return\n{}\n", rows.replace(' ', "\n")).replace(';', separator)
    };
    for separator in [";", "\t"] {
        for (rows, number) in [
            ("put;1;10;20 put;2;45,5;48,25 get;2;1.055;1.060", "time \"1.055\""),
            ("put;1;10;20 put;2;45.5;48.25 get;2;1,055;1,060", "time \"1,055\""),
            ("put;1;1,500;2,500 get;1;1.055;1.060", "time \"1.055\""),
            ("put;1;-1.060;-1.055 get;1;-900;-800", "time \"-1.060\""),
            ("add;500;1;2 add;500;3;4 read;1.000;5;6", "value \"1.000\""),
        ] {
            let message = refusal(table(separator, rows));
            assert!(message.contains(number), "{rows}: {message}");
        }
        for rows in [
            "put;1;1,055;1,5 get;1;2;2,25",
            "put;1;1.055;1.5 get;1;2;2.25",
            "put;1;1.055;1.060 get;1;2.000;2.100",
        ] {
            assert_eq!(verdict(&table(separator, rows)), "legal", "{rows}");
        }
    }
    assert_eq!(verdict(&table(",", "put;1;1;1.055 get;1;2;2.125")), "legal");
}

#[test]
fn tables_keep_intervals_and_values() {
    let table = |rows: &str| {
        format!(
            "client,op,input,output,call,return\n{}\n",
            rows.replace(' ', "\n")
        )
    };
    for (rows, expected) in [
        // Intervals are closed, except within one process. Process ids are ignored if a process overlaps itself.
        ("0,put,1,,1,2 1,get,,,2,3", "legal"),
        ("0,put,1,,1,2 0,get,,,2,3", "illegal"),
        ("0,put,1,,1,3 0,get,,,2,4", "legal"),
        ("0,put,1,,1,2 0,cas,[1,2],false,3,4", "illegal"),
        ("0,put,1,,1,2 0,cas,\"[1,2]\",true,3,4 0,get,,2,5,6", "legal"),
        ("0,put,1,,1,2 0,append,2,,3,4 0,get,,12,5,6", "legal"),
        (
            "0,put,pending,ok,1,2 0,put,done,ok,3,4 0,get,,pending,5,6",
            "illegal",
        ),
        ("0,put,007,,1,2 0,get,,7,5,6", "illegal"),
        ("0,get,,0,-9,-8 0,put,1,,-7,2", "legal"),
        ("0,put,1,,1,2 0,get,,0,3,4", "illegal"),
    ] {
        assert_eq!(verdict(&table(rows)), expected, "{rows}");
    }
    for (rows, problem) in [
        ("0,put,1,,5,4", "h:2: the return time is before"),
        ("0,put,1,,1,2 0,get,,1,3", "h:3: the row has 5 cells"),
        ("0,put,1,,soon,4", "h:2: the call time must be"),
        ("0,put,1,,1.7672E+18,1.7672E+18", "h:2: a spreadsheet has rounded"),
        (
            "0,put,1,,1,2 0,get,,1,\"1,000\",\"1,200\"",
            "h:1: the time \"1,000\"",
        ),
        ("0,cas,[1,2],0,1,2", "h:2: the result of a cas"),
        ("0,put,\"1,,1,2", "h:2: a quoted cell"),
    ] {
        let message = refusal(table(rows));
        assert!(message.starts_with(problem), "{rows}: {message}");
    }
}

#[test]
fn a_folder_stands_for_the_history_of_its_latest_run() {
    let store = tempfile::tempdir().expect("a folder");
    let run = store.path().join("etcd/20260203T100000.000Z");
    fs::create_dir_all(store.path().join("etcd/older")).expect("a folder");
    fs::create_dir_all(run.join("n1")).expect("a folder");
    std::os::unix::fs::symlink(&run, store.path().join("latest")).expect("a link");
    let store = store.path().display().to_string();
    fs::write(run.join("test.jepsen"), "JEPSEN").expect("a file");
    assert!(text(&checker(&["check", &store]).stderr).contains("test.jepsen"));
    // Each file is preferred to the one before, unless it is empty.
    let formats = formats();
    for (name, history, code) in [
        ("jepsen.log", formats[3].replace("SEEN", "1"), 1),
        ("history.txt", formats[0].replace("SEEN", "2"), 0),
        ("history.edn", String::new(), 0),
        ("history.edn", formats[9].replace("SEEN", "1"), 1),
    ] {
        fs::write(run.join(name), history).expect("a file");
        for (command, folder) in [("check", &store), ("explain", &run.display().to_string())] {
            assert_eq!(
                checker(&[command, folder]).status.code(),
                Some(code),
                "{command} {name}"
            );
        }
    }
    let overwrite = checker(&["convert", &store, &run.join("history.edn").display().to_string()]);
    assert!(
        text(&overwrite.stderr).contains("would overwrite"),
        "{overwrite:?}"
    );
}
