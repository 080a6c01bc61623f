//! Creates and enters network namespaces.

use std::fs::File;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd;

use nix::sched::{CloneFlags, setns, unshare};

/// A network namespace, held open by this file.
#[derive(Debug)]
pub(crate) struct Namespace {
    file: File,
}

impl Namespace {
    /// Creates a namespace and runs `set_up` in it, on a temporary thread.
    pub(crate) fn new<T: Send>(
        set_up: impl FnOnce() -> std::io::Result<T> + Send,
    ) -> std::io::Result<(Namespace, T)> {
        on_a_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            let file = File::open("/proc/thread-self/ns/net")?;
            Ok((Namespace { file }, set_up()?))
        })
    }

    /// Opens the network namespace of a running process.
    pub(crate) fn of_process(pid: i32) -> std::io::Result<Namespace> {
        File::open(format!("/proc/{pid}/ns/net")).map(|file| Namespace { file })
    }

    /// Runs `work` in the namespace, on a temporary thread. Sockets and processes that it creates stay in the
    /// namespace, wherever they are used later.
    pub(crate) fn inside<T: Send>(
        &self,
        work: impl FnOnce() -> std::io::Result<T> + Send,
    ) -> std::io::Result<T> {
        on_a_thread(|| {
            setns(self.file.as_fd(), CloneFlags::CLONE_NEWNET)?;
            work()
        })
    }

    /// The open namespace, for `setns`.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }
}

fn on_a_thread<T: Send>(work: impl FnOnce() -> std::io::Result<T> + Send) -> std::io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .name("nemesis-ns".into())
            .spawn_scoped(scope, work)?;
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Opens a non-blocking UDP socket for probes in the current namespace.
pub(crate) fn probe_socket(address: Ipv4Addr) -> std::io::Result<UdpSocket> {
    let socket = UdpSocket::bind((address, 0))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
