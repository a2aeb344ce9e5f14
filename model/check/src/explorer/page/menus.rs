//! The page header: the current title, and menus for opening another story, scenario or trace.

use klog_protocol::rules::Rules;
use maud::{Markup, html};

use super::RULE_EXAMPLE;
use crate::explorer::library::{Item, Library};
use crate::explorer::query::PageState;
use crate::rule::forms::Form;

pub fn header(library: &dyn Library, page: Option<&PageState>) -> Markup {
    html! {
        header {
            a.brand href="/" { "kaen-log" }
            @if let Some(page) = page { h1 { (page.heading(library)) } }
            @else { p.quiet { "Can replication lose a committed record?" } }
            details #menus {
                summary title="Open a story, a scenario or a trace file" { "Scenarios" }
                div.menu {
                    (scenario_and_protocol(library, page))
                    @if let Some(page) = page { (own_rule(page)) }
                    label { "trace file" input #file type="file" accept=".jsonl"; }
                }
            }
        }
    }
}

fn scenario_and_protocol(library: &dyn Library, page: Option<&PageState>) -> Markup {
    let of = page.map_or(&library.scenarios()[0].name, |page| &page.of);
    let rules = page.map_or(&library.rules()[0].name, |page| &page.rules);
    let stories = library.stories();
    let is_listed = stories.iter().any(|story| story.name == *of)
        || library.scenarios().iter().any(|item| item.name == *of);
    html! {
        form.fields action="/" {
            input type="hidden" name="from" value=(of);
            label { "story or scenario" select name="of" {
                @if !is_listed { option selected { (of) } }
                optgroup label="stories" {
                    @for story in stories {
                        option value=(story.name) selected[story.name == *of] { (story.title) }
                    }
                }
                optgroup label="scenarios" { (options(library.scenarios(), of)) }
            } }
            label { "protocol" select name="rules" {
                @if library.rules().iter().all(|it| it.name != *rules) {
                    option selected { (rules) }
                }
                (options(library.rules(), rules))
            } }
            button { "Open" }
        }
    }
}

fn own_rule(page: &PageState) -> Markup {
    html! {
        form.fields action="/" {
            input type="hidden" name="of" value=(page.of);
            input type="hidden" name="rules" value=(page.rules);
            label.wide { "own rule" (rule_field("")) }
            button name="try" value="on" { "Use this rule" }
        }
    }
}

/// Renders the input field for a rule, with the correct rules as suggestions.
pub fn rule_field(text: &str) -> Markup {
    html! {
        input name="rule" type="search" list="correct-rules" value=(text)
            placeholder=(RULE_EXAMPLE);
        datalist #correct-rules {
            @for form in Rules::names().filter_map(Form::of) {
                option value={ (form.name) ": " (form.correct) } {}
            }
        }
    }
}

pub fn options(items: &[Item], chosen: &str) -> Markup {
    html! {
        @for item in items {
            option value=(item.name) title=(item.sentence) selected[item.name == chosen] {
                (item.name)
            }
        }
    }
}
