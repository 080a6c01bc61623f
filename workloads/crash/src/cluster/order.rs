//! Chooses the crash points of a cluster, and the order in which they are checked: the rarest first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::Path;

use anyhow::Result;
use ordeal_model::write_whole;
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;

use super::record::ClusterRecord;
use crate::names::pattern;
use crate::points::Points;
use crate::recording::PAGE;
use crate::timeline::Timeline;

/// The file that counts the checked points of each kind, so that a later exploration can go on from there.
const KINDS: &str = "kinds.json";
/// A call's kind depends on this many of its node's earlier calls. Repetitions do not count.
const WINDOW: usize = 12;
/// A call is rare if each node has made it at most this often, on average.
const RARE: usize = 3;
/// A node lags if another has made this many calls since its own last one.
const LAGGING: usize = 40;

/// A pass requires a power failure after this many acknowledgements of each kind of write.
const EXPOSURES: usize = 2;

/// Which states of a point are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Losses {
    /// The state that a kill leaves.
    Nothing,
    /// The likeliest states that a power failure leaves.
    Likeliest,
    /// Those in which one file is lost or torn.
    Single,
    /// The one in which every node loses all that it may.
    Everything,
    /// The one that loses this call's change of names, at the last instant at which a power failure can.
    LastInstant,
    /// The one in which this call's write lacks its last page.
    Torn,
}

/// A place in [`Order::sites`], and the states to check there.
pub(super) type Task = (usize, Losses);

/// The moment after one call.
pub(super) struct Site {
    pub(super) point: usize,
    pub(super) situation: String,
    /// The number of its episode. A situation may have several.
    episode: usize,
    /// The call's verb and file pattern. A pass requires one point of each shape.
    pub(super) shape: String,
    /// Its shape, the next call's, and its distance from the rarest of the calls before it.
    context: String,
    /// Its shape, and the rename or deletion before it.
    step: String,
    /// If it changes a name: what tells it from the other changes of names.
    naming: Option<String>,
    /// Whether its situation is about its node.
    is_subject: bool,
    /// The kinds of acknowledged write that it is likeliest to lose.
    pub(super) exposes: Vec<String>,
    /// Whether it ends a write to more than one page.
    pub(super) can_tear: bool,
    /// How often that rarest call was made.
    rarity: usize,
    changes_names: bool,
    /// Whether some node lags, so that fewer nodes have the latest writes.
    is_degraded: bool,
    /// Whether a write was acknowledged before the next call.
    is_acknowledged: bool,
}

impl Site {
    /// Its kind for a check of one node or of the whole cluster: in any situation, and in its own.
    fn kinds(&self, is_alone: bool) -> [String; 2] {
        let kind = if is_alone { &self.context } else { &self.step };
        [kind.clone(), format!("{kind} in {}", self.situation)]
    }
}

#[derive(Default, Clone, serde::Serialize, serde::Deserialize)]
struct Counts(BTreeMap<String, usize>);

impl Counts {
    /// Counts `kind`, and returns how often it was counted before.
    fn add(&mut self, kind: String) -> usize {
        let count = self.0.entry(kind).or_default();
        *count += 1;
        *count - 1
    }

    /// Counts a site. Returns 0 for the first of its kind, 1 for the first in another situation, and so on.
    fn rank(&mut self, site: &Site, is_alone: bool) -> usize {
        let [anywhere, here] = site.kinds(is_alone).map(|kind| self.add(kind));
        anywhere.min(1) + here
    }
}

pub(super) struct Order {
    pub(super) sites: Vec<Site>,
    pub(super) points: Points,
    /// The tasks for one node, and those for the whole cluster.
    pub(super) alone: Vec<Task>,
    pub(super) together: Vec<Task>,
    /// The first tasks of the whole cluster, which a pass requires.
    pub(super) required: Vec<Task>,
    /// What earlier explorations have checked.
    earlier: Counts,
}

impl Order {
    /// `after` is the folder of an earlier exploration, whose kinds come last.
    pub(super) fn new(
        timeline: &Timeline<'_>,
        record: &ClusterRecord,
        seed: u64,
        after: Option<&Path>,
    ) -> Self {
        let earlier = after.and_then(|it| serde_json::from_slice(&std::fs::read(it.join(KINDS)).ok()?).ok());
        Self::of(sites(timeline, record), seed, earlier.unwrap_or_default())
    }

    fn of(mut sites: Vec<Site>, seed: u64, earlier: Counts) -> Self {
        sites.shuffle(&mut ChaCha8Rng::seed_from_u64(seed));
        let (mut counts, mut frequencies, mut points) =
            (earlier.clone(), Counts::default(), Points::default());
        for site in &sites {
            frequencies.add(site.context.clone());
        }
        let (mut alone, mut together) = (Vec::new(), Vec::new());
        sites.sort_by_cached_key(|it| (frequencies.0[&it.context].ilog2(), it.rarity, !it.is_degraded));
        for (place, site) in sites.iter().enumerate() {
            let is_required = counts.add(site.shape.clone()) == 0;
            points.order.push(site.point);
            points.representatives.extend(is_required.then_some(site.point));
            let rank = (2 * counts.rank(site, true) + 1) * usize::from(!is_required);
            for (delay, losses) in [(0, Losses::Nothing), (2, Losses::Likeliest), (5, Losses::Single)] {
                alone.push((rank + delay, (place, losses)));
            }
        }
        // A loss on one node is more likely to show while another lags.
        let mut places = Vec::from_iter(0..sites.len());
        places.sort_by_key(|place| !sites[*place].is_degraded);
        for place in places {
            let site = &sites[place];
            let rank = (counts.rank(site, false), !site.changes_names, site.rarity);
            together.extend([Losses::Nothing, Losses::Everything].map(|losses| (rank, (place, losses))));
        }
        alone.sort_by_key(|(rank, _)| *rank);
        together.sort_by_key(|(rank, _)| *rank);
        // A pass requires a power failure of the whole cluster in each situation, right after its last acknowledgement.
        let mut latest = Vec::from_iter(sites.iter().enumerate());
        latest.sort_by_key(|(_, it)| (it.is_acknowledged, it.point));
        let ends = BTreeMap::from_iter(latest.into_iter().map(|(place, it)| (&it.situation, place)));
        let mut outages = Vec::from_iter(ends.into_values());
        // It also requires one after each kind of write.
        for (place, site) in sites.iter().enumerate() {
            if !site.exposes.is_empty() && !outages.contains(&place) {
                outages.push(place);
            }
        }
        // Each change of a name gets a kill just after it, and a power failure that undoes it as late as possible.
        let mut namings = Vec::from_iter(sites.iter().enumerate().filter(|(_, it)| it.naming.is_some()));
        namings.sort_by_key(|(_, it)| {
            (
                !it.is_subject,
                !it.shape.starts_with("rename"),
                it.episode,
                it.rarity,
            )
        });
        namings.retain(|(_, it)| it.naming.clone().is_some_and(|naming| counts.add(naming) == 0));
        let (moves, creations): (Vec<_>, Vec<_>) = namings.into_iter().partition(|(_, it)| it.changes_names);
        let tasks = |sites: &[(usize, &Site)], losses| Vec::from_iter(sites.iter().map(|it| (it.0, losses)));
        let (deletions, renames): (Vec<_>, Vec<_>) = moves
            .into_iter()
            .partition(|(_, it)| it.shape.starts_with("unlink"));
        // Each kind of file gets a torn write, if the recording has one that can tear.
        let tearable = sites.iter().enumerate().rev().filter(|(_, it)| it.can_tear);
        let tears = BTreeMap::from_iter(tearable.map(|(place, it)| (&it.shape, (place, Losses::Torn))));
        let required = [
            tasks(&renames, Losses::LastInstant),
            outages.into_iter().map(|it| (it, Losses::Everything)).collect(),
            tears.into_values().collect(),
            tasks(&renames, Losses::Nothing),
            tasks(&creations, Losses::Nothing),
            tasks(&deletions, Losses::LastInstant),
        ]
        .concat();
        let next = [
            tasks(&deletions, Losses::Nothing),
            tasks(&creations, Losses::LastInstant),
        ]
        .concat();
        let others = together
            .into_iter()
            .map(|(_, task)| task)
            .filter(|it| !required.contains(it) && !next.contains(it));
        Self {
            alone: alone.into_iter().map(|(_, task)| task).collect(),
            together: required.iter().chain(&next).copied().chain(others).collect(),
            sites,
            points,
            required: required.clone(),
            earlier,
        }
    }

    /// Saves the counts of the kinds. `checked` has places in `sites`, each with whether one node was started alone.
    pub(super) fn save(&self, dir: &Path, checked: &[(usize, bool)]) -> Result<()> {
        write_whole(
            &dir.join(KINDS),
            &serde_json::to_vec(&self.counts_after(checked))?,
        )
    }

    fn counts_after(&self, checked: &[(usize, bool)]) -> Counts {
        let mut counts = self.earlier.clone();
        for (place, is_alone) in checked {
            counts.add(self.sites[*place].shape.clone());
            counts.rank(&self.sites[*place], *is_alone);
            let naming = self.sites[*place].naming.clone().filter(|_| !is_alone);
            naming.into_iter().for_each(|it| _ = counts.add(it));
        }
        counts
    }
}

/// The moment after each call that a node makes during the episodes.
fn sites(timeline: &Timeline<'_>, record: &ClusterRecord) -> Vec<Site> {
    let (mut patterns, mut counts) = (HashMap::new(), Counts::default());
    let mut streams = vec![Vec::new(); timeline.nodes()];
    for point in timeline.point_of(record.episodes[0].began) + 1..timeline.point_of(record.end) {
        let (node, call) = &timeline.calls[point - 1];
        if !["journal commit", "write-back"].contains(&call.verb) && !call.is_split {
            let path = patterns.entry(&call.path).or_insert_with(|| pattern(&call.path));
            let shape = format!("{} `{path}`", call.verb);
            counts.add(shape.clone());
            streams[*node].push((point, shape));
        }
    }
    let changes_names = |shape: &str| {
        ["rename", "exchange", "unlink"]
            .iter()
            .any(|it| shape.starts_with(it))
    };
    let mut sites = Vec::new();
    for (node, stream) in streams.iter().enumerate() {
        let mut window = VecDeque::<&String>::new();
        for (place, (point, shape)) in stream.iter().enumerate() {
            if window.front() != Some(&shape) {
                window.push_front(shape);
                window.truncate(WINDOW);
            }
            let episode = record.episode_at(timeline.call(*point).at);
            let distances = window.iter().enumerate();
            let (rarity, distance) = distances
                .map(|(at, it)| (counts.0[*it], at))
                .min()
                .unwrap_or_default();
            let next = stream.get(place + 1).map_or("the end", |(_, next)| next);
            let change = window
                .iter()
                .skip(1)
                .take(WINDOW / 2)
                .find(|it| changes_names(it));
            let since = stream[place.saturating_sub(LAGGING)].0;
            let lags = |other: &Vec<(usize, String)>| {
                other.partition_point(|it| it.0 < since) == other.partition_point(|it| it.0 <= *point)
            };
            let call = timeline.call(*point);
            let naming = match call.verb {
                "create" | "mkdir" | "unlink" => Some(shape.clone()),
                // The detail has the former name.
                "rename" | "exchange" => Some(format!("{shape} {}", pattern(&call.detail))),
                _ => None,
            };
            // The same name may be changed by other code in another situation.
            let is_subject = episode.is_about(node);
            let is_rare = is_subject && counts.0[shape] <= RARE * timeline.nodes();
            let place = if is_rare {
                &episode.situation
            } else {
                "any situation"
            };
            sites.extend((episode.absent != Some(node)).then(|| Site {
                point: *point,
                situation: episode.situation.clone(),
                episode: record.episodes.partition_point(|it| it.began < episode.began),
                shape: shape.clone(),
                context: format!("{shape} before {next}, {distance} after {}", window[distance]),
                step: format!(
                    "{shape} after {}",
                    change.map_or("no change of names", |it| it.as_str())
                ),
                naming: naming.map(|it| format!("{it}, in {place}")),
                is_subject,
                exposes: Vec::new(),
                can_tear: spans_pages(timeline, *point),
                rarity,
                changes_names: changes_names(shape),
                is_acknowledged: timeline.is_acknowledged(*point),
                is_degraded: streams.iter().any(lags),
            }));
        }
    }
    mark_exposures(&mut sites, timeline, record);
    sites
}

fn spans_pages(timeline: &Timeline<'_>, point: usize) -> bool {
    let (node, call) = &timeline.calls[point - 1];
    let previous = timeline.calls[..point - 1]
        .iter()
        .rfind(|(other, _)| other == node);
    call.verb == "write" && (call.bytes > PAGE || previous.is_some_and(|(_, it)| it.is_split))
}

/// For each kind of write, marks the acknowledgements at which it is likeliest to be unsynced, and its loss to show. Other
/// requests soon sync what a write has left unsynced, so only a power failure at such a point shows it.
fn mark_exposures(sites: &mut [Site], timeline: &Timeline<'_>, record: &ClusterRecord) {
    let places = HashMap::<_, _>::from_iter(sites.iter().enumerate().map(|(place, it)| (it.point, place)));
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    // The loss of a delete shows only if its key had a value.
    for write in record
        .writes
        .iter()
        .filter(|it| it.had_value || it.function != "delete")
    {
        let to = timeline.point_of(write.during.end);
        let Some(place) = places.get(&to) else { continue };
        let calls = &timeline.calls[timeline.point_of(write.during.start)..to];
        let syncing = BTreeSet::from_iter(calls.iter().filter(|(_, it)| it.is_sync).map(|(node, _)| node));
        let unsynced = |node: usize| {
            let own = calls.iter().rev().filter(|(other, _)| *other == node);
            own.take_while(|(_, it)| !it.is_sync)
                .filter(|(_, it)| it.bytes > 0)
                .count()
        };
        let unsynced: usize = (0..timeline.nodes()).map(unsynced).sum();
        let rank = (unsynced == 0, !write.is_alone, syncing.len(), Reverse(unsynced));
        kinds
            .entry((&write.function, &write.template, write.had_value))
            .or_default()
            .push((rank, *place));
    }
    for ((function, ..), mut candidates) in kinds {
        candidates.sort_unstable();
        for (_, place) in candidates.into_iter().take(EXPOSURES) {
            sites[place].exposes.push(function.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Many ordinary writes in two situations, and one write that follows a rare call.
    fn recorded() -> Vec<Site> {
        let site = |point: usize, situation: &str, context: &str, rarity| Site {
            point,
            situation: situation.to_owned(),
            episode: 0,
            shape: "write `log`".to_owned(),
            context: context.to_owned(),
            step: format!("step of {context}"),
            naming: None,
            is_subject: true,
            exposes: Vec::new(),
            can_tear: false,
            rarity,
            changes_names: false,
            is_degraded: point == 7,
            is_acknowledged: point < 50,
        };
        let ordinary = (1..100).map(|point| site(point, ["load", "snapshot"][point % 2], "ordinary", 99));
        ordinary
            .chain([site(100, "snapshot", "after a rename", 1)])
            .collect()
    }

    fn first_points(order: &Order, tasks: &[Task], count: usize) -> Vec<usize> {
        let kills = tasks.iter().filter(|it| it.1 == Losses::Nothing);
        kills.take(count).map(|it| order.sites[it.0].point).collect()
    }

    #[test]
    fn ordinary_call_after_a_rare_one_comes_first_and_then_one_while_a_node_lags() {
        let order = Order::of(recorded(), 1, Counts::default());
        assert_eq!(first_points(&order, &order.alone, 2), [100, 7]);
        assert_eq!(order.points.representatives, [100]);
        let required = Vec::from_iter(
            order.together[..2]
                .iter()
                .map(|it| (order.sites[it.0].point, it.1)),
        );
        assert_eq!(required, [48, 49].map(|point| (point, Losses::Everything)));
        assert_eq!(first_points(&order, &order.together, 2), [100, 7]);
    }

    #[test]
    fn later_exploration_begins_with_the_kinds_that_are_left() {
        let first = Order::of(recorded(), 1, Counts::default());
        let checked = Vec::from_iter(first.alone[..2].iter().map(|it| (it.0, true)));
        let second = Order::of(recorded(), 2, first.counts_after(&checked));
        let next = &second.sites[second.alone[0].0];
        assert_eq!(next.situation, "load");
        assert!(second.points.representatives.is_empty());
    }
}
