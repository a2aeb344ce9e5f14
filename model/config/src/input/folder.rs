//! Decides which files of a folder concern Kafka. A file that the user names must have settings,
//! but a folder also holds files for other programs.
//!
//! [`role`] judges a file by its name. For a candidate, [`relevance`] then judges its text.

use super::disk::folder_and_name;
use super::terraform::files::{is_loaded, remedy_if_omitted};
use super::{File, kustomize, read, unread};

/// The endings of the files that may have settings, besides Terraform's.
const ENDINGS: [&str; 10] =
    ["yaml", "yml", "json", "properties", "env", "txt", "out", "log", "conf", "cfg"];

/// A plain list of settings has one of these words if it is Kafka's. `replicas: 3` alone is not.
const WORDS: [&str; 9] = [
    "kafka",
    "topic",
    "broker",
    "acks",
    "replication",
    "insync",
    "unclean",
    "node.id",
    "zookeeper",
];

/// What the name of a file says about it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Terraform loads it with its module.
    OfModule,
    /// It sets variables, but Terraform loads it only with `-var-file`.
    OnRequest,
    /// Only its text tells whether it concerns Kafka.
    Candidate,
    Other,
}

pub enum Relevance {
    Read,
    /// The file seems to have Kafka's settings, but is refused for this reason.
    Refused(String),
    Unrelated,
}

pub fn role(file_name: &str) -> Role {
    let ending = file_name.rsplit_once('.').map(|(_, ending)| ending.to_lowercase());
    match ending.as_deref().unwrap_or_default() {
        _ if file_name.starts_with('.') => Role::Other,
        "tfvars" if is_loaded(file_name) => Role::OfModule,
        "tfvars" => Role::OnRequest,
        // An override or Terraform's JSON is noted as a file that was left out.
        _ if remedy_if_omitted(file_name).is_some() => Role::Other,
        "tf" | "tofu" => Role::OfModule,
        ending if ENDINGS.contains(&ending) => Role::Candidate,
        _ => Role::Other,
    }
}

pub fn relevance(file: &File) -> Relevance {
    // A manifest or a Compose file may matter only together with others, and a mistake in it must
    // not be skipped.
    let is_of_compose = folder_and_name(&file.name).1.contains("compose");
    let starts: &[_] = if is_of_compose { &["services:", "include:"] } else { &["kind:"] };
    let is_kind = |line: &str| starts.iter().any(|start| line.starts_with(start));
    if kustomize::is_named_so(&file.name)
        || file.text.lines().any(is_kind)
        || file.text.contains("\"apiVersion\"")
    {
        return Relevance::Read;
    }

    let text = file.text.to_lowercase();
    if !WORDS.iter().any(|word| text.contains(word)) {
        return Relevance::Unrelated;
    }
    // Try to read the file. A failure matters only if the text has an unsafe value, or looks like
    // the settings of a broker or a topic.
    let signs = ["min.insync", "min_insync", "replicationfactor", "_node_id", "_broker_id"];
    let has_settings =
        unread::mentioned(&file.text).is_some() || signs.iter().any(|word| text.contains(word));
    match read(std::slice::from_ref(file), &|_| None) {
        Ok(_) => Relevance::Read,
        Err(why) if has_settings => Relevance::Refused(why),
        Err(_) => Relevance::Unrelated,
    }
}

/// Whether a file of a folder that is not read has a topic, a cluster or one of their settings.
pub fn names_kafka(file: &File) -> bool {
    let words: Vec<&str> = file.text.split(|c: char| !c.is_alphanumeric()).collect();
    let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
    let has_pair = |is_meant: fn(&[&str]) -> bool| words.windows(2).any(is_meant);

    // The operator's own files define these kinds. Of its others, a mirror creates topics.
    let is_read =
        has_pair(|pair| matches!(pair, ["kind", "Kafka" | "KafkaTopic" | "KafkaNodePool"]))
            && !words.contains(&"CustomResourceDefinition");
    let creates_few =
        file.text.contains("kind: Kafka") && has_pair(|pair| matches!(pair, ["factor", "1" | "2"]));

    let signs = ["kafka_topic\"", "aws_msk_", "ReplicationFactor:", "KAFKA_NODE_ID"];
    is_read
        || creates_few
        || signs.iter().any(|sign| file.text.contains(sign))
        || unread::mentioned(&file.text).is_some()
}
