//! Reads a container's command: how it formats and starts Kafka, and the topics that it creates.

use std::path::Path;

use klog_settings::quoting;

use super::format::{self, Format};
use super::shell::{self, Word, is_harmless, program};
use super::tree::Node;
use super::{images, unread};
use crate::evidence::{Fact, RUNNING};
use crate::quoting::quoted;
use crate::settings::Key;
use crate::sources::{Rank, Scope, Sources, Stated};

pub const START: &str = "kafka-server-start";
pub const BY_OVERRIDE: &str = "with --override in the command of";
pub const IN_CREATION: &str = "in the command that creates";
const OVERRIDE: &str = "--override";

/// The programs for which a broker's image is used, other than to run a broker.
pub const TOOLS: [&str; 5] =
    ["kafka-topics", "kafka-configs", "kafka-console", "zookeeper-server-start", "connect-"];

#[derive(Default)]
pub struct Command {
    /// The properties file with which it starts Kafka itself, without the image's script.
    pub file: Option<String>,
    pub overrides: Vec<(String, Stated)>,
    /// The scripts that it runs, other than Kafka's.
    pub scripts: Vec<String>,
    /// The variables that it sets.
    pub exported: Vec<String>,
    pub format: Option<Format>,
    /// Why it may change the settings in some other way, as `place: cause; remedy`.
    pub unread: Option<String>,
}

/// Reads the `commands` of the container `owner`. `script` is what its image runs by default, if
/// the image is known.
pub fn read(
    sources: &mut Sources,
    commands: &[Vec<Word<'_>>],
    script: Option<&str>,
    owner: &str,
) -> Command {
    let mut command = Command::default();
    let nodes = || commands.iter().flatten().map(|word| word.node);
    let Some(first) = nodes().next() else { return command };
    let script = script.filter(|script| !script.is_empty());

    let mut unread = nodes().find(|node| node.is_unknown());
    let mut starts = 0;
    for words in commands {
        let has = |part: &str| words.iter().position(|word| word.text.contains(part));
        let assigned = words.iter().filter_map(|word| word.text.split_once('='));
        command.exported.extend(assigned.map(|(name, _)| name.to_owned()));

        if let Some(start) = has(START) {
            starts += 1;
            let before = &words[..start];
            let wrapper = before.iter().find(|word| may_set(word)).or(program(before));
            unread = unread.or(wrapper.map(|word| word.node));
            unread = unread.or(read_start(&words[start..], owner, &mut command));
        } else if has("kafka-topics").and(has("--create")).is_some() {
            read_creation(sources, words, owner);
        } else if let Some(format) = format::read(sources, words, commands) {
            command.format = Some(format);
            let redirection = words.iter().find(|word| word.text.contains('>'));
            unread = unread.or(shell::unknown(words).or(redirection).map(|word| word.node));
        } else {
            let is_script = |word: &&Word<'_>| script.is_some_and(|name| word.text.ends_with(name));
            starts += words.iter().filter(is_script).count();
            let setting = words.iter().filter(|word| !is_script(word)).find(|word| may_set(word));
            let program = shell::unknown(words).filter(|word| !is_script(word));
            unread = unread.or(setting.or(program).map(|word| word.node));

            let scripts = words.iter().filter(|word| is_unknown_script(&word.text));
            command.scripts.extend(scripts.map(|word| word.text.clone()));
            let texts: Vec<&str> = words.iter().map(|word| word.text.as_str()).collect();
            unread::text(sources, &first.place.to_string(), &texts.join(" "));
        }
    }

    let random_id = commands.iter().flatten().find(|word| word.text.contains("random-uuid"));
    if let Some(Word { node, .. }) = random_id.filter(|_| starts > 0 || command.format.is_some()) {
        let why = "this gives each start another cluster id; give all nodes the same cluster id";
        sources.doubt(Fact::Start, format!("{}: {why}", node.place));
    }

    // Unless exactly one command starts the node, and with the settings that it was formatted with,
    // a script decides how it starts.
    let formatted = command.format.as_ref().map(|format| &format.file);
    let has_two_files = formatted.zip(command.file.as_ref()).is_some_and(|(one, two)| one != two);
    let unread = unread.or((starts != 1 || has_two_files).then_some(first));
    command.unread = unread.map(|Node { place, .. }| {
        let remedy = format!("move the command's settings into variables, or {RUNNING}");
        format!("{place}: what this command does to the settings is not read; {remedy}")
    });
    command
}

fn is_unknown_script(word: &str) -> bool {
    shell::is_script(Path::new(word)) && !is_harmless(word)
}

/// Whether an argument suggests that its command changes the node's settings.
fn may_set(Word { text, .. }: &Word<'_>) -> bool {
    let name = text.split('=').next().unwrap_or(text);
    images::is_deciding(name)
        || name.starts_with('`')
        || name.starts_with("$(")
        || is_unknown_script(text)
        || (text.contains(".properties") && !text.ends_with("meta.properties"))
        || [OVERRIDE, ">"].iter().any(|part| text.contains(part))
}

/// Reads the arguments of `kafka-server-start`. Returns the node of any that cannot be read.
fn read_start<'a>(words: &[Word<'a>], owner: &str, command: &mut Command) -> Option<&'a Node> {
    let mut unread = None;
    let mut remaining = words.iter().skip(1).filter(|word| word.text != "-daemon");
    command.file = Some(remaining.next().map_or_default(|word| word.text.clone()));

    while let Some(word) = remaining.next() {
        let (text, node) = match word.text.strip_prefix("--override=") {
            Some(text) => (text, word.node),
            None if word.text == OVERRIDE => {
                remaining.next().map_or(("", word.node), |next| (next.text.as_str(), next.node))
            }
            None if may_set(word) || word.text.contains('$') => ("", word.node),
            None => continue,
        };

        let Some((name, value)) = text.split_once('=').filter(|(name, _)| is_literal(name)) else {
            unread = Some(node);
            continue;
        };
        // The readers of folders and racks deal with a variable themselves.
        let stated = match name {
            "log.dirs" | "log.dir" | "broker.rack" => Stated::new(value, &node.place.to_string()),
            _ => literal(value, node),
        };
        command.overrides.push((name.to_owned(), stated.written(name, BY_OVERRIDE, owner)));
    }
    unread
}

fn is_literal(text: &str) -> bool {
    !text.contains(['$', '`', '{'])
}

fn literal(value: &str, Node { place, .. }: &Node) -> Stated {
    if is_literal(value) {
        return Stated::new(value, &place.to_string());
    }
    let why = format!("{place}: a value in this command is not known; write a literal value");
    Stated::unknown(why, &place.to_string())
}

/// Reads a call of `kafka-topics --create`.
fn read_creation(sources: &mut Sources, words: &[Word<'_>], owner: &str) {
    let node = words[0].node;
    let mut arguments = Vec::new();
    for (index, Word { text, .. }) in words.iter().enumerate() {
        let next = words.get(index + 1).map_or("", |next| next.text.as_str());
        if text.starts_with("--") {
            arguments.push(text.split_once('=').unwrap_or((text, next)));
        } else if text.contains(['$', '`']) && index > 0 && !words[index - 1].text.starts_with("--")
        {
            let why = "these arguments cannot be read";
            sources.doubt(Fact::Topics, format!("{}: {why}; {RUNNING}", node.place));
        }
    }

    let name = arguments.iter().find(|(flag, name)| *flag == "--topic" && is_literal(name));
    let name = name.map_or(format!("a topic of {owner}"), |(_, name)| quoting::name(name));
    let scope = Scope::Topic(name);
    let topic = scope.to_string();
    sources.declare(&scope);

    for (flag, value) in arguments {
        if flag == "--replication-factor" {
            let replicas = literal(value, node).written(flag, IN_CREATION, &topic);
            sources.add(&scope, Key::Replicas, Rank::FirstName, replicas);
        } else if flag == "--config"
            && let Some((name, value)) = value.split_once('=').filter(|(name, _)| is_literal(name))
        {
            let written = format!("--config {}", quoted(name));
            sources.add_exact(
                &scope,
                name,
                literal(value, node).written(&written, IN_CREATION, &topic),
            );
        } else if flag == "--config" || flag == "--replica-assignment" {
            let why = format!("{}: this {flag} is not read; {RUNNING}", node.place);
            sources.doubt(Fact::Topics, why);
        }
    }
}
