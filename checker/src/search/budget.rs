//! Time and memory limits of a search.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::progress::{Progress, Reporter};
pub(crate) use crate::history::available;

/// Why a search stopped without a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exhausted {
    Time,
    Memory,
    /// Another search has already decided the verdict.
    Stopped,
}

/// The limits shared by all searches of one check.
#[derive(Debug)]
pub(crate) struct Budget {
    began: Instant,
    time: Option<Duration>,
    memory: u64,
    held: AtomicU64,
    /// The remaining moves, shared by all searches. `None` is unlimited.
    moves: Option<AtomicU64>,
    reporter: Option<Reporter>,
    stall: Option<Stall>,
}

/// The limit on the time without progress. Once one search reaches it, all end.
#[derive(Debug)]
struct Stall {
    limit: Duration,
    is_reached: AtomicBool,
}

impl Budget {
    pub(crate) fn new(time: Option<Duration>, memory: Option<u64>) -> Budget {
        Budget {
            began: Instant::now(),
            time,
            memory: memory.or_else(available).unwrap_or(u64::MAX),
            held: AtomicU64::new(0),
            moves: None,
            reporter: Reporter::installed(),
            stall: None,
        }
    }

    /// Also ends the searches when one of them has made no progress for `limit`.
    pub(crate) fn with_stall_limit(mut self, limit: Option<Duration>) -> Budget {
        self.stall = limit.map(|limit| Stall {
            limit,
            is_reached: AtomicBool::new(false),
        });
        self
    }

    /// The limit on the time without progress, if a search has reached it.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        let stall = self.stall.as_ref()?;
        stall.is_reached.load(Ordering::Relaxed).then_some(stall.limit)
    }

    /// How many bytes all searches may hold together.
    pub(crate) fn memory(&self) -> u64 {
        self.memory
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Whether the time limit or the move limit has been reached.
    pub(crate) fn is_over(&self) -> bool {
        let made = self.moves.as_ref();
        made.is_some_and(|left| left.load(Ordering::Relaxed) == 0)
            || self.time.is_some_and(|time| self.elapsed() > time)
            || self.stalled_for().is_some()
    }

    /// A budget for secondary work, limited to `moves` moves and the remaining time. Limiting moves makes the
    /// result independent of the machine and its load.
    pub(crate) fn at_most(&self, moves: u64) -> Budget {
        Budget {
            began: Instant::now(),
            time: self.time.map(|all| all.saturating_sub(self.began.elapsed())),
            memory: self.memory,
            held: AtomicU64::new(0),
            moves: Some(AtomicU64::new(moves)),
            reporter: None,
            stall: None,
        }
    }

    /// Charges moves for work outside a search. Returns whether the budget had that many left.
    pub(crate) fn pay(&self, moves: u64) -> bool {
        let Some(left) = &self.moves else { return true };
        let paid = |left: u64| Some(left.saturating_sub(moves));
        let before = left.try_update(Ordering::Relaxed, Ordering::Relaxed, paid);
        before.is_ok_and(|before| before >= moves)
    }

    /// A meter for one search.
    pub(crate) fn meter(&self) -> Meter<'_> {
        Meter {
            budget: self,
            own: 0,
            moves: u64::MAX,
            progress: None,
        }
    }
}

/// Tracks one search's use of the budget. Releases its memory share when dropped.
#[derive(Debug)]
pub(crate) struct Meter<'a> {
    budget: &'a Budget,
    own: u64,
    /// How many moves the search may still make.
    moves: u64,
    /// The progress, if this search reports it.
    progress: Option<Progress>,
}

impl<'a> Meter<'a> {
    /// A meter for a side search of at most `moves` moves, which reports no progress.
    pub(crate) fn aside(&self, moves: u64) -> Meter<'a> {
        self.budget.meter().with_move_limit(moves)
    }

    /// Runs work that counts against this search's limits, but whose position is not its progress.
    pub(crate) fn without_progress<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let progress = self.progress.take();
        let result = work(self);
        self.progress = progress;
        result
    }

    /// Also limits this search to `moves` moves.
    pub(crate) fn with_move_limit(mut self, moves: u64) -> Self {
        self.moves = moves;
        self
    }

    /// Makes the search report its progress if it takes long, with this advice.
    pub(crate) fn advise(&mut self, advice: &'static str) {
        self.progress = Some(Progress {
            percent: 0,
            since: self.budget.elapsed(),
            advice,
        });
    }

    /// Records the furthest progress of the search.
    pub(crate) fn reached(&mut self, done: usize, of: usize) {
        let percent = 100 * done / of.max(1);
        if let Some(progress) = self.progress.as_mut().filter(|it| percent > it.percent) {
            progress.percent = percent;
            progress.since = self.budget.elapsed();
        }
    }

    /// Charges setup work to the shared budget, but not to this search's own move limit. Returns whether the budget
    /// had that many moves left.
    pub(crate) fn prepare(&mut self, moves: u64) -> bool {
        self.budget.pay(moves)
    }

    /// Checks the limits, given the search's current memory use in `bytes` and the `moves` made since the last
    /// call.
    pub(crate) fn allow(&mut self, bytes: u64, moves: u64) -> Result<(), Exhausted> {
        if self.moves < moves || !self.budget.pay(moves) {
            self.moves = 0;
            return Err(Exhausted::Time);
        }
        self.moves -= moves;
        let held = &self.budget.held;
        let before = held.fetch_add(bytes.wrapping_sub(self.own), Ordering::Relaxed);
        let all = before.wrapping_add(bytes.wrapping_sub(self.own));
        self.own = bytes;
        if all > self.budget.memory {
            return Err(Exhausted::Memory);
        }
        if let Some(progress) = self.progress {
            let elapsed = self.budget.elapsed();
            let stall = self.budget.stall.as_ref();
            if let Some(reporter) = &self.budget.reporter {
                reporter.report_if_due(elapsed, progress, stall.map(|it| it.limit));
            }
            if let Some(stall) = stall.filter(|it| elapsed.saturating_sub(progress.since) > it.limit) {
                stall.is_reached.store(true, Ordering::Relaxed);
            }
        }
        if self.budget.stalled_for().is_some() {
            return Err(Exhausted::Time);
        }
        match self.budget.time {
            Some(time) if self.budget.began.elapsed() > time => Err(Exhausted::Time),
            _ => Ok(()),
        }
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.budget.held.fetch_sub(self.own, Ordering::Relaxed);
    }
}

/// The number of moves between two checks of the limits.
pub(crate) const MOVES_PER_LOOK: u64 = 2048;

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn a_search_reports_its_progress_after_ten_seconds_and_then_less_often() {
        static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());
        let mut budget = Budget::new(None, None);
        budget.reporter = Some(Reporter::new(10, |line| {
            LINES.lock().unwrap().push(line.to_owned());
        }));
        for (seconds, reports) in [(0, 0), (11, 1), (11, 1), (25, 2)] {
            budget.began = Instant::now() - Duration::from_secs(seconds);
            let mut meter = budget.meter();
            meter.advise("try something else");
            meter.reached(3, 4);
            assert_eq!(meter.allow(0, 1), Ok(()));
            assert_eq!(LINES.lock().unwrap().len(), reports, "after {seconds} s");
        }
        let first = &LINES.lock().unwrap()[0];
        assert!(
            first.contains("75%") && first.contains("try something else"),
            "{first}"
        );
    }

    #[test]
    fn stalled_search_ends_all_searches_but_progress_does_not() {
        let limit = Duration::from_secs(60);
        for (done, expected) in [(50, Ok(())), (0, Err(Exhausted::Time))] {
            let mut budget = Budget::new(None, None).with_stall_limit(Some(limit));
            budget.began = Instant::now() - 2 * limit;
            let mut meter = budget.meter();
            meter.progress = Some(Progress {
                percent: 0,
                since: Duration::ZERO,
                advice: "",
            });
            meter.reached(done, 100);
            assert_eq!(meter.allow(0, 1), expected);
            assert_eq!(budget.meter().allow(0, 1), expected);
            assert_eq!(budget.stalled_for().is_some(), expected.is_err());
        }
    }

    #[test]
    fn moves_are_shared_by_all_meters_and_say_when_they_are_used_up() {
        let all = Budget::new(None, None);
        let some = all.at_most(100);
        let (mut one, mut two) = (some.meter(), some.meter().with_move_limit(50));
        assert_eq!(one.allow(0, 40), Ok(()));
        assert_eq!(two.allow(0, 40), Ok(()));
        assert!(!some.is_over());
        // The second meter exceeds its own move limit, although the shared budget has moves left.
        assert_eq!(two.allow(0, 40), Err(Exhausted::Time));
        assert!(some.pay(20));
        assert!(some.is_over());
        assert_eq!(one.allow(0, 1), Err(Exhausted::Time));
        assert!(!one.prepare(1));
        assert_eq!(all.meter().allow(0, 1 << 40), Ok(()));
    }
}
