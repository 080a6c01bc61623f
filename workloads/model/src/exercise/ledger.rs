//! Compares the dumps of a run.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Outcome};
use nemesis::FaultSpec;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::dump::{Change, Dump, Features, MISSING, add_features};
use super::keys::{Owner, keys_in, round_prefix, without_keys};
use super::script::{Purpose, Request, Round, is_scenario};
use super::witness::Stuck;

/// An event of a history besides requests and dumps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
pub enum Mark {
    /// The start of a round. Round 0 has no requests. The round's own sequences are numbered from 0 up to, but
    /// excluding, `sequences`. The next numbers belong to markers (requests that show when a replica has caught up),
    /// one before the first fault and one after each fault. Any higher numbers belong to probes, which test whether the
    /// store accepts requests again after a fault.
    Round {
        purpose: Purpose,
        faults: Vec<FaultSpec>,
        sequences: usize,
    },
    /// The latest dumps have settled.
    Compare(Comparison),
    /// Only in stored runs.
    Stuck(Stuck),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// The node that got the requests.
    pub writer: String,
    /// How many of the round's faults are over.
    pub after: usize,
    /// Whether requests were just sent. The writer's dump is then the one that all must equal until the next requests.
    pub follows_requests: bool,
}

#[derive(Debug, Clone)]
pub struct Difference {
    pub round: usize,
    /// `None` for the fields that name no key, and for the keys of earlier rounds.
    pub sequence: Option<usize>,
    pub comparison: Comparison,
    pub node: String,
    /// Not empty.
    pub changes: Vec<Change>,
    /// The start of its round, and the time of the comparison.
    pub between: (Nanos, Nanos),
}

impl Difference {
    pub fn field(&self) -> String {
        self.changes[0].field()
    }

    pub fn fields(&self) -> BTreeSet<String> {
        self.changes.iter().map(Change::field).collect()
    }

    pub(super) fn with(&self, changes: Vec<Change>) -> Self {
        Self {
            comparison: self.comparison.clone(),
            node: self.node.clone(),
            changes,
            ..*self
        }
    }

    pub fn has_key(&self) -> bool {
        Owner::of(&self.changes[0].path).is_some()
    }

    pub fn has(&self, field: &str) -> bool {
        self.changes.iter().any(|it| it.field() == field)
    }
}

#[derive(Debug, Default)]
pub struct Ledger {
    pub rounds: Vec<Round>,
    pub differences: Vec<Difference>,
    /// The changes that controls have shown, by their fields.
    pub unstable: BTreeMap<String, Change>,
    /// The labels of the faults across which the effect of some request was compared. `None` stands for no fault.
    pub compared: BTreeSet<Option<String>>,
    /// See [`super::Script::marker`].
    pub marker: Vec<Request>,
    /// Whether any dump so far has contained a key.
    pub has_keys: bool,
    /// Whether some dump has had the keys of an earlier round.
    pub has_earlier_keys: bool,
    /// The sequences that later rounds do not compare, because they have differed or may still change.
    unreliable: BTreeSet<Owner>,
    marker_owner: Option<Owner>,
    started: Nanos,
    latest: BTreeMap<String, Dump>,
    /// The first position at which each node has had its latest dump, since the last mark.
    since: BTreeMap<String, Json>,
    expected: Dump,
    /// The entries of the store before any request, without keys.
    empty: BTreeMap<String, String>,
    /// The sequences of this round that are no longer compared.
    excluded: BTreeSet<Option<usize>>,
    /// Whether a request of this round may still take effect.
    has_pending: bool,
    /// The sequences that have had requests since the `expected` dump.
    written: BTreeSet<Owner>,
    /// Whether some round has had a scenario. Its load leaves keys whose state is unknown, and a field without a key may
    /// depend on those.
    has_had_scenario: bool,
}

impl Ledger {
    pub fn request(&mut self, owner: Owner, mut request: Request, outcome: Outcome) {
        request.is_accepted = outcome == Outcome::Ok;
        if outcome == Outcome::Info {
            self.has_pending = true;
            self.unreliable.insert(owner);
            self.excluded.extend([Some(owner.sequence), None]);
        }
        self.written.insert(owner);
        if self.is_probe(owner.sequence) {
            return;
        }
        // Under a fault, even a request that was refused may take effect, or do so on some nodes only.
        let is_under_faults =
            |round: &Round| owner.sequence < round.sequences.len() && round.has_scenario_at(request.after);
        if outcome == Outcome::Fail && self.rounds.last().is_some_and(is_under_faults) {
            self.unreliable.insert(owner);
            self.excluded.insert(Some(owner.sequence));
        }
        match self
            .rounds
            .last_mut()
            .and_then(|it| it.sequences.get_mut(owner.sequence))
        {
            Some(sequence) => sequence.push(request),
            None if self.marker_owner.replace(owner) == Some(owner) => self.marker.push(request),
            None => self.marker = vec![request],
        }
    }

    fn is_probe(&self, sequence: usize) -> bool {
        (self.rounds.last()).is_some_and(|it| sequence > it.sequences.len() + it.faults.len())
    }

    /// Returns a change since the node's last dump.
    pub fn dump(&mut self, node: &str, dump: Dump) -> Option<Change> {
        let change = self
            .latest
            .get(node)
            .and_then(|earlier| earlier.changes(&dump).into_iter().next());
        if change.is_some() || !self.since.contains_key(node) {
            self.since.insert(node.to_owned(), dump.position.clone());
        }
        self.latest.insert(node.to_owned(), dump);
        change
    }

    /// Whether the nodes have had their latest dumps at one position. Heartbeats may advance those of an idle store.
    fn is_level(&self) -> bool {
        let number = |it: &Json| it.as_u64().or_else(|| it.as_str()?.parse().ok());
        let positions = || self.latest.values().map(|it| &it.position);
        let (from, to) = (
            self.since.values().map(number).max(),
            positions().map(number).min(),
        );
        positions().all(|it| Some(it) == positions().next()) || from.flatten().is_some() && from <= to
    }

    pub fn mark(&mut self, mark: &Mark, at: Nanos) {
        match mark {
            Mark::Round {
                purpose,
                faults,
                sequences,
            } => {
                self.rounds.push(Round {
                    purpose: *purpose,
                    faults: faults.clone(),
                    sequences: vec![Vec::new(); (*sequences).min(1 << 20)],
                });
                self.started = at;
                self.has_had_scenario |= faults.iter().any(is_scenario);
                self.excluded = BTreeSet::from_iter(std::mem::take(&mut self.has_pending).then_some(None));
            }
            Mark::Compare(comparison) if !self.rounds.is_empty() => self.compare(comparison, at),
            Mark::Compare(_) | Mark::Stuck(_) => {}
        }
        self.since.clear();
    }

    fn compare(&mut self, comparison: &Comparison, at: Nanos) {
        let (round, (found, _)) = (self.rounds.len() - 1, self.assess(comparison));
        if comparison.follows_requests {
            self.expected = self.latest.get(&comparison.writer).cloned().unwrap_or_default();
            self.written.clear();
        }
        let mut owners = self
            .expected
            .entries
            .keys()
            .filter_map(|it| Owner::of(it))
            .peekable();
        self.has_keys |= owners.peek().is_some();
        self.has_earlier_keys = self.has_earlier_keys || owners.any(|it| it.round < round);
        if round == 0 {
            let entries = self.expected.entries.iter();
            self.empty = entries
                .map(|(path, it)| (without_keys(path), without_keys(&it.to_string())))
                .collect();
        }
        let counts = |sequence: Option<usize>| match sequence {
            _ if self.excluded.contains(&sequence) => false,
            Some(sequence) => !self.is_probe(sequence),
            None => !self.has_had_scenario,
        };
        if self.affected(&self.expected).any(counts) {
            let fault = self.rounds[round].faults.get(comparison.after.wrapping_sub(1));
            self.compared.insert(
                fault
                    .filter(|_| !comparison.follows_requests)
                    .map(FaultSpec::label),
            );
        }
        for mut difference in found {
            self.excluded.insert(difference.sequence);
            self.unreliable
                .extend(difference.changes.iter().filter_map(|it| Owner::of(&it.path)));
            difference.between.1 = at;
            if self.rounds[round].purpose != Purpose::Control {
                self.differences.push(difference);
            } else if round == 0 || !comparison.follows_requests {
                // Without keys, the data of earlier rounds is still there, and each fault may damage it again.
                let is_spared = |it: &Change| {
                    round == 0 || difference.sequence.is_some() || self.empty.contains_key(&it.path)
                };
                let changes = Vec::from_iter(difference.changes.iter().filter(|it| is_spared(it)));
                self.unstable
                    .extend(changes.into_iter().map(|it| (it.field(), it.clone())));
            }
        }
    }

    /// The entries of a dump, without the keys of earlier rounds.
    fn current<'a>(&self, dump: &'a Dump) -> impl Iterator<Item = (&'a String, &'a Json)> + use<'a> {
        let round = self.rounds.len().saturating_sub(1);
        let prefix = round_prefix(round);
        dump.entries
            .iter()
            .filter(move |(path, _)| keys_in(path).next().is_none_or(|key| key.starts_with(&prefix)))
    }

    /// The sequence of each entry that shows the effect of a request.
    fn affected<'a>(&'a self, dump: &'a Dump) -> impl Iterator<Item = Option<usize>> + 'a {
        let is_new = move |(path, json): &(&String, &Json)| {
            (self.empty.get(&without_keys(path))).is_none_or(|it| *it != without_keys(&json.to_string()))
        };
        self.current(dump)
            .filter(is_new)
            .map(|(path, _)| Owner::of(path).map(|it| it.sequence))
    }

    /// The accepted requests of a short sequence of this round that shows in the last dump of `node`.
    pub fn visible_sequence(&self, node: &str) -> Option<Vec<Request>> {
        let sequences = &self.rounds.last()?.sequences;
        let visible = self
            .affected(self.latest.get(node)?)
            .filter_map(|it| sequences.get(it?));
        Some(
            visible
                .min_by_key(|it| it.len())?
                .iter()
                .filter(|it| it.is_accepted)
                .cloned()
                .collect(),
        )
    }

    /// The state of each key of this round that has no difference, with the accepted requests of its sequence. If the
    /// dump names no key, the last request stands for the state.
    pub fn reached(&self) -> Vec<(Features, Vec<Request>)> {
        let sequences = self.rounds.last().map_or(&[][..], |it| &it.sequences[..]);
        let accepted = |sequence: usize| {
            let requests = sequences
                .get(sequence)
                .filter(|_| !self.excluded.contains(&Some(sequence)))?;
            Some(Vec::from_iter(requests.iter().filter(|it| it.is_accepted).map(
                |it| Request {
                    after: 0,
                    ..it.clone()
                },
            )))
        };
        let mut states = Vec::from_iter(self.current(&self.expected).filter_map(|(path, json)| {
            let mut features = Features::new();
            add_features(path, json, &mut features);
            Some((features, accepted(Owner::of(path)?.sequence)?))
        }));
        if states.is_empty() {
            let all = (0..sequences.len()).filter_map(accepted);
            states.extend(all.filter_map(|it| Some((Features::from([it.last()?.name.clone()]), it))));
        }
        states
    }

    /// The differences among the latest dumps, and a node that differs but may only be behind.
    pub fn assess(&self, comparison: &Comparison) -> (Vec<Difference>, Option<(String, Change)>) {
        let (round, writer) = (self.rounds.len() - 1, &comparison.writer);
        let Some(own) = self.latest.get(writer) else {
            return (Vec::new(), None);
        };
        let expected = if comparison.follows_requests {
            own
        } else {
            &self.expected
        };
        let marker = self
            .marker_owner
            .filter(|it| it.round == round)
            .map(|it| it.sequence);
        let has_caught_up = |node: &String, dump: &Dump| match own.position {
            Json::Null => {
                round == 0 || node == writer || marker.is_some() && self.affected(dump).any(|it| it == marker)
            }
            _ => self.is_level(),
        };
        let fault = self.rounds[round].faults.get(comparison.after.wrapping_sub(1));
        let is_upgrade = !comparison.follows_requests && fault.is_some_and(|it| it.kind.name() == "upgrade");
        let (mut found, mut behind, mut has_changed_key) = (BTreeMap::<_, Difference>::new(), None, false);
        let (others, mut first_nodes) = (
            self.latest.iter().filter(|(node, _)| *node != writer),
            BTreeMap::new(),
        );
        for (place, (node, dump)) in [(writer, own)].into_iter().chain(others).enumerate() {
            let mut is_level = None;
            for change in expected.changes(dump) {
                let owner = Owner::of(&change.path);
                let sequence = owner.filter(|it| it.round == round).map(|it| it.sequence);
                let group = (sequence, owner.is_some());
                // A new version may report more fields, but no more keys.
                let is_key = owner.is_some() && dump.entries.contains_key(&change.path);
                if is_upgrade && change.from == MISSING && !is_key {
                    continue;
                }
                has_changed_key |= owner.is_some();
                if owner.is_some_and(|it| !self.is_compared(it)) || self.excluded.contains(&sequence) {
                    continue;
                }
                if self.may_differ(owner, comparison) {
                    continue;
                }
                let first_node = first_nodes.entry((group, change.field()));
                if matches!(&first_node, Entry::Occupied(it) if *it.get() != place) {
                    continue;
                }
                if !*is_level.get_or_insert_with(|| has_caught_up(node, dump)) {
                    behind.get_or_insert((node.clone(), change));
                    continue;
                }
                first_node.or_insert(place);
                let difference = found.entry((group, place)).or_insert_with(|| Difference {
                    round,
                    sequence,
                    comparison: comparison.clone(),
                    node: node.clone(),
                    changes: Vec::new(),
                    between: (self.started, self.started),
                });
                difference.changes.push(change);
            }
        }
        // A field that belongs to no key may be a count or a digest of all keys, which differs as soon as any key does.
        // Drop such fields if a differing key explains them. Also drop them if a key has ever differed between
        // replicas, because those replicas may never agree again.
        let have_diverged =
            || (self.differences.iter()).any(|it| it.has_key() && it.node != it.comparison.writer);
        let is_explained =
            has_changed_key && found.values().chain(&self.differences).any(Difference::has_key);
        if is_explained || have_diverged() {
            found.retain(|_, it| it.has_key());
        }
        (found.into_values().collect(), behind)
    }

    /// Whether requests may explain a difference in the keys of `owner`, or else in a field without a key.
    fn may_differ(&self, owner: Option<Owner>, comparison: &Comparison) -> bool {
        let uses_earlier_dump = !comparison.follows_requests;
        match owner {
            Some(owner) => uses_earlier_dump && self.written.contains(&owner),
            None => self.has_had_scenario || uses_earlier_dump && !self.written.is_empty(),
        }
    }

    /// Whether the keys of `owner` are compared. The keys of markers and probes never are. Keys from earlier rounds are
    /// compared only in search rounds, and only if they are not marked unreliable.
    fn is_compared(&self, owner: Owner) -> bool {
        match self.rounds.get(owner.round..) {
            Some([own, ..]) if owner.sequence >= own.sequences.len() => false,
            Some([_, .., last]) => last.purpose == Purpose::Search && !self.unreliable.contains(&owner),
            _ => true,
        }
    }
}
