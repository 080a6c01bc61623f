//! Tells HTTP/2 from HTTP/1 by the first bytes of a connection.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::env::clock;

/// The start of HTTP/2's connection preface (RFC 9113, section 3.4). The method PRI is reserved for it.
const PREFACE: &[u8; 4] = b"PRI ";

/// A stream that replays the sniffed bytes before the rest.
pub(super) struct Sniffed<S> {
    stream: S,
    first: [u8; PREFACE.len()],
    /// The part of `first` that has arrived and was not yet returned.
    unread: Range<usize>,
}

impl<S: AsyncRead + Unpin> Sniffed<S> {
    pub(super) fn new(stream: S) -> Sniffed<S> {
        Sniffed {
            stream,
            first: [0; PREFACE.len()],
            unread: 0..0,
        }
    }

    /// Reads until the protocol is known, waiting `idle` for the first byte and `timeout` for each further one.
    pub(super) async fn is_http2(&mut self, idle: Duration, timeout: Duration) -> io::Result<bool> {
        loop {
            let (arrived, rest) = self.first.split_at_mut(self.unread.end);
            if rest.is_empty() || !PREFACE.starts_with(arrived) {
                return Ok(arrived == PREFACE);
            }
            let limit = if arrived.is_empty() { idle } else { timeout };
            match clock::timeout(limit, self.stream.read(rest)).await {
                Ok(Ok(0)) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => self.unread.end += read?,
                Err(_) => return Err(io::ErrorKind::TimedOut.into()),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Sniffed<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            return Pin::new(&mut this.stream).poll_read(context, into);
        }
        let length = this.unread.len().min(into.remaining());
        into.put_slice(&this.first[this.unread.start..][..length]);
        this.unread.start += length;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Sniffed<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn the_protocol_is_recognised_and_no_byte_is_lost_however_they_arrive() {
        let long = Duration::from_secs(60);
        for (sent, expected) in [
            ("PRI * HTTP/2.0\r\n", true),
            ("POST /set HTTP/1.1\r\n", false),
            ("PRINT / HTTP/1.1\r\n", false),
            ("G", false),
        ] {
            for segment in [1, 3, 64] {
                let (mut client, server) = tokio::io::duplex(segment);
                tokio::spawn(async move { client.write_all(sent.as_bytes()).await });
                let (mut server, mut received) = (Sniffed::new(server), String::new());
                assert_eq!(server.is_http2(long, long).await.unwrap(), expected, "{sent}");
                server.read_to_string(&mut received).await.unwrap();
                assert_eq!(received, sent);
            }
        }
    }
}
