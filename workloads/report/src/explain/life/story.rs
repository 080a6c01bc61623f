//! Classifies a missed write by what happened to its copies on the nodes' disks. Each of the four explanations is a
//! [`Story`]. If the evidence is ambiguous, the write gets no story.

use checker::history::{Nanos, Operation, Outcome};
use serde::Serialize;

use super::copies::{Copies, Step, Track};
use super::habits::{Habits, first_steps, holders, synced};
use super::subject::{Subject, end};

/// Why a read missed a write. The variants' names appear in `results.json`, so their meanings must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Story {
    TooFewCopies,
    CopiesErased,
    ReaderHadCopy,
    ReaderLackedCopy,
}

/// What is known of one value's copies.
pub(super) struct Facts<'a> {
    pub(super) subject: &'a Subject<'a>,
    pub(super) copies: &'a Copies<'a>,
    /// The value's track at each node.
    pub(super) tracks: &'a [Track<'a>],
    pub(super) habits: Habits,
    /// The index of the node that the read was sent to.
    pub(super) reader: usize,
    /// Whether all nodes formed one replica group until the read. Otherwise the size of a majority is not known.
    pub(super) is_one_group: bool,
    /// The nodes that were seen to become the leader between the write and the read.
    pub(super) new_leaders: &'a [(Nanos, usize)],
    /// The restarts and the damage between the write and the read.
    pub(super) disturbances: &'a [String],
}

impl Facts<'_> {
    /// Returns the first story that fits, with a sentence that explains it and says which part of the store to inspect.
    /// After a restart or damage, the copies do not show that.
    pub(super) fn story(&self) -> Option<(Story, String)> {
        let (story, fact, code) = (self.too_few_copies())
            .or_else(|| self.cas_had_too_few_copies())
            .or_else(|| self.reader_had_copy())
            .or_else(|| self.copies_erased())
            .or_else(|| self.reader_lacked_copy())?;
        Some(match self.disturbances {
            [] => (story, format!("{fact}. Look at {code}")),
            faults => (
                story,
                format!("{fact}. These faults came between: {}", faults.join("; ")),
            ),
        })
    }

    fn too_few_copies(&self) -> Option<(Story, &'static str, String)> {
        let promised = end(self.subject.promise);
        if !self.has_majorities() || self.is_majority(synced(self.tracks, promised)) {
            return None;
        }
        let (fact, code) = if self.is_majority(self.keepers(promised)) {
            // Unsynced copies matter only if the power failed.
            let is_unsynced_loss = |track: &Track<'_>| {
                let [.., held, lost] = &track.0[..track.0.partition_point(|it| it.at <= self.read_end())]
                else {
                    return false;
                };
                held.holding.as_ref().is_some_and(|it| !it.is_synced)
                    && lost.holding.is_none()
                    && lost.event.is_fault
            };
            let is_decisive = self.tracks.iter().any(is_unsynced_loss) && self.is_erased();
            is_decisive.then_some((
                "too few nodes had synced it when a client was told of it",
                "the commit rule, and whether it waits for the sync".to_owned(),
            ))?
        } else {
            // If the store normally acknowledges before a majority has written its files, a majority may have had the
            // value in memory. Too few copies then prove something only if a majority never wrote the value.
            let is_telling =
                self.habits.awaits_majority || !self.is_majority(first_steps(self.tracks).count());
            let was_dropped = (0..self.tracks.len()).any(|node| self.erasure(node, promised).is_some());
            let code = self.code_behind_early_promise(promised, was_dropped);
            (is_telling && !self.may_be_hidden(promised) && !self.had_majority(promised))
                .then_some(("too few nodes had a copy when a client was told of it", code))?
        };
        Some((Story::TooFewCopies, fact, code))
    }

    /// Names the code that may have told a client of a value at `promised`, before a majority had a copy.
    ///
    /// After a change of leader, the commit rule may be correct. The old leader may have mistaken an entry of the new
    /// one for its own, for example because both led the same term.
    fn code_behind_early_promise(&self, promised: Nanos, was_dropped: bool) -> String {
        let has_new_leader = self.has_new_leader_before(promised);
        let mut code = "the commit rule".to_owned();
        if was_dropped || has_new_leader {
            code += ", and at the responses to writes whose entries were dropped";
        }
        if has_new_leader {
            code += "; or at elections and truncation, because the leader had changed";
        }
        code
    }

    /// Handles a miss by a successful cas, which is also a write. If the cas was acknowledged before a majority had its
    /// new value, the fault may lie in that early acknowledgement, and the cas may never have compared anything.
    fn cas_had_too_few_copies(&self) -> Option<(Story, &'static str, String)> {
        let cas = self.subject.read;
        let (_, value) = (self.subject.successors.iter()).find(|(write, _)| write.id() == cas.id())?;
        let tracks = self.copies.tracks((*value)?);
        let copies = first_steps(&tracks).filter(|it| it.at <= end(cas)).count();
        let is_fact = cas.outcome() == Outcome::Ok
            && self.has_majorities()
            && self.habits.awaits_majority
            && !self.is_majority(copies);
        let fact =
            "the cas that missed it was acknowledged when too few nodes had a copy of the cas's new value";
        let code = self.code_behind_early_promise(end(cas), false);
        is_fact.then_some((Story::TooFewCopies, fact, code))
    }

    fn reader_had_copy(&self) -> Option<(Story, &'static str, String)> {
        let mut code = "the read path, and how entries are applied or replayed".to_owned();
        if !self.subject.came_back && !self.new_leaders.is_empty() {
            code += "; or at elections, if the log keeps the bytes of dropped entries";
        }
        let fact = "the node that was read had a copy, and did not use it";
        (self.reader_state() == Some(true)).then_some((Story::ReaderHadCopy, fact, code))
    }

    fn copies_erased(&self) -> Option<(Story, &'static str, String)> {
        if !self.had_majority(self.subject.read.invoked_at())
            || !self.is_erased()
            || self.may_be_hidden(self.read_end())
        {
            return None;
        }
        let losses = || (0..self.tracks.len()).filter_map(|node| self.erasure(node, self.read_end()));
        let code = [
            (false, "elections, truncation and snapshots"),
            (
                true,
                "the syncs of new files and of directories, and the recovery from lost files",
            ),
        ];
        let code = code
            .iter()
            .filter(|(is_fault, _)| losses().any(|it| it.event.is_fault == *is_fault));
        // If the leader changed before the write was acknowledged or first read, suspect the commit rule too: copies on
        // a majority do not make an entry of an earlier term safe (figure 8 of the Raft paper).
        let is_inherited = self.has_new_leader_before(end(self.subject.promise));
        let commit_rule = is_inherited.then_some("the commit rule for an earlier leader's entries");
        let fact = match self.is_majority(self.keepers(self.read_end())) {
            true => "a majority had copies, and that of the node that was read was then erased",
            false => "a majority had copies, and so many were then erased that no majority had one",
        };
        Some((
            Story::CopiesErased,
            fact,
            Vec::from_iter(code.map(|it| it.1).chain(commit_rule)).join("; and at "),
        ))
    }

    fn reader_lacked_copy(&self) -> Option<(Story, &'static str, String)> {
        let start = self.subject.read.invoked_at();
        // The story does not apply if the node that was read may hold a later acknowledged write to the key, because a
        // snapshot can deliver that write without this one.
        let is_acknowledged = |it: Operation<'_>| it.outcome() == Outcome::Ok && end(it) < start;
        let is_fact = self.has_majorities()
            && !self.habits.hides_copies
            && self.is_majority(self.keepers(start))
            && self.tracks[self.reader].step(self.read_end()).is_none()
            && !self.may_have_successor(self.reader, start, is_acknowledged);
        let mut code = "the check of leadership before a read".to_owned();
        if self.new_leaders.iter().any(|(_, node)| *node == self.reader) {
            code += ", and at the election of that node";
        }
        if self.tracks[self.reader].0.is_empty() {
            code += "; or at how a node catches up, because that node never got a copy";
        }
        let fact = "a majority had copies, but the node that was read had none";
        is_fact.then_some((Story::ReaderLackedCopy, fact, code))
    }

    /// Whether the node that was read had a copy throughout the read. `None` if it gained or lost its copy meanwhile.
    pub(super) fn reader_state(&self) -> Option<bool> {
        let (track, start) = (&self.tracks[self.reader], self.subject.read.invoked_at());
        let had_copy = track.holding(start).is_some();
        let mut during = track
            .0
            .iter()
            .filter(|it| (start..=self.read_end()).contains(&it.at));
        during
            .all(|it| it.holding.is_some() == had_copy)
            .then_some(had_copy)
    }

    /// Whether erased copies explain the miss: the node that was read had no copy, and either its own copy had been
    /// erased or no majority still kept one. A copy that a later value replaced does not count as erased.
    fn is_erased(&self) -> bool {
        let (start, end) = (self.subject.read.invoked_at(), self.read_end());
        let is_replaced =
            self.tracks[self.reader].loss(end).is_some() && self.erasure(self.reader, end).is_none();
        self.reader_state() == Some(false)
            && !is_replaced
            && (self.erasure(self.reader, start).is_some() || !self.is_majority(self.keepers(end)))
    }

    /// Returns the step that erased the last copy at `node`, if the node has no copy at `at`. Returns `None` if a later
    /// value of the key may have replaced the copy, unless an injected fault removed it.
    pub(super) fn erasure(&self, node: usize, at: Nanos) -> Option<&Step<'_>> {
        let loss = self.tracks[node].loss(at)?;
        (loss.event.is_fault || !self.may_have_successor(node, loss.at, |_| true)).then_some(loss)
    }

    /// Whether a node may hold, at `at`, one of those later writes to the key that `is_wanted` selects.
    fn may_have_successor(&self, node: usize, at: Nanos, is_wanted: impl Fn(Operation<'_>) -> bool) -> bool {
        self.subject.successors.iter().any(|(write, value)| {
            is_wanted(*write)
                && write.invoked_at() < at
                && value.is_none_or(|value| self.copies.tracks(value)[node].holding(at).is_some())
        })
    }

    /// The number of nodes that have a copy at `at`, or have replaced theirs by a later value.
    fn keepers(&self, at: Nanos) -> usize {
        let keeps = |node: &usize| self.tracks[*node].step(at).is_some() && self.erasure(*node, at).is_none();
        (0..self.tracks.len()).filter(keeps).count()
    }

    /// Whether a copy that seems erased at `at` may have moved into a file in which it cannot be seen.
    fn may_be_hidden(&self, at: Nanos) -> bool {
        let mut losses = self.tracks.iter().filter_map(|track| track.loss(at));
        self.habits.hides_copies && losses.any(|it| !it.event.is_fault)
    }

    /// Whether a majority had copies at some time before `limit`.
    fn had_majority(&self, limit: Nanos) -> bool {
        let steps = self.tracks.iter().flat_map(|track| &track.0);
        let mut earlier = steps.filter(|it| it.at < limit);
        self.has_majorities() && earlier.any(|it| self.is_majority(holders(self.tracks, it.at)))
    }

    fn has_new_leader_before(&self, limit: Nanos) -> bool {
        self.new_leaders.iter().any(|(at, _)| *at < limit)
    }

    fn has_majorities(&self) -> bool {
        self.habits.is_replicated && self.is_one_group
    }

    fn is_majority(&self, nodes: usize) -> bool {
        nodes > self.tracks.len() / 2
    }

    fn read_end(&self) -> Nanos {
        end(self.subject.read)
    }
}
