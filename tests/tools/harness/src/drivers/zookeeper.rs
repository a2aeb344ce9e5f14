//! The partition's state and an operator's requests, for Kafka on ZooKeeper. A broker's metadata
//! shows a change of the ISR only seconds later, and old releases have no request for an election.

use std::io;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::json;

use super::wire::{Reader, Writer, connect};

const TOPIC: &str = "/brokers/topics/drill";
const STATE: &str = "/brokers/topics/drill/partitions/0/state";
const REASSIGNMENT: &str = "/admin/reassign_partitions";
const ELECTION: &str = "/admin/preferred_replica_election";
const TIMEOUT_MS: i32 = 10_000;
/// The error code for a path that does not exist.
const NO_NODE: i32 = -101;

// ZooKeeper's operation codes.
const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const CLOSE_SESSION: i32 = -11;

#[derive(Clone, Copy, Debug)]
pub struct ZooKeeper(pub SocketAddr);

#[derive(Debug, Deserialize)]
pub struct PartitionState {
    pub leader: i32,
    pub isr: Vec<i32>,
}

impl ZooKeeper {
    pub fn partition(self) -> io::Result<Option<PartitionState>> {
        Ok(self.get(STATE)?.map(|json| serde_json::from_slice(&json)).transpose()?)
    }

    pub fn replicas(self) -> io::Result<Vec<i32>> {
        let topic: serde_json::Value =
            serde_json::from_slice(&self.get(TOPIC)?.unwrap_or_default())?;
        Ok(serde_json::from_value(topic["partitions"]["0"].clone())?)
    }

    /// A reassignment changes the order of the replicas at once, but lasts until all are in sync.
    pub fn is_reassigning(self) -> io::Result<bool> {
        Ok(self.get(REASSIGNMENT)?.is_some())
    }

    pub fn is_electing(self) -> io::Result<bool> {
        Ok(self.get(ELECTION)?.is_some())
    }

    pub fn reorder(self, replicas: &[i32]) -> io::Result<()> {
        let partition = json!({"topic": "drill", "partition": 0, "replicas": replicas});
        self.create(REASSIGNMENT, &json!({"version": 1, "partitions": [partition]}).to_string())
    }

    pub fn elect_preferred(self) -> io::Result<()> {
        let partition = json!({"topic": "drill", "partition": 0});
        self.create(ELECTION, &json!({"version": 1, "partitions": [partition]}).to_string())
    }

    fn get(self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let no_watch = 0;
        let request = Writer::default().i32(GET_DATA).bytes(path.as_bytes()).raw(&[no_watch]);
        self.call(&request)?.map(|mut response| response.bytes()).transpose()
    }

    fn create(self, path: &str, data: &str) -> io::Result<()> {
        let every_permission = 31;
        let persistent = 0;
        let request = Writer::default().i32(CREATE).bytes(path.as_bytes()).bytes(data.as_bytes());
        // An access control list with one entry.
        let request = request.i32(1).i32(every_permission).bytes(b"world").bytes(b"anyone");
        self.call(&request.i32(persistent)).map(drop)
    }

    /// Sends one request in a session of its own. Returns `None` if the node does not exist.
    fn call(self, request: &Writer) -> io::Result<Option<Reader>> {
        let mut socket = connect(self.0, TIMEOUT_MS)?;

        // A new session has zeros for the protocol version, the last transaction seen, the session
        // id and the password.
        Writer::default().i32(0).i64(0).i32(TIMEOUT_MS).i64(0).bytes(&[0; 16]).send(&mut socket)?;
        Reader::receive(&mut socket)?;

        // Each request begins with its number in the session.
        Writer::default().i32(1).raw(&request.0).send(&mut socket)?;
        let mut response = Reader::receive(&mut socket)?;
        Writer::default().i32(2).i32(CLOSE_SESSION).send(&mut socket)?;
        Reader::receive(&mut socket)?;

        let _request_and_transaction = response.take(12)?;
        match response.i32()? {
            0 => Ok(Some(response)),
            NO_NODE => Ok(None),
            code => Err(io::Error::other(format!("ZooKeeper responds with error {code}"))),
        }
    }
}
