//! The form for a custom rule, and the error page for an invalid one.

use klog_protocol::rules::Rules;
use maud::{Markup, html};

use super::{menus, shell};
use crate::explorer::library::Library;
use crate::explorer::query::PageState;
use crate::names::decides;
use crate::rule::forms::Form;

/// Renders the form. If `scenario` is empty, the rule is checked in one scenario after another.
pub fn form(library: &dyn Library, rules: &str, rule: &str, scenario: &str) -> Markup {
    let is_listed = library.scenarios().iter().any(|item| item.name == scenario);
    html! {
        form.fields action="/" {
            input type="hidden" name="rules" value=(rules);
            input type="hidden" name="go" value="loss";
            input type="hidden" name="play" value="on";
            label.wide { "rule" (menus::rule_field(rule)) }
            label { "scenario" select name="of" {
                option value="" { "all, cheapest first" }
                @if !is_listed && !scenario.is_empty() { option selected { (scenario) } }
                (menus::options(library.scenarios(), scenario))
            } }
            button name="try" value="on" { "Search every interleaving" }
        }
    }
}

/// Renders the error, the form with the rejected text, and the list of all rules.
pub fn refused(library: &dyn Library, page: &PageState, scenario: &str) -> Markup {
    let title = "This rule cannot be used";
    let body = html! {
        (menus::header(library, None))
        main.home {
            section { h1 { (title) } pre.warning { (page.note.as_deref().unwrap_or_default()) } }
            div.questions { section { (form(library, &page.rules, &page.rule_text, scenario)) } }
            section {
                h2 { "The correct rules" }
                dl.rules {
                    @for form in Rules::names().filter_map(Form::of) {
                        div {
                            dt { code { (form.name) ": " (form.correct) } }
                            dd { (decides(form.name)) }
                        }
                    }
                }
            }
        }
    };
    shell(title, &body)
}
