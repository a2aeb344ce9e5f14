//! `conform explore`: serves the Explorer, which shows the implementation beside the model.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use klog_explorer::library::Library as _;
use klog_explorer::models::Models;
use klog_explorer::serve::Server;
use klog_verify::names::scenario;
use klog_verify::traces::{AnyTrace, load_any};

use super::shared::complain;
use crate::explore::{CODE, WithCode};

/// The arguments of `conform explore`.
#[derive(Debug, clap::Args)]
pub struct Explore {
    /// A trace file to open.
    trace: Option<PathBuf>,
    /// The scenario that opens first (`check list scenarios`).
    #[arg(long, default_value = "one-crash")]
    scenario: String,
    /// The address to listen on.
    #[arg(long, default_value = "127.0.0.1:3000")]
    address: SocketAddr,
}

/// Serves until the process is killed. Returns an exit code if it cannot start.
pub fn run(args: &Explore) -> u8 {
    match serve(args) {
        Ok(()) => 0,
        Err(error) => complain(&error),
    }
}

fn serve(args: &Explore) -> Result<(), String> {
    let first = scenario(&args.scenario)?;
    let server = Server::bind(args.address)?;
    // The library lists what the Explorer can run: the model's protocols, and the real code under
    // the name `CODE`. In the first page's address, `of` is the scenario or the imported trace, and
    // `with` is the side to compare it with.
    let library = WithCode::new(Models::new(first.name, first.scope()));
    let page = match args.trace.as_deref().map(load_any).transpose()? {
        Some(AnyTrace::Model(trace)) => format!("?of={}&with={CODE}", library.import(&trace)?),
        Some(AnyTrace::Searched(trace)) => server.open_searched(*trace),
        None => format!("?of={}&rules=klog&with={CODE}", first.name),
    };
    server.announce(&page)?;
    server.serve(Arc::new(library))
}
