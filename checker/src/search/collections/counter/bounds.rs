//! Finds a read of a counter that lies outside the bounds that the other operations set.

use std::cmp::Reverse;

use super::operations::{Counter, Entry};
use crate::search::collections::Violation;
use crate::sort::ColdSort;

pub(super) fn find(counter: &Counter) -> Option<Violation> {
    // With the signs negated, a read that is too high becomes one that is too low.
    too_low(counter, -1).or_else(|| match counter.only_grows {
        true => behind_an_earlier_read(counter),
        false => too_low(counter, 1),
    })
}

/// Finds a read below its lower bound, after multiplying all values by `sign`. The bound is the sum of the increments
/// that completed before the read began and of the decrements that were invoked before it completed.
fn too_low(counter: &Counter, sign: i64) -> Option<Violation> {
    let reads = &counter.reads.all;
    let mut lowest = vec![0; reads.len()];
    for adds in [&counter.adds.all, &counter.optional] {
        let (mut adds, mut sum) = (adds.iter().peekable(), 0);
        for &at in &counter.reads.deadlines {
            while let Some(add) = adds.next_if(|add| add.invoked < reads[at as usize].completed) {
                sum += (sign * add.value).min(0);
            }
            lowest[at as usize] += sum;
        }
    }
    let (mut adds, mut sum) = (counter.adds.by_completion().peekable(), 0);
    for (read, lowest) in reads.iter().zip(lowest) {
        while let Some(add) = adds.next_if(|add| add.completed < read.invoked) {
            sum += (sign * add.value).max(0);
        }
        if sign * read.value < lowest + sum {
            let before = counter.adds.all.iter().filter(|add| add.completed < read.invoked);
            let increments = before.filter(|add| sign * add.value > 0).collect();
            return Some(exceeding(&[read], increments, sign * read.value - lowest));
        }
    }
    None
}

/// For a counter that only grows, finds a read that is less than an earlier read plus the adds between the two. The
/// start of the history counts as a read of 0.
fn behind_an_earlier_read(counter: &Counter) -> Option<Violation> {
    // Each completed read sets a lower bound for later reads: its value plus the adds since. `bound` is the highest
    // one. `steps` lists the reads whose bound exceeds that of all earlier reads, as (completion time, excess).
    let mut steps: Vec<(u32, i64)> = Vec::new();
    let mut bound = 0;
    let mut reads = counter.reads.by_completion().peekable();
    let mut adds = counter.adds.by_completion().peekable();
    for read in &counter.reads.all {
        while let Some(earlier) = reads.next_if(|earlier| earlier.completed < read.invoked) {
            if earlier.value > bound {
                steps.push((earlier.completed, earlier.value - bound));
                bound = earlier.value;
            }
        }
        while let Some(add) = adds.next_if(|add| add.completed < read.invoked) {
            // The add raises only the bounds of the reads that completed before it began. The excess of the later reads
            // shrinks accordingly, and `bound` rises by what is left of the amount.
            let (at, mut rise) = (steps.partition_point(|&(time, _)| time < add.invoked), add.value);
            while rise > 0 && at < steps.len() {
                let absorbed = rise.min(steps[at].1);
                rise -= absorbed;
                steps[at].1 -= absorbed;
                if steps[at].1 == 0 {
                    steps.remove(at);
                }
            }
            bound += rise;
        }
        if read.value < bound {
            return Some(from_the_latest_read(counter, read));
        }
    }
    None
}

/// The violation for a read that is too low, using the latest earlier read that proves it.
fn from_the_latest_read(counter: &Counter, read: &Entry) -> Violation {
    let precedes = |entry: &&Entry| entry.completed < read.invoked;
    let mut adds = counter.adds.all.iter().rev().filter(precedes).peekable();
    let (mut between, mut sum) = (Vec::new(), 0);
    for earlier in counter.reads.by_completion().rev().filter(precedes) {
        while let Some(add) = adds.next_if(|add| add.invoked > earlier.completed) {
            sum += add.value;
            between.push(add);
        }
        if read.value < earlier.value + sum {
            return exceeding(&[earlier, read], between, read.value - earlier.value);
        }
    }
    between.extend(adds);
    exceeding(&[read], between, read.value)
}

/// A violation that consists of `reads` and the fewest adds whose sum exceeds `limit`. Adds of equal amount are
/// interchangeable, so only one of each amount has to be checked for minimality.
fn exceeding(reads: &[&Entry], mut adds: Vec<&Entry>, limit: i64) -> Violation {
    adds.cold_sort_by_key(|add| Reverse(add.value.abs()));
    let mut sum = 0;
    adds.retain(|add| {
        let is_needed = sum <= limit;
        sum += add.value.abs();
        is_needed
    });
    let ops = |adds: &[&Entry]| reads.iter().chain(adds).map(|entry| entry.op).collect::<Vec<_>>();
    let mut violation = Violation::minimal(ops(&adds));
    adds.dedup_by_key(|add| add.value);
    violation.doubtful = ops(&adds);
    violation
}
