//! The sql driver against a scripted PostgreSQL server.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};

use serde_json::{Value as Json, json};

use crate::process::{Driver, PROGRAM};

/// An error code that stands for a closed connection.
const HANG_UP: &str = "";

/// Starts a server on which statements with the given prefix get an error, and all others change one row. Returns its
/// URL and the statements that it receives. The error's message may follow its code, after a space.
fn server(prefix: &'static str, code: &'static str) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!(
        "postgres://u@{}/d?sslmode=disable",
        listener.local_addr().expect("bound")
    );
    let (log, statements) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let _ = stream.and_then(|stream| serve(stream, prefix, code, &log));
        }
    });
    (url, statements)
}

fn serve(mut stream: TcpStream, prefix: &str, code: &str, log: &Sender<String>) -> io::Result<()> {
    let read = |stream: &mut TcpStream| {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        stream.read_exact(&mut body)?;
        io::Result::Ok(String::from_utf8_lossy(&body).trim_end_matches('\0').to_owned())
    };
    let message = |tag: u8, body: &str| {
        [
            &[tag],
            &(body.len() as u32 + 4).to_be_bytes()[..],
            body.as_bytes(),
        ]
        .concat()
    };
    read(&mut stream)?;
    let mut response = message(b'R', "\0\0\0\0");
    loop {
        stream.write_all(&[response, message(b'Z', "I")].concat())?;
        stream.read_exact(&mut [0])?;
        let statement = read(&mut stream)?;
        let fails = statement.starts_with(prefix);
        let _ = log.send(statement);
        response = match (fails, code) {
            (true, HANG_UP) => return Ok(()),
            (true, _) => {
                let (code, text) = code.split_once(' ').unwrap_or((code, "scripted"));
                message(b'E', &format!("SERROR\0C{code}\0M{text}\0\0"))
            }
            (false, _) => message(b'C', "UPDATE 1\0"),
        };
    }
}

fn txn(steps: Json) -> Json {
    json!({"id": 1, "f": "txn", "value": steps})
}

#[test]
fn only_a_commit_without_a_definite_answer_is_indeterminate() {
    for (prefix, code, expected) in [
        ("none", "", "ok"),
        ("COMMIT", "40001", "fail"),
        ("COMMIT", "40001 Operation expired: Transaction expired", "info"),
        (
            "COMMIT",
            "40001 Transaction 7f expired or aborted by a conflict",
            "info",
        ),
        ("SELECT", "40001 Operation expired: Transaction aborted", "fail"),
        ("COMMIT", "40003", "info"),
        ("COMMIT", "57P01", "info"),
        ("COMMIT", HANG_UP, "info"),
        ("SELECT", "40P01", "fail"),
        ("SELECT", "57014", "fail"),
        ("SELECT", HANG_UP, "fail"),
        ("BEGIN", HANG_UP, "fail"),
    ] {
        let (url, statements) = server(prefix, code);
        let mut driver = Driver::start(&["sql", &url, "--pause-ms", "0"]);
        // The second transaction shows that the first has left the session usable.
        for _ in 0..2 {
            let response = driver.ask(&txn(json!([["w", 1, 7], ["r", 2, null]])));
            assert_eq!(response["type"], expected, "{prefix} {code}: {response}");
        }
        let statements: Vec<String> = statements.try_iter().collect();
        let count = |prefix| statements.iter().filter(|it| it.starts_with(prefix)).count();
        let commits = if matches!(prefix, "none" | "COMMIT") { 2 } else { 0 };
        assert_eq!((count("BEGIN"), count("COMMIT")), (2, commits), "{statements:?}");
    }
}

#[test]
fn a_consistency_model_selects_the_isolation_level() {
    for (name, level) in [
        ("strict-serializable", "SERIALIZABLE"),
        ("strong-session-snapshot-isolation", "REPEATABLE READ"),
        ("READ COMMITTED", "READ COMMITTED"),
    ] {
        let (url, statements) = server("none", "");
        let response = Driver::start(&["sql", &url, "--isolation", name]).ask(&txn(json!([["r", 1, null]])));
        assert_eq!(
            response,
            json!({"id": 1, "type": "ok", "value": [["r", 1, null]]})
        );
        assert_eq!(statements.recv(), Ok(format!("BEGIN ISOLATION LEVEL {level}")));
    }
}

#[test]
fn every_kind_of_write_is_used_unless_it_is_turned_off() {
    let kinds = [
        ("upsert", "DO UPDATE"),
        ("insert", "DO NOTHING"),
        ("replace", "DELETE FROM t_keys"),
        ("delete", "DELETE FROM t_copies"),
    ];
    for (without, _) in kinds {
        let (url, statements) = server("none", "");
        let mut driver = Driver::start(&["sql", &url, "--pause-ms=0", "--tables=t", "--without", without]);
        driver.ask(&txn((1..=60).map(|key| json!(["w", key, 1])).collect()));
        let statements: String = statements.try_iter().collect();
        for (kind, text) in kinds {
            assert_eq!(
                statements.contains(text),
                kind != without,
                "{kind} without {without}"
            );
        }
    }
}

#[test]
fn every_statement_names_only_tables_of_its_run() {
    // The longer prefix leaves no room for the rest of a name.
    for prefix in ["shop".to_owned(), format!("shop{}", "p".repeat(50))] {
        let (url, statements) = server("none", "");
        let mut names = BTreeSet::new();
        for (f, value) in [
            ("setup", json!(1)),
            ("txn", json!([["w", 3, 1], ["r", 4, null]])),
            ("open", json!({"1": 5})),
            ("teardown", json!(null)),
        ] {
            // Each request goes to a new process.
            let mut driver = Driver::start(&["sql", &url, "--pause-ms=0", "--tables", &prefix]);
            let response = driver.ask(&json!({"id": 1, "f": f, "value": value, "run": "5f0c21d9a7e3"}));
            assert_eq!(response["type"], "ok", "{response}");
            assert_eq!(response["teardown"] == true, f == "setup");
            let text = statements.try_iter().collect::<Vec<_>>().join(" ");
            let named = text.split([' ', ',']).filter(|word| word.starts_with("shop"));
            let named: BTreeSet<String> = named.map(str::to_owned).collect();
            match f {
                "setup" => names = named,
                "teardown" => assert_eq!(named, names),
                _ => assert!(!named.is_empty() && named.is_subset(&names), "{text}"),
            }
        }
        assert_eq!(names.len(), 23);
        assert!(
            names
                .iter()
                .all(|name| name.contains("_5f0c21d9a7e3_") && name.len() < 64),
            "{names:?}"
        );
    }
}

#[test]
fn without_a_run_an_existing_table_is_neither_reused_nor_dropped() {
    let (url, statements) = server("CREATE TABLE ordeal_", "42P07");
    let mut driver = Driver::start(&["sql", &url]);
    for f in ["setup", "teardown"] {
        assert_eq!(driver.ask(&json!({"id": 1, "f": f}))["type"], "fail", "{f}");
    }
    let statements: Vec<String> = statements.try_iter().filter(|sql| !sql.is_empty()).collect();
    assert_eq!(statements.len(), 1, "{statements:?}");
}

#[test]
fn bad_arguments_get_one_line_without_the_password() {
    for (args, advice) in [
        (&["sql", "oracle://u:secret@h"][..], "postgres:// or mysql://"),
        (&["sql", "mysql://u:secret@h:port/d"], "invalid MySQL URL"),
        (
            &["sql", "mysql://h", "--isolation", "prefix"],
            "use read-uncommitted",
        ),
        (&["sql", "mysql://h", "--tables", "a;b"], "use a letter"),
        (&["sql", "mysql://h", "--certificate", "no.pem"], "--key"),
        (
            &["sql", "mysql://h", "--certificate", "no.pem", "--key", "no.key"],
            "cannot use no.pem and no.key",
        ),
        (&["sql", "mysql://h", "--without", "merge"], "upsert, insert"),
    ] {
        let output = Command::new(PROGRAM).args(args).output().expect("it runs");
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            (output.status.code(), error.lines().count()),
            (Some(254), 1),
            "{error}"
        );
        assert!(error.contains(advice) && !error.contains("secret"), "{error}");
    }
}
