//! Chooses the crash points of a timeline, and the order in which they are checked.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::rc::Rc;

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;

use super::names::pattern;
use super::recording::PAGE;
use super::timeline::Timeline;

/// How many points of the growth are kept for each pattern of calls.
const REPEATS: usize = 3;
/// How many of the files with unsynced data, the latest ones, distinguish two points.
const EXPOSED_FILES: usize = 3;

#[derive(Default)]
pub(super) struct Points {
    /// The points, in an order that alternates between situations, so that even a short budget reaches the rare ones.
    pub(super) order: Vec<usize>,
    /// The points that a pass requires: the first of each [`kind`], of its [`exposures`] and of its writes. Responses come first,
    /// and then the other points that have an exposure.
    pub(super) representatives: Vec<usize>,
    /// The points whose torn states a pass requires: the first write to each kind of file that can tear.
    pub(super) tears: Vec<usize>,
    /// The number of points that were left out because they repeat the calls of earlier ones.
    pub(super) skipped: usize,
}

/// The verb and the file pattern of a call.
type Shape = (&'static str, Rc<str>);

/// What the points that are likely to behave alike have in common.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Situation {
    /// The calls before and after the point.
    around: [Option<Shape>; 2],
    is_acknowledged: bool,
    can_tear: bool,
    /// Whether a name or a length has changed since the previous acknowledgement.
    is_reorganising: bool,
    /// Whether the growth has caused that.
    has_grown: bool,
}

/// The kind of a point, in words. A pass must cover every kind.
pub(super) fn kind(timeline: &Timeline<'_>, point: usize) -> String {
    if point == 0 {
        return "the start".to_owned();
    }
    let call = timeline.call(point);
    let response = if timeline.is_acknowledged(point) {
        " and a response"
    } else if timeline.is_early(point) {
        " in a new store"
    } else {
        ""
    };
    format!("{} `{}`{response}", call.verb, pattern(&call.path)).replace(" ``", "")
}

impl Points {
    /// The points in `range`. Those after `growth` are kept only while their calls are new.
    pub(super) fn new(
        timeline: &Timeline<'_>,
        range: RangeInclusive<usize>,
        growth: usize,
        seed: u64,
    ) -> Self {
        let (mut points, skipped) = situations(timeline, range, growth);
        points.shuffle(&mut ChaCha8Rng::seed_from_u64(seed));
        // Small states are faster to check.
        points.sort_by_key(|(point, _)| *point > growth);
        let mut met: HashMap<Situation, usize> = HashMap::new();
        points.sort_by_cached_key(|(point, situation)| {
            let count = met.entry(situation.clone()).or_default();
            *count += 1;
            // The most is at stake at an acknowledgement and before a sync, so those come up three times as often.
            let is_decisive =
                situation.is_acknowledged || timeline.calls.get(*point).is_some_and(|(_, next)| next.is_sync);
            (
                *count * if is_decisive { 1 } else { 3 },
                timeline.is_early(*point),
                !situation.can_tear,
            )
        });
        let order = Vec::from_iter(points.iter().map(|(point, _)| *point));
        let mut torn = BTreeSet::new();
        let is_first_tear = |(point, situation): &&(usize, Situation)| {
            situation.can_tear
                && timeline.call(*point).bytes > 0
                && torn.insert(pattern(&timeline.call(*point).path))
        };
        let tears = points
            .iter()
            .filter(is_first_tear)
            .map(|(point, _)| *point)
            .collect();
        let (exposures, mut kinds) = (exposures(timeline), BTreeSet::new());
        // A store that reorganises its files by itself may run other code than it does on request.
        points.retain(|(point, situation)| {
            let writes = timeline.acknowledged_writes(*point);
            kinds.insert((
                kind(timeline, *point),
                exposures.get(point),
                situation.has_grown,
                writes,
            ))
        });
        let mut representatives = Vec::from_iter(points.into_iter().map(|(point, _)| point));
        representatives
            .sort_by_key(|point| (!timeline.is_acknowledged(*point), !exposures.contains_key(point)));
        Self {
            order,
            representatives,
            tears,
            skipped,
        }
    }
}

/// The patterns of the files with unsynced data, at the points from which on a program may rely on them: a response, a
/// change of names, and the end. So one rename without a sync stands out among many with one.
fn exposures(timeline: &Timeline<'_>) -> HashMap<usize, BTreeSet<String>> {
    let (mut unsynced, mut exposures) = (Vec::new(), HashMap::new());
    for (point, (node, call)) in (1..).zip(&timeline.calls) {
        let file = (*node, call.inode, &call.path);
        if call.bytes > 0
            && !unsynced
                .iter()
                .rev()
                .take(EXPOSED_FILES)
                .any(|other| *other == file)
        {
            unsynced.push(file);
        } else if call.is_sync {
            unsynced
                .retain(|(other, inode, _)| other != node || *inode != call.inode && call.verb != "syncfs");
        }
        let changes_names = ["rename", "exchange", "link", "unlink"].contains(&call.verb);
        if changes_names || timeline.is_acknowledged(point) || point == timeline.calls.len() {
            let latest = unsynced.iter().rev().take(EXPOSED_FILES);
            exposures.insert(point, latest.map(|(.., path)| pattern(path)).collect());
        }
    }
    exposures
}

/// The points that are kept, each with its situation, and the number of the others.
fn situations(
    timeline: &Timeline<'_>,
    range: RangeInclusive<usize>,
    growth: usize,
) -> (Vec<(usize, Situation)>, usize) {
    let mut patterns: BTreeMap<&str, Rc<str>> = BTreeMap::new();
    let shapes = Vec::from_iter(timeline.calls.iter().map(|(_, call)| {
        let path = patterns
            .entry(&call.path)
            .or_insert_with(|| pattern(&call.path).into());
        (call.verb, path.clone())
    }));
    let call = |number: usize| timeline.calls.get(number.checked_sub(1)?).map(|(_, call)| call);
    let (mut kept, mut skipped, mut met) = (Vec::new(), 0, HashMap::new());
    // The request that is being served: its number of calls, its changes of layout, and those of the one before it.
    let (mut length, mut layout, mut earlier) = (0usize, BTreeSet::new(), BTreeSet::new());
    for point in range.filter(|point| !timeline.is_within_a_write(*point)) {
        let changes_layout = call(point).is_some_and(|call| !call.is_sync && call.bytes == 0);
        layout.extend(changes_layout.then(|| shapes[point - 1].clone()));
        length += 1;
        let latest = (point.saturating_sub(1)..=point).filter_map(call);
        let situation = Situation {
            around: [point, point + 1].map(|number| shapes.get(number.checked_sub(1)?).cloned()),
            is_acknowledged: timeline.is_acknowledged(point),
            can_tear: latest.map(|call| call.bytes.div_ceil(PAGE)).sum::<usize>() > 1,
            is_reorganising: !layout.is_empty(),
            has_grown: !layout.is_empty() && point > growth,
        };
        let count = met
            .entry((situation.clone(), layout.clone(), earlier.clone(), length.ilog(4)))
            .or_insert(0);
        *count += usize::from(point > growth);
        if situation.is_acknowledged {
            (length, earlier) = (0, std::mem::take(&mut layout));
        }
        // The end of the growth is not a new situation, although no call follows it.
        if *count > REPEATS || point > growth && point == shapes.len() {
            skipped += 1;
        } else {
            kept.push((point, situation));
        }
    }
    (kept, skipped)
}
