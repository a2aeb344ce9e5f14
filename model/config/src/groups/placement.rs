//! Decides in which zones the replicas of a partition are, and which of them are out of sync.

use std::collections::BTreeMap;

use super::{Condition, Group, Resolver};
use crate::evidence::Fact;
use crate::settings::{Key, OUT_OF_SYNC, RACKS, Racks, bit_mask, numbered};
use crate::sources::{Partition, Sources, Stated, Zones};

/// Returns the racks of the brokers in each zone, if every broker has one. The largest zone is
/// first, because the worst case is a leader with which most followers fail.
pub(super) fn zones(sources: &Sources) -> Option<Vec<Vec<&Stated>>> {
    let mut by_zone = BTreeMap::<_, Vec<&Stated>>::new();
    for rack in sources.racks.values() {
        by_zone.entry(&rack.value).or_default().push(rack);
    }

    let mut zones: Vec<_> = by_zone.into_values().collect();
    zones.sort_by_key(|zone| std::cmp::Reverse(zone.len()));
    (sources.racks.len() >= sources.brokers().count()).then_some(zones)
}

/// Returns the zone of each replica, by its index, if the zones have these numbers of brokers.
/// Kafka uses every zone before it places a second replica in any.
fn spread(sizes: &[usize], replicas: usize) -> Vec<usize> {
    let with_more_than = |used| (0..sizes.len()).filter(move |zone| sizes[*zone] > used);
    let mut zones: Vec<usize> = (0..replicas).flat_map(with_more_than).take(replicas).collect();

    // A broker that has yet to be added may get a zone of its own.
    zones.extend((sizes.len()..).take(replicas - zones.len()));
    zones.sort_unstable();
    zones
}

impl Resolver<'_> {
    /// Sets the zone of each replica, and which of them are out of sync.
    pub(super) fn place_replicas(
        &mut self,
        group: &mut Group,
        partition: Option<&Partition>,
    ) -> Result<(), String> {
        if partition.is_none() {
            self.count_brokers(group);
        }
        self.set_racks(group, partition)?;

        if let Some(typed) = self.flags.out_of_sync {
            group.settings.set_out_of_sync(typed)?;
            group.places.insert(OUT_OF_SYNC, self.flags.place.to_owned());
        } else if let Some(partition) = partition {
            let out_of_sync = (1..).zip(&partition.replicas).filter(|(_, (_, in_sync))| !in_sync);
            group.settings.out_of_sync = bit_mask(out_of_sync.map(|(replica, _)| replica));
            group.places.insert(OUT_OF_SYNC, partition.place.clone());

            // `candidates` counts the ISR and the ELR together. An ELR that is in use takes in the
            // replicas that leave an ISR below the min ISR. So if both together are smaller, this
            // partition cannot rely on it.
            let lacks_elr =
                partition.candidates.is_some_and(|count| count < group.settings.min_isr.into());
            if lacks_elr && group.settings.elr && !self.flags.values.contains_key(&Key::Elr) {
                group.settings.elr = false;
                group.shows_elr = self.sources.shows_elr;
                let why = "it counts as off, because ISR and ELR are below the min ISR";
                group.places.insert(Key::Elr.name(), format!("{}; {why}", partition.place));
            }
            if partition.successor.is_some() && group.condition == Condition::Online {
                group.condition = Condition::Leaderless;
            }
        }
        Ok(())
    }

    /// Marks the group if the files have fewer brokers than it has replicas.
    fn count_brokers(&self, group: &mut Group) {
        let Some((brokers, _)) = self.evidence.brokers else { return };
        if brokers < group.settings.replicas.into() && !group.unknown.contains(&Key::Replicas) {
            group.condition = group.condition.min(Condition::TooFewBrokers);
        }
    }

    /// Sets the zone of each replica from `--racks`, or else from the brokers' `broker.rack`.
    fn set_racks(
        &mut self,
        group: &mut Group,
        partition: Option<&Partition>,
    ) -> Result<(), String> {
        if let Some(typed) = self.flags.racks {
            let place = &group.places[Key::Replicas.name()];
            group.settings.set_racks(typed).map_err(|error| format!("{place}: {error}"))?;
            let mut place = self.flags.place.to_owned();
            if typed != group.settings.racks_value() {
                place += "; zones are renamed a, b, … in order";
            }
            group.places.insert(RACKS, place);
            return Ok(());
        }

        let replicas = usize::from(group.settings.replicas);
        let Some(first) = self.sources.racks.values().next() else {
            self.set_racks_of_service(group);
            return Ok(());
        };
        match self.racks(replicas, partition) {
            Ok(racks) => {
                group.settings.racks = racks;
                group.places.insert(RACKS, format!("{}, and each other broker.rack", first.place));
            }
            Err(why) => {
                self.doubts.insert((Fact::Zones, why));
            }
        }
        Ok(())
    }

    /// Sets the zones of a cluster whose files do not say which broker is in which.
    fn set_racks_of_service(&mut self, group: &mut Group) {
        let replicas = usize::from(group.settings.replicas);
        match &self.sources.zones {
            Some(Zones { count: Some(count), place }) if replicas > *count => {
                group.settings.racks = numbered(&spread(&vec![replicas; *count], replicas));
                group.places.insert(RACKS, place.clone());
            }
            Some(Zones { count: None, .. }) => {
                let condition = "each replica is in a zone of its own";
                self.evidence.conditions.insert(condition.to_owned());
            }
            // If each replica has its own zone, the failure of a zone is that of a broker.
            _ => {}
        }
    }

    /// Returns the zone of each replica, or the reason why the racks in the files cannot be used.
    fn racks(&self, replicas: usize, partition: Option<&Partition>) -> Result<Racks, String> {
        let racks = &self.sources.racks;
        if let Some(partition) = partition {
            let rack_of = |(id, _): &(u32, bool)| match racks.get(id) {
                Some(rack) => Ok(&rack.value),
                None => Err(format!("no file has the rack of broker {id}; add its settings")),
            };
            let zones: Result<Vec<_>, _> = partition.replicas.iter().map(rack_of).collect();
            return Ok(numbered(&zones?));
        }

        let Some(zones) = &self.zones else {
            return Err("only some brokers have a broker.rack; give one to each".to_owned());
        };
        let sizes: Vec<usize> = zones.iter().take(replicas).map(Vec::len).collect();
        Ok(numbered(&spread(&sizes, replicas)))
    }
}
