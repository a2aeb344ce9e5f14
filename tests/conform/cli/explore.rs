//! `conform explore`: the Explorer with the real code on one side.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use klog_check::library::Library as _;
use klog_check::models::Models;
use klog_check::serve::Server;
use klog_conform::explore::{CODE, WithCode};
use klog_conform::files;

use super::complain;
use super::edges::scenario;

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Explore {
    /// A trace file to open.
    trace: Option<PathBuf>,
    /// The scenario that opens first (`check list scenarios`).
    #[arg(long, default_value = "one-crash")]
    scenario: String,
    /// The address to serve on.
    #[arg(long, default_value = "127.0.0.1:3000")]
    address: SocketAddr,
}

/// Serves until the process is told to end; returns the exit code if it cannot.
pub fn run(wanted: &Explore) -> u8 {
    let serve = || {
        let first = scenario(&wanted.scenario)?;
        let server = Server::bind(wanted.address)?;
        let library = WithCode::new(Models::new(first.name, first.bounds));
        let page = match &wanted.trace {
            Some(file) => format!("?of={}&with={CODE}", library.import(&files::read(file)?)?),
            None => format!("?of={}&rules=klog&with={CODE}", first.name),
        };
        server.announce(&page)?;
        server.serve(Arc::new(library))
    };
    serve().map_or_else(|what: String| complain(&what), |()| 0)
}
