//! Splits a container's command into commands and words, and tells which programs are known to do
//! no harm. Nothing is run or expanded.

use std::path::Path;

use super::tree::{Node, Value};

/// The programs that change no settings and no data, unless their arguments say so.
const HARMLESS: &str = "set unset shift export echo printf sleep wait exit true false test [ [[ \
    for done fi else ) } sed mkdir rm rmdir chown chgrp chmod touch ls cat head tail find stat df \
    du sync id date ulimit hostname basename expr seq cut grep awk tr rev wc nc nslookup getent \
    cub entrypoint kafka-storage kafka-topics kafka-configs kafka-cluster \
    kafka-broker-api-versions kafka-server-start kafka-server-stop";

const SHELLS: [&str; 5] = ["sh", "bash", "ash", "dash", "zsh"];

/// The words that run the word after them. Those in capitals begin a health check of Compose.
const BEFORE_PROGRAM: &str = "exec xargs if then elif else while until do ! ( { CMD CMD-SHELL";

/// Replaces the variables that the file itself defines, or returns `None` if it cannot.
pub type Resolve<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A word of a command, with the node that it comes from.
pub struct Word<'a> {
    pub text: String,
    pub node: &'a Node,
}

impl Word<'_> {
    /// Returns the name of the program that the word stands for.
    pub fn name(&self) -> &str {
        name(&self.text)
    }
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path).trim_end_matches(".sh")
}

pub fn is_script(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "sh")
}

pub fn is_harmless(program: &str) -> bool {
    HARMLESS.split_whitespace().any(|harmless| harmless == name(program))
}

/// Returns the program that a command runs.
pub fn program<'w, 'a>(words: &'w [Word<'a>]) -> Option<&'w Word<'a>> {
    words.iter().find(|word| {
        !BEFORE_PROGRAM.split(' ').chain(SHELLS).any(|before| before == word.name())
            && !word.text.contains('=')
            && !word.text.starts_with('-')
    })
}

/// Returns the first word with which a command may do anything at all: a program that is not
/// known, also within `$(…)` or after `find -exec`, or an option that edits or deletes files.
pub fn unknown<'w, 'a>(words: &'w [Word<'a>]) -> Option<&'w Word<'a>> {
    let edits = words.iter().any(|word| word.text.ends_with("sed"));
    let is_unknown = |(index, Word { text, .. }): &(usize, &Word<'_>)| {
        let inner = text.split_once("$(").map(|(_, inner)| inner);
        let inner = inner.filter(|inner| !inner.starts_with('('));
        let is_run = *index > 0 && words[index - 1].text.starts_with("-exec");
        let run = inner.or(is_run.then_some(text)).and_then(|run| run.split([' ', ')']).next());

        run.is_some_and(|run| !is_harmless(run) || name(run) == "rm")
            || text == "-delete"
            || (edits && (text.starts_with("-i") || text.starts_with("--in-place")))
    };
    let own = program(words).filter(|word| !is_harmless(&word.text));
    own.or_else(|| words.iter().enumerate().find(is_unknown).map(|(_, word)| word))
}

/// Returns the words of each command in these `fields`, which are a program and then its
/// arguments. That includes the commands in the script of `sh -c`.
pub fn commands<'a>(fields: &[&'a Node], resolve: Resolve<'_>) -> Vec<Vec<Word<'a>>> {
    let located = |texts: Vec<String>, node| texts.into_iter().map(move |text| Word { text, node });
    let mut words = Vec::new();
    for field in fields {
        for node in field.items() {
            let text = node.text().unwrap_or_default();
            // An item of a list is one word, whereas a single string has yet to be split.
            let is_list = matches!(field.value(), Value::List(_));
            let is_word = is_list || node.is_unknown();
            let texts = if is_word { vec![text.to_owned()] } else { split(text).concat() };
            words.extend(located(texts, node));
        }
    }

    // An empty command still replaces that of the image.
    if let Some(node) = fields.first().filter(|_| words.is_empty()) {
        words.push(Word { text: String::new(), node });
    }

    let mut rest = words.split_off(script_index(&words).unwrap_or(words.len())).into_iter();
    let mut commands = vec![words];
    if let Some(Word { text, node }) = rest.next() {
        commands.extend(split(&text).into_iter().map(|texts| located(texts, node).collect()));
        // The words after a script are only its parameters.
        commands.push(rest.collect());
    }

    for word in commands.iter_mut().flatten() {
        if let Some(resolved) = resolve(&word.text) {
            word.text = resolved;
        }
    }
    commands
}

/// Returns the index of the word that a shell runs as its script. The shell may be the image's.
fn script_index(words: &[Word<'_>]) -> Option<usize> {
    let is_shell = |word: &Word<'_>| SHELLS.contains(&word.name());
    let shell = words.iter().position(is_shell);
    // The flag may be combined with others, as in `bash -ec`.
    let flag = words.iter().enumerate().position(|(index, Word { text, .. })| {
        let is_flag = text.starts_with('-') && !text.starts_with("--") && text.contains('c');
        text == "CMD-SHELL" || (is_flag && (index == 0 || shell.is_some_and(|at| at < index)))
    })?;
    Some(flag + 1)
}

/// Splits a script into commands and words. A script with an open quotation is one word.
fn split(script: &str) -> Vec<Vec<String>> {
    // Make every operator a word of its own. A line feed stays, because it ends a comment.
    let noise = ["\\\n", "2>&1", ">&2", "2>/dev/null", ">/dev/null", "> /dev/null"];
    let plain = noise.iter().fold(script.to_owned(), |script, part| script.replace(part, ""));
    let marked = plain.replace([';', '&', '|'], " ; ").replace('\n', "\n ; ");
    let words = shlex::split(&marked).unwrap_or_else(|| vec![script.to_owned()]);
    words.split(|word| word == ";").map(<[String]>::to_vec).collect()
}
