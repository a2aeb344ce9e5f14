//! Tracks one partition across all logs: checks that an event can be next, and applies its effects.
//!
//! An image is identified by its position among those published.

use std::collections::{BTreeMap, BTreeSet};

use klog::controller::{CheckInput, ControllerEffect, ControllerInput, LogReport, RecoveryInput};
use klog::process_log::Event;
use klog::process_log::event::{Checked, FlushConfirmed, Reassigned, Recovering};
use klog::process_log::line::{
    Batch, ControllerState, Decision, Ending, Line, Restored, Role, Step,
};
use klog::replica::io::{
    AlterPartitionResponse, BrokerState, FetchRequest, ReplicaEffect, ReplicaInput, RequestId,
};
use klog::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};

use super::history::{History, tail_of};
use super::images::{Extras, Images, digest};
use super::network::Network;
use super::records::{LostBatch, Records};
use super::recovery::Found;
use super::replica::{MadeObjection, Replica};
use super::survey::Upgrades;
use super::{Allowed, Location, Obstacle, controller, expect_same};

/// Whether the judge has processed a process's log to its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Life {
    Running,
    Ended,
}

/// The process of each broker and broker epoch.
pub type Lives = BTreeMap<(BrokerId, BrokerEpoch), Life>;

/// What a step of the controller has led to, according to a process log.
#[derive(Clone, Copy)]
struct Logged<'a> {
    shows: &'a ControllerState,
    did: &'a [ControllerEffect],
}

#[derive(Default)]
pub struct Partition {
    /// The metadata log indexes of the controller's events in all logs, in ascending order.
    indexes: Vec<u64>,
    /// The digest of each of those events that has been checked so far.
    judged: Vec<u64>,
    /// The indexes at which the partition got the rules of each later metadata version.
    upgrades: Upgrades,
    /// It is `None` until the partition is created.
    controller: Option<controller::State>,
    images: Images,
    is_deleted: bool,
    /// Whether the topic is or ever was compacted.
    is_compactable: bool,
    replicas: BTreeMap<BrokerId, Replica>,
    /// The fetch response of each replica's last step, if the broker has yet to read its records
    /// from disk.
    to_read: BTreeMap<BrokerId, (FetchRequest, ReplicaEffect)>,
    /// The messages in flight.
    network: Network,
    /// Which batches were produced and acknowledged.
    records: Records,
    elections: u64,
    /// The leader epochs that began with an unclean election. This field and the next two decide
    /// whether losing an acknowledged record is allowed.
    unclean_epochs: BTreeSet<Epoch>,
    /// The brokers that have lost records to a power loss or a disk failure.
    have_lost_records: BTreeSet<BrokerId>,
    /// The fewest copies that a committed record was ever required to have.
    lowest_min_isr: Option<usize>,
    /// The brokers that have recovered a log which only an altered disk explains.
    have_altered_logs: BTreeSet<BrokerId>,
    /// This field and the next are the partition's shares of the counts in [`Allowed`].
    inherited_compactions: u64,
    regained_fronts: u64,
}

impl Partition {
    pub fn new(indexes: BTreeSet<u64>, upgrades: Upgrades) -> Self {
        Self { indexes: indexes.into_iter().collect(), upgrades, ..Self::default() }
    }

    /// Judges an event from this broker's log. After [`Obstacle::NotYet`] the state is unchanged.
    pub fn judge(
        &mut self,
        broker: BrokerId,
        event: &Event,
        location: Location,
        lives: &Lives,
    ) -> Result<(), Obstacle> {
        match (event, event.index()) {
            (Event::Line(Line::Step(step)), _) => self.step(broker, step, location),
            (Event::Line(Line::Read { request, batches, .. }), _) => {
                Ok(self.read(broker, *request, batches, location)?)
            }
            (Event::Line(Line::Restored(restored)), _) => self.restore(broker, restored),
            (Event::Compacted(compacted), _) => self.compact(broker, compacted.upto),
            (Event::Removed(_), _) => self.remove(broker, false),
            (Event::Damaged(_), _) => self.remove(broker, true),
            (Event::Compactable(_), _) => {
                self.is_compactable = true;
                Ok(())
            }
            // The next four events mark the upgrades to metadata versions 2 to 5. Every log must
            // have them at the index that the first pass over the logs found.
            (Event::RecoversByLogs(_), index) => {
                Ok(expect_same("recovers by logs from index", &index, &self.upgrades.by_logs)?)
            }
            (Event::Safeguarded(_), index) => Ok(expect_same(
                "has the rules of metadata version 3 from",
                &index,
                &self.upgrades.safeguarded,
            )?),
            (Event::RecordsStarts(_), index) => Ok(expect_same(
                "has the rules of metadata version 4 from",
                &index,
                &self.upgrades.with_starts,
            )?),
            (Event::KeepsStarts(upgrade), _) => Ok(expect_same(
                "has metadata version 5 by",
                &Some(*upgrade),
                &self.upgrades.with_horizon,
            )?),
            // These checks come with the replica's next images.
            (Event::Notified((_, checks)), _) => {
                running(&mut self.replicas, broker)?.notified = *checks;
                Ok(())
            }
            (Event::Distrusted(_), _) => {
                Err("the judge cannot follow metadata that was rolled back".to_owned().into())
            }
            // Any other event with a metadata log index is a step of the controller.
            (_, Some(index)) => self.apply_controller_event(index, event, lives),
            (_, None) => Err("the judge cannot follow this event".to_owned().into()),
        }
    }

    // ---- Replicas ----

    /// Checks that the broker may open a replica, and that the log which it recovers is possible.
    fn restore(&mut self, broker: BrokerId, restored: &Restored) -> Result<(), Obstacle> {
        let registration =
            self.controller.as_ref().and_then(|state| state.shows.image.brokers.get(&broker));
        if registration.is_none_or(|known| known.epoch < restored.broker_epoch) {
            return Err(Obstacle::NotYet("the controller has not assigned this broker epoch"));
        }
        // The broker must be assigned by an image that is no older than any that it has acted on.
        let from = self.replicas.get(&broker).map_or(0, |replica| replica.newest_image);
        let assigned = self.images.first_assigning(from, broker);
        let position = assigned.ok_or(Obstacle::NotYet("the broker is not in the assignment"))?;

        let replica = self.replicas.entry(broker).or_insert_with(|| Replica::new(broker));
        replica.newest_image = position;
        // The recovery resets these three, so read them first. A replica is vouched for if its
        // broker has stayed in the ELR by claiming that it still has every record.
        let is_vouched_for = replica.is_vouched_for;
        let before = replica.state.log.clone();
        let was_altered = replica.is_disk_altered();
        let found = replica.restore(restored, &self.records)?;

        if was_altered && self.is_compactable && replica.state.log.cleaned < restored.log.leo {
            // The batches may come from a backup, or from the replicas that repaired the log, and
            // may have been compacted there. So allow gaps anywhere in this log. `conclude` checks
            // that some replica has compacted that far.
            replica.note_cleaned(restored.log.leo);
            self.inherited_compactions += 1;
        }

        // The log is whole, or lacks its last writes, or is one that only an altered disk explains.
        // In the last two cases the broker counts towards the losses that may excuse a lost record.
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
                // The log began within a batch, and now starts at an earlier record of that batch.
                if regains_front {
                    self.regained_fronts += 1;
                }
            }
        }
        self.have_lost_records.insert(broker);
        Ok(())
    }

    fn compact(&mut self, broker: BrokerId, upto: Offset) -> Result<(), Obstacle> {
        if !self.is_compactable {
            return Err(Obstacle::NotYet("it compacts a topic that has compaction off"));
        }
        self.records.compact(upto);
        Ok(running(&mut self.replicas, broker)?.compact(upto)?)
    }

    /// Checks that the broker may delete its log. The usual reason is that the broker has left the
    /// assignment (rule J9). A replica that is being added may also delete a compacted log, because
    /// that log may have missed a tombstone. A corrupt log may be deleted at startup, once another
    /// replica leads.
    fn remove(&mut self, broker: BrokerId, is_damaged: bool) -> Result<(), Obstacle> {
        let known = self.replicas.get(&broker);
        let from = known.map_or(0, |replica| replica.newest_image);
        let running = known.filter(|replica| replica.runs());
        let acts_in = running.and_then(|replica| replica.state.standing.role.epoch());
        let is_corrupt_at_startup = is_damaged && running.is_none();

        // Find the earliest image that justifies the deletion, because that leaves the most images
        // for the broker's later events. For the first reason it must not assign the broker. For
        // the other two it must have a leader, and have the broker outside the ISR and ELR. For the
        // second, a reassignment must also be adding the broker or it must report damage, and it
        // must not act in that leader epoch.
        let unassigned = self.images.first_dropping(from, broker);
        let not_relied_on = self
            .images
            .first_not_relying_on(from, broker, acts_in, is_damaged)
            .filter(|_| self.is_compactable);
        let repairable =
            self.images.first_catching_up(from, broker).filter(|_| is_corrupt_at_startup);
        let position = match [unassigned, not_relied_on, repairable].into_iter().flatten().min() {
            Some(position) => position,
            // The log of a deleted partition needs no image.
            None if self.is_deleted => from,
            None => return Err(Obstacle::NotYet("it deletes a log that the partition counts on")),
        };

        let replica = self.replicas.entry(broker).or_insert_with(|| Replica::new(broker));
        replica.newest_image = position;
        replica.images_read = replica.images_read.max(position);
        replica.remove();
        if is_corrupt_at_startup {
            self.have_lost_records.insert(broker);
        }
        self.to_read.remove(&broker);
        Ok(())
    }

    pub fn replace_disk(&mut self, broker: BrokerId) {
        if self.replicas.get_mut(&broker).is_some_and(Replica::replace_disk) {
            self.have_lost_records.insert(broker);
        }
    }

    pub fn alter_disk(&mut self, broker: BrokerId) {
        if let Some(replica) = self.replicas.get_mut(&broker) {
            replica.alter_disk();
        }
    }

    /// Checks that a replica's input was sent or published, and that its step is the model's.
    fn step(&mut self, broker: BrokerId, step: &Step, location: Location) -> Result<(), Obstacle> {
        let replica = running(&mut self.replicas, broker)?;

        // Find the origin of the input. For an image, `extras` is what the model knows besides.
        let mut extras = &Extras::default();
        match &step.took {
            ReplicaInput::Metadata { image, .. } => {
                // A process may skip images, but never goes back. So search from the last one that
                // it has read, for an equal image that gives it the checks in `notified`.
                let unknown = "the controller has not published this image since the one before";
                let position =
                    self.images.find(replica.images_read, image, broker, replica.notified);
                let position = position.ok_or(Obstacle::NotYet(unknown))?;
                replica.images_read = position + 1;
                replica.newest_image = replica.newest_image.max(position);
                extras = self.images.extras(position);
            }
            // A deleted partition has no controller steps, so this response is never in flight.
            ReplicaInput::AlterPartitionAnswer {
                answer: AlterPartitionResponse::Refused(ErrorCode::UnknownTopicId),
                ..
            } if self.is_deleted => {}
            _ => {
                if !self.network.deliver(broker, step) {
                    return Err(Obstacle::NotYet("this message was not sent, or arrives twice"));
                }
            }
        }

        // Check the step, and note if it has begun a leader epoch.
        let epoch_before = replica.state.standing.role.epoch();
        let was_leader = matches!(replica.state.standing.role, Role::Leader(_));
        replica.step(step, extras)?;
        if let Role::Leader(leader) = &replica.state.standing.role
            && (!was_leader || Some(leader.epoch) != epoch_before)
        {
            let has_altered_disk = self.have_altered_logs.contains(&broker);
            self.records.begin(leader.epoch, &replica.state.log, has_altered_disk, location)?;
        }

        self.to_read.remove(&broker);
        self.network.send(broker, step);

        // The log must have a checksum for each batch of the input.
        let batch_count = match &step.took {
            ReplicaInput::Produce { .. } | ReplicaInput::Retry { .. } => 1,
            ReplicaInput::FetchAnswer { answer, .. } => answer.batches.len(),
            _ => 0,
        };
        expect_same("has the checksum count", &step.crcs.len(), &batch_count)?;

        // A follower that copies compacted batches has a compacted log too.
        if let ReplicaInput::FetchAnswer { request, .. } = &step.took
            && self.is_compactable
        {
            for effect in &step.did {
                if let ReplicaEffect::AppendReplicated { batches } = effect {
                    // This is the end of the last gap or rewritten batch in the response.
                    let cleaned = self.records.cleaned_in(request.offset, batches, &step.crcs);
                    replica.note_cleaned(cleaned);
                }
            }
        }
        Ok(self.note_records(broker, step, epoch_before)?)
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
        if let ReplicaInput::Retry { base, records, .. } = step.took {
            self.records.check_retry(log, base, records, step.crcs[0])?;
        }

        for effect in &step.did {
            match (effect, &step.took) {
                (&ReplicaEffect::Append { base, epoch, .. }, _) => {
                    self.records.append(Batch {
                        base,
                        next: step.log.leo,
                        epoch,
                        crc: step.crcs[0],
                    });
                }
                (
                    &ReplicaEffect::AnswerProduce { base_offset: Some(base), .. },
                    ReplicaInput::CompleteProduces { .. },
                ) => self.records.acknowledge(log, epoch.unwrap_or_default(), base),
                (
                    ReplicaEffect::AnswerFetch { read: Some(_), .. },
                    ReplicaInput::Fetch { fetch, .. } | ReplicaInput::Reread { fetch, .. },
                ) => drop(self.to_read.insert(broker, (*fetch, effect.clone()))),
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the batches that the broker has read from disk for the fetch response of its last
    /// step, and puts that response in flight.
    fn read(
        &mut self,
        broker: BrokerId,
        logged_request: RequestId,
        batches: &[Batch],
        location: Location,
    ) -> Result<(), String> {
        match self.to_read.remove(&broker) {
            Some((
                fetch,
                response @ ReplicaEffect::AnswerFetch { request, read: Some(range), .. },
            )) if request == logged_request => {
                let log = &self.replicas[&broker].state.log;
                let is_for_follower = fetch.replica_id.is_some();
                self.records.check_read(log, range, is_for_follower, batches, location)?;
                self.network.respond(broker, &fetch, &response, batches);
                Ok(())
            }
            _ => Err("the previous step has nothing to read for this request".to_owned()),
        }
    }

    /// Checks that a broker stops cleanly only once it knows that it is not active (rule BR5).
    pub fn may_end(&self, broker: BrokerId, ending: Ending) -> Result<(), Obstacle> {
        // The replica has resigned if its last image shows the broker as fenced or shutting down.
        let replica = self.replicas.get(&broker);
        let is_active =
            replica.is_some_and(|replica| replica.ending.is_none() && !replica.has_resigned);
        if ending == Ending::Stop && is_active && !self.is_deleted {
            return Err(Obstacle::NotYet("it stops while its metadata says that it is active"));
        }
        Ok(())
    }

    pub fn end(&mut self, broker: BrokerId, ending: Ending) {
        self.to_read.remove(&broker);
        if let Some(replica) = self.replicas.get_mut(&broker) {
            replica.end(ending);
        }
    }

    // ---- The controller ----

    /// Applies the controller event at a metadata log index. Several brokers may log the same
    /// event. The first copy is checked against the model, and the others must equal the first.
    fn apply_controller_event(
        &mut self,
        index: u64,
        event: &Event,
        lives: &Lives,
    ) -> Result<(), Obstacle> {
        // `judged` has an entry for each of the first `indexes`. So this event is a copy of a
        // judged one, or must wait for an earlier one, or is the next.
        let position = self.indexes.partition_point(|other| *other < index);
        match self.judged.get(position) {
            Some(first) if *first == digest(event) => return Ok(()),
            Some(_) => return Err(format!("another log differs at index {index}").into()),
            None if position > self.judged.len() => return Err(Obstacle::NotYet(EARLIER_INDEX)),
            None => {}
        }

        let elects_by_logs = self.upgrades.by_logs.is_some_and(|from| from <= index);
        if elects_by_logs && let Some(state) = &mut self.controller {
            state.election.get_or_insert_default();
        }
        self.step_controller(event, lives)?;
        self.judged.push(digest(event));

        if let Some(state) = &self.controller {
            let partition = &state.shows.image.partition;
            let min_isr = partition.replicas.len().min(partition.min_isr as usize);
            self.lowest_min_isr = Some(self.lowest_min_isr.unwrap_or(min_isr).min(min_isr));
        }

        self.upgrade_to_version_3();
        self.upgrade_to_version_4();
        self.upgrade_to_version_5();
        Ok(())
    }

    /// Checks a controller event against the model. The model runs on a copy of the state, which
    /// replaces the original only if the event is accepted.
    fn step_controller(&mut self, event: &Event, lives: &Lives) -> Result<(), Obstacle> {
        let misplaced = || "the partition does not exist, or is created twice".to_owned().into();
        if self.is_deleted {
            return Err(misplaced());
        }

        match (event, self.controller.clone()) {
            (Event::Line(Line::Created { shows, .. }), None) => {
                expect_same("begins as", shows, &controller::created(shows)?)?;
                self.images.publish(&shows.image, &Extras::default());
                self.controller = Some(controller::State::new(shows.clone()));
            }
            (Event::Line(Line::Decided(Decision { took, did, shows, .. })), Some(mut state)) => {
                self.check_cause(took, &state.shows, lives)?;
                // Unclean elections may be switched on or off at any time, so take the logged
                // setting.
                state.shows.unclean = shows.unclean;
                let effects = controller::step(&mut state, took)?;
                self.accept_step(Logged { shows, did }, state, &effects)?;
            }
            (Event::Reassigned(reassigned), Some(state)) => self.reassign(reassigned, state)?,
            (Event::Recovering(recovering), Some(state)) => self.recover(recovering, state)?,
            (Event::FlushConfirmed(confirmed), Some(state)) => {
                self.confirm_flush(confirmed, state)?;
            }
            (Event::Checked(checked), Some(state)) => self.check(checked, state)?,
            (Event::Line(Line::Deleted { .. }), Some(_)) => self.is_deleted = true,
            _ => return Err(misplaced()),
        }
        Ok(())
    }

    /// Whether every step of the controller below this metadata log index has been judged.
    fn has_reached(&self, index: u64) -> bool {
        let next = self.indexes.get(self.judged.len());
        next.is_none_or(|next| index <= *next)
    }

    /// Enables the rules of metadata version 5, once the controller's earlier steps are judged.
    fn upgrade_to_version_5(&mut self) {
        if let Some(upgrade) = self.upgrades.with_horizon
            && self.has_reached(upgrade.index)
            && let Some(state) = &mut self.controller
            && let Some(election) = &mut state.election
            && election.starts.horizon.is_none()
        {
            election.keep_starts(upgrade.kept.get().into());
        }
    }

    /// Enables the rules of metadata version 4, once the controller's earlier steps are judged.
    fn upgrade_to_version_4(&mut self) {
        if let Some(from) = self.upgrades.with_starts
            && self.has_reached(from)
            && let Some(state) = &mut self.controller
            && let Some(history) = &mut state.extras.history
            && history.begun.is_none()
        {
            // The current leader goes on without a recorded start. If the ISR has not been full
            // since an unclean election, any deleted offset may have been written again.
            history.begun = Some((state.shows.image.partition.leader_epoch, None));
            let has_forked = state.election.as_ref().is_some_and(|election| election.has_forked);
            history.reused = match history.deletable {
                Some(deletable) if has_forked => deletable,
                _ => Offset(0),
            };
        }
    }

    /// Enables the rules of metadata version 3, once every earlier step of the controller is
    /// judged. The replicas then get the same image with their first checks.
    fn upgrade_to_version_3(&mut self) {
        let Some(from) = self.upgrades.safeguarded else { return };
        let is_due = self.has_reached(from);
        let Some(state) = &mut self.controller else { return };
        if !is_due || state.extras.is_safeguarded {
            return;
        }

        state.extras.is_safeguarded = true;
        if self.upgrades.by_logs.is_some() {
            // A partition that is created with these rules has deleted nothing. For an older one it
            // is unknown what was deleted, and whether an earlier election was unclean.
            let is_new = self.indexes.first() == Some(&from);
            state.extras.history = Some(History {
                unclean_epoch: state.shows.image.partition.leader_epoch,
                deletable: is_new.then_some(Offset(0)),
                ..History::default()
            });
        }
        self.images.publish(&state.shows.image, &state.extras);
    }

    /// Checks the start or the cancellation of a reassignment.
    fn reassign(
        &mut self,
        Reassigned { target, in_progress, did, shows, .. }: &Reassigned,
        mut state: controller::State,
    ) -> Result<(), String> {
        state.shows.unclean = shows.unclean;
        let effects = controller::reassign(&mut state, target.as_deref())?;
        expect_same("has the reassignment", in_progress, &state.extras.in_progress)?;
        self.accept_step(Logged { shows, did }, state, &effects)
    }

    /// Checks that some replica has been in a state that lets it tell the controller this (rules W1
    /// to W3). The report may arrive much later, so the replicas remember such states.
    fn check(
        &mut self,
        Checked { took, did, shows, .. }: &Checked,
        mut state: controller::State,
    ) -> Result<(), Obstacle> {
        let committed = self.replicas.values().map(Replica::highest_hw).max().unwrap_or_default();
        let has_cause = match *took {
            // Only committed records may be deleted.
            CheckInput::AllowDeletion { below, .. } => below <= committed,
            CheckInput::HasRecords { .. } => committed > Offset(0),
            // The broker says that it runs on a backup. Only it can know, and to claim it costs no
            // record.
            CheckInput::Restored { .. } => true,
            // A replica must have been elected in this epoch with the reported last epoch, LEO and
            // HW.
            CheckInput::BeginEpoch { leader_epoch, log } => {
                let reported = (leader_epoch, tail_of(log));
                self.replicas.values().any(|replica| replica.elected_with.contains(&reported))
            }
            CheckInput::Object(objection) => {
                let made = MadeObjection {
                    broker_epoch: objection.broker_epoch,
                    leader_epoch: objection.leader_epoch,
                    grounds: objection.grounds,
                };
                let sender = self.replicas.get(&objection.broker);
                sender.is_some_and(|sender| sender.objections.contains(&made))
            }
        };
        if !has_cause {
            return Err(Obstacle::NotYet("no replica has had the cause to say this"));
        }

        state.shows.unclean = shows.unclean;
        let effects = controller::check(&mut state, *took)?;
        // Even if the image stays the same, the replicas may get it again with new checks.
        if effects.is_empty() {
            self.images.publish(&state.shows.image, &state.extras);
        }
        Ok(self.accept_step(Logged { shows, did }, state, &effects)?)
    }

    /// Checks that a report's sender has flushed in the partition epoch that it names (rule J12).
    fn confirm_flush(
        &mut self,
        FlushConfirmed { took, did, shows, .. }: &FlushConfirmed,
        mut state: controller::State,
    ) -> Result<(), Obstacle> {
        let sender = self.replicas.get(&took.broker);
        if !sender.is_some_and(|sender| sender.has_flushed_in.contains(&took.partition_epoch)) {
            return Err(Obstacle::NotYet("its sender has not flushed in this partition epoch"));
        }
        state.shows.unclean = shows.unclean;
        let effects = controller::confirm_flush(&mut state, *took)?;
        Ok(self.accept_step(Logged { shows, did }, state, &effects)?)
    }

    /// Checks a step of an election that compares the replicas' logs. A report must match its
    /// sender's log. The election may lose records only if an operator forced it.
    fn recover(
        &mut self,
        Recovering { took, did, shows, .. }: &Recovering,
        mut state: controller::State,
    ) -> Result<(), Obstacle> {
        if let RecoveryInput::Report(report) = took {
            self.check_log_report(report)?;
        }

        state.shows.unclean = shows.unclean;
        let effects = controller::recover(&mut state, took, shows.image.partition.leader)?;
        self.accept_step(Logged { shows, did }, state, &effects)?;

        // `accept_step` counts every election from outside the ISR and ELR as unclean. Undo that,
        // unless the election was forced.
        let is_elected_by_logs = *took != RecoveryInput::ElectAnyway && !did.is_empty();
        if is_elected_by_logs {
            self.unclean_epochs.remove(&shows.image.partition.leader_epoch);
        }
        Ok(())
    }

    /// Checks that a report's sender knows that nobody leads, and has the log that it reports.
    fn check_log_report(&self, report: &LogReport) -> Result<(), Obstacle> {
        let leaderless = Role::Follower { epoch: report.leader_epoch, leader: None };
        let sender = self.replicas.get(&report.broker).map(|replica| &replica.state);
        let sender = sender
            .filter(|state| {
                state.broker_epoch == report.broker_epoch && state.standing.role == leaderless
            })
            .ok_or(Obstacle::NotYet("its sender does not know that nobody leads"))?;

        // A report lists only the epochs that have records.
        let log = &sender.log;
        let leo = log.offsets.leo;
        let with_records = log.epochs.partition_point(|(_, start)| *start < leo);
        let mut epochs = log.epochs[..with_records].to_vec();

        // A report starts at the log's first remaining batch. No event says which batches
        // compaction removed, so trust the reported start.
        if self.is_compactable
            && let Some(&(_, base)) = report.epochs.first()
            && base < leo
            && let Some(covering) = epochs.iter().rposition(|(_, start)| *start <= base)
        {
            epochs.drain(..covering);
            let (_, first_start) = &mut epochs[0];
            *first_start = base;
        }

        expect_same("reports", &(report.leo, &report.epochs), &(leo, &epochs))?;
        if let Some(committed) = report.committed {
            expect_same("reports as committed", &committed, &(log.offsets.start, log.offsets.hw))?;
        }
        Ok(())
    }

    /// Checks that the cause of a controller input has happened, such as the sending of a request.
    fn check_cause(
        &mut self,
        input: &ControllerInput,
        before: &ControllerState,
        lives: &Lives,
    ) -> Result<(), Obstacle> {
        match input {
            ControllerInput::AlterPartition { request, .. }
                if !self.network.deliver_proposal(request) =>
            {
                Err(Obstacle::NotYet("this proposal was not sent, or arrives twice"))
            }
            &ControllerInput::Register { broker, clean_shutdown } => {
                // If the broker is fenced, wait for its previous process to end. If it is not
                // fenced, do not wait: the controller rejects the registration, which may be a late
                // request from a process that exited long ago.
                let old = match before.image.brokers.get(&broker) {
                    Some(registration) if registration.state == BrokerState::Fenced => {
                        registration.epoch
                    }
                    _ => return Ok(()),
                };
                if lives.get(&(broker, old)) == Some(&Life::Running) {
                    return Err(Obstacle::NotYet("the broker's previous process has not ended"));
                }

                // Rule Y1: a broker that stays in the ELR by claiming that its log is intact must
                // still have its records after recovery. The claim is a clean shutdown in its
                // previous broker epoch. After a real clean stop the recovery allows no loss
                // anyway.
                let stays =
                    clean_shutdown == Some(old) && before.image.partition.elr.contains(&broker);
                if let Some(replica) = self.replicas.get_mut(&broker) {
                    replica.is_vouched_for = stays && replica.ending != Some(Ending::Stop);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Compares a logged step of the controller with the model's step. Then puts the step's
    /// responses in flight, and publishes its metadata.
    fn accept_step(
        &mut self,
        Logged { shows, did }: Logged<'_>,
        state: controller::State,
        effects: &[ControllerEffect],
    ) -> Result<(), String> {
        expect_same("has the controller", shows, &state.shows)?;
        expect_same("has the controller do", &did, &effects)?;

        for effect in did {
            self.network.send_response(effect);
            if let ControllerEffect::Metadata(image) = effect {
                self.images.publish(image, &state.extras);
            }
        }
        let before = self.controller.replace(state).expect("it exists").shows.image.partition;
        let after = &shows.image.partition;

        // Rule J4: cancelling a reassignment can leave a record with fewer copies than it had when
        // it was committed. For example, b1 and the added b4 commit it at min ISR 2, and then b4 is
        // dropped. One loss of records is then enough to lose it.
        let drops_copy = before.isr.union(&before.elr).any(|id| !after.replicas.contains(id));
        if drops_copy {
            self.lowest_min_isr = self.lowest_min_isr.min(Some(after.isr.len() + after.elr.len()));
        }

        if let Some(leader) = after.leader
            && before.leader != Some(leader)
        {
            self.elections += 1;
            let is_clean = before.isr.contains(&leader) || before.elr.contains(&leader);
            if !is_clean {
                self.unclean_epochs.insert(after.leader_epoch);
            }
        }
        Ok(())
    }

    // ---- The end of the run ----

    /// Adds the partition's counts to `allowed`. Fails if an acknowledged record is lost, except in
    /// the cases that [`Allowed::lost`] lists.
    pub fn conclude(&self, allowed: &mut Allowed) -> Result<(), (Location, String)> {
        // `first_loss` is the first lost batch that no unclean election explains. `check_gaps`
        // fails if a log was read with gaps beyond where any replica has compacted.
        let acknowledged = self.records.acknowledged(&self.unclean_epochs);
        self.records.check_gaps()?;

        allowed.inherited_compactions += self.inherited_compactions;
        allowed.regained_fronts += self.regained_fronts;
        allowed.elections += self.elections;
        allowed.acknowledged += acknowledged.all;
        allowed.lost += acknowledged.lost;

        // The protocol promises nothing once as many brokers as the min ISR have lost records. At
        // min ISR 2, for example, a record may be on b1 and b2 alone, and both may lose power.
        let is_outside_guarantee =
            self.lowest_min_isr.is_some_and(|min_isr| self.have_lost_records.len() >= min_isr);
        match acknowledged.first_loss {
            Some(LostBatch { location, epoch, base: Offset(offset) }) if !is_outside_guarantee => {
                Err((
                    location,
                    format!(
                        "this leader lacks offset {offset}, acknowledged in leader epoch {epoch}"
                    ),
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the broker's replica, which must have been restored and must still run.
fn running(
    replicas: &mut BTreeMap<BrokerId, Replica>,
    broker: BrokerId,
) -> Result<&mut Replica, String> {
    let replica = replicas.get_mut(&broker).filter(|replica| replica.runs());
    replica.ok_or_else(|| "it takes a step before it is restored".to_owned())
}

/// The reason given while a controller event waits for an earlier one in another log. Such a wait
/// never indicates an error in the waiting log.
pub const EARLIER_INDEX: &str = "another log has an earlier step of this controller";
