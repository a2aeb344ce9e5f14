//! How a broker starts and stops, and the commands that run one.

pub mod adoption;
pub mod broker;
pub mod command;
pub mod console;
pub mod inventory;
pub mod process;
pub mod startup;
pub mod threads;
