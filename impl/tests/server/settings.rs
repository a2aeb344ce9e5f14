//! Settings files: encodings, synonyms, defaults, and one line of error for each wrong setting.
//!
//! An error begins with the file's name and the line, as in `s:8:`, which is the first line after
//! `CLEAN`.

use std::fs::File;

use klog::server::settings::Settings;
use klog::server::sync_file;
use serde_json::json;
use tempfile::tempdir;

use crate::fleet::{CURRENT, Fleet};
use crate::support::{Client, EXIT_USAGE, Process, broker, klog, reserved_address};

const CLEAN: &str = "\
# A comment
node.id=2
listeners=PLAINTEXT://:9092,CONTROLLER://[::1]:9093
advertised.listeners=PLAINTEXT://b2.example:9092
controller.quorum.voters=1@b1.example:9093,2@b2.example:9093
log.dirs=/srv/ä,/srv/b
min.insync.replicas=2
";

#[test]
fn a_file_as_people_save_it_reads_like_the_clean_one() {
    let clean = Settings::parse("clean", CLEAN).unwrap();
    assert_eq!(
        (clean.listeners[0].bound.to_string(), clean.topic.min_isr),
        ("0.0.0.0:9092".into(), 2)
    );
    assert_eq!(clean.quorum_dir.to_str(), Some("/srv/ä/__klog_quorum"));

    let with_mark = format!("\u{feff}{}", CLEAN.replace('\n', "\r\n"));
    let copies: [Vec<u8>; 9] = [
        // UTF-8 with a byte order mark and Windows line ends.
        with_mark.clone().into(),
        // UTF-16 in both byte orders.
        with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        with_mark.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        // Latin-1.
        CLEAN.chars().map(|c| c as u8).collect(),
        // Other line ends, blanks and separators.
        CLEAN.replace('\n', "\r").into(),
        CLEAN.replace('\n', "  \n\n\t").replace('=', " : ").into(),
        // The continued lines and the escapes of Java's properties files.
        CLEAN.replace(',', ", \\\n    ").trim_end().into(),
        CLEAN.replace(':', "\\:").replace('ä', "\\u00E4").into(),
        // Defaults that are spelled out.
        format!("{CLEAN}process.roles=broker,controller\ncontroller.listener.names=CONTROLLER")
            .into(),
    ];

    let dir = tempdir().unwrap();
    for (nth, copy) in copies.iter().enumerate() {
        std::fs::write(dir.path().join("copy"), copy).unwrap();
        assert_eq!(Settings::read(&dir.path().join("copy")).as_ref(), Ok(&clean), "copy {nth}");
    }
}

/// The crate `klog-settings` has the whole table of Java's readings.
#[test]
fn a_file_is_read_as_java_reads_it() {
    let parse = |lines: &str| Settings::parse("s", &format!("{CLEAN}{lines}"));
    for lines in [
        "broker.rack=east\\ \nlog.retention.ms=-1",
        "# C:\\users\rlog.retention.ms=-1",
        "log.retention.m\\u0073\x0c-\\\n  1\\",
    ] {
        assert_eq!(parse(lines).unwrap().topic.retention_ms, None, "{lines}");
    }
    let users = parse("klog.sasl.users.file=a\\tb\\uD83D\\uDE00").unwrap().users_file;
    assert_eq!(users, Some("a\tb😀".into()));

    for (lines, expected) in [
        ("\nmetadata.log.dir=C:\\users", "s:9: `\\u` needs the four hexadecimal digits"),
        ("sasl.password=a\\\nlog.retention.ms=-1", "s:8: sasl.password: a backslash joins line 9"),
        ("broker.rack=a log.retention.ms=-1", "s:8: broker.rack: its value has another setting"),
    ] {
        let said = parse(lines).unwrap_err().to_string();
        assert!(said.starts_with(expected), "{said}");
    }
}

#[test]
fn a_client_says_which_of_its_settings_have_no_effect() {
    let dir = tempdir().unwrap();
    let (broker, client) = broker(dir.path(), "", sync_file);
    std::fs::write(dir.path().join("c"), "security.protocol=PLAINTEXT\nlinger.ms=5\nacks=1")
        .unwrap();

    let list = ["topic", "list", "--command-config", "c", "--bootstrap-server", &client.address()];
    let note = "klog: note: c: these settings have no effect in klog: linger.ms, line 3\n";
    assert_eq!(klog(dir.path(), &list), (0, "orders\n".into(), note.into()));
    broker.shut_down().unwrap();
}

#[test]
fn a_setting_after_a_lost_line_break_is_refused() {
    let dir = tempdir().unwrap();
    for line in ["log.dirs=data", "broker.rack=a", "sasl.password=abc"] {
        std::fs::write(dir.path().join("s"), format!("{line}log.retention.hours=-1")).unwrap();
        let (code, _, said) = klog(dir.path(), &["serve", "--config", "s"]);
        let expected = "its value has the setting log.retention.hours; put that on a line";
        assert!(code == EXIT_USAGE && said.contains(expected), "{said}");
    }
}

#[test]
fn each_wrong_setting_is_one_line() {
    let dir = tempdir().unwrap();
    let wrong = "node.id=two\nlisteners=9092\nmin.insync.replica=2\nlog.cleaner.enable=false\n\
                 num.partitions=1\nnum.partitions=2\nlog.dirs=data\n";
    std::fs::write(dir.path().join("s"), wrong).unwrap();
    let expected = "\
klog: s:1: node.id: write a whole number from 0 to 2147483647
klog: s:2: listeners=9092: write NAME://HOST:PORT, with commas between them
klog: s:3: min.insync.replica: klog has no such setting; did you mean min.insync.replicas?
klog: s:4: log.cleaner.enable=false: klog cannot disable the log cleaner; remove it \
if that is acceptable
klog: s: controller.quorum.voters is missing; add it, with a value like 1@localhost:9093
";
    assert_eq!(
        klog(dir.path(), &["serve", "--config", "s"]),
        (EXIT_USAGE, String::new(), expected.into())
    );

    let (code, _, said) =
        klog(dir.path(), &["cluster", "--port", "0", "--set", "num.partitions=0"]);
    let expected = "klog: --set num.partitions=0: write a whole number from 1 to 10000\n";
    assert_eq!((code, &*said), (EXIT_USAGE, expected));

    let (_, _, said) = klog(dir.path(), &["cluster", "--port", "0", "--set", "acks=all"]);
    assert_eq!(said, "klog: --set acks: klog has no such setting; leave it out\n");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "nothing was created");
}

#[test]
fn a_setting_with_which_kafka_rejects_clients_is_refused() {
    let parse = |line: &str| Settings::parse("s", &format!("{CLEAN}{line}"));
    for line in [
        "ssl.principal.mapping.rules=RULE:^CN=(.*),OU=prod$/$1/",
        "ssl.principal.mapping.rules=RULE:^CN=(.*),OU=DEFAULT$/$1/",
        "ssl.principal.mapping.rules=",
        "listener.name.plaintext.ssl.principal.mapping.rules=RULE:^CN=a$/a/",
        "principal.builder.class=example.OnlyStaff",
        "security.providers=example.Provider",
        "ssl.trustmanager.algorithm=Spiffe",
    ] {
        let said = parse(line).unwrap_err().to_string();
        assert!(said.starts_with("s:8: ") && said.ends_with("if that is acceptable"), "{said}");
    }
    for line in [
        "ssl.principal.mapping.rules=DEFAULT",
        "ssl.principal.mapping.rules=RULE:^CN=(.*),OU=prod$/$1/L, DEFAULT",
        "listener.name.plaintext.ssl.principal.mapping.rules=RULE:^CN=a$/a/,DEFAULT",
        "ssl.trustmanager.algorithm=PKIX",
    ] {
        assert!(parse(line).is_ok(), "{line}");
    }
}

#[test]
fn a_default_retention_of_zero_is_refused() {
    for line in ["log.retention.hours=0", "log.retention.minutes=-0", "log.retention.ms=00"] {
        let said = Settings::parse("s", &format!("{CLEAN}{line}")).unwrap_err().to_string();
        let why = "it would delete every record at once; write -1 for no limit";
        assert_eq!(said, format!("s:8: {line}: {why}"));
    }
    let overridden = format!("{CLEAN}log.retention.hours=0\nlog.retention.ms=5");
    assert_eq!(Settings::parse("s", &overridden).unwrap().topic.retention_ms, Some(5));
}

#[test]
fn no_mistyped_secret_is_printed() {
    for line in ["sasl.pasword=s3", "sasl.password=\ns3", "sasl.passwords3", "ssl.key=a\nMIs3/A=="]
    {
        let said = Settings::parse("s", &format!("{CLEAN}{line}")).unwrap_err().to_string();
        assert!(!said.contains("s3"), "{said}");
    }
}

#[test]
fn settings_that_do_not_fit_each_other_are_refused() {
    // Each case replaces `from` with `to` in the clean file, and expects one error.
    for (from, to, expected) in [
        ("node.id=2", "node.id=3", "s:5: controller.quorum.voters: this node.id is missing"),
        ("b2.example:9092", "0.0.0.0:9092", "s:4: advertised.listeners: clients need a host"),
        ("PLAINTEXT://b2", "OUTSIDE://b2", "s:4: advertised.listeners: no listener is named"),
        ("b2.example:9092", "b2:0", "s:4: advertised.listeners: klog does not"),
        ("PLAINTEXT://:", "INSIDE://:", "s:3: listeners: a listener has no protocol"),
        ("PLAINTEXT://", "SSL://", "s: listener.security.protocol.map: the quorum's port"),
        (
            "# A comment",
            "broker.session.timeout.ms=3000",
            "s: broker.heartbeat.interval.ms: sessions",
        ),
        ("/srv/b", "~/b", "s:6: log.dirs: name a folder, without"),
        ("/srv/b", "/srv/b # data", "s:6: log.dirs: name a folder"),
        ("/srv/b", "/srv/ä/", "s:6: log.dirs: a folder is named twice"),
        (
            "voters=1@b1.example:9093,2@b2",
            "bootstrap.servers=b1",
            "s:5: controller.quorum.bootstrap.servers: klog needs voter ids",
        ),
        ("2@b2", "1@b2", "s:5: controller.quorum.voters: write ID@"),
    ] {
        let said = Settings::parse("s", &CLEAN.replace(from, to)).unwrap_err().0;
        assert!(said.len() == 1 && said[0].starts_with(expected), "{said:?}");
    }
}

#[test]
fn of_synonyms_the_finest_counts_and_of_two_lines_the_last() {
    for (lines, ms) in [
        ("log.retention.hours=2", Some(7_200_000)),
        ("log.retention.hours=-1", None),
        ("log.retention.minutes=1\nlog.retention.hours=2", Some(60_000)),
        ("log.retention.ms=5\nlog.retention.minutes=1\nlog.retention.ms=6", Some(6)),
        ("log.cleanup.policy=", None),
    ] {
        assert_eq!(
            Settings::parse("s", &format!("{CLEAN}{lines}")).unwrap().topic.retention_ms,
            ms
        );
    }
    let older = CLEAN.replace("node.id", "broker.id").replace("log.dirs", "log.dir");
    assert_eq!(Settings::parse("s", &older), Settings::parse("s", CLEAN));
}

#[test]
fn a_broker_starts_from_the_environment_and_says_once_what_has_no_effect() {
    let dir = tempdir().unwrap();
    let port = reserved_address();
    let quorum = reserved_address();
    let variables = format!(
        "KAFKA_NODE_ID=1 KAFKA_LISTENERS=PLAINTEXT://{port},CONTROLLER://{quorum} \
         KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={quorum} KAFKA_HEAP_OPTS=-Xmx1G \
         KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1 KAFKA_LOG_ROLL_MS=1 KAFKA_CFG_LOG_RETENTION_MS=3 \
         KAFKA_CFG_LOG_ROLL_MS=4"
    );
    let arguments: Vec<_> =
        variables.split(' ').chain([CURRENT, "serve", "--override=log.roll.ms=2"]).collect();
    let log = File::create(dir.path().join("log")).unwrap();
    let mut broker = Process::of("env".as_ref(), dir.path(), &arguments, log.into());

    let client = Client::to(&broker.address());
    client.run("topic create t");
    assert!(client.run("topic describe t").contains(", retention.ms=3, segment.ms=2\n"));
    let said = std::fs::read_to_string(dir.path().join("log")).unwrap();
    let line = "Z INFO klog: broker 1: these settings have no effect in klog: transaction.state.";
    assert_eq!(said.matches(line).count(), 1, "{said}");
    assert!(said.contains("log.roll.ms replaces the value of KAFKA_CFG_LOG_ROLL_MS"), "{said}");
}

#[test]
fn a_default_changes_once_all_brokers_have_it() {
    let mut fleet = Fleet::started(CURRENT);
    let retention =
        |fleet: &Fleet| fleet.json("topic describe")["topics"][0]["config"]["retention.ms"].take();

    // A shorter retention applies only after the last broker has restarted with it.
    fleet.more = "log.retention.ms=5000";
    for id in [3, 2, 1] {
        assert_ne!(retention(&fleet), "5000");
        fleet.stop(id);
        fleet.start(&[id]);
    }
    assert_eq!(retention(&fleet), "5000");

    fleet.more = "log.retention.ms=-1";
    fleet.stop(1);
    fleet.start(&[1]);
    assert_eq!(retention(&fleet), "-1", "a longer one counts at once");
}

/// [`broker`] creates the topic `orders` with the metadata command that klog's previous release
/// used. Such a topic does not follow later changes to the broker's defaults.
#[test]
fn a_topic_of_the_last_release_keeps_its_values() {
    let dir = tempdir().unwrap();
    let (first, client) = broker(dir.path(), "", sync_file);
    client.run("topic create new");
    first.shut_down().unwrap();

    let (second, client) = broker(dir.path(), "log.retention.ms=1", sync_file);
    client.run("topic alter orders --config flush.ms=5");
    let retention = |name| second.metadata().topic_named(name).unwrap().config.retention_ms;
    assert_eq!(["orders", "new"].map(retention), [Some(604_800_000), Some(1)]);
    second.shut_down().unwrap();
}

#[test]
fn replicas_go_to_different_racks() {
    let mut fleet = Fleet::new(CURRENT);
    fleet.more = "broker.rack=a";
    fleet.start(&[1, 2, 3]);
    fleet.more = "broker.rack=b";
    fleet.start(&[4]);
    fleet.succeed("topic create t --partitions 8 --replication-factor 2");
    for partition in fleet.json("topic describe t")["topics"][0]["partitions"].as_array().unwrap() {
        assert!(partition["replicas"].as_array().unwrap().contains(&json!(4)), "{partition}");
    }
}
