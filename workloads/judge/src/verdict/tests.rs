use ordeal_model::Signature;

use super::checklist::{Checklist, State, Topic};
use super::search::{Conclusion, Contribution, End, HuntRuns};
use super::*;

/// Every kind of doubt, from the schema of `results.json`.
fn kinds() -> Vec<DoubtKind> {
    let schema: serde_json::Value =
        serde_json::from_str(include_str!("../../../../docs/schema/results.schema.json")).expect("JSON");
    let names = &schema["properties"]["reasons"]["items"]["properties"]["kind"]["enum"];
    serde_json::from_value(names.clone()).expect("a list of kinds")
}

fn finding(anomaly: &str, is_known: bool) -> Finding {
    Finding {
        known: is_known.then(|| "reported".to_owned()),
        ..Finding::new(Signature::new(anomaly))
    }
}

/// Every combination of up to two findings and one doubt.
fn assessments() -> Vec<Assessment> {
    let each = || {
        let findings = [("crash", true), ("lost-write", true), ("lost-write", false)];
        [None]
            .into_iter()
            .chain(findings.map(|(anomaly, is_known)| Some(finding(anomaly, is_known))))
    };
    let findings =
        each().flat_map(|one| each().map(move |other| Vec::from_iter(one.clone().into_iter().chain(other))));
    let doubts = Vec::from_iter(
        [None]
            .into_iter()
            .chain(kinds().into_iter().map(|it| Some(it.because("why")))),
    );
    let with_doubts = |findings: Vec<Finding>| {
        Vec::from_iter(
            doubts
                .iter()
                .map(|it| Assessment::new(findings.clone(), it.clone())),
        )
    };
    findings.flat_map(with_doubts).collect()
}

#[test]
fn schema_lists_every_kind_of_doubt_in_order() {
    let numbers = Vec::from_iter(kinds().into_iter().map(|it| it as usize));
    assert_eq!(numbers, Vec::from_iter(0..=DoubtKind::Legacy as usize));
    let later = serde_json::from_str::<DoubtKind>("\"of-a-later-version\"");
    assert_eq!(later.ok(), Some(DoubtKind::Legacy));
}

#[test]
fn doubt_or_new_finding_never_passes() {
    for assessment in assessments() {
        for kind in kinds() {
            let mut doubted = assessment.clone();
            doubted.add_doubts([kind.because("")]);
            assert!(
                !doubted.grade().is_pass() && doubted.grade() <= assessment.grade(),
                "{doubted:?}"
            );
        }
        let mut failed = assessment;
        failed.findings.push(finding("duplicate", false));
        failed.resolve_by_control();
        assert_eq!(failed.grade(), Grade::Fail);
    }
}

#[test]
fn exit_code_json_junit_and_annotation_agree() {
    for assessment in assessments() {
        let (grade, validity) = (assessment.grade(), assessment.validity());
        let forms = (
            grade.exit_code(),
            validity,
            grade.junit_tag(),
            grade.annotation_level(),
        );
        assert!(
            matches!(
                forms,
                (0, Validity::Valid, "system-out", "notice")
                    | (0, Validity::Invalid, "skipped", "warning")
                    | (1, Validity::Invalid, "failure", "error")
                    | (2, Validity::Unknown | Validity::Invalid, "error", "warning")
            ),
            "{forms:?} for {assessment:?}"
        );
        assert_eq!(validity == Validity::Invalid, !assessment.findings.is_empty());
    }
}

#[test]
fn control_resolves_only_the_doubts_that_the_known_bug_explains() {
    for (anomaly, kind, passes) in [
        ("lost-write", DoubtKind::HiddenByKnownBug, true),
        ("lost-write", DoubtKind::FinalStateUnread, false),
        ("lost-write", DoubtKind::Unrecovered, false),
        ("lost-write", DoubtKind::CutShort, false),
        ("crash", DoubtKind::CutShort, true),
        ("no-recovery", DoubtKind::FinalStateUnread, true),
        ("crash", DoubtKind::KilledFromOutside, false),
        ("crash", DoubtKind::Unconfirmed, false),
        ("crash", DoubtKind::Legacy, false),
    ] {
        let mut assessment = Assessment::new(vec![finding(anomaly, true)], [kind.because("why")]);
        assessment.resolve_by_control();
        assert_eq!(assessment.grade().is_pass(), passes, "{anomaly} with {kind:?}");
    }
}

fn conclude(runs: &[Contribution], crash_stage: Option<&Assessment>, failover: State) -> Conclusion {
    let mut checklist = Checklist::default();
    checklist.tick(Topic::Fault.of("kill"));
    checklist.set(Topic::Failover.item(), failover, "");
    let search = HuntRuns {
        runs: runs.to_vec(),
        crash_stage,
        checklist: &checklist,
        end: End::Finished,
    };
    search.conclude()
}

#[test]
fn complete_checklist_outweighs_a_gap_of_the_crash_states_but_no_suspicion() {
    for stage in assessments() {
        let expected = match (stage.grade(), stage.doubts().first()) {
            (Grade::Fail, _) => Conclusion::FoundByCrashStage,
            (_, Some(doubt)) if doubt.kind.is_suspicion() => Conclusion::SuspectedByCrashStage,
            _ => Conclusion::Passed,
        };
        let conclusion = conclude(&[Contribution::Pass], Some(&stage), State::Done);
        assert_eq!(conclusion, expected, "{stage:?}");
    }
}

#[test]
fn passes_never_outvote_a_suspicion() {
    let mut runs = vec![Contribution::Pass; 9];
    runs.push(Contribution::Inconclusive);
    assert_eq!(conclude(&runs, None, State::Done), Conclusion::Passed);
    runs.push(Contribution::Suspicion);
    assert_eq!(conclude(&runs, None, State::Done), Conclusion::Suspected(10));
    runs.push(Contribution::NewBug);
    assert_eq!(conclude(&runs, None, State::Done).grade(), Grade::Fail);
}

#[test]
fn search_with_an_open_item_does_not_pass() {
    let runs = [Contribution::Pass; 9];
    assert_eq!(conclude(&runs, None, State::Open), Conclusion::Incomplete);
    assert_eq!(conclude(&runs, None, State::Excluded), Conclusion::Passed);
}
