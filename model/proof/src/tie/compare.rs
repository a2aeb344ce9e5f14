//! Compares a model state with a state of the specification. A bug in this module could make the
//! refinement check pass wrongly.

use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node;
use klog_trace::checks::Grounds;
use klog_trace::view::Role;
use klog_trace::{Acks, Action, BrokerView, ControllerView, ProcessState};

use super::Edge;
use super::twin::{Followed, Stop, Twin, min_isr, or_none};

/// For each `symbol(args) = value;`, returns early with an error unless the specification's symbol
/// has that value of the model.
///
/// `same!(self, hw(n) = broker.hw;)` expands to:
///
/// ```text
/// if get!(self, hw(n)) != i32::from(broker.hw) {
///     return Err(differs("hw"));
/// }
/// ```
macro_rules! same {
    ($twin:ident, $($symbol:ident($($arg:expr),*) = $value:expr;)*) => {$(
        if get!($twin, $symbol($($arg),*)) != i32::from($value) {
            return Err(differs(stringify!($symbol)));
        }
    )*};
}

fn differs(symbol: &str) -> Stop {
    Stop::Differs(format!("model and proof differ in `{symbol}`"))
}

impl Twin<'_> {
    /// Fails unless the specification's current state says the same as this state of the model.
    pub(super) fn compare(&self, state: &State<'_>) -> Followed {
        // The controller's image must be the specification's newest record. `size` is that of the
        // ISR.
        let image = &state.controller().image;
        let v = image.partition_epoch;
        same! { self,
            newest() = v;
            epoch_of(v) = image.leader_epoch;
            size(v) = image.isr.len() as u8;
            min_isr(v) = min_isr(image);
        }
        // `last_leader` is the current leader, or else the most recent one.
        if let Some(last) = image.leader.or(image.last_leader) {
            same!(self, last_leader() = last;);
        }

        // Compare what the controller knows about each broker, and then the broker's own state.
        for n in self.nodes() {
            same! { self,
                replica(v, n) = image.is_replica(n);
                isr(v, n) = image.isr.contains(&n);
                elr(v, n) = image.elr.contains(&n);
                elected(image.leader_epoch, n) = image.leader == Some(n);
                life(n) = image.registered(n).epoch;
                session(n) = image.registered(n).state as u8;
            }
            self.compare_broker(n, state.broker(n))?;
            self.compare_leader(n, state.broker(n))?;
            self.compare_checks(n, state.broker(n))?;
        }
        self.compare_history(state.controller())
    }

    /// Compares what the controller has recorded about epoch starts.
    fn compare_history(&self, controller: &ControllerView) -> Followed {
        let image = &controller.image;
        same!(self, records_starts() = image.history.is_some(););
        let Some(history) = image.history else { return Ok(()) };
        // A dispute is a broker's objection to its leader, and `reused` counts offsets that were
        // deleted and then written again. The proof rules out both.
        if controller.dispute.is_some() || history.reused > 0 {
            return Err(Stop::Differs("the proof has no disputes and no reused offsets".into()));
        }

        // The specification has no value for "none", so it uses -1 where the model has `None`. The
        // model's `unclean_epoch` is 0 if there has been no unclean election.
        //
        // `deletable` is the offset below which the controller permits deletions. The kept starts
        // describe a log whose last epoch is at least `oldest`, or is `chosen`: the last epoch of
        // the log that an unclean election chose.
        let last_started = image.epoch_starts.last().map_or(0, |start| start.epoch);
        same! { self,
            unclean_epoch() = or_none(Some(history.unclean_epoch).filter(|epoch| *epoch > 0));
            deletable() = or_none(history.deletable);
            had_records() = history.had_records;
            last_started() = last_started;
            oldest() = history.horizon.oldest;
            chosen() = or_none(history.horizon.chosen);
        }

        // The controller awaits a start exactly if there is a leader whose epoch has none yet.
        let lacks_start = image.leader.is_some() && get!(self, has_start(image.leader_epoch)) == 0;
        if history.awaits_start != lacks_start {
            return Err(differs("has_start"));
        }

        for start in &image.epoch_starts {
            same!(self, has_start(start.epoch) = true; start(start.epoch) = start.offset;);
        }

        // An epoch's `limit` is the lowest start of any later epoch.
        for epoch in 0..last_started {
            let later = image.epoch_starts.iter().filter(|start| start.epoch > epoch);
            same!(self, limit(epoch) = or_none(later.map(|start| start.offset).min()););
        }
        Ok(())
    }

    /// Compares what a broker knows about its epoch's start, and checks that it has no objection.
    fn compare_checks(&self, n: Node, broker: &BrokerView) -> Followed {
        let Some((checks, epoch)) = broker.checks.zip(broker.role.epoch()) else { return Ok(()) };
        same!(self, elected(epoch, n) = checks.awaits_start || broker.leads().is_some(););
        if let Some(start) = checks.epoch_start {
            same!(self, start(epoch) = start;);
        }

        match broker.objection {
            // The follower has yet to learn that this deletion is allowed.
            Some(Grounds::LogStart(start)) if i32::from(start) <= get!(self, deletable()) => Ok(()),
            Some(_) => Err(Stop::Differs("the proof has no grounds for this objection".into())),
            None => Ok(()),
        }
    }

    fn compare_broker(&self, n: Node, broker: &BrokerView) -> Followed {
        same! { self,
            up(n) = broker.life == ProcessState::Up;
            lossy(n) = broker.life == ProcessState::PowerLost;
            life(n) = broker.broker_epoch;
            leads(n) = broker.leads().is_some();
            follows(n) = matches!(broker.role, Role::Follower { .. });
            log(n) = self.log(broker)?;
            log_start(n) = broker.log_start;
            latest(n) = or_none(broker.epochs.last().map(|entry| entry.epoch));
            hw(n) = broker.hw;
            checkpoint(n) = broker.hw_checkpoint;
            flushing(n) = broker.flushes_appends;
            flushed(n) = broker.flushed;
        }
        if let Some(epoch) = broker.role.epoch() {
            same!(self, epoch(n) = epoch; version(n) = broker.partition_epoch;);
        }
        Ok(())
    }

    fn compare_leader(&self, m: Node, broker: &BrokerView) -> Followed {
        let Role::Leader { epoch_start, isr, pending, followers, known, .. } = &broker.role else {
            return Ok(());
        };
        same!(self, epoch_start(m) = *epoch_start; pending(m) = pending.is_some(););

        for (n, known) in self.nodes().zip(known) {
            let mut proposed = pending.iter().flat_map(|proposal| &proposal.isr);
            same! { self,
                own_isr(m, n) = isr.contains(&n);
                proposed(m, n) = proposed.any(|(member, _)| *member == n);
                known_life(m, n) = known.epoch;
            }
        }

        // `ack` is the follower's LEO as the leader knows it, and `ack_life` the broker epoch of
        // the fetch that showed it.
        for follower in followers {
            same! { self,
                heard(m, follower.broker) = follower.leo.is_some();
                ack(m, follower.broker) = follower.leo.unwrap_or(0);
                ack_life(m, follower.broker) = or_none(follower.broker_epoch);
            }
        }
        Ok(())
    }

    /// Checks that the specification acknowledges every acks=all produce that the model
    /// acknowledges.
    pub(super) fn compare_acknowledgements(&self, edge: &Edge<'_, '_>) -> Followed {
        if matches!(edge.action, Action::Produce { acks: Acks::None | Acks::Leader, .. }) {
            return Ok(());
        }

        for response in edge.outcome.answers.iter().filter(|response| response.error == 0) {
            // The specification acknowledges a record by acknowledging the log that ends with it.
            let length = or_none(response.offset) + 1;
            let mut logs = (1..).map_while(|log| Some((log, self.last_append(log)?.record)));
            let is_acknowledged = logs.any(|(log, last_record)| {
                last_record.value == response.value
                    && get!(self, length(log)) == length
                    && get!(self, acknowledged(log)) == 1
            });
            if !is_acknowledged {
                return Err(differs("acknowledged"));
            }
        }
        Ok(())
    }
}
