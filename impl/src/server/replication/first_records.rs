//! Flushes a partition's first committed records, before the controller hears of them (rule W3).
//!
//! If every log of a partition with records is empty, it waits for an operator, because a disk may
//! only be unmounted. After this flush, a power loss cannot cause that.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use crate::controller::CheckInput;
use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::metadata::CheckInputs;
use crate::server::shared::Shared;
use crate::storage::log::Flushes;

/// A leader's report that it has committed records, and the flushes that must precede it.
pub struct FirstRecords {
    pub partition: PartitionId,
    pub report: CheckInput,
    pub flushes: Flushes,
}

/// Flushes for each report, and then passes it on to `checks`. A shard repeats its report until the
/// controller has it, so the repeats are skipped.
pub async fn run(
    shared: Arc<Shared>,
    mut committed: UnboundedReceiver<FirstRecords>,
    checks: UnboundedSender<CheckInputs>,
) -> Result<(), ServerError> {
    let mut received = Vec::new();
    // The reports that have gone to `checks`, and that the controller has not accepted yet.
    let mut passed_on = BTreeMap::new();
    while committed.recv_many(&mut received, usize::MAX).await > 0 {
        passed_on.retain(|partition, report| is_needed(&shared, *partition, *report));

        for FirstRecords { partition, report, flushes } in received.drain(..) {
            let is_repeat = passed_on.get(&partition) == Some(&report);
            if is_repeat || !is_needed(&shared, partition, report) {
                continue;
            }
            flushes.flush(&*shared.host.files()).map_err(|error| ServerError::disk(&error))?;
            shared.host.settle().await;

            passed_on.insert(partition, report);
            checks.send(vec![(partition, report)]).ok();
        }
    }
    Ok(())
}

/// Whether the partition's controller has yet to accept this report.
fn is_needed(shared: &Shared, id: PartitionId, report: CheckInput) -> bool {
    shared.metadata().controller(id).is_some_and(|controller| controller.needs_check(report))
}
