//! The command `klog may-stop`: would every partition still accept acks=all without a given broker?
//!
//! Every reachable broker is queried, because a broker that is cut off from the others has stale
//! metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::json;

use super::topic::{Partition, Topic};
use super::{Access, Admin, Broker, OperatorError, cell};
use crate::replica::isr::effective_min_isr;
use crate::types::BrokerId;
use crate::wire;

/// The arguments of `klog may-stop`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The broker's node.id
    broker: i32,
    /// Retry for up to this many seconds until the answer is yes
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    #[command(flatten)]
    access: Access,
}

impl Arguments {
    /// Runs the command. Returns whether the broker may stop, and the output.
    #[expect(clippy::disallowed_methods, reason = "it waits for real brokers")]
    pub fn run(&self) -> Result<(bool, String), OperatorError> {
        let id = self.broker;
        let deadline = Instant::now() + Duration::from_secs(self.wait.into());
        let obstacles = loop {
            match self.obstacles() {
                Err(OperatorError::Unavailable(_)) if Instant::now() < deadline => {}
                Ok(obstacles) if !obstacles.is_empty() && Instant::now() < deadline => {}
                other => break other?,
            }
            std::thread::sleep(Duration::from_millis(200));
        };

        let text = if obstacles.is_empty() {
            format!(
                "Yes: without broker {id} each ISR keeps its minimum and the quorum a majority.\n"
            )
        } else {
            let lines: String = obstacles.iter().flat_map(|line| ["  ", line, "\n"]).collect();
            format!("No. Without broker {id}:\n{lines}")
        };
        let json = json!({"broker": id, "may_stop": obstacles.is_empty(), "obstacles": obstacles});
        Ok((obstacles.is_empty(), self.access.printed(text, &json)))
    }

    /// Returns one line for each reason why the broker may not stop.
    fn obstacles(&self) -> Result<Vec<String>, OperatorError> {
        let id = BrokerId(self.broker);
        let mut brokers = self.access.connect()?.brokers()?;
        let registered: BTreeSet<_> = brokers.iter().map(|broker| broker.id).collect();
        if !registered.contains(&id) {
            let why = format!("there is no broker {id}; see `klog describe brokers`");
            return Err(OperatorError::Refused(why));
        }
        // These brokers work now, and would still run. A broker has an `admin` connection only if
        // it responds, and is not stuck.
        let staying: BTreeSet<_> = brokers
            .iter()
            .filter(|broker| broker.admin.is_some() && broker.id != id)
            .map(|broker| broker.id)
            .collect();

        // The map keeps one line for each partition, however many brokers report it.
        let mut endangered = BTreeMap::new();
        let mut voters = None;
        for broker in &mut brokers {
            let Some(admin) = &mut broker.admin else { continue };
            for topic in admin.describe(None)? {
                for partition in &topic.partitions {
                    if let Some(line) = partition_obstacle(&topic, partition, id, &staying) {
                        endangered.insert((topic.name.clone(), partition.index), line);
                    }
                }
            }
            voters = Some(admin.voters(broker.id)?);
        }
        let stuck: Vec<_> = brokers.iter().filter_map(Broker::stuck_note).collect();
        if voters.is_none() && !stuck.is_empty() {
            return Ok(stuck);
        }
        let unreachable = "no broker responds at the address that it advertises";
        let voters = voters.ok_or_else(|| {
            OperatorError::Unavailable(format!("{unreachable}; see `klog describe brokers`"))
        })?;

        // The quorum must keep a majority. That check needs the voters to be brokers, as they are
        // in klog. With brokers 1 to 3 and voters 101 to 103, neither set contains the other. Kafka
        // then has dedicated controllers, whose state is unknown, and the check is skipped.
        let staying_voters = voters.intersection(&staying).count();
        let voters_are_brokers = registered.is_subset(&voters) || voters.is_subset(&registered);
        let mut obstacles = Vec::new();
        if voters.contains(&id) && voters_are_brokers && staying_voters * 2 <= voters.len() {
            let voter_count = voters.len();
            obstacles.push(format!(
                "the quorum has {staying_voters} of {voter_count} voters, which is not a majority"
            ));
        }
        obstacles.extend(endangered.into_values());
        if !obstacles.is_empty() {
            obstacles.extend(stuck);
        }
        Ok(obstacles)
    }
}

/// Returns a line if the partition would be leaderless or under min ISR without broker `id`.
fn partition_obstacle(
    topic: &Topic,
    partition: &Partition,
    id: BrokerId,
    staying: &BTreeSet<BrokerId>,
) -> Option<String> {
    // A broker outside the ISR and the ELR neither counts towards min ISR nor can be elected, so
    // stopping it makes nothing worse.
    if !partition.isr.contains(&id) && !partition.elr.contains(&id) {
        return None;
    }

    let left: Vec<_> = partition.isr.iter().filter(|id| staying.contains(id)).collect();
    let min_isr = effective_min_isr(topic.min_isr as u32, partition.replicas.len()) as usize;
    let state = match left.len() {
        0 => "no leader".to_owned(),
        count if count < min_isr => format!("the ISR {{{}}}, and min ISR {min_isr}", cell(&left)),
        _ => return None,
    };
    Some(format!("{}-{} has {state}", topic.name, partition.index))
}

impl Admin {
    /// Reads the voter ids from this broker's `controller.quorum.voters`. klog reports the current
    /// voters in that setting.
    fn voters(&mut self, broker: BrokerId) -> Result<BTreeSet<BrokerId>, OperatorError> {
        let name = broker.to_string();
        let resources = vec![wire::DescribeResource {
            resource_type: wire::BROKER_RESOURCE,
            name: &name,
            keys: Some(vec!["controller.quorum.voters"]),
        }];
        let request = wire::DescribeConfigsRequest {
            resources,
            include_synonyms: false,
            include_documentation: false,
        };
        let response: wire::DescribeConfigsResponse<'_> = self.call(&request)?;

        // The value has the form `ID@HOST:PORT,...`.
        let configs = response.resources.iter().flat_map(|resource| &resource.configs);
        let voters = configs.filter_map(|config| config.value).flat_map(|value| value.split(','));
        let id_of = |voter: &str| {
            let (id, _) = voter.split_once('@')?;
            id.trim().parse().ok().map(BrokerId)
        };
        Ok(voters.filter_map(id_of).collect())
    }
}
