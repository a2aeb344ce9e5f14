//! klog's brokers, as children of this program.

use std::io;
use std::process::Command;

use klog_sim::chaos::Launcher;
use klog_trace::action::Node;

use super::cluster::{Layout, System};

pub struct Klog {
    pub name: String,
    pub launcher: Launcher,
}

impl System for Klog {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn node(&self, layout: &Layout, node: Node) -> io::Result<Command> {
        let clients = layout.address(node);
        let controller = layout.controller_address(node);
        let listeners = format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controller}\n");
        let settings = layout.write_settings(node, &(layout.quorum_settings(node) + &listeners))?;
        Ok(self.launcher.command(&settings))
    }
}
