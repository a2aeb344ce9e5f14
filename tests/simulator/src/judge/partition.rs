//! Tracks one partition across all logs: checks that an event can be next, and applies its effects.

use std::collections::{BTreeMap, BTreeSet};

use klog::controller::{CheckInput, ControllerEffect, ControllerInput, RecoveryInput};
use klog::replica::io::{
    AlterPartitionResponse, BrokerState, Effect, FetchRequest, Input, RequestId,
};
use klog::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};
use klog::witness::Event;
use klog::witness::event::KeepsStarts;
use klog::witness::event::{Checked, FlushConfirmed, Recovering};
use klog::witness::line::{Batch, ControllerState, Decision, Ending, Line, Restored, Role, Step};

use super::history::{History, tail_of};
use super::images::{Extras, Images, digest};
use super::network::Network;
use super::records::Records;
use super::recovery::Found;
use super::replica::Replica;
use super::{Allowed, Objection, Place, controller, same};

/// For each broker epoch: how its process ends, and whether the judge has processed that process's
/// log to its end.
pub type Lives = BTreeMap<(BrokerId, BrokerEpoch), (Ending, bool)>;

#[derive(Default)]
pub struct Partition {
    /// The metadata log indexes of the controller's events in all logs. `judged` has the digests of
    /// the events checked so far.
    indexes: Vec<u64>,
    judged: Vec<u64>,
    /// The metadata log index from which the controller may elect a leader by comparing logs.
    by_logs: Option<u64>,
    /// The metadata log index from which the rules of metadata version 3 apply.
    safeguarded: Option<u64>,
    /// The same for metadata version 4.
    with_starts: Option<u64>,
    /// The event that enables the rules of metadata version 5.
    with_horizon: Option<KeepsStarts>,
    controller: Option<controller::State>,
    images: Images,
    is_deleted: bool,
    /// Whether the topic is or ever was compacted.
    is_compactable: bool,
    replicas: BTreeMap<BrokerId, Replica>,
    /// The fetch response of each replica's last step, if the broker has yet to read its records
    /// from disk.
    to_read: BTreeMap<BrokerId, (FetchRequest, Effect)>,
    network: Network,
    records: Records,
    elections: u64,
    /// This field and the next two decide whether losing an acknowledged record is allowed.
    unclean_epochs: BTreeSet<Epoch>,
    have_lost_records: BTreeSet<BrokerId>,
    lowest_min_isr: Option<usize>,
    /// The brokers that have recovered a log which only an altered disk explains.
    have_altered_logs: BTreeSet<BrokerId>,
    inherited_compactions: u64,
    regained_fronts: u64,
}

impl Partition {
    pub fn new(
        indexes: BTreeSet<u64>,
        [by_logs, safeguarded, with_starts]: [Option<u64>; 3],
        with_horizon: Option<KeepsStarts>,
    ) -> Self {
        Self {
            indexes: indexes.into_iter().collect(),
            by_logs,
            safeguarded,
            with_starts,
            with_horizon,
            ..Self::default()
        }
    }

    /// Judges an event from this broker's log. After [`Objection::NotYet`] the state is unchanged.
    pub fn judge(
        &mut self,
        broker: BrokerId,
        event: &Event,
        place: Place,
        lives: &Lives,
    ) -> Result<(), Objection> {
        match (event, event.index()) {
            (Event::Line(Line::Step(step)), _) => self.step(broker, step, place),
            (Event::Line(Line::Read { request, batches, .. }), _) => {
                Ok(self.read(broker, *request, batches, place)?)
            }
            (Event::Line(Line::Restored(restored)), _) => self.restore(broker, restored),
            (Event::Compacted(compacted), _) => self.compact(broker, compacted.upto),
            (Event::Removed(_), _) => self.remove(broker, false),
            (Event::Damaged(_), _) => self.remove(broker, true),
            (Event::Compactable(_), _) => {
                self.is_compactable = true;
                Ok(())
            }
            (Event::RecoversByLogs(_), index) => {
                Ok(same("recovers by logs from index", &index, &self.by_logs)?)
            }
            (Event::Safeguarded(_), index) => {
                Ok(same("has the rules of metadata version 3 from", &index, &self.safeguarded)?)
            }
            (Event::RecordsStarts(_), index) => {
                Ok(same("has the rules of metadata version 4 from", &index, &self.with_starts)?)
            }
            (Event::KeepsStarts(upgrade), _) => {
                Ok(same("has metadata version 5 by", &Some(*upgrade), &self.with_horizon)?)
            }
            (Event::Notified((_, checks)), _) => {
                let replica = self.replicas.get_mut(&broker).filter(|replica| replica.runs());
                replica.ok_or_else(|| NOT_RESTORED.to_owned())?.notified = *checks;
                Ok(())
            }
            (Event::Distrusted(_), _) => {
                Err("the judge cannot follow metadata that was rolled back".to_owned().into())
            }
            (_, Some(index)) => self.apply(index, event, lives),
            (_, None) => Err("the judge cannot follow this event".to_owned().into()),
        }
    }

    // ---- Replicas ----

    fn restore(&mut self, broker: BrokerId, restored: &Restored) -> Result<(), Objection> {
        let brokers = self.controller.as_ref().map(|it| &it.shows.image.brokers);
        if brokers.and_then(|it| it.get(&broker)).map(|it| it.epoch) < Some(restored.broker_epoch) {
            return Err(Objection::NotYet("the controller has not assigned this broker epoch"));
        }
        let from = self.replicas.get(&broker).map_or(0, |it| it.newest_image);
        let assigned = self.images.assigning(from, broker);
        let at = assigned.ok_or(Objection::NotYet("the broker is not in the assignment"))?;
        let replica = self.replicas.entry(broker).or_insert_with(|| Replica::new(broker));
        replica.newest_image = at;
        let (is_vouched_for, before) = (replica.is_vouched_for, replica.state.log.clone());
        let was_altered = replica.is_disk_altered();
        let found = replica.restore(restored, &self.records)?;
        if was_altered && self.is_compactable && replica.state.log.cleaned < restored.log.leo {
            // The batches may come from a backup, or from the replicas that repaired the log.
            replica.note_cleaned(restored.log.leo);
            self.inherited_compactions += 1;
        }
        match found {
            Found::Whole => return Ok(()),
            Found::Shorter => {
                if is_vouched_for && self.records.is_acknowledged_from(&before, restored.log.leo) {
                    let what = "it has registered as intact, but lost an acknowledged record";
                    return Err(what.to_owned().into());
                }
            }
            Found::Altered { regains_front } => {
                self.have_altered_logs.insert(broker);
                self.regained_fronts += u64::from(regains_front);
            }
        }
        self.have_lost_records.insert(broker);
        Ok(())
    }

    fn compact(&mut self, broker: BrokerId, upto: Offset) -> Result<(), Objection> {
        if !self.is_compactable {
            return Err(Objection::NotYet("it compacts a topic that has compaction off"));
        }
        let replica = self.replicas.get_mut(&broker).filter(|it| it.runs());
        self.records.compact(upto);
        Ok(replica.ok_or_else(|| NOT_RESTORED.to_owned())?.compact(upto)?)
    }

    /// Checks that the broker may delete its log. The usual reason is that the broker has left the
    /// assignment (rule J9). A replica that is being added may also delete a compacted log, because
    /// that log may have missed a tombstone. A corrupt log may be deleted at startup, once another
    /// replica leads.
    fn remove(&mut self, broker: BrokerId, is_damaged: bool) -> Result<(), Objection> {
        let known = self.replicas.get(&broker);
        let from = known.map_or(0, |it| it.newest_image);
        let acts_in = known.filter(|it| it.runs()).and_then(|it| it.state.standing.role.epoch());
        let spared = self
            .images
            .sparing(from, broker, (acts_in, is_damaged))
            .filter(|_| self.is_compactable);
        let heals = is_damaged && !known.is_some_and(Replica::runs);
        let healed = self.images.catching_up(from, broker).filter(|_| heals);
        let at = spared.into_iter().chain(healed).chain(self.images.dropping(from, broker)).min();
        let at = at.or(self.is_deleted.then_some(from));
        let at = at.ok_or(Objection::NotYet("it deletes a log that the partition counts on"))?;
        let replica = self.replicas.entry(broker).or_insert_with(|| Replica::new(broker));
        (replica.newest_image, replica.images_read) = (at, replica.images_read.max(at));
        replica.remove();
        self.have_lost_records.extend(heals.then_some(broker));
        self.to_read.remove(&broker);
        Ok(())
    }

    pub fn replace_disk(&mut self, broker: BrokerId) {
        if self.replicas.get_mut(&broker).is_some_and(Replica::replace_disk) {
            self.have_lost_records.insert(broker);
        }
    }

    pub fn alter_disk(&mut self, broker: BrokerId) {
        self.replicas.get_mut(&broker).into_iter().for_each(Replica::alter_disk);
    }

    fn step(&mut self, broker: BrokerId, step: &Step, place: Place) -> Result<(), Objection> {
        let replica = self.replicas.get_mut(&broker).filter(|it| it.runs());
        let replica = replica.ok_or_else(|| NOT_RESTORED.to_owned())?;
        let mut extras = &Extras::default();
        match &step.took {
            Input::Metadata { image, .. } => {
                let unknown = "the controller has not published this image since the one before";
                let at = self.images.find(replica.images_read, image, (broker, replica.notified));
                let at = at.ok_or(Objection::NotYet(unknown))?;
                (replica.images_read, replica.newest_image) =
                    (at + 1, replica.newest_image.max(at));
                extras = self.images.extras(at);
            }
            Input::AlterPartitionAnswer {
                answer: AlterPartitionResponse::Refused(ErrorCode::UnknownTopicId),
                ..
            } if self.is_deleted => {}
            _ if self.network.deliver(broker, step) => {}
            _ => return Err(Objection::NotYet("this message was not sent, or arrives twice")),
        }
        let epoch = replica.state.standing.role.epoch();
        let has_led = matches!(replica.state.standing.role, Role::Leader(_));
        replica.step(step, extras)?;
        if let Role::Leader(leader) = &replica.state.standing.role
            && !(has_led && Some(leader.epoch) == epoch)
        {
            let is_suspect = self.have_altered_logs.contains(&broker);
            self.records.begin(leader.epoch, (&replica.state.log, is_suspect), place)?;
        }
        self.to_read.remove(&broker);
        self.network.send(broker, step);
        let batches = match &step.took {
            Input::Produce { .. } | Input::Retry { .. } => 1,
            Input::FetchAnswer { answer, .. } => answer.batches.len(),
            _ => 0,
        };
        same("has the checksum count", &step.crcs.len(), &batches)?;
        if let Input::FetchAnswer { request, .. } = &step.took
            && self.is_compactable
        {
            for effect in &step.did {
                if let Effect::AppendReplicated { batches } = effect {
                    replica.note_cleaned(self.records.cleaned_in(
                        request.offset,
                        batches,
                        &step.crcs,
                    ));
                }
            }
        }
        Ok(self.note_records(broker, step, epoch)?)
    }

    /// Records a step's appends, acknowledgements and pending reads. `epoch` is the leader epoch
    /// before the step.
    fn note_records(
        &mut self,
        broker: BrokerId,
        step: &Step,
        epoch: Option<Epoch>,
    ) -> Result<(), String> {
        let log = &self.replicas[&broker].state.log;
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

    fn read(
        &mut self,
        broker: BrokerId,
        of: RequestId,
        batches: &[Batch],
        place: Place,
    ) -> Result<(), String> {
        match self.to_read.remove(&broker) {
            Some((fetch, response @ Effect::AnswerFetch { request, read: Some(range), .. }))
                if request == of =>
            {
                self.records.check_read(
                    &self.replicas[&broker].state.log,
                    (range, fetch.replica_id.is_some()),
                    batches,
                    place,
                )?;
                self.network.respond(broker, &fetch, &response, batches);
                Ok(())
            }
            _ => Err("the previous step has nothing to read for this request".to_owned()),
        }
    }

    /// Checks that a broker stops cleanly only once it knows that it is not active (rule BR5).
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

    /// Applies the controller event at a metadata log index. Several brokers may log the same
    /// event. The first copy is checked against the model, and the others must equal the first.
    fn apply(&mut self, index: u64, event: &Event, lives: &Lives) -> Result<(), Objection> {
        let at = self.indexes.partition_point(|other| *other < index);
        match self.judged.get(at) {
            Some(first) if *first == digest(event) => return Ok(()),
            Some(_) => return Err(format!("another log differs at index {index}").into()),
            None if at > self.judged.len() => return Err(Objection::NotYet(EARLIER_INDEX)),
            None => {}
        }
        if let Some(state) =
            self.controller.as_mut().filter(|_| self.by_logs.is_some_and(|it| it <= index))
        {
            state.election.get_or_insert_default();
        }
        match (event, self.controller.clone()) {
            (Event::Line(Line::Created { shows, .. }), None) => {
                same("begins as", shows, &controller::created(shows)?)?;
                self.images.publish(&shows.image, &Extras::default());
                self.controller = Some(controller::State::new(shows.clone()));
            }
            (Event::Line(Line::Decided(Decision { took, did, shows, .. })), Some(mut state))
                if !self.is_deleted =>
            {
                self.admit(took, &state.shows, lives)?;
                state.shows.unclean = shows.unclean;
                let effects = controller::step(&mut state, took)?;
                self.settle((shows, did), (state, &effects))?;
            }
            (Event::Reassigned(it), Some(mut state)) if !self.is_deleted => {
                state.shows.unclean = it.shows.unclean;
                let effects = controller::reassign(&mut state, it.target.as_deref())?;
                same("has the reassignment", &it.in_progress, &state.extras.in_progress)?;
                self.settle((&it.shows, &it.did), (state, &effects))?;
            }
            (Event::Recovering(it), Some(state)) if !self.is_deleted => self.recover(it, state)?,
            (Event::FlushConfirmed(confirmed), Some(state)) if !self.is_deleted => {
                self.confirm_flush(confirmed, state)?;
            }
            (Event::Checked(checked), Some(state)) if !self.is_deleted => {
                self.check(checked, state)?;
            }
            (Event::Line(Line::Deleted { .. }), Some(_)) if !self.is_deleted => {
                self.is_deleted = true;
            }
            _ => return Err("the partition does not exist, or is created twice".to_owned().into()),
        }
        if let Some(partition) = self.controller.as_ref().map(|it| &it.shows.image.partition) {
            let min_isr = partition.replicas.len().min(partition.min_isr as usize);
            self.lowest_min_isr = Some(self.lowest_min_isr.unwrap_or(min_isr).min(min_isr));
        }
        self.judged.push(digest(event));
        self.safeguard();
        self.record_starts();
        self.keep_starts();
        Ok(())
    }

    /// Enables the rules of metadata version 5, once the controller's earlier steps are judged.
    fn keep_starts(&mut self) {
        let next = self.indexes.get(self.judged.len());
        let is_due = |upgrade: &KeepsStarts| next.is_none_or(|next| upgrade.index <= *next);
        let Some(upgrade) = self.with_horizon.filter(is_due) else { return };
        let election = self.controller.as_mut().and_then(|state| state.election.as_mut());
        if let Some(election) = election.filter(|election| election.starts.horizon.is_none()) {
            election.keep_starts(upgrade.kept.get().into());
        }
    }

    /// Enables the rules of metadata version 4, once the controller's earlier steps are judged.
    fn record_starts(&mut self) {
        let next = self.indexes.get(self.judged.len());
        let is_due = self.with_starts.is_some_and(|from| next.is_none_or(|next| from <= *next));
        let Some(state) = self.controller.as_mut().filter(|_| is_due) else { return };
        let has_forked = state.election.as_ref().is_some_and(|election| election.has_forked);
        let Some(history) = &mut state.extras.history else { return };
        if history.begun.is_none() {
            history.begun = Some((state.shows.image.partition.leader_epoch, None));
            history.reused = history.deletable.filter(|_| has_forked).unwrap_or_default();
        }
    }

    /// Enables the rules of metadata version 3, once every earlier step of the controller is
    /// judged. The replicas then get the same image with their first checks.
    fn safeguard(&mut self) {
        let next = self.indexes.get(self.judged.len());
        let Some(from) = self.safeguarded.filter(|from| next.is_none_or(|next| from <= next))
        else {
            return;
        };
        let Some(state) = self.controller.as_mut().filter(|state| !state.extras.is_safeguarded)
        else {
            return;
        };
        state.extras.is_safeguarded = true;
        if self.by_logs.is_some() {
            let is_new = self.indexes.first() == Some(&from);
            state.extras.history = Some(History {
                unclean_epoch: state.shows.image.partition.leader_epoch,
                deletable: is_new.then_some(Offset(0)),
                ..History::default()
            });
        }
        self.images.publish(&state.shows.image, &state.extras);
    }

    /// Checks that a replica had the cause to tell the controller this (rules W1 to W3).
    fn check(
        &mut self,
        Checked { took, did, shows, .. }: &Checked,
        mut state: controller::State,
    ) -> Result<(), Objection> {
        let committed = self.replicas.values().map(Replica::highest_hw).max().unwrap_or_default();
        let has_cause = match *took {
            CheckInput::AllowDeletion { below, .. } => below <= committed,
            CheckInput::HasRecords { .. } => committed > Offset(0),
            // Only the broker can know, and to claim it costs no record.
            CheckInput::Restored { .. } => true,
            CheckInput::BeginEpoch { leader_epoch, log } => {
                let said = (leader_epoch, tail_of(log));
                self.replicas.values().any(|replica| replica.elected_with.contains(&said))
            }
            CheckInput::Object(objection) => {
                let made = (objection.broker_epoch, objection.leader_epoch, objection.grounds);
                let sender = self.replicas.get(&objection.broker);
                sender.is_some_and(|sender| sender.objections.contains(&made))
            }
            _ => false,
        };
        if !has_cause {
            return Err(Objection::NotYet("no replica has had the cause to say this"));
        }
        state.shows.unclean = shows.unclean;
        let effects = controller::check(&mut state, *took)?;
        if effects.is_empty() {
            self.images.publish(&state.shows.image, &state.extras);
        }
        Ok(self.settle((shows, did), (state, &effects))?)
    }

    /// Checks that a report's sender has flushed in the partition epoch that it names (rule J12).
    fn confirm_flush(
        &mut self,
        FlushConfirmed { took, did, shows, .. }: &FlushConfirmed,
        mut state: controller::State,
    ) -> Result<(), Objection> {
        let sender = self.replicas.get(&took.broker);
        if !sender.is_some_and(|sender| sender.has_flushed_in.contains(&took.partition_epoch)) {
            return Err(Objection::NotYet("its sender has not flushed in this partition epoch"));
        }
        state.shows.unclean = shows.unclean;
        let effects = controller::confirm_flush(&mut state, *took)?;
        Ok(self.settle((shows, did), (state, &effects))?)
    }

    /// Checks a step of an election that compares the replicas' logs. A report must match its
    /// sender's log. The election may lose records only if an operator forced it.
    fn recover(&mut self, it: &Recovering, mut state: controller::State) -> Result<(), Objection> {
        if let RecoveryInput::Report(report) = &it.took {
            let idle = Role::Follower { epoch: report.leader_epoch, leader: None };
            let sender = self.replicas.get(&report.broker).map(|it| &it.state);
            let sender = sender
                .filter(|it| it.broker_epoch == report.broker_epoch && it.standing.role == idle);
            let log =
                &sender.ok_or(Objection::NotYet("its sender does not know that nobody leads"))?.log;
            let leo = log.offsets.leo;
            let mut epochs = log.epochs[..log.epochs.partition_point(|it| it.1 < leo)].to_vec();
            // A report starts at the log's first remaining batch. No event says which batches
            // compaction removed, so trust the reported start.
            if let Some(&(_, base)) = report.epochs.first().filter(|_| self.is_compactable)
                && let Some(covering) = epochs.iter().rposition(|it| it.1 <= base && base < leo)
            {
                epochs.drain(..covering);
                epochs[0].1 = base;
            }
            same("reports", &(report.leo, &report.epochs), &(leo, &epochs))?;
            if let Some(committed) = report.committed {
                same("reports as committed", &committed, &(log.offsets.start, log.offsets.hw))?;
            }
        }
        state.shows.unclean = it.shows.unclean;
        let effects = controller::recover(&mut state, &it.took, it.shows.image.partition.leader)?;
        self.settle((&it.shows, &it.did), (state, &effects))?;
        if it.took != RecoveryInput::ElectAnyway && !it.did.is_empty() {
            self.unclean_epochs.remove(&it.shows.image.partition.leader_epoch);
        }
        Ok(())
    }

    /// Checks that the cause of a controller input has happened, such as the sending of a request.
    fn admit(
        &mut self,
        input: &ControllerInput,
        before: &ControllerState,
        lives: &Lives,
    ) -> Result<(), Objection> {
        match input {
            ControllerInput::AlterPartition { request, .. }
                if !self.network.deliver_proposal(request) =>
            {
                Err(Objection::NotYet("this proposal was not sent, or arrives twice"))
            }
            &ControllerInput::Register { broker, clean_shutdown } => {
                // If the broker is fenced, wait for its previous process to end. If it is not
                // fenced, do not wait: the controller rejects the registration, which may be a late
                // request from a process that exited long ago.
                let old = before.image.brokers.get(&broker);
                let old = old.filter(|it| it.state == BrokerState::Fenced).map(|it| it.epoch);
                let life = old.and_then(|old| lives.get(&(broker, old)));
                if life.is_some_and(|&(_, has_ended)| !has_ended) {
                    return Err(Objection::NotYet("the broker's previous process has not ended"));
                }
                let stays = clean_shutdown == old && before.image.partition.elr.contains(&broker);
                // Rule Y1: a broker that stays in the ELR by claiming that its log is intact must
                // still have its records after recovery.
                if let Some(replica) = self.replicas.get_mut(&broker).filter(|_| old.is_some()) {
                    replica.is_vouched_for = stays && replica.ending != Some(Ending::Stop);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Compares a logged step of the controller with the model's step. Then puts the step's
    /// responses in flight, and publishes its metadata.
    fn settle(
        &mut self,
        (shows, did): (&ControllerState, &[ControllerEffect]),
        (state, effects): (controller::State, &[ControllerEffect]),
    ) -> Result<(), String> {
        same("has the controller", shows, &state.shows)?;
        same("has the controller do", &did, &effects)?;
        for effect in did {
            self.network.send_response(effect);
            if let ControllerEffect::Metadata(image) = effect {
                self.images.publish(image, &state.extras);
            }
        }
        let before = self.controller.replace(state).expect("it exists").shows.image.partition;
        // Rule J4: cancelling a reassignment can leave a record with fewer copies than it had when
        // it was committed.
        let now = &shows.image.partition;
        if before.isr.union(&before.elr).any(|it| !now.replicas.contains(it)) {
            self.lowest_min_isr = self.lowest_min_isr.min(Some(now.isr.len() + now.elr.len()));
        }
        if let Some(leader) = shows.image.partition.leader.filter(|it| before.leader != Some(*it)) {
            self.elections += 1;
            let is_clean = before.isr.contains(&leader) || before.elr.contains(&leader);
            self.unclean_epochs.extend((!is_clean).then_some(now.leader_epoch));
        }
        Ok(())
    }

    // ---- The end of the run ----

    /// Adds the partition's counts to `allowed`. Fails if an acknowledged record is lost, except in
    /// the cases that [`Allowed::lost`] lists.
    pub fn conclude(&self, allowed: &mut Allowed) -> Result<(), (Place, String)> {
        let acknowledged = self.records.acknowledged(&self.unclean_epochs);
        self.records.check_gaps()?;
        allowed.inherited_compactions += self.inherited_compactions;
        allowed.regained_fronts += self.regained_fronts;
        allowed.elections += self.elections;
        allowed.acknowledged += acknowledged.all;
        allowed.lost += acknowledged.lost;
        let is_outside_claim =
            self.lowest_min_isr.is_some_and(|min_isr| self.have_lost_records.len() >= min_isr);
        match acknowledged.first_loss {
            Some((place, epoch, Offset(offset))) if !is_outside_claim => Err((
                place,
                format!("this leader lacks offset {offset}, acknowledged in leader epoch {epoch}"),
            )),
            _ => Ok(()),
        }
    }
}

const NOT_RESTORED: &str = "it takes a step before it is restored";

/// The reason given while a controller event waits for an earlier one in another log. Such a wait
/// never indicates an error in the waiting log.
pub const EARLIER_INDEX: &str = "another log has an earlier step of this controller";
