//! Kafka's own command line tools, and what its Java client is told about missing features.

use serde_json::json;

use crate::driver::{self, Process};

const PLAIN: &str = "--command-property enable.idempotence=false --command-property acks=all";

/// They work on a topic of one partition that broker 1 leads.
pub struct Tools(Process);

impl Tools {
    pub fn start(servers: &str) -> Self {
        Self(driver::start("java", servers))
    }

    fn run(&mut self, tool: &str, arguments: &str, input: &str) -> String {
        self.0.ask(&json!(["tool", tool, format!("--topic tools {arguments}").trim(), input]))
    }

    fn until_it_prints(&mut self, tool: &str, arguments: &str, text: &str) {
        let request = json!(["tool", tool, format!("--topic tools {arguments}"), ""]);
        self.0.ask_until(&request, |printed: &String| printed.contains(text));
    }

    pub fn with_three_brokers(&mut self) {
        let created = self.run("TopicCommand", "--create --replica-assignment 1:2:3", "");
        assert_eq!(created, "Created topic tools.\n");
        self.until_it_prints(
            "TopicCommand",
            "--describe",
            "Leader: 1\tReplicas: 1,2,3\tIsr: 1,2,3",
        );
        self.run("ConfigCommand", "--alter --add-config flush.ms=70000", "");
        self.until_it_prints("ConfigCommand", "--describe", "flush.ms=70000");

        let told: String = self.0.ask(&json!(["produce by default", "tools"]));
        assert!(told.contains("enable.idempotence=false"), "{told}");
        assert_eq!(self.run("GetOffsetShell", "", ""), "tools:0:0\n");

        self.run("ConsoleProducer", PLAIN, "one\ntwo\n");
        let load = "--num-records 1000 --record-size 100 --throughput -1 --command-property";
        let load = format!("{load} enable.idempotence=false acks=all");
        let printed = self.run("ProducerPerformance", &load, "");
        assert!(printed.contains("1000 records sent"), "{printed}");
        assert_eq!(self.run("GetOffsetShell", "", ""), "tools:0:1002\n");

        let told: String = self.0.ask(&json!(["subscribe", "tools"]));
        assert!(told.contains("UnsupportedVersionException"), "{told}");
    }

    pub fn without_broker_1(&mut self) {
        self.until_it_prints("TopicCommand", "--describe", "Leader: 2\tReplicas: 1,2,3\tIsr: 2,3");
        self.run("ConsoleProducer", PLAIN, "three\n");
        for (offset, count, lines) in [(0, 2, "one\ntwo\n"), (1002, 1, "three\n")] {
            let arguments = format!("--partition 0 --offset {offset} --max-messages {count}");
            assert_eq!(self.run("consumer.ConsoleConsumer", &arguments, ""), lines);
        }
    }

    pub fn with_broker_1_back(&mut self) {
        let listed =
            json!(["tool", "TopicCommand", "--describe --under-replicated-partitions", ""]);
        self.0.ask_until(&listed, String::is_empty);
        self.run("LeaderElectionCommand", "--partition 0 --election-type preferred", "");
        self.until_it_prints("TopicCommand", "--describe", "Leader: 1\t");
        assert_eq!(self.run("GetOffsetShell", "", ""), "tools:0:1003\n");
        self.run("TopicCommand", "--delete", "");
        let list = json!(["tool", "TopicCommand", "--list", ""]);
        self.0.ask_until(&list, |all: &String| all.contains("java\n") && !all.contains("tools"));
    }
}
