//! Measures the machine's baseline latency: one thread wakes on schedule and sends a byte to another.
//!
//! On a virtual machine with a busy host, this alone sometimes takes milliseconds. The sleep is part of the
//! measurement.

use std::io::{self, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

/// Sends `rate` bytes a second for `lasting`. Returns how late each byte arrived.
///
/// # Errors
/// When a socket operation fails.
pub(super) fn lateness(rate: f64, lasting: Duration) -> io::Result<Vec<Duration>> {
    let (mut sending, receiving) = UnixStream::pair()?;
    let count = (rate * lasting.as_secs_f64()) as u64;
    let begun = Instant::now();
    let due = move |number: u64| begun + Duration::from_secs_f64(number as f64 / rate);
    thread::scope(|scope| {
        let sender = scope.spawn(move || {
            // Match the precision of the clients' timer.
            nix::sys::prctl::set_timerslack(1)?;
            (1..=count).try_for_each(|number| {
                thread::sleep(due(number).saturating_duration_since(Instant::now()));
                sending.write_all(&[0])
            })
        });
        let arrived = BufReader::new(receiving).bytes().zip(1..);
        let late = arrived
            .map(|(byte, number)| byte.map(|_| due(number).elapsed()))
            .collect();
        sender.join().expect("sending does not panic").and(late)
    })
}
