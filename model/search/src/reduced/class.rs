//! Computes one fingerprint for all states that differ only by a renaming of brokers 2 and up.
//!
//! Each component of a state is hashed once under every renaming. Summing over the components gives
//! one hash of the state per renaming. Renaming the state only permutes these hashes, so the
//! fingerprint combines them without regard to order.

use std::array;
use std::collections::BTreeMap;

use klog_model::node::{LastImage, NodeState};
use klog_model::order::{NODES, ORDERS, Orders};
use klog_trace::action::{CONTROLLER, Node};
use levelwise::Space as _;
use levelwise::fingerprint::{mix, of_words};
use levelwise::system::{Actors, System as _};

use super::Tag;
use super::safe::may_depose;
use super::traits::{Detail, Traits};
use crate::system::Partition;
use crate::system::budgets::Budgets;
use crate::system::network::QueueItem;
use crate::system::state::StateExt as _;

/// The facts about a node that are cached with its hashes.
#[derive(Clone, Copy, Default)]
struct NodeFacts {
    /// For the controller, the elected leader. For a broker, its own id if it acts as leader.
    leader: Option<Node>,
    is_up: bool,
}

/// The facts about a queued item that are cached with its hashes.
#[derive(Clone, Copy)]
struct ItemFacts {
    queue: u64,
    /// Set only for a broker's last applied metadata image, in a search for a lost record.
    unless_leading: Option<UnlessLeading>,
}

/// Other hashes for a queued item, to use while `broker` is not a leader. They omit the partition
/// epoch.
#[derive(Clone, Copy)]
struct UnlessLeading {
    broker: Node,
    first_hash: u32,
}

/// What is cached for one component of a state.
#[derive(Clone, Copy)]
struct Entry<T> {
    /// The index in `Hashes::all` at which the component's hashes begin.
    first_hash: u32,
    facts: T,
}

/// A cache that is indexed by the number under which a state component is interned.
type Table<T> = Vec<Option<Entry<T>>>;

/// Returns the entry with this number, and computes it if it is missing.
#[inline]
fn cached<T: Copy>(
    table: &mut Table<T>,
    number: u32,
    compute: impl FnOnce() -> Entry<T>,
) -> Entry<T> {
    #[cold]
    fn add<T: Copy>(table: &mut Vec<Option<T>>, index: usize, compute: impl FnOnce() -> T) -> T {
        table.resize(table.len().max(index + 1), None);
        *table[index].insert(compute())
    }

    let index = number as usize;
    match table.get(index) {
        Some(&Some(entry)) => entry,
        _ => add(table, index, compute),
    }
}

/// The hashes of every state component that a thread has seen, one per permutation of broker ids.
struct Hashes {
    blank: Traits,
    renamings: Orders,
    all: Vec<u64>,
}

impl Hashes {
    /// Hashes a component under each renaming, and returns the index of the first hash.
    fn add(&mut self, describe: impl FnOnce(&mut Traits)) -> u32 {
        let first_hash = self.all.len();
        let mut traits = self.blank;
        describe(&mut traits);

        // `placed[n][id]` is what node `n` contributes if a renaming gives it that id.
        let placed: [[u64; NODES]; NODES] =
            traits.by_node.map(|hash| array::from_fn(|id| mix(hash ^ id as u64)));
        self.all.extend(self.renamings.iter().map(|renaming| {
            let nodes = (0..).zip(&placed);
            let terms = nodes.map(|(node, by_id)| by_id[usize::from(renaming.place(node))]);
            mix(terms.fold(0, u64::wrapping_add))
        }));
        u32::try_from(first_hash).expect("fewer than 4,294,967,296 hashes")
    }

    /// Adds a component's hash under each renaming to the sum for that renaming. `position` is an
    /// item's position in its queue, or 0. It is mixed in because a sum ignores order.
    #[inline]
    fn add_to<const N: usize>(&self, sums: &mut [u64; N], first_hash: u32, position: u64) {
        let hashes: &[u64; N] =
            self.all[first_hash as usize..].first_chunk().expect("they were added");
        let pairs = sums.iter_mut().zip(hashes);
        if position == 0 {
            pairs.for_each(|(sum, hash)| *sum = sum.wrapping_add(*hash));
        } else {
            pairs.for_each(|(sum, hash)| *sum = sum.wrapping_add(mix(hash ^ position)));
        }
    }
}

/// Computes the fingerprints of symmetry classes, with the caches of one thread.
pub struct Classes {
    detail: Detail,
    hashes: Hashes,
    nodes: Vec<Table<NodeFacts>>,
    ghosts: Table<()>,
    items: Table<ItemFacts>,
    /// Maps an encoded `Tag` to the index of its hashes.
    tags: BTreeMap<u32, u32>,
}

impl Classes {
    pub fn new(space: &Actors<Partition>, detail: Detail) -> Self {
        let brokers = space.system().bounds.brokers;
        let blank = Traits::new(brokers, detail, space.seed());
        let hashes = Hashes { blank, renamings: Orders::all(brokers), all: Vec::new() };
        let nodes = vec![Vec::new(); space.system().actors()];
        Self { detail, hashes, nodes, ghosts: Vec::new(), items: Vec::new(), tags: BTreeMap::new() }
    }

    /// Restricts the symmetry to these renamings. Call this before computing any fingerprint.
    pub fn up_to(mut self, renamings: Orders) -> Self {
        self.hashes.renamings = renamings;
        self
    }

    /// Returns a fingerprint that is equal for states that differ only by a renaming of brokers.
    /// `row` is an encoded state that ends in a [`Tag`].
    pub fn of(&mut self, space: &Actors<Partition>, row: &[u32]) -> u64 {
        // The number of renamings is a factorial. As a constant, it sizes the array of sums.
        match self.hashes.renamings.0.count_ones() {
            1 => self.fingerprint_under::<1>(space, row),
            2 => self.fingerprint_under::<2>(space, row),
            6 => self.fingerprint_under::<6>(space, row),
            _ => self.fingerprint_under::<ORDERS>(space, row),
        }
    }

    /// Computes the fingerprint under `N` renamings.
    ///
    /// `sums[i]` becomes the hash of the state under renaming `i`. Each component adds its cached
    /// hashes to the sums: the nodes, the ghost, the queued items, and the tag.
    fn fingerprint_under<const N: usize>(&mut self, space: &Actors<Partition>, row: &[u32]) -> u64 {
        // A row has a number for each node, one for the ghost state, the words that hold the
        // budgets, and a number for each queued item.
        let (row, mut tag) = Tag::split(row);
        let actors = self.nodes.len();
        let (budget_words, items) = row[actors + 1..].split_at(space.system().words());
        let Self { hashes, detail, .. } = self;
        let mut sums = [0; N];

        // Add the nodes, and remember who leads and who is up. The one extra entry is the client's.
        let mut nodes = [NodeFacts::default(); NODES + 1];
        for (actor, table) in self.nodes.iter_mut().enumerate() {
            let entry = cached(table, row[actor], || {
                let node = space.state(row).local(actor);
                let first_hash = hashes.add(|traits| traits.node(actor as Node, node));
                Entry { first_hash, facts: node_facts(actor as Node, node) }
            });
            nodes[actor] = entry.facts;
            hashes.add_to(&mut sums, entry.first_hash, 0);
        }

        let ghost = cached(&mut self.ghosts, row[actors], || {
            let first_hash = hashes.add(|traits| traits.ghost(space.state(row).ghost()));
            Entry { first_hash, facts: () }
        });
        hashes.add_to(&mut sums, ghost.first_hash, 0);

        // The items are sorted by queue, and each is hashed with its position in its queue.
        let mut previous_queue = None;
        let mut position = 0;
        for &number in items {
            let entry = cached(&mut self.items, number, || {
                item_entry(hashes, *detail, space.state(row).message_of(number))
            });
            let ItemFacts { queue, unless_leading } = entry.facts;
            position = if previous_queue == Some(queue) { position + 1 } else { 0 };
            previous_queue = Some(queue);

            // A broker's last applied image counts without its partition epoch, unless that broker
            // leads.
            let first_hash = match unless_leading {
                Some(without_epoch)
                    if nodes[usize::from(without_epoch.broker)].leader.is_none() =>
                {
                    without_epoch.first_hash
                }
                _ => entry.first_hash,
            };
            hashes.add_to(&mut sums, first_hash, position);
        }

        let budgets = Budgets::in_state(budget_words);
        let leader = nodes[usize::from(CONTROLLER)].leader;
        // If the leader runs, and no budget is left that could depose it, no further election can
        // happen. The order in which elections prefer brokers then does not matter. So the tag gets
        // the set of all orders, and states that differ only in their orders become one.
        if leader.is_some_and(|n| nodes[usize::from(n)].is_up) && !may_depose(budgets) {
            tag.orders = hashes.renamings;
        }
        let first_hash = self.first_hash_of_tag(tag);
        self.hashes.add_to(&mut sums, first_hash, 0);

        // Sum in 128 bits, because adding equal hashes would shift bits out of a 64-bit sum.
        let total: u128 = sums.iter().map(|sum| u128::from(mix(*sum))).sum();
        let low_half = total as u64;
        let high_half = (total >> 64) as u64;
        mix(low_half ^ of_words(&budgets.words(), space.seed() ^ high_half))
    }

    /// Returns the index of a tag's hashes. Each covers the tag's follower and orders under one
    /// renaming.
    fn first_hash_of_tag(&mut self, tag: Tag) -> u32 {
        let hashes = &mut self.hashes;
        *self.tags.entry(tag.word()).or_insert_with(|| {
            let first_hash = hashes.add(|traits| traits.mentions(tag.turn));
            let added = &mut hashes.all[first_hash as usize..];
            for (hash, renaming) in added.iter_mut().zip(hashes.renamings.iter()) {
                *hash = mix(*hash ^ u64::from(tag.orders.renamed(renaming).0));
            }
            first_hash
        })
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn node_facts(me: Node, node: &NodeState) -> NodeFacts {
    match node {
        NodeState::Controller(controller) => {
            NodeFacts { leader: controller.image.leader, is_up: true }
        }
        NodeState::Broker(broker) => NodeFacts {
            leader: broker.leads().map(|_| me),
            is_up: broker.life == klog_trace::ProcessState::Up,
        },
        NodeState::Client(_) => NodeFacts::default(),
    }
}

/// Hashes a queued item. In a search for a loss only a leader reads a partition epoch, so a
/// broker's last applied image is also hashed without that.
fn item_entry(hashes: &mut Hashes, detail: Detail, item: &QueueItem) -> Entry<ItemFacts> {
    let unless_leading = match *item {
        QueueItem::Applied(broker, last) if detail == Detail::Loss => {
            let without_epoch =
                QueueItem::Applied(broker, LastImage { partition_epoch: 0, ..last });
            let first_hash = hashes.add(|traits| traits.item(&without_epoch));
            Some(UnlessLeading { broker, first_hash })
        }
        _ => None,
    };
    let first_hash = hashes.add(|traits| traits.item(item));
    Entry { first_hash, facts: ItemFacts { queue: item.queue(), unless_leading } }
}
