//! Randomness.
#![allow(clippy::disallowed_methods)]

/// An unpredictable random number, seeded by the operating system. Used to identify data directories and to
/// generate tokens, never to decide a result.
pub fn random_u64() -> u64 {
    #[cfg(feature = "simulation")]
    if let Some(number) = seeded::next() {
        return number;
    }
    rand::random()
}

/// Seeded randomness for simulations.
#[cfg(feature = "simulation")]
pub mod seeded {
    use std::cell::RefCell;

    use rand::rngs::ChaCha12Rng;
    use rand::{RngExt, SeedableRng};

    thread_local! {
        static RNG: RefCell<Option<ChaCha12Rng>> = const { RefCell::new(None) };
    }

    /// From now on this thread draws its random numbers from `seed`.
    pub fn begin(seed: u64) {
        RNG.set(Some(ChaCha12Rng::seed_from_u64(seed)));
    }

    pub(super) fn next() -> Option<u64> {
        RNG.with_borrow_mut(|rng| rng.as_mut().map(RngExt::random))
    }
}
