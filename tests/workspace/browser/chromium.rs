//! Chromium without a window, driven over its DevTools protocol through two pipes: no port is
//! opened, and no crate is needed whose features would have the model built anew.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

/// Chromium reads commands from file 3 and answers in file 4. The shell lays its own ends there.
const PIPES: &str = "exec chromium \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1";
const ARGS: [&str; 8] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--hide-scrollbars",
    "--no-first-run",
    "--remote-debugging-pipe",
];

/// A running browser, which ends with this. What is asked goes to the tab that was opened last.
pub struct Chromium {
    process: Child,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
    commands: u64,
    tab: Option<String>,
    /// All that was heard and not asked for, in its order.
    events: Vec<Value>,
    /// Its profile, and what it downloads.
    folder: TempDir,
}

impl Chromium {
    pub fn start() -> Self {
        let folder = TempDir::new().expect("a folder");
        let mut process = Command::new("sh")
            .args(["-c", PIPES, "chromium"])
            .args(ARGS)
            .arg(format!("--user-data-dir={}", folder.path().join("profile").display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a shell");
        let to = process.stdin.take().expect("it is piped");
        let from = BufReader::new(process.stdout.take().expect("it is piped"));
        Self { process, to, from, commands: 0, tab: None, events: Vec::new(), folder }
    }

    /// The next message. A dialogue holds up all else, so it is a failure.
    fn hear(&mut self) -> Value {
        let mut message = Vec::new();
        self.from.read_until(0, &mut message).expect("a pipe");
        assert_eq!(message.pop(), Some(0), "chromium has ended; is it installed?");
        let message: Value = serde_json::from_slice(&message).expect("JSON");
        assert_ne!(message["method"], "Page.javascriptDialogOpening", "{message}");
        message
    }

    /// What a command answers.
    pub fn call(&mut self, method: &str, params: &Value) -> Value {
        self.commands += 1;
        let mut command = json!({"id": self.commands, "method": method, "params": params});
        if let Some(tab) = &self.tab {
            command["sessionId"] = json!(tab);
        }
        write!(self.to, "{command}\0").expect("chromium listens");
        loop {
            let mut message = self.hear();
            if message["id"] == self.commands {
                assert!(message["error"].is_null(), "{method}: {message}");
                return message["result"].take();
            }
            self.events.push(message);
        }
    }

    /// Calls, and waits for the first event after that which is as wanted.
    fn call_until(&mut self, method: &str, params: &Value, wanted: impl Fn(&Value) -> bool) {
        let mut next = self.events.len();
        self.call(method, params);
        loop {
            if self.events[next..].iter().any(&wanted) {
                return;
            }
            next = self.events.len();
            let event = self.hear();
            self.events.push(event);
        }
    }

    /// Opens an address in a new tab.
    pub fn open(&mut self, address: &str) {
        self.tab = None;
        let target = self.call("Target.createTarget", &json!({"url": "about:blank"}));
        let target = json!({"targetId": target["targetId"], "flatten": true});
        let session = self.call("Target.attachToTarget", &target);
        self.tab = session["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page", "Runtime", "Log", "Network"] {
            self.call(&format!("{domain}.enable"), &json!({}));
        }
        let loaded = |event: &Value| event["method"] == "Page.loadEventFired";
        self.call_until("Page.navigate", &json!({"url": address}), loaded);
    }

    /// What an expression is in the page; a promise is waited for.
    pub fn ask(&mut self, expression: &str) -> Value {
        let params = json!({
            "expression": expression, "awaitPromise": true, "returnByValue": true,
        });
        let mut answer = self.call("Runtime.evaluate", &params);
        assert!(answer["exceptionDetails"].is_null(), "{expression}: {answer}");
        answer["result"]["value"].take()
    }

    /// Does what leads to another page, and waits for that.
    pub fn leave(&mut self, expression: &str) {
        let loaded = |event: &Value| event["method"] == "Page.loadEventFired";
        self.call_until("Runtime.evaluate", &json!({"expression": expression}), loaded);
    }

    /// What an expression that gives a text gives.
    pub fn text(&mut self, expression: &str) -> String {
        let value = self.ask(expression);
        value.as_str().unwrap_or_else(|| panic!("{expression} is {value}")).to_owned()
    }

    /// Waits until an expression is true in the page, 20 seconds at most.
    pub fn wait(&mut self, expression: &str) {
        let came = self.ask(&format!(
            "(async () => {{ for (let i = 0; i < 2000; i++) {{ if ({expression}) return true; \
             await new Promise(go => setTimeout(go, 10)); }} return false; }})()"
        ));
        assert!(came == true, "never came: {expression}\n{}", self.text("document.body.innerText"));
    }

    /// Presses a key and lets it go.
    pub fn press(&mut self, key: &str) {
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            "ArrowRight" => (39, ""),
            "ArrowDown" => (40, ""),
            "." => (190, key),
            _ => (i32::from(key.to_ascii_uppercase().as_bytes()[0]), key),
        };
        for kind in ["keyDown", "keyUp"] {
            let text = if kind == "keyDown" { text } else { "" };
            let params = json!({
                "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code,
            });
            self.call("Input.dispatchKeyEvent", &params);
        }
    }

    /// Follows an address that is a file, and reads it.
    pub fn download(&mut self, address: &str) -> String {
        let folder = self.folder.path().join("downloads");
        let allow = json!({"behavior": "allow", "downloadPath": folder, "eventsEnabled": true});
        self.call("Browser.setDownloadBehavior", &allow);
        let done = |event: &Value| event["params"]["state"] == "completed";
        self.call_until("Page.navigate", &json!({"url": address}), done);
        let mut files = folder.read_dir().expect("a folder");
        let file = files.next().expect("a file").expect("a name");
        std::fs::read_to_string(file.path()).expect("a text")
    }

    /// Writes what the tab shows as a picture: this many pixels wide, and as high as it is.
    pub fn picture(&mut self, path: &Path, width: u32, height: u32) {
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", &size);
        let whole = json!({"captureBeyondViewport": true});
        let picture = self.call("Page.captureScreenshot", &whole);
        let file = File::create(path).expect("the picture can be written");
        let decode = Command::new("base64").arg("-d").stdin(Stdio::piped()).stdout(file).spawn();
        let mut decode = decode.expect("base64 of coreutils");
        let text = picture["data"].as_str().expect("a picture").as_bytes();
        decode.stdin.take().expect("it is piped").write_all(text).expect("it reads");
        assert!(decode.wait().expect("it ends").success());
    }

    /// What a page must not do: ask another host than this, or complain (errors, broken policy).
    pub fn offences(&self, host: &str) -> Vec<String> {
        let is_offence = |event: &&Value| {
            let params = &event["params"];
            match event["method"].as_str() {
                Some("Network.requestWillBeSent") => {
                    let url = params["request"]["url"].as_str().unwrap_or_default();
                    !url.starts_with(&format!("http://{host}/"))
                }
                // A browser asks every server for an icon, which no page has named.
                Some("Log.entryAdded") => {
                    let entry = &params["entry"];
                    entry["level"] == "error"
                }
                Some("Runtime.consoleAPICalled") => params["type"] == "error",
                Some("Runtime.exceptionThrown") => true,
                _ => false,
            }
        };
        self.events.iter().filter(is_offence).map(Value::to_string).collect()
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // It may have ended before, which is told elsewhere. Its folder can go only after it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
