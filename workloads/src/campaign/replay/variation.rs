//! Chooses which runs of a replay use a different seed and different fault times. Varying them can expose an incomplete
//! fix, which handles only the operations that the original seed sends before a fault.

/// Runs are varied only during this initial share of the budget. Accepting a fix requires passing runs with the
/// original seed and fault times, so the rest of the budget is reserved for those.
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
