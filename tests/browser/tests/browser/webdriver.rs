//! A headless browser behind its WebDriver program, for tests that are not asynchronous.

use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use fantoccini::{Client, ClientBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use klog_launch::process::Supervised;
use klog_support::process::{ReservedPort, eventually, retry};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The browser and its driver end on drop.
pub struct Session {
    pub client: Client,
    pub runtime: Runtime,
    _driver: Supervised,
    /// Holds the browser's profile and downloads.
    folder: TempDir,
}

impl Session {
    /// `capabilities` gets the folder for downloads.
    pub fn start(driver: &str, capabilities: impl Fn(PathBuf) -> Value) -> Self {
        let folder = TempDir::new().expect("a folder");
        let downloads = folder.path().join("downloads");
        fs::create_dir(&downloads).expect("a folder");

        let port = ReservedPort::new().expect("a port");
        let mut command = Command::new(driver);
        command.arg(format!("--port={}", port.address.port()));
        command.env("HOME", folder.path()).env("TMPDIR", folder.path());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let driver = Supervised::spawn(&mut command).expect("`.ci/run --all` installs the driver");

        let mut builder = ClientBuilder::new(HttpConnector::new());
        builder.capabilities(capabilities(downloads).as_object().expect("an object").clone());
        let runtime = Runtime::new().expect("a runtime");
        let address = format!("http://{}", port.address);
        let client = retry(|| runtime.block_on(builder.connect(&address)));
        Self { client, runtime, _driver: driver, folder }
    }

    /// Waits for a command of [`Self::client`], which must succeed. It fails if a dialog is open.
    #[track_caller]
    pub fn run<T>(&self, command: impl Future<Output = Result<T, impl Debug>>) -> T {
        self.runtime.block_on(command).expect("the browser obeys")
    }

    /// Waits until a file has been downloaded, and returns its path.
    pub fn download(&self) -> PathBuf {
        eventually("the download", || {
            let mut files = fs::read_dir(self.folder.path().join("downloads")).ok()?;
            let file = files.next()?.ok()?;
            // A browser writes under a temporary name, and may create an empty file beside it.
            let name = file.file_name().into_string().ok()?;
            let is_temporary = name.starts_with('.')
                || [".crdownload", ".part"].iter().any(|end| name.contains(end));
            let is_whole =
                !is_temporary && files.next().is_none() && file.metadata().ok()?.len() > 0;
            is_whole.then(|| file.path())
        })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // This ends the browser, which would outlive its driver.
        self.runtime.block_on(self.client.clone().close()).ok();
    }
}
