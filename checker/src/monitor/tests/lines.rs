//! Tests of the online checker on a file read line by line.

use crate::check;
use crate::history::{Header, History};
use crate::monitor::{Monitor, Status};
use crate::read::ReadOptions;
use crate::verdict::CheckOptions;

const READ: &str = r#""process":0,"type":"invoke","f":"get""#;
const SEEN: &str = r#""process":0,"type":"ok","f":"get","value":null"#;

/// The error for the first rejected line. Asserts that every later line and `finish` return the same error.
fn refused(lines: &[String]) -> Option<String> {
    let mut monitor = Monitor::named(
        &Header::for_model("register"),
        &CheckOptions::default(),
        Some("h".into()),
    )
    .expect("a model");
    let mut first: Option<String> = None;
    for (number, line) in (2..).zip(lines) {
        match (monitor.push_line(line.as_bytes(), number), &first) {
            (Ok(status), None) => assert_eq!(status, Status::Fine),
            (Err(error), None) => first = Some(error.to_string()),
            (again, Some(first)) => assert_eq!(again.expect_err("refused before").to_string(), *first),
        }
    }
    let end = monitor.finish().err().map(|error| error.to_string());
    assert_eq!(end, first);
    first
}

/// There is no verdict after a malformed line, and a file gives the same error whether it is read line by
/// line or whole.
#[test]
fn what_is_refused_of_a_whole_file_is_refused_line_by_line() {
    let timed = |time: u64, event: &str| format!("{{\"time\":{time},{event}}}");
    let plain = |event: &str| format!("{{{event}}}");
    let cases = [
        (vec![plain(READ), plain(SEEN)], None),
        (vec![timed(3, READ), timed(9, SEEN)], None),
        (
            vec![plain(READ), "nonsense".to_owned(), plain(SEEN)],
            Some("h:3: expected an event, which is a JSON object"),
        ),
        (
            vec![timed(1, READ), plain(SEEN), timed(9, READ)],
            Some("h:3: the event has no \"time\""),
        ),
        (
            vec![plain(READ), timed(9, SEEN), plain(READ)],
            Some("h:3: the event has a \"time\", but events before it have none"),
        ),
    ];
    for (lines, why) in cases {
        assert_eq!(refused(&lines).as_deref(), why, "{lines:?}");
        let text = format!("{{\"ordeal\":1,\"model\":\"register\"}}\n{}\n", lines.join("\n"));
        let whole = History::read(text.as_bytes(), Some("h".to_owned()), &ReadOptions::default());
        assert_eq!(whole.as_ref().err().map(ToString::to_string).as_deref(), why);
        if let Ok(history) = whole {
            assert!(check(&history, &CheckOptions::default()).is_ok());
        }
    }
}

/// Line numbers start at 1. Passing 0 must not fail.
#[test]
fn a_line_of_no_number_is_taken() {
    let mut monitor =
        Monitor::new(&Header::for_model("register"), &CheckOptions::default()).expect("a model");
    let line = format!("{{\"time\":1,{READ}}}");
    assert_eq!(
        monitor.push_line(line.as_bytes(), 0).expect("an event"),
        Status::Fine
    );
}
