//! The page's HTML and the data for its script.

use std::fmt::{self, Display, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use itertools::Itertools;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::Axis;
use super::found::Found;
use super::lanes::Lanes;
use super::pack::{pack, reach};
use super::points::points;
use crate::history::{Fault, History, OpId, faults};
use crate::verdict::Validity;

const STYLE: &str = include_str!("page.css");
/// The page's script, in three parts: decoding the data, drawing, and user interaction.
const SCRIPT: &str = concat!(
    include_str!("data.js"),
    include_str!("draw.js"),
    include_str!("page.js")
);

/// The metadata that the script gets in addition to the rows.
#[derive(Serialize)]
struct Meta<'a> {
    operations: usize,
    axis: &'static str,
    reach: (u64, u64),
    functions: Vec<&'a str>,
    texts: Vec<String>,
    nodes: &'a [String],
    errors: &'a [String],
    /// Process ids as strings, because JavaScript numbers are not exact beyond 2^53.
    processes: Vec<String>,
    lanes: Vec<u32>,
    faults: Vec<Fault>,
    /// Operation, whether it is weakened, and what it did.
    core: Vec<(u32, bool, &'a str)>,
    cycle: Vec<(u32, u32, &'a str)>,
    key: Option<String>,
    /// The position on the axis at which the history becomes invalid.
    illegal_from: Option<u64>,
}

/// Renders a history and its results as a self-contained HTML page.
pub fn page(history: &History, found: &Found) -> String {
    let axis = Axis::of(history);
    let lanes = Lanes::of(history);
    let packed = pack(history, axis, &lanes, &points(history, &found.orders, axis));
    let illegal_from = found.last_index.and_then(|last| {
        let ends = |op: &OpId| history.operation(*op).completed_index() == Some(last);
        let op = (0..history.len() as u32).map(OpId).find(ends)?;
        axis.end(history, op)
    });
    let meta = Meta {
        operations: history.len(),
        axis: <&str>::from(axis),
        reach: reach(history, axis),
        functions: history.functions.iter().map(|f| &**f).collect(),
        texts: packed.texts,
        nodes: &history.nodes,
        errors: &history.errors,
        processes: lanes
            .processes
            .iter()
            .map(|process| process.0.to_string())
            .collect(),
        lanes: lanes.lane_of,
        faults: faults(history, |event| axis.of_event(event)),
        core: found
            .core
            .iter()
            .map(|core| (core.id, core.weakened, &*core.said))
            .collect(),
        cycle: found
            .cycle
            .iter()
            .map(|edge| (edge.from, edge.to, &*edge.because))
            .collect(),
        key: found.key.as_ref().map(ToString::to_string),
        illegal_from,
    };
    let json = serde_json::to_string(&meta).expect("texts and numbers are JSON");
    let mut page = String::with_capacity(json.len() + packed.bytes.len() * 4 / 3 + 64 * 1024);
    head(&mut page, history, found);
    verdict(&mut page, history, found);
    page.push_str(TOOLS);
    core_table(&mut page, history, found);
    page.push_str(HELP);
    // Escaping `<` is enough: no other character can end a script element or change how it is parsed.
    let _ = writeln!(
        page,
        "<script type=\"application/json\" id=\"meta\">{}</script>\n\
         <script type=\"text/plain\" id=\"rows\">{}</script>\n<script>{SCRIPT}</script>\n</body>\n</html>",
        json.replace('<', "\\u003c"),
        STANDARD.encode(&packed.bytes),
    );
    page
}

fn word(valid: Validity) -> &'static str {
    match valid {
        Validity::True => "valid",
        Validity::False => "invalid",
        Validity::Unknown => "unknown",
    }
}

fn head(page: &mut String, history: &History, found: &Found) {
    let mark = match found.valid {
        Some(Validity::True) => "✓ ",
        Some(Validity::False) => "✗ ",
        Some(Validity::Unknown) => "? ",
        None => "",
    };
    let _ = writeln!(
        page,
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src '{style}'; script-src '{script}'; img-src data:\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"generator\" content=\"Ordeal {version}\">\n\
         <title>{mark}{name}</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>{STYLE}</style>\n</head>\n<body>",
        style = hash_source(STYLE),
        script = hash_source(SCRIPT),
        version = env!("CARGO_PKG_VERSION"),
        name = Escaped(history.file().unwrap_or("history")),
    );
}

/// The content security policy source that allows exactly this text.
fn hash_source(text: &str) -> String {
    format!("sha256-{}", STANDARD.encode(Sha256::digest(text.as_bytes())))
}

fn verdict(page: &mut String, history: &History, found: &Found) {
    let (class, label) = match found.valid {
        Some(valid) => (word(valid), word(valid)),
        None => ("none", "not checked"),
    };
    let anomaly = found
        .anomaly
        .as_ref()
        .map_or_else(String::new, |it| format!(": {it}"));
    let size = format!("{} operations", history.len());
    let facts = [history.file(), Some(&size), found.model.as_deref()];
    let _ = write!(
        page,
        "<header class=\"{class}\"><p class=\"word\"><b>{label}{}</b> <span>{}</span></p>",
        Escaped(&anomaly),
        Escaped(&facts.iter().flatten().join(" · "))
    );
    if let Some(sentence) = &found.sentence {
        let _ = write!(page, "<p class=\"sentence\">{}</p>", Escaped(sentence));
    }
    page.push_str("</header>\n");
}

const TOOLS: &str = "<div id=\"tools\" hidden>\
    <label>find <input id=\"find\" type=\"search\" placeholder=\"key 4, process 3, event 120, or text\" size=\"30\" spellcheck=\"false\"></label>\
    <span id=\"hits\" aria-live=\"polite\"></span>\
    <label>key <input id=\"key\" type=\"search\" list=\"keys\" placeholder=\"all\" size=\"12\" spellcheck=\"false\"></label><datalist id=\"keys\"></datalist>\
    <span class=\"gap\"></span>\
    <button id=\"out\" title=\"zoom out (-)\">−</button><button id=\"in\" title=\"zoom in (+)\">+</button>\
    <button id=\"all\" title=\"the whole history (0)\">all</button>\
    <button id=\"violation\" title=\"the violation (v)\" hidden>violation</button>\
    <button id=\"apart\" title=\"a lane per process, or per worker (l)\">lanes</button>\
    <button id=\"theme\" title=\"light or dark (t)\">theme</button>\
    <button id=\"keyboard\" title=\"keyboard shortcuts (?)\">help</button></div>\n\
    <main><canvas id=\"map\" height=\"40\" aria-hidden=\"true\"></canvas>\
    <canvas id=\"drawing\" tabindex=\"0\" role=\"img\" aria-label=\"Operations by process over time; arrow keys move, plus and minus zoom, question mark lists all shortcuts\"></canvas>\
    <div id=\"tip\" hidden></div><noscript><p>Enable JavaScript to see the timeline.</p></noscript></main>\n\
    <p id=\"said\" aria-live=\"polite\"></p>\n\
    <ul id=\"legend\" hidden><li><i class=\"ok\"></i>ok<li><i class=\"read\"></i>ok, read-only<li><i class=\"mismatch\"></i>cas mismatch\
    <li><i class=\"fail\"></i>failed<li><i class=\"info\"></i>indeterminate, may take effect later<li><i class=\"point\"></i>linearization point\
    <li><i class=\"core\"></i>in the counterexample<li><i class=\"weak\"></i>related, treated as indeterminate</ul>\n";

const HELP: &str = "<dialog id=\"help\"><h2>Keyboard and mouse</h2><table><tbody>\
    <tr><td>wheel, <kbd>+</kbd> <kbd>-</kbd></td><td>zoom in time</td></tr>\
    <tr><td><kbd>shift</kbd> wheel, <kbd>←</kbd> <kbd>→</kbd>, drag</td><td>move in time</td></tr>\
    <tr><td><kbd>alt</kbd> wheel, <kbd>↑</kbd> <kbd>↓</kbd>, drag</td><td>move over lanes</td></tr>\
    <tr><td><kbd>shift</kbd> drag</td><td>zoom to the selected range</td></tr>\
    <tr><td><kbd>[</kbd> <kbd>]</kbd></td><td>shorter, taller lanes</td></tr>\
    <tr><td><kbd>0</kbd>, <kbd>v</kbd></td><td>the whole history, the violation</td></tr>\
    <tr><td><kbd>c</kbd> <kbd>C</kbd></td><td>next, previous operation of the violation</td></tr>\
    <tr><td><kbd>.</kbd> <kbd>,</kbd></td><td>next, previous operation of the lane</td></tr>\
    <tr><td><kbd>/</kbd>, then <kbd>n</kbd> <kbd>N</kbd></td><td>find; next, previous match</td></tr>\
    <tr><td><kbd>k</kbd>, <kbd>K</kbd></td><td>filter by the selected operation's key, or type a key</td></tr>\
    <tr><td><kbd>l</kbd></td><td>a lane per process, or per worker</td></tr>\
    <tr><td><kbd>t</kbd></td><td>light or dark</td></tr>\
    <tr><td><kbd>Esc</kbd></td><td>clear the selection, then the key filter</td></tr></tbody></table></dialog>\n";

/// Writes the counterexample as a table. The table is readable without JavaScript; with it, the rows link to their
/// bars.
fn core_table(page: &mut String, history: &History, found: &Found) {
    if found.core.is_empty() && found.stuck.is_empty() {
        return;
    }
    page.push_str(
        "<section id=\"core\"><h2>The violation</h2>\n\
         <table><thead><tr><th>process<th>operation<th>from<th>to<th>event</tr></thead><tbody>\n",
    );
    for core in &found.core {
        let operation = history.operation(OpId(core.id));
        let _ = writeln!(
            page,
            "<tr data-op=\"{}\"{}><td>{}<td>{}<td>{}<td>{}<td>{}</tr>",
            core.id,
            if core.weakened { " class=\"weak\"" } else { "" },
            operation.process().0,
            Escaped(&core.said),
            operation.invoked_at(),
            operation
                .completed_at()
                .map_or_else(|| "never".to_owned(), |at| at.to_string()),
            operation.invoked_index(),
        );
    }
    page.push_str("</tbody></table>\n");
    if !found.cycle.is_empty() {
        page.push_str("<ol>");
        for edge in &found.cycle {
            let _ = write!(
                page,
                "<li><a data-op=\"{0}\">operation {0}</a> before <a data-op=\"{1}\">operation {1}</a>: {2}",
                edge.from,
                edge.to,
                Escaped(&edge.because)
            );
        }
        page.push_str("</ol>\n");
    }
    if !found.stuck.is_empty() {
        page.push_str("<h3>Why no operation can be linearized next</h3><ul>");
        for line in &found.stuck {
            let _ = write!(page, "<li>{}", Escaped(line));
        }
        page.push_str("</ul>\n");
    }
    page.push_str("</section>\n");
}

/// Text that is escaped for HTML elements and attributes.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        while let Some(at) = rest.find(['<', '>', '&', '"', '\'']) {
            out.write_str(&rest[..at])?;
            out.write_str(match rest.as_bytes()[at] {
                b'<' => "&lt;",
                b'>' => "&gt;",
                b'&' => "&amp;",
                b'"' => "&quot;",
                _ => "&#39;",
            })?;
            rest = &rest[at + 1..];
        }
        out.write_str(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Event, EventKind, Header, Nanos, ProcessId, Value};

    #[test]
    fn nothing_in_a_history_becomes_markup() {
        let hostile = "</script><script>alert(1)</script><!--<img src=x onerror=\"'&";
        let event = |index, kind, value| {
            let mut event = Event::new(index, Nanos(index), ProcessId(1), kind, "set", value);
            event.key = Some(Value::from(hostile));
            event.error = Some(hostile.to_owned());
            event.node = Some(hostile.to_owned());
            event
        };
        let events = vec![
            event(0, EventKind::Invoke, Value::from(hostile)),
            event(1, EventKind::Info, Value::from(hostile)),
        ];
        let history = History::from_events(Header::for_model("kv"), events).expect("valid");
        let found = Found {
            sentence: Some(hostile.to_owned()),
            stuck: vec![hostile.to_owned()],
            ..Found::default()
        };
        let page = page(&history, &found);
        assert_eq!(page.matches("<script").count(), 3);
        assert_eq!(page.matches("</script>").count(), 3);
        assert!(!page.contains("<img") && !page.contains("<!--"));
    }
}
