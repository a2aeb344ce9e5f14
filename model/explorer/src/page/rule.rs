//! The rule beside the picture: its line, what it reads in this step, and what an edit has changed.

use klog_lang::any_of;
use klog_show::account::with_code;
use klog_show::ending::Ending;
use klog_show::text::capitalized;
use klog_verify::paths::comparison::Difference;
use klog_verify::paths::edit::changed_rules;
use klog_verify::rule::Mistake;
use klog_verify::rule::forms::Form;
use klog_verify::rule::reading::{self, Readings};
use maud::{Markup, html};

use crate::query::{PageState, Refused};

/// The rules that make replication what it is, which the menu lists first.
const MAIN_RULES: [&str; 8] = [
    "waits",
    "advanced_hw",
    "hw_may_move",
    "truncation_on_following",
    "diverging",
    "follower_hw",
    "joins",
    "may_lead",
];

pub fn editor(page: &PageState) -> Markup {
    let form = page.focus;
    let readings = page.navigator.readings(page.here());
    let rule = reading::shown(page.navigator.protocol(), form, &readings);
    // A line that was refused stays in the editor, so that the user can correct it.
    let typed = page.refused.as_ref().map(|refused| &refused.text).or(page.draft.as_ref());
    let text = typed.unwrap_or(&rule.line);

    html! {
        div.rule {
            (rule.heading())
            input type="hidden" name="editing" value=(form.name);
            textarea name="line" rows="1" spellcheck="false" autocapitalize="off"
                aria-label="the rule" placeholder={ "For example: " (form.example) }
                aria-invalid=[page.refused.as_ref().map(|_| "true")] { (text) }
            div {
                @if let Some(refused) = &page.refused { (mistake(refused)) }
                @if page.draft.is_some() {
                    small { "Not applied yet. The steps run under " code { (rule.line) } "." }
                }
            }
            div.actions {
                button.apply name="apply" value="on" { "Replay with this rule" }
                (menu(&readings))
                @if text != form.correct || rule.line != form.correct {
                    button name="apply" value="correct" { "Use the correct rule" }
                }
            }
            div { (rule.values()) }
            (vocabulary(form))
        }
    }
}

fn menu(readings: &Readings) -> Markup {
    let mut deciding: Vec<&str> = Vec::new();
    for (name, _) in readings {
        if !deciding.contains(name) {
            deciding.push(name);
        }
    }
    let others = Form::all().map(|form| form.name).filter(|name| !MAIN_RULES.contains(name));
    let groups = [
        ("deciding in this step", deciding),
        ("the main rules", MAIN_RULES.to_vec()),
        ("the other rules", others.collect()),
    ];

    html! {
        select name="pick" aria-label="another rule" {
            option value="" { "Another rule…" }
            @for (label, names) in groups {
                optgroup label=(label) {
                    @for name in names { option value=(name) { (label_of(name)) } }
                }
            }
        }
    }
}

fn label_of(rule: &str) -> String {
    format!("{rule}: {}", Form::of(rule).map_or("", reading::subject))
}

/// Says what a line can read and must give.
fn vocabulary(form: &Form) -> Markup {
    html! {
        details.vocabulary {
            summary { "What can I write here?" }
            p {
                "An expression that gives " (form.gives.describe())
                @if !form.meaning.is_empty() { " (" (form.meaning) ")" }
                ", for example " code { (form.example) } ". It can use "
                code { "+ - = < <= and or not min max if then else none" } ", and these values:"
            }
            ul {
                @for (name, _, meaning) in form.facts().chain(form.further_facts()) {
                    li { code { (name) } " " (meaning) }
                }
            }
        }
    }
}

/// Shows an error, at its place in the text if it has one.
fn mistake(Refused { mistake, .. }: &Refused) -> Markup {
    let Mistake::InExpression(form, error) = mistake else {
        let sentence = capitalized(&mistake.to_string());
        return html! { div.mistake role="alert" { (with_code(&sentence)) } };
    };

    // Mark the word at the error, or else its one character.
    let (before, from_error) = error.text.split_at(error.at);
    let is_in_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let first_length = from_error.chars().next().map_or(0, char::len_utf8);
    let (word, after) = from_error.split_at(
        from_error.find(|next| !is_in_word(next)).unwrap_or(from_error.len()).max(first_length),
    );

    html! {
        div.mistake role="alert" data-at=(before.encode_utf16().count()) {
            pre { (before) mark { @if word.is_empty() { " " } @else { (word) } } (after) }
            (with_code(&capitalized(&error.message))) "."
            @if !error.suggestions.is_empty() {
                " Did you mean " (with_code(&any_of(&error.suggestions))) "?"
            } @else if form.facts().next().is_some() {
                " The rule can read" @for (name, ..) in form.facts() { " " code { (name) } } "."
            }
        }
    }
}

/// After an edit, names each other rule that is not the correct one.
pub fn other_changes(page: &PageState) -> Markup {
    let protocol = page.navigator.protocol();
    let mut others = changed_rules(protocol);
    others.retain(|form| form.name != page.focus.name && page.was.is_some());

    html! {
        @for form in others {
            @let line = reading::expression(protocol, form).unwrap_or_default();
            p.also {
                "Another rule differs from the built-in one too: " code { (form.name) ": " (line) }
                ". It decides " (reading::subject(form)) "."
                button name="show" value=(form.name) { "Show that rule" }
            }
        }
    }
}

/// After an edit, says where the same steps first go differently, and how they end.
pub fn replayed(page: &PageState) -> Markup {
    let Some(was) = page.was.as_ref().filter(|_| !page.path.is_empty() && !page.is_free_play())
    else {
        return html! {};
    };
    let difference = Difference::of([page.navigator.as_ref(), was.as_ref()], &page.path);
    let end = page.navigator.follow(&page.path, 0);
    let link = |step: usize| html! { button.link name="go" value=(step) { "step " (step) } };

    html! {
        p.note.replayed {
            @match &difference {
                Difference::Records(partings) => {
                    @let [now, before] = &partings[0].sides;
                    "Your edit first matters in " (link(partings[0].step)) ". "
                    b { "Before: " } (before) ". " b { "Now: " } (now) ". "
                },
                _ => { "Your edit changes no log in these " (page.path.len()) " steps. " },
            }
            @if let Some(step) = end.first_skipped {
                "From " (link(step)) " on, what is no longer possible is skipped. "
            }
            b { "At the end: " }
            @match &page.conclusion().ending {
                Ending::Bad(account) => span.harm { (account.headline) "." },
                Ending::Open(_) => "No verdict.",
                Ending::Good => span.good { (end.scene.history.outcome()) },
            }
        }
    }
}
