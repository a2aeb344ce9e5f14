//! Voters on real sockets and files.

mod admission;
mod agreement;
mod cluster;
mod port;
mod sessions;
mod slow;
mod storage;
