//! Reads a call of `kafka-storage format`, which fixes the cluster's id and its feature levels.

use super::shell::Word;
use super::startup;
use crate::evidence::{Fact, RUNNING};
use crate::release::ENABLE_ELR;
use crate::settings::Key;
use crate::sources::{Rank, Scope, Sources, Stated};
use crate::versions::METADATA;

/// The long name and the short name of each option, and whether it has a value.
const OPTIONS: [(&str, &str, bool); 9] = [
    ("--config", "-c", true),
    ("--cluster-id", "-t", true),
    ("--release-version", "-r", true),
    ("--feature", "-f", true),
    ("--add-scram", "-S", true),
    ("--initial-controllers", "-I", true),
    ("--no-initial-controllers", "-N", false),
    ("--standalone", "-s", false),
    ("--ignore-formatted", "-g", false),
];

/// What a call leaves to the container that makes it.
pub struct Format {
    pub place: String,
    /// The properties file, which names the folders to format.
    pub file: String,
    /// Whether it names the metadata version, which is otherwise that of the image.
    pub has_version: bool,
}

/// Reads the command if it is such a call. `script` has all commands of its container.
pub fn read(sources: &mut Sources, words: &[Word<'_>], script: &[Vec<Word<'_>>]) -> Option<Format> {
    let is_call = |pair: &[Word<'_>]| pair[0].name() == "kafka-storage" && pair[1].text == "format";
    let start = words.windows(2).position(is_call)?;
    let place = words[start].node.place.to_string();
    let mut format = Format { place: place.clone(), file: String::new(), has_version: false };
    // A script that looks for this file formats only once.
    let mut may_be_repeated =
        script.iter().flatten().any(|word| word.text.contains("meta.properties"));

    let mut arguments = words[start + 2..].iter().map(|word| word.text.as_str());
    while let Some(argument) = arguments.next() {
        let (name, joined) = argument.split_once('=').unzip();
        let name = name.unwrap_or(argument);
        let option = OPTIONS.iter().find(|(long, short, _)| [*long, *short].contains(&name));
        let (option, _, has_value) = option.copied().unwrap_or_default();
        let value = joined.or_else(|| has_value.then(|| arguments.next())?).unwrap_or_default();

        let stated = Stated::new(value, &place).written(option, "", "");
        match (option, value.split_once('=')) {
            ("--config", _) => value.clone_into(&mut format.file),
            ("--cluster-id", _) if value.contains(['$', '`']) => {}
            ("--cluster-id", _) => startup::agree(sources, "cluster id", value, &place),
            ("--release-version", _) => {
                format.has_version = true;
                sources.add_version(&Scope::All, METADATA, stated);
            }
            ("--feature", Some((name, "0"))) if name == Key::Elr.name() => {
                sources.imply_no_elr(&place, ENABLE_ELR);
            }
            ("--feature", Some((name, "1"))) if name == Key::Elr.name() => {
                sources.add(&Scope::All, Key::Elr, Rank::OtherName, Stated::new("1", &place));
            }
            ("--feature", Some((name, _))) if ![METADATA, Key::Elr.name()].contains(&name) => {}
            ("--feature" | "", _) => {
                let why = "the feature levels that this formats with are not known";
                sources.doubt(Fact::Setting(Key::Elr), format!("{place}: {why}; {RUNNING}"));
            }
            ("--standalone", _) => sources.startup.standalone = Some(place.clone()),
            ("--ignore-formatted", _) => may_be_repeated = true,
            _ => {}
        }
    }

    if !may_be_repeated {
        let why = "this fails when the node starts for the second time; add --ignore-formatted";
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    }
    Some(format)
}
