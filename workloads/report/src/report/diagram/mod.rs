//! `messages.html`: a diagram of the messages between nodes.
//!
//! The page holds data, and its script draws a few hundred rows at a time. Payloads are in base64, and the script only
//! ever makes text nodes of them. All times are microseconds on the history's clock.

mod decode;
pub(crate) mod live;
mod messages;
#[cfg(test)]
mod tests;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use checker::history::Nanos;
use nemesis::backend::lab::Fate;
use ordeal_model::ProtoDecoder;
use ordeal_model::traffic::{Traffic, describe};
use serde_json::{Value, json};

use super::ReportInput;
use super::counterexample::moments;
use super::escape::{script_json, shortened};
use super::exhibits::Exhibits;
use super::shell::{STYLE, document, head};
use super::subject::Subject;
use decode::{Budget, unframe};
use messages::{Kind, Message, reassemble};

const BODY: &str = include_str!("page.html");
const SCRIPT: &str = include_str!("page.js");

/// The most bytes of one message that the page holds.
const LONGEST: usize = 16_384;
/// The most bytes of all messages. It limits the time that the page takes to open.
const PAGE_BYTES: usize = 12_000_000;
/// What a message counts towards that besides its payload.
const OVERHEAD: usize = 300;

/// Draws the `traffic`. `decoder` is that of the .proto files which the capture names, or why it did not start.
pub fn page(
    input: &ReportInput<'_>,
    subject: &Subject,
    exhibits: &Exhibits,
    traffic: &Traffic,
    decoder: anyhow::Result<Option<ProtoDecoder>>,
) -> String {
    let all = reassemble(&traffic.packets);
    let anchors = Vec::from_iter(
        moments(&subject.operations)
            .into_iter()
            .chain([subject.focus])
            .map(micros),
    );
    let (mut protos, coverage) = match decoder {
        Ok(protos) => (protos, traffic.coverage.clone()),
        Err(error) => (
            None,
            format!("{} The .proto files were not used: {error:#}.", traffic.coverage),
        ),
    };
    let selected = select(&all, &anchors, protos.as_mut());
    let selected = Vec::from_iter(all.iter().zip(selected));
    let (mut rows, mut payloads, mut omitted) = (Vec::new(), Vec::new(), Vec::new());
    for run in selected.chunk_by(|a, b| a.1.is_some() == b.1.is_some()) {
        if let (first, None) = run[0] {
            omitted.push(
                json!({ "from": first.sent_us, "to": run[run.len() - 1].0.sent_us, "count": run.len() }),
            );
            continue;
        }
        for (it, payload) in run {
            let ends = Vec::from_iter(payload.iter().flat_map(Payload::parts).map(|part| {
                payloads.extend_from_slice(part);
                payloads.len()
            }));
            let fate = (it.fate != Fate::Delivered).then(|| describe(it.fate));
            rows.push((
                it.sent_us,
                it.arrived_us,
                it.link,
                it.ports,
                it.kind,
                fate,
                it.data.len(),
                ends,
            ));
        }
    }
    let mut run = context(input, subject, exhibits);
    run["nodes"] = json!(traffic.nodes);
    run["coverage"] = json!(coverage);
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

/// What the page holds of one message.
struct Payload<'a> {
    bytes: &'a [u8],
    /// Empty unless the message was decoded.
    summary: String,
    headers: String,
}

impl Payload<'_> {
    /// Returns the raw bytes, the summary and the headers, in the order in which `page.js` reads them.
    fn parts(&self) -> [&[u8]; 3] {
        [self.bytes, self.summary.as_bytes(), self.headers.as_bytes()]
    }
}

/// The bytes of a message that the page holds.
fn shown_bytes(message: &Message) -> &[u8] {
    match message.kind {
        Kind::Tls => &[],
        _ => &message.data[..message.data.len().min(LONGEST)],
    }
}

/// The payloads of the messages that are nearest to one of the `anchors` and fit into the page.
fn select<'a>(
    messages: &'a [Message],
    anchors: &[u64],
    mut protos: Option<&mut ProtoDecoder>,
) -> Vec<Option<Payload<'a>>> {
    let mut order = Vec::from_iter(0..messages.len());
    order.sort_by_cached_key(|&index| {
        anchors
            .iter()
            .map(|at| at.abs_diff(messages[index].sent_us))
            .min()
    });
    // Spend the budget only on messages that would fit without their decoded text.
    let (mut may_fit, mut size) = (vec![false; messages.len()], 0);
    for &index in &order {
        size += OVERHEAD + shown_bytes(&messages[index]).len();
        may_fit[index] = size <= PAGE_BYTES;
    }
    let mut budget = Budget::default();
    let mut contents = unframe(messages, &may_fit, &mut budget);
    let (mut selected, mut size) = (Vec::from_iter(messages.iter().map(|_| None)), 0);
    for index in order {
        let (message, contents) = (&messages[index], std::mem::take(&mut contents[index]));
        let summary = contents.summary(message, protos.as_deref_mut(), &mut budget);
        let payload = Payload {
            bytes: shown_bytes(message),
            summary: summary.unwrap_or_default(),
            headers: contents.headers,
        };
        size += OVERHEAD + payload.parts().iter().map(|part| part.len()).sum::<usize>();
        if size > PAGE_BYTES {
            break;
        }
        selected[index] = Some(payload);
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
