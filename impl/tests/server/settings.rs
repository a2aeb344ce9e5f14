//! Files of settings: as people save them, and each wrong one in a line.

use klog::server::settings::Settings;
use tempfile::tempdir;

use crate::support::klog;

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
        with_mark.clone().into(),
        with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        CLEAN.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        CLEAN.chars().map(|c| c as u8).collect(),
        CLEAN.replace('\n', "\r").into(),
        CLEAN.replace('\n', "  \n\n\t").replace('=', " : ").into(),
        CLEAN.replace(',', ", \\\n    ").trim_end().into(),
        CLEAN.replace(':', "\\:").replace('ä', "\\u00E4").into(),
        format!("{CLEAN}process.roles=broker,controller\ncontroller.listener.names=CONTROLLER")
            .into(),
    ];
    let dir = tempdir().unwrap();
    for (nth, copy) in copies.iter().enumerate() {
        std::fs::write(dir.path().join("copy"), copy).unwrap();
        assert_eq!(Settings::read(&dir.path().join("copy")).as_ref(), Ok(&clean), "copy {nth}");
    }
}

#[test]
fn each_wrong_setting_is_one_line() {
    let dir = tempdir().unwrap();
    let wrong = "node.id=two\nlisteners=9092\nmin.insync.replica=2\nlog.retention.hours=1\n\
                 num.partitions=1\nnum.partitions=2\nlog.dirs=data\n";
    std::fs::write(dir.path().join("s"), wrong).unwrap();
    let expected = "\
klog: s:1: node.id=two: write a whole number from 0 to 2147483647
klog: s:2: listeners=9092: write NAME://HOST:PORT, with commas between them
klog: s:3: min.insync.replica=2: klog has no such setting; did you mean min.insync.replicas?
klog: s:4: log.retention.hours=1: write log.retention.ms
klog: s:6: num.partitions=2: line 5 sets it too; keep one
klog: s: controller.quorum.voters is missing; add it, with a value like 1@localhost:9093
";
    assert_eq!(klog(dir.path(), &["serve", "--config", "s"]), (2, String::new(), expected.into()));
    let (code, _, said) =
        klog(dir.path(), &["cluster", "--port", "0", "--set", "num.partitions=0"]);
    let expected = "klog: --set num.partitions=0: write a whole number from 1 to 10000\n";
    assert_eq!((code, &*said), (2, expected));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "nothing was created");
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
    for (from, to, expected) in [
        ("node.id=2", "node.id=3", "s:5: controller.quorum.voters: this node.id is missing"),
        ("advertised.", "#", "s: advertised.listeners: clients need a host"),
        ("PLAINTEXT://:", "INSIDE://:", "s:3: listeners: a name has no protocol"),
        ("PLAINTEXT://", "SSL://", "s: listener.security.protocol.map: whoever reaches"),
        (
            "# A comment",
            "default.replication.factor=3",
            "s:1: default.replication.factor: there are fewer",
        ),
        (
            "# A comment",
            "broker.session.timeout.ms=3000",
            "s: broker.heartbeat.interval.ms: sessions",
        ),
        ("/srv/b", "~/b", "s:6: log.dirs=/srv/ä,~/b: name a folder, without"),
        ("/srv/b", "/srv/b # data", "s:6: log.dirs=/srv/ä,/srv/b # data: name a folder"),
        ("/srv/b", "/srv/ä/", "s:6: log.dirs: a folder is named twice"),
        ("2@b2", "1@b2", "s:5: controller.quorum.voters=1@"),
    ] {
        let said = Settings::parse("s", &CLEAN.replace(from, to)).unwrap_err().0;
        assert!(said.len() == 1 && said[0].starts_with(expected), "{said:?}");
    }
}
