//! Kafka's own command line tools, with their default settings.
//!
//! The Java driver runs them. Its request `["tool", class, arguments, input]` returns what the tool
//! prints. `ask` sends a request once, and `ask_until` repeats it until the output passes a test.

use serde_json::json;

use crate::driver::{self, Process};

const GROUPS: &str = "consumer.group.ConsumerGroupCommand";

/// Runs the tools on a topic with one partition, which broker 1 leads.
pub struct Tools(Process);

impl Tools {
    pub fn start(servers: &str) -> Self {
        Self(driver::start("java", servers, None))
    }

    /// Runs the tool with this class name on the topic `tools`, and returns what it prints.
    fn run(&mut self, tool: &str, arguments: &str, input: &str) -> String {
        self.0.ask(&json!(["tool", tool, format!("--topic tools {arguments}").trim(), input]))
    }

    fn until_it_prints(&mut self, tool: &str, arguments: &str, text: &str) {
        let request = json!(["tool", tool, format!("--topic tools {arguments}"), ""]);
        self.0.ask_until(&request, |printed: &String| printed.contains(text));
    }

    /// Creates and configures the topic, and writes 1,002 records. The group `tools` reads the
    /// first.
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

        self.run("ConsoleProducer", "", "one\ntwo\n");
        let load = "--num-records 1000 --record-size 100 --throughput -1";
        let printed = self.run("ProducerPerformance", load, "");
        assert!(printed.contains("1000 records sent"), "{printed}");
        assert_eq!(self.run("GetOffsetShell", "", ""), "tools:0:1002\n");
        let first = "--group tools --from-beginning --max-messages 1";
        assert_eq!(self.run("consumer.ConsoleConsumer", first, ""), "one\n");
    }

    pub fn coordinator_is(&mut self, broker: i32) {
        let request = json!(["tool", GROUPS, "--describe --group tools --state", ""]);
        let printed: String = self.0.ask(&request);
        assert!(printed.contains(&format!(" ({broker}) ")), "{printed}");
    }

    /// Waits until the group has assigned each partition to a member, has committed `offsets`, and
    /// has no lag.
    pub fn has_committed(&mut self, group: &str, offsets: [u64; 3]) {
        let request = json!(["tool", GROUPS, format!("--describe --group {group}"), ""]);
        self.0.ask_until(&request, |printed: &String| {
            let words = printed.split_whitespace().collect::<Vec<_>>().join(" ");
            // The columns are the group, the topic of the same name, the partition, the committed
            // offset, the log end and the lag. A dash after them means that no member has it.
            let row = |(index, offset)| format!("{group} {group} {index} {offset} {offset} 0 ");
            let is_assigned = |row: String| words.contains(&row) && !words.contains(&(row + "- "));
            offsets.iter().enumerate().map(row).all(is_assigned)
        });
    }

    /// Checks that the tools work after broker 1 has died. The group goes on with the second
    /// record.
    pub fn without_broker_1(&mut self) {
        self.until_it_prints("TopicCommand", "--describe", "Leader: 2\tReplicas: 1,2,3\tIsr: 2,3");
        self.run("ConsoleProducer", "", "three\n");
        for (from, line) in [("--group tools", "two\n"), ("--partition 0 --offset 1002", "three\n")]
        {
            let arguments = format!("{from} --max-messages 1");
            assert_eq!(self.run("consumer.ConsoleConsumer", &arguments, ""), line);
        }
        // Kafka's own formatter must be able to decode the offsets topic.
        let formatter = "org.apache.kafka.tools.consumer.OffsetsMessageFormatter";
        let all =
            format!("--topic __consumer_offsets --partition 0 --offset 0 --formatter {formatter}");
        let read = json!(["tool", "consumer.ConsoleConsumer", all + " --max-messages 20", ""]);
        let printed: String = self.0.ask(&read);
        assert!(printed.contains(r#""version":4,"data":{"offset":"#), "{printed}");
    }

    /// Makes broker 1 the leader again, and then deletes the group and the topic. The group and the
    /// topic `java` belong to another client, and stay.
    pub fn with_broker_1_back(&mut self) {
        let listed =
            json!(["tool", "TopicCommand", "--describe --under-replicated-partitions", ""]);
        self.0.ask_until(&listed, String::is_empty);
        self.run("LeaderElectionCommand", "--partition 0 --election-type preferred", "");
        self.until_it_prints("TopicCommand", "--describe", "Leader: 1\t");
        assert_eq!(self.run("GetOffsetShell", "", ""), "tools:0:1003\n");

        let deleted: String = self.0.ask(&json!(["tool", GROUPS, "--delete --group tools", ""]));
        assert!(deleted.contains("was successful"), "{deleted}");
        let groups: String = self.0.ask(&json!(["tool", GROUPS, "--list", ""]));
        assert!(groups.contains("java\n") && !groups.contains("tools"), "{groups}");

        self.run("TopicCommand", "--delete", "");
        let list = json!(["tool", "TopicCommand", "--list", ""]);
        self.0.ask_until(&list, |all: &String| all.contains("java\n") && !all.contains("tools"));
    }
}
