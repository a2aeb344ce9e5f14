//! The commands `klog serve`, which runs one broker, and `klog cluster`, which runs several.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use klog_host::os::{ReservedPort, sync_file};
use signal_hook::consts::{SIGINT, SIGTERM, SIGXFSZ};

use super::broker::Broker;
use super::error::ServerError;
use super::settings::{Settings, SettingsError, Sources};
use super::threads::pause;
use crate::properties;
use crate::storage::disk::{Disk as _, FsDisk, raise_file_limit};
use crate::witness::{self, End};

/// The polling interval for signals and failures.
const POLL: Duration = Duration::from_millis(5);

/// How long a broker may go on starting after a signal.
const STOPPING_START: Duration = Duration::from_secs(5);

/// The arguments of `klog serve`.
#[derive(Clone, Debug, clap::Args)]
pub struct Serve {
    /// A properties file with Kafka's setting names. A broker needs node.id, listeners,
    /// controller.quorum.voters and log.dirs
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting. This takes precedence over environment variables such as KAFKA_LOG_DIRS,
    /// which take precedence over the file
    #[arg(long = "override", value_name = "NAME=VALUE", value_parser = pair)]
    overrides: Vec<(String, String)>,
    /// Shut down when standard input ends, so that no broker outlives `klog cluster`
    #[arg(long, hide = true)]
    supervised: bool,
}

/// The arguments of `klog cluster`.
#[derive(Clone, Debug, clap::Args)]
pub struct Cluster {
    /// The number of brokers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// The folder for the brokers' settings and data; a later run reuses the data
    #[arg(long, default_value = "klog-data")]
    dir: PathBuf,
    /// The first broker's port. The other broker ports, the quorum ports and the metrics ports
    /// follow it; 0 picks free ports
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(..=65_000))]
    port: u16,
    /// A setting for every broker, such as num.partitions=8
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

impl From<SettingsError> for ServerError {
    fn from(error: SettingsError) -> Self {
        Self::Refused(error.to_string())
    }
}

fn refused(what: impl std::fmt::Display, remedy: &str) -> ServerError {
    ServerError::Refused(format!("{what}; {remedy}"))
}

/// Returns a flag that SIGINT and SIGTERM set.
fn stop_flag() -> Result<Arc<AtomicBool>, ServerError> {
    let flag = Arc::<AtomicBool>::default();
    // Handle SIGXFSZ, so that exceeding the file size limit fails the write instead of killing the
    // process.
    let all = [SIGINT, SIGTERM].map(|it| (it, flag.clone()));
    for (signal, flag) in all.into_iter().chain([(SIGXFSZ, Arc::default())]) {
        signal_hook::flag::register(signal, flag).map_err(|it| ServerError::Bug(it.to_string()))?;
    }
    Ok(flag)
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

/// Reads a broker's settings from its properties file and from the environment.
pub(crate) fn sources(config: Option<&Path>, reads_environment: bool) -> Result<Sources, String> {
    let mut sources = Sources::default();
    if let Some(file) = config {
        sources = Sources::of_file(&file.display().to_string(), &properties::read(file)?);
    }
    if reads_environment {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let environment = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        sources.add_environment(environment.collect());
    }
    Ok(sources)
}

impl Serve {
    fn settings(&self) -> Result<Settings, ServerError> {
        let sources = sources(self.config.as_deref(), !self.supervised);
        let mut sources = sources.map_err(ServerError::Refused)?;
        self.overrides.iter().cloned().for_each(|it| sources.add_override(it));
        Ok(sources.settings()?)
    }

    /// Serves until a signal or a failure. It prints one line when the broker is active.
    pub fn run(&self, out: &mut dyn Write) -> Result<(), ServerError> {
        let (settings, stop) = (self.settings()?, stop_flag()?);
        raise_file_limit();
        if self.supervised {
            let stop = stop.clone();
            thread::spawn(move || {
                io::copy(&mut io::stdin(), &mut io::sink()).ok();
                stop.store(true, Ordering::SeqCst);
            });
        }
        let addresses: Vec<_> =
            settings.listeners.iter().map(|it| it.advertised.to_string()).collect();
        let ready = format!("broker {} serves {}", settings.node_id, addresses.join(","));
        let Some(mut broker) = start(&settings, &stop)? else { return Ok(()) };
        if !stop.load(Ordering::SeqCst) {
            writeln!(out, "{ready}").and_then(|()| out.flush()).ok();
        }
        while !stop.load(Ordering::SeqCst) {
            broker.failure().map_or(Ok(()), Err)?;
            if broker.must_restart() {
                broker.shut_down()?;
                let Some(next) = start(&settings, &stop)? else { return Ok(()) };
                broker = next;
            }
            pause(POLL * 4);
        }
        broker.shut_down()
    }
}

/// Starts a broker, and waits until it is active or `stop` is set. Returns `None` if there is
/// nothing to shut down.
fn start(settings: &Settings, stop: &Arc<AtomicBool>) -> Result<Option<Broker>, ServerError> {
    let (settings, flag) = (settings.clone(), stop.clone());
    let starting = thread::spawn(|| Broker::start_unless(settings, sync_file, flag));

    // A broker that is reading its logs does not look at the flag, and loses nothing by an exit.
    let mut patience = STOPPING_START;
    while !starting.is_finished() {
        if stop.load(Ordering::SeqCst) {
            let Some(left) = patience.checked_sub(POLL) else { return Ok(None) };
            patience = left;
        }
        pause(POLL);
    }
    starting.join().map_err(|_| ServerError::Bug("the broker panicked at startup".into()))?
}

/// A broker of `klog cluster`.
struct Member {
    settings: Settings,
    config: PathBuf,
    process: Child,
}

impl Cluster {
    /// Runs the brokers until a signal arrives or all of them have exited.
    pub fn run(&self, out: &mut dyn Write) -> Result<(), ServerError> {
        let (stop, dir) = (stop_flag()?, self.folder()?);
        let (ports, _reservations) = self.ports()?;
        let brokers = self.settings(&dir, &ports)?;
        let mut folder = FsDisk::open(&self.dir).map_err(|it| refused(it, "name another --dir"))?;
        let _lock = folder.lock(".lock").map_err(|_| {
            refused(format!("a cluster is using {}", self.dir.display()), "name another --dir")
        })?;
        let (started, lines) = mpsc::channel();
        let mut members = Vec::new();
        for (settings, text) in brokers {
            let name = format!("broker-{}.properties", settings.node_id);
            folder.replace(&name, text.as_bytes()).map_err(|error| ServerError::disk(&error))?;
            members.push(Member::start(settings, folder.path(&name), started.clone())?);
        }
        let (mut waiting, mut result) = (members.len(), Ok(()));
        while !stop.load(Ordering::SeqCst) && result.is_ok() && !members.is_empty() {
            match lines.recv_timeout(POLL * 4) {
                Ok(true) if waiting == 1 => {
                    waiting = 0;
                    out.write_all(self.welcome(&members).as_bytes())
                        .and_then(|()| out.flush())
                        .ok();
                }
                Ok(true) => waiting -= 1,
                Ok(false) => {
                    result = Err(refused("a broker could not start", "see its error above"));
                }
                Err(_) if waiting == 0 => members.retain_mut(|member| member.runs(out)),
                Err(_) => {}
            }
        }
        for member in &mut members {
            member.process.stdin = None;
        }
        for member in &mut members {
            if !member.wait() && result.is_ok() {
                let id = member.settings.node_id;
                result = Err(ServerError::Disk(format!("broker {id} did not shut down cleanly")));
            }
        }
        result
    }

    /// Returns each broker's settings and the text of its properties file.
    fn settings(&self, dir: &str, ports: &[u16]) -> Result<Vec<(Settings, String)>, ServerError> {
        let nodes = usize::from(self.nodes);
        let voters: Vec<_> = (1..)
            .zip(&ports[nodes..2 * nodes])
            .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
            .collect();
        let mut common = BTreeMap::from([
            ("default.replication.factor", nodes.min(3).to_string()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("klog.log.partitions", "false".to_owned()),
            ("min.insync.replicas", nodes.min(2).to_string()),
        ]);
        let own = [
            "node.id",
            "listeners",
            "controller.quorum.voters",
            "log.dirs",
            "klog.metrics.listener",
        ];
        for setting in &self.set {
            let pair = setting.split_once('=').map(|(name, value)| (name.trim(), value));
            let is_plain = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '.');
            match pair.filter(|(name, _)| is_plain(name) && !setting.contains(['\n', '\r'])) {
                Some((name, _)) if own.contains(&name) || name == "advertised.listeners" => {
                    return Err(refused(
                        format!("--set {name}: each broker needs its own value"),
                        "use `klog serve`",
                    ));
                }
                Some((name, value)) => common.insert(name, value.replace('\\', "\\\\")),
                None => return Err(refused(format!("--set {setting:?}"), "write NAME=VALUE")),
            };
        }
        let one = |at: usize| {
            let (id, port, quorum_port) = (at + 1, ports[at], ports[nodes + at]);
            let listeners =
                format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{quorum_port}");
            let values = [
                id.to_string(),
                listeners,
                voters.join(","),
                format!("{dir}/broker-{id}"),
                format!("127.0.0.1:{}", ports[2 * nodes + at]),
            ];
            let mut text = "# `klog cluster` overwrites this file at each start.\n".to_owned();
            for (name, value) in own.iter().zip(&values).chain(&common) {
                writeln!(text, "{name}={value}").ok();
            }
            Ok((Settings::parse("--set", &text).map_err(SettingsError::without_lines)?, text))
        };
        (0..nodes).map(one).collect()
    }

    /// Checks `--dir`, and returns its absolute path, escaped for `log.dirs`.
    fn folder(&self) -> Result<String, ServerError> {
        let (shown, had) =
            (self.dir.display(), |id| self.dir.join(format!("broker-{id}.properties")).exists());
        if let Some(before) = (1..=9).rfind(|id| had(*id)).filter(|before| *before != self.nodes) {
            let remedy = format!("write --nodes {before}, or name another --dir");
            return Err(refused(format!("{shown} holds a cluster of {before} nodes"), &remedy));
        }
        let dir = std::path::absolute(&self.dir).ok().and_then(|it| Some(it.to_str()?.to_owned()));
        let dir = dir.filter(|dir| !dir.contains([',', '\n', '\r']));
        dir.map(|dir| dir.replace('\\', "\\\\")).ok_or_else(|| {
            refused(
                "--dir cannot be a value of log.dirs",
                "use a UTF-8 path without commas or line breaks",
            )
        })
    }

    /// Returns the broker, quorum and metrics ports. Ports that were picked automatically stay
    /// reserved, so that no other socket gets one while its broker is not listening.
    fn ports(&self) -> Result<(Vec<u16>, Vec<ReservedPort>), ServerError> {
        let mut reservations = Vec::new();
        let choose = |nth| {
            if self.port == 0 {
                let reserved = ReservedPort::new().map_err(|it| refused(it, "name a --port"))?;
                let port = reserved.address.port();
                reservations.push(reserved);
                return Ok(port);
            }
            let port = self.port + nth;
            let remedy = "stop the process that uses it, or name another --port";
            let bound = TcpListener::bind(("127.0.0.1", port));
            bound.map(|_| port).map_err(|error| refused(format!("port {port}: {error}"), remedy))
        };
        let ports = (0..3 * self.nodes).map(choose).collect::<Result<_, _>>()?;
        Ok((ports, reservations))
    }

    fn welcome(&self, members: &[Member]) -> String {
        let mut text = String::new();
        for Member { settings, config, process } in members {
            let (id, address, config) =
                (settings.node_id, &settings.listeners[0].advertised, config.display());
            writeln!(text, "broker {id} on {address}, pid {}, {config}", process.id()).ok();
        }
        let addresses: Vec<_> =
            members.iter().map(|it| it.settings.listeners[0].advertised.to_string()).collect();
        let metrics = members.iter().filter_map(|it| it.settings.metrics_listener.as_ref());
        let metrics =
            metrics.map(|at| format!("http://{at}/metrics")).collect::<Vec<_>>().join(" ");
        let (all, dir) = (addresses.join(","), self.dir.display());
        text + &format!(
            "bootstrap.servers={all}\nmetrics at {metrics}\n\nTry, in another terminal:\n  \
             echo hello | kcat -b {all} -t demo -P\n  \
             kcat -b {all} -t demo -C -e\n\nCtrl-C stops the cluster; its data stays in {dir}.\n"
        )
    }
}

impl Member {
    /// Spawns a broker, and later reports on `started` whether it became active.
    fn start(
        settings: Settings,
        config: PathBuf,
        started: mpsc::Sender<bool>,
    ) -> Result<Self, ServerError> {
        let spawn = || {
            let mut command = process::Command::new(std::env::current_exe()?);
            command.args(["serve", "--supervised", "--config"]).arg(&config);
            // A separate process group keeps the terminal's Ctrl-C from reaching the broker.
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).spawn()
        };
        let mut process = spawn().map_err(|it| refused(it, "no broker could be started"))?;
        let mut stdout = BufReader::new(process.stdout.take().expect("it is piped"));
        thread::spawn(move || {
            started.send(stdout.read_line(&mut String::new()).is_ok_and(|n| n > 0))
        });
        Ok(Self { settings, config, process })
    }

    /// Returns whether the broker is running, and prints a line if it has exited. The other brokers
    /// keep running, so that the user can watch the failover.
    fn runs(&mut self, out: &mut dyn Write) -> bool {
        let Ok(Some(status)) = self.process.try_wait() else { return true };
        self.wait();
        let (id, config) = (self.settings.node_id, quoted(&self.config));
        writeln!(out, "broker {id} exited ({status}); `klog serve --config {config}` restarts it")
            .and_then(|()| out.flush())
            .ok();
        false
    }

    /// Waits for the broker to exit and records that in its process log. Returns whether the
    /// shutdown was clean.
    fn wait(&mut self) -> bool {
        let is_orderly = self.process.wait().is_ok_and(|status| status.success());
        let end = |folder: &PathBuf| witness::end_log(folder, self.settings.node_id, End::Crash);
        self.settings.process_logs.iter().all(|folder| end(folder).is_ok()) && is_orderly
    }
}

/// Quotes a path for the shell.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}
