//! A TCP stream, with or without TLS.

use tokio::io::{AsyncRead, AsyncWrite};

/// A TCP connection, with or without TLS.
pub type Stream = Box<dyn Socket>;

/// What plain and encrypted connections have in common.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Socket for S {}
