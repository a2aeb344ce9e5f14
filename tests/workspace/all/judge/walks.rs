//! `conform accept` allows random runs of the real replica and controller code, far beyond the
//! model's bounds.

use klog::controller::{ControllerInput, UncleanElection};
use klog::replica::Role;
use klog::replica::io::{AlterPartitionResponse, BrokerState, FetchRequest, Input, OffsetSpec};
use klog::types::{BrokerId, Epoch, Offset};
use klog::witness::End;
use klog_sim::rng::SplitMix64;

use super::shell::{BROKERS, LAG_MS, Response, Shell};

struct Walk {
    shell: Shell,
    rng: SplitMix64,
    /// The fetches that a leader has served, each with its latest undelivered response.
    parked: Vec<Response>,
    /// Whether the walk includes reassignments and compaction.
    is_restless: bool,
}

impl Walk {
    fn below(&mut self, bound: u64) -> u64 {
        self.rng.below(bound as usize) as u64
    }

    fn step(&mut self) {
        self.shell.now_ms += self.below(4) as i64;
        let (id, choice) = (BROKERS[self.below(3) as usize], self.below(100));
        let (now_ms, leo) = (self.shell.now_ms, self.shell.broker(id).replica.leo());
        let input = match choice {
            _ if !self.shell.broker(id).is_hosted && !(73..78).contains(&choice) => {
                return self.shell.apply_metadata(id);
            }
            0 if self.is_restless => return self.reassign(),
            1..3 if self.is_restless => return self.compact(id),
            0..35 => return self.replicate(id),
            35..50 => {
                let (acks, records) = ([-1, -1, 0, 1][self.below(4) as usize], 1 + self.below(9));
                return self.shell.produce(id, acks, records as u32);
            }
            50..58 => return self.shell.apply_metadata(id),
            58..65 => return self.propose(id),
            65..73 => return self.consume(id),
            73..77 => return self.operate(id),
            77 => return self.end(id),
            78..88 => Input::CompleteProduces { now_ms },
            88..92 => Input::CheckLag { now_ms },
            92..95 => Input::ExpireProduces { now_ms },
            95..99 => Input::ResendProposal { now_ms },
            _ => Input::Flushed { upto: leo },
        };
        self.shell.step(id, input, &[]);
    }

    fn replicate(&mut self, id: BrokerId) {
        let (most, choice) = (self.below(12) as usize, self.below(10));
        if let Some(at) = self.parked.iter().position(|it| it.fetch.replica_id == Some(id)) {
            let Response { from, request, fetch, .. } = self.parked[at];
            match choice {
                0 if self.shell.broker(from).is_hosted => {
                    self.parked[at] = self.shell.serve((from, fetch), Some(request), most);
                }
                1 => {
                    self.parked.remove(at);
                    self.shell.step(id, Input::FetchLost { from, request: fetch }, &[]);
                }
                _ => self.shell.receive(self.parked.remove(at)),
            }
        } else if let Some((from, request)) = self.shell.broker(id).fetch.take() {
            if self.shell.broker(from).is_hosted {
                self.parked.push(self.shell.serve((from, request), None, most));
            } else {
                self.shell.step(id, Input::FetchLost { from, request }, &[]);
            }
        }
    }

    /// Reassigns the partition to random brokers in random order, or cancels a reassignment.
    fn reassign(&mut self) {
        let mut target = BROKERS.to_vec();
        target.swap(0, self.below(3) as usize);
        target.swap(1, 1 + self.below(2) as usize);
        target.truncate(self.below(6) as usize);
        self.shell.reassign(Some(&target[..]).filter(|it| !it.is_empty()));
    }

    /// Drops or rewrites committed batches, but keeps the first and the last of each leader epoch.
    fn compact(&mut self, id: BrokerId) {
        let broker = self.shell.broker(id);
        let (hw, batches) = (broker.replica.hw(), &mut broker.batches);
        for at in (1..batches.partition_point(|it| it.0.next < hw)).rev() {
            let is_inside = batches[at - 1].0.epoch == batches[at + 1].0.epoch;
            match self.rng.below(20) {
                0 if is_inside => drop(batches.remove(at)),
                1 => batches[at].1[17] ^= 1,
                _ => {}
            }
        }
        broker.watch().compacted(hw);
    }

    fn propose(&mut self, id: BrokerId) {
        let Some(proposal) = self.shell.broker(id).proposal.take() else { return };
        let (arrives, returns) = (self.below(5) > 0, self.below(5) > 0);
        let answer = arrives.then(|| self.shell.propose(&proposal)).filter(|_| returns);
        self.shell.settle(proposal, answer.unwrap_or(AlterPartitionResponse::Lost));
    }

    /// Sends a consumer's request with a random offset and epoch, which may be stale or in the
    /// future.
    fn consume(&mut self, id: BrokerId) {
        let (now, request) = (self.shell.controller.partition().leader_epoch, self.shell.request());
        let epoch = Epoch(self.below(now.0 as u64 + 2) as i32);
        let current_epoch = [None, Some(now), Some(now), Some(epoch)][self.below(4) as usize];
        let leo = self.shell.broker(id).replica.leo();
        let fetch = FetchRequest {
            replica_id: (self.below(5) == 0).then_some(BrokerId::DEBUGGER),
            broker_epoch: None,
            current_epoch,
            offset: Offset(self.below(leo.0 + 3)),
            last_fetched_epoch: (self.below(2) == 0).then_some(epoch),
            log_start: Offset(0),
            max_bytes: 1,
        };
        self.shell.serve((id, fetch), None, 3);
        self.shell.step(id, Input::EndOffset { request, current_epoch, epoch }, &[]);
        let wanted = [OffsetSpec::Earliest, OffsetSpec::Latest][self.below(2) as usize];
        self.shell.step(id, Input::ListOffset { request, current_epoch, wanted }, &[]);
    }

    fn operate(&mut self, broker: BrokerId) {
        let (image, min_isr) = (self.shell.controller.brokers()[&broker], [1, 2, 2, 300]);
        let min_isr = min_isr[self.below(4) as usize];
        let input = match (image.state, self.below(12)) {
            (BrokerState::Fenced, _) => ControllerInput::Unfence { broker, epoch: image.epoch },
            (BrokerState::ShuttingDown, _) | (_, 0) => ControllerInput::SessionExpired { broker },
            (_, 1) => ControllerInput::ShutDown { broker, epoch: image.epoch },
            (_, 3) if min_isr != self.shell.controller.partition().min_isr => {
                ControllerInput::ChangeMinIsr { min_isr }
            }
            (_, 4) => {
                let unclean = [UncleanElection::Allowed, UncleanElection::Forbidden];
                let unclean = unclean[self.below(2) as usize];
                self.shell.controller =
                    self.shell.controller.clone().with_unclean_election(unclean);
                return;
            }
            _ => ControllerInput::MoveLeader { to: broker },
        };
        self.shell.decide(input);
    }

    fn end(&mut self, id: BrokerId) {
        self.parked.retain(|it| it.fetch.replica_id != Some(id));
        self.shell.apply_metadata(id);
        let is_active = self.shell.controller.brokers()[&id].state == BrokerState::Active;
        let (choice, broker) = (self.below(3), self.shell.broker(id));
        let (hw, flushed) = (broker.replica.hw(), broker.replica.log().flushed);
        let unflushed = broker.batches.iter().filter(|it| it.0.base >= flushed).count();
        if !is_active {
            self.shell.stop(id);
            return self.shell.restart(id, 0, hw, true);
        }
        if choice == 0 && self.shell.broker(id).is_hosted {
            self.shell.step(id, Input::AppendFailed, &[]);
            assert_eq!(*self.shell.broker(id).replica.role(), Role::Failed);
            self.consume(id);
            self.shell.produce(id, 1, 1);
        }
        self.shell.kill(id, if choice == 1 { End::PowerLoss } else { End::Crash });
        self.shell.restart(id, if choice == 1 { unflushed.min(3) } else { 0 }, Offset(0), false);
    }
}

#[test]
#[ignore = "slow"]
fn random_walks_are_allowed() {
    for seed in 1..=6 {
        let (mut shell, rng, is_restless) = (Shell::new(), SplitMix64::new(seed), seed > 3);
        if is_restless {
            shell.compactable();
        }
        let mut walk = Walk { shell, rng, parked: Vec::new(), is_restless };
        (0..8_000).for_each(|_| walk.step());
        let allowed = walk.shell.verdict().unwrap_or_else(|error| panic!("{seed}: {error}"));
        assert!(allowed.elections > 10 && allowed.acknowledged > 100, "{seed}: {allowed:?}");
    }
}

#[test]
#[ignore = "slow"]
fn more_epochs_and_delayed_produces_than_the_model_can_count_are_allowed() {
    let (mut shell, [one, other, away]) = (Shell::new(), BROKERS);
    shell.produce(one, 1, 1);
    shell.announce(ControllerInput::SessionExpired { broker: away });
    for (leader, follower) in [(other, one), (one, other)].into_iter().cycle().take(300) {
        shell.announce(ControllerInput::MoveLeader { to: leader });
        shell.replicate(follower);
        shell.commit(leader, &[follower]);
    }
    shell.replicate(away);
    assert_eq!(shell.broker(away).replica.log().epochs.entries().len(), 300, "in one response");
    for nth in 0..600 {
        shell.now_ms += i64::from(nth == 200);
        shell.produce(one, -1, 2);
    }
    let now_ms = shell.now_ms + LAG_MS - 1;
    assert_eq!(shell.step(one, Input::ExpireProduces { now_ms }, &[]).len(), 200);
    shell.now_ms = now_ms;
    shell.commit(one, &[other, away]);
    let allowed = shell.verdict().unwrap();
    assert_eq!((allowed.elections, allowed.acknowledged, allowed.lost), (300, 300 + 800 + 1, 0));
}
