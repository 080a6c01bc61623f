//! Tells the user how many passes a replay still needs, and about how long they take.

use std::time::Duration;

use ordeal_judge::Progress;

/// The forecast is repeated after this many runs.
pub(super) const EVERY: usize = 5;

/// `elapsed` is the time that the runs so far have taken.
pub(super) fn forecast(progress: Progress, elapsed: Duration) -> String {
    let Progress {
        passes,
        fewest,
        wanted,
        ..
    } = progress;
    let time_for = |goal: usize| {
        let seconds = elapsed.as_secs_f64() * goal.saturating_sub(passes) as f64 / passes.max(1) as f64;
        match seconds.ceil() as u64 {
            seconds @ ..120 => format!("about {seconds} s more"),
            seconds => format!("about {} minutes more", seconds.div_ceil(60)),
        }
    };
    let mut text = format!("passes so far: {passes}.");
    if passes < fewest {
        text += &format!(" A fix needs {fewest}, which takes {}.", time_for(fewest));
    }
    if wanted > fewest {
        text += &format!(
            " While the budget lasts, the replay goes on to {wanted}: {}.",
            time_for(wanted)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecast_has_the_passes_and_their_time() {
        let progress = Progress {
            runs: 3,
            passes: 2,
            fewest: 10,
            wanted: 30,
        };
        assert_eq!(
            forecast(progress, Duration::from_secs(12)),
            "passes so far: 2. A fix needs 10, which takes about 48 s more. While the budget lasts, the replay goes on \
             to 30: about 3 minutes more."
        );
    }
}
