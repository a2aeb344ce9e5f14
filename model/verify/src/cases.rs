//! Public bug reports about replicated logs, and how this project covers each.
//!
//! Comments and faults cite a report by its code, as in "bug B03". `check list cases` prints the
//! table. To add a report, add an entry to its category below.

use std::fmt::Write as _;

use klog_model::fault::{Detection, Fault};

use crate::scripts::scripts;
use crate::suite::{SuiteRun, suite};

/// A bug that a replicated log had, or may have.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    /// `B` and a number for a public report, or `X` and a number for a bug that this project found.
    pub code: &'static str,
    /// What goes wrong.
    pub title: &'static str,
    /// A reference to the bug report. [`LEGEND`] explains how to look up a reference.
    pub report: &'static str,
    /// How this project covers it.
    pub how: Coverage,
}

/// How this project covers a case.
#[derive(Clone, Copy, Debug)]
pub enum Coverage {
    /// This fault of the model reproduces it.
    Fault(Fault),
    /// The script with this name replays its steps ([`crate::scripts`]).
    Script(&'static str),
    /// A test shows that the real code handles it: `impl/src/...rs::function`.
    Test(&'static str),
    /// The bug cannot occur in this project, or the project cannot express it.
    NotHere {
        /// Why the case does not apply.
        why: &'static str,
        /// The closest thing that is covered: a fault's name, another case's code, or a test.
        nearest: &'static str,
    },
}

/// Cases that belong together.
#[derive(Clone, Copy, Debug)]
pub struct Category {
    /// What the cases have in common.
    pub title: &'static str,
    /// The cases, in the order of their codes.
    pub cases: &'static [Case],
}

/// How to read the codes and look up the reports: plain text, to print with the cases.
pub const LEGEND: &str = "\
B01 and up are public bug reports.
X1 and up are gaps in Kafka that this project found. No public report of them is known.
KAFKA-n is issues.apache.org/jira/browse/KAFKA-n. KIP-n is a Kafka improvement proposal, and BP-n
a BookKeeper proposal. Kip320FirstTry.tla is a TLA+ module in hachikuji/kafka-specification.
Any other source is an issue or pull request in that project's GitHub repository.";

/// The table of cases.
pub const CATEGORIES: &[Category] = &[
    Category { title: "Truncation, epochs, fencing", cases: TRUNCATION },
    Category { title: "Changes of the ISR", cases: ISR_CHANGES },
    Category { title: "Broker restarts", cases: RESTARTS },
    Category { title: "Elections and eligible replicas", cases: ELECTIONS },
    Category { title: "High watermark and clients", cases: HIGH_WATERMARK },
    Category { title: "Storage", cases: STORAGE },
    Category { title: "Retries", cases: RETRIES },
    Category { title: "Other protocols", cases: OTHER_PROTOCOLS },
    Category { title: "Clocks and the wire", cases: CLOCKS_AND_WIRE },
    Category { title: "Derived here", cases: DERIVED },
];

/// Every case, category by category.
pub fn cases() -> impl Iterator<Item = &'static Case> {
    CATEGORIES.iter().flat_map(|category| category.cases)
}

impl Case {
    /// Formats the case as one line.
    pub fn line(&self) -> String {
        let Self { code, title, report, how } = self;
        format!("{code:<5} {title} ({report}): {}", how.describe(str::to_owned))
    }

    /// Formats the case as a row of a Markdown table.
    fn row(&self) -> String {
        let Self { code, title, report, how } = self;
        format!("| {code} | {title} | {report} | {} |", how.describe(|name| format!("`{name}`")))
    }
}

impl Coverage {
    /// A short description, with each name formatted by `quote`.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn describe(self, quote: impl Fn(&str) -> String) -> String {
        let name_of = |fault: Fault| quote(fault.info().name);
        match self {
            Self::Fault(fault) => match fault.info().caught {
                Detection::By(scenario, goal, steps) => {
                    let (id, _) = goal.row();
                    let property = quote(id);
                    let scenario = quote(scenario);
                    format!("fault {}: {property} in {scenario}, {steps} steps", name_of(fault))
                }
                Detection::With(other, scenario, goal, steps) => {
                    let (id, _) = goal.row();
                    let property = quote(id);
                    let scenario = quote(scenario);
                    let both = format!("{} with {}", name_of(fault), name_of(other));
                    format!("fault {both}: {property} in {scenario}, {steps} steps")
                }
                Detection::Never(_, why) => {
                    format!("fault {}: not detected: {why}", name_of(fault))
                }
            },
            Self::Script(name) => {
                let SuiteRun { scenario, protocol, violated, .. } = shortest(name);
                let rules = match &protocol.faults[..] {
                    [fault] => name_of(*fault),
                    _ => quote(&protocol.name),
                };
                let (goal, steps) = violated[0];
                let (id, _) = goal.row();
                let property = quote(id);
                let scenario = quote(scenario);
                let script = quote(name);
                format!("script {script} with {rules}: {property} in {scenario}, {steps} steps")
            }
            Self::Test(name) => format!("test {}", quote(name)),
            Self::NotHere { why, nearest } => {
                format!("not here: {why}; nearest: {}", quote(nearest))
            }
        }
    }
}

/// The suite run that violates the same property as a script, under the same rules.
fn shortest(script: &str) -> SuiteRun {
    let entry = scripts().into_iter().find(|(name, ..)| *name == script);
    let (_, protocol, property, ..) = entry.expect("a case names a script that exists");
    let violates_property = |run: &SuiteRun| {
        run.violated.iter().any(|(goal, _)| {
            let (id, _) = goal.row();
            id == property
        })
    };
    let is_match =
        |run: &SuiteRun| run.protocol.faults == protocol.faults && violates_property(run);
    suite().into_iter().find(is_match).expect("the suite has a run for each script")
}

/// The introduction of [`markdown`].
const HEAD: &str = "\
# Public bug reports, and how each is covered

Bugs reported in replicated logs, and a few that this project derived (`check list cases`).

- **fault**: a broken rule of the model reproduces it. Shown are the violated property, the
  scenario, and the length of the shortest counterexample (`check list faults`).
- **script**: the steps of the report are replayed on the model, under the rules that allow them,
  and on the code. Shown is the shortest counterexample that a search finds under these rules.
- **test**: a test shows that the code handles it.
- **not here**: why it does not apply (docs/limits.md), and the closest thing that is covered.

";

/// A Markdown page: the legend, the totals, and one table per category.
pub fn markdown() -> String {
    let count = |is: fn(&Coverage) -> bool| cases().filter(|case| is(&case.how)).count();
    let faults = count(|how| matches!(how, Coverage::Fault(_)));
    let scripts = count(|how| matches!(how, Coverage::Script(_)));
    let tests = count(|how| matches!(how, Coverage::Test(_)));
    let absent = count(|how| matches!(how, Coverage::NotHere { .. }));

    let mut page = format!("{HEAD}{LEGEND}\n\n");
    let all = cases().count();
    let _ = writeln!(
        page,
        "{all} cases: {faults} faults, {scripts} scripts, {tests} tests, {absent} not here."
    );

    for Category { title, cases } in CATEGORIES {
        let _ = writeln!(page, "\n## {title}\n\n| code | what goes wrong | report | here |");
        page.push_str("|---|---|---|---|\n");
        for case in *cases {
            page.push_str(&case.row());
            page.push('\n');
        }
    }
    page
}

const TRUNCATION: &[Case] = &[
    Case {
        code: "B01",
        title: "a restarted follower truncates a committed record at its lagging high watermark",
        report: "KAFKA-1211, KIP-101 scenario 1",
        how: Coverage::Script("kip101-scenario-1-as-told"),
    },
    Case {
        code: "B02",
        title: "two machines lose power, and their high watermarks hide that the logs diverge",
        report: "KIP-101 scenario 2",
        how: Coverage::Script("kip101-scenario-2-as-told"),
    },
    Case {
        code: "B03",
        title: "for an epoch it never had, the leader reports an end offset past the divergence",
        report: "KAFKA-6361, KIP-279",
        how: Coverage::Script("kip279-as-told"),
    },
    Case {
        code: "B04",
        title: "a follower unaware of a newer epoch fetches at its old offset, and is served",
        report: "KAFKA-6880, KIP-320",
        how: Coverage::Fault(Fault::UnfencedFetch),
    },
    Case {
        code: "B06",
        title: "without fencing, a fetch or a response from an older epoch still counts",
        report: "Kip320FirstTry.tla",
        how: Coverage::Fault(Fault::UnfencedFetchReply),
    },
    Case {
        code: "B07",
        title: "a late response from an older epoch makes a follower truncate committed records",
        report: "KAFKA-18991",
        how: Coverage::Fault(Fault::UnfencedTruncation),
    },
    Case {
        code: "B08",
        title: "records of the next epoch slip into a response built in the previous one",
        report: "KAFKA-18723",
        how: Coverage::Fault(Fault::AppendHigherEpochFromReply),
    },
    Case {
        code: "B10",
        title: "a truncation decided before a leader change is still carried out",
        report: "KAFKA-13207",
        how: Coverage::Test(
            "impl/core/src/replica/tests/scenarios.rs::\
             b10_a_late_response_does_not_truncate_a_new_leader",
        ),
    },
    Case {
        code: "B11",
        title: "the leader's high watermark is applied to a diverged log before it is truncated",
        report: "KAFKA-14704",
        how: Coverage::Fault(Fault::HwBeforeTruncation),
    },
    Case {
        code: "B13",
        title: "only the first fetch of a session is checked for its epoch",
        report: "KAFKA-9338",
        how: Coverage::Fault(Fault::UnfencedFetch),
    },
    Case {
        code: "B14",
        title: "the offset of a diverging fetch is stored as the follower's log end",
        report: "KAFKA-13141",
        how: Coverage::Fault(Fault::DivergingFetchCountsAsAck),
    },
    Case {
        code: "B15",
        title: "a failed read overwrites the follower's progress at the leader",
        report: "KAFKA-8400",
        how: Coverage::Test(
            "impl/core/src/replica/tests/scenarios.rs::b15_a_failed_fetch_is_no_progress",
        ),
    },
    Case {
        code: "B16",
        title: "a fetch is checked in the wrong order and gets the wrong error",
        report: "KAFKA-13837, KAFKA-14078",
        how: Coverage::Test("impl/core/src/replica/tests/leader.rs::fetch_checks_run_in_order"),
    },
    Case {
        code: "B18",
        title: "an epoch has no entry until its first record is written",
        report: "KAFKA-7415",
        how: Coverage::Fault(Fault::NoEpochEntryWithoutRecords),
    },
    Case {
        code: "B19",
        title: "an epoch entry without records survives truncation, so the follower loops forever",
        report: "KAFKA-10706",
        how: Coverage::Fault(Fault::KeepTrailingEntry),
    },
    Case {
        code: "B20",
        title: "a leader without epochs returns its log end for an undefined epoch",
        report: "KAFKA-6857",
        how: Coverage::Test(
            "impl/core/src/replica/tests/log_state.rs::both_lookups_agree_with_the_records",
        ),
    },
    Case {
        code: "B21",
        title: "recovery treats epoch 0 as undefined and omits it from the rebuilt epoch cache",
        report: "KAFKA-10432",
        how: Coverage::Test(
            "impl/storage/src/log/tests/suite.rs::\
             epochs_are_stored_before_records_and_truncated_with_them",
        ),
    },
    Case {
        code: "B22",
        title: "a log that is swapped for its copy loses the epochs that have no records",
        report: "KAFKA-15608, KAFKA-20961",
        how: Coverage::NotHere {
            why: "a broker has one log, which is never replaced by a copy",
            nearest: "no-epoch-entry-without-records",
        },
    },
    Case {
        code: "B23",
        title: "a crash while the epoch checkpoint is truncated leaves a torn file",
        report: "KAFKA-15046, KAFKA-16541",
        how: Coverage::Test(
            "impl/storage/src/log/tests/faults.rs::\
             a_multi_segment_truncation_is_atomic_at_every_failure_point",
        ),
    },
    Case {
        code: "B24",
        title: "a test double of the epoch cache keeps entries that the real one drops",
        report: "KAFKA-10511",
        how: Coverage::Test(
            "impl/core/src/replica/tests/log_state.rs::\
             assigning_an_epoch_removes_conflicting_entries",
        ),
    },
    Case {
        code: "B25",
        title: "a past epoch's end is reported under the latest epoch; a future epoch gets an end",
        report: "Redpanda #11864, Redpanda #12063",
        how: Coverage::Test("impl/core/src/replica/tests/log_state.rs::epoch_lookup_examples"),
    },
    Case {
        code: "B26",
        title: "a non-leader reports an epoch's end offset from its lagging log",
        report: "Redpanda #5435, Redpanda #6400",
        how: Coverage::Test(
            "impl/core/src/replica/tests/leader.rs::only_the_leader_serves_offset_for_leader_epoch",
        ),
    },
    Case {
        code: "B27",
        title: "clean leader changes skip the divergence check, leaving a diverged log in the ISR",
        report: "Fluss #4269",
        how: Coverage::Test(
            "impl/core/src/replica/tests/follower.rs::\
             a_follower_truncates_exactly_where_the_logs_diverge",
        ),
    },
    Case {
        code: "B28",
        title: "an out-of-range follower that the leader overtakes meanwhile discards its log",
        report: "KAFKA-2143",
        how: Coverage::Fault(Fault::StartOverOutOfRange),
    },
    Case {
        code: "B29",
        title: "a follower that is ahead of an uncleanly elected leader exits",
        report: "KAFKA-7414",
        how: Coverage::Test(
            "impl/core/src/replica/tests/follower.rs::the_hw_of_a_diverging_response_is_ignored",
        ),
    },
    Case {
        code: "B30",
        title: "a lost high watermark checkpoint falls back to an offset that is on no local disk",
        report: "KAFKA-16452",
        how: Coverage::NotHere {
            why: "there is no tiered storage, so the log start is an offset on the disk",
            nearest: "impl/core/src/replica/tests/log_state.rs::\
             the_hw_checkpoint_is_clamped_to_the_log",
        },
    },
];

const ISR_CHANGES: &[Case] = &[
    Case {
        code: "B32",
        title: "a follower joins the ISR at a new leader's lagging high watermark",
        report: "KAFKA-7128",
        how: Coverage::Fault(Fault::JoinAtHwOnly),
    },
    Case {
        code: "B33",
        title: "a leader commits with a smaller ISR than the controller may have",
        report: "KAFKA-8836, KIP-497, RocketMQ #5663",
        how: Coverage::Fault(Fault::IgnorePendingExpand),
    },
    Case {
        code: "B35",
        title: "produces stall: the high watermark is not recomputed after an ISR shrink",
        report: "KAFKA-13091",
        how: Coverage::Fault(Fault::NoHwUpdateOnIsrConfirm),
    },
    Case {
        code: "B36",
        title: "a response is matched to the wrong proposal, or an equal version treated as stale",
        report: "KAFKA-12751, KAFKA-12686",
        how: Coverage::Fault(Fault::ReplyMatchedByNothing),
    },
    Case {
        code: "B38",
        title: "a deposed controller rejects a newer leader's proposal as invalid",
        report: "KAFKA-14154",
        how: Coverage::Fault(Fault::NewerProposalIsInvalid),
    },
    Case {
        code: "B39",
        title: "the high watermark waits for a replica that is shutting down and cannot join",
        report: "KAFKA-15021",
        how: Coverage::Fault(Fault::WaitForIneligibleFollower),
    },
    Case {
        code: "B40",
        title: "an idle follower, or one that trails by a single fetch, is removed from the ISR",
        report: "KAFKA-7152, KAFKA-4485",
        how: Coverage::Test(
            "impl/core/src/replica/tests/isr.rs::\
         a_follower_is_caught_up_by_offset_or_by_time",
        ),
    },
    Case {
        code: "B41",
        title: "a new leader treats followers that have not fetched yet as lagging",
        report: "Fluss #3698, Fluss #3702",
        how: Coverage::Test(
            "impl/core/src/replica/tests/isr.rs::a_member_that_never_fetched_gets_the_lag_time",
        ),
    },
    Case {
        code: "B42",
        title: "a shrink that is computed from an outdated ISR leaves the leader itself out",
        report: "Fluss #3927, Fluss #3920",
        how: Coverage::Test(
            "impl/src/node/controller/tests.rs::\
             a_stale_broker_epoch_fails_the_request_and_a_bad_isr_its_partition",
        ),
    },
    Case {
        code: "B43",
        title: "leader and controller hold different ISRs under one version, and never converge",
        report: "RocketMQ #6342",
        how: Coverage::Test(
            "impl/core/src/replica/tests/scenarios.rs::b43_one_partition_epoch_has_one_isr",
        ),
    },
    Case {
        code: "B45",
        title: "an ISR with members outside the assignment blocks the leader, or brings them back",
        report: "KAFKA-9672",
        how: Coverage::Test("impl/core/src/replica/tests/follower.rs::an_invalid_image_is_ignored"),
    },
    Case {
        code: "B112",
        title: "a second reassignment drops the replica that leads, which leaves no leader",
        report: "KAFKA-14808",
        how: Coverage::Fault(Fault::ReplacementDropsAdded),
    },
    Case {
        code: "B113",
        title: "a replica removed and put back, in one image or two, rejoins by an old fetch",
        report: "derived from the review of KAFKA-12803",
        how: Coverage::Fault(Fault::RemovalWithoutEpoch),
    },
];

const RESTARTS: &[Case] = &[
    Case {
        code: "B47",
        title: "a broker that lost its disk joins the ISR by a proposal from before its restart",
        report: "KAFKA-14139, KAFKA-14617, KIP-903",
        how: Coverage::Fault(Fault::StaleBrokerEpochRejoins),
    },
    Case {
        code: "B48",
        title: "the ISR join check is not atomic, and mixes two incarnations of a follower",
        report: "KAFKA-15221",
        how: Coverage::Fault(Fault::EligibilityInTwoReads),
    },
    Case {
        code: "B49",
        title: "a fenced broker that keeps fetching is added to the ISR",
        report: "KAFKA-13916, KIP-841",
        how: Coverage::Fault(Fault::JoinWhileFenced),
    },
    Case {
        code: "B50",
        title: "a restarted broker acts on a controller request meant for its old incarnation",
        report: "KIP-380, KAFKA-9839, KAFKA-9539",
        how: Coverage::Fault(Fault::ResumeEpochAfterRestart),
    },
    Case {
        code: "B51",
        title: "the leadership moves away and back at once, and the leader keeps its old epoch",
        report: "AutoMQ #1187",
        how: Coverage::Fault(Fault::NoEpochBumpOnReElection),
    },
    Case {
        code: "B52",
        title: "a stray connection claims an offset beyond the log, and it counts as replicated",
        report: "RocketMQ #3015",
        how: Coverage::Fault(Fault::OutOfRangeCountsAsAck),
    },
];

const ELECTIONS: &[Case] = &[
    Case {
        code: "B54",
        title: "the last replica standing loses the tail of its log and is still elected",
        report: "KIP-966",
        how: Coverage::Fault(Fault::LastReplicaStanding),
    },
    Case {
        code: "B55",
        title: "acks=1 writes become readable below the min ISR; an eligible replica lacks them",
        report: "KAFKA-15583, KIP-966",
        how: Coverage::Fault(Fault::HwUnderMinIsr),
    },
    Case {
        code: "B56",
        title: "an unclean shutdown is treated as a clean one",
        report: "KAFKA-18635",
        how: Coverage::Fault(Fault::UncleanCountsAsClean),
    },
    Case {
        code: "B58",
        title: "the min ISR is lowered, and the ELR built under the old value is kept",
        report: "KAFKA-16540",
        how: Coverage::Fault(Fault::ElrKeptOnMinIsrChange),
    },
    Case {
        code: "B59",
        title: "the last member is removed, leaving an empty ISR",
        report: "KAFKA-708, KAFKA-1097, KAFKA-1170",
        how: Coverage::Fault(Fault::IsrWrittenEmpty),
    },
    Case {
        code: "B60",
        title: "a node that lost an entry denies ever having it, and the ledger closes without it",
        report: "BookKeeper BP-44",
        how: Coverage::NotHere {
            why: "no reader closes a log based on what replicas lack: the leader defines its \
                  content",
            nearest: "unclean-counts-as-clean",
        },
    },
    Case {
        code: "B61",
        title: "a recovering replica helps to choose a leader, though its promises may be lost",
        report: "tapir #15",
        how: Coverage::Fault(Fault::UncleanCountsAsClean),
    },
    Case {
        code: "B62",
        title: "a replica with a wiped disk helps to elect a leader that lacks committed records",
        report: "NATS #7038",
        how: Coverage::Fault(Fault::StaleBrokerEpochRejoins),
    },
];

const HIGH_WATERMARK: &[Case] = &[
    Case {
        code: "B64",
        title: "a follower with an unknown log end moves the leader's high watermark backwards",
        report: "KAFKA-3978",
        how: Coverage::Fault(Fault::HwGoesBack),
    },
    Case {
        code: "B65",
        title: "the checkpoint is rewritten without a partition, which later truncates everything",
        report: "KAFKA-1647",
        how: Coverage::Test(
            "impl/src/node/tests.rs::\
             b65_a_checkpoint_written_while_nobody_leads_keeps_the_watermark",
        ),
    },
    Case {
        code: "B66",
        title: "the end offset reported to consumers goes backwards after an election",
        report: "KAFKA-2334, KIP-207",
        how: Coverage::Fault(Fault::EndOffsetBelowEpochStart),
    },
    Case {
        code: "B67",
        title: "with the high watermark in an older segment, reads of the next one are unbounded",
        report: "KAFKA-9196",
        how: Coverage::Fault(Fault::ServeConsumerPastHw),
    },
    Case {
        code: "B68",
        title: "a growing file's size is read twice, and a consumer gets uncommitted records",
        report: "KAFKA-9835",
        how: Coverage::Fault(Fault::ServeConsumerPastHw),
    },
    Case {
        code: "B69",
        title: "one fetch reads the high watermark twice, with a truncation in between",
        report: "KAFKA-9807, KAFKA-9838",
        how: Coverage::NotHere {
            why: "there are no transactions, and one step reads the high watermark once",
            nearest: "serve-consumer-past-hw",
        },
    },
    Case {
        code: "B70",
        title: "a truncated write is acknowledged when another record takes its offset",
        report: "KAFKA-20634",
        how: Coverage::Fault(Fault::AcknowledgeByFollowerHw),
    },
    Case {
        code: "B72",
        title: "a consumer between high watermark and log end gets an error instead of nothing",
        report: "KAFKA-725, KAFKA-14255",
        how: Coverage::Test(
            "impl/core/src/replica/tests/leader.rs::\
             a_consumer_reads_what_is_committed_and_a_follower_all",
        ),
    },
    Case {
        code: "B73",
        title: "a restart ends the index at the confirmed offset, and assigns later offsets twice",
        report: "RocketMQ #6609, RocketMQ #7689",
        how: Coverage::Test(
            "impl/storage/src/log/tests/histories.rs::\
             every_three_step_history_matches_the_oracle_in_a_directory",
        ),
    },
];

const STORAGE: &[Case] = &[
    Case {
        code: "B74",
        title: "a crash during startup leaves the clean shutdown marker on a dirty log",
        report: "KAFKA-10471",
        how: Coverage::Test(
            "impl/src/node/tests.rs::a_clean_shutdown_leaves_a_marker_that_is_taken_once",
        ),
    },
    Case {
        code: "B75",
        title: "recovery treats data that it has only read as flushed",
        report: "KAFKA-10101",
        how: Coverage::Test(
            "impl/storage/src/log/tests/histories.rs::\
             every_four_step_history_matches_the_oracle_in_many_segments",
        ),
    },
    Case {
        code: "B76",
        title: "a flushed file vanishes in a power loss, as its directory entry was not durable",
        report: "KAFKA-3968, KAFKA-1539",
        how: Coverage::Test(
            "impl/storage/src/log/tests/faults.rs::\
             an_append_leaves_whole_batches_at_every_failure_point",
        ),
    },
    Case {
        code: "B77",
        title: "truncated records reappear after a crash",
        report: "RocketMQ #10666, RocketMQ #10816",
        how: Coverage::Fault(Fault::TruncationNotDurable),
    },
    Case {
        code: "B78",
        title: "a new primary that lacks a committed operation drops it and reuses its number",
        report: "Iggy #3946, Iggy #3824",
        how: Coverage::Fault(Fault::ElectOutsideIsr),
    },
    Case {
        code: "B79",
        title: "a server whose power loss is too brief to be detected stays in the ISR",
        report: "Fluss #671, Fluss #662",
        how: Coverage::Fault(Fault::ResumeEpochAfterRestart),
    },
    Case {
        code: "B80",
        title: "a torn last record keeps the server from starting",
        report: "Fluss #2941, Fluss #3009, etcd #6515, etcd #5230",
        how: Coverage::Test(
            "impl/storage/src/log/tests/recovery.rs::\
             a_tail_torn_at_any_byte_is_truncated_in_a_directory",
        ),
    },
    Case {
        code: "B81",
        title: "a follower acknowledges records that it has not flushed",
        report: "KAFKA-10533",
        how: Coverage::NotHere {
            why: "as in Kafka, unflushed writes count; a broker that may have lost some leaves \
                  ISR and ELR",
            nearest: "unclean-counts-as-clean",
        },
    },
    Case {
        code: "B83",
        title: "after a failed write the next one succeeds and leaves a hole",
        report: "KAFKA-10778",
        how: Coverage::Test("impl/storage/src/log/tests/faults.rs::a_full_disk_leaves_no_hole"),
    },
    Case {
        code: "B86",
        title: "a brief power loss destroys acknowledged writes that were not yet flushed",
        report: "NATS #7564, NATS #7567",
        how: Coverage::Fault(Fault::ResumeEpochAfterRestart),
    },
    Case {
        code: "B87",
        title: "truncating at a segment's base offset leaves a duplicate segment or a bad index",
        report: "KAFKA-19407, KAFKA-6492, KAFKA-12153",
        how: Coverage::Test(
            "impl/storage/src/log/tests/suite.rs::truncation_works_at_every_offset",
        ),
    },
    Case {
        code: "B89",
        title: "one flipped bit silently drops all later records",
        report: "NATS #7549",
        how: Coverage::Test(
            "impl/storage/src/log/tests/recovery.rs::\
             every_flipped_bit_in_the_middle_is_an_error_in_memory",
        ),
    },
];

const RETRIES: &[Case] = &[
    Case {
        code: "B90",
        title: "a producer's state changes before an append that then fails",
        report: "KAFKA-6683",
        how: Coverage::NotHere {
            why: "a producer's state is updated only after the append has succeeded",
            nearest: "impl/storage/src/log/tests/suite.rs::a_rejected_batch_writes_nothing",
        },
    },
    Case {
        code: "B91",
        title: "a follower without a producer's state rejects the leader's batches forever",
        report: "KAFKA-6003",
        how: Coverage::NotHere {
            why: "a follower does not check producers' sequence numbers",
            nearest: "impl/storage/src/log/tests/suite.rs::\
             a_follower_appends_the_leaders_bytes_unchanged",
        },
    },
    Case {
        code: "B92",
        title: "the retry of a failed write is dropped as a duplicate",
        report: "Pulsar #5218",
        how: Coverage::NotHere {
            why: "a batch counts as a duplicate only if its first copy was appended",
            nearest: "check-min-isr-not-before-append",
        },
    },
    Case {
        code: "B94",
        title: "a sequence number that cannot be validated is reported as a fatal gap",
        report: "KAFKA-7298, KAFKA-5793, KAFKA-14920",
        how: Coverage::Test(
            "impl/tests/server/producers.rs::\
             an_idle_producer_is_forgotten_after_the_expiration_and_goes_on",
        ),
    },
];

const OTHER_PROTOCOLS: &[Case] = &[
    Case {
        code: "B96",
        title: "an empty append makes a follower commit its own divergent entries",
        report: "Copycat #265, Copycat #110, ScyllaDB #9965",
        how: Coverage::Fault(Fault::HwBeforeTruncation),
    },
    Case {
        code: "B98",
        title: "a stale or repeated append looks like a conflict; committed entries are deleted",
        report: "openraft #511, raftos #26, akka-entity-replication #152, redisraft #53",
        how: Coverage::Fault(Fault::UnfencedTruncation),
    },
    Case {
        code: "B100",
        title: "an entry of an older term counts as committed once a majority holds it",
        report: "LogCabin #44, KAFKA-12619",
        how: Coverage::NotHere {
            why: "there is no majority commit: every ISR member holds every committed record",
            nearest: "new-leader-raises-hw-to-leo",
        },
    },
    Case {
        code: "B101",
        title: "messages from a finished catch-up truncate committed entries",
        report: "NATS #7424, NATS #5957, NATS #5975",
        how: Coverage::NotHere {
            why: "a follower has one fetch in flight, and nothing else writes to its log",
            nearest: "unfenced-truncation",
        },
    },
    Case {
        code: "B102",
        title: "acknowledgements are counted against a membership that is not yet published",
        report: "BookKeeper #1591",
        how: Coverage::Fault(Fault::CountPendingShrink),
    },
    Case {
        code: "B103",
        title: "an old writer completes an entry that the recovery has found missing",
        report: "BookKeeper #2614, BookKeeper #2616",
        how: Coverage::NotHere {
            why: "no writer pushes to replicas: followers fetch, and each fetch carries its epoch",
            nearest: "unfenced-fetch",
        },
    },
    Case {
        code: "B105",
        title: "a replica acts in a view that is not yet durable, and a crash rolls the view back",
        report: "TigerBeetle #2295",
        how: Coverage::Test(
            "impl/src/node/tests.rs::b105_an_epoch_is_on_the_disk_before_its_first_record",
        ),
    },
    Case {
        code: "B106",
        title: "a partitioned leader never resigns",
        report: "KAFKA-15489",
        how: Coverage::NotHere {
            why: "a leader has no lease and does not resign; it commits what its whole ISR holds",
            nearest: "isr-instead-of-maximal-isr-shrink",
        },
    },
];

const CLOCKS_AND_WIRE: &[Case] = &[
    Case {
        code: "B108",
        title: "a clock that jumps back keeps a lease valid, or a lagging replica in sync",
        report: "tikv #964, nebula #2723, hashicorp/raft #108, d-engine #158",
        how: Coverage::Test(
            "impl/core/src/replica/tests/leader.rs::a_clock_that_jumps_back_keeps_no_one_in_sync",
        ),
    },
    Case {
        code: "B109",
        title: "memory is allocated from a length on the wire before the bytes have arrived",
        report: "KAFKA-2878, kafka-protocol-rs #152, kafka-go #1439, ydb #50358, mockforge #752",
        how: Coverage::Test(
            "impl/wire/src/tests/hostile.rs::b109_huge_counts_stay_in_bounds_at_every_position",
        ),
    },
    Case {
        code: "B111",
        title: "a follower appends corrupt records, or stops all fetching because of them",
        report: "KAFKA-8722, KAFKA-4384",
        how: Coverage::Test(
            "impl/src/node/tests.rs::corrupt_records_are_not_appended_and_are_fetched_again",
        ),
    },
];

const DERIVED: &[Case] = &[
    Case {
        code: "X1",
        title: "a re-elected leader counts records that its followers have since truncated",
        report: "none found",
        how: Coverage::Fault(Fault::KeepFollowerLeoOnReElection),
    },
    Case {
        code: "X2",
        title: "metadata that repeats a partition epoch cancels a newer proposal in flight",
        report: "none found",
        how: Coverage::Fault(Fault::EqualPartitionEpochCancels),
    },
    Case {
        code: "X3",
        title: "the min ISR rises while a shrink is in flight, and one broker commits alone",
        report: "none found",
        how: Coverage::Fault(Fault::MinIsrChangeWithoutEpoch),
    },
    Case {
        code: "X4",
        title: "produces stall: the high watermark is not recomputed after a rejected proposal",
        report: "none found",
        how: Coverage::Fault(Fault::NoHwAfterRevert),
    },
    Case {
        code: "X5",
        title: "produces stall: the high watermark is not recomputed when a broker's state changes",
        report: "none found",
        how: Coverage::Fault(Fault::NoHwOnEligibilityChange),
    },
    Case {
        code: "X6",
        title: "a rejected proposal takes effect through a delayed earlier attempt",
        report: "none found",
        how: Coverage::Fault(Fault::RefusalWithoutEpoch),
    },
    Case {
        code: "X7",
        title: "a follower joins the ISR with an uncommitted record below the leader's log start",
        report: "none found",
        how: Coverage::Fault(Fault::JoinBeforeForgetting),
    },
    Case {
        code: "X8",
        title: "produces stall: the high watermark is not recomputed after the min ISR is lowered",
        report: "none found",
        how: Coverage::Fault(Fault::NoHwOnMinIsrChange),
    },
];
