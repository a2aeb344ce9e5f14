//! The model of the lineage proposal finds each harm without the lineage, and none with it.

use crate::support::run;

#[test]
#[ignore = "slow"]
fn the_lineage_closes_both_cases_in_two_exhausted_searches() {
    let ran = run("lineage", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""));
    assert_eq!(ran.out.lines().count(), 7, "{}", ran.out);
    let searches = ran.out.lines().filter_map(|line| line.strip_suffix(" states"));
    let states: Vec<u64> =
        searches.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
    assert!(states.len() == 2 && states.iter().all(|count| *count > 50_000), "{}", ran.out);
}

#[test]
fn the_lineage_example_refuses_an_unknown_argument() {
    let ran = run("lineage", &["smaller"]);
    assert_eq!((ran.code, ran.out.as_str()), (Some(2), ""));
    assert_eq!(ran.err, "lineage: give no argument, `runs` or `larger`\n");
}
