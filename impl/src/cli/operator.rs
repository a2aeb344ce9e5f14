//! The commands for a running klog or Kafka cluster. They use only Kafka's protocol.
//!
//! This file has the shared code for connecting to a broker and formatting tables.

pub mod consume;
pub mod describe;
pub mod elect;
mod leaders;
pub mod may_stop;
pub mod produce;
pub mod quorum;
pub mod topic;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use crate::client::{ClientError, Connection};
use crate::security::Dialer;
use crate::server::settings::Endpoint;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, RequestCodec, ResponseCodec};

/// How long to wait for a connection and its ApiVersions response before trying the next broker.
const GREETING: Duration = Duration::from_secs(5);

/// The timeout sent in requests that change the cluster. The client's own timeout is longer by
/// [`GREETING`].
const TIMEOUT_MS: i32 = 30_000;

/// How long a broker may take to describe its folders or offsets. It notices a hang sooner.
const DESCRIPTION: Duration = Duration::from_secs(8);

/// The options that all commands for a running cluster share.
#[derive(Clone, Debug, clap::Args)]
struct Access {
    /// klog or Kafka brokers; the first that responds is used
    #[arg(
        long,
        global = true,
        default_value = "localhost:9092",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        value_parser = address,
        help_heading = "Connection"
    )]
    #[arg(aliases = ["bootstrap-servers", "broker-list"])]
    bootstrap_server: Vec<String>,
    /// Client properties for TLS and SASL: security.protocol, ssl.truststore.location, ...
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    #[arg(aliases = ["producer.config", "consumer.config"])]
    command_config: Option<PathBuf>,
    /// Print text, or one JSON document
    #[arg(long, global = true, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Human,
    Json,
}

/// Why a command has failed, in one line with a remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperatorError {
    /// An argument is invalid, or the broker rejected the request.
    #[error("{0}")]
    Refused(String),
    /// No broker responded, or the controller quorum did not. A requested change may still have
    /// been applied.
    #[error("{0}")]
    Unavailable(String),
}

fn address(text: &str) -> Result<String, &'static str> {
    match Endpoint::parse(text.trim()) {
        Some(endpoint) if !endpoint.host.is_empty() => Ok(endpoint.to_string()),
        _ => Err("write HOST:PORT, such as localhost:9092"),
    }
}

impl Access {
    /// Connects to the first bootstrap server that responds, or to another broker if that one is
    /// stuck. A rejected login ends the search.
    fn connect(&self) -> Result<Admin, OperatorError> {
        // The dialer has the TLS and SASL settings. The default is plain text without a login.
        let dialer = match &self.command_config {
            Some(path) => Dialer::read(path).map_err(OperatorError::Refused)?,
            None => Dialer::default(),
        };
        if let Some(note) = &dialer.ignored {
            // A command may connect several times.
            static NOTED: Once = Once::new();
            NOTED.call_once(|| drop(writeln!(io::stderr(), "klog: note: {note}")));
        }

        let mut failures = Vec::new();
        let mut remedy = "start one with `klog cluster`, or name it with --bootstrap-server";
        for address in &self.bootstrap_server {
            match Admin::greet(address, &dialer) {
                Ok(admin) => return admin.or_working_broker(),
                Err(error @ ClientError::Login(_)) => {
                    let remedy = "check the user, password and mechanism of --command-config";
                    return Err(OperatorError::Refused(format!("{address}: {error}; {remedy}")));
                }
                Err(error) => {
                    // A broker that accepts the connection is running, so the advice to start one
                    // would mislead. It may be waiting for its quorum, or may expect other security
                    // settings.
                    if matches!(error, ClientError::Closed) && self.command_config.is_none() {
                        remedy = CLOSED_REMEDY;
                    } else if error.is_about_security() {
                        remedy = SECURITY_REMEDY;
                    }
                    failures.push(format!("{address}: {error}"));
                }
            }
        }

        Err(OperatorError::Unavailable(format!(
            "no broker responds at {}; {remedy}",
            failures.join(", ")
        )))
    }

    /// Chooses the output that `--format` asks for.
    fn printed(&self, text: String, json: &serde_json::Value) -> String {
        if self.format == Format::Json { format!("{json}\n") } else { text }
    }
}

const CLOSED_REMEDY: &str =
    "its log says whether it waits for the quorum; if it has TLS or SASL, add --command-config";
const SECURITY_REMEDY: &str = "check its protocol and certificate against --command-config";

/// A registered broker.
struct Broker {
    id: BrokerId,
    address: String,
    is_fenced: bool,
    /// What hangs, if the broker says that it is stuck.
    hang: Option<Hang>,
    /// The connection, or `None` if the broker is fenced, is stuck or does not respond.
    admin: Option<Admin>,
}

/// What a stuck broker reports.
struct Hang {
    /// The data folders whose disks do not respond.
    folders: Vec<String>,
}

impl Broker {
    /// Connects to the broker, unless it is fenced.
    fn contact(id: BrokerId, address: String, is_fenced: bool, dialer: &Dialer) -> Self {
        let mut broker = Self { id, address, is_fenced, hang: None, admin: None };
        if !is_fenced && let Ok(mut admin) = Admin::greet(&broker.address, dialer) {
            admin.connection.set_timeout(DESCRIPTION);
            match admin.hang() {
                Ok(None) => broker.admin = Some(admin),
                Ok(hang) => broker.hang = hang,
                Err(_) => {}
            }
        }
        broker
    }

    /// Returns a line for the operator if the broker is stuck.
    fn stuck_note(&self) -> Option<String> {
        let id = self.id;
        Some(match &self.hang.as_ref()?.folders[..] {
            [] => format!("broker {id} is stuck; its log says why"),
            folders => format!("broker {id} is stuck: the disk of {} hangs", folders.join(" and ")),
        })
    }
}

/// A connection to a broker, with the API versions that the broker supports.
struct Admin {
    address: String,
    dialer: Dialer,
    connection: Connection,
    apis: Vec<wire::ApiRange>,
}

impl Admin {
    fn greet(address: &str, dialer: &Dialer) -> Result<Self, ClientError> {
        let mut connection = Connection::dial(address, GREETING, dialer)?;
        let request =
            wire::ApiVersionsRequest { client_software_name: "", client_software_version: "" };
        let wire::ApiVersionsResponse { apis, .. } = connection.call(0, &request)?;
        connection.set_timeout(Duration::from_millis(TIMEOUT_MS as u64) + GREETING);
        Ok(Self { address: address.to_owned(), dialer: dialer.clone(), connection, apis })
    }

    /// Sends a request in the highest version that both sides support, and returns the response.
    fn call<'q, 'r, Q: RequestCodec<'q>, R: ResponseCodec<'r>>(
        &'r mut self,
        request: &Q,
    ) -> Result<R, OperatorError> {
        let api = Q::API_ID;
        let address = &self.address;
        let served = self.apis.iter().find(|range| range.key == api.key());
        let common = served.and_then(|range| {
            api.versions().rfind(|version| (range.min..=range.max).contains(version))
        });
        let Some(version) = common else {
            let remedy = "name a klog or Kafka 4 broker";
            return Err(OperatorError::Refused(format!(
                "{address} does not serve {api:?}; {remedy}"
            )));
        };

        let response = self.connection.call(version, request);
        response.map_err(|error| unanswered(address, &self.dialer, &error, OUTCOME_UNKNOWN))
    }

    /// Asks the broker whether it is stuck.
    fn hang(&mut self) -> Result<Option<Hang>, OperatorError> {
        let request = wire::DescribeLogDirsRequest { topics: Some(Vec::new()) };
        let response: wire::DescribeLogDirsResponse<'_> = match self.call(&request) {
            // The broker does not serve this request.
            Err(OperatorError::Refused(_)) => return Ok(None),
            response => response?,
        };

        let hung = response.folders.iter().filter(|folder| folder.error != ErrorCode::None);
        let folders = hung.map(|folder| shown(folder.path)).collect();
        Ok((response.error == ErrorCode::KafkaStorageError).then_some(Hang { folders }))
    }

    /// Turns to another broker if this one is stuck, because its metadata may then be stale.
    fn or_working_broker(mut self) -> Result<Self, OperatorError> {
        if self.hang()?.is_none() {
            return Ok(self);
        }
        let working = self.brokers()?.into_iter().find(|broker| broker.admin.is_some());
        match working {
            Some(broker) => Ok(Self::greet(&broker.address, &self.dialer).unwrap_or(self)),
            None => Ok(self),
        }
    }

    /// Returns every registered broker, sorted by id.
    fn brokers(&mut self) -> Result<Vec<Broker>, OperatorError> {
        let dialer = self.dialer.clone();
        let response: wire::DescribeClusterResponse<'_> =
            self.call(&wire::DescribeClusterRequest {
                include_cluster_authorized_operations: false,
                endpoint_type: wire::BROKER_ENDPOINTS,
                include_fenced_brokers: true,
            })?;

        let mut brokers = Vec::new();
        for &wire::DescribedBroker { broker_id, host, port, is_fenced, .. } in &response.brokers {
            let address = Endpoint { host: shown(host), port: port as u16 }.to_string();
            brokers.push(Broker::contact(broker_id, address, is_fenced, &dialer));
        }
        brokers.sort_by_key(|broker| broker.id);
        Ok(brokers)
    }
}

const OUTCOME_UNKNOWN: &str = "check the outcome with `klog topic list`, and try again";

/// The error for a request that got no usable response.
fn unanswered(address: &str, dialer: &Dialer, error: &ClientError, remedy: &str) -> OperatorError {
    let may_need_login = dialer.login.is_none() && matches!(error, ClientError::Closed);
    let remedy =
        if may_need_login { "if its listener has SASL, add --command-config" } else { remedy };
    OperatorError::Unavailable(format!("{address}: {error}; {remedy}"))
}

fn incomplete() -> OperatorError {
    OperatorError::Unavailable(format!("the broker's response is incomplete; {OUTCOME_UNKNOWN}"))
}

/// Replaces the control characters in text from a broker, so that it is safe to print to a
/// terminal.
fn shown(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Formats an indented table with a heading line.
fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = [head.map(str::to_owned)].into_iter().chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0).min(999));

    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        format!("  {}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// Formats a table's cell: the values with commas between them, or `-` if there is none.
fn cell(values: &[impl ToString]) -> String {
    let texts: Vec<_> = values.iter().map(ToString::to_string).collect();
    if texts.is_empty() { "-".to_owned() } else { texts.join(",") }
}
