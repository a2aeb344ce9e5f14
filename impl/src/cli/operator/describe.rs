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
        let (mut admin, part) = (self.access.connect()?, self.part.as_ref());
        let (topic, group) = match part {
            Some(Part::Partitions { topic }) => (topic.as_deref(), None),
            Some(Part::Groups { group }) => (None, group.as_deref()),
            _ => (None, None),
        };
        let (topics, mut brokers) = (admin.describe(topic)?, admin.brokers()?);
        let (mut texts, mut json) = (Vec::new(), json!({}));
        if matches!(part, None | Some(Part::Brokers)) {
            let rows: Vec<_> = brokers.iter().map(|it| BrokerRow::of(it, &topics)).collect();
            texts.push(BrokerRow::table(&rows));
            json["brokers"] = json!(rows);
        }
        if matches!(part, None | Some(Part::Partitions { .. })) {
            let rows = PartitionRow::all(&mut brokers, &topics);
            texts.push(PartitionRow::table(&rows));
            texts.extend(Some(PartitionRow::waits(&rows)).filter(|it| !it.is_empty()));
            json["partitions"] = json!(rows);
        }
        if matches!(part, None | Some(Part::Groups { .. })) {
            let (rows, notes) = GroupRow::all(&mut brokers, &topics, group)?;
            texts.extend(
                rows.iter().map(GroupRow::table).chain(notes.iter().map(|it| format!("{it}\n"))),
            );
            texts.extend((rows.len() + notes.len() == 0).then(|| "no groups\n".to_owned()));
            (json["groups"], json["notes"]) = (json!(rows), json!(notes));
        }
        Ok(self.access.printed(texts.join("\n"), &json))
    }
}

fn number(value: Option<u64>) -> String {
    cell(value.as_slice())
}

impl BrokerRow {
    fn of(broker: &Broker, topics: &[Topic]) -> Self {
        let (id, all) = (broker.id, topics.iter().flat_map(|topic| &topic.partitions));
        let own: Vec<_> = all.filter(|it| it.replicas.contains(&id)).collect();
        let silent = if broker.is_fenced { "fenced" } else { "silent" };
        Self {
            id,
            address: broker.address.clone(),
            state: if broker.admin.is_some() { "active" } else { silent },
            replicas: own.len(),
            leaders: own.iter().filter(|it| it.leader == Some(id)).count(),
            preferred: own.iter().filter(|it| it.replicas[0] == id).count(),
            out_of_sync: own.iter().filter(|it| !it.isr.contains(&id)).count(),
        }
    }

    fn table(rows: &[Self]) -> String {
        let head = ["broker", "address", "state", "replicas", "leads", "preferred", "out of sync"];
        let rows = rows.iter().map(|it| {
            let [replicas, leads, preferred, out] =
                [it.replicas, it.leaders, it.preferred, it.out_of_sync].map(|it| it.to_string());
            [
                it.id.to_string(),
                it.address.clone(),
                it.state.into(),
                replicas,
                leads,
                preferred,
                out,
            ]
        });
        "brokers\n".to_owned() + &table(head, rows)
    }
}

/// Sends ListOffsets to each partition's leader, as a consumer would.
fn of_leaders(brokers: &mut [Broker], topics: &[Topic], timestamp: i64) -> Offsets {
    let ask = |it: &mut Broker| it.offsets(topics, None, timestamp);
    brokers.iter_mut().flat_map(ask).collect()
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
        let is_here = |it: &&Partition| match replica_id {
            Some(_) => it.replicas.contains(&self.id),
            None => it.leader == Some(self.id),
        };
        let asked = |it: &Partition| wire::ListPartition {
            partition: it.index,
            current_leader_epoch: None,
            timestamp,
        };
        let topics = topics.iter().map(|topic| wire::ListTopic {
            name: &topic.name,
            partitions: topic.partitions.iter().filter(is_here).map(asked).collect(),
        });
        let (isolation_level, topics) = (wire::IsolationLevel::ReadUncommitted, topics.collect());
        let request = wire::ListOffsetsRequest { replica_id, isolation_level, topics };
        let response: Option<wire::ListOffsetsResponse<'_>> =
            self.admin.as_mut().and_then(|admin| admin.call(&request).ok());
        let topics = response.iter().flat_map(|it| &it.topics);
        let all = topics.flat_map(|topic| topic.partitions.iter().map(|it| (topic.name, it)));
        all.filter_map(|(name, it)| Some(((name.to_owned(), it.partition), it.offset?.0))).collect()
    }
}

impl PartitionRow {
    /// Builds a row for each partition. The brokers are queried one after another, so under load a
    /// lag is off by the records that arrive in between.
    pub fn all(brokers: &mut [Broker], topics: &[Topic]) -> Vec<Self> {
        let [starts, marks] = [wire::EARLIEST_TIMESTAMP, wire::LATEST_TIMESTAMP]
            .map(|timestamp| of_leaders(brokers, topics, timestamp));
        let ends = |it: &mut Broker| {
            (it.id, it.offsets(topics, Some(BrokerId::DEBUGGER), wire::LATEST_TIMESTAMP))
        };
        let ends: BTreeMap<_, _> = brokers.iter_mut().map(ends).collect();
        let row = |(topic, it): (&Topic, &Partition)| {
            let key = (topic.name.clone(), it.index);
            let end = |id: &BrokerId| ends.get(id)?.get(&key).copied();
            let lag = |id| Some(end(&it.leader?)?.saturating_sub(end(id)?));
            let silent = it.replicas.iter().copied().filter(|id| end(id).is_none());
            let responds =
                |id: &BrokerId| brokers.iter().any(|it| it.id == *id && it.admin.is_some());
            let unopened = silent.clone().filter(responds).collect();
            let awaited = if it.elr.is_empty() { silent.collect() } else { it.elr.clone() };
            Self {
                awaited: it.leader.is_none().then_some(awaited),
                unopened,
                topic: topic.name.clone(),
                partition: it.clone(),
                log_start: starts.get(&key).copied(),
                high_watermark: marks.get(&key).copied(),
                log_ends: it.replicas.iter().map(end).collect(),
                lags: it.replicas.iter().map(lag).collect(),
            }
        };
        let all =
            topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        all.map(row).collect()
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition.index)
    }

    /// Lists the leaderless partitions, grouped by what they wait for, with the log end of each
    /// replica.
    pub fn waits(rows: &[Self]) -> String {
        let mut groups = BTreeMap::<String, Vec<_>>::new();
        for (row, ids) in rows.iter().filter_map(|it| Some((it, it.awaited.clone()?))) {
            let awaited = match () {
                () if !row.partition.elr.is_empty() => Awaited::AnyOf(ids),
                () if ids.is_empty() => Awaited::Operator,
                () => Awaited::AllOf(ids),
            };
            let holds =
                row.partition.replicas.iter().zip(&row.log_ends).map(|(id, end)| match end {
                    Some(0) => format!("broker {id} nothing"),
                    Some(end) => format!("broker {id} up to offset {end}"),
                    None if row.unopened.contains(id) => {
                        format!("broker {id} a damaged log, or none yet")
                    }
                    None => format!("broker {id} unknown"),
                });
            let line = [row.name(), holds.collect::<Vec<_>>().join(", ")];
            groups.entry(awaited.to_string()).or_default().push(line);
        }
        let group = |(awaited, lines): (String, Vec<_>)| {
            format!("waiting for {awaited}\n")
                + &table(["partition", "holdings"], lines.into_iter())
        };
        groups.into_iter().map(group).collect::<Vec<_>>().join("\n")
    }

    fn table(rows: &[Self]) -> String {
        let head =
            ["partition", "leader", "epoch", "replicas", "ISR", "ELR", "start", "HW", "LEO", "lag"];
        let rows = rows.iter().map(|row| {
            let it = &row.partition;
            let each =
                |all: &[Option<u64>]| cell(&all.iter().copied().map(number).collect::<Vec<_>>());
            [
                row.name(),
                cell(it.leader.as_slice()),
                cell(it.leader_epoch.as_slice()),
                cell(&it.replicas),
                cell(&it.isr),
                cell(&it.elr),
                number(row.log_start),
                number(row.high_watermark),
                each(&row.log_ends),
                each(&row.lags),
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
        let (mut rows, mut notes) = (Vec::new(), Vec::new());
        for broker in brokers.iter_mut().filter(|it| !it.is_fenced) {
            let mut is_whole = false;
            if let Some(admin) = &mut broker.admin {
                let (states_filter, types_filter) = (Vec::new(), Vec::new());
                let listed: wire::ListGroupsResponse<'_> =
                    admin.call(&wire::ListGroupsRequest { states_filter, types_filter })?;
                is_whole = listed.error == ErrorCode::None;
                let ids: BTreeSet<_> =
                    listed.groups.iter().map(|it| it.group_id.to_owned()).collect();
                for id in ids.iter().filter(|id| wanted.is_none_or(|it| it == *id)) {
                    rows.push(Self::of(admin, broker.id, id)?);
                }
            }
            notes.extend(
                (!is_whole).then(|| format!("broker {} cannot list all its groups now", broker.id)),
            );
        }
        let of_offsets = topics.iter().filter(|it| it.name == "__consumer_offsets");
        if of_offsets.flat_map(|it| &it.partitions).any(|it| it.leader.is_none()) {
            notes.push("some groups have no coordinator now; see `klog elect`".to_owned());
        }
        if let Some(group) = wanted.filter(|_| rows.is_empty() && notes.is_empty()) {
            let why = format!("there is no group {}; see `klog describe groups`", shown(group));
            return Err(OperatorError::Refused(why));
        }
        // Read the high watermarks after the committed offsets, so that no lag is negative.
        let marks = of_leaders(brokers, topics, wire::LATEST_TIMESTAMP);
        for it in rows.iter_mut().flat_map(|row| &mut row.partitions) {
            it.high_watermark = marks.get(&(it.topic.clone(), it.partition)).copied();
            it.lag = it.high_watermark.zip(it.committed).map(|it| it.0.saturating_sub(it.1));
        }
        rows.sort_by(|one, other| one.group.cmp(&other.group));
        Ok((rows, notes))
    }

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
        let (state, members) = (shown(group.group_state), group.members.len());
        let groups = vec![wire::OffsetFetchGroup {
            group_id: id,
            member_id: None,
            member_epoch: -1,
            topics: None,
        }];
        let request =
            wire::OffsetFetchRequest { group_id: id, topics: None, groups, require_stable: false };
        let response: wire::OffsetFetchResponse<'_> = admin.call(&request)?;
        for topic in response.groups.iter().flat_map(|it| &it.topics).chain(&response.topics) {
            for it in &topic.partitions {
                let position = positions.entry((shown(topic.name), it.partition)).or_default();
                position.committed = it.offset.try_into().ok();
            }
        }
        let named = |((topic, partition), it)| Position { topic, partition, ..it };
        let partitions = positions.into_iter().map(named).collect();
        Ok(Self { group: shown(id), coordinator, state, members, partitions })
    }

    fn table(&self) -> String {
        let Self { group, coordinator, state, members, partitions } = self;
        let rows = partitions.iter().map(|it| {
            let [committed, mark, lag] = [it.committed, it.high_watermark, it.lag].map(number);
            [
                format!("{}-{}", it.topic, it.partition),
                committed,
                mark,
                lag,
                cell(it.member.as_slice()),
            ]
        });
        format!("group {group}: {state}, members {members}, coordinator {coordinator}\n")
            + &table(["partition", "committed", "HW", "lag", "member"], rows)
    }
}
