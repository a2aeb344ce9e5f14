//! Applies the substitutions of `table.rs` to a source file, each behind a run-time switch.
//!
//! A *site* is the place of such a text in the file. Sites may nest, and the inner ones are then
//! woven first.

use crate::table::Change;

/// Placeholder for "this mutant is enabled".
const ON: &str = "$on";

/// Placeholder for the original text.
const WAS: &str = "$was";

/// A change and the byte range of its original text.
struct Site<'a> {
    from: usize,
    upto: usize,
    change: &'a Change,
}

/// Returns the file's text with all its changes applied. An error is one line that names the
/// mutant, the file and the remedy.
pub fn weave(file: &str, text: &str, changes: &[Change], names: &[&str]) -> Result<String, String> {
    let of_file = changes.iter().filter(|change| change.file == file);
    let mut sites = of_file.map(|change| locate(text, change)).collect::<Result<Vec<_>, _>>()?;
    // Sort outer changes before those nested in them.
    sites.sort_by_key(|site| (site.from, usize::MAX - site.upto));
    for pair in sites.windows(2) {
        let [first, second] = pair else { continue };
        let overlaps_partly = second.from < first.upto && second.upto > first.upto;
        if overlaps_partly {
            let one = first.change.mutant;
            let next = second.change.mutant;
            return Err(format!(
                "{one} and {next} change parts of {file} that overlap; nest one in the \
                 other"
            ));
        }

        // Such a replacement is inserted as it is, without the text that it replaces.
        let Change { mutant: outer, becomes, .. } = first.change;
        if second.from < first.upto && becomes.contains(ON) && !becomes.contains(WAS) {
            let inner = second.change.mutant;
            return Err(format!("{outer} would drop {inner} from {file}; use {WAS} in its row"));
        }
    }
    Ok(render(text, 0, text.len(), &sites, names))
}

fn locate<'a>(text: &str, change: &'a Change) -> Result<Site<'a>, String> {
    let Change { mutant, file, was, .. } = change;
    let from = match text.match_indices(was).map(|(position, _)| position).collect::<Vec<_>>()[..] {
        [from] => from,
        ref found => {
            let first = was.lines().next().unwrap_or_default();
            return Err(format!(
                "{mutant}: the text `{first}` occurs {} times in {file}, not once; \
                 update its row in tests/mutants/src/table",
                found.len()
            ));
        }
    };
    Ok(Site { from, upto: from + was.len(), change })
}

/// Returns `text[from..upto]` with the changes in `sites` applied.
fn render(text: &str, from: usize, upto: usize, sites: &[Site<'_>], names: &[&str]) -> String {
    let mut woven = String::new();
    let mut position = from;
    let mut remaining = sites;
    while let Some((outer, following)) = remaining.split_first() {
        // The sites are sorted, so those inside `outer` come right after it.
        let nested_count = following.iter().take_while(|site| site.from < outer.upto).count();
        let (nested, later) = following.split_at(nested_count);
        let was = render(text, outer.from, outer.upto, nested, names);

        woven += &text[position..outer.from];
        woven += &switched(outer.change, &was, names);
        position = outer.upto;
        remaining = later;
    }
    woven + &text[position..upto]
}

/// Returns code that runs the replacement if the mutant is enabled, and the original otherwise.
fn switched(change: &Change, was: &str, names: &[&str]) -> String {
    let number = names.iter().position(|name| *name == change.mutant);
    let on = format!("klog_mutants::on({})", number.expect("every name is in the list"));
    // A replacement with a placeholder tests the switch itself, so it is inserted as it is.
    if change.becomes.contains(WAS) || change.becomes.contains(ON) {
        return change.becomes.replace(ON, &on).replace(WAS, was);
    }
    let choice = format!("if {on} {{ {} }} else {{ {was} }}", change.becomes);
    // An expression gets parentheses, because it may be an operand of the code around it.
    let is_statement = change.was.ends_with([';', '}']);
    if is_statement { choice } else { format!("({choice})") }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "fn a() { let x = b + 1; c(x); }\n";

    /// Weaves changes into [`TEXT`]. Each is a mutant's name, the old text and the new text.
    fn woven(changes: &[(&'static str, &'static str, &'static str)]) -> Result<String, String> {
        let row = |&(mutant, was, becomes)| Change { mutant, file: "a.rs", was, becomes };
        let rows: Vec<Change> = changes.iter().map(row).collect();
        weave("a.rs", TEXT, &rows, &["one", "two"])
    }

    #[test]
    fn a_mutant_is_woven_in_with_the_original_text() {
        // `on(0)` asks whether the mutant "one" is switched on, and `on(1)` the same of "two".
        let on = "klog_mutants::on";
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
        let on = "klog_mutants::on";
        let inner = format!("(if {on}(0) {{ + 2 }} else {{ + 1 }})");
        assert!(held.contains(&format!("(if {on}(1) {{ 0 }} else {{ b {inner} }})")), "{held}");
    }

    #[test]
    fn a_mutant_that_does_not_fit_is_one_line() {
        let refused = [
            (woven(&[("one", "b + 2", "b")]), "one: the text `b + 2` occurs 0 times in a.rs"),
            (woven(&[("one", "x", "y")]), "one: the text `x` occurs 2 times in a.rs"),
            (woven(&[("one", "b + 1", "b"), ("two", "1; c", "")]), "one and two change parts"),
            (woven(&[("one", "b + 1", "f($on)"), ("two", "+ 1", "")]), "one would drop two"),
        ];
        for (woven, begins) in refused {
            let said = woven.expect_err("it does not fit");
            assert!(said.starts_with(begins) && said.lines().count() == 1, "{said}");
        }
    }
}
