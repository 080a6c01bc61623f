//! Recorded histories with known verdicts: the external corpus, if present, and this repository's own.

use std::fs;
use std::path::{Path, PathBuf};

use checker::history::History;
use checker::{CheckOptions, ModelName, ReadOptions, Verdict, check};

/// Checks every history that the folder's `expected.tsv` lists with a supported model.
fn check_folder(folder: &Path) -> usize {
    let list = fs::read_to_string(folder.join("expected.tsv")).expect("the list of expected verdicts");
    let (mut checked, mut wrong) = (0, Vec::new());
    for line in list.lines().filter(|line| !line.is_empty()) {
        let [path, model, expected] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line:?} is not a path, a model and a verdict")
        };
        let Ok(model) = model.parse::<ModelName>() else {
            continue;
        };
        let history = History::open(folder.join(path), &ReadOptions::default()).expect("a readable history");
        let options = CheckOptions {
            model: Some(model),
            ..CheckOptions::default()
        };
        let analysis = check(&history, &options).expect("a history that the model knows");
        let found = match &analysis.verdict {
            Verdict::Linearizable(_) => "legal",
            Verdict::Illegal(found) => {
                assert!(
                    found.minimal || model.is_transactional(),
                    "{path}: the core is not minimal"
                );
                assert!(!found.operations.is_empty(), "{path}: the core is empty");
                "illegal"
            }
            Verdict::Unknown(_) => "unknown",
        };
        checked += 1;
        if found != expected {
            wrong.push(format!("{path}: {found} instead of {expected}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    checked
}

/// The folder of other tools' test histories.
pub(crate) fn folder() -> PathBuf {
    let folder = std::env::var_os("ORDEAL_CORPUS");
    folder
        .expect("set ORDEAL_CORPUS to the absolute path of the corpus")
        .into()
}

#[test]
#[ignore = "needs the corpus"]
fn shared_corpus() {
    let checked = check_folder(&folder());
    assert!(checked > 100, "only {checked} histories were judged");
}

#[test]
fn own_corpus() {
    let checked = check_folder(&PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/corpus"));
    assert!(checked >= 6, "only {checked} histories were judged");
}
