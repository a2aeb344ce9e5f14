//! One partition across all logs: whether an event can be next, and what it passes on to others.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher as _};

use klog::controller::{ControllerEffect, ControllerInput};
use klog::replica::io::{AlterPartitionResponse, Effect, FetchRequest, Input, RequestId};
use klog::types::{BrokerEpoch, BrokerId, ErrorCode, Offset};
use klog::witness::line::{Batch, ControllerState, Decision, Ending, Line, Restored, Role, Step};
use xxhash_rust::xxh3::Xxh3Default;

use super::network::Network;
use super::records::Records;
use super::replica::Replica;
use super::{Allowed, Objection, Place, controller, same};

/// How the process with a broker epoch ends, and whether it has yet.
pub type Lives = BTreeMap<(BrokerId, BrokerEpoch), (Ending, bool)>;

#[derive(Default)]
pub struct Partition {
    /// The controller's events in the union of all logs, by index, and the digest of those judged.
    indexes: Vec<u64>,
    judged: Vec<u64>,
    controller: Option<ControllerState>,
    /// The digest of each image that was published.
    images: Vec<u64>,
    is_deleted: bool,
    replicas: BTreeMap<BrokerId, Replica>,
    /// The response that a replica's last step has left to be read.
    to_read: BTreeMap<BrokerId, (FetchRequest, Effect)>,
    network: Network,
    records: Records,
    elections: u64,
    /// What bounds the claim that nothing is lost.
    has_elected_uncleanly: bool,
    have_lost_records: BTreeSet<BrokerId>,
    lowest_min_isr: Option<usize>,
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = Xxh3Default::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Partition {
    pub fn new(indexes: BTreeSet<u64>) -> Self {
        Self { indexes: indexes.into_iter().collect(), ..Self::default() }
    }

    /// Judges an event of this broker's log. If it is [`Objection::NotYet`], nothing has changed.
    pub fn judge(
        &mut self,
        broker: BrokerId,
        line: &Line,
        place: Place,
        lives: &Lives,
    ) -> Result<(), Objection> {
        match line {
            Line::Restored(restored) => self.restore(broker, restored),
            Line::Step(step) => self.step(broker, step, place),
            Line::Read { request, batches, .. } => Ok(self.read(broker, *request, batches)?),
            Line::Created { index, .. }
            | Line::Decided(Decision { index, .. })
            | Line::Deleted { index, .. } => self.apply(*index, line, lives),
            Line::End { .. } | Line::Unmodelled { .. } => unreachable!("it is of no step"),
        }
    }

    // ---- Replicas ----

    fn restore(&mut self, broker: BrokerId, restored: &Restored) -> Result<(), Objection> {
        let image = self.controller.as_ref().map(|it| &it.image);
        let registered = image.and_then(|it| it.brokers.get(&broker)).map(|it| it.epoch);
        if registered < Some(restored.broker_epoch) {
            return Err(Objection::NotYet("the controller has not assigned this broker epoch"));
        }
        if image.is_some_and(|it| !it.partition.replicas.contains(&broker)) {
            return Err("the broker is not in the assignment".to_owned().into());
        }
        let replica = self.replicas.entry(broker).or_insert_with(|| Replica::new(broker));
        if restored.broker_epoch <= replica.state.broker_epoch {
            return Err("it has been restored in this broker epoch before".to_owned().into());
        }
        if replica.restore(restored)? {
            self.have_lost_records.insert(broker);
        }
        Ok(())
    }

    fn step(&mut self, broker: BrokerId, step: &Step, place: Place) -> Result<(), Objection> {
        let replica = self.replicas.get_mut(&broker).filter(|it| it.ending.is_none());
        let replica = replica.ok_or_else(|| "it takes a step before it is restored".to_owned())?;
        match &step.took {
            Input::Metadata { image, .. } => {
                let wanted = digest(image);
                let skipped =
                    self.images[replica.images_read..].iter().position(|it| *it == wanted);
                let unknown = "the controller has not published this image since the one before";
                replica.images_read += skipped.ok_or(Objection::NotYet(unknown))? + 1;
            }
            Input::AlterPartitionAnswer {
                answer: AlterPartitionResponse::Refused(ErrorCode::UnknownTopicId),
                ..
            } if self.is_deleted => {}
            _ if self.network.deliver(broker, step) => {}
            _ => return Err(Objection::NotYet("this message was not sent, or was taken before")),
        }
        let epoch = replica.state.standing.role.epoch();
        replica.step(step)?;
        if let Role::Leader(leader) = &replica.state.standing.role
            && Some(leader.epoch) != epoch
        {
            self.records.begin(leader.epoch, &replica.state.log, place)?;
        }
        self.to_read.remove(&broker);
        self.network.send(broker, step);
        let batches = match &step.took {
            Input::Produce { .. } | Input::Retry { .. } => 1,
            Input::FetchAnswer { answer, .. } => answer.batches.len(),
            _ => 0,
        };
        same("has a number of checksums of", &step.crcs.len(), &batches)?;
        let log = &replica.state.log;
        if let Input::Retry { base, records, .. } = step.took {
            self.records.check_retry(log, base, (records, step.crcs[0]))?;
        }
        for effect in &step.did {
            match (effect, &step.took) {
                (&Effect::Append { base, epoch, .. }, _) => {
                    self.records.append(Batch {
                        base,
                        next: step.log.leo,
                        epoch,
                        crc: step.crcs[0],
                    });
                }
                (
                    &Effect::AnswerProduce { base_offset: Some(base), .. },
                    Input::CompleteProduces { .. },
                ) => self.records.acknowledge(log, epoch.unwrap_or_default(), base),
                (
                    Effect::AnswerFetch { read: Some(_), .. },
                    Input::Fetch { fetch, .. } | Input::Reread { fetch, .. },
                ) => drop(self.to_read.insert(broker, (*fetch, effect.clone()))),
                _ => {}
            }
        }
        Ok(())
    }

    fn read(&mut self, broker: BrokerId, of: RequestId, batches: &[Batch]) -> Result<(), String> {
        match self.to_read.remove(&broker) {
            Some((fetch, response @ Effect::AnswerFetch { request, read: Some(range), .. }))
                if request == of =>
            {
                self.records.check_read(&self.replicas[&broker].state.log, range, batches)?;
                self.network.respond(broker, &fetch, &response, batches);
                Ok(())
            }
            _ => Err("the step before has nothing to read for this request".to_owned()),
        }
    }

    /// B5: a broker stops only when it knows that it is not active.
    pub fn may_end(&self, broker: BrokerId, how: Ending) -> Result<(), Objection> {
        let replica = self.replicas.get(&broker).filter(|it| it.ending.is_none());
        if how == Ending::Stop && replica.is_some_and(|it| !it.has_resigned) && !self.is_deleted {
            return Err(Objection::NotYet("it stops while its metadata says that it is active"));
        }
        Ok(())
    }

    pub fn end(&mut self, broker: BrokerId, how: Ending) {
        self.to_read.remove(&broker);
        self.replicas.get_mut(&broker).into_iter().for_each(|replica| replica.end(how));
    }

    // ---- The controller ----

    /// The first log that has the event at an index is judged; the others must agree with it.
    fn apply(&mut self, index: u64, line: &Line, lives: &Lives) -> Result<(), Objection> {
        let at = self.indexes.partition_point(|other| *other < index);
        match self.judged.get(at) {
            Some(first) if *first == digest(line) => return Ok(()),
            Some(_) => return Err(format!("another log differs at index {index}").into()),
            None if at > self.judged.len() => return Err(Objection::NotYet(EARLIER_INDEX)),
            None => {}
        }
        match (line, &self.controller) {
            (Line::Created { shows, .. }, None) => {
                same("begins as", shows, &controller::created(shows)?)?;
                self.images.push(digest(&shows.image));
                self.controller = Some(shows.clone());
            }
            (Line::Decided(decision), Some(before)) if !self.is_deleted => {
                self.decide(decision, before.clone(), lives)?;
            }
            (Line::Deleted { .. }, Some(_)) if !self.is_deleted => self.is_deleted = true,
            _ => return Err("the partition does not exist, or is created twice".to_owned().into()),
        }
        if let Some(ControllerState { image, .. }) = &self.controller {
            let min_isr = image.partition.replicas.len().min(image.partition.min_isr as usize);
            self.lowest_min_isr = Some(self.lowest_min_isr.unwrap_or(min_isr).min(min_isr));
        }
        self.judged.push(digest(line));
        Ok(())
    }

    fn decide(
        &mut self,
        Decision { took, did, shows, .. }: &Decision,
        mut state: ControllerState,
        lives: &Lives,
    ) -> Result<(), Objection> {
        let before = state.image.clone();
        match took {
            ControllerInput::AlterPartition { request, .. }
                if !self.network.deliver_proposal(request) =>
            {
                return Err(Objection::NotYet("this proposal was not sent, or was taken before"));
            }
            &ControllerInput::Register { broker, clean_shutdown } => {
                let old = before.brokers.get(&broker).map(|it| it.epoch);
                if let Some(life) = old.and_then(|old| lives.get(&(broker, old))) {
                    self.succeed(broker, *life, clean_shutdown == old)?;
                }
            }
            _ => {}
        }
        state.unclean = shows.unclean;
        let effects = controller::step(&mut state, took)?;
        same("has the controller", shows, &state)?;
        same("has the controller do", did, &effects)?;
        for effect in did {
            self.network.send_response(effect);
            if let ControllerEffect::Metadata(image) = effect {
                self.images.push(digest(image));
            }
        }
        let (before, after) = (before.partition, &state.image.partition);
        if let Some(leader) = after.leader.filter(|_| after.leader_epoch != before.leader_epoch) {
            self.elections += 1;
            let is_clean = before.isr.contains(&leader) || before.elr.contains(&leader);
            self.has_elected_uncleanly |= !is_clean;
        }
        self.controller = Some(state);
        Ok(())
    }

    /// B1, D3: a broker registers after its last process's end, with a marker only after a stop.
    /// That process may have died between its marker and its last line; it then counts as stopped.
    fn succeed(
        &mut self,
        broker: BrokerId,
        (ending, has_ended): (Ending, bool),
        has_marker: bool,
    ) -> Result<(), Objection> {
        if !has_ended {
            return Err(Objection::NotYet("the broker's previous process has not ended"));
        }
        let replica =
            self.replicas.get_mut(&broker).filter(|_| has_marker && ending != Ending::Stop);
        match replica {
            Some(replica) if replica.has_resigned => replica.ending = Some(Ending::Stop),
            Some(_) => return Err("the broker has a marker, but did not stop".to_owned().into()),
            None => {}
        }
        Ok(())
    }

    // ---- The end of the run ----

    /// Adds its counts. Fails if an acknowledged record is lost although the claim covers the run.
    pub fn conclude(&self, allowed: &mut Allowed) -> Result<(), (Place, String)> {
        let acknowledged = self.records.acknowledged();
        allowed.elections += self.elections;
        allowed.acknowledged += acknowledged.all;
        allowed.lost += acknowledged.lost;
        let is_outside_claim = self.has_elected_uncleanly
            || self.lowest_min_isr.is_some_and(|min_isr| self.have_lost_records.len() >= min_isr);
        match acknowledged.first_loss {
            Some((place, epoch, Offset(offset))) if !is_outside_claim => Err((
                place,
                format!("this leader lacks offset {offset}, acknowledged in leader epoch {epoch}"),
            )),
            _ => Ok(()),
        }
    }
}

/// Not a fault of the log that waits for it.
pub const EARLIER_INDEX: &str = "another log has an earlier step of this controller";
