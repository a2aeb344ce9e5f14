//! Recognises a file of another kind than a command expects: one of ours, or one of Kafka's, which
//! people bring after an outage.

use std::path::Path;

use crate::protocol_file::ProtocolFile;

const ADVICE: &str = "to see whether records were lost, copy the partition's folder from each \
    broker, run `klog compare` on the copies, and see \"Did I just lose data?\" in \
    docs/running-kafka.md";

/// What Kafka writes when a record may have been lost, the strongest sign first.
const SIGNS: [(&str, &str); 5] = [
    ("below high watermark", "a truncation below the high watermark"),
    ("UNCLEAN partition change", "an unclean election"),
    ("using an unclean election", "an unclean election"),
    ("\"leaderRecoveryState\":1", "an unclean election"),
    ("no clean shutdown file was found", "a start after a crash"),
];

const LEVELS: [&str; 5] = ["INFO", "WARN", "ERROR", "DEBUG", "TRACE"];

/// A kind of file that one of our commands reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileKind {
    pub name: &'static str,
    /// The command that takes such a file as its next word.
    pub command: &'static str,
}

/// Texts that only a file of one kind has, the surest first.
const MARKS: [(&str, FileKind); 10] = [
    ("\"klog-trace\"", FileKind::TRACE),
    ("\"klog-process\"", FileKind::new("the log of a process", "conform accept")),
    ("\"klog-drills\"", FileKind::new("a file of drills", "conform drill --drills")),
    ("\"klog-simulation\"", FileKind::new("a plan", "conform simulate --schedule")),
    ("\"rows\":", FileKind::SUITE),
    ("\"base\":", FileKind::PROTOCOL),
    ("min.insync.replicas", FileKind::CONFIGURATION),
    ("replication.factor", FileKind::CONFIGURATION),
    ("log.dirs", FileKind::CONFIGURATION),
    ("ReplicationFactor:", FileKind::CONFIGURATION),
];

impl FileKind {
    pub const TRACE: Self = Self::new("a trace", "check explain");
    pub const SUITE: Self = Self::new("a suite", "check suite");
    pub const PROTOCOL: Self = Self::new("a protocol file", "check run --protocol");
    pub const CONFIGURATION: Self = Self::new("a Kafka configuration", "check config");

    const fn new(name: &'static str, command: &'static str) -> Self {
        Self { name, command }
    }

    pub fn of(text: &str) -> Option<Self> {
        let (_, kind) = MARKS.iter().find(|(mark, _)| text.contains(mark))?;

        // A broken file of ours may quote Kafka's settings.
        let is_quoted = *kind == Self::CONFIGURATION && text.trim_start().starts_with(['{', '[']);
        (!is_quoted).then_some(*kind)
    }

    /// Looks into a small file, if there is one at `path`. Failing that, goes by the ending.
    pub fn of_file(path: &str) -> Option<Self> {
        let path = Path::new(path);
        let text = path.is_file().then(|| ProtocolFile::read(path).ok()).flatten();

        text.and_then(|text| Self::of(&text)).or_else(|| match path.extension()?.to_str()? {
            "jsonl" => Some(Self::TRACE),
            "properties" | "yaml" | "yml" | "tf" => Some(Self::CONFIGURATION),
            _ => None,
        })
    }

    /// The error for a file of this kind in the place of another.
    pub fn instead_of(self, expected: Self) -> String {
        format!("this is {}, not {}; give it to `{}`", self.name, expected.name, self.command)
    }
}

/// Says what the file is and what to do with it, if it is Kafka's.
pub fn of_kafka(bytes: &[u8]) -> Option<String> {
    let text = klog_settings::decode(bytes);
    if text.contains("klog-trace") {
        return None;
    }
    let kind = kind(bytes, &text)?;
    let sign = SIGNS.iter().find_map(|(words, meaning)| {
        let index = text.lines().position(|line| line.contains(words))?;
        Some(format!(" Line {} shows {meaning}.", index + 1))
    });
    Some(format!("This is {kind}, not a trace; {ADVICE}.{}", sign.unwrap_or_default()))
}

/// Names the kind of Kafka's file that has these bytes, which are also given as `text`.
fn kind(bytes: &[u8], text: &str) -> Option<&'static str> {
    let is_dump =
        text.lines().any(|line| line.starts_with("baseOffset:") || line.starts_with("| offset:"));
    let has_metadata =
        ["PARTITION_CHANGE_RECORD", "PARTITION_RECORD", "_BROKER_RECORD", "NO_OP_RECORD"]
            .iter()
            .any(|name| text.contains(name));
    let is_logged = |line: &str| {
        let names_kafka =
            ["kafka", "Kafka", "state.change", "artition", "offset", "[Broker", "Controller"];
        line.split(|c: char| !c.is_alphabetic()).any(|word| LEVELS.contains(&word))
            && names_kafka.iter().any(|name| line.contains(name))
    };
    // A batch begins with its offset and its length, and has the magic byte 2 after its epoch.
    let is_segment = bytes.starts_with(&[0, 0]) && bytes.get(16) == Some(&2);

    if is_segment {
        Some("a Kafka segment, which `klog dump-log` prints")
    } else if has_metadata {
        Some("a Kafka metadata dump")
    } else if is_dump {
        Some("a dump of a Kafka segment")
    } else if text.lines().any(is_logged) {
        Some("a Kafka log")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_files_are_named_and_their_worst_line_is_found() {
        let log = "[2026-03-01 10:00:01,000] INFO [Partition a-0 broker=1] Shrinking ISR\n\
                   2026-03-01 10:01:00 WARN Truncating a-0 to offset 1 below high watermark 2";
        let wide: Vec<u8> =
            format!("\u{feff}{log}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let dump = "| offset: 7 payload: {\"type\":\"PARTITION_CHANGE_RECORD\",\"data\":{}}";
        for (bytes, start, end) in [
            (log.as_bytes(), "a Kafka log", "Line 2 shows a truncation below the high watermark."),
            (&wide, "a Kafka log", "below the high watermark."),
            (br#"{"level":"INFO","logger":"kafka.server.KafkaRaftServer"}"#, "a Kafka log", ".md."),
            (dump.as_bytes(), "a Kafka metadata dump", ".md."),
            (b"baseOffset: 0 lastOffset: 0", "a dump of a Kafka segment", ".md."),
        ] {
            let said = of_kafka(bytes).expect(start);
            assert!(
                said.starts_with(&format!("This is {start},")) && said.ends_with(end),
                "{said}"
            );
        }
        assert_eq!(
            [of_kafka(b"hello"), of_kafka(br#"{"format":"klog-trace" INFO kafka"#)],
            [None, None]
        );
    }

    #[test]
    fn the_manual_lists_every_sign() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/running-kafka.md");
        let page = std::fs::read_to_string(path).expect("the page");
        assert!(page.contains("## Did I just lose data?"));
        for (words, _) in SIGNS {
            assert!(page.contains(words), "{words}");
        }
    }
}
