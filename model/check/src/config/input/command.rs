//! Reads a container's command: the arguments with which it starts Kafka, and the topics that it
//! creates. Nothing is run or expanded.

use std::path::Path;

use klog_settings::quoting;

use super::tree::{Node, Value};
use super::{images, unread};
use crate::config::evidence::{Fact, RUNNING};
use crate::config::quoting::quoted;
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Stated};

pub const START: &str = "kafka-server-start";
pub const BY_OVERRIDE: &str = "with --override in the command of";
const OVERRIDE: &str = "--override";

/// The programs for which a broker's image is used, other than to run a broker.
pub const TOOLS: [&str; 5] =
    ["kafka-topics", "kafka-configs", "kafka-console", "zookeeper-server-start", "connect-"];

/// The programs that a script may run before the node, and that read and set no settings.
const HARMLESS: &str = "set export echo printf sleep wait true test [ [[ for done fi ) } \
    mkdir rm rmdir chown chmod ulimit hostname cut grep awk tr rev nc nslookup getent cub \
    entrypoint kafka-storage kafka-topics kafka-configs kafka-broker-api-versions";

/// Replaces the variables that the file itself defines, or returns `None` if it cannot.
pub type Resolve<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Default)]
pub struct Command {
    /// The properties file with which it starts Kafka itself, without the image's script.
    pub file: Option<String>,
    pub overrides: Vec<(String, Stated)>,
    /// The scripts that it runs, other than Kafka's.
    pub scripts: Vec<String>,
    /// The paths that it removes, each with its place.
    pub removed: Vec<(String, String)>,
    /// Why it may change the settings in some other way, as `place: cause; remedy`.
    pub unread: Option<String>,
}

/// A word of a command, with the node that it comes from.
struct Word<'a> {
    text: String,
    node: &'a Node,
}

/// Reads the `fields` of the container `owner`, which are its program and then the arguments.
/// `script` is what its image runs by default, if the image is known.
pub fn read(
    sources: &mut Sources,
    fields: &[&Node],
    script: Option<&str>,
    resolve: Resolve<'_>,
    owner: &str,
) -> Command {
    let mut command = Command::default();
    let Some(first) = fields.first() else { return command };
    let script = script.filter(|script| !script.is_empty());
    let unknown = fields.iter().flat_map(|field| field.items()).find(|item| item.is_unknown());

    let mut unread = unknown;
    let mut starts = 0;
    let mut scripts = 0;
    for mut words in commands(fields) {
        for word in &mut words {
            word.text = resolve(&word.text).unwrap_or_else(|| word.text.clone());
        }
        let has = |part: &str| words.iter().position(|word| word.text.contains(part));

        if let Some(start) = has(START) {
            starts += 1;
            let before = &words[..start];
            let wrapper = before.iter().find(|word| may_set(word)).or(program(before));
            unread = unread.or(wrapper.map(|word| word.node));
            unread = unread.or(read_start(&words[start..], owner, &mut command));
        } else if has("kafka-topics").and(has("--create")).is_some() {
            read_creation(sources, &words, owner);
        } else {
            let is_script = |word: &&Word<'_>| script.is_some_and(|name| word.text.ends_with(name));
            scripts += words.iter().filter(is_script).count();
            let setting = words.iter().filter(|word| !is_script(word)).find(|word| may_set(word));
            let program = program(&words).filter(|word| !is_script(word) && !is_harmless(word));
            unread = unread.or(setting.or(program).map(|word| word.node));
            command.note_files(&words);

            let texts: Vec<&str> = words.iter().map(|word| word.text.as_str()).collect();
            unread::text(sources, &first.place.to_string(), &texts.join(" "));
        }
    }

    // Unless exactly one command starts the node, a script decides how it starts.
    let unread = unread.or((starts + scripts != 1).then_some(*first));
    command.unread = unread.map(|Node { place, .. }| {
        let remedy = format!("move the command's settings into variables, or {RUNNING}");
        format!("{place}: what this command does to the settings is not read; {remedy}")
    });
    command
}

impl Command {
    fn note_files(&mut self, words: &[Word<'_>]) {
        let scripts = words
            .iter()
            .filter(|word| is_shell_script(Path::new(&word.text)) && !is_harmless(word));
        self.scripts.extend(scripts.map(|word| word.text.clone()));

        // A new disk and a crash each leave a file that keeps Kafka from starting.
        let is_data = |Word { text, .. }: &&Word<'_>| {
            text.starts_with(['/', '$'])
                && !["lost+found", ".lock"].iter().any(|name| text.ends_with(name))
        };
        let arguments = words.iter().skip_while(|word| word.text != "rm" && word.text != "/bin/rm");
        for Word { text, node } in arguments.skip(1).filter(is_data) {
            self.removed.push((text.clone(), node.place.to_string()));
        }
    }
}

pub fn is_shell_script(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "sh")
}

/// Returns the program that a command runs.
fn program<'w, 'a>(words: &'w [Word<'a>]) -> Option<&'w Word<'a>> {
    let before_program = "sh bash exec if then elif else while until do ! ( {";
    words.iter().find(|Word { text, .. }| {
        let name = text.rsplit('/').next().unwrap_or(text);
        !before_program.split(' ').any(|word| word == name)
            && !text.contains('=')
            && !text.starts_with('-')
    })
}

/// Whether a program changes no setting, unless one of its arguments suggests that.
fn is_harmless(Word { text, .. }: &Word<'_>) -> bool {
    let name = text.rsplit('/').next().unwrap_or(text).trim_end_matches(".sh");
    HARMLESS.split_whitespace().any(|harmless| harmless == name)
}

/// Whether an argument suggests that its command changes the node's settings.
fn may_set(word @ Word { text, .. }: &Word<'_>) -> bool {
    let name = text.split('=').next().unwrap_or(text);
    images::is_deciding(name)
        || name.starts_with('`')
        || name.starts_with("$(")
        || (is_shell_script(Path::new(text)) && !is_harmless(word))
        || [OVERRIDE, ".properties", ">"].iter().any(|part| text.contains(part))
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
        let how = "in the command that creates";
        if flag == "--replication-factor" {
            let replicas = literal(value, node).written(flag, how, &topic);
            sources.add(&scope, Key::Replicas, Rank::FirstName, replicas);
        } else if flag == "--config"
            && let Some((name, value)) = value.split_once('=').filter(|(name, _)| is_literal(name))
        {
            let written = format!("--config {}", quoted(name));
            sources.add_exact(&scope, name, literal(value, node).written(&written, how, &topic));
        } else if flag == "--config" || flag == "--replica-assignment" {
            let why = format!("{}: this {flag} is not read; {RUNNING}", node.place);
            sources.doubt(Fact::Topics, why);
        }
    }
}

/// Returns the words of each command, including those in the script of `sh -c`.
fn commands<'a>(fields: &[&'a Node]) -> Vec<Vec<Word<'a>>> {
    let located = |texts: Vec<String>, node| texts.into_iter().map(move |text| Word { text, node });
    let mut words = Vec::new();
    for field in fields {
        for node in field.items() {
            let text = node.text().unwrap_or_default();
            // An item of a list is one word, whereas a single string has yet to be split.
            let is_list = matches!(field.value(), Value::List(_));
            let texts = if is_list { vec![text.to_owned()] } else { split(text).concat() };
            words.extend(located(texts, node));
        }
    }

    // The flag may be combined with others, as in `bash -ec`.
    let is_script_flag =
        |text: &str| text.starts_with('-') && !text.starts_with("--") && text.contains('c');
    let Some(flag) = words.iter().position(|word| is_script_flag(&word.text)) else {
        return vec![words];
    };

    let mut after_flag = words.split_off(flag + 1).into_iter();
    let mut commands = vec![words];
    if let Some(Word { text, node }) = after_flag.next() {
        commands.extend(split(&text).into_iter().map(|texts| located(texts, node).collect()));
    }
    // The words after a script are only its parameters.
    commands.push(after_flag.collect());
    commands
}

/// Splits a script into commands and words. A script with an open quotation is one word.
fn split(script: &str) -> Vec<Vec<String>> {
    // Make every operator a word of its own. A line feed stays, because it ends a comment.
    let noise = ["\\\n", "2>&1", "2>/dev/null", ">/dev/null", "> /dev/null"];
    let plain = noise.iter().fold(script.to_owned(), |script, part| script.replace(part, ""));
    let marked = plain.replace([';', '&', '|'], " ; ").replace('\n', "\n ; ");
    let words = shlex::split(&marked).unwrap_or_else(|| vec![script.to_owned()]);
    words.split(|word| word == ";").map(<[String]>::to_vec).collect()
}
