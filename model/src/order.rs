//! The orders in which elections may prefer the brokers, and the renaming that goes with each.
//!
//! Elections prefer lower broker ids, and nothing else depends on an id's value. So a run whose
//! elections use another order can be turned into a valid run: rename each broker to its position
//! in that order. Broker 1 is always first.

use std::array;

use klog_trace::Action;
use klog_trace::action::Node;

/// The largest cluster of the model.
pub const MAX_BROKERS: Node = 5;
/// The largest number of nodes: the controller and the brokers.
pub const NODES: usize = MAX_BROKERS as usize + 1;
/// The number of orders of the four brokers after broker 1.
pub const ORDERS: usize = 24;

/// Each node's position in each order. A cluster of n brokers uses the first (n - 1)! orders.
const PLACES: [[Node; NODES]; ORDERS] = {
    let mut all = [[0, 1, 2, 3, 4, 5]; ORDERS];
    let mut order = 0;
    while order < ORDERS {
        // Read `order` as a number in the bases 2, 3 and 4, with one digit for each of the brokers
        // 3 to 5. A digit `d` swaps that broker's position with that of the broker `d` before it,
        // so broker 1 never moves. Order 1 swaps the brokers 2 and 3, and order 0 swaps nothing.
        let mut digits = order;
        let mut broker = 3;
        while broker < NODES {
            all[order].swap(broker, broker - digits % (broker - 1));
            digits /= broker - 1;
            broker += 1;
        }
        order += 1;
    }
    all
};

/// An election order, as an index into `PLACES`. The default is by ascending broker id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Order(pub u8);

impl Order {
    /// The node's position in this order. The controller is always at 0.
    #[inline]
    pub fn place(self, node: Node) -> Node {
        PLACES[usize::from(self.0)][usize::from(node)]
    }

    /// Sorts the brokers, the most preferred first.
    pub fn sorted(self, mut brokers: Vec<Node>) -> Vec<Node> {
        if self != Self::default() {
            brokers.sort_by_key(|broker| self.place(*broker));
        }
        brokers
    }

    /// Renames each broker in the action to its position in this order.
    pub fn rename(self, action: Action) -> Action {
        action.renamed(|node| self.place(node))
    }
}

/// A set of orders in which elections may prefer the brokers, one bit each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Orders(pub u32);

impl Orders {
    /// Every order of a cluster of this size.
    pub fn all(brokers: Node) -> Self {
        let count: u8 = (1..brokers).product();
        Self((1 << count) - 1)
    }

    /// The orders in this set.
    pub fn iter(self) -> impl Iterator<Item = Order> {
        (0..ORDERS as u8).filter(move |order| self.0 >> order & 1 != 0).map(Order)
    }

    /// Returns the same orders after each broker is renamed to its position in `by`.
    #[must_use]
    pub fn renamed(self, by: Order) -> Self {
        // An order of the new names belongs to the result if it ranks the brokers as one of these
        // orders does under their old names.
        let has_counterpart = |new: &Order| {
            let old = array::from_fn(|node| new.place(by.place(node as Node)));
            self.iter().any(|order| PLACES[usize::from(order.0)] == old)
        };
        Self(Self::all(MAX_BROKERS).iter().filter(has_counterpart).map(|order| 1 << order.0).sum())
    }
}
