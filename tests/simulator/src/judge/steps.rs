//! Computes the effects that the model expects for each input of a real replica.

use std::sync::Arc;

use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, Effect, FetchRequest, FetchResponse,
    Input, MetadataImage, OffsetSpec, ReadRange, RequestId,
};
use klog::types::{BrokerId, Epoch, ErrorCode, Offset};
use klog::witness::line::{Offsets, Role};
use klog_protocol::broker::follower::restarts_at;
use klog_protocol::node::Event;
use klog_protocol::rules::OFFSET_OUT_OF_RANGE;
use klog_protocol::rules::leader::{reported_end_offset, shows_caught_up};
use klog_terms::action::{CONTROLLER, Node};
use klog_terms::view::{self, FollowerState};
use klog_terms::{Acks, ClientResponse, Message, Record};

use super::images::Extras;
use super::state::{Reaction, State, Waiting};
use super::window::{Window, error_code};

/// The maximum number of a fetch response's leader epochs to pass to the model in one step.
const EPOCHS_AT_ONCE: usize = 32;

/// Applies one input to a replica's state.
pub struct Stepper<'a> {
    pub state: &'a mut State,
    pub fetch_max_bytes: u32,
    /// What belongs to the image, if the input is a metadata image.
    pub extras: &'a Extras,
}

impl Stepper<'_> {
    /// Returns the model's effects for this input, in the order in which `replica.rs` emits them.
    pub fn step(&mut self, input: &Input) -> Vec<Effect> {
        match *input {
            Input::Flushed { upto } => {
                let offsets = &mut self.state.log.offsets;
                offsets.flushed = offsets.flushed.max(upto.min(offsets.leo));
                Vec::new()
            }
            Input::AppendFailed => self.fail(),
            _ if self.state.standing.role == Role::Failed => rejection_by_failed(input),
            Input::Metadata { ref image, .. } => self.metadata(image),
            Input::Produce { request, acks, records, timeout_ms, .. } => {
                self.produce(request, acks, records, timeout_ms)
            }
            Input::Retry { request, base, records, timeout_ms, .. } => {
                let (next, now_ms) = (Offset(base.0 + u64::from(records)), self.state.now_ms);
                let deadline_ms = now_ms.saturating_add(timeout_ms.into());
                self.retry(Waiting { request, base, next, deadline_ms })
            }
            Input::Fetch { request, ref fetch, .. } if follower_in(fetch).is_some() => {
                self.serve(request, fetch)
            }
            Input::Fetch { request, ref fetch, .. } | Input::Reread { request, ref fetch } => {
                vec![self.look(request, fetch)]
            }
            Input::FetchAnswer { from, ref request, ref answer, .. } => {
                self.replicate(from, request, answer)
            }
            // Losing a fetch of an earlier epoch has no effect: the model has already dropped it.
            Input::FetchLost { request, .. }
                if request.current_epoch != self.state.standing.role.epoch() =>
            {
                Vec::new()
            }
            Input::FetchLost { from, .. } => {
                self.take(|window| (CONTROLLER, Event::Disconnected { from: window.node(from) }))
            }
            Input::EndOffset { request, current_epoch, epoch } => {
                let (_, error, end) = self.epoch_end(current_epoch, epoch);
                vec![Effect::AnswerEndOffset { request, error, end }]
            }
            Input::ListOffset { request, current_epoch, wanted } => {
                vec![self.list_offset(request, current_epoch, wanted)]
            }
            // Ignore an AlterPartition response that is meant for an earlier replica of this
            // partition, which the broker has since deleted.
            Input::AlterPartitionAnswer { ref proposal, .. }
                if self.state.standing.proposed_at
                    != Some((proposal.leader_epoch, proposal.partition_epoch)) =>
            {
                Vec::new()
            }
            Input::AlterPartitionAnswer { ref proposal, ref answer, .. } => {
                self.take(|window| (CONTROLLER, response_event(proposal, answer, window)))
            }
            Input::CompleteProduces { .. } => self.take(|_| (CONTROLLER, Event::Verdict)),
            Input::CheckLag { .. } => self.take(|_| (CONTROLLER, Event::Tick)),
            Input::ResendProposal { .. } => self.take(|_| (CONTROLLER, Event::Resend)),
            Input::ExpireProduces { .. } => self.take(|_| (CONTROLLER, Event::TimeOut)),
            Input::AdvanceLogStart { to } => {
                self.take(|it| (CONTROLLER, Event::DeleteRecords { to: it.offsets.small(to) }))
            }
        }
    }

    /// Handles an event that appends nothing, and returns its writes and messages.
    fn take(&mut self, event_of: impl Fn(&mut Window) -> (Node, Event)) -> Vec<Effect> {
        self.write_and_send(self.state.before(event_of))
    }

    fn write_and_send(&mut self, reaction: Reaction) -> Vec<Effect> {
        let before = self.state.log.offsets;
        let messages = self.react(reaction);
        let mut effects = self.writes(before, &[]);
        effects.extend(messages);
        effects
    }

    /// Runs the model, adopts its state, and returns its messages.
    fn react(&mut self, mut reaction: Reaction) -> Vec<Effect> {
        let (mut responses, mut requests) = (Vec::new(), Vec::new());
        for (to, event) in reaction.run() {
            match event {
                Event::Answer(response) => self.complete(response, &reaction, &mut responses),
                Event::Peer(message) => requests.push(self.request(to, &message, &reaction.window)),
                other => unreachable!("a running broker sends no {other:?}"),
            }
        }
        self.state.adopt(&reaction);
        responses.sort_unstable();
        let response =
            |(request, error, base_offset)| Effect::AnswerProduce { request, error, base_offset };
        responses.into_iter().map(response).chain(requests).collect()
    }

    /// Completes the real delayed produces that one response of the model stands for. A timeout
    /// completes only those that are past their deadline.
    fn complete(
        &mut self,
        ClientResponse { error, offset, .. }: ClientResponse,
        reaction: &Reaction,
        responses: &mut Vec<(RequestId, ErrorCode, Option<Offset>)>,
    ) {
        let (state, error) = (&mut *self.state, error_code(error));
        let range = state.waiting_in(&reaction.window, offset.expect("it was appended"));
        let (first, now_ms) = (range.start, state.now_ms);
        let is_due = |it: &Waiting| error != ErrorCode::RequestTimedOut || it.deadline_ms <= now_ms;
        let (due, early): (Vec<_>, Vec<_>) = state.waiting.drain(range).partition(is_due);
        for (at, waiting) in (first..).zip(early) {
            state.waiting.insert(at, waiting);
        }
        let base = |it: &Waiting| (error == ErrorCode::None).then_some(it.base);
        responses.extend(due.iter().map(|it| (it.request, error, base(it))));
    }

    fn request(&self, to: Node, message: &Message, window: &Window) -> Effect {
        match *message {
            Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start } => {
                let fetch = FetchRequest {
                    replica_id: Some(self.state.id),
                    broker_epoch: Some(window.broker_epochs.real(broker_epoch)),
                    current_epoch: Some(window.epochs.real(epoch)),
                    offset: window.offsets.real(offset),
                    last_fetched_epoch: last_epoch.map(|it| window.epochs.real(it)),
                    log_start: window.offsets.real(log_start),
                    max_bytes: self.fetch_max_bytes,
                };
                Effect::SendFetch { to: window.broker(to), fetch }
            }
            Message::AlterPartition { broker_epoch, leader_epoch, partition_epoch, ref isr } => {
                Effect::SendAlterPartition(AlterPartitionRequest {
                    broker: self.state.id,
                    broker_epoch: window.broker_epochs.real(broker_epoch),
                    leader_epoch: window.epochs.real(leader_epoch),
                    partition_epoch: window.partition_epochs.real(partition_epoch),
                    isr: window.real_members(isr),
                })
            }
            _ => unreachable!("under the correct rules a broker requests no {message:?}"),
        }
    }

    /// The writes that turn the log `before` into the present one.
    fn writes(&mut self, before: Offsets, fetched: &[BatchShape]) -> Vec<Effect> {
        let (after, mut effects) = (&mut self.state.log.offsets, Vec::new());
        if after.leo < before.start || after.start > before.leo && fetched.is_empty() {
            after.flushed = after.start;
            return vec![Effect::TruncateFully { start_at: after.start }];
        }
        if after.leo < before.leo {
            effects.push(Effect::Truncate { to: after.leo });
        } else if after.leo > before.leo {
            let batches = fetched.iter().copied().filter(|it| it.next <= after.leo).collect();
            effects.push(Effect::AppendReplicated { batches });
        }
        effects.extend(
            (after.start > before.start).then_some(Effect::AdvanceLogStart { to: after.start }),
        );
        effects
    }

    /// Applies a metadata image. Images from before the broker's registration are ignored, because
    /// the model never delivers them.
    fn metadata(&mut self, image: &MetadataImage) -> Vec<Effect> {
        if image.brokers.get(&self.state.id).is_none_or(|it| it.epoch != self.state.broker_epoch) {
            return Vec::new();
        }
        let Extras { ref in_progress, is_safeguarded, had_unclean_election, history } =
            *self.extras;
        let was_waiting = self.state.awaits_start();
        self.state.checks =
            history.map(|history| history.checks_of(self.state.id, &image.partition));
        let mut reaction = self.state.before(|window| {
            let mut small = window.image(image, in_progress);
            small.had_unclean_election = had_unclean_election;
            // This step reads nothing else of the history.
            if let Some(checks) = self.state.checks {
                let history = small.history.get_or_insert_default();
                (history.had_records, history.awaits_start) =
                    (checks.had_records, checks.awaits_start);
                let start = checks.epoch_start.map(|start| (image.partition.leader_epoch, start));
                small.epoch_starts.extend(start.map(|start| window.entry(start)));
            }
            (CONTROLLER, Event::Metadata(Arc::new(small)))
        });
        reaction.view.checks.get_or_insert_default().awaits_start = was_waiting;
        reaction.actor.rules.drops_after_flush = Arc::new(move || is_safeguarded);
        if image.partition.replicas.contains(&self.state.id) {
            return self.write_and_send(reaction);
        }
        // Rule J9: the broker resigns before it deletes its log.
        let log = &self.state.log;
        let had_log = log.offsets.leo > Offset(0) || !log.epochs.is_empty();
        let mut effects = self.react(reaction);
        let start_at = self.state.log.offsets.leo;
        effects.extend(had_log.then_some(Effect::TruncateFully { start_at }));
        effects
    }

    /// Handles a failed write, which the model treats as a crash (rule D6). The only effect is that
    /// the delayed produces fail.
    fn fail(&mut self) -> Vec<Effect> {
        let (state, error) = (&mut *self.state, ErrorCode::KafkaStorageError);
        state.standing.role = Role::Failed;
        state.flushes_appends = false;
        state.followers.clear();
        state.waiting.make_contiguous().sort_by_key(|it| it.request);
        let response =
            |it: Waiting| Effect::AnswerProduce { request: it.request, error, base_offset: None };
        state.waiting.drain(..).map(response).collect()
    }

    // ---- As the leader ----

    fn produce(
        &mut self,
        request: RequestId,
        acks: i16,
        records: u32,
        timeout_ms: i32,
    ) -> Vec<Effect> {
        let response = |error, base_offset| Effect::AnswerProduce { request, error, base_offset };
        let acks = match acks {
            -1 => Acks::All,
            0 => Acks::None,
            1 => Acks::Leader,
            _ => return vec![response(ErrorCode::InvalidRequiredAcks, None)],
        };
        let (base, state) = (self.state.log.offsets.leo, &mut *self.state);
        let next = Offset(base.0 + u64::from(records.max(1)));
        let mut reaction = state.before(|window| {
            window.offsets.small(next);
            (CONTROLLER, Event::Produce { to: window.node(state.id), acks, value: 1 })
        });
        let waited = reaction.view.waiting.len();
        let sent = reaction.run();
        state.adopt(&reaction);
        if reaction.view.waiting.len() > waited {
            let deadline_ms = state.now_ms.saturating_add(timeout_ms.into());
            state.waiting.push_back(Waiting { request, base, next, deadline_ms });
        }
        let epoch = state.standing.role.epoch().filter(|_| state.log.offsets.leo > base);
        let responses = sent.map(|(_, event)| match event {
            Event::Answer(it) => response(error_code(it.error), it.offset.map(|_| base)),
            other => unreachable!("a produce causes no {other:?}"),
        });
        epoch
            .map(|epoch| Effect::Append { request, base, epoch })
            .into_iter()
            .chain(responses)
            .collect()
    }

    /// Handles an idempotent retry (rule A8). The model recognizes a duplicate by its value, so the
    /// retry and the original batch get the value 1, and all other records get the value 2.
    fn retry(&mut self, retry: Waiting) -> Vec<Effect> {
        let mut reaction = self.state.before(|window| {
            window.offsets.small(retry.next);
            (CONTROLLER, Event::Send { value: 1 })
        });
        let first = usize::from(reaction.window.offsets.small(retry.next)) - 1;
        for (at, record) in reaction.view.log.iter_mut().enumerate() {
            record.value = if at == first { 1 } else { 2 };
        }
        let (waited, sent) = (reaction.view.waiting.len(), reaction.run());
        if reaction.view.waiting.len() > waited {
            let waiting = &mut self.state.waiting;
            waiting.insert(waiting.partition_point(|it| it.next <= retry.next), retry);
        }
        let response = |(_, event)| match event {
            Event::Answer(it) => Effect::AnswerProduce {
                request: retry.request,
                error: error_code(it.error),
                base_offset: it.offset.map(|_| retry.base),
            },
            other => unreachable!("a retry causes no {other:?}"),
        };
        sent.map(response).collect()
    }

    /// Handles a follower's fetch.
    fn serve(&mut self, request: RequestId, fetch: &FetchRequest) -> Vec<Effect> {
        let mut reaction = self.state.before(|window| fetch_event(fetch, window));
        let effect = |(to, event): (Node, Event), reaction: &Reaction| match &event {
            Event::Peer(it) if to == CONTROLLER => self.request(to, it, &reaction.window),
            _ => fetch_response(request, &event, reaction, false),
        };
        let effects: Vec<_> = reaction.run().map(|it| effect(it, &reaction)).collect();
        self.state.adopt(&reaction);
        if let Some(Effect::AnswerFetch { error: ErrorCode::None, diverging: None, .. }) =
            effects.last()
        {
            self.stamp(fetch);
        }
        effects
    }

    /// Updates a follower's timestamps (rule U2). The model's rule decides whether the follower
    /// counts as caught up now, as of its previous fetch, or not at all.
    fn stamp(&mut self, fetch: &FetchRequest) {
        let State { followers, log, now_ms, .. } = &mut *self.state;
        let Some(follower) = followers.iter_mut().find(|it| Some(it.id) == fetch.replica_id) else {
            return;
        };
        let real = [Some(fetch.offset), Some(log.offsets.leo), follower.leader_leo_at_fetch];
        let rank = |it: Offset| real.iter().flatten().filter(|other| **other < it).count() as u8;
        let (offset, leo) = (rank(fetch.offset), rank(log.offsets.leo));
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
    fn look(&self, request: RequestId, fetch: &FetchRequest) -> Effect {
        let mut reaction = self.state.before(|window| fetch_event(fetch, window));
        let (rules, broker) = (&mut reaction.actor.rules, reaction.from);
        rules.counts_as_progress = Arc::new(|_, _| false);
        rules.is_stale_broker_epoch = Arc::new(|_, _, _| false);
        if fetch.current_epoch.is_none() {
            rules.fence = Arc::new(|_, _| None);
        }
        if let (None, view::Role::Leader { followers, .. }) =
            (follower_in(fetch), &mut reaction.view.role)
        {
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
        let mut reaction = self.state.before(|window| {
            let (epoch, asked) = (current.unwrap_or(asked), window.epochs.small(asked));
            let message = Message::EpochEnd { epoch: window.epochs.small(epoch), asked };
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
        let end = end.filter(|_| asked >= Epoch(0)).map(|it| reaction.window.real_entry(it));
        (reaction, error_code(error), end)
    }

    /// Handles ListOffsets, which is fenced like OffsetForLeaderEpoch.
    fn list_offset(
        &self,
        request: RequestId,
        current: Option<Epoch>,
        wanted: OffsetSpec,
    ) -> Effect {
        let (Reaction { window, view, .. }, error, _) = self.epoch_end(current, Epoch(0));
        let log = &self.state.log;
        let found = match (view.role, wanted) {
            (view::Role::Leader { epoch_start, .. }, OffsetSpec::Latest)
                if error == ErrorCode::None =>
            {
                let end = reported_end_offset(view.hw, epoch_start);
                let end = end.map(|it| (window.offsets.real(it), self.state.standing.role.epoch()));
                end.ok_or(ErrorCode::OffsetNotAvailable)
            }
            _ if error == ErrorCode::None => {
                Ok((log.offsets.start, log.epoch_at(log.offsets.start)))
            }
            _ => Err(error),
        };
        let (error, (offset, epoch)) = (found.err().unwrap_or(ErrorCode::None), found.ok().unzip());
        Effect::AnswerListOffset { request, error, offset, epoch: epoch.flatten() }
    }

    // ---- As a follower ----

    /// Handles a fetch response. A response with more than `EPOCHS_AT_ONCE` epochs is split into
    /// several.
    fn replicate(
        &mut self,
        from: BrokerId,
        fetch: &FetchRequest,
        answer: &FetchResponse,
    ) -> Vec<Effect> {
        if let Some(effects) = self.object(from, fetch, answer) {
            return effects;
        }
        let mut restart = self.restart_for(fetch, answer);
        let mut before = self.state.log.offsets;
        let mut at = (fetch.current_epoch.unwrap_or_default(), restart.unwrap_or(fetch.offset));
        let runs = self.runs_without_gaps(at, &answer.batches);
        // If compaction left a gap before the first batch of a newer epoch, the model sees that gap
        // as records of the follower's last epoch. They must not count as proof that the logs match
        // (rule T9), so the model first gets a response without records.
        let has_filler = runs.first().map(|it| it.0) != answer.batches.first().map(|it| it.epoch);
        let (mut rest, mut most) = (&runs[..], if has_filler { 0 } else { EPOCHS_AT_ONCE });
        loop {
            let (runs, later) = rest.split_at(rest.len().min(most));
            let reaction = self.state.before(|window| {
                (window.node(from), Event::Peer(Arc::new(fetched(at, answer, runs, window))))
            });
            let start = restarts_at(&reaction.actor, &reaction.view, &reaction.event);
            let start = start.map(|it| reaction.window.offsets.real(it));
            let messages = self.react(reaction);
            // If the model sent no new fetch, it ignored the response as stale.
            if let Some(start) = start.filter(|_| !messages.is_empty()) {
                (restart, before) = (Some(start), Offsets { start, leo: start, ..before });
                self.state.log.cleaned = Offset(0);
                if !self.state.flushes_appends {
                    self.state.log.offsets.flushed = start;
                }
            }
            (at.1, rest, most) = (runs.last().map_or(at.1, |run| run.1), later, EPOCHS_AT_ONCE);
            if rest.is_empty() || messages.is_empty() || self.state.log.offsets.leo != at.1 {
                let restart = restart.map(|start_at| Effect::TruncateFully { start_at });
                let writes = self.writes(before, &answer.batches);
                return restart.into_iter().chain(writes).chain(messages).collect();
            }
        }
    }

    /// Returns the effects of a response that the follower objects to, or `None` if it does not.
    /// That does not depend on the records (rules W1, W2).
    fn object(
        &mut self,
        from: BrokerId,
        fetch: &FetchRequest,
        answer: &FetchResponse,
    ) -> Option<Vec<Effect>> {
        let checks = self.state.checks?;
        let at = (fetch.current_epoch.unwrap_or_default(), fetch.offset);
        let mut reaction = self.state.before(|window| {
            window.checks(checks);
            (window.node(from), Event::Peer(Arc::new(fetched(at, answer, &[], window))))
        });
        reaction.view.checks = Some(reaction.window.checks(checks));
        let sent: Vec<_> = reaction.run().collect();
        self.state.objection = Some(reaction.window.real_grounds(reaction.view.objection?));
        let request = |(to, event): &(Node, Event)| match event {
            Event::Peer(message) => self.request(*to, message, &reaction.window),
            other => unreachable!("an objection causes no {other:?}"),
        };
        Some(sent.iter().map(request).collect())
    }

    /// Returns each epoch in a fetch response with its end offset. `at` is the fetch's epoch and
    /// offset. The model's logs have no gaps, so a gap from compaction is assigned to the preceding
    /// epoch, if any.
    fn runs_without_gaps(
        &self,
        at: (Epoch, Offset),
        batches: &[BatchShape],
    ) -> Vec<(Epoch, Offset)> {
        let mut runs = Vec::<(Epoch, Offset)>::new();
        for run in batches.chunk_by(|one, other| one.epoch == other.epoch) {
            let BatchShape { base, epoch, .. } = run[0];
            if epoch <= at.0 && at.1 < base {
                let newest = self.state.log.epochs.last().filter(|it| it.0 < epoch);
                let before = runs.pop().or(newest.copied());
                runs.extend(before.map(|it| (it.0, base)));
            }
            runs.push((epoch, run[run.len() - 1].next));
        }
        runs
    }

    /// Restarts the log at the first fetched batch's base offset, if the log ends inside that batch
    /// (rule G1). The response must be current, and the fetch offset must be the follower's or the
    /// leader's log start. The model has no batches, so this happens before its step.
    fn restart_for(&mut self, fetch: &FetchRequest, answer: &FetchResponse) -> Option<Offset> {
        let (log, epoch) = (&mut self.state.log, self.state.standing.role.epoch());
        let is_current = fetch.current_epoch == epoch && fetch.offset == log.offsets.leo;
        let first = answer.batches.first().filter(|it| is_current && Some(it.epoch) <= epoch)?;
        let at_start = log.offsets.start == fetch.offset || answer.log_start == Some(fetch.offset);
        let base = Some(first.base).filter(|it| *it < fetch.offset && at_start)?;
        log.offsets = Offsets { start: base, leo: base, hw: base, flushed: base };
        (log.epochs, log.cleaned) = ([].into(), Offset(0));
        Some(base)
    }
}

/// Returns the fetching follower, or `None` for a consumer, including the debugging consumer.
pub fn follower_in(fetch: &FetchRequest) -> Option<BrokerId> {
    fetch.replica_id.filter(|id| *id != BrokerId::DEBUGGER)
}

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
    consumes: bool,
) -> Effect {
    let Reaction { window, actor, view, .. } = reaction;
    let Event::Peer(message) = event else { unreachable!("a fetch causes no {event:?}") };
    let Message::FetchAnswer { of_offset, error, hw, log_start, ref records, diverging, .. } =
        **message
    else {
        unreachable!("a fetch causes no {message:?}")
    };
    let end = of_offset + records.len() as u8;
    let end = if consumes {
        end.min(actor.rules.readable(view.hw, end, view.leads().is_some()))
    } else {
        end
    };
    let real = |offset| window.offsets.real(offset);
    let leads = matches!(error, 0 | OFFSET_OUT_OF_RANGE);
    Effect::AnswerFetch {
        request,
        error: error_code(error),
        hw: leads.then(|| real(if error == 0 { hw } else { view.hw })),
        log_start: leads.then(|| real(log_start)),
        diverging: diverging.map(|it| window.real_entry(it)),
        read: (of_offset < end).then(|| ReadRange { from: real(of_offset), upto: real(end) }),
    }
}

/// Builds the model's fetch response. `at` is the fetch's epoch and offset, and `runs` lists each
/// returned epoch with its end offset.
fn fetched(
    at: (Epoch, Offset),
    answer: &FetchResponse,
    runs: &[(Epoch, Offset)],
    window: &mut Window,
) -> Message {
    let (of, mut records) = (window.entry(at), Vec::new());
    for run in runs {
        let end = window.entry(*run);
        records.resize(
            end.offset.saturating_sub(of.offset).into(),
            Record { epoch: end.epoch, value: 1 },
        );
    }
    Message::FetchAnswer {
        of_epoch: of.epoch,
        of_offset: of.offset,
        error: answer.error.code(),
        hw: window.offsets.small(answer.hw.unwrap_or_default()),
        log_start: window.offsets.small(answer.log_start.unwrap_or_default()),
        records,
        diverging: answer.diverging.map(|it| window.entry(it)),
    }
}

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
fn rejection_by_failed(input: &Input) -> Vec<Effect> {
    let error = ErrorCode::KafkaStorageError;
    vec![match *input {
        Input::Produce { request, acks: -1..=1, .. } | Input::Retry { request, .. } => {
            Effect::AnswerProduce { request, error, base_offset: None }
        }
        Input::Fetch { request, .. } | Input::Reread { request, .. } => {
            let (hw, log_start, diverging, read) = (None, None, None, None);
            Effect::AnswerFetch { request, error, hw, log_start, diverging, read }
        }
        Input::EndOffset { request, .. } => Effect::AnswerEndOffset { request, error, end: None },
        Input::ListOffset { request, .. } => {
            Effect::AnswerListOffset { request, error, offset: None, epoch: None }
        }
        _ => return Vec::new(),
    }]
}
