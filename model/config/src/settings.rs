//! The settings that determine whether a partition can lose records, with their names and values.

use std::fmt;

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_settings::Secret;
use klog_trace::Acks;
use serde::{Serialize, Serializer};

use super::quoting::quoted_flag;

pub const MAX_REPLICAS: u8 = 5;

pub type Racks = [u8; MAX_REPLICAS as usize];

pub const RACKS: &str = "racks";
pub const OUT_OF_SYNC: &str = "out-of-sync";
pub const STORAGE: &str = "storage";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Settings {
    pub replicas: u8,
    pub min_isr: u8,
    pub acks: Acks,
    pub unclean: bool,
    pub elr: bool,
    /// Whether every append is flushed immediately, so that a power loss is no worse than a crash.
    pub flushes: bool,
    /// Whether a broker that is shut down comes back with an empty disk, as a replaced pod can.
    pub ephemeral: bool,
    /// The zone of each replica, the leader first, numbered from 1 by first appearance. All are 0
    /// if no zones are known.
    #[serde(serialize_with = "serialize_racks")]
    pub racks: Racks,
    /// A bit set in which `1 << n` means that replica `n` is out of the ISR. Replicas are counted
    /// from 1, and replica 1 is the leader.
    #[serde(serialize_with = "serialize_out_of_sync")]
    pub out_of_sync: u8,
}

/// Whether a protocol has eligible leader replicas (KIP-966).
pub fn has_elr(protocol: &Protocol) -> bool {
    !protocol.faults.contains(&Fault::LastReplicaStanding)
}

fn zone_letters(racks: &[u8]) -> impl Iterator<Item = char> {
    racks.iter().filter(|zone| **zone > 0).map(|zone| char::from(b'a' + zone - 1))
}

/// Returns the replicas in a bit mask.
pub(super) fn members(set: u8) -> impl Iterator<Item = u8> {
    (1..=MAX_REPLICAS).filter(move |replica| set & (1 << replica) != 0)
}

/// The inverse of [`members`].
pub(super) fn bit_mask(replicas: impl Iterator<Item = u8>) -> u8 {
    replicas.fold(0, |set, replica| set | (1 << replica))
}

fn serialize_racks<S: Serializer>(racks: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(zone_letters(racks))
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn serialize_out_of_sync<S: Serializer>(set: &u8, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(members(*set))
}

/// Whether a setting or a variable with this name gives a producer's `acks`.
pub fn is_acks(name: &str) -> bool {
    Key::of(name).is_some_and(|(key, _)| key == Key::Acks)
}

/// Numbers the zones of at most [`MAX_REPLICAS`] replicas from 1, by first appearance.
pub fn numbered<T: PartialEq>(zones: &[T]) -> Racks {
    let mut racks = [0; MAX_REPLICAS as usize];
    let mut zones_seen = 0;
    for (index, zone) in zones.iter().enumerate() {
        if let Some(earlier) = zones[..index].iter().position(|other| other == zone) {
            racks[index] = racks[earlier];
        } else {
            zones_seen += 1;
            racks[index] = zones_seen;
        }
    }
    racks
}

/// One of the six settings that every partition has, such as the min ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Replicas,
    MinIsr,
    Acks,
    Unclean,
    Elr,
    Flush,
}

/// The names of each setting. The first name takes precedence over the others.
const KEYS: [(Key, &[&str]); 6] = [
    (Key::Replicas, &["replication.factor", "default.replication.factor", "replicas"]),
    (Key::MinIsr, &["min.insync.replicas"]),
    (
        Key::Acks,
        &[
            "acks",
            "producer.acks",
            "producer.override.acks",
            "connect.producer.acks",
            "spring.kafka.producer.acks",
            "spring.kafka.producer.properties.acks",
            "spring.kafka.properties.acks",
            "request.required.acks",
        ],
    ),
    (Key::Unclean, &["unclean.leader.election.enable"]),
    (Key::Elr, &["eligible.leader.replicas.version", "eligible.leader.replicas.enable"]),
    (Key::Flush, &["flush.messages", "log.flush.interval.messages"]),
];

impl Key {
    pub fn all() -> [Self; 6] {
        KEYS.map(|(key, _)| key)
    }

    fn names(self) -> &'static [&'static str] {
        let (_, names) = KEYS[self as usize];
        names
    }

    pub fn name(self) -> &'static str {
        self.names()[0]
    }

    /// Returns the setting's name in a broker's configuration.
    pub fn broker_name(self) -> &'static str {
        match self {
            Self::Replicas | Self::Flush => self.names()[1],
            _ => self.name(),
        }
    }

    /// Looks up a setting by any of its names, or by a variable such as
    /// `KAFKA_MIN_INSYNC_REPLICAS`. The flag is true if `typed` is the primary name of the setting.
    pub fn of(typed: &str) -> Option<(Self, bool)> {
        let typed = letters(typed);
        let is_typed = |name: &&str| name.bytes().filter(|byte| *byte != b'.').eq(typed.bytes());

        KEYS.iter().find_map(|(key, names)| {
            let index = names.iter().position(is_typed)?;
            Some((*key, index == 0))
        })
    }

    /// Returns the setting name that differs from `typed` by one typo.
    pub fn nearly(typed: &str) -> Option<&'static str> {
        let typed = letters(typed);
        let mut names = Self::all().into_iter().flat_map(|key| [key.name(), key.broker_name()]);
        names.find(|name| {
            let name = name.replace('.', "");
            name.len().abs_diff(typed.len()) <= 1 && strsim::osa_distance(&name, &typed) == 1
        })
    }
}

/// Normalizes a setting's name: lower case, no punctuation, and no `KAFKA_` or `KAFKA_CFG_` prefix.
pub(super) fn letters(name: &str) -> String {
    let mut name = name.to_ascii_lowercase();
    name.retain(|c| !matches!(c, '.' | '_' | '-' | '"'));
    name.trim_start_matches("kafkacfg").trim_start_matches("kafka").to_owned()
}

impl Settings {
    /// Three replicas, and otherwise the defaults of a new Kafka 4.4 cluster.
    pub const DEFAULT: Self = Self {
        replicas: 3,
        min_isr: 1,
        acks: Acks::All,
        unclean: false,
        elr: true,
        flushes: false,
        ephemeral: false,
        racks: [0; MAX_REPLICAS as usize],
        out_of_sync: 0,
    };

    /// Parses and sets one value. The error lists the valid values.
    pub fn set(&mut self, key: Key, typed: &str) -> Result<(), String> {
        let value = typed.trim().trim_matches(['"', '\'', ',']).to_lowercase();
        let wrong = |expected: &str| match Secret::from(value.as_str()).harmless() {
            Some(harmless) => format!("{} is `{harmless}`; expected {expected}", key.name()),
            None => format!("{} is not valid; expected {expected}", key.name()),
        };
        let count = || {
            let count = value.parse().ok().filter(|n| (1..=MAX_REPLICAS).contains(n));
            count.ok_or_else(|| wrong(&format!("1 to {MAX_REPLICAS}")))
        };
        let switch = || match value.as_str() {
            "true" | "on" | "yes" | "1" | "allowed" => Ok(true),
            "false" | "off" | "no" | "0" | "forbidden" => Ok(false),
            _ => Err(wrong("true or false")),
        };

        match (key, value.as_str()) {
            (Key::Replicas, _) => self.replicas = count()?,
            (Key::MinIsr, _) => self.min_isr = count()?,
            (Key::Acks, "all" | "-1") => self.acks = Acks::All,
            (Key::Acks, "1") => self.acks = Acks::Leader,
            (Key::Acks, "0") => self.acks = Acks::None,
            (Key::Acks, _) => return Err(wrong("all, -1, 1 or 0")),
            (Key::Unclean, _) => self.unclean = switch()?,
            (Key::Elr, _) => self.elr = switch()?,
            (Key::Flush, "none") => self.flushes = false,
            (Key::Flush, number) => {
                let number = number.replace('_', "").parse::<u64>().ok().filter(|n| *n > 0);
                self.flushes = number.ok_or_else(|| wrong("1 or more"))? == 1;
            }
        }
        Ok(())
    }

    /// Ranks a value; higher is safer.
    pub fn safety(self, key: Key) -> u8 {
        match key {
            Key::Replicas => self.replicas,
            Key::MinIsr => self.min_isr,
            Key::Acks => match self.acks {
                Acks::None => 0,
                Acks::Leader => 1,
                Acks::All => 2,
            },
            Key::Unclean => (!self.unclean).into(),
            Key::Elr => self.elr.into(),
            Key::Flush => self.flushes.into(),
        }
    }

    /// Sets the zones from a list such as `a,a,b,b`, which has one name for each replica.
    pub fn set_racks(&mut self, typed: &str) -> Result<(), String> {
        let zones: Vec<&str> = typed.split(',').map(str::trim).collect();
        let is_name = |zone: &&str| !zone.is_empty() && !zone.contains([' ', ';']);
        let is_count = typed.trim().parse::<u8>().is_ok_and(|count| count > 1);
        if is_count || zones.len() > MAX_REPLICAS.into() || !zones.iter().all(is_name) {
            return Err(format!(
                "racks is `{}`; expected the zones of 1 to {MAX_REPLICAS} replicas, as in a,a,b,b",
                quoted_flag(typed)
            ));
        }
        if zones.len() != usize::from(self.replicas) {
            return Err(format!(
                "racks is `{}`, but replication.factor is {}; name one zone for each replica",
                quoted_flag(typed),
                self.replicas
            ));
        }

        self.racks = numbered(&zones);
        Ok(())
    }

    /// Sets the replicas that are out of sync from a list such as `2,3`, or from `none`.
    pub fn set_out_of_sync(&mut self, typed: &str) -> Result<(), String> {
        let expected = match self.replicas {
            1 => "none".to_owned(),
            2 => "none or 2".to_owned(),
            last => format!("none, or replicas from 2 to {last} as in 2,3"),
        };
        let wrong = || {
            format!(
                "out-of-sync is `{}`; replica 1 leads, so expected {expected}",
                quoted_flag(typed)
            )
        };

        self.out_of_sync = 0;
        if typed.trim().eq_ignore_ascii_case("none") {
            return Ok(());
        }
        for item in typed.split(',') {
            match item.trim().parse::<u8>() {
                Ok(replica) if (2..=self.replicas).contains(&replica) => {
                    self.out_of_sync |= 1 << replica;
                }
                _ => return Err(wrong()),
            }
        }
        Ok(())
    }

    pub fn set_storage(&mut self, typed: &str) -> Result<(), String> {
        self.ephemeral = match typed.trim().to_lowercase().as_str() {
            "ephemeral" => true,
            "persistent" => false,
            _ => {
                return Err(format!(
                    "storage is `{}`; expected persistent or ephemeral",
                    quoted_flag(typed)
                ));
            }
        };
        Ok(())
    }

    /// Returns the zones with further replicas, each in the smallest of at least three zones.
    pub(super) fn racks_for(self, replicas: u8) -> Racks {
        let mut racks = self.racks;
        let zones = racks.into_iter().max().unwrap_or(0);
        if zones == 0 {
            return racks;
        }

        for index in self.replicas..replicas {
            let size = |zone: &u8| racks.into_iter().filter(|other| other == zone).count();
            racks[usize::from(index)] = (1..=zones.max(3)).min_by_key(size).unwrap_or(1);
        }
        racks
    }

    /// Spreads the replicas over three zones, if they are known to be in fewer.
    pub(super) fn spread(self) -> Self {
        if self.racks.contains(&3) {
            return self;
        }

        let mut racks = self.racks;
        for (index, zone) in racks.iter_mut().enumerate() {
            if *zone != 0 {
                *zone = index as u8 % 3 + 1;
            }
        }
        Self { racks, ..self }
    }

    /// Returns each value that differs from `old`, as in `acks=all`.
    pub(super) fn changes_from(self, old: Self) -> Vec<String> {
        let keys = Key::all().into_iter().filter(|key| self.show(*key) != old.show(*key));
        let mut changes: Vec<_> = keys.map(|key| self.show(key)).collect();

        if self.racks != old.racks {
            changes.push(format!("{RACKS}={}", self.racks_value()));
        }
        if self.out_of_sync != old.out_of_sync {
            changes.push(format!("{OUT_OF_SYNC}=none"));
        }
        if self.ephemeral != old.ephemeral {
            changes.push(format!("{STORAGE}=persistent"));
        }
        changes
    }

    /// Returns a normal form that ignores the order of followers and the names of zones.
    #[must_use]
    pub fn canonical(mut self) -> Self {
        #[derive(Clone, Copy)]
        struct Replica {
            zone: u8,
            is_out_of_sync: bool,
        }

        let is_out_of_sync = |number: u8| self.out_of_sync & (1 << number) != 0;
        let replicas: Vec<_> = (1..=self.replicas)
            .zip(self.racks)
            .map(|(number, zone)| Replica { zone, is_out_of_sync: is_out_of_sync(number) })
            .collect();

        // The leader stays first, and its zone follows. The other zones are ordered by what they
        // contain. Their numbers only keep the replicas of each zone together.
        let leader_zone = self.racks[0];
        let mut sorted = replicas.clone();
        sorted[1..].sort_by_key(|&Replica { zone, is_out_of_sync }| {
            let peers = || replicas.iter().filter(|peer| peer.zone == zone);
            let lagging_peers = peers().filter(|peer| peer.is_out_of_sync).count();
            (zone != leader_zone, peers().count(), lagging_peers, zone, is_out_of_sync)
        });

        let out_of_sync = (1..).zip(&sorted).filter(|(_, replica)| replica.is_out_of_sync);
        self.out_of_sync = bit_mask(out_of_sync.map(|(number, _)| number));
        if leader_zone != 0 {
            let zones: Vec<_> = sorted.iter().map(|replica| replica.zone).collect();
            self.racks = numbered(&zones);
        }
        self
    }

    /// Formats the zones for [`Self::set_racks`]. The result is empty if no zones are known.
    pub fn racks_value(self) -> String {
        zone_letters(&self.racks).map(String::from).collect::<Vec<_>>().join(",")
    }

    /// Formats the replicas for [`Self::set_out_of_sync`]. The result is empty if all are in sync.
    pub fn out_of_sync_value(self) -> String {
        members(self.out_of_sync).map(|replica| replica.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Formats any zones, out-of-sync replicas and ephemeral storage, as in `racks=a,a,b`.
    pub fn show_placement(self) -> impl Iterator<Item = String> {
        let storage = if self.ephemeral { "ephemeral" } else { "" }.to_owned();
        let lists = [
            (RACKS, self.racks_value()),
            (OUT_OF_SYNC, self.out_of_sync_value()),
            (STORAGE, storage),
        ];
        let given = lists.into_iter().filter(|(_, list)| !list.is_empty());
        given.map(|(name, list)| format!("{name}={list}"))
    }

    /// Formats a value so that [`Self::set`] accepts it.
    pub fn value(self, key: Key) -> String {
        match key {
            Key::Replicas => self.replicas.to_string(),
            Key::MinIsr => self.min_isr.to_string(),
            Key::Acks => self.acks.as_str().to_owned(),
            Key::Unclean => self.unclean.to_string(),
            Key::Elr => u8::from(self.elr).to_string(),
            Key::Flush => if self.flushes { "1" } else { "none" }.to_owned(),
        }
    }

    /// Formats a setting for display, as in `acks=all`.
    pub fn show(self, key: Key) -> String {
        match key {
            Key::Flush if !self.flushes => format!("{}>1", key.name()),
            _ => format!("{}={}", key.name(), self.value(key)),
        }
    }
}

/// Shows the replication factor, the min ISR, `acks`, and every other setting that is not the
/// default.
impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_shown =
            |key: &Key| *key <= Key::Acks || self.value(*key) != Self::DEFAULT.value(*key);
        let shown: Vec<_> = Key::all()
            .into_iter()
            .filter(is_shown)
            .map(|key| self.show(key))
            .chain(self.show_placement())
            .collect();
        f.write_str(&shown.join(", "))
    }
}
