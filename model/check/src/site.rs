//! `check site`: writes every story and the table of drills as pages that need no server.

use std::fs;
use std::path::PathBuf;

use klog_drill::catalogue::{self, OBSERVED};
use klog_drill::drill::Drill;
use klog_explorer::library::{Library as _, Story};
use klog_explorer::models::Models;
use klog_explorer::page::question::verdict;
use klog_show::export::html::{AnnotatedTrace, Link, key_steps, page, report};
use klog_terminal::exit::{self, CommandResult};
use klog_trace::Trace;
use klog_trace::bounds::Bounds;
use klog_verify::annotation::annotate;
use klog_verify::epochs::{SCENARIO, SETTING, SIDES, STORIES};
use klog_verify::paths::loss::without_and_with_epochs;
use klog_verify::paths::model::navigator_for;
use maud::{Markup, html};

const TITLE: &str = "kaen-log: can replication lose an acknowledged record?";
const INDEX: &str = "index.html";

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: check site public")]
pub struct Args {
    /// The folder for the pages. Pages of the same names are replaced, and other files are kept.
    folder: PathBuf,
}

pub fn site(Args { folder }: &Args) -> CommandResult {
    let unwritable = |error| format!("{}: {error}; name a writable folder", folder.display());
    fs::create_dir_all(folder).map_err(unwritable)?;
    let models = Models::new(SCENARIO, Bounds::NOTHING);

    let mut pages = Vec::new();
    let mut answers = Vec::new();
    for (index, story) in models.stories().iter().enumerate() {
        let trace: Trace = models.open(&story.name, &story.rules)?.record(&story.path, None);
        let play = format!("Run `check explore {}`.", story.name);
        let links = links(models.stories().get(index + 1).map(AsRef::as_ref));
        let part = AnnotatedTrace { links, ..annotate(&trace, vec![("Go on", play)]) };

        if let Some(side) = STORIES.iter().position(|name| *name == story.name) {
            answers.push(answer(side, &story.name, &part)?);
        }
        pages.push((format!("{}.html", story.name), report(&[part])));
    }
    let body = html! { div.index { (index(&models, &answers)) } };
    pages.push((INDEX.to_owned(), page(TITLE, &body)));

    for (name, text) in &pages {
        fs::write(folder.join(name), text).map_err(unwritable)?;
    }
    Ok((exit::OK, format!("wrote {} pages; open {}\n", pages.len(), folder.join(INDEX).display())))
}

fn links(next: Option<&Story>) -> Vec<Link> {
    let index = Link { file: INDEX.to_owned(), text: "All stories".to_owned() };
    let next = next.map(|story| Link {
        file: format!("{}.html", story.name),
        text: "Next story ›".to_owned(),
    });
    [index].into_iter().chain(next).collect()
}

/// Presents one side of the main question, whose own page has this name.
fn answer(side: usize, name: &str, part: &AnnotatedTrace<'_>) -> Result<Markup, String> {
    let (title, rule) = SIDES[side];
    Ok(html! {
        h2 { (title) }
        (verdict(&without_and_with_epochs()?[side], &navigator_for(part.trace)?))
        p { (rule) " " a href={ (name) ".html" } { "See every step " (title.to_lowercase()) } }
        (key_steps(part.trace))
        @if let Some(account) = part.ending.account() { (account.html(&html! {})) }
    })
}

fn index(models: &Models, answers: &[Markup]) -> Markup {
    let (gaps, others): (Vec<&Story>, Vec<&Story>) =
        models.stories().iter().map(AsRef::as_ref).partition(|story| story.gap.is_some());
    let link = |name: &str, title: &str| html! { li { a href={ (name) ".html" } { (title) } } };
    html! {
        h1 { (TITLE) }
        p {
            (SETTING) " kaen-log tries every order of these events in a model of Kafka-style "
            "replication, without leader epochs (KIP-101) and with them."
        }
        @for answer in answers { (answer) }
        h2 { "How replication works, and how it went wrong" }
        ul { @for story in others { (link(&story.name, &story.title)) } }
        h2 { "Gaps confirmed in Apache Kafka 4.4" }
        p {
            "Each needs several events in a precise order, which our programs force. How often "
            "that happens by chance is not known."
        }
        ul { @for story in gaps { (link(&story.name, &story.title)) } }
        (drills())
    }
}

fn drills() -> Markup {
    let mut rows = OBSERVED.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let systems = rows.next().unwrap_or_default();
    html! {
        h2 { "Drills on real systems" }
        p {
            "A drill is a list of signals and writes that loses a record in the model of some bug. "
            "Each ran on three brokers with min ISR 2, and pauses held the window of its race \
             open. "
            "A dash means that it could not be set up, or that the driver lacks a step. "
            "Off course means that the records were kept, but the cluster left the model. "
            "A cluster that is stuck took no write at the end. "
            code { "conform drill DRILL --system SYSTEM" } " repeats a run."
        }
        div.drills tabindex="0" {
            table {
                tr { @for name in systems { th { (name) } } }
                @for row in rows {
                    tr {
                        th { a href={ "#" (row[0]) } { (titled(row[0])) } }
                        @for cell in &row[1..] { td.harm[*cell == "lost"] { (cell) } }
                    }
                }
            }
        }
        h2 { "The steps of each drill" }
        @for drill in catalogue::stored() { (steps(&drill)) }
    }
}

fn titled(name: &str) -> Markup {
    html! { (klog_drill::title(name).unwrap_or_default()) " (" code { (name) } ")" }
}

fn steps(drill: &Drill) -> Markup {
    let steps = drill.describe_steps();
    html! {
        details {
            summary { (titled(&drill.name)) }
            p id=(drill.name) {
                "In the model, these steps lose a record with " (drill.explanation()) "."
            }
            ol { @for step in steps { li { (step) } } }
        }
    }
}
