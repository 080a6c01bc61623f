//! The last line of a replay.

use ordeal_judge::{Decision, Rate, Recurrence, Waiver, listed};
use ordeal_model::Situation;

pub(super) const REPRODUCED: &str = "REPRODUCED: the bug is still there.";

pub(super) fn conclusion(decision: &Decision, before: Rate, now: Rate, waived: &[Waiver]) -> String {
    let why = match decision {
        Decision::Back => return REPRODUCED.to_owned(),
        Decision::Gone => return gone(before, now, waived),
        Decision::AnotherBug(other) => format!(
            "this finding did not come back, but there is another: {}. Fix that, or accept it with --known-bug",
            listed(other)
        ),
        Decision::Untested(Recurrence::Missed(missed)) => format!(
            "{}, so these runs could not have shown the bug. If the fix is meant to do that, add{}",
            Vec::from_iter(missed.iter().map(Situation::no_longer)).join(", and "),
            String::from_iter(missed.iter().map(|it| format!(" --waive {it}")))
        ),
        Decision::Untested(Recurrence::Broken(error)) => format!("the system could not be tested: {error}"),
        Decision::Untested(last) => format!("these runs could not have shown the bug. The last was {last}"),
        Decision::NotReproducedHere => "not reproduced here. The finding comes from elsewhere, and passes count only \
            after it has failed on this machine. Replay it on the unfixed system, or give that with --original"
            .to_owned(),
        Decision::Unchanged => "the bug did not show, but the same programs and files have failed before. If the fix \
            is in a file that no command names, such as a library, add --waive changed-files"
            .to_owned(),
        Decision::WeakerCheck => "`ignore`, the rule or the consistency model has changed, and now accepts the finding's own \
            history. If the old one was mistaken, there was no bug; otherwise restore it"
            .to_owned(),
        Decision::ChangedCheck => "the part of the system file that showed this bug has changed, such as [replica], \
            [leader] or `fatal_log`. Restore it, or add --waive changed-check if it still checks the same"
            .to_owned(),
        Decision::Unmeasured => "the finding has never come back, so passes show nothing. Give the unfixed system \
            with --original, or replay the finding on that first, if need be with a larger --budget"
            .to_owned(),
        Decision::Unconfirmed => "a run failed beside other runs, but not alone. Replay it with --jobs 1".to_owned(),
        Decision::TooFewPasses { needed, exact } => format!(
            "it takes {needed} passes with the finding's own seed and fault times to show a fix, and {exact} of these {} \
             runs had them. Increase --budget. More failures of the unfixed system, from `reduce` or `replay`, may lower \
             that number",
            now.runs
        ),
    };
    format!("UNKNOWN: {why}.")
}

fn gone(before: Rate, now: Rate, waived: &[Waiver]) -> String {
    let (passes, one_in) = (now.runs, now.excludes_one_in());
    let mut text =
        format!("GONE: {passes} passes exclude a rate of 1 run in {one_in} or more, with 95% confidence.");
    if let Some(wanted) = before
        .passes_for_fix()
        .map(|it| *it.end())
        .filter(|it| *it > passes)
    {
        text +=
            &format!(" To exclude a bug that became ten times rarer, give a --budget for {wanted} passes.");
    }
    text.extend(waived.iter().map(|it| format!(" Waived: {it}.")));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conclusion_states_the_excluded_rate_or_the_missing_situation() {
        let sold_out = Recurrence::Missed(vec!["result:book:true".parse().unwrap()]);
        for (decision, runs, code, parts) in [
            (
                Decision::Gone,
                30,
                0,
                ["1 run in 10 ", "confidence. Waived: changed-files."],
            ),
            (Decision::Gone, 12, 0, ["1 run in 4 ", "for 30 passes"]),
            (
                Decision::Untested(sold_out),
                0,
                2,
                ["`book` no longer returns true", "--waive result:book:true"],
            ),
        ] {
            let (before, now) = (Rate { failed: 3, runs: 3 }, Rate { failed: 0, runs });
            let (exit, text) = (
                decision.grade().exit_code(),
                conclusion(&decision, before, now, &[Waiver::ChangedFiles]),
            );
            assert!(exit == code && parts.iter().all(|it| text.contains(it)), "{text}");
        }
    }
}
