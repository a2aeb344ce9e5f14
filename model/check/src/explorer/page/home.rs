//! The home page: the comparison with and without leader epochs, the stories, and forms for
//! checking a configuration or a custom rule.

use klog_protocol::KAFKA;
use maud::{Markup, html};

use super::config::form::{Fields, forms};
use super::question::question;
use super::{RULE_EXAMPLE, free, menus, rule, shell};
use crate::config::settings::Settings;
use crate::explorer::library::{Library, Story};
use crate::question::{with_epochs, without_epochs};

pub fn home(library: &dyn Library) -> Result<Markup, String> {
    let (gaps, others): (Vec<_>, Vec<_>) =
        library.stories().iter().partition(|it| it.gap.is_some());
    let body = html! {
        main.home {
            (question(library)?)
            section {
                h2 { "Break it yourself" }
                p {
                    "Three brokers replicate by themselves. Kill one, pause it or cut its power at "
                    "any moment: "
                    a href=(free::address(&without_epochs())) { "free play without epochs" }
                    ", or " a href=(free::address(&with_epochs())) { "with them" } "."
                }
            }
            section {
                h2 { "How replication works, and how it went wrong" }
                ul.stories { @for story in others { (card(story)) } }
            }
            div.questions {
                section {
                    h2 { "What can my configuration lose?" }
                    (forms(Settings::DEFAULT, KAFKA, &Fields::new()))
                }
                section {
                    h2 { "What does my own rule lose?" }
                    p.quiet {
                        "Replace one decision of the protocol. The example lets a follower into "
                        "the ISR although it lacks one committed record; "
                        code { "truncation_on_following: hw" } " truncates to the high watermark. "
                        "Checking a rule that loses nothing can take a minute."
                    }
                    (rule::form(library, "klog", RULE_EXAMPLE, ""))
                }
            }
            section {
                h2 { "Gaps confirmed in Apache Kafka 4.4" }
                p.quiet {
                    "Each needs several events in a precise order, which our programs force. How "
                    "often that happens by chance is not known."
                }
                ul.stories { @for story in gaps { (card(story)) } }
            }
        }
    };
    Ok(shell("kaen-log", &html! { (menus::header(library, None)) (body) }))
}

fn card(story: &Story) -> Markup {
    html! {
        li { a href={ "/?of=" (story.name) } {
            b { (story.title) }
            small {
                @if let Some(gap) = &story.gap {
                    span.harm[!gap.is_stall()] { (gap.harm) }
                    " · confirmed on " (gap.confirmed_on)
                } @else { (story.rules) }
                " · " (story.path.len()) " steps"
            }
        } }
    }
}
