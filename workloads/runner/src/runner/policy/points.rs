//! Tracks the file system calls that a run has seen in each situation, such as an election, and chooses the call at
//! which a sweep holds a node next.

use std::collections::BTreeMap;
use std::path::PathBuf;

use nemesis::fault::{During, FileCall, HoldPoint, Meanwhile, Side};
use ordeal_model::file_pattern;

use crate::config::hold::Hold;

/// The name of the file in a run's folder that has [`Untried`].
pub const UNTRIED_FILE: &str = "untried-holds.json";
/// Descriptions of the holds that were discovered but not tried. The key names the sweep by its fault family and
/// situation, as in `hold-call during the load`.
pub type Untried = BTreeMap<String, Vec<String>>;

/// The key of `hold`'s sweep in [`Untried`].
fn sweep_name(hold: &Hold) -> String {
    format!("{} during {}", hold.clone().fault().label(), hold.during)
}

fn describe(point: &HoldPoint, event: &Meanwhile) -> String {
    format!("{point} while {event}")
}

/// Removes a hold that has been tried from `untried`.
pub fn mark_as_tried(untried: &mut Untried, hold: &Hold) {
    if let (Some(holds), Some(event)) = (untried.get_mut(&sweep_name(hold)), hold.meanwhile.first()) {
        let tried = describe(&hold.point, event);
        holds.retain(|it| *it != tried);
    }
}

/// The points at which a run could hold a node, and the holds that it has tried.
#[derive(Debug, Default)]
pub(crate) struct Points {
    /// For each situation, how often each file call occurred, keyed by the kind of call and a glob for its path. Paths
    /// that differ only in a number or a random part have the same glob, such as `wal/*.log`, and are counted together.
    seen: BTreeMap<During, BTreeMap<(FileCall, String), u32>>,
    /// The holds that the run has armed, whether or not they caught anything.
    tried: Vec<(During, HoldPoint, Meanwhile)>,
    /// For each kind of sweep that has ended, the combinations of point and event that it did not try.
    untried: Untried,
}

impl Points {
    /// Adds the file calls that were observed during one occurrence of a situation.
    pub(crate) fn add(&mut self, during: &During, calls: BTreeMap<(FileCall, PathBuf), u32>) {
        let seen = self.seen.entry(during.clone()).or_default();
        for ((call, path), count) in calls {
            *seen
                .entry((call, file_pattern(&path.to_string_lossy())))
                .or_default() += count;
        }
    }

    /// Returns the next hold of a sweep, and marks it as tried. While no point is known, its point is
    /// [`HoldPoint::Nothing`], and the try only observes which calls occur.
    pub(crate) fn next(&mut self, sweep: &Hold) -> Hold {
        let first = self.combinations(sweep).into_iter().next();
        let (point, event) = (first.map(|(_, point, event)| (point, event)))
            .or_else(|| self.known_call(sweep))
            .unwrap_or((HoldPoint::Nothing, Meanwhile::Load));
        self.tried
            .push((sweep.during.clone(), point.clone(), event.clone()));
        Hold {
            point,
            meanwhile: vec![event],
            tried: Vec::new(),
            ..sweep.clone()
        }
    }

    /// Returns an untried hold with the sweep's first event, on either side of a call that an earlier run has held.
    /// Such holds need no try that only observes, which can take half of a short run.
    fn known_call(&self, sweep: &Hold) -> Option<(HoldPoint, Meanwhile)> {
        let event = (sweep.meanwhile.first()).filter(|_| sweep.point == HoldPoint::EachCall)?;
        let both_sides = |point: &HoldPoint| match point {
            HoldPoint::Call { call, files, .. } => {
                Some([Side::Before, Side::After].map(|side| HoldPoint::Call {
                    side,
                    call: *call,
                    files: files.clone(),
                }))
            }
            _ => None,
        };
        let mut points = sweep.tried.iter().filter_map(|it| both_sides(&it.0)).flatten();
        Some((
            points.find(|it| self.tries(sweep, it, event) == 0)?,
            event.clone(),
        ))
    }

    /// How often this run and the earlier ones have tried a combination.
    fn tries(&self, sweep: &Hold, point: &HoldPoint, event: &Meanwhile) -> usize {
        let own = self.tried.iter().filter(|it| it.0 == sweep.during);
        let earlier = sweep.tried.iter().map(|it| (&it.0, &it.1));
        let all = own.map(|it| (&it.1, &it.2)).chain(earlier);
        all.filter(|it| *it == (point, event)).count()
    }

    /// Records which holds `sweep` has left untried at its end, unless it has not observed any calls itself. Returns
    /// the untried holds of all sweeps so far.
    pub(crate) fn untried(&mut self, sweep: &Hold) -> &Untried {
        if sweep.point == HoldPoint::EachCall && !self.seen.contains_key(&sweep.during) {
            return &self.untried;
        }
        let left = self
            .combinations(sweep)
            .into_iter()
            .filter(|(tries, ..)| *tries == 0);
        let words = left.map(|(_, point, event)| describe(&point, &event)).collect();
        self.untried.insert(sweep_name(sweep), words);
        &self.untried
    }

    /// Returns every combination of a sweep's points and events, each with the number of times that it was tried.
    ///
    /// The combination that was tried least comes first. Among equals, calls that change a file's name or length come
    /// before syncs and writes, which random faults often hit anyway. Remaining ties go to the earlier event in
    /// `sweep.meanwhile`, and then to the rarer call.
    fn combinations(&self, sweep: &Hold) -> Vec<(usize, HoldPoint, Meanwhile)> {
        let mut points = Vec::new();
        if sweep.point == HoldPoint::EachCall {
            for ((call, files), count) in self.seen.get(&sweep.during).into_iter().flatten() {
                let point = |side| {
                    Some(HoldPoint::Call {
                        side,
                        call: *call,
                        files: files.parse().ok()?,
                    })
                };
                let sides = [Side::Before, Side::After].into_iter().filter_map(point);
                points.extend(sides.map(|point| (point, *call >= FileCall::Fsync, *count)));
            }
        } else if sweep.during != During::Snapshot || self.seen.contains_key(&sweep.during) {
            // A connection hold catches some connection even if no snapshot is sent. So for snapshots, offer this point
            // only after a try has shown that the system transfers them.
            points.push((sweep.point.clone(), false, 0));
        }
        let events = if sweep.meanwhile.is_empty() {
            &[Meanwhile::Load][..]
        } else {
            &sweep.meanwhile
        };
        let all =
            (events.iter().enumerate()).flat_map(|event| points.iter().map(move |point| (point, event)));
        let mut all = Vec::from_iter(all.map(|((point, is_common, count), (place, event))| {
            (
                (self.tries(sweep, point, event), *is_common, place, *count),
                point,
                event,
            )
        }));
        all.sort_by_key(|it| it.0);
        Vec::from_iter(
            all.into_iter()
                .map(|(rank, point, event)| (rank.0, point.clone(), event.clone())),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(json: &str) -> Hold {
        Hold::of(&serde_json::from_str(json).expect("a fault")).expect("a hold")
    }

    #[test]
    fn continued_sweep_holds_the_known_calls_before_it_observes() {
        let sweep = hold(
            r#"{"fault":"hold","target":"all","point":"each call","meanwhile":["load","kill"],
            "tried":[["before rename db","kill"]]}"#,
        );
        let mut points = Points::default();
        let holds = [(); 3].map(|()| points.next(&sweep));
        assert_eq!(
            holds.each_ref().map(|it| it.point.to_string()),
            ["before rename db", "after rename db", "none"]
        );
        assert!(holds.iter().all(|it| it.meanwhile == [Meanwhile::Load]));
        // The list of an earlier run therefore stays, without the holds of this one.
        assert!(points.untried(&sweep).is_empty());
        points.add(&During::Load, [((FileCall::Rename, "db".into()), 1)].into());
        let mut untried = Points {
            tried: Vec::new(),
            ..points
        }
        .untried(&sweep)
        .clone();
        holds.iter().for_each(|it| mark_as_tried(&mut untried, it));
        assert_eq!(
            untried["hold-call during the load"],
            ["after rename db while it is killed"]
        );
    }

    #[test]
    fn sweep_looks_first_and_then_tries_each_combination_once_with_renames_first() {
        let json = r#"{"fault":"hold","target":"all","point":"each call","meanwhile":["kill","load"],
            "tried":[["before rename snap/*.tmp","kill"],["after rename snap/*.tmp","kill"]]}"#;
        let sweep = hold(json);
        let mut points = Points::default();
        assert_eq!(points.next(&sweep).point, HoldPoint::Nothing);
        let calls = [
            (FileCall::Fsync, "wal"),
            (FileCall::Rename, "snap/1.tmp"),
            (FileCall::Rename, "snap/2.tmp"),
        ];
        points.add(
            &During::Load,
            calls.map(|(call, path)| ((call, path.into()), 1)).into(),
        );
        points.add(&During::Restart, [((FileCall::Delete, "lock".into()), 1)].into());
        let order = [(); 8]
            .map(|()| points.next(&sweep))
            .map(|it| format!("{} {:?}", it.point, it.meanwhile[0]));
        let expected = [
            "before rename snap/*.tmp Load",
            "after rename snap/*.tmp Load",
            "before fsync wal Kill",
            "after fsync wal Kill",
            "before fsync wal Load",
            "after fsync wal Load",
            "before rename snap/*.tmp Kill",
            "after rename snap/*.tmp Kill",
        ];
        assert_eq!(order, expected);
        points.add(&During::Load, [((FileCall::Delete, "old".into()), 1)].into());
        assert_eq!(points.untried(&sweep)["hold-call during the load"].len(), 4);
    }
}
