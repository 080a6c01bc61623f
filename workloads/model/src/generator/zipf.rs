//! The Zipf distribution: a few hot keys and many cold ones.

use rand::{Rng, RngExt};

/// Draws integers from 0 upwards, `n` with a probability proportional to 1 / (n+1)^s.
///
/// It uses binary search in the cumulative weights, which is exact, and fast enough for a few thousand keys.
#[derive(Debug, Clone)]
pub(crate) struct Zipf {
    sums: Vec<f64>,
}

impl Zipf {
    /// A distribution over `0..numbers`. An `exponent` of 0 is uniform, and 1 is Zipf's law.
    ///
    /// # Panics
    /// When `numbers` is 0, or the exponent is not finite.
    #[must_use]
    pub(crate) fn new(numbers: usize, exponent: f64) -> Self {
        assert!(numbers > 0 && exponent.is_finite(), "a choice needs numbers");
        let mut sum = 0.0;
        let sums = (1..=numbers).map(|place| {
            sum += (place as f64).powf(-exponent);
            sum
        });
        Self { sums: sums.collect() }
    }

    /// The next number.
    pub(crate) fn draw(&self, rng: &mut impl Rng) -> usize {
        let all = self.sums.last().copied().unwrap_or(1.0);
        let share = rng.random::<f64>() * all;
        self.sums
            .partition_point(|sum| *sum <= share)
            .min(self.sums.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use rand::rngs::ChaCha12Rng;

    #[test]
    fn the_second_is_asked_for_half_as_often_as_the_first() {
        let mut rng = ChaCha12Rng::seed_from_u64(1);
        let zipf = Zipf::new(100, 1.0);
        let mut counts = [0_u32; 100];
        for _ in 0..200_000 {
            counts[zipf.draw(&mut rng)] += 1;
        }
        let ratio = f64::from(counts[0]) / f64::from(counts[1]);
        assert!((ratio - 2.0).abs() < 0.1, "{ratio}");
        assert!(counts.iter().all(|count| *count > 0));
        let even = Zipf::new(4, 0.0);
        let mut counts = [0_u32; 4];
        for _ in 0..40_000 {
            counts[even.draw(&mut rng)] += 1;
        }
        assert!(
            counts.iter().all(|count| count.abs_diff(10_000) < 500),
            "{counts:?}"
        );
    }
}
