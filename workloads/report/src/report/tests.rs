//! Tests of the reports.

use checker::history::{Header, History, Nanos, OpId};
use checker::transactions::{AnomalyKind, Evidence, Shape};
use checker::{Anomaly, Counterexample, Verdict};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::counterexample::{Look, ProofOperation, reach};
use super::samples::{self, MS, Sample, html, junit, summary};
use super::{Brief, ReportInput, RunInfo, RunOutcome, lanes, plot};

fn each() -> [(Sample, RunOutcome); 4] {
    [
        (samples::valid(6000), RunOutcome::Valid),
        (samples::invalid(6000), RunOutcome::Invalid),
        (samples::unknown(), RunOutcome::Unknown),
        (samples::hostile(), RunOutcome::Invalid),
    ]
}

/// The text between two marks.
fn between<'a>(text: &'a str, from: &str, to: &str) -> &'a str {
    let start = text.find(from).unwrap_or_else(|| panic!("no {from} in {text}")) + from.len();
    let length = text[start..]
        .find(to)
        .unwrap_or_else(|| panic!("no {to} after {from}"));
    &text[start..start + length]
}

/// Asserts that elements are properly nested and attributes are quoted, as XML requires of `junit.xml` and the SVG
/// drawings.
fn assert_well_formed(xml: &str) {
    let mut open: Vec<&str> = Vec::new();
    let mut rest = xml;
    while let Some(at) = rest.find('<') {
        let (text, tag) = rest.split_at(at);
        assert!(!text.contains('>'), "a stray > in {text:?}");
        for (place, _) in text.match_indices('&') {
            let entity = text[place + 1..].split(';').next().unwrap_or_default();
            assert!(
                matches!(entity, "amp" | "lt" | "gt" | "quot" | "#39"),
                "not an entity: &{entity}"
            );
        }
        // A > may appear inside a quoted value.
        let mut quoted = false;
        let end = tag.find(|c| {
            quoted ^= c == '"';
            c == '>' && !quoted
        });
        let tag = &tag[1..end.expect("a tag ends")];
        assert_eq!(tag.matches('"').count() % 2, 0, "quotes in <{tag}>");
        assert!(!tag.contains('<'), "a < in <{tag}>");
        let name = tag
            .trim_start_matches('/')
            .split([' ', '/'])
            .next()
            .expect("a name");
        if let Some(closed) = tag.strip_prefix('/') {
            assert_eq!(open.pop(), Some(closed), "</{closed}> in {xml:.300}");
        } else if !tag.ends_with('/') && !tag.starts_with('?') {
            open.push(name);
        }
        rest = &rest[at + tag.len() + 2..];
    }
    assert!(open.is_empty(), "left open: {open:?}");
}

#[test]
fn the_verdict_and_its_reason_come_first() {
    for (sample, outcome) in each() {
        let input = sample.input();
        assert_eq!(input.outcome(), outcome);
        let page = html(&input);
        let main = page.split("<main").nth(1).expect("a main part");
        assert!(
            main.starts_with(" id=\"top\">\n<header class=\"verdict"),
            "{main:.80}"
        );
        let header = between(main, "<header", "</header>");
        let (class, word) = match outcome {
            RunOutcome::Valid => ("verdict valid", "✓ Valid"),
            RunOutcome::Invalid => ("verdict invalid", "✗ Invalid"),
            RunOutcome::Unknown => ("verdict unknown", "? Unknown"),
        };
        assert!(header.contains(class) && header.contains(word), "{header}");
    }
    let sample = samples::invalid(600);
    let page = html(&sample.input());
    assert_eq!(between(&page, "<h1>", "</h1>"), "Stale read on key 17");
    let header = between(&page, "<header", "</header>");
    assert!(header.contains("<small>not linearizable</small>"));
    assert_eq!(between(header, "<ol", "</ol>").matches("<li").count(), 4);
    assert!(header.contains(
        "<dt>Faults during the proof</dt><dd>partition n1, n3 | n2, n4, n5 (10.000 to 12.600 s)</dd>"
    ));
    assert!(header.contains("<dt>Explanation</dt><dd>process 33 read 4187 of key 17"));
    assert!(between(&page, "id=\"again\">", "<").contains("--seed 42"));
}

fn lines(sample: &Sample) -> Vec<String> {
    Brief::of(&sample.input()).lines()
}

fn found(sample: &mut Sample) -> &mut Counterexample {
    match sample.analysis.as_mut().map(|analysis| &mut analysis.verdict) {
        Some(Verdict::Illegal(found)) => found,
        _ => panic!("not invalid"),
    }
}

#[test]
fn a_violation_is_a_headline_then_facts_in_time_order_then_faults() {
    let mut sample = samples::invalid(600);
    found(&mut sample).sentence = "why".into();
    assert_eq!(
        lines(&sample),
        [
            "Invalid: Stale read on key 17 (not linearizable)",
            "  1. 9.420 to 9.421 s    process 2 via n2: write 4187",
            "  2. 10.450 s onward     process 19 via n1: write 4199 (outcome unknown)",
            "  3. 10.899 to 10.902 s  process 4 via n2: write 4203",
            "  4. 12.310 to 12.311 s  process 33 via n3: read 4187",
            "Explanation: why",
            "Faults during the proof: partition n1, n3 | n2, n4, n5 (10.000 to 12.600 s)",
        ]
    );
    let text = summary(&sample.input());
    let places = [
        "**Stale read on key 17**",
        "| 1 | 9.420",
        "| 4 | 12.310",
        "**Faults during the proof:** partition",
    ];
    let places = places.map(|part| text.find(part).expect(part));
    assert!(places.is_sorted(), "{text}");

    // The order of two operations shows even within a millisecond.
    found(&mut sample).operations[3].invoked_at = Nanos(10_902_200_000);
    assert!(lines(&sample)[3].contains("to 10.902104 s") && lines(&sample)[4].contains("10.902200 to"));
    // A long counterexample keeps its last operations, with their numbers.
    let last = found(&mut sample).operations[3].clone();
    found(&mut sample).operations.extend(vec![last; 20]);
    assert!(lines(&sample)[10].starts_with(" 24. ") && lines(&sample)[11].contains("14 more operations"));
}

#[test]
fn own_rule_is_the_headline_and_is_said_once() {
    let rejected =
        "book 4 (process 6, at 1 s) is impossible: the show was full; given book 3 (process 0, at 0 s)";
    for (anomaly, sentence, headline) in [
        (
            Anomaly::Invariant,
            "a seat was sold twice",
            "Invalid: a seat was sold twice",
        ),
        (
            Anomaly::NoOrder,
            rejected,
            "Invalid: the show was full, so book 4 is impossible",
        ),
    ] {
        let mut sample = samples::invalid(60);
        sample.analysis.as_mut().expect("checked").model = "program".into();
        (found(&mut sample).anomaly, found(&mut sample).sentence) = (anomaly, sentence.into());
        assert_eq!(lines(&sample)[0], headline);
        assert!(!lines(&sample).concat().contains("Explanation"));
    }
}

#[test]
fn verdict_ends_with_the_next_command_and_a_known_bug_is_skipped() {
    let sample = samples::invalid(60);
    let (input, mut details) = (sample.input(), super::Details::default());
    (details.follow_up.reduce, details.follow_up.replay) = (Some("reduce".into()), Some("replay".into()));
    assert_eq!(
        Brief::with(&input, &details).lines()[7..],
        ["Find out what it needs: reduce", "reproduce with: replay"]
    );
    details.follow_up.needs = vec!["Needs a kill".into()];
    details.follow_up.known = Some("reported".into());
    let mut assessment = input.assessment();
    assessment.findings[0].known = Some("reported".into());
    details.assessment = assessment;
    let brief = Brief::with(&input, &details);
    assert_eq!(
        brief.lines()[7..],
        [
            "Experiments: Needs a kill",
            "Known bug: reported",
            "reproduce with: replay"
        ]
    );
    let xml = super::junit(&input, &brief);
    assert!(xml.contains("<skipped") && !xml.contains("<failure"), "{xml}");
}

#[test]
fn a_headline_claims_only_what_was_observed() {
    let cycle = |shape, evidence| Anomaly::Isolation(AnomalyKind::Cycle(shape, evidence));
    for (anomaly, headline) in [
        (Anomaly::LostWrite, "Missing write"),
        (Anomaly::NoOrder, "No valid order of operations"),
        (cycle(Shape::G2Item, Evidence::Data), "Write skew (G2-item)"),
        (
            cycle(Shape::G0, Evidence::Realtime),
            "Dependency cycle (G0-realtime)",
        ),
        (Anomaly::Isolation(AnomalyKind::WrongTotal), "Wrong total"),
    ] {
        let mut sample = samples::invalid(60);
        (found(&mut sample).anomaly, found(&mut sample).key) = (anomaly, None);
        assert_eq!(Brief::of(&sample.input()).headline, headline);
    }
}

#[test]
fn only_faults_that_were_injected_at_the_time_are_active() {
    for (from, to, bit, expected) in [
        (11_000, 11_500, true, "kill n2 (leader) (11.000 to 11.500 s)"),
        (
            11_000,
            11_500,
            false,
            "kill n2 (leader) (11.000 to 11.500 s, no effect seen)",
        ),
        (11_000, 11_000, false, "none"),
        (13_000, 14_000, true, "none"),
        (
            8000,
            9000,
            true,
            "none; the last one was kill n2 (leader) (8.000 to 9.000 s)",
        ),
    ] {
        let mut sample = samples::invalid(60);
        let mut fault = sample.run.faults.remove(1);
        (fault.from, fault.to, fault.bit) = (Nanos(from * MS), Some(Nanos(to * MS)), bit);
        sample.run.faults = vec![fault];
        assert_eq!(lines(&sample)[6], format!("Faults during the proof: {expected}"));
    }
}

#[test]
fn long_proof_lists_the_faults_that_follow_its_operations() {
    let kill = samples::invalid(60).run.faults.remove(1);
    let faults = Vec::from_iter((1..=40).map(|second| super::FaultSpan {
        description: format!("f{second}"),
        from: Nanos(second * 1000 * MS),
        to: Some(Nanos((second * 1000 + 100) * MS)),
        ..kill.clone()
    }));
    let lines = super::context::faults(&faults, &[4500, 20_500, 50_000].map(|ms| Nanos(ms * MS)), None);
    let names = Vec::from_iter(lines.iter().filter_map(|line| line.split(' ').next()));
    assert_eq!(names, ["f5", "f6", "f7", "f21", "f22", "f23", "and"]);
    assert!(lines[6].contains("these: 30 "), "{lines:?}");
}

#[test]
fn a_crash_and_diverged_replicas_have_headlines_and_facts() {
    let text = br#"{"ordeal":1,"model":"register"}
{"index":0,"time":11000000000,"process":"nemesis","type":"info","f":"x","value":{"event":"crashed","node":"n2","status":null}}
{"index":1,"time":31000000000,"process":"nemesis","type":"info","f":"x","value":{"event":"over","unread":0,"replicas":[{"node":"n1","applied":7,"hash":"a"},{"node":"n3","applied":7,"hash":"b"}]}}
"#;
    let mut sample = samples::valid(60);
    sample.history = History::read(text, None, &Default::default()).expect("a history");
    let finding = |kind: &str| super::AnomalyRecord {
        kind: kind.into(),
        sentence: format!("a {kind}"),
    };
    sample.run.anomalies = vec![finding("crash"), finding("divergence")];
    assert_eq!(
        lines(&sample),
        [
            "Invalid: Node n2 crashed",
            "  1. 11.000 s  n2 exited unexpectedly (exit status unknown); last log line: 2026-11-20T22:40:35.000000Z  INFO kvnode: line 5 of n2",
            "Faults during the proof: partition n1, n3 | n2, n4, n5 (10.000 to 12.600 s)",
            "Also found: a divergence",
        ]
    );
    sample.run.anomalies.remove(0);
    assert_eq!(
        lines(&sample),
        [
            "Invalid: Replicas differ at log index 7",
            "  1. 31.000 s  n1 reported state hash a at applied index 7",
            "  2. 31.000 s  n3 reported state hash b at applied index 7",
            "Faults during the proof: none; the last one was pause n4 (25.000 to 27.200 s)",
        ]
    );
}

#[test]
fn a_proof_is_drawn_and_listed_with_the_faults_of_its_time() {
    let sample = samples::invalid(600);
    let page = html(&sample.input());
    let proof = between(&page, "<section id=\"proof\">", "</section>");
    let drawing = between(proof, "<svg class=\"lanes\"", "</svg>");
    assert_eq!(drawing.matches("<g class=\"op ").count(), 4);
    assert_eq!(drawing.matches("<path class=\"edge\"").count(), 2);
    for part in [
        "process 33",
        "via n3",
        "4 read 4187",
        "op observation",
        "op unknown weakened",
        "12.310 s",
        "1.41 s",
        "mark state leader",
    ] {
        assert!(drawing.contains(part), "{part} in {drawing}");
    }
    assert!(drawing.contains("partition n1, n3 | n2, n4, n5"));
    assert!(!drawing.contains("kill n2"), "a fault of another time");
    assert_eq!(proof.matches("<tr data-op=").count(), 4);
    assert!(proof.contains("3 before 4: it completed before the read was invoked"));
    let overview = between(&page, "<svg class=\"overview\"", "</svg>");
    assert!(overview.contains("class=\"violation\"") && overview.contains("kill n2 (leader)"));
    assert!(
        !html(&samples::valid(600).input()).contains("id=\"proof\""),
        "a valid run proves no violation"
    );
}

#[test]
fn nothing_that_a_store_says_becomes_markup() {
    let sample = samples::hostile();
    let page = html(&sample.input());
    assert_eq!(
        page.matches("<script").count(),
        2,
        "the numbers and the page's own"
    );
    for tag in ["<img", "<script>alert", "</script></title>", "\" onclick=\""] {
        assert!(!page.contains(tag), "{tag}");
    }
    assert!(
        page.matches("&lt;img src=x onerror=alert(2)&gt;").count() > 30,
        "it is all still there to be read"
    );
    assert!(!page.contains('\u{0}') && !page.contains('\u{1b}'));
    // The command is literal text inside its code fence, so only the text before it is checked.
    let text = summary(&sample.input());
    let text = text.split("```").next().expect("all before the command");
    assert!(!text.contains("<img") && !text.contains("<script"), "{text}");
}

#[test]
fn drawings_and_junit_are_well_formed() {
    for (sample, _) in each() {
        let page = html(&sample.input());
        for drawing in page.split("<svg").skip(1) {
            let drawing = format!("<svg{}</svg>", drawing.split("</svg>").next().expect("an end"));
            assert_well_formed(&drawing);
        }
        assert_well_formed(&junit(&sample.input()));
    }
}

#[test]
fn nothing_outside_the_page_is_asked_for() {
    for (sample, _) in each() {
        let page = html(&sample.input());
        for attribute in ["src=\"", "href=\"http", "href=\"//", "url(http", "@import"] {
            assert!(!page.contains(attribute), "{attribute}");
        }
        assert!(page.contains("default-src 'none'"));
        for link in page.split("href=\"").skip(1) {
            let to = link.split('"').next().expect("quoted");
            assert!(
                to.starts_with('#') || to.starts_with("./") || to == "data:,",
                "{to}"
            );
        }
    }
}

#[test]
fn the_page_does_not_grow_with_the_run() {
    let (short, long) = (
        html(&samples::valid(30_000).input()).len(),
        html(&samples::valid(120_000).input()).len(),
    );
    assert!(
        long < short * 3 / 2 && long < 300_000,
        "{short} bytes for 30,000 operations, {long} for 120,000"
    );
}

#[test]
fn an_empty_run_has_a_page_that_claims_nothing() {
    let history = History::from_events(Header::for_model("kv"), Vec::new()).expect("empty");
    let run = RunInfo::default();
    let input = ReportInput {
        history: &history,
        analysis: None,
        run: &run,
    };
    assert_eq!(input.outcome(), RunOutcome::Unknown);
    let page = html(&input);
    assert!(page.contains("The history could not be checked") && page.contains("no operation completed"));
    assert!(page.contains("No faults were injected."));
    assert_well_formed(&junit(&input));
    assert!(summary(&input).contains("No faults."));
}

#[test]
fn doubts_and_anomalies_outweigh_a_legal_history() {
    let mut sample = samples::valid(600);
    sample.run.doubts = vec!["no kill took effect".into()];
    assert_eq!(sample.input().outcome(), RunOutcome::Unknown);
    assert!(html(&sample.input()).contains("Inconclusive because</dt><dd>no kill took effect"));
    assert!(junit(&sample.input()).contains("failures=\"0\" errors=\"1\""));
    sample.run.anomalies = vec![super::AnomalyRecord {
        kind: "divergence".into(),
        sentence: "n1 and n3 differ at index 812".into(),
    }];
    assert_eq!(sample.input().outcome(), RunOutcome::Invalid);
    assert_eq!(
        Brief::of(&sample.input()).lines(),
        [
            "Invalid: Divergence",
            "Explanation: n1 and n3 differ at index 812"
        ]
    );
    assert!(junit(&sample.input()).contains("failures=\"1\" errors=\"0\" skipped=\"1\""));
    assert!(summary(&sample.input()).starts_with("### ❌ Invalid"));
    // An invalid run is not also reported as inconclusive.
    for text in [html(&sample.input()), summary(&sample.input())] {
        assert!(!text.to_lowercase().contains("inconclusive"), "{text}");
    }
}

#[test]
fn machines_read_the_same_verdict() {
    let counts = |sample: &Sample| between(&junit(&sample.input()), "<testsuites ", " time").to_owned();
    assert_eq!(
        counts(&samples::valid(600)),
        "tests=\"2\" failures=\"0\" errors=\"0\""
    );
    assert_eq!(
        counts(&samples::invalid(600)),
        "tests=\"2\" failures=\"1\" errors=\"0\""
    );
    assert_eq!(
        counts(&samples::unknown()),
        "tests=\"2\" failures=\"0\" errors=\"2\""
    );
    // A run that stopped at its violation has too few operations to be valid, but is still a failure.
    let mut short = samples::invalid(600);
    short.run.doubts = vec![
        "too few cas".into(),
        "no ok operation after the final heal".into(),
    ];
    assert_eq!(counts(&short), "tests=\"2\" failures=\"1\" errors=\"0\"");
    let xml = junit(&short.input());
    assert!(
        !xml.contains("<error") && xml.contains("<skipped type=\"no-evidence\""),
        "{xml}"
    );
    let failure = junit(&samples::invalid(600).input());
    assert!(
        failure.contains("<failure type=\"stale-read\" message=\"Stale read on key 17\""),
        "{failure}"
    );
    assert!(failure.contains("process 19 via n1: write 4199 (outcome unknown)"));
    assert!(
        between(&failure, "17\">", "</failure>").starts_with("Invalid: Stale read on key 17")
            && failure.contains("Explanation: process 33 read 4187"),
        "who sees no attributes reads the sentence too: {failure}"
    );
    let text = summary(&samples::unknown().input());
    assert!(text.starts_with("### ⚠️ Unknown: kvnode register\n"), "{text}");
    assert!(
        text.contains("120 of 400 completed operations on key 4 ordered"),
        "{text}"
    );
    assert!(text.contains("| all |"), "{text}");
}

#[test]
fn each_kind_of_operation_is_drawn_by_itself_and_the_whole_is_a_file() {
    let sample = samples::valid(6000);
    let page = html(&sample.input());
    let kinds: Vec<&str> = page
        .split("<details><summary><span class=\"mono\">")
        .skip(1)
        .collect();
    assert!(kinds.len() >= 2, "{} kinds of operations", kinds.len());
    for kind in &kinds {
        let drawing = between(kind, "<svg class=\"by-operation\"", "</svg>");
        assert!(
            drawing.contains("class=\"area ok\"") && drawing.contains("class=\"fault partition\""),
            "{drawing:.300}"
        );
    }
    let series = sample.input().series();
    assert!(series.all.counts.fail > 0 && series.all.counts.unknown > 0);
    for (kind, group) in kinds.iter().zip(series.by_f.values()) {
        let drawing = between(kind, "<svg class=\"by-operation\"", "</svg>");
        for (outcome, number) in group.counts.each() {
            let heading = format!("latency of {}, ", outcome.word());
            assert_eq!(drawing.contains(&heading), number > 0, "{heading}");
        }
    }
    // The counts per operation add up to the total.
    let apart = series.by_f.keys().map(|f| sample.input().series_of(f, &series));
    assert_eq!(
        apart.map(|one| one.all.counts.ok).sum::<u64>(),
        series.all.counts.ok
    );
    let file = plot(&sample.input());
    assert_well_formed(&file);
    assert!(
        file.starts_with("<svg xmlns=") && file.contains("class=\"area ok\"") && file.contains("--paper")
    );
    // The file is standalone: it has its own legend, below the chart.
    let height: f64 = between(&file, "viewBox=\"0 0 1080 ", "\"")
        .parse()
        .expect("a number");
    let keys: Vec<&str> = file
        .split("<g class=\"key\" transform=\"translate(")
        .skip(1)
        .collect();
    for name in ["ok", "p50", "p99", "max"] {
        let named = format!(">{name}</text>");
        assert!(keys.iter().any(|key| key.contains(&named)), "no key for {name}");
    }
    for key in &keys {
        let y: f64 = key
            .split([' ', ')'])
            .nth(1)
            .and_then(|y| y.parse().ok())
            .expect("a place");
        assert!(y > height - 60.0 && y + 11.0 < height, "{y} of {height}");
    }
    assert!(
        !html(&sample.input()).contains("<g class=\"key\""),
        "the page has its own"
    );
}

#[test]
fn availability_is_what_was_owed_and_a_quiet_run_claims_no_faults() {
    let mut sample = samples::valid(600);
    let page = html(&sample.input());
    assert!(page.contains("<b>99.5%</b><span>available at majority nodes"));
    assert!(page.contains("linearizable, under faults"));
    sample.run.faults.clear();
    sample.run.available = ordeal_judge::Availability::default();
    sample.run.started = "2026-11-20T22:40:00.123456789Z".into();
    let page = html(&sample.input());
    assert!(page.contains("ok or cas mismatch") && !page.contains("available at"));
    assert!(page.contains("linearizable, without faults") && page.contains("<b>none</b><span>faults</span>"));
    assert!(page.contains("started 2026-11-20T22:40:00Z"));
}

#[test]
fn faults_that_had_no_effect_stand_out() {
    let page = html(&samples::unknown().input());
    assert!(page.contains("<span class=\"bad\">had no effect:</span> n2 is still alive"));
    assert!(page.contains("3 of 4</b><span>faults took effect"));
}

/// Attributes of elements of a class, as numbers.
fn numbers(svg: &str, class: &str, attribute: &str) -> Vec<f64> {
    svg.split(&format!("class=\"{class}"))
        .skip(1)
        .filter_map(|element| element.split(&format!("{attribute}=\"")).nth(1))
        .map(|value| {
            value
                .split('"')
                .next()
                .expect("quoted")
                .parse()
                .expect("a number")
        })
        .collect()
}

#[test]
fn lanes_keep_the_order_of_time_and_arrows_away_from_labels() {
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut now = 0;
        let mut operations: Vec<ProofOperation> = Vec::new();
        let mut free = [0; 4];
        for id in 0..rng.random_range(1..25) {
            now += 10u64.pow(rng.random_range(2..10));
            let process = rng.random_range(0..4);
            if free[process] > now {
                continue;
            }
            let taken = 10u64.pow(rng.random_range(3..9));
            free[process] = now + taken;
            operations.push(ProofOperation {
                id: OpId(id),
                index: u64::from(id),
                process: process as u64,
                node: Some(format!("n{}", rng.random_range(1..3))),
                said: "write ".to_owned() + &"7".repeat(rng.random_range(1..60)),
                invoked: Nanos(now),
                completed: Some(Nanos(now + taken)),
                look: Look::Effect,
                failed: false,
                weakened: false,
            });
        }
        let edge = |(from, to): (&ProofOperation, &ProofOperation)| checker::CycleEdge {
            from: from.id,
            to: to.id,
            because: String::new(),
            relation: None,
        };
        let edges: Vec<_> = operations
            .iter()
            .zip(operations.iter().cycle().skip(1))
            .map(edge)
            .collect();
        let svg = lanes::draw(&operations, &edges, &[], reach(&operations).expect("operations"));
        assert_well_formed(&svg);
        let width: f64 = between(&svg, "width=\"", "\"").parse().expect("a width");
        let bars: Vec<(f64, f64)> = operations
            .iter()
            .enumerate()
            .map(|(at, _)| {
                let bar = between(&svg, &format!("data-op=\"{}\"", at + 1), "</g>");
                let number = |name: &str| -> f64 {
                    between(bar, &format!(" {name}=\""), "\"")
                        .parse()
                        .expect("a number")
                };
                (number("x"), number("x") + number("width"))
            })
            .collect();
        for (one, (left, right)) in operations.iter().zip(&bars) {
            assert!(
                *left >= 100.0 && right <= &width,
                "seed {seed}: a bar outside the drawing"
            );
            for (other, (other_left, _)) in operations.iter().zip(&bars) {
                if one.completed.expect("completed") < other.invoked {
                    assert!(
                        right < &(other_left + 0.11),
                        "seed {seed}: drawn overlapping, but {one:?} was before {other:?}"
                    );
                }
            }
        }
        // Each label has a row of its own, and ends left of every point of every arrow.
        let mut rows = numbers(&svg, "op ", "y");
        rows.sort_by(f64::total_cmp);
        assert!(
            rows.windows(2).all(|pair| pair[1] - pair[0] > 16.0),
            "seed {seed}: labels collide"
        );
        let label_end = |at: usize| {
            let label = between(
                between(&svg, &format!("data-op=\"{}\"", at + 1), "</g>"),
                "<text",
                "</text>",
            );
            let length = label.rsplit('>').next().expect("text").chars().count() as f64;
            between(label, "x=\"", "\"").parse::<f64>().expect("a number") + length * 7.3
        };
        let labels_end = (0..operations.len()).map(label_end).fold(0.0, f64::max);
        let arrows: Vec<&str> = svg.split("<path class=\"edge\"").skip(1).collect();
        assert_eq!(arrows.len(), edges.len());
        for arrow in arrows {
            for x in between(arrow, " d=\"M", "\"").split([' ', 'C']).step_by(2) {
                assert!(
                    x.parse::<f64>().expect("a number") > labels_end,
                    "seed {seed}: {arrow}"
                );
            }
        }
    }
}

#[test]
fn a_fault_is_drawn_where_it_was() {
    let sample = samples::invalid(600);
    let page = html(&sample.input());
    let overview = between(&page, "<svg class=\"overview\"", "</svg>");
    let (left, right) = (66.0, 1066.0);
    let expected: Vec<f64> = sample
        .run
        .faults
        .iter()
        .map(|f| left + f.from.0 as f64 / (31_400 * MS) as f64 * (right - left))
        .collect();
    let drawn = numbers(overview, "band", "x");
    assert_eq!(drawn.len(), expected.len());
    for (drawn, expected) in drawn.iter().zip(expected) {
        assert!((drawn - expected).abs() < 0.1, "{drawn} instead of {expected}");
    }
}

#[test]
fn who_led_when_and_what_nodes_said_around_the_violation_is_shown() {
    let page = html(&samples::invalid(6000).input());
    let drawing = between(&page, "<svg class=\"overview\"", "</svg>");
    for state in [
        "n1 leader term 7",
        "n1 silent term 7",
        "n2 leader term 8",
        "n2 follower term 9",
    ] {
        assert!(drawing.contains(&format!("<title>{state}</title>")), "{state}");
    }
    let around = between(&page, "<details open><summary><b>n3</b>", "</pre>");
    assert!(
        around.contains("Around the violation") && around.contains("served locally"),
        "{around}"
    );
}

#[test]
fn a_store_is_charged_from_when_an_operation_was_due() {
    let text = br#"{"ordeal":1,"model":"register"}
{"index":0,"time":900000000,"intended":1000000,"process":0,"type":"invoke","f":"set","value":1}
{"index":1,"time":901000000,"process":0,"type":"ok","f":"set","value":1}
"#;
    let history = History::read(text, None, &Default::default()).expect("a history");
    let sample = samples::unknown();
    let input = ReportInput {
        history: &history,
        ..sample.input()
    };
    let highest = super::figures(&input).all.max_ms.expect("a latency");
    assert!((highest - 900.0).abs() < 9.0, "{highest} ms");
}
