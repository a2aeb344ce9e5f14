//! Voters on real sockets and files.

mod agreement;
mod cluster;
mod port;
mod sessions;
mod slow;
mod storage;
