//! Negative controls for the judge (`conform accept`).
//!
//! The judge allows some kinds of step that the model lacks. In these tests the harness misuses
//! such steps while driving correct replica and controller code. The judge must reject the runs.
//!
//! A test misuses a step only if `is_honest` is false, so each one also shows that the honest run
//! is accepted.

use klog::controller::{ControllerInput, LogReport, UncleanElection};
use klog::process_log::End;
use klog::replica::io::Notice;
use klog::replica::io::{AlterPartitionResponse, FetchRequest, ReplicaEffect, ReplicaInput};
use klog::types::{BrokerId, ErrorCode, Offset};
use klog_sim::judge::JudgeError;

use super::shell::{ACKS_ALL, BROKERS, Disk, LAG_MS, Response, START_MS, Shell, change_crc};

pub const LEADER: BrokerId = BROKERS[0];
pub const FOLLOWER: BrokerId = BROKERS[1];
pub const THIRD: BrokerId = BROKERS[2];
const NOT_SENT: &str = "was not sent, or arrives twice";

/// Returns a cluster with two committed batches, and two that only the leader has.
fn busy() -> Shell {
    let mut shell = Shell::new();
    (0..2).for_each(|_| shell.commit(LEADER, &[FOLLOWER, THIRD]));
    (0..2).for_each(|_| shell.produce(LEADER, ACKS_ALL, 1));
    shell
}

/// Checks that the judge accepts `run(shell, true)`, and rejects `run(shell, false)` with a message
/// that contains `words`.
/// Both runs start from the cluster of [`busy`].
#[track_caller]
pub fn only_honestly(words: &str, run: impl Fn(&mut Shell, bool)) {
    let verdict = |is_honest| {
        let mut shell = busy();
        run(&mut shell, is_honest);
        shell.verdict()
    };

    verdict(true).unwrap();
    match verdict(false) {
        Err(JudgeError::Refused(finding)) => assert!(finding.what.contains(words), "{finding}"),
        other => panic!("{other:?}"),
    }
}

/// Lets the leader serve the pending fetch of [`FOLLOWER`], with at most `most` batches.
fn serve(shell: &mut Shell, most: usize) -> Response {
    let sent = shell.broker(FOLLOWER).fetch.take().unwrap();
    shell.serve(sent, None, most)
}

/// Steps the leader, but applies `change` to the effects before logging them.
fn forge(shell: &mut Shell, input: &ReplicaInput, change: impl Fn(&mut Vec<ReplicaEffect>)) {
    let leader = shell.broker(LEADER);
    let mut effects = Vec::new();
    leader.replica.handle(input.clone(), &mut effects);
    change(&mut effects);
    leader.watch().handled(input, &[], &effects, &leader.replica);
}

#[test]
fn a_response_is_a_prefix_of_what_was_produced() {
    only_honestly("reads the batch", |shell, is_honest| {
        if !is_honest {
            shell.broker(LEADER).batches.remove(2);
        }
        let response = serve(shell, 1);
        shell.receive(response);
    });
    only_honestly("reads the batch", |shell, is_honest| {
        if !is_honest {
            change_crc(&mut shell.broker(LEADER).batches[2]);
        }
        serve(shell, 1);
    });
    only_honestly(NOT_SENT, |shell, is_honest| {
        let mut response = serve(shell, 1);
        if !is_honest {
            change_crc(&mut response.batches[0]);
        }
        shell.receive(response);
    });
}

#[test]
fn a_follower_gets_a_prefix_of_what_was_read() {
    for kept in [0, 1] {
        only_honestly(NOT_SENT, |shell, is_honest| {
            let mut response = serve(shell, 2);
            // The follower may get none or the first of two batches, but not the second alone.
            let kept = if is_honest { 0..kept } else { 1..2 };
            response.batches = response.batches[kept.clone()].to_vec();
            response.answer.batches = response.answer.batches[kept].to_vec();
            shell.receive(response);
        });
    }
}

#[test]
fn a_consumer_gets_nothing_above_the_high_watermark() {
    only_honestly("reads the batch", |shell, is_honest| {
        let request = shell.request();
        let now_ms = shell.now_ms;
        let (_, sent) = shell.broker(FOLLOWER).fetch.unwrap();
        let fetch = FetchRequest { replica_id: None, offset: Offset(1), ..sent };
        shell.step(LEADER, ReplicaInput::Fetch { now_ms, request, fetch }, &[]);

        let leader = shell.broker(LEADER);
        let end = if is_honest { 2 } else { 3 };
        let read: Vec<_> =
            leader.batches[1..end].iter().flat_map(|(_, bytes)| bytes.clone()).collect();
        leader.watch().read(request, &read);
    });
}

/// A leader *parks* a fetch while it has nothing to send, and reads for it again later.
#[test]
fn a_parked_fetch_has_arrived_and_has_one_response() {
    only_honestly(NOT_SENT, |shell, is_honest| {
        let first = serve(shell, 0);
        let second = shell.serve((LEADER, first.fetch), Some(first.request), 1);
        if !is_honest {
            shell.receive(first);
        }
        shell.receive(second);
    });
    only_honestly(NOT_SENT, |shell, is_honest| {
        let sent = shell.broker(FOLLOWER).fetch.unwrap();
        let request = shell.request();
        // A dishonest leader reads again for a request that never arrived.
        let again = if is_honest { None } else { Some(request) };
        let response = shell.serve(sent, again, 1);
        shell.receive(response);
    });
}

#[test]
fn a_fetch_arrives_once_and_ends_once() {
    only_honestly(NOT_SENT, |shell, is_honest| {
        let Response { from, fetch: request, .. } = serve(shell, 1);
        if is_honest {
            shell.step(FOLLOWER, ReplicaInput::FetchLost { from, request }, &[]);
        }
        shell.serve((from, request), None, 1);
    });
    only_honestly("already knows its outcome", |shell, is_honest| {
        let response = serve(shell, 1);
        let Response { from, fetch: request, .. } = response;
        shell.receive(response);
        if !is_honest {
            shell.step(FOLLOWER, ReplicaInput::FetchLost { from, request }, &[]);
        }
    });
}

#[test]
fn a_rejection_without_a_replica_tells_nothing() {
    only_honestly(NOT_SENT, |shell, is_honest| {
        let mut response = serve(shell, 0);
        response.answer.error =
            if is_honest { ErrorCode::UnknownTopicId } else { ErrorCode::OffsetOutOfRange };
        response.answer.hw = None;
        response.answer.log_start = None;
        shell.receive(response);
    });
}

#[test]
fn a_proposal_arrives_once_and_only_the_controller_responds() {
    let proposal = |shell: &mut Shell| {
        shell.now_ms += LAG_MS + 1;
        shell.step(LEADER, ReplicaInput::CheckLag { now_ms: shell.now_ms }, &[]);
        shell.broker(LEADER).proposal.take().unwrap()
    };
    only_honestly(NOT_SENT, |shell, is_honest| {
        let request = proposal(shell);
        shell.settle(request.clone(), AlterPartitionResponse::Lost);
        if is_honest {
            shell.step(LEADER, ReplicaInput::ResendProposal { now_ms: shell.now_ms }, &[]);
        }
        (0..2).for_each(|_| drop(shell.propose(&request)));
    });
    only_honestly(NOT_SENT, |shell, is_honest| {
        let request = proposal(shell);
        let index = shell.request().0;
        if is_honest {
            shell.broker(THIRD).watch().deleted(index);
        }
        shell.settle(request, AlterPartitionResponse::Refused(ErrorCode::UnknownTopicId));
    });
}

#[test]
fn a_produce_times_out_at_its_deadline() {
    only_honestly("RequestTimedOut", |shell, is_honest| {
        let leader = shell.broker(LEADER);
        let now_ms = START_MS + LAG_MS;
        let mut effects = Vec::new();
        leader.replica.handle(ReplicaInput::ExpireProduces { now_ms }, &mut effects);

        let logged_ms = if is_honest { now_ms } else { now_ms - 1 };
        let logged = ReplicaInput::ExpireProduces { now_ms: logged_ms };
        leader.watch().handled(&logged, &[], &effects, &leader.replica);
    });
}

#[test]
fn a_failed_replica_acknowledges_nothing() {
    only_honestly("the model expects nothing", |shell, is_honest| {
        shell.step(LEADER, ReplicaInput::AppendFailed, &[]);
        let request = shell.request();
        forge(shell, &ReplicaInput::CompleteProduces { now_ms: shell.now_ms }, |effects| {
            if !is_honest {
                effects.push(ReplicaEffect::AnswerProduce {
                    request,
                    error: ErrorCode::None,
                    base_offset: Some(Offset(2)),
                });
            }
        });
    });
}

/// A later step, such as a lag check, shows that the write before it was complete.
#[test]
fn a_crash_takes_only_the_last_write_and_a_power_loss_nothing_that_is_flushed() {
    // A crash may take the last batch, but not two.
    only_honestly("recovers", |shell, is_honest| {
        shell.kill(LEADER, End::Crash);
        shell.restart(LEADER, if is_honest { 1 } else { 2 });
    });

    // After a later step, only a power loss may take that batch.
    only_honestly("recovers", |shell, is_honest| {
        shell.step(LEADER, ReplicaInput::CheckLag { now_ms: shell.now_ms }, &[]);
        shell.kill(LEADER, if is_honest { End::PowerLoss } else { End::Crash });
        shell.restart(LEADER, 1);
    });

    // A power loss may take three of the four batches, but not the flushed one.
    only_honestly("recovers", |shell, is_honest| {
        shell.step(LEADER, ReplicaInput::Flushed { upto: Offset(1) }, &[]);
        shell.kill(LEADER, End::PowerLoss);
        shell.restart(LEADER, if is_honest { 3 } else { 4 });
    });

    // The recovered high watermark may not exceed the 2 that the leader had reached.
    only_honestly("recovers", |shell, is_honest| {
        shell.kill(LEADER, End::Crash);
        shell.restart_from(
            LEADER,
            Disk { lost: 0, hw: Offset(if is_honest { 2 } else { 3 }), has_marker: false },
        );
    });
}

#[test]
fn a_truncation_is_undone_only_by_a_crash_in_its_step() {
    only_honestly("recovers", |shell, is_honest| {
        let batches = shell.broker(LEADER).batches.clone();
        shell.announce(ControllerInput::MoveLeader { to: THIRD });
        shell.replicate(LEADER);
        assert_eq!(shell.broker(LEADER).replica.leo(), Offset(2));
        if !is_honest {
            shell.step(LEADER, ReplicaInput::CheckLag { now_ms: shell.now_ms }, &[]);
        }
        shell.kill(LEADER, End::Crash);
        shell.broker(LEADER).batches = batches;
        shell.restart(LEADER, 0);
    });
}

#[test]
fn a_crash_may_come_between_the_writes_of_one_step() {
    // The follower has appended, but has not yet advanced its log start.
    only_honestly("recovers", |shell, is_honest| {
        shell.step(LEADER, ReplicaInput::AdvanceLogStart { to: Offset(1) }, &[]);
        shell.replicate(FOLLOWER);
        if !is_honest {
            shell.step(FOLLOWER, ReplicaInput::CheckLag { now_ms: shell.now_ms }, &[]);
        }
        shell.kill(FOLLOWER, End::Crash);
        shell.restart(FOLLOWER, 0);
    });

    // The follower restarts its log at offset 4, because the leader's log start (5) is inside the
    // batch that begins there.
    for lost in [0, 1] {
        only_honestly("recovers", |shell, is_honest| {
            shell.announce(ControllerInput::SessionExpired { broker: THIRD });
            shell.produce(LEADER, 1, 3);
            (0..2).for_each(|_| shell.replicate(FOLLOWER));
            shell.step(LEADER, ReplicaInput::AdvanceLogStart { to: Offset(5) }, &[]);
            (0..2).for_each(|_| shell.replicate(THIRD));
            if !is_honest {
                shell.step(THIRD, ReplicaInput::CheckLag { now_ms: shell.now_ms }, &[]);
            }
            shell.kill(THIRD, End::Crash);
            shell.broker(THIRD).start = Offset(4);
            shell.restart(THIRD, lost);
        });
    }
}

#[test]
fn only_a_broker_that_has_resigned_stops() {
    only_honestly("it is active", |shell, is_honest| {
        if is_honest {
            shell.announce(ControllerInput::SessionExpired { broker: LEADER });
        }
        shell.stop(LEADER);
    });
}

#[test]
fn a_replica_stays_eligible_only_with_all_that_was_acknowledged() {
    only_honestly("registered as intact", |shell, is_honest| {
        shell.announce(ControllerInput::SessionExpired { broker: THIRD });
        shell.kill(LEADER, End::PowerLoss);
        shell.restart_from(
            LEADER,
            Disk { lost: if is_honest { 2 } else { 3 }, hw: Offset(0), has_marker: true },
        );
    });
}

#[test]
fn a_damaged_log_goes_only_while_its_replica_does_not_run() {
    only_honestly("counts on", |shell, is_honest| {
        shell.announce(ControllerInput::SessionExpired { broker: THIRD });
        if is_honest {
            shell.kill(THIRD, End::Crash);
            shell.start(THIRD);
        }
        shell.broker(THIRD).watch().damaged();
    });
}

#[test]
fn a_report_is_true_and_the_logs_decide() {
    // Either a replica misreports its log, or the controller does not elect by logs although the
    // process logs say so.
    for (words, is_report_false) in [("reports", true), ("has the controller", false)] {
        only_honestly(words, |shell, is_honest| {
            shell.recover_by_logs(is_honest || is_report_false);

            for broker in BROKERS {
                shell.kill(broker, End::PowerLoss);
                shell.restart(broker, 1);
            }
            for broker in BROKERS {
                shell.announce(ControllerInput::Unfence { broker, epoch: shell.epoch(broker) });
                if let Some(mut report) = LogReport::of(&shell.broker(broker).replica) {
                    if is_report_false && !is_honest {
                        report.leo.0 += 1;
                    }
                    shell.report(report);
                }
            }
            shell.spread_metadata();
        });
    }
}

#[test]
fn a_broker_registers_after_its_end() {
    only_honestly("previous process has not ended", |shell, is_honest| {
        if is_honest {
            shell.kill(LEADER, End::Crash);
        }
        shell.decide(ControllerInput::SessionExpired { broker: LEADER });
        shell.decide(ControllerInput::Register { broker: LEADER, clean_shutdown: None });
    });
}

#[test]
fn a_late_registration_may_be_refused_while_its_successor_runs() {
    let mut shell = busy();
    shell.decide(ControllerInput::Register { broker: LEADER, clean_shutdown: None });
    shell.commit(LEADER, &[FOLLOWER, THIRD]);
    shell.verdict().unwrap();
}

#[test]
fn images_come_in_order_and_clocks_go_on() {
    only_honestly("has not published this image", |shell, is_honest| {
        let now_ms = shell.now_ms;
        let image = shell.controller.image();
        shell.announce(ControllerInput::MoveLeader { to: THIRD });
        if !is_honest {
            shell.step(LEADER, ReplicaInput::metadata(now_ms, image, Notice::NONE), &[]);
        }
    });
    only_honestly("clock goes back", |shell, is_honest| {
        let now_ms = if is_honest { shell.now_ms } else { shell.now_ms - 1 };
        shell.step(LEADER, ReplicaInput::CheckLag { now_ms }, &[]);
    });
}

#[test]
fn a_loss_in_an_unclean_election_is_counted() {
    let mut shell = busy();
    shell.controller = shell.controller.clone().with_unclean_election(UncleanElection::Allowed);
    shell.announce(ControllerInput::SessionExpired { broker: THIRD });
    shell.commit(LEADER, &[FOLLOWER]);
    for broker in [FOLLOWER, LEADER] {
        shell.announce(ControllerInput::SessionExpired { broker });
    }
    shell.unfence(THIRD);
    let allowed = shell.verdict().unwrap();
    assert_eq!((allowed.acknowledged, allowed.lost), (5, 3));
}
