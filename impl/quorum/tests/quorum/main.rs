//! Voters on real sockets and files.

mod admission;
mod agreement;
mod cluster;
mod members;
mod port;
mod released;
mod rounds;
mod sessions;
mod slow;
mod storage;
