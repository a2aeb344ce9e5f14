//! A port that is chosen now and listened on later, perhaps by another process.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// A loopback port that the system will not assign automatically while this value lives.
///
/// An idle connection holds the port. A process can still bind it by number, any number of times.
/// Connections are refused while no process listens.
#[derive(Debug)]
pub struct ReservedPort {
    /// The address to listen on.
    pub address: SocketAddr,
    _connection: [TcpStream; 2],
}

impl ReservedPort {
    /// Reserves a free port.
    pub fn new() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let connection = [TcpStream::connect(address)?, listener.accept()?.0];
        drop(listener);
        // Wait until the listener is really closed. If another thread has just forked, the child
        // process keeps the listener open until it calls exec.
        while TcpStream::connect(address).is_ok() {
            std::thread::yield_now();
        }
        Ok(Self { address, _connection: connection })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_port_is_only_bound_by_its_number() {
        let reserved = [(); 50].map(|()| ReservedPort::new().unwrap());
        // If the ports had merely been released, Linux would reassign dozens of them in this loop.
        for _ in 0..10_000 {
            let other = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            assert!(reserved.iter().all(|port| port.address != other), "{other}");
        }
        assert!(TcpStream::connect(reserved[0].address).is_err());
        TcpListener::bind(reserved[0].address).unwrap();
    }
}
