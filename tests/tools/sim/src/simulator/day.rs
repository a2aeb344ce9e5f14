//! The plan of an *ordinary day*: a run in which nothing fails, and an operator does one *job*
//! after another, such as a rolling restart.
//!
//! A *passing* topic is one that a job creates and removes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::chance::{Chance as _, stream};
use super::clients::{Ending, Work};
use super::executor::MachineId;
use super::plan::{MAX_MS, Plan, Stage};
use crate::rng::SplitMix64;

/// The value of `--episode` that asks for such a day.
pub const ORDINARY_DAY: &str = "ordinary-day";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Day {
    /// What the distance adds to a round trip between two brokers.
    pub round_trip_ms: u8,
    /// A flush takes from 5 ms up to this long.
    pub flush_ms: u8,
    pub jobs: Vec<Job>,
}

/// A `topic` is the index of a passing topic of the workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Job {
    /// Each broker in turn restarts in a new container.
    RollingRestart { edit: Option<Edit> },
    /// A broker is away for some time. Others stand in for it, and take over as leaders.
    Maintenance { broker: MachineId, ms: u32 },
    /// A topic is created, and a running producer writes to each of its partitions at once.
    Create { topic: usize },
    /// The records of that topic go, and then the topic does.
    Remove { topic: usize, by: Ending },
    /// A new topic fills the disk of one broker, or all disks. Later its records go.
    Fill { topic: usize, only: Option<MachineId>, by: Ending },
    /// While one machine is off, each other broker restarts in turn.
    Reboots { away: MachineId, restart: Restart },
    /// All brokers stop one by one, and return in another order. `order` seeds both orders.
    SiteRestart { order: u32, leaves_one_off: bool, restart: Restart },
}

/// What a broker finds when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Restart {
    /// Whether its machine has rebooted. Otherwise it gets a new container.
    pub is_reboot: bool,
    /// How long each lookup of a name takes.
    pub lookup_ms: u16,
    /// If this is not 0, a broker has no name while it is down, and for this long afterwards.
    pub nameless_ms: u16,
}

/// A change to `log.dirs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Edit {
    Reverse,
    Prepend,
    Append,
}

impl Job {
    pub fn kind(self) -> &'static str {
        match self {
            Self::RollingRestart { edit: None } => "rolling-restart",
            Self::RollingRestart { .. } => "edited-folders",
            Self::Maintenance { .. } => "maintenance",
            Self::Create { .. } => "new-topic",
            Self::Remove { by: Ending::Deletion, .. } => "deleted-topic",
            Self::Remove { by: Ending::Retention, .. } => "expired-topic",
            Self::Remove { by: Ending::Compaction, .. } => "compacted-topic",
            Self::Fill { only: Some(_), .. } => "full-broker",
            Self::Fill { only: None, .. } => "full-cluster",
            Self::Reboots { .. } => "reboots-while-one-is-off",
            Self::SiteRestart { .. } => "site-restart",
        }
    }
}

/// The state of a passing topic that a job has created.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Exists,
    Gone,
}

impl Day {
    /// Says in one line what is wrong with a day that cannot be run.
    pub fn check(&self, stage: &Stage) -> Result<(), String> {
        if self.flush_ms < 5 {
            return Err("write a flush_ms of at least 5".to_owned());
        }
        let is_broker = |broker| (1..=stage.brokers).contains(&broker);
        // A topic has no entry before its creation.
        let mut presences = BTreeMap::new();

        for (number, job) in (1..).zip(&self.jobs) {
            // This records the topic's new state, and checks that it was in the state `before`.
            let mut is_valid_change = |topic, before, after| {
                stage.work.is_passing(topic) && presences.insert(topic, after) == before
            };
            let is_valid = match *job {
                Job::RollingRestart { .. } | Job::SiteRestart { .. } => true,
                Job::Reboots { away, .. } => is_broker(away),
                Job::Maintenance { broker, ms } => is_broker(broker) && ms <= MAX_MS,
                Job::Create { topic } => is_valid_change(topic, None, Presence::Exists),
                Job::Remove { topic, .. } => {
                    is_valid_change(topic, Some(Presence::Exists), Presence::Gone)
                }
                Job::Fill { topic, only, .. } => {
                    is_valid_change(topic, None, Presence::Gone) && only.is_none_or(is_broker)
                }
            };
            if !is_valid {
                return Err(format!(
                    "job {number} is invalid; name an existing broker, at most {MAX_MS} ms, and a \
                     passing topic that comes and goes once"
                ));
            }
        }
        Ok(())
    }
}

/// Generates a seed's ordinary day. The brokers' timeouts are the defaults.
pub fn plan(seed: u64) -> Plan {
    let rng = &mut stream(seed, ORDINARY_DAY, 0);
    let brokers = rng.one_of(&[3, 3, 4, 4, 5]);
    let mut work = Work::of_day(rng);
    let mut jobs = Vec::new();
    for _ in 0..rng.between(2, 4) {
        add_job(rng, brokers, &mut work, &mut jobs);
    }

    let round_trip_ms = rng.one_of(&[0, 0, 10, 40, 80, 160, 200]);
    let stage = Stage {
        seed,
        brokers,
        ms: 0,
        settings: [("num.io.threads".to_owned(), rng.one_of(&[1, 1, 2]))].into(),
        has_quorum_disk: rng.ratio(1, 4),
        more_folders: rng.one_of(&[0, 0, 1]),
        is_strict: false,
        work,
        slow_disks: None,
        lasting_cut: None,
        lasting_hang: None,
        day: Some(Day { round_trip_ms, flush_ms: rng.between(5, 20) as u8, jobs }),
        limits: BTreeMap::new(),
    };
    Plan { stage, failures: Vec::new() }
}

/// Draws a job, or a topic's creation and removal. A new topic is also added to the workload.
fn add_job(rng: &mut SplitMix64, brokers: MachineId, work: &mut Work, jobs: &mut Vec<Job>) {
    let broker = rng.between(1, brokers.into()) as MachineId;
    let by = rng.one_of(&[Ending::Deletion, Ending::Retention, Ending::Compaction]);
    let edit = rng.one_of(&[None, Some(Edit::Reverse), Some(Edit::Prepend), Some(Edit::Append)]);
    let restart = Restart {
        is_reboot: rng.ratio(1, 2),
        lookup_ms: rng.one_of(&[0, 0, 300, 2000, 5000]),
        nameless_ms: rng.one_of(&[0, 0, 1000, 5000]),
    };

    match rng.below(11) {
        0 | 1 => jobs.push(Job::RollingRestart { edit }),
        2 | 3 => jobs.push(Job::Maintenance { broker, ms: rng.between(2000, 15_000) as u32 }),
        4 => {
            let only = if rng.ratio(1, 2) { Some(broker) } else { None };
            // The topic has one partition, with a replica on every broker. `only` is `None` if all
            // disks are to be full.
            jobs.push(Job::Fill { topic: work.add_passing(1, brokers, by), only, by });
        }
        5..=7 => {
            let partitions =
                if rng.ratio(1, 24) { rng.between(200, 250) } else { rng.spread(1, 24) };
            let topic = work.add_passing(partitions as u8, 3, by);
            // The topic may be there during the previous job.
            let position = jobs.len().saturating_sub(rng.below(2));
            jobs.insert(position, Job::Create { topic });
            jobs.push(Job::Remove { topic, by });
        }
        8 => jobs.push(Job::Reboots { away: broker, restart }),
        _ => {
            let order = rng.next_u64() as u32;
            let leaves_one_off = rng.ratio(2, 3);
            jobs.push(Job::SiteRestart { order, leaves_one_off, restart });
        }
    }
}
