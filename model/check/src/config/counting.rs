//! Tests the analysis against an independent prediction that only counts copies of the record.

use klog_protocol::{KAFKA, Protocol};

use super::failures::{FAILURES, Failure, Failures};
use super::finding::Path;
use super::orderly::Orderly;
use super::proof;
use super::settings::Settings;
use super::tests::placed;
use super::trial::Trial;

/// The effects of a set of failures. Each `u8` is a bit mask of replicas.
#[derive(Clone, Copy, Default)]
struct Harm {
    /// The replicas that fail before the produce, and so may miss the record.
    absent: u8,
    /// The replicas that crash after the produce.
    crashed: u8,
    emptied: u8,
    has_lag: bool,
    has_leader_change: bool,
}

/// Predicts whether the failures can lose the record. At least min ISR replicas receive it, and all
/// others miss it because they lag or have failed. klog loses the record if every copy is
/// destroyed. Kafka loses it if one copy is destroyed and the other replicas that have it crash.
fn loses(rest: &[Failure], harm: Harm, settings: Settings, is_kafka: bool) -> bool {
    let all = (1 << settings.replicas) - 1;
    let Some((kind, rest)) = rest.split_first() else {
        let holders = if is_kafka { harm.crashed } else { harm.emptied };
        let are_enough = holders.count_ones() >= settings.min_isr.into();
        // Only followers can miss the record by lagging, so check that one of the `holders` is the
        // leader. Leaders are elected in replica order, so all replicas before the first holder
        // must have failed before the produce.
        let one_leads = harm.absent.trailing_ones() >= holders.trailing_zeros();
        let others_lag = harm.has_lag && (one_leads || harm.has_leader_change);
        return are_enough && (others_lag || holders | harm.absent == all) && harm.emptied != 0;
    };
    (0..usize::from(settings.replicas)).any(|n| {
        let zone = (0..5).filter(|it| settings.racks[*it] == settings.racks[n]);
        let hit = match kind {
            Failure::Lag | Failure::LeaderChange | Failure::MinIsrChange => 0,
            Failure::ZoneCutOff | Failure::ZonePowerLoss => zone.map(|it| 1 << it).sum(),
            _ => 1 << n,
        };
        let (crashed, emptied) = match kind {
            Failure::PowerLoss | Failure::ZonePowerLoss if settings.flushes => (hit, 0),
            Failure::PowerLoss | Failure::ZonePowerLoss | Failure::LostDisk => (hit, hit),
            Failure::Crash => (hit, 0),
            _ => (0, 0),
        };
        let before = Harm { absent: harm.absent | hit, ..harm };
        let after =
            Harm { crashed: harm.crashed | crashed, emptied: harm.emptied | emptied, ..harm };
        [before, after].into_iter().any(|it| loses(rest, it, settings, is_kafka))
    })
}

fn agrees(racks: &[&str], largest: usize) {
    let (mut all, mut losing) = (0, 0);
    let each_min_isr = |racks| (1..=placed(racks, 1).replicas).map(move |it| placed(racks, it));
    let settings = racks.iter().copied().flat_map(each_min_isr);
    for settings in settings.flat_map(|it| [it, Settings { flushes: true, ..it }]) {
        let protocols = [KAFKA, "plain-isr"].map(|name| Protocol::by_name(name).unwrap());
        let trials = protocols.each_ref().map(|it| Trial::new(it, settings, &Failures::plenty()));
        let mut runs = trials.each_ref().map(Orderly::new);
        let sets = (1..=5).flat_map(|size| Failures::all(size, settings));
        let is_tried = |it: &Failures| it.size() <= largest || it.only_destroys(settings);
        for set in sets.filter(is_tried) {
            let kinds: Vec<_> =
                FAILURES.iter().flat_map(|it| vec![it.0; set.count(it.0).into()]).collect();
            let [has_lag, has_leader_change] =
                [Failure::Lag, Failure::LeaderChange].map(|it| kinds.contains(&it));
            let harm = Harm { has_lag, has_leader_change, ..Harm::default() };
            let min_isr = if kinds.contains(&Failure::MinIsrChange) { 1 } else { settings.min_isr };
            for (protocol, orderly) in protocols.iter().zip(&mut runs) {
                let (trial, name) = (Trial::new(protocol, settings, &set), &protocol.name);
                let counted = loses(&kinds, harm, Settings { min_isr, ..settings }, name == KAFKA);
                // A zone failure can put two elections into one metadata update, which triggers
                // Kafka's gap X3. Counting copies cannot predict such a loss, so ignore it.
                let is_x3 =
                    |it: &[_]| Path::shortened(&trial, it).unwrap().causes(&trial.system) == ["X3"];
                let found = orderly.explore(&set).loss.is_some_and(|it| counted || !is_x3(&it));
                assert_eq!(found, counted, "{set} under {name} with {settings}");
                assert!(!(counted && proof::covers(&trial)), "{set} with {settings}");
                (all, losing) = (all + 1, losing + usize::from(found));
            }
        }
    }
    assert!(0 < losing && losing < all);
    println!("{all} sets agree, and {losing} of them lose");
}

#[test]
fn counting_the_copies_gives_the_losses_without_a_race() {
    agrees(&["a", "a,b", "a,b,b"], 2);
}

#[test]
#[ignore = "slow"]
fn counting_the_copies_agrees_for_three_failures_and_five_replicas() {
    agrees(&["a", "a,a", "a,b,b", "a,a,b,b", "a,b,c,a,b"], 3);
}
