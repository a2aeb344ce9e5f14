//! `klog replica-demo` end to end: output, exit codes and error messages.

use std::fs;

use tempfile::tempdir;

use crate::{EXIT_USAGE, FIRST_LOG, klog};

const GOLDEN: &str = include_str!("../golden/replica-demo.txt");

#[test]
fn the_demo_prints_the_goldens() {
    assert_eq!(klog(".".as_ref(), "replica-demo"), (0, GOLDEN.into(), String::new()));
    let arguments = "replica-demo --rounds 4 --min-isr 2 --now-ms 1700000000000 --format json";
    let json = klog(".".as_ref(), arguments).1;
    assert_eq!(json, include_str!("../golden/replica-demo.json"));
    assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok());
}

#[test]
fn a_directory_is_filled_once_and_never_overwritten() {
    let root = tempdir().unwrap();
    let (code, out, _) = klog(root.path(), "replica-demo --dir new/logs");
    assert_eq!((code, &*out), (0, GOLDEN));
    let segment = root.path().join("new/logs/broker-2/orders-0").join(FIRST_LOG);
    let before = fs::read(&segment).unwrap();
    assert_ne!(before, b"");
    let second = klog(root.path(), "replica-demo --dir new/logs --rounds 1");
    let expected = "\
        klog: --dir new/logs: the directory is not empty; name one that is empty or does not \
         exist\n";
    assert_eq!(second, (EXIT_USAGE, String::new(), expected.into()));
    assert_eq!(fs::read(&segment).unwrap(), before);
}

#[test]
fn a_path_that_is_not_a_directory_gives_one_line_with_a_remedy() {
    let root = tempdir().unwrap();
    fs::write(root.path().join("file"), "").unwrap();
    let (code, _, text) = klog(root.path(), "replica-demo --dir file");
    assert_eq!((code, text.lines().count()), (EXIT_USAGE, 1));
    assert!(text.ends_with("; name a directory that can be created or written to\n"), "{text}");
}

#[test]
fn wrong_arguments_exit_with_2_and_say_what_is_right() {
    let cases = [
        ("replica-demo --round 4", "'--rounds'"),
        ("replica-dmo", "'replica-demo'"),
        ("replica-demo --rounds 0", "0 is not in 1..=10000"),
        ("replica-demo --min-isr 3", "3 is not in 1..=2"),
        ("replica-demo --now-ms=-1", "-1 is not in 0..=253402300799999"),
        ("replica-demo --format jso", "'json'"),
        ("", "Usage: klog"),
    ];
    for (arguments, expected) in cases {
        let (code, out, error) = klog(".".as_ref(), arguments);
        assert_eq!((code, &*out), (EXIT_USAGE, ""), "{arguments}");
        assert!(error.contains(expected), "{arguments}: {error}");
    }
}
