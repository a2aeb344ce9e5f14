//! `conform accept` allows random runs of the real replica and controller code, far beyond the
//! model's bounds.

use klog::controller::{ControllerInput, UncleanElection};
use klog::process_log::End;
use klog::replica::Role;
use klog::replica::io::{
    AlterPartitionResponse, BrokerState, FetchRequest, OffsetSpec, ReplicaInput,
};
use klog::types::{BrokerId, Epoch, Offset};
use klog_sim::rng::SplitMix64;

use super::shell::{ACKS_ALL, BROKERS, Disk, LAG_MS, Response, Shell, change_crc};

struct Walk {
    shell: Shell,
    rng: SplitMix64,
    /// The fetches that a leader has served, each with its latest undelivered response.
    parked: Vec<Response>,
    /// Whether the walk includes reassignments and compaction.
    is_restless: bool,
}

impl Walk {
    /// Returns a random number below `bound`.
    fn below(&mut self, bound: u64) -> u64 {
        self.rng.below(bound as usize) as u64
    }

    /// Lets a random broker take a random step. The width of each range is its chance in percent.
    fn step(&mut self) {
        self.shell.now_ms += self.below(4) as i64;
        let id = BROKERS[self.below(3) as usize];
        let choice = self.below(100);
        let now_ms = self.shell.now_ms;
        let leo = self.shell.broker(id).replica.leo();

        let input = match choice {
            // Only `operate` and `end` work without a replica.
            _ if !self.shell.broker(id).is_hosted && !(73..78).contains(&choice) => {
                return self.shell.apply_metadata(id);
            }
            0 if self.is_restless => return self.reassign(),
            1..3 if self.is_restless => return self.compact(id),
            0..35 => return self.replicate(id),
            35..50 => {
                let acks = [ACKS_ALL, ACKS_ALL, 0, 1][self.below(4) as usize];
                let records = 1 + self.below(9);
                return self.shell.produce(id, acks, records as u32);
            }
            50..58 => return self.shell.apply_metadata(id),
            58..65 => return self.propose(id),
            65..73 => return self.consume(id),
            73..77 => return self.operate(id),
            77 => return self.end(id),
            78..88 => ReplicaInput::CompleteProduces { now_ms },
            88..92 => ReplicaInput::CheckLag { now_ms },
            92..95 => ReplicaInput::ExpireProduces { now_ms },
            95..99 => ReplicaInput::ResendProposal { now_ms },
            _ => ReplicaInput::Flushed { upto: leo },
        };
        self.shell.step(id, input, &[]);
    }

    /// Advances this follower's fetch. A parked response is read again, lost or delivered.
    fn replicate(&mut self, id: BrokerId) {
        let most = self.below(12) as usize;
        let choice = self.below(10);

        if let Some(index) =
            self.parked.iter().position(|parked| parked.fetch.replica_id == Some(id))
        {
            let Response { from, request, fetch, .. } = self.parked[index];
            match choice {
                0 if self.shell.broker(from).is_hosted => {
                    self.parked[index] = self.shell.serve((from, fetch), Some(request), most);
                }
                1 => {
                    self.parked.remove(index);
                    self.shell.step(id, ReplicaInput::FetchLost { from, request: fetch }, &[]);
                }
                _ => self.shell.receive(self.parked.remove(index)),
            }
        } else if let Some((from, request)) = self.shell.broker(id).fetch.take() {
            if self.shell.broker(from).is_hosted {
                self.parked.push(self.shell.serve((from, request), None, most));
            } else {
                self.shell.step(id, ReplicaInput::FetchLost { from, request }, &[]);
            }
        }
    }

    /// Reassigns the partition to random brokers in random order, or cancels a reassignment.
    fn reassign(&mut self) {
        let mut target = BROKERS.to_vec();
        target.swap(0, self.below(3) as usize);
        target.swap(1, 1 + self.below(2) as usize);
        target.truncate(self.below(6) as usize);
        let target = if target.is_empty() { None } else { Some(&target[..]) };
        self.shell.reassign(target);
    }

    /// Drops or rewrites committed batches, but keeps the first and the last of each leader epoch.
    fn compact(&mut self, id: BrokerId) {
        let broker = self.shell.broker(id);
        let hw = broker.replica.hw();
        let batches = &mut broker.batches;
        let committed = batches.partition_point(|(batch, _)| batch.next < hw);

        for index in (1..committed).rev() {
            let (previous, _) = batches[index - 1];
            let (next, _) = batches[index + 1];
            let is_inside = previous.epoch == next.epoch;
            match self.rng.below(20) {
                0 if is_inside => drop(batches.remove(index)),
                1 => {
                    change_crc(&mut batches[index]);
                }
                _ => {}
            }
        }
        broker.watch().compacted(hw);
    }

    /// Sends the broker's proposal, if it has one. The request or the response may be lost.
    fn propose(&mut self, id: BrokerId) {
        let Some(proposal) = self.shell.broker(id).proposal.take() else { return };
        let arrives = self.below(5) > 0;
        let returns = self.below(5) > 0;

        let mut answer = AlterPartitionResponse::Lost;
        if arrives {
            let response = self.shell.propose(&proposal);
            if returns {
                answer = response;
            }
        }
        self.shell.settle(proposal, answer);
    }

    /// Sends a consumer's request with a random offset and epoch, which may be stale or in the
    /// future.
    fn consume(&mut self, id: BrokerId) {
        let leader_epoch = self.shell.controller.partition().leader_epoch;
        let request = self.shell.request();
        let epoch = Epoch(self.below(leader_epoch.0 as u64 + 2) as i32);
        let current_epoch =
            [None, Some(leader_epoch), Some(leader_epoch), Some(epoch)][self.below(4) as usize];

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

        self.shell.step(id, ReplicaInput::EndOffset { request, current_epoch, epoch }, &[]);
        let wanted = [OffsetSpec::Earliest, OffsetSpec::Latest][self.below(2) as usize];
        self.shell.step(id, ReplicaInput::ListOffset { request, current_epoch, wanted }, &[]);
    }

    /// Takes a step of the controller, or changes whether it allows unclean elections.
    fn operate(&mut self, broker: BrokerId) {
        let image = self.shell.controller.brokers()[&broker];
        let min_isr = [1, 2, 2, 300][self.below(4) as usize];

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

    /// Ends the broker's process and starts another. Only an inactive broker stops cleanly.
    fn end(&mut self, id: BrokerId) {
        self.parked.retain(|parked| parked.fetch.replica_id != Some(id));
        self.shell.apply_metadata(id);

        let is_active = self.shell.controller.brokers()[&id].state == BrokerState::Active;
        let choice = self.below(3);
        let broker = self.shell.broker(id);
        let hw = broker.replica.hw();
        let flushed = broker.replica.log().flushed;
        let unflushed = broker.batches.iter().filter(|(batch, _)| batch.base >= flushed).count();

        if !is_active {
            self.shell.stop(id);
            return self.shell.restart_from(id, Disk { lost: 0, hw, has_marker: true });
        }

        if choice == 0 && self.shell.broker(id).is_hosted {
            self.shell.step(id, ReplicaInput::AppendFailed, &[]);
            assert_eq!(*self.shell.broker(id).replica.role(), Role::Failed);
            self.consume(id);
            self.shell.produce(id, 1, 1);
        }

        let (end, lost) =
            if choice == 1 { (End::PowerLoss, unflushed.min(3)) } else { (End::Crash, 0) };
        self.shell.kill(id, end);
        self.shell.restart(id, lost);
    }
}

#[test]
#[ignore = "slow"]
fn random_walks_are_allowed() {
    for seed in 1..=6 {
        let mut shell = Shell::new();
        let is_restless = seed > 3;
        if is_restless {
            shell.compactable();
        }

        let mut walk = Walk { shell, rng: SplitMix64::new(seed), parked: Vec::new(), is_restless };
        for _ in 0..8_000 {
            walk.step();
        }

        let allowed = walk.shell.verdict().unwrap_or_else(|error| panic!("{seed}: {error}"));
        assert!(allowed.elections > 10 && allowed.acknowledged > 100, "{seed}: {allowed:?}");
    }
}

#[test]
#[ignore = "slow"]
fn more_epochs_and_delayed_produces_than_the_model_can_count_are_allowed() {
    let mut shell = Shell::new();
    let [one, other, away] = BROKERS;
    shell.produce(one, 1, 1);
    shell.announce(ControllerInput::SessionExpired { broker: away });

    // Two brokers take 300 turns as leader, each with one record, while the third is away.
    for (leader, follower) in [(other, one), (one, other)].into_iter().cycle().take(300) {
        shell.announce(ControllerInput::MoveLeader { to: leader });
        shell.replicate(follower);
        shell.commit(leader, &[follower]);
    }
    shell.replicate(away);
    assert_eq!(shell.broker(away).replica.log().epochs.entries().len(), 300, "in one response");

    // The first 200 produces expire a millisecond before the others.
    for nth in 0..600 {
        if nth == 200 {
            shell.now_ms += 1;
        }
        shell.produce(one, ACKS_ALL, 2);
    }
    let now_ms = shell.now_ms + LAG_MS - 1;
    assert_eq!(shell.step(one, ReplicaInput::ExpireProduces { now_ms }, &[]).len(), 200);

    // The other 400 produces, of two records each, are acknowledged.
    shell.now_ms = now_ms;
    shell.commit(one, &[other, away]);
    let allowed = shell.verdict().unwrap();
    assert_eq!((allowed.elections, allowed.acknowledged, allowed.lost), (300, 300 + 800 + 1, 0));
}
