//! Inserting mutants into the source of `klog`, and the error for a mutant that matches no line.

/// A copy of the build script's type for a row of the table.
mod table {
    pub struct Change {
        pub mutant: &'static str,
        pub file: &'static str,
        pub was: &'static str,
        pub becomes: &'static str,
    }
}

#[path = "../../../impl/mutated/build/weave.rs"]
mod weave;

use table::Change;

const TEXT: &str = "fn a() { let x = b + 1; c(x); }\n";

/// Weaves changes into [`TEXT`]. Each is a mutant's name, the old text and the new text.
fn woven(changes: &[(&'static str, &'static str, &'static str)]) -> Result<String, String> {
    let row = |&(mutant, was, becomes)| Change { mutant, file: "a.rs", was, becomes };
    let rows: Vec<Change> = changes.iter().map(row).collect();
    weave::weave("a.rs", TEXT, &rows, &["one", "two"])
}

#[test]
fn a_mutant_is_woven_in_with_the_original_text() {
    // `on(0)` asks whether the mutant "one" is switched on, and `on(1)` the same of "two".
    let on = "crate::mutant::on";
    let expression = woven(&[("one", "b + 1", "b")]).expect("it fits");
    let expected = format!("let x = (if {on}(0) {{ b }} else {{ b + 1 }});");
    assert!(expression.contains(&expected), "{expression}");

    let statement = woven(&[("two", "c(x);", "")]).expect("it fits");
    assert!(statement.contains(&format!("if {on}(1) {{  }} else {{ c(x); }}")), "{statement}");

    // A replacement can place the switch (`$on`) and the old text (`$was`) itself.
    let own_words = woven(&[("two", "c(x);", "if !$on { $was }")]).expect("it fits");
    assert!(own_words.contains(&format!("if !{on}(1) {{ c(x); }}")), "{own_words}");
}

#[test]
fn mutants_can_nest() {
    let held = woven(&[("one", "+ 1", "+ 2"), ("two", "b + 1", "0")]).expect("they fit");
    let on = "crate::mutant::on";
    let inner = format!("(if {on}(0) {{ + 2 }} else {{ + 1 }})");
    assert!(held.contains(&format!("(if {on}(1) {{ 0 }} else {{ b {inner} }})")), "{held}");
}

#[test]
fn a_mutant_that_no_longer_fits_is_one_line() {
    let refused = [
        (woven(&[("one", "b + 2", "b")]), "one: the text `b + 2` occurs 0 times in src/a.rs"),
        (woven(&[("one", "x", "y")]), "one: the text `x` occurs 2 times in src/a.rs"),
        (woven(&[("one", "b + 1", "b"), ("two", "1; c", "")]), "one and two change parts"),
    ];
    for (woven, begins) in refused {
        let said = woven.expect_err("it does not fit");
        assert!(said.starts_with(begins) && said.lines().count() == 1, "{said}");
    }
}
