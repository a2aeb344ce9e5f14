//! Tests the table that says which releases of Kafka had which fault.

use super::*;
use crate::{FORMER_RULES, KAFKA_ALONE, LADDER};

/// Whether the model of this version of Kafka has the fault.
fn has(release: &str, fault: Fault) -> bool {
    covering(&numbers(release)).expect(release).protocol().faults.contains(&fault)
}

#[test]
fn every_fault_that_cites_kafka_has_rows_or_a_note() {
    for &fault in Fault::ALL {
        let report = fault.info().report;
        let cites_kafka = ["KAFKA-", "KIP-", "Kafka", "as shipped"].map(|id| report.contains(id));
        let has_rows = spans(fault).next().is_some();

        assert!(!(has_rows && note(fault).is_some()), "{fault:?}");
        if cites_kafka.contains(&true) {
            assert!(has_rows || note(fault).is_some(), "{fault:?}");
        }
    }
}

#[test]
fn every_row_starts_and_ends_at_a_listed_release() {
    assert!(RELEASES.is_sorted_by_key(|release| release.numbers()));

    for span in HISTORY {
        for bound in span.fixed.into_iter().chain([span.since]) {
            let listed = covering(&numbers(bound)).map(Release::numbers);
            assert_eq!(listed, Some(numbers(bound)), "{span:?}");
        }
        assert!(span.fixed.is_none_or(|fixed| numbers(span.since) < numbers(fixed)), "{span:?}");
    }
}

#[test]
fn a_release_says_so_exactly_if_it_changes_no_fault() {
    for pair in RELEASES.windows(2) {
        // A description such as "as kafka-3.7" names a release with the same faults.
        let same = pair[1].about.strip_prefix("as ").and_then(by_name);
        assert_eq!(same.is_some(), pair[0].faults() == pair[1].faults(), "{pair:?}");
        assert!(same.is_none_or(|same| same.faults() == pair[1].faults()), "{pair:?}");
    }
}

#[test]
fn a_fault_ends_with_the_release_that_fixed_it() {
    for (fault, last_with, first_without) in [
        (Fault::TruncateToHw, "0.10.2.2", "0.11.0.0"),
        (Fault::EpochLookupExact, "1.1.1", "2.0.0"),
        (Fault::JoinAtHwOnly, "2.0.0", "2.0.1"),
        (Fault::EndOffsetBelowEpochStart, "2.1.1", "2.2.0"),
        (Fault::ResumeEpochAfterRestart, "2.1.1", "2.2.0"),
        (Fault::TruncationBeforeFetch, "2.7.2", "2.8.0"),
        (Fault::JoinWhileFenced, "3.2.3", "3.3.0"),
        (Fault::StaleBrokerEpochRejoins, "3.4.1", "3.5.0"),
        (Fault::HwUnderMinIsr, "3.6.2", "3.7.0"),
        (Fault::UnfencedFetchReply, "3.9.0", "3.9.1"),
        (Fault::UnfencedFetchReply, "4.0.0", "4.0.1"),
        (Fault::ElectInactiveLastLeader, "4.0.2", "4.1.0"),
    ] {
        assert!(has(last_with, fault) && !has(first_without, fault), "{fault:?}");
    }

    let fixed = |fault| first_without(fault).map(|release| release.name);
    assert_eq!(fixed(Fault::UnfencedFetchReply), Some("kafka-4.0.1"));
    assert_eq!(fixed(Fault::MetadataAsDelta), None);
}

#[test]
fn no_fault_of_a_release_takes_the_place_of_another() {
    for release in RELEASES {
        let faults = release.protocol().faults;
        for &fault in &faults {
            for (rule, line) in fault.info().lines {
                let lines_of = |other: Fault| other.info().lines.iter();
                let has_rule = |other: &&Fault| lines_of(**other).any(|(its, _)| its == rule);
                let in_force = *faults.iter().rfind(has_rule).unwrap();

                let is_same = lines_of(in_force).any(|its| *its == (*rule, *line));
                assert!(is_same || in_force.combines().contains(&fault), "{release:?}: {fault:?}");
            }
        }
    }
}

#[test]
fn a_fault_begins_with_its_mechanism() {
    for (fault, last_without, first_with) in [
        (Fault::EpochLookupExact, "0.10.2", "0.11"),
        (Fault::NoHwUpdateOnIsrConfirm, "2.6.3", "2.7"),
        (Fault::DivergingFetchCountsAsAck, "2.7.2", "2.8"),
        (Fault::EqualPartitionEpochCancels, "3.2.3", "3.3"),
        (Fault::RefusalWithoutEpoch, "3.2.3", "3.3"),
        (Fault::StaleFetchCountsWhileFenced, "3.6.2", "3.7"),
        (Fault::MinIsrChangeWithoutEpoch, "3.9.1", "4.0"),
    ] {
        assert!(!has(last_without, fault) && has(first_with, fault), "{fault:?}");
    }
}

#[test]
fn a_release_without_proposals_has_no_fault_in_their_rules() {
    // These are the codes of the rules about AlterPartition requests, which came with Kafka 2.7.
    let of_proposals = |fault: &Fault| {
        let rule = fault.info().rule;
        rule.starts_with(['R', 'S', 'P', 'I']) || rule.starts_with("L1")
    };

    for release in RELEASES.iter().filter(|release| !release.has_proposals()) {
        assert_eq!(release.faults().into_iter().find(of_proposals), None, "{release:?}");
    }
    assert!(by_name("kafka-2.7").unwrap().faults().iter().any(of_proposals));
}

#[test]
fn kafka_4_keeps_the_faults_that_its_stored_traces_list() {
    // Stored traces list the faults that release 0.4 gave to `kafka-4.x`, in this order.
    let (_, _, of_kafka_4) = *LADDER.iter().find(|(name, ..)| *name == KAFKA).unwrap();
    let listed = [of_kafka_4, KAFKA_ALONE, KAFKA_RECOVERY, FORMER_RULES].concat();
    assert_eq!(Protocol::kafka().faults, listed);
}
