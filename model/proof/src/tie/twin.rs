//! Runs the specification in lockstep with the model, and converts the model's values for it.
//!
//! The specification has no offsets or records, but only whole logs. A log is an id, and the
//! symbols `prefix`, `length` and `last` describe it. A *life* is a broker epoch, a *version* is a
//! partition epoch, and -1 stands for none.
//!
//! Parameters have the specification's names: `m` and `n` are brokers, `x` is a log, `e` is a
//! leader epoch, and `v` and `w` are partition epochs. Every step clears them all.

use std::iter::successors;
use std::ops::RangeInclusive;

use klog_model::node::NodeActor;
use klog_search::system::System;
use klog_search::system::network::messages;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node;
use klog_trace::view::BrokerState;
use klog_trace::{BrokerView, Image, Record};

use crate::evaluate::{Capacity, Machine, World};
use crate::spec::{Kind, Spec};
use crate::term::{Sort, SymbolId};

/// Reads a symbol of the specification's current state.
///
/// `get!(self, ack(m, n))` expands to `self.get(self.names.symbols.ack, &[m.into(), n.into()])`.
macro_rules! get {
    ($twin:ident, $symbol:ident($($arg:expr),*)) => {
        $twin.get($twin.names.symbols.$symbol, &[$($arg.into()),*])
    };
}

/// Sets parameters (*choices*) for the next step. A parameter that is not set is 0, false or empty.
///
/// `choose!(self, m = leader)` expands to `self.here.world[self.names.choices.m] = leader.into()`.
/// Left of each `=` is the parameter's name in the specification, and right of it a Rust
/// expression.
macro_rules! choose {
    ($twin:ident, $($name:ident = $value:expr),*) => {$(
        let value = $value.into();
        $twin.here.world[$twin.names.choices.$name] = value;
    )*};
}

/// Sets these parameters, and takes a step. The result is an error if one of its guards is false.
///
/// `take!(self, revert, m = leader)` expands to `choose!(self, m = leader)`, followed by
/// `self.take(self.names.steps.revert)`.
macro_rules! take {
    ($twin:ident, $step:ident $(, $name:ident = $value:expr)*) => {{
        choose!($twin, $($name = $value),*);
        $twin.take($twin.names.steps.$step)
    }};
}

/// Declares a struct with one field for each name, which holds that name's index in the
/// specification. So every name is looked up once, and a name that is not listed does not compile.
///
/// `indices! { struct: Steps, lookup: step, names: [shrink elect] }` expands to:
///
/// ```text
/// pub struct Steps { pub shrink: usize, pub elect: usize }
///
/// impl Steps {
///     fn of(spec: &Spec) -> Self {
///         Self {
///             shrink: step(spec, "shrink").expect("shrink"),
///             elect: step(spec, "elect").expect("elect"),
///         }
///     }
/// }
/// ```
macro_rules! indices {
    (struct: $group:ident, lookup: $lookup:path, names: [$($name:ident)*]) => {
        pub struct $group { $(pub $name: usize,)* }

        impl $group {
            fn of(spec: &Spec) -> Self {
                Self { $($name: $lookup(spec, stringify!($name)).expect(stringify!($name)),)* }
            }
        }
    };
}

/// The indices of the specification's symbols, step parameters and steps that the refinement check
/// uses.
pub struct Names {
    pub symbols: Symbols,
    pub choices: Choices,
    pub steps: Steps,
}

impl Names {
    pub fn of(spec: &Spec) -> Self {
        Self { symbols: Symbols::of(spec), choices: Choices::of(spec), steps: Steps::of(spec) }
    }
}

indices! {
    struct: Symbols,
    lookup: Spec::symbol,
    names: [
        no_epoch prefix length last first_leader first_replica first_life first_size first_min
        newest epoch_of replica isr elr last_known_elr size min_isr elected life session up leads
        follows version epoch log latest hw checkpoint lossy epoch_start own_isr pending proposed
        heard ack ack_life known_life delayed fetch response proposal acknowledged log_start f_log
        r_log last_leader flushing flushed records_starts unclean_epoch has_start
        start last_started limit deletable had_records report_log is_late late_log
        late_hw oldest chosen
    ]
}

indices! {
    struct: Choices,
    lookup: Spec::choice,
    names: [
        m n e v w x f r p known has_leader count minimum assigned states eligible target state
        sender_lives sender_leads sender_is_member all_active all_live n_base n_kept x_deleted kept
        upto is_changed lives acks_all succeeds maximal is_unknown recent is_under_way before
        is_same_life to cause shrinks loses_power next_life is_intact was_in_elr fetches responses
        proposals after restarts next_hw asked_to_flush x_cut valid x_shown has_reported
    ]
}

indices! {
    struct: Steps,
    lookup: step,
    names: [
        shrink elect change_session change_min_isr accept accept_and_remove refuse
        refuse_without_record ask_deposed elect_by_logs become_leader become_follower
        keep_following delete_replica settle learn_lives append retry complete_produce send_fetch
        count_fetch fail_fetch respond_to_fetch replicate truncate propose confirm revert
        advance_hw save_hw crash restart lose_messages delete_records restart_log
        complete_reassignment switch_flushing elect_uncleanly await_start record_start forget_starts
        lead_from_start elect_valid_log report_records note_records
    ]
}

fn step(spec: &Spec, name: &str) -> Option<usize> {
    spec.steps.iter().position(|step| step.name == name)
}

/// Why a model transition matches no steps of the specification.
pub enum Stop {
    /// The transition violates this assumption of the proof.
    Assumed(&'static str),
    /// The model does not refine the specification, for this reason.
    Differs(String),
}

/// The result of following the model with the specification.
pub type Followed<T = ()> = Result<T, Stop>;

/// A record, with the id of the log that it was appended to.
#[derive(Clone, Copy, PartialEq)]
pub struct Append {
    pub prefix: i32,
    pub record: Record,
}

/// A state of the specification, with what is needed to translate the model's logs into it.
#[derive(Clone)]
pub struct Position {
    pub world: World,
    /// Log 0 is empty, and log n is the result of the n-th append of this list.
    appends: Vec<Append>,
    /// The longest log prefix that a leader has deleted.
    pub deleted: i32,
}

/// The specification, running beside the model.
pub struct Twin<'a> {
    pub spec: &'a Spec,
    pub names: &'a Names,
    pub system: &'a System,
    /// The model's rules, from which some parameters of steps are computed.
    pub actor: NodeActor,
    /// Evaluates the specification's formulas, and interns the tables.
    pub machine: Machine<'a>,
    /// The specification's current state.
    pub here: Position,
    /// How often each step of the specification was taken.
    pub times_taken: Vec<u64>,
    /// The id of the first step parameter. These are declared after all other symbols.
    first_choice: SymbolId,
}

impl<'a> Twin<'a> {
    pub fn new(spec: &'a Spec, names: &'a Names, system: &'a System, capacity: Capacity) -> Self {
        let bounds = &system.bounds;
        let machine = Machine::new(spec, capacity);
        Self {
            here: Position { world: machine.blank(), appends: Vec::new(), deleted: 0 },
            times_taken: vec![0; spec.steps.len()],
            first_choice: spec.symbols.partition_point(|symbol| symbol.kind != Kind::Choice),
            actor: NodeActor::new(system.protocol.rules(), bounds),
            spec,
            names,
            system,
            machine,
        }
    }

    /// Brings the specification into the model's initial state, and checks the invariant there.
    pub fn begin(&mut self, state: &State<'_>) -> Followed {
        let image = &state.controller().image;
        let leader = image.leader.expect("the model starts with a leader");

        let symbols = &self.names.symbols;
        // Set the constants from which the specification builds its initial state.
        for (symbol, value) in [
            (symbols.no_epoch, -1),
            (symbols.first_leader, leader.into()),
            (symbols.first_replica, self.set(&image.isr)),
            (symbols.first_life, self.by_node(|n| image.registered(n).epoch)),
            (symbols.first_size, image.isr.len() as i32),
            (symbols.first_min, min_isr(image).into()),
            (symbols.records_starts, image.history.is_some().into()),
        ] {
            self.here.world[symbol] = value;
        }

        // Make quantifiers range over the brokers, epochs and logs that exist so far.
        self.set_bound(Sort::Node, self.system.bounds.brokers.into())?;
        self.extend_bounds_past(image)?;
        self.describe_logs()?;

        // The model starts later than the specification: its leader knows the broker epochs, and
        // fetches may be in flight. So after its initial step, the specification takes the steps
        // that catch up with that. Then both must be in the same state.
        self.machine.start(&mut self.here.world);
        self.learn_lives(leader, &image.brokers)?;
        for sent in messages(state) {
            self.send_if_fetch(&sent.envelope)?;
        }

        self.compare(state)?;
        self.check_invariant(None)
    }

    /// Takes a step with the chosen parameters. They are cleared even if a guard is false.
    pub fn take(&mut self, step: usize) -> Followed {
        let result = self.machine.take(step, &mut self.here.world);
        self.here.world[self.first_choice..self.spec.symbols.len()].fill(0);

        match result {
            Ok(()) => {
                self.times_taken[step] += 1;
                Ok(())
            }
            Err(guard) if guard.is_assumed => Err(Stop::Assumed(guard.name)),
            Err(guard) => {
                let step = self.spec.steps[step].name;
                Err(Stop::Differs(format!("the guard `{}` of `{step}` is false", guard.name)))
            }
        }
    }

    /// Checks the invariant in the current state. It must have held in `before`.
    pub fn check_invariant(&mut self, before: Option<&Position>) -> Followed {
        let world_before = before.map(|position| &position.world);
        match self.machine.false_claim(world_before, &self.here.world) {
            Some(name) => Err(Stop::Differs(format!("{name} is false"))),
            None => Ok(()),
        }
    }

    /// Returns the values that identify the current state, which exclude the step parameters.
    pub fn key(&self) -> impl Iterator<Item = i32> {
        self.here.world[..self.first_choice].iter().copied()
    }

    pub fn get(&self, symbol: SymbolId, args: &[i32]) -> i32 {
        self.machine.tables.get(&self.here.world, symbol, args)
    }

    /// Makes quantifiers range up to the metadata image's leader epoch and partition epoch, plus
    /// one. The extra value represents all future epochs.
    pub fn extend_bounds_past(&mut self, image: &Image) -> Followed {
        self.set_bound(Sort::Epoch, i32::from(image.leader_epoch) + 1)?;
        self.set_bound(Sort::Version, i32::from(image.partition_epoch) + 1)
    }

    /// Makes quantifiers over `sort` range up to `greatest`.
    fn set_bound(&mut self, sort: Sort, greatest: i32) -> Followed {
        if self.machine.tables.set_bound(&mut self.here.world, sort, greatest) {
            return Ok(());
        }
        Err(Stop::Differs(format!("the tie's tables have no room for {sort:?} {greatest}")))
    }

    pub fn nodes(&self) -> RangeInclusive<Node> {
        1..=self.system.bounds.brokers
    }

    /// Returns the number of the table that holds this value for each broker.
    pub fn by_node<T: Into<i32>>(&mut self, value: impl Fn(Node) -> T) -> i32 {
        let table: Vec<i32> = self.nodes().map(|n| value(n).into()).collect();
        self.machine.tables.intern(&table)
    }

    /// Returns the number of the table that is true for exactly these brokers.
    pub fn set(&mut self, members: &[Node]) -> i32 {
        self.by_node(|n| members.contains(&n))
    }

    /// Returns the number of the table that holds the state of each broker's session.
    pub fn sessions(&mut self, brokers: &[BrokerState]) -> i32 {
        self.by_node(|n| brokers[usize::from(n) - 1].state as i32)
    }

    /// Returns the id of a broker's whole log.
    pub fn log(&self, broker: &BrokerView) -> Followed<i32> {
        self.log_below(broker, broker.log.len() as u8)
    }

    /// Returns the id of the prefix of a broker's log below offset `end`. The part below the log
    /// start offset is filled with the records that leaders have deleted.
    pub fn log_below(&self, broker: &BrokerView, end: u8) -> Followed<i32> {
        let unknown = || Stop::Differs("a broker has a log that no leader has had".into());
        let start = broker.log_start.min(end);
        let mut log = self
            .prefixes(self.here.deleted)
            .find(|prefix| get!(self, length(*prefix)) == i32::from(start))
            .ok_or_else(unknown)?;

        let kept = broker.log.get(start.into()..end.into()).ok_or_else(unknown)?;
        for &record in kept {
            let wanted = Append { prefix: log, record };
            let index = self.here.appends.iter().position(|append| *append == wanted);
            log = index.ok_or_else(unknown)? as i32 + 1;
        }
        Ok(log)
    }

    /// Returns the log of broker `n` without the records of epochs newer than `epoch`.
    pub fn up_to(&self, n: Node, epoch: i32) -> i32 {
        let mut prefixes = self.prefixes(get!(self, log(n)));
        prefixes.find(|prefix| get!(self, last(*prefix)) <= epoch).unwrap_or(0)
    }

    /// Returns the prefixes of a log, longest first.
    pub fn prefixes(&self, log: i32) -> impl Iterator<Item = i32> {
        successors(Some(log), |longer| Some(self.last_append(*longer)?.prefix))
    }

    /// Returns the append that made a log, or `None` for the empty log and for an unused id.
    pub fn last_append(&self, log: i32) -> Option<Append> {
        self.here.appends.get(usize::try_from(log - 1).ok()?).copied()
    }

    /// Adds the log of `new` to the range of quantifiers, and returns the log's id. Until a log is
    /// added, every relation of the state is false for it.
    pub fn add_log(&mut self, old: &BrokerView, new: &BrokerView) -> Followed<i32> {
        let is_known = self.log(new).is_ok();
        if !is_known && let Some(&record) = new.log.last() {
            self.here.appends.push(Append { prefix: self.log(old)?, record });
            self.describe_logs()?;
        }
        self.log(new)
    }

    /// Computes the specification's `prefix`, `length` and `last` from the appends so far.
    fn describe_logs(&mut self) -> Followed {
        self.set_bound(Sort::Log, self.here.appends.len() as i32)?;

        let logs = self.machine.tables.elements(Sort::Log);
        let pairs = logs.clone().flat_map(|x| logs.clone().map(move |y| (x, y)));
        let is_prefix: Vec<i32> =
            pairs.map(|(x, y)| self.prefixes(y).any(|prefix| prefix == x).into()).collect();
        let lengths = logs.clone().map(|log| self.prefixes(log).count() as i32 - 1).collect();
        let last_epochs = logs
            .map(|log| or_none(self.last_append(log).map(|append| append.record.epoch)))
            .collect();

        let symbols = &self.names.symbols;
        for (symbol, table) in
            [(symbols.prefix, is_prefix), (symbols.length, lengths), (symbols.last, last_epochs)]
        {
            self.here.world[symbol] = self.machine.tables.intern(&table);
        }
        Ok(())
    }
}

/// Returns the effective minimum ISR size, which is at most the number of replicas.
pub fn min_isr(image: &Image) -> u8 {
    image.min_isr.min(image.replica_count())
}

/// Converts an optional number for the specification, where -1 means none.
pub fn or_none(number: Option<u8>) -> i32 {
    number.map_or(-1, i32::from)
}
