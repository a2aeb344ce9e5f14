//! The command `klog quorum`, which shows and changes the voters of the controller quorum.
//!
//! It uses Kafka's requests for a KRaft quorum (KIP-853).

mod recover;

use klog_quorum::NOT_CAUGHT_UP;
use serde::Serialize;
use serde_json::json;

use super::{Access, Admin, OperatorError, TIMEOUT_MS, cell, shown, table};
use crate::server::settings::Endpoint;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, METADATA_TOPIC, RequestCodec, ResponseCodec, TopicId};

const REMEDY: &str = "check the outcome with `klog quorum describe` once a majority is running";

/// The arguments of `klog quorum`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    access: Access,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    #[command(flatten)]
    Running(Running),
    /// Continue from the newest surviving metadata, after most voters have lost their disks
    #[command(after_help = "Example: klog quorum recover --config server.properties")]
    Recover(recover::Arguments),
}

/// The actions that need a broker that serves.
#[derive(Clone, Copy, Debug, clap::Subcommand)]
enum Running {
    /// Show the leader, the voters and the observers, with their folder ids and lags
    #[command(after_help = "Example: klog quorum describe")]
    Describe,
    /// Make a running observer a voter
    #[command(after_help = "Example: klog quorum add-voter 4")]
    AddVoter(Target),
    /// Make a running or stopped voter an observer; it keeps its partitions
    #[command(after_help = "Example: klog quorum remove-voter 4")]
    RemoveVoter(Target),
    /// Unregister a stopped observer that has no replicas
    #[command(after_help = "Example: klog quorum unregister 4")]
    Unregister(Target),
}

#[derive(Clone, Copy, Debug, clap::Args)]
struct Target {
    /// The broker's node.id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    broker: i32,
}

#[derive(Serialize)]
struct Quorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    voters: Vec<Member>,
    observers: Vec<Member>,
}

#[derive(Serialize)]
struct Member {
    id: BrokerId,
    address: Option<String>,
    folder: Option<TopicId>,
    log_end: i64,
    lag: i64,
    /// The time since the member last responded to the leader.
    silent_ms: Option<i64>,
}

impl Arguments {
    /// Runs the command and returns its output.
    pub fn run(&self) -> Result<String, OperatorError> {
        self.outcome().map(|(_, output)| output)
    }

    /// Runs the command. Returns false if the quorum still waits for a recovery, and the output.
    pub fn outcome(&self) -> Result<(bool, String), OperatorError> {
        match &self.action {
            Action::Running(action) => Ok((true, self.ask_broker(*action)?)),
            Action::Recover(arguments) => arguments.run(&self.access),
        }
    }

    fn ask_broker(&self, action: Running) -> Result<String, OperatorError> {
        let mut admin = self.access.connect()?;

        // A change returns the broker and its new role. The default folder id is all zeros, and
        // lets klog accept whichever folder the broker has.
        let (id, role) = match action {
            Running::Describe => {
                let quorum = admin.quorum()?;
                return Ok(self.access.printed(quorum.text(), &json!(quorum)));
            }
            Running::AddVoter(Target { broker }) => {
                let request = wire::AddRaftVoterRequest {
                    cluster_id: None,
                    timeout_ms: TIMEOUT_MS,
                    voter: BrokerId(broker),
                    folder: TopicId::default(),
                    listeners: Vec::new(),
                };
                let response: wire::AddRaftVoterResponse<'_> = admin.ask(&request)?;
                check(response.error, response.error_message)?;
                (broker, "a voter")
            }
            Running::RemoveVoter(Target { broker }) => {
                let request = wire::RemoveRaftVoterRequest {
                    cluster_id: None,
                    voter: BrokerId(broker),
                    folder: TopicId::default(),
                };
                let response: wire::RemoveRaftVoterResponse<'_> = admin.ask(&request)?;
                check(response.error, response.error_message)?;
                (broker, "an observer")
            }
            Running::Unregister(Target { broker }) => {
                let request = wire::UnregisterBrokerRequest { broker: BrokerId(broker) };
                let response: wire::UnregisterBrokerResponse<'_> = admin.ask(&request)?;
                check(response.error, response.error_message)?;
                (broker, "unregistered")
            }
        };

        let quorum = admin.quorum()?;

        // A change of the voters leaves the brokers' settings out of date. Unregistering an
        // observer does not.
        let advice = match action {
            Running::Unregister(_) => String::new(),
            _ => quorum.advice(id),
        };
        Ok(self.access.printed(format!("Broker {id} is {role} now.\n{advice}"), &json!(quorum)))
    }
}

fn check(error: ErrorCode, message: Option<&str>) -> Result<(), OperatorError> {
    let why = message.map_or_else(|| format!("{error:?}"), shown);
    match error {
        ErrorCode::None => Ok(()),
        // The new voter is down or behind. The quorum has responded and has changed nothing, so
        // this is a refusal, whatever its error code.
        _ if why.ends_with(NOT_CAUGHT_UP) => Err(OperatorError::Refused(why)),
        ErrorCode::RequestTimedOut => Err(OperatorError::Unavailable(format!("{why}; {REMEDY}"))),
        _ => Err(OperatorError::Refused(why)),
    }
}

impl Admin {
    /// Like [`Admin::call`], with remedies that suit a request about the quorum.
    fn ask<'q, 'r, Q: RequestCodec<'q>, R: ResponseCodec<'r>>(
        &'r mut self,
        request: &Q,
    ) -> Result<R, OperatorError> {
        let api = Q::API_ID;
        let Some(served) = self.apis.iter().find(|range| range.key == api.key()) else {
            let why = format!("{} does not serve {}; upgrade it", self.address, api.name());
            return Err(OperatorError::Refused(why));
        };

        let version = served.max.clamp(*api.versions().start(), *api.versions().end());
        let response = self.connection.call(version, request);
        response.map_err(|error| super::unanswered(&self.address, &self.dialer, &error, REMEDY))
    }

    fn quorum(&mut self) -> Result<Quorum, OperatorError> {
        let partitions = vec![wire::PartitionIndex { partition: 0 }];
        let topics = vec![wire::DescribeQuorumTopic { name: METADATA_TOPIC, partitions }];

        let response: wire::DescribeQuorumResponse<'_> =
            self.ask(&wire::DescribeQuorumRequest { topics })?;
        check(response.error, response.error_message)?;
        let log = response.topics.first().and_then(|topic| topic.partitions.first());
        let log = log.ok_or_else(super::incomplete)?;
        check(log.error, log.error_message)?;

        // The latest timestamp stands for the present, so that the local clock does not matter.
        let now = log.voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(0);
        let member = |replica: &wire::QuorumReplica| {
            let node = response.nodes.iter().find(|node| node.id == replica.id);
            let listener = node.and_then(|node| node.listeners.first());
            let endpoint = listener
                .map(|listener| Endpoint { host: shown(listener.host), port: listener.port });
            let has_fetched = replica.last_fetch_timestamp >= 0;
            Member {
                id: replica.id,
                address: endpoint.as_ref().map(Endpoint::to_string),
                folder: Some(replica.folder).filter(|id| *id != TopicId::default()),
                log_end: replica.log_end_offset,
                lag: log.high_watermark.saturating_sub(replica.log_end_offset).max(0),
                silent_ms: has_fetched.then(|| now.saturating_sub(replica.last_fetch_timestamp)),
            }
        };
        Ok(Quorum {
            leader: log.leader,
            epoch: log.leader_epoch,
            high_watermark: log.high_watermark,
            voters: log.voters.iter().map(member).collect(),
            observers: log.observers.iter().map(member).collect(),
        })
    }
}

impl Quorum {
    fn text(&self) -> String {
        let Self { leader, epoch, high_watermark, voters, observers } = self;
        let row = |member: &Member, role: &str| {
            [
                member.id.to_string(),
                role.to_owned(),
                cell(member.address.as_slice()),
                cell(member.folder.as_slice()),
                member.lag.to_string(),
                cell(member.silent_ms.as_slice()),
            ]
        };
        let voter_rows = voters.iter().map(|member| row(member, "voter"));
        let observer_rows = observers.iter().map(|member| row(member, "observer"));
        let rows = voter_rows.chain(observer_rows);

        format!("Broker {leader} leads in epoch {epoch}; {high_watermark} entries are committed.\n")
            + &table(["broker", "role", "address", "folder", "lag", "silent ms"], rows)
    }

    /// Tells the operator which settings to update. A broker that has lost its data folder can find
    /// the cluster only through its settings.
    fn advice(&self, id: i32) -> String {
        let named = |voter: &Member| format!("{}@{}", voter.id, cell(voter.address.as_slice()));
        let voters = cell(&self.voters.iter().map(named).collect::<Vec<_>>());
        let is_voter = self.voters.iter().any(|voter| voter.id.0 == id);
        let roles = if is_voter { "broker,controller" } else { "broker" };
        format!(
            "Update the settings for later starts; no restart is needed:\n  \
             every broker: controller.quorum.voters={voters}\n  \
             broker {id}: process.roles={roles}\n"
        )
    }
}
