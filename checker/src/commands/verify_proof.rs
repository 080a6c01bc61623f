//! The `checker verify-proof` command.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use checker::history::{History, ImportRules};
use checker::{Fault, Proof, Required, model_of, verify};
use clap::Args;
use serde::Deserialize;

use super::conventions::implied_checker;
use super::input::Input;
use super::output::printed;
use super::program::ProgramFlags;
use super::transactions::{Asked, Flags};
use super::{about, inform, printable};

#[derive(Debug, Args)]
pub(crate) struct VerifyProof {
    /// The output of `checker check --json`, or a run's `results.json`; - is standard input. If it covers
    /// several histories, the results that name HISTORY are used.
    #[arg(value_name = "RESULTS")]
    results: PathBuf,
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    transactions: Flags,
    #[command(flatten)]
    program: ProgramFlags,
}

/// The rules that the field `import_rules` of `results` names. Releases before 0.6 did not write that field.
fn import_rules(results: &str) -> ImportRules {
    #[derive(Deserialize)]
    struct Line {
        import_rules: Option<u8>,
    }
    let first = Line::deserialize(&mut serde_json::Deserializer::from_str(results));
    match first.ok().and_then(|line| line.import_rules) {
        None => ImportRules::Release05,
        Some(1) => ImportRules::Release06,
        Some(2) => ImportRules::Release07,
        Some(_) => ImportRules::Current,
    }
}

impl VerifyProof {
    pub(crate) fn run(mut self) -> Result<u8, String> {
        let proof = self.verify()?;
        Ok(printed(self.tell(&proof), proof.exit_code()))
    }

    fn verify(&mut self) -> Result<Proof, String> {
        let results = self.results.display();
        if [&self.results, &self.input.file]
            .iter()
            .all(|file| file.as_os_str() == "-")
        {
            return Err("the results and the history cannot both come from standard input".to_owned());
        }
        let text = if self.results.as_os_str() == "-" {
            io::read_to_string(io::stdin())
        } else {
            fs::read_to_string(&self.results)
        };
        let text = text.map_err(|error| format!("{results}: {error}"))?;
        let rules = import_rules(&text);
        self.input.reading.rules = rules;
        let (history, assumptions) = (self.input.read(None)?, &self.input.assumptions);
        let is_imported = history.header().model.is_none();
        if rules != ImportRules::Current && is_imported {
            inform(about(
                &history,
                "read by the rules of the earlier release that wrote these results",
            ));
        }
        if rules == ImportRules::Release05 && is_imported {
            // Release 0.4 took every response literally, whereas 0.5 read some as a missing key or a mismatch. Their
            // results look alike, so try the literal reading first.
            let proof = self.verify_with(&text, &assumptions.apply(history.clone(), true)?);
            if matches!(proof, Ok(Proof::Holds { .. })) {
                return proof;
            }
        }
        self.verify_with(&text, &assumptions.apply(history, self.program.are_given())?)
    }

    fn verify_with(&self, text: &str, history: &History) -> Result<Proof, String> {
        let results = self.results.display();
        if let Some(mut program) = self.program.start()? {
            return program
                .verify(text, history)
                .map_err(|error| format!("{results}: {error}"));
        }
        let mut options = self.input.options();
        if implied_checker(None, history).is_some() && options.model.is_none() {
            return verify(text, history, &options, Required::Any)
                .map_err(|error| format!("{results}: {error}"));
        }
        let model = model_of(history, &options).map_err(|error| format!("{results}: {error}"))?;
        let asked = self.transactions.asked(model);
        let asked = asked.map_err(|problem| about(history, problem))?;
        let insists = self.transactions.names_models();
        let mut rules = Vec::new();
        let wanted = match asked {
            Asked::Visibility(asked, transactions) => {
                (rules, options.transactions) = (asked, transactions);
                checker::Asked::Transactions
            }
            Asked::Eventual(promise) => {
                return verify(text, history, &options, Required::Eventual(promise))
                    .map_err(|error| format!("{results}: {error}"));
            }
            // A lost write is proved as a violation of linearizability.
            Asked::Linearizable | Asked::Durable => checker::Asked::Linearizable,
            Asked::Sequential => checker::Asked::Sequential,
            Asked::Transactions(mut transactions) => {
                if !insists {
                    transactions.consistency_models.clear();
                }
                options.transactions = transactions;
                checker::Asked::Transactions
            }
        };
        let proof = verify(text, history, &options, Required::Rules(&rules))
            .map_err(|error| format!("{results}: {error}"))?;
        Ok(match proof {
            Proof::Holds { question, .. } if insists && question != wanted => Proof::Wrong(Fault {
                place: "question".to_owned(),
                line: None,
                problem: format!(
                    "{question}, but {wanted} was requested; use -c {question} to verify these results"
                ),
            }),
            proof => proof,
        })
    }

    fn tell(&self, proof: &Proof) -> io::Result<()> {
        let (word, text, notes) = match proof {
            Proof::Holds { shown, notes, .. } => ("holds", shown.clone(), notes.as_slice()),
            Proof::Wrong(fault) => ("wrong", fault.to_string(), [].as_slice()),
            Proof::Undecided(why) => ("undecided", why.clone(), [].as_slice()),
        };
        let written = writeln!(
            io::stdout(),
            "{word}\t{}\t{}",
            self.results.display(),
            printable(&checker::history::abridged(text))
        );
        for note in notes {
            inform(format_args!("{}: {note}", self.results.display()));
        }
        written
    }
}
