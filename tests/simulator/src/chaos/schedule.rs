//! The schedule of a run, and its file format: a header line, then one step per line.

use std::fmt::Write as _;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use klog_trace::action::Node;
use serde::{Deserialize, Serialize};

const FORMAT: &str = "klog-chaos";
const VERSION: u32 = 1;
const MAX_BYTES: u64 = 1 << 20;

/// The steps of one run. The brokers' threads race, so a second run is similar, not the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The seed that the schedule was generated from.
    pub seed: u64,
    /// The number of brokers, from three to five. Their ids start at 1.
    pub brokers: Node,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// The steps in order. After the last one, the cluster is healed and read back.
    pub steps: Vec<Step>,
}

/// An action of the supervisor, the network or the operator. An impossible step, such as pausing a
/// dead broker, is skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Step {
    /// Starts the named episode, after healing every fault and waiting until every ISR is full.
    Begin {
        episode: String,
    },
    Wait {
        ms: u16,
    },
    /// Waits briefly for the broker to join or leave the ISRs of the partitions that only brokers 1
    /// to 3 host.
    AwaitIsr {
        broker: Node,
        member: bool,
    },
    /// Waits briefly for the broker to become active or inactive.
    AwaitActive {
        broker: Node,
        active: bool,
    },
    /// Sets the flow of bytes from the brokers in `from` to the brokers in `to`.
    Link {
        lanes: Vec<Lane>,
        from: Vec<Node>,
        to: Vec<Node>,
        flow: Flow,
    },
    /// Breaks the broker's connections, but keeps their held requests for a later `Release`.
    Strand {
        lane: Lane,
        from: Node,
    },
    /// Delivers the requests that `Strand` kept.
    Release,
    /// Sends SIGKILL. The broker's ports then refuse connections.
    Kill {
        broker: Node,
    },
    /// Sends SIGKILL, and removes up to `batches` batches from each log of the unflushed topic. The
    /// ports do not refuse connections, so other brokers notice only when the session expires.
    PowerLoss {
        broker: Node,
        batches: u16,
    },
    /// A controlled shutdown.
    ShutDown {
        broker: Node,
    },
    Start {
        broker: Node,
    },
    /// Sends SIGSTOP.
    Pause {
        broker: Node,
    },
    /// Sends SIGCONT.
    Resume {
        broker: Node,
    },
    /// Limits the broker's file size, and sends large records until a write fails and the broker
    /// exits.
    FillDisk {
        broker: Node,
    },
    /// Makes the broker's next flush fail, so that it exits.
    FailFlush {
        broker: Node,
    },
    /// Fences a broker at once, as if its session had expired.
    Expire {
        broker: Node,
    },
    /// The operator requests this broker as the leader of each partition that it hosts.
    MoveLeaders {
        to: Node,
    },
    /// For the next `ms` milliseconds, whenever broker `to` is in a partition's ISR, the operator
    /// asks for that broker to become the leader.
    Ambush {
        to: Node,
        ms: u16,
    },
    /// The operator sets `min.insync.replicas` on the topic that has `flush.messages=1`.
    MinIsr {
        to: u8,
    },
    Producers {
        on: bool,
    },
}

/// One direction of one kind of connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Lane {
    Fetches,
    FetchResponses,
    QuorumRequests,
    QuorumResponses,
}

/// How the proxy treats the bytes in a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Flow {
    /// The proxy forwards all traffic, including any that it held back.
    Open,
    /// Each write is delayed by this many milliseconds.
    Slow(u16),
    /// This many writes pass. The rest are held, even after their sender has given up or died.
    HeldAfter(u8),
    /// The proxy drops the traffic, and closes the connection that carries it.
    Cut,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    format: String,
    version: u32,
    seed: u64,
    brokers: Node,
    segment_bytes: u32,
}

impl Schedule {
    /// Serializes the schedule in its file format.
    pub fn to_text(&self) -> String {
        let Self { seed, brokers, segment_bytes, .. } = *self;
        let header =
            Header { format: FORMAT.into(), version: VERSION, seed, brokers, segment_bytes };
        let mut text = format!("{}\n", super::json(&header));
        for step in &self.steps {
            let _ = writeln!(text, "{}", super::json(step));
        }
        text
    }

    /// Reads a schedule from a file. An error says in one line what is wrong.
    pub fn read(path: &Path) -> Result<Self, String> {
        let mut text = String::new();
        let shown = path.display();
        let remedy = "name the schedule.jsonl of a run";
        File::open(path)
            .and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text))
            .map_err(|error| format!("{shown}: {error}; {remedy}"))?;
        if text.len() as u64 > MAX_BYTES {
            return Err(format!("{shown}: more than 1 MiB; {remedy}"));
        }

        Self::parse(&text).map_err(|(line, why)| format!("{shown}:{line}: {why}"))
    }

    /// Parses a schedule. An error holds the line number, and a message with the remedy.
    pub fn parse(text: &str) -> Result<Self, (usize, String)> {
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
        let mut lines = lines.filter(|(_, line)| !line.trim().is_empty());

        let (number, first) = lines.next().unwrap_or((1, ""));
        let header = Header::parse(first).map_err(|why| (number, why))?;
        let Header { seed, brokers, segment_bytes, .. } = header;

        let mut steps = Vec::new();
        for (number, line) in lines {
            steps.push(Step::parse(line, brokers).map_err(|why| (number, why))?);
        }
        Ok(Self { seed, brokers, segment_bytes, steps })
    }
}

impl Header {
    fn parse(line: &str) -> Result<Self, String> {
        let header = match serde_json::from_str::<Self>(line) {
            Ok(header) if header.format == FORMAT && header.version == VERSION => header,
            _ if line.contains("\"klog-simulation\"") => {
                return Err(
                    "this is the plan of a simulated run; give it to `conform simulate`".to_owned()
                );
            }
            _ => {
                let remedy = "name the schedule.jsonl of a run";
                return Err(format!("no header of {FORMAT} {VERSION}; {remedy}"));
            }
        };

        let has_valid_brokers = (3..=5).contains(&header.brokers);
        let has_valid_segments = (1024..=1 << 30).contains(&header.segment_bytes);
        if !has_valid_brokers || !has_valid_segments {
            return Err("write 3 to 5 brokers, and segments of 1 KiB to 1 GiB".into());
        }
        Ok(header)
    }
}

impl Step {
    fn parse(line: &str, brokers: Node) -> Result<Self, String> {
        let step: Self = serde_json::from_str(line)
            .map_err(|error| format!("{}; correct this step", klog_trace::json::problem(&error)))?;
        if let Some(unknown) = step.brokers().into_iter().find(|id| !(1..=brokers).contains(id)) {
            return Err(format!("there is no broker {unknown}; write 1 to {brokers}"));
        }

        match step {
            Self::MinIsr { to: 0 | 4.. } => Err("write a min ISR of 1 to 3".into()),
            Self::Strand { lane: Lane::FetchResponses | Lane::QuorumResponses, .. } => {
                Err("only requests are stranded; write fetches or quorum-requests".into())
            }
            step => Ok(step),
        }
    }

    /// Returns the brokers that the step names.
    fn brokers(&self) -> Vec<Node> {
        match self {
            Self::Link { from, to, .. } => [from.as_slice(), to].concat(),
            Self::AwaitIsr { broker, .. }
            | Self::AwaitActive { broker, .. }
            | Self::Strand { from: broker, .. }
            | Self::Kill { broker }
            | Self::PowerLoss { broker, .. }
            | Self::ShutDown { broker }
            | Self::Start { broker }
            | Self::Pause { broker }
            | Self::Resume { broker }
            | Self::FillDisk { broker }
            | Self::FailFlush { broker }
            | Self::Expire { broker }
            | Self::Ambush { to: broker, .. }
            | Self::MoveLeaders { to: broker } => vec![*broker],
            Self::Begin { .. }
            | Self::Wait { .. }
            | Self::Release
            | Self::MinIsr { .. }
            | Self::Producers { .. } => Vec::new(),
        }
    }
}
