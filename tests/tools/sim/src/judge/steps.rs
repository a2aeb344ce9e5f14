//! Computes the effects that the model expects for each input of a real replica.
//!
//! An event that comes from no peer names `CONTROLLER` as its sender.

use std::sync::Arc;

use klog::process_log::line::{Offsets, Role};
use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, FetchRequest, FetchResponse,
    MetadataImage, OffsetSpec, ReadRange, ReplicaEffect, ReplicaInput, RequestId,
};
use klog::types::{BrokerId, Epoch, ErrorCode, Offset};
use klog_model::broker::follower::restarts_at;
use klog_model::node::Event;
use klog_model::rules::OFFSET_OUT_OF_RANGE;
use klog_model::rules::leader::{reported_end_offset, shows_caught_up};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::view::{self, FollowerState};
use klog_trace::{Acks, ClientResponse, Message, Record};

use super::images::Extras;
use super::state::{Log, Reaction, State, Waiting};
use super::window::{Window, error_code};

/// The maximum number of a fetch response's leader epochs to pass to the model in one step.
const EPOCHS_AT_ONCE: usize = 32;

/// The leader epoch in which a follower fetches, and the offset that it fetches from.
#[derive(Clone, Copy)]
struct FetchPosition {
    epoch: Epoch,
    offset: Offset,
}

/// Consecutive fetched records of one leader epoch. They begin where the previous run ends.
#[derive(Clone, Copy)]
struct Run {
    epoch: Epoch,
    end: Offset,
}

/// The response to a delayed produce. Responses are sorted by their request.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Completed {
    request: RequestId,
    error: ErrorCode,
    base_offset: Option<Offset>,
}

/// Applies one input to a replica's state.
pub struct Stepper<'a> {
    pub state: &'a mut State,
    pub fetch_max_bytes: u32,
    /// What belongs to the image, if the input is a metadata image.
    pub extras: &'a Extras,
}

impl Stepper<'_> {
    /// Returns the model's effects for this input, in the order in which `replica.rs` emits them.
    pub fn step(&mut self, input: &ReplicaInput) -> Vec<ReplicaEffect> {
        match *input {
            ReplicaInput::Flushed { upto } => {
                let offsets = &mut self.state.log.offsets;
                offsets.flushed = offsets.flushed.max(upto.min(offsets.leo));
                Vec::new()
            }
            ReplicaInput::AppendFailed => self.fail(),
            // After a failed write, only the two inputs above still change the replica.
            _ if self.state.standing.role == Role::Failed => rejection_by_failed(input),
            ReplicaInput::Metadata { ref image, .. } => self.metadata(image),
            ReplicaInput::Produce { request, acks, records, timeout_ms, .. } => {
                self.produce(request, acks, records, timeout_ms)
            }
            ReplicaInput::Retry { request, base, records, timeout_ms, .. } => {
                let next = Offset(base.0 + u64::from(records));
                let deadline_ms = self.state.now_ms.saturating_add(timeout_ms.into());
                self.retry(Waiting { request, base, next, deadline_ms })
            }
            ReplicaInput::Fetch { request, ref fetch, .. } if follower_in(fetch).is_some() => {
                self.serve_follower(request, fetch)
            }
            // This is a consumer's fetch, or a parked fetch that is evaluated again.
            ReplicaInput::Fetch { request, ref fetch, .. }
            | ReplicaInput::Reread { request, ref fetch } => {
                vec![self.read_only_fetch(request, fetch)]
            }
            ReplicaInput::FetchAnswer { from, ref request, ref answer, .. } => {
                self.replicate(from, request, answer)
            }
            // Losing a fetch of an earlier epoch has no effect: the model has already dropped it.
            ReplicaInput::FetchLost { request, .. }
                if request.current_epoch != self.state.standing.role.epoch() =>
            {
                Vec::new()
            }
            ReplicaInput::FetchLost { from, .. } => {
                self.handle(|window| (CONTROLLER, Event::Disconnected { from: window.node(from) }))
            }
            ReplicaInput::EndOffset { request, current_epoch, epoch } => {
                let (_, error, end) = self.epoch_end(current_epoch, epoch);
                vec![ReplicaEffect::AnswerEndOffset { request, error, end }]
            }
            ReplicaInput::ListOffset { request, current_epoch, wanted } => {
                vec![self.list_offset(request, current_epoch, wanted)]
            }
            // Ignore an AlterPartition response that is meant for an earlier replica of this
            // partition, which the broker has since deleted.
            ReplicaInput::AlterPartitionAnswer { ref proposal, .. }
                if self.state.standing.proposed_at
                    != Some((proposal.leader_epoch, proposal.partition_epoch)) =>
            {
                Vec::new()
            }
            ReplicaInput::AlterPartitionAnswer { ref proposal, ref answer, .. } => {
                self.handle(|window| (CONTROLLER, response_event(proposal, answer, window)))
            }
            // In the model, `Verdict` completes the delayed produces that are ready, and `Tick`
            // runs the task that shrinks the ISR.
            ReplicaInput::CompleteProduces { .. } => self.handle(|_| (CONTROLLER, Event::Verdict)),
            ReplicaInput::CheckLag { .. } => self.handle(|_| (CONTROLLER, Event::Tick)),
            ReplicaInput::ResendProposal { .. } => self.handle(|_| (CONTROLLER, Event::Resend)),
            ReplicaInput::ExpireProduces { .. } => self.handle(|_| (CONTROLLER, Event::TimeOut)),
            ReplicaInput::AdvanceLogStart { to } => self.handle(|window| {
                (CONTROLLER, Event::DeleteRecords { to: window.offsets.small(to) })
            }),
        }
    }

    /// Handles an event that appends nothing, and returns its writes and messages.
    fn handle(&mut self, event_of: impl Fn(&mut Window) -> (Node, Event)) -> Vec<ReplicaEffect> {
        self.write_and_send(self.state.prepare(event_of))
    }

    /// Runs the model, and returns the writes that its step implies, followed by its messages.
    fn write_and_send(&mut self, reaction: Reaction) -> Vec<ReplicaEffect> {
        let before = self.state.log.offsets;
        let messages = self.react(reaction);
        let mut effects = self.writes(before, &[]);
        effects.extend(messages);
        effects
    }

    /// Runs the model, adopts its state, and returns its messages.
    fn react(&mut self, mut reaction: Reaction) -> Vec<ReplicaEffect> {
        let mut responses = Vec::new();
        let mut requests = Vec::new();
        for (to, event) in reaction.run() {
            match event {
                Event::Answer(response) => self.complete(response, &reaction, &mut responses),
                Event::Peer(message) => {
                    requests.push(self.real_request(to, &message, &reaction.window));
                }
                other => unreachable!("a running broker sends no {other:?}"),
            }
        }
        self.state.adopt(&reaction);

        responses.sort_unstable();
        let response = |Completed { request, error, base_offset }| ReplicaEffect::AnswerProduce {
            request,
            error,
            base_offset,
        };
        responses.into_iter().map(response).chain(requests).collect()
    }

    /// Completes the real delayed produces that one response of the model stands for. A timeout
    /// completes only those that are past their deadline.
    fn complete(
        &mut self,
        response: ClientResponse,
        reaction: &Reaction,
        responses: &mut Vec<Completed>,
    ) {
        let state = &mut *self.state;
        let error = error_code(response.error);
        let range = state.waiting_in(&reaction.window, response.offset.expect("it was appended"));
        let first = range.start;

        let now_ms = state.now_ms;
        let is_due = |produce: &Waiting| {
            error != ErrorCode::RequestTimedOut || produce.deadline_ms <= now_ms
        };
        let (due, not_due): (Vec<_>, Vec<_>) = state.waiting.drain(range).partition(is_due);
        for (index, produce) in (first..).zip(not_due) {
            state.waiting.insert(index, produce);
        }

        for Waiting { request, base, .. } in due {
            let base_offset = (error == ErrorCode::None).then_some(base);
            responses.push(Completed { request, error, base_offset });
        }
    }

    /// Converts a request of the model's broker to the effect expected of the real replica.
    fn real_request(&self, to: Node, message: &Message, window: &Window) -> ReplicaEffect {
        match *message {
            Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start } => {
                let fetch = FetchRequest {
                    replica_id: Some(self.state.id),
                    broker_epoch: Some(window.broker_epochs.real(broker_epoch)),
                    current_epoch: Some(window.epochs.real(epoch)),
                    offset: window.offsets.real(offset),
                    last_fetched_epoch: last_epoch.map(|epoch| window.epochs.real(epoch)),
                    log_start: window.offsets.real(log_start),
                    max_bytes: self.fetch_max_bytes,
                };
                ReplicaEffect::SendFetch { to: window.broker(to), fetch }
            }
            Message::AlterPartition { broker_epoch, leader_epoch, partition_epoch, ref isr } => {
                let proposal = AlterPartitionRequest {
                    broker: self.state.id,
                    broker_epoch: window.broker_epochs.real(broker_epoch),
                    leader_epoch: window.epochs.real(leader_epoch),
                    partition_epoch: window.partition_epochs.real(partition_epoch),
                    isr: window.real_members(isr),
                };
                ReplicaEffect::SendAlterPartition { proposal }
            }
            _ => unreachable!("under the correct rules a broker requests no {message:?}"),
        }
    }

    /// The writes that turn the log `before` into the present one.
    fn writes(&mut self, before: Offsets, fetched: &[BatchShape]) -> Vec<ReplicaEffect> {
        let after = &mut self.state.log.offsets;
        // No truncation or append explains a log that ends below its old start, or that starts
        // above its old end without fetched records. It was emptied, and begins again.
        let restarts_below = after.leo < before.start;
        let restarts_above = after.start > before.leo && fetched.is_empty();
        if restarts_below || restarts_above {
            after.flushed = after.start;
            return vec![ReplicaEffect::TruncateFully { start_at: after.start }];
        }

        let mut effects = Vec::new();
        if after.leo < before.leo {
            effects.push(ReplicaEffect::Truncate { to: after.leo });
        } else if after.leo > before.leo {
            let batches = fetched.iter().copied().filter(|batch| batch.next <= after.leo).collect();
            effects.push(ReplicaEffect::AppendReplicated { batches });
        }
        if after.start > before.start {
            effects.push(ReplicaEffect::AdvanceLogStart { to: after.start });
        }
        effects
    }

    /// Applies a metadata image. Images from before the broker's registration are ignored, because
    /// the model never delivers them.
    fn metadata(&mut self, image: &MetadataImage) -> Vec<ReplicaEffect> {
        let registration = image.brokers.get(&self.state.id);
        if registration.is_none_or(|registration| registration.epoch != self.state.broker_epoch) {
            return Vec::new();
        }

        let Extras { ref in_progress, is_safeguarded, had_unclean_election, history } =
            *self.extras;
        let was_waiting = self.state.awaits_start();
        self.state.checks =
            history.map(|history| history.checks_of(self.state.id, &image.partition));

        let mut reaction = self.state.prepare(|window| {
            let mut small = window.image(image, in_progress);
            small.had_unclean_election = had_unclean_election;
            // This step reads nothing else of the history.
            if let Some(checks) = self.state.checks {
                let history = small.history.get_or_insert_default();
                history.had_records = checks.had_records;
                history.awaits_start = checks.awaits_start;
                if let Some(start) = checks.epoch_start {
                    small.epoch_starts.push(window.entry((image.partition.leader_epoch, start)));
                }
            }
            (CONTROLLER, Event::Metadata(Arc::new(small)))
        });
        reaction.view.checks.get_or_insert_default().awaits_start = was_waiting;
        // Only from metadata version 3 on does a reassignment wait for flushes (rule J11).
        reaction.actor.rules.drops_after_flush = Arc::new(move || is_safeguarded);
        if image.partition.replicas.contains(&self.state.id) {
            return self.write_and_send(reaction);
        }

        // Rule J9: the broker resigns before it deletes its log.
        let log = &self.state.log;
        let had_log = log.offsets.leo > Offset(0) || !log.epochs.is_empty();
        let mut effects = self.react(reaction);
        if had_log {
            effects.push(ReplicaEffect::TruncateFully { start_at: self.state.log.offsets.leo });
        }
        effects
    }

    /// Handles a failed write, which the model treats as a crash (rule D6). The only effect is that
    /// the delayed produces fail.
    fn fail(&mut self) -> Vec<ReplicaEffect> {
        let state = &mut *self.state;
        state.standing.role = Role::Failed;
        state.flushes_appends = false;
        state.followers.clear();

        state.waiting.make_contiguous().sort_by_key(|produce| produce.request);
        let response = |produce: Waiting| ReplicaEffect::AnswerProduce {
            request: produce.request,
            error: ErrorCode::KafkaStorageError,
            base_offset: None,
        };
        state.waiting.drain(..).map(response).collect()
    }

    // ---- As the leader ----

    /// Handles a produce. The whole batch is one record to the model, as the window has no offset
    /// between its two ends.
    fn produce(
        &mut self,
        request: RequestId,
        acks: i16,
        records: u32,
        timeout_ms: i32,
    ) -> Vec<ReplicaEffect> {
        let response =
            |error, base_offset| ReplicaEffect::AnswerProduce { request, error, base_offset };
        let acks = match acks {
            -1 => Acks::All,
            0 => Acks::None,
            1 => Acks::Leader,
            _ => return vec![response(ErrorCode::InvalidRequiredAcks, None)],
        };

        let state = &mut *self.state;
        let base = state.log.offsets.leo;
        let next = Offset(base.0 + u64::from(records.max(1)));
        let mut reaction = state.prepare(|window| {
            window.offsets.small(next);
            (CONTROLLER, Event::Produce { to: window.node(state.id), acks, value: 1 })
        });
        let delayed_before = reaction.view.waiting.len();
        let sent = reaction.run();
        state.adopt(&reaction);

        let is_delayed = reaction.view.waiting.len() > delayed_before;
        if is_delayed {
            let deadline_ms = state.now_ms.saturating_add(timeout_ms.into());
            state.waiting.push_back(Waiting { request, base, next, deadline_ms });
        }

        let mut effects = Vec::new();
        if let Some(epoch) = state.standing.role.epoch()
            && state.log.offsets.leo > base
        {
            effects.push(ReplicaEffect::Append { request, base, epoch });
        }
        for (_, event) in sent {
            let Event::Answer(answer) = event else {
                unreachable!("a produce causes no {event:?}")
            };
            effects.push(response(error_code(answer.error), answer.offset.map(|_| base)));
        }
        effects
    }

    /// Handles an idempotent retry (rule A8). The model recognizes a duplicate by its value, so the
    /// retry and the original batch get the value 1, and all other records get the value 2.
    fn retry(&mut self, retry: Waiting) -> Vec<ReplicaEffect> {
        let mut reaction = self.state.prepare(|window| {
            window.offsets.small(retry.next);
            (CONTROLLER, Event::Send { value: 1 })
        });
        let original = usize::from(reaction.window.offsets.small(retry.next)) - 1;
        for (index, record) in reaction.view.log.iter_mut().enumerate() {
            record.value = if index == original { 1 } else { 2 };
        }

        let delayed_before = reaction.view.waiting.len();
        let sent = reaction.run();
        let is_delayed = reaction.view.waiting.len() > delayed_before;
        if is_delayed {
            let waiting = &mut self.state.waiting;
            let index = waiting.partition_point(|produce| produce.next <= retry.next);
            waiting.insert(index, retry);
        }

        let response = |(_, event)| match event {
            Event::Answer(answer) => ReplicaEffect::AnswerProduce {
                request: retry.request,
                error: error_code(answer.error),
                base_offset: answer.offset.map(|_| retry.base),
            },
            other => unreachable!("a retry causes no {other:?}"),
        };
        sent.map(response).collect()
    }

    /// Handles a follower's fetch.
    fn serve_follower(&mut self, request: RequestId, fetch: &FetchRequest) -> Vec<ReplicaEffect> {
        let mut reaction = self.state.prepare(|window| fetch_event(fetch, window));
        let mut effects = Vec::new();
        for (to, event) in reaction.run() {
            effects.push(match &event {
                Event::Peer(proposal) if to == CONTROLLER => {
                    self.real_request(to, proposal, &reaction.window)
                }
                _ => fetch_response(request, &event, &reaction, false),
            });
        }
        self.state.adopt(&reaction);

        // Only a fetch that succeeds without divergence shows the follower's progress.
        if let Some(ReplicaEffect::AnswerFetch {
            error: ErrorCode::None, diverging: None, ..
        }) = effects.last()
        {
            self.update_timestamps(fetch);
        }
        effects
    }

    /// Updates a follower's timestamps (rule U2). The model's rule decides whether the follower
    /// counts as caught up now, as of its previous fetch, or not at all.
    fn update_timestamps(&mut self, fetch: &FetchRequest) {
        let State { followers, log, now_ms, .. } = &mut *self.state;
        let follower = followers.iter_mut().find(|follower| Some(follower.id) == fetch.replica_id);
        let Some(follower) = follower else { return };

        // The rule only compares three offsets, so their ranks do in place of a window.
        let compared = [Some(fetch.offset), Some(log.offsets.leo), follower.leader_leo_at_fetch];
        let rank = |offset: Offset| {
            compared.iter().flatten().filter(|other| **other < offset).count() as u8
        };
        let offset = rank(fetch.offset);
        let leo = rank(log.offsets.leo);
        if shows_caught_up(offset, leo, None) {
            follower.last_caught_up_ms = Some(*now_ms);
        } else if shows_caught_up(offset, leo, follower.leader_leo_at_fetch.map(rank)) {
            follower.last_caught_up_ms = follower.last_caught_up_ms.max(follower.last_fetch_ms);
        }

        follower.leader_leo_at_fetch = Some(log.offsets.leo);
        follower.last_fetch_ms = Some(*now_ms);
    }

    /// Responds to a consumer's fetch or re-evaluates a parked fetch, without changing state. Both
    /// are passed to the model as a follower's fetch, with progress tracking switched off.
    fn read_only_fetch(&self, request: RequestId, fetch: &FetchRequest) -> ReplicaEffect {
        let mut reaction = self.state.prepare(|window| fetch_event(fetch, window));
        let rules = &mut reaction.actor.rules;
        rules.counts_as_progress = Arc::new(|_, _| false);
        rules.is_stale_broker_epoch = Arc::new(|_, _, _| false);
        if fetch.current_epoch.is_none() {
            rules.fence = Arc::new(|_, _| None);
        }

        // The model's leader must know the sender as a follower, so a consumer is added as one.
        if follower_in(fetch).is_none()
            && let view::Role::Leader { followers, .. } = &mut reaction.view.role
        {
            let broker = reaction.from;
            followers.push(FollowerState { broker, leo: None, broker_epoch: None, heard: None });
        }

        let (_, event) = reaction.run().next().expect("a fetch has a response");
        fetch_response(request, &event, &reaction, fetch.replica_id.is_none())
    }

    /// Handles OffsetForLeaderEpoch. A negative epoch, which the model lacks, has no end offset.
    fn epoch_end(
        &self,
        current: Option<Epoch>,
        asked: Epoch,
    ) -> (Reaction, ErrorCode, Option<(Epoch, Offset)>) {
        let mut reaction = self.state.prepare(|window| {
            let message = Message::EpochEnd {
                epoch: window.epochs.small(current.unwrap_or(asked)),
                asked: window.epochs.small(asked),
            };
            (CONTROLLER, Event::Peer(Arc::new(message)))
        });
        if current.is_none() {
            reaction.actor.rules.fence = Arc::new(|_, _| None);
        }

        let Some((_, Event::Peer(response))) = reaction.run().next() else {
            unreachable!("a lookup has a response")
        };
        let Message::EpochEndAnswer { error, end, .. } = *response else {
            unreachable!("a lookup has no {response:?}")
        };
        let end = end.filter(|_| asked >= Epoch(0)).map(|end| reaction.window.real_entry(end));
        (reaction, error_code(error), end)
    }

    /// Handles ListOffsets, which is fenced like OffsetForLeaderEpoch.
    fn list_offset(
        &self,
        request: RequestId,
        current: Option<Epoch>,
        wanted: OffsetSpec,
    ) -> ReplicaEffect {
        let failure =
            |error| ReplicaEffect::AnswerListOffset { request, error, offset: None, epoch: None };
        let (Reaction { window, view, .. }, error, _) = self.epoch_end(current, Epoch(0));
        if error != ErrorCode::None {
            return failure(error);
        }

        let (offset, epoch) = if let view::Role::Leader { epoch_start, .. } = view.role
            && matches!(wanted, OffsetSpec::Latest)
        {
            let Some(end) = reported_end_offset(view.hw, epoch_start) else {
                return failure(ErrorCode::OffsetNotAvailable);
            };
            (window.offsets.real(end), self.state.standing.role.epoch())
        } else {
            let log = &self.state.log;
            (log.offsets.start, log.epoch_at(log.offsets.start))
        };
        ReplicaEffect::AnswerListOffset {
            request,
            error: ErrorCode::None,
            offset: Some(offset),
            epoch,
        }
    }

    // ---- As a follower ----

    /// Handles a fetch response. A response with more than `EPOCHS_AT_ONCE` epochs is split into
    /// several.
    fn replicate(
        &mut self,
        from: BrokerId,
        fetch: &FetchRequest,
        answer: &FetchResponse,
    ) -> Vec<ReplicaEffect> {
        if let Some(effects) = self.effects_of_objection(from, fetch, answer) {
            return effects;
        }

        // `restart` is the offset of a full truncation, and `before` the log that the other writes
        // start from.
        let mut restart = self.restart_at_straddling_batch(fetch, answer);
        let mut before = self.state.log.offsets;
        let mut position = FetchPosition {
            epoch: fetch.current_epoch.unwrap_or_default(),
            offset: restart.unwrap_or(fetch.offset),
        };
        let runs = self.runs_without_gaps(position, &answer.batches);

        // If compaction left a gap before the first batch of a newer epoch, the model sees that gap
        // as records of the follower's last epoch. For example, if the follower's LEO is 5 and that
        // batch is at 8, the model gets the offsets 5 to 7 as such records. They must not count as
        // proof that the logs match (rule T9), so the model first gets a response without records.
        let begins_with_gap =
            runs.first().map(|run| run.epoch) != answer.batches.first().map(|batch| batch.epoch);
        let mut chunk_size = if begins_with_gap { 0 } else { EPOCHS_AT_ONCE };
        let mut remaining = &runs[..];
        loop {
            let (chunk, later_runs) = remaining.split_at(remaining.len().min(chunk_size));
            let reaction = self.state.prepare(|window| {
                let sender = window.node(from);
                (sender, Event::Peer(Arc::new(model_response(position, answer, chunk, window))))
            });
            // Ask beforehand whether the response makes the follower discard its log, and where the
            // empty log then starts (rules T9 to T11). The state afterwards does not always show
            // that.
            let new_start = restarts_at(&reaction.actor, &reaction.view, &reaction.event);
            let new_start = new_start.map(|start| reaction.window.offsets.real(start));
            let messages = self.react(reaction);

            // If the model sent no new fetch, it ignored the response as stale.
            let is_stale = messages.is_empty();
            if let Some(start) = new_start
                && !is_stale
            {
                restart = Some(start);
                before = Offsets { start, leo: start, ..before };
                self.state.log.cleaned = Offset(0);
                if !self.state.flushes_appends {
                    self.state.log.offsets.flushed = start;
                }
            }

            if let Some(last) = chunk.last() {
                position.offset = last.end;
            }
            remaining = later_runs;
            chunk_size = EPOCHS_AT_ONCE;

            // If the model did not take a whole chunk, the later ones do not continue its log. Only
            // the fetch after the last chunk is expected of the real replica, which takes one step.
            let has_appended_all = self.state.log.offsets.leo == position.offset;
            if remaining.is_empty() || is_stale || !has_appended_all {
                let restart = restart.map(|start_at| ReplicaEffect::TruncateFully { start_at });
                let writes = self.writes(before, &answer.batches);
                return restart.into_iter().chain(writes).chain(messages).collect();
            }
        }
    }

    /// Returns the effects of a response that the follower objects to, or `None` if it does not.
    /// That does not depend on the records (rules W1, W2).
    fn effects_of_objection(
        &mut self,
        from: BrokerId,
        fetch: &FetchRequest,
        answer: &FetchResponse,
    ) -> Option<Vec<ReplicaEffect>> {
        // A replica without checks never objects.
        let checks = self.state.checks?;
        let position =
            FetchPosition { epoch: fetch.current_epoch.unwrap_or_default(), offset: fetch.offset };
        let mut reaction = self.state.prepare(|window| {
            window.checks(checks);
            let sender = window.node(from);
            (sender, Event::Peer(Arc::new(model_response(position, answer, &[], window))))
        });
        reaction.view.checks = Some(reaction.window.checks(checks));

        // This is a trial run. Nothing but the objection is copied back from the model's state.
        let sent: Vec<_> = reaction.run().collect();
        let grounds = reaction.view.objection?;
        self.state.objection = Some(reaction.window.real_grounds(grounds));

        let request = |(to, event): &(Node, Event)| match event {
            Event::Peer(message) => self.real_request(*to, message, &reaction.window),
            other => unreachable!("an objection causes no {other:?}"),
        };
        Some(sent.iter().map(request).collect())
    }

    /// Returns a run for each epoch in a fetch response. The model's logs have no gaps, so a gap
    /// from compaction is assigned to the preceding epoch, if any.
    fn runs_without_gaps(&self, position: FetchPosition, batches: &[BatchShape]) -> Vec<Run> {
        let mut runs = Vec::<Run>::new();
        for same_epoch in batches.chunk_by(|one, other| one.epoch == other.epoch) {
            let BatchShape { base, epoch, .. } = same_epoch[0];
            if epoch <= position.epoch && position.offset < base {
                // Extend the preceding epoch, from this response or from the log, up to this one.
                if let Some(previous) = runs.last_mut() {
                    previous.end = base;
                } else if let Some(&(last_epoch, _)) = self.state.log.epochs.last()
                    && last_epoch < epoch
                {
                    runs.push(Run { epoch: last_epoch, end: base });
                }
            }
            runs.push(Run { epoch, end: same_epoch[same_epoch.len() - 1].next });
        }
        runs
    }

    /// Restarts the log at the first fetched batch's base offset, if the log ends inside that batch
    /// (rule T12). The response must be current, and the fetch offset must be the follower's or the
    /// leader's log start. The model has no batches, so this happens before its step.
    fn restart_at_straddling_batch(
        &mut self,
        fetch: &FetchRequest,
        answer: &FetchResponse,
    ) -> Option<Offset> {
        let epoch = self.state.standing.role.epoch();
        let log = &mut self.state.log;
        let first = answer.batches.first()?;
        let base = first.base;

        let is_current = fetch.current_epoch == epoch && fetch.offset == log.offsets.leo;
        let is_known_epoch = Some(first.epoch) <= epoch;
        let is_at_start =
            log.offsets.start == fetch.offset || answer.log_start == Some(fetch.offset);
        let straddles_leo = base < fetch.offset;
        if !(is_current && is_known_epoch && is_at_start && straddles_leo) {
            return None;
        }

        let offsets = Offsets { start: base, leo: base, hw: base, flushed: base };
        *log = Log { offsets, ..Log::default() };
        Some(base)
    }
}

/// Returns the fetching follower, or `None` for a consumer, including the debugging consumer.
pub fn follower_in(fetch: &FetchRequest) -> Option<BrokerId> {
    fetch.replica_id.filter(|id| *id != BrokerId::DEBUGGER)
}

/// Converts a fetch to the model's event, and returns it with its sender.
fn fetch_event(fetch: &FetchRequest, window: &mut Window) -> (Node, Event) {
    let message = Message::Fetch {
        epoch: window.epochs.small(fetch.current_epoch.unwrap_or_default()),
        offset: window.offsets.small(fetch.offset),
        last_epoch: fetch.last_fetched_epoch.map(|epoch| window.epochs.small(epoch)),
        broker_epoch: window.broker_epochs.small(fetch.broker_epoch.unwrap_or_default()),
        log_start: window.offsets.small(fetch.log_start),
    };
    (window.node(fetch.replica_id.unwrap_or(BrokerId(-1))), Event::Peer(Arc::new(message)))
}

/// Converts the model's fetch response to the effect expected of the real replica. The model
/// returns all records up to the LEO, so for a consumer the range is cut at the high watermark.
fn fetch_response(
    request: RequestId,
    event: &Event,
    reaction: &Reaction,
    is_consumer: bool,
) -> ReplicaEffect {
    let Reaction { window, actor, view, .. } = reaction;
    let Event::Peer(message) = event else { unreachable!("a fetch causes no {event:?}") };
    let Message::FetchAnswer { of_offset, error, hw, log_start, ref records, diverging, .. } =
        **message
    else {
        unreachable!("a fetch causes no {message:?}")
    };

    let mut end = of_offset + records.len() as u8;
    if is_consumer {
        end = end.min(actor.rules.readable(view.hw, end, view.leads().is_some()));
    }

    let real = |offset| window.offsets.real(offset);
    let (hw, log_start) = match error {
        0 => (Some(real(hw)), Some(real(log_start))),
        OFFSET_OUT_OF_RANGE => (Some(real(view.hw)), Some(real(log_start))),
        _ => (None, None),
    };
    ReplicaEffect::AnswerFetch {
        request,
        error: error_code(error),
        hw,
        log_start,
        diverging: diverging.map(|end| window.real_entry(end)),
        read: (of_offset < end).then(|| ReadRange { from: real(of_offset), upto: real(end) }),
    }
}

/// Builds the model's response to a fetch from `position`. It has the records of `runs`, and
/// everything else from `answer`.
fn model_response(
    position: FetchPosition,
    answer: &FetchResponse,
    runs: &[Run],
    window: &mut Window,
) -> Message {
    let of_epoch = window.epochs.small(position.epoch);
    let of_offset = window.offsets.small(position.offset);

    let mut records = Vec::new();
    for run in runs {
        let record = Record { epoch: window.epochs.small(run.epoch), value: 1 };
        let total = window.offsets.small(run.end).saturating_sub(of_offset);
        records.resize(total.into(), record);
    }

    Message::FetchAnswer {
        of_epoch,
        of_offset,
        error: answer.error.code(),
        hw: window.offsets.small(answer.hw.unwrap_or_default()),
        log_start: window.offsets.small(answer.log_start.unwrap_or_default()),
        records,
        diverging: answer.diverging.map(|end| window.entry(end)),
    }
}

/// Converts the outcome of an AlterPartition request to the model's event.
fn response_event(
    proposal: &AlterPartitionRequest,
    answer: &AlterPartitionResponse,
    window: &mut Window,
) -> Event {
    let (error, leader_epoch, partition_epoch, isr) = match answer {
        AlterPartitionResponse::Lost => return Event::Disconnected { from: CONTROLLER },
        AlterPartitionResponse::Refused(error) => (error.code(), 0, 0, Vec::new()),
        AlterPartitionResponse::Accepted { leader_epoch, partition_epoch, isr, .. } => {
            let partition_epoch = window.partition_epochs.small(*partition_epoch);
            (0, window.epochs.small(*leader_epoch), partition_epoch, window.nodes(isr))
        }
    };
    Event::Peer(Arc::new(Message::AlterPartitionAnswer {
        of_leader_epoch: window.epochs.small(proposal.leader_epoch),
        of_partition_epoch: window.partition_epochs.small(proposal.partition_epoch),
        error,
        leader_epoch,
        partition_epoch,
        isr,
    }))
}

/// Rule D6: a replica whose disk has failed rejects every request, and does nothing else.
fn rejection_by_failed(input: &ReplicaInput) -> Vec<ReplicaEffect> {
    let error = ErrorCode::KafkaStorageError;
    let rejection = match *input {
        ReplicaInput::Produce { request, acks: -1..=1, .. }
        | ReplicaInput::Retry { request, .. } => {
            ReplicaEffect::AnswerProduce { request, error, base_offset: None }
        }
        ReplicaInput::Fetch { request, .. } | ReplicaInput::Reread { request, .. } => {
            ReplicaEffect::AnswerFetch {
                request,
                error,
                hw: None,
                log_start: None,
                diverging: None,
                read: None,
            }
        }
        ReplicaInput::EndOffset { request, .. } => {
            ReplicaEffect::AnswerEndOffset { request, error, end: None }
        }
        ReplicaInput::ListOffset { request, .. } => {
            ReplicaEffect::AnswerListOffset { request, error, offset: None, epoch: None }
        }
        _ => return Vec::new(),
    };
    vec![rejection]
}
