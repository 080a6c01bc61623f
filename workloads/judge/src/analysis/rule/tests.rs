//! Rules in Python, on made-up histories.

use checker::CheckOptions;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::*;

const LIMIT: Duration = Duration::from_secs(120);
const LOST_JOBS: &str = "def invariants(self, h):
 for r in (op for op in h if op.final and op.ok):
  yield from (('lost', [op, r]) for op in h if op.f == 'w' and op.ok and op.value not in r.result)";
const OVERSOLD: &str = "def invariants(self, h):
 sold = [op for op in h if op.f == 'w' and op.ok and op.result]
 if len(sold) > 3: yield 'oversold', sold";

/// A rule with the write `w`, the read `r` and these methods.
fn rule(methods: &str) -> ProgramCommand {
    let body = format!("\nfunctions, reads = ['w', 'r'], ['r']\n{methods}").replace('\n', "\n ");
    let source = format!("from ordeal_workload import *\nclass Rule(Workload):{body}\nserve(Rule())");
    let command =
        json!({"words": ["python3", "-c", source], "env": {}, "timeout_s": 60, "mutation_test": true});
    let mut command: ProgramCommand = serde_json::from_value(command).expect("a command");
    command.dir = ".".into();
    command
}

/// A history with one operation a second, each `[function, argument, result]`. The results "info" and "fail" are
/// outcomes, the function `final` is a final `r`, and the string "over" ends the load.
fn history(operations: &Json) -> History {
    let mut events = Vec::new();
    for (process, operation) in operations.as_array().expect("a list").iter().enumerate() {
        let mut add = |offset: usize, mut event: Json| {
            event["index"] = events.len().into();
            event["time"] = (process * 1_000_000_000 + offset).into();
            events.push(event);
        };
        let Some([f, value, result]) = operation.as_array().map(Vec::as_slice) else {
            add(
                0,
                json!({"process": "nemesis", "type": "info", "f": "load-over", "value": null}),
            );
            continue;
        };
        let outcome = result.as_str().filter(|it| ["info", "fail"].contains(it));
        let name = if f == "w" { "w" } else { "r" };
        let event =
            |kind, value| json!({"process": process, "type": kind, "f": name, "key": "k", "value": value});
        let mut invocation = event("invoke", value);
        if f == "final" {
            invocation["final?"] = true.into();
        }
        add(0, invocation);
        add(
            1000,
            outcome.map_or_else(|| event("ok", result), |kind| event(kind, value)),
        );
    }
    let lines = [json!({"ordeal": 1, "model": "program"})]
        .into_iter()
        .chain(events);
    let text = String::from_iter(lines.map(|line| format!("{line}\n")));
    History::read(text.as_bytes(), None, &Default::default()).expect("a history")
}

fn check(command: &ProgramCommand, history: &History) -> Analysis {
    let mut program = command.start().expect("it starts");
    program
        .check(history, &CheckOptions::default())
        .expect("a verdict")
}

fn pass(command: &ProgramCommand, operations: &Json) -> Review {
    let history = history(operations);
    assert!(
        matches!(check(command, &history).verdict, Verdict::Linearizable(_)),
        "{command:?}"
    );
    review_pass(command, &history, LIMIT, &|| false).expect("a review")
}

/// The verdict on a history that the rule rejects, after its review, and the notes.
fn violation(command: &ProgramCommand, operations: &Json) -> (Verdict, String) {
    let history = history(operations);
    let mut analysis = check(command, &history);
    assert!(matches!(analysis.verdict, Verdict::Illegal(_)), "{operations}");
    let notes = review_violation(command, &history, &mut analysis);
    (analysis.verdict, notes.join("\n"))
}

/// Five writes with these results, and a final read.
fn five_writes(results: &Json, read: &Json) -> Json {
    let writes = (0..5).map(|n| json!(["w", n, results.get(n).unwrap_or(results)]));
    Json::from_iter(writes.chain([json!("over"), json!(["final", null, read])]))
}

#[test]
fn correct_invariants_notice_a_change() {
    let (null, all) = (json!(null), json!([0, 1, 2, 3, 4]));
    let seats = json!(["yes", "yes", "no", "no", "no"]);
    let tokens = Json::from_iter((0..5).map(|n| json!({"lease": {"token": n}, "by": "a"})));
    for (holds, results, read) in [
        ("sum(ws) <= 3", &json!([true, true, true, false, false]), &null),
        ("ws.count('yes') <= 3", &seats, &null),
        ("len(ws) <= 3", &json!([null, null, null, "fail", "fail"]), &null),
        ("len(ws) >= 3", &json!([null, null, null, "fail", "fail"]), &all),
        ("len(set(ws)) == len(ws)", &all, &null),
        (
            "all(a['lease']['token'] <= b['lease']['token'] for a, b in zip(ws, ws[1:]))",
            &tokens,
            &null,
        ),
        ("set(r) >= set(range(5))", &null, &all),
        ("len(set(r)) == len(r)", &null, &all),
        ("r == sorted(r)", &null, &all),
        ("len(set(r)) <= 100", &null, &all),
        ("not r", &null, &json!([])),
        ("r >= 0", &null, &json!(2.5)),
        (
            "r['debit'] == r['credit']",
            &null,
            &json!({"debit": 5, "credit": 5}),
        ),
    ] {
        let methods = format!(
            "def invariants(self, h):\n ws, r = [op.result for op in h if op.f == 'w' and op.ok], h[-1].result\n \
             return [] if not h[-1].ok or {holds} else [('broken', [])]"
        );
        assert_eq!(
            pass(&rule(&methods), &five_writes(results, read)).doubt,
            None,
            "{holds}"
        );
    }
}

#[test]
fn rule_that_cannot_fail_is_doubted_unless_it_opts_out() {
    let sold = five_writes(&json!(true), &json!([0, 1, 2, 3, 4]));
    for methods in [
        &OVERSOLD.replace("'w'", "'W'"),
        "def step(self, state, op): return state",
        "def invariants(self, h): return [] if h[-1].result[0] == 0 or True else None",
    ] {
        let mut command = rule(methods);
        let doubt = pass(&command, &sold).doubt.expect(methods);
        assert!(
            doubt.contains("`r`, `w`") && doubt.contains("mutation_test = false"),
            "{doubt}"
        );
        command.mutation_test = false;
        assert_eq!(pass(&command, &sold), Review::default());
    }
}

/// Whether a rule that requires `holds` of the operations `h` is doubted, if every operation returns `result`.
fn is_doubted(holds: &str, result: &Json) -> bool {
    let methods = format!("def invariants(self, h): return [] if {holds} else [('broken', [])]");
    pass(&rule(&methods), &five_writes(result, result))
        .doubt
        .is_some()
}

#[test]
fn rule_about_errors_is_not_doubted() {
    for holds in [
        "not any('WRONGTYPE' in (op.error or '') for op in h)",
        "not any(op.type == 'info' and op.error == 'deadlock' for op in h[:-1])",
        "all(op.ok or op.error == 'sold out' for op in h)",
    ] {
        assert!(!is_doubted(holds, &json!(1)), "{holds}");
    }
}

#[test]
fn rule_that_misses_a_recorded_error_is_doubted() {
    let mut ops = ops_of(&history(&five_writes(&json!(1), &json!(1))));
    ops[0].complete(EventKind::Fail, 0_i64.into(), Some("500 deadlock"));
    let command = rule("def invariants(self, h): return [('x', [op]) for op in h if op.error == 'deadlock']");
    let review = review_pass(&command, &history_of(&ops).expect("a history"), LIMIT, &|| false);
    assert!(review.expect("a review").doubt.is_some());
}

#[test]
fn rule_about_successes_is_doubted_if_it_ignores_results() {
    assert!(is_doubted("any(op.ok for op in h[:-1])", &json!(true)));
    assert!(is_doubted("all(op.ok for op in h)", &json!(true)));
    assert!(is_doubted(
        "any(op.ok for op in h[:-1]) and h[-1].ok",
        &json!(null)
    ));
    assert!(!is_doubted("all(op.ok for op in h)", &json!(null)));
}

#[test]
fn result_that_is_always_null_is_named() {
    let review = pass(&rule(OVERSOLD), &five_writes(&json!(null), &json!([0])));
    assert!(
        review
            .doubt
            .is_some_and(|it| it.contains("`w` always returned null"))
    );
    assert!(
        review.notes[0].contains("depends on the result of `w`"),
        "{:?}",
        review.notes
    );
}

#[test]
fn only_a_function_with_ignored_results_gets_a_warning() {
    let all = json!([0, 1, 2, 3, 4]);
    assert_eq!(
        pass(&rule(LOST_JOBS), &five_writes(&json!(null), &all)),
        Review::default()
    );
    let review = pass(&rule(LOST_JOBS), &five_writes(&json!(true), &all));
    assert!(
        matches!(&review.notes[..], [note] if note.contains("`w` never mattered")),
        "{review:?}"
    );
}

#[test]
fn mutation_of_final_reads_ignores_a_rule_about_writes() {
    let history = history(&five_writes(
        &json!([true, true, true, false, false]),
        &json!([0, 1, 2, 3, 4]),
    ));
    for (methods, is_doubted) in [(OVERSOLD, true), (LOST_JOBS, false)] {
        let test = MutationTest {
            command: &rule(methods),
            limit: LIMIT,
            only_final: true,
            is_interrupted: &|| false,
        };
        assert_eq!(test.run(&history).expect("a review").doubt.is_some(), is_doubted);
    }
}

#[test]
fn violation_that_rests_on_a_timeout_is_pointed_out() {
    let counts_timeouts = rule(&OVERSOLD.replace(
        "op.ok and op.result",
        "op.result is not False and op.type != 'fail'",
    ));
    let ignores_timeouts = rule(
        "def invariants(self, h):\n if set(h[-1].result) - {op.value for op in h[:-1] if op.ok}: yield 'unknown', h[-1:]",
    );
    let writes = json!([true, true, true, "info", false]);
    for (command, read, expected) in [
        (counts_timeouts, json!([]), "if they all failed"),
        (ignores_timeouts, json!([3]), "if they all succeeded"),
    ] {
        let (_, notes) = violation(&command, &five_writes(&writes, &read));
        assert!(notes.contains(expected), "{notes}");
    }
    let (_, notes) = violation(&rule(LOST_JOBS), &five_writes(&writes, &json!([0, 1])));
    assert!(!notes.to_lowercase().contains("timed-out"), "{notes}");
}

/// Five jobs, then one round of reads a second, which sees this many of them. The last round is final.
fn rounds(seen: &[usize]) -> Json {
    let mut operations = Vec::from_iter((0..5).map(|n| json!(["w", n, null])));
    operations.push(json!("over"));
    for (round, count) in (1..).zip(seen) {
        let mut done = Vec::from_iter(0..*count);
        done.rotate_left(round % count);
        operations.push(json!([
            if round == seen.len() { "final" } else { "r" },
            null,
            done
        ]));
    }
    operations.into()
}

#[test]
fn shrinking_backlog_is_unknown_and_a_steady_one_is_lost() {
    let (verdict, _) = violation(&rule(LOST_JOBS), &rounds(&[1, 2, 3, 3]));
    assert!(
        matches!(&verdict, Verdict::Unknown(limit) if limit.to_string().contains("still changing")),
        "{verdict:?}"
    );
    let (verdict, notes) = violation(&rule(LOST_JOBS), &rounds(&[&[1][..], &[3; 12]].concat()));
    assert!(
        matches!(verdict, Verdict::Illegal(_)) && notes.contains("`settle = "),
        "{notes}"
    );
}

#[test]
fn waiting_hides_no_violation_of_the_load_or_of_an_earlier_read() {
    let too_many = rule("def invariants(self, h): return [('five', h[:5])]");
    let (verdict, notes) = violation(&too_many, &rounds(&[1, 2, 3]));
    assert!(
        matches!(verdict, Verdict::Illegal(_)) && notes.is_empty(),
        "{notes}"
    );
    let every_read = rule(&LOST_JOBS.replace("op.final", "op.f == 'r'"));
    let (verdict, notes) = violation(&every_read, &rounds(&[1, 5, 5]));
    assert!(
        matches!(verdict, Verdict::Illegal(_)) && notes.contains("marked `final`"),
        "{notes}"
    );
}

#[test]
fn model_rejects_a_lost_repeated_or_reordered_effect() {
    let log = rule(
        "def step(self, state, op):\n if op.f == 'w': return [*(state or []), op.value]\n op.expect(state or [])\n return state",
    );
    let mut program = log.start().expect("it starts");
    let options = CheckOptions {
        explain: checker::Explain::Nothing,
        ..CheckOptions::default()
    };
    for seed in 0..20 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        // Appends, some of them indeterminate. The victim and the one before it are acknowledged.
        let victim = random.random_range(2..12);
        let outcomes = Vec::from_iter((0..12).map(|n| match random.random_range(0..8) {
            0 if n != victim && n != victim - 1 => (json!("info"), random.random_bool(0.5)),
            _ => (json!(null), true),
        }));
        for flaw in ["none", "lose", "repeat", "reorder"] {
            let (mut operations, mut state) = (Vec::new(), Vec::new());
            for (n, (outcome, takes_effect)) in outcomes.iter().enumerate() {
                operations.push(json!(["w", n, outcome]));
                match if n == victim { flaw } else { "none" } {
                    "lose" => {}
                    "repeat" => state.extend([n, n]),
                    "reorder" => state.insert(state.len() - 1, n),
                    _ => state.extend(takes_effect.then_some(n)),
                }
                if n == 11 || random.random_bool(0.3) {
                    operations.push(json!(["r", null, state]));
                }
            }
            let analysis = program.check(&history(&operations.into()), &options);
            match (flaw, analysis.expect("a verdict").verdict) {
                ("none", Verdict::Linearizable(_)) | ("lose" | "repeat" | "reorder", Verdict::Illegal(_)) => {
                }
                (_, verdict) => panic!("seed {seed}, {flaw}: {verdict:?}"),
            }
        }
    }
}

#[test]
fn known_bug_accepts_only_the_violations_with_its_words() {
    use crate::analysis::{Conduct, Timeline};
    use crate::judge::{failure::Breakage, findings::CheckedRun};
    let invariants =
        "def invariants(self, h): return [(it, h[:1]) for it in ['ran twice', 'ran twice', 'lost']]";
    let model = "def step(self, state, op): raise Reject('ran twice')";
    for (methods, expected) in [(invariants, &[true, false][..]), (model, &[true])] {
        let (command, history) = (rule(methods), history(&json!([["w", 1, null], "over"])));
        let (analysis, conduct) = (check(&command, &history), Conduct::of(&history));
        let timeline = Timeline::of(&history, &conduct);
        let run = CheckedRun {
            history: &history,
            analysis: Some(&analysis),
            conduct: &conduct,
            incidents: &[],
            has_proved_part: false,
            failure: &Breakage::of(&history, Some(&analysis.verdict), &conduct, &timeline, &[])
                .expect("an invalid run"),
            known: &["invariant|no-order: ran twice=reported"
                .parse()
                .expect("a known bug")],
            options: CheckOptions::default(),
            program: Some(&command),
        };
        let found = run.findings().0;
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.known.is_some())),
            expected,
            "{found:?}"
        );
    }
}

#[test]
fn weakened_rule_accepts_the_history_of_a_finding() {
    let history = history(&five_writes(&json!(true), &json!([])));
    let accepts = |methods: &str| {
        crate::analysis::consistency::accepts_now(&history, None, Some(&rule(methods)), LIMIT)
    };
    assert!(!accepts(OVERSOLD) && accepts(&OVERSOLD.replace("> 3", "> 9")));
}
