//! A new user's path in Firefox.

use fantoccini::Locator;
use fantoccini::elements::Element;
use fantoccini::key::Key;
use klog_support::process::eventually;
use serde_json::json;

use crate::Explorer;
use crate::webdriver::Session;

struct Firefox(Session);

impl Firefox {
    fn start() -> Self {
        Self(Session::start("geckodriver", |downloads| {
            // Without DNS, Firefox cannot reach its maker's services.
            let prefs = json!({
                "network.dns.disabled": true,
                "network.connectivity-service.enabled": false,
                "browser.download.folderList": 2,
                "browser.download.dir": downloads,
            });
            let args = ["--headless", "--width=1366", "--height=900"];
            json!({"moz:firefoxOptions": {"args": args, "prefs": prefs}})
        }))
    }

    fn open(&self, address: &str) {
        self.0.run(self.0.client.goto(address));
    }

    /// Waits until an element has this text.
    fn read(&self, selector: &str, text: &str) {
        let script = "return document.querySelector(arguments[0])?.innerText ?? null";
        eventually(&format!("`{text}` in {selector}"), || {
            let found = self.0.run(self.0.client.execute(script, vec![json!(selector)]));
            found.as_str()?.contains(text).then_some(())
        });
    }

    fn element(&self, selector: &str) -> Element {
        self.0.run(self.0.client.find(Locator::Css(selector)))
    }

    fn click(&self, selector: &str) {
        self.0.run(self.element(selector).click());
    }

    fn type_into(&self, selector: &str, text: &str) {
        self.0.run(self.element(selector).send_keys(text));
    }
}

#[test]
fn the_loss_is_watched_fixed_and_saved_in_firefox() {
    let explorer = Explorer::start();
    let firefox = Firefox::start();
    firefox.open(&format!("http://{}/", explorer.host));

    // The story plays by itself.
    firefox.click(".hero a.primary");
    firefox.read(".under", "Step 1 of 14");
    firefox.type_into("body", &Key::End);
    firefox.read(".account", "The committed v1 is lost");

    firefox.0.run(firefox.element("[name=line]").clear());
    firefox.type_into("[name=line]", &format!("leo{}", Key::Enter));
    firefox.read(".ending", "The record survives");
    firefox.read(".judged.fails", "is lost");

    firefox.click("[popovertarget=tools]");
    firefox.type_into("[name=find]", &format!("b1.hwm = 1{}", Key::Enter));
    firefox.read(".reply", "did you mean");

    firefox.click("a.save");
    let file = firefox.0.download();
    assert!(file.ends_with("kaen-log.html"), "{}", file.display());
    drop(explorer);

    firefox.open(&format!("file://{}", file.display()));
    firefox.read(".frame:not([hidden]) .ending", "The record survives");
    firefox.click("[data-key=back]");
    firefox.read(".frame:not([hidden]) .under", "Step 13 of 14");
}
