//! The page header: the title, the ways to share a page, and the menu of stories and scenarios.

use maud::{Markup, html};

use crate::library::{Item, Library};
use crate::query::PageState;

pub fn header(library: &dyn Library, page: Option<&PageState>) -> Markup {
    html! {
        header {
            (brand())
            @if let Some(page) = page {
                h1 { (page.heading) }
                button type="button" data-key="copy" { "Copy link" }
                a.button.save href=(page.address().replacen("/?", "/save?", 1))
                    download="kaen-log.html"
                    title="One HTML file that plays these steps without a server" { "Save page" }
                button type="button" popovertarget="tools" { "Tools" }
            } @else {
                p.quiet { "Can replication lose a committed record?" }
            }
            (open(library, page))
        }
    }
}

pub fn brand() -> Markup {
    html! { a.brand href="/" { "kaen-log" } }
}

/// The menu that opens a story, a scenario or a file.
pub fn open(library: &dyn Library, page: Option<&PageState>) -> Markup {
    html! {
        button type="button" popovertarget="menu" { "Open…" }
        div #menu popover {
            (scenario_and_protocol(library, page))
            label { "trace file" input #file type="file" accept=".jsonl"; }
            p #refusal role="alert" {}
        }
    }
}

fn scenario_and_protocol(library: &dyn Library, page: Option<&PageState>) -> Markup {
    let opened = page.map_or(&library.scenarios()[0].name, |page| &page.of);
    let rules = page.map_or(&library.rules()[0].name, |page| &page.rules);
    let stories = library.stories();
    let is_listed = stories.iter().any(|story| story.name == *opened)
        || library.scenarios().iter().any(|item| item.name == *opened);
    html! {
        form.fields action="/" {
            input type="hidden" name="from" value=(opened);
            label { "story or scenario" select name="of" {
                @if !is_listed { option selected { (opened) } }
                optgroup label="stories" {
                    @for story in stories {
                        option value=(story.name) selected[story.name == *opened] { (story.title) }
                    }
                }
                optgroup label="scenarios" { (options(library.scenarios(), opened)) }
            } }
            label { "protocol" select name="rules" {
                @if library.rules().iter().all(|item| item.name != *rules) {
                    option selected { (rules) }
                }
                (options(library.rules(), rules))
            } }
            button { "Open" }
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
