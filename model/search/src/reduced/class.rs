//! Computes one fingerprint for all states that differ only by a renaming of brokers 2 and up.
//!
//! Each component of a state is hashed once under every renaming. Summing over the components gives
//! one hash of the state per renaming. Renaming the state only permutes these hashes, so the
//! fingerprint combines them without regard to order.

use std::array;
use std::collections::BTreeMap;

use klog_protocol::node::{LastImage, NodeState};
use klog_protocol::order::{NODES, ORDERS, Orders};
use klog_terms::action::{CONTROLLER, Node};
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
struct Standing {
    /// For the controller, the elected leader. For a broker, its own id if it acts as leader.
    leader: Option<Node>,
    is_up: bool,
}

/// What the cache stores for a queued item, besides its hash under each renaming of the brokers.
#[derive(Clone, Copy)]
struct Queued {
    queue: u64,
    /// A broker, and the index of alternative hashes to use while that broker is not a leader.
    /// These hashes omit the partition epoch. The field is set only for a broker's last applied
    /// metadata image, in a search for a lost record.
    unless_leading: Option<(Node, u32)>,
}

/// A cache with one entry per interned state component. An entry holds the index of the component's
/// hashes in `Hashes::all`, and other facts about the component.
type Table<T> = Vec<Option<(u32, T)>>;

#[inline]
fn known<T: Copy>(table: &mut Table<T>, number: u32, learn: impl FnOnce() -> (u32, T)) -> (u32, T) {
    #[cold]
    fn add<T: Copy>(table: &mut Vec<Option<T>>, at: usize, learn: impl FnOnce() -> T) -> T {
        table.resize(table.len().max(at + 1), None);
        *table[at].insert(learn())
    }
    let at = number as usize;
    table.get(at).copied().flatten().unwrap_or_else(|| add(table, at, learn))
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
        let (mut traits, at) = (self.blank, self.all.len());
        describe(&mut traits);
        let placed: [[u64; NODES]; NODES] =
            traits.of.map(|of| array::from_fn(|place| mix(of ^ place as u64)));
        self.all.extend(self.renamings.iter().map(|by| {
            let terms = (0..).zip(&placed).map(|(n, of)| of[usize::from(by.place(n))]);
            mix(terms.fold(0, u64::wrapping_add))
        }));
        u32::try_from(at).expect("fewer than 4,294,967,296 hashes")
    }

    #[inline]
    fn add_to<const N: usize>(&self, sums: &mut [u64; N], at: u32, ahead: u64) {
        let hashes: &[u64; N] = self.all[at as usize..].first_chunk().expect("they were added");
        let pairs = sums.iter_mut().zip(hashes);
        if ahead == 0 {
            pairs.for_each(|(sum, hash)| *sum = sum.wrapping_add(*hash));
        } else {
            pairs.for_each(|(sum, hash)| *sum = sum.wrapping_add(mix(hash ^ ahead)));
        }
    }
}

pub struct Classes {
    detail: Detail,
    hashes: Hashes,
    nodes: Vec<Table<Standing>>,
    ghosts: Table<()>,
    items: Table<Queued>,
    /// Maps an encoded `Tag` to the index of its hashes.
    tags: BTreeMap<u32, u32>,
}

impl Classes {
    pub fn new(space: &Actors<Partition>, detail: Detail) -> Self {
        let brokers = space.system().bounds.brokers;
        let blank = Traits::new(brokers, detail, space.seed());
        let hashes = Hashes { blank, renamings: Orders::all(brokers), all: Vec::new() };
        let (ghosts, items, tags) = Default::default();
        let nodes = vec![Vec::new(); space.system().actors()];
        Self { detail, hashes, nodes, ghosts, items, tags }
    }

    /// Restricts the symmetry to these renamings. Call this before computing any fingerprint.
    pub fn up_to(mut self, renamings: Orders) -> Self {
        self.hashes.renamings = renamings;
        self
    }

    /// Returns a fingerprint that is equal for states that differ only by a renaming of brokers.
    /// `row` is an encoded state that ends in a [`Tag`].
    pub fn of(&mut self, space: &Actors<Partition>, row: &[u32]) -> u64 {
        match self.hashes.renamings.0.count_ones() {
            1 => self.under::<1>(space, row),
            2 => self.under::<2>(space, row),
            6 => self.under::<6>(space, row),
            _ => self.under::<ORDERS>(space, row),
        }
    }

    fn under<const N: usize>(&mut self, space: &Actors<Partition>, row: &[u32]) -> u64 {
        let ((row, mut tag), actors) = (Tag::split(row), self.nodes.len());
        let (words, items) = row[actors + 1..].split_at(space.system().words());
        let (mut sums, mut nodes) = ([0; N], [Standing::default(); NODES + 1]);
        let Self { hashes, detail, .. } = self;
        for (n, table) in self.nodes.iter_mut().enumerate() {
            let at;
            (at, nodes[n]) = known(table, row[n], || {
                let node = space.state(row).local(n);
                (hashes.add(|it| it.node(n as Node, node)), standing(n as Node, node))
            });
            hashes.add_to(&mut sums, at, 0);
        }
        let learn = || (hashes.add(|it| it.ghost(space.state(row).ghost())), ());
        let (at, ()) = known(&mut self.ghosts, row[actors], learn);
        hashes.add_to(&mut sums, at, 0);
        let (mut last, mut ahead) = (None, 0);
        for &number in items {
            let learn = || queued(hashes, *detail, space.state(row).message_of(number));
            let (at, Queued { queue, unless_leading }) = known(&mut self.items, number, learn);
            ahead = if last.replace(queue) == Some(queue) { ahead + 1 } else { 0 };
            let other = unless_leading.filter(|it| nodes[usize::from(it.0)].leader.is_none());
            hashes.add_to(&mut sums, other.map_or(at, |it| it.1), ahead);
        }
        let budgets = Budgets::in_state(words);
        let leader = nodes[usize::from(CONTROLLER)].leader;
        // Once no further election can happen, the order in which elections prefer brokers does not
        // matter.
        if leader.is_some_and(|n| nodes[usize::from(n)].is_up) && !may_depose(budgets) {
            tag.orders = hashes.renamings;
        }
        let at = self.tag(tag);
        self.hashes.add_to(&mut sums, at, 0);
        // Sum in 128 bits, because adding equal hashes would shift bits out of a 64-bit sum.
        let all: u128 = sums.iter().map(|sum| u128::from(mix(*sum))).sum();
        let words = budgets.words();
        mix(all as u64 ^ of_words(&words, space.seed() ^ (all >> 64) as u64))
    }

    fn tag(&mut self, tag: Tag) -> u32 {
        let hashes = &mut self.hashes;
        *self.tags.entry(tag.word()).or_insert_with(|| {
            let at = hashes.add(|traits| traits.names(tag.turn));
            for (hash, by) in hashes.all[at as usize..].iter_mut().zip(hashes.renamings.iter()) {
                *hash = mix(*hash ^ u64::from(tag.orders.renamed(by).0));
            }
            at
        })
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn standing(me: Node, node: &NodeState) -> Standing {
    match node {
        NodeState::Controller(it) => Standing { leader: it.image.leader, is_up: true },
        NodeState::Broker(it) => Standing {
            leader: it.leads().map(|_| me),
            is_up: it.life == klog_terms::ProcessState::Up,
        },
        NodeState::Client(_) => Standing::default(),
        _ => unreachable!("a new variant needs an arm here"),
    }
}

fn queued(hashes: &mut Hashes, detail: Detail, item: &QueueItem) -> (u32, Queued) {
    let unless_leading = match *item {
        QueueItem::Applied(n, last) if detail == Detail::Loss => {
            let bare = QueueItem::Applied(n, LastImage { partition_epoch: 0, ..last });
            Some((n, hashes.add(|it| it.item(&bare))))
        }
        _ => None,
    };
    (hashes.add(|it| it.item(item)), Queued { queue: item.queue(), unless_leading })
}
