//! Drives headless Chromium with the DevTools protocol over two pipes. Pipes need no port and no
//! extra crate. An extra crate could enable Cargo features that force a rebuild of the model.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

use klog_launch::process::Supervised;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Chromium reads commands from descriptor 3 and responds on 4; the shell redirects our pipes
/// there.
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

/// A running browser, killed on drop. Commands go to the most recently opened tab.
pub struct Chromium {
    /// Comes before `folder`, so that the browser has exited when that is removed.
    _process: Supervised,
    /// The pipe that carries commands.
    to: ChildStdin,
    /// The pipe that carries responses and events. Each message ends with a zero byte.
    from: BufReader<ChildStdout>,
    /// The id of the last command.
    commands: u64,
    tab: Option<String>,
    /// Every message that was not a response, in order.
    events: Vec<Value>,
    /// Holds the browser's profile and downloads.
    folder: TempDir,
}

impl Chromium {
    pub fn start() -> Self {
        let folder = TempDir::new().expect("a folder");
        let mut shell = Command::new("sh");
        shell
            .args(["-c", PIPES, "chromium"])
            .args(ARGS)
            .arg(format!("--user-data-dir={}", folder.path().join("profile").display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = Supervised::spawn(&mut shell).expect("a shell");
        let to = process.stdin.take().expect("it is piped");
        let from = BufReader::new(process.stdout.take().expect("it is piped"));
        Self { _process: process, to, from, commands: 0, tab: None, events: Vec::new(), folder }
    }

    /// Returns the next message. Panics if the page opens a dialog, which would block the page.
    fn receive(&mut self) -> Value {
        let mut message = Vec::new();
        self.from.read_until(0, &mut message).expect("a pipe");
        assert_eq!(message.pop(), Some(0), "chromium has ended; is it installed?");
        let message: Value = serde_json::from_slice(&message).expect("JSON");
        assert_ne!(message["method"], "Page.javascriptDialogOpening", "{message}");
        message
    }

    /// Sends a command and returns its result.
    pub fn call(&mut self, method: &str, params: &Value) -> Value {
        self.commands += 1;
        let mut command = json!({"id": self.commands, "method": method, "params": params});
        if let Some(tab) = &self.tab {
            command["sessionId"] = json!(tab);
        }
        write!(self.to, "{command}\0").expect("chromium listens");
        loop {
            let mut message = self.receive();
            if message["id"] == self.commands {
                assert!(message["error"].is_null(), "{method}: {message}");
                return message["result"].take();
            }
            self.events.push(message);
        }
    }

    /// Sends a command, then waits for a matching event.
    fn call_until(&mut self, method: &str, params: &Value, matches: impl Fn(&Value) -> bool) {
        let mut next = self.events.len();
        self.call(method, params);
        loop {
            if self.events[next..].iter().any(&matches) {
                return;
            }
            next = self.events.len();
            let event = self.receive();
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

    /// Evaluates an expression in the page, awaiting it if it is a promise.
    pub fn eval(&mut self, expression: &str) -> Value {
        let params = json!({
            "expression": expression, "awaitPromise": true, "returnByValue": true,
        });
        let mut response = self.call("Runtime.evaluate", &params);
        assert!(response["exceptionDetails"].is_null(), "{expression}: {response}");
        response["result"]["value"].take()
    }

    /// Evaluates an expression that navigates, and waits for the new page to load.
    pub fn eval_and_navigate(&mut self, expression: &str) {
        let loaded = |event: &Value| event["method"] == "Page.loadEventFired";
        self.call_until("Runtime.evaluate", &json!({"expression": expression}), loaded);
    }

    /// Evaluates an expression that yields a string.
    pub fn text(&mut self, expression: &str) -> String {
        let value = self.eval(expression);
        value.as_str().unwrap_or_else(|| panic!("{expression} is {value}")).to_owned()
    }

    /// Waits until an expression is true in the page, 20 seconds at most.
    pub fn wait(&mut self, expression: &str) {
        let satisfied = self.eval(&format!(
            "(async () => {{ for (let i = 0; i < 2000; i++) {{ if ({expression}) return true; \
             await new Promise(go => setTimeout(go, 10)); }} return false; }})()"
        ));
        assert!(
            satisfied == true,
            "timed out: {expression}\n{}",
            self.text("document.body.innerText")
        );
    }

    /// Presses and releases a key.
    pub fn press(&mut self, key: &str) {
        // Chromium needs the Windows code of each key, which for a letter is that of its capital.
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            "Escape" => (27, ""),
            "End" => (35, ""),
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

    /// Downloads a URL and returns the file's content.
    pub fn download(&mut self, address: &str) -> String {
        self.download_after("Page.navigate", &json!({"url": address}))
    }

    /// Evaluates an expression that saves a file, and returns the file's content.
    pub fn download_by(&mut self, expression: &str) -> String {
        self.download_after("Runtime.evaluate", &json!({"expression": expression}))
    }

    fn download_after(&mut self, method: &str, params: &Value) -> String {
        let folder = self.folder.path().join("downloads");
        let allow = json!({"behavior": "allow", "downloadPath": folder, "eventsEnabled": true});
        self.call("Browser.setDownloadBehavior", &allow);
        let done = |event: &Value| event["params"]["state"] == "completed";
        self.call_until(method, params, done);
        let mut files = folder.read_dir().expect("a folder");
        let file = files.next().expect("a file").expect("a name");
        std::fs::read_to_string(file.path()).expect("a text")
    }

    /// Clicks on this point of the window.
    pub fn click(&mut self, x: f64, y: f64) {
        for kind in ["mousePressed", "mouseReleased"] {
            let mouse = json!({"type": kind, "x": x, "y": y, "button": "left", "clickCount": 1});
            self.call("Input.dispatchMouseEvent", &mouse);
        }
    }

    /// Drags the mouse through these points of the window.
    pub fn drag(&mut self, points: &[(f64, f64)], mut at_each: impl FnMut(&mut Self)) {
        let mouse = |kind, (x, y)| json!({"type": kind, "x": x, "y": y, "button": "left"});
        self.call("Input.dispatchMouseEvent", &mouse("mousePressed", points[0]));
        for point in &points[1..] {
            self.call("Input.dispatchMouseEvent", &mouse("mouseMoved", *point));
            at_each(self);
        }
        self.call("Input.dispatchMouseEvent", &mouse("mouseReleased", points[points.len() - 1]));
    }

    pub fn resize(&mut self, width: u32, height: u32) {
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", &size);
    }

    /// Resizes the viewport, and saves a screenshot of the visible part of the page.
    pub fn screenshot(&mut self, path: &Path, width: u32, height: u32) {
        self.resize(width, height);
        let screenshot = self.call("Page.captureScreenshot", &json!({}));
        let file = File::create(path).expect("the picture can be written");
        let decode = Command::new("base64").arg("-d").stdin(Stdio::piped()).stdout(file).spawn();
        let mut decode = decode.expect("base64 of coreutils");
        let text = screenshot["data"].as_str().expect("a picture").as_bytes();
        decode.stdin.take().expect("it is piped").write_all(text).expect("it reads");
        assert!(decode.wait().expect("it ends").success());
    }

    /// Requests to other hosts, console errors, exceptions and content policy violations.
    pub fn violations(&self, host: &str) -> Vec<String> {
        let is_violation = |event: &&Value| {
            let params = &event["params"];
            match event["method"].as_str() {
                Some("Network.requestWillBeSent") => {
                    let url = params["request"]["url"].as_str().unwrap_or_default();
                    !url.starts_with(&format!("http://{host}/"))
                }
                Some("Log.entryAdded") => {
                    let entry = &params["entry"];
                    entry["level"] == "error"
                }
                Some("Runtime.consoleAPICalled") => params["type"] == "error",
                Some("Runtime.exceptionThrown") => true,
                _ => false,
            }
        };
        self.events.iter().filter(is_violation).map(Value::to_string).collect()
    }
}
