//! Renders and parses the two configuration forms: one with a field per setting, and one for a
//! pasted file.
//!
//! The fields become the same `Flags` and files that `check config` takes.

use std::collections::BTreeMap;

use klog_config::DEFAULT_FAILURES;
use klog_config::groups::{Flags, PROTOCOL, Plan, plan};
use klog_config::input::{self, File};
use klog_config::settings::{Key, OUT_OF_SYNC, RACKS, STORAGE, Settings, has_elr};
use klog_model::LADDER;
use klog_verify::names;
use maud::{Markup, html};

use crate::query::percent_encode;

pub type Fields = BTreeMap<String, String>;

pub const TEXT: &str = "text";
pub const FAILURES: &str = "failures";
pub const TABLE: &str = "table";
const TOPIC: &str = "topic";

/// The values that the form offers.
const CHOICES: [(Key, &[&str]); 6] = [
    (Key::Replicas, &["1", "2", "3", "4", "5"]),
    (Key::MinIsr, &["1", "2", "3", "4", "5"]),
    (Key::Acks, &["all", "1", "0"]),
    (Key::Flush, &["none", "1"]),
    (Key::Unclean, &["false", "true"]),
    (Key::Elr, &["1", "0"]),
];

/// Parses a submitted form. Returns the groups of partitions to search, and the maximum number of
/// failures.
pub fn read(fields: &Fields) -> Result<(Plan, u8), String> {
    let mut flags = Flags { place: "the form", ..Flags::default() };
    let mut files = Vec::new();
    for (name, value) in fields {
        let given = Some(value.trim()).filter(|trimmed| !trimmed.is_empty());
        match name.as_str() {
            TEXT => {
                let text = klog_settings::decode(value.as_bytes());
                files.push(File { name: "the pasted file".to_owned(), text });
            }
            TOPIC => flags.topic = given,
            RACKS => flags.racks = given,
            OUT_OF_SYNC => flags.out_of_sync = given,
            STORAGE => flags.storage = given,
            PROTOCOL => flags.protocol = given,
            FAILURES | TABLE => {}
            _ => {
                let key = Key::all().into_iter().find(|key| key.name() == name);
                let unknown = || format!("unknown setting `{}`; use the form", names::shown(name));
                flags.values.insert(key.ok_or_else(unknown)?, value);
            }
        }
    }

    // A drop-down submits a value even if the user never chose one. So drop a replica count that
    // conflicts with the zones, and an ELR setting that conflicts with the Kafka version.
    let mut asked = Settings::DEFAULT;
    for (key, value) in &flags.values {
        asked.set(*key, value)?;
    }
    let mut notes = Vec::new();
    if let Some(racks) = flags.racks
        && racks.split(',').count() != usize::from(asked.replicas)
        && flags.values.remove(&Key::Replicas).is_some()
    {
        notes.push("The list of zones gives the number of replicas.".to_owned());
    }
    if let Some(protocol) = flags.protocol.map(names::protocol).transpose()?
        && asked.elr
        && !has_elr(&protocol)
    {
        flags.values.remove(&Key::Elr);
        notes.push(format!("{} has no eligible leader replicas, so they are off.", protocol.name));
    }

    let mut plan = plan(&input::read(&files, &|_| None)?, &flags)?;
    if plan.groups.iter().any(|group| group.settings.min_isr < asked.min_isr) {
        notes.push("Kafka caps the min ISR at the number of replicas.".to_owned());
    }
    plan.warnings.extend(notes);

    let out_of_range = || format!("{FAILURES} is out of range; expected 1 to {DEFAULT_FAILURES}");
    Ok((plan, failures(fields).ok_or_else(out_of_range)?))
}

/// Returns the maximum number of failures, or `None` if the field has an invalid one.
fn failures(fields: &Fields) -> Option<u8> {
    let count = match fields.get(FAILURES) {
        Some(text) => text.parse().ok()?,
        None => DEFAULT_FAILURES,
    };
    (1..=DEFAULT_FAILURES).contains(&count).then_some(count)
}

/// Renders both forms, filled in with `settings` and with any text that was typed or pasted.
pub fn forms(settings: Settings, version: &str, fields: &Fields) -> Markup {
    let is_pasted = fields.contains_key(TEXT);
    // Both forms have a field for the zones. Only the form that was submitted gets its text back.
    let pasted = |name| fields.get(name).filter(|_| is_pasted).map_or("", String::as_str);
    let zones =
        |value| text_field("Zone of each replica, the leader first", RACKS, value, "as in a,a,b");
    let typed = |name| fields.get(name).filter(|_| !is_pasted).cloned();
    let racks = typed(RACKS).unwrap_or_else(|| settings.racks_value());
    let out_of_sync = typed(OUT_OF_SYNC).unwrap_or_else(|| settings.out_of_sync_value());

    let failures_menu = html! {
        label { "Maximum number of failures" select name=(FAILURES) {
            @for count in (1..=DEFAULT_FAILURES).rev() {
                option selected[failures(fields) == Some(count)] { (count) }
            }
        } }
    };

    html! {
        form.fields action="/config" {
            @for (key, values) in CHOICES {
                label { (key.name()) select name=(key.name()) {
                    @for value in values {
                        option selected[*value == settings.value(key)] { (value) }
                    }
                } }
            }
            (zones(&racks))
            (text_field(
                "Replicas out of sync; 1 is the leader", OUT_OF_SYNC, &out_of_sync, "as in 2,3",
            ))
            label { "Storage" select name=(STORAGE) {
                option { "persistent" } option selected[settings.ephemeral] { "ephemeral" }
            } }
            label { "Kafka version" select name=(PROTOCOL) { (versions(version)) } }
            (failures_menu)
            button { "Check these settings" }
        }
        details.paste open[is_pasted] {
            summary { "Or paste a file" }
            form.fields #pasted action="/config" method="post" {
                label.wide {
                    "Properties, Kubernetes, Compose, Terraform, or kafka-topics --describe"
                    // Browsers drop a leading newline, which would shift the line numbers.
                    textarea name=(TEXT) rows="10" required spellcheck="false" {
                        "\n" (pasted(TEXT))
                    }
                }
                button { "Check this file" }
                (text_field("Topic", TOPIC, pasted(TOPIC), "all"))
                (zones(pasted(RACKS)))
                label { "Storage" select name=(STORAGE) {
                    option value="" { "as the file says" }
                    @for kind in ["persistent", "ephemeral"] {
                        option selected[pasted(STORAGE) == kind] { (kind) }
                    }
                } }
                label { "Kafka version" select name=(PROTOCOL) {
                    option value="" { "as the file says" }
                    (versions(pasted(PROTOCOL)))
                } }
                (failures_menu)
            }
        }
    }
}

/// Renders the control that submits the same fields again, and asks for the table too.
pub fn table_button(fields: &Fields) -> Markup {
    let label = "Search each set of failures";
    let field = |(name, value): (&String, &String)| format!("{name}={}&", percent_encode(value));
    html! {
        @if fields.contains_key(TEXT) {
            button form="pasted" name=(TABLE) value="on" { (label) }
        } @else {
            @let query = fields.iter().map(field).collect::<String>();
            a.button href={ "/config?" (query) (TABLE) "=on" } { (label) }
        }
    }
}

fn text_field(label: &str, name: &str, value: &str, hint: &str) -> Markup {
    html! {
        label {
            (label)
            input type="search" name=(name) value=(value) placeholder=(hint) autocapitalize="off";
        }
    }
}

/// Renders an option for each Kafka version, and one for a release that a file has named.
fn versions(chosen: &str) -> Markup {
    let is_listed = chosen.is_empty() || LADDER.iter().any(|(name, ..)| *name == chosen);
    html! {
        @if !is_listed { option selected { (chosen) } }
        @for &(name, sentence, _) in LADDER {
            option title=(sentence) selected[name == chosen] { (name) }
        }
    }
}
