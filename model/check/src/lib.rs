//! The `check` command: parses the arguments, runs a subcommand, and sets the exit code.

#![expect(missing_docs, reason = "an inner crate")]

// Input.
pub mod args;
mod budget_args;
mod command;
pub mod model_args;
mod reading;

// Subcommands.
mod compare;
mod comparison;
mod config;
mod drill;
mod find;
mod inspect;
mod list;
mod overview;
mod prove;
mod run;
mod site;
pub mod suite;

// Output.
mod counterexample;
pub mod formats;
pub mod invocation;
mod progress;
pub mod saving;
mod sentences;

use std::env;
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::CommandFactory;
use klog_settings::command_line;
use klog_settings::quoting::without_passwords;
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::screen::write_out;
use klog_terminal::{handle_signals, ticker};
use klog_trace::usage::print_error;
use klog_verify::abort;
use levelwise::panic_message;

use command::{Args, COMMON, Command, Suite};

/// Parses the arguments, runs the command and prints its result.
pub fn main() -> ExitCode {
    report_panics_in_one_line();

    let args: Args = match command_line::parse(&with_dashes(env::args_os()), &COMMON) {
        Ok(args) => args,
        Err(error) => {
            print_error(&format!("check: {error}"));
            return ExitCode::from(exit::USAGE);
        }
    };

    let interrupted = Arc::new(AtomicBool::new(false));
    if args.searches() {
        handle_signals(&interrupted);
    }

    let needs_ticker = args.needs_ticker();
    let run = || abort::guard(|| dispatch(args, &interrupted));
    let result = match if needs_ticker { ticker::during("check", run) } else { run() } {
        Ok(result) => result,
        // The command panicked because of a rule of the user's, or else because of a bug.
        Err(Some(sentence)) => Err(sentence.to_owned()),
        Err(None) => return ExitCode::from(exit::INTERNAL),
    };
    match result {
        Ok((code, text)) => print(&text, code),
        Err(error) => {
            print_error(&format!("check: {}", without_passwords(&error)));
            ExitCode::from(exit::USAGE)
        }
    }
}

/// Lets `check run` take a setting as Kafka's files have it, such as `min.insync.replicas=2`.
fn with_dashes(words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<_> = words.collect();
    if words.get(1).is_some_and(|word| word == "run") {
        for word in &mut words {
            let setting = word.to_str().and_then(|word| word.split_once('='));
            if let Some((name, value)) = setting
                && let Some(flag) = model_args::flag_named(name).filter(|_| !name.starts_with('-'))
            {
                *word = format!("--{flag}={value}").into();
            }
        }
    }
    words
}

fn dispatch(args: Args, interrupted: &Arc<AtomicBool>) -> CommandResult {
    match args.command {
        None => {
            run::validate_engine(&args.options)?;
            Ok(match args.suite() {
                None => overview::alone(&run::limits(&args.options, interrupted)),
                Some(Suite::Ci) => suite::standard(&args.options, interrupted),
                Some(Suite::Deep) => suite::deep(&args.options, interrupted),
            })
        }
        Some(Command::Run(command)) => run::run_one(&command, interrupted),
        Some(Command::Prove(command)) => prove::prove(&command),
        Some(Command::Config(command)) => config::config(&command),
        Some(Command::Drill(command)) => drill::drill(&command),
        Some(Command::Suite(command)) => {
            run::validate_engine(&command.options)?;
            suite::custom(&command, interrupted)
        }
        Some(Command::List(command)) => list::list(&command),
        Some(Command::Show(command)) => inspect::show(&command),
        Some(Command::Export(command)) => inspect::export(&command),
        Some(Command::Site(command)) => site::site(&command),
        Some(Command::Explain(command)) => inspect::explain(&command),
        Some(Command::Compare(command)) => compare::compare(&command),
        Some(Command::Find(command)) => find::find(&command),
        Some(Command::Completions { shell }) => {
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Args::command(), "check", &mut text);
            Ok((exit::OK, String::from_utf8(text).expect("completion scripts are UTF-8")))
        }
        Some(Command::Explore(command)) => inspect::explore(&command),
    }
}

/// Installs a hook that prints a panic as a one-line error. If the model panicked, the search
/// report also has the steps that led to the panic.
fn report_panics_in_one_line() {
    std::panic::set_hook(Box::new(|panic| {
        let message = panic_message(panic.payload()).replace('\n', " ");
        let location =
            panic.location().map(|location| format!(" at {}:{}", location.file(), location.line()));
        print_error(&format!("check: panicked{}: {message}", location.unwrap_or_default()));
    }));
}

/// Prints the result. Exits with `code`, unless writing fails.
fn print(text: &str, code: u8) -> ExitCode {
    match write_out(text) {
        // A closed pipe (`check | head`) is not an error.
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            print_error(&format!("check: cannot write the result: {error}; free some space"));
            ExitCode::from(exit::INTERNAL)
        }
        _ => ExitCode::from(code),
    }
}
