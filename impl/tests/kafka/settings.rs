//! Compares klog's table of settings with the settings that Kafka defines.

use klog::server::settings::{Settings, TopicConfig};
use serde_json::json;

use crate::java::{Kafka, LATEST};
use crate::support::single_broker_settings;

#[test]
#[ignore = "needs Java"]
fn every_setting_of_kafka_has_an_answer() {
    let mut kafka = Kafka::start("settings", LATEST);
    let defined = kafka.ask(&json!(["settings"]));
    let [of_broker, of_topic] = [0, 1].map(|index| defined[index].as_object().unwrap());

    // klog must know each broker setting by name. If it accepts Kafka's default, its own defaults
    // for topics must stay the same. It may refuse a value, and the refused defaults are collected.
    let required = single_broker_settings("data".as_ref(), "");
    let mut refused = Vec::new();
    for (name, default) in of_broker {
        let text = format!("{name}={}\n{required}", default.as_str().unwrap_or_default());
        match Settings::parse("s", &text).map_err(|error| error.to_string()) {
            Ok(settings) => assert_eq!(settings.topic, TopicConfig::default(), "{name}"),
            Err(why) => {
                assert!(
                    !why.contains("no such setting") && !why.contains("is not a setting"),
                    "{why}"
                );
                if default.is_string() {
                    refused.push(name);
                }
            }
        }
    }
    // These default to Kerberos or to Java's keystore format, which klog does not support.
    assert_eq!(
        refused,
        [
            "sasl.enabled.mechanisms",
            "sasl.mechanism.inter.broker.protocol",
            "ssl.keystore.type",
            "ssl.truststore.type"
        ]
    );

    // Each topic setting has the same default in klog.
    for (name, default) in of_topic {
        let mut config = TopicConfig::default();
        config.set(name, default.as_str().unwrap_or_default()).unwrap();
        assert_eq!(config, TopicConfig::default(), "{name}");
    }
    println!("{} settings of a broker, {} of a topic", of_broker.len(), of_topic.len());
}
