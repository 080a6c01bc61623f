//! `report.html` and `calls.txt` of an exploration.

use std::fmt::Write;
use std::ops::RangeInclusive;

use ordeal_report::{Escaped, STYLE, document};

use super::cause::{Lost, LostFile, describe};
use super::explore::Explored;
use super::findings::TRIAL;
use super::results::{FindingResult, Summary};
use super::timeline::Timeline;

/// The calls that are drawn before and after a window.
const MARGIN: usize = 8;
/// The most calls of a window that are drawn at each of its ends.
const ENDS: usize = 20;
/// The geometry of a drawing, in pixels.
const WIDTH: usize = 1080;
const LABELS: usize = 260;
const LANE: usize = 26;

const OWN_STYLE: &str = "
svg.calls { width: 100%; height: auto; font: 12px var(--mono); }
svg.calls text { fill: var(--ink); } svg.calls line { stroke: var(--line); }
svg.calls .window { fill: var(--invalid-paper); } svg.calls line.crash { stroke: var(--invalid); stroke-width: 2; }
svg.calls .change { fill: var(--ok); } svg.calls .lost { fill: var(--invalid); } svg.calls .sync { fill: var(--valid); }
svg.calls .ack { fill: var(--ink); } pre.calls { overflow-x: auto; } pre.calls b { color: var(--invalid); }
";

/// Every call and acknowledgement, one on each line.
pub(super) fn calls(timeline: &Timeline<'_>) -> String {
    (0..=timeline.calls.len())
        .map(|point| lines(timeline, point))
        .collect()
}

/// The call that begins a point, and the acknowledgements that follow it.
fn lines(timeline: &Timeline<'_>, point: usize) -> String {
    let mut text = String::new();
    if let Some((node, call)) = point.checked_sub(1).map(|place| &timeline.calls[place]) {
        let _ = writeln!(text, "{point:>5}  n{}  {}", node + 1, describe(call));
    }
    if let Some(line) = timeline.printed(point) {
        let _ = writeln!(text, "           printed: {line}");
    }
    let writes = timeline
        .recording
        .load
        .writes
        .get(timeline.acknowledgements(point));
    for write in writes.unwrap_or_default() {
        let _ = writeln!(
            text,
            "           acknowledged: {}",
            format!("{} {}", write.f, write.key).trim_end()
        );
    }
    text
}

pub(super) fn html(results: &Summary, explored: &Explored, timeline: &Timeline<'_>) -> String {
    let (faults, mark) = match results.errors {
        true => ("Disk errors", "<b>       ---- error ----</b>\n"),
        false => ("Power failures", "<b>       ---- crash ----</b>\n"),
    };
    let mut body = format!(
        "<main>\n<p>{faults} of {}</p>\n<h1>{}</h1>\n",
        Escaped(&results.system),
        Escaped(&results.headline)
    );
    let _ = writeln!(
        body,
        "<p>{} <a href=\"calls.txt\">All calls</a></p>",
        Escaped(results.coverage())
    );
    if results.findings.is_empty() {
        body += &ordeal_report::checklist_html(&results.checklist);
    }
    for situation in &results.by_situation {
        let _ = writeln!(body, "<p>{}</p>", Escaped(situation.to_string()));
    }
    for note in &results.notes {
        let _ = writeln!(body, "<p>Note: {}.</p>", prose(note));
    }
    for ((number, finding), group) in (1..).zip(&results.findings).zip(&explored.findings) {
        let own = group.own_timeline(timeline);
        let timeline = own.as_ref().unwrap_or(timeline);
        let _ = writeln!(body, "<section><h2>{number}. {}</h2>", prose(&finding.cause));
        let _ = writeln!(body, "<p>{}</p>", prose(&finding.facts().join(" ")));
        if !finding.code.is_empty() {
            let _ = writeln!(
                body,
                "<pre class=\"calls\">{}</pre>",
                Escaped(finding.code.join("\n"))
            );
        }
        let shown = shown(timeline, finding);
        if !results.errors {
            body += &drawing(timeline, finding, &shown);
            body += "<p>Circles are changes, red if they are lost. Squares are syncs, and triangles acknowledgements. The line is \
                 the crash, and the lost changes are not durable within the shaded window.</p>\n";
        }
        body += "<pre class=\"calls\">";
        for (place, number) in shown.iter().enumerate() {
            let gap = if place > 0 && shown[place - 1] + 1 < *number {
                "    …\n"
            } else {
                ""
            };
            let tag = if is_lost(timeline, finding, *number) {
                "b"
            } else {
                "span"
            };
            let crash = if *number == finding.call { mark } else { "" };
            let _ = write!(
                body,
                "{gap}<{tag}>{}</{tag}>{crash}",
                Escaped(lines(timeline, *number))
            );
        }
        let _ = writeln!(
            body,
            "</pre>\n<p>Check a fix with <code>{}</code>, or open this state with <code>{}</code>. \
             <a href=\"findings/{number}/store.log\">The store's log</a></p>{}</section>",
            Escaped(finding.command("replay")),
            Escaped(finding.command("crash --replay")),
            trial_link(number, finding)
        );
    }
    for (number, finding) in (1..).zip(&results.findings).filter(|(_, it)| !it.has_state()) {
        let _ = writeln!(
            body,
            "<section><h2>{number}. {}</h2>\n<p>{}</p>{}</section>",
            prose(&finding.cause),
            prose(&finding.facts().join(" ")),
            trial_link(number, finding)
        );
    }
    let policy = "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'; img-src data:\">\n";
    document(
        &format!("{}: {}", results.system, faults.to_lowercase()),
        &format!("{STYLE}{OWN_STYLE}"),
        policy,
        &(body + "</main>\n"),
    )
}

fn trial_link(number: usize, finding: &FindingResult) -> String {
    let link =
        |_| format!("<p><a href=\"findings/{number}/{TRIAL}/report.html\">The run that shows it</a></p>");
    finding.trial.as_ref().map(link).unwrap_or_default()
}

/// Text in which backticks mark code.
fn prose(text: &str) -> String {
    let part = |(place, part)| {
        if place % 2 == 1 {
            format!("<code>{}</code>", Escaped(part))
        } else {
            Escaped(part).to_string()
        }
    };
    text.split('`').enumerate().map(part).collect()
}

fn lost_files(finding: &FindingResult) -> impl Iterator<Item = &LostFile> {
    finding.files.iter().filter(|file| file.lost != Lost::Nothing)
}

/// From the first lost call to the call that makes it durable.
fn window(timeline: &Timeline<'_>, finding: &FindingResult) -> RangeInclusive<usize> {
    let first = lost_files(finding).map(|file| file.first_call).min();
    first.unwrap_or(finding.call)
        ..=finding
            .durable_at
            .or(first.map(|_| timeline.calls.len()))
            .unwrap_or(finding.call)
}

/// The calls around the start of the window, the crash and the end of the window.
fn shown(timeline: &Timeline<'_>, finding: &FindingResult) -> Vec<usize> {
    let window = window(timeline, finding);
    let is_near = |number: &usize| {
        let is_within = number + MARGIN >= *window.start() && *number <= window.end() + MARGIN;
        is_within
            && (number.abs_diff(finding.call) <= ENDS
                || [window.start(), window.end()]
                    .iter()
                    .any(|end| number.abs_diff(**end) <= MARGIN))
    };
    (1..=timeline.calls.len()).filter(is_near).collect()
}

fn is_lost(timeline: &Timeline<'_>, finding: &FindingResult, number: usize) -> bool {
    let (node, call) = &timeline.calls[number - 1];
    lost_files(finding).any(|file| {
        let first = timeline.call(file.first_call);
        let is_later_write = first.verb == "write" && call.verb == "write" && call.inode == first.inode;
        file.node == node + 1
            && (number == file.first_call
                || is_later_write && (file.first_call..=finding.call).contains(&number))
    })
}

/// A lane for each file and one for the client, with the calls from left to right.
fn drawing(timeline: &Timeline<'_>, finding: &FindingResult, shown: &[usize]) -> String {
    let step = (WIDTH - LABELS) / (shown.len() + 1);
    let x = |number: usize| LABELS + step * shown.partition_point(|other| *other <= number);
    let mut lanes = vec!["client".to_owned()];
    let mut marks = String::new();
    for number in shown.iter().copied() {
        let (node, call) = &timeline.calls[number - 1];
        let path = if call.path.is_empty() {
            "(the whole disk)"
        } else {
            &call.path
        };
        let label = if timeline.nodes() > 1 {
            format!("n{} {path}", node + 1)
        } else {
            path.to_owned()
        };
        let lane = lanes
            .iter()
            .position(|lane| *lane == label)
            .unwrap_or(lanes.len());
        lanes.extend((lane == lanes.len()).then_some(label));
        let (x, y) = (x(number), lane * LANE + LANE / 2);
        let title = format!("<title>{number}: {}</title>", Escaped(describe(call)));
        let class = if is_lost(timeline, finding, number) {
            "lost"
        } else {
            "change"
        };
        marks += &if call.is_sync {
            format!(
                "<rect class=\"sync\" x=\"{}\" y=\"{}\" width=\"8\" height=\"8\">{title}</rect>",
                x - 4,
                y - 4
            )
        } else {
            format!("<circle class=\"{class}\" cx=\"{x}\" cy=\"{y}\" r=\"4\">{title}</circle>")
        };
        if timeline.is_acknowledged(number) {
            let _ = write!(
                marks,
                "<path class=\"ack\" d=\"M{} 8l5 10h-10z\"><title>acknowledged</title></path>",
                x + step / 3
            );
        }
    }
    let (window, height, crash) = (
        window(timeline, finding),
        lanes.len() * LANE,
        x(finding.call) + step * 2 / 3,
    );
    let (from, to) = (x(*window.start()), x(*window.end()).max(crash));
    let mut svg = format!(
        "<svg class=\"calls\" role=\"img\" aria-label=\"The calls around the crash\" viewBox=\"0 0 {WIDTH} {}\">\
         <rect class=\"window\" x=\"{from}\" width=\"{}\" height=\"{height}\"/>",
        height + LANE,
        to - from
    );
    for (lane, label) in lanes.iter().enumerate() {
        let (y, excess) = (lane * LANE + LANE / 2, label.chars().count().saturating_sub(34));
        let label = String::from_iter(label.chars().skip(excess));
        let _ = write!(
            svg,
            "<text y=\"{}\">{}</text><line x1=\"{LABELS}\" x2=\"{WIDTH}\" y1=\"{y}\" y2=\"{y}\"/>",
            y + 4,
            Escaped(label)
        );
    }
    format!(
        "{svg}{marks}<line class=\"crash\" x1=\"{crash}\" x2=\"{crash}\" y2=\"{height}\"/>\
         <text x=\"{crash}\" y=\"{}\" text-anchor=\"end\">crash after call {}</text></svg>\n",
        height + 16,
        finding.call
    )
}
