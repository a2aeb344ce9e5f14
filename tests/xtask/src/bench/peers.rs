//! Runs other model checkers on the packed-log benchmark. Each generates a verifier in C, and only
//! the verifier's run is timed.

use std::path::Path;
use std::process::Command;
use std::time::Instant;
use std::{env, fs, io};

use crate::bench::Measurement;

pub struct Peer {
    pub program: &'static str,
    pub label: &'static str,
    /// The shell commands that build and run the verifier.
    build: &'static str,
    run: &'static str,
    /// The labels that follow two numbers in the verifier's output: the count of distinct states,
    /// and the count of generated states.
    counts: [&'static str; 2],
}

pub static PEERS: [Peer; 2] = [
    Peer {
        program: "spin",
        label: "SPIN, DFS",
        // Ignore SPIN's exit status. SPIN reports an error for a function call in a Promela guard,
        // but still generates the verifier.
        build: "spin -a packedlog.pml; \
            cc -O3 -march=native -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=8000 pan.c -o pan",
        run: "./pan -w24 -m1000",
        counts: [" states, stored", " transitions"],
    },
    Peer {
        program: "rumur",
        label: "Rumur",
        build: "rumur --threads 1 --deadlock-detection off --symmetry-reduction off \
            --counterexample-trace off --set-capacity 268435456 --output one.c packedlog.m && \
            cc -std=c11 -O3 -march=native -DNDEBUG one.c -o one -lpthread -latomic",
        run: "./one",
        counts: [" states, ", " rules fired in"],
    },
];

const SOURCES: [(&str, &str); 3] = [
    ("packedlog.h", include_str!("packedlog.h")),
    ("packedlog.m", include_str!("packedlog.m")),
    ("packedlog.pml", include_str!("packedlog.pml")),
];

impl Peer {
    pub fn is_installed(&self) -> bool {
        let path = env::var_os("PATH").unwrap_or_default();
        env::split_paths(&path).any(|folder| folder.join(self.program).is_file())
    }

    /// Builds the verifier and times one run. Memory use is not measured.
    pub fn measure(&self) -> io::Result<Measurement> {
        let folder = tempfile::tempdir()?;
        SOURCES.iter().try_for_each(|(name, text)| fs::write(folder.path().join(name), text))?;
        shell(self.build, folder.path())?;

        let started = Instant::now();
        let output = shell(self.run, folder.path())?;
        let seconds = started.elapsed().as_secs_f64();

        let number_before = |label| {
            let (before, _) = output.rsplit_once(label)?;
            before.split_whitespace().last()?.parse().ok()
        };
        match self.counts.map(number_before) {
            [Some(unique), Some(generated)] => {
                Ok(Measurement { unique, generated, seconds, bytes: 0 })
            }
            _ => Err(io::Error::other("its output has no state count")),
        }
    }
}

fn shell(command: &str, folder: &Path) -> io::Result<String> {
    let output = Command::new("sh").args(["-c", command]).current_dir(folder).output()?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(errors.lines().next().unwrap_or(command)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into())
}
