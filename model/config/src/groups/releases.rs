//! Makes the settings of a partition what its release of Kafka does with them.

use std::fmt::Write as _;

use klog_model::fault::Fault;
use klog_trace::Acks;

use super::{Condition, Group, Resolver};
use crate::evidence::Fact;
use crate::outage::Kind;
use crate::release::Release;
use crate::settings::{Key, Settings, has_elr};
use crate::sources::Partition;
use crate::versions::{self, Mode, Pin};

impl Resolver<'_> {
    /// Decides whether the ELR is on.
    pub(super) fn fit_elr(
        &mut self,
        Group { settings, places, .. }: &mut Group,
        partition: Option<&Partition>,
    ) -> Result<(), String> {
        let Release { protocol, name, .. } = &self.release;
        // A setting has a place only if a file or a flag gives it. An ELR that the release lacks is
        // an error, unless a partition lists one. Then the release is more likely to be wrong.
        match places.get(Key::Elr.name()) {
            Some(place) if settings.elr && !has_elr(protocol) => {
                let conflict = format!("{place}: the release {name} has no ELR");
                if !self.sources.shows_elr || self.flags.values.contains_key(&Key::Elr) {
                    return Err(format!("{conflict}; use --elr 0"));
                }
                self.warnings.insert(format!("{conflict}, so it counts as off; check the release"));
                settings.elr = false;
            }
            Some(_) => {}
            None => {
                settings.elr = self.release.has_elr_by_default();
                if let Some(listed) = partition.filter(|listed| !listed.has_elr_column)
                    && self.release.place.is_none()
                {
                    let file = listed.place.rsplit_once(": ").map_or("", |(file, _line)| file);
                    let why = "it has no `Elr:`, which Kafka prints since 3.8; use a newer tool";
                    self.doubts.insert((Fact::Release, format!("{file}: {why}")));
                }
            }
        }
        Ok(())
    }

    /// Caps the min ISR at the number of replicas, as Kafka does since 3.7. Returns the outage of
    /// an older release, which rejects every acks=all produce.
    pub(super) fn cap_min_isr(&self, group: &mut Group) -> Result<Option<Kind>, String> {
        let Settings { min_isr, replicas, acks, .. } = group.settings;
        if min_isr <= replicas {
            return Ok(None);
        }
        group.settings.min_isr = replicas;

        let place = group.places.entry(Key::MinIsr.name()).or_default();
        let is_before_3_7 = self.release.protocol.faults.contains(&Fault::HwUnderMinIsr);
        if !is_before_3_7 || acks != Acks::All {
            place.push_str("; capped at the number of replicas");
            return Ok(None);
        }
        if self.flags.protocol.is_some() && !self.sources.has_files && !self.has_many_topics {
            return Err(format!(
                "{place}: min.insync.replicas exceeds the replicas, so releases before 3.7 reject \
                 every acks=all produce; lower it"
            ));
        }

        let _ = write!(place, " has {min_isr}, which exceeds the replicas");
        group.condition = Condition::RejectsProduces;
        Ok(Some(Kind::MinIsrAboveReplicas { min_isr, replicas }))
    }

    /// Adds the faults that the group has because of a pinned version, or because of ZooKeeper.
    pub(super) fn apply_versions(&mut self, group: &mut Group, topic: Option<&str>) {
        let Release { protocol, mode, version, .. } = &self.release;
        // klog has none of Kafka's version settings.
        if protocol.is_correct() {
            return;
        }

        let is_new = |fault: Fault| !protocol.faults.contains(&fault);
        let matters = |pin: &&Pin| pin.faults().any(is_new) || pin.forbids_elr();
        let pins = self.sources.versions.in_effect(topic, *mode, *version, &mut self.doubts);
        group.pins = pins.into_iter().filter(matters).cloned().collect();
        group.places.extend(group.pins.iter().map(|pin| (pin.name, pin.stated.place.clone())));

        let pinned_faults = versions::faults(&group.pins);
        group.faults.extend(pinned_faults.into_iter().filter(|fault| is_new(*fault)));
        // The broker epochs of KIP-903 came only to KRaft.
        if *mode == Mode::ZooKeeper && is_new(Fault::StaleBrokerEpochRejoins) {
            group.faults.push(Fault::StaleBrokerEpochRejoins);
        }
        group.faults.sort_unstable();
        group.faults.dedup();
    }

    /// Warns of the settings that this release ignores, and leaves them out.
    pub(super) fn drop_ignored(&mut self, Group { settings, places, .. }: &mut Group) {
        if let Some(place) = &self.sources.static_elr
            && !settings.elr
        {
            self.warnings.insert(format!(
                "{place} is ignored; only kafka-features turns the ELR on, from Kafka 4.0 on"
            ));
        }

        if settings.unclean
            && self.release.mode == Mode::Kraft
            && self.release.kraft_ignores_unclean()
        {
            settings.unclean = false;
            let place = places.entry(Key::Unclean.name()).or_default();
            self.warnings.insert(format!(
                "{place}: KRaft ignores unclean.leader.election.enable before Kafka 3.9; set it to \
                 false before you upgrade"
            ));
            place.push_str(" has true, which is ignored");
        }
    }
}
