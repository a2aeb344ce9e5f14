//! The plan of a run, and its file format: a header line, then one failure per line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use klog::server::settings::Settings;
use klog::storage::data::layout::QUORUM_DIRECTORY;
use klog_host::Limit;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::clients::Work;
use super::day::Day;
use super::executor::MachineId;
use super::network::{CutEffect, Lane, QUORUM_PORT};
use super::world::address;

const FORMAT: &str = "klog-simulation";
const VERSION: u32 = 1;
const MAX_BYTES: u64 = 1 << 20;
/// The advice for a file that is not a plan.
const NAME_A_PLAN: &str = "name the schedule.jsonl of a simulated run";
pub const MAX_MS: u32 = 600_000;

/// The folders that a broker's `log.dirs` can name.
pub const FOLDERS: [&str; 3] = ["/data", "/data2", "/data3"];
const QUORUM_DISK: &str = "/quorum";

/// Returns where the files of a folder are while its disk is not mounted.
pub fn unmounted(folder: &Path) -> PathBuf {
    folder.with_extension("unmounted")
}

/// The brokers, workload and failures of one run. A plan determines the run exactly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub(super) stage: Stage,
    pub(super) failures: Vec<Failure>,
}

/// Everything in a plan except its transient failures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Stage {
    /// Seeds the task order, the latencies, the effects of power losses, and the clients' choices.
    pub seed: u64,
    pub brokers: MachineId,
    /// The length of the period in which failures occur.
    pub ms: u32,
    /// The settings that all brokers share.
    pub settings: BTreeMap<String, u32>,
    /// Whether the quorum's folder is on a disk of its own.
    pub has_quorum_disk: bool,
    /// How many folders `log.dirs` names after the first.
    #[serde(default)]
    pub more_folders: u8,
    /// The value of `klog.quorum.strict`. Only then may a voter's disk go back unnoticed.
    #[serde(default = "was_strict")]
    pub is_strict: bool,
    pub work: Work,
    pub slow_disks: Option<SlowDisks>,
    pub lasting_cut: Option<LastingCut>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasting_hang: Option<LastingHang>,
    /// Takes the place of all failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub day: Option<Day>,
    /// The brokers' fixed limits that are lower than in `klog serve`, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, usize>,
}

/// The plans of release 0.4 do not name the setting, and its brokers were always strict.
fn was_strict() -> bool {
    true
}

/// Makes every disk slow until the cluster has shown that it still serves clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SlowDisks {
    pub flush_ms: u32,
    /// Whether the disks are slow from broker startup, rather than from when the clients start.
    pub from_the_start: bool,
}

/// A network fault that isolates a minority after the other failures have ended. It lasts until the
/// majority has shown that it still serves clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LastingCut {
    pub who: Who,
    pub links: Links,
    /// The failures that occur right after the cut.
    pub meanwhile: Vec<Failure>,
}

/// Makes disks hang after the other failures have ended. On a minority of the brokers, it lasts
/// until the others have shown that they serve clients. On all, it outlasts every timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LastingHang {
    pub who: Who,
    pub disks: HungDisks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HungDisks {
    pub folders: HungFolders,
    /// Whether only flushes hang, while the page cache takes the writes.
    pub is_of_flushes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum HungFolders {
    All,
    /// The folders of `log.dirs`.
    Data,
    /// The last folder of `log.dirs`.
    LastData,
    /// The folder that has the quorum's directory.
    Metadata,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Failure {
    /// The start time, counted from when the clients started.
    pub at_ms: u32,
    /// An event to wait for after `at_ms`, for a limited time, before the failure begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cue: Option<Cue>,
    pub what: What,
    pub who: Who,
    /// The partition to use when `who` refers to a leader or to followers. If the `cue` event
    /// occurs, that event's partition is used instead.
    pub partition: u8,
    /// The time until the failure is undone or the broker is restarted.
    pub for_ms: u32,
    /// An event to wait for, for a limited time, before the failure is undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_cue: Option<Cue>,
}

/// A broker's action on a partition, which can trigger the start or end of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Cue {
    /// The broker opens the log.
    Start,
    /// The broker proposes an ISR change.
    Proposal,
    /// The broker applies a metadata change.
    Change,
    Truncation,
    /// The broker advances the log start offset.
    Deletion,
}

impl Cue {
    pub const ALL: [Self; 5] =
        [Self::Start, Self::Proposal, Self::Change, Self::Truncation, Self::Deletion];
}

/// Selects the brokers that a failure hits, by id or by their role at the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Who {
    Broker(MachineId),
    /// The largest possible minority: consecutive brokers, starting with this one.
    Minority(MachineId),
    All,
    Leader,
    /// The follower with this index, modulo the number of followers.
    Follower(u8),
    Followers,
    /// The leader of the quorum.
    Controller,
    /// The broker that triggered the failure's `cue` event, or else the last broker that a failure
    /// hit.
    Same,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum What {
    /// The broker dies, immediately or in the middle of a later disk call.
    Die {
        how: Death,
        at_call: Option<Call>,
    },
    ShutDown,
    /// The broker is killed and restarts with an empty disk. The disk is not replaced if that would
    /// leave a majority of the voters without the metadata log.
    ReplaceDisk,
    FillDisk {
        room: u32,
    },
    FailFlush {
        after: u32,
        /// Whether the unflushed pages then stay in the page cache, but never reach the disk.
        #[serde(default)]
        drops_pages: bool,
    },
    /// The broker's files are changed while it runs, or else after `stop`. The files of the quorum
    /// are spared under the same condition as for `ReplaceDisk`.
    Tamper {
        how: Tamper,
        stop: Option<Stop>,
    },
    /// The operator makes the broker an observer, and later a voter again.
    ChangeVoters,
    /// All brokers are killed. A majority of the voters lose the metadata log, but not this broker.
    LoseMajority,
    /// The operator stops every broker, and starts them all with another port for the quorum.
    MoveVoters,
    SlowFlushes {
        ms: u32,
    },
    Hang(HungDisks),
    Pause,
    /// The broker's threads stall at random, each time for up to `ms`.
    StallThreads {
        ms: u32,
    },
    StepClock {
        ms: i32,
    },
    /// The broker is fenced, as if its session had expired.
    EndSession,
    /// The operator makes the broker leader of every partition whose ISR it is in.
    Lead,
    Cut(Links),
}

/// A change to a broker's files that the broker has not made. Each `nth` counts modulo the number
/// of candidates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Tamper {
    FlipBit {
        file: Pick,
        bit: u32,
    },
    RemoveFile {
        file: Pick,
    },
    /// Removes a partition's directory.
    RemoveLog {
        nth: u8,
    },
    /// The disk of a data folder dies. It is replaced, or else taken out of `log.dirs`.
    LoseFolder {
        nth: u8,
        is_replaced: bool,
    },
    /// The broker starts without the disk of a data folder, and the operator mounts it later.
    Unmount {
        nth: u8,
    },
    /// The data folders are backed up, and restored `age_ms` later. A snapshot keeps the files'
    /// change times.
    Restore {
        age_ms: u32,
        is_snapshot: bool,
    },
    /// The data folders go back by `age_ms`, without a remount. Nobody knows of it.
    RollBack {
        age_ms: u32,
    },
    /// For `age_ms` the disk confirms flushes of logs that it has not done. It loses power once the
    /// broker is down.
    FakeFlushes {
        age_ms: u32,
    },
}

/// Selects the `nth` file of a kind, or of all files if no kind is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Pick {
    pub kind: Option<u8>,
    pub nth: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Stop {
    ShutDown,
    Kill,
    PowerLoss,
}

impl From<Stop> for What {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::ShutDown => Self::ShutDown,
            Stop::Kill => Self::Die { how: Death::Kill, at_call: None },
            Stop::PowerLoss => Self::Die { how: Death::PowerLoss, at_call: None },
        }
    }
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
    /// The number of disk calls that succeed first.
    pub after: u32,
    /// Whether appends are left out of that count.
    pub skips_appends: bool,
}

/// The traffic that a cut affects, between the selected brokers and the other machines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Links {
    /// The brokers at the other end of the links.
    pub peers: Who,
    pub lanes: Vec<Lane>,
    pub way: Way,
    #[serde(rename = "harm")]
    pub effect: CutEffect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Way {
    Both,
    Sent,
    Received,
    /// Both directions of the connections that the broker opens.
    Outgoing,
    /// Both directions of the connections that the broker accepts.
    Incoming,
    ResponsesSent,
    ResponsesReceived,
}

pub(super) fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

impl Stage {
    /// Returns the data folders with which each broker begins.
    pub fn folders(&self) -> Vec<PathBuf> {
        FOLDERS.iter().take(1 + usize::from(self.more_folders)).map(Into::into).collect()
    }

    /// Returns the quorum's folder of a broker with these data folders.
    pub fn quorum_folder(&self, folders: &[PathBuf]) -> PathBuf {
        let parent = if self.has_quorum_disk { Path::new(QUORUM_DISK) } else { &folders[0] };
        parent.join(QUORUM_DIRECTORY)
    }

    /// Returns a broker's settings. `more_lines` has further lines for its properties file.
    pub fn settings_of(
        &self,
        broker: MachineId,
        folders: &[PathBuf],
        quorum_port: u16,
        more_lines: &str,
    ) -> Result<Settings, String> {
        let folders: Vec<_> = folders.iter().map(|folder| folder.to_string_lossy()).collect();
        let voters: Vec<_> =
            (1..=self.brokers).map(|id| format!("{id}@b{id}:{quorum_port}")).collect();
        let rebalances = self.settings.contains_key("leader.imbalance.check.interval.seconds");

        let mut text = format!(
            "node.id={broker}\n\
             listeners=PLAINTEXT://{},CONTROLLER://b{broker}:{quorum_port}\n\
             controller.quorum.voters={}\n\
             log.dirs={}\n\
             auto.leader.rebalance.enable={rebalances}\n\
             klog.quorum.strict={}\n\
             klog.log.format=json\n{more_lines}",
            address(broker),
            voters.join(","),
            folders.join(","),
            self.is_strict,
        );
        if self.has_quorum_disk {
            let _ = writeln!(text, "metadata.log.dir={QUORUM_DISK}");
        }

        let planned = self.settings.iter().map(|(name, value)| (name.as_str(), value.to_string()));
        for (name, value) in planned.chain(self.work.broker_settings()) {
            let _ = writeln!(text, "{name}={value}");
        }

        Settings::parse("", &text).map_err(|problems| {
            // A problem begins with its position in `text`, which the plan's author never sees.
            match problems.0.first().and_then(|problem| problem.split_once(": ")) {
                Some((_position, message)) => message.to_owned(),
                None => String::new(),
            }
        })
    }

    /// Says in one line what is wrong with a stage that cannot be run.
    pub fn check(&self) -> Result<(), String> {
        if !(3..=5).contains(&self.brokers) || self.ms > MAX_MS {
            return Err(format!("write 3 to 5 brokers, and at most {MAX_MS} ms"));
        }
        if usize::from(self.more_folders) >= FOLDERS.len() {
            return Err(format!("write more_folders below {}", FOLDERS.len()));
        }
        if let Some(bound) = self.work.broken_bound(self.brokers) {
            return Err(format!("the workload is invalid; write {bound}"));
        }

        // The default number of shards depends on the real machine, so runs would not repeat.
        if !self.settings.contains_key("num.io.threads") {
            return Err("num.io.threads is missing; add it to the settings".to_owned());
        }
        let is_kafkas = |name: &str| {
            name.contains('.') && !name.starts_with("klog.") && !name.contains(['=', '\n'])
        };
        if let Some(name) = self.settings.keys().find(|name| !is_kafkas(name)) {
            return Err(format!("only Kafka's settings can be set; remove `{}`", printable(name)));
        }

        if let Some(day) = &self.day {
            day.check(self)?;
        }
        if let Some(cut) = &self.lasting_cut {
            cut.who.check(self.brokers)?;
            cut.links.peers.check(self.brokers)?;
            for failure in &cut.meanwhile {
                failure.check(self.brokers)?;
            }
        }

        if let Some(hang) = &self.lasting_hang {
            hang.who.check(self.brokers)?;
        }

        // These two are called only for their errors. The second parses the settings as a broker
        // does.
        self.lowered_limits()?;
        self.settings_of(1, &self.folders(), QUORUM_PORT, "").map(drop)
    }

    /// Looks up the limits by name, and checks their values.
    pub fn lowered_limits(&self) -> Result<BTreeMap<Limit, usize>, String> {
        let mut lowered = BTreeMap::new();
        for (name, &value) in &self.limits {
            let Some(&limit) = Limit::ALL.iter().find(|limit| limit.name() == name) else {
                return Err(format!("there is no limit `{}`; remove it", printable(name)));
            };
            let small = limit.small();
            let usual = limit.usual();
            if !(small..=usual).contains(&value) {
                return Err(format!("write {small} to {usual} for the limit {name}"));
            }
            lowered.insert(limit, value);
        }
        Ok(lowered)
    }
}

/// Escapes and shortens a name from a plan file, so that it fits into a message of one line.
fn printable(name: &str) -> String {
    name.escape_default().take(60).collect()
}

impl Who {
    fn check(self, brokers: MachineId) -> Result<(), String> {
        match self {
            Self::Broker(id) | Self::Minority(id) if !(1..=brokers).contains(&id) => {
                Err(format!("there is no broker {id}; write 1 to {brokers}"))
            }
            _ => Ok(()),
        }
    }
}

impl Failure {
    fn check(&self, brokers: MachineId) -> Result<(), String> {
        if let What::Cut(links) = &self.what {
            links.peers.check(brokers)?;
        }
        if let What::Tamper { how, stop: None } = self.what
            && !matches!(how, Tamper::FlipBit { .. })
        {
            return Err("only a bit can flip while the broker runs; write a stop".to_owned());
        }
        self.who.check(brokers)
    }
}

/// The first line of a plan file.
#[derive(Serialize, Deserialize)]
struct Header<T> {
    format: String,
    version: u32,
    #[serde(flatten)]
    stage: T,
}

impl Plan {
    /// Returns the seed that the plan was generated from.
    pub fn seed(&self) -> u64 {
        self.stage.seed
    }

    /// Returns the number of brokers, from three to five.
    pub fn brokers(&self) -> u8 {
        self.stage.brokers
    }

    /// Serializes the plan in its file format.
    pub fn to_text(&self) -> String {
        let header = Header { format: FORMAT.to_owned(), version: VERSION, stage: &self.stage };
        let failures = self.failures.iter().map(serde_json::to_string);
        let lines = [serde_json::to_string(&header)].into_iter().chain(failures);
        lines.map(|line| line.expect("plain data") + "\n").collect()
    }

    /// Reads a plan from a file. An error says in one line what is wrong.
    pub fn read(path: &Path) -> Result<Self, String> {
        let shown = path.display();
        let mut text = String::new();
        File::open(path)
            .and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text))
            .map_err(|error| format!("{shown}: {error}; {NAME_A_PLAN}"))?;
        if text.len() as u64 > MAX_BYTES {
            return Err(format!("{shown}: more than 1 MiB; {NAME_A_PLAN}"));
        }

        // An editor may have added a byte order mark, or blank lines.
        let numbered = (1_usize..).zip(text.trim_start_matches('\u{feff}').lines());
        let mut lines = numbered.filter(|(_, line)| !line.trim().is_empty());

        let (number, header) = lines.next().unwrap_or((1, ""));
        let stage = parse_header(header).map_err(|why| format!("{shown}:{number}: {why}"))?;

        let mut failures = Vec::new();
        for (number, line) in lines {
            let failure = parse_failure(line, &stage);
            failures.push(failure.map_err(|why| format!("{shown}:{number}: {why}"))?);
        }
        Ok(Self { stage, failures })
    }
}

fn parse_header(line: &str) -> Result<Stage, String> {
    // Check the format first, so that another kind of file gets no complaint about its fields.
    let header = match serde_json::from_str::<Header<serde_json::Value>>(line) {
        Ok(header) if header.format == FORMAT && header.version == VERSION => header,
        _ => return Err(format!("no header of {FORMAT} {VERSION}; {NAME_A_PLAN}")),
    };

    let stage: Stage = parse(&header.stage.to_string())?;
    stage.check()?;
    Ok(stage)
}

fn parse_failure(line: &str, stage: &Stage) -> Result<Failure, String> {
    let failure: Failure = parse(line)?;
    failure.check(stage.brokers)?;

    if stage.day.is_some() {
        return Err("an ordinary day has no failures; remove this line".to_owned());
    }
    if failure.at_ms > stage.ms {
        return Err(format!("the failures end at {} ms; write an earlier at_ms", stage.ms));
    }
    Ok(failure)
}

fn parse<T: DeserializeOwned>(line: &str) -> Result<T, String> {
    serde_json::from_str(line)
        .map_err(|error| format!("{}; correct this line", klog_trace::json::problem(&error)))
}
