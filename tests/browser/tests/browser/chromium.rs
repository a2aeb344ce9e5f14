//! Chromium. What WebDriver lacks, such as the emulation of screens, goes to its DevTools.

use std::path::Path;
use std::{env, fs};

use fantoccini::actions::{InputSource as _, KeyAction, KeyActions};
use fantoccini::key::Key;
use fantoccini::wd::WebDriverCompatibleCommand;
use klog_support::process::eventually;
use serde_json::{Value, json};
use url::{ParseError, Url};

use crate::webdriver::Session;

/// A command that only chromedriver has: its path in the session, and its body.
#[derive(Debug)]
struct Extension(&'static str, Value);

impl WebDriverCompatibleCommand for Extension {
    fn endpoint(&self, base: &Url, session: Option<&str>) -> Result<Url, ParseError> {
        base.join(&format!("session/{}/{}", session.unwrap_or_default(), self.0))
    }

    fn method_and_body(&self, _: &Url) -> (http::Method, Option<String>) {
        (http::Method::POST, Some(self.1.to_string()))
    }
}

/// A running browser. It has one tab.
pub struct Chromium(Session);

impl Chromium {
    pub fn start() -> Self {
        // The whole browser takes several times as long to start, and to open a tab.
        let path = env::var_os("PATH").unwrap_or_default();
        let mut programs = env::split_paths(&path).map(|it| it.join("chromium-headless-shell"));
        let binary = programs.find(|it| it.exists()).expect("`.ci/run --all` installs Chromium");
        let args = ["no-sandbox", "disable-gpu", "disable-dev-shm-usage", "hide-scrollbars"];
        Self(Session::start("chromedriver", |downloads| {
            let prefs = json!({"download.default_directory": downloads});
            json!({
                "goog:chromeOptions": {"binary": binary, "args": args, "prefs": prefs},
                "goog:loggingPrefs": {"browser": "SEVERE", "performance": "ALL"},
            })
        }))
    }

    fn extension(&self, path: &'static str, body: Value) -> Value {
        self.0.run(self.0.client.issue_cmd(Extension(path, body)))
    }

    /// Sends a command of the DevTools protocol, and returns its result.
    pub fn call(&mut self, method: &str, params: &Value) -> Value {
        self.extension("goog/cdp/execute", json!({"cmd": method, "params": params}))
    }

    /// Opens an address in a new tab, which replaces the former one.
    pub fn open(&mut self, address: &str) {
        let tab = self.0.run(self.0.client.new_window(true));
        self.0.run(self.0.client.close_window());
        self.0.run(self.0.client.switch_to_window(tab.handle));
        self.0.run(self.0.client.goto(address));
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
        let script = format!("window.isFormer = true; {expression}");
        self.call("Runtime.evaluate", &json!({"expression": script}));
        let has_loaded = "return !window.isFormer && document.readyState === 'complete'";
        eventually("the next page", || {
            (self.0.run(self.0.client.execute(has_loaded, Vec::new())) == true).then_some(())
        });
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
        let value = match key {
            "Tab" => Key::Tab.into(),
            "Enter" => Key::Enter.into(),
            "Escape" => Key::Escape.into(),
            "End" => Key::End.into(),
            "ArrowRight" => Key::Right.into(),
            "ArrowDown" => Key::Down.into(),
            character => character.parse().expect("one character"),
        };
        let keys = KeyActions::new("keyboard".to_owned());
        let keys = keys.then(KeyAction::Down { value }).then(KeyAction::Up { value });
        self.0.run(self.0.client.perform_actions(keys));
    }

    /// Downloads a URL and returns the file's content.
    pub fn download(&mut self, address: &str) -> String {
        self.download_by(&format!("location.href = {}", json!(address)))
    }

    /// Evaluates an expression that saves a file, and returns the file's content.
    pub fn download_by(&mut self, expression: &str) -> String {
        self.call("Runtime.evaluate", &json!({"expression": expression, "userGesture": true}));
        let file = self.0.download();
        let text = fs::read_to_string(&file).expect("a text");
        fs::remove_file(file).expect("it is there");
        text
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
        fs::write(path, self.0.run(self.0.client.screenshot())).expect("a picture");
    }

    /// Requests to other hosts, console errors, exceptions and content policy violations.
    pub fn violations(&self, host: &str) -> Vec<String> {
        let log = |kind| {
            let entries = self.extension("se/log", json!({"type": kind}));
            let text = |entry: &Value| entry["message"].as_str().expect("a text").to_owned();
            entries.as_array().expect("a list").iter().map(text).collect::<Vec<_>>()
        };
        let requested = |event: String| {
            let event = &serde_json::from_str::<Value>(&event).expect("JSON")["message"];
            // A new tab loads a page of the browser's own first.
            let is_of_page = !event["params"]["documentURL"].as_str()?.starts_with("chrome");
            let url = event["params"]["request"]["url"].as_str()?;
            is_of_page.then(|| url.to_owned())
        };

        let mut requests: Vec<_> = log("performance").into_iter().filter_map(requested).collect();
        requests.retain(|url| !url.starts_with(&format!("http://{host}/")));
        [requests, log("browser")].concat()
    }
}

impl Drop for Chromium {
    /// chromedriver would kill only the script with which Debian starts the browser.
    fn drop(&mut self) {
        let close = Extension("goog/cdp/execute", json!({"cmd": "Browser.close", "params": {}}));
        self.0.runtime.block_on(self.0.client.issue_cmd(close)).ok();
    }
}
