//! Tests the analysis against an independent prediction that only counts copies of the record.
//!
//! The analysis here consists of orderly runs. A *placement* such as `a,b,b` names the zone of each
//! replica.

use klog_model::{KAFKA, Protocol};

use super::failures::{FAILURES, Failure, Failures};
use super::finding::Path;
use super::orderly::Orderly;
use super::proof;
use super::settings::Settings;
use super::tests::placed;
use super::trial::Trial;

/// The effects of a set of failures. Each `u8` is a bit mask, in which bit 0 is the first leader.
#[derive(Clone, Copy, Default)]
struct Effects {
    /// The replicas that fail before the produce, and so may miss the record.
    absent: u8,
    /// The replicas that crash after the produce.
    crashed: u8,
    /// The replicas that lose their log after the produce.
    emptied: u8,
    has_lag: bool,
    has_leader_change: bool,
}

/// Predicts whether the failures can lose the record. At least min ISR replicas receive it, and all
/// others miss it because they lag or have failed. klog loses the record if every copy is
/// destroyed. Kafka loses it if one copy is destroyed and the other replicas that have it crash.
fn loses(failures: &[Failure], effects: Effects, settings: Settings, is_kafka: bool) -> bool {
    let Some((&kind, rest)) = failures.split_first() else {
        return is_lost(effects, settings, is_kafka);
    };

    // Try the first failure on each replica, both before and after the produce.
    (0..usize::from(settings.replicas)).any(|replica| {
        let zone = (0..settings.racks.len())
            .filter(|other| settings.racks[*other] == settings.racks[replica]);
        // A bit mask of the replicas that the failure hits.
        let hit = match kind {
            Failure::Lag | Failure::LeaderChange | Failure::MinIsrChange => 0,
            Failure::ZoneCutOff | Failure::ZonePowerLoss => zone.map(|other| 1 << other).sum(),
            _ => 1 << replica,
        };
        let (crashed, emptied) = match kind {
            Failure::PowerLoss | Failure::ZonePowerLoss if settings.flushes => (hit, 0),
            Failure::PowerLoss | Failure::ZonePowerLoss | Failure::LostDisk => (hit, hit),
            Failure::Crash => (hit, 0),
            _ => (0, 0),
        };

        let if_before = Effects { absent: effects.absent | hit, ..effects };
        let if_after = Effects {
            crashed: effects.crashed | crashed,
            emptied: effects.emptied | emptied,
            ..effects
        };
        loses(rest, if_before, settings, is_kafka) || loses(rest, if_after, settings, is_kafka)
    })
}

/// Whether the record is lost once all failures have had their effects.
fn is_lost(effects: Effects, settings: Settings, is_kafka: bool) -> bool {
    // The replicas whose copies do not save the record, if they are the only ones that have it.
    let holders = if is_kafka { effects.crashed } else { effects.emptied };
    let are_enough = holders.count_ones() >= settings.min_isr.into();

    // Only followers can miss the record by lagging, so check that one of the `holders` is the
    // leader. Leaders are elected in replica order, so all replicas before the first holder must
    // have failed before the produce.
    let one_leads = effects.absent.trailing_ones() >= holders.trailing_zeros();
    let others_lag = effects.has_lag && (one_leads || effects.has_leader_change);
    let every_replica = (1 << settings.replicas) - 1;
    let others_are_absent = (holders | effects.absent) == every_replica;

    are_enough && (others_lag || others_are_absent) && effects.emptied != 0
}

fn predicts_loss(set: &Failures, settings: Settings, is_kafka: bool) -> bool {
    let failures: Vec<_> =
        FAILURES.iter().flat_map(|&(kind, ..)| vec![kind; set.count(kind).into()]).collect();
    let effects = Effects {
        has_lag: failures.contains(&Failure::Lag),
        has_leader_change: failures.contains(&Failure::LeaderChange),
        ..Effects::default()
    };
    let min_isr = if failures.contains(&Failure::MinIsrChange) { 1 } else { settings.min_isr };
    loses(&failures, effects, Settings { min_isr, ..settings }, is_kafka)
}

/// Returns settings with each of these placements and each min ISR, with and without flushes.
fn all_settings(placements: &[&str]) -> Vec<Settings> {
    let mut all = Vec::new();
    for racks in placements {
        for min_isr in 1..=placed(racks, 1).replicas {
            let settings = placed(racks, min_isr);
            all.extend([settings, Settings { flushes: true, ..settings }]);
        }
    }
    all
}

/// Asserts that prediction and analysis agree on every set of up to `largest` failures.
fn agrees(placements: &[&str], largest: usize) {
    let mut tried = 0;
    let mut losing = 0;
    for settings in all_settings(placements) {
        // One model with budgets to spare serves the orderly runs of every set.
        let protocols = [KAFKA, "plain-isr"].map(|name| Protocol::by_name(name).unwrap());
        let trials = protocols
            .each_ref()
            .map(|protocol| Trial::new(protocol, settings, &Failures::plenty()));
        let mut runs = trials.each_ref().map(Orderly::new);

        // Larger sets count too if they only destroy copies, up to one failure for each replica.
        let sets = (1..=usize::from(super::settings::MAX_REPLICAS))
            .flat_map(|size| Failures::all(size, settings));
        for set in sets.filter(|set| set.size() <= largest || set.only_destroys(settings)) {
            for (protocol, orderly) in protocols.iter().zip(&mut runs) {
                let name = &protocol.name;
                let trial = Trial::new(protocol, settings, &set);
                let predicted = predicts_loss(&set, settings, name == KAFKA);

                // A zone failure can put two elections into one metadata update, which triggers
                // Kafka's gap X3. Counting copies cannot predict such a loss, so ignore it.
                let is_x3 = |steps: &[_]| {
                    Path::shortened(&trial, steps).unwrap().causes(&trial.system) == ["X3"]
                };
                let loss = orderly.explore(&set).loss;
                let found = loss.is_some_and(|steps| predicted || !is_x3(&steps));

                assert_eq!(found, predicted, "{set} under {name} with {settings}");
                // `check prove` must not cover a set that loses the record.
                assert!(!(predicted && proof::covers(&trial)), "{set} with {settings}");
                tried += 1;
                if found {
                    losing += 1;
                }
            }
        }
    }

    // The comparison has seen both outcomes.
    assert!(0 < losing && losing < tried);
    println!("{tried} sets agree, and {losing} of them lose");
}

#[test]
#[ignore = "slow"]
fn counting_the_copies_gives_the_losses_without_a_race() {
    let largest_set = 2;
    agrees(&["a", "a,b", "a,b,b"], largest_set);
}

#[test]
#[ignore = "slow"]
fn counting_the_copies_agrees_for_three_failures_and_five_replicas() {
    let largest_set = 3;
    agrees(&["a", "a,a", "a,b,b", "a,a,b,b", "a,b,c,a,b"], largest_set);
}
