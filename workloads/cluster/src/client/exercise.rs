//! Sends the requests of `[exercise]`, and takes its dumps.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use checker::history::Value;
use ordeal_model::{
    Answer, Call, DUMP, DriverKind, Dump, DumpRules, DumpSource, ExerciseTable, Invocation, KEYS,
    LARGEST_DUMP, Member, Outcome, Owner, Pattern, REQUEST, RequestSource, Sequences, System, Template,
    Yield, abridged, call_of, render, round_prefix,
};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::operation::lost_outcome;
use super::{Client, bind_params};

/// The error of a dump that exceeds [`LARGEST_DUMP`]. The HTTP transport has the same limit and error.
pub const TOO_LARGE: &str = "the response is larger than 4 MiB";
/// The timeout of a shell command, and the least one of a dump's request, which may read thousands of keys.
const DUMP_LIMIT: Duration = Duration::from_secs(20);

/// A system's `[exercise]`, for one cluster.
#[derive(Debug)]
pub struct Exerciser {
    pub table: ExerciseTable,
    system: System,
    /// The working directory of shell commands.
    here: PathBuf,
    nodes: usize,
    /// For each dump request that is sent once per key, whether it has ever returned data. The map is indexed by the
    /// request's template.
    yields: Mutex<BTreeMap<String, Yield>>,
    has_queued: AtomicBool,
}

impl Exerciser {
    /// `None` if the system has no such table. `here` is the folder of its programs.
    pub fn new(system: &System, here: &Path, nodes: usize) -> Option<Self> {
        Some(Self {
            table: system.exercise.clone()?,
            system: system.clone(),
            here: here.to_owned(),
            nodes,
            yields: Mutex::default(),
            has_queued: AtomicBool::new(false),
        })
    }

    fn parser(&self) -> impl FnMut(&str) -> Result<Pattern, String> + use<> {
        (self.table).parser(&self.system, self.nodes, self.system.client.is_some())
    }

    /// Whether the store has ever responded with HTTP 202, which means that it may apply a request after responding.
    pub fn has_queued(&self) -> bool {
        self.has_queued.load(Ordering::Relaxed)
    }

    /// Returns a message if some dump request has been refused and has never returned data, which leaves the dumps
    /// incomplete.
    pub fn failing_dump_request(&self) -> Option<String> {
        let Some(DumpSource::Requests(requests)) = &self.table.dump else {
            return None;
        };
        let yields = self.yields.lock();
        requests.iter().find_map(|(name, template)| {
            let error = yields.get(template)?.failure()?;
            Some(format!(
                "the dump request `{name:.100}` has never returned any data, so its part of the state was not compared \
                 ({error:.300}). Correct or remove it in `dump.requests` of [exercise]"
            ))
        })
    }

    /// The generator of requests. A program that lists them may ask `member`.
    pub async fn sequences(&self, member: &Member, seed: u64) -> anyhow::Result<Sequences> {
        let mut parser = self.parser();
        let mut parse = |all: &[String]| all.iter().map(|it| parser(it)).collect::<Result<Vec<_>, _>>();
        let lines =
            |text: String| Vec::from_iter(text.lines().filter(|it| !it.trim().is_empty()).map(str::to_owned));
        let listed = match &self.table.requests {
            RequestSource::Listed(list) => Ok(list.clone()),
            RequestSource::Printed { shell } => self.shell(shell, member, "").await.map(lines),
        };
        listed
            .and_then(|it| Sequences::new(parse(&self.table.start)?, &parse(&it)?, &self.table.except, seed))
            .map_err(|why| anyhow::anyhow!("`requests` of [exercise]: {why}"))
    }

    /// Sends a drawn request for the keys that start with `prefix`.
    pub async fn send(&self, client: &Client, node: SocketAddr, prefix: &str, text: &str) -> Outcome {
        let text = render(text, prefix);
        if let Some(session) = &client.program {
            let invocation = Invocation::new(REQUEST, prefix, Value::from(text.as_str()));
            return session.invoke_verbatim(node, &invocation, false).await;
        }
        let (mut call, method) = match call_of(client.driver, &text) {
            Ok(it) => (it.call, it.method),
            Err(why) => return Outcome::fail(why),
        };
        if let Call::Http { headers, .. } = &mut call {
            let (own, params) = (&self.table.headers, bind_params(&self.system));
            headers.retain(|(name, _)| !own.keys().any(|it| it.eq_ignore_ascii_case(name)));
            headers.extend(own.iter().map(|(name, it)| (name.clone(), it.fill(&params))));
        }
        let exchange = async {
            match method {
                Some(method) => client.http.exchange_as(method, client.current(node), call).await,
                None => client.exchange(node, call).await,
            }
        };
        match tokio::time::timeout(client.patience, exchange).await {
            Ok(Ok(answer)) => {
                self.has_queued.fetch_or(answer.status == 202, Ordering::Relaxed);
                outcome(answer, client.driver)
            }
            Ok(Err(lost)) => lost_outcome(lost.sent, lost.error),
            Err(_) => Outcome::info("timeout"),
        }
    }

    /// Sends a template once, or once for each key of the round's `sequences`. Returns the responses, by key if so.
    pub async fn query(
        &self,
        client: &Client,
        node: SocketAddr,
        template: &str,
        (round, sequences): (usize, usize),
    ) -> Result<Json, String> {
        let pattern = self.parser()(template)?;
        if !pattern.has_key() {
            return result(
                self.send(client, node, &round_prefix(round), &pattern.for_key(1))
                    .await,
            );
        }
        let mut all = json!({});
        for (sequence, key) in (0..sequences).flat_map(|it| (1..=KEYS).map(move |key| (it, key))) {
            let prefix = Owner { round, sequence }.prefix();
            let response = match self.send(client, node, &prefix, &pattern.for_key(key)).await {
                Outcome::Fail { error } if error.starts_with(REFUSED) || client.is_program() => Err(error),
                outcome => Ok(result(outcome)?),
            };
            (self.yields.lock().entry(template.to_owned()).or_default())
                .add(response.as_ref().map_err(String::as_str));
            all[format!("{prefix}{key}")] = response.unwrap_or_default();
        }
        Ok(all)
    }

    /// The state of `member` for a round and its number of sequences, and the size of that in bytes.
    pub async fn dump(
        &self,
        client: &Client,
        member: &Member,
        keys: (usize, usize),
    ) -> Result<(Dump, usize), String> {
        let client = &with_dump_limit(client);
        let (table, node, prefix) = (&self.table, member.client, round_prefix(keys.0));
        let parse =
            |text: String| serde_json::from_str::<Json>(&text).unwrap_or_else(|_| text.as_str().into());
        let (mut position, mut output) = (Json::Null, json!({}));
        if let Some(request) = &self.system.replica
            && (table.dump.is_none() || table.position.is_none() && self.nodes > 1)
        {
            let (index, state) = client.replica(&self.system, request, node).await?;
            (position, output) = (Json::from(index), parse(state));
        }
        match (&table.dump, &client.program) {
            (Some(DumpSource::Shell(shell)), _) => output = parse(self.shell(shell, member, &prefix).await?),
            (Some(DumpSource::Requests(requests)), _) => {
                output = json!({});
                for (name, template) in requests {
                    output[name] = self.query(client, node, template, keys).await?;
                }
            }
            (None, Some(session)) if self.system.operation.contains_key(DUMP) => {
                let invocation = Invocation::new(DUMP, prefix, Value::Nil);
                output = result(session.invoke_verbatim(node, &invocation, true).await)?;
            }
            (None, _) => {}
        }
        let size = output.to_string().len();
        if size > LARGEST_DUMP {
            return Err(TOO_LARGE.to_owned());
        }
        if let Some(path) = &table.position {
            position = output
                .pointer_mut(path)
                .ok_or(format!("it has no {path}, which `position` names"))?
                .take();
        }
        let rules = DumpRules {
            ignore: &table.ignore,
            unordered: &table.unordered,
            keeps_earlier: table.clear.is_empty(),
        };
        Ok((
            Dump {
                position,
                ..rules.read(output, keys.0)
            },
            size,
        ))
    }

    /// What `member` shows of the keys that start with `prefix`, which must be those of a sequence.
    pub async fn dump_sequence(
        &self,
        client: &Client,
        member: &Member,
        prefix: &str,
    ) -> Result<Value, String> {
        let owner = Owner::of(prefix).ok_or_else(|| format!("{prefix} names no sequence"))?;
        let (mut dump, _) = self
            .dump(client, member, (owner.round, owner.sequence + 1))
            .await?;
        dump.position.take();
        dump.entries.retain(|path, _| Owner::of(path) == Some(owner));
        Ok(Value::from(dump.since(&Dump::default())))
    }

    /// The standard output of a command.
    async fn shell(&self, command: &Template, member: &Member, prefix: &str) -> Result<String, String> {
        let bound = bind_params(&self.system)
            .text("node", member.id.as_str())
            .text("address", member.client.ip().to_string())
            .text("port", member.client.port().to_string())
            .text("here", self.here.to_string_lossy())
            .text("prefix", prefix);
        let text = command.fill_shell(&bound);
        let run = async {
            let mut shell = tokio::process::Command::new("/bin/sh");
            shell
                .arg("-ec")
                .arg(&text)
                .current_dir(&self.here)
                .kill_on_drop(true);
            let mut child = shell
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()?;
            let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
            let (output, errors) = tokio::try_join!(read(stdout), read(stderr))?;
            std::io::Result::Ok((child.wait().await?, output, errors))
        };
        match tokio::time::timeout(DUMP_LIMIT, run).await {
            Ok(Ok((status, output, _))) if status.success() => Ok(output),
            Ok(Ok((status, _, errors))) => Err(format!(
                "`{}` failed with {status}: {:.300}",
                abridged(&text),
                errors.trim().lines().last().unwrap_or_default()
            )),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!(
                "`{}` did not finish within {DUMP_LIMIT:?}",
                abridged(&text)
            )),
        }
    }
}

fn with_dump_limit(client: &Client) -> Client {
    let mut client = client.clone();
    client.patience = client.patience.max(DUMP_LIMIT);
    if let Some(session) = &mut client.program {
        session.timeout = client.patience;
    }
    client
}

/// Reads a pipe to its end. Bytes that are not UTF-8 are escaped, so that different dumps stay different.
async fn read(pipe: Option<impl AsyncRead + Unpin>) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if pipe
        .expect("piped")
        .take(LARGEST_DUMP as u64 + 1)
        .read_to_end(&mut bytes)
        .await?
        > LARGEST_DUMP
    {
        return Err(std::io::Error::other(TOO_LARGE));
    }
    Ok(bytes
        .utf8_chunks()
        .flat_map(|it| [it.valid().to_owned(), it.invalid().escape_ascii().to_string()])
        .collect())
}

/// The start of the error of a request that the system has refused.
const REFUSED: &str = "refused";

/// A request that the server itself gave up on may still take effect.
fn outcome(answer: Answer, driver: DriverKind) -> Outcome {
    let has_error = driver == DriverKind::Nats && answer.json["error"].is_object();
    if answer.status < 300 && !has_error {
        return Outcome::told(Value::from(answer.json));
    }
    // Without a SQLSTATE, the statement ran and only its rows are unreadable.
    if driver == DriverKind::Postgres && answer.json["code"] == "" {
        return Outcome::info(format!(
            "cast each result column to text, as in `id::text`: {answer}"
        ));
    }
    let text = answer.text.to_lowercase();
    let is_late = ["timeout", "timed out", "deadline"]
        .iter()
        .any(|it| text.contains(it));
    let is_unavailable = driver != DriverKind::Nats && matches!(answer.status, 408 | 502..);
    match is_unavailable || is_late && answer.status / 100 != 4 {
        true => Outcome::info(answer.to_string()),
        false => Outcome::fail(format!("{REFUSED}: {answer}")),
    }
}

fn result(outcome: Outcome) -> Result<Json, String> {
    match outcome {
        Outcome::Ok { value, .. } => Ok(value.unwrap_or_default().to_json()),
        Outcome::Fail { error } | Outcome::Info { error } => Err(error),
        Outcome::Mismatch { .. } => Err("mismatch".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_rows_are_not_a_refusal() {
        let outcomes =
            ["", "42P01"].map(|code| outcome(Answer::refused(json!({"code": code})), DriverKind::Postgres));
        assert!(
            matches!(outcomes, [Outcome::Info { .. }, Outcome::Fail { .. }]),
            "{outcomes:?}"
        );
    }
}
