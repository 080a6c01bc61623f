//! Runs every command in `docs/api.md`, and compares the response with the documented one.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;

use crate::harness::{Cluster, TIMEOUT, eventually, read};
use crate::http::{self, Answer};

/// A `curl` command from the page, and its documented output.
struct Example {
    command: String,
    answer: Vec<String>,
}

/// A request that `curl` would send.
#[derive(Default)]
struct CurlRequest {
    method: Option<String>,
    target: String,
    headers: String,
    body: String,
    streams: bool,
}

fn examples(page: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    let mut answered = false;
    for line in page.lines() {
        let code = line.strip_prefix("    ");
        if let Some(command) = code.and_then(|code| code.strip_prefix("$ ")) {
            examples.push(Example {
                command: command.to_owned(),
                answer: Vec::new(),
            });
            answered = true;
        } else if let Some(code) = code.filter(|_| answered) {
            let example = examples.last_mut().expect("a command before its answer");
            example.answer.push(code.to_owned());
        } else {
            answered = false;
        }
    }
    examples
}

/// Splits a command into words like a shell that supports only single quotes.
fn words(command: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    for (part, quoted) in command.split('\'').zip([false, true].into_iter().cycle()) {
        if quoted {
            words.last_mut().expect("a word").push_str(part);
            continue;
        }
        for (number, piece) in part.split(' ').enumerate() {
            if number > 0 {
                words.push(String::new());
            }
            words.last_mut().expect("a word").push_str(piece);
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

fn asked(command: &str) -> CurlRequest {
    let mut words = words(command).into_iter();
    assert_eq!(words.next().as_deref(), Some("curl"), "{command}");
    let mut asked = CurlRequest::default();
    while let Some(word) = words.next() {
        let mut value = || words.next().expect("a value after its flag");
        match word.as_str() {
            "-X" => asked.method = Some(value()),
            "-H" => asked.headers += &format!("{}\r\n", value()),
            "-d" => asked.body = value(),
            "-o" => drop(value()),
            "-N" => asked.streams = true,
            address => {
                let target = address.strip_prefix("localhost:8000");
                target
                    .unwrap_or_else(|| panic!("{command}: {address}?"))
                    .clone_into(&mut asked.target);
            }
        }
    }
    asked
}

/// Sends the request to the first node. Reads only `lines` lines of a streamed response.
fn answer(cluster: &Cluster, asked: &CurlRequest, lines: usize) -> Answer {
    let usual = if asked.body.is_empty() { "GET" } else { "POST" };
    let method = asked.method.as_deref().unwrap_or(usual);
    let (to, target) = (cluster.http(1), &asked.target);
    if !asked.streams {
        let answer = http::request_with(to, method, target, &asked.headers, asked.body.as_bytes());
        return answer.expect("an answer");
    }
    let mut stream = http::connect(to).expect("a connection");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    write!(stream, "{method} {target} HTTP/1.1\r\nhost: x\r\n\r\n").expect("a request");
    let stream_lines = BufReader::new(stream).lines().map(|line| line.expect("a line"));
    let events = stream_lines.filter(|line| line.starts_with("id: ") || line.starts_with("data: "));
    let body = events.take(lines).collect::<Vec<_>>().join("\n").into_bytes();
    let head = String::new();
    Answer {
        status: 200,
        head,
        body,
    }
}

/// Normalizes the numbers, which differ between runs.
fn without_numbers(text: &str) -> String {
    let digit = |letter: char| if letter.is_ascii_digit() { '0' } else { letter };
    let mut text: String = text.trim().chars().map(digit).collect();
    while text.contains("00") {
        text = text.replace("00", "0");
    }
    text
}

#[test]
fn every_command_of_the_page_is_answered_as_it_says() {
    let page = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/api.md"));
    let examples = examples(&page);
    let mut cluster = Cluster::started(3, &[]);
    let fourth = cluster.plan_another();
    cluster.start(fourth);
    eventually("the new node answers", || cluster.status(fourth));
    let member = cluster.member(fourth);
    let mut routes = Vec::new();
    for Example {
        command,
        answer: want,
    } in &examples
    {
        let mut asked = asked(command);
        for (port, name) in [(8000, "http"), (9000, "raft")] {
            let address = member[name].as_str().expect("an address");
            asked.body = asked.body.replace(&format!("10.0.0.4:{port}"), address);
        }
        let response = answer(&cluster, &asked, want.len());
        let body = String::from_utf8_lossy(&response.body).into_owned();
        if want.is_empty() {
            assert_eq!(response.status, 200, "{command}: {body}");
        } else {
            assert_eq!(
                without_numbers(&body),
                without_numbers(&want.join("\n")),
                "{command}"
            );
        }
        let path = asked.target.split('?').next().unwrap_or_default();
        routes.push(path.to_owned());
    }

    // Every route must be documented. Those that need several groups have a page of their own.
    let shards = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/shards.md"));
    let document = cluster.get(1, "/openapi.json").json();
    for path in document["paths"].as_object().expect("paths").keys() {
        let fixed = path.split('{').next().unwrap_or_default();
        let shown = |route: &String| match path.contains('{') {
            true => route.len() > fixed.len() && route.starts_with(fixed),
            false => route == path,
        };
        let is_of_shards = ["/cluster/shards", "/cluster/groups"]
            .iter()
            .any(|start| path.starts_with(start));
        assert!(
            routes.iter().any(shown) || (is_of_shards && shards.contains(fixed)),
            "docs/api.md shows no request to {path}"
        );
    }
}
