//! Voters on real sockets and files.

mod admission;
mod agreement;
mod cluster;
mod damage;
mod members;
mod port;
mod recovery;
mod released;
mod rollback;
mod rounds;
mod sessions;
mod slow;
mod storage;
mod writeback;
