//! `junit.xml`: the verdict for CI systems that count tests.

use std::fmt::Write;

use checker::Verdict;

use super::escape::Escaped;
use super::headline::{Brief, NOT_CHECKED, gave_up};
use super::promise::promise;
use super::{ReportInput, RunOutcome};
use crate::analysis::{Coverage, anomaly_name};

/// The run as a JUnit test suite. It has one case for the verdict, one for each kind of anomaly found outside the
/// history, and one for whether the run was conclusive.
///
/// A violation or an anomaly is a `failure`. An unknown result is an `error`, so that it is not mistaken for a pass.
/// GitLab and Jenkins count errors as failed tests, so in an invalid run, unknown results (usually because it stopped
/// at its first violation) are `skipped` instead. GitLab shows an element's text but not its attributes, so the message
/// is in both.
#[must_use]
pub fn junit(input: &ReportInput<'_>) -> String {
    junit_with(input, &Brief::of(input))
}

pub(crate) fn junit_with(input: &ReportInput<'_>, brief: &Brief) -> String {
    let run = input.run;
    let mut cases = vec![verdict_case(input, brief)];
    cases.extend(run.anomalies.iter().map(|anomaly| Case {
        name: anomaly.kind.clone(),
        seconds: 0.0,
        problem: Some((
            "failure",
            anomaly.kind.clone(),
            anomaly.sentence.clone(),
            anomaly.sentence.clone(),
        )),
    }));
    let doubts = run.doubts.join("\n");
    cases.push(Case {
        name: "evidence".to_owned(),
        seconds: 0.0,
        problem: run
            .doubts
            .first()
            .map(|first| ("error", "no-evidence".to_owned(), first.clone(), doubts)),
    });
    if brief.outcome == RunOutcome::Invalid {
        for problem in cases.iter_mut().filter_map(|case| case.problem.as_mut()) {
            // After a known bug, the reasons for which the run is inconclusive still count.
            if problem.0 == if brief.is_known { "failure" } else { "error" } {
                problem.0 = "skipped";
            }
        }
    }
    let number = |tag: &str| {
        cases
            .iter()
            .filter(|case| case.problem.as_ref().is_some_and(|p| p.0 == tag))
            .count()
    };
    let (failures, errors, skipped) = (number("failure"), number("error"), number("skipped"));
    debug_assert!(brief.is_known || (failures + errors == 0) == (brief.outcome == RunOutcome::Valid));
    let length = run.length.as_seconds();
    let name = Escaped(&run.name);
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" time=\"{length:.3}\">\n\
         <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{length:.3}\" timestamp=\"{started}\">\n<properties>\n",
        tests = cases.len(),
        started = Escaped(&run.started),
    );
    let seed = run.seed.map(|seed| ("seed".to_owned(), seed.to_string()));
    let command = Some(("command".to_owned(), run.command.clone()));
    let coverage = Coverage::of(input.history);
    let covered = ("coverage".to_owned(), coverage.summary().join(". "));
    for (key, value) in seed
        .iter()
        .chain(&command)
        .chain([&covered])
        .chain(&run.settings)
        .chain(&run.versions)
    {
        let _ = writeln!(
            xml,
            "<property name=\"{}\" value=\"{}\"/>",
            Escaped(key),
            Escaped(value)
        );
    }
    xml.push_str("</properties>\n");
    for case in &cases {
        case.write(&mut xml, &run.name);
    }
    let _ = writeln!(xml, "<system-out>{}</system-out>", Escaped(&covered.1));
    xml.push_str("</testsuite>\n</testsuites>\n");
    xml
}

struct Case {
    name: String,
    seconds: f64,
    /// Tag, type, message, text.
    problem: Option<(&'static str, String, String, String)>,
}

impl Case {
    fn write(&self, xml: &mut String, suite: &str) {
        let _ = write!(
            xml,
            "<testcase classname=\"{}\" name=\"{}\" time=\"{:.3}\"",
            Escaped(suite),
            Escaped(&self.name),
            self.seconds
        );
        let _ = match &self.problem {
            None => writeln!(xml, "/>"),
            Some((tag, kind, message, text)) => writeln!(
                xml,
                ">\n<{tag} type=\"{}\" message=\"{}\">{}</{tag}>\n</testcase>",
                Escaped(kind),
                Escaped(message),
                Escaped(text)
            ),
        };
    }
}

fn verdict_case(input: &ReportInput<'_>, brief: &Brief) -> Case {
    // Each difference has a case of its own.
    if let Some(dumps) = brief.dumps {
        return Case {
            name: "dumps compared".to_owned(),
            seconds: dumps.elapsed.as_secs_f64(),
            problem: None,
        };
    }
    let seconds = input
        .analysis
        .map_or(0.0, |analysis| analysis.elapsed.as_secs_f64());
    let unknown = |why: String| Some(("error", "unknown".to_owned(), why.clone(), why));
    let problem = match input.analysis.map(|analysis| &analysis.verdict) {
        Some(Verdict::Linearizable(_)) => None,
        Some(Verdict::Illegal(found)) => {
            let text = brief.lines().join("\n");
            Some((
                "failure",
                anomaly_name(found.anomaly),
                brief.headline.clone(),
                text,
            ))
        }
        Some(Verdict::Unknown(limit)) => unknown(match gave_up(limit) {
            (headline, Some(explanation)) => format!("{headline}: {explanation}"),
            (headline, None) => headline.to_owned(),
        }),
        None => unknown(NOT_CHECKED.to_owned()),
    };
    Case {
        name: input.analysis.map_or_else(
            || "linearizable".to_owned(),
            |it| promise(it, input.history.header()),
        ),
        seconds,
        problem,
    }
}
