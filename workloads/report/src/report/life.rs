//! The life of a missed write: a few lines for the verdict, and a picture with one lane for each node.

use std::fmt::Write;

use checker::history::Nanos;
use ordeal_model::traffic::DIAGRAM;

use super::escape::{Escaped, shortened};
use super::exhibits::Captured;
use super::scale::seconds;
use super::{Details, ReportInput};
use crate::explain::life::{Event, EventKind, Life};

pub(super) const LABEL: &str = "Life of the write";
/// The maximum number of lines about nodes in the verdict's section on the write's life. The section has at most ten
/// lines, because five other items take one each: the heading, the story, the write's acknowledgement, the list of new
/// leaders, and the read that missed the write.
const NODE_LINES: usize = 5;
/// The most events in one line. The first and the last ones are listed.
const MOST_LISTED: usize = 6;
/// The most rows of the picture. The first and the last ones are drawn.
const MOST_ROWS: usize = 60;
const ROW: usize = 22;
const LANE: usize = 44;
/// The width of the column of times.
const TIMES: usize = 80;
/// The usual width of a character.
const CHARACTER: usize = 7;

fn life(details: &Details) -> Option<&Life> {
    details.diagnosis.as_ref()?.life.as_ref()
}

/// Whether the verdict has a timeline, which marks the changes of leader and shows which files mattered.
pub(super) fn has_timeline(details: &Details) -> bool {
    life(details).is_some_and(|it| !it.events.is_empty())
}

/// The lines below [`LABEL`].
pub(super) fn lines(input: &ReportInput<'_>, details: &Details) -> Vec<String> {
    life(details).map_or_else(Vec::new, |it| lines_of(it, &input.history.header().nodes))
}

fn lines_of(life: &Life, nodes: &[String]) -> Vec<String> {
    use EventKind::*;
    let of_kind = |kind| life.events.iter().filter(move |it| it.kind == kind);
    let of_node = |node: &String| {
        let own = life.events.iter().filter(|it| it.node == *node);
        let own = own.filter(|it| !matches!(it.kind, Acknowledged | Leader | Missed));
        let own =
            Vec::from_iter(own.map(|it| format!("{} at {}", shortened(&it.text, 120), Nanos(it.at_ns))));
        (!own.is_empty()).then(|| format!("{node} {}", listed(own)))
    };
    let mut by_node = Vec::from_iter(nodes.iter().filter_map(of_node));
    if by_node.len() > NODE_LINES {
        let more = by_node.drain(NODE_LINES - 1..).count();
        by_node.push(format!("{more} more nodes, which results.json has"));
    }
    let dated = |it: &Event| format!("at {}, {} {}", Nanos(it.at_ns), it.node, it.text);
    let leaders = Vec::from_iter(of_kind(Leader).map(|it| format!("{} by {}", it.node, Nanos(it.at_ns))));
    std::iter::once(life.sentence.clone())
        .chain(by_node)
        .chain(of_kind(Acknowledged).map(dated))
        .chain((!leaders.is_empty()).then(|| format!("new leaders: {}", listed(leaders))))
        .chain(of_kind(Missed).map(dated))
        .collect()
}

fn listed(mut items: Vec<String>) -> String {
    if items.len() > MOST_LISTED {
        let omitted = MOST_LISTED / 2..items.len() - (MOST_LISTED / 2 - 1);
        items.splice(omitted.clone(), [format!("({} more)", omitted.len())]);
    }
    items.join(", ")
}

/// The report's section, or nothing. Time runs downwards, with one row for each event.
pub(super) fn section(input: &ReportInput<'_>, details: &Details) -> String {
    let Some(life) = life(details).filter(|it| !it.events.is_empty()) else {
        return String::new();
    };
    let has_messages = matches!(details.exhibits.traffic, Captured::Drawn(_));
    let advice = match has_messages {
        true => " Click a row to see the messages at that time.",
        false => "",
    };
    format!(
        "<section id=\"life\"><h2>The life of the write</h2>\n\
         <p>A lane is thick while its node has a copy in a file, and dark once that is synced.{advice}</p>\n\
         <div class=\"drawing scroll\">\n{}</div>\n</section>\n",
        picture(life, &input.history.header().nodes, has_messages)
    )
}

fn picture(life: &Life, nodes: &[String], has_messages: bool) -> String {
    let omitted = MOST_ROWS / 2..life.events.len().saturating_sub(MOST_ROWS / 2);
    let centre = |lane: usize| TIMES + lane * LANE + LANE / 2;
    let left = TIMES + nodes.len() * LANE;
    let (mut lanes, mut rows, mut y, mut longest) = (String::new(), String::new(), ROW + ROW / 2, 0);
    let mut states = vec!["empty"; nodes.len()];
    for (lane, node) in nodes.iter().enumerate() {
        let (x, node) = (centre(lane), Escaped(node));
        let _ = writeln!(lanes, "<text class=\"name\" x=\"{x}\" y=\"14\">{node}</text>");
    }
    for (place, event) in life.events.iter().enumerate() {
        let Some(lane) = nodes.iter().position(|it| *it == event.node) else {
            continue;
        };
        states[lane] = match event.kind {
            EventKind::Wrote => "written",
            EventKind::Synced => "synced",
            EventKind::Lost | EventKind::Vanished => "empty",
            _ => states[lane],
        };
        if place == omitted.start && !omitted.is_empty() {
            let more = omitted.len();
            let _ = writeln!(
                rows,
                "<text x=\"{left}\" y=\"{y}\" dy=\"4\">{more} more events are in results.json</text>"
            );
        } else if omitted.contains(&place) {
            continue;
        } else {
            let link = life.value.filter(|_| has_messages);
            rows += &row(event, (centre(lane), y), left, link);
            longest = longest.max(shortened(&event.text, 160).chars().count() + event.node.len());
        }
        for (lane, state) in states.iter().enumerate() {
            let _ = writeln!(
                lanes,
                "<path class=\"{state}\" d=\"M{} {y}v{ROW}\"/>",
                centre(lane)
            );
        }
        y += ROW;
    }
    let width = left + (longest + 2) * CHARACTER;
    format!(
        "<svg class=\"life\" width=\"{width}\" height=\"{y}\" viewBox=\"0 0 {width} {y}\" role=\"group\" \
         aria-label=\"The copies of the value at each node\">\n{lanes}{rows}</svg>\n"
    )
}

/// Draws one event as a row of the SVG picture. If `value` is given, the row links to the messages that contain that
/// value in the traffic diagram.
fn row(event: &Event, (x, y): (usize, usize), left: usize, value: Option<i64>) -> String {
    let class = match event.kind {
        EventKind::Lost | EventKind::Missed => "loss",
        EventKind::Acknowledged => "promise",
        EventKind::Leader => "leader",
        _ => "step",
    };
    let (time, node) = (seconds(event.at_ns, 4), Escaped(&event.node));
    let row = format!(
        "<g class=\"{class}\"><text y=\"{y}\" dy=\"4\">{time} s</text><circle cx=\"{x}\" cy=\"{y}\" r=\"5\"/>\
         <text x=\"{left}\" y=\"{y}\" dy=\"4\">{node} {}</text></g>",
        Escaped(shortened(&event.text, 160))
    );
    match value {
        Some(value) => format!("<a href=\"{DIAGRAM}#at={time}&amp;search={value}\">{row}</a>\n"),
        None => row + "\n",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A life in which each of nine nodes has many events of every kind, apart from the acknowledgement and the read.
    fn long_life() -> (Life, Vec<String>) {
        use EventKind::*;
        let nodes = Vec::from_iter((1..=9).map(|it| format!("n{it}")));
        let kinds = [Received, Wrote, Synced, Leader, Lost].repeat(40);
        let event = |(at_ns, kind): (u64, EventKind)| Event {
            at_ns,
            node: nodes[at_ns as usize % 9].clone(),
            kind,
            text: format!("<b>{kind:?}"),
        };
        let life = Life {
            value: Some(1_234_567),
            events: (0..)
                .zip([&[Acknowledged], &kinds[..], &[Missed]].concat())
                .map(event)
                .collect(),
            ..Life::default()
        };
        (life, nodes)
    }

    #[test]
    fn long_life_takes_nine_lines_below_its_label() {
        let (life, nodes) = long_life();
        let lines = lines_of(&life, &nodes);
        assert_eq!(lines.len(), 9, "{lines:#?}");
        assert!(
            lines[5].starts_with("5 more nodes") && lines[8].ends_with("Missed"),
            "{lines:#?}"
        );
        assert!(lines.iter().all(|it| it.len() < 200), "{lines:#?}");
    }

    #[test]
    fn picture_is_bounded_escapes_file_names_and_links_only_to_existing_messages() {
        let (life, nodes) = long_life();
        let svg = picture(&life, &nodes, true);
        assert_eq!(svg.matches("&amp;search=1234567").count(), MOST_ROWS);
        assert!(svg.contains("142 more events") && svg.contains("&lt;b&gt;Missed") && !svg.contains("<b>"));
        assert!(!picture(&life, &nodes, false).contains("href"));
    }
}
