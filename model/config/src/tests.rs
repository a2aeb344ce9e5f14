//! Tests the analysis of a topic's settings, and the advice that follows from it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};

use klog_model::{KAFKA, Protocol};
use klog_search::{Limits, Observer, search_confined};
use klog_support::sized;
use klog_trace::property::Property::DataLoss;

use super::allowance::Allowance;
use super::answer::Answer;
use super::changes::Context;
use super::evidence::{Origin, Spot, Target};
use super::failures::Failures;
use super::groups::{Flags, Plan, plan};
use super::input::{File, read};
use super::overview::judge;
use super::run::Run;
use super::search::interleavings;
use super::settings::{Key, Settings};
use super::summary::Summary;
use super::trial::Trial;
use super::{Analysis, Depth, Question, analyse, gaps, proof, rejoining, sets_to_try, text};

/// Returns settings with one replica for each zone in a list such as `a,a,b`.
pub fn placed(racks: &str, min_isr: u8) -> Settings {
    let replicas = racks.split(',').count() as u8;
    let mut settings = Settings { replicas, min_isr, ..Settings::DEFAULT };
    settings.set_racks(racks).unwrap();
    settings
}

/// Returns the value of `Settings::out_of_sync` in which these replicas are out of the ISR.
fn lagging(replicas: &[u8]) -> u8 {
    super::settings::bit_mask(replicas.iter().copied())
}

/// Returns the trial of a set of one or two failures, which is given by its name in the table.
fn under_kafka(settings: Settings, set: &str) -> Trial {
    let mut sets = (1..=2).flat_map(|size| Failures::all(size, settings));
    let set = sets.find(|failures| failures.to_string() == set).unwrap();
    Trial::new(&Protocol::by_name(KAFKA).unwrap(), settings, &set)
}

/// Returns the length of the shortest path to a loss, found by a plain breadth-first search.
fn shortest_loss_without_reductions(trial: &Trial) -> Option<usize> {
    // Each entry of the queue is a run, the failures that it has left, and its number of steps.
    let none_held = 0;
    let begin = |start: &Vec<_>| {
        (Run::new(&trial.system, none_held, start), Allowance::of(&trial.failures), 0)
    };
    let mut queue: VecDeque<_> = trial.starts.iter().map(begin).collect();
    let mut seen = BTreeSet::new();
    while let Some((run, allowance, steps)) = queue.pop_front() {
        if run.hits(DataLoss) {
            return Some(steps);
        }
        for action in run.enabled() {
            allowance.after(action, trial.settings, &|n| run.process(n), |left| {
                let mut next = run.clone();
                if next.take(action) && seen.insert((next.state.row(), left)) {
                    queue.push_back((next, left, steps + 1));
                }
            });
        }
    }
    None
}

#[test]
#[ignore = "slow"]
fn the_reductions_keep_verdict_and_length_for_zones_and_replicas_out_of_sync() {
    let degraded = |racks, min_isr, out_of_sync| Settings { out_of_sync, ..placed(racks, min_isr) };
    for (settings, set, loses) in [
        (placed("a,a", 2), "zone cut-off", false),
        (placed("a,a", 2), "zone power loss", true),
        (Settings { flushes: true, ..placed("a,a", 1) }, "zone power loss", false),
        (Settings { unclean: true, ..placed("a,b,b", 1) }, "cut-off + zone cut-off", true),
        (Settings { unclean: true, ..placed("a,b,a", 1) }, "lag + zone cut-off", true),
        (degraded("a,b,a", 2, lagging(&[2])), "zone power loss", true),
        (degraded("a,b,c", 2, lagging(&[2, 3])), "power loss", false),
    ] {
        let trial = under_kafka(settings, set);
        let (_, path) = search_confined(&trial.system, &trial, DataLoss, &Limits::default());
        let found = (path.is_some(), path.map(|path| path.len()));
        assert_eq!(
            found,
            (loses, shortest_loss_without_reductions(&trial)),
            "{set} with {settings}"
        );
    }
}

#[test]
fn every_pair_with_a_zone_is_exhausted_if_the_min_isr_is_all_of_five_replicas() {
    let settings = placed("a,b,c,a,b", 5);
    let limits = Limits { states: Some(10_000), ..Limits::default() };
    for set in Failures::all(2, settings).iter().filter(|set| set.has_zone()) {
        let found = interleavings(&under_kafka(settings, &set.to_string()), DataLoss, &limits);
        assert!(found.is_safe(), "{set}");
    }
    // A power loss in both zones can destroy every copy, so this search must continue past the
    // first failure.
    let fatal = under_kafka(placed("a,a,b,b", 4), "2 zone power losses");
    assert!(!interleavings(&fatal, DataLoss, &limits).is_safe());
}

#[test]
fn a_zone_that_comes_back_meets_the_race_of_two_followers_that_rejoin() {
    let trial = under_kafka(placed("a,a,b,b", 2), "leader change + zone power loss");
    let path = rejoining::loss(&trial, &Limits::default()).unwrap();
    assert_eq!((path.causes(&trial.system), path.is_relied_on()), (vec!["X2"], true));
}

#[test]
fn a_search_finds_no_loss_in_what_is_called_proved() {
    let mut proved = 0;
    let mut losing = 0;
    for (min_isr, unclean, out_of_sync) in [
        (1, true, lagging(&[])),
        (1, false, lagging(&[2])),
        (2, false, lagging(&[])),
        (2, true, lagging(&[2])),
    ] {
        let settings = Settings { unclean, out_of_sync, ..placed("a,b", min_isr) };
        for set in (1..=2).flat_map(|size| Failures::all(size, settings)) {
            let trial = Trial::new(&Protocol::plain(), settings, &set);
            let is_safe = interleavings(&trial, DataLoss, &Limits::default()).is_safe();
            assert!(is_safe || !proof::covers(&trial), "{set} with {settings}");
            if proof::covers(&trial) {
                proved += 1;
            }
            if !is_safe {
                losing += 1;
            }
        }
    }

    // The test has met enough sets of both kinds to mean something.
    assert!(proved > 50 && losing > 10, "{proved} and {losing}");
}

#[test]
fn a_zone_is_not_any_two_brokers() {
    let settings = Settings { out_of_sync: lagging(&[3]), ..placed("a,b,b", 2) };
    // The power loss of a zone is the last kind of failure.
    let set = Failures::all(1, settings).pop().unwrap();
    assert_eq!(set.to_string(), "zone power loss");
    let trial = |racks| Trial::new(&Protocol::plain(), Settings { racks, ..settings }, &set);
    let is_safe = |racks| interleavings(&trial(racks), DataLoss, &Limits::default()).is_safe();

    // Replicas 1 and 2 have the record. It survives in the zones a,b,b, but not in a,a,b.
    assert_eq!([[1, 2, 2, 0, 0], [1, 1, 2, 0, 0]].map(is_safe), [true, false]);
}

fn question(settings: Settings, protocol: &str, failures: usize) -> Question {
    let limits = Limits { states: Some(20_000), ..Limits::default() };
    let protocol = Protocol::by_name(protocol).unwrap();
    Question { settings, protocol, failures, limits, fail_on: None, depth: Depth::Table }
}

fn analysed(settings: Settings, protocol: &str, failures: usize) -> Analysis {
    analyse(&question(settings, protocol, failures), &|_| Observer::default())
}

/// Plans a file with this text, or only the flags if it is empty.
fn planned(text: &str, flags: &Flags<'_>) -> Plan {
    let file = (!text.is_empty()).then(|| File { name: "file".to_owned(), text: text.to_owned() });
    plan(&read(file.as_slice(), &|_| None).unwrap(), flags).unwrap()
}

fn summarized(analysis: &Analysis) -> Summary {
    let flags = Flags { protocol: Some(&analysis.protocol), ..Flags::default() };
    let Plan { mut groups, evidence, .. } = planned("", &flags);
    let mut group = groups.remove(0);
    let origin = |key: Key| Origin {
        key,
        safety: analysis.settings.safety(key),
        spot: Spot::new(key.name(), "", Target::default()),
    };
    group.settings = analysis.settings;
    group.own = Key::all().map(origin).into();

    Summary::of(analysis, &Context { group: &group, evidence: &evidence, has_other_topics: false })
}

fn summary(settings: Settings, protocol: &str, failures: usize) -> Summary {
    summarized(&analysed(settings, protocol, failures))
}

#[test]
#[ignore = "slow"]
fn one_zone_lags_and_the_other_loses_power() {
    for protocol in [KAFKA, "plain-isr"] {
        let summary = summary(placed("a,a,b,b", 2), protocol, 2);
        assert!(
            summary.loses.ends_with("lagging followers and a zone's power loss."),
            "{summary:?}"
        );
        assert_eq!(
            summary.change,
            "Set min.insync.replicas=3; then 2 failures block writes, and the failure of a zone \
             blocks writes."
        );
        assert_eq!(summary.survives.contains("(proved)"), protocol == "plain-isr", "{summary:?}");
    }
}

#[test]
#[ignore = "slow"]
fn the_advice_is_the_smallest_change_whatever_the_limit_of_failures() {
    let standard = Settings { min_isr: 2, ..Settings::DEFAULT };
    let old = Settings { elr: false, ..standard };
    for (settings, protocol, change) in [
        (standard, KAFKA, "Change nothing."),
        (
            Settings { unclean: true, ..Settings::DEFAULT },
            KAFKA,
            "Set min.insync.replicas=2 and unclean.leader.election.enable=false; then 2 failures",
        ),
        (
            Settings { replicas: 1, ..Settings::DEFAULT },
            KAFKA,
            "Set replication.factor=3 and min.insync.replicas=2;",
        ),
        (Settings { ephemeral: true, ..standard }, KAFKA, "Use persistent storage;"),
        (placed("a,a,b", 2), "plain-isr", "Put the replicas in the zones a,b,c;"),
        (old, KAFKA, "Set eligible.leader.replicas.version=1;"),
        (old, "kafka-3.7", "Upgrade to Kafka 4.1 or later, and run `kafka-features.sh"),
    ] {
        let limits = Limits { states: Some(400_000), ..Limits::default() };
        let protocol = Protocol::by_name(protocol).unwrap();
        let question = Question {
            settings,
            protocol,
            failures: 1,
            limits,
            fail_on: None,
            depth: Depth::Table,
        };
        let summary = summarized(&analyse(&question, &|_| Observer::default()));
        assert!(summary.change.starts_with(change), "{settings}: {summary:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_topic_that_follows_the_advice_needs_no_further_change() {
    for protocol in ["kafka-2.7", "kafka-3.7", KAFKA] {
        for (replicas, min_isr, unclean) in [(1, 1, false), (3, 1, false), (3, 2, true)] {
            let now = Settings { replicas, min_isr, unclean, elr: false, ..Settings::DEFAULT };
            let advice = analysed(now, protocol, 1).advice.unwrap();
            let then = summary(advice.settings, if advice.upgrades { KAFKA } else { protocol }, 1);
            assert_eq!(then.change, "Change nothing.", "{now} under {protocol}: {advice:?}");
        }
    }
}

#[test]
fn the_rows_have_the_loss_for_which_the_advice_rejects_a_change() {
    for (replicas, min_isr) in [(3, 3), (4, 3)] {
        let settings = Settings { replicas, min_isr, elr: false, ..Settings::DEFAULT };
        let summary = summary(settings, "kafka-3.7", 1);
        assert!(summary.loses.ends_with(": lagging followers and a power loss."), "{summary:?}");
        assert!(summary.change.starts_with("Upgrade"), "{summary:?}");
    }
}

#[test]
fn every_gap_of_a_release_is_named_whatever_the_search_finds() {
    let mut analysis = analysed(placed("a", 1), KAFKA, 1);
    for (releases, has_zookeeper, expected) in [
        (&["klog", "0.10"][..], false, ""),
        (&["0.11", "2.8", "3.2"], true, "7"),
        (&["3.3", "3.5"], false, "1 2 4 6 7"),
        (&["3.6"], false, "1 2 4 5 6 7"),
        (&["3.7", "3.9", "3.9.1"], false, "1 2 4 5 6 7 8"),
        (&["3.9"], true, "4 5 6 7 8"),
        (&["4.0", "4.1", "4.4"], false, "1 2 3 4 5 6 7 8"),
    ] {
        for release in releases {
            analysis.rules = klog_verify::names::protocol(release).unwrap();
            let sentence = gaps::of_release(&analysis, has_zookeeper).unwrap_or_default();
            let named = (1..=8).filter(|number| sentence.contains(&format!("X{number}")));
            let named: Vec<_> = named.map(|number| number.to_string()).collect();
            assert_eq!(named.join(" "), expected, "{release}: {sentence}");
        }
    }
}

#[test]
fn flushing_does_not_save_the_only_disk() {
    let analysis = analysed(Settings { flushes: true, ..placed("a", 1) }, KAFKA, 1);
    assert_eq!(summarized(&analysis).loses, "A record CAN BE LOST with 1 failure: a lost disk.");
    assert!(text::stories(&analysis).contains("plays a lost disk as a power loss"));
}

#[test]
fn a_shutdown_empties_ephemeral_storage_even_if_it_is_flushed() {
    for flushes in [false, true] {
        let summary = summary(Settings { ephemeral: true, flushes, ..placed("a", 1) }, KAFKA, 1);
        assert!(
            summary.loses.ends_with("1 failure: a shutdown (ephemeral storage)."),
            "{summary:?}"
        );
    }
}

#[test]
fn a_degraded_partition_can_lose_what_it_has_committed_before() {
    let settings = Settings { min_isr: 2, out_of_sync: lagging(&[2, 3]), ..Settings::DEFAULT };
    for (protocol, elr, count) in [(KAFKA, true, "2 failures"), ("kafka-3.7", false, "1 failure")] {
        let summary = summary(Settings { elr, ..settings }, protocol, 1);
        assert!(summary.loses.contains(&format!("CAN BE LOST with {count}")), "{summary:?}");
        assert!(
            summary.notes.concat().contains("only 1 of 3 replicas now, so producers"),
            "{summary:?}"
        );
    }
}

#[test]
fn a_degraded_partition_may_have_had_a_record_under_way() {
    let settings =
        Settings { unclean: true, elr: false, out_of_sync: lagging(&[2]), ..placed("a,b", 2) };
    let rows = analysed(settings, "kafka-2.7", 1).rows;
    let crash = rows.iter().find(|row| row.failures.to_string() == "crash").unwrap();
    assert!(crash.vanishes.path.is_some());
}

#[test]
#[ignore = "slow"]
fn a_race_is_not_blamed_for_the_last_replica_standing() {
    let summary = summary(Settings { elr: false, ..placed("a,b,c", 2) }, KAFKA, 2);
    assert!(
        summary.loses.ends_with("2 failures: lagging followers and a power loss."),
        "{summary:?}"
    );
}

#[test]
#[ignore = "slow"]
fn the_advice_names_the_own_settings_of_an_internal_topic() {
    // Each case is a file, and the beginning of the advice for its least safe topic.
    let safe = "node.id=1\ndefault.replication.factor=3\nmin.insync.replicas=2";
    for (text, expected) in [
        (
            format!("{safe}\noffsets.topic.replication.factor=1"),
            "Set offsets.topic.replication.factor=3 (file, line 4);",
        ),
        (
            format!("{safe}\ntransaction.state.log.min.isr=1"),
            "Set transaction.state.log.min.isr=2 (file, line 4);",
        ),
        (
            "node.id=1\noffsets.topic.replication.factor=1".to_owned(),
            "Set default.replication.factor=3 (file), offsets.topic.replication.factor=3 (file, l",
        ),
        (
            "node.id=1\noffsets.topic.replication.factor=3".to_owned(),
            "Set default.replication.factor=3 (file) and min.",
        ),
        (
            "Topic: __consumer_offsets Partition: 0 Leader: 1 Replicas: 1 Isr: 1".to_owned(),
            "Set replication.factor=3 with kafka-reassign-partitions for __consumer_offsets;",
        ),
    ] {
        let Plan { groups, evidence, .. } = planned(&text, &Flags::default());
        let all = judge(groups, &evidence, &Protocol::kafka(), |settings, _| {
            analysed(settings, KAFKA, 1)
        });
        let summary = all[0].summary.as_ref().unwrap();
        assert!(summary.change.starts_with(expected), "{summary:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn optional_advice_names_the_settings_of_the_topic_that_was_asked_about() {
    let text = "node.id=1\ndefault.replication.factor=3\nmin.insync.replicas=2\n\
                offsets.topic.replication.factor=3";
    for (topic, expected) in [
        (None, "set default.replication.factor=4 (file, line 2)"),
        (
            Some("__consumer_offsets"),
            "set offsets.topic.replication.factor=4 (file, line 4) and min.",
        ),
    ] {
        let Plan { groups, evidence, .. } = planned(text, &Flags { topic, ..Flags::default() });
        let all = judge(groups, &evidence, &Protocol::kafka(), |settings, _| {
            analysed(settings, KAFKA, 3)
        });
        let summary = all[0].summary.as_ref().unwrap();
        assert!(summary.notes[0].contains(expected), "{summary:#?}");
        assert!(summary.steps.is_empty() && !summary.change.contains('='), "{summary:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn only_the_table_needs_a_search_of_several_failures_if_the_topic_is_not_safe() {
    let old = Settings { min_isr: 2, elr: false, ..Settings::DEFAULT };
    let searches_pairs = |settings, protocol, depth| {
        let question = Question { depth, ..question(settings, protocol, 2) };
        let rows = analyse(&question, &|_| Observer::default()).rows;
        rows.iter().any(|row| row.failures.size() > 1 && row.lost.states > 0)
    };

    // These two topics are not safe, so the answer needs no search of two failures.
    assert!(!searches_pairs(old, "kafka-2.7", Depth::Answer));
    assert!(!searches_pairs(Settings { unclean: true, ..old }, "kafka-3.7", Depth::Answer));

    // The table needs it anyway, and so does the answer for a topic that may be safe.
    assert!(searches_pairs(old, "kafka-3.7", Depth::Table));
    assert!(searches_pairs(Settings { elr: true, ..old }, KAFKA, Depth::Answer));
}

#[test]
fn the_progress_reaches_its_total_at_either_depth() {
    for depth in [Depth::Answer, Depth::Table] {
        let settings = placed("a,b", 1);
        let watched = AtomicUsize::new(0);
        analyse(&Question { depth, ..question(settings, KAFKA, 1) }, &|_| {
            watched.fetch_add(1, Ordering::Relaxed);
            Observer::default()
        });
        assert_eq!(watched.into_inner(), sets_to_try(settings, 1).len(), "{depth:?}");
    }
}

#[test]
#[ignore = "slow"]
fn the_answer_is_the_same_with_and_without_the_table() {
    for &protocol in sized(&["4.1"][..], &["0.10", "2.4", "3.5", "3.9", "4.1"]) {
        for text in [
            "replicas=2",
            "replicas=3\nmin.insync.replicas=2",
            "replicas=3\nmin.insync.replicas=2\nacks=1",
            "replicas=3\nmin.insync.replicas=2\nunclean.leader.election.enable=true",
            "replicas=3\nmin.insync.replicas=3\nflush.messages=1",
        ] {
            let [short, long] = [Depth::Answer, Depth::Table].map(|depth| {
                let flags = Flags { protocol: Some(protocol), ..Flags::default() };
                let plan = planned(text, &flags);
                let all =
                    judge(plan.groups, &plan.evidence, &plan.protocol, |settings, protocol| {
                        let limits = Limits { states: Some(100_000), ..Limits::default() };
                        let question =
                            Question { protocol, limits, depth, ..question(settings, KAFKA, 2) };
                        analyse(&question, &|_| Observer::default())
                    });
                format!("{:#?}", Answer::of(&all, &plan.evidence, false))
            });
            assert_eq!(short, long, "{text} under {protocol}");
        }
    }
}
