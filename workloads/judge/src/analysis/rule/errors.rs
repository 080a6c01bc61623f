//! Made-up errors for the mutation test. A rule about errors looks for texts that a correct system never returns, so
//! they are taken from the rule's own files, as a fuzzer takes its dictionary from its target.

use std::collections::HashSet;
use std::fs;

use checker::history::{EventKind, Process, ProcessId};
use ordeal_model::ProgramCommand;
use ordeal_model::program_copy::with_its_kind;
use regex_lite::Regex;

use super::edited::Op;

const COMMON: [&str; 5] = [
    "timeout",
    "refused",
    "400 bad request",
    "500 internal error",
    "503 unavailable",
];
const MOST_TEXTS: usize = 300;
const LARGEST_FILE: u64 = 16 << 20;
/// Above the id of any client.
const FIRST_PROCESS: u64 = 1 << 30;

/// Errors that the rule may look for: the strings in its scripts, and last, as one error, all the text in its files.
pub(super) fn texts(command: &ProgramCommand) -> Vec<String> {
    let named = command.words.iter().map(|word| command.dir.join(word));
    let files = named.flat_map(|path| with_its_kind(&path));
    let files = files.filter(|path| {
        path.metadata()
            .is_ok_and(|it| it.is_file() && it.len() <= LARGEST_FILE)
    });
    let mut sources = vec![command.words.join("\n").into_bytes()];
    sources.extend(files.filter_map(|path| fs::read(path).ok()));

    let quoted = Regex::new(r#""([^"\n]*)"|'([^'\n]*)'"#).expect("a pattern");
    let scripts = sources.iter().filter_map(|bytes| str::from_utf8(bytes).ok());
    let strings = scripts.flat_map(|text| quoted.captures_iter(text).map(|it| it.extract::<1>().1[0]));
    let mut seen = HashSet::new();
    let distinct = COMMON
        .into_iter()
        .chain(strings)
        .filter(|text| seen.insert(*text));
    let mut texts = Vec::from_iter(distinct.take(MOST_TEXTS).map(str::to_owned));

    let runs = sources
        .iter()
        .flat_map(|bytes| bytes.split(|byte| !(b' '..=b'~').contains(byte)));
    texts.push(
        runs.filter(|run| run.len() >= 12)
            .filter_map(|run| str::from_utf8(run).ok())
            .collect(),
    );
    texts
}

/// The operations of one function that get an error. Every other one stays, in case the rule requires some successes.
pub(super) struct Targets<'a> {
    ops: &'a [Op],
    pub(super) places: Vec<usize>,
}

impl<'a> Targets<'a> {
    pub(super) fn of(f: &str, ops: &'a [Op]) -> Self {
        let places = (0..ops.len()).rev().filter(|place| ops[*place].f() == f);
        Self {
            ops,
            places: places.step_by(2).collect(),
        }
    }

    /// All operations, after a target has ended in each of `errors`.
    pub(super) fn ending(&self, kind: EventKind, errors: &[Option<&str>]) -> Vec<Op> {
        let mut ops = self.ops.to_vec();
        for (place, error) in self.places.iter().zip(errors) {
            let op = &mut ops[*place];
            op.complete(kind, op.invocation.value.clone(), *error);
            // A process does nothing after an indeterminate operation.
            for event in [&mut op.invocation].into_iter().chain(&mut op.completion) {
                event.process = Process::Client(ProcessId(FIRST_PROCESS + *place as u64));
            }
        }
        ops
    }
}
