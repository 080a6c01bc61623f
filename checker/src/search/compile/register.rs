//! Compiles register operations: values and effects become numbers.

use rustc_hash::{FxHashMap, FxHashSet};

use super::register_machine::{Effect, RegisterMachine, Revisions, Versioned};
use super::text::{Beginnings, Growth, Piece, Spine, TextHash, Texts};
use crate::FxIndexSet;
use crate::history::{History, Moments, OpId, Operation, Outcome, Value, Word};
use crate::model::{Function, RegisterRules, appended, gone_at, is_mismatch};
use crate::search::numbering::Numbering;
use crate::search::problem::{Call, CallId, ClassId, Moment, Need, Packed, Problem, StateId};
use crate::sort::ColdSort;

/// Assigns numbers to values and classes while a subhistory is compiled.
struct Compiler<'h> {
    history: &'h History,
    rules: &'h RegisterRules,
    /// The register function for each function of the history.
    functions: Vec<Option<Function>>,
    /// The state ids of small integers, indexed by value.
    small: Vec<StateId>,
    /// The largest integer stored in `small`.
    most_small: usize,
    /// The state ids of other interned values.
    values: FxHashMap<Word, StateId>,
    pairs: FxHashMap<Value, StateId>,
    next_value: u32,
    effects: Vec<Effect>,
    versioned: FxIndexSet<Versioned>,
    /// The classes that involve each value.
    about: Vec<About>,
    /// The classes of exchanges, in one linked list per expected value.
    exchanges: Vec<Exchange>,
    /// The classes of all other effects.
    classes: FxHashMap<Effect, ClassId>,
    pieces: Vec<Piece>,
    piece_numbers: FxHashMap<Word, u32>,
    texts: Texts,
    spine: Spine<'h>,
    /// Whether some operation appends, so that values must be tracked as strings.
    appends: bool,
    revisions: bool,
    /// Whether all operations so far only append or read.
    grows: bool,
}

/// The classes that involve one value, or `NO_CLASS` for each that does not exist.
#[derive(Clone, Copy)]
struct About {
    reads: ClassId,
    differs: ClassId,
    writes: ClassId,
    /// The head of the list of exchanges from this value. `linked` is its length.
    exchanges: u32,
    linked: u32,
}

struct Exchange {
    to: StateId,
    class: ClassId,
    before: u32,
}

const NO_STATE: StateId = StateId(u32::MAX);
const NO_CLASS: ClassId = ClassId(u32::MAX);
/// The maximum length of a value's list of exchanges. Further ones go into the hash map.
const LINKED: u32 = 8;

/// Returns the class, after setting it to `next` if it is unassigned.
fn known_or(class: &mut ClassId, next: ClassId) -> ClassId {
    if *class == NO_CLASS {
        *class = next;
    }
    *class
}

/// The minimum range of integers in the direct lookup table, however short the subhistory.
const LEAST_SMALL: usize = 64;

/// Compiles a register subhistory into a search problem.
pub(crate) fn compile_register(
    history: &History,
    rules: &RegisterRules,
    moments: &Moments<'_>,
) -> Problem<RegisterMachine> {
    let mut compiler = Compiler::new(history, rules, moments);
    let init = compiler.value(history.pool_word(&rules.init), &rules.init);
    let mut calls: Vec<Call> = Vec::with_capacity(moments.operations());
    let mut packed = Vec::with_capacity(moments.len());
    let mut numbers: FxHashMap<OpId, CallId> = FxHashMap::default();
    let mut waiting = Numbering::of(moments);
    for (op, completes) in moments.iter() {
        if completes {
            if let Some(call) = waiting.get(op) {
                packed.push(Packed::completed(call));
            }
            continue;
        }
        let operation = history.operation(op);
        let complete = moments.is_complete(op);
        let Some((effect, need)) = compiler.effect(operation, complete) else {
            continue;
        };
        let call = CallId(calls.len() as u32);
        let after = moments.after(op, |before| numbers.get(&before).copied());
        let class = compiler.class(effect, after.is_some());
        calls.push(Call {
            op,
            class,
            need,
            after,
        });
        packed.push(Packed::invoked(call));
        if need == Need::Required {
            waiting.put(op, call);
        }
        if moments.has_ties() && need == Need::Required {
            numbers.insert(op, call);
        }
    }
    let growth = compiler.growth(&calls, &packed);
    let longest = growth.as_ref().and_then(|_| compiler.longest());
    let beginnings = compiler.beginnings();
    let revisions = compiler
        .revisions
        .then(|| Revisions::from_iter([(init, rules.first_rev())]));
    let machine = RegisterMachine {
        effects: compiler.effects,
        versioned: compiler.versioned,
        init: if revisions.is_some() { StateId(0) } else { init },
        pieces: compiler.pieces,
        texts: compiler.texts,
        next_value: compiler.next_value,
        beginnings,
        growth,
        revisions,
        longest,
    };
    Problem {
        machine,
        calls,
        moments: packed,
    }
}

impl<'h> Compiler<'h> {
    fn new(history: &'h History, rules: &'h RegisterRules, moments: &Moments<'_>) -> Self {
        let functions: Vec<Option<Function>> = history.functions.iter().map(|f| Function::named(f)).collect();
        let function = |op| functions[usize::from(history.operation(op).record().f)];
        let appends =
            history.knows("append") && moments.invoked().any(|op| function(op) == Some(Function::Append));
        let by_revision =
            |op| function(op) == Some(Function::Cas) && history.operation(op).asked_rev().is_some();
        let revisions = !history.details.is_empty() && moments.invoked().any(by_revision);
        let seen = |op| {
            let record = history.operation(op).record();
            let known = record.outcome == Outcome::Ok && moments.is_complete(op);
            (known && function(op) == Some(Function::Get)).then(|| history.pool.text(record.output))?
        };
        let texts = appends.then(|| moments.invoked().filter_map(seen));
        let longest = texts.and_then(|texts| texts.max_by_key(|text| text.len()));
        // Reserve the maximum: untouched capacity is free, but reallocation is not.
        let most = moments.operations();
        Compiler {
            history,
            rules,
            small: Vec::new(),
            most_small: 2 * moments.len() + LEAST_SMALL,
            values: FxHashMap::default(),
            pairs: FxHashMap::default(),
            next_value: 0,
            effects: Vec::with_capacity(most),
            versioned: FxIndexSet::default(),
            about: Vec::with_capacity(most),
            exchanges: Vec::with_capacity(most),
            classes: FxHashMap::default(),
            pieces: Vec::new(),
            piece_numbers: FxHashMap::default(),
            texts: Texts::default(),
            spine: Spine::of(longest.unwrap_or("")),
            appends,
            revisions,
            grows: appends && !revisions,
            functions,
        }
    }

    /// An operation's effect and whether it is required, or `None` if it certainly had no effect and observed
    /// nothing.
    fn effect(&mut self, operation: Operation<'_>, complete: bool) -> Option<(Effect, Need)> {
        let record = operation.record();
        let known = complete && record.outcome != Outcome::Info;
        let need = if known { Need::Required } else { Need::Optional };
        let function = self.functions[usize::from(record.f)].expect("histories are validated first");
        let reported_rev = if known { operation.told_rev() } else { None };
        if record.outcome == Outcome::Fail && (!known || function != Function::Cas) {
            return None;
        }
        let effect = match function {
            Function::Get if !known => return None,
            Function::Get => Effect::Reads(self.word(record.output)),
            Function::Set => {
                self.grows = false;
                let to = self.word(record.input);
                self.written(to, reported_rev)
            }
            Function::Delete => {
                self.grows = false;
                let to = self.word(Word::NIL);
                self.written(to, gone_at(reported_rev))
            }
            Function::Append => {
                let piece = self.piece(record.input);
                match self.revisions {
                    true => self.versioned(Versioned::Appends { piece, reported_rev }),
                    false => Effect::Appends(piece),
                }
            }
            Function::Cas => {
                self.grows = false;
                self.cas(operation, known, reported_rev)?
            }
        };
        Some((effect, need))
    }

    fn cas(&mut self, operation: Operation<'_>, known: bool, reported_rev: Option<i64>) -> Option<Effect> {
        let record = operation.record();
        let asked = operation.asked_rev();
        // Only a cas by revision may leave out the expected value; histories are validated first.
        let (from, to) = self
            .history
            .pool
            .pair(record.input)
            .unwrap_or((Word::NIL, record.input));
        let failed = record.outcome == Outcome::Fail;
        if failed && !is_mismatch(operation, self.rules) {
            return None;
        }
        let current = operation
            .details()
            .and_then(|details| details.current.present())
            .filter(|_| failed);
        let current = current.map(|current| self.word(current));
        if let Some(asked) = asked {
            let from = (from != Word::NIL).then(|| self.word(from));
            let to = self.word(to);
            return Some(if failed {
                self.versioned(Versioned::Differs { from, asked, current })
            } else {
                self.versioned(Versioned::Exchanges {
                    from,
                    asked: Some(asked),
                    to,
                    reported_rev: self.rules.next_rev(Some(asked), reported_rev),
                })
            });
        }
        let (from, to) = (self.word(from), self.word(to));
        Some(match (failed, current) {
            (true, Some(current)) if current == from => Effect::Impossible,
            (true, Some(current)) => Effect::Reads(current),
            (true, None) => Effect::Differs(from),
            // A cas of a value to itself changes only the revision. If revisions are not tracked, it is a read when it
            // succeeded and irrelevant when it is indeterminate.
            (false, _) if from == to && !self.revisions && !known => return None,
            (false, _) if from == to && !self.revisions => Effect::Reads(from),
            (false, _) if self.revisions => self.versioned(Versioned::Exchanges {
                from: Some(from),
                asked: None,
                to,
                reported_rev,
            }),
            (false, _) => Effect::Exchanges(from, to),
        })
    }

    fn written(&mut self, to: StateId, reported_rev: Option<i64>) -> Effect {
        match self.revisions {
            true => self.versioned(Versioned::Writes(to, reported_rev)),
            false => Effect::Writes(to),
        }
    }

    fn versioned(&mut self, versioned: Versioned) -> Effect {
        Effect::Versioned(self.versioned.insert_full(versioned).0 as u32)
    }

    fn class(&mut self, effect: Effect, own: bool) -> ClassId {
        let next = ClassId(self.effects.len() as u32);
        let class = match effect {
            _ if own => next,
            Effect::Reads(value) => known_or(&mut self.about(value).reads, next),
            Effect::Differs(value) => known_or(&mut self.about(value).differs, next),
            Effect::Writes(value) => known_or(&mut self.about(value).writes, next),
            Effect::Exchanges(from, to) => self.exchange(from, to, next),
            _ => *self.classes.entry(effect).or_insert(next),
        };
        if class == next {
            self.effects.push(effect);
        }
        class
    }

    /// The class of an exchange, or `next` if it is new.
    fn exchange(&mut self, from: StateId, to: StateId, next: ClassId) -> ClassId {
        let About {
            exchanges, linked, ..
        } = *self.about(from);
        let mut at = exchanges;
        while let Some(exchange) = self.exchanges.get(at as usize) {
            if exchange.to == to {
                return exchange.class;
            }
            at = exchange.before;
        }
        if linked == LINKED {
            return *self.classes.entry(Effect::Exchanges(from, to)).or_insert(next);
        }
        let place = self.exchanges.len() as u32;
        self.exchanges.push(Exchange {
            to,
            class: next,
            before: exchanges,
        });
        let about = self.about(from);
        (about.exchanges, about.linked) = (place, linked + 1);
        next
    }

    fn about(&mut self, value: StateId) -> &mut About {
        let at = value.0 as usize;
        if at >= self.about.len() {
            let nothing = About {
                reads: NO_CLASS,
                differs: NO_CLASS,
                writes: NO_CLASS,
                exchanges: u32::MAX,
                linked: 0,
            };
            self.about.resize(at + 1, nothing);
        }
        &mut self.about[at]
    }

    fn word(&mut self, word: Word) -> StateId {
        let small = word.as_small().filter(|&number| number <= self.most_small);
        if let Some(&known) = small.and_then(|number| self.small.get(number))
            && known != NO_STATE
        {
            return known;
        }
        if small.is_none()
            && let Some(&known) = self.values.get(&word)
        {
            return known;
        }
        let number = match self.appends || small.is_none() {
            true => self.value(Some(word), &self.history.pool.value(word)),
            false => self.new_value(),
        };
        self.remember(word, number);
        number
    }

    fn new_value(&mut self) -> StateId {
        self.next_value += 1;
        StateId(self.next_value - 1)
    }

    fn remember(&mut self, word: Word, number: StateId) {
        match word.as_small().filter(|&small| small <= self.most_small) {
            Some(small) => {
                if small >= self.small.len() {
                    self.small.resize(small + 1, NO_STATE);
                }
                self.small[small] = number;
            }
            None => drop(self.values.insert(word, number)),
        }
    }

    /// Numbers a value. Pairs are not interned and the initial value may not be in the pool, so those are keyed by
    /// content.
    fn value(&mut self, word: Option<Word>, value: &Value) -> StateId {
        let by_content = word.is_none() || matches!(value, Value::List(elements) if elements.len() == 2);
        if by_content && let Some(&known) = self.pairs.get(value) {
            return known;
        }
        let number = self.new_value();
        match word {
            Some(word) if !by_content => self.remember(word, number),
            _ => drop(self.pairs.insert(value.clone(), number)),
        }
        if self.appends {
            let text = appended(value, &Value::Nil);
            let text = text.as_str().expect("appending makes a text");
            // Keep a non-string value apart from its string form: nil and the empty string are different read results,
            // and an append can only produce the string.
            let hash = self.spine.hash(text);
            if value.as_str().is_some() {
                self.texts.insert(hash, number);
            } else {
                self.texts.name(number, hash);
            }
        }
        number
    }

    fn piece(&mut self, word: Word) -> u32 {
        if let Some(&known) = self.piece_numbers.get(&word) {
            return known;
        }
        let text = appended(&self.history.pool.value(word), &Value::Nil);
        let number = self.pieces.len() as u32;
        self.pieces
            .push(Piece::of(text.as_str().expect("appending makes a text")));
        self.piece_numbers.insert(word, number);
        number
    }

    /// Every prefix of a string that some operation observed or expected.
    fn beginnings(&mut self) -> Beginnings {
        if !self.appends {
            return Beginnings::default();
        }
        let mut seen = FxHashSet::default();
        for effect in &self.effects {
            match *effect {
                Effect::Reads(value) | Effect::Differs(value) | Effect::Exchanges(value, _) => {
                    seen.insert(value);
                }
                Effect::Versioned(place) => match self.versioned[place as usize] {
                    Versioned::Exchanges { from, .. } => seen.extend(from),
                    Versioned::Differs { from, current, .. } => seen.extend(from.iter().chain(&current)),
                    Versioned::Writes(..) | Versioned::Appends { .. } => {}
                },
                Effect::Impossible | Effect::Writes(_) | Effect::Appends(_) => {}
            }
        }
        let words = self.values.iter().filter(|(_, value)| seen.contains(value));
        let mut texts: Vec<&str> = words
            .filter_map(|(word, _)| self.history.pool.text(*word))
            .collect();
        texts.extend(
            self.pairs
                .iter()
                .filter(|(_, value)| seen.contains(value))
                .filter_map(|(text, _)| text.as_str()),
        );
        texts.cold_sort_by_key(|text| std::cmp::Reverse(text.len()));
        let texts: Vec<(&str, TextHash)> = texts
            .into_iter()
            .map(|text| (text, self.spine.hash(text)))
            .collect();
        let mut beginnings = Beginnings::of(std::mem::replace(&mut self.spine, Spine::of("")));
        for (text, hash) in texts {
            beginnings.add(text, hash);
        }
        beginnings
    }

    /// The longest string that the subhistory mentions.
    fn longest(&self) -> Option<Box<str>> {
        let texts = self
            .values
            .keys()
            .filter_map(|word| self.history.pool.text(*word));
        let longest = texts.max_by_key(|text| text.len()).unwrap_or("");
        Some(longest.into())
    }

    /// The length bounds for an append-only key, or `None` if the key is also overwritten.
    fn growth(&self, calls: &[Call], moments: &[Packed]) -> Option<Growth> {
        if !self.grows {
            return None;
        }
        let mut shortest = vec![u64::MAX; moments.len() + 1];
        for (at, moment) in moments.iter().enumerate().rev() {
            shortest[at] = shortest[at + 1];
            let Moment::Invoked(call) = moment.moment() else {
                continue;
            };
            if let Effect::Reads(value) = self.effects[calls[call.0 as usize].class.0 as usize] {
                let hash = self.texts.hash(value).unwrap_or(TextHash::EMPTY);
                shortest[at] = shortest[at].min(hash.length());
            }
        }
        Some(Growth { shortest })
    }
}
