//! Idle, read and write timeouts on client connections.
//!
//! A slow reader holds a response in memory as surely as a slow writer holds a connection ("slow loris").

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::env::clock::{self, Instant, Timer};
use crate::node::body_budget::Untaken;

/// No request has begun.
const IDLE: u8 = 0;
/// A request head is being received.
const HEAD: u8 = 1;
/// A request is being served; its body has a limit of its own.
const SERVING: u8 = 2;

/// The minimum rate at which a client must read a large response, in bytes per second. Without it, a client
/// reading an occasional byte could hold the response in memory for hours.
const SLOWEST: u32 = 32 << 10;

/// The deadline for a client to read a response of `bytes` bytes that is ready now.
pub(crate) fn read_deadline(bytes: usize, timeout: Duration) -> Instant {
    clock::now() + timeout + Duration::from_secs(1) * u32::try_from(bytes).unwrap_or(u32::MAX) / SLOWEST
}

/// The state of a connection, shared with its request handler.
#[derive(Clone, Default)]
pub(crate) struct Stage(Arc<AtomicU8>, Arc<Mutex<Option<(Instant, Untaken)>>>);

impl Stage {
    /// Records that a request head has been read.
    pub(crate) fn serve(&self) {
        self.0.store(SERVING, Ordering::Relaxed);
    }

    /// Records that the response is ready.
    pub(crate) fn rest(&self) {
        self.0.store(IDLE, Ordering::Relaxed);
    }

    /// Records a large response, which the client must read within `timeout` plus an allowance for its size.
    pub(crate) fn answers(&self, untaken: Untaken, bytes: usize, timeout: Duration) {
        *self.1.lock() = Some((read_deadline(bytes, timeout), untaken));
    }

    fn is_late(&self) -> bool {
        self.1
            .lock()
            .as_ref()
            .is_some_and(|(until, _)| clock::now() > *until)
    }

    fn now(&self) -> u8 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The timeouts of a client connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Patience {
    /// The maximum time between requests.
    pub idle: Duration,
    /// The maximum time for a whole request head to arrive, or for a write of the response to make progress.
    pub busy: Duration,
}

/// A stream that fails when its client is too slow.
pub(crate) struct Paced<S> {
    stream: S,
    stage: Stage,
    timeouts: Patience,
    /// The read timer, and the stage in which it was started.
    reading: Option<(u8, Timer)>,
    writing: Option<Timer>,
}

impl<S> Paced<S> {
    /// Applies the timeouts to `stream`.
    pub(crate) fn new(stream: S, stage: Stage, timeouts: Patience) -> Paced<S> {
        Paced {
            stream,
            stage,
            timeouts,
            reading: None,
            writing: None,
        }
    }
}

fn timeout_error(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, what)
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Poll::Ready(read) = Pin::new(&mut this.stream).poll_read(context, into) {
            // The timeout for a head starts at its first byte; later bytes do not extend it.
            if this.stage.now() == IDLE {
                this.stage.0.store(HEAD, Ordering::Relaxed);
            }
            return Poll::Ready(read);
        }
        let stage = this.stage.now();
        if stage == SERVING {
            this.reading = None;
            return Poll::Pending;
        }
        if this.reading.as_ref().is_none_or(|(since, _)| *since != stage) {
            let limit = match stage {
                HEAD => this.timeouts.busy,
                _ => this.timeouts.idle,
            };
            this.reading = Some((stage, clock::timer(limit)));
        }
        let (_, timer) = this.reading.as_mut().expect("it was just set");
        match timer.as_mut().poll(context) {
            Poll::Ready(()) if stage == HEAD => {
                Poll::Ready(Err(timeout_error("timed out reading the request headers")))
            }
            Poll::Ready(()) => Poll::Ready(Err(timeout_error("idle timeout"))),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<S: AsyncWrite + Unpin> Paced<S> {
    /// Restarts the idle timer, since a client that is reading a response (such as a watch) is not idle. The
    /// timer is rearmed rather than dropped, because the stream may not be read again before it expires.
    fn note_taken(&mut self, wrote: &Poll<io::Result<usize>>) {
        if let (Poll::Ready(Ok(1..)), Some((IDLE, timer))) = (wrote, &mut self.reading) {
            clock::rearm(timer, self.timeouts.idle);
        }
    }

    /// Fails a write that has waited for too long.
    fn paced<T>(&mut self, context: &mut Context<'_>, wrote: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if wrote.is_ready() {
            self.writing = None;
            return wrote;
        }
        if self.stage.is_late() {
            return Poll::Ready(Err(timeout_error("the client read the response too slowly")));
        }
        let limit = self.timeouts.busy;
        let timer = self.writing.get_or_insert_with(|| clock::timer(limit));
        match timer.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(Err(timeout_error("timed out writing the response"))),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let wrote = Pin::new(&mut this.stream).poll_write(context, bytes);
        this.note_taken(&wrote);
        this.paced(context, wrote)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.stream).poll_flush(context);
        if flushed.is_ready() && this.stage.now() != SERVING {
            this.stage.1.lock().take();
        }
        this.paced(context, flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let shut = Pin::new(&mut this.stream).poll_shutdown(context);
        this.paced(context, shut)
    }
}
