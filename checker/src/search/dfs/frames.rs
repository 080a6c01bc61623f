//! The stack of the depth-first search.
//!
//! With n operations open at once, the stack has about n configurations of n bits each. Neighbours differ in few
//! bits, so wide configurations at earlier positions are stored as their difference from the next one.

use std::mem;

use super::mask::Mask;
use super::memo::Configuration;

/// A configuration whose moves are being tried.
#[derive(Debug)]
pub(super) struct Frame<B> {
    pub(super) configuration: Configuration<B>,
    /// The start of its untried moves in the move stack. They are tried from the end.
    pub(super) moves: usize,
    pub(super) steps: usize,
}

/// The stack of frames. Invariant: the frames at the same position as the top frame are not packed.
#[derive(Debug)]
pub(super) struct Frames<B> {
    frames: Vec<Frame<B>>,
    /// For each packed frame (a prefix of `frames`), the start of its entries in `differences`.
    packed: Vec<usize>,
    /// The words in which a packed frame differs from the next frame, as (word index, XOR of `done`, XOR of `spare`).
    differences: Vec<(usize, u64, u64)>,
}

/// Masks of up to this many words are not worth packing.
const NARROW: usize = 16;

impl<B: Mask> Frames<B> {
    pub(super) fn new() -> Self {
        Frames {
            frames: Vec::new(),
            packed: Vec::new(),
            differences: Vec::new(),
        }
    }

    pub(super) fn clear(&mut self) {
        self.frames.clear();
        self.packed.clear();
        self.differences.clear();
    }

    #[inline]
    pub(super) fn last(&self) -> Option<&Frame<B>> {
        self.frames.last()
    }

    /// The configurations on top of the stack that are at this position, latest first.
    #[inline]
    pub(super) fn at(&self, place: u32) -> impl Iterator<Item = &Configuration<B>> {
        let configurations = self.frames.iter().rev().map(|frame| &frame.configuration);
        configurations.take_while(move |configuration| configuration.at == place)
    }

    #[inline]
    pub(super) fn push(&mut self, frame: Frame<B>) {
        let Configuration { at, done, .. } = &frame.configuration;
        let packs =
            done.words().len() > NARROW && self.last().is_some_and(|last| last.configuration.at != *at);
        self.frames.push(frame);
        if packs {
            self.pack();
        }
    }

    #[inline]
    pub(super) fn pop(&mut self) -> Option<Configuration<B>> {
        let popped = self.frames.pop()?.configuration;
        if popped.done.words().len() > NARROW && self.packed.len() == self.frames.len() {
            self.unpack(&popped);
        }
        Some(popped)
    }

    /// Packs all frames but the last.
    fn pack(&mut self) {
        for at in self.packed.len()..self.frames.len() - 1 {
            let own = &mut self.frames[at].configuration;
            let (done, spare) = (
                mem::replace(&mut own.done, B::none(0)),
                mem::replace(&mut own.spare, B::none(0)),
            );
            let next = &self.frames[at + 1].configuration;
            self.packed.push(self.differences.len());
            let differences = (0..done.words().len()).map(|word| {
                let differs = |one: &B, other: &B| one.words()[word] ^ other.words()[word];
                (word, differs(&done, &next.done), differs(&spare, &next.spare))
            });
            self.differences
                .extend(differences.filter(|&(_, done, spare)| done | spare != 0));
        }
    }

    /// Unpacks the frames at the top frame's position, given the configuration that followed them.
    fn unpack(&mut self, next: &Configuration<B>) {
        let Some(place) = self.last().map(|last| last.configuration.at) else {
            return;
        };
        let (mut done, mut spare) = (next.done.clone(), next.spare.clone());
        let configurations = self.frames.iter_mut().rev().map(|frame| &mut frame.configuration);
        for configuration in configurations.take_while(|configuration| configuration.at == place) {
            let first = self.packed.pop().expect("every frame is packed");
            for (word, done_bits, spare_bits) in self.differences.drain(first..) {
                done.words_mut()[word] ^= done_bits;
                spare.words_mut()[word] ^= spare_bits;
            }
            (configuration.done, configuration.spare) = (done.clone(), spare.clone());
        }
    }

    /// The approximate memory use in bytes, for masks of `words` words.
    pub(super) fn bytes(&self, words: usize) -> usize {
        self.frames.capacity() * size_of::<Frame<B>>()
            + (self.frames.len() - self.packed.len()) * words * 16
            + self.packed.len() * 72
            + self.differences.capacity() * size_of::<(usize, u64, u64)>()
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::search::dfs::mask::Wide;
    use crate::search::dfs::usage::UsageId;
    use crate::search::problem::StateId;

    #[test]
    fn a_packed_stack_holds_what_a_plain_one_does_in_less_memory() {
        const SEED: u64 = 28;
        const SLOTS: usize = 20_000;
        println!("seed {SEED}");
        let mut random = ChaCha8Rng::seed_from_u64(SEED);
        let (mut frames, mut plain) = (Frames::<Wide>::new(), Vec::<Configuration<Wide>>::new());
        let parts = |configuration: &Configuration<Wide>| {
            (
                configuration.at,
                configuration.done.clone(),
                configuration.spare.clone(),
            )
        };
        for _ in 0..5000 {
            let mut next = plain.last().cloned().unwrap_or(Configuration {
                at: 0,
                state: StateId(0),
                done: Wide::none(SLOTS),
                spare: Wide::none(SLOTS),
                used: UsageId::NOTHING,
            });
            if random.random_bool(0.4) {
                assert_eq!(frames.pop().as_ref().map(parts), plain.pop().as_ref().map(parts));
            } else {
                next.at += random.random_range(0..2);
                next.done.put(random.random_range(0..SLOTS));
                next.spare.put(random.random_range(0..SLOTS));
                plain.push(next.clone());
                frames.push(Frame {
                    configuration: next,
                    moves: 0,
                    steps: 0,
                });
            }
            let place = plain.last().map_or(0, |last| last.at);
            let expected = plain
                .iter()
                .rev()
                .take_while(|configuration| configuration.at == place);
            assert!(frames.at(place).map(parts).eq(expected.map(parts)));
        }
        assert!(frames.bytes(SLOTS / 64) * 10 < plain.len() * SLOTS / 4);
    }
}
