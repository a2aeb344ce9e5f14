//! `cargo xtask kafka-traces`: writes the stored traces of `kafka-4.x`. It needs no Java.

use std::collections::BTreeMap;
use std::path::Path;

use klog_harness::cli::kafka::{CORE_SET, TRACES};
use klog_harness::cli::shared::{Threads, UNEXPECTED, complain};

use super::{core_set, scripted};
use crate::core_set::command::sync_folder;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Also regenerate the core set, which explores the whole standard suite (slow).
    #[arg(long)]
    core: bool,
    /// Write nothing; exit with 16 if anything would change.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    threads: Threads,
}

pub fn run(args: &Args) -> u8 {
    let named = scripted().into_iter().map(|(name, trace)| (name.to_owned(), trace));
    let mut folders = vec![(TRACES, named.collect::<Vec<_>>())];
    if args.core {
        let (classes, traces) = core_set(args.threads.count());
        println!("{} steps in {} classes", classes.values().sum::<u64>(), classes.len());
        let numbers = (1..).map(|number: u32| format!("{number:03}"));
        folders.push((CORE_SET, numbers.zip(traces).collect()));
    }

    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut exit = 0;
    for (folder, traces) in folders {
        let texts = traces.iter().map(|(name, trace)| (format!("{name}.jsonl"), trace.to_text()));
        let texts: BTreeMap<String, String> = texts.collect();
        let changed = match sync_folder(&root.join(folder), &texts, args.check) {
            Ok(changed) => changed.len(),
            Err(what) => return complain(&what),
        };

        println!("{folder}: {} traces; {changed} files changed", texts.len());
        if args.check && changed > 0 {
            exit = UNEXPECTED;
        }
    }
    exit
}
