//! Other users of the machine can read no record, and no client is told a password.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use klog::server::settings::Settings;
use klog::server::sync_file;
use klog::wire::{DescribeConfigsRequest, DescribeConfigsResponse, DescribeResource};
use tempfile::tempdir;

use crate::fleet::CURRENT;
use crate::support::{Client, Process, broker, eventually, single_broker_settings};

/// Starts the broker of the file `settings`, with a umask that hides nothing.
fn serve(dir: &Path) -> Process {
    let arguments = ["-c", "umask 0; exec \"$0\" serve --config settings", CURRENT];
    Process::of("sh".as_ref(), dir, &arguments, Stdio::inherit())
}

/// Starts a broker, writes a record, and stops the broker.
fn write_a_record(dir: &Path, more: &str) {
    fs::write(dir.join("settings"), single_broker_settings("data".as_ref(), more)).unwrap();
    let mut broker = serve(dir);
    Client::to(&broker.address()).pipe("produce t", "private");
    assert_eq!(broker.interrupt(), Some(0));
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

/// Calls `visit` with a folder and with all that is in it.
fn walk(path: &Path, visit: &mut impl FnMut(&Path)) {
    visit(path);
    for entry in fs::read_dir(path).into_iter().flatten() {
        walk(&entry.unwrap().path(), visit);
    }
}

/// Opens the folders and the process logs. Any other file would count as restored afterwards.
fn open_to_all(folder: &Path) {
    walk(folder, &mut |path| {
        if path.is_dir() || path.extension().is_some_and(|end| end == "jsonl") {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }
    });
}

#[test]
fn all_that_a_broker_creates_is_private() {
    let dir = tempdir().unwrap();
    write_a_record(dir.path(), "metadata.log.dir=metadata\nklog.process.log.dir=steps");

    for folder in ["data", "metadata", "steps"] {
        let mut count = 0;
        walk(&dir.path().join(folder), &mut |path| {
            assert_eq!(mode(path), if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
            count += 1;
        });
        assert!(count > 1, "{folder}");
    }
}

#[test]
fn folders_that_are_open_get_closed_and_their_parents_do_not() {
    let dir = tempdir().unwrap();
    let mode_of = |name| mode(&dir.path().join(name));
    write_a_record(dir.path(), "metadata.log.dir=metadata\nklog.process.log.dir=steps");
    open_to_all(dir.path());

    let mut broker = serve(dir.path());
    assert_eq!(Client::to(&broker.address()).run("consume t"), "private\n");
    let closed = ["data", "metadata/__klog_quorum", "steps/broker-1.1.jsonl"];
    assert_eq!(closed.map(mode_of), [0o700; 3]);
    assert_eq!([".", "metadata", "steps"].map(mode_of), [0o755; 3]);
}

#[test]
fn of_a_shared_data_folder_only_the_brokers_part_is_closed() {
    for (folder_mode, foreign) in [(0o1777, None), (0o755, Some("data/python-3"))] {
        let dir = tempdir().unwrap();
        let path = |name| dir.path().join(name);
        write_a_record(dir.path(), "");
        if let Some(foreign) = foreign {
            fs::create_dir_all(path(foreign).join("bin")).unwrap();
        }
        open_to_all(dir.path());
        fs::set_permissions(path("data"), Permissions::from_mode(folder_mode)).unwrap();

        // Whether the broker accepts the foreign folder does not matter.
        let _broker = serve(dir.path());
        let is_closed = |name| mode(&path(name)) == 0o700;
        let closed = || (is_closed("data/t-0") && is_closed("data/__klog_quorum")).then_some(());
        eventually("the broker's directories are closed", closed);
        assert_eq!(mode(&path("data")), folder_mode);
        assert!(foreign.is_none_or(|foreign| !is_closed(foreign)));
    }
}

#[test]
fn the_service_keeps_its_folder_private() {
    let unit = include_str!("../../klog.service");
    assert!(unit.contains("\nStateDirectoryMode=0700\n") && unit.contains("\nUMask=0077\n"));
}

#[test]
fn describe_configs_and_debug_have_no_password() {
    const SETTINGS: &str = "sasl.password=tr0ub4dor\nssl.key.password=123456789\n\
        listener.name.plaintext.scram-sha-256.sasl.jaas.config=M required \
        username=u password=tr0ub4dor;\n\
        remote.plugin.token=tr0ub4dor\nzookeeper.authtr0ub4dor\n\
        remote.plugin.threads=4\nbroker.rack=east";
    let has_password = |text: String| text.contains("tr0ub4dor") || text.contains("123456789");

    let dir = tempdir().unwrap();
    let settings = Settings::parse("s", &single_broker_settings(dir.path(), SETTINGS)).unwrap();
    assert!(!has_password(format!("{settings:?}")));

    let (broker, client) = broker(dir.path(), SETTINGS, sync_file);
    let request = DescribeConfigsRequest {
        resources: vec![DescribeResource { resource_type: 4, name: "1", keys: None }],
        include_synonyms: true,
        include_documentation: true,
    };
    let mut connection = client.connection();
    let response: DescribeConfigsResponse<'_> = connection.call(4, &request).unwrap();
    assert!(!has_password(format!("{response:?}")));

    let configs = &response.resources[0].configs;
    let value = |name| configs.iter().find(|config| config.name == name).unwrap().value;
    let names = ["broker.rack", "remote.plugin.threads", "remote.plugin.token", "sasl.password"];
    assert_eq!(names.map(value), [Some("east"), Some("4"), None, None]);
    broker.shut_down().unwrap();
}
