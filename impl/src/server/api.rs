//! The listeners, and the requests that arrive on them.

pub mod admin;
pub mod connection;
pub mod exporter;
pub mod groups;
pub mod listeners;
pub mod login;
pub mod request_context;
pub mod startup_waits;
