//! The command `klog elect`: shows what leaderless partitions wait for, and forces elections.
//!
//! Without `--accept-loss` it only reports, for each such partition, which brokers it waits for and
//! its *cost*: the committed records that a forced election could lose. With it, the command sends
//! Kafka's ElectLeaders request for unclean elections.

use std::fmt::Write as _;

use serde_json::json;

use super::describe::PartitionRow;
use super::topic::topic_name;
use super::{Access, Admin, OperatorError, cell, shown, table};
use crate::types::ErrorCode;
use crate::wire;

/// The `election_type` of ElectLeaders that allows a leader from outside the ISR.
const UNCLEAN_ELECTION: i8 = 1;

const CHOICE: &str = "
Nothing was changed. To keep every surviving record, start the awaited brokers, or repair a damaged
log as its broker's messages advise. To elect the most complete running replica of one partition:

  klog elect TOPIC --partition N --accept-loss

The records that it lacks are then lost, even if committed, and their brokers set them aside.
";

/// The arguments of `klog elect`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// Limit the command to this topic
    #[arg(value_parser = topic_name)]
    topic: Option<String>,
    /// Limit the command to this partition of the topic
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Elect a running replica, and lose any records that it lacks
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    access: Access,
}

impl Arguments {
    /// Runs the command. Returns whether every selected partition has a leader afterwards, and the
    /// output.
    pub fn run(&self) -> Result<(bool, String), OperatorError> {
        let mut admin = self.access.connect()?;
        let selected = self.selected_partitions(&mut admin)?;

        // A partition can have a leader in the metadata although that broker is down, if the quorum
        // has no majority to replace it. The warning says so.
        let warning = silent_leader_warning(&selected).unwrap_or_default();
        let waiting: Vec<_> =
            selected.into_iter().filter(|row| row.partition.leader.is_none()).collect();

        // Both forms of output are built, and `printed` picks the one that `--format` asks for.
        let mut text = PartitionRow::waits(&waiting);
        let mut json = json!({"waiting": waiting});
        for (index, row) in waiting.iter().enumerate() {
            json["waiting"][index]["cost"] = json!(cost(row));
        }

        if waiting.is_empty() {
            let text = format!("No partition waits for a leader.\n{warning}");
            return Ok((true, self.access.printed(text, &json)));
        }
        if !self.accept_loss {
            text += &cost_table(&waiting);
            text += CHOICE;
            return Ok((false, self.access.printed(text, &json)));
        }

        // Force the elections, and then look again to see which partitions have got a leader.
        let refusals = admin.elect(&waiting)?;
        let mut elected = self.selected_partitions(&mut admin)?;
        elected.retain(|row| {
            let was_waiting = waiting.iter().any(|earlier| earlier.name() == row.name());
            was_waiting && row.partition.leader.is_some()
        });

        text.push('\n');
        for row in &elected {
            let leader = cell(row.partition.leader.as_slice());
            writeln!(text, "{}: broker {leader} leads", row.name()).ok();
        }
        for refusal in &refusals {
            writeln!(text, "{refusal}").ok();
        }
        json["elected"] = json!(elected);
        json["refused"] = json!(refusals);
        Ok((refusals.is_empty(), self.access.printed(text, &json)))
    }

    /// Describes the partitions that the arguments select.
    fn selected_partitions(&self, admin: &mut Admin) -> Result<Vec<PartitionRow>, OperatorError> {
        let topics = admin.describe(self.topic.as_deref())?;
        let mut rows = PartitionRow::all(&mut admin.brokers()?, &topics);
        if let Some(index) = self.partition {
            rows.retain(|row| row.partition.index == index);
            if rows.is_empty() {
                let why =
                    format!("this topic has no partition {index}; see `klog describe partitions`");
                return Err(OperatorError::Refused(why));
            }
        }
        Ok(rows)
    }
}

fn cost_table(rows: &[PartitionRow]) -> String {
    let lines = rows.iter().map(|row| [row.name(), cost(row)]);
    let heading =
        "\nwhat a forced election can lose, besides records that were written with acks=1\n";
    heading.to_owned() + &table(["partition", "committed records"], lines)
}

/// Says which committed records a forced election in this partition can lose.
fn cost(row: &PartitionRow) -> String {
    let logs = row.partition.replicas.iter().zip(&row.log_ends);
    let running: Vec<_> = logs.filter_map(|(broker, end)| end.map(|_| *broker)).collect();
    let have_all_reported = running.len() == row.partition.replicas.len();

    if running.is_empty() {
        return "it cannot be forced, because no running broker has a log".to_owned();
    }

    // Every log that was reported is empty. If those are all the replicas, no running disk has a
    // record that the election could cost.
    if row.log_ends.iter().flatten().all(|end| *end == 0) {
        return if have_all_reported {
            "none, unless a disk with this log can still be mounted or restored".to_owned()
        } else {
            "all, because no running replica has a record".to_owned()
        };
    }

    // Every log is known, and yet the controller has elected none, because the logs do not show
    // which one has the committed records.
    if have_all_reported {
        return "those of a diverging or outdated log; `klog compare` shows them".to_owned();
    }
    // Some replica is down. The broker that was elected last had every committed record then, even
    // if it never led. If it runs, the election can cost only what its disk has lost since.
    match row.partition.last_leader {
        Some(last) if running.contains(&last) => {
            format!("those that broker {last} has lost from its disk; it was in sync to the end")
        }
        Some(last) => {
            format!("all that the running replicas lack; broker {last} was in sync to the end")
        }
        None => "all that the running replicas lack".to_owned(),
    }
}

/// Returns a line about a leader that does not respond, because the metadata may be out of date.
fn silent_leader_warning(rows: &[PartitionRow]) -> Option<String> {
    rows.iter().find_map(|row| {
        let leader = row.partition.leader?;
        let index = row.partition.replicas.iter().position(|replica| *replica == leader)?;
        row.log_ends[index].is_none().then(|| {
            format!(
                "But broker {leader}, which leads {}, does not respond. Without a majority of the \
                 voters it\nis not replaced; see `klog quorum describe`.\n",
                row.name()
            )
        })
    })
}

impl Admin {
    /// Requests unclean elections. Returns a line for each election that is rejected.
    fn elect(&mut self, rows: &[PartitionRow]) -> Result<Vec<String>, OperatorError> {
        let topics = rows.chunk_by(|one, other| one.topic == other.topic).map(|rows| {
            wire::TopicPartitions {
                name: &rows[0].topic,
                partitions: rows.iter().map(|row| row.partition.index).collect(),
            }
        });
        let request = wire::ElectLeadersRequest {
            election_type: UNCLEAN_ELECTION,
            topics: Some(topics.collect()),
            timeout_ms: super::TIMEOUT_MS,
        };
        let response: wire::ElectLeadersResponse<'_> = self.call(&request)?;
        if response.error != ErrorCode::None {
            let why = format!("the broker responded with {:?}; try another one", response.error);
            return Err(OperatorError::Refused(why));
        }

        let mut refusals = Vec::new();
        for topic in &response.topics {
            for result in &topic.partitions {
                if !matches!(result.error, ErrorCode::None | ErrorCode::ElectionNotNeeded) {
                    let why = result.error_message.unwrap_or("refused");
                    refusals.push(shown(&format!("{}-{}: {why}", topic.name, result.partition)));
                }
            }
        }
        Ok(refusals)
    }
}
