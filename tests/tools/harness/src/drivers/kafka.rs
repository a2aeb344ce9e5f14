//! Stock Apache Kafka from Maven Central: on ZooKeeper before 3.7, and with KRaft from then on.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;

use klog_trace::action::Node;

use super::cluster::{CONTROLLER, Layout, System};
use super::java;
use super::process::escaped;

/// The release that each series stands for.
const RELEASES: [&str; 28] = [
    "0.10.2.2", "0.11.0.3", "1.0.2", "1.1.1", "2.0.1", "2.1.1", "2.2.2", "2.3.1", "2.4.1", "2.5.1",
    "2.6.3", "2.7.2", "2.8.2", "3.0.2", "3.1.2", "3.2.3", "3.3.2", "3.4.1", "3.5.2", "3.6.2",
    "3.7.2", "3.8.1", "3.9.1", "4.0.2", "4.1.2", "4.2.2", "4.3.2", "4.4.0",
];

const CLUSTER_ID: &str = "drill-drill-drill-driQ";

/// These options let several short-lived JVMs start quickly on a small machine.
const JVM_OPTIONS: [&str; 7] = [
    "-Xmx256m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-Djava.net.preferIPv4Stack=true",
];

const LOG4J: &str = "log4j.rootLogger=INFO,out\n\
                     log4j.appender.out=org.apache.log4j.ConsoleAppender\n\
                     log4j.appender.out.layout=org.apache.log4j.PatternLayout\n\
                     log4j.appender.out.layout.ConversionPattern=%d %p %c %m%n\n";

/// A release by its full number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(Vec<u32>);

impl Release {
    /// Accepts a full number, or a series such as `3.9`.
    pub fn parse(typed: &str) -> Result<Self, String> {
        let numbers = |text: &str| -> Option<Vec<u32>> {
            text.split('.').map(|number| number.parse().ok()).collect()
        };
        let typed = numbers(typed.trim_start_matches("kafka-")).unwrap_or_default();

        // `3.9.0` is a full number in the series of `3.9.1`, and is taken as typed. `3.9` names
        // only the series, and stands for the listed release.
        for release in RELEASES.iter().filter_map(|release| numbers(release)) {
            let series = &release[..release.len() - 1];
            let is_full_number = typed.len() == release.len() && typed.starts_with(series);
            if is_full_number {
                return Ok(Self(typed));
            }
            let names_series = typed.len() >= 2 && series.starts_with(&typed);
            if names_series {
                return Ok(Self(release));
            }
        }
        Err("name a release from 0.10.2 to 4.4".to_owned())
    }

    pub fn latest() -> Self {
        Self::parse(RELEASES[RELEASES.len() - 1]).expect("a known release")
    }

    pub fn number(&self) -> String {
        self.0.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
    }

    fn is_before(&self, series: [u32; 2]) -> bool {
        self.0[..2] < series[..]
    }
}

pub struct Kafka {
    release: Release,
    java: PathBuf,
    jars: PathBuf,
}

impl Kafka {
    /// Checks the JDK, and fetches the release unless it is cached. An error is one line.
    pub fn prepare(release: Release) -> Result<Self, String> {
        let number = release.number();
        // Each range of releases has its artifact, named after the Scala version, and its JDKs.
        let (scala, jdks) = match &release {
            old if old.is_before([2, 4]) => ("kafka_2.11", 8..=8),
            middle if middle.is_before([3, 1]) => ("kafka_2.13", 8..=11),
            late if late.is_before([4, 0]) => ("kafka_2.13", 8..=21),
            _ => ("kafka_2.13", 17..=u32::MAX),
        };
        let java = java::find(&format!("Kafka {number}"), &jdks)?;

        let artifacts =
            [["org.apache.kafka", scala, &number], ["org.slf4j", "slf4j-simple", "1.7.36"]];
        let jars = java::fetch(&format!("kafka-{number}"), &artifacts)?;
        Ok(Self { release, java, jars })
    }

    fn has_zookeeper(&self) -> bool {
        self.release.is_before([3, 7])
    }

    /// The command must run in the cluster's folder.
    fn java(&self, class: &str) -> Command {
        let mut java = Command::new(&self.java);
        java.args(JVM_OPTIONS).arg("-Dlog4j.configuration=file:log4j.properties");
        java.arg("-Dorg.slf4j.simpleLogger.showDateTime=true");
        java.arg("-cp").arg(self.jars.join("*")).arg(class);
        java
    }

    /// Formats an empty disk, as `kafka-storage.sh` does. A broker needs only its identity.
    fn format(&self, layout: &Layout, node: Node, settings: &PathBuf) -> io::Result<()> {
        let data = layout.data(node);
        if data.exists() {
            return Ok(());
        }
        if node != CONTROLLER {
            fs::create_dir(&data)?;
            let identity = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={node}\n");
            return fs::write(data.join("meta.properties"), identity);
        }

        let mut tool = self.java("kafka.tools.StorageTool");
        tool.args(["format", "--cluster-id", CLUSTER_ID, "--config"]).arg(settings);
        let output = tool.current_dir(&layout.folder).output()?;
        if output.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!("formatting failed: {}", said.lines().last().unwrap_or(""))))
    }
}

impl System for Kafka {
    fn name(&self) -> String {
        format!("Kafka {}", self.release.number())
    }

    fn is_legacy(&self) -> bool {
        self.release.is_before([0, 11])
    }

    fn can_be_cut(&self) -> bool {
        !self.has_zookeeper()
    }

    fn zookeeper(&self, layout: &Layout) -> io::Result<Option<Command>> {
        fs::write(layout.folder.join("log4j.properties"), LOG4J)?;
        if !self.has_zookeeper() {
            return Ok(None);
        }

        let address = layout.zookeeper_address();
        let data = layout.folder.join("zookeeper");
        let settings = format!(
            "dataDir={}\nclientPortAddress={}\nclientPort={}\nadmin.enableServer=false\n\
             tickTime=250\nmaxSessionTimeout=600000\nforceSync=no\npreAllocSize=1024\n",
            escaped(&data),
            address.ip(),
            address.port()
        );
        let file = data.with_extension("properties");
        fs::write(&file, settings)?;

        let mut server = self.java("org.apache.zookeeper.server.ZooKeeperServerMain");
        server.arg(file);
        Ok(Some(server))
    }

    /// Writes a node's settings, formats its disk if KRaft needs that, and returns its command.
    fn node(&self, layout: &Layout, node: Node) -> io::Result<Command> {
        let mut lines = if self.has_zookeeper() {
            // ZooKeeper's client is silent for up to a third of its session even without a pause.
            format!(
                "broker.id={node}\nzookeeper.connect={}\nzookeeper.session.timeout.ms={}\n\
                 zookeeper.connection.timeout.ms=60000\n",
                layout.zookeeper_address(),
                layout.session_ms(node) * 5 / 4
            )
        } else {
            layout.quorum_settings(node)
        };
        // The cleaner's default buffer does not fit the small heap.
        lines += "log.cleaner.dedupe.buffer.size=2097152\n";
        let _ = write!(lines, "listeners=PLAINTEXT://{}", layout.address(node));
        if node == CONTROLLER && !self.has_zookeeper() {
            let _ = write!(lines, ",CONTROLLER://{}", layout.controller_address(node));
        }
        // The brokers learn this address from the controller, and would bypass a cut with any
        // other.
        if node == CONTROLLER && !self.release.is_before([3, 9]) {
            let clients = layout.address(node);
            let metadata = layout.metadata_address();
            let _ = write!(
                lines,
                "\nadvertised.listeners=PLAINTEXT://{clients},CONTROLLER://{metadata}"
            );
        }

        let settings = layout.write_settings(node, &lines)?;
        if !self.has_zookeeper() {
            self.format(layout, node, &settings)?;
        }
        let mut broker = self.java("kafka.Kafka");
        broker.arg(settings);
        Ok(broker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_stands_for_its_last_release() {
        let number = |typed| Release::parse(typed).map(|release| release.number()).ok();
        for (typed, meant) in [
            ("0.10.2", "0.10.2.2"),
            ("0.11", "0.11.0.3"),
            ("0.11.0.1", "0.11.0.1"),
            ("3.9", "3.9.1"),
            ("kafka-3.9.0", "3.9.0"),
        ] {
            assert_eq!(number(typed).as_deref(), Some(meant));
        }
        for typed in ["", "4", "0.10.1", "0.9.0.1", "4.5", "3.9.1.1", "3.9</version>"] {
            assert_eq!(number(typed), None, "{typed}");
        }
    }
}
