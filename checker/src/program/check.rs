//! Checks a history with a program, and verifies the results of such a check.

use std::sync::Mutex;
use std::time::Instant;

use super::model::{Cache, Interruption, ProgramDomain, locked};
use super::{Offer, Program, ProgramError};
use crate::check::check_domain;
use crate::history::{History, available};
use crate::model::CheckError;
use crate::proof::{Proof, verify_domain, verify_invariants};
use crate::verdict::{Analysis, CheckOptions, Explain, Limit, ModelName, Stand, Verdict, Witness};

impl Program {
    /// Checks a history: first with the program's invariants, and if they hold, with its model. The model and the
    /// initial value in `options` are ignored.
    ///
    /// The result's question is [`Linearizable`](crate::Asked::Linearizable) if the model decided it.
    ///
    /// # Errors
    /// If the program crashes, hangs, is not deterministic, or does not know a function of the history.
    pub fn check(&mut self, history: &History, options: &CheckOptions) -> Result<Analysis, ProgramError> {
        let started = Instant::now();
        self.require_fit(history)?;
        let without_model = |verdict| Analysis::of_invariants(history, ModelName::Program, verdict);
        let mut analysis = match self.violation(history)? {
            Some(found) => without_model(Verdict::Illegal(Box::new(found))),
            None if self.offers(Offer::Model) => self.linearize(history, options)?,
            None => without_model(Verdict::Linearizable(Witness::default())),
        };
        analysis.elapsed = started.elapsed();
        Ok(analysis)
    }

    /// Like [`verify`](crate::verify), for the results of [`Program::check`].
    ///
    /// # Errors
    /// As [`Program::check`], and if `results` are not the results of a check.
    pub fn verify(&mut self, results: &str, history: &History) -> Result<Proof, ProgramError> {
        self.require_fit(history)?;
        let violation = self.violation(history)?;
        if let Some(proof) =
            verify_invariants(results, history, violation.as_ref(), self.offers(Offer::Model))?
        {
            return Ok(proof);
        }
        let cache = Mutex::new(Cache::new(self, available().unwrap_or(u64::MAX))?);
        let Some(proof) = uninterrupted(&cache, |domain| verify_domain(results, history, domain))? else {
            return Ok(Proof::Undecided(
                "the model's states do not fit in memory".to_owned(),
            ));
        };
        let proof = proof?;
        let mut cache = locked(&cache);
        cache.require_determinism()?;
        Ok(proof)
    }

    fn require_fit(&self, history: &History) -> Result<(), ProgramError> {
        if !self.offers(Offer::Model) && !self.offers(Offer::Invariants) {
            let problem = "the workload program checks nothing; implement `init` and `step`, or `invariants`";
            return Err(ProgramError::Unfit(problem.to_owned()));
        }
        let known = &self.greeting.functions;
        let Some(other) = history.operations().find(|op| !known.iter().any(|f| f == op.f())) else {
            return Ok(());
        };
        Err(CheckError::from(other.unknown_function(ModelName::Program, &known.join(", "))).into())
    }

    fn linearize(&mut self, history: &History, options: &CheckOptions) -> Result<Analysis, ProgramError> {
        let started = Instant::now();
        let allowed = options.memory_limit.or_else(available).unwrap_or(u64::MAX);
        let cache = Mutex::new(Cache::new(self, allowed)?);
        let search = |explain, time_limit| {
            // A single process of the program answers every step, so more threads would only wait for it.
            let options = CheckOptions {
                explain,
                time_limit,
                threads: Some(1),
                ..options.clone()
            };
            let analysis = uninterrupted(&cache, |domain| check_domain(history, domain, &options))?;
            Ok::<_, ProgramError>(analysis.transpose()?)
        };
        let Some(mut analysis) = search(Explain::Nothing, options.time_limit)? else {
            let stand = Stand::at_start(history);
            let verdict = Verdict::Unknown(Limit::Memory { allowed, stand });
            return Ok(Analysis::of_invariants(history, ModelName::Program, verdict));
        };
        let is_invalid = |analysis: &Analysis| matches!(analysis.verdict, Verdict::Illegal(_));
        if is_invalid(&analysis) {
            // Minimizing treats completed operations as indeterminate, so first verify that the model handles
            // indeterminate operations.
            require_sound(&cache)?;
            let left = options
                .time_limit
                .map(|all| all.saturating_sub(started.elapsed()));
            analysis = search(options.explain, left)?
                .filter(is_invalid)
                .unwrap_or(analysis);
        }
        if !matches!(analysis.verdict, Verdict::Unknown(_)) {
            locked(&cache).require_determinism()?;
        }
        Ok(analysis)
    }
}

/// Requires that the model handles indeterminate operations. A nondeterministic model can fail this test by chance,
/// so on failure, nondeterminism is checked and reported first.
fn require_sound(cache: &Mutex<Cache<'_>>) -> Result<(), ProgramError> {
    let mut cache = locked(cache);
    let handled = cache.require_indeterminate_steps();
    if matches!(handled, Err(ProgramError::Unfit(_))) {
        cache.require_determinism()?;
    }
    handled
}

/// Runs `work` with the model, and restarts it if a step turns out to have several next states. Returns `None` if the
/// cache exceeds its memory limit.
fn uninterrupted<T>(
    cache: &Mutex<Cache<'_>>,
    work: impl Fn(&ProgramDomain<'_, '_>) -> T,
) -> Result<Option<T>, ProgramError> {
    loop {
        let result = work(&ProgramDomain::new(cache));
        match locked(cache).interruption.take() {
            None => return Ok(Some(result)),
            Some(Interruption::Failed(error)) => return Err(error),
            Some(Interruption::Full) => return Ok(None),
            Some(Interruption::Branched) => {}
        }
    }
}
