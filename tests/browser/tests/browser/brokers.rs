//! The menu of a broker in the picture, by mouse and by keyboard.

use crate::chromium::Chromium;
use crate::{Explorer, go, screenshot_path};

/// Clicks on a broker's row of the drawing, and returns the text of the menu that opens.
fn click_broker(chromium: &mut Chromium, node: u8) -> String {
    let middle = chromium.eval(&format!(
        "(({{x, y, width, height}}) => [x + width / 2, y + height / 2])\
         (document.querySelector('[data-node=\"{node}\"]').getBoundingClientRect())"
    ));
    let [x, y] = [0, 1].map(|index| middle[index].as_f64().expect("a number"));
    chromium.click(x, y);
    menu(chromium)
}

fn menu(chromium: &mut Chromium) -> String {
    chromium.wait("document.querySelector(':popover-open')");
    chromium.text("document.querySelector(':popover-open').innerText")
}

#[test]
fn a_broker_is_crashed_and_restarted_from_its_menu() {
    let explorer = Explorer::start();
    let mut chromium = explorer.page("?of=one-crash&rules=klog");
    chromium.resize(1280, 800);

    // A click opens the broker's menu, which also says why an action is not offered.
    let offers = click_broker(&mut chromium, 2);
    assert!(offers.contains("Crash: b2 crashes") && !offers.contains("b1's"), "{offers}");
    assert!(
        offers.contains("No power loss: this scenario allows none, but free play does."),
        "{offers}"
    );
    chromium.screenshot(&screenshot_path("broker.png"), 1280, 800);
    chromium.screenshot(&screenshot_path("broker-390.png"), 390, 844);
    chromium.resize(1280, 800);

    // Step 1 crashes b2.
    chromium.press("Tab");
    go(&mut chromium, "Enter", 1);

    // The focus is back on b2, so the test can continue by keyboard alone. Step 2 fences b2, and
    // step 3 restarts it.
    chromium.press("Enter");
    let offers = menu(&mut chromium);
    assert!(offers.contains("No restart: the controller has to fence it first."), "{offers}");
    chromium.press("ArrowDown");
    go(&mut chromium, "Enter", 2);
    chromium.press("Enter");
    chromium.press("ArrowDown");
    go(&mut chromium, "Enter", 3);
    let caption = chromium.text("document.querySelector('.caption').innerText");
    assert!(caption.starts_with("b2 restarts"), "{caption}");

    let offers = click_broker(&mut chromium, 1);
    assert!(offers.contains("No crash: this scenario allows 1, and that budget is"), "{offers}");
    assert_eq!(chromium.violations(&explorer.host), Vec::<String>::new());
}
