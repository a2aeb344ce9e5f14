//! A connection between voters, with TLS or without.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use klog_host::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::scope;

/// Both ends of a voter's TLS.
#[derive(Clone, Debug)]
pub struct Tls {
    /// It must ask for the other voter's certificate.
    pub server: Arc<ServerConfig>,
    /// For the hosts in [`Config::voters`](crate::Config::voters).
    pub client: Arc<ClientConfig>,
}

pub type Stream = Box<dyn Link>;

pub trait Link: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    /// Between two exchanges nothing is on its way, so this shows whether the other side has gone.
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

/// A host's socket as tokio-rustls wants it.
struct Plain(Arc<dyn Socket>);

impl AsyncRead for Plain {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The room is zeroed for each read, so a large frame is read in parts.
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

pub async fn accept(socket: Arc<dyn Socket>, tls: Option<&Tls>) -> io::Result<Stream> {
    let socket = Plain(socket);
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    Ok(Box::new(TlsStream::from(TlsAcceptor::from(tls.server.clone()).accept(socket).await?)))
}

pub async fn connect(address: &str, tls: Option<&Tls>) -> io::Result<Stream> {
    let socket = Plain(scope::current(|scope| scope.host.connect(address)).await?);
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let host = address.rsplit_once(':').map_or(address, |it| it.0).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(tls.client.clone()).connect(name, socket).await?;
    Ok(Box::new(TlsStream::from(stream)))
}
