//! Encodes settings and a set of failures as a scenario name, for the Explorer's links.
//!
//! A name begins with the values of the replication factor, the min ISR, `acks`, unclean elections,
//! the ELR and `flush.messages`, in that order.

use super::DEFAULT_FAILURES;
use super::failures::Failures;
use super::settings::{Key, Settings};

/// The prefix of every [`scenario_name`].
pub const PREFIX: &str = "config.";

const RACKS: &str = "racks-";
const OUT_OF_SYNC: &str = "out-";
const EPHEMERAL: &str = "ephemeral";

/// Returns a name such as `config.3.2.all.false.1.none.2-crashes`. Zones and out-of-sync replicas
/// precede the failures, as in `racks-a-a-b.out-3.crash`.
pub fn scenario_name(settings: Settings, failures: &Failures) -> String {
    let mut parts = Key::all().map(|key| settings.value(key)).to_vec();
    let lists = [(RACKS, settings.racks_value()), (OUT_OF_SYNC, settings.out_of_sync_value())];
    for (label, list) in lists {
        if !list.is_empty() {
            parts.push(format!("{label}{}", list.replace(',', "-")));
        }
    }
    if settings.ephemeral {
        parts.push(EPHEMERAL.to_owned());
    }

    format!("{PREFIX}{}.{}", parts.join("."), failures.slug())
}

/// The inverse of [`scenario_name`].
pub fn scenario(name: &str) -> Option<(Settings, Failures)> {
    let (parts, slug) = name.strip_prefix(PREFIX)?.rsplit_once('.')?;

    let mut parts = parts.split('.');
    let mut settings = Settings::DEFAULT;
    for key in Key::all() {
        settings.set(key, parts.next()?).ok()?;
    }
    for part in parts {
        if part == EPHEMERAL {
            settings.ephemeral = true;
        } else if let Some(racks) = part.strip_prefix(RACKS) {
            settings.set_racks(&racks.replace('-', ",")).ok()?;
        } else {
            let replicas = part.strip_prefix(OUT_OF_SYNC)?;
            settings.set_out_of_sync(&replicas.replace('-', ",")).ok()?;
        }
    }
    if settings.min_isr > settings.replicas {
        return None;
    }

    // A slug is not parsed. Find the set that has it among all that an analysis may try.
    let largest = DEFAULT_FAILURES.max(settings.replicas).into();
    let mut sets = (1..=largest).flat_map(|size| Failures::all(size, settings));
    Some((settings, sets.find(|set| set.slug() == slug)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_carries_zones_and_replicas_out_of_sync_only_if_there_are_any() {
        // Zones are numbered from 1, and 0 means none. `1 << n` stands for replica `n`.
        for (name, racks, out_of_sync) in [
            ("config.3.2.all.false.1.none.2-crashes", [0; 5], 0),
            (
                "config.4.2.all.false.1.none.racks-a-a-b-b.out-2-4.crash",
                [1, 1, 2, 2, 0],
                (1 << 2) | (1 << 4),
            ),
        ] {
            let (settings, failures) = scenario(name).unwrap();
            assert_eq!((settings.racks, settings.out_of_sync), (racks, out_of_sync));
            assert_eq!(scenario_name(settings, &failures), name);
        }

        // These have too few zones, the leader out of sync, no such replica, and an unknown part.
        for wrong in ["racks-a-b", "out-1", "out-4", "other"] {
            assert_eq!(scenario(&format!("config.3.2.all.false.1.none.{wrong}.crash")), None);
        }
    }
}
