//! The distributed search, compared with the same search by `levelwise`.

mod processes;
mod stairs;
mod workers;
