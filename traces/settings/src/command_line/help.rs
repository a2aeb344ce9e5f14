//! Fits `--help` on one screen.
//!
//! Each page has a description, the few commands and flags that most people need, the names of the
//! others, and examples (`after_help`). `PROGRAM help COMMAND` describes them all.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::{Arg, ArgAction, Command};
use textwrap::{Options, WordSplitter, fill};

// The size of a screen.
const LINES: usize = 50;
const WIDTH: usize = 100;

/// `--help` describes no more flags than this, if it has a heading left to fold.
const MOST_FLAGS: usize = 12;

/// Returns the program with its help laid out for these words. `--help` describes only the `common`
/// subcommands, and `help` describes all.
pub fn arranged(program: Command, words: &[OsString], common: &[&str]) -> Command {
    let wants_all = words.get(1).is_some_and(|word| word == "help");
    arrange(if wants_all { program } else { list_only(&program, common) }, "")
}

/// Wraps `text` after `label`, with a hanging indent.
fn wrap(label: &str, text: &str) -> String {
    let indent = " ".repeat(label.len());
    let options = Options::new(WIDTH).initial_indent(label).subsequent_indent(&indent);
    fill(text.trim_end(), options.word_splitter(WordSplitter::NoHyphenation)) + "\n"
}

/// Describes the `common` subcommands, and only names the others.
fn list_only(command: &Command, common: &[&str]) -> Command {
    let visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    let others: Vec<&str> =
        visible.map(Command::get_name).filter(|name| !common.contains(name)).collect();
    let heading = format!("More commands, which `{} help` describes:\n", command.get_name());
    let list = heading + &wrap("  ", &others.join(" "));
    replace_subcommands(command.clone(), &others, &list)
}

/// Hides these subcommands, and puts the list above the examples.
fn replace_subcommands(command: Command, names: &[&str], list: &str) -> Command {
    let examples = command.get_after_help().map_or_default(ToString::to_string);
    let hide = |subcommand: Command| {
        if names.contains(&subcommand.get_name()) { subcommand.hide(true) } else { subcommand }
    };
    command.mut_subcommands(hide).after_help(format!("{list}\n{examples}"))
}

/// Lays out the help of a command and its subcommands. `path` has the names of the parent commands,
/// each followed by a space.
fn arrange(command: Command, path: &str) -> Command {
    let path = format!("{path}{} ", command.get_name());
    let command = command.mut_subcommands(|subcommand| arrange(subcommand, &path));

    let help = Arg::new("help").short('h').long("help").action(ArgAction::HelpShort);
    let help = help.help("Print help").help_heading(None);
    let examples = command.get_after_help().map(ToString::to_string);
    let mut command = command.disable_help_flag(true).arg(help).max_term_width(WIDTH);
    if let Some(examples) = &examples
        && command.get_after_long_help().is_none()
    {
        command = command.after_long_help(examples);
    }
    fold_to_fit(command, &path, examples.as_slice())
}

/// Collapses sections to the names of their flags, starting with the last, until the page fits.
/// `end` has the examples, if there are any, which follow the collapsed sections.
fn fold_to_fit(mut command: Command, path: &str, end: &[String]) -> Command {
    let mut headings: Vec<String> = Vec::new();
    for heading in command.get_arguments().filter_map(Arg::get_help_heading) {
        if !headings.iter().any(|known| known == heading) {
            headings.push(heading.to_owned());
        }
    }

    // `folded` is the text that stands for the collapsed sections. It ends with the command that
    // describes their flags.
    let (program, subcommand) = path.split_once(' ').unwrap_or_default();
    let described = format!("{program} help {subcommand}");
    let mut folded = format!("`{}` describes every flag.\n", described.trim_end());
    while is_too_long(&command)
        && let Some(heading) = headings.pop()
    {
        let is_below = |arg: &Arg| arg.get_help_heading() == Some(&heading) && !arg.is_hide_set();
        let flags = command.get_arguments().filter(|arg| is_below(arg)).filter_map(Arg::get_long);
        let mut names = String::new();
        for flag in flags {
            let _ = write!(names, "--{flag} ");
        }
        folded = wrap(&format!("{heading}: "), &names) + &folded;

        let end: Vec<&str> = [&folded].into_iter().chain(end).map(String::as_str).collect();
        let hide = |arg: Arg| if is_below(&arg) { arg.hide_short_help(true) } else { arg };
        command = command.mut_args(hide).after_help(end.join("\n"));
    }
    command
}

fn is_too_long(command: &Command) -> bool {
    let is_described = |arg: &&Arg| !arg.is_hide_set() && !arg.is_hide_short_help_set();
    let flags = command.get_arguments().filter(is_described).filter_map(Arg::get_long).count();
    let page = command.clone().term_width(WIDTH).render_help().to_string();
    flags > MOST_FLAGS || page.lines().count() > LINES
}
