//! A new user's path in Firefox, which is driven through its Marionette protocol.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use klog_launch::process::Supervised;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::Explorer;
use crate::process::eventually;

/// Marionette takes any free port. Without DNS, Firefox cannot reach its maker's services.
const PREFERENCES: &str = "user_pref('marionette.port', 0);\n\
                           user_pref('network.dns.disabled', true);\n\
                           user_pref('network.connectivity-service.enabled', false);\n\
                           user_pref('browser.download.folderList', 2);\n";

/// The keys of WebDriver that have no character.
const END: &str = "\u{e010}";
const ENTER: &str = "\u{e007}";

struct Firefox {
    /// Comes before `folder`, so that the browser has exited when that is removed.
    _process: Supervised,
    /// Each message is its length, a colon, and JSON.
    stream: BufReader<TcpStream>,
    /// Holds the browser's profile and downloads.
    folder: TempDir,
}

impl Firefox {
    fn start() -> Self {
        let folder = TempDir::new().expect("a folder");
        let downloads = format!("user_pref('browser.download.dir', {});", json!(folder.path()));
        fs::write(folder.path().join("user.js"), [PREFERENCES, &downloads].concat())
            .expect("written");

        let mut command = Command::new("firefox-esr");
        command.args(["--headless", "--marionette", "--profile"]).arg(folder.path());
        command.env("HOME", folder.path()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = Supervised::spawn(&mut command).expect("`.ci/run browser` installs Firefox");

        let stream = eventually("Firefox listens", || {
            let port = fs::read_to_string(folder.path().join("MarionetteActivePort")).ok()?;
            TcpStream::connect(("127.0.0.1", port.trim().parse().ok()?)).ok()
        });
        let mut firefox = Self { _process: process, stream: BufReader::new(stream), folder };

        // The browser greets first.
        firefox.receive();
        firefox.call("NewSession", &json!({}));
        firefox.call("SetWindowRect", &json!({"width": 1366, "height": 900}));
        firefox
    }

    fn receive(&mut self) -> Value {
        let mut length = Vec::new();
        self.stream.read_until(b':', &mut length).expect("Firefox responds");
        let length = String::from_utf8_lossy(&length).trim_end_matches(':').parse();

        let mut message = vec![0; length.expect("a length")];
        self.stream.read_exact(&mut message).expect("a whole message");
        serde_json::from_slice(&message).expect("JSON")
    }

    fn call(&mut self, command: &str, parameters: &Value) -> Value {
        let message = json!([0, 1, format!("WebDriver:{command}"), parameters]).to_string();
        write!(self.stream.get_mut(), "{}:{message}", message.len()).expect("Firefox listens");

        // A response has its type, the command's number, an error, and the result.
        let response = self.receive();
        assert!(response[2].is_null(), "{command} {parameters}: {response}");
        response[3]["value"].clone()
    }

    /// Waits until an element has this text.
    fn read(&mut self, selector: &str, text: &str) {
        let script = "return document.querySelector(arguments[0])?.innerText ?? null";
        eventually(&format!("`{text}` in {selector}"), || {
            let found = self.call("ExecuteScript", &json!({"script": script, "args": [selector]}));
            found.as_str()?.contains(text).then_some(())
        });
    }

    fn element(&mut self, selector: &str) -> Value {
        let found = self.call("FindElement", &json!({"using": "css selector", "value": selector}));
        found.as_object().and_then(|found| found.values().next()).expect("an element").clone()
    }

    fn click(&mut self, selector: &str) {
        let id = self.element(selector);
        self.call("ElementClick", &json!({"id": id}));
    }

    fn type_into(&mut self, selector: &str, text: &str) {
        let id = self.element(selector);
        self.call("ElementSendKeys", &json!({"id": id, "text": text}));
    }
}

#[test]
fn the_loss_is_watched_fixed_and_saved_in_firefox() {
    let explorer = Explorer::start();
    let mut firefox = Firefox::start();
    firefox.call("Navigate", &json!({"url": format!("http://{}/", explorer.host)}));

    // The story plays by itself.
    firefox.click(".hero a.primary");
    firefox.read(".under", "Step 1 of 14");
    firefox.type_into("body", END);
    firefox.read(".account", "The committed v1 is lost");

    let editor = firefox.element("[name=line]");
    firefox.call("ElementClear", &json!({"id": editor}));
    firefox.type_into("[name=line]", &format!("leo{ENTER}"));
    firefox.read(".ending", "The record survives");
    firefox.read(".judged.fails", "is lost");

    firefox.click("[popovertarget=tools]");
    firefox.type_into("[name=find]", &format!("b1.hwm = 1{ENTER}"));
    firefox.read(".reply", "did you mean");

    firefox.click("a.save");
    let file = firefox.folder.path().join("kaen-log.html");
    eventually("the download", || {
        fs::read_to_string(&file).ok().filter(|it| it.contains("</html>"))
    });
    drop(explorer);

    firefox.call("Navigate", &json!({"url": format!("file://{}", file.display())}));
    firefox.read(".frame:not([hidden]) .ending", "The record survives");
    firefox.click("[data-key=back]");
    firefox.read(".frame:not([hidden]) .under", "Step 13 of 14");
}
