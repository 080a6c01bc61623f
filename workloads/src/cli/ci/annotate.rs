//! `workloads annotate`: the results of runs as GitHub workflow commands or plain lines.

use std::env;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};

use super::exploration;
use super::{Found, Severity, runs};
use nemesis::os::shell::quoted;
use ordeal_model::{Grade, redact_message, redacted};
use ordeal_runner::latest;

/// Flags of `annotate`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AnnotateArgs {
    /// Directories of runs, or results directories
    #[arg(default_values_os_t = [latest()], value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Output format. Default: github in GitHub Actions, otherwise plain
    #[arg(long, value_enum)]
    pub form: Option<Form>,
    /// Append each run's summary.md to this file
    #[arg(long, env = "GITHUB_STEP_SUMMARY", value_name = "FILE")]
    pub summary: Option<PathBuf>,
}

/// The format of annotations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// GitHub's workflow commands: `::error title=...::...`.
    Github,
    /// One line of text for each annotation.
    Plain,
}

/// One annotation.
#[derive(Debug, PartialEq, Eq)]
struct Annotation {
    /// GitHub's severity level.
    level: &'static str,
    title: String,
    text: String,
    /// The path of the system file, if it is in the repository.
    file: Option<String>,
}

/// Prints the result of each run, worst first, and appends their summaries to a file.
///
/// # Errors
/// When there is no run, a run's results cannot be read, or the summary cannot be written.
pub(crate) fn annotate(args: &AnnotateArgs) -> Result<()> {
    let form = args
        .form
        .unwrap_or_else(|| match env::var("GITHUB_ACTIONS").as_deref() {
            Ok("true") => Form::Github,
            _ => Form::Plain,
        });
    let (mut runs, here) = (runs(&args.paths)?, env::current_dir().unwrap_or_default());
    for run in &mut runs {
        redacted::recall(&run.path, &mut ordeal_model::all_secrets());
        run.commands()
            .for_each(|it| ordeal_model::all_secrets().declare(it, &here));
        // GitHub needs a path from the repository's root.
        let file = run.file.as_deref().map(Path::new).filter(|file| file.is_file());
        run.file = file.map(|file| file.strip_prefix(&here).unwrap_or(file).display().to_string());
    }
    for annotation in runs.iter().flat_map(annotations) {
        // These are the only workflow commands that the program prints; their text is already escaped.
        nemesis::os::out::text(annotation.said(form) + "\n");
    }
    let Some(path) = &args.summary else { return Ok(()) };
    let cannot = || format!("cannot append to the summary {}", path.display());
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(path)
        .with_context(cannot)?;
    for run in &runs {
        writeln!(file, "{}", redact_message(&run.summary())).with_context(cannot)?;
    }
    Ok(())
}

/// The annotations for a run: the verdict, then any other findings.
fn annotations(run: &Found) -> Vec<Annotation> {
    let grade = run.grade();
    let annotation = |grade: Grade, title: String, text: String| Annotation {
        level: grade.annotation_level(),
        title: format!("Ordeal: {title}"),
        text: redact_message(&text),
        file: run.file.clone(),
    };
    if let Some(crash) = &run.crash {
        let text = crash
            .notes
            .iter()
            .fold(crash.headline.clone(), |text, note| text + "\n" + note);
        let findings = (1..).zip(&crash.findings).map(|(number, it)| {
            let folder = quoted(&format!("{}/findings/{number}", run.path.display()));
            let mut lines = vec![it.effect.clone(), format!("cause: {}", it.cause)];
            lines.extend(it.code.iter().cloned());
            lines.extend(it.signature.iter().map(|it| format!("signature: {it}")));
            lines.extend(exploration::command_line(crash));
            let text = format!("{}\nreproduce with: workloads replay {folder}", lines.join("\n"));
            let grade = it.known.as_ref().map_or(grade, |_| Grade::KnownOnly);
            annotation(grade, format!("finding {number} in {}", crash.system), text)
        });
        let first = annotation(grade, format!("crash test of {}", crash.system), text);
        return std::iter::once(first).chain(findings).collect();
    }
    let Some(results) = &run.results else {
        let text = format!(
            "the run in {} ended without a verdict; see its node logs",
            run.path.display()
        );
        return vec![annotation(grade, "no verdict".into(), text)];
    };
    let again = |text: &str| {
        let mut lines = vec![text.to_owned()];
        lines.extend(
            results
                .findings
                .iter()
                .map(|it| format!("signature: {}", it.signature)),
        );
        let command = Some(&results.again).filter(|it| !it.is_empty());
        if run.severity() == Severity::Illegal && run.path.join("plan.json").is_file() {
            lines.extend(command.map(|it| format!("command: {it}")));
            lines.push(format!(
                "reproduce with: workloads replay {}",
                quoted(&run.path.to_string_lossy())
            ));
        } else {
            lines.extend(command.map(|it| format!("reproduce with: {it}")));
        }
        lines.join("\n")
    };
    let (what, text) = match run.severity() {
        Severity::Illegal => {
            let what = results.analysis.anomaly().unwrap_or("invalid");
            let text = match &results.analysis.counterexample {
                // In results from older versions, the sentence already includes the explanation.
                Some(found) if !results.sentence.contains(&found.sentence) => {
                    format!("{}\n{}", results.sentence, found.sentence)
                }
                _ => results.sentence.clone(),
            };
            (what, again(&text))
        }
        Severity::Valid => ("valid", results.sentence.clone()),
        Severity::Unknown | Severity::NoVerdict => {
            let doubts: String = results
                .doubts
                .iter()
                .map(|doubt| format!("\n- {doubt}"))
                .collect();
            ("unknown", again(&format!("{}{doubts}", results.sentence)))
        }
    };
    let test = if results.test.is_empty() {
        String::new()
    } else {
        format!(" in {}", results.test)
    };
    let anomalies = results
        .anomalies
        .iter()
        .map(|anomaly| annotation(grade, format!("{}{test}", anomaly.kind), again(&anomaly.sentence)));
    let text = [&[text], &results.coverage.summary[..]].concat().join("\n");
    let first = annotation(grade, format!("{what}{test}"), text);
    std::iter::once(first).chain(anomalies).collect()
}

impl Annotation {
    fn said(&self, form: Form) -> String {
        match form {
            Form::Github => {
                let file = self
                    .file
                    .as_ref()
                    .map_or(String::new(), |file| format!("file={},", property(file)));
                format!(
                    "::{} {file}title={}::{}",
                    self.level,
                    property(&self.title),
                    message(&self.text)
                )
            }
            Form::Plain => {
                let text: String = self
                    .text
                    .chars()
                    .map(|c| if c.is_control() { ' ' } else { c })
                    .collect();
                nemesis::os::out::one_line(&format!("{}: {}: {text}", self.level, self.title))
            }
        }
    }
}

/// Escapes the message of a workflow command. A line break would end the command, and could start another.
fn message(text: &str) -> String {
    nemesis::os::out::inert(&text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A"))
}

/// Escapes a property of a workflow command, in which commas and colons are also special.
fn property(text: &str) -> String {
    message(text).replace(':', "%3A").replace(',', "%2C")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn found(results: Option<serde_json::Value>) -> Found {
        Found {
            path: "store/t/1".into(),
            results: results.map(|results| serde_json::from_value(results).expect("results")),
            crash: None,
            variant: String::new(),
            file: Some("systems/mine.toml".into()),
        }
    }

    #[test]
    fn each_verdict_has_its_level_and_nothing_breaks_out_of_a_command() {
        let evil = "a\n::error::b, 100%: c";
        let results = |valid: serde_json::Value| {
            json!({"valid": valid, "sentence": evil, "test": "t,u", "again": "again!", "doubts": ["d"],
                "anomalies": [], "analysis": {"counterexample": null}})
        };
        let cases = [
            (
                json!(true),
                "::notice file=systems/mine.toml,title=Ordeal%3A valid in t%2Cu::a%0A::error::b, 100%25: c",
            ),
            (
                json!(false),
                "::error file=systems/mine.toml,title=Ordeal%3A invalid in t%2Cu::a%0A::error::b, 100%25: c%0Areproduce with: again!",
            ),
            (
                json!("unknown"),
                "::warning file=systems/mine.toml,title=Ordeal%3A unknown in t%2Cu::a%0A::error::b, 100%25: c%0A- d%0Areproduce with: again!",
            ),
        ];
        for (valid, expected) in cases {
            let said: Vec<_> = annotations(&found(Some(results(valid))))
                .iter()
                .map(|annotation| annotation.said(Form::Github))
                .collect();
            assert_eq!(said, [expected]);
        }
        let said = annotations(&found(None))[0].said(Form::Plain);
        assert!(
            said.starts_with("error: Ordeal: no verdict: the run in store/t/1"),
            "{said}"
        );
    }

    #[test]
    fn invalid_run_has_its_signature_command_and_replay() {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("plan.json"), "").expect("written");
        let mut run = found(Some(
            json!({"valid": false, "sentence": "s", "test": "t", "again": "run!", "doubts": [],
            "anomalies": [], "analysis": {}, "findings": [{"signature": "stale-read needs kill"}]}),
        ));
        run.path = folder.path().into();
        let expected =
            "s\nsignature: stale-read needs kill\ncommand: run!\nreproduce with: workloads replay ";
        assert_eq!(
            annotations(&run)[0].text,
            format!("{expected}{}", run.path.display())
        );
    }

    #[test]
    fn what_is_wrong_beside_the_history_is_an_error_of_its_own() {
        let results = json!({"valid": false, "sentence": "Invalid: n2 died", "test": "t", "again": "", "doubts": [],
            "anomalies": [{"kind": "crash", "sentence": "n2 died"}], "analysis": {"counterexample": {"anomaly": "stale-read", "sentence": "why"}}});
        let said: Vec<_> = annotations(&found(Some(results)))
            .iter()
            .map(|annotation| annotation.said(Form::Plain))
            .collect();
        assert_eq!(
            said,
            [
                "error: Ordeal: stale-read in t: Invalid: n2 died why",
                "error: Ordeal: crash in t: n2 died"
            ]
        );
    }
}
