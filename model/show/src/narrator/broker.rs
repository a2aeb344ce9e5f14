//! What a broker does in a step, as predicates such as `commits v1`, in the order of their causes.
//!
//! Each method of [`Reaction`] compares the broker's `old` and `new` state, and returns `None` if
//! it has nothing to say. The model includes faulty protocols, so some predicates describe what a
//! correct broker never does.

use klog_trace::action::Node;
use klog_trace::checks::Grounds;
use klog_trace::view::{FollowerState, Proposal};
use klog_trace::{Action, BrokerView, Message, Role, World as _};

use super::Change;
use super::controller::{doubt, without};
use crate::history::RecordHistory;
use crate::text::{brokers, error_meaning, values};

/// Kafka's error for the waiting writes of a leader epoch that has ended.
const NOT_LEADER: i16 = 6;

/// Lists the broker's reactions. `already_named` is a record that the sentence has named already.
pub fn reactions(change: &Change<'_>, broker: Node, already_named: Option<u8>) -> Vec<String> {
    let old = change.before.broker(broker);
    let new = change.after.broker(broker);
    let reaction = Reaction { change, broker, old, new, already_named };

    let all = [
        reaction.rejection(),
        reaction.objection(),
        reaction.truncation(),
        reaction.retention(),
        reaction.append(),
        reaction.follower_hw(),
        reaction.false_progress(),
        reaction.stale_leader_state(),
        reaction.dropped_proposal(),
        reaction.leader_hw(),
        reaction.proposal(),
    ];
    all.into_iter().flatten().chain(reaction.responses()).collect()
}

/// The records that a broker truncates in this step, as opposed to deleting or losing them.
pub fn truncated(change: &Change<'_>, broker: Node) -> Vec<u8> {
    // A broker truncates on new metadata, on a fetch response, or in a step of its own for that.
    // Records that vanish in any other step were deleted, or lost with the power or the disk.
    let is_by_choice = matches!(
        change.step.action,
        Action::ApplyMetadata { .. } | Action::DeliverFetchAnswer { .. } | Action::Truncate { .. }
    );
    let new = change.after.broker(broker);

    // The truncation begins at the first record that was neither deleted nor kept.
    let cut = change.before.broker(broker).records().skip_while(|(offset, record)| {
        *offset < new.log_start.into() || new.log.get(*offset) == Some(record)
    });
    cut.filter(|_| is_by_choice).map(|(_, record)| record.value).collect()
}

/// The records that a leader takes a follower to have after this step, and did not before.
pub struct Confirmed {
    pub values: Vec<u8>,
    /// Whether the follower really has them.
    pub is_true: bool,
}

/// Finds what a follower's fetch confirms to its leader. Records below the leader's old high
/// watermark are left out, because they were committed already.
pub fn confirmed(change: &Change<'_>, leader: Node, follower: Node) -> Confirmed {
    let [old, new] = [change.before, change.after].map(|view| view.broker(leader));
    let from = believed_end(old, follower).max(old.hw.into());
    let to = believed_end(new, follower);

    let records = || new.records().filter(|(offset, _)| (from..to).contains(offset));
    Confirmed {
        values: records().map(|(_, record)| record.value).collect(),
        is_true: records()
            .all(|(offset, record)| change.after.log(follower).get(offset) == Some(record)),
    }
}

/// Where a leader believes that a follower's log ends.
fn believed_end(leader: &BrokerView, follower: Node) -> usize {
    let state = followers(leader).iter().find(|state| state.broker == follower);
    state.and_then(|state| state.leo).map_or(0, usize::from)
}

fn followers(leader: &BrokerView) -> &[FollowerState] {
    if let Role::Leader { followers, .. } = &leader.role { followers } else { &[] }
}

fn pending(leader: &BrokerView) -> Option<&Proposal> {
    if let Role::Leader { pending, .. } = &leader.role { pending.as_ref() } else { None }
}

fn members(proposal: &Proposal) -> Vec<Node> {
    proposal.isr.iter().map(|(broker, _)| *broker).collect()
}

struct Reaction<'a> {
    change: &'a Change<'a>,
    broker: Node,
    old: &'a BrokerView,
    new: &'a BrokerView,
    already_named: Option<u8>,
}

impl Reaction<'_> {
    /// Names records, or says "it" for the one that the sentence has named already.
    fn name(&self, records: &[u8]) -> String {
        if self.already_named.as_slice() == records { "it".to_owned() } else { values(records) }
    }

    /// A leader's response to a fetch, unless that just has the next records.
    fn rejection(&self) -> Option<String> {
        self.change.step.sent.iter().find_map(|sent| match *sent.message {
            Message::FetchAnswer { error: 0, diverging: Some(_), .. } => {
                Some("finds that their logs diverge".to_owned())
            }
            Message::FetchAnswer { error, .. } | Message::EpochEndAnswer { error, .. } => {
                (error != 0).then(|| format!("rejects it: {}", error_meaning(error)))
            }
            _ => None,
        })
    }

    /// A broker begins to refuse what its leader or the controller asks, to protect its records.
    fn objection(&self) -> Option<String> {
        // `objection` is set while the broker refuses, so speak only in the step that sets it.
        let grounds = self.new.objection.filter(|_| self.old.objection.is_none())?;
        let text = match grounds {
            Grounds::Committed(_) => "objects, because its leader lacks a committed record",
            Grounds::LogStart(_) => "objects, because nobody allowed its leader's deletion",
            // The broker is elected with an empty log, although the partition has had records.
            Grounds::EmptyLog => "refuses to lead with an empty log",
        };
        Some(text.to_owned())
    }

    /// Says which records the broker truncates, and why if it cuts back to its high watermark.
    fn truncation(&self) -> Option<String> {
        let truncated = truncated(self.change, self.broker);
        if truncated.is_empty() {
            return self.no_truncation();
        }

        // Before KIP-101, a follower truncates to its high watermark when it learns of a new
        // leader. A broker that a reassignment has dropped loses its records for another reason.
        let is_by_metadata = matches!(self.change.step.action, Action::ApplyMetadata { .. });
        let is_replica = self.change.after.controller.image.is_replica(self.broker);
        let ends_at_old_hw = self.new.log.len() == usize::from(self.old.hw);
        let why = if is_by_metadata && is_replica && ends_at_old_hw {
            format!(" because its high watermark is {}", self.old.hw)
        } else {
            String::new()
        };
        Some(format!("truncates {}{why}", values(&truncated)))
    }

    /// A follower enters a new epoch, and keeps a committed record above its high watermark. That
    /// is worth saying, because a follower without leader epochs would truncate in this step.
    fn no_truncation(&self) -> Option<String> {
        let Role::Follower { leader: Some(_), epoch, .. } = self.new.role else { return None };
        let above_hw = self.old.records().filter(|(offset, _)| *offset >= self.old.hw.into());
        let kept: Vec<u8> = above_hw.map(|(_, record)| record.value).collect();

        let is_at_stake = kept.iter().any(|value| self.change.is_committed(*value));
        (is_at_stake && self.old.role.epoch() != Some(epoch)).then(|| {
            format!("keeps {} although its high watermark is {}", values(&kept), self.old.hw)
        })
    }

    /// A follower adopts its leader's log start offset.
    fn retention(&self) -> Option<String> {
        let is_response = matches!(self.change.step.action, Action::DeliverFetchAnswer { .. });
        if !is_response || self.new.log_start <= self.old.log_start {
            return None;
        }

        let mut deleted = self.change.removed(self.broker);
        let truncated = truncated(self.change, self.broker);
        deleted.retain(|value| !truncated.contains(value));
        Some(match deleted[..] {
            [] => format!("starts its log at offset {}", self.new.log_start),
            _ => format!("deletes {}", values(&deleted)),
        })
    }

    /// Says which records enter the broker's log. An ordinary write needs no words, because the
    /// sentence begins with it. `Send` is the write of an idempotent producer, whose values count
    /// up from 1, so it can be a duplicate or leave a gap.
    fn append(&self) -> Option<String> {
        let added = self.change.added(self.broker);
        let first = *added.first()?;
        let has = |value: u8| self.old.log.iter().any(|record| record.value == value);

        match self.change.step.action {
            Action::DeliverFetchAnswer { .. } => Some(format!("receives {}", values(&added))),
            Action::Send { .. } if has(first) => Some("appends it a second time".to_owned()),
            Action::Send { .. } if first > 1 && !has(first - 1) => {
                Some(format!("appends it although v{} is missing", first - 1))
            }
            Action::Produce { .. } | Action::Send { .. } => {
                // An append is worth a word only if the producer is told that the write failed.
                let is_rejected = self.change.step.answers.iter().any(|reply| reply.error != 0);
                is_rejected.then(|| "appends it".to_owned())
            }
            // Records that appear in any other step were truncated, but were still on the disk.
            _ => Some(format!("has the truncated {} on its disk again", values(&added))),
        }
    }

    /// Says what is notable about the high watermark of a follower, or of a broker that restarts.
    fn follower_hw(&self) -> Option<String> {
        let hw = self.new.hw;
        if matches!(self.change.step.action, Action::Restart { .. }) {
            let is_past_end = usize::from(hw) > self.new.log.len();
            return is_past_end.then(|| format!("takes a high watermark of {hw}, past its log"));
        }
        if self.new.leads().is_some() || !self.change.after.is_up(self.broker) {
            return None;
        }

        // A high watermark that falls together with a truncation is no news.
        if hw < self.old.hw && self.new.log.len() >= self.old.log.len() {
            return Some(format!("lowers its high watermark to {hw}"));
        }
        let passed = self.passed_by_hw();
        // `is_committed` is the model's knowledge, not the follower's. A faulty follower can move
        // its high watermark past a record that no leader has committed.
        let are_committed = passed.iter().all(|value| self.change.is_committed(*value));
        let verb = if passed.len() == 1 { "is" } else { "are" };
        match (passed.is_empty(), are_committed) {
            (true, _) => None,
            (false, true) => Some(format!("learns that {} {verb} committed", values(&passed))),
            (false, false) => Some(format!("takes {} for committed", values(&passed))),
        }
    }

    /// The records that the high watermark moves past in this step.
    fn passed_by_hw(&self) -> Vec<u8> {
        let passed = usize::from(self.old.hw)..usize::from(self.new.hw);
        let records = self.new.records().filter(|(offset, _)| passed.contains(offset));
        records.map(|(_, record)| record.value).collect()
    }

    /// Says so if the LEO that a leader has recorded for a follower covers records that the
    /// follower lacks. That is said when the recorded LEO rises, or is carried into a new leader
    /// epoch.
    fn false_progress(&self) -> Option<String> {
        // If the leader commits on that belief, `commit_caveat` says so instead.
        if self.new.hw > self.old.hw {
            return None;
        }
        let is_new_epoch = self.old.leads() != self.new.leads();

        followers(self.new).iter().find_map(|follower| {
            let follower = follower.broker;
            let end = believed_end(self.new, follower);
            let log = self.change.after.log(follower);
            let believed = self.new.records().take_while(|(offset, _)| *offset < end);
            let lacked = believed.filter(|(offset, record)| log.get(*offset) != Some(record));
            let lacked: Vec<u8> = lacked.map(|(_, record)| record.value).collect();

            let is_new = is_new_epoch || end > believed_end(self.old, follower);
            let verb = if is_new_epoch { "still believes" } else { "wrongly concludes" };
            (is_new && !lacked.is_empty())
                .then(|| format!("{verb} that b{follower} has {}", values(&lacked)))
        })
    }

    /// A broker carries into a new leader epoch what belongs to the old one.
    fn stale_leader_state(&self) -> Option<String> {
        if self.old.leads().is_none() || self.old.leads() == self.new.leads() {
            return None;
        }
        let waiting: Vec<u8> = self.new.waiting.iter().map(|write| write.value).collect();
        if self.new.leads().is_none() && !waiting.is_empty() {
            return Some(format!("leaves the write of {} waiting", values(&waiting)));
        }

        // A new epoch should start without any follower's LEO, which is `None` and so not above 0.
        // If an old LEO is also wrong, `false_progress` has said that already.
        let has_offset = |follower: &FollowerState| follower.leo > Some(0);
        let keeps_offsets = followers(self.new).iter().any(has_offset);
        (keeps_offsets && self.false_progress().is_none())
            .then(|| "keeps its followers' old offsets".to_owned())
    }

    /// A leader forgets its proposal within one epoch, although its ISR has not become the proposed
    /// one. That is worse if the controller has already added a broker on the strength of it.
    fn dropped_proposal(&self) -> Option<String> {
        let Role::Leader { isr, .. } = &self.new.role else { return None };
        let proposed = members(pending(self.old)?);
        let is_kept = pending(self.new).is_some_and(|proposal| members(proposal) == proposed);
        if is_kept || *isr == proposed || self.old.leads() != self.new.leads() {
            return None;
        }

        let mut forgotten = without(&proposed, isr);
        forgotten.retain(|broker| self.change.after.controller.image.isr.contains(broker));
        Some(match forgotten[..] {
            [] => "gives up its proposal".to_owned(),
            _ => format!("drops its accepted proposal to add {}", brokers(&forgotten)),
        })
    }

    /// A leader makes a new proposal.
    fn proposal(&self) -> Option<String> {
        let Role::Leader { isr, .. } = &self.new.role else { return None };
        let proposed = members(pending(self.new)?);
        if pending(self.old).is_some_and(|old| members(old) == proposed) {
            return None;
        }

        let joining = without(&proposed, isr);
        Some(match joining[..] {
            [] => format!("proposes to remove {}", brokers(&without(isr, &proposed))),
            [broker] => {
                format!("proposes to add b{broker} to the ISR{}", doubt(self.change, broker))
            }
            _ => format!("proposes to add {} to the ISR", brokers(&joining)),
        })
    }

    /// Says how a leader's high watermark moves. It *commits* the records that it is the first to
    /// pass.
    fn leader_hw(&self) -> Option<String> {
        self.new.leads()?;
        if self.new.hw < self.old.hw {
            return Some(format!("lowers its high watermark to {}", self.new.hw));
        }

        let passed = self.passed_by_hw();
        // The history has the step in which each record was first committed. A new leader may only
        // catch up with what its predecessor committed, and then merely raises its high watermark.
        let is_new = |record: &&RecordHistory| {
            record.committed == Some(self.change.step.step) && passed.contains(&record.value)
        };
        let records: Vec<&RecordHistory> =
            self.change.history.records().iter().filter(is_new).collect();
        let Some(last) = records.last() else {
            return (!passed.is_empty())
                .then(|| format!("raises its high watermark to {}", self.new.hw));
        };

        let committed: Vec<u8> = records.iter().map(|record| record.value).collect();
        Some(format!("commits {}{}", self.name(&committed), self.commit_caveat(last)))
    }

    /// Says what is wrong or risky about a commit, as the end of a clause. Only the first of these
    /// applies: the leader is mistaken about a follower's log, the ISR is too small, a broker that
    /// could be elected lacks the record, or the leader has the only copy.
    fn commit_caveat(&self, record: &RecordHistory) -> String {
        let after = self.change.after;
        let image = &after.controller.image;
        let has = |broker: &Node| record.copy_on(*broker).is_some_and(|copy| copy.gone.is_none());

        // The candidates are the members of the controller's ISR and ELR. Each of them could be
        // elected, and so should have every committed record.
        let lacking = after.nodes().filter(|broker| image.is_candidate(*broker) && !has(broker));
        let lacking: Vec<Node> = lacking.collect();
        let is_believed = |broker: &&Node| believed_end(self.new, **broker) > record.offset.into();
        if let Some(broker) = lacking.iter().find(is_believed) {
            return format!(" in the false belief that b{broker} has it");
        }
        // This uses the min ISR in the leader's own metadata, capped at the number of replicas.
        if let Role::Leader { isr, .. } = &self.new.role
            && let Some(min_isr) = self.new.known_min_isr(after.brokers())
            && isr.len() < min_isr.into()
        {
            return format!(" although the ISR is below the min ISR of {min_isr}");
        }
        if !lacking.is_empty() {
            let list = if image.isr.contains(&lacking[0]) { "ISR" } else { "ELR" };
            return format!(" although {} in the {list} {} it", brokers(&lacking), lack(&lacking));
        }

        let is_only_copy = after.nodes().filter(has).count() == 1;
        if is_only_copy && after.brokers() > 1 { " alone".to_owned() } else { String::new() }
    }

    /// Lists the broker's responses to producers, grouped by error code. Code 0 is success.
    fn responses(&self) -> Vec<String> {
        let responses = &self.change.step.answers;
        let values_with_error = |error: i16| -> Vec<u8> {
            let responses = responses.iter().filter(|response| response.error == error);
            responses.map(|response| response.value).collect()
        };

        let mut errors: Vec<i16> = responses.iter().map(|response| response.error).collect();
        errors.dedup();
        let predicates = errors.into_iter().map(|error| match (error, values_with_error(error)) {
            (0, records) => format!(
                "acknowledges {}{}",
                self.name(&records),
                self.acknowledgement_caveat(&records)
            ),
            (NOT_LEADER, records) => format!("fails the write of {}", values(&records)),
            (_, records) => format!("rejects {}: {}", self.name(&records), error_meaning(error)),
        });
        predicates.collect()
    }

    /// Says what is wrong or risky about an acknowledgement, if anything.
    fn acknowledgement_caveat(&self, records: &[u8]) -> &'static str {
        let offset_of = |value: &u8| self.new.log.iter().rposition(|record| record.value == *value);
        match records.last().map(offset_of) {
            // The log lacks the last acknowledged record, and no deletion can explain that.
            Some(None) if self.new.log_start == 0 => " although its own log lacks it",
            Some(Some(offset)) if offset >= self.new.hw.into() => " before it is replicated",
            _ => "",
        }
    }
}

fn lack(brokers: &[Node]) -> &'static str {
    if brokers.len() == 1 { "lacks" } else { "lack" }
}
