//! A blocking connection to one klog or Kafka broker, with one request in flight at a time.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use rustix::io::Errno;

use crate::security::scram::Login;
use crate::security::{Dialer, Stream};
use crate::types::ErrorCode;
use crate::wire::{self, CorrelationId, DecodeError, RequestCodec, ResponseCodec};

/// The reason why a call failed. The connection is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection could not be made, or it broke.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The broker closed the connection, as it does after a request that it does not serve.
    #[error("it closed the connection")]
    Closed,
    /// The response was not complete in time.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    /// The response could not be decoded.
    #[error("it does not speak Kafka's protocol ({0})")]
    Undecodable(#[from] DecodeError),
    /// The response has the correlation id of another request.
    #[error("it responded to request {0}, which is not in flight")]
    Unasked(CorrelationId),
    /// The broker rejected the login, or failed to prove that it has the user's credentials.
    #[error("login failed: {0}")]
    Login(String),
}

impl ClientError {
    /// Whether the error suggests that client and broker have different security settings.
    pub fn is_about_security(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() == io::ErrorKind::InvalidData,
            Self::Closed => true,
            // Without TLS, the client mistakes a TLS alert for the length of a huge frame.
            Self::Undecodable(error) => match error.reason {
                // An alert begins with its content type, 0x15, and the major version 3.
                wire::Reason::FrameTooLarge { length, .. } => length >> 16 == 0x1503,
                _ => false,
            },
            _ => false,
        }
    }
}

/// A connection to a broker.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    timeout: Duration,
    last_id: CorrelationId,
    /// The latest response frame. The decoded response borrows from it.
    frame: Vec<u8>,
}

impl Connection {
    /// Connects to `HOST:PORT`. `timeout` applies to each of the host's addresses, and to each
    /// call.
    pub fn open(address: &str, timeout: Duration) -> Result<Self, ClientError> {
        Self::dial(address, timeout, &Dialer::default())
    }

    /// Like [`open`](Self::open), with the TLS and SASL settings of `dialer`.
    #[expect(clippy::disallowed_methods, reason = "it talks to a real broker")]
    pub fn dial(address: &str, timeout: Duration, dialer: &Dialer) -> Result<Self, ClientError> {
        // The first address that accepts is used. If none does, the last error is returned.
        let mut stream = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in address.to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }
        let stream = stream?;
        despite_reset(stream.set_nodelay(true))?;
        despite_reset(stream.set_read_timeout(Some(timeout)))?;
        despite_reset(stream.set_write_timeout(Some(timeout)))?;

        // TLS checks the broker's certificate against the host, without the port and without the
        // brackets of an IPv6 address. If the dialer has no TLS settings, the stream stays plain.
        let host = address.rsplit_once(':').map_or(address, |(host, _port)| host);
        let host = host.trim_matches(['[', ']']);
        let stream = Stream::connect(stream, host, dialer.tls.as_ref())?;
        let mut connection = Self { stream, timeout, last_id: CorrelationId(0), frame: Vec::new() };

        if let Some(login) = &dialer.login {
            connection.log_in(login)?;
        }
        Ok(connection)
    }

    fn log_in(&mut self, login: &Login) -> Result<(), ClientError> {
        let mechanism = login.mechanism.name();
        let offer: wire::SaslHandshakeResponse<'_> =
            self.call(1, &wire::SaslHandshakeRequest { mechanism })?;
        if offer.error != ErrorCode::None {
            let offered = offer.mechanisms;
            return Err(ClientError::Login(format!("it offers {offered:?}, and not {mechanism}")));
        }

        // `run` takes the mechanism through its steps, and calls this to send each token and get
        // the broker's. Both SASL requests are sent in version 1.
        let exchange = |token: &[u8]| {
            let response: wire::SaslAuthenticateResponse<'_> =
                self.call(1, &wire::SaslAuthenticateRequest { token })?;
            if response.error != ErrorCode::None {
                return Err(ClientError::Login("the name or password was rejected".into()));
            }
            Ok(response.token.to_vec())
        };
        login.run(exchange, ClientError::Login)
    }

    /// Returns the underlying stream, for a caller that pipelines requests.
    pub(crate) fn into_stream(self, read_time: Duration) -> io::Result<Stream> {
        despite_reset(self.stream.socket.set_read_timeout(Some(read_time)))?;
        Ok(self.stream)
    }

    /// Sets how long each later call may take.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Sends a request and returns its response. A produce with acks=0 has none, and times out.
    ///
    /// # Panics
    /// If the two messages are not of one API, or the request cannot be encoded (see [`wire`]).
    pub fn call<'q, 'r, Q: RequestCodec<'q>, R: ResponseCodec<'r>>(
        &'r mut self,
        version: i16,
        request: &Q,
    ) -> Result<R, ClientError> {
        assert_eq!(Q::API_ID, R::API_ID, "the response belongs to another API");

        self.last_id.0 = self.last_id.0.wrapping_add(1);
        self.frame.clear();
        let client_id = Some("klog");
        wire::encode_versioned_request(&mut self.frame, version, self.last_id, client_id, request);

        self.exchange()?;
        match wire::decode_versioned_response(&self.frame, version)? {
            (id, response) if id == self.last_id => Ok(response),
            (id, _) => Err(ClientError::Unasked(id)),
        }
    }

    /// Sends `self.frame`, and replaces it with the response.
    #[expect(clippy::disallowed_methods, reason = "it talks to a real broker")]
    fn exchange(&mut self) -> Result<(), ClientError> {
        let deadline = Instant::now() + self.timeout;
        despite_reset(self.stream.socket.set_write_timeout(Some(self.timeout)))?;
        (&self.stream).write_all(&self.frame).map_err(|error| self.failure(error))?;
        self.receive(deadline)
    }

    /// Reads one frame. The buffer grows with the bytes received, not with the announced length.
    #[expect(clippy::disallowed_methods, reason = "it talks to a real broker")]
    fn receive(&mut self, deadline: Instant) -> Result<(), ClientError> {
        self.frame.clear();
        let mut chunk = [0; 16 * 1024];
        while wire::next_frame(&self.frame, wire::MAX_FRAME_BYTES)?.is_none() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ClientError::TimedOut(self.timeout));
            }

            despite_reset(self.stream.socket.set_read_timeout(Some(left)))?;
            match (&self.stream).read(&mut chunk) {
                Ok(0) => return Err(ClientError::Closed),
                Ok(count) => self.frame.extend_from_slice(&chunk[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.failure(error)),
            }
        }
        Ok(())
    }

    fn failure(&self, error: io::Error) -> ClientError {
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                ClientError::TimedOut(self.timeout)
            }
            io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::UnexpectedEof => ClientError::Closed,
            _ => error.into(),
        }
    }
}

/// Ignores EINVAL from setting a socket option, which macOS returns after a connection reset. The
/// next read or write then reports the closed connection, as on other systems.
fn despite_reset(set: io::Result<()>) -> io::Result<()> {
    match set {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::{Errno, despite_reset, io};

    #[test]
    fn only_the_refusal_of_an_option_after_a_reset_is_ignored() {
        assert!(despite_reset(Err(Errno::INVAL.into())).is_ok());
        assert!(despite_reset(Err(Errno::BADF.into())).is_err());
        // The standard library returns this error for a timeout of zero.
        assert!(despite_reset(Err(io::ErrorKind::InvalidInput.into())).is_err());
    }
}
