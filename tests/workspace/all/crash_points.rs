//! Brokers that die at every write and flush of the committed traces.

use klog::disk::{Disk, MemDisk};
use klog_conform::adapter::{End, recover};
use klog_conform::crash_points::{Looked, look};

use crate::support::{committed, is_conform};

#[test]
fn every_moment_of_every_trace_recovers_to_what_the_model_knows() {
    let mut all = Looked::default();
    for named in committed().iter().filter(|named| is_conform(&named.trace)) {
        let looked = look(&named.trace).unwrap_or_else(|ended| panic!("{}: {ended}", named.name));
        all.moments += looked.moments;
        all.recoveries += looked.recoveries;
        all.nested += looked.nested;
    }
    assert!(all.moments > 5_000 && all.recoveries > 20_000 && all.nested > 10_000, "{all:?}");
}

/// What is judged is what the disk says: a log without its last byte has a record less.
#[test]
fn a_torn_record_is_not_found_again() {
    let mut disk = MemDisk::new();
    let name = "00000000000000000000.log";
    let whole = recover(disk.clone(), 1).expect("an empty disk");
    assert!(whole.view.log.is_empty() && !whole.clean);
    disk.create(name).expect("a new name");
    disk.append(name, &[0; 70]).expect("it exists");
    let torn = recover(End::Process.of(&disk), 1).expect("a torn tail is mended");
    assert!(torn.view.log.is_empty() && torn.moments.len() > 1, "it is cut off the disk");
}
