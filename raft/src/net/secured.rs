//! A TLS connection over any socket that reads and writes.

use std::io::{self, BufRead as _, ErrorKind, IoSlice, Read, Write};

use pickbox_raft_core::ids::Fingerprint;
use rustls::Connection;

use super::protocol::Protocol;
use super::tls;

/// Bytes of ciphertext read at once. By itself rustls reads only 4 KiB.
const READ_BYTES: usize = 32 * 1024;
/// Bytes of plaintext accepted by one write.
const WRITE_BYTES: usize = 256 * 1024;
/// The label of the exporter that binds a proof to this connection (RFC 8446, section 7.5).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-pickbox-join";

/// A socket and its TLS state.
///
/// All data passes [`Secured::read_into`] and [`Secured::write_vectored`]. Encrypted data that the
/// kernel has not accepted yet is kept here, at most that of one write: see
/// [`Secured::has_unsent`].
#[derive(Debug)]
pub(crate) struct Secured<S> {
    pub(crate) socket: S,
    tls: Box<Connection>,
    /// Received ciphertext, in the first `read` bytes. The first `taken` of them are used up.
    staged: Vec<u8>,
    read: usize,
    taken: usize,
}

impl<S: Read + Write> Secured<S> {
    pub(crate) fn new(socket: S, tls: impl Into<Connection>) -> Self {
        let mut tls = Box::new(tls.into());
        tls.set_buffer_limit(Some(WRITE_BYTES));
        Self { socket, tls, staged: vec![0; READ_BYTES], read: 0, taken: 0 }
    }

    /// The same connection over another type of socket.
    pub(crate) fn map_socket<T>(self, convert: impl FnOnce(S) -> T) -> Secured<T> {
        let Self { socket, tls, staged, read, taken } = self;
        Secured { socket: convert(socket), tls, staged, read, taken }
    }

    /// Continues the handshake as far as the socket allows. Returns whether it is complete.
    ///
    /// # Errors
    /// Anything but `WouldBlock`: the connection is unusable.
    pub(crate) fn shake_hands(&mut self) -> io::Result<bool> {
        loop {
            match self.push() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                other => other?,
            }
            if !self.tls.is_handshaking() {
                return Ok(true);
            }
            match self.pull() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                other => drop(other?),
            }
        }
    }

    /// The key that the other side has proved, after the handshake.
    pub(crate) fn peer_key(&self) -> Option<Fingerprint> {
        tls::shown(self.tls.peer_certificates())
    }

    /// The name of the protocol that both sides agreed on.
    pub(crate) fn protocol(&self) -> Option<&[u8]> {
        self.tls.alpn_protocol()
    }

    /// The version of the members' protocol that both sides agreed on.
    pub(crate) fn agreed(&self) -> Option<Protocol> {
        self.protocol().and_then(Protocol::named)
    }

    /// 32 bytes that only the two ends of this connection know.
    pub(crate) fn exporter(&self) -> Option<[u8; 32]> {
        self.tls.export_keying_material([0; 32], EXPORTER_LABEL, None).ok()
    }

    /// Reads into the spare capacity of `buffer`. `Ok(0)`: the peer has closed.
    ///
    /// # Errors
    /// `WouldBlock` when nothing more has arrived.
    pub(crate) fn read_into(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let room = buffer.capacity() - buffer.len();
        assert!(room > 0, "a read needs room");
        loop {
            let mut reader = self.tls.reader();
            match reader.fill_buf() {
                Ok(bytes) => {
                    let bytes = bytes.get(..room).unwrap_or(bytes);
                    buffer.extend_from_slice(bytes);
                    let count = bytes.len();
                    reader.consume(count);
                    return Ok(count);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Closed without a TLS alert. The frames show whether data is missing.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) => return Err(error),
            }
            self.pull()?;
        }
    }

    /// Encrypts and writes data. Returns how many bytes were accepted; they may not have been sent
    /// yet.
    ///
    /// # Errors
    /// `WouldBlock` when the kernel has not even accepted the data that was encrypted before.
    pub(crate) fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.push()?;
        let taken = self.tls.writer().write_vectored(slices)?;
        match self.push() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    /// Whether encrypted data waits for the kernel.
    pub(crate) fn has_unsent(&self) -> bool {
        self.tls.wants_write()
    }

    /// Writes encrypted data that was not sent yet.
    ///
    /// # Errors
    /// `WouldBlock` when the kernel does not accept all of it.
    pub(crate) fn push(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.socket) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                other => drop(other?),
            }
        }
        Ok(())
    }

    /// Reads and decrypts data. Returns the number of ciphertext bytes; zero if the peer has
    /// closed.
    fn pull(&mut self) -> io::Result<usize> {
        if self.taken == self.read {
            self.taken = 0;
            self.read = 0;
            self.read = loop {
                match self.socket.read(&mut self.staged) {
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    other => break other?,
                }
            };
        }
        // rustls notices the end of the stream by one read of zero bytes.
        let mut rest = self.staged.get(self.taken..self.read).unwrap_or_default();
        let count = self.tls.read_tls(&mut rest)?;
        self.taken += count;
        if let Err(error) = self.tls.process_new_packets() {
            // Sends the alert with the reason, if that is still possible.
            let _ = self.push();
            return Err(io::Error::new(ErrorKind::InvalidData, error));
        }
        Ok(count)
    }
}
