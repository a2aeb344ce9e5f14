//! openraft's own test suites, on a member's log and state machine in a real folder.
//!
//! No case is left out. Three things differ from what the cases expect of a new store:
//!
//! - A new log has entry 0, with the initial voters, so that no voter has to bootstrap the others.
//!   [`Stores::open`] truncates that entry.
//! - The state machine takes the voters of entry 0 from the log's first record, because that entry
//!   is never replicated. So they must be [`VOTERS`], which the cases apply as entry 0.
//! - The commit index is not stored, which openraft allows. A restarted member learns it from a
//!   leader, and `get_initial_state_re_apply_committed` then skips its last checks.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use klog_host::os::block_on;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use openraft::testing::log::{ApplicationStoreBuilder, ApplicationSuite, StoreBuilder, Suite};
use openraft::{EntryPayload, RaftSnapshotBuilder as _, StorageError};
use tempfile::TempDir;

use crate::config::Config;
use crate::election_backoff::ElectionBackoff;
use crate::lock::lock;
use crate::log::LogStore;
use crate::machine::{Machine, StateMachine};
use crate::os::os_host;
use crate::run::open;
use crate::scope::Owner;
use crate::types::{Command, Entry, Types, log_id, membership};
use crate::writer::Failure;

const VOTERS: [u64; 2] = [1, 2];

/// A state machine that joins its commands, and replies with all of them.
#[derive(Default)]
struct Joined(Vec<u8>);

impl StateMachine for Joined {
    fn apply(&mut self, _: u64, command: &[u8]) -> io::Result<Vec<u8>> {
        self.0.extend(command);
        Ok(self.0.clone())
    }

    fn check(&self, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn version(&self) -> u32 {
        1
    }

    fn fork(&self, _: &[(u64, &[u8])], _: u64) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()> {
        self.0 = snapshot.into();
        Ok(())
    }
}

/// Opens each store in a new folder. The folders stay until this is dropped, because a case may end
/// before its last write.
#[derive(Default)]
struct Stores(Mutex<Vec<TempDir>>);

impl Stores {
    async fn open(&self) -> io::Result<((), LogStore, Machine)> {
        let folder = TempDir::new()?;
        let config = Config {
            id: VOTERS[0],
            voters: VOTERS.map(|id| (id, String::new())).into(),
            cluster: None,
            version: 1,
            listen: String::new(),
            address: String::new(),
            folder: folder.path().into(),
            bookmark: None,
            election_timeout: Duration::from_secs(1),
            is_strict: false,
            tls: None,
        };
        lock(&self.0).push(folder);

        let failure = Failure::default();
        let backoff = ElectionBackoff::new(config.election_timeout);
        let (stored, writer) = open(config, failure.clone()).await?;
        let joined = Box::new(Joined::default());
        let machine = Machine::new(joined, stored.image, VOTERS.into(), writer.clone(), failure)?;
        let mut log = LogStore::new(stored.log, stored.note, writer, backoff);
        log.truncate_after(None).await?;
        Ok(((), log, machine))
    }
}

impl StoreBuilder<Types, LogStore, Machine> for Stores {
    async fn build(&self) -> Result<((), LogStore, Machine), StorageError<Types>> {
        Ok(self.open().await.unwrap())
    }
}

impl ApplicationStoreBuilder<Types, LogStore, Machine> for Stores {
    type State = Vec<u8>;

    fn entries(&self) -> Vec<Entry> {
        let command = |text: &str| EntryPayload::Normal(Command(text.as_bytes().into()));
        let voters =
            |ids: &[u64]| EntryPayload::Membership(membership(ids.iter().copied().collect()));
        let payloads = [
            voters(&VOTERS),
            EntryPayload::Blank,
            command("a"),
            command("b"),
            voters(&[3]),
            command("c"),
        ];
        let entry = |(index, payload)| Entry { log_id: log_id(u64::min(index, 1), index), payload };
        (0..).zip(payloads).map(entry).collect()
    }

    fn expected_responses(&self) -> Vec<Vec<u8>> {
        ["", "", "a", "ab", "", "abc"].map(Into::into).into()
    }

    fn expected_state(&self) -> Vec<u8> {
        "abc".into()
    }

    async fn read_state(&self, machine: &mut Machine) -> io::Result<Vec<u8>> {
        Ok(machine.get_snapshot_builder().await.build_snapshot().await?.snapshot.to_vec())
    }
}

/// Runs a suite as a task of a member, which gives openraft its clock.
fn run(suite: impl Future<Output = ()>) {
    let scope = Owner::new(os_host().unwrap());
    scope.0.enter(|| block_on(suite));
}

/// Its cases sleep for eight seconds in all.
#[test]
#[ignore = "slow"]
fn the_storage_passes_the_suite_of_openraft() {
    run(async { Suite::test_all(Stores::default()).await.unwrap() });
}

#[test]
fn the_state_machine_passes_the_application_suite_of_openraft() {
    run(async { ApplicationSuite::test_all(&Stores::default()).await.unwrap() });
}
