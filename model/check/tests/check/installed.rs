//! Tests `check` as it runs after `cargo install`: in an empty folder, outside the checkout.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use klog_support::{binary, installed};
use klog_terminal::exit::{OK, USAGE};
use tempfile::{TempDir, tempdir};

const TRACE: &str = "traces/diverge/kip101-scenario-1.jsonl";

fn check(folder: &TempDir, arguments: &str) -> Command {
    let mut command = installed(binary("check"));
    command.current_dir(folder).args(arguments.split(' '));
    command
}

/// Standard output and standard error of a command that must exit with `code`.
fn output(folder: &TempDir, arguments: &str, code: u8) -> String {
    let output = check(folder, arguments).output().expect("check starts");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert_eq!(output.status.code(), Some(i32::from(code)), "{arguments}: {text}");
    text
}

#[test]
fn the_help_examples_that_name_a_trace_work() {
    let folder = tempdir().expect("a folder");
    let help = output(&folder, "--help", OK);
    let examples = help.lines().filter_map(|line| line.strip_prefix("  check "));
    // The Explorer serves until it is stopped, and has a test of its own.
    let ends = |line: &&str| !line.starts_with("explore ");
    let examples: Vec<&str> =
        examples.filter(ends).filter(|line| line.contains("traces/")).collect();
    assert!(!examples.is_empty(), "{help}");
    for example in examples {
        output(&folder, example, OK);
    }
}

#[test]
#[ignore = "slow"]
fn every_listed_trace_can_be_shown() {
    let folder = tempdir().expect("a folder");
    let list = output(&folder, "list traces", OK);
    assert!(list.contains(TRACE) && list.contains("traces/conform/"), "{list}");
    for trace in list.lines() {
        output(&folder, &format!("show ./{trace}"), OK);
    }

    // A missing trace is an error, and so is a folder where one trace is needed.
    output(&folder, "show traces/diverge/missing.jsonl", USAGE);
    assert!(output(&folder, "export traces/diverge --to dot", USAGE).contains("a single trace"));

    // The built-in traces were read without being written to the folder.
    assert_eq!(fs::read_dir(&folder).expect("a folder").count(), 0);
}

#[test]
fn a_real_file_takes_precedence() {
    let folder = tempdir().expect("a folder");
    fs::create_dir_all(folder.path().join("traces/diverge")).expect("a folder");
    fs::write(folder.path().join(TRACE), "not a trace\n").expect("a file");
    assert!(output(&folder, &format!("show {TRACE}"), USAGE).contains("this is not a trace"));
}

#[test]
fn the_explorer_serves_its_stories_and_assets() {
    let folder = tempdir().expect("a folder");
    let mut command = check(&folder, &format!("explore {TRACE} --address 127.0.0.1:0"));
    let mut server = command.stdout(Stdio::piped()).spawn().expect("check starts");

    // The first line is `exploring on http://HOST/...`, with the port that the system has chosen.
    let line = BufReader::new(server.stdout.take().expect("a pipe")).lines().next();
    let line = line.and_then(Result::ok).unwrap_or_default();
    let host = line.split('/').nth(2).unwrap_or_default();
    let responses = ["/?of=kip101-scenario-1&at=17", "/page.css", "/page.js"].map(|page| {
        let mut stream = TcpStream::connect(host)?;
        write!(stream, "GET {page} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response).map(|_| response)
    });

    // Stop the server before any assertion, so that a failure does not leave it running.
    server.kill().expect("the server is running");
    server.wait().expect("the server exits");
    for response in responses {
        let response = response.expect("a response");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
}
