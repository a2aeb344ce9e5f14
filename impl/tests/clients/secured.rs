//! A rolling restart of a cluster with TLS and SCRAM, configured as in docs/operating.md.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use klog::security::scram::user_line;
use klog_host::os::ReservedPort;

use crate::client::Client;
use crate::driver::{self, Process};
use crate::{CLIENTS, KLOG};
use std::thread::sleep;

#[test]
#[ignore = "installs and runs six clients"]
fn clients_log_in_over_tls_and_have_no_error_in_a_rolling_restart() {
    let temporary = tempfile::tempdir().unwrap();
    let reserved = [(); 9].map(|()| ReservedPort::new().unwrap());
    let dir = temporary.path();
    let ports = reserved.each_ref().map(|port| port.address.port());
    configure(dir, ports);
    // Each broker has three ports. The first three use SASL, the next three are the quorum's, and
    // the last three take a client's certificate.
    let servers = server_list(&ports[..3]);
    let by_certificate = server_list(&ports[6..]);
    a_host_that_the_certificate_does_not_name_is_refused(dir);

    let mut brokers = [1, 2, 3].map(|id| Some(serve(dir, id)));
    brokers.iter().flatten().for_each(until_it_serves);
    let quorum_port = ports[3];
    let certificate_port = ports[6];
    strangers_are_refused(dir, &servers, [quorum_port, certificate_port]);
    for name in CLIENTS {
        operate(dir, &servers, "operator", &format!("topic create {name}"));
    }

    // Every client works in rounds of producing and consuming, while each broker restarts in turn.
    let is_over = &AtomicBool::new(false);
    let rounds = CLIENTS.map(|_| AtomicUsize::new(0));
    let servers = &servers;
    let by_certificate = &by_certificate;
    thread::scope(|scope| {
        // A driver exits at its client's first error, which fails the test.
        let work = move |name: &'static str, rounds: &AtomicUsize| {
            let servers = if name == "kcat" { by_certificate } else { servers };
            let mut client = Client::start(name, servers, Some(&dir.join("ca.pem")));
            while !is_over.load(SeqCst) {
                client.send("none");
                client.is_acknowledged();
                // The test does not wait for offset commits, so any record may be delivered again.
                client.reads_on([0; 3]);
                rounds.fetch_add(1, SeqCst);
                sleep(Duration::from_millis(20));
            }
        };
        let clients: Vec<_> = CLIENTS
            .into_iter()
            .zip(&rounds)
            .map(|(name, rounds)| scope.spawn(move || work(name, rounds)))
            .collect();

        // Waits until each client has completed another round, or has failed.
        let all_go_on = || {
            for (client, rounds) in clients.iter().zip(&rounds) {
                let before = rounds.load(SeqCst);
                while rounds.load(SeqCst) == before && !client.is_finished() {
                    sleep(Duration::from_millis(20));
                }
            }
        };

        let restart_all = || {
            all_go_on();
            for (id, broker) in (1..).zip(&mut brokers) {
                let answer = operate(dir, servers, "operator", &format!("may-stop {id} --wait 60"));
                assert!(answer.starts_with("Yes"), "{answer}");
                // Dropping the broker sends SIGTERM and waits for it to exit.
                *broker = None;
                until_it_serves(broker.insert(serve(dir, id)));
                all_go_on();
            }
        };

        // The scope waits for the clients, so they must be stopped even if a restart fails.
        let restarted = catch_unwind(AssertUnwindSafe(restart_all));
        is_over.store(true, SeqCst);
        restarted.unwrap();
    });
}

fn server_list(ports: &[u16]) -> String {
    let addresses: Vec<_> = ports.iter().map(|port| format!("localhost:{port}")).collect();
    addresses.join(",")
}

fn a_host_that_the_certificate_does_not_name_is_refused(dir: &Path) {
    let settings = fs::read_to_string(dir.join("1.properties")).unwrap();
    fs::write(dir.join("misnamed"), settings.replace("1@localhost", "1@127.0.0.1")).unwrap();

    let output =
        Command::new(KLOG).args(["serve", "--config", "misnamed"]).current_dir(dir).output();
    let said = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(said.ends_with("sign a certificate for 127.0.0.1\n"), "{said}");
}

/// Writes the certificates, the users and the settings. The ports are grouped by listener.
fn configure(dir: &Path, ports: [u16; 9]) {
    let certify = |name: &str, more: &str| {
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} \
             -keyout {name}.key -out {name}.pem {more}"
        );
        driver::run(Command::new("openssl").args(request.split_whitespace()).current_dir(dir));
    };

    // The CA signs the certificates of the brokers and of the client `app`. `other` signs itself.
    certify("ca", "-addext keyUsage=keyCertSign");
    certify("other", "");
    let leaf = "-addext subjectAltName=DNS:localhost -addext basicConstraints=CA:false";
    certify("broker", &format!("-CA ca.pem -CAkey ca.key {leaf}"));
    certify("app", "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:false");

    let write = |name: &str, text: String| fs::write(dir.join(name), text).unwrap();
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    write("keystore.pem", read("broker.key") + &read("broker.pem"));
    let users = ["app", "broker"].map(|user| user_line(user, &format!("{user} secret")).unwrap());
    write("users", users.join("\n"));

    // These are three files for `--command-config`. Only the first one works.
    let login = "security.protocol=SASL_SSL\nsasl.username=app\nsasl.password=app secret";
    write("operator", format!("{login}\nssl.truststore.location=ca.pem"));
    write("mistrustful", format!("{login}\nssl.truststore.location=other.pem"));
    write("plain", login.replace("SASL_SSL", "SASL_PLAINTEXT"));

    let voters = [1, 2, 3].map(|id| format!("{id}@localhost:{}", ports[id + 2])).join(",");
    for id in 1..=3 {
        let [port, quorum, tls] = [0, 3, 6].map(|first| ports[first + id - 1]);
        let settings = format!(
            "node.id={id}\nlog.dirs=data-{id}\ncontroller.quorum.voters={voters}\n\
             listeners=SASL_SSL://localhost:{port},CONTROLLER://localhost:{quorum},\
             SSL://localhost:{tls}\ninter.broker.listener.name=SASL_SSL\nssl.client.auth=required\n\
             listener.security.protocol.map=CONTROLLER:SSL\n\
             ssl.keystore.location=keystore.pem\nssl.truststore.location=ca.pem\n\
             klog.sasl.users.file=users\nsasl.username=broker\nsasl.password=broker secret\n\
             num.partitions=3\ndefault.replication.factor=3\nmin.insync.replicas=2\n\
             offsets.topic.num.partitions=3\ngroup.initial.rebalance.delay.ms=0\n\
             klog.log.partitions=false\n"
        );
        write(&format!("{id}.properties"), settings);
    }
}

fn serve(dir: &Path, id: usize) -> Process {
    let mut klog = Command::new(KLOG);
    klog.args(["serve", "--config", &format!("{id}.properties")]).current_dir(dir);
    Process::start(&format!("broker {id}"), &mut klog)
}

fn until_it_serves(broker: &Process) {
    broker.read("its start", |line| line.contains(" serves ").then_some(()));
}

/// Runs a `klog` command, and returns its standard output and standard error.
fn operate(dir: &Path, servers: &str, config: &str, command: &str) -> String {
    let mut klog = Command::new(KLOG);
    klog.args(command.split(' ')).args(["--bootstrap-server", servers, "--command-config", config]);
    let output = klog.current_dir(dir).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Checks that bad client settings and untrusted certificates are rejected. `ports` are the two
/// ports of one broker that ask for a certificate, with the quorum's first.
fn strangers_are_refused(dir: &Path, servers: &str, ports: [u16; 2]) {
    for (config, why) in [("mistrustful", "UnknownIssuer"), ("plain", "--command-config")] {
        let said = operate(dir, servers, config, "topic list");
        assert!(said.starts_with("klog: no broker responds") && said.contains(why), "{said}");
    }

    // Use TLS 1.2, where the handshake itself fails if the client's certificate is rejected.
    let is_accepted = |port: u16, name: Option<&str>| {
        let identity = match name {
            Some(name) => format!("-cert {name}.pem -key {name}.key"),
            None => String::new(),
        };
        let arguments = format!("s_client -tls1_2 -connect localhost:{port} {identity}");
        let mut openssl = Command::new("openssl");
        openssl.args(arguments.split_whitespace()).current_dir(dir);
        openssl.output().unwrap().status.success()
    };
    for port in ports {
        let accepted = [Some("broker"), Some("other"), None].map(|name| is_accepted(port, name));
        assert_eq!(accepted, [true, false, false]);
    }

    // The quorum must reject a client's certificate, although the brokers' CA has signed it.
    let hello = br#"{"version":1,"from":2,"to":1,"voters":[1,2,3]}"#;
    let frame_length = (8 + hello.len() as u32).to_be_bytes();
    let json_length = (hello.len() as u64).to_be_bytes();
    fs::write(dir.join("hello"), [&frame_length[..], &json_length, hello].concat()).unwrap();

    let arguments =
        format!("s_client -quiet -connect localhost:{} -cert app.pem -key app.key", ports[0]);
    let mut openssl = Command::new("openssl");
    openssl.args(arguments.split(' ')).stdin(fs::File::open(dir.join("hello")).unwrap());
    let response = openssl.current_dir(dir).output().unwrap().stdout;
    assert!(String::from_utf8_lossy(&response).contains("for no member's host"), "{response:?}");
}
