//! The blocking connection between a guest and a node.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::net::link::HANDSHAKE_MAX;
use crate::net::secured::Secured;

/// Bytes decrypted at once: one TLS record.
const RECORD_BYTES: usize = 16 * 1024;

/// A socket that a [`Closer`] can reach without a second descriptor.
#[derive(Debug)]
pub(super) struct SharedSocket(Arc<TcpStream>);

impl SharedSocket {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self(Arc::new(socket))
    }
}

impl Read for SharedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&*self.0).read(buffer)
    }
}

impl Write for SharedSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&*self.0).write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        (&*self.0).write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A blocking TLS connection. Each write is sent at once, so write whole messages.
///
/// A read or write that exceeds the timeout fails with [`ErrorKind::TimedOut`]. A read may be repeated then; after
/// a failed write the connection is unusable.
#[derive(Debug)]
pub struct GuestStream {
    pub(super) secured: Secured<SharedSocket>,
    /// Decrypted bytes, of which the first `taken` have been read.
    plain: Vec<u8>,
    taken: usize,
}

impl GuestStream {
    pub(super) fn new(secured: Secured<SharedSocket>) -> io::Result<Self> {
        secured.socket.0.set_nonblocking(false)?;
        let stream = Self { secured, plain: Vec::with_capacity(RECORD_BYTES), taken: 0 };
        stream.set_timeout(HANDSHAKE_MAX)?;
        Ok(stream)
    }

    /// Sets how long a read or write may wait without progress. At first that is 5 seconds.
    ///
    /// # Errors
    /// When the timeout is zero.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.secured.socket.0.set_read_timeout(Some(timeout))?;
        self.secured.socket.0.set_write_timeout(Some(timeout))
    }

    /// A handle with which another thread can end this connection.
    #[must_use]
    pub fn closer(&self) -> Closer {
        Closer(Arc::downgrade(&self.secured.socket.0))
    }
}

impl Read for GuestStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.plain.len() && !buffer.is_empty() {
            self.taken = 0;
            self.plain.clear();
            self.secured.read_into(&mut self.plain).map_err(as_timeout)?;
        }
        let count = self.plain.get(self.taken..).unwrap_or_default().read(buffer)?;
        self.taken += count;
        Ok(count)
    }
}

impl Write for GuestStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.secured.write_vectored(&[IoSlice::new(bytes)]).map_err(as_timeout)?;
        if self.secured.has_unsent() { Err(timed_out()) } else { Ok(count) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.secured.push().map_err(as_timeout)
    }
}

pub(super) fn timed_out() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "no answer in time")
}

fn as_timeout(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { timed_out() } else { error }
}

/// Ends a [`GuestStream`] from another thread. It does not keep the connection open.
#[derive(Clone, Debug)]
pub struct Closer(Weak<TcpStream>);

impl Closer {
    /// Shuts the connection down: a waiting read ends, and all writes fail.
    pub fn close(&self) {
        if let Some(socket) = self.0.upgrade() {
            // It fails only if the connection is over already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}
