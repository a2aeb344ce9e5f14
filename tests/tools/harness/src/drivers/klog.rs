//! klog's brokers, as children of this program.

use std::io;
use std::process::Command;

use klog::server::command::Serve;
use klog::server::console::STANDARD_ERROR;
use klog_trace::action::Node;

use super::cluster::{Layout, System};
use crate::cli::shared::INTERNAL;

pub struct Klog;

impl System for Klog {
    fn name(&self) -> String {
        "klog".to_owned()
    }

    fn node(&self, layout: &Layout, node: Node) -> io::Result<Command> {
        let clients = layout.address(node);
        let controller = layout.controller_address(node);
        let listeners = format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controller}\n");
        let settings = layout.write_settings(node, &(layout.quorum_settings(node) + &listeners))?;

        let mut command = Command::new(std::env::current_exe()?);
        command.args(["broker", "--supervised", "--config"]).arg(settings);
        // With transparent huge pages, the kernel would zero about 60 MB at each start.
        command.env("MIMALLOC_ALLOW_THP", "0");
        Ok(command)
    }
}

/// Runs `conform broker`, which is `klog serve` for those who have installed only `conform`.
pub fn serve(broker: &Serve) -> u8 {
    // A paused broker would not notice that its driver has gone.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));

    let served = broker.run().inspect_err(|error| _ = STANDARD_ERROR.say(&error.to_string()));
    STANDARD_ERROR.flush();
    if served.is_ok() { 0 } else { INTERNAL }
}
