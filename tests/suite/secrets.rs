//! No output and no file that others can read has a password, wherever a user puts one and whatever
//! goes wrong.
//!
//! Each password has the same *mark*. A *mistake* spoils the setting that has it, and a *place* is
//! a file, a variable or an argument into which the result is put.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::{fs, thread};

use klog_config::groups::{Flags, plan};
use klog_config::input::{self, File};
use klog_support::{binary, files, read, sized};
use tempfile::{TempDir, tempdir};

const MARK: &str = "tr0ub4dor";

/// Settings with a password: klog's own, two of Kafka's, and one that nobody knows.
const PASSWORDS: [(&str, &str); 4] = [
    ("sasl.password", "tr0ub4dor"),
    ("ssl.key.password", "two tr0ub4dor,tr0ub4dor=="),
    ("sasl.jaas.config", "a.Module required username=\"u\" password=\"tr0ub4dor\";"),
    ("plugin.api.token", "u:tr0ub4dor"),
];

/// `N` is the name, and `V` the value. `Z` is another setting, which stands before them.
const MISTAKES: [&str; 14] = [
    "N=V",
    "N:V",
    "N V",
    "NV",
    "N=\nV",
    "N=\"V",
    "N=\\uV",
    "xN=V",
    "listener.name.$X.N=V",
    "N=V\nN=V2",
    "num.partitions=V\nmin.insync.replicas=V",
    "Z\\\nN=V",
    "Z N=V",
    "Z # N=V",
];

/// Returns each password with each mistake, after each of the `others` if the mistake has one.
fn spoiled(others: &[&str]) -> Vec<String> {
    let mut texts = Vec::new();
    for (name, value) in PASSWORDS {
        for mistake in MISTAKES {
            for other in if mistake.contains('Z') { others } else { &[""] } {
                let piece = |letter| match letter {
                    'N' => name.to_owned(),
                    'V' => value.to_owned(),
                    'Z' => (*other).to_owned(),
                    _ => letter.to_string(),
                };
                texts.push(mistake.chars().map(piece).collect());
            }
        }
    }
    texts
}

/// Runs commands in a folder that anybody may enter, and collects what has the mark.
struct Trial {
    folder: TempDir,
    runs: usize,
    failed_runs: usize,
    leaks: Vec<String>,
}

impl Trial {
    fn new() -> Self {
        let folder = tempdir().unwrap();
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
        Self { folder, runs: 0, failed_runs: 0, leaks: Vec::new() }
    }

    /// Writes a file that only its owner can read.
    fn write(&self, name: &str, text: &str) {
        let path = self.folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    }

    /// Returns a command whose umask hides nothing. `more` are arguments that may have blanks.
    fn command(&self, line: &str, more: &[&str]) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new("sh");
        command.args(["-c", "umask 0; exec \"$@\" 2>&1", "sh"]);
        command.arg(binary(words.next().unwrap())).args(words).args(more);
        command.current_dir(self.folder.path()).stdin(Stdio::null()).stdout(Stdio::piped());
        command
    }

    fn run(&mut self, line: &str, more: &[&str]) {
        self.watch(line, &mut self.command(line, more));
    }

    /// Runs a command. One that serves is stopped once it does.
    fn watch(&mut self, line: &str, command: &mut Command) {
        let mut child = command.spawn().unwrap();
        let mut output = String::new();
        for line in BufReader::new(child.stdout.take().unwrap()).lines() {
            let line = line.unwrap();
            if line.starts_with("broker 1 serves ") || line.starts_with("Ctrl-C") {
                stop(&child);
            }
            output += &(line + "\n");
        }

        self.failed_runs += usize::from(!child.wait().unwrap().success());
        assert!(!output.contains("panicked"), "{command:?}: {output}");
        self.inspect(line, &output);
    }

    fn inspect(&mut self, what: &str, output: &str) {
        self.runs += 1;
        // A message may change the case of a name.
        if let Some(line) = output.lines().find(|line| line.to_lowercase().contains(MARK)) {
            self.leaks.push(format!("{what}: {line}"));
        }
        self.leaks.extend(open_files_with_mark(self.folder.path()));
    }

    fn remove(&self, folder: &str) {
        fs::remove_dir_all(self.folder.path().join(folder)).ok();
    }

    fn finish(mut self, at_least: usize) {
        println!("{} runs, of which {} failed", self.runs, self.failed_runs);
        self.leaks.sort();
        self.leaks.dedup();
        assert!(self.leaks.is_empty(), "{}", self.leaks.join("\n"));
        assert!(self.runs >= at_least && self.failed_runs > 0);
    }
}

fn stop(child: &Child) {
    Command::new("sh").args(["-c", &format!("kill {}", child.id())]).status().unwrap();
}

/// Returns the files that other users can reach, and that have the mark in their name or text.
fn open_files_with_mark(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let path = entry.path();
        let is_open = entry.metadata().is_ok_and(|file| file.permissions().mode() & 0o077 != 0);
        let text = if is_open { fs::read(&path).unwrap_or_default() } else { Vec::new() };
        if path.to_string_lossy().contains(MARK) || String::from_utf8_lossy(&text).contains(MARK) {
            found.push(path.display().to_string());
        }
        if is_open && path.is_dir() {
            found.extend(open_files_with_mark(&path));
        }
    }
    found
}

#[test]
fn a_planted_leak_is_found() {
    let mut trial = Trial::new();
    trial.write("private", MARK);
    trial.run("klog --version", &[]);
    assert_eq!(trial.leaks, [""; 0]);

    trial.run("klog dump-log", &[MARK]);
    assert_eq!(trial.leaks.len(), 1);

    let open = fs::Permissions::from_mode(0o644);
    fs::set_permissions(trial.folder.path().join("private"), open).unwrap();
    trial.run("klog --version", &[]);
    assert_eq!(trial.leaks.len(), 2);
}

/// The compiler keeps a `Secret` out of a message. This keeps its text out of one, too.
#[test]
fn no_reader_of_settings_formats_a_value() {
    let readers = ["model/config/src/input", "impl/src/security", "impl/src/server/settings"];
    let mut sources = files(".rs");
    sources.retain(|file| readers.iter().any(|folder| file.starts_with(folder)));
    assert!(sources.len() > 20);

    for file in sources {
        let text = read(&file);
        assert!(!text.contains("names::shown"), "{file} must quote with `config::quoting`");
        for line in text.lines().filter(|line| line.contains("format!(")) {
            assert!(!line.contains(".expose()"), "{file}: {line}");
        }
    }
}

// ---- klog ----

const OF_KLOG: [&str; 5] = [
    "num.partitions=3",
    "broker.rack=east",
    "num.network.threads=3",
    "metadata.log.dir=metadata",
    "ssl.keystore.location=keys",
];

/// Returns the settings of a single broker, and its address.
fn broker_settings() -> (String, String) {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [address, quorum] = listeners.map(|listener| listener.local_addr().unwrap());
    let settings = format!(
        "node.id=1\nlisteners=PLAINTEXT://{address},CONTROLLER://{quorum}\nlog.dirs=data\n\
         controller.quorum.voters=1@{quorum}\nklog.process.log.dir=steps\n"
    );
    (settings, address.to_string())
}

/// Returns `flag LINE` for each line of a text, as a shell splits it if the user forgets quotes.
fn unquoted<'a>(flag: &'a str, text: &'a str) -> Vec<&'a str> {
    text.lines().flat_map(|line| [flag].into_iter().chain(line.split(' '))).collect()
}

#[test]
#[ignore = "slow"]
fn a_broker_shows_no_password() {
    let mut trial = Trial::new();
    for text in spoiled(&OF_KLOG) {
        let (settings, _) = broker_settings();
        trial.write("clean", &settings);
        trial.write("spoiled", &format!("{settings}{text}\n"));
        trial.run("klog serve --config spoiled", &[]);
        trial.run("klog serve --config clean --override", &[&text]);
        trial.run("klog serve --config clean", &unquoted("--override", &text));

        let (name, value) = text.split_once('=').unwrap_or(("sasl.password", &text));
        let variable = format!("KAFKA_{}", name.replace('.', "_").to_uppercase());
        let mut command = trial.command("klog serve --config clean", &[]);
        trial.watch("a variable", command.env(variable, value));

        // The last line is wrong, so that the command reaches for no quorum.
        trial.write("spoiled", &format!("{settings}{text}\nnode.id=x"));
        trial.run("klog quorum recover --config spoiled", &[]);
        for folder in ["data", "metadata", "steps"] {
            trial.remove(folder);
        }
    }
    trial.finish(500);
}

#[test]
#[ignore = "slow"]
fn a_local_cluster_shows_no_password() {
    const CLUSTER: &str = "klog cluster --nodes 1 --port 0 --dir .";

    let mut trial = Trial::new();
    for text in spoiled(&OF_KLOG[..3]) {
        for arguments in [vec!["--set", &text], unquoted("--set", &text)] {
            trial.write("broker-1.properties", "");
            trial.run(CLUSTER, &arguments);
        }
        trial.write("broker-1.properties", &text);
        trial.run(CLUSTER, &[]);
    }
    trial.finish(240);
}

#[test]
#[ignore = "slow"]
fn a_client_shows_no_password() {
    let mut trial = Trial::new();
    let (settings, address) = broker_settings();
    trial.write("clean", &settings);
    let mut broker = trial.command("klog serve --config clean", &[]).spawn().unwrap();
    let mut log = BufReader::new(broker.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(log.any(|line| line.starts_with("broker 1 serves")));
    let log = thread::spawn(|| log.collect::<Vec<_>>().join("\n"));
    trial.run("klog topic create t --bootstrap-server", &[&address]);

    let others =
        ["security.protocol=SASL_PLAINTEXT", "security.protocol=SSL\nssl.truststore.location=a"];
    let commands = ["topic list", "describe brokers --format json", "produce t", "consume t"];
    for text in spoiled(&others) {
        trial.write("client", &text);
        for command in commands {
            let line = format!("klog {command} --bootstrap-server {address}");
            trial.run(&line, &["--command-config", "client"]);
        }

        // This listener has no SASL, so the login fails.
        trial.write("client", &format!("{}\nsasl.username=u\n{text}", others[0]));
        trial.run("klog topic list --command-config client --bootstrap-server", &[&address]);
    }
    for text in spoiled(&["retention.ms=1"]) {
        for command in ["create u", "alter t"] {
            let line = format!("klog topic {command} --bootstrap-server {address}");
            trial.run(&line, &["--config", &text]);
            trial.run(&line, &unquoted("--config", &text));
        }
    }

    stop(&broker);
    broker.wait().unwrap();
    trial.inspect("the broker", &log.join().unwrap());
    trial.finish(500);
}

#[test]
#[ignore = "slow"]
fn a_password_in_the_wrong_place_of_a_command_line_is_not_shown() {
    let commands = [
        "klog",
        "klog serve",
        "klog cluster --nodes",
        "klog topic list",
        "klog topic list --bootstrap-server",
        "klog scram-user alice",
        "check",
        "check run",
        "check run --brokers",
        "check config",
        "check config --failures",
        "conform",
        "conform simulate",
    ];
    let mut trial = Trial::new();
    for command in commands {
        for words in [
            "sasl.password=tr0ub4dor",
            "sasl.password:tr0ub4dor",
            "sasl.password tr0ub4dor",
            "sasl.password=two tr0ub4dor",
            "--password tr0ub4dor",
            "--sasl.password=tr0ub4dor",
            "alice:tr0ub4dor@127.0.0.1:1",
        ] {
            trial.run(&format!("{command} {words}"), &[]);
        }
    }
    for command in
        ["check run --protocol", "check config --protocol", "conform replay", "conform drill"]
    {
        trial.run(command, &["sasl.password=tr0ub4dor"]);
    }
    trial.run("klog scram-user alice", &[MARK]);
    trial.finish(90);
}

// ---- check config ----

/// A file's name and text. `@@` stands for lines of properties, `%%` for one line, and `NAME` and
/// `VALUE` for its two halves.
const PLACES: [(&str, &str); 14] = [
    ("server.properties", "node.id=2\nlog.dirs=/a\n@@\n"),
    ("kafka.env", "KAFKA_NODE_ID=1\nexport VARIABLE=VALUE\n"),
    ("topics.txt", "Topic: t PartitionCount: 1 ReplicationFactor: 1 Configs: %%\n@@\n"),
    ("configs.txt", "All configs for broker 1 are:\n  @@\n  acks=1 sensitive=false\n"),
    (
        "map.yaml",
        "services:\n  k:\n    image: apache/kafka:4.0.0\n    environment:\n      VARIABLE: VALUE\n",
    ),
    ("list.yaml", "services:\n  k:\n    environment:\n      - KAFKA_NODE_ID=1\n      - KAFKA_%%\n"),
    ("command.yaml", "services:\n  k:\n    command: kafka-server-start.sh a --override %%\n"),
    (
        "set.yaml",
        "kind: StatefulSet\nspec:\n  template:\n    spec:\n      containers:\n      - image: \
         apache/kafka:4.0.0\n        args: [--override, '%%']\n        env:\n        - name: \
         VARIABLE\n          value: VALUE\n",
    ),
    ("config-map.yaml", "kind: ConfigMap\ndata:\n  a.properties: |\n    node.id=2\n    @@\n"),
    ("strimzi.yaml", "kind: Kafka\nspec:\n  kafka:\n    config:\n      NAME: VALUE\n"),
    ("connector.json", "{\"config\": {\"acks\": \"1\",\n\"NAME\": \"VALUE\"}}\n"),
    ("spring.yaml", "spring.kafka:\n  producer.acks: 1\n  properties:\n    NAME: VALUE\n"),
    ("msk.tf", "resource \"aws_msk_configuration\" \"c\" {\n  server_properties = <<E\n@@\nE\n}\n"),
    (
        "topic.tf",
        "variable \"p\" { default = \"VALUE\" }\nresource \"kafka_topic\" \"t\" {\n  count = var.p \
         == \"\" ? 1 : 0\n}\n\
         resource \"kafka_topic\" \"u\" {\n  config = { \"NAME\" = \"VALUE\" }\n}\n",
    ),
];

const OF_CHECK: [&str; 3] =
    ["min.insync.replicas=2", "node.id=1", "inter.broker.protocol.version=2.0.1"];

/// Keeps each search tiny. The flags override no setting that a mistake spoils.
const CONFIG: &str = "check config --replication-factor 1 --failures 1 --max-states 1 --threads 1";

/// Puts the lines of a text into a place, each with the indentation of the first.
fn filled(place: &str, text: &str) -> String {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let variable = format!("KAFKA_{}", name.replace('.', "_").to_uppercase());
    let before = place.split("@@").next().unwrap();
    let indentation = &before[before.trim_end_matches(' ').len()..];

    let pieces = [
        ("@@", text.replace('\n', &format!("\n{indentation}"))),
        ("%%", text.replace("\\\n", "").replace('\n', " ")),
        ("VARIABLE", variable),
        ("NAME", name.to_owned()),
        ("VALUE", value.to_owned()),
    ];
    pieces.iter().fold(place.to_owned(), |place, (hole, piece)| place.replace(hole, piece))
}

/// Returns a text with each slip of the pen beside its last password.
fn damaged(text: &str) -> Vec<String> {
    let (before, after) = text.rsplit_once(MARK).unwrap();
    let mut texts = vec![format!("{before}{MARK}"), text.replace('"', ""), text.repeat(2)];
    for sign in ["\"", "'", "{", "}", "[", ": ", "!", "*", "&", "\\", "\t", "\n", "${", "${X:?"] {
        texts.push(format!("{before}{sign}{MARK}{after}"));
        texts.push(format!("{before}{MARK}{sign}{after}"));
    }
    texts
}

/// Returns all that a report can know of a file: the plan of its searches, or the error.
fn reading(name: &str, text: &str) -> String {
    let file = File { name: name.to_owned(), text: text.to_owned() };
    match input::read(&[file], &|_| None).and_then(|sources| plan(&sources, &Flags::default())) {
        Ok(plan) => {
            let versions = plan.groups.iter().flat_map(|group| &group.pins);
            format!("{plan:?} {:?}", versions.map(ToString::to_string).collect::<Vec<_>>())
        }
        Err(error) => error,
    }
}

/// Reads each place with every mistake and every damage. Returns a file's name and text for each
/// different reading, since equal readings give equal reports. By day it returns only some.
fn configurations(trial: &mut Trial) -> Vec<(&'static str, String)> {
    let mut by_reading = BTreeMap::new();
    for (name, place) in PLACES {
        let mistaken = spoiled(&OF_CHECK).into_iter().map(|text| filled(place, &text));
        for text in mistaken.chain(damaged(&filled(place, "ssl.key.password=tr0ub4dor"))) {
            let reading = reading(name, &text);
            trial.inspect(name, &reading);
            by_reading.insert(reading, (name, text));
        }
    }
    println!("{} files have {} different readings", trial.runs, by_reading.len());
    by_reading.into_values().step_by(sized(8, 1)).collect()
}

#[test]
#[ignore = "slow"]
fn check_config_shows_no_password() {
    let mut trial = Trial::new();
    for (name, text) in configurations(&mut trial) {
        trial.write(name, &text);
        trial.run(CONFIG, &[name, "--all", "--record", "traces"]);
        trial.run(CONFIG, &[name, "--format", "json"]);
        trial.remove("traces");
    }
    for text in spoiled(&OF_CHECK[..1]) {
        trial.run(CONFIG, &[&text]);
        trial.run(CONFIG, &text.split_whitespace().collect::<Vec<_>>());
    }
    trial.finish(1700);
}

#[test]
#[ignore = "slow"]
fn a_command_that_expects_another_file_shows_no_password() {
    let commands = [
        "check show",
        "check explain",
        "check suite",
        "check run --protocol",
        "conform replay",
        "conform accept",
        "conform drill --drills",
        "conform simulate --schedule",
        "klog dump-log",
        "klog serve --config",
    ];
    let mut trial = Trial::new();
    let only_password = [("line", "@@\n"), ("object.json", "{\"NAME\": \"VALUE\"}\n")];
    for (name, place) in PLACES.into_iter().chain(only_password) {
        trial.write(name, &filled(place, "ssl.key.password=tr0ub4dor"));
        for command in commands {
            trial.run(command, &[name]);
        }
    }
    trial.finish(160);
}

/// The page has the pasted text once more, in the field in which the user goes on editing it.
#[test]
#[ignore = "slow"]
fn the_explorer_shows_a_pasted_password_only_in_its_field() {
    let mut trial = Trial::new();
    let mut explorer = trial.command("check explore --address 127.0.0.1:0", &[]).spawn().unwrap();
    let mut log = BufReader::new(explorer.stdout.take().unwrap()).lines().map(Result::unwrap);
    let greeting = log.find(|line| line.contains("http://")).unwrap();
    let address = greeting.split("http://").nth(1).unwrap().split(['/', ' ']).next().unwrap();

    for (name, text) in configurations(&mut trial) {
        let text: String =
            text.bytes().flat_map(|byte| ["%".into(), format!("{byte:02X}")]).collect();
        let form = format!("failures=1&replication.factor=1&text={text}");
        let mut stream = TcpStream::connect(address).unwrap();
        let request = format!(
            "POST /config HTTP/1.0\r\nHost: {address}\r\nContent-Length: {}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n\r\n{form}",
            form.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();

        let (before, rest) = page.split_once("<textarea").expect("the form");
        let (_, after) = rest.split_once("</textarea>").unwrap();
        trial.failed_runs += usize::from(!before.contains(" 200 OK"));
        trial.inspect(name, &[before, after].concat().replace('<', "\n"));
    }

    stop(&explorer);
    explorer.wait().unwrap();
    trial.inspect("the Explorer", &log.collect::<String>());
    trial.finish(1500);
}
