//! Shared by the tests: the workspace's binaries, traces, files and golden files.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;
use std::{env, fs};

use klog_harness::files;
use klog_trace::{Expect, Trace};

/// The exit codes that docs/checking.md promises. They are not imported from the programs, so that
/// a test fails if a program changes one.
pub mod exit {
    /// Every result is as expected, and every search is complete.
    pub const OK: i32 = 0;
    /// `klog dump-log`: records are missing.
    pub const RECORDS_MISSING: i32 = 1;
    /// `klog may-stop`: the broker must not stop.
    pub const MUST_NOT_STOP: i32 = 1;
    /// The command line is wrong, or an input is unreadable or damaged.
    pub const BAD_INPUT: i32 = 2;
    /// The check was cut short or could not be set up, and found no violation.
    pub const INCOMPLETE: i32 = 3;
    /// `check`: an invariant is violated.
    pub const VIOLATION: i32 = 12;
    /// `check`: a progress property is violated.
    pub const NO_PROGRESS: i32 = 13;
    /// `check`: no invariant is violated, but a record can be lost, as with `acks=1`.
    pub const LOSS_OUTSIDE_GUARANTEE: i32 = 14;
    /// The check never reached its subject, for example because nothing was written.
    pub const VACUOUS: i32 = 15;
    /// `check find`: no reachable state meets the condition.
    pub const NOT_FOUND: i32 = 15;
    /// A result differs from what a suite expects, or from what a generated file says.
    pub const UNEXPECTED: i32 = 16;
    /// `conform`: the code differs from the model, violates a property or loses a record.
    pub const NONCONFORMING: i32 = 17;
    /// `conform`: a trace cannot be replayed.
    pub const NO_REPLAY: i32 = 18;
    /// `check prove` found neither a proof nor a loss.
    pub const NOT_PROVED: i32 = 19;
    /// The program itself failed, for example by a panic.
    pub const INTERNAL_ERROR: i32 = 70;
    /// `klog`: a disk or the output failed.
    pub const IO_ERROR: i32 = 74;
    /// A signal interrupted the program.
    pub const INTERRUPTED: i32 = 130;
}

/// Returns the root of the workspace.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace")
}

/// Returns the path of a program or an example, which cargo has built for these tests. Each is
/// linked into one folder under its usual name, because the programs look for each other.
pub fn binary(name: &str) -> &'static Path {
    static LINKS: LazyLock<BTreeMap<&str, PathBuf>> = LazyLock::new(|| {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(profile());
        fs::create_dir_all(&folder).expect("a folder");

        let mut links = BTreeMap::new();
        for &(name, program) in crate::PROGRAMS {
            let link = folder.join(name);
            // An earlier run may have made the link. It is relative, so it survives a move.
            let built = Path::new(program).file_name().expect("a file");
            symlink(Path::new("../..").join(profile()).join(built), &link).ok();
            links.insert(name, link);
        }
        links
    });
    LINKS.get(name).unwrap_or_else(|| panic!("no program {name} among {:?}", LINKS.keys()))
}

/// The name of the folder that has the programs, such as `debug`.
fn profile() -> &'static OsStr {
    let (_, program) = crate::PROGRAMS[0];
    Path::new(program).parent().and_then(Path::file_name).expect("a folder")
}

/// Runs a binary from the root of the workspace.
pub fn run(name: &str, args: &[&str]) -> CommandResult {
    run_in(root(), name, args)
}

/// Runs a binary from this folder.
pub fn run_in(folder: &Path, name: &str, args: &[&str]) -> CommandResult {
    let output = installed(binary(name)).current_dir(folder).args(args).output();
    CommandResult::from(output.expect("the binary starts"))
}

/// Runs a command line, whose first word is a binary, with `input` on its standard input.
pub fn run_with_input(line: &str, input: &str) -> CommandResult {
    let (name, arguments) = line.split_once(' ').expect("a command");
    let mut command = installed(binary(name));
    command.args(arguments.split(' '));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(input.as_bytes()).expect("the binary reads");
    drop(stdin);
    child.wait_with_output().expect("the binary ends").into()
}

/// Returns a command that starts `program` as if the workspace's binaries were installed on `PATH`.
pub fn installed(program: &Path) -> Command {
    let binaries = binary(crate::PROGRAMS[0].0).parent().expect("a folder").to_owned();
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([binaries].into_iter().chain(env::split_paths(&path)));
    let mut command = Command::new(program);
    command.arg0(program.file_name().expect("a file")).env("PATH", path.expect("a path"));
    command
}

/// Collapses each run of white space to one space, so that line breaks do not matter.
pub fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The exit code and output of a command.
pub struct CommandResult {
    pub code: Option<i32>,
    pub out: String,
    /// Standard error, without progress lines: on a slow machine any search prints them.
    pub err: String,
}

impl From<Output> for CommandResult {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("output is UTF-8");
        let mut err = text(output.stderr);
        if err.contains(": so far: ") {
            let is_progress = |line: &str| {
                line.starts_with("check: so far: ") || line.starts_with("conform: so far: ")
            };
            let lines = err.split_inclusive('\n').filter(|line| !is_progress(line));
            err = lines.collect();
        }
        Self { code: output.status.code(), out: text(output.stdout), err }
    }
}

/// A committed trace with its file name.
#[derive(Clone)]
pub struct NamedTrace {
    pub name: String,
    pub trace: Trace,
}

/// The committed traces are read once, because parsing them costs far more than copying them.
static COMMITTED: LazyLock<Vec<NamedTrace>> = LazyLock::new(read_committed);

/// Returns every committed trace. Panics unless there are both conforming and diverging traces.
pub fn committed() -> Vec<NamedTrace> {
    COMMITTED.clone()
}

fn read_committed() -> Vec<NamedTrace> {
    let paths = files::committed(root()).expect("traces are committed");
    let read = |path: PathBuf| {
        let name = path.file_stem().expect("a file").to_string_lossy().into_owned();
        let trace = files::read(&path).unwrap_or_else(|error| panic!("{error}"));
        NamedTrace { name, trace }
    };
    let traces: Vec<NamedTrace> = paths.into_iter().map(read).collect();
    for conform in [true, false] {
        assert!(
            traces.iter().any(|stored| is_conform(&stored.trace) == conform),
            "no trace to agree with, or none to part from"
        );
    }
    traces
}

/// Returns whether the code must agree with the trace to the end.
pub fn is_conform(trace: &Trace) -> bool {
    trace.header.expect == Expect::Conform
}

/// Returns the committed traces that the code must agree with, except those in `traces/core`, which
/// have their own tests.
pub fn conforming() -> impl Iterator<Item = NamedTrace> {
    let is_core =
        |stored: &NamedTrace| ["core", "shipped"].contains(&&*stored.trace.header.scenario);
    COMMITTED.iter().filter(move |stored| is_conform(&stored.trace) && !is_core(stored)).cloned()
}

/// Runs a binary through a shell, after the commands in `before`. Tests use it to set a `ulimit` or
/// to redirect output to a full device.
pub fn run_in_shell(name: &str, before: &str, arguments: &str) -> CommandResult {
    let program = binary(name).display().to_string();
    let line = format!("{before} exec '{program}' {arguments}");
    let output = Command::new("sh").current_dir(root()).args(["-c", &line]).output();
    CommandResult::from(output.expect("a shell"))
}

/// The environment variable that makes tests rewrite golden files instead of comparing them.
pub const UPDATE: &str = "UPDATE_GOLDEN";

/// Reads a file, given by its path from the workspace root.
pub fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// The project's folders. Any other folder in the root is ignored.
const FOLDERS: [&str; 5] = ["docs", "impl", "model", "tests", "traces"];

/// Returns the sorted paths, from the root, of the files with this ending. Covers [`FOLDERS`], and
/// the documents and manifests in the root.
pub fn files(ending: &str) -> Vec<String> {
    let mut found: Vec<String> = names(root())
        .into_iter()
        .filter(|name| [".md", ".toml"].iter().any(|extension| name.ends_with(extension)))
        .collect();
    for folder in FOLDERS {
        walk(folder, &mut found);
    }
    found.retain(|name| name.ends_with(ending));
    found.sort();
    found
}

/// Returns the names in a folder, except hidden ones.
fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let name = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry.expect("a folder can be read to its end");
        entry.file_name().into_string().expect("names are UTF-8")
    };
    entries.map(name).filter(|name| !name.starts_with('.')).collect()
}

/// Adds the path of every file below `folder` to `found`.
fn walk(folder: &str, found: &mut Vec<String>) {
    for name in names(&root().join(folder)) {
        let path = format!("{folder}/{name}");
        if root().join(&path).is_dir() {
            walk(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// Compares a text with a committed file; with `UPDATE_GOLDEN=1` writes the file instead.
pub fn golden(file: &str, text: &str) {
    let path = root().join(file);
    if env::var_os(UPDATE).is_some_and(|v| v == "1") {
        fs::write(&path, text).unwrap_or_else(|e| panic!("{file}: {e}"));
        return;
    }
    let committed = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == text,
        "{file} is not what the code writes; look at the difference after `{UPDATE}=1 cargo test`"
    );
}
