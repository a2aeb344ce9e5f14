//! Finds the workspace's programs and examples, and runs them to their end.

use std::collections::BTreeMap;
use std::env;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;

use serde_json::Value;

use crate::root;

/// Returns the path of a program or an example.
pub fn binary(name: &str) -> &'static Path {
    static FOUND: Mutex<BTreeMap<String, &Path>> = Mutex::new(BTreeMap::new());
    let find = || {
        // Cargo builds a package's own programs for its tests, but not those of other packages.
        let own = env::var_os(format!("CARGO_BIN_EXE_{name}"));
        &*own.map_or_else(|| build(name), PathBuf::from).leak()
    };
    FOUND.lock().unwrap().entry(name.to_owned()).or_insert_with(find)
}

/// Has Cargo bring a program or an example up to date, and returns its path.
fn build(name: &str) -> PathBuf {
    let is_program = ["check", "conform", "klog"].contains(&name);
    // `.ci/run --all` has built everything, with features that this command would not ask for.
    if let Some(folder) = env::var_os("KLOG_BUILT") {
        return Path::new(&folder).join(if is_program { "" } else { "examples" }).join(name);
    }

    let mut command = cargo("build");
    // For one program alone, Cargo would build the macros again, and all that uses them.
    command.args(["--bins", "--message-format=json"]);
    if !is_program {
        command.args(["--example", name]);
    }
    let built = CommandResult::from(command.output().expect("Cargo starts"));

    let messages = built.out.lines().flat_map(serde_json::from_str::<Value>);
    let mut targets = messages.filter(|message| message["target"]["name"] == name);
    let path = targets.find_map(|message| Some(message["executable"].as_str()?.into()));
    path.unwrap_or_else(|| panic!("{name} is not built: {}", built.err))
}

/// Returns a command of Cargo that reuses what was built for this test.
pub fn cargo(subcommand: &str) -> Command {
    let program = env::current_exe().expect("a test");
    let is_thorough = program.iter().any(|folder| folder == "thorough");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(root()).arg(subcommand);
    cargo.args(["--profile", if is_thorough { "thorough" } else { "dev" }]);

    // Some build scripts would run again because of the variables that describe the test's package.
    cargo.env_remove("OUT_DIR");
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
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
    // A program that is given by its name, such as `sh`, may start any of ours.
    let ours = if program.is_absolute() { program } else { binary("conform") };
    let binaries = ours.parent().expect("a folder").to_owned();
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([binaries].into_iter().chain(env::split_paths(&path)));
    let mut command = Command::new(program);
    command.arg0(program.file_name().expect("a file")).env("PATH", path.expect("a path"));
    // With this, a program of the test's own package would think that Cargo had started it.
    command.env_remove("CARGO_PKG_NAME");
    command
}

/// Collapses each run of white space to one space, so that line breaks do not matter.
pub fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The exit code and output of a command.
pub struct CommandResult {
    /// `None` after a signal.
    pub code: Option<i32>,
    /// Standard output.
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

/// Runs a binary through a shell, after the commands in `before`. Tests use it to set a `ulimit` or
/// to redirect output to a full device.
pub fn run_in_shell(name: &str, before: &str, arguments: &str) -> CommandResult {
    let program = binary(name).display().to_string();
    let line = format!("{before} exec '{program}' {arguments}");
    let output = Command::new("sh").current_dir(root()).args(["-c", &line]).output();
    CommandResult::from(output.expect("a shell"))
}
