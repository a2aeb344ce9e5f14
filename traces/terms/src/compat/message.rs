//! The closed metadata image, which does not say whether there was an unclean election.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `closed!` defines the
//! type with its conversions, and after `else` gives values to the fields that only the open one
//! has. `same_methods!` forwards methods to the open type.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action::Node;
use super::assignment::Assignment;
use super::convert::same_methods;
use super::view::BrokerState;
pub use crate::message::{ClientResponse, Envelope, Kind, Member, Message};

#[deprecated(note = "renamed to `ClientResponse`")]
pub type ClientAnswer = ClientResponse;

impl Message {
    #[deprecated(note = "renamed to `is_error`")]
    pub fn refuses(&self) -> bool {
        self.is_error()
    }
}

crate::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct Image for crate::Image {
        leader: Option<Node>,
        leader_epoch: u8,
        partition_epoch: u8,
        isr: Vec<Node>,
        elr: Vec<Node>,
        last_leader: Option<Node>,
        min_isr: u8,
        brokers: Vec<BrokerState>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        assignment: Option<Assignment>,
    } else {
        had_unclean_election: false,
        history: None,
        epoch_starts: Vec::new(),
    }
}

same_methods! {
    Image:
    fn is_settled_replica(n: Node) -> bool;
    fn has_no_candidate() -> bool;
    fn assigned() -> Assignment;
    fn is_replica(broker: Node) -> bool;
    fn replica_count() -> Node;
    fn is_reassigning() -> bool;
    fn registered(broker: Node) -> BrokerState;
    fn is_active(broker: Node) -> bool;
}
