//! The command line, a suite and the Explorer give a change the same answer.

use std::fs;
use std::sync::Arc;

use klog_explorer::verdict::{Verdict, judge};
use klog_model::fault::{Detection, Fault};
use klog_support::{exit, run, run_in, sized};
use levelwise::walks::Random;
use serde_json::{Value, json};

/// Returns faults that a search catches. Every other one is written as rules.
fn seeded_changes(count: usize) -> Vec<String> {
    let mut faults = Fault::ALL.to_vec();
    faults.retain(|fault| matches!(fault.info().caught, Detection::By(..)));
    let mut random = Random::new(138, 0);
    faults.sort_by_cached_key(|_| random.number());

    let spell = |(index, fault): (usize, &Fault)| {
        let lines = fault.info().lines;
        if index % 2 == 0 || lines.iter().any(|(_, line)| line.is_empty()) {
            return format!("klog+{}", fault.info().name);
        }
        let rules: Vec<_> = lines.iter().map(|(rule, line)| format!("({rule}: {line})")).collect();
        format!("klog+{}", rules.join("+"))
    };
    faults.iter().take(count).enumerate().map(spell).collect()
}

#[test]
#[ignore = "slow"]
fn a_change_has_one_counterexample_everywhere() {
    let folder = tempfile::tempdir().unwrap();
    for protocol in seeded_changes(sized(2, 30)) {
        let Verdict::Fails(found) = judge(&protocol, None, &Arc::default()) else {
            panic!("the Explorer shows no path for {protocol}");
        };
        let has_it = |run: &Value| {
            let is_same =
                |row: &Value| row["id"] == found.property && row["steps"] == found.path.len();
            run["scenario"] == *found.scenario
                && run["properties"].as_array().unwrap().iter().any(is_same)
        };

        let command = run("check", &["run", "--protocol", &protocol, "--format", "json"]);
        let suite = json!({"rows": [{"protocol": protocol, "expect": "holds"}]});
        fs::write(folder.path().join("suite.json"), suite.to_string()).unwrap();
        let suite = run_in(folder.path(), "check", &["suite", "suite.json", "--format", "json"]);
        assert_ne!(command.code, Some(exit::OK), "{protocol}");
        assert_eq!(suite.code, Some(exit::UNEXPECTED), "{protocol}");

        for ran in [command, suite] {
            let document: Value = serde_json::from_str(&ran.out).expect(&ran.err);
            assert!(document["runs"].as_array().unwrap().iter().any(has_it), "{protocol}");
        }
    }
}
