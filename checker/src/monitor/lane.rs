//! The online checker's state for one key.

use rustc_hash::FxHashSet;

use super::action::{Action, State, action};
use super::frontier::{Frontier, Passed};
use crate::history::{Builder, Moments, NEVER, Nanos, OpId, Pool, Renumbering, Value, Word};
use crate::model::{Domain, Guarded, RegisterRules, Registers};
use crate::search::{Budget, Meter, explanation};
use crate::verdict::Stand;

/// The state of one key and the events that it still needs.
///
/// Invariants:
/// - `log` starts with the operations that were open or indeterminate at `anchor` and had not taken effect,
///   followed by every event since. The key's state at the anchor was `anchor.state`, so the log is invalid
///   exactly if the whole history is. [`Known`] lists the weaker cases.
/// - While `followed` is `ByFrontier`, `frontier` holds every configuration for `log[..taken]`, or is marked
///   as partial.
///
/// There may be very many lanes, so an event usually finds its lane out of cache. The fields that it needs
/// are kept close together.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    pub(super) key: Word,
    frontier: Frontier,
    followed: Followed,
    anchor: Anchor,
    /// Events, packed as in [`Moments`].
    log: Vec<u32>,
    /// Number of log entries that were invoked before the anchor.
    carried: usize,
    /// Number of log entries processed. The rest wait behind an invocation whose outcome is not yet known.
    taken: usize,
    next_anchor: Option<Box<NextAnchor>>,
    /// Operations without effect that were open at an anchor. They are left out of the log and kept here
    /// until they complete.
    idle: FxHashSet<OpId>,
    /// Number of entries that were waiting at the last look. A look is a check that treats open operations as
    /// indeterminate.
    looked_at: usize,
    /// Number of events since that look.
    news: usize,
    /// The value of `taken` at which to next search the log for a point where the state is certain.
    settle_at: usize,
    revisions: Revisions,
    /// Total number of completions.
    completed: usize,
    /// Number of completions before the anchor.
    explained: usize,
    /// The operation whose completion cannot be linearized.
    pub(super) stuck: Option<OpId>,
    /// Number of log entries scanned by looks.
    #[cfg(test)]
    pub(super) looked_through: usize,
}

/// Whether any operation so far has required or reported a revision.
#[derive(Clone, Copy, Debug, Default)]
struct Revisions {
    asked: bool,
    reported: bool,
}

/// A candidate anchor, adopted once enough events follow it.
#[derive(Clone, Debug)]
struct NextAnchor {
    anchor: Anchor,
    /// Number of log entries before it.
    passed: usize,
    /// Operations that may still take effect after it.
    carried: Vec<OpId>,
}

/// How a lane is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Followed {
    /// By its frontier.
    ByFrontier,
    /// The frontier overflowed, so the offline search periodically checks everything since the anchor.
    /// `fresh` counts the completions since the last search, and `explained` is whether that search found a
    /// linearization.
    ByEngines { fresh: usize, explained: bool },
    /// Not checked: too many events came since the anchor, and the result is unknown.
    No,
}

/// A point in the history at which no open operation had taken effect, so that the key's state is normally
/// known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Anchor {
    pub(super) state: State,
    /// Time of the anchor; `None` at the start of the history.
    pub(super) at: Option<Nanos>,
    known: Known,
}

impl Anchor {
    fn certain(state: State, at: Option<Nanos>) -> Anchor {
        let known = Known::Certainly;
        Anchor { state, at, known }
    }
}

/// What is known of the state at an anchor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    /// It is the only possible state.
    Certainly,
    /// It is one possible state. A valid log implies a valid history, but an invalid log proves nothing.
    Possibly,
    /// The state is unknown, and some operations at the start of the log had already taken effect. Only the
    /// frontier records the possible configurations.
    Not,
}

/// Minimum number of events between anchors. They are kept so that a violation can be explained.
const KEPT: usize = 128;
/// Minimum number of completions between offline searches.
const LEAST: usize = 16;
/// A search is repeated once `1 / PART` of the log is new.
const PART: usize = 8;
/// Move budget of one intermediate search. A search that needs more is left until the end.
const MOVE_BUDGET: u64 = 200_000;

/// How far to process the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Until {
    /// Up to the first invocation without a response.
    Unanswered,
    /// To the end, treating open operations as indeterminate.
    End,
}

impl Lane {
    pub(super) fn new(key: Word, init: Word) -> Lane {
        let state = State {
            value: init,
            rev: None,
        };
        Lane {
            key,
            frontier: Frontier::new(state),
            followed: Followed::ByFrontier,
            anchor: Anchor::certain(state, None),
            log: Vec::new(),
            carried: 0,
            taken: 0,
            next_anchor: None,
            idle: FxHashSet::default(),
            looked_at: 0,
            news: 0,
            settle_at: KEPT,
            revisions: Revisions::default(),
            completed: 0,
            explained: 0,
            stuck: None,
            #[cfg(test)]
            looked_through: 0,
        }
    }

    /// Appends an event to the log.
    pub(super) fn put(&mut self, builder: &Builder, op: OpId, completes: bool) {
        self.completed += usize::from(completes);
        if self.followed == Followed::No {
            return;
        }
        if completes && self.idle.remove(&op) {
            self.explained += 1;
            return;
        }
        self.log.push(op.0 << 1 | u32::from(completes));
        self.news += 1;
        if builder.history.records[op.0 as usize].details != NEVER {
            let operation = builder.history.operation(op);
            self.revisions.asked |= operation.asked_rev().is_some();
            self.revisions.reported |= operation.told_rev().is_some();
        }
    }

    /// Number of log entries not yet processed.
    fn waiting(&self) -> usize {
        self.log.len() - self.taken
    }

    /// Time of the anchor, or `None` if it is the start of the history.
    pub(super) fn anchored_at(&self) -> Option<Nanos> {
        self.anchor.at
    }

    /// Whether the log is invalid exactly if the whole history is.
    pub(super) fn is_certain(&self) -> bool {
        self.anchor.known == Known::Certainly
    }

    /// Progress: the number of completions known to be linearizable, and the total.
    pub(super) fn stand(&self, key: Option<Value>) -> Stand {
        let followed = match self.followed {
            Followed::ByFrontier => &self.log[..self.taken],
            Followed::ByEngines { .. } | Followed::No => &[],
        };
        Stand {
            key,
            explained: self.explained + followed.iter().filter(|&&moment| moment & 1 == 1).count(),
            of: self.completed,
        }
    }

    /// Number of log entries.
    pub(super) fn len(&self) -> usize {
        self.log.len()
    }

    /// Number of operations that must be retained. Each has its invocation in the log.
    pub(super) fn operations(&self) -> usize {
        self.log.iter().filter(|&&moment| moment & 1 == 0).count()
    }

    /// The operations that must be retained.
    pub(super) fn held(&self) -> impl Iterator<Item = OpId> {
        self.log.iter().map(|&moment| OpId(moment >> 1))
    }

    /// Processes the log as far as outcomes are known.
    pub(super) fn advance(&mut self, builder: &mut Builder, domain: &Registers) {
        self.take(builder, domain, Until::Unanswered);
        // An operation that stays open for long must not hide a later violation. So look ahead, treating it as
        // indeterminate, which is safe. A look may scan the whole log, so it is due only once a fraction of the log is
        // new.
        let is_due = self.waiting() > LEAST.max(2 * self.looked_at) && self.news >= self.log.len() / PART;
        if self.stuck.is_none() && is_due {
            (self.looked_at, self.news) = (self.waiting(), 0);
            self.look(builder, domain);
        }
        if self.waiting() < self.looked_at / 4 {
            self.looked_at = 0;
        }
    }

    /// Checks the log, treating open operations as indeterminate. Returns whether it was shown to be valid.
    pub(super) fn look(&mut self, builder: &mut Builder, domain: &Registers) -> bool {
        if self.waiting() == 0 && self.followed == Followed::ByFrontier {
            return self.stuck.is_none();
        }
        #[cfg(test)]
        {
            self.looked_through += self.log.len();
        }
        let mut trial = self.clone();
        trial.take(builder, domain, Until::End);
        let explained = match trial.followed {
            Followed::ByFrontier => true,
            Followed::ByEngines { fresh: 0, explained } => explained && self.engines_know_all(),
            Followed::ByEngines { .. } => {
                let budget = Budget::new(None, None);
                let mut meter = budget.meter().with_move_limit(MOVE_BUDGET);
                trial.ask_engines(builder, domain, &mut meter) == Some(false) && self.engines_know_all()
            }
            Followed::No => false,
        };
        self.stuck = self.stuck.or(trial.stuck);
        explained && self.stuck.is_none()
    }

    /// Whether a valid verdict of the offline search can be trusted. That search does not know the revision at the
    /// anchor, so it may accept orders that the revision rules out.
    fn engines_know_all(&self) -> bool {
        !self.revisions.asked || self.anchor.state.rev.is_none()
    }

    /// Runs the final check. Returns whether it reached a verdict.
    pub(super) fn finish(
        &mut self,
        builder: &mut Builder,
        domain: &Registers,
        meter: &mut Meter<'_>,
    ) -> bool {
        self.take(builder, domain, Until::End);
        if self.stuck.is_some() {
            return true;
        }
        match self.followed {
            Followed::ByFrontier => true,
            Followed::ByEngines { .. } => match self.ask_engines(builder, domain, meter) {
                Some(true) => true,
                Some(false) => self.engines_know_all(),
                None => false,
            },
            Followed::No => false,
        }
    }

    /// Frees memory by dropping the events kept for counterexamples. A partial frontier is also reduced to
    /// one configuration.
    pub(super) fn shed(&mut self, builder: &mut Builder, domain: &Registers) {
        if let Followed::ByEngines { .. } = self.followed {
            let budget = Budget::new(None, None);
            self.ask_engines(builder, domain, &mut budget.meter().with_move_limit(MOVE_BUDGET));
        }
        if self.stuck.is_some() {
            return;
        }
        if self.followed != Followed::ByFrontier {
            self.lose();
            return;
        }
        let certain = self.frontier.settled();
        if certain.is_none()
            && let Some(next) = self.next_anchor.take_if(|next| next.passed > self.log.len() / 2)
        {
            self.move_to(*next);
            return;
        }
        let (state, known) = match certain {
            Some(state) => (state, Known::Certainly),
            // If some operation is always in flight, there is no point with a known state. Anchor without one, since
            // the frontier still holds every possible configuration.
            None if !self.frontier.is_partial() => (self.anchor.state, Known::Not),
            None => match self.frontier.decide() {
                Some(state) => (state, Known::Possibly),
                None => return,
            },
        };
        let taken = self.taken;
        let at = self.log[..taken].iter().rev().find(|&&moment| moment & 1 == 1);
        let at = at.map(|&moment| builder.history.margins[(moment >> 1) as usize].completed_at);
        let next = NextAnchor {
            anchor: Anchor {
                state,
                at: at.or(self.anchor.at),
                known,
            },
            passed: taken,
            carried: self.frontier.carried().collect(),
        };
        self.move_to(next);
    }

    /// Stops checking this key; its result is unknown.
    pub(super) fn lose(&mut self) {
        self.followed = Followed::No;
        self.log.clear();
        self.idle.clear();
        self.taken = 0;
        self.next_anchor = None;
        self.frontier = Frontier::new(self.anchor.state);
    }

    pub(super) fn renew(&mut self, renumbering: &Renumbering, pool: &mut Pool) {
        let mut word = |word: Word| renumbering.word(pool, word);
        self.key = word(self.key);
        self.anchor.state.value = word(self.anchor.state.value);
        if let Some(next) = &mut self.next_anchor {
            next.anchor.state.value = word(next.anchor.state.value);
            for op in &mut next.carried {
                *op = renumbering.op(*op);
            }
        }
        match self.followed {
            Followed::ByFrontier => self.frontier.renew(word, |op| renumbering.op(op)),
            Followed::ByEngines { .. } | Followed::No => self.frontier = Frontier::new(self.anchor.state),
        }
        // An indeterminate operation never completes.
        let idle = self.idle.iter().filter(|op| renumbering.keeps(op.0 as usize));
        self.idle = idle.map(|&op| renumbering.op(op)).collect();
        for moment in &mut self.log {
            *moment = renumbering.op(OpId(*moment >> 1)).0 << 1 | *moment & 1;
        }
        self.stuck = self.stuck.map(|op| renumbering.op(op));
    }

    fn take(&mut self, builder: &mut Builder, domain: &Registers, until: Until) {
        while let Some(&moment) = self.log.get(self.taken) {
            let (op, completes) = (OpId(moment >> 1), moment & 1 == 1);
            let record = &builder.history.records[op.0 as usize];
            if self.stuck.is_some() || !(completes || record.answered || until == Until::End) {
                return;
            }
            self.taken += 1;
            match self.followed {
                Followed::ByFrontier => match self.pass(builder, domain.rules(), op, completes) {
                    Passed::Explained if completes => self.drop_anchor(builder, domain, op),
                    Passed::Explained => {}
                    Passed::Stuck => self.stuck = Some(op),
                    Passed::Lost => {
                        if let Some(next) = self.next_anchor.take() {
                            self.move_to(*next);
                        }
                        if self.anchor.known == Known::Not {
                            self.lose();
                            return;
                        }
                        self.followed = Followed::ByEngines {
                            fresh: LEAST,
                            explained: false,
                        };
                    }
                },
                Followed::ByEngines { fresh, explained } => {
                    let fresh = fresh + usize::from(completes);
                    self.followed = Followed::ByEngines { fresh, explained };
                    if completes
                        && until == Until::Unanswered
                        && fresh >= LEAST.max(self.log.len() / 2 / PART)
                    {
                        let budget = Budget::new(None, None);
                        self.ask_engines(builder, domain, &mut budget.meter().with_move_limit(MOVE_BUDGET));
                    }
                }
                Followed::No => {}
            }
        }
    }

    fn pass(&mut self, builder: &mut Builder, rules: &RegisterRules, op: OpId, completes: bool) -> Passed {
        if completes {
            return self.frontier.complete(op, &mut builder.history.pool);
        }
        if is_tied(builder, op) {
            return Passed::Lost;
        }
        match action(&mut builder.history, op, rules) {
            Some((action, required)) => {
                let pool = &mut builder.history.pool;
                self.frontier.invoke(op, action, required, pool)
            }
            None => Passed::Explained,
        }
    }

    /// Records a candidate anchor once enough events have followed the previous one.
    fn drop_anchor(&mut self, builder: &mut Builder, domain: &Registers, op: OpId) {
        if self.frontier.is_partial() {
            if self.anchor.known != Known::Possibly
                && self.taken >= self.settle_at
                && !self.settle(builder, domain)
            {
                self.settle_at = 2 * self.taken;
            }
            return;
        }
        // Every anchor copies the carried operations, so space the anchors at least that far apart.
        let before = self.next_anchor.as_ref();
        if self.taken < KEPT.max(self.carried) + before.map_or(self.carried, |next| next.passed) {
            return;
        }
        let Some(state) = self.frontier.settled() else {
            return;
        };
        if let Some(before) = self.next_anchor.take() {
            self.move_to(*before);
        }
        let at = Some(builder.history.margins[op.0 as usize].completed_at);
        self.next_anchor = Some(Box::new(NextAnchor {
            anchor: Anchor::certain(state, at),
            passed: self.taken,
            carried: self.frontier.carried().collect(),
        }));
    }

    /// Discards the log before an anchor, along with the operations that were open there and have no effect,
    /// such as failed writes. Every completion in the log must keep its invocation, or [`Lane::settle`] would
    /// miscount.
    fn move_to(&mut self, next: NextAnchor) {
        let (passed, kept) = self.log.split_at(next.passed);
        let completed = completed_in(passed);
        self.explained += completed.len();
        let carried: FxHashSet<OpId> = next.carried.iter().copied().collect();
        let invoked = passed.iter().filter(|&&moment| moment & 1 == 0);
        let invoked = invoked.map(|&moment| OpId(moment >> 1));
        let idle = invoked.filter(|op| !completed.contains(op) && !carried.contains(op));
        let idle: FxHashSet<OpId> = idle.collect();
        let stays = |moment: &&u32| **moment & 1 == 0 || !idle.contains(&OpId(**moment >> 1));
        let taken = kept.len().min(self.taken.saturating_sub(next.passed));
        self.taken = next.carried.len() + kept[..taken].iter().filter(stays).count();
        let stayed = kept.iter().filter(stays);
        let log: Vec<u32> = (next.carried.iter().map(|op| op.0 << 1))
            .chain(stayed.copied())
            .collect();
        self.explained += next.carried.len() + kept.len() - log.len();
        if !idle.is_empty() {
            self.idle.extend(idle.difference(&completed_in(kept)));
        }
        self.log = log;
        self.carried = next.carried.len();
        self.anchor = next.anchor;
        self.next_anchor = None;
        self.settle_at = self.settle_at.min(KEPT.max(2 * self.taken));
    }

    /// Calls `f` with the register as it was at the anchor and the first `count` events of the log.
    pub(super) fn since_anchor<T>(
        &self,
        count: usize,
        builder: &Builder,
        domain: &Registers,
        f: impl FnOnce(&Registers, &Moments<'_>) -> T,
    ) -> T {
        let since = Registers {
            rules: Guarded::new(RegisterRules {
                init: builder.history.pool.value(self.anchor.state.value),
                cas_fail: domain.rules.cas_fail,
                counts_versions: false,
            }),
            name: domain.name,
        };
        let log = &self.log[..count];
        f(&since, &Moments::some(&builder.history, log, &completed_in(log)))
    }

    /// Runs the offline search on the processed part of the log, and returns to the frontier if possible.
    /// Returns whether that part is invalid, or `None` if the search gives up or the key's result becomes
    /// unknown.
    fn ask_engines(
        &mut self,
        builder: &mut Builder,
        domain: &Registers,
        meter: &mut Meter<'_>,
    ) -> Option<bool> {
        self.asked(false);
        let last = self.log[..self.taken]
            .iter()
            .rev()
            .find(|&&moment| moment & 1 == 1);
        let Some(last) = last.map(|&moment| OpId(moment >> 1)) else {
            self.asked(true);
            return Some(false);
        };
        let explained = self.since_anchor(self.taken, builder, domain, |since, moments| {
            explanation(&builder.history, since, moments, meter)
        })?;
        match explained {
            Some(order) => {
                self.asked(true);
                if !(self.is_certain() && self.settle(builder, domain)) {
                    self.follow(builder, domain.rules(), &order);
                }
                Some(false)
            }
            None if self.is_certain() => {
                self.stuck = Some(last);
                Some(true)
            }
            None => {
                self.lose();
                None
            }
        }
    }

    /// Records that the offline search ran, and whether it found a linearization.
    fn asked(&mut self, explained: bool) {
        if let Followed::ByEngines { .. } = self.followed {
            self.followed = Followed::ByEngines { fresh: 0, explained };
        }
    }

    /// Finds the latest operation that overlaps no other and determines the value, and restarts the frontier
    /// from the unique state after it. The processed part of the log must be valid.
    fn settle(&mut self, builder: &mut Builder, domain: &Registers) -> bool {
        if self.revisions.asked {
            return false;
        }
        let (mut open, mut found) = (0usize, None);
        let completed = completed_in(&self.log[..self.taken]);
        for at in 0..self.taken {
            let moment = self.log[at];
            if moment & 1 == 0 {
                let op = OpId(moment >> 1);
                // Do not count an indeterminate operation without effect, such as a read that timed out.
                let is_over = builder.history.records[op.0 as usize].answered && !completed.contains(&op);
                let did_nothing = is_over && action(&mut builder.history, op, domain.rules()).is_none();
                open += usize::from(!did_nothing);
                continue;
            }
            open -= 1;
            let alone = open == 0 && at > 0 && self.log[at - 1] == moment & !1;
            if alone && let Some(state) = self.says(builder, domain.rules(), OpId(moment >> 1)) {
                found = Some((at + 1, OpId(moment >> 1), state));
            }
        }
        let Some((passed, op, state)) = found else {
            return false;
        };
        let at = Some(builder.history.margins[op.0 as usize].completed_at);
        self.move_to(NextAnchor {
            anchor: Anchor::certain(state, at),
            passed,
            carried: Vec::new(),
        });
        self.frontier = Frontier::new(state);
        self.followed = Followed::ByFrontier;
        self.taken = 0;
        self.settle_at = KEPT;
        true
    }

    /// Restarts the frontier from `order`, a linearization of the processed part of the log.
    fn follow(&mut self, builder: &mut Builder, rules: &RegisterRules, order: &[OpId]) {
        // The offline search does not know the revision at the anchor, so its order may be wrong if operations compare
        // revisions.
        if self.revisions.asked {
            return;
        }
        let mut state = self.anchor.state;
        for &op in order {
            // The search may have linearized an open operation that has since failed.
            let step = action(&mut builder.history, op, rules);
            let next = step.and_then(|(action, _)| action.step(state, &mut builder.history.pool));
            let Some(next) = next else { return };
            state = next;
        }
        let taken = &self.log[..self.taken];
        let (completed, done) = (
            completed_in(taken),
            order.iter().copied().collect::<FxHashSet<_>>(),
        );
        let mut open = Vec::new();
        for op in taken.iter().map(|&moment| OpId(moment >> 1)) {
            if completed.contains(&op) {
                continue;
            }
            if is_tied(builder, op) {
                return;
            }
            let what = action(&mut builder.history, op, rules);
            open.extend(what.map(|(action, required)| (op, action, required, done.contains(&op))));
        }
        let frontier = Frontier::one_way(state, open.into_iter(), &mut builder.history.pool);
        if let Some(frontier) = frontier {
            self.frontier = frontier;
            self.followed = Followed::ByFrontier;
        }
    }

    /// The state after an operation that overlaps no other, if the operation determines it.
    fn says(&self, builder: &mut Builder, rules: &RegisterRules, op: OpId) -> Option<State> {
        match action(&mut builder.history, op, rules)? {
            (Action::Writes(to) | Action::Exchanges { to, .. }, true) => Some(to),
            // A read does not reveal the revision.
            (Action::Reads(value), true) if !self.revisions.reported => Some(State { value, rev: None }),
            _ => None,
        }
    }
}

/// Operations that complete in a part of a log.
fn completed_in(log: &[u32]) -> FxHashSet<OpId> {
    let completions = log.iter().filter(|&&moment| moment & 1 == 1);
    completions.map(|&moment| OpId(moment >> 1)).collect()
}

/// Whether the operation's process completed another operation at the timestamp of this invocation, and the
/// event order does not put that completion first.
fn is_tied(builder: &Builder, op: OpId) -> bool {
    let ties = builder.history.turns_within_instants();
    ties.binary_search_by_key(&op, |&(later, _)| later).is_ok()
}
