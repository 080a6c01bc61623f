//! Malformed input is rejected with one line that says where and why.

use checker::convert::{Explicit, Target};
use checker::history::History;
use checker::{CheckOptions, ReadOptions, check};

/// Reads and checks a history, and asserts the error message.
fn refused(text: &str, expected: &str) {
    let read = History::read(text.as_bytes(), Some("h".to_owned()), &ReadOptions::default());
    let message = match read {
        Err(error) => error.to_string(),
        Ok(history) => match check(&history, &CheckOptions::default()) {
            Err(error) => error.to_string(),
            Ok(analysis) => panic!("{text:?} was judged: {:?}", analysis.verdict),
        },
    };
    assert_eq!(message, expected, "for {text:?}");
    assert!(!message.contains('\n'), "{message:?} is more than one line");
}

const HEADER: &str = "{\"ordeal\":1,\"model\":\"kv\"}\n";

fn line(process: u64, kind: &str, f: &str) -> String {
    format!(
        "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"a\",\"value\":1,\"time\":5}}\n"
    )
}

/// A failed download must not pass as a valid history.
#[test]
fn nothing_at_all() {
    for text in ["", "\n \n", "\u{feff}"] {
        refused(text, "h:1: the history is empty");
    }
}

/// An unrelated log must not pass as a history without operations, which would be valid.
#[test]
fn logs_of_others() {
    refused(
        "2026-01-01 12:00:00 ERROR server died\n",
        "h:1: this log contains no Jepsen operations (logger jepsen.util or jepsen.print)",
    );
}

#[test]
fn a_queue_of_no_known_kind() {
    refused(
        "{\"ordeal\":1,\"model\":\"queue\",\"queue\":\"Bag\"}\n",
        "h:1: \"queue\" is \"Bag\", and must be \"fifo\" or \"bag\"",
    );
}

#[test]
fn pairs_that_do_not() {
    refused(
        &(HEADER.to_owned() + &line(3, "ok", "set")),
        "h:2: process 3 completes set (ok), but it has no open invocation",
    );
    refused(
        &(HEADER.to_owned() + &line(3, "invoke", "set") + &line(3, "invoke", "get")),
        "h:3: process 3 invokes get, but its set from line 2 has not completed: a process can have only \
         one open operation",
    );
    refused(
        &(HEADER.to_owned() + &line(3, "invoke", "set") + &line(3, "ok", "get")),
        "h:3: process 3 completes function get, but invoked function set on line 2",
    );
}

/// In these histories, the written value is ambiguous.
#[test]
fn writes_that_leave_open_what_was_written() {
    for (model, f, asked, output) in [
        ("cas-register", "cas", "[5,\"a\"]", "[5,\"b\"]"),
        ("set", "add", "null", "6"),
        ("counter", "add", "null", "6"),
        ("queue", "enqueue", "null", "6"),
        ("watch", "set", "null", "6"),
    ] {
        let spoken = |json: &str| json.replace(',', " ").replace('"', "").replace("null", "nil");
        refused(
            &written(model, f, asked, output),
            &format!(
                "h:3: process 3 completes value {}, but invoked value {} on line 2",
                spoken(output),
                spoken(asked)
            ),
        );
    }
    // The model of an imported history is known only when it is checked.
    refused(
        "{:process 3 :type :invoke :f :cas :value [1 5]}\n{:process 3 :type :ok :f :cas :value [1 6]}\n",
        "h:1: process 3 completes value [1 6], but invoked value [1 5] on line 1",
    );
}

fn written(model: &str, f: &str, asked: &str, output: &str) -> String {
    let event = |kind: &str, value: &str| {
        format!("{{\"process\":3,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n")
    };
    let header = format!("{{\"ordeal\":1,\"model\":\"{model}\"}}\n");
    header + &event("invoke", asked) + &event("ok", output)
}

/// The invocation holds the written value. The completion may hold "OK", the new total or the previous value.
#[test]
fn what_a_write_was_answered_decides_nothing() {
    for (model, f, asked, right, wrong) in [
        ("register", "set", "5", "5", "12"),
        ("register", "set", "null", "null", "12"),
        ("cas-register", "cas", "[null,5]", "5", "12"),
        ("register", "append", "\"a\"", "\"a\"", "12"),
        ("set", "add", "5", "[5]", "[12]"),
        ("counter", "add", "5", "5", "12"),
        ("queue", "enqueue", "5", "5", "12"),
    ] {
        let reads = if model == "queue" { "dequeue" } else { "read" };
        for answer in [asked, "null", "\"OK\"", "12", "true", "[]"] {
            for (seen, code) in [(right, 0), (wrong, 1)] {
                let text = written(model, f, asked, answer)
                    + &format!("{{\"process\":3,\"type\":\"invoke\",\"f\":\"{reads}\"}}\n")
                    + &format!("{{\"process\":3,\"type\":\"ok\",\"f\":\"{reads}\",\"value\":{seen}}}\n");
                let history = History::read(text.as_bytes(), None, &ReadOptions::default());
                let verdict = check(&history.expect("a history"), &CheckOptions::default());
                assert_eq!(verdict.expect("judged").verdict.exit_code(), code, "{text}");
            }
        }
    }
}

/// Without a value, a write of nil could not be told from one whose value is only in the `ok`.
#[test]
fn a_write_says_what_it_writes() {
    for f in ["set", "append"] {
        refused(
            &format!("{HEADER}{{\"process\":3,\"type\":\"invoke\",\"f\":\"{f}\",\"key\":\"a\"}}\n"),
            &format!(
                "h:2: the invocation of \"{f}\" has no \"value\": a write needs one, even if it is null"
            ),
        );
    }
}

/// Imported logs may give the written value only in the completion. Conversion to JSON Lines preserves it.
#[test]
fn what_a_log_tells_late_was_written() {
    for (seen, code) in [(5, 0), (6, 1)] {
        let log = format!(
            "{{:process 0 :type :invoke :f :write :value nil}}\n{{:process 0 :type :ok :f :write :value 5}}\n\
             {{:process 0 :type :invoke :f :read :value nil}}\n{{:process 0 :type :ok :f :read :value {seen}}}\n"
        );
        let options = CheckOptions::default();
        let history = History::read(log.as_bytes(), None, &ReadOptions::default()).expect("a history");
        let verdict = check(&history, &options).expect("judged");
        assert_eq!(verdict.verdict.exit_code(), code, "{log}");
        let mut own = Vec::new();
        let explicit = Explicit::of(&history, &options).expect("a model");
        explicit.write(Target::JsonLines, &mut own).expect("written");
        let again = History::read(&own, None, &ReadOptions::default()).expect("a history");
        let verdict = check(&again, &options).expect("judged");
        assert_eq!(
            verdict.verdict.exit_code(),
            code,
            "{}",
            String::from_utf8_lossy(&own)
        );
    }
}

#[test]
fn what_a_release_was_answered_decides_nothing() {
    for owner in ["null", "\"ann\""] {
        for answer in ["null", "\"OK\"", "1"] {
            let mut text = "{\"ordeal\":1,\"model\":\"lock\"}\n".to_owned();
            for (f, value, output) in [("acquire", owner, "\"OK\""), ("release", "null", answer)] {
                text += &format!("{{\"process\":0,\"type\":\"invoke\",\"f\":\"{f}\",\"value\":{value}}}\n");
                text += &format!("{{\"process\":0,\"type\":\"ok\",\"f\":\"{f}\",\"value\":{output}}}\n");
            }
            let history = History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history");
            let verdict = check(&history, &CheckOptions::default()).expect("judged");
            assert_eq!(verdict.verdict.exit_code(), 0, "{text}");
        }
    }
}

#[test]
fn order_that_is_none() {
    let event = |index: u64, time: u64| {
        format!(
            "{{\"index\":{index},\"time\":{time},\"process\":{index},\"type\":\"invoke\",\"f\":\"get\"}}\n"
        )
    };
    refused(
        &(HEADER.to_owned() + &event(1, 9) + &event(2, 8)),
        "h:3: time goes backwards, from 9 to 8 ns",
    );
    refused(
        &(HEADER.to_owned() + &event(2, 9) + &event(1, 9)),
        "h:3: index 1 follows index 2: indexes must increase",
    );
    refused(
        &(HEADER.to_owned() + &event(2, 9) + &event(2, 9)),
        "h:3: index 2 is used by two events",
    );
}

#[test]
fn functions_and_values_that_no_model_knows() {
    refused(
        &(HEADER.to_owned() + &line(1, "invoke", "frobnicate")),
        "h:2: unknown function \"frobnicate\": model kv supports get (read), set (write, put), cas \
         (compare-and-set), append, delete; if it is one of these, use --rename",
    );
    refused(
        &(HEADER.to_owned() + &line(1, "invoke", "cas")),
        "h:2: cas takes a pair [expected, new], not 1",
    );
}

#[test]
fn lines_that_are_no_events() {
    refused(
        &(HEADER.to_owned() + "{\"process\":1}\n"),
        "h:2: the event has no \"type\"; to convert another shape with jq, see docs/formats.md#any-other-shape",
    );
    refused(
        &(HEADER.to_owned() + "nonsense\n"),
        "h:2: expected an event, which is a JSON object",
    );
    refused(
        &(HEADER.to_owned() + "{\"process\":-1}\n"),
        "h:2: \"process\": must be a non-negative integer, not -1",
    );
    refused(
        &(HEADER.to_owned() + "{\"type\":\"maybe\"}\n"),
        "h:2: \"type\": \"maybe\" is not one of invoke, ok, fail, info; to convert another shape with jq, see \
         docs/formats.md#any-other-shape",
    );
    refused(
        "{\"ordeal\":9}\n",
        "h:1: unsupported history format version 9; this checker reads version 1",
    );
    refused(
        "what is this?\n",
        "h:1: unknown format; expected JSON, EDN, jepsen.log, history.txt or CSV with a header, in UTF-8 or in UTF-16 \
         with a byte order mark, and compressed only with gzip or zstd; to convert another shape with \
         jq, see docs/formats.md#any-other-shape",
    );
    refused(
        "[{:process 0 :type :invoke :f :read}\n",
        "h:2:1: the history has no closing bracket; the file may be truncated",
    );
    refused(
        "{:process 0 :type :what :f :read}\n",
        "h:1:1: type what is not one of :invoke, :ok, :fail, :info; to convert another shape with jq, see \
         docs/formats.md#any-other-shape",
    );
    refused(
        "{:process :a :type :invoke :f :read}\n{:process :a :type :ok :f :get}\n",
        "h:2:1: process \"a\" completes function get, but invoked function read on line 1",
    );
    refused("[1]\n", "h:1:2: '1' where an event (a map) was expected");
}

/// A killed run can stop after any byte of its last line.
#[test]
fn a_truncated_last_line_is_ignored() {
    let last = r#"{"process":0,"type":"invoke","f":"set","value":[-1.5e+3,-0,1234567890123456789012,"\u00e4\ud83d\ude00ä",true,{"a":null}]}"#;
    for end in 1..=last.len() {
        let text = [HEADER.as_bytes(), &last.as_bytes()[..end]].concat();
        let history = History::read(&text, None, &ReadOptions::default());
        let operations = history
            .map(|history| history.len())
            .map_err(|error| error.to_string());
        assert_eq!(
            operations,
            Ok(usize::from(end == last.len())),
            "after {end} bytes"
        );
    }
    refused(
        &format!("{HEADER}{{\"process\":0,}}"),
        "h:2: invalid JSON at column 14: trailing comma",
    );
}

#[test]
fn integers_keep_their_digits() {
    use checker::history::{Real, Value};
    let huge = "9".repeat(400);
    for digits in [
        "18446744073709551615",
        "18446744073709551617",
        "-9223372036854775809",
        &huge,
    ] {
        let nested = Value::map([("a".into(), Value::List(vec![Value::Big(digits.into())]))]);
        assert_eq!(Value::from_json(&format!("{{\"a\": [ {digits} ]}}")), Ok(nested));
    }
    assert_eq!(Value::from_json("-0"), Ok(Value::Int(0)));
    assert_eq!(Value::from_json("1e19"), Ok(Value::Float(Real(1e19))));
    assert_eq!(Value::from_json("0.0"), Ok(Value::Float(Real(0.0))));
}

#[test]
fn deep_values_do_not_overflow_the_stack() {
    let deep = "[".repeat(100_000);
    refused(
        &format!("{HEADER}{{\"value\":{deep}"),
        "h:2: values nested more than 128 deep",
    );
    refused(
        &format!("{{:value {deep}"),
        "h:1:137: values nested more than 128 deep",
    );
}

/// An EDN history may be a single line, so errors give the column.
#[test]
fn columns_of_edn() {
    let event =
        |process: u64, kind: &str| format!("{{:process {process} :type :{kind} :f :read :value nil}}");
    let all = |events: &[String]| format!("[{}]\n", events.join(" "));
    refused(
        &all(&[event(0, "invoke"), event(1, "ok")]),
        "h:1:49: process 1 completes read (ok), but it has no open invocation",
    );
    refused(
        &all(&[event(0, "invoke"), "{:f :read}".to_owned()]),
        "h:1:49: the event has no :type; to convert another shape with jq, see docs/formats.md#any-other-shape",
    );
    refused(
        "[{:process 0 :type :invoke :f :read :value}]",
        "h:1:2: a map with a key that has no value",
    );
    refused("[{:é \"a\nb\" 7 8}]", "h:2:4: 7 is not a field name");
    refused(
        "[{:f \"endless}]",
        "h:1:16: the string that begins on line 1, column 6, is not terminated",
    );
    refused("[{:f [1 2}]", "h:1:10: '}' has no matching opening bracket");
    refused(
        "[{:f (1 2",
        "h:1:10: the bracket opened on line 1, column 6, is not closed by ')'",
    );
    // If the indexes reorder the events, the error still points to the event's position in the file.
    let indexed = |index: u64, process: u64, kind: &str| {
        format!("{{:index {index} :process {process} :type :{kind} :f :read :value nil}}")
    };
    refused(
        &all(&[indexed(7, 0, "ok"), indexed(3, 0, "invoke"), indexed(9, 0, "ok")]),
        "h:1:110: process 0 completes read (ok), but it has no open invocation",
    );
    refused(
        &all(&[indexed(7, 0, "invoke"), indexed(7, 1, "invoke")]),
        "h:1:58: index 7 is used by two events",
    );
    refused(
        &all(&[
            indexed(0, 0, "invoke"),
            event(1, "invoke"),
            indexed(0, 2, "invoke"),
        ]),
        "h:1:105: index 0 is used by two events",
    );
}

/// A log is read one line at a time, and the lines of other loggers may hold anything.
#[test]
fn lines_of_a_log() {
    use std::io::Read;
    fn operations(log: impl Read + Send) -> Result<usize, String> {
        let history = History::read_from(log, Some("h".to_owned()), &ReadOptions::default());
        history
            .map(|history| history.len())
            .map_err(|error| error.to_string())
    }
    let log_line = |what: &str| format!("INFO  jepsen.util - 0 {what}\n");
    let (before, after) = (log_line(":invoke\t:write\t5"), log_line(":ok\t:write\t5"));
    let (before, after) = (before.as_bytes(), after.as_bytes());
    let long = || std::io::repeat(b'x').take(100 << 20);
    // Another logger's line may be long and need not be UTF-8. Later line numbers stay correct.
    let other = || (&b"WARN  \xff"[..]).chain(long()).chain(&b"\n"[..]);
    assert_eq!(operations(before.chain(other()).chain(after)), Ok(1));
    let bad = log_line(":invoke\t:write\t[5");
    let refused = operations(before.chain(other()).chain(after).chain(bad.as_bytes()));
    let refused = refused.expect_err("not closed");
    assert!(refused.starts_with("h:4: "), "{refused}");
    // An operation's line must not exceed the limit.
    let endless = (&b"INFO  jepsen.util - 1 :invoke :write "[..]).chain(long());
    assert_eq!(
        operations(before.chain(endless)).expect_err("too long"),
        "h:2: the line exceeds the limit of 64 MiB"
    );
    let garbled = &b"INFO  jepsen.util - 0 :ok :write \xff\n"[..];
    assert_eq!(
        operations(before.chain(garbled)).expect_err("no text"),
        "h:2: not UTF-8"
    );
}

#[test]
fn an_event_of_edn_that_has_no_end_is_refused_before_it_is_held() {
    use std::io::Read;
    let endless = (&b"[{:value \""[..]).chain(std::io::repeat(b'x'));
    let error = History::read_from(endless, Some("h".to_owned()), &ReadOptions::default());
    let message = error.expect_err("too long").to_string();
    assert!(
        message.ends_with("the event exceeds the limit of 64 MiB"),
        "{message}"
    );
}

/// A value that the model does not support must not be reported as a violation.
#[test]
fn values_that_no_model_can_check() {
    let refuses = |header: &str, operation: &str, expected: &str| {
        let event = |kind: &str| format!("{{\"process\":0,\"type\":\"{kind}\",{operation}}}\n");
        refused(&format!("{header}\n{}{}", event("invoke"), event("ok")), expected);
    };
    refuses(
        r#"{"ordeal":1,"model":"multi-register"}"#,
        r#""f":"write","key":"x","value":1"#,
        "h:2: write takes a list of [\"read\" or \"write\", key, value], not 1 -> 1",
    );
    refuses(
        r#"{"ordeal":1,"model":"queue"}"#,
        r#""f":"enqueue","value":null"#,
        "h:2: enqueue takes a value other than nil, which stands for an empty queue, not nil -> nil",
    );
    refuses(
        r#"{"ordeal":1,"model":"watch"}"#,
        r#""f":"set","key":"x","value":null"#,
        "h:2: set takes a value other than null, which stands for an unwritten key, not nil",
    );
    refused(
        r#"{"ordeal":1,"model":"queue","init":5}"#,
        "model queue: a queue's initial value must be a list, not 5",
    );
}
