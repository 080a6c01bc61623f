//! `kvnode client` and `kvnode admin`: parses commands, sends them and runs the interactive prompt.

use std::io::{BufRead, ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use hyper::Method;
use rustyline::Editor;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

pub(super) use super::words::words;
use crate::client::Client;
use crate::env::fs;
use crate::env::out;

/// Maximum number of lines in the command history.
const MAX_HISTORY: usize = 1000;

/// The help text that lists the client's commands.
pub(super) const HELP: &str = "get K | set K=V | set K V | cas K OLD NEW | cas K - NEW (must not exist) | append K V | \
delete K | scan [PREFIX [AFTER]] | watch [PREFIX] | watch key K | status | members | help | quit";

/// A parsed line of input.
#[derive(Debug, Clone, PartialEq)]
pub enum Line {
    /// A request and its body.
    Ask(Method, String, Option<Value>),
    /// A stream of changes.
    Watch(String),
    /// The `help` command.
    Help,
    /// An empty line.
    Empty,
    /// The `quit` command.
    Quit,
}

/// Turns a command and its arguments into a request.
///
/// # Errors
/// If the command is unknown or malformed.
pub(super) fn parse(words: &[String]) -> anyhow::Result<Line> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let post = |target: &str, body: Value| Line::Ask(Method::POST, target.to_owned(), Some(body));
    let read = |target: String| Line::Ask(Method::GET, target, None);
    Ok(match words[..] {
        [] => Line::Empty,
        ["quit" | "exit"] => Line::Quit,
        ["help" | "?"] => Line::Help,
        ["get", key] => read(format!("/get?key={}", encoded(key))),
        ["set", key, value] => post("/set", json!({ "key": key, "value": value })),
        ["set", both] => {
            let (key, value) = both.split_once('=').context("usage: set KEY=VALUE")?;
            post("/set", json!({ "key": key, "value": value }))
        }
        ["cas", key, "-", value] => post("/cas", json!({ "key": key, "expected": null, "value": value })),
        ["cas", key, old, value] => post("/cas", json!({ "key": key, "expected": old, "value": value })),
        ["append", key, value] => post("/append", json!({ "key": key, "value": value })),
        ["delete", key] => post("/delete", json!({ "key": key })),
        ["scan"] => read("/scan".to_owned()),
        ["scan", prefix] => read(format!("/scan?prefix={}", encoded(prefix))),
        ["scan", prefix, after] => read(format!(
            "/scan?prefix={}&after={}",
            encoded(prefix),
            encoded(after)
        )),
        ["watch", "key", key] => Line::Watch(format!("/watch?key={}", encoded(key))),
        ["watch"] => Line::Watch("/watch".to_owned()),
        ["watch", prefix] => Line::Watch(format!("/watch?prefix={}", encoded(prefix))),
        ["status"] => read("/status".to_owned()),
        ["members"] => read("/cluster/members".to_owned()),
        [word, ..] => bail!("unknown command or wrong arguments for '{word}'. Commands: {HELP}"),
    })
}

/// How `get` prints its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    /// The whole response.
    Json,
    /// The value alone. An error goes to standard error.
    Raw,
}

impl Output {
    /// Removes `--raw` from the arguments of a `get`, where it may stand before or after the key.
    pub(super) fn taken_from(self, words: &mut Vec<String>) -> Output {
        match words.iter().position(|word| word == "--raw") {
            Some(at) if words.len() == 3 && words[0] == "get" => {
                words.remove(at);
                Output::Raw
            }
            _ => self,
        }
    }
}

/// [`execute`] with JSON output.
///
/// # Errors
/// When no node responds.
pub(super) async fn carry_out(client: &mut Client, line: Line) -> anyhow::Result<bool> {
    execute(client, line, Output::Json).await
}

/// Sends a command and prints the response. Returns whether the command succeeded.
///
/// # Errors
/// When no node responds.
pub(super) async fn execute(client: &mut Client, line: Line, output: Output) -> anyhow::Result<bool> {
    match line {
        Line::Ask(method, target, body) => {
            let answer = client.ask(method, &target, body.as_ref()).await;
            let answer = answer.with_context(|| {
                let asked = client.nodes().join(", ");
                format!("no response from {asked} (set the nodes with --urls)")
            })?;
            let is_raw = output == Output::Raw && target.starts_with("/get?");
            match (answer.body["value"].as_str(), answer.body["message"].as_str()) {
                (Some(value), _) if is_raw => out::line(value)?,
                (_, Some(message)) if is_raw => out::complain(message),
                _ => out::line(format_args!("{:#}", answer.body))?,
            }
            Ok(answer.status.is_success())
        }
        Line::Watch(target) => Err(client.watch(&target, &mut |event| out::more(event)).await),
        Line::Help => {
            out::line(HELP)?;
            Ok(true)
        }
        Line::Empty | Line::Quit => Ok(true),
    }
}

/// Executes one line of input. Returns whether it succeeded, or `None` for `quit`.
async fn execute_text(client: &mut Client, text: &str, output: Output) -> anyhow::Result<Option<bool>> {
    let mut words = words(text);
    let output = output.taken_from(&mut words);
    match parse(&words)? {
        Line::Quit => Ok(None),
        line => execute(client, line, output).await.map(Some),
    }
}

/// Executes the commands on standard input, with a prompt if that is a terminal. Returns false if piped input had a
/// line that failed.
///
/// # Errors
/// When standard input or output fails.
pub(super) fn session(runtime: &Runtime, client: &mut Client, output: Output) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        return script(runtime, client, output);
    }
    let output = if std::io::stdout().is_terminal() {
        Output::Raw
    } else {
        output
    };
    prompt(runtime, client, output).map(|()| true)
}

/// Executes all lines, also after one has failed.
fn script(runtime: &Runtime, client: &mut Client, output: Output) -> anyhow::Result<bool> {
    let mut all_succeeded = true;
    for (line, number) in std::io::stdin().lock().split(b'\n').zip(1..) {
        let line = line.context("cannot read standard input")?;
        let result = str::from_utf8(&line).context("not valid UTF-8").and_then(|text| {
            runtime.block_on(execute_text(client, text.trim_start_matches('\u{feff}'), output))
        });
        let problem = match result {
            Ok(None) => break,
            Ok(Some(true)) => continue,
            Ok(Some(false)) => "the command failed".to_owned(),
            Err(error) if error.is::<out::Gone>() => break,
            Err(error) => format!("{error:#}"),
        };
        out::complain(format_args!("kvnode: line {number}: {problem}"));
        all_succeeded = false;
    }
    Ok(all_succeeded)
}

/// The prompt, with history and completion of the first word. As in a shell, a line that begins with a space is not
/// saved in the history.
fn prompt(runtime: &Runtime, client: &mut Client, output: Output) -> anyhow::Result<()> {
    let settings = rustyline::Config::builder()
        .max_history_size(MAX_HISTORY)?
        .history_ignore_space(true);
    let mut editor = Editor::<Words, DefaultHistory>::with_config(settings.build())?;
    editor.set_helper(Some(Words));
    let mut history = history_file();
    if let Some(file) = &history
        && let Err(error) = recall(&mut editor, file)
    {
        out::complain(format_args!(
            "{}: {error}: the command history will not be saved",
            file.display()
        ));
        history = None;
    }
    loop {
        match editor.readline("kvnode> ") {
            Ok(line) => {
                let _ = editor.add_history_entry(&line);
                // Save at once, so that the history survives if the client is killed.
                if let Some(file) = &history {
                    let _ = editor.append_history(file);
                }
                let result = runtime.block_on(async {
                    tokio::select! {
                        result = execute_text(client, &line, output) => result,
                        // Ctrl-C stops the running command, such as a watch, but not the client.
                        _ = tokio::signal::ctrl_c() => out::more("").map(|()| Some(false)),
                    }
                });
                match result {
                    Ok(None) => return Ok(()),
                    Ok(Some(_)) => {}
                    Err(error) => out::more(format_args!("{error:#}"))?,
                }
            }
            Err(ReadlineError::Interrupted) => {}
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The history file, placed according to the XDG Base Directory Specification; `None` without a home
/// directory.
fn history_file() -> Option<PathBuf> {
    let absolute = |name: &str| {
        let path = PathBuf::from(std::env::var_os(name)?);
        path.is_absolute().then_some(path)
    };
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    Some(state.join("kvnode/history"))
}

/// Loads the history, and creates its directory if necessary. Only its owner can read the file.
fn recall(editor: &mut Editor<Words, DefaultHistory>, file: &Path) -> rustyline::Result<()> {
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    match editor.load_history(file) {
        Err(ReadlineError::Io(error)) if error.kind() == ErrorKind::NotFound => Ok(()),
        read => read,
    }
}

/// Completes the first word of a line.
struct Words;

impl rustyline::completion::Completer for Words {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let known = [
            "get ", "set ", "cas ", "append ", "delete ", "scan ", "watch ", "status", "members", "help",
            "quit",
        ];
        let begun = &line[..position];
        let fitting = known
            .iter()
            .filter(|word| word.starts_with(begun))
            .map(|&word| word.to_owned());
        Ok((0, fitting.collect()))
    }
}

impl rustyline::hint::Hinter for Words {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Words {}
impl rustyline::validate::Validator for Words {}
impl rustyline::Helper for Words {}

/// Percent-encodes every character that is not unreserved in a URL.
pub(super) fn encoded(text: &str) -> String {
    text.bytes()
        .map(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                char::from(byte).to_string()
            }
            byte => format!("%{byte:02X}"),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_requests() {
        let line = |text: &str| parse(&words(text));
        let set = Line::Ask(
            Method::POST,
            "/set".to_owned(),
            Some(json!({ "key": "k", "value": "a b" })),
        );
        assert_eq!(line("set k \"a b\"").unwrap(), set);
        assert_eq!(line("set \"k=a b\"").unwrap(), set);
        assert_eq!(
            line("get \"a&b\"").unwrap(),
            Line::Ask(Method::GET, "/get?key=a%26b".to_owned(), None)
        );
        let absent = json!({ "key": "k", "expected": null, "value": "" });
        assert_eq!(
            line("cas k - \"\"").unwrap(),
            Line::Ask(Method::POST, "/cas".to_owned(), Some(absent))
        );
        assert_eq!(line("  ").unwrap(), Line::Empty);
        for wrong in ["set k", "get", "fly k", "cas k a"] {
            assert!(line(wrong).is_err(), "{wrong}");
        }
    }
}
