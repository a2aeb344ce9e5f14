//! Writing and parsing traces, and the errors for malformed ones.

use std::collections::BTreeMap;

use klog_trace::ActionKind;
use klog_trace::assignment::Assignment;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::trace::{DiscardedMessage, Header, Start, Step};
use klog_trace::view::{BrokerState, Role, Session};
use klog_trace::{
    Acks, Action, BrokerView, ClientResponse, Connection, ControllerView, Envelope, Image, Message,
    Trace,
};

/// Kafka's error code.
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// Returns a trace of two steps that fills the optional parts of a step. The model could not take
/// these steps.
fn sample() -> Trace {
    let mut view = BrokerView::new(1);
    view.role = Role::Follower { epoch: 0, leader: Some(1), truncating: false };
    view.log = vec![(0, 1).into()];
    view.epochs = vec![(0, 0).into()];
    let registered = vec![BrokerState { epoch: 1, state: Session::Active }];
    let image = Image::new(Assignment::of(vec![1]), 1, registered);

    // One message, from broker 1 to the controller, which is node 0.
    let isr = vec![(1, Some(1))];
    let proposal =
        Message::AlterPartition { broker_epoch: 1, leader_epoch: 0, partition_epoch: 0, isr };
    let envelope = Envelope { from: 1, to: 0, message: proposal.into() };

    let mut step = Step::new(1, Action::Produce { broker: 1, acks: Acks::All });
    step.brokers.insert(1, view.clone());
    step.sent.push(envelope.clone());
    step.discarded
        .push(DiscardedMessage { connection: Connection::Broken, envelope: envelope.clone() });
    step.idle = Some(1);
    step.published_to.push(1);
    step.answers.push(ClientResponse { value: 1, error: NOT_ENOUGH_REPLICAS, offset: None });
    step.committed.push((0, 1));
    let second = Step { step: 2, ..step.clone() };

    let brokers = BTreeMap::from([(1, view)]);
    let start = Start::new(brokers, ControllerView::new(image, 1), vec![envelope]);
    let mut trace = Trace::new(header(), start, vec![step, second]);
    trace.header.fingerprint = "0".into();
    trace
}

fn header() -> Header {
    let bounds = Bounds {
        brokers: 1,
        records: 1,
        acks: vec![Acks::All],
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    };
    let mut header = Header::new("sample", bounds);
    header.property = "error-19".into();
    header.verdict = "witnessed".into();
    header
}

fn error(text: &str) -> String {
    Trace::parse(text).unwrap_err().to_string()
}

#[test]
fn a_trace_reads_back_as_it_was_written() {
    let trace = sample();
    let text = trace.to_text();
    assert_eq!(text.lines().count(), 4);
    let back = Trace::parse(&text).unwrap();
    assert_eq!(back, trace);
    assert_eq!(back.to_text(), text);
}

#[test]
fn a_file_truncated_at_any_byte_is_rejected() {
    let text = sample().to_text();
    for length in 0..text.trim_end().len() {
        assert!(Trace::parse(&text[..length]).is_err(), "truncated at byte {length}");
    }
}

#[test]
fn errors_name_the_line_and_the_remedy() {
    let text = sample().to_text();
    let unknown = text.replacen("\"step\":1", "\"colour\":1,\"step\":1", 1);
    let message = error(&unknown);
    assert!(message.starts_with("line 3, column 9: unknown field `colour`"), "{message}");
    let version = error(&text.replace("\"version\":7", "\"version\":8"));
    assert!(
        version.starts_with("line 1: version 8, this program reads versions 1 to 7"),
        "{version}"
    );
    let format = error(&text.replace("klog-trace", "other"));
    assert!(format.starts_with("line 1: format `other`"), "{format}");
    let missing: String = text.lines().take(3).map(|line| line.to_owned() + "\n").collect();
    assert!(error(&missing).starts_with("line 3: 1 steps, but the header says 2"));
    let unknown_id = error(&text.replacen("\"isr\":[1]", "\"isr\":[9]", 1));
    assert!(unknown_id.starts_with("line 2: b9 is not one of the 1 brokers"), "{unknown_id}");
    let swapped = text.replace("\"step\":2", "\"step\":3");
    assert!(error(&swapped).starts_with("line 4: found step 3, expected step 2"));
    assert!(error("").starts_with("line 1: the file is empty"));
}

#[test]
fn a_header_states_rules_that_klog_has_had() {
    let text = sample().to_text();
    let rules = r#""rules":{"metadata_version":5,"safeguards":false},"#;
    assert!(text.contains(rules), "{text}");

    for (from, to, complaint) in [
        (rules, "", "the header lacks `rules`"),
        (r#""version":7"#, r#""version":6"#, "`rules` needs version 7"),
        (r#"_version":5"#, r#"_version":6"#, "metadata version 6, this program knows 1 to 5"),
        (r#"5,"safeguards":false"#, r#"2,"safeguards":true"#, "need metadata version 3"),
        (r#""property""#, r#""wrong_disks":1,"property""#, "`wrong_disks` needs the safeguards"),
    ] {
        let message = error(&text.replacen(from, to, 1));
        assert!(message.starts_with("line 1") && message.contains(complaint), "{message}");
    }
}

#[test]
fn the_kind_in_json_is_the_kind_in_the_table() {
    let samples = [
        Action::Produce { broker: 1, acks: Acks::All },
        Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open },
        Action::DeliverFetchAnswer { from: 1, to: 2 },
        Action::Verdict { broker: 1 },
        Action::ApplyMetadata { broker: 1, records: 1 },
        Action::LagCheck { broker: 1 },
        Action::DeliverAlterPartition { from: 1, connection: Connection::Broken },
        Action::DeliverAlterPartitionAnswer { to: 1 },
        Action::Crash { broker: 1 },
        Action::PowerLoss { broker: 1, keep: 0 },
        Action::Restart { broker: 1 },
        Action::Fence { broker: 1 },
        Action::Unfence { broker: 1 },
        Action::Move { to: 1 },
        Action::Checkpoint { broker: 1 },
        Action::FenceRunning { broker: 1 },
        Action::ShutDown { broker: 1 },
        Action::Stop { broker: 1 },
        Action::Reset { one: 0, other: 1 },
        Action::Resend { broker: 1 },
        Action::ChangeMinIsr { to: 2 },
        Action::TimeOut { broker: 1 },
        Action::Truncate { broker: 1 },
        Action::Tick { broker: 1 },
        Action::ClockJump,
        Action::ClockSetback,
        Action::DeleteRecords { broker: 1, to: 1 },
        Action::ControllerFailover,
        Action::AskOldController { from: 1 },
        Action::StepDown,
        Action::Flush { broker: 1 },
        Action::Reassign { to: vec![1, 8].try_into().unwrap() },
        Action::Send { broker: 1, value: 1 },
        Action::ElectByLogs,
        Action::CompleteReassignment,
        Action::AlterDisk { broker: 1, start: 0, end: 1 },
        Action::Object { broker: 1 },
        Action::ReportRecords { broker: 1 },
        Action::BeginEpoch { broker: 1 },
        Action::Snapshot { broker: 1 },
        Action::RollBack { broker: 1, end: 0 },
        Action::ForceElection { to: 1 },
    ];
    assert_eq!(samples.len(), ActionKind::NAMES.len());
    for (index, action) in samples.iter().enumerate() {
        let json = serde_json::to_value(action).unwrap();
        assert_eq!(action.kind_index(), index);
        assert_eq!(json["kind"], action.kind());
        assert_eq!(serde_json::from_value::<Action>(json).unwrap(), *action);
    }
}

#[test]
fn an_unknown_field_or_kind_is_rejected() {
    for text in [
        r#"{"kind":"crash","broker":1,"keep":2}"#,
        r#"{"kind":"explode","broker":1}"#,
        r#"{"kind":"crash"}"#,
        r#"{"kind":"reassign","to":[0]}"#,
        r#"{"kind":"reassign","to":[9]}"#,
        r#"{"kind":"reassign","to":[1,1]}"#,
        r#"{"kind":"reassign","to":[2,1]}"#,
    ] {
        assert!(serde_json::from_str::<Action>(text).is_err(), "{text}");
    }
}
