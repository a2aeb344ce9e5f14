//! Runs the specification in lockstep with the model, and converts the model's values for it.

use std::iter::successors;
use std::ops::RangeInclusive;

use klog_protocol::node::NodeActor;
use klog_search::system::System;
use klog_search::system::network::messages;
use klog_search::system::state::{State, StateExt as _};
use klog_terms::action::Node;
use klog_terms::view::BrokerState;
use klog_terms::{BrokerView, Image, Record};

use crate::evaluate::{Machine, Room, World};
use crate::spec::{Kind, Spec};
use crate::term::{Sort, SymbolId};

/// The value of a symbol: `get!(self, ack(m, n))`.
macro_rules! get {
    ($twin:ident, $symbol:ident($($arg:expr),*)) => {
        $twin.get($twin.names.symbols.$symbol, &[$($arg.into()),*])
    };
}

/// Sets parameters (*choices*) for the next step. A parameter that is not set is 0, false or empty.
macro_rules! choose {
    ($twin:ident, $($name:ident = $value:expr),*) => {$(
        let value = $value.into();
        $twin.here.world[$twin.names.choices.$name] = value;
    )*};
}

macro_rules! take {
    ($twin:ident, $step:ident $(, $name:ident = $value:expr)*) => {{
        choose!($twin, $($name = $value),*);
        $twin.take($twin.names.steps.$step)
    }};
}

macro_rules! names {
    ($($group:ident: $of:ident by $find:path { $($name:ident)* })*) => {
        /// The indices of the specification's symbols, step parameters and steps that the
        /// refinement check uses.
        pub struct Names { $(pub $group: $of,)* }

        $(pub struct $of { $(pub $name: usize,)* })*

        impl Names {
            pub fn of(spec: &Spec) -> Self {
                Self { $($group: $of {
                    $($name: $find(spec, stringify!($name)).expect(stringify!($name)),)*
                },)* }
            }
        }
    };
}

names! {
    symbols: Symbols by Spec::symbol {
        no_epoch prefix length last first_leader first_replica first_life first_size first_min
        newest epoch_of replica isr elr last_known_elr size min_isr elected life session up leads
        follows version epoch log latest hw checkpoint lossy epoch_start own_isr pending proposed
        heard ack ack_life known_life delayed fetch response proposal acknowledged log_start f_log
        r_log last_leader flushing flushed records_starts unclean_epoch has_start
        start last_started limit deletable had_records report_log is_late late_log
        late_hw oldest chosen
    }
    choices: Choices by Spec::choice {
        m n e v w x f r p known has_leader count minimum assigned states eligible target state
        sender_lives sender_leads sender_is_member all_active all_live n_base n_kept x_deleted kept
        upto is_changed lives acks_all succeeds maximal is_unknown recent is_under_way before
        is_same_life to cause shrinks loses_power next_life is_intact was_in_elr fetches responses
        proposals after restarts next_hw asked_to_flush x_cut valid x_shown has_reported
    }
    steps: Steps by step {
        shrink elect change_session change_min_isr accept accept_and_remove refuse
        refuse_without_record ask_deposed elect_by_logs become_leader become_follower
        keep_following delete_replica settle learn_lives append retry complete_produce send_fetch
        count_fetch fail_fetch respond_to_fetch replicate truncate propose confirm revert
        advance_hw save_hw crash restart lose_messages delete_records restart_log
        complete_reassignment switch_flushing elect_uncleanly await_start record_start forget_starts
        lead_from_start elect_valid_log report_records note_records
    }
}

fn step(spec: &Spec, name: &str) -> Option<usize> {
    spec.steps.iter().position(|it| it.name == name)
}

/// Why a model transition matches no steps of the specification.
pub enum Stop {
    Assumed(&'static str),
    Differs(String),
}

pub type Followed<T = ()> = Result<T, Stop>;

#[derive(Clone)]
pub struct Position {
    pub world: World,
    /// Each appended record, with the id of the log that it was appended to. Log 0 is empty, and
    /// log n ends with the n-th record of this list.
    records: Vec<(i32, Record)>,
    /// The longest log prefix that a leader has deleted.
    pub deleted: i32,
}

pub struct Twin<'a> {
    pub spec: &'a Spec,
    pub names: &'a Names,
    pub system: &'a System,
    pub actor: NodeActor,
    pub machine: Machine<'a>,
    pub here: Position,
    pub taken: Vec<u64>,
    /// The id of the first step parameter. These are declared after all other symbols.
    first_choice: SymbolId,
}

impl<'a> Twin<'a> {
    pub fn new(spec: &'a Spec, names: &'a Names, system: &'a System, room: Room) -> Self {
        let bounds = &system.bounds;
        let machine = Machine::new(spec, room);
        Self {
            here: Position { world: machine.blank(), records: Vec::new(), deleted: 0 },
            taken: vec![0; spec.steps.len()],
            first_choice: spec.symbols.partition_point(|it| it.kind != Kind::Choice),
            actor: NodeActor::new(system.protocol.rules(), bounds),
            spec,
            names,
            system,
            machine,
        }
    }

    pub fn begin(&mut self, state: &State<'_>) -> Followed {
        let (image, symbols) = (&state.controller().image, &self.names.symbols);
        let leader = image.leader.expect("the model starts with a leader");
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
        self.reach(Sort::Node, self.system.bounds.brokers.into())?;
        self.reach_past(image)?;
        self.describe_logs()?;
        self.machine.start(&mut self.here.world);
        self.learn_lives(leader, &image.brokers)?;
        messages(state).try_for_each(|it| self.send_fetch(&it.envelope))?;
        self.compare(state)?;
        self.check_invariant(None)
    }

    pub fn take(&mut self, step: usize) -> Followed {
        let taken = self.machine.take(step, &mut self.here.world);
        self.here.world[self.first_choice..self.spec.symbols.len()].fill(0);
        self.taken[step] += u64::from(taken.is_ok());
        taken.map_err(|guard| match (guard.is_assumed, self.spec.steps[step].name) {
            (true, _) => Stop::Assumed(guard.name),
            (_, step) => Stop::Differs(format!("the guard `{}` of `{step}` is false", guard.name)),
        })
    }

    pub fn check_invariant(&mut self, before: Option<&Position>) -> Followed {
        let name = self.machine.false_claim(before.map(|it| &it.world), &self.here.world);
        name.map_or(Ok(()), |name| Err(Stop::Differs(format!("{name} is false"))))
    }

    pub fn key(&self) -> impl Iterator<Item = i32> {
        self.here.world[..self.first_choice].iter().copied()
    }

    pub fn get(&self, symbol: SymbolId, args: &[i32]) -> i32 {
        self.machine.tables.get(&self.here.world, symbol, args)
    }

    /// Makes quantifiers range up to the metadata image's leader epoch and partition epoch, plus
    /// one. The extra value represents all future epochs.
    pub fn reach_past(&mut self, image: &Image) -> Followed {
        self.reach(Sort::Epoch, i32::from(image.leader_epoch) + 1)?;
        self.reach(Sort::Version, i32::from(image.partition_epoch) + 1)
    }

    fn reach(&mut self, sort: Sort, greatest: i32) -> Followed {
        if self.machine.tables.reach(&mut self.here.world, sort, greatest) {
            return Ok(());
        }
        Err(Stop::Differs(format!("the tie's tables have no room for {sort:?} {greatest}")))
    }

    pub fn nodes(&self) -> RangeInclusive<Node> {
        1..=self.system.bounds.brokers
    }

    pub fn by_node<T: Into<i32>>(&mut self, value: impl Fn(Node) -> T) -> i32 {
        let table: Vec<i32> = self.nodes().map(|n| value(n).into()).collect();
        self.machine.tables.number(&table)
    }

    pub fn set(&mut self, members: &[Node]) -> i32 {
        self.by_node(|n| members.contains(&n))
    }

    pub fn sessions(&mut self, brokers: &[BrokerState]) -> i32 {
        self.by_node(|n| brokers[usize::from(n) - 1].state as i32)
    }

    pub fn log(&self, broker: &BrokerView) -> Followed<i32> {
        self.log_below(broker, broker.log.len() as u8)
    }

    /// Returns the id of the prefix of a broker's log below offset `end`. The part below the log
    /// start offset is filled with the records that leaders have deleted.
    pub fn log_below(&self, broker: &BrokerView, end: u8) -> Followed<i32> {
        let longer = |log, record: &Record| {
            self.here.records.iter().position(|it| *it == (log, *record)).map(|at| at as i32 + 1)
        };
        let start = broker.log_start.min(end);
        let mut deleted = self.prefixes(self.here.deleted);
        let deleted = deleted.find(|it| get!(self, length(*it)) == i32::from(start));
        let kept = deleted.zip(broker.log.get(start.into()..end.into()));
        let log = kept.and_then(|(deleted, kept)| kept.iter().try_fold(deleted, longer));
        log.ok_or_else(|| Stop::Differs("a broker has a log that no leader has had".into()))
    }

    /// Returns the log of broker `n` without the records of epochs newer than `epoch`.
    pub fn up_to(&self, n: Node, epoch: i32) -> i32 {
        self.prefixes(get!(self, log(n))).find(|it| get!(self, last(*it)) <= epoch).unwrap_or(0)
    }

    /// Returns the prefixes of a log, longest first.
    pub fn prefixes(&self, log: i32) -> impl Iterator<Item = i32> {
        successors(Some(log), |it| Some(self.end(*it)?.0))
    }

    /// Splits a log into its prefix and its last record.
    pub fn end(&self, log: i32) -> Option<(i32, Record)> {
        self.here.records.get(usize::try_from(log - 1).ok()?).copied()
    }

    /// Adds the log of `new` to the range of quantifiers, and returns the log's id. Until a log is
    /// added, every relation of the state is false for it.
    pub fn add_log(&mut self, old: &BrokerView, new: &BrokerView) -> Followed<i32> {
        if let (Err(_), Some(last)) = (self.log(new), new.log.last()) {
            self.here.records.push((self.log(old)?, *last));
            self.describe_logs()?;
        }
        self.log(new)
    }

    fn describe_logs(&mut self) -> Followed {
        self.reach(Sort::Log, self.here.records.len() as i32)?;
        let logs = self.machine.tables.elements(Sort::Log);
        let pairs = logs.clone().flat_map(|x| logs.clone().map(move |y| (x, y)));
        let prefix: Vec<i32> =
            pairs.map(|(x, y)| self.prefixes(y).any(|it| it == x).into()).collect();
        let length = logs.clone().map(|it| self.prefixes(it).count() as i32 - 1).collect();
        let last = logs.map(|it| or_none(self.end(it).map(|it| it.1.epoch))).collect();
        let is = &self.names.symbols;
        for (symbol, table) in [(is.prefix, prefix), (is.length, length), (is.last, last)] {
            self.here.world[symbol] = self.machine.tables.number(&table);
        }
        Ok(())
    }
}

pub fn min_isr(image: &Image) -> u8 {
    image.min_isr.min(image.replica_count())
}

pub fn or_none(number: Option<u8>) -> i32 {
    number.map_or(-1, i32::from)
}
