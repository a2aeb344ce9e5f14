//! What happens to a cluster in one run, and the file that keeps it: a header, then a step a line.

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
    /// What it was generated from.
    pub seed: u64,
    /// Three to five processes, numbered from 1.
    pub brokers: Node,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// In order. After the last, everything is healed and read back.
    pub steps: Vec<Step>,
}

/// One thing that the supervisor, the network or the operator does. A step that cannot be taken,
/// such as pausing a dead broker, is left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Step {
    /// Heals everything, and waits until every ISR is full. An episode of this name follows.
    Begin {
        episode: String,
    },
    Wait {
        ms: u16,
    },
    /// Waits a little for the broker to leave, or to join, every ISR of the first three brokers.
    AwaitIsr {
        broker: Node,
        member: bool,
    },
    /// Waits a little for the broker to be active, or not to be.
    AwaitActive {
        broker: Node,
        active: bool,
    },
    /// Sets what becomes of the bytes that these brokers send to those.
    Link {
        lanes: Vec<Lane>,
        from: Vec<Node>,
        to: Vec<Node>,
        flow: Flow,
    },
    /// The broker's connections break, and the requests that they hold stay on their way.
    Strand {
        lane: Lane,
        from: Node,
    },
    /// The stranded requests arrive.
    Release,
    /// SIGKILL. Its ports refuse connections.
    Kill {
        broker: Node,
    },
    /// SIGKILL, and each log of the topic that is never flushed loses up to so many batches. Its
    /// ports are not refused, so the others notice only that its session expires.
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
    /// SIGSTOP.
    Pause {
        broker: Node,
    },
    /// SIGCONT.
    Resume {
        broker: Node,
    },
    /// Limits the size of its files, and sends large records until a write fails and it exits.
    FillDisk {
        broker: Node,
    },
    /// Its next flush fails, and it exits.
    FailFlush {
        broker: Node,
    },
    /// Fences a broker at once, as the end of its session would later.
    Expire {
        broker: Node,
    },
    /// The operator asks for this leader in each of its partitions.
    MoveLeaders {
        to: Node,
    },
    /// For so long, the operator asks for this leader the moment that it is in an ISR.
    Ambush {
        to: Node,
        ms: u16,
    },
    /// The operator sets `min.insync.replicas` of the topic that is flushed.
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

/// What becomes of the bytes in a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Flow {
    /// They pass, and so do those that were held.
    Open,
    /// Each write is late by so many milliseconds.
    Slow(u16),
    /// So many writes pass, and the rest is held, also after its sender has given up or died.
    HeldAfter(u8),
    /// They are dropped, and their connection is closed.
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
    /// The text of its file.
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

    /// Reads a file, or says in one line what is wrong with it.
    pub fn read(path: &Path) -> Result<Self, String> {
        let (mut text, shown) = (String::new(), path.display());
        let remedy = "name the schedule.jsonl of a run";
        File::open(path)
            .and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text))
            .map_err(|error| format!("{shown}: {error}; {remedy}"))?;
        if text.len() as u64 > MAX_BYTES {
            return Err(format!("{shown}: more than 1 MiB; {remedy}"));
        }
        Self::parse(&text).map_err(|(line, why)| format!("{shown}:{line}: {why}"))
    }

    /// An error has the line, and what to do about it.
    pub fn parse(text: &str) -> Result<Self, (usize, String)> {
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
        let mut lines = lines.filter(|(_, line)| !line.trim().is_empty());
        let (number, first) = lines.next().unwrap_or((1, ""));
        let header = serde_json::from_str(first).ok();
        let Some(Header { seed, brokers, segment_bytes, .. }) =
            header.filter(|it: &Header| it.format == FORMAT && it.version == VERSION)
        else {
            let why = if first.contains("\"klog-simulation\"") {
                "this is the plan of a simulated run; add --simulated".to_owned()
            } else {
                format!("no header of {FORMAT} {VERSION}; name the schedule.jsonl of a run")
            };
            return Err((number, why));
        };
        if !(3..=5).contains(&brokers) || !(1024..=1 << 30).contains(&segment_bytes) {
            return Err((number, "write 3 to 5 brokers, and segments of 1 KiB to 1 GiB".into()));
        }
        let step = |(number, line)| Step::parse(line, brokers).map_err(|why| (number, why));
        Ok(Self { seed, brokers, segment_bytes, steps: lines.map(step).collect::<Result<_, _>>()? })
    }
}

impl Step {
    fn parse(line: &str, brokers: Node) -> Result<Self, String> {
        let step: Self = serde_json::from_str(line).map_err(|error| {
            let error = error.to_string().replace(char::is_control, " ");
            let error: String = error.chars().take(300).collect();
            format!("{}; correct this step", error.split(" at line 1").next().unwrap_or_default())
        })?;
        if let Some(unknown) = step.brokers().into_iter().find(|it| !(1..=brokers).contains(it)) {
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

    /// Those that it names.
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
