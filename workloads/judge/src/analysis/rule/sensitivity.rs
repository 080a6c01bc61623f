//! The mutation test: a rule that accepts a history must object to some change of it, or it has tested nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::{EventKind, History, Value};
use checker::program::violations;
use checker::program::{Offer, Program, ProgramError};
use checker::{CheckOptions, Explain, Verdict};
use ordeal_model::ProgramCommand;

use super::Review;
use super::edited::{Op, history_of, ops_of, usual_results};
use super::errors::{self, Targets};
use super::mutation::Mutation;

/// The changes are first tried on a few keys, with about this many operations.
const SAMPLE: usize = 500;
/// How long a history of more than two samples is tested after the first objection, to find functions whose results do
/// not matter.
const FOR_WARNINGS: Duration = Duration::from_secs(2);
/// The part of the time limit that a model gets for one change.
const SHARE_OF_A_CHANGE: u32 = 8;
/// How many errors are tried in search of one that the rule allows.
const ALLOWED_ERRORS: usize = 40;

pub struct MutationTest<'a> {
    pub command: &'a ProgramCommand,
    /// How long to try for the first objection.
    pub limit: Duration,
    /// Whether only the final operations are changed.
    pub only_final: bool,
    pub is_interrupted: &'a dyn Fn() -> bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    Accepts,
    Objects,
    /// The rule failed or reached no verdict, for this reason.
    Undecided(String),
}

/// A test in progress.
struct Progress<'a> {
    test: &'a MutationTest<'a>,
    /// `None` after an error, which may have left responses unread.
    program: Option<Program>,
    deadline: Instant,
    tried: usize,
    /// When the rule first objected.
    objected: Option<Instant>,
    /// The functions to whose changed results the rule has objected.
    checked: BTreeSet<String>,
    /// For each function, why a change to it got no verdict.
    undecided: BTreeMap<String, String>,
}

impl MutationTest<'_> {
    /// Tests the rule on a history that it accepts, unless its table opts out.
    pub fn run(&self, history: &History) -> Result<Review> {
        if !self.command.mutation_test {
            return Ok(Review::default());
        }
        let mut progress = Progress {
            test: self,
            program: None,
            deadline: Instant::now() + self.limit,
            tried: 0,
            objected: None,
            checked: BTreeSet::new(),
            undecided: BTreeMap::new(),
        };
        let all = ops_of(history);
        let mut sample = first_keys(&all);
        // A rule across keys may reject a part of a valid history.
        if sample.len() > all.len() / 2 || progress.react(&sample)? != Reaction::Accepts {
            sample.clear();
        }
        let (mut tested, mut is_complete) = (&[][..], true);
        for ops in [&sample, &all] {
            is_complete = progress.try_all(ops)?;
            if is_complete && tested.is_empty() {
                tested = ops;
            }
        }
        if progress.objected.is_none() && !self.only_final {
            let ops = if sample.is_empty() { &all } else { &sample };
            if progress.depends_on_errors(ops, history)? {
                progress.objected = Some(Instant::now());
            }
            is_complete &= !progress.is_over(ops);
        }
        let mut review = Review::default();
        let mut without_results = Vec::new();
        let eligible = |op: &&Op| op.is_final() || !self.only_final;
        let results = usual_results(&Vec::from_iter(all.iter().filter(eligible).cloned()));
        for (f, results) in &results {
            if results.iter().all(Value::is_nil) {
                without_results.push(f.as_str());
                review.notes.extend(progress.note_on_null(f, tested)?);
            } else if progress.objected.is_some()
                && tested.iter().any(|op| op.f() == f && op.result().is_some())
                && !progress.checked.contains(f)
                && !progress.undecided.contains_key(f)
            {
                review.notes.push(format!(
                    "The results of `{f}` never mattered: the rule accepted every change to them"
                ));
            }
        }
        if progress.objected.is_none() {
            let functions = Vec::from_iter(results.keys().map(String::as_str));
            review.doubt = Some(progress.doubt(&functions, &without_results, is_complete));
        }
        Ok(review)
    }
}

impl Progress<'_> {
    /// Tries the changes to `ops`, taking turns between the functions. Returns false if it ran out of time.
    fn try_all(&mut self, ops: &[Op]) -> Result<bool> {
        let functions = BTreeSet::from_iter(ops.iter().map(Op::f)).into_iter();
        let mut mutations = Vec::from_iter(functions.flat_map(|f| (0..).zip(Mutation::all(f, ops))));
        // A rule that ignores every result, and only requires successes, has not checked what the system did.
        if ops.iter().filter_map(Op::result).any(|result| !result.is_nil()) {
            mutations.retain(|(_, mutation)| !mutation.tests_availability(ops));
        }
        mutations.sort_by_key(|(turn, _): &(usize, _)| *turn);
        for (_, mutation) in mutations {
            if self.checked.contains(&mutation.f) || self.objected.is_some() && !mutation.is_of_results() {
                continue;
            }
            if self.is_over(ops) {
                return Ok(false);
            }
            let Some(changed) = mutation.apply(ops, self.test.only_final) else {
                continue;
            };
            self.tried += 1;
            match self.react(&changed)? {
                Reaction::Accepts => {}
                Reaction::Undecided(why) => drop(self.undecided.insert(mutation.f, why)),
                Reaction::Objects => {
                    self.objected.get_or_insert_with(Instant::now);
                    self.checked
                        .extend(mutation.is_of_results().then_some(mutation.f));
                }
            }
        }
        Ok(true)
    }

    /// Whether the rule objects to some errors, and accepts the same outcomes with another error or none.
    fn depends_on_errors(&mut self, ops: &[Op], history: &History) -> Result<bool> {
        let texts = errors::texts(self.test.command);
        let recorded = BTreeSet::from_iter(
            history
                .operations()
                .filter_map(checker::history::Operation::error),
        );
        // A text that the system has returned is tried as it was recorded, which the rule may be unable to match.
        let texts = Vec::from_iter(texts.iter().map(String::as_str).map(|text| {
            let real = recorded.iter().copied().find(|error| error.contains(text));
            real.or(Some(text))
        }));
        for f in BTreeSet::from_iter(ops.iter().map(Op::f)) {
            let targets = Targets::of(f, ops);
            for kind in [EventKind::Fail, EventKind::Info] {
                let mut reacts = |errors: &[Option<&str>], reaction| {
                    self.tried += 1;
                    anyhow::Ok(!self.is_over(ops) && self.react(&targets.ending(kind, errors))? == reaction)
                };
                for errors in texts.chunks(targets.places.len()) {
                    if !reacts(errors, Reaction::Objects)? {
                        continue;
                    }
                    for other in [&None]
                        .into_iter()
                        .chain(texts[..texts.len() - 1].iter().take(ALLOWED_ERRORS))
                    {
                        if reacts(&vec![*other; errors.len()], Reaction::Accepts)? {
                            return Ok(true);
                        }
                    }
                    break;
                }
            }
        }
        Ok(false)
    }

    /// The time that is left for changes to `ops`.
    fn left(&self, ops: &[Op]) -> Duration {
        let objected = self.objected.filter(|_| ops.len() > 2 * SAMPLE);
        let deadline = objected.map_or(self.deadline, |at| at + FOR_WARNINGS);
        deadline.saturating_duration_since(Instant::now())
    }

    fn is_over(&self, ops: &[Op]) -> bool {
        self.left(ops).is_zero() || (self.test.is_interrupted)()
    }

    fn react(&mut self, ops: &[Op]) -> Result<Reaction> {
        let history = history_of(ops)?;
        let mut program = match self.program.take() {
            Some(program) => program,
            None => self.test.command.start_silently()?,
        };
        let options = CheckOptions {
            explain: Explain::Nothing,
            time_limit: Some(self.left(ops).min(self.test.limit / SHARE_OF_A_CHANGE)),
            ..CheckOptions::default()
        };
        let reaction = if program.greeting().offers.contains(&Offer::Model) {
            (program.check(&history, &options)).map(|analysis| match analysis.verdict {
                Verdict::Linearizable(_) => Reaction::Accepts,
                Verdict::Illegal(_) => Reaction::Objects,
                Verdict::Unknown(limit) => Reaction::Undecided(limit.to_string()),
            })
        } else {
            violations(&mut program, &history).map(|found| match found.is_empty() {
                true => Reaction::Accepts,
                false => Reaction::Objects,
            })
        };
        self.program = reaction.is_ok().then_some(program);
        Ok(reaction.unwrap_or_else(|error| match error {
            // The model's handling of indeterminate operations is examined only after it has rejected a history.
            ProgramError::Unfit(_) => Reaction::Objects,
            ProgramError::Failed { message, .. } => Reaction::Undecided(message),
            other => Reaction::Undecided(other.to_string()),
        }))
    }

    /// A note if the rule tests the truth of a result that is always null.
    fn note_on_null(&mut self, f: &str, ops: &[Op]) -> Result<Option<String>> {
        for (result, reaction) in [(true, Reaction::Objects), (false, Reaction::Accepts)] {
            let changed = Mutation::returning(f, Value::Bool(result)).apply(ops, self.test.only_final);
            match changed {
                Some(changed) if !self.is_over(ops) && self.react(&changed)? == reaction => {}
                _ => return Ok(None),
            }
        }
        Ok(Some(format!(
            "The rule depends on the result of `{f}`, which was always null. Check that its ok rule has a `value`, or \
             that the client program returns one"
        )))
    }

    fn doubt(&self, functions: &[&str], without_results: &[&str], is_complete: bool) -> String {
        let list = |functions: &[&str]| format!("`{}`", functions.join("`, `"));
        let mut doubt = format!(
            "the workload's rule may be unable to fail: no result mattered to it in {} changes to the {}operations of {}",
            self.tried,
            if self.test.only_final { "final " } else { "" },
            list(functions)
        );
        if !without_results.is_empty() {
            doubt += &format!("; {} always returned null", list(without_results));
        }
        if let Some((f, why)) = self.undecided.first_key_value() {
            doubt += &format!("; a change to `{f}` got no verdict ({why})");
        }
        if !is_complete {
            return doubt + ". There was no time for the other changes: increase --check-limit";
        }
        doubt
            + ". Check the functions and results that the rule uses, and that the run is long enough to break it; or \
               set `mutation_test = false` in its [workload] table"
    }
}

/// All operations of the first keys.
fn first_keys(ops: &[Op]) -> Vec<Op> {
    let mut sizes = HashMap::new();
    for op in ops {
        *sizes.entry(&op.invocation.key).or_insert(0) += 1;
    }
    let (mut keys, mut size) = (BTreeSet::new(), 0);
    for key in ops.iter().map(|op| &op.invocation.key) {
        if size < SAMPLE && keys.insert(key) {
            size += sizes[key];
        }
    }
    let chosen = ops.iter().filter(|op| keys.contains(&op.invocation.key));
    chosen.cloned().collect()
}
