//! The online checker's state for one key.

use rustc_hash::FxHashSet;

use super::action::{Action, State, action};
use super::frontier::{Frontier, Passed};
use crate::history::{Builder, Moments, NEVER, Nanos, OpId, Pool, Renumbering, Value, Word};
use crate::model::{Domain, Guarded, RegisterRules, Registers};
use crate::search::{Budget, Meter, explanation};
use crate::verdict::Stand;

/// What is known of one key, and what is still to be explained.
///
/// Invariants:
/// - `log` begins with the operations that were open or of unknown outcome at `anchor` and had not taken effect,
///   and goes on with all that has passed since; the state of the key certainly was `anchor.state` then. So the
///   log alone is illegal exactly if the whole is. [`Known`] says where less is known;
/// - `frontier` holds every way to explain what is before `taken` in the log, or says that it does not, unless `followed`
///   says otherwise.
///
/// There may be very many lanes, and each is far away when something comes to it: what is needed then is close
/// together.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    pub(super) key: Word,
    frontier: Frontier,
    followed: Followed,
    anchor: Anchor,
    /// Moments as [`Moments`] has them.
    log: Vec<u32>,
    /// So many of them were invoked before the anchor.
    carried: usize,
    /// So many of them were taken; those that wait are behind: an invocation waits until the outcome is known.
    taken: usize,
    next_anchor: Option<Box<NextAnchor>>,
    /// What was open at an anchor and does nothing, so that it is not in the log, until it completes.
    idle: FxHashSet<OpId>,
    /// How many waited when it was last looked at although something of it is open.
    looked_at: usize,
    /// How many moments have come since then.
    news: usize,
    /// When so much of the log was taken, the state is looked for in it that there must have been.
    settle_at: usize,
    revisions: Revisions,
    /// How many completions have come.
    completed: usize,
    /// How many of them came before the anchor.
    explained: usize,
    /// The operation of which the completion cannot be explained.
    pub(super) stuck: Option<OpId>,
    /// How many moments were gone through at looks.
    #[cfg(test)]
    pub(super) looked_through: usize,
}

/// What was said of revisions so far.
#[derive(Clone, Copy, Debug, Default)]
struct Revisions {
    asked: bool,
    told: bool,
}

/// An anchor that will do when more has come.
#[derive(Clone, Debug)]
struct NextAnchor {
    anchor: Anchor,
    /// How much of the log it does without.
    passed: usize,
    /// What was carried over it.
    carried: Vec<OpId>,
}

/// How a lane is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Followed {
    /// By its frontier.
    ByFrontier,
    /// There are too many ways; the engines judge everything since the anchor, now and then. So many completions
    /// have come since they did, and perhaps they explained what there was then; or they gave up.
    ByEngines { fresh: usize, explained: bool },
    /// Too much came since the anchor; nothing is known any more.
    No,
}

/// A moment at which, as a rule, the state of the key is known: nothing that was open had taken effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Anchor {
    pub(super) state: State,
    /// When; nothing at the beginning.
    pub(super) at: Option<Nanos>,
    known: Known,
}

/// What is known of the state at an anchor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    /// There was no other.
    Certainly,
    /// It is one that there may have been: if the log alone is legal, so is the whole, and if it is not, nothing is known.
    Possibly,
    /// Nothing, and of what the log begins with some had taken effect. All ways to go on are in the frontier, and nowhere
    /// else.
    Not,
}

/// So many moments are kept before an anchor is moved, so that a violation can be explained.
const KEPT: usize = 128;
/// The engines are not asked before so many completions have come.
const LEAST: usize = 16;
/// The engines are asked when this part of what was done is new.
const PART: usize = 8;
/// Moves that one judgement on the way may take; what takes more is left to the end.
const PATIENCE: u64 = 200_000;

/// How far to go in what was invoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Until {
    /// To what has no answer yet.
    Unanswered,
    /// To the end, as if no answer came any more.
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
            anchor: Anchor {
                state,
                at: None,
                known: Known::Certainly,
            },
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

    /// An event has passed.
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
            self.revisions.told |= operation.told_rev().is_some();
        }
    }

    /// How many moments were not taken yet.
    fn waiting(&self) -> usize {
        self.log.len() - self.taken
    }

    /// The moment of the anchor, if it is not the beginning.
    pub(super) fn anchored_at(&self) -> Option<Nanos> {
        self.anchor.at
    }

    /// Whether the log alone is illegal exactly if the whole is.
    pub(super) fn is_certain(&self) -> bool {
        self.anchor.known == Known::Certainly
    }

    /// How far it is certainly explained, and how much there is.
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

    /// How much is held.
    pub(super) fn len(&self) -> usize {
        self.log.len()
    }

    /// How many operations must be held on to: each has its invocation in the log.
    pub(super) fn operations(&self) -> usize {
        self.log.iter().filter(|&&moment| moment & 1 == 0).count()
    }

    /// Operations that must be held on to.
    pub(super) fn held(&self) -> impl Iterator<Item = OpId> {
        self.log.iter().map(|&moment| OpId(moment >> 1))
    }

    /// Takes what can be taken.
    pub(super) fn advance(&mut self, builder: &mut Builder, domain: &Registers) {
        self.take(builder, domain, Until::Unanswered);
        // Something that stays open for long must not hide what is wrong behind it: whatever becomes of it, it is
        // no worse than unknown. All that is held may be gone through for that, so a part of it must be new.
        let is_due = self.waiting() > LEAST.max(2 * self.looked_at) && self.news >= self.log.len() / PART;
        if self.stuck.is_none() && is_due {
            (self.looked_at, self.news) = (self.waiting(), 0);
            self.look(builder, domain);
        }
        if self.waiting() < self.looked_at / 4 {
            self.looked_at = 0;
        }
    }

    /// Judges what is there as if nothing that is open ever came back; says whether all of it is explained.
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
                let mut meter = budget.meter().patient(PATIENCE);
                trial.ask_engines(builder, domain, &mut meter) == Some(false) && self.engines_know_all()
            }
            Followed::No => false,
        };
        self.stuck = self.stuck.or(trial.stuck);
        explained && self.stuck.is_none()
    }

    /// Whether what the engines can explain can be explained: they begin without a revision, which allows more.
    fn engines_know_all(&self) -> bool {
        !self.revisions.asked || self.anchor.state.rev.is_none()
    }

    /// Judges everything, at the end; says whether it is known.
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

    /// Too much is held: gives up what explanations would be made of, and where some ways to explain the past are not
    /// followed any more, all others but one.
    pub(super) fn shed(&mut self, builder: &mut Builder, domain: &Registers) {
        if let Followed::ByEngines { .. } = self.followed {
            let budget = Budget::new(None, None);
            self.ask_engines(builder, domain, &mut budget.meter().patient(PATIENCE));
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
            // Where something is always on its way there is no moment to begin from. The frontier does without.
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

    /// Nothing is known of this key any more.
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
        // What ended without an outcome never completes.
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
                        self.ask_engines(builder, domain, &mut budget.meter().patient(PATIENCE));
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

    /// Notes an anchor when enough has come since the last.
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
        // Whatever is carried over is gone through at every anchor.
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
            anchor: Anchor {
                state,
                at,
                known: Known::Certainly,
            },
            passed: self.taken,
            carried: self.frontier.carried().collect(),
        }));
    }

    /// Forgets what came before an anchor, and with it what was open there and does nothing, such as a write that
    /// failed: every completion in the log has its invocation there, or [`Lane::settle`] would miscount.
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

    /// Does something with the first so many moments since the anchor, and the register as it was then.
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
            }),
            name: domain.name,
        };
        let log = &self.log[..count];
        f(&since, &Moments::some(&builder.history, log, &completed_in(log)))
    }

    /// Has the engines judge what was taken since the anchor, says whether it is illegal, and follows the key again where it
    /// can be; nothing if they give up, or if nothing is known of the key any more.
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

    /// The engines were asked, and they explained what was taken or they did not.
    fn asked(&mut self, explained: bool) {
        if let Followed::ByEngines { .. } = self.followed {
            self.followed = Followed::ByEngines { fresh: 0, explained };
        }
    }

    /// Looks for the latest operation during which nothing else was open and that says what the value is: after it
    /// there is but one state, and it is where to follow from. Everything that was taken is legal.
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
                // One that ended without an outcome and did nothing, such as a read that timed out, is no hindrance.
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
            anchor: Anchor {
                state,
                at,
                known: Known::Certainly,
            },
            passed,
            carried: Vec::new(),
        });
        self.frontier = Frontier::new(state);
        self.followed = Followed::ByFrontier;
        self.taken = 0;
        self.settle_at = KEPT;
        true
    }

    /// Goes on from one explanation of what was taken: an order of all that completed and of what else took effect.
    fn follow(&mut self, builder: &mut Builder, rules: &RegisterRules, order: &[OpId]) {
        // The engines begin without a revision.
        if self.revisions.asked {
            return;
        }
        let mut state = self.anchor.state;
        for &op in order {
            // An operation that is open may have been taken for one that does something, and turn out to have failed.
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

    /// The state after an operation that nothing else came in between, if the operation says.
    fn says(&self, builder: &mut Builder, rules: &RegisterRules, op: OpId) -> Option<State> {
        match action(&mut builder.history, op, rules)? {
            (Action::Writes(to) | Action::Exchanges { to, .. }, true) => Some(to),
            // What was read says nothing of the revision.
            (Action::Reads(value), true) if !self.revisions.told => Some(State { value, rev: None }),
            _ => None,
        }
    }
}

/// Operations that complete in a part of a log.
fn completed_in(log: &[u32]) -> FxHashSet<OpId> {
    let completions = log.iter().filter(|&&moment| moment & 1 == 1);
    completions.map(|&moment| OpId(moment >> 1)).collect()
}

/// Whether its process completed another operation in the instant in which it invoked this one, and the order
/// does not say that that came first.
fn is_tied(builder: &Builder, op: OpId) -> bool {
    let ties = builder.history.turns_within_instants();
    ties.binary_search_by_key(&op, |&(later, _)| later).is_ok()
}
