//! The picture of a failure: a row for each operation of the counterexample, then a lane for each node.
//!
//! The operations of a proof may be seconds apart and last microseconds, so on a linear axis they would be hairlines.
//! Instead, each gap between two neighbouring moments is drawn in proportion to the logarithm of its length, and
//! labelled with that length. The order of events, which is all that a proof depends on, is exact.
//!
//! The operations' labels are in the left margin and arrows stay between their bars, so no arrow crosses a label.

use std::fmt::Write;

use checker::CycleEdge;
use checker::history::{Nanos, OpId};

use super::counterexample::{Look, ProofOperation};
use super::escape::{Escaped, shortened};
use super::node_lanes::{Mark, NodeLane};
use super::scale::{duration, seconds};

/// Room for the names of the lanes and the labels of the operations.
const MARGIN_LEFT: f64 = 330.0;
/// The x coordinate of an operation's label, and its maximum number of characters.
const LABEL_LEFT: f64 = 104.0;
const LONGEST_LABEL: usize = 26;
/// The padding at each end of the axis.
const INSET: f64 = 14.0;
/// The minimum width of the axis.
const NARROWEST: f64 = 670.0;
/// The minimum width of the axis for each moment on it.
const PER_MOMENT: f64 = 8.0;
/// The heights of an operation's row and bar, and of a row in a node's lane.
const ROW: f64 = 34.0;
const BAR: f64 = 16.0;
const STRIP: f64 = 18.0;
/// The width of one character in a mark's label.
const CHARACTER: f64 = 6.0;

/// The time axis: moments and their x coordinates.
struct Axis {
    moments: Vec<u64>,
    places: Vec<f64>,
}

impl Axis {
    fn new(mut moments: Vec<u64>) -> Self {
        moments.sort_unstable();
        moments.dedup();
        let gap = |pair: &[u64]| 1.0 + (1.0 + (pair[1] - pair[0]) as f64 / 50_000.0).log10();
        let width = NARROWEST.max(PER_MOMENT * moments.len() as f64);
        let scale = width / moments.windows(2).map(gap).sum::<f64>();
        let mut places = vec![MARGIN_LEFT + INSET];
        for pair in moments.windows(2) {
            places.push(places[places.len() - 1] + gap(pair) * scale);
        }
        Self { moments, places }
    }

    /// The x coordinate of one of the axis's moments. Earlier and later times map to its ends.
    fn x(&self, time: u64) -> f64 {
        match self.moments.binary_search(&time) {
            Ok(at) => self.places[at],
            Err(0) => MARGIN_LEFT,
            Err(_) => self.right(),
        }
    }

    fn right(&self) -> f64 {
        self.places[self.places.len() - 1].max(MARGIN_LEFT + NARROWEST) + INSET
    }
}

/// Draws the interval `window` as an `<svg>` element. `operations` are in order of invocation; edges refer to them by
/// id.
pub(super) fn draw(
    operations: &[ProofOperation],
    edges: &[CycleEdge],
    nodes: &[NodeLane],
    window: (Nanos, Nanos),
) -> String {
    let ends = operations
        .iter()
        .flat_map(|operation| [Some(operation.invoked), operation.completed]);
    let mut times: Vec<u64> = ends
        .flatten()
        .chain([window.0, window.1])
        .map(|time| time.0)
        .collect();
    times.sort_unstable();
    times.dedup();
    let marks = nodes
        .iter()
        .flat_map(|lane| &lane.marks)
        .flat_map(|mark| [mark.from, mark.to]);
    let marks = marks.filter(|time| (window.0..=window.1).contains(time));
    let axis = Axis::new(marks.map(|time| time.0).chain(times.iter().copied()).collect());

    // Group the rows by client.
    let mut rows: Vec<&ProofOperation> = operations.iter().collect();
    rows.sort_by_key(|row| operations.iter().position(|first| first.process == row.process));
    let middle = |id: OpId| ROW * (rows.iter().position(|row| row.id == id).unwrap_or(0) as f64 + 0.5);
    let mut body = String::new();
    for (number, operation) in (1..).zip(operations) {
        draw_operation(&mut body, operation, number, &axis, middle(operation.id));
    }
    draw_edges(&mut body, edges, operations, &axis, middle);
    let mut bottom = ROW * operations.len() as f64;
    for lane in nodes {
        bottom = draw_node(&mut body, lane, &axis, bottom);
    }

    let (width, height) = (axis.right() + 30.0, bottom + 40.0);
    let mut svg = format!(
        "<svg class=\"lanes\" viewBox=\"0 0 {width:.0} {height:.0}\" width=\"{width:.0}\" height=\"{height:.0}\" \
         role=\"group\" aria-label=\"The clients and the nodes around the failure\">\n\
         <defs><marker id=\"tip\" viewBox=\"0 0 8 8\" refX=\"7\" refY=\"4\" markerWidth=\"7\" markerHeight=\"7\" \
         orient=\"auto-start-reverse\"><path class=\"tip\" d=\"M0 0 8 4 0 8z\"/></marker></defs>\n"
    );
    // If there are no operations, label the times of the marks in the nodes' lanes instead.
    let times = if operations.is_empty() {
        &axis.moments
    } else {
        &times
    };
    draw_times(&mut svg, times, &axis, bottom);
    svg + &body + "</svg>\n"
}

/// Draws a node's lane from `top` down, with as many rows as keep its labels apart. Returns its bottom.
fn draw_node(svg: &mut String, lane: &NodeLane, axis: &Axis, top: f64) -> f64 {
    let _ = writeln!(
        svg,
        "<line class=\"lane\" x1=\"0\" x2=\"{:.1}\" y1=\"{top:.0}\" y2=\"{top:.0}\"/>\
         <text class=\"name\" x=\"4\" y=\"{:.0}\">{}</text>",
        axis.right(),
        top + 17.0,
        Escaped(shortened(&lane.name, 12)),
    );
    // For each row, the kind of its marks and the x coordinate where the last one ends.
    let mut rows: Vec<(&str, f64)> = Vec::new();
    for mark in &lane.marks {
        let kind = mark.class.split(' ').next().unwrap_or_default();
        let left = axis.x(mark.from.0);
        let right = axis.x(mark.to.0).max(left + 3.0);
        // A label starts in its bar if there is more room on that side, and otherwise ends before the bar.
        let (before, after) = (left - MARGIN_LEFT - 4.0, axis.right() - left - 6.0);
        let wanted = mark.label.chars().count() as f64 * CHARACTER;
        let is_after = after >= wanted.min(before) || kind == "state";
        let room = if is_after { after } else { before };
        let mut label = shortened(&mark.label, ((room / CHARACTER) as usize).max(2));
        // Roles share one row, so a short one gets no label and is identified by its colour.
        if kind == "state" && wanted + 8.0 > right - left {
            label.clear();
        }
        let length = label.chars().count() as f64 * CHARACTER;
        let x = if is_after { left + 6.0 } else { left - 4.0 - length };
        let (start, end) = (left.min(x), right.max(x + length));
        let fits = |(other, end): &(&str, f64)| *other == kind && (kind == "state" || *end <= start);
        let row = rows.iter().position(fits).unwrap_or(rows.len());
        let y = top + 5.0 + STRIP * row as f64;
        if row == rows.len() {
            if rows.iter().all(|(other, _)| *other != kind) {
                let name = if kind == "state" { "role" } else { kind };
                let _ = write!(
                    svg,
                    "<text class=\"muted\" x=\"{LABEL_LEFT}\" y=\"{:.0}\">{name}</text>",
                    y + 12.0
                );
            }
            rows.push((kind, end));
        }
        rows[row].1 = end;
        draw_mark(svg, mark, (left, right), (x, y), &label);
    }
    top + 8.0 + STRIP * rows.len() as f64
}

fn draw_mark(svg: &mut String, mark: &Mark, (left, right): (f64, f64), (x, y): (f64, f64), label: &str) {
    let _ = writeln!(
        svg,
        "<g class=\"mark {class}\"><title>{from}: {title}</title>\
         <rect class=\"bar\" x=\"{left:.1}\" y=\"{y:.0}\" width=\"{width:.1}\" height=\"{BAR}\" rx=\"2\"/>\
         <text x=\"{x:.1}\" y=\"{text_y:.0}\">{label}</text></g>",
        class = mark.class,
        from = mark.from,
        title = Escaped(shortened(&mark.title, 400)),
        width = right - left,
        text_y = y + 12.0,
        label = Escaped(label),
    );
}

/// Draws the axis, labelled with these moments and the distances between them.
fn draw_times(svg: &mut String, times: &[u64], axis: &Axis, bottom: f64) {
    let closest = times
        .windows(2)
        .map(|pair| pair[1] - pair[0])
        .min()
        .unwrap_or(u64::MAX);
    let digits = if closest >= 1_000_000 || times.len() > 12 {
        3
    } else {
        6
    };
    let mut free = f64::MIN;
    for time in times {
        let x = axis.x(*time);
        let _ = write!(
            svg,
            "<line class=\"moment\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"0\" y2=\"{bottom:.0}\"/>"
        );
        let text = format!("{} s", seconds(*time, digits));
        let half = text.len() as f64 * 3.2;
        if x - half > free {
            let _ = write!(
                svg,
                "<text class=\"tick\" x=\"{x:.1}\" y=\"{:.0}\">{text}</text>",
                bottom + 16.0
            );
            free = x + half + 10.0;
        }
    }
    svg.push('\n');
    for pair in times.windows(2) {
        let (left, right) = (axis.x(pair[0]), axis.x(pair[1]));
        let text = duration(pair[1] - pair[0]);
        if right - left > text.chars().count() as f64 * 6.2 + 14.0 {
            let y = bottom + 30.0;
            let _ = writeln!(
                svg,
                "<path class=\"distance\" d=\"M{:.1} {y:.0}H{:.1}\"/><text class=\"distance\" x=\"{:.1}\" y=\"{:.0}\">{text}</text>",
                left + 3.0,
                right - 3.0,
                (left + right) / 2.0,
                y + 4.0,
            );
        }
    }
}

fn draw_operation(svg: &mut String, operation: &ProofOperation, number: usize, axis: &Axis, middle: f64) {
    let left = axis.x(operation.invoked.0);
    let right = operation.completed.map_or(axis.right(), |at| axis.x(at.0));
    let look = match operation.look {
        Look::Effect => "effect",
        Look::Observation => "observation",
        Look::Unknown => "unknown",
    };
    let weakened = if operation.weakened { " weakened" } else { "" };
    let via = operation
        .node
        .as_deref()
        .map_or_else(String::new, |node| format!("via {}", shortened(node, 12)));
    let _ = writeln!(
        svg,
        "<line class=\"lane\" x1=\"{MARGIN_LEFT}\" x2=\"{end:.1}\" y1=\"{middle:.0}\" y2=\"{middle:.0}\"/>\
         <text class=\"name\" x=\"4\" y=\"{name_y:.0}\">process {process}</text>\
         <text class=\"muted\" x=\"4\" y=\"{via_y:.0}\">{via}</text>\
         <g class=\"op {look}{weakened}\" tabindex=\"0\" data-op=\"{number}\">\
         <title>{number}. process {process}: {said}, from {from}{to}</title>\
         <rect x=\"{left:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{BAR}\" rx=\"3\"/>\
         <text x=\"{LABEL_LEFT}\" y=\"{label_y:.0}\">{number} {label}</text></g>",
        end = axis.right(),
        name_y = middle - 2.0,
        via_y = middle + 11.0,
        via = Escaped(via),
        process = operation.process,
        said = Escaped(&operation.said),
        from = operation.invoked,
        to = (operation.completed).map_or(", outcome unknown".to_owned(), |to| format!(" to {to}")),
        y = middle - BAR / 2.0,
        width = (right - left).max(1.0),
        label_y = middle + 4.0,
        label = Escaped(shortened(&operation.said, LONGEST_LABEL)),
    );
}

/// Draws an arrow for each edge of the cycle.
fn draw_edges(
    svg: &mut String,
    edges: &[CycleEdge],
    operations: &[ProofOperation],
    axis: &Axis,
    middle: impl Fn(OpId) -> f64,
) {
    let find = |id: OpId| operations.iter().find(|operation| operation.id == id);
    let end = |operation: &ProofOperation| operation.completed.map_or(axis.right(), |at| axis.x(at.0));
    for edge in edges {
        let (Some(from), Some(to)) = (find(edge.from), find(edge.to)) else {
            continue;
        };
        let (y1, y2) = (middle(from.id), middle(to.id));
        let path = if from.completed.is_some_and(|done| done <= to.invoked) {
            // The first completed before the second was invoked: draw from its end to the second's start.
            let (x1, x2) = (end(from), axis.x(to.invoked.0));
            let reach = ((x2 - x1) / 2.0).clamp(INSET, 60.0);
            format!(
                "M{x1:.1} {y1:.1}C{:.1} {y1:.1} {:.1} {y2:.1} {x2:.1} {y2:.1}",
                x1 + reach,
                x2 - reach
            )
        } else {
            // They overlap, or the edge points back in time: connect the middles of the two bars.
            let inside = |operation: &ProofOperation| (axis.x(operation.invoked.0) + end(operation)) / 2.0;
            let side = if y2 < y1 { -BAR / 2.0 } else { BAR / 2.0 };
            let (x1, x2, y1, y2) = (inside(from), inside(to), y1 + side, y2 - side);
            let bend = (y2 - y1) / 2.0;
            format!(
                "M{x1:.1} {y1:.1}C{x1:.1} {:.1} {x2:.1} {:.1} {x2:.1} {y2:.1}",
                y1 + bend,
                y2 - bend
            )
        };
        let _ = writeln!(
            svg,
            "<path class=\"edge\" marker-end=\"url(#tip)\" d=\"{path}\"><title>{}</title></path>",
            Escaped(&edge.because),
        );
    }
}
