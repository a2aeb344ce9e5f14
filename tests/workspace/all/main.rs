//! The integration tests of the workspace, in one binary: it links once.
//!
//! | module | asks |
//! |---|---|
//! | [`committed`] | does the real code do what every trace says, on memory and on files? |
//! | [`corrupt`] | is a trace refused in which any one value is another? |
//! | [`header`] | is a trace refused whose header says what its lines do not show? |
//! | [`predicted`] | is a divergence accepted in no other step, field or value than predicted? |
//! | [`doomed`] | do messages called doomed change nothing, and are live ones found out? |
//! | [`epoch_ends`] | does a leader tell the end of an epoch as one of the model does? |
//! | [`walks`] | does the code follow the model where nobody wrote a trace? |
//! | [`edges`] | does it on every step of six scenarios, and how is a difference told? |
//! | [`crash_points`] | does a broker that dies at any write come back as the model says? |
//! | [`cover`] | do few steps take every edge, and does the core set show every class of them? |
//! | [`way_back`] | does the model allow what the real cluster does by itself? |
//! | [`anomalies`] | what do clients see go wrong, in the model and on the real code? |
//! | [`exempt`] | which fields of the real state are not compared? |
//! | [`cli`] | what does `conform` print, and with which exit code? |
//! | [`binaries`] | what do `check` and `klog` print, and with which exit code? |
//! | [`long`] | do searches that spill, or go on another day, say the same, and errors why? |
//! | [`across`] | do several processes of `check` say what one says, and miss one that is lost? |
//! | [`explorer`] | what does the Explorer send, how much, and to whom? |
//! | [`dump`] | what does `klog dump-log` show of a whole, a torn and a damaged log? |
//! | [`own_broker`] | what is said of brokers of one's own: right ones, broken ones, the example? |
//! | [`own_rule`] | is the example of a rule of one's own what its document shows? |
//! | [`documents`] | do the documents say what the code does? |
//! | [`cases`] | is what is said of each public report true, and every test in it there? |
//! | [`mutated`] | is a mistake refused that no longer fits the code it is put into? |
//! | [`formats`] | do the formats for programs and CI systems keep to their schemas? |
//! | [`schema`] | is the published format of a trace the one the code reads? |
//! | [`dependencies`] | which crate may know which? |
//! | [`clocks`] | does anything that decides read a clock, a random source or a hash order? |
//! | [`tidy`] | are the house rules kept that no compiler checks? |
//!
//! A new module is named here and below; [`support`] finds binaries and traces for it,
//! [`workspace`] finds files and goldens, [`source`] tells code from tests and comments.

#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

mod across;
mod anomalies;
mod binaries;
mod cases;
mod cli;
mod clocks;
mod committed;
mod corrupt;
mod cover;
mod crash_points;
mod dependencies;
mod documents;
mod doomed;
mod dump;
mod edges;
mod epoch_ends;
mod exempt;
mod explorer;
mod formats;
mod header;
mod kafka;
mod long;
mod mutated;
mod own_broker;
mod own_rule;
mod predicted;
mod results;
mod schema;
mod source;
mod support;
mod tidy;
mod walks;
mod way_back;
mod workspace;
