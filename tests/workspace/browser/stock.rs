//! stateright's own Explorer on our model, which `check explore --stock` serves.

use std::net::TcpStream;
use std::sync::Arc;

use klog_check::explorer::stock::StockModel;
use klog_check::question;
use klog_host::os::ReservedPort;
use klog_search::scenario::by_name;
use klog_search::system::System;
use klog_terms::property::Property;
use stateright::Model as _;

use crate::chromium::Chromium;
use crate::process::eventually;
use crate::screenshot_path;

/// Starts a server that runs until the tests end, and returns its URL.
fn serve() -> String {
    // stateright binds the address itself, and does not report which port it got.
    let port = ReservedPort::new().expect("a port");
    let address = port.address;
    let bounds = by_name("fast-failover").expect("a scenario").bounds;
    let model = StockModel(Arc::new(System::new(question::without_epochs(), bounds)));
    let server = std::thread::spawn(move || drop(model.checker().serve(address)));
    eventually("stateright listens", || {
        assert!(!server.is_finished(), "stateright cannot listen on {address}");
        TcpStream::connect(address).ok()
    });
    format!("http://{address}/")
}

#[test]
fn a_counterexample_is_found_and_its_state_can_be_read() {
    let address = serve();
    let mut chromium = Chromium::start();
    chromium.open(&format!("{address}#/steps/0"));
    let shown = "document.querySelector('.main-flex-right').innerText";
    chromium.wait(&format!("{shown}.includes('b2: follows b1 e0, up')"));
    chromium.wait("document.body.innerText.includes('Always')");
    let listed = chromium.text("document.querySelector('nav').innerText");
    for id in Property::invariants().map(Property::id) {
        assert!(listed.contains(&format!("Always {id}")), "{id}: {listed}");
    }

    chromium.eval("document.querySelector('nav button').click()");
    chromium.wait("(await (await fetch('/.status')).json()).done");
    chromium.open(&address);
    let link = "[...document.links].find(it => it.innerText === 'Always candidates-complete')";
    chromium.wait(link);
    chromium.eval(&format!("{link}.click()"));
    chromium.wait(&format!("{shown}.includes('(candidates-complete)')"));
    let state = chromium.text(shown);
    assert!(state.contains("nothing ✗ no ") && state.contains("controller:\n"), "{state}");
    chromium.screenshot(&screenshot_path("stateright.png"), 1280, 1000);
}
