//! A limit on the address space, or an interruption, ends a command with its own exit code.

use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use klog_model::Protocol;
use klog_search::by_stateright::Search;
use klog_search::system::System;
use klog_search::{Limits, scenario};
use stateright::Model as _;
use tempfile::tempdir;

use klog_support::{exit, run_in_shell, sized, unwrapped};

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_search_that_outgrows_the_address_space_is_bounded_by_memory() {
    let search = "run --brokers 3 --records 2 --crashes 2 --moves 2 --fences 2 --threads 2";
    for engine in ["levelwise", "symbolic", "stateright"] {
        let ran =
            run_in_shell("check", "ulimit -v 750000;", &format!("{search} --engine {engine}"));
        assert_eq!(ran.code, Some(exit::INCOMPLETE), "{engine}: {}", ran.err);
        assert!(unwrapped(&ran.out).contains("bounded by memory"), "{engine}: {}", ran.out);
    }
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_later_search_makes_do_with_the_address_space_that_is_left() {
    let search = "run --brokers 3 --records 2 --failures 3 --min-isr 2 --threads 2";
    let ran = run_in_shell("check", sized("ulimit -v 750000;", "ulimit -v 1500000;"), search);
    assert_eq!(ran.code, Some(exit::INCOMPLETE), "{}", ran.err);
}

#[test]
#[cfg(target_os = "linux")]
fn a_process_log_that_does_not_fit_in_memory_is_refused() {
    let folder = tempdir().unwrap();
    let path = folder.path().join("huge.jsonl");
    // The smaller size could be read, but not decoded.
    for (start, bytes) in [("", 3 << 30), ("", 700 << 20), ("{\"format\":1}\n", 700 << 20)] {
        let mut file = File::create(&path).unwrap();
        file.write_all(start.as_bytes()).unwrap();
        file.set_len(bytes).unwrap();

        let arguments = format!("accept '{}'", path.display());
        let ran = run_in_shell("conform", "ulimit -v 1500000;", &arguments);
        assert_eq!(ran.code, Some(exit::BAD_INPUT), "{}", ran.err);
        assert!(ran.err.contains("too large to read whole"), "{}", ran.err);
    }
}

/// Stateright cannot be stopped, and asks for the actions of every state in its queue.
#[test]
fn an_interrupted_search_gives_stateright_no_more_steps() {
    let scope = scenario::by_name("one-crash").unwrap().scope();
    let limits = Limits::default();
    let search = Search::new(Arc::new(System::new(Protocol::klog(), scope)), None, limits.clone());
    let start = search.init_states().remove(0);
    assert!(search.within_boundary(&start) && !search.next_steps(&start).is_empty());

    limits.interrupted.store(true, Relaxed);
    assert!(!search.within_boundary(&start) && search.next_steps(&start).is_empty());
}
