//! The commands `klog serve`, which runs one broker, and `klog cluster`, which runs several.

#![expect(clippy::disallowed_methods, reason = "it starts real processes and waits for them")]

mod privacy;
mod stored;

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
use klog_settings::Secret;
use signal_hook::consts::{SIGINT, SIGTERM, SIGXFSZ};

use super::broker::Broker;
use super::console::STANDARD_ERROR;
use super::threads::pause;
use crate::process_log::{self, End};
use crate::properties;
use crate::server::error::ServerError;
use crate::server::settings::{Entry, Settings, SettingsError, Sources, synonyms};
use crate::storage::disk::{Disk as _, FsDisk, raise_file_limit};

/// The polling interval for signals and failures.
const POLL: Duration = Duration::from_millis(5);

/// How long a broker may go on starting after a signal.
const STOPPING_START: Duration = Duration::from_secs(5);

/// The settings that `klog cluster` chooses for each broker, in the order of the broker's file.
const PER_BROKER_SETTINGS: [&str; 5] =
    ["node.id", "listeners", "controller.quorum.voters", "log.dirs", "klog.metrics.listener"];

/// The arguments of `klog serve`.
#[derive(Clone, Debug, clap::Args)]
pub struct Serve {
    /// A properties file with Kafka's setting names. A broker needs node.id, listeners,
    /// controller.quorum.voters and log.dirs
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting. This takes precedence over environment variables such as KAFKA_LOG_DIRS,
    /// which take precedence over the file
    #[arg(long = "override", value_name = "NAME=VALUE")]
    overrides: Vec<Secret>,
    /// Shut down when standard input ends, so that no broker outlives `klog cluster`
    #[arg(long, hide = true)]
    supervised: bool,
}

/// The arguments of `klog cluster`.
#[derive(Clone, Debug, clap::Args)]
pub struct Cluster {
    /// The number of brokers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    #[arg(alias = "brokers")]
    nodes: u16,
    /// The folder for the brokers' settings and data; a later run reuses both
    #[arg(long, default_value = "klog-data")]
    dir: PathBuf,
    /// The first broker's port. The other broker ports, the quorum ports and the metrics ports
    /// follow it; 0 picks free ports
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(..=65_000))]
    port: u16,
    /// A setting for every broker, such as num.partitions=8; later runs on the same folder keep it
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<Secret>,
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
    let register = |signal, flag| {
        signal_hook::flag::register(signal, flag)
            .map_err(|error| ServerError::Bug(error.to_string()))
    };

    let stop = Arc::<AtomicBool>::default();
    register(SIGINT, stop.clone())?;
    register(SIGTERM, stop.clone())?;
    // Handle SIGXFSZ, so that exceeding the file size limit fails the write instead of killing the
    // process. Nothing reads its flag.
    register(SIGXFSZ, Arc::default())?;
    Ok(stop)
}

/// Prints `text` at once. A failure to print is no reason to stop a broker, so it is ignored.
fn print_now(out: &mut dyn Write, text: &str) {
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).ok();
}

/// Reads a broker's settings from its properties file and from the environment.
pub(crate) fn sources(config: Option<&Path>, reads_environment: bool) -> Result<Sources, String> {
    let mut sources = Sources::default();
    if let Some(file) = config {
        sources = Sources::of_file(&file.display().to_string(), &properties::read(file)?);
    }
    if reads_environment {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let environment = std::env::vars_os().map(|(name, value)| (text(name), text(value).into()));
        sources.add_environment(environment.collect());
    }
    Ok(sources)
}

impl Serve {
    fn settings(&self) -> Result<Settings, ServerError> {
        // A broker of `klog cluster` takes its settings from its generated file alone.
        let reads_environment = !self.supervised;
        let sources = sources(self.config.as_deref(), reads_environment);
        let mut sources = sources.map_err(ServerError::Refused)?;
        for setting in &self.overrides {
            sources.add_override(setting);
        }
        Ok(sources.settings()?)
    }

    /// Serves until a signal or a failure. It prints one line when the broker is active. Flush
    /// [`STANDARD_ERROR`] afterwards.
    pub fn run(&self) -> Result<(), ServerError> {
        let mut settings = self.settings()?;
        let warnings = privacy::close_folders(&settings);
        settings.wording.notes.extend(warnings);

        let stop = stop_flag()?;
        raise_file_limit();
        if self.supervised {
            let stop = stop.clone();
            thread::spawn(move || {
                // The copy returns when standard input ends.
                io::copy(&mut io::stdin(), &mut io::sink()).ok();
                stop.store(true, Ordering::SeqCst);
            });
        }

        let addresses: Vec<_> =
            settings.listeners.iter().map(|listener| listener.advertised.to_string()).collect();
        let ready = format!("broker {} serves {}\n", settings.node_id, addresses.join(","));
        let Some(mut broker) = start(&settings, &stop)? else { return Ok(()) };
        if !stop.load(Ordering::SeqCst) {
            // Standard output may be blocked, and this thread must go on watching the broker.
            let announce = move || {
                STANDARD_ERROR.flush();
                print_now(&mut io::stdout(), &ready);
            };
            thread::Builder::new().spawn(announce).map_err(|error| {
                ServerError::Exhausted(format!("cannot start a thread: {error}"))
            })?;
        }

        while !stop.load(Ordering::SeqCst) {
            if let Some(failure) = broker.failure() {
                return Err(failure);
            }
            // A broker repairs a damaged log only at startup, so it restarts within this process.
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
    let settings = settings.clone();
    let flag = stop.clone();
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

/// The ports of `klog cluster`. Each list has one port for each broker.
struct ClusterPorts {
    broker: Vec<u16>,
    quorum: Vec<u16>,
    metrics: Vec<u16>,
    /// Ports that were picked automatically stay reserved, so that no other socket gets one while
    /// its broker is not listening.
    _reservations: Vec<ReservedPort>,
}

/// A broker of `klog cluster`.
struct Member {
    settings: Settings,
    /// The broker's properties file.
    config: PathBuf,
    process: Child,
}

impl Cluster {
    /// Runs the brokers until a signal arrives or all of them have exited.
    pub fn run(&self, out: &mut dyn Write) -> Result<(), ServerError> {
        let stop = stop_flag()?;
        let dir = self.folder()?;
        let ports = self.ports()?;
        let brokers = self.settings(&dir, &ports)?;

        // The lock keeps a second cluster from overwriting the brokers' files.
        let mut folder =
            FsDisk::open(&self.dir).map_err(|error| refused(error, "name another --dir"))?;
        let _lock = folder.lock(".lock").map_err(|_| {
            refused(format!("a cluster is using {}", self.dir.display()), "name another --dir")
        })?;

        let mut variables =
            std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
        if variables.any(|name| name.starts_with("KAFKA_")) {
            let note = "klog: note: KAFKA_ variables have no effect here; write --set NAME=VALUE\n";
            print_now(&mut io::stderr(), note);
        }

        let (started, startups) = mpsc::channel();
        let mut members = Vec::new();
        for (settings, text) in brokers {
            let name = stored::file_name(settings.node_id);
            folder
                .replace(&name, text.expose().as_bytes())
                .map_err(|error| ServerError::disk(&error))?;
            members.push(Member::start(settings, folder.path(&name), started.clone())?);
        }
        let mut result = self.supervise(&mut members, &startups, &stop, out);

        // A supervised broker shuts down when its standard input ends.
        for member in &mut members {
            member.process.stdin = None;
        }
        for member in &mut members {
            let is_clean = member.wait();
            if !is_clean && result.is_ok() {
                let id = member.settings.node_id;
                result = Err(ServerError::Disk(format!("broker {id} did not shut down cleanly")));
            }
        }
        result
    }

    /// Watches the brokers until `stop` is set or all have exited, and removes those that exit.
    /// `startups` says for each broker whether it became active.
    fn supervise(
        &self,
        members: &mut Vec<Member>,
        startups: &mpsc::Receiver<bool>,
        stop: &AtomicBool,
        out: &mut dyn Write,
    ) -> Result<(), ServerError> {
        let mut still_starting = members.len();
        while !stop.load(Ordering::SeqCst) && !members.is_empty() {
            match startups.recv_timeout(POLL * 4) {
                Ok(true) => {
                    still_starting -= 1;
                    if still_starting == 0 {
                        print_now(out, &self.welcome(members));
                    }
                }
                Ok(false) => {
                    let dir = self.dir.display();
                    let remedy = format!("see its error above, and its settings in {dir}");
                    return Err(refused("a broker could not start", &remedy));
                }
                // The wait has timed out, so look for brokers that have exited.
                Err(_) if still_starting == 0 => {
                    members.retain_mut(|member| member.is_running(out));
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns each broker's settings and the text of its properties file.
    fn settings(
        &self,
        dir: &str,
        ports: &ClusterPorts,
    ) -> Result<Vec<(Settings, Secret)>, ServerError> {
        let arguments = self.arguments()?;
        let voters: Vec<_> =
            (1..).zip(&ports.quorum).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();

        let mut brokers = Vec::new();
        for index in 0..usize::from(self.nodes) {
            let id = index + 1;
            let listeners = format!(
                "PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}",
                ports.broker[index], ports.quorum[index]
            );
            let own_values = [
                id.to_string(),
                listeners,
                voters.join(","),
                format!("{dir}/broker-{id}"),
                format!("127.0.0.1:{}", ports.metrics[index]),
            ];

            let own = PER_BROKER_SETTINGS.iter().zip(&own_values);
            let own: Vec<_> = own.map(|(name, value)| Entry::new("--set", name, value)).collect();

            let earlier = stored::earlier_settings(&self.dir, id, &own)?;
            let entries = stored::merged([own, self.defaults(), earlier, arguments.clone()]);
            let text = stored::text(&entries);
            let settings = Sources::of_entries("--set", entries).settings();
            let relabelled = |error: SettingsError| error.to_string().replace("--set: ", "--set ");
            brokers
                .push((settings.map_err(|error| ServerError::Refused(relabelled(error)))?, text));
        }
        Ok(brokers)
    }

    /// Returns the settings in which this cluster differs from `klog serve`.
    fn defaults(&self) -> Vec<Entry> {
        let defaults = [
            ("default.replication.factor", self.nodes.min(3).to_string()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("klog.log.partitions", "false".to_owned()),
            ("min.insync.replicas", self.nodes.min(2).to_string()),
        ];
        defaults.iter().map(|(name, value)| Entry::new("--set", name, value)).collect()
    }

    /// Returns the settings of `--set`.
    fn arguments(&self) -> Result<Vec<Entry>, ServerError> {
        let mut entries = Vec::new();
        for argument in &self.set {
            let entry = Entry::of_argument("--set", argument).map_err(ServerError::Refused)?;
            let name = synonyms(&entry.name)[0];
            if PER_BROKER_SETTINGS.contains(&name) || name == "advertised.listeners" {
                let what = format!("--set {name}: each broker needs its own value");
                return Err(refused(what, "use `klog serve`"));
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Checks `--dir`, and returns its absolute path, for `log.dirs`.
    fn folder(&self) -> Result<String, ServerError> {
        // An earlier run has left one properties file for each broker, and there are at most 9. A
        // later run must have the same number, because the brokers are the quorum's voters.
        let has_config = |id: &u16| self.dir.join(stored::file_name(id)).exists();
        if let Some(nodes_before) = (1..=9).rfind(has_config)
            && nodes_before != self.nodes
        {
            let what = format!("{} holds a cluster of {nodes_before} nodes", self.dir.display());
            let remedy = format!("write --nodes {nodes_before}, or name another --dir");
            return Err(refused(what, &remedy));
        }

        let absolute = std::path::absolute(&self.dir).ok();
        match absolute.as_deref().and_then(Path::to_str) {
            Some(dir) if !dir.contains([',', '\n', '\r']) => Ok(dir.to_owned()),
            _ => Err(refused(
                "--dir cannot be a value of log.dirs",
                "use a UTF-8 path without commas or line breaks",
            )),
        }
    }

    /// Picks free ports if `--port` is 0. Otherwise checks the ports from `--port` on.
    fn ports(&self) -> Result<ClusterPorts, ServerError> {
        let mut ports = Vec::new();
        let mut reservations = Vec::new();
        // Each broker has three ports: for clients, for the quorum and for metrics.
        for nth in 0..3 * self.nodes {
            if self.port == 0 {
                let reserved =
                    ReservedPort::new().map_err(|error| refused(error, "name a --port"))?;
                ports.push(reserved.address.port());
                reservations.push(reserved);
            } else {
                let port = self.port + nth;
                if let Err(error) = TcpListener::bind(("127.0.0.1", port)) {
                    let remedy = "stop the process that uses it, or name another --port";
                    return Err(refused(format!("port {port}: {error}"), remedy));
                }
                ports.push(port);
            }
        }

        let nodes = usize::from(self.nodes);
        Ok(ClusterPorts {
            broker: ports[..nodes].to_vec(),
            quorum: ports[nodes..2 * nodes].to_vec(),
            metrics: ports[2 * nodes..].to_vec(),
            _reservations: reservations,
        })
    }

    /// Returns the text to print once all brokers are active.
    fn welcome(&self, members: &[Member]) -> String {
        let mut text = String::new();
        let mut addresses = Vec::new();
        let mut metrics_urls = Vec::new();
        for Member { settings, config, process } in members {
            let id = settings.node_id;
            let address = &settings.listeners[0].advertised;
            let pid = process.id();
            writeln!(text, "broker {id} on {address}, pid {pid}, {}", config.display()).ok();

            addresses.push(address.to_string());
            if let Some(listener) = &settings.metrics_listener {
                metrics_urls.push(format!("http://{listener}/metrics"));
            }
        }

        let servers = addresses.join(",");
        let metrics = metrics_urls.join(" ");
        let dir = self.dir.display();
        text + &format!(
            "bootstrap.servers={servers}\nmetrics at {metrics}\n\nTry, in another terminal:\n  \
             echo hello | kcat -b {servers} -t demo -P\n  \
             kcat -b {servers} -t demo -C -e\n\n\
             Ctrl-C stops the cluster; its data stays in {dir}.\n"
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
        let mut process = spawn().map_err(|error| refused(error, "no broker could be started"))?;

        // A broker prints its first line when it is active.
        let mut stdout = BufReader::new(process.stdout.take().expect("it is piped"));
        thread::spawn(move || {
            let is_active = stdout.read_line(&mut String::new()).is_ok_and(|bytes| bytes > 0);
            started.send(is_active)
        });
        Ok(Self { settings, config, process })
    }

    /// Returns whether the broker is running, and prints a line if it has exited. The other brokers
    /// keep running, so that the user can watch the failover.
    fn is_running(&mut self, out: &mut dyn Write) -> bool {
        let Ok(Some(status)) = self.process.try_wait() else { return true };
        self.wait();

        let id = self.settings.node_id;
        let config = quoted(&self.config);
        let line =
            format!("broker {id} exited ({status}); `klog serve --config {config}` restarts it\n");
        print_now(out, &line);
        false
    }

    /// Waits for the broker to exit and records that in its process log. Returns whether the
    /// shutdown was clean.
    fn wait(&mut self) -> bool {
        let is_orderly = self.process.wait().is_ok_and(|status| status.success());
        // A process log lists a broker's steps for checking against the model. One that has its end
        // line stays as it is, and any other is ended as a crash.
        let end_log = |folder| process_log::end_log(folder, self.settings.node_id, End::Crash);
        let has_ended_logs =
            self.settings.process_logs.iter().all(|folder| end_log(folder).is_ok());
        is_orderly && has_ended_logs
    }
}

/// Quotes a path for the shell.
fn quoted(path: &Path) -> String {
    shlex::try_quote(&path.to_string_lossy()).expect("a path has no NUL").into_owned()
}
