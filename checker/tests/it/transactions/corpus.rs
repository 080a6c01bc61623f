//! The test histories of other tools, if they are available.

use checker::history::{History, HistoryError};
use checker::transactions::{self, TransactionAnalysis, TransactionOptions};
use checker::{ReadOptions, Validity};

fn analyze(model: &str, history: &History) -> Option<Result<TransactionAnalysis, HistoryError>> {
    let options = TransactionOptions::default();
    match model {
        "list-append" => Some(transactions::list_append(history, &options)),
        "rw-register" => Some(transactions::check(
            history,
            checker::ModelName::RwRegister,
            &options,
        )),
        "long-fork" => Some(transactions::check(
            history,
            checker::ModelName::LongFork,
            &options,
        )),
        "bank" => Some(transactions::check(history, checker::ModelName::Bank, &options)),
        _ => None,
    }
}

#[test]
#[ignore = "needs the corpus"]
fn verdicts_are_those_of_the_corpus() {
    let corpus = crate::corpus::folder();
    let expected = std::fs::read_to_string(corpus.join("expected.tsv")).expect("the corpus is there");
    let mut checked = 0;
    for line in expected.lines() {
        let columns: Vec<&str> = line.split('\t').collect();
        let [path, model, verdict] = columns[..] else {
            continue;
        };
        let file = corpus.join(path);
        if !matches!(model, "list-append" | "rw-register" | "long-fork" | "bank") {
            continue;
        }
        let history = History::open(&file, &ReadOptions::default()).unwrap_or_else(|error| panic!("{error}"));
        let analysis = analyze(model, &history)
            .unwrap()
            .unwrap_or_else(|error| panic!("{error}"));
        let expected = match verdict {
            "legal" => Validity::True,
            "illegal" => Validity::False,
            other => panic!("{path}: what is {other}?"),
        };
        assert_eq!(analysis.valid, expected, "{path}: {:?}", analysis.sentence);
        assert_eq!(analysis.sentence.is_some(), expected == Validity::False, "{path}");
        checked += 1;
    }
    assert!(
        checked >= 4,
        "only {checked} transactional histories in the corpus"
    );
}
