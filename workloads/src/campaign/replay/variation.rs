//! Chooses the runs of a replay that get another seed and other fault times. A fix may cover only the operations that
//! the finding's own seed happens to send before a fault.

/// The share of the budget in which runs are varied. The rest is left for the passes that a fix needs in any case.
const SHARE: f64 = 1.0 / 3.0;

/// The variation for run `number` (counted from 1), given the share of the budget already `spent`. Returns 0 for no
/// variation. Every replay uses the same variations, so a variation that failed is tried again after the next fix.
pub(super) fn of_run(number: u64, spent: f64) -> u64 {
    if number.is_multiple_of(2) && spent < SHARE {
        number / 2
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_second_run_is_varied_while_much_of_the_budget_is_left() {
        assert_eq!([1, 2, 3, 4].map(|number| of_run(number, 0.1)), [0, 1, 0, 2]);
        assert_eq!(of_run(4, 0.5), 0);
    }
}
