//! The facts that a rule gets only if it declares them, because they break a reduction.
//!
//! A reduction treats states as equal, for example if they differ only in broker ids, or in the
//! progress of a follower outside the ISR. That is unsound once a rule reads those values, so the
//! search must know which rules do.

use klog_trace::action::Node;
use klog_trace::view::Role;
use klog_trace::{BrokerView, Image, ProcessState};

use super::{BrokerFacts, ControllerFacts, Rules};

/// A group of facts that are `None` unless a rule [declares](Rules::declare) it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    /// [`BrokerFacts::id`]. A rule that reads the id of the `replica` that it is about declares
    /// this too.
    Id,
    /// [`BrokerFacts::in_isr`] and [`BrokerFacts::in_elr`]. A follower must then get each metadata
    /// record that changes them.
    Membership,
    /// The log ends that a leader has learned from fetches, such as [`BrokerFacts::quorum_leo`].
    Progress,
    /// The logs that `may_lead` compares, such as [`ControllerFacts::max_leo`]. The controller
    /// reads them in the step of the election, without messages.
    Logs,
}

impl Rules {
    /// Declares that the rule of this name reads these facts.
    pub fn declare(&mut self, rule: &'static str, knowledge: Knowledge) {
        self.declared.push((rule, knowledge));
    }

    /// Whether any rule has declared these facts.
    #[inline]
    pub fn reads(&self, knowledge: Knowledge) -> bool {
        self.readers(knowledge).next().is_some()
    }

    /// The rules that have declared these facts.
    #[inline]
    pub fn readers(&self, knowledge: Knowledge) -> impl Iterator<Item = &'static str> {
        self.declared.iter().filter(move |(_, read)| *read == knowledge).map(|(rule, _)| *rule)
    }
}

/// Where the log of a running broker ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogEnd {
    broker: Node,
    last_epoch: Option<u8>,
    leo: u8,
}

impl LogEnd {
    /// Returns `None` if the broker is down.
    pub fn of(id: Node, broker: &BrokerView) -> Option<Self> {
        let leo = broker.log.len() as u8;
        let last_epoch = match broker.log.last() {
            Some(record) if broker.log_start < leo => Some(record.epoch),
            // Every record is deleted, so only the cache can know the epoch.
            Some(_) => broker.epochs.first().map(|start| start.epoch),
            None => None,
        };
        (broker.life == ProcessState::Up).then_some(Self { broker: id, last_epoch, leo })
    }

    /// Kafka writes -1 for the epoch of an empty log.
    fn last_epoch(self) -> i16 {
        self.last_epoch.map_or(-1, i16::from)
    }

    fn votes_for(self, candidate: Self) -> bool {
        (self.last_epoch, self.leo) <= (candidate.last_epoch, candidate.leo)
    }
}

impl BrokerFacts {
    /// Adds the id of the follower that a rule is about.
    pub(crate) fn about(self, follower: Node) -> Self {
        Self { replica: Some(follower), ..self }
    }

    /// Adds [`Knowledge::Membership`], as the image has it.
    pub(crate) fn with_membership(self, me: Node, image: &Image) -> Self {
        Self {
            in_isr: Some(image.isr.contains(&me)),
            in_elr: Some(image.elr.contains(&me)),
            ..self
        }
    }

    /// Adds [`Knowledge::Progress`], if the broker leads.
    pub(crate) fn with_progress(self, broker: &BrokerView) -> Self {
        let Role::Leader { isr, followers, .. } = &broker.role else { return self };

        // The highest log end that `copies` replicas have reached, among the leader and the
        // followers that `counts` selects.
        let reached_by = |copies: usize, counts: &dyn Fn(Node) -> bool| {
            let counted = || followers.iter().filter(|follower| counts(follower.broker));
            let holders = |end| 1 + counted().filter(|follower| follower.leo >= Some(end)).count();
            (1..=self.log_end).rfind(|end| holders(*end) >= copies).unwrap_or(0)
        };
        Self {
            quorum_leo: self.min_isr.map(|copies| reached_by(copies, &|_| true)),
            isr_quorum_leo: self.min_isr.map(|copies| reached_by(copies, &|id| isr.contains(&id))),
            majority_leo: self.replicas.map(|replicas| reached_by(replicas / 2 + 1, &|_| true)),
            ..self
        }
    }
}

impl ControllerFacts {
    /// Adds [`Knowledge::Logs`] for one candidate.
    pub(crate) fn with_logs(self, image: &Image, logs: &[LogEnd], candidate: Node) -> Self {
        let is_voter = |log: &&LogEnd| image.is_replica(log.broker) && image.is_active(log.broker);
        let voters = || logs.iter().filter(is_voter);
        let members = voters().filter(|log| image.isr.contains(&log.broker));
        let candidates_log = voters().find(|log| log.broker == candidate);
        Self {
            leo: candidates_log.map(|log| log.leo),
            max_leo: voters().map(|log| log.leo).max(),
            max_isr_leo: Some(members.map(|log| log.leo).max().unwrap_or(0)),
            last_epoch: candidates_log.map(|log| log.last_epoch()),
            max_epoch: voters().map(|log| log.last_epoch()).max(),
            voters: Some(voters().count()),
            votes: candidates_log.map(|log| voters().filter(|voter| voter.votes_for(*log)).count()),
            ..self
        }
    }
}
