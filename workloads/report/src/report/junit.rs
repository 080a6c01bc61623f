//! `junit.xml`: the verdict for CI systems that count tests.

use std::fmt::Write;

use ordeal_judge::{Coverage, anomaly_name, undecided};
use ordeal_model::Grade;

use super::ReportInput;
use super::counterexample::counterexample;
use super::escape::Escaped;
use super::headline::Brief;
use super::promise::promise;

/// The run as a JUnit test suite. It has one case for the verdict, one for each kind of anomaly found outside the
/// history, and one for whether the run was conclusive.
///
/// A violation or an anomaly is a `failure`. An unknown result is an `error`, so that it is not mistaken for a pass.
/// GitLab and Jenkins count errors as failed tests, so in an invalid run, unknown results (usually because it stopped
/// at its first violation) are `skipped` instead. GitLab shows an element's text but not its attributes, so the message
/// is in both.
pub fn junit(input: &ReportInput<'_>, brief: &Brief) -> String {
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
    // CI must reach the same result as the run's grade. So a problem keeps its tag (`failure` or `error`) only if that
    // is also the tag of the grade, and every other problem is reported as `skipped`.
    for (tag, ..) in cases.iter_mut().filter_map(|case| case.problem.as_mut()) {
        if *tag != brief.grade.junit_tag() {
            *tag = Grade::KnownOnly.junit_tag();
        }
    }
    let seed = run.seed.map(|seed| ("seed".to_owned(), seed.to_string()));
    let covered = Coverage::of(input.history).summary().join(". ");
    let own = [("command", &run.command), ("coverage", &covered)]
        .map(|(key, value)| (key.to_owned(), value.clone()));
    let properties = seed.iter().chain(&own).chain(&run.settings).chain(&run.versions);
    let suite = Suite {
        name: &run.name,
        seconds: run.length.as_seconds(),
        started: Some(&run.started),
        properties: properties.collect(),
        output: &covered,
    };
    suite.xml(&cases)
}

/// Renders JUnit XML for a suite with a single test case, such as one run of `workloads crash`.
pub fn junit_of_one(suite: &str, case: &str, seconds: f64, grade: Grade, lines: &[String]) -> String {
    let (message, text) = (lines.first().cloned().unwrap_or_default(), lines.join("\n"));
    let case = Case {
        name: case.to_owned(),
        seconds,
        problem: (grade != Grade::Pass).then(|| (grade.junit_tag(), case.to_owned(), message, text.clone())),
    };
    let suite = Suite {
        name: suite,
        seconds,
        started: None,
        properties: Vec::new(),
        output: &text,
    };
    suite.xml(&[case])
}

struct Suite<'a> {
    name: &'a str,
    seconds: f64,
    started: Option<&'a str>,
    properties: Vec<&'a (String, String)>,
    output: &'a str,
}

impl Suite<'_> {
    fn xml(&self, cases: &[Case]) -> String {
        let number = |tag: &str| {
            cases
                .iter()
                .filter(|case| case.problem.as_ref().is_some_and(|p| p.0 == tag))
                .count()
        };
        let (failures, errors, skipped) = (number("failure"), number("error"), number("skipped"));
        let (length, name) = (self.seconds, Escaped(self.name));
        let started = self
            .started
            .map_or_else(String::new, |it| format!(" timestamp=\"{}\"", Escaped(it)));
        let mut xml = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" time=\"{length:.3}\">\n\
         <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{length:.3}\"{started}>\n<properties>\n",
            tests = cases.len(),
        );
        for (key, value) in &self.properties {
            let _ = writeln!(
                xml,
                "<property name=\"{}\" value=\"{}\"/>",
                Escaped(key),
                Escaped(value)
            );
        }
        xml.push_str("</properties>\n");
        for case in cases {
            case.write(&mut xml, self.name);
        }
        let _ = writeln!(xml, "<system-out>{}</system-out>", Escaped(self.output));
        xml.push_str("</testsuite>\n</testsuites>\n");
        xml
    }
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
            name: if dumps.model == ordeal_model::EXERCISE {
                "dumps compared"
            } else {
                "state checked"
            }
            .to_owned(),
            seconds: dumps.elapsed.as_secs_f64(),
            problem: None,
        };
    }
    let seconds = input
        .analysis
        .map_or(0.0, |analysis| analysis.elapsed.as_secs_f64());
    let problem = match counterexample(input) {
        Some(found) => Some((
            "failure",
            anomaly_name(found.anomaly),
            brief.headline.clone(),
            brief.lines().join("\n"),
        )),
        None => undecided(input.analysis)
            .map(|it| ("error", "unknown".to_owned(), it.message.clone(), it.message)),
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
