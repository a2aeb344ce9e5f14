//! The model of the lineage proposal prints what its page says.

use crate::support::{read, run};

#[test]
#[ignore = "slow"]
fn the_page_on_the_lineage_has_each_line_of_the_answer() {
    let ran = run("lineage", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""));
    assert_eq!(ran.out.lines().count(), 7, "{}", ran.out);
    let page = read("docs/contributing/lineage.md");
    for line in ran.out.lines() {
        assert!(page.lines().any(|written| written == line), "lineage.md lacks: {line}");
    }
}

#[test]
fn the_lineage_example_refuses_an_unknown_argument() {
    let ran = run("lineage", &["smaller"]);
    assert_eq!((ran.code, ran.out.as_str()), (Some(2), ""));
    assert_eq!(ran.err, "lineage: give no argument, `runs` or `larger`\n");
}
