//! Runs cvc5 or z3 as a child process, once for each query.

use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How long a solver may take to start, and to notice that its time is up.
const GRACE: Duration = Duration::from_secs(5);
const PROGRAMS: [&str; 2] = ["cvc5", "z3"];

#[derive(Clone, Debug)]
pub struct Solver {
    program: PathBuf,
    is_cvc5: bool,
    /// The solver's name and version, such as `cvc5 1.0.3`.
    pub name: String,
    pub seed: u32,
    /// The time limit for one query.
    pub seconds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Holds,
    Fails,
    /// The solver gave up, or ran out of time.
    Unknown,
    /// The solver ignored its time limit, and was killed.
    Hung,
}

impl Solver {
    /// Finds the solver at `program`. If no program is given, looks for cvc5 or z3 on the PATH.
    pub fn find(program: Option<&Path>) -> Option<Self> {
        match program {
            Some(program) => Self::at(program),
            None => PROGRAMS.iter().find_map(|name| Self::at(Path::new(name))),
        }
    }

    /// Asks the program for its version. Returns `None` unless it answers as a known solver.
    fn at(program: &Path) -> Option<Self> {
        let output = run_within(Command::new(program).arg("--version"), "", GRACE).ok()??;
        let text = String::from_utf8_lossy(&output.stdout).to_lowercase();

        let mut words = text.lines().next()?.split_whitespace();
        let kind = words.find(|word| PROGRAMS.contains(word))?;
        let version = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()))?;

        Some(Self {
            program: program.to_owned(),
            is_cvc5: kind == "cvc5",
            name: format!("{kind} {version}"),
            seed: 0,
            seconds: 60,
        })
    }

    /// Runs a script that asserts the negation of a goal. The goal holds if that is unsatisfiable.
    pub(crate) fn ask(&self, script: &str) -> Result<Answer, String> {
        let failed = |why: &str| format!("{} failed: {why}; try another --solver", self.name);
        let output = self.run(script).map_err(|error| failed(&error.to_string()))?;
        let Some(output) = output else { return Ok(Answer::Hung) };

        let stdout = String::from_utf8_lossy(&output.stdout);
        match stdout.trim() {
            "unsat" if output.status.success() => Ok(Answer::Holds),
            "sat" if output.status.success() => Ok(Answer::Fails),
            "unknown" | "timeout" => Ok(Answer::Unknown),
            _ => {
                let stderr = String::from_utf8_lossy(&output.stderr);
                let first_line = stderr.lines().chain(stdout.lines()).next();
                Err(failed(first_line.unwrap_or(&output.status.to_string())))
            }
        }
    }

    fn run(&self, script: &str) -> io::Result<Option<Output>> {
        let seed = self.seed;
        let ms = u64::from(self.seconds) * 1000;
        let flags = if self.is_cvc5 {
            format!(
                "--lang=smt2 --finite-model-find --e-matching --seed={seed} \
                 --sat-random-seed={seed} --tlimit-per={ms}"
            )
        } else {
            format!("-in smt.random_seed={seed} sat.random_seed={seed} -T:{}", self.seconds)
        };

        let limit = Duration::from_millis(ms) + GRACE;
        run_within(Command::new(&self.program).args(flags.split(' ')), script, limit)
    }
}

/// Runs a program with this input. Kills it and returns `None` if it exceeds the time limit.
fn run_within(command: &mut Command, input: &str, limit: Duration) -> io::Result<Option<Output>> {
    let deadline = Instant::now() + limit;
    let time_left = || deadline.saturating_duration_since(Instant::now());

    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;

    let mut stdin = child.stdin.take().expect("it is piped");
    let input = input.to_owned();
    // If the program exits before it has read the whole input, its output says why.
    thread::spawn(move || stdin.write_all(input.as_bytes()));

    let stdout = read_in_background(child.stdout.take().expect("it is piped"));
    let stderr = read_in_background(child.stderr.take().expect("it is piped"));

    if let Ok(stdout) = stdout.recv_timeout(time_left())
        && let Ok(stderr) = stderr.recv_timeout(time_left())
    {
        while !time_left().is_zero() {
            if let Some(status) = child.try_wait()? {
                return Ok(Some(Output { status, stdout: stdout?, stderr: stderr? }));
            }
            thread::sleep(Duration::from_millis(1));
        }
    }

    child.kill()?;
    child.wait()?;
    Ok(None)
}

fn read_in_background(mut pipe: impl Read + Send + 'static) -> Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        sender.send(pipe.read_to_end(&mut bytes).map(|_| bytes)).ok()
    });
    receiver
}
