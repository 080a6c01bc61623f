//! Reads the digest of each node's log, for a run that failed.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use checker::history::{History, Nanos};
use nemesis::internal::Record;

use crate::analysis::{Conduct, Entry, Timeline};
use crate::report::{LogDigest, Moments};

/// The digests by node. Rejoins after `failed_at` are ignored. An unreadable log is omitted; its excerpt in the report
/// says why.
pub(super) fn digests(
    dir: &Path,
    history: &History,
    conduct: &Conduct,
    failed_at: Option<Nanos>,
) -> BTreeMap<String, LogDigest> {
    let header = history.header();
    let timeline = Timeline::of(history, conduct);
    let digest = |name: &String| {
        let crashed = history
            .nemesis_events()
            .iter()
            .find_map(|event| match Entry::of(event) {
                Entry::Record(Record::Crashed { node, .. }) if node.as_str() == name => Some(event.time),
                _ => None,
            });
        let moments = Moments {
            zone: Some(crate::simulation::log_zone(dir)),
            zero: header.started.as_ref().and_then(|started| started.parse().ok()),
            rejoined: timeline.last_rejoin(name, crashed.or(failed_at).unwrap_or(Nanos(u64::MAX))),
            crashed,
        };
        let log = File::open(dir.join(name).join("node.log")).ok()?;
        Some((name.clone(), LogDigest::read(log, moments).ok()?))
    };
    header.nodes.iter().filter_map(digest).collect()
}
