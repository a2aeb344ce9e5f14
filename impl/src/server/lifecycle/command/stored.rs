//! The properties files that `klog cluster` keeps for its brokers.
//!
//! A later run keeps what a file has, from `--set` or from an edit. Only a broker's *own* settings,
//! such as its ports and its folder, are chosen again.

use std::fmt::Display;
use std::path::Path;

use klog_settings::{Secret, properties};

use super::refused;
use crate::server::error::ServerError;
use crate::server::settings::{Entry, Sources, synonyms};

const HEADING: &str =
    "# `klog cluster` rewrites this file at each start. It keeps settings, but no comments.\n";

pub fn file_name(id: impl Display) -> String {
    format!("broker-{id}.properties")
}

/// Returns what an earlier run has left for a broker, without its `own` settings. Fails if one of
/// those was edited, since the edit would be lost.
pub fn earlier_settings(dir: &Path, id: usize, own: &[Entry]) -> Result<Vec<Entry>, ServerError> {
    // A broker whose file is gone gets the settings of another.
    let mut files = [id].into_iter().chain(1..=9).map(|id| dir.join(file_name(id)));
    let Some(file) = files.find(|file| file.exists()) else { return Ok(Vec::new()) };
    let is_own_file = file.ends_with(file_name(id));

    let text = crate::properties::read(&file).map_err(ServerError::Refused)?;
    let mut kept = Vec::new();
    for entry in Sources::of_file(&file.display().to_string(), &text).into_entries()? {
        match own.iter().find(|chosen| chosen.name == synonyms(&entry.name)[0]) {
            Some(chosen) if is_own_file && is_edited(&entry, chosen) => {
                let what = format!("{}: `klog cluster` chooses {}", entry.place, chosen.name);
                return Err(refused(what, "remove this line, or run `klog serve` with this file"));
            }
            Some(_) => {}
            None => kept.push(entry),
        }
    }
    Ok(kept)
}

/// Whether a broker's own setting differs from today's by more than the ports, or by a move of the
/// cluster's whole folder.
fn is_edited(stored: &Entry, chosen: &Entry) -> bool {
    let [before, now] = [stored, chosen].map(|entry| entry.value.expose());
    if chosen.name != "log.dirs" {
        return !without_ports(before).eq(without_ports(now));
    }

    let is_list = before.contains(',');
    let [before, now] = [before, now].map(Path::new);
    let is_left_behind = before.exists() && !now.exists();
    is_list || before.file_name() != now.file_name() || is_left_behind
}

fn without_ports(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(|address| address.rsplit_once(':').map_or(address, |(host, _port)| host))
}

/// Joins layers of settings. A setting replaces those of earlier layers, under any of its names.
pub fn merged(layers: [Vec<Entry>; 4]) -> Vec<Entry> {
    let mut merged = Vec::<Entry>::new();
    for layer in layers {
        let replaced: Vec<&str> = layer.iter().flat_map(|entry| synonyms(&entry.name)).collect();
        merged.retain(|earlier| !replaced.contains(&earlier.name.as_str()));
        merged.extend(layer);
    }
    merged
}

/// Returns the text of a broker's file.
pub fn text(entries: &[Entry]) -> Secret {
    let mut text = HEADING.to_owned();
    for Entry { name, value, .. } in entries {
        text += properties::line(name, value).expose();
    }
    text.into()
}
