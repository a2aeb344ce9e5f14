//! What happens in a run, as plain data, and its file: a header, then a failure a line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use klog::server::settings::Settings;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::clients::Work;
use super::executor::Place;
use super::network::{Harm, Lane, QUORUM_PORT};
use super::world::address;

const FORMAT: &str = "klog-simulation";
const VERSION: u32 = 1;
const MAX_BYTES: u64 = 1 << 20;
const MAX_MS: u32 = 600_000;

/// The folder of a broker's logs.
pub const DATA: &str = "/data";

/// The brokers, their work and the failures of one run. It determines every byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub(super) stage: Stage,
    pub(super) failures: Vec<Failure>,
}

/// All but the failures that pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Stage {
    /// Of the order of tasks, the latencies, what a power loss leaves, and the clients' choices.
    pub seed: u64,
    pub brokers: Place,
    /// How long the failures go on.
    pub ms: u32,
    /// Of every broker.
    pub settings: BTreeMap<String, u32>,
    /// Whether the quorum's folder is on a disk of its own, which is never replaced.
    pub has_quorum_disk: bool,
    pub work: Work,
    pub slow_disks: Option<SlowDisks>,
    pub lasting_cut: Option<LastingCut>,
}

/// Every disk is slow until the cluster has shown that it serves all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SlowDisks {
    pub flush_ms: u32,
    /// Otherwise from the time at which the clients have started.
    pub from_the_start: bool,
}

/// A minority is cut off from the healed cluster, until the others have shown that they serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LastingCut {
    pub who: Who,
    pub links: Links,
    /// What happens right after the cut.
    pub meanwhile: Vec<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Failure {
    /// Since the clients have started.
    pub at_ms: u32,
    /// From then on it waits a while for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cue: Option<Cue>,
    pub what: What,
    pub who: Who,
    /// Picks the partition that `who` is about, unless the cue does.
    pub partition: u8,
    /// Until it is undone, or the broker is started again.
    pub for_ms: u32,
    /// Before that it waits a while for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_cue: Option<Cue>,
}

/// Something that a broker does to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Cue {
    /// It opens the log.
    Start,
    /// It proposes another ISR.
    Proposal,
    /// It applies a change of the metadata.
    Change,
    Truncation,
    /// It advances the log start.
    Deletion,
}

impl Cue {
    pub const ALL: [Self; 5] =
        [Self::Start, Self::Proposal, Self::Change, Self::Truncation, Self::Deletion];
}

/// Brokers, most of them by their role at the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Who {
    Broker(Place),
    /// The largest minority, from this broker on.
    Minority(Place),
    All,
    Leader,
    /// Counted round.
    Follower(u8),
    Followers,
    /// The leader of the quorum.
    Controller,
    /// The one that has given the cue, or else the last one that a failure has hit.
    Same,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum What {
    /// At once, or in the middle of a later call of its disk.
    Die {
        how: Death,
        at_call: Option<Call>,
    },
    ShutDown,
    /// It is killed, and starts with an empty disk, unless a majority of the voters would then be
    /// without the quorum's folder.
    ReplaceDisk,
    FillDisk {
        room: u32,
    },
    FailFlush {
        after: u32,
    },
    SlowFlushes {
        ms: u32,
    },
    Pause,
    /// Now and then one of its threads does not run for up to so long.
    StallThreads {
        ms: u32,
    },
    StepClock {
        ms: i32,
    },
    /// It is fenced, as it would be at the end of its session.
    EndSession,
    /// The operator makes it the leader wherever it is in the ISR.
    Lead,
    Cut(Links),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Death {
    Kill,
    PowerLoss,
    /// Later pages of a file may survive without earlier ones.
    PowerLossWithHoles,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Call {
    pub after: u32,
    pub skips_appends: bool,
}

/// Some of the bytes between the brokers that a failure hits and the other machines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Links {
    /// Of the other brokers.
    pub peers: Who,
    pub lanes: Vec<Lane>,
    pub way: Way,
    pub harm: Harm,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Way {
    Both,
    Sent,
    Received,
    /// Both directions of the connections that it opens.
    Outgoing,
    /// Both directions of the connections that it accepts.
    Incoming,
    ResponsesSent,
    ResponsesReceived,
}

pub(super) fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

impl Stage {
    pub fn settings_of(&self, broker: Place) -> Result<Settings, String> {
        let voters: Vec<_> =
            (1..=self.brokers).map(|id| format!("{id}@b{id}:{QUORUM_PORT}")).collect();
        let rebalances = self.settings.contains_key("leader.imbalance.check.interval.seconds");
        let mut text = format!(
            "node.id={broker}\n\
             listeners=PLAINTEXT://{},CONTROLLER://b{broker}:{QUORUM_PORT}\n\
             controller.quorum.voters={}\n\
             log.dirs={DATA}\n\
             auto.leader.rebalance.enable={rebalances}\n\
             klog.log.format=json\n",
            address(broker),
            voters.join(","),
        );
        if self.has_quorum_disk {
            text += "metadata.log.dir=/quorum\n";
        }
        let own = self.settings.iter().map(|(name, value)| (name.as_str(), value.to_string()));
        for (name, value) in own.chain(self.work.broker_settings()) {
            let _ = writeln!(text, "{name}={value}");
        }
        Settings::parse("", &text).map_err(|wrong| {
            wrong.0.first().and_then(|it| it.split_once(": ")).map_or("", |it| it.1).to_owned()
        })
    }

    fn check(&self) -> Result<(), String> {
        if !(3..=5).contains(&self.brokers) || self.ms > MAX_MS {
            return Err(format!("write 3 to 5 brokers, and at most {MAX_MS} ms"));
        }
        if let Some(bound) = self.work.broken_bound(self.brokers) {
            return Err(format!("the work cannot be run; write {bound}"));
        }
        // The default number of shards is that of the real machine.
        if !self.settings.contains_key("num.io.threads") {
            return Err("num.io.threads is missing; add it to the settings".to_owned());
        }
        let is_kafkas =
            |it: &str| it.contains('.') && !it.starts_with("klog.") && !it.contains(['=', '\n']);
        if let Some(name) = self.settings.keys().find(|it| !is_kafkas(it)) {
            let name: String = name.escape_default().take(60).collect();
            return Err(format!("only Kafka's settings can be set; remove `{name}`"));
        }
        if let Some(cut) = &self.lasting_cut {
            [cut.who, cut.links.peers].iter().try_for_each(|who| who.check(self.brokers))?;
            cut.meanwhile.iter().try_for_each(|it| it.check(self.brokers))?;
        }
        self.settings_of(1).map(drop)
    }
}

impl Who {
    fn check(self, brokers: Place) -> Result<(), String> {
        match self {
            Self::Broker(id) | Self::Minority(id) if !(1..=brokers).contains(&id) => {
                Err(format!("there is no broker {id}; write 1 to {brokers}"))
            }
            _ => Ok(()),
        }
    }
}

impl Failure {
    fn check(&self, brokers: Place) -> Result<(), String> {
        if let What::Cut(links) = &self.what {
            links.peers.check(brokers)?;
        }
        self.who.check(brokers)
    }
}

/// The first line of a file.
#[derive(Serialize, Deserialize)]
struct Header<T> {
    format: String,
    version: u32,
    #[serde(flatten)]
    stage: T,
}

impl Plan {
    /// What it was generated from.
    pub fn seed(&self) -> u64 {
        self.stage.seed
    }

    /// Three to five.
    pub fn brokers(&self) -> u8 {
        self.stage.brokers
    }

    /// The text of its file.
    pub fn to_text(&self) -> String {
        let header = Header { format: FORMAT.to_owned(), version: VERSION, stage: &self.stage };
        let failures = self.failures.iter().map(serde_json::to_string);
        let lines = [serde_json::to_string(&header)].into_iter().chain(failures);
        lines.map(|line| line.expect("plain data") + "\n").collect()
    }

    /// Reads a file, or says in one line what is wrong with it.
    pub fn read(path: &Path) -> Result<Self, String> {
        let (mut text, shown) = (String::new(), path.display());
        let remedy = "name the schedule.jsonl of a simulated run";
        File::open(path)
            .and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text))
            .map_err(|error| format!("{shown}: {error}; {remedy}"))?;
        if text.len() as u64 > MAX_BYTES {
            return Err(format!("{shown}: more than 1 MiB; {remedy}"));
        }
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
        let mut lines = lines.filter(|(_, line)| !line.trim().is_empty());
        let (number, first) = lines.next().unwrap_or((1, ""));
        let place = |number: usize| move |why| format!("{}:{number}: {why}", path.display());
        let header = serde_json::from_str::<Header<serde_json::Value>>(first).ok();
        let header = header.filter(|it| it.format == FORMAT && it.version == VERSION);
        let header = header.ok_or(format!("no header of {FORMAT} {VERSION}; {remedy}"));
        let stage = header.and_then(|it| parse::<Stage>(&it.stage.to_string()));
        let stage = stage.and_then(|it| it.check().map(|()| it)).map_err(place(number))?;
        let failure = |(number, line)| {
            let failure = parse::<Failure>(line).and_then(|it| {
                let late = format!("the failures end at {} ms; write an earlier at_ms", stage.ms);
                it.check(stage.brokers)?;
                if it.at_ms > stage.ms { Err(late) } else { Ok(it) }
            });
            failure.map_err(place(number))
        };
        Ok(Self { failures: lines.map(failure).collect::<Result<_, _>>()?, stage })
    }
}

fn parse<T: DeserializeOwned>(line: &str) -> Result<T, String> {
    serde_json::from_str(line).map_err(|error| {
        let error: String = error.to_string().chars().take(300).collect();
        let error = error.replace(char::is_control, " ");
        format!("{}; correct this line", error.split(" at line 1").next().unwrap_or_default())
    })
}
