//! The page's proof section: one picture of the failure, with the counterexample in detail folded below it.

use std::fmt::Write;

use checker::history::Nanos;
use checker::{Anomaly, Asked, Counterexample, CycleEdge};
use ordeal_judge::consistency::Consistency;

use super::counterexample::{Look, ProofOperation, counterexample, reach};
use super::details::Details;
use super::escape::{Escaped, shortened};
use super::node_lanes::node_lanes;
use super::onset::OnsetDetails;
use super::scale::{duration, seconds};
use super::{ReportInput, count, lanes, verdict};

/// How much is shown before a fault that is blamed for a failure, in nanoseconds.
const BEFORE_FAULT_NS: u64 = 500_000_000;

/// The picture of the failure; empty for a run that has none.
pub(super) fn section(input: &ReportInput<'_>, details: &Details, operations: &[ProofOperation]) -> String {
    let diagnosis = details.diagnosis.as_ref();
    let Some((mut from, to)) = reach(operations).or(diagnosis.map(|diagnosis| diagnosis.failure)) else {
        return String::new();
    };
    if let Some(fault) = diagnosis.and_then(|diagnosis| diagnosis.fault.as_ref()) {
        from = from.min(Nanos(fault.from_ns.saturating_sub(BEFORE_FAULT_NS)));
    }
    if let Some(onset) = &details.onset {
        from = from.min(Nanos(onset.interval.from_ns));
    }
    let nodes = node_lanes(input, details, (from, to));
    if operations.is_empty() && nodes.is_empty() {
        return String::new();
    }
    let found = counterexample(input);
    let checked = found.map(super::counterexample::operations).unwrap_or_default();
    let is_drawn = checked
        .iter()
        .map(|it| it.id)
        .eq(operations.iter().map(|it| it.id));
    let mut edges = found
        .filter(|_| is_drawn)
        .map(|found| found.cycle.clone())
        .unwrap_or_default();
    let example = diagnosis.and_then(|diagnosis| diagnosis.example.as_ref());
    let question = input.analysis.map(|analysis| analysis.question);
    if example.is_some() || question == Some(Asked::Linearizable) {
        edges.extend(arrows_to_reads(operations, &edges));
    } else if matches!(
        Consistency::of(input.history.header()),
        Ok(Consistency::Sequential | Consistency::Sessions(_))
    ) {
        edges.extend(process_arrows(operations));
    }
    let mut html =
        String::from("<section id=\"proof\"><h2>The failure</h2>\n<div class=\"drawing scroll\">\n");
    html.push_str(&lanes::draw(operations, &edges, &nodes, (from, to)));
    html.push_str("</div>\n<ul class=\"legend\">");
    let has = |look: Look| operations.iter().any(|operation| operation.look == look);
    let legend = [
        (
            has(Look::Effect),
            "<i class=\"swatch effect\"></i>took effect within its bar",
        ),
        (
            has(Look::Observation),
            "<i class=\"swatch observation\"></i>observed the state",
        ),
        (
            has(Look::Unknown),
            "<i class=\"swatch open\"></i>outcome unknown: may take effect any time after it began, or never",
        ),
        (
            operations.iter().any(|operation| operation.weakened),
            "<i class=\"swatch weakened\"></i>the violation holds whether or not it took effect",
        ),
        (!edges.is_empty(), "<i class=\"stroke edge\"></i>must come before"),
        (
            true,
            "<span class=\"muted\">order is exact; gaps are compressed, with their lengths below</span>",
        ),
    ];
    for (_, entry) in legend.iter().filter(|entry| entry.0) {
        let _ = write!(html, "<li>{entry}</li>");
    }
    html.push_str("</ul>\n");
    html.extend(details.onset.iter().map(OnsetDetails::html));
    if let Some(found) = found {
        let _ = writeln!(
            html,
            "<details><summary>The checker's counterexample in detail</summary>\n<p>{}.</p>\n<p>{}</p>\n{}{}</details>",
            Escaped(&found.sentence),
            Escaped(proof_text(found)),
            proof_table(&checked, details, is_drawn),
            cycle(found, &checked)
        );
    }
    html.push_str("</section>\n");
    html
}

fn arrow(from: &ProofOperation, to: &ProofOperation, because: &str) -> CycleEdge {
    CycleEdge {
        from: from.id,
        to: to.id,
        because: because.to_owned(),
        relation: None,
    }
}

/// The arrows of real time into the reads that no edge reaches, each from the last write before it, if there is one.
fn arrows_to_reads(operations: &[ProofOperation], edges: &[CycleEdge]) -> Vec<CycleEdge> {
    let needed = || {
        operations
            .iter()
            .filter(|it| !it.weakened && it.completed.is_some())
    };
    let last = needed().next_back().map(|last| last.id);
    let reads = needed().filter(|it| it.look == Look::Observation || Some(it.id) == last);
    reads
        .filter(|read| edges.iter().all(|edge| edge.to != read.id))
        .filter_map(|read| {
            let earlier = needed().filter(|it| it.completed < Some(read.invoked));
            let from = earlier.max_by_key(|it| (it.look == Look::Effect, it.completed))?;
            Some(arrow(from, read, "it completed before the other began"))
        })
        .collect()
}

/// The arrows from each completed operation to the next one of its process.
fn process_arrows(operations: &[ProofOperation]) -> impl Iterator<Item = CycleEdge> {
    operations.iter().enumerate().filter_map(|(at, to)| {
        let from = operations[..at]
            .iter()
            .rfind(|it| it.process == to.process && it.completed.is_some())?;
        Some(arrow(from, to, "one process ran them in this order"))
    })
}

fn proof_text(found: &Counterexample) -> String {
    if matches!(
        found.anomaly,
        Anomaly::Broker(_) | Anomaly::Invariant | Anomaly::Isolation(_)
    ) {
        return "These are the operations that the explanation names. It was checked against the whole history.".to_owned();
    }
    let mut text = String::from(if found.minimal {
        "This counterexample is minimal: without any one of these operations, the rest would be valid. An operation that is marked as not needed is only context."
    } else {
        "These operations contradict each other. A smaller counterexample may exist."
    });
    let left_out = found.dropped + found.weakened;
    if left_out > 0 {
        let on_key = found
            .key
            .as_ref()
            .map_or_else(String::new, |key| format!(" on key {key}"));
        let _ = write!(
            text,
            " {} other operations{on_key} are omitted; the violation holds whether or not they took effect.",
            count(left_out as u64),
        );
    }
    let _ = write!(text, " The initial value was {}.", found.init);
    text
}

fn proof_table(operations: &[ProofOperation], details: &Details, is_drawn: bool) -> String {
    let mut html = String::from(
        "<div class=\"scroll\"><table><thead><tr><th class=\"n\">#</th><th>process</th><th>node</th><th>operation</th>\
         <th class=\"n\">from</th><th class=\"n\">to</th><th class=\"n\">took</th><th>outcome</th><th class=\"n\">event</th></tr></thead><tbody>\n",
    );
    for (at, operation) in operations.iter().enumerate() {
        let to = operation
            .completed
            .map_or("–".to_owned(), |to| format!("{} s", seconds(to.0, 6)));
        let took = operation
            .completed
            .map_or("–".to_owned(), |to| duration(to.0 - operation.invoked.0));
        let _ = writeln!(
            html,
            "<tr{link}><td class=\"n\">{number}</td><td>{process}</td><td>{node}</td><td class=\"mono\">{said}{response}</td>\
             <td class=\"n\">{from} s</td><td class=\"n\">{to}</td><td class=\"n\">{took}</td><td>{ending}{weakened}</td><td class=\"n\">{index}</td></tr>",
            link = if is_drawn {
                format!(" data-op=\"{}\"", at + 1)
            } else {
                String::new()
            },
            number = at + 1,
            process = operation.process,
            node = Escaped(operation.node.as_deref().unwrap_or("–")),
            said = Escaped(shortened(&operation.said, 400)),
            from = seconds(operation.invoked.0, 6),
            response = verdict::response(details.exhibits.response(operation).as_deref()),
            ending = operation.ending(),
            weakened = if operation.weakened { ", not needed" } else { "" },
            index = operation.index,
        );
    }
    html.push_str("</tbody></table></div>\n");
    html
}

/// The steps of the cycle, and where the search got stuck, in words.
fn cycle(found: &Counterexample, operations: &[ProofOperation]) -> String {
    let mut html = String::new();
    let number = |id| {
        operations
            .iter()
            .position(|operation| operation.id == id)
            .map(|at| at + 1)
    };
    if !found.cycle.is_empty() {
        html.push_str("<h3>The cycle: each must come before the next</h3>\n<ol>");
        for edge in &found.cycle {
            let name = |id| number(id).map_or("an omitted operation".to_owned(), |n| format!("{n}"));
            let _ = write!(
                html,
                "<li>{} before {}: {}</li>",
                name(edge.from),
                name(edge.to),
                Escaped(&edge.because)
            );
        }
        html.push_str("</ol>\n");
    }
    if !found.stuck.is_empty() {
        html.push_str("<h3>Where the search got stuck</h3>\n<ul>");
        for line in &found.stuck {
            let _ = write!(html, "<li>{}</li>", Escaped(line));
        }
        html.push_str("</ul>\n");
    }
    html
}

#[cfg(test)]
mod tests {
    use checker::generate::{Bug, Simulation, Values, seeds};

    use super::super::samples;

    #[test]
    fn every_stale_read_is_reached_by_an_arrow() {
        let mut outside_cycle = 0;
        for seed in seeds(1, 100) {
            let simulation = Simulation {
                seed,
                operations: 40,
                values: Values::Distinct,
                unknown: 0.1,
                bug: Bug::StaleReads(0.2),
                ..Simulation::default()
            };
            let analysis = checker::check(&simulation.history().expect("a history"), &Default::default());
            let found = match analysis.expect("checked").verdict {
                checker::Verdict::Illegal(found) if found.anomaly == checker::Anomaly::StaleRead => found,
                _ => continue,
            };
            let operations = super::super::counterexample::operations(&found);
            let read = operations
                .iter()
                .find(|it| it.completed == Some(found.prefix.last_time))
                .expect("the read");
            if found.cycle.iter().all(|edge| edge.to != read.id) {
                let arrows = super::arrows_to_reads(&operations, &found.cycle);
                assert!(
                    arrows.iter().any(|arrow| arrow.to == read.id),
                    "seed {seed}: {}",
                    found.sentence
                );
                outside_cycle += 1;
            }
        }
        assert!(outside_cycle > 0);
    }

    #[test]
    fn stale_read_without_a_cycle_gets_an_arrow() {
        let sample = samples::invalid(600);
        let mut input = sample.input();
        let mut analysis = input.analysis.expect("an analysis").clone();
        let checker::Verdict::Illegal(found) = &mut analysis.verdict else {
            panic!("the sample is invalid")
        };
        found.cycle.clear();
        let operations = super::super::counterexample::operations(found);
        let arrows = super::arrows_to_reads(&operations, &[]);
        assert!(
            arrows
                .iter()
                .any(|arrow| (arrow.from, arrow.to) == (operations[2].id, operations[3].id))
        );
        input.analysis = Some(&analysis);
        assert_eq!(
            samples::html(&input).matches("<path class=\"edge\"").count(),
            arrows.len()
        );
    }
}
