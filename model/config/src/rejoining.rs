//! A search that starts when followers are about to rejoin the ISR.
//!
//! With five brokers, the races at that point are too deep for a search from the initial state. So
//! the cluster is run until it is idle after the first failure, and only the later steps are
//! interleaved. This search can find a loss, but cannot rule one out.

use klog_search::Limits;
use klog_trace::property::Property;

use super::failures::Failure;
use super::finding::Path;
use super::search::interleavings;
use super::stage::Stage;
use super::trial::Trial;

/// The first failure can lead to several states. The search starts from at most this many of them.
const STARTS: usize = 2;

/// Searches for a loss while followers rejoin. The trial must have no out-of-sync replicas.
pub(super) fn loss(trial: &Trial, limits: &Limits) -> Option<Path> {
    // Only these failures take several replicas out of the ISR at once.
    let kinds = [Failure::Lag, Failure::ZoneCutOff, Failure::ZonePowerLoss];
    let first_failure = kinds.into_iter().find(|kind| trial.failures.count(*kind) > 0)?;
    let starts = Stage::starts(trial);

    // With all replicas in sync there is one start. `before_rejoining` returns the states after the
    // first failure in which those replicas are running again, and have a fetch in flight.
    starts[0].before_rejoining(first_failure).into_iter().take(STARTS).find_map(|stage| {
        let after_first = Trial {
            system: trial.system.for_thread(),
            settings: trial.settings,
            failures: trial.failures.without(first_failure),
            starts: vec![stage.run.path],
        };
        // Search every order of the remaining steps and failures.
        let path = interleavings(&after_first, Property::DataLoss, limits).path?;
        // The path includes the first failure, so it is a path of the whole trial.
        Path::shortened(trial, &path.actions)
    })
}
