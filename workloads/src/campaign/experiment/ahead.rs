//! Matches runs that were started speculatively to the runs that the search now requests.

/// For each `wanted` run, takes the earliest run from `started` that matches it according to `is_same`. Unmatched runs
/// stay in `started`. The matching ignores results, so it is not biased towards runs that fail early.
pub(super) fn assign<W, S>(
    wanted: &[W],
    started: &mut Vec<S>,
    is_same: impl Fn(&W, &S) -> bool,
) -> Vec<Option<S>> {
    let take = |want: &W| Some(started.remove(started.iter().position(|it| is_same(want, it))?));
    wanted.iter().map(take).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_one_recipe_count_in_the_order_of_their_starts() {
        let mut started = vec!["a1", "b2", "a3", "c4"];
        let assigned = assign(&['c', 'a', 'a', 'a'], &mut started, |want, run| {
            run.starts_with(*want)
        });
        assert_eq!(assigned, [Some("c4"), Some("a1"), Some("a3"), None]);
        assert_eq!(started, ["b2"]);
    }
}
