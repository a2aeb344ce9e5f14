//! `check drill`: finds the steps with which an operator can force a loss.
//!
//! Each protocol is searched once with each kit.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klog_drill::drill::{self, Drill, Promise, Situation};
use klog_drill::find::{Findings, find};
use klog_drill::kit::{Kit, MOST_CUTS, STEPS_FOR_WAITS};
use klog_drill::line::Line;
use klog_drill::timing::PACE_MS;
use klog_drill::{FINISHING_STEPS, FIRST_WRITE, MOST_DISRUPTIONS, MOST_WRITES, STEPS, catalogue};
use klog_model::fault::Fault;
use klog_model::{LADDER, PLAIN, Protocol};
use klog_search::text::{align, counted};
use klog_terminal::arguments::quoted;
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::parallel::{parallel_map, threads};
use klog_terminal::screen::{WIDTH, wrap};
use klog_terminal::ticker;
use klog_verify::names;
use klog_verify::protocol_file::SHIPPED;
use serde::Serialize;

use super::args::TextOrJson as Format;
use super::invocation::Invocation;
use super::model_args::{ProtocolArgs, WHAT};
use super::saving::write_atomically;

const EXAMPLES: &str = "\
Without a drill, it exits with 15 if no record is acknowledged, and with 3 if the search gave up.

Examples:
  check drill --fault KIP-101                          # the steps that force this loss
  check drill --protocol kafka-4.4                     # which of Kafka's gaps can be forced
  check drill --protocol mine.json --write mine.jsonl  # for `conform drill --drills mine.jsonl`
";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    #[command(flatten)]
    what: ProtocolArgs,
    /// Search every fault and every protocol, as for the built-in drills. It takes minutes.
    #[arg(long, conflicts_with_all = ["protocol", "faults", "rules"], help_heading = WHAT)]
    all: bool,
    /// The steps within which a drill must endanger a record. Each takes about five times as long.
    #[arg(long, value_name = "N", default_value_t = STEPS)]
    #[arg(value_parser = clap::value_parser!(u8).range(3..=10))]
    steps: u8,
    /// Cut single links instead of pausing, killing or isolating brokers. It takes minutes.
    #[arg(long, conflicts_with = "all")]
    links: bool,
    /// Write the drills to this file.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
    /// Number of threads; one per core by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
    /// The output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
}

/// The result for one protocol or fault.
#[derive(Default, Serialize)]
struct Searched {
    name: String,
    is_fault: bool,
    drills: Vec<String>,
    states: usize,
    /// The losses that some order of messages or checkpoints avoids.
    racy: usize,
    /// The dangers and losses that were not examined, because their cause was given up.
    unexamined: usize,
    /// The steps that were not followed, because the brokers did not come to rest.
    restless: usize,
    failures_tried: BTreeSet<&'static str>,
}

impl Searched {
    fn new(protocol: &Protocol) -> Self {
        let added = protocol.added();
        let is_fault = protocol.name == PLAIN && added.len() == 1;

        // A single fault goes by its own name, without that of the protocol.
        let mut parts = added;
        if !is_fault {
            parts.insert(0, protocol.name.clone());
        }
        let name = parts.join("+");
        Self { name, is_fault, ..Self::default() }
    }

    fn count(&mut self, findings: &Findings) {
        self.states += findings.states;
        self.racy += findings.racy;
        self.unexamined += findings.unexamined;
        self.restless += findings.restless;
        self.failures_tried.extend(&findings.tried);
    }

    /// Returns the exit code, and the sentence that explains it. To find a drill is a success.
    fn verdict(&self, drills: &[Drill]) -> (u8, String) {
        let name = &self.name;
        if !drills.is_empty() {
            let found = counted(drills.len() as u64, "drills");
            return (exit::OK, format!("An operator can force a loss under {name}, with {found}."));
        }
        if self.failures_tried.is_empty() {
            let why = "acknowledges no record, so no drill can lose one";
            return (exit::NO_WITNESS, format!("VACUOUS: {name} {why}."));
        }

        let tried =
            format!("(failures tried: {})", Vec::from_iter(self.failures_tried.clone()).join(", "));
        if self.unexamined + self.restless > 0 {
            let why = "but the search gave up on some steps";
            let sentence = format!("INCOMPLETE: no drill was found for {name} {tried}, {why}.");
            return (exit::INCOMPLETE, sentence);
        }
        let why = "Any loss needs a race that an operator cannot force, or steps beyond the bounds";
        (exit::OK, format!("{name} has no drill {tried}. {why}."))
    }
}

pub fn drill(args: &Args) -> CommandResult {
    let protocols = if args.all {
        every_protocol()?
    } else {
        let (_, protocol, _) = args.what.question().resolve()?;
        vec![protocol]
    };
    names::require_plain_change(&protocols[0], "the search for drills")?;

    let kits: &[Kit] = if args.links { &[Kit::Links] } else { &Kit::USUAL };
    let mut searched: Vec<Searched> = protocols.iter().map(Searched::new).collect();
    let mut drills = Vec::new();
    for (kit, index, findings) in search_each(kits, &protocols, args) {
        searched[index].count(&findings);
        for found in findings.drills {
            // `add` files what was found under `drills`, and returns the names of its drills there.
            let mut names = catalogue::add(&mut drills, found, &protocols[index], kit);
            names.retain(|name| !searched[index].drills.contains(name));
            searched[index].drills.extend(names);
        }
    }
    // Replay each drill under every single fault, to list all with which it loses a record.
    drills.iter_mut().for_each(catalogue::complete_causes);

    if let Some(file) = &args.write {
        write_atomically(file, &drill::to_text(&drills), "--write")?;
    }

    let (code, text) = if args.all {
        (exit::OK, overview(&searched, &drills) + &bounds(args, &searched))
    } else {
        let (code, sentence) = searched[0].verdict(&drills);
        (code, answer(&sentence, &drills) + &bounds(args, &searched) + &next_step(args, &drills))
    };
    match args.format {
        Format::Json => Ok((code, document(args, &searched, &drills, code))),
        Format::Human => Ok((code, text)),
    }
}

/// Each release and shipped file, and then each fault alone. In this order a fault shares the drill
/// that also works on a release with that fault.
fn every_protocol() -> Result<Vec<Protocol>, String> {
    let faults = Fault::ALL.iter().map(|fault| Ok(Protocol::klog_with(&[*fault])));
    let releases = LADDER.iter().map(|&(name, ..)| name);
    let shipped = SHIPPED.iter().map(|&(name, _)| name);
    releases.chain(shipped).map(names::protocol).chain(faults).collect()
}

/// Returns each kit with the index of each protocol, and what was found.
fn search_each(kits: &[Kit], protocols: &[Protocol], args: &Args) -> Vec<(Kit, usize, Findings)> {
    let done = AtomicUsize::new(0);
    let order: Vec<usize> = (0..kits.len() * protocols.len()).collect();
    parallel_map(threads(args.threads), "drill", &order, |number| {
        // The searches are numbered kit by kit, with one for each protocol.
        let kit = kits[number / protocols.len()];
        let index = number % protocols.len();
        // The last protocols have the fewest faults, and so the simplest drills.
        let index = if kit == Kit::Moves { index } else { protocols.len() - 1 - index };

        let findings = find(&protocols[index], args.steps, kit);
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        ticker::status(format!("{done} of {} searches", order.len()));
        Some((kit, index, findings))
    })
}

fn answer(verdict: &str, drills: &[Drill]) -> String {
    let mut text = wrap("", verdict);
    // Drills with the same steps differ only in the order in which the brokers return.
    for orders in drills.chunk_by(|one, other| one.steps == other.steps) {
        let drill = orders.iter().find(|drill| !drill.causes.is_empty()).unwrap_or(&orders[0]);
        let lost = match drill.loses {
            Promise::Acknowledged => "an acknowledged record",
            Promise::Read => "a record that a consumer has read",
        };
        let _ = write!(text, "\n{}", wrap("", &format!("{} loses {lost}:", drill.name)));
        text += &steps(drill);
        if orders.len() > 1 {
            text += "      Each other order of return is a drill too.\n";
        }
        text += &Line::of(drill, Duration::from_millis(PACE_MS)).as_flag(WIDTH);
    }
    text
}

/// Lists the steps, each with the change that follows it.
fn steps(drill: &Drill) -> String {
    // At the start, b1 leads and every broker is in the ISR. A step's `then` has each situation
    // that can follow it.
    let mut before = Situation::new(Some(1), (1..=drill::BROKERS).collect(), vec![1]);
    let mut changes = Vec::new();
    for step in &drill.steps {
        changes.push(match &step.then[..] {
            [only] => drill::change(&before, only),
            _ => "who leads depends on the order of events".to_owned(),
        });
        before = step.then[0].clone();
    }

    let row = |(index, step): (usize, String)| {
        [format!("{:>4}", index + 1), step, changes.get(index).cloned().unwrap_or_default()]
    };
    align(&drill.describe_steps().into_iter().enumerate().map(row).collect::<Vec<_>>(), &[])
}

fn overview(searched: &[Searched], drills: &[Drill]) -> String {
    let (faults, protocols): (Vec<_>, Vec<_>) = searched.iter().partition(|result| result.is_fault);
    let forced = faults.iter().filter(|fault| !fault.drills.is_empty()).count();
    let racy = faults.iter().filter(|fault| fault.drills.is_empty() && fault.racy > 0).count();
    let headline = format!(
        "{forced} of {} faults have a drill. With {racy} more, an operator's steps lose a record \
         only in some orders of messages. The others lose none, or need a race that an operator \
         cannot force. `--format json` lists them.",
        faults.len()
    );

    let mut rows = vec![["drill", "steps", "found under"].map(String::from)];
    for drill in drills {
        let finders = protocols.iter().filter(|protocol| protocol.drills.contains(&drill.name));
        let finders: Vec<&str> = finders.map(|protocol| protocol.name.as_str()).collect();
        rows.push([drill.name.clone(), drill.steps.len().to_string(), finders.join(", ")]);
    }
    wrap("", &headline) + "\n" + &align(&rows, &[1])
}

fn bounds(args: &Args, searched: &[Searched]) -> String {
    let total = |figure: fn(&Searched) -> usize| searched.iter().map(figure).sum::<usize>() as u64;
    let kits = if args.links {
        format!("It cuts at most {MOST_CUTS} links.")
    } else {
        format!(
            "It has pauses, or cuts off one broker at a time, or only kills, with \
             {STEPS_FOR_WAITS} more steps."
        )
    };
    let mut text = format!(
        "Bounded: {} with three replicas and min ISR 2. A drill endangers a record within {} \
         steps, of which at most {MOST_DISRUPTIONS} kill, stop or move, and loses it within \
         {FINISHING_STEPS} more. It writes within its first {FIRST_WRITE} steps, at most \
         {MOST_WRITES} times, and harms at most one disk. {kits}",
        counted(total(|result| result.states), "states"),
        args.steps
    );

    let left_out = [
        (total(|result| result.racy), "losses", "depend on the order of messages or checkpoints"),
        (total(|result| result.unexamined), "dangers", "have the cause of hundreds of such losses"),
        (total(|result| result.restless), "steps", "leave the brokers in a livelock"),
    ];
    for (count, noun, why) in left_out {
        if count > 0 {
            let _ = write!(text, " Left out are the {noun} that {why}: {count}.");
        }
    }
    "\n".to_owned() + &wrap("", &text)
}

fn next_step(args: &Args, drills: &[Drill]) -> String {
    match &args.write {
        _ if drills.is_empty() => String::new(),
        Some(file) => {
            let conform = Invocation::current().conform;
            format!("\n  try  {conform} drill --drills {} --system klog\n", quoted(file))
        }
        None => {
            "`conform drill` tries --steps on a real cluster, and the drills of --write FILE.\n"
                .into()
        }
    }
}

fn document(args: &Args, searched: &[Searched], drills: &[Drill], code: u8) -> String {
    let document = serde_json::json!({
        "schema": "klog-drills/1", "steps": args.steps, "searched": searched, "drills": drills,
        "exit": code,
    });
    serde_json::to_string_pretty(&document).expect("plain data") + "\n"
}
