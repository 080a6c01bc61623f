//! Learns from a sample of the run's other writes how the store normally keeps values in its files. This determines
//! which conclusions about the missed write are safe to draw.

use checker::history::Nanos;
use nemesis::disk::FileChange;

use super::copies::{Copies, Step, Track};
use super::subject::{Sample, Subject, end};

/// The minimum number of sampled writes from which conclusions are drawn.
const FEWEST_SAMPLES: usize = 8;

#[derive(Debug, Clone, Copy)]
pub(super) struct Habits {
    /// Whether at least a quarter of the sampled values reached every node. If not, the store is taken to have shards
    /// or nodes without data, so counting a majority of all nodes would be meaningless.
    pub(super) is_replicated: bool,
    /// Whether a majority of the nodes normally has a copy at the acknowledgement.
    pub(super) awaits_majority: bool,
    /// Whether a node returned a sampled value after its visible copies were gone. If so, the store keeps values in a
    /// form that cannot be searched, such as compressed snapshots.
    pub(super) hides_copies: bool,
}

impl Habits {
    /// Derives the habits from the sampled writes. Fails with an explanation if values cannot be reliably found in this
    /// store's files.
    pub(super) fn of(subject: &Subject<'_>, copies: &Copies<'_>, nodes: &[String]) -> Result<Self, String> {
        let samples = Vec::from_iter(subject.samples.iter().map(|it| (it, copies.tracks(it.value))));
        let count = |test: &dyn Fn(&Sample<'_>, &[Track<'_>]) -> bool| {
            samples
                .iter()
                .filter(|(sample, tracks)| test(sample, tracks))
                .count()
        };
        let (all, found) = (samples.len(), count(&|_, tracks| is_found(tracks)));
        if all < FEWEST_SAMPLES {
            return Err(format!(
                "only {all} other writes were recorded, too few to show whether values can be seen in the nodes' files"
            ));
        }
        if found * 20 < all * 19 {
            return Err(format!(
                "values cannot be seen in the nodes' files, as with compression or encryption: {found} of {all} other \
                 acknowledged values were found"
            ));
        }
        let own = subject.value.map(|it| copies.tracks(it)).unwrap_or_default();
        if found < all && !is_found(&own) {
            return Err(format!(
                "it was found in no file, but neither were {} of {all} other acknowledged values",
                all - found
            ));
        }
        let is_early = |tracks: &[Track<'_>], invoked: Nanos| first_steps(tracks).any(|it| it.at < invoked);
        if subject.controls.iter().any(|it| is_found(&copies.tracks(*it)))
            || count(&|sample, tracks| is_early(tracks, sample.write.invoked_at())) > 0
            || is_early(&own, subject.write.invoked_at())
        {
            return Err(
                "the nodes' files match values by chance, even before a client writes them".to_owned(),
            );
        }
        if is_mapped(&own) || count(&|_, tracks| is_mapped(tracks)) > 0 {
            return Err(
                "the nodes write values through memory maps, so their times are not known".to_owned(),
            );
        }
        let on_majority = count(&|sample, tracks| holders(tracks, end(sample.write)) > nodes.len() / 2);
        let is_hidden = |sample: &Sample<'_>, tracks: &[Track<'_>]| {
            let loss = sample.last_read.and_then(|read| {
                let node = nodes.iter().position(|it| Some(it.as_str()) == read.node())?;
                tracks[node]
                    .loss(read.invoked_at())
                    .and(tracks[node].loss(end(read)))
            });
            loss.is_some_and(|step| !step.event.is_fault)
        };
        Ok(Self {
            is_replicated: count(&|_, tracks| first_steps(tracks).count() == nodes.len()) * 4 >= all,
            awaits_majority: on_majority * 10 >= all * 9,
            hides_copies: count(&is_hidden) > 0,
        })
    }
}

/// The number of nodes that have a copy at `at`.
pub(super) fn holders(tracks: &[Track<'_>], at: Nanos) -> usize {
    tracks.iter().filter_map(|track| track.holding(at)).count()
}

/// The number of nodes that have a synced copy at `at`.
pub(super) fn synced(tracks: &[Track<'_>], at: Nanos) -> usize {
    let holdings = tracks.iter().filter_map(|track| track.holding(at));
    holdings.filter(|it| it.is_synced).count()
}

/// The first step of each node that ever had a copy.
pub(super) fn first_steps<'t, 'a>(tracks: &'t [Track<'a>]) -> impl Iterator<Item = &'t Step<'a>> {
    tracks.iter().filter_map(|track| track.0.first())
}

fn is_found(tracks: &[Track<'_>]) -> bool {
    first_steps(tracks).next().is_some()
}

fn is_mapped(tracks: &[Track<'_>]) -> bool {
    first_steps(tracks).any(|step| matches!(step.event.change, FileChange::Write { is_mapped: true, .. }))
}
