//! Matches the runs that were started ahead of their turn with those that are wanted now.

/// For each of the `wanted` runs, the earliest of those in `started` that `is_same` and has not been given to another.
/// The unwanted ones stay in `started`. Nothing here depends on a result, so runs that fail early get no advantage.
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
