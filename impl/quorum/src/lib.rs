//! A replicated log of commands, built on openraft. Commands are opaque bytes.
//!
//! Each broker runs one *member*, which is a voter or an observer. A member's *folder* is the
//! directory with its vote, log and snapshot.
//!
//! A voter accesses time, tasks, randomness, sockets and files only through its
//! [`Host`](klog_host::Host). Its work runs in tasks of that host, so any executor may poll the
//! futures of a [`Quorum`].
//!
//! From the top down:
//!
//! | file | job |
//! |---|---|
//! | `suite.rs` | openraft's tests of the storage |
//! | `operator.rs` | asks for a recovery, from a process that is no member |
//! | `quorum.rs` | the handle through which a broker uses its member |
//! | `run.rs` | startup, background tasks and fatal errors |
//! | `joining.rs` | joins as an observer, and catches up after a folder was lost |
//! | `majority.rs` | the strict rule for catching up after a reboot |
//! | `leader_client.rs` | sends a request to the leader |
//! | `port.rs` | the listener |
//! | `handlers.rs` | responds to a request |
//! | `new_history.rs` | begins a new history after most voters were lost or restored |
//! | `members.rs` | describes and changes the membership |
//! | `observers.rs` | gives the observers time to show up, after voters have lost their folders |
//! | `survey.rs` | asks the other members what their folders hold |
//! | `marks.rs` | stores how far each member has come |
//! | `election.rs` | starts elections early |
//! | `voter.rs` | the state that a member's tasks share |
//! | `sessions.rs` | heartbeats, as the leader tracks them |
//! | `network.rs` | openraft's calls to the other members |
//! | `precedence.rs` | lets the lower of two candidates go first |
//! | `peers.rs` | the other members and their addresses |
//! | `peer.rs` | the connections to one member |
//! | `name.rs` | looks up a member's host name |
//! | `admission.rs` | keeps a member out of Raft until it has caught up |
//! | `stored.rs` | reads the folder at startup, and sets damage aside |
//! | `bookmark.rs` | the entry count beside the broker's logs |
//! | `folder_ids.rs` | folder ids, and what the members have reported |
//! | `log.rs` | the vote and the entries |
//! | `note.rs` | the position in the machine's memory, which reveals a disk that went back |
//! | `position.rs` | a term and a last entry |
//! | `election_backoff.rs` | the backoff between elections |
//! | `machine.rs` | the state machine and its snapshot |
//! | `writer.rs` | the task that writes to the folder |
//! | `folder.rs` | a member's files |
//! | `record.rs` | checksummed records, torn tails and flipped bits |
//! | `cluster.rs` | the cluster id |
//! | `config.rs` | a member's settings |
//! | `stream.rs` | a connection, with or without TLS |
//! | `wire.rs` | frames |
//! | `encoding.rs` | the binary form of numbers and entries |
//! | `convert.rs` | between messages and openraft's types |
//! | `types.rs` | the type parameters for openraft |
//! | `messages.rs` | what members say to each other |
//! | `runtime.rs` | time, tasks and randomness for openraft |
//! | `scope.rs` | the tasks of one member |
//! | `os.rs` | the host in production |
//! | `lock.rs` | locks that survive a panic |

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod admission;
mod bookmark;
mod cluster;
mod config;
mod convert;
mod election;
mod election_backoff;
mod encoding;
mod folder;
mod folder_ids;
mod handlers;
mod joining;
mod leader_client;
mod lock;
mod log;
mod machine;
mod majority;
mod marks;
mod members;
mod messages;
mod name;
mod network;
mod new_history;
mod note;
mod observers;
mod operator;
mod os;
mod peer;
mod peers;
mod port;
mod position;
mod precedence;
mod quorum;
mod record;
mod run;
mod runtime;
mod scope;
mod sessions;
mod stored;
mod stream;
#[cfg(test)]
mod suite;
mod survey;
mod types;
mod voter;
mod wire;
mod writer;

pub use crate::config::Config;
pub use crate::machine::StateMachine;
pub use crate::members::NOT_CAUGHT_UP;
pub use crate::messages::{Change, Description, EntryId, Holding, Member, Recovery, State};
pub use crate::operator::recover;
pub use crate::os::os_host;
pub use crate::quorum::{Committed, Quorum, Unconfirmed};
pub use crate::sessions::Heard;
pub use crate::stream::Tls;
