//! The images that a partition's controller has published, and what each lets a broker do.

use std::hash::{Hash, Hasher as _};

use klog::controller::Reassignment;
use klog::replica::io::MetadataImage;
use klog::types::{BrokerId, Epoch};
use xxhash_rust::xxh3::Xxh3Default;

/// Oldest first.
#[derive(Default)]
pub struct Images(Vec<Published>);

struct Published {
    digest: u64,
    leader_epoch: Epoch,
    replicas: Box<[BrokerId]>,
    /// A broker's image does not say this.
    in_progress: Reassignment,
    /// The replicas that a leader is yet to find in sync for the first time, or again.
    catching_up: Box<[BrokerId]>,
}

pub fn digest(value: &impl Hash) -> u64 {
    let mut hasher = Xxh3Default::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Images {
    pub fn publish(&mut self, image: &MetadataImage, in_progress: &Reassignment) {
        let it = &image.partition;
        let is_behind =
            |id: &BrokerId| it.leader.is_some() && !it.isr.contains(id) && !it.elr.contains(id);
        self.0.push(Published {
            digest: digest(image),
            leader_epoch: it.leader_epoch,
            replicas: it.replicas.as_slice().into(),
            in_progress: in_progress.clone(),
            catching_up: it.replicas.iter().copied().filter(is_behind).collect(),
        });
    }

    /// The first place, from `from` on, that has this image.
    pub fn find(&self, from: usize, image: &MetadataImage) -> Option<usize> {
        let wanted = digest(image);
        self.first(from, |it| it.digest == wanted)
    }

    pub fn in_progress(&self, at: usize) -> &Reassignment {
        &self.0[at].in_progress
    }

    /// The first place, from `from` on, whose image gives this broker a replica.
    pub fn assigning(&self, from: usize, broker: BrokerId) -> Option<usize> {
        self.first(from, |it| it.replicas.contains(&broker))
    }

    /// J9: the first place, from `from` on, whose image gives this broker no replica.
    pub fn dropping(&self, from: usize, broker: BrokerId) -> Option<usize> {
        self.first(from, |it| !it.replicas.contains(&broker))
    }

    /// The first place, from `from` on, at which nothing counts on this broker's log: it is being
    /// added, is in neither ISR nor ELR, and the leader's epoch is not the one that it `acts_in`.
    pub fn sparing(&self, from: usize, broker: BrokerId, acts_in: Option<Epoch>) -> Option<usize> {
        self.first(from, |it| {
            it.catching_up.contains(&broker)
                && it.in_progress.adding.contains(&broker)
                && Some(it.leader_epoch) != acts_in
        })
    }

    /// The first place, from `from` on, at which another leads and it is in neither ISR nor ELR.
    pub fn catching_up(&self, from: usize, broker: BrokerId) -> Option<usize> {
        self.first(from, |it| it.catching_up.contains(&broker))
    }

    fn first(&self, from: usize, is_it: impl Fn(&Published) -> bool) -> Option<usize> {
        self.0[from..].iter().position(is_it).map(|skipped| from + skipped)
    }
}
