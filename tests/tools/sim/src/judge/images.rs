//! Stores and searches the metadata images that the controller has published for a partition.
//!
//! The judge uses the searches to check that a broker's action, such as the deletion of a log, is
//! justified by some image that the broker can have seen.

use std::hash::{Hash, Hasher as _};

use klog::controller::Reassignment;
use klog::replica::io::{Checks, MetadataImage};
use klog::types::{BrokerId, Epoch};
use xxhash_rust::xxh3::Xxh3Default;

use super::history::History;

/// The published images, oldest first. The methods identify an image by its position here.
#[derive(Default)]
pub struct Images(Vec<Published>);

/// The part of the model's image that a broker's image does not include.
#[derive(Clone, Default)]
pub struct Extras {
    pub in_progress: Reassignment,
    /// Whether rules J11, J12 and T11 apply, as they do from metadata version 3 on.
    pub is_safeguarded: bool,
    pub had_unclean_election: bool,
    /// What the metadata says of the partition's past. It is `None` unless the replicas check each
    /// other.
    pub history: Option<History>,
}

struct Published {
    /// The hash of the whole image, by which `Images::find` recognizes it.
    digest: u64,
    leader_epoch: Epoch,
    replicas: Box<[BrokerId]>,
    extras: Extras,
    /// The replicas outside the ISR and ELR, if the partition has a leader.
    catching_up: Box<[BrokerId]>,
}

pub fn digest(value: &impl Hash) -> u64 {
    let mut hasher = Xxh3Default::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Images {
    pub fn publish(&mut self, image: &MetadataImage, extras: &Extras) {
        let partition = &image.partition;
        let is_catching_up = |id: &BrokerId| {
            partition.leader.is_some() && !partition.isr.contains(id) && !partition.elr.contains(id)
        };
        self.0.push(Published {
            digest: digest(image),
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.as_slice().into(),
            extras: extras.clone(),
            catching_up: partition.replicas.iter().copied().filter(is_catching_up).collect(),
        });
    }

    /// Finds the first position at or after `from` at which this image was published, and gave
    /// `broker` the checks that it has received.
    ///
    /// [`Checks`] are facts about the partition's past, against which a replica checks its leader.
    /// They come with an image but are not part of it, and differ by broker. They are `None` if the
    /// replicas do not check each other.
    pub fn find(
        &self,
        from: usize,
        image: &MetadataImage,
        broker: BrokerId,
        received_checks: Option<Checks>,
    ) -> Option<usize> {
        let wanted_digest = digest(image);
        let checks_of = |history: History| history.checks_of(broker, &image.partition);
        self.first(from, |published| {
            published.digest == wanted_digest
                && published.extras.history.map(checks_of) == received_checks
        })
    }

    pub fn extras(&self, position: usize) -> &Extras {
        &self.0[position].extras
    }

    /// Finds the first image at or after `from` that assigns a replica to this broker.
    pub fn first_assigning(&self, from: usize, broker: BrokerId) -> Option<usize> {
        self.first(from, |image| image.replicas.contains(&broker))
    }

    /// Finds the first image at or after `from` that assigns no replica to this broker (rule J9).
    pub fn first_dropping(&self, from: usize, broker: BrokerId) -> Option<usize> {
        self.first(from, |image| !image.replicas.contains(&broker))
    }

    /// Finds the first image at or after `from` that does not rely on this broker's log, so that
    /// the broker may delete it. All of these must hold:
    /// - The partition has a leader, and the broker is outside the ISR and ELR.
    /// - A reassignment is adding the broker, or its log `is_outdated`.
    /// - The broker is not leading or following in the image's leader epoch. `role_epoch` is the
    ///   epoch in which it does, or `None` if it is down or has no such role.
    pub fn first_not_relying_on(
        &self,
        from: usize,
        broker: BrokerId,
        role_epoch: Option<Epoch>,
        is_outdated: bool,
    ) -> Option<usize> {
        self.first(from, |image| {
            image.catching_up.contains(&broker)
                && (is_outdated || image.extras.in_progress.adding.contains(&broker))
                && Some(image.leader_epoch) != role_epoch
        })
    }

    /// Finds the first image at or after `from` that has a leader, and has this broker outside the
    /// ISR and ELR.
    pub fn first_catching_up(&self, from: usize, broker: BrokerId) -> Option<usize> {
        self.first(from, |image| image.catching_up.contains(&broker))
    }

    fn first(&self, from: usize, is_wanted: impl Fn(&Published) -> bool) -> Option<usize> {
        self.0[from..].iter().position(is_wanted).map(|skipped| from + skipped)
    }
}
