//! Tests of real brokers on loopback. The brokers run in the test process or in child processes.

mod cluster;
mod compaction;
mod crashes;
mod damage;
mod defaults;
mod fleet;
mod groups;
mod hostile;
mod intake;
mod limits;
mod logins;
mod members;
mod operating;
mod ordinary;
mod outage;
mod producers;
mod records;
mod restarts;
mod retention;
mod settings;
mod starts;
mod strays;
mod support;
mod topics;
mod versions;
mod wait;
