//! A socket, with or without TLS, that one thread can read while another writes.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

/// A connection. On the server, reads drive the TLS handshake. A read that yields no application
/// data fails with [`ErrorKind::Interrupted`], so that the caller can check its deadline.
#[derive(Debug)]
pub struct Stream {
    pub socket: TcpStream,
    tls: Option<Box<Tls>>,
}

#[derive(Debug)]
struct Tls {
    /// This lock is never held during a blocking socket call.
    state: Mutex<Connection>,
    /// The buffer of encrypted bytes. Its lock also serializes writes to the socket.
    outgoing: Mutex<Vec<u8>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("TLS: {error}"))
}

impl Stream {
    pub fn accept(socket: TcpStream, tls: Option<&Arc<ServerConfig>>) -> io::Result<Self> {
        let Some(tls) = tls else { return Ok(Self::new(socket, None)) };
        let state = ServerConnection::new(tls.clone()).map_err(invalid)?;
        Ok(Self::new(socket, Some(state.into())))
    }

    /// Performs the client's TLS handshake, if TLS is on. The server's certificate must match
    /// `host`.
    pub fn connect(
        mut socket: TcpStream,
        host: &str,
        tls: Option<&Arc<ClientConfig>>,
    ) -> io::Result<Self> {
        let Some(tls) = tls else { return Ok(Self::new(socket, None)) };
        let name = ServerName::try_from(host.to_owned()).map_err(invalid)?;
        let mut state = ClientConnection::new(tls.clone(), name).map_err(invalid)?;
        while state.is_handshaking() {
            state.complete_io(&mut socket).map_err(invalid)?;
        }
        Ok(Self::new(socket, Some(state.into())))
    }

    fn new(socket: TcpStream, state: Option<Connection>) -> Self {
        let tls = |state| Box::new(Tls { state: Mutex::new(state), outgoing: Mutex::default() });
        Self { socket, tls: state.map(tls) }
    }

    pub fn peer_certificate(&self) -> Option<Vec<u8>> {
        let tls = self.tls.as_ref()?;
        let state = lock(&tls.state);
        let certificate = state.peer_certificates()?.first()?;
        Some(certificate.to_vec())
    }

    /// Returns the raw socket, unless the connection uses TLS.
    pub fn bare(&self) -> Option<&TcpStream> {
        self.tls.is_none().then_some(&self.socket)
    }
}

impl Tls {
    /// Encrypts a prefix of `bytes`, sends all pending TLS data, and returns the prefix's length.
    fn write(&self, mut socket: &TcpStream, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut outgoing = lock(&self.outgoing);
        let mut state = lock(&self.state);
        let count = state.writer().write_vectored(bytes)?;
        outgoing.clear();
        while state.wants_write() {
            state.write_tls(&mut *outgoing)?;
        }
        // The write below may block, and must not keep the reading thread from the TLS state.
        drop(state);

        socket.write_all(&outgoing)?;
        Ok(count)
    }

    /// Reads decrypted bytes. If there are none yet, it reads from the socket once.
    fn read(&self, mut socket: &TcpStream, bytes: &mut [u8]) -> io::Result<usize> {
        if let Some(result) = self.read_decrypted(bytes) {
            return result;
        }

        // Wait for data without the lock, so that another thread can write meanwhile.
        socket.peek(&mut [0])?;
        let mut state = lock(&self.state);
        state.read_tls(&mut socket)?;
        let processed = state.process_new_packets();
        let wants_write = state.wants_write();
        drop(state);

        // Send pending handshake messages, or the alert for an error.
        let sent = if wants_write { self.write(socket, &[]) } else { Ok(0) };
        processed.map_err(invalid)?;
        sent?;
        self.read_decrypted(bytes).unwrap_or(Err(ErrorKind::Interrupted.into()))
    }

    /// Reads what is already decrypted, or returns `None` if that would block.
    fn read_decrypted(&self, bytes: &mut [u8]) -> Option<io::Result<usize>> {
        match lock(&self.state).reader().read(bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => None,
            result => Some(result),
        }
    }
}

impl Read for &Stream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match &self.tls {
            Some(tls) => tls.read(&self.socket, bytes),
            None => (&self.socket).read(bytes),
        }
    }
}

impl Write for &Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        match &self.tls {
            Some(tls) => tls.write(&self.socket, bytes),
            None => (&self.socket).write_vectored(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
