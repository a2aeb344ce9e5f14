//! Real brokers on loopback: in this process, and as the processes of `klog cluster`.

mod cluster;
mod groups;
mod hostile;
mod producers;
mod records;
mod retention;
mod settings;
mod support;
