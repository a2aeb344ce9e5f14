//! The command `klog may-stop`: would every partition still accept acks=all without a given broker?
//!
//! Every reachable broker is queried, because a broker that is cut off from the others has stale
//! metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::json;

use super::topic::Topic;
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
        let (id, deadline) = (self.broker, Instant::now() + Duration::from_secs(self.wait.into()));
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
            obstacles
                .iter()
                .fold(format!("No. Without broker {id}:\n"), |text, it| text + "  " + it + "\n")
        };
        let json = json!({"broker": id, "may_stop": obstacles.is_empty(), "obstacles": obstacles});
        Ok((obstacles.is_empty(), self.access.printed(text, &json)))
    }

    fn obstacles(&self) -> Result<Vec<String>, OperatorError> {
        let (id, mut brokers) = (BrokerId(self.broker), self.access.connect()?.brokers()?);
        if !brokers.iter().any(|it| it.id == id) {
            let why = format!("there is no broker {id}; see `klog describe brokers`");
            return Err(OperatorError::Refused(why));
        }
        let stays = |it: &&Broker| it.admin.is_some() && it.id != id;
        let staying: BTreeSet<_> = brokers.iter().filter(stays).map(|it| it.id).collect();
        let registered: BTreeSet<_> = brokers.iter().map(|it| it.id).collect();
        let (mut obstacles, mut voters) = (BTreeMap::new(), None);
        for (own, admin) in brokers.iter_mut().filter_map(|it| Some((it.id, it.admin.as_mut()?))) {
            obstacles
                .extend(admin.describe(None)?.iter().flat_map(|it| endangered(it, id, &staying)));
            voters = Some(admin.voters(own)?);
        }
        let unreachable = "no broker responds at the address that it advertises";
        let voters = voters.ok_or_else(|| {
            OperatorError::Unavailable(format!("{unreachable}; see `klog describe brokers`"))
        })?;
        // Skip the quorum check if Kafka has dedicated controllers, whose state is unknown.
        let left = voters.intersection(&staying).count();
        let are_known = registered.is_subset(&voters) || voters.is_subset(&registered);
        let is_lost = voters.contains(&id) && are_known && left * 2 <= voters.len();
        let quorum = is_lost.then(|| {
            format!("the quorum has {left} of {} voters, which is not a majority", voters.len())
        });
        Ok(quorum.into_iter().chain(obstacles.into_values()).collect())
    }
}

/// Returns a line for each partition that would be leaderless or under min ISR without broker `id`.
fn endangered(
    topic: &Topic,
    id: BrokerId,
    staying: &BTreeSet<BrokerId>,
) -> impl Iterator<Item = ((String, i32), String)> {
    let needing =
        topic.partitions.iter().filter(move |it| it.isr.contains(&id) || it.elr.contains(&id));
    needing.filter_map(|it| {
        let left: Vec<_> = it.isr.iter().filter(|id| staying.contains(id)).collect();
        let min_isr = effective_min_isr(topic.min_isr as u32, it.replicas.len()) as usize;
        let what = match left.len() {
            0 => "no leader".to_owned(),
            count if count < min_isr => {
                format!("the ISR {{{}}}, and min ISR {min_isr}", cell(&left))
            }
            _ => return None,
        };
        Some(((topic.name.clone(), it.index), format!("{}-{} has {what}", topic.name, it.index)))
    })
}

impl Admin {
    /// Reads the voter ids from this broker's `controller.quorum.voters`. klog reports the current
    /// voters in that setting.
    fn voters(&mut self, own: BrokerId) -> Result<BTreeSet<BrokerId>, OperatorError> {
        let (name, keys) = (&own.to_string(), Some(vec!["controller.quorum.voters"]));
        let resources =
            vec![wire::DescribeResource { resource_type: wire::BROKER_RESOURCE, name, keys }];
        let request = wire::DescribeConfigsRequest {
            resources,
            include_synonyms: false,
            include_documentation: false,
        };
        let response: wire::DescribeConfigsResponse<'_> = self.call(&request)?;
        let values = response.resources.iter().flat_map(|it| &it.configs).filter_map(|it| it.value);
        let id = |voter: &str| voter.split_once('@')?.0.trim().parse().ok().map(BrokerId);
        Ok(values.flat_map(|it| it.split(',')).filter_map(id).collect())
    }
}
