//! A locked data folder cannot be opened again by this process, another klog process, or Kafka.

use std::fs::File;

use klog::storage::data::DataError;
use rustix::fs::{FlockOperation, fcntl_lock};
use tempfile::tempdir;

use crate::{create, klog, start};

fn is_refused_to_another_process(folder: &std::path::Path) -> bool {
    let (code, _, error) = klog(folder, "recover .");
    assert!(code == 0 || error.contains("stop the broker that uses this folder"), "{error}");
    code != 0
}

#[test]
fn a_second_lock_in_this_process_is_refused_and_does_not_release_the_first() {
    let root = tempdir().unwrap();
    let folder = root.path().join("data");
    let link = root.path().join("link");
    let first = create(&folder);
    std::os::unix::fs::symlink(&folder, &link).unwrap();
    for path in [&folder, &link] {
        assert!(matches!(start(path), Err(DataError::Locked(_))));
        assert!(is_refused_to_another_process(&folder));
    }
    drop(first);
    assert!(!is_refused_to_another_process(&folder));
    start(&link).unwrap();
}

#[test]
fn the_lock_that_java_takes_excludes_klog() {
    let folder = tempdir().unwrap();
    drop(create(folder.path()));
    let file = File::create(folder.path().join(".lock")).unwrap();
    fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();
    assert!(is_refused_to_another_process(folder.path()));
}
