//! Checks that third-party tools can read the output of `check export`. The tests export every
//! committed trace, and one trace whose names contain markup.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use klog_harness::files;
use klog_show::export::{Format, export};
use klog_support::sized;
use klog_trace::Trace;
use serde_json::{Value, json};

use crate::chromium::Chromium;
use crate::packages::{from_npm, from_pypi};
use crate::target;

/// Returns the name and content of each trace, and its export in this format.
fn exports(format: &str) -> Vec<(String, Trace, String)> {
    let format = Format::by_name(format).expect("a format");
    let paths = files::committed(&target()).expect("traces are committed");
    let read = |path: &PathBuf| (path.display().to_string(), files::read(path).expect("a trace"));
    let mut traces: Vec<(String, Trace)> = paths.iter().step_by(sized(10, 1)).map(read).collect();
    let (_, first) = &traces[0];
    let mut hostile = first.clone();
    hostile.header.protocol = "own:\"#;&lt;--\\ [[x]] </b> **\n%%{end}\r é".into();
    hostile.header.property = "end\nend; @enduml".into();
    hostile.header.verdict = "violated".into();
    traces.push(("a hostile one".into(), hostile));
    let written = traces.into_iter().map(|(name, trace)| {
        let text = export(&trace, format);
        (name, trace, text)
    });
    written.collect()
}

/// Pipes `input` through a program and returns its standard output.
fn pipe(command: &mut Command, input: &str) -> String {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect(".ci/run --all installs the program");
    let mut stdin = process.stdin.take().expect("it is piped");
    // Write from another thread: the program may fill its output pipe before it has read
    // everything.
    std::thread::scope(|scope| {
        scope.spawn(move || stdin.write_all(input.as_bytes()));
        let output = process.wait_with_output().expect("it ends");
        assert!(!output.stdout.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("a text")
    })
}

#[test]
fn mermaid_reads_each_step() {
    let mermaid = from_npm(&target(), "mermaid", "13.0.0", "dist/mermaid.min.js");
    let mut chromium = Chromium::start();
    chromium.open("about:blank");
    chromium.eval(&format!("{mermaid};0"));
    let mut read = |text: &str| {
        chromium.eval(&format!(
            "mermaid.render('diagram', {text}).then(({{diagramType, svg}}) => [diagramType, \
               svg.match(/<g class=\"(note-|message\")/g)?.length ?? 0], why => String(why))",
            text = json!(text)
        ))
    };
    for (name, trace, text) in exports("mermaid") {
        // The red box around a violation has a note of its own.
        let frame = usize::from(trace.header.verdict == "violated");
        assert_eq!(read(&text), json!(["sequence", trace.steps.len() + frame]), "{name}\n{text}");
    }
    let invalid = read("sequenceDiagram\n    Note ovr b1: x\n");
    assert!(invalid.as_str().is_some_and(|why| why.contains("Error at line 2")), "{invalid}");
}

#[test]
fn plantuml_reads_each_broker() {
    let exports = exports("plantuml");
    let invalid = "@startuml\nnote ovr b1 : x\n@enduml\n";
    let all: String = exports.iter().map(|(_, _, text)| text.as_str()).chain([invalid]).collect();
    let output = pipe(Command::new("plantuml").arg("-syntax"), &all);
    let mut lines = output.lines();
    for (name, trace, text) in &exports {
        let nodes = format!("({} participants)", trace.header.bounds.brokers + 1);
        let read = [lines.next(), lines.next()];
        assert_eq!(read, [Some("SEQUENCE"), Some(nodes.as_str())], "{name}\n{text}");
    }
    assert_eq!(lines.next(), Some("ERROR"));
}

/// A script that parses ITF traces, and prints each trace's step numbers or error on one line. It
/// caches `namedtuple`, which `itf_py` calls for every record, and so runs ten times faster.
const READ_ITF: &str = "
import collections, functools, itf_py, json, sys
alike = functools.cache(collections.namedtuple)
itf_py.itf.namedtuple = lambda name, fields: alike(name, tuple(fields))
for text in json.load(sys.stdin):
    try:
        trace = itf_py.trace_from_json(json.loads(text))
        assert all(set(state.values) == set(trace.vars) for state in trace.states)
        print(json.dumps([state.values['step'] for state in trace.states]))
    except Exception as why:
        print(json.dumps(repr(why)))
";

#[test]
fn itf_has_a_state_for_each_step() {
    let python = from_pypi(&target(), "itf-py", "0.5.0");
    let exports = exports("itf");
    let texts = exports.iter().map(|(_, _, text)| text.as_str());
    let texts: Vec<&str> = texts.chain(["{\"states\": []}"]).collect();
    let output = pipe(Command::new(python).args(["-c", READ_ITF]), &json!(texts).to_string());
    let mut lines = output.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    for (name, trace, _) in &exports {
        let steps: Vec<usize> = (0..=trace.steps.len()).collect();
        assert_eq!(lines.next(), Some(json!(steps)), "{name}");
    }
    assert_eq!(lines.next(), Some(json!("KeyError('vars')")));
}
