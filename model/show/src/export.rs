//! Exports a trace in the formats of other tools.

mod diagram;
pub mod html;
mod itf;

use std::fmt;

use klog_trace::{Expect, Trace};

use crate::sequence::{sequence, title};

/// A format that a trace can be written in.
#[derive(Clone, Copy)]
pub struct Format {
    /// The name on the command line.
    pub name: &'static str,
    /// The file extension, without the leading dot.
    pub extension: &'static str,
    /// A one-line description for `--help`.
    pub what: &'static str,
    write: fn(&Trace) -> String,
}

/// Every format. To add one, write its function and add a row here.
pub const FORMATS: [Format; 7] = [
    Format {
        name: "svg",
        extension: "svg",
        what: "A sequence diagram as a picture",
        write: sequence,
    },
    Format {
        name: "html",
        extension: "html",
        what: "The Explorer's player, captions and diagram in one file",
        write: html::write,
    },
    Format {
        name: "mermaid",
        extension: "mmd",
        what: "A Mermaid sequence diagram",
        write: diagram::mermaid,
    },
    Format {
        name: "plantuml",
        extension: "puml",
        what: "A PlantUML sequence diagram",
        write: diagram::plantuml,
    },
    Format {
        name: "itf",
        extension: "itf.json",
        what: "Every complete state, in Apalache's Informal Trace Format",
        write: itf::write,
    },
    Format {
        name: "dot",
        extension: "dot",
        what: "The happens-before relation, as a Graphviz graph",
        write: diagram::dot,
    },
    Format {
        name: "rust-test",
        extension: "rs",
        what: "A test that replays the trace on the real code",
        write: rust_test,
    },
];

impl Format {
    pub fn by_name(name: &str) -> Option<Self> {
        FORMATS.into_iter().find(|format| format.name == name)
    }
}

impl fmt::Debug for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// Converts the trace to this format. The output is deterministic.
pub fn export(trace: &Trace, format: Format) -> String {
    (format.write)(trace)
}

/// Writes a test that replays the trace on the real code, for a package that depends on
/// `klog-conform` and `klog-trace`.
fn rust_test(trace: &Trace) -> String {
    // A trace of a faulty protocol predicts the step in which the correct code does something else,
    // and the replay stops there.
    let (steps, diverges_at) = match &trace.header.expect {
        Expect::Conform => (trace.steps.len(), "None".to_owned()),
        Expect::Diverge(predicted) => (predicted.step, format!("Some({})", predicted.step)),
    };
    let text = trace.to_text();
    // The raw string needs more `#` marks than any run of them in the text. A bare carriage return
    // would also break it, but the JSON contains none.
    let longest = text.split(|c| c != '#').map(str::len).max().unwrap_or(0);
    let marks = "#".repeat(longest + 1);
    format!(
        "//! {}.

use klog_trace::Trace;

const TRACE: &str = r{marks}\"{text}\"{marks};

#[test]
fn the_real_code_does_what_the_trace_expects() {{
    let trace = Trace::parse(TRACE).expect(\"a trace\");
    let done = klog_conform::replay(&trace);
    let done = done.unwrap_or_else(|why| panic!(\"{{}}\", why.report(\"TRACE\", \"memory\")));
    assert_eq!((done.steps, done.diverged_at), ({steps}, {diverges_at}));
}}
",
        title(trace).escape_debug()
    )
}

#[cfg(test)]
mod tests;
