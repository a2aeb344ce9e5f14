//! Tests the arguments of `check config` that are not plain files: folders and `name=value`.

use std::fs;

use klog_support::{binary, installed};
use klog_terminal::exit::USAGE;
use serde_json::{Value, json};

/// A topic with one replica.
const TOPIC: &str = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {name: a}\n\
                     spec: {replicas: 1}\n";

/// A Terraform module whose topic has three replicas by default, and two by its `.tfvars` file.
const MODULE: [(&str, &str); 3] = [
    ("main.tf", "resource \"kafka_topic\" \"a\" { replication_factor = var.n }"),
    ("variables.tf", "variable \"n\" { default = 3 }"),
    ("terraform.tfvars", "n = 2"),
];

/// Runs the command in a folder with these files. Returns its JSON, or its one line of error.
fn run(files: &[(&str, &str)], arguments: &str) -> Result<Value, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    let line = format!("config {arguments} --format json --failures 1 --max-states 100");
    let mut check = installed(binary("check"));
    let output = check.current_dir(&folder).args(line.split(' ')).output().unwrap();
    if output.status.success() {
        return Ok(serde_json::from_slice(&output.stdout).unwrap());
    }

    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(
        (output.status.code(), error.lines().count()),
        (Some(i32::from(USAGE)), 1),
        "{error}"
    );
    assert!(!error.contains("os error"), "{error}");
    Err(error)
}

fn replicas(document: &Value) -> &Value {
    &document["analysis"]["settings"]["replicas"]
}

#[test]
fn a_folder_is_read_as_terraform_reads_its_module() {
    let document = run(&MODULE, ".").unwrap();
    assert_eq!((replicas(&document), &document["warnings"]), (&json!(2), &json!([])));
    assert_eq!(document["groups"][0]["places"]["replication.factor"], "terraform.tfvars: line 1");

    // Terraform loads `test.tfvars` only on request, so nothing is decided until it is named.
    let files = [&MODULE[..], &[("test.tfvars", "n = 1")]].concat();
    let document = run(&files, ". main.tf").unwrap();
    assert_eq!(document["verdict"], "undecided");
    assert!(document["doubts"][0]["cause"].as_str().unwrap().starts_with("test.tfvars: Terraform"));

    let document = run(&files, ". test.tfvars").unwrap();
    assert_eq!((replicas(&document), &document["warnings"]), (&json!(1), &json!([])));
}

#[test]
fn a_folder_of_manifests_may_have_files_for_other_programs() {
    let files = [
        ("k8s/topic.yaml", TOPIC),
        ("k8s/service.yml", "apiVersion: v1\nkind: Service"),
        ("k8s/README.md", "min.insync.replicas=3"),
        ("k8s/values.yaml", "replicas: 3"),
        ("k8s/log4j.properties", "log4j.logger.kafka=INFO"),
        ("k8s/network.tf", "resource \"aws_vpc\" \"a\" {}"),
        ("k8s/docs/notes.txt", "nothing"),
    ];
    let document = run(&files, "k8s/").unwrap();
    assert_eq!(replicas(&document), 1);
    assert_eq!(document["doubts"].as_array().unwrap().len(), 1, "only the Kafka is missing");

    let broken = [("a.yaml", TOPIC), ("b.yaml", "kind: KafkaTopic\nspec: [")];
    assert!(run(&broken, ".").unwrap_err().contains("b.yaml: line"));
}

#[test]
fn what_a_folder_has_beyond_that_is_named() {
    let values = ("values.yaml", "kafka:\n  config:\n    min.insync.replicas: 1");
    let other = TOPIC.replace("name: a", "name: b");
    let in_subfolder = ("more/deep/b.yaml", other.as_str());
    let files = [("a.yaml", TOPIC), values, in_subfolder];

    // A subfolder with a topic and Helm's values are not read, and each is doubted.
    let doubts = run(&files, ".").unwrap()["doubts"].to_string();
    assert!(doubts.contains("more: this subfolder has Kafka's settings"), "{doubts}");
    assert!(doubts.contains("values.yaml: line 1: YAML or JSON with `kafka`"), "{doubts}");
    assert!(!run(&files, ". more/deep").unwrap()["doubts"].to_string().contains("subfolder"));

    // If the folder has only one of those, or nothing, that is an error.
    assert!(run(&[values], ".").unwrap_err().contains("the output of `helm template`"));
    assert!(run(&[in_subfolder], ".").unwrap_err().contains("name a subfolder, such as more"));
    assert!(run(&[], ".").unwrap_err().contains("no file in this folder has Kafka's settings"));
}

#[test]
fn a_setting_may_be_written_as_name_and_value() {
    let by_flags = run(&[], "--racks a,b --min.insync.replicas 2 --acks 1 --protocol 3.9");
    assert_eq!(by_flags.as_ref().unwrap()["analysis"]["settings"]["min_isr"], 2);
    for arguments in [
        "racks=a,b min.insync.replicas=2 acks=1 protocol=3.9",
        "racks=a,b,min-isr=2,acks=1 --protocol 3.9",
        "zones=a,b KAFKA_MIN_INSYNC_REPLICAS=2 acks=1 --acks 1 version=3.9",
    ] {
        assert_eq!(run(&[], arguments), by_flags, "{arguments}");
    }
}

#[test]
fn a_setting_overrides_the_files_but_a_file_of_that_name_is_read() {
    assert_eq!(replicas(&run(&[("a.yaml", TOPIC)], "rf=2 a.yaml").unwrap()), 2);
    assert_eq!(replicas(&run(&[("rf=2", TOPIC)], "rf=2").unwrap()), 1);

    let document = run(&[], "rf=2 offsets.topic.replication.factor=1 retention.ms=5").unwrap();
    assert_eq!(document["groups"][0]["topics"], json!({"__consumer_offsets": []}));
    assert!(document["warnings"].to_string().contains("retention.ms is ignored"));
}
