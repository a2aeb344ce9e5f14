//! The home page: the main question, three ways to go on, and the stories.

use klog_verify::epochs::{STORIES, without_epochs};
use maud::{Markup, html};

use super::question::question;
use super::{free, menus, shell};
use crate::library::{Library, Story};

/// The step of the main story in which the rule of truncation decides.
const DECISIVE_STEP: usize = 12;

pub fn home(library: &dyn Library) -> Result<Markup, String> {
    let (gaps, others): (Vec<_>, Vec<_>) =
        library.stories().iter().partition(|story| story.gap.is_some());

    let body = html! {
        main.home {
            (question(library)?)
            nav.ways aria-label="try it yourself" {
                a href=(free::address(&without_epochs())) {
                    b { "Free play" }
                    "Three brokers replicate by themselves. Kill them, cut their power or their \
                     links, and try to lose a record."
                }
                a href={ "/?of=" (STORIES[1]) "&at=" (DECISIVE_STEP) } {
                    b { "Edit a rule" }
                    "Change one line of the protocol. The checker tries every order of events, and \
                     shows what breaks."
                }
                a href="/config" {
                    b { "Check a configuration" }
                    "Choose or paste your Kafka settings, and see which failures lose a record."
                }
            }
            div.courses {
                section {
                    h2 { "How replication works, and how it went wrong" }
                    ol.stories { @for story in others { (entry(story)) } }
                }
                section {
                    h2 #gaps { "Gaps confirmed in Apache Kafka 4.4" }
                    p.quiet {
                        "Each needs several events in a precise order, which our programs force. \
                         How often that happens by chance is not known."
                    }
                    ol.stories { @for story in gaps { (entry(story)) } }
                }
            }
        }
    };
    Ok(shell("kaen-log", &html! { (menus::header(library, None)) (body) }))
}

fn entry(story: &Story) -> Markup {
    html! {
        li {
            a href={ "/?of=" (story.name) } { (story.title) } " "
            small {
                @if let Some(gap) = &story.gap {
                    span.harm[!gap.is_stall()] { (gap.incident) } " · "
                }
                (story.path.len()) " steps"
            }
        }
    }
}
