//! The vocabulary of one-line rules: *facts* (the variables that a rule can read), error codes and
//! result types.
//!
//! A rule's *own* facts come from the arguments of the correct Rust function. Its *further* facts
//! are other values that are at hand where it is decided. A line can read those too, but the proof
//! cannot.

use klog_lang::{Type, Value};
use klog_model::rules::{
    self, BrokerFacts, ControllerFacts, FetchCheck, Knowledge, LastResponse, Standing,
};
use klog_trace::Acks;
use klog_trace::view::Session;

use Gives::{Number, Optional, Truth, Word};

/// The type of a rule's input or result.
#[derive(Clone, Copy, Debug)]
pub enum Gives {
    Truth,
    Number,
    /// A number or none.
    Optional,
    /// `(epoch, offset)` or none.
    Pair,
    Word(&'static [&'static str]),
    /// One of these codes, or none.
    Error(&'static [i16]),
}

impl Gives {
    pub(super) fn ty(self) -> Type {
        match self {
            Truth => Type::Bool,
            Number | Optional | Self::Error(_) => Type::Number,
            Self::Pair => Type::List(Type::Number.into()),
            Word(words) => Type::Word(words.iter().map(ToString::to_string).collect()),
        }
    }

    pub fn describe(self) -> String {
        match self {
            Truth => "true or false".into(),
            Number => "a number from 0 to 255".into(),
            Optional => "a number from 0 to 255, or none".into(),
            Self::Pair => "(epoch, offset), or none".into(),
            Word(words) => format!("one of {}", words.join(", ")),
            Self::Error(codes) => {
                let known = ERRORS.iter().filter(|(_, code)| codes.contains(code));
                let known: Vec<_> = known.map(|(name, code)| format!("{name} ({code})")).collect();
                format!("none, or one of {}", known.join(", "))
            }
        }
    }
}

/// A line may give this error code, for which `rules` exports no constant.
pub(super) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

/// Kafka's error codes by name.
pub const ERRORS: &[(&str, i16)] = &[
    ("offset_out_of_range", rules::OFFSET_OUT_OF_RANGE),
    ("unknown_topic_or_partition", UNKNOWN_TOPIC_OR_PARTITION),
    ("not_leader_or_follower", rules::NOT_LEADER_OR_FOLLOWER),
    ("request_timed_out", rules::REQUEST_TIMED_OUT),
    ("not_enough_replicas", rules::NOT_ENOUGH_REPLICAS),
    ("not_enough_replicas_after_append", rules::NOT_ENOUGH_REPLICAS_AFTER_APPEND),
    ("not_controller", rules::NOT_CONTROLLER),
    ("invalid_request", rules::INVALID_REQUEST),
    ("fenced_leader_epoch", rules::FENCED_LEADER_EPOCH),
    ("unknown_leader_epoch", rules::UNKNOWN_LEADER_EPOCH),
    ("stale_broker_epoch", rules::STALE_BROKER_EPOCH),
    ("invalid_update_version", rules::INVALID_UPDATE_VERSION),
    ("ineligible_replica", rules::INELIGIBLE_REPLICA),
    // The value of `acks` that Kafka also spells -1.
    ("all", -1),
];

// The words for the variants of `Session`, `FetchCheck`, `Standing` and `LastResponse`. All but
// `CHECKS` are indexed by the variant's discriminant.
const STATES: [&str; 3] = ["active", "fenced", "shutting-down"];
const CHECKS: [&str; 4] = ["good", "diverging", "out-of-range", "refused"];
const STANDINGS: [&str; 3] = ["last-leader", "last-known-elr", "outside"];
const RESPONSES: [&str; 3] = ["nothing", "changed", "empty"];

/// The facts that count brokers.
pub const OF_BROKERS: &[&str] =
    &["isr", "elr", "maximal", "min_isr", "replicas", "target", "voters", "votes"];

/// The facts that name a broker.
pub const IDS: &[&str] = &["id", "last", "replica", "was"];

/// The name, type and meaning of a variable that a one-line rule can read.
pub type Definition = (&'static str, Gives, &'static str);

/// Every variable that one-line rules can read. A name means the same in each rule that has it.
pub const FACTS: &[Definition] = &[
    ("acks", Number, "0, 1 or all"),
    ("after", Word(&RESPONSES), "the effect of the last fetch response"),
    ("answered", Number, "the high watermark in the response"),
    ("asked", Number, "the leader epoch in the request"),
    ("before", Optional, "the follower's log end as tracked so far"),
    ("broker_epoch", Optional, "the replica's broker epoch, as the message states it"),
    ("candidate", Number, "the proposed high watermark: the lowest log end that counts"),
    ("caught_up", Truth, "the follower is at the log end, or was recently (rule caught_up)"),
    ("checked", Word(&CHECKS), "the result of validating the fetch"),
    ("checkpoint", Number, "the checkpointed high watermark"),
    ("eligible", Truth, "state = active and broker_epoch = registered"),
    ("elr", Number, "the size of the ELR"),
    ("end_epoch", Optional, "the leader's largest epoch up to the follower's last one"),
    ("end_offset", Optional, "where end_epoch ends in the leader's log"),
    ("epoch", Optional, "the deciding broker's leader epoch"),
    ("epoch_is_current", Truth, "the proposal's leader epoch is not stale"),
    ("epoch_start", Number, "the offset at which the leader epoch began"),
    ("epochs_are_known", Truth, "no epoch of the proposal is newer than the controller's"),
    ("error", Number, "Kafka's error code, 0 for success"),
    ("floor", Optional, "the largest cached epoch not above the requested one"),
    ("follower_start", Number, "the follower's log start"),
    ("has_added", Truth, "the ISR has the replicas that are being added"),
    ("has_leader", Truth, "the partition has a leader, as far as the deciding node knows"),
    ("has_target", Truth, "the ISR has every replica of the reassignment's target"),
    ("hw", Number, "the deciding broker's high watermark"),
    ("id", Number, "the deciding broker's id; broker 1 leads first"),
    ("image", Number, "the partition epoch in the metadata"),
    ("in_elr", Truth, "the replica is in the ELR"),
    ("in_isr", Truth, "the replica is in the committed ISR"),
    ("in_maximal", Truth, "the replica is in the maximal ISR"),
    ("in_target", Truth, "the replica is in the new ISR"),
    ("is_active", Truth, "the replica is neither fenced nor shutting down"),
    ("is_leader", Truth, "the deciding broker believes that it is the leader"),
    ("is_open", Truth, "a proposal is pending"),
    ("is_same_life", Truth, "this fetch and the last have the same broker epoch"),
    ("is_under_way", Truth, "an AlterPartition request is in flight"),
    ("isr", Number, "the size of the committed ISR"),
    ("isr_is_empty", Truth, "the ISR has no member"),
    ("isr_quorum_leo", Number, "like quorum_leo, among the members of the committed ISR"),
    ("last", Optional, "the broker that led most recently"),
    ("last_epoch", Number, "the last epoch in the log of the replica that the rule is about"),
    ("latest", Optional, "the newest cached epoch"),
    ("leader_leo", Number, "the leader's log end"),
    ("leader_start", Number, "the leader's log start"),
    ("leads", Optional, "the epoch in which the broker leads"),
    ("leo", Number, "the log end of the replica that the rule is about"),
    ("log_end", Number, "the deciding broker's own log end"),
    ("log_start", Number, "the deciding broker's own log start"),
    ("made", Number, "the partition epoch in the proposal"),
    ("majority_leo", Number, "like quorum_leo, for a majority of the replicas"),
    ("marker", Optional, "the broker epoch in the clean shutdown marker"),
    ("max_epoch", Optional, "the highest last_epoch of a running, active replica, or -1"),
    ("max_isr_leo", Number, "like max_leo, among the members of the ISR, or 0"),
    ("max_leo", Optional, "the highest log end of a running, active replica"),
    ("maximal", Number, "the size of the maximal ISR"),
    ("members_are_active", Truth, "every proposed member passes the rule member_is_active"),
    ("members_live", Truth, "every proposed member passes the rule member_epoch_is_current"),
    ("min_isr", Number, "min.insync.replicas"),
    ("mine", Number, "the deciding node's partition epoch"),
    ("next", Number, "the sequence after the producer's last batch in the leader's log"),
    ("next_start", Optional, "where the first cached epoch above the requested one starts"),
    ("now", Optional, "the new leader"),
    ("offset", Number, "the offset of the fetch, or of the produced record"),
    ("own_end", Optional, "where own_epoch ends in the follower's log"),
    ("own_epoch", Optional, "the epoch that the follower's look-up of end_epoch reports"),
    ("previous", Optional, "the leader's log end at the previous fetch, if that is recent"),
    ("proposed", Truth, "the replica is in the pending proposal"),
    ("quorum_leo", Number, "the highest log end that the leader knows min ISR replicas to have"),
    ("recent", Truth, "a fetch within the lag limit caught up; never with a slow clock"),
    ("record_epoch", Number, "the leader epoch in which the record was appended"),
    ("registered", Number, "the registered broker epoch, as the deciding node knows it"),
    ("replica", Number, "the id of the replica that the rule is about"),
    ("replicas", Number, "the number of replicas"),
    ("sender_is_member", Truth, "the sender is in the proposed ISR"),
    ("sender_leads", Truth, "the sender is the leader"),
    ("sender_lives", Truth, "the sender's broker epoch is the registered one"),
    ("sequence", Number, "the sequence of the batch, from 0"),
    ("shrinks", Truth, "the proposal or reassignment removes more replicas than it adds"),
    ("skipped_epochs", Number, "how many leader epochs lie between the broker's last and this one"),
    ("standing", Word(&STANDINGS), "where the replica stood when it was last eligible"),
    ("state", Word(&STATES), "the broker's registration state"),
    ("target", Number, "the size of the new or the proposed ISR"),
    ("to", Number, "the offset of the deletion or truncation"),
    ("unclean", Truth, "the broker registers after an unclean shutdown"),
    ("uncut", Number, "the lowest log end since the flush began"),
    ("upto", Number, "the log end when the flush began"),
    ("version_is_current", Truth, "the proposal passes the rule version_is_current"),
    ("voters", Number, "the number of running, active replicas (not of the metadata quorum)"),
    ("votes", Optional, "those of `voters` not ahead of this one, by last epoch and then log end"),
    ("was", Optional, "the leader before the change"),
];

/// What a rule must declare to the model in order to read this further fact, if anything.
pub(super) fn knowledge(further_fact: &str) -> Option<Knowledge> {
    match further_fact {
        "id" | "replica" => Some(Knowledge::Id),
        "in_isr" | "in_elr" => Some(Knowledge::Membership),
        "quorum_leo" | "isr_quorum_leo" | "majority_leo" => Some(Knowledge::Progress),
        "leo" | "max_leo" | "max_isr_leo" | "last_epoch" | "max_epoch" | "voters" | "votes" => {
            Some(Knowledge::Logs)
        }
        _ => None,
    }
}

/// A rule's argument that can be converted into a value of the expression language.
pub(super) trait Fact {
    fn value(&self) -> Value;

    /// The facts that an argument of this name provides.
    fn names(argument: &'static str) -> Vec<&'static str>
    where
        Self: Sized,
    {
        vec![argument]
    }

    /// The value of the fact `name`, if an argument of this name provides it.
    fn find(&self, argument: &str, name: &str) -> Option<Value> {
        (argument == name).then(|| self.value())
    }
}

/// Implements [`Fact`] for a struct, so that each listed field is a fact of the same name.
///
/// For example, `records!(ControllerFacts, fields: [has_leader, isr])` expands to an implementation
/// in which `names` returns `["has_leader", "isr"]`, `find(_, "isr")` returns
/// `Some(self.isr.value())`, and `value` is the list of both values.
macro_rules! records {
    ($record:ty, fields: [$($field:ident),* $(,)?]) => {
        impl Fact for $record {
            fn value(&self) -> Value {
                Value::List(vec![$(self.$field.value()),*])
            }

            fn names(_: &'static str) -> Vec<&'static str> {
                vec![$(stringify!($field)),*]
            }

            fn find(&self, _: &str, name: &str) -> Option<Value> {
                match name {
                    $(stringify!($field) => Some(self.$field.value()),)*
                    _ => None,
                }
            }
        }
    };
}

records!(BrokerFacts, fields: [
    is_leader, has_leader, log_start, log_end, hw, checkpoint, isr, min_isr, replicas, id,
    epoch_start, quorum_leo, isr_quorum_leo, majority_leo, replica, in_isr, in_elr,
]);

records!(ControllerFacts, fields: [
    has_leader, isr, elr, min_isr, replicas, leo, max_leo, max_isr_leo, voters, votes, last_epoch,
    max_epoch, replica,
]);

impl Fact for bool {
    fn value(&self) -> Value {
        Value::Bool(*self)
    }
}

impl Fact for u8 {
    fn value(&self) -> Value {
        Value::Number((*self).into())
    }
}

impl Fact for i16 {
    fn value(&self) -> Value {
        Value::Number((*self).into())
    }
}

impl Fact for usize {
    fn value(&self) -> Value {
        Value::Number(*self as i64)
    }
}

impl Fact for Session {
    fn value(&self) -> Value {
        Value::Word(STATES[*self as usize].into())
    }
}

impl Fact for Standing {
    fn value(&self) -> Value {
        Value::Word(STANDINGS[*self as usize].into())
    }
}

impl Fact for LastResponse {
    fn value(&self) -> Value {
        Value::Word(RESPONSES[*self as usize].into())
    }
}

impl Fact for Acks {
    fn value(&self) -> Value {
        Value::Number(match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        })
    }
}

impl Fact for FetchCheck {
    fn value(&self) -> Value {
        let [good, diverging, out_of_range, refused] = CHECKS;
        let word = match self {
            Self::Good => good,
            Self::Diverging(_) => diverging,
            Self::OutOfRange => out_of_range,
            Self::Refused(_) => refused,
        };
        Value::Word(word.into())
    }
}

impl<T: Fact> Fact for Option<T> {
    fn value(&self) -> Value {
        self.as_ref().map_or(Value::None, Fact::value)
    }
}
