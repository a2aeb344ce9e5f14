//! What a broker or the controller knows wherever it applies a rule.
//!
//! To let rules see more, add a field here, and a row to `model/verify/src/rule/facts.rs`. A fact
//! that a reduction erases or ignores, such as a follower's progress, belongs in `knowledge.rs`.

use klog_trace::action::Node;
use klog_trace::view::Role;
use klog_trace::{BrokerView, Image};

/// The state of the broker that decides.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerFacts {
    /// The broker believes that it is the leader.
    pub is_leader: bool,
    /// The broker leads, or knows which broker does.
    pub has_leader: bool,
    /// The broker's log start offset.
    pub log_start: u8,
    /// The broker's own log end offset.
    pub log_end: u8,
    /// The broker's high watermark.
    pub hw: u8,
    /// The checkpointed high watermark.
    pub checkpoint: u8,
    /// The size of the committed ISR. Only a leader knows it.
    pub isr: Option<usize>,
    /// The min ISR, capped at the number of replicas. Only a leader knows it.
    pub min_isr: Option<usize>,
    /// The number of replicas. Only a leader knows it.
    pub replicas: Option<usize>,
    /// The log end at which the leader epoch began. Only a leader knows it.
    pub epoch_start: Option<u8>,
    /// The broker's id. This and the following facts must be [declared](super::Rules::declare).
    pub id: Option<u8>,
    /// The highest log end that min ISR replicas have reached, the leader included.
    pub quorum_leo: Option<u8>,
    /// The same among the members of the committed ISR.
    pub isr_quorum_leo: Option<u8>,
    /// The highest log end that a majority of the replicas has reached.
    pub majority_leo: Option<u8>,
    /// The id of the follower that `joins`, `caught_up` or `counts_for_hw` is about.
    pub replica: Option<Node>,
    /// Whether the broker is in the ISR of the image that makes it a follower. Only the rules that
    /// truncate at that moment get this and the next fact.
    pub in_isr: Option<bool>,
    /// Whether the broker is in the ELR of that image.
    pub in_elr: Option<bool>,
}

impl BrokerFacts {
    /// Reads the facts from a broker's state.
    #[inline]
    pub fn of(broker: &BrokerView) -> Self {
        let mut facts = Self {
            log_start: broker.log_start,
            log_end: broker.log.len() as u8,
            hw: broker.hw,
            checkpoint: broker.hw_checkpoint,
            ..Self::default()
        };
        match &broker.role {
            Role::None => {}
            Role::Follower { leader, .. } => facts.has_leader = leader.is_some(),
            Role::Leader { isr, followers, min_isr, epoch_start, .. } => {
                let replicas = followers.len() + 1;
                facts.is_leader = true;
                facts.has_leader = true;
                facts.isr = Some(isr.len());
                facts.min_isr = Some(replicas.min((*min_isr).into()));
                facts.replicas = Some(replicas);
                facts.epoch_start = Some(*epoch_start);
            }
        }
        facts
    }
}

/// The state of the partition at the controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct ControllerFacts {
    /// The partition has a leader.
    pub has_leader: bool,
    /// The size of the ISR.
    pub isr: usize,
    /// The size of the ELR.
    pub elr: usize,
    /// The min ISR, capped at the number of replicas.
    pub min_isr: u8,
    /// The number of replicas.
    pub replicas: u8,
    /// The number of *voters*, the replicas that are running and active. Only `may_lead` gets this
    /// and the following facts, and must [declare](super::Rules::declare) them.
    pub voters: Option<usize>,
    /// The voters whose log is not ahead of the candidate's, by last epoch and then by log end.
    pub votes: Option<usize>,
    /// The candidate's log end, if it is a voter.
    pub leo: Option<u8>,
    /// The highest log end of a voter.
    pub max_leo: Option<u8>,
    /// The highest log end of a voter in the ISR, or 0.
    pub max_isr_leo: Option<u8>,
    /// The epoch of the candidate's last record, if it is a voter. An empty log has -1.
    pub last_epoch: Option<i16>,
    /// The highest last epoch of a voter.
    pub max_epoch: Option<i16>,
    /// The candidate's id.
    pub replica: Option<Node>,
}

impl ControllerFacts {
    /// Reads the facts from the controller's metadata.
    pub fn of(image: &Image) -> Self {
        Self {
            has_leader: image.leader.is_some(),
            isr: image.isr.len(),
            elr: image.elr.len(),
            min_isr: image.min_isr.min(image.replica_count()),
            replicas: image.replica_count(),
            ..Self::default()
        }
    }
}
