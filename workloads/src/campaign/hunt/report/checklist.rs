//! The checklist of a hunt: its goals, what this machine cannot test, and its crash states.

use ordeal_judge::checklist::{Checklist, Line, State, Topic};
use ordeal_model::scenario::PREFIX;
use ordeal_runner::{CRASH_STATES, LeftOut};

use crate::campaign::hunt::Hunt;
use crate::campaign::hunt::crash::Absence;
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::search::Search;
use crate::campaign::hunt::search::avoid::is_hidden_by_known_bug;
use crate::campaign::hunt::search::goals::{Goal, exclude, goals};
use crate::campaign::hunt::space::Space;
use crate::campaign::hunt::space::faults::named;
use crate::campaign::hunt::turns::Turns;

/// `more_time` is the advice for an item that the hunt would still try. It is `None` if the hunt had all the time that
/// it could use.
pub(crate) fn of(hunt: &Hunt, past: &[Entry], turns: &Turns, more_time: Option<&str>) -> Checklist {
    let mut checklist = crash_states(hunt, turns);
    let search = Search::new(&hunt.space, &hunt.args, past, std::time::Duration::MAX);
    for goal in goals(&hunt.space, past) {
        let item = goal.item.clone();
        if past.iter().any(|it| it.observation.has_ticked(&item)) {
            checklist.tick(item);
        } else if is_hidden_by_known_bug(&goal, past) {
            checklist.set(item, State::Excluded, "its runs meet a known bug");
        } else if let Some(advice) = more_time.filter(|_| search.needs_run(&goal)) {
            checklist.set(item, State::Open, advice);
        } else {
            checklist.set(item, State::Open, why_given_up(&goal, past));
        }
    }
    add_untestable(&hunt.space, &mut checklist);
    checklist
}

fn why_given_up(goal: &Goal<'_>, past: &[Entry]) -> String {
    let mut tries = (1..)
        .zip(past)
        .filter(|(_, it)| goal.is_aim_of(&it.experiment) && !it.is_cut_short());
    match tries.by_ref().last() {
        Some((number, run)) if !run.has_passed() => format!(
            "Its last try, run {number}, is {}. {}",
            run.trial.verdict.describe(None).trim_end_matches('.'),
            goal.remedy
        ),
        _ => goal.remedy.clone(),
    }
}

/// Adds the faults and scenarios that the hunt cannot try here.
fn add_untestable(space: &Space, checklist: &mut Checklist) {
    let set = &space.sizes[0];
    let unavailable = space.config.left_out.iter().filter_map(|it| match it {
        LeftOut::Unavailable { name, why } => Some((name, why)),
        _ => None,
    });
    for (name, why) in unavailable.filter(|(name, _)| named(name).iter().all(|it| set.permits(it))) {
        // To exclude a power failure is to exclude its torn form too.
        if name != "torn-write" || !checklist.has(&Topic::Fault.of("power-failure")) {
            let advice = format!("It cannot be injected here: {why}. {}", exclude(name));
            checklist.set(Topic::Fault.of(name), State::Open, advice);
        }
    }
    for scenario in &space.refused_scenarios {
        let (item, why) = (Topic::Scenario.of(&scenario.name), &scenario.why);
        match scenario.is_excluded {
            true => checklist.set(item, State::Excluded, why),
            false => {
                let advice = exclude(&format!("{PREFIX}{}", scenario.name));
                checklist.set(item, State::Open, format!("It cannot run here: {why}. {advice}"));
            }
        }
    }
}

fn crash_states(hunt: &Hunt, turns: &Turns) -> Checklist {
    let (mut checklist, remedy) = (Checklist::default(), exclude(CRASH_STATES));
    let item = Topic::CrashStates.item();
    match &hunt.crash {
        Err(Absence::Excluded(why)) => checklist.set(item, State::Excluded, why),
        Err(Absence::Impossible(why)) => {
            checklist.set(
                item,
                State::Open,
                format!("None was tried, because {why}. {remedy}"),
            );
        }
        Ok(_) if turns.checklist().lines().is_empty() => {
            checklist.set(
                item,
                State::Open,
                format!("None was tried; omit --budget. {remedy}"),
            );
        }
        Ok(_) => {
            for line in turns.checklist().lines() {
                let advice = match line.state {
                    State::Open => format!(
                        "`workloads crash` has not finished them: {}. {remedy}",
                        line.advice
                    ),
                    State::Done | State::Excluded => String::new(),
                };
                checklist.add(Line {
                    advice,
                    ..line.clone()
                });
            }
        }
    }
    checklist
}
