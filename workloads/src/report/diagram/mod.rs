//! `messages.html`: a diagram of the messages between nodes.
//!
//! The page holds data, and its script draws a few hundred rows at a time. Payloads are in base64, and the script only
//! ever makes text nodes of them. All times are microseconds on the history's clock.

mod messages;
#[cfg(test)]
mod tests;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use checker::history::Nanos;
use nemesis::lab::internal::Fate;
use serde_json::{Value, json};

use super::ReportInput;
use super::counterexample::moments;
use super::escape::{script_json, shortened};
use super::exhibits::Exhibits;
use super::shell::{STYLE, document, head};
use super::subject::Subject;
use crate::record::traffic::{Traffic, describe};
use messages::{Kind, Message, reassemble};

const BODY: &str = include_str!("page.html");
const SCRIPT: &str = include_str!("page.js");

/// The most bytes of one message that the page holds.
const LONGEST: usize = 16_384;
/// The most bytes of all messages. It limits the time that the page takes to open.
const BUDGET: usize = 8_000_000;
/// What a message counts towards that besides its payload.
const OVERHEAD: usize = 200;

pub(crate) fn page(
    input: &ReportInput<'_>,
    subject: &Subject,
    exhibits: &Exhibits,
    traffic: &Traffic,
) -> String {
    let all = reassemble(&traffic.packets);
    let anchors = Vec::from_iter(
        moments(&subject.operations)
            .into_iter()
            .chain([subject.focus])
            .map(micros),
    );
    let selected = Vec::from_iter(all.iter().zip(select(&all, &anchors)));
    let (mut rows, mut payloads, mut omitted) = (Vec::new(), Vec::new(), Vec::new());
    for run in selected.chunk_by(|a, b| a.1 == b.1) {
        if let (first, false) = run[0] {
            omitted.push(
                json!({ "from": first.sent_us, "to": run[run.len() - 1].0.sent_us, "count": run.len() }),
            );
            continue;
        }
        for (it, _) in run {
            payloads.extend_from_slice(payload(it));
            let fate = (it.fate != Fate::Delivered).then(|| describe(it.fate));
            rows.push((
                it.sent_us,
                it.arrived_us,
                it.link,
                it.ports,
                it.kind,
                fate,
                it.data.len(),
                payloads.len(),
            ));
        }
    }
    let mut run = context(input, subject, exhibits);
    run["nodes"] = json!(traffic.nodes);
    run["coverage"] = json!(traffic.coverage);
    run["captured"] =
        json!([traffic.packets.first(), traffic.packets.last()].map(|it| it.map(|it| it.at_us)));
    run["omitted"] = omitted.into();
    let body = format!(
        "{BODY}<script type=\"application/json\" id=\"run\">{}</script>\n\
         <script type=\"application/json\" id=\"messages\">{}</script>\n\
         <script type=\"text/plain\" id=\"payloads\">{}</script>\n<script>{SCRIPT}</script>\n",
        script_json(&run),
        serde_json::to_string(&rows).expect("rows are plain data"),
        STANDARD.encode(payloads),
    );
    let style = [STYLE, include_str!("page.css")].concat();
    document(
        &format!("Messages of {}", input.run.name),
        &style,
        &head(&style, SCRIPT),
        &body,
    )
}

fn micros(at: Nanos) -> u64 {
    at.0 / 1000
}

fn payload(message: &Message) -> &[u8] {
    match message.kind {
        Kind::Tls => &[],
        _ => &message.data[..message.data.len().min(LONGEST)],
    }
}

/// Whether each message is among those that are nearest to one of the `anchors` and fit into the page.
fn select(messages: &[Message], anchors: &[u64]) -> Vec<bool> {
    let mut order = Vec::from_iter(0..messages.len());
    order.sort_by_cached_key(|&index| {
        anchors
            .iter()
            .map(|at| at.abs_diff(messages[index].sent_us))
            .min()
    });
    let (mut selected, mut size) = (vec![false; messages.len()], 0);
    for index in order {
        size += OVERHEAD + payload(&messages[index]).len();
        selected[index] = size <= BUDGET;
    }
    selected
}

/// Everything that is drawn beside the messages.
fn context(input: &ReportInput<'_>, subject: &Subject, exhibits: &Exhibits) -> Value {
    let operations = subject.operations.iter().map(|it| {
        json!({
            "node": it.node,
            "from": micros(it.invoked),
            "to": it.completed.map(micros),
            "text": shortened(&it.said, 120),
            "response": exhibits.response(it),
        })
    });
    let roles = input.run.node_states.iter().map(|it| {
        let role = it.role.name();
        json!({ "node": it.node, "at": micros(it.from), "role": role, "term": it.note })
    });
    let faults = (input.run.faults.iter().filter(|it| it.was_injected()))
        .map(|it| json!({ "from": micros(it.from), "to": it.to.map(micros), "text": it.description }));
    let logs = (exhibits.leads.iter())
        .map(|it| json!({ "node": it.node, "at": micros(it.at), "text": shortened(&it.text, 400) }));
    json!({
        "focus": micros(subject.focus),
        "keys": subject.keys,
        "values": subject.values,
        "operations": Value::from_iter(operations),
        "roles": Value::from_iter(roles),
        "faults": Value::from_iter(faults),
        "logs": Value::from_iter(logs),
    })
}
