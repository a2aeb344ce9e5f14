//! A connection between voters, with or without TLS.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use klog_host::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::messages::Hello;
use crate::{scope, wire};

/// A voter's TLS configuration, as a server and as a client.
#[derive(Clone, Debug)]
pub struct Tls {
    /// The server configuration. It must require a client certificate.
    pub server: Arc<ServerConfig>,
    /// The client configuration, for the hosts in `Config::voters`.
    pub client: Arc<ClientConfig>,
    /// Verifies that a peer's certificate is for a member's host. Set it if the same CA also signs
    /// the certificates of Kafka clients.
    pub hosts: Option<Arc<dyn ServerCertVerifier>>,
}

pub type Stream = Box<dyn Link>;

pub trait Link: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    /// Returns the underlying socket. No data is in flight between requests, so a readable socket
    /// then means that the peer has disconnected.
    fn socket(&self) -> &dyn Socket;
}

impl Link for Plain {
    fn socket(&self) -> &dyn Socket {
        &*self.0
    }
}

impl Link for TlsStream<Plain> {
    fn socket(&self) -> &dyn Socket {
        self.get_ref().0.socket()
    }
}

/// Adapts a host's socket to tokio-rustls.
struct Plain(Arc<dyn Socket>);

impl AsyncRead for Plain {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Limit the size of each read, because the space for it must be zeroed first.
        let room = buffer.initialize_unfilled_to(buffer.remaining().min(64 << 10));
        let count = ready!(self.0.poll_read(context, room))?;
        buffer.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Plain {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_write(context, &[IoSlice::new(bytes)])
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.close();
        Poll::Ready(Ok(()))
    }
}

/// Performs the server's TLS handshake, if TLS is on. `members` has the members' addresses.
pub async fn accept(
    socket: Arc<dyn Socket>,
    tls: Option<&Tls>,
    members: &[String],
) -> io::Result<Stream> {
    let socket = Plain(socket);
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let stream = TlsAcceptor::from(tls.server.clone()).accept(socket).await?;
    let (_, connection) = stream.get_ref();

    // The handshake has shown that the CA signed the caller's certificate. If that CA also signs
    // the certificates of Kafka clients, `hosts` is set, and the certificate must name a member's
    // host too. Otherwise any client could act as a voter.
    let is_admitted = match &tls.hosts {
        Some(verifier) => is_for_a_member(&**verifier, connection.peer_certificates(), members),
        None => true,
    };

    let mut stream: Stream = Box::new(TlsStream::from(stream));
    if !is_admitted {
        // Read the caller's first message, so that the reason arrives as the response to it.
        wire::receive::<Hello>(&mut stream, wire::HELLO_BYTES).await?;
        wire::send(&mut stream, &Err::<(), _>(NO_MEMBER), &[]).await?;
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(stream)
}

/// Whether a certificate chain is valid for the host of one of these addresses.
fn is_for_a_member(
    verifier: &dyn ServerCertVerifier,
    chain: Option<&[CertificateDer<'_>]>,
    members: &[String],
) -> bool {
    let Some([certificate, intermediates @ ..]) = chain else { return false };
    let mut hosts = members.iter().filter_map(|address| host_of(address).ok());
    hosts.any(|host| {
        verifier.verify_server_cert(certificate, intermediates, &host, &[], UnixTime::now()).is_ok()
    })
}

const NO_MEMBER: &str = "clients have certificates of this CA too, and this one is for no member's \
    host; give the quorum a CA of its own, by listener.name.controller.ssl.truststore.location";

fn host_of(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _port)| host);
    let host = host.trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}

/// Connects to the first of the addresses that accepts. `name` is the `host:port` that they are of.
pub async fn connect(name: &str, addresses: &[String], tls: Option<&Tls>) -> io::Result<Stream> {
    let mut connected = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in addresses {
        connected = scope::current(|scope| scope.host.connect(address)).await;
        if connected.is_ok() {
            break;
        }
    }

    let socket = Plain(connected?);
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let stream = TlsConnector::from(tls.client.clone()).connect(host_of(name)?, socket).await?;
    Ok(Box::new(TlsStream::from(stream)))
}

/// Completes when the peer closes the connection or sends unexpected data.
pub async fn closed(stream: &Stream) {
    poll_fn(|context| stream.socket().poll_readable(context)).await;
}
