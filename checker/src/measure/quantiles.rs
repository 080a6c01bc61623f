//! Quantiles by the nearest-rank method.

use serde::Serialize;

/// Quantiles of a sample, and its size.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Quantiles<T> {
    /// The sample size.
    pub count: usize,
    /// The median.
    pub p50: T,
    /// The 90th percentile.
    pub p90: T,
    /// The 99th percentile.
    pub p99: T,
    /// The 99.9th percentile.
    #[serde(rename = "p99.9")]
    pub p999: T,
    /// The maximum.
    pub max: T,
}

impl<T: Copy + PartialOrd> Quantiles<T> {
    /// The quantiles of a sample, or `None` if it is empty.
    pub(crate) fn of(mut numbers: Vec<T>) -> Option<Quantiles<T>> {
        numbers.sort_by(|one, other| one.partial_cmp(other).expect("no number is not one"));
        let max = *numbers.last()?;
        let at = |per_mille: usize| numbers[(numbers.len() * per_mille).div_ceil(1000).max(1) - 1];
        Some(Quantiles {
            count: numbers.len(),
            p50: at(500),
            p90: at(900),
            p99: at(990),
            p999: at(999),
            max,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_numbers_that_occurred() {
        assert_eq!(Quantiles::<u32>::of(Vec::new()), None);
        let one = Quantiles::of(vec![7]).expect("of one");
        assert_eq!((one.p50, one.p999, one.max), (7, 7, 7));
        let many = Quantiles::of((1..=1000).rev().collect()).expect("of many");
        let actual = (many.count, many.p50, many.p90, many.p99, many.p999, many.max);
        assert_eq!(actual, (1000, 500, 900, 990, 999, 1000));
    }
}
