//! `klog serve` processes that a test starts and stops, and a workload that records its
//! acknowledged writes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use klog::client::Connection;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::ErrorCode;
use klog::wire;
use klog_host::os::ReservedPort;
use serde_json::Value;
use tempfile::{TempDir, tempdir};

use crate::groups::{commit, committed, connect};
use crate::support::{
    ACKS_ALL, Client, EXIT_USAGE, PATIENCE, PRODUCE_VERSION, Process, TOPIC, eventually, klog,
};

/// The `klog` program that was built with these tests.
pub const CURRENT: &str = env!("CARGO_BIN_EXE_klog");

/// The default of [`Fleet::base`].
const REPLICATED: &str =
    "default.replication.factor=3\nmin.insync.replicas=2\noffsets.topic.num.partitions=1";

/// Up to five brokers in one temporary folder. Broker 1 has the settings file `1.properties` and
/// the data folder `data-1`, and so on.
pub struct Fleet {
    /// The running brokers, by id. Dropping a process kills it.
    pub running: BTreeMap<u64, Process>,
    /// The client address and the quorum address of each of the brokers 1 to 5.
    pub addresses: BTreeMap<u64, [String; 2]>,
    /// The voters of the metadata quorum. Any other broker is an observer. A change to this field
    /// or the next three applies to brokers that start afterwards.
    pub voters: Vec<u64>,
    /// Lines of settings that every broker gets.
    pub base: &'static str,
    /// Further lines of settings. They come last, so they prevail.
    pub more: &'static str,
    /// The `klog` program that brokers start from.
    pub program: PathBuf,
    pub dir: TempDir,
    /// Keeps the ports of `addresses` reserved.
    _ports: [[ReservedPort; 2]; 5],
}

impl Fleet {
    pub fn new(program: &str) -> Self {
        let ports = [(); 5].map(|()| [(); 2].map(|()| ReservedPort::new().unwrap()));
        let addresses =
            ports.iter().map(|pair| pair.each_ref().map(|port| port.address.to_string()));
        Self {
            running: BTreeMap::new(),
            addresses: (1..).zip(addresses).collect(),
            voters: vec![1, 2, 3],
            base: REPLICATED,
            more: "",
            program: program.into(),
            dir: tempdir().unwrap(),
            _ports: ports,
        }
    }

    /// Starts three voters, and creates [`TOPIC`].
    pub fn started(program: &str) -> Self {
        let mut fleet = Self::new(program);
        fleet.start(&[1, 2, 3]);
        fleet.succeed(&format!("topic create {TOPIC}"));
        fleet
    }

    /// Writes a broker's settings, and returns the file's name.
    pub fn configure(&self, id: u64) -> String {
        let [clients, quorum] = &self.addresses[&id];
        let voters: Vec<_> =
            self.voters.iter().map(|id| format!("{id}@{}", self.addresses[id][1])).collect();
        let roles = if self.voters.contains(&id) { "broker,controller" } else { "broker" };
        let settings = format!(
            "node.id={id}\nprocess.roles={roles}\nlog.dirs=data-{id}\n\
             listeners=PLAINTEXT://{clients},CONTROLLER://{quorum}\ncontroller.quorum.voters={}\n\
             klog.log.partitions=false\n{}\n{}",
            voters.join(","),
            self.base,
            self.more
        );

        let name = format!("{id}.properties");
        fs::write(self.dir.path().join(&name), settings).unwrap();
        name
    }

    /// Starts these brokers together, and waits until each serves.
    pub fn start(&mut self, ids: &[u64]) {
        for &id in ids {
            let arguments = ["serve", "--config", &self.configure(id)];
            let process = Process::of(&self.program, self.dir.path(), &arguments, Stdio::inherit());
            self.running.insert(id, process);
        }
        for id in ids {
            self.running.get_mut(id).unwrap().line("serves");
        }
    }

    /// Waits until `klog may-stop` agrees, and shuts the broker down.
    pub fn stop(&mut self, id: u64) {
        self.succeed(&format!("may-stop {id} --wait 60"));
        self.shut_down(id);
    }

    /// Shuts a broker down cleanly, without asking whether that is safe.
    pub fn shut_down(&mut self, id: u64) {
        assert_eq!(self.running.remove(&id).unwrap().interrupt(), Some(0));
    }

    /// Kills a broker without a clean shutdown, as a crash would.
    pub fn kill(&mut self, id: u64) {
        self.running.remove(&id);
    }

    /// Kills all brokers, in the order of their ids.
    pub fn kill_all(&mut self) {
        self.running.clear();
    }

    /// Returns the address on which a broker serves clients.
    pub fn address(&self, id: u64) -> &str {
        &self.addresses[&id][0]
    }

    /// Returns the client address of each running broker.
    fn serving(&self) -> Vec<&str> {
        self.running.keys().map(|&id| self.address(id)).collect()
    }

    /// Runs a `klog` command against the running brokers. Returns its exit code, standard output
    /// and standard error.
    pub fn run(&self, command: &str) -> (i32, String, String) {
        let line = format!("{command} --bootstrap-server {}", self.serving().join(","));
        klog(self.dir.path(), &line.split(' ').collect::<Vec<_>>())
    }

    pub fn succeed(&self, command: &str) -> String {
        let (code, out, error) = self.run(command);
        assert_eq!(code, 0, "{command}: {out}{error}");
        out
    }

    /// Asserts that a command exits with [`EXIT_USAGE`], and that its error has these words.
    pub fn refuse(&self, command: &str, words: &str) {
        let (code, _, error) = self.run(command);
        assert!(code == EXIT_USAGE && error.contains(words), "{command}: {code}: {error}");
    }

    pub fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.succeed(&format!("{command} --format json"))).unwrap()
    }

    /// Returns the voters and the observers.
    pub fn members(&self) -> [Vec<u64>; 2] {
        let quorum = self.json("quorum describe");
        let id = |member: &Value| member["id"].as_u64().unwrap();
        ["voters", "observers"]
            .map(|role| quorum[role].as_array().unwrap().iter().map(id).collect())
    }
}

/// A [`Load`] commits this many records for group `g0`, as many for `g1`, and so on.
const RECORDS_PER_GROUP: usize = 50;

/// Produces with acks=all, and commits the offset of each record for a group.
pub struct Load {
    /// The acknowledged offsets and values. The thread exits when this is dropped.
    values: Arc<Mutex<Vec<(u64, String)>>>,
    thread: thread::JoinHandle<()>,
}

/// Produces one record to partition 0. Returns its offset, or `None` if this broker fails to
/// acknowledge it.
fn produce(address: &str, value: &str) -> Option<u64> {
    try_produce(address, value)?.ok()
}

/// Like [`produce`], but has the broker's error. Returns `None` if the broker does not respond.
pub fn try_produce(address: &str, value: &str) -> Option<Result<u64, ErrorCode>> {
    let record = NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() };
    let batch = batch::build(&[record]).unwrap();
    let partitions = vec![wire::ProducePartition { partition: 0, records: Some(&batch) }];
    let topics = vec![wire::ProduceTopic { name: TOPIC, partitions }];
    let request =
        wire::ProduceRequest { transactional_id: None, acks: ACKS_ALL, timeout_ms: 5000, topics };

    let mut connection = Connection::open(address, PATIENCE).ok()?;
    let response: wire::ProduceResponse<'_> = connection.call(PRODUCE_VERSION, &request).ok()?;
    let produced = &response.topics[0].partitions[0];
    match produced.base_offset {
        Some(offset) if produced.error == ErrorCode::None => Some(Ok(offset.0)),
        _ => Some(Err(produced.error)),
    }
}

impl Load {
    /// Starts the workload in a thread, and waits for its first records.
    pub fn on(fleet: &Fleet) -> Self {
        let brokers: Vec<_> =
            fleet.addresses.values().map(|[clients, _]| clients.clone()).collect();
        let values = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::downgrade(&values);

        let thread = thread::spawn(move || {
            for (number, values) in std::iter::from_fn(|| shared.upgrade()).enumerate() {
                let value = number.to_string();
                let offset = eventually("a leader", || {
                    brokers.iter().find_map(|address| produce(address, &value))
                });

                // Change the group regularly, so that later commits cannot hide the loss of an
                // earlier one.
                let group = format!("g{}", number / RECORDS_PER_GROUP);
                let offsets = offset as i64..=offset as i64;
                let commit_via = |address: &String| {
                    commit(&mut connect(address, &group)?, &group, offsets.clone())
                };
                eventually("a coordinator", || brokers.iter().find_map(commit_via));
                values.lock().unwrap().push((offset, value));
            }
        });

        let load = Self { values, thread };
        load.goes_on();
        load
    }

    /// Waits until 50 more records are acknowledged.
    pub fn goes_on(&self) {
        let count = || self.values.lock().unwrap().len();
        let goal = count() + 50;
        eventually("more is acknowledged", || (count() >= goal).then_some(()));
    }

    /// Stops the workload. Checks that each acknowledged record is at its offset, and that each
    /// group has its last commit.
    pub fn verify(self, fleet: &Fleet) {
        self.goes_on();
        let values = self.values.lock().unwrap().clone();
        drop(self.values);
        self.thread.join().unwrap();

        let serving = fleet.serving();
        let &(last, _) = values.last().unwrap();
        let mut log = Vec::new();
        // Read the whole log. A fetch response covers at most one segment, so this can take several
        // fetches, each from the next offset and without waiting.
        while log.len() as u64 <= last {
            let fetch_more = |address: &&str| {
                let mut client = Client::to(address);
                client.send_fetch(&[log.len() as u64], 0, i32::MAX, 0);
                client.fetched().remove(0).ok().filter(|records| !records.is_empty())
            };
            let what = format!("a leader serves offset {} of {last}", log.len());
            log.extend(eventually(&what, || serving.iter().find_map(fetch_more)));
        }

        for (offset, value) in &values {
            assert_eq!(log[*offset as usize], *value, "at {offset}");
        }

        // Each group that is complete keeps the offset of its last record.
        let last_of_each_group =
            values.iter().skip(RECORDS_PER_GROUP - 1).step_by(RECORDS_PER_GROUP);
        for (group, (offset, _)) in last_of_each_group.enumerate() {
            assert_eq!(committed(serving[0], &format!("g{group}")), *offset as i64);
        }
        println!(
            "{} records and {} groups are whole",
            values.len(),
            values.len() / RECORDS_PER_GROUP
        );
    }
}
