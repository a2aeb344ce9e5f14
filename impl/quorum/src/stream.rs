//! A connection between voters, with TLS or without.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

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
    fn socket(&self) -> &TcpStream;
}

impl Link for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl Link for TlsStream<TcpStream> {
    fn socket(&self) -> &TcpStream {
        self.get_ref().0
    }
}

pub async fn accept(socket: TcpStream, tls: Option<&Tls>) -> io::Result<Stream> {
    socket.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    Ok(Box::new(TlsStream::from(TlsAcceptor::from(tls.server.clone()).accept(socket).await?)))
}

pub async fn connect(address: &str, tls: Option<&Tls>) -> io::Result<Stream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let host = address.rsplit_once(':').map_or(address, |it| it.0).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(tls.client.clone()).connect(name, socket).await?;
    Ok(Box::new(TlsStream::from(stream)))
}
