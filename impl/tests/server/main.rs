//! Real brokers on loopback: in this process, and as the processes of `klog cluster`.

mod cluster;
mod groups;
mod hostile;
mod records;
mod settings;
mod support;
