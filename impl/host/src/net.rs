//! Connections, as TCP has them.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::File;

/// A port that is listened on, until it is dropped or closed.
pub trait Listener: Send + Sync {
    /// The next connection. It fails once the port is closed.
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<Arc<dyn Socket>>>;

    /// Stops listening, and ends the wait of the task that accepts.
    fn close(&self);
}

/// One end of a connection, until it is dropped or closed. One task may read while another writes.
pub trait Socket: Send + Sync {
    /// Some bytes, or 0 once either end has closed the connection.
    fn poll_read(&self, context: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>>;

    /// Ready when a read would be. It takes no bytes.
    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()>;

    /// Sends some of these bytes.
    fn poll_write(
        &self,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>>;

    /// Sends as many of these bytes as need no waiting, which may be none.
    fn try_write(&self, _bytes: &[u8]) -> usize {
        0
    }

    /// Sends some of a file without a copy. `None` if this socket cannot.
    fn send_file(&self, _file: &dyn File, _range: Range<u64>) -> Option<io::Result<usize>> {
        None
    }

    /// Closes both directions, and ends the waits of this end's tasks.
    fn close(&self);

    /// The other end's `HOST:PORT`.
    fn peer(&self) -> String;

    /// The certificate that the other end has shown, in DER.
    fn certificate(&self) -> Option<Vec<u8>> {
        None
    }
}

impl dyn Listener + '_ {
    /// See [`Listener::poll_accept`].
    pub async fn accept(&self) -> io::Result<Arc<dyn Socket>> {
        poll_fn(|context| self.poll_accept(context)).await
    }
}

impl dyn Socket + '_ {
    /// See [`Socket::poll_read`].
    pub async fn read(&self, bytes: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.poll_read(context, bytes)).await
    }

    /// Fills `bytes`.
    pub async fn read_exact(&self, mut bytes: &mut [u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.read(bytes).await? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                count => bytes = &mut bytes[count..],
            }
        }
        Ok(())
    }

    /// Sends at least one of these bytes.
    pub async fn write(&self, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        match poll_fn(|context| self.poll_write(context, bytes)).await? {
            0 => Err(ErrorKind::WriteZero.into()),
            count => Ok(count),
        }
    }

    /// Sends all of these bytes.
    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            bytes = &bytes[self.write(&[IoSlice::new(bytes)]).await?..];
        }
        Ok(())
    }
}
