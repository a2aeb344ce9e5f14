//! The command `klog describe`: brokers, partitions and groups, with their offsets and lags.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::json;

use super::topic::{Partition, Topic, topic_name};
use super::{Access, Admin, Broker, OperatorError, cell, shown, table};
use crate::controller::Awaited;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, offsets_log};

/// The arguments of `klog describe`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    part: Option<Part>,
    #[command(flatten)]
    access: Access,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Part {
    /// Show each broker's state and its counts of replicas, leaders and lagging replicas
    #[command(after_help = "Example: klog describe brokers")]
    Brokers,
    /// Show leader, ISR, ELR, log start, high watermark, and each replica's LEO and lag
    #[command(after_help = "Example: klog describe partitions orders")]
    Partitions {
        /// Show only this topic's partitions
        #[arg(value_parser = topic_name)]
        topic: Option<String>,
    },
    /// Show each group's state, and its committed offset, lag and member per partition
    #[command(after_help = "Example: klog describe groups billing")]
    Groups {
        /// Show only this group
        group: Option<String>,
    },
}

/// An offset for each partition, by topic and index.
type Offsets = BTreeMap<(String, i32), u64>;

#[derive(Serialize)]
struct BrokerRow {
    id: BrokerId,
    address: String,
    state: &'static str,
    replicas: usize,
    leaders: usize,
    /// The number of partitions that have this broker as their preferred leader.
    preferred: usize,
    out_of_sync: usize,
}

#[derive(Serialize)]
pub(super) struct PartitionRow {
    pub topic: String,
    #[serde(flatten)]
    pub partition: Partition,
    log_start: Option<u64>,
    high_watermark: Option<u64>,
    /// The LEO of each replica, in assignment order.
    pub log_ends: Vec<Option<u64>>,
    lags: Vec<Option<u64>>,
    /// The replicas that a leaderless partition waits for: any one member of the ELR or, if the ELR
    /// is empty, every replica whose log is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    awaited: Option<Vec<BrokerId>>,
    /// The replicas whose brokers respond but report no offset for this partition.
    #[serde(skip)]
    unopened: Vec<BrokerId>,
}

#[derive(Serialize)]
struct GroupRow {
    group: String,
    coordinator: BrokerId,
    state: String,
    members: usize,
    partitions: Vec<Position>,
}

/// Where a group stands in one partition.
#[derive(Default, Serialize)]
struct Position {
    topic: String,
    partition: i32,
    committed: Option<u64>,
    high_watermark: Option<u64>,
    lag: Option<u64>,
    member: Option<String>,
}

impl Arguments {
    /// Runs the command and returns its output. A value that no broker reports is `-`, or null in
    /// JSON.
    pub fn run(&self) -> Result<String, OperatorError> {
        let mut admin = self.access.connect()?;
        let part = self.part.as_ref();
        let (topic, group) = match part {
            Some(Part::Partitions { topic }) => (topic.as_deref(), None),
            Some(Part::Groups { group }) => (None, group.as_deref()),
            _ => (None, None),
        };
        let topics = admin.describe(topic)?;
        let mut brokers = admin.brokers()?;

        let mut sections = Vec::new();
        let mut json = json!({});
        if matches!(part, None | Some(Part::Brokers)) {
            let rows: Vec<_> =
                brokers.iter().map(|broker| BrokerRow::of(broker, &topics)).collect();
            sections.push(BrokerRow::table(&rows));
            json["brokers"] = json!(rows);
        }

        if matches!(part, None | Some(Part::Partitions { .. })) {
            let rows = PartitionRow::all(&mut brokers, &topics);
            sections.push(PartitionRow::table(&rows));
            let waits = PartitionRow::waits(&rows);
            if !waits.is_empty() {
                sections.push(waits);
            }
            json["partitions"] = json!(rows);
        }

        if matches!(part, None | Some(Part::Groups { .. })) {
            // A coordinator waits for its followers before it responds, in vain if one is stuck.
            let is_any_stuck = brokers.iter().any(|broker| broker.hang.is_some());
            let (rows, notes) = if part.is_none() && is_any_stuck {
                let note =
                    "the groups are left out while a broker is stuck; see `klog describe groups`";
                (Vec::new(), vec![note.to_owned()])
            } else {
                GroupRow::all(&mut brokers, &topics, group)?
            };
            sections.extend(rows.iter().map(GroupRow::table));
            sections.extend(notes.iter().map(|note| format!("{note}\n")));
            if rows.is_empty() && notes.is_empty() {
                sections.push("no groups\n".to_owned());
            }
            json["groups"] = json!(rows);
            json["notes"] = json!(notes);
        }

        let stuck: Vec<_> = brokers.iter().filter_map(Broker::stuck_note).collect();
        if !stuck.is_empty() {
            sections.push(stuck.join("\n") + "\n");
            json["stuck"] = json!(stuck);
        }

        Ok(self.access.printed(sections.join("\n"), &json))
    }
}

fn number(value: Option<u64>) -> String {
    cell(value.as_slice())
}

fn numbers(values: &[Option<u64>]) -> String {
    let texts: Vec<_> = values.iter().copied().map(number).collect();
    cell(&texts)
}

impl BrokerRow {
    fn of(broker: &Broker, topics: &[Topic]) -> Self {
        let id = broker.id;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let hosted: Vec<_> =
            partitions.filter(|partition| partition.replicas.contains(&id)).collect();
        let state = if broker.admin.is_some() {
            "active"
        } else if broker.is_fenced {
            "fenced"
        } else if broker.hang.is_some() {
            "stuck"
        } else {
            "silent"
        };

        Self {
            id,
            address: broker.address.clone(),
            state,
            replicas: hosted.len(),
            leaders: hosted.iter().filter(|partition| partition.leader == Some(id)).count(),
            preferred: hosted.iter().filter(|partition| partition.replicas[0] == id).count(),
            out_of_sync: hosted.iter().filter(|partition| !partition.isr.contains(&id)).count(),
        }
    }

    fn table(rows: &[Self]) -> String {
        let head = ["broker", "address", "state", "replicas", "leads", "preferred", "out of sync"];
        let rows = rows.iter().map(|row| {
            [
                row.id.to_string(),
                row.address.clone(),
                row.state.to_owned(),
                row.replicas.to_string(),
                row.leaders.to_string(),
                row.preferred.to_string(),
                row.out_of_sync.to_string(),
            ]
        });
        "brokers\n".to_owned() + &table(head, rows)
    }
}

/// Sends ListOffsets to each partition's leader, as a consumer would.
fn leader_offsets(brokers: &mut [Broker], topics: &[Topic], timestamp: i64) -> Offsets {
    brokers.iter_mut().flat_map(|broker| broker.offsets(topics, None, timestamp)).collect()
}

impl Broker {
    /// Sends ListOffsets to this broker. Without `replica_id` the request covers the partitions
    /// that the broker leads. With the debugging replica id it covers all the broker's replicas.
    fn offsets(
        &mut self,
        topics: &[Topic],
        replica_id: Option<BrokerId>,
        timestamp: i64,
    ) -> Offsets {
        let is_covered = |partition: &&Partition| match replica_id {
            Some(_) => partition.replicas.contains(&self.id),
            None => partition.leader == Some(self.id),
        };
        let query = |partition: &Partition| wire::ListPartition {
            partition: partition.index,
            current_leader_epoch: None,
            timestamp,
        };
        let topics = topics.iter().map(|topic| wire::ListTopic {
            name: &topic.name,
            partitions: topic.partitions.iter().filter(is_covered).map(query).collect(),
        });
        let request = wire::ListOffsetsRequest {
            replica_id,
            isolation_level: wire::IsolationLevel::ReadUncommitted,
            topics: topics.collect(),
        };

        let response: Option<wire::ListOffsetsResponse<'_>> =
            self.admin.as_mut().and_then(|admin| admin.call(&request).ok());
        let Some(response) = response else {
            // The connection is unusable now, and each further request would wait in vain.
            self.admin = None;
            return Offsets::new();
        };

        let mut offsets = Offsets::new();
        for topic in &response.topics {
            for listed in &topic.partitions {
                if let Some(offset) = listed.offset {
                    offsets.insert((topic.name.to_owned(), listed.partition), offset.0);
                }
            }
        }
        offsets
    }
}

impl PartitionRow {
    /// Builds a row for each partition. The brokers are queried one after another, so under load a
    /// lag is off by the records that arrive in between.
    pub fn all(brokers: &mut [Broker], topics: &[Topic]) -> Vec<Self> {
        let log_starts = leader_offsets(brokers, topics, wire::EARLIEST_TIMESTAMP);
        let high_watermarks = leader_offsets(brokers, topics, wire::LATEST_TIMESTAMP);
        // With the debugging replica id, ListOffsets returns any replica's own LEO.
        let mut log_ends = BTreeMap::new();
        for broker in &mut *brokers {
            let ends = broker.offsets(topics, Some(BrokerId::DEBUGGER), wire::LATEST_TIMESTAMP);
            log_ends.insert(broker.id, ends);
        }
        let responds =
            |id: &BrokerId| brokers.iter().any(|broker| broker.id == *id && broker.admin.is_some());

        let mut rows = Vec::new();
        for topic in topics {
            for partition in &topic.partitions {
                let key = (topic.name.clone(), partition.index);
                let log_end_of = |id: &BrokerId| log_ends.get(id)?.get(&key).copied();

                // A lag is the leader's LEO minus the replica's, and is `None` if either is
                // unknown. Among the replicas with an unknown LEO, those whose broker responds have
                // a log that is damaged or not yet created.
                let lag_of =
                    |id| Some(log_end_of(&partition.leader?)?.saturating_sub(log_end_of(id)?));

                let unknown =
                    partition.replicas.iter().copied().filter(|id| log_end_of(id).is_none());
                let unopened = unknown.clone().filter(responds).collect();

                // Without a leader, any member of the ELR can be elected once it returns. If the
                // ELR is empty, the controller compares the replicas' logs, and waits for the
                // unknown ones.
                let awaited = match partition.leader {
                    Some(_) => None,
                    None if partition.elr.is_empty() => Some(unknown.collect()),
                    None => Some(partition.elr.clone()),
                };

                rows.push(Self {
                    topic: topic.name.clone(),
                    partition: partition.clone(),
                    log_start: log_starts.get(&key).copied(),
                    high_watermark: high_watermarks.get(&key).copied(),
                    log_ends: partition.replicas.iter().map(log_end_of).collect(),
                    lags: partition.replicas.iter().map(lag_of).collect(),
                    awaited,
                    unopened,
                });
            }
        }
        rows
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition.index)
    }

    /// Lists the leaderless partitions, grouped by what they wait for, with the log end of each
    /// replica.
    pub fn waits(rows: &[Self]) -> String {
        let mut groups = BTreeMap::<String, Vec<_>>::new();
        for row in rows {
            let Some(ids) = row.awaited.clone() else { continue };

            // If the ELR is empty and every log is known, there is no broker left to wait for. The
            // logs then do not show which one is right, and the operator must decide.
            let awaited = if !row.partition.elr.is_empty() {
                Awaited::AnyOf(ids)
            } else if ids.is_empty() {
                Awaited::Operator
            } else {
                Awaited::AllOf(ids)
            };
            groups.entry(awaited.to_string()).or_default().push([row.name(), row.holdings()]);
        }

        let format_group = |(awaited, lines): (String, Vec<_>)| {
            format!("waiting for {awaited}\n")
                + &table(["partition", "holdings"], lines.into_iter())
        };
        groups.into_iter().map(format_group).collect::<Vec<_>>().join("\n")
    }

    /// Says how much of the log each replica has.
    fn holdings(&self) -> String {
        let replicas = self.partition.replicas.iter().zip(&self.log_ends);
        let holdings = replicas.map(|(id, end)| match end {
            Some(0) => format!("broker {id} nothing"),
            Some(end) => format!("broker {id} up to offset {end}"),
            None if self.unopened.contains(id) => format!("broker {id} a damaged log, or none yet"),
            None => format!("broker {id} unknown"),
        });
        holdings.collect::<Vec<_>>().join(", ")
    }

    fn table(rows: &[Self]) -> String {
        let head =
            ["partition", "leader", "epoch", "replicas", "ISR", "ELR", "start", "HW", "LEO", "lag"];
        let rows = rows.iter().map(|row| {
            let partition = &row.partition;
            [
                row.name(),
                cell(partition.leader.as_slice()),
                cell(partition.leader_epoch.as_slice()),
                cell(&partition.replicas),
                cell(&partition.isr),
                cell(&partition.elr),
                number(row.log_start),
                number(row.high_watermark),
                numbers(&row.log_ends),
                numbers(&row.lags),
            ]
        });
        "partitions\n".to_owned() + &table(head, rows)
    }
}

impl GroupRow {
    /// Returns a row for each group, and a warning for each broker whose groups may be missing.
    fn all(
        brokers: &mut [Broker],
        topics: &[Topic],
        wanted: Option<&str>,
    ) -> Result<(Vec<Self>, Vec<String>), OperatorError> {
        let mut rows = Vec::new();
        let mut notes = Vec::new();

        // A broker lists only the groups that it coordinates, so all must be asked. A fenced broker
        // coordinates none.
        for broker in brokers.iter_mut().filter(|broker| !broker.is_fenced) {
            let mut has_listed_all = false;
            if let Some(admin) = &mut broker.admin {
                let request =
                    wire::ListGroupsRequest { states_filter: Vec::new(), types_filter: Vec::new() };
                let listed: wire::ListGroupsResponse<'_> = admin.call(&request)?;
                has_listed_all = listed.error == ErrorCode::None;

                let ids: BTreeSet<_> =
                    listed.groups.iter().map(|group| group.group_id.to_owned()).collect();
                for id in ids.iter().filter(|id| wanted.is_none_or(|wanted| wanted == *id)) {
                    rows.push(Self::of(admin, broker.id, id)?);
                }
            }
            if !has_listed_all {
                notes.push(format!("broker {} cannot list all its groups now", broker.id));
            }
        }

        // A group's coordinator is the leader of its partition of this topic.
        let offsets_topic = topics.iter().filter(|topic| topic.name == "__consumer_offsets");
        let mut offsets_partitions = offsets_topic.flat_map(|topic| &topic.partitions);
        if offsets_partitions.any(|partition| partition.leader.is_none()) {
            notes.push("some groups have no coordinator now; see `klog elect`".to_owned());
        }
        if let Some(group) = wanted
            && rows.is_empty()
            && notes.is_empty()
        {
            let why = format!("there is no group {}; see `klog describe groups`", shown(group));
            return Err(OperatorError::Refused(why));
        }

        // Read the high watermarks after the committed offsets, so that no lag is negative.
        let high_watermarks = leader_offsets(brokers, topics, wire::LATEST_TIMESTAMP);
        for position in rows.iter_mut().flat_map(|row| &mut row.partitions) {
            let key = (position.topic.clone(), position.partition);
            position.high_watermark = high_watermarks.get(&key).copied();
            if let (Some(hw), Some(committed)) = (position.high_watermark, position.committed) {
                position.lag = Some(hw.saturating_sub(committed));
            }
        }

        rows.sort_by(|one, other| one.group.cmp(&other.group));
        Ok((rows, notes))
    }

    /// Asks a group's coordinator for its state, its assignments and its committed offsets.
    fn of(admin: &mut Admin, coordinator: BrokerId, id: &str) -> Result<Self, OperatorError> {
        let mut positions = BTreeMap::<(String, i32), Position>::new();
        let request =
            wire::DescribeGroupsRequest { groups: vec![id], include_authorized_operations: false };
        let response: wire::DescribeGroupsResponse<'_> = admin.call(&request)?;
        let group = response.groups.first().ok_or_else(super::incomplete)?;

        for member in group.members.iter().filter(|_| group.protocol_type == "consumer") {
            for topic in offsets_log::assigned(member.assignment).unwrap_or_default() {
                for index in topic.partitions {
                    let position = positions.entry((shown(topic.name), index)).or_default();
                    position.member = Some(shown(member.member_id));
                }
            }
        }
        let state = shown(group.group_state);
        let members = group.members.len();

        let groups = vec![wire::OffsetFetchGroup {
            group_id: id,
            member_id: None,
            member_epoch: -1,
            topics: None,
        }];
        let request =
            wire::OffsetFetchRequest { group_id: id, topics: None, groups, require_stable: false };
        let response: wire::OffsetFetchResponse<'_> = admin.call(&request)?;
        // Depending on the version, the offsets are in `groups` or in `topics`.
        for topic in response.groups.iter().flat_map(|group| &group.topics).chain(&response.topics)
        {
            for fetched in &topic.partitions {
                let position = positions.entry((shown(topic.name), fetched.partition)).or_default();
                position.committed = fetched.offset.try_into().ok();
            }
        }

        let partitions = positions
            .into_iter()
            .map(|((topic, partition), position)| Position { topic, partition, ..position })
            .collect();
        Ok(Self { group: shown(id), coordinator, state, members, partitions })
    }

    fn table(&self) -> String {
        let Self { group, coordinator, state, members, partitions } = self;
        let rows = partitions.iter().map(|position| {
            [
                format!("{}-{}", position.topic, position.partition),
                number(position.committed),
                number(position.high_watermark),
                number(position.lag),
                cell(position.member.as_slice()),
            ]
        });
        format!("group {group}: {state}, members {members}, coordinator {coordinator}\n")
            + &table(["partition", "committed", "HW", "lag", "member"], rows)
    }
}
