//! The job queue of the log-writer thread.
//!
//! Not every job is worth waking the thread for. A commit mark is written with the next batch anyway, and a
//! busy node produces one per batch. With a plain channel, each would wake the thread for nothing and take
//! CPU time from useful work.
//!
//! Invariants:
//! - jobs are received in the order in which they were sent;
//! - an urgent job ([`Haste::Presses`]) wakes the writer, which first receives all earlier jobs;
//! - once the writer has stopped, sends fail and the queued jobs are dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Whether the writer is woken for a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Haste {
    /// Urgent: wake the writer now.
    Presses,
    /// Not urgent: wait for the next urgent job.
    Waits,
}

/// Why no job was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Nothing {
    /// No urgent job arrived in time.
    Yet,
    /// All senders are gone, and the queue is empty.
    More,
}

/// The writer has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ended;

struct Shared<T> {
    queue: Mutex<Queue<T>>,
    pressing: Condvar,
}

struct Queue<T> {
    jobs: VecDeque<(T, Haste)>,
    /// The number of urgent jobs in the queue.
    pressing: usize,
    senders_gone: bool,
    ended: bool,
}

impl<T> Queue<T> {
    fn pop(&mut self) -> Option<T> {
        let (job, haste) = self.jobs.pop_front()?;
        self.pressing -= usize::from(haste == Haste::Presses);
        Some(job)
    }
}

/// The sending half. All clones count as one sender.
pub(crate) struct Sender<T>(Arc<Only<T>>);

/// Shared by all clones of a sender, so that dropping the last one closes the queue.
struct Only<T>(Arc<Shared<T>>);

/// The receiving half.
pub(crate) struct Receiver<T>(Arc<Shared<T>>);

/// An empty queue.
pub(crate) fn queue<T>() -> (Sender<T>, Receiver<T>) {
    let queue = Queue {
        jobs: VecDeque::new(),
        pressing: 0,
        senders_gone: false,
        ended: false,
    };
    let shared = Arc::new(Shared {
        queue: Mutex::new(queue),
        pressing: Condvar::new(),
    });
    (Sender(Arc::new(Only(shared.clone()))), Receiver(shared))
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender(self.0.clone())
    }
}

impl<T> Sender<T> {
    /// Queues a job.
    ///
    /// # Errors
    /// If the receiver has been dropped.
    pub(crate) fn send(&self, job: T, haste: Haste) -> Result<(), Ended> {
        let shared = &self.0.0;
        {
            let mut queue = shared.queue.lock();
            if queue.ended {
                return Err(Ended);
            }
            queue.jobs.push_back((job, haste));
            queue.pressing += usize::from(haste == Haste::Presses);
        }
        if haste == Haste::Presses {
            shared.pressing.notify_one();
        }
        Ok(())
    }
}

impl<T> Drop for Only<T> {
    fn drop(&mut self) {
        self.0.queue.lock().senders_gone = true;
        self.0.pressing.notify_one();
    }
}

impl<T> Receiver<T> {
    /// Waits until an urgent job is queued, for at most `limit`, and returns the oldest job.
    ///
    /// # Errors
    /// [`Nothing`] says whether there may be another.
    pub(crate) fn next(&self, limit: Option<Duration>) -> Result<T, Nothing> {
        let mut queue = self.0.queue.lock();
        loop {
            if queue.pressing > 0 {
                return queue.pop().ok_or(Nothing::Yet);
            }
            if queue.senders_gone {
                return queue.pop().ok_or(Nothing::More);
            }
            match limit {
                None => self.0.pressing.wait(&mut queue),
                Some(limit) => {
                    let waited = self.0.pressing.wait_for(&mut queue, limit);
                    if waited.timed_out() && queue.pressing == 0 && !queue.senders_gone {
                        return Err(Nothing::Yet);
                    }
                }
            }
        }
    }

    /// Returns the oldest job without waiting.
    pub(crate) fn waiting(&self) -> Option<T> {
        self.0.queue.lock().pop()
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let left = {
            let mut queue = self.0.queue.lock();
            queue.ended = true;
            queue.pressing = 0;
            std::mem::take(&mut queue.jobs)
        };
        // Dropped outside the lock: dropping a job wakes its waiter, which may need the lock.
        drop(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Option<Duration> = Some(Duration::from_millis(1));

    #[test]
    fn what_waits_comes_out_first_and_wakes_nobody() {
        let (sender, receiver) = queue();
        sender.send("mark 1", Haste::Waits).unwrap();
        sender.send("mark 2", Haste::Waits).unwrap();
        assert_eq!(receiver.next(SOON), Err(Nothing::Yet), "nobody presses");
        sender.send("entries", Haste::Presses).unwrap();
        sender.send("mark 3", Haste::Waits).unwrap();
        assert_eq!(receiver.next(SOON), Ok("mark 1"));
        assert_eq!(receiver.waiting(), Some("mark 2"));
        assert_eq!(receiver.next(None), Ok("entries"));
        assert_eq!(receiver.next(SOON), Err(Nothing::Yet));
        assert_eq!(receiver.waiting(), Some("mark 3"));
        assert_eq!(receiver.waiting(), None);
    }

    /// No job is lost or reordered, however the two threads interleave.
    #[test]
    fn two_threads_keep_the_order() {
        let (sender, receiver) = queue();
        let sending = std::thread::spawn(move || {
            for number in 0..20_000 {
                let haste = if number % 3 == 0 {
                    Haste::Waits
                } else {
                    Haste::Presses
                };
                sender.send(number, haste).unwrap();
            }
        });
        let mut came = 0;
        while let Ok(number) = receiver.next(None) {
            assert_eq!(number, came);
            came += 1;
        }
        assert_eq!(came, 20_000);
        sending.join().unwrap();
    }

    #[test]
    fn each_side_notices_the_end_of_the_other() {
        let (sender, receiver) = queue();
        sender.send("mark", Haste::Waits).unwrap();
        drop(sender.clone());
        assert_eq!(receiver.next(SOON), Err(Nothing::Yet), "one sender is left");
        drop(sender);
        assert_eq!(receiver.next(None), Ok("mark"));
        assert_eq!(receiver.next(None), Err(Nothing::More));

        let (sender, receiver) = queue();
        let (waiter, reply) = std::sync::mpsc::channel::<()>();
        sender.send(waiter, Haste::Presses).unwrap();
        drop(receiver);
        assert!(reply.recv().is_err(), "the waiter is notified");
        assert_eq!(
            sender.send(std::sync::mpsc::channel().0, Haste::Presses),
            Err(Ended)
        );
    }
}
