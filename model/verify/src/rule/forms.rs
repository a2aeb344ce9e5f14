//! The one-line form of each rule of the model.
//!
//! To make a rule writable in one line, add a `form!` to `FORMS`, or a `switch!` to `SWITCHES`. The
//! tests compare the entry with the rule's function.

use std::sync::Arc;

use klog_lang::formula::{Formula, Scope};
use klog_lang::{ParseError, Type, Value};
use klog_model::rules::{
    Admission, BrokerFacts, Candidate, ControllerFacts, DivergenceAction, FENCED_LEADER_EPOCH,
    FetchCheck, HwFacts, INELIGIBLE_REPLICA, INVALID_REQUEST, INVALID_UPDATE_VERSION, IsrChange,
    Join, Knowledge, LastResponse, LeaderLog, NOT_CONTROLLER, NOT_ENOUGH_REPLICAS,
    NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE, ProposalFacts,
    ProposalStatus, REQUEST_TIMED_OUT, Rules, STALE_BROKER_EPOCH, Standing, UNKNOWN_LEADER_EPOCH,
    isr, leader,
};
use klog_trace::action::Node;
use klog_trace::message::Member;
use klog_trace::view::{DelayedProduce, FetchRecency, FollowerState, Proposal, Session};
use klog_trace::{Acks, EpochStart, Record};

use super::facts::Gives::{self, Error, Number, Optional, Pair, Truth, Word};
use super::facts::{Definition, ERRORS, FACTS, Fact, UNKNOWN_TOPIC_OR_PARTITION, knowledge};
use super::{Decision, Line};
use crate::names;

/// The message for a rule that has no one-line form.
pub const ONLY_IN_RUST: &str = "cannot be written as a line; use Rust (docs/extending.md)";

/// The further facts that only a leader has, which a rule of a follower therefore cannot read.
const OF_LEADERS: [&str; 4] = ["isr", "min_isr", "replicas", "epoch_start"];

/// The rules that are given the id of the `replica` that they are about.
const ABOUT_A_REPLICA: [&str; 4] = ["joins", "caught_up", "counts_for_hw", "may_lead"];

/// The rules that a broker asks when an image makes it a follower, and that know its membership.
const ON_FOLLOWING: [&str; 2] = ["truncation_on_following", "truncation_without_leader"];

/// How a rule is written as a one-line expression: its variables, result type and correct text.
pub struct Form {
    /// The rule's name in [`Rules::names`].
    pub name: &'static str,
    /// The names of the variables that the correct rule reads, which are its own facts.
    pub(super) fact_names: &'static [&'static str],
    /// Returns the names of the further facts.
    further: fn() -> Vec<&'static str>,
    /// The type of the expression's value.
    pub gives: Gives,
    /// What the expression's value means. Empty if that value is simply the rule's result.
    pub meaning: &'static str,
    /// The expression that behaves like the correct Rust function.
    pub correct: &'static str,
    /// An expression that behaves differently from the correct one.
    pub example: &'static str,
    /// Replaces the rule in a set of rules with a function that evaluates this line.
    pub(super) install: fn(&mut Rules, &Arc<Line>),
    /// Whether this rule returns the same result in both rule sets, for the test's current
    /// combination of arguments.
    #[cfg(test)]
    pub(super) agrees: fn(&Rules, &Rules, &mut super::tests::Odometer) -> bool,
}

impl Form {
    /// Finds a rule's form by the name of the rule or its alias.
    pub fn of(name: &str) -> Option<&'static Self> {
        let name = names::plain_rule(name);
        Self::all().find(|form| form.name == name)
    }

    pub fn all() -> impl Iterator<Item = &'static Self> {
        FORMS.iter().chain(SWITCHES)
    }

    /// Parses an expression of this type, which may read all facts of the rule.
    pub(super) fn parse(&self, expression: &str, result: Type) -> Result<Formula, ParseError> {
        let definitions = self.facts().chain(self.further_facts());
        let facts: Vec<_> = definitions.map(|(name, gives, _)| (*name, gives.ty())).collect();
        Formula::parse(expression, &Scope { facts: &facts, constants: ERRORS, result })
    }

    /// The facts that the correct rule is given, and so is the proof.
    pub fn facts(&self) -> impl Iterator<Item = &'static Definition> {
        self.fact_names.iter().copied().map(definition)
    }

    /// The other facts that are at hand where the rule is decided.
    pub fn further_facts(&self) -> impl Iterator<Item = &'static Definition> {
        let is_new = |name: &&str| self.facts().all(|(given, ..)| given != name);

        let is_of_follower =
            Rules::info(self.name).is_some_and(|rule| rule.function.starts_with("follower"));
        // Only an election knows the replicas' logs, and a follower does not know the progress of
        // the others.
        let is_known = move |name: &&str| match knowledge(name) {
            Some(Knowledge::Logs) => self.name == "may_lead",
            Some(Knowledge::Progress) => !is_of_follower,
            Some(Knowledge::Membership) => ON_FOLLOWING.contains(&self.name),
            Some(Knowledge::Id) if *name == "replica" => ABOUT_A_REPLICA.contains(&self.name),
            _ => !is_of_follower || !OF_LEADERS.contains(name),
        };

        (self.further)().into_iter().filter(is_new).filter(is_known).map(definition)
    }
}

fn definition(name: &str) -> &'static Definition {
    FACTS.iter().find(|(defined, ..)| *defined == name).expect("it is in FACTS")
}

/// Makes the form of a *switch*, which is a rule that reads no facts and is either on or off.
///
/// `switch!(may_be_empty, correct: false)` expands to a [`Form`] with the name `"may_be_empty"`,
/// the correct line `"false"` and the example `"true"`. Its `install` evaluates the line once, and
/// makes `rules.may_be_empty` return that value.
macro_rules! switch {
    ($name:ident, correct: $correct:literal) => {
        Form {
            name: stringify!($name),
            fact_names: &[],
            further: Vec::new,
            gives: Truth,
            meaning: "",
            correct: stringify!($correct),
            example: if $correct { "false" } else { "true" },
            install: |rules, line| {
                let is_on = Decision { line, further: &[] }.truth(&[]);
                rules.$name = Arc::new(move || is_on);
            },
            #[cfg(test)]
            agrees: |rules, other, _| (rules.$name)() == (other.$name)(),
        }
    };
}

static SWITCHES: &[Form] = &[
    switch!(responds_with_new_hw, correct: true),
    switch!(sends_what_was_read, correct: true),
    switch!(resets_on_re_election, correct: true),
    switch!(reads_whole_image, correct: true),
    switch!(applies_lower_min_isr, correct: true),
    switch!(applies_higher_min_isr, correct: true),
    switch!(restarts_fetcher, correct: true),
    switch!(truncates_before_fetch, correct: false),
    switch!(truncation_is_durable, correct: true),
    switch!(fetches_when_fenced, correct: true),
    switch!(recomputes_hw_on_accept, correct: true),
    switch!(recomputes_hw_on_reject, correct: true),
    switch!(recomputes_hw_on_brokers, correct: true),
    switch!(recomputes_hw_on_tick, correct: true),
    switch!(may_be_empty, correct: false),
    switch!(clears_last_leader, correct: false),
    switch!(min_isr_change_bumps_epoch, correct: true),
    switch!(keeps_adding_replicas, correct: true),
    switch!(removal_bumps_epoch, correct: true),
    switch!(drops_after_flush, correct: true),
    switch!(keeps_elr_without_leader, correct: true),
    switch!(announces_unclean_election, correct: true),
    switch!(lowers_checkpoint, correct: true),
    switch!(crash_is_clean, correct: true),
    switch!(elects_by_logs, correct: true),
    switch!(doubts_emptied_logs, correct: true),
    switch!(replicas_object, correct: true),
    switch!(records_epoch_starts, correct: true),
    switch!(notices_rollback, correct: true),
    switch!(knows_horizon, correct: true),
];

/// The values of one rule's own facts, by name. `form!` defines such a struct for each rule.
trait NamedFacts {
    /// Passes the values to `evaluate` in the order of [`Form::facts`], in which a parsed line
    /// indexes them.
    fn in_order<T>(self, evaluate: impl FnOnce(&[&dyn Fact]) -> T) -> T;
}

/// Evaluates a line for the given facts. Each method converts the value to one Rust type, and
/// panics if a number or a word is not one that the rule can give.
struct Evaluator<'a>(Decision<'a>);

impl Evaluator<'_> {
    /// Returns the value without converting it.
    fn value(&self, facts: impl NamedFacts) -> Value {
        facts.in_order(|facts| self.0.value(facts))
    }

    fn truth(&self, facts: impl NamedFacts) -> bool {
        facts.in_order(|facts| self.0.truth(facts))
    }

    fn number(&self, facts: impl NamedFacts) -> u8 {
        facts.in_order(|facts| self.0.number(facts))
    }

    fn optional(&self, facts: impl NamedFacts) -> Option<u8> {
        facts.in_order(|facts| self.0.optional(facts))
    }

    fn pair(&self, facts: impl NamedFacts) -> Option<EpochStart> {
        facts.in_order(|facts| self.0.pair(facts))
    }

    /// Returns one of the codes in the form's `gives`, or `None` for success.
    fn error(&self, facts: impl NamedFacts) -> Option<i16> {
        facts.in_order(|facts| self.0.error(facts))
    }

    /// Returns the index of the line's value among the words in the form's `gives`.
    fn choice(&self, facts: impl NamedFacts) -> usize {
        facts.in_order(|facts| self.0.choice(facts))
    }
}

/// Makes the [`Form`] of one rule from these parts:
///
/// * `rule` is the signature of the correct Rust function.
/// * `further` has the other arguments that the model passes to the rule. They provide the further
///   facts, such as the fields of `BrokerFacts`.
/// * `facts` names the rule's own facts. `FACTS` describes each of them.
/// * `gives`, `meaning`, `correct` and `example` become the fields of those names. Only `meaning`
///   may be left out.
/// * `result` computes the rule's result from its arguments. `line` is an [`Evaluator`], and
///   `Facts` is a struct with one field for each name in `facts`.
///
/// For example, this entry:
///
/// ```text
/// form! {
///     rule: may_register(old: Session) -> bool,
///     further: [],
///     facts: [state],
///     gives: Truth,
///     correct: "state = fenced",
///     example: "true",
///     result: |line| line.truth(Facts { state: old }),
/// }
/// ```
///
/// expands to:
///
/// ```text
/// struct Facts<T> { state: T }
/// impl<T: Fact> NamedFacts for Facts<T> { /* passes `&[&self.state]` */ }
///
/// Form {
///     name: "may_register",
///     fact_names: &["state"],
///     install: |rules, parsed| {
///         let parsed = Arc::clone(parsed);
///         rules.may_register = Arc::new(move |old: Session| -> bool {
///             let line = Evaluator(Decision { line: &parsed, further: &[] });
///             line.truth(Facts { state: old })
///         });
///     },
///     agrees: |rules, other, odometer| {
///         let old: Session = odometer.pick();
///         rules.may_register(old) == other.may_register(old)
///     },
///     // The other fields are as given.
/// }
/// ```
macro_rules! form {
    (
        rule: $name:ident($($argument:ident: $argument_type:ty),* $(,)?) -> $result_type:ty,
        further: [$($further:ident: $further_type:ty),*],
        facts: [$($fact:ident),* $(,)?],
        gives: $gives:expr,
        $(meaning: $meaning:literal,)?
        correct: $correct:literal,
        example: $example:literal,
        result: |$line:ident| $result:expr,
    ) => {{
        // Each field has a type parameter of its own name, so that it can hold any `Fact`.
        #[allow(non_camel_case_types)]
        struct Facts<$($fact),*> {
            $($fact: $fact),*
        }

        #[allow(non_camel_case_types)]
        impl<$($fact: Fact),*> NamedFacts for Facts<$($fact),*> {
            fn in_order<T>(self, evaluate: impl FnOnce(&[&dyn Fact]) -> T) -> T {
                evaluate(&[$(&self.$fact),*])
            }
        }

        Form {
            name: stringify!($name),
            fact_names: &[$(stringify!($fact)),*],
            further: || {
                let names: &[Vec<&str>] = &[$(<$further_type>::names(stringify!($further))),*];
                names.concat()
            },
            gives: $gives,
            meaning: concat!($($meaning)?),
            correct: $correct,
            example: $example,
            install: |rules, parsed| {
                let parsed = Arc::clone(parsed);
                rules.$name = Arc::new(
                    move |$($argument: $argument_type,)* $($further: $further_type),*|
                        -> $result_type
                    {
                        let further = &[$((stringify!($further), &$further as &dyn Fact)),*];
                        let $line = Evaluator(Decision { line: &parsed, further });
                        $result
                    },
                );
            },
            #[cfg(test)]
            agrees: |rules, other, _odometer| {
                $(let $argument: $argument_type = _odometer.pick();)*
                $(let $further = <$further_type>::default();)*
                rules.$name($(Clone::clone(&$argument),)* $($further),*)
                    == other.$name($($argument,)* $($further),*)
            },
        }
    }};
}

const NO_ERROR: i16 = 0;

/// The results of `admits`, in the order of its words.
const ADMISSIONS: [Admission; 3] = [
    Admission::Append,
    Admission::Refuse(NOT_ENOUGH_REPLICAS),
    Admission::AppendAndRefuse(NOT_ENOUGH_REPLICAS),
];

/// The results of `status_after_error`, in the order of its words.
const STATUSES: [ProposalStatus; 3] =
    [ProposalStatus::Void, ProposalStatus::Unknown, ProposalStatus::Again];

/// The forms of all rules but the [`SWITCHES`]. The documentation of `form!` explains the parts.
static FORMS: &[Form] = &[
    // The rules for serving producers and consumers.
    form! {
        rule: admits(isr: usize, min_isr: u8) -> Admission,
        further: [at: BrokerFacts],
        facts: [isr, min_isr],
        gives: Word(&["append", "refuse", "append-and-refuse"]),
        correct: "if isr < min_isr then refuse else append",
        example: "append",
        result: |line| ADMISSIONS[line.choice(Facts { isr, min_isr })],
    },
    form! {
        rule: waits(acks: Acks) -> bool,
        further: [at: BrokerFacts],
        facts: [acks],
        gives: Truth,
        correct: "acks = all",
        example: "false",
        result: |line| line.truth(Facts { acks }),
    },
    form! {
        rule: can_complete(produce: DelayedProduce, leads: Option<u8>, hw: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [offset, record_epoch, leads, hw],
        gives: Truth,
        correct: "leads = record_epoch and offset < hw",
        example: "offset <= hw",
        result: |line| {
            line.truth(Facts { offset: produce.offset, record_epoch: produce.epoch, leads, hw })
        },
    },
    form! {
        rule: completion_error(maximal: usize, min_isr: u8) -> i16,
        further: [at: BrokerFacts],
        facts: [maximal, min_isr],
        gives: Error(&[
            NOT_LEADER_OR_FOLLOWER,
            REQUEST_TIMED_OUT,
            NOT_ENOUGH_REPLICAS,
            NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ]),
        correct: "if maximal >= min_isr then none else not_enough_replicas_after_append",
        example: "none",
        result: |line| line.error(Facts { maximal, min_isr }).unwrap_or(NO_ERROR),
    },
    form! {
        rule: fails_with_leader_epoch(produce: DelayedProduce) -> bool,
        further: [at: BrokerFacts],
        facts: [offset, record_epoch],
        gives: Truth,
        correct: "true",
        example: "false",
        result: |line| line.truth(Facts { offset: produce.offset, record_epoch: produce.epoch }),
    },
    form! {
        rule: readable(hw: u8, leo: u8) -> u8,
        further: [is_leader: bool],
        facts: [hw, leo],
        gives: Number,
        correct: "hw",
        example: "leo",
        result: |line| line.number(Facts { hw, leo }),
    },
    form! {
        rule: reported_end_offset(hw: u8, start: u8) -> Option<u8>,
        further: [at: BrokerFacts],
        facts: [hw, epoch_start],
        gives: Optional,
        correct: "if hw >= epoch_start then hw else none",
        example: "hw",
        result: |line| line.optional(Facts { hw, epoch_start: start }),
    },
    form! {
        rule: loaded_offset(hw: u8, leo: u8) -> Option<u8>,
        further: [at: BrokerFacts],
        facts: [hw, leo],
        gives: Optional,
        correct: "if hw = leo then leo else none",
        example: "hw",
        result: |line| line.optional(Facts { hw, leo }),
    },
    form! {
        rule: is_retry(sequence: u8, next: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [sequence, next],
        gives: Truth,
        correct: "sequence < next and next <= sequence + 5",
        example: "sequence + 1 = next",
        result: |line| line.truth(Facts { sequence, next }),
    },
    form! {
        rule: retry_waits() -> bool,
        further: [],
        facts: [],
        gives: Truth,
        correct: "true",
        example: "false",
        result: |line| line.truth(Facts {}),
    },
    form! {
        rule: in_sequence(sequence: u8, next: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [sequence, next],
        gives: Truth,
        correct: "sequence = next",
        example: "sequence >= next",
        result: |line| line.truth(Facts { sequence, next }),
    },
    // The rules by which a leader handles a fetch.
    form! {
        rule: fence(asked: u8, mine: Option<u8>) -> Option<i16>,
        further: [],
        facts: [asked, epoch],
        gives: Error(&[
            OFFSET_OUT_OF_RANGE,
            UNKNOWN_TOPIC_OR_PARTITION,
            NOT_LEADER_OR_FOLLOWER,
            FENCED_LEADER_EPOCH,
            UNKNOWN_LEADER_EPOCH,
        ]),
        correct: "if asked = epoch then none else if asked < epoch then fenced_leader_epoch else \
            unknown_leader_epoch",
        example: "none",
        result: |line| line.error(Facts { asked, epoch: mine }),
    },
    form! {
        rule: diverging(
            log: LeaderLog<'_>,
            offset: u8,
            last: u8,
        ) -> Result<Option<EpochStart>, i16>,
        further: [at: BrokerFacts],
        facts: [offset, last_epoch, end_epoch, end_offset, leader_leo],
        gives: Truth,
        meaning: "whether the logs diverge; if so without an end_epoch, the fetch is out of range",
        correct: "end_epoch = none or end_epoch < last_epoch or end_offset < offset",
        example: "leader_leo < offset",
        result: |line| {
            let end = (log.epoch_end)(log.cache, log.leo, last);
            let (end_epoch, end_offset) = end.map(|end| (end.epoch, end.offset)).unzip();
            let leader_leo = log.leo;
            let facts = Facts { offset, last_epoch: last, end_epoch, end_offset, leader_leo };

            if !line.truth(facts) {
                Ok(None)
            } else if end.is_some() {
                Ok(end)
            } else {
                Err(OFFSET_OUT_OF_RANGE)
            }
        },
    },
    form! {
        rule: epoch_end(cache: &[EpochStart], leo: u8, asked: u8) -> Option<EpochStart>,
        further: [],
        facts: [asked, leo, latest, floor, next_start],
        gives: Pair,
        correct: "if asked = latest then (asked, leo) else if asked < latest then (if floor = \
            none then asked else floor, next_start) else none",
        example: "if asked = latest then (asked, leo) else if asked < latest then (asked, \
            next_start) else none",
        result: |line| {
            let epochs = cache.iter().map(|entry| entry.epoch);
            let floor = epochs.clone().take_while(|epoch| *epoch <= asked).last();
            let next = cache.iter().find(|entry| entry.epoch > asked).map(|entry| entry.offset);
            line.pair(Facts { asked, leo, latest: epochs.max(), floor, next_start: next })
        },
    },
    form! {
        rule: is_stale_broker_epoch(fetched: u8, known: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [broker_epoch, registered],
        gives: Truth,
        correct: "broker_epoch < registered",
        example: "false",
        result: |line| line.truth(Facts { broker_epoch: fetched, registered: known }),
    },
    form! {
        rule: checks_broker_epoch(state: Session) -> bool,
        further: [at: BrokerFacts],
        facts: [state],
        gives: Truth,
        correct: "true",
        example: "state != fenced",
        result: |line| line.truth(Facts { state }),
    },
    form! {
        rule: counts_as_progress(checked: FetchCheck) -> bool,
        further: [at: BrokerFacts],
        facts: [checked],
        gives: Truth,
        correct: "checked = good",
        example: "checked in {good, diverging}",
        result: |line| line.truth(Facts { checked }),
    },
    form! {
        rule: after_failed_fetch(known: Option<u8>) -> Option<u8>,
        further: [at: BrokerFacts],
        facts: [before],
        gives: Optional,
        correct: "before",
        example: "none",
        result: |line| line.optional(Facts { before: known }),
    },
    form! {
        rule: shows_caught_up(offset: u8, leo: u8, previous: Option<u8>) -> bool,
        further: [at: BrokerFacts],
        facts: [offset, leader_leo, previous],
        gives: Truth,
        correct: "offset >= leader_leo or offset >= previous",
        example: "offset >= leader_leo",
        result: |line| line.truth(Facts { offset, leader_leo: leo, previous }),
    },
    form! {
        rule: may_delete(to: u8, hw: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [to, hw],
        gives: Truth,
        correct: "to <= hw",
        example: "true",
        result: |line| line.truth(Facts { to, hw }),
    },
    // The rules for starting a leader epoch.
    form! {
        rule: begin_epoch(cache: Vec<EpochStart>, epoch: u8, leo: u8) -> Vec<EpochStart>,
        further: [at: BrokerFacts],
        facts: [epoch, leo],
        gives: Truth,
        meaning: "whether the new epoch is cached before its first record",
        correct: "true",
        example: "false",
        result: |line| {
            let is_cached = line.truth(Facts { epoch, leo });
            if is_cached { leader::begin_epoch(cache, epoch, leo) } else { cache }
        },
    },
    form! {
        rule: progress_at_start(follower: FollowerState, in_isr: bool) -> FollowerState,
        further: [skipped_epochs: u8, at: BrokerFacts],
        facts: [before, in_isr],
        gives: Truth,
        meaning: "whether the progress is kept",
        correct: "false",
        example: "in_isr",
        result: |line| {
            let is_kept = line.truth(Facts { before: follower.leo, in_isr });
            if is_kept { follower } else { leader::progress_at_start(follower, in_isr) }
        },
    },
    form! {
        rule: hw_at_start(hw: u8, leo: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [hw, leo],
        gives: Number,
        correct: "hw",
        example: "leo",
        result: |line| line.number(Facts { hw, leo }),
    },
    form! {
        rule: overwrites_isr(image: u8, mine: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [image, mine],
        gives: Truth,
        correct: "image > mine",
        example: "image >= mine",
        result: |line| line.truth(Facts { image, mine }),
    },
    // The rules of a follower.
    form! {
        rule: hw_at_restart(checkpoint: u8, leo: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [checkpoint, leo],
        gives: Number,
        correct: "min(checkpoint, leo)",
        example: "checkpoint",
        result: |line| line.number(Facts { checkpoint, leo }),
    },
    form! {
        rule: truncation_on_following(leo: u8, hw: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [leo, hw],
        gives: Number,
        correct: "leo",
        example: "min(leo, hw)",
        result: |line| line.number(Facts { leo, hw }),
    },
    form! {
        rule: truncation_without_leader(leo: u8, hw: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [leo, hw],
        gives: Number,
        correct: "leo",
        example: "min(leo, hw)",
        result: |line| line.number(Facts { leo, hw }),
    },
    form! {
        rule: last_epoch(cache: &[EpochStart], after: LastResponse) -> Option<u8>,
        further: [at: BrokerFacts],
        facts: [latest, after],
        gives: Optional,
        correct: "latest",
        example: "if after = empty then none else latest",
        result: |line| {
            line.optional(Facts { latest: cache.last().map(|entry| entry.epoch), after })
        },
    },
    form! {
        rule: response_is_current(request: EpochStart, mine: EpochStart) -> bool,
        further: [],
        facts: [asked, offset, epoch, leo],
        gives: Truth,
        correct: "asked = epoch and offset = leo",
        example: "offset = leo",
        result: |line| {
            line.truth(Facts {
                asked: request.epoch,
                offset: request.offset,
                epoch: mine.epoch,
                leo: mine.offset,
            })
        },
    },
    form! {
        rule: diverging_is_current(request: EpochStart, mine: EpochStart) -> bool,
        further: [],
        facts: [asked, offset, epoch, leo],
        gives: Truth,
        correct: "asked = epoch and offset = leo",
        example: "offset = leo",
        result: |line| {
            line.truth(Facts {
                asked: request.epoch,
                offset: request.offset,
                epoch: mine.epoch,
                leo: mine.offset,
            })
        },
    },
    form! {
        rule: on_diverging(hw: u8, answered: u8, leo: u8) -> DivergenceAction,
        further: [at: BrokerFacts],
        facts: [hw, answered, leo],
        gives: Optional,
        meaning: "the high watermark to set before truncating; none truncates at once",
        correct: "none",
        example: "max(hw, min(answered, leo))",
        result: |line| {
            line.optional(Facts { hw, answered, leo })
                .map_or(DivergenceAction::CutAtOnce, DivergenceAction::CutLater)
        },
    },
    form! {
        rule: truncation_on_diverging(cache: &[EpochStart], leo: u8, end: EpochStart) -> u8,
        further: [at: BrokerFacts],
        facts: [leo, end_epoch, end_offset, own_epoch, own_end],
        gives: Number,
        correct: "min(leo, if own_epoch = none then end_offset else if own_epoch = end_epoch \
            then min(own_end, end_offset) else own_end)",
        example: "min(leo, end_offset)",
        result: |line| {
            let own = leader::epoch_end(cache, leo, end.epoch);
            let (epoch, offset) = own.map(|own| (own.epoch, own.offset)).unzip();
            line.number(Facts {
                leo,
                end_epoch: end.epoch,
                end_offset: end.offset,
                own_epoch: epoch,
                own_end: offset,
            })
        },
    },
    form! {
        rule: flushed(upto: u8, uncut: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [upto, uncut],
        gives: Number,
        correct: "uncut",
        example: "upto",
        result: |line| line.number(Facts { upto, uncut }),
    },
    form! {
        rule: truncate_cache(cache: Vec<EpochStart>, to: u8, leo: u8) -> Vec<EpochStart>,
        further: [at: BrokerFacts],
        facts: [epoch_start, to, leo],
        gives: Truth,
        meaning: "whether a cache entry is kept",
        correct: "epoch_start < to",
        example: "epoch_start < to or to >= leo",
        result: |line| {
            retain(cache, &|entry| line.truth(Facts { epoch_start: entry.offset, to, leo }))
        },
    },
    form! {
        rule: records_to_append(records: &[Record], epoch: u8) -> usize,
        further: [at: BrokerFacts],
        facts: [record_epoch, epoch],
        gives: Truth,
        meaning: "whether a record is appended, if all before it are",
        correct: "record_epoch <= epoch",
        example: "true",
        result: |line| {
            records
                .iter()
                .take_while(|record| line.truth(Facts { record_epoch: record.epoch, epoch }))
                .count()
        },
    },
    form! {
        rule: follower_hw(hw: u8, answered: u8, leo: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [hw, answered, leo],
        gives: Number,
        correct: "max(hw, min(answered, leo))",
        example: "min(answered, leo)",
        result: |line| line.number(Facts { hw, answered, leo }),
    },
    form! {
        rule: full_truncation_offset(leo: u8, start: u8) -> Option<u8>,
        further: [at: BrokerFacts],
        facts: [leo, leader_start],
        gives: Optional,
        correct: "if leo < leader_start then leader_start else none",
        example: "none",
        result: |line| line.optional(Facts { leo, leader_start: start }),
    },
    // The rules for the ISR and the high watermark.
    form! {
        rule: caught_up(leo: Option<u8>, leader: u8, heard: Option<FetchRecency>) -> bool,
        further: [at: BrokerFacts],
        facts: [leo, leader_leo, recent],
        gives: Truth,
        correct: "leo = leader_leo or recent",
        example: "leo + 1 >= leader_leo",
        result: |line| {
            line.truth(Facts {
                leo,
                leader_leo: leader,
                recent: heard.is_some_and(|fetch| fetch.caught_up),
            })
        },
    },
    form! {
        rule: recent_after_setback(was: bool) -> bool,
        further: [at: BrokerFacts],
        facts: [recent],
        gives: Truth,
        correct: "false",
        example: "recent",
        result: |line| line.truth(Facts { recent: was }),
    },
    form! {
        rule: leo_for_expansion(before: Option<u8>, now: Option<u8>, same: bool) -> Option<u8>,
        further: [at: BrokerFacts],
        facts: [before, offset, is_same_life],
        gives: Optional,
        correct: "offset",
        example: "if is_same_life then offset else before",
        result: |line| line.optional(Facts { before, offset: now, is_same_life: same }),
    },
    form! {
        rule: joins(join: Join) -> bool,
        further: [at: BrokerFacts],
        facts: [leo, hw, epoch_start, caught_up, eligible, state, broker_epoch, registered],
        gives: Truth,
        correct: "leo >= hw and leo >= epoch_start and eligible",
        example: "leo >= hw and eligible",
        result: |line| {
            let Join { follower, known, hw, epoch_start } = join;
            let caught_up = follower.heard.is_some_and(|fetch| fetch.caught_up);
            let eligible = follower.is_eligible(known);
            line.truth(Facts {
                leo: follower.leo,
                hw,
                epoch_start,
                caught_up,
                eligible,
                state: known.state,
                broker_epoch: follower.broker_epoch,
                registered: known.epoch,
            })
        },
    },
    form! {
        rule: drops_uncomparable_log() -> bool,
        further: [at: BrokerFacts],
        facts: [],
        gives: Truth,
        correct: "true",
        example: "false",
        result: |line| line.truth(Facts {}),
    },
    form! {
        rule: reached_log_start(follower: u8, leader: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [follower_start, leader_start],
        gives: Truth,
        correct: "follower_start >= leader_start",
        example: "true",
        result: |line| line.truth(Facts { follower_start: follower, leader_start: leader }),
    },
    form! {
        rule: may_propose(is_open: bool, is_under_way: bool) -> bool,
        further: [target: usize, at: BrokerFacts],
        facts: [is_open, is_under_way],
        gives: Truth,
        correct: "not is_open and not is_under_way",
        example: "not is_under_way",
        result: |line| line.truth(Facts { is_open, is_under_way }),
    },
    form! {
        rule: releases_request() -> bool,
        further: [error: Option<i16>, is_open: bool, at: BrokerFacts],
        facts: [],
        gives: Truth,
        correct: "true",
        example: "error = 0",
        result: |line| line.truth(Facts {}),
    },
    form! {
        rule: retried_members(made: Vec<Member>, now: Vec<Member>) -> Vec<Member>,
        further: [at: BrokerFacts],
        facts: [],
        gives: Word(&["made", "now"]),
        correct: "made",
        example: "now",
        result: |line| {
            let chooses_made = line.choice(Facts {}) == 0;
            if chooses_made { made } else { now }
        },
    },
    form! {
        rule: response_matches_proposal(answered: (u8, u8), own: (u8, u8)) -> bool,
        further: [at: BrokerFacts],
        facts: [asked, made, epoch, mine],
        gives: Truth,
        correct: "asked = epoch and made = mine",
        example: "asked = epoch",
        result: |line| {
            let (asked, made) = answered;
            let (epoch, mine) = own;
            line.truth(Facts { asked, made, epoch, mine })
        },
    },
    form! {
        rule: status_after_error(error: i16) -> ProposalStatus,
        further: [at: BrokerFacts],
        facts: [error],
        gives: Word(&["void", "unknown", "again"]),
        meaning: "roll the proposal back, wait for metadata, or retry it",
        // The codes are OPERATION_NOT_ATTEMPTED (55), UNKNOWN_TOPIC_OR_PARTITION (3),
        // INVALID_REQUEST (42), FENCED_LEADER_EPOCH (74), INVALID_UPDATE_VERSION (95),
        // UNKNOWN_TOPIC_ID (100) and NEW_LEADER_ELECTED (108).
        correct: "if error in {55, ineligible_replica} then void else if error in {3, 42, 74, \
            95, 100, 108} then unknown else again",
        example: "void",
        result: |line| STATUSES[line.choice(Facts { error })],
    },
    form! {
        rule: status_after_lost_response() -> ProposalStatus,
        further: [],
        facts: [],
        gives: Word(&["void", "again"]),
        meaning: "roll the proposal back, or retry it",
        correct: "again",
        example: "void",
        result: |line| [ProposalStatus::Void, ProposalStatus::Again][line.choice(Facts {})],
    },
    form! {
        rule: maximal_isr(members: &[Node], pending: Option<&Proposal>) -> Vec<Node>,
        further: [at: BrokerFacts],
        facts: [in_isr, proposed, is_open, shrinks],
        gives: Truth,
        meaning: "whether a member of the ISR or of the proposal is in the maximal ISR",
        correct: "in_isr or proposed",
        example: "in_isr",
        result: |line| {
            retain(isr::maximal_isr(members, pending), &|id| {
                let proposed = pending
                    .is_some_and(|proposal| proposal.isr.iter().any(|(member, _)| member == id));
                let shrinks = pending.is_some_and(|proposal| proposal.isr.len() < members.len());
                line.truth(Facts {
                    in_isr: members.contains(id),
                    proposed,
                    is_open: pending.is_some(),
                    shrinks,
                })
            })
        },
    },
    form! {
        rule: hw_may_move(isr: usize, maximal: usize, min_isr: u8) -> bool,
        further: [at: BrokerFacts],
        facts: [isr, maximal, min_isr],
        gives: Truth,
        correct: "isr >= min_isr",
        example: "maximal >= min_isr",
        result: |line| line.truth(Facts { isr, maximal, min_isr }),
    },
    form! {
        rule: counts_for_hw(facts: HwFacts<'_>) -> bool,
        further: [at: BrokerFacts],
        facts: [in_maximal, caught_up, eligible, state, leo],
        gives: Truth,
        correct: "in_maximal or caught_up and eligible",
        example: "in_maximal or caught_up",
        result: |line| {
            let HwFacts { follower, maximal, known, caught_up } = facts;
            let in_maximal = maximal.contains(&follower.broker);
            let eligible = known.is_some_and(|known| follower.is_eligible(known));
            let state = known.map(|known| known.state);
            line.truth(Facts { in_maximal, caught_up, eligible, state, leo: follower.leo })
        },
    },
    form! {
        rule: advanced_hw(hw: u8, candidate: u8) -> u8,
        further: [at: BrokerFacts],
        facts: [hw, candidate],
        gives: Number,
        correct: "max(hw, candidate)",
        example: "candidate",
        result: |line| line.number(Facts { hw, candidate }),
    },
    // The rules of the controller.
    form! {
        rule: may_register(old: Session) -> bool,
        further: [],
        facts: [state],
        gives: Truth,
        correct: "state = fenced",
        example: "true",
        result: |line| line.truth(Facts { state: old }),
    },
    form! {
        rule: is_clean(marker: Option<u8>, registered: u8) -> bool,
        further: [at: ControllerFacts],
        facts: [marker, registered],
        gives: Truth,
        correct: "marker = registered",
        example: "true",
        result: |line| line.truth(Facts { marker, registered }),
    },
    form! {
        rule: version_is_current(made: u8, mine: u8) -> bool,
        further: [at: ControllerFacts],
        facts: [made, mine],
        gives: Truth,
        correct: "made >= mine",
        example: "made + 1 >= mine",
        result: |line| line.truth(Facts { made, mine }),
    },
    form! {
        rule: member_is_active(state: Session) -> bool,
        further: [at: ControllerFacts],
        facts: [state],
        gives: Truth,
        correct: "state = active",
        example: "state in {active, shutting-down}",
        result: |line| line.truth(Facts { state }),
    },
    form! {
        rule: member_epoch_is_current(stated: Option<u8>, registered: u8) -> bool,
        further: [at: ControllerFacts],
        facts: [broker_epoch, registered],
        gives: Truth,
        correct: "broker_epoch in {none, registered}",
        example: "true",
        result: |line| line.truth(Facts { broker_epoch: stated, registered }),
    },
    form! {
        rule: validate_proposal(proposal: ProposalFacts) -> i16,
        further: [target: usize, at: ControllerFacts],
        facts: [
            sender_lives,
            epochs_are_known,
            epoch_is_current,
            sender_leads,
            version_is_current,
            sender_is_member,
            members_are_active,
            members_live,
        ],
        gives: Error(&[
            NOT_CONTROLLER,
            INVALID_REQUEST,
            FENCED_LEADER_EPOCH,
            STALE_BROKER_EPOCH,
            INVALID_UPDATE_VERSION,
            INELIGIBLE_REPLICA,
        ]),
        // The codes are STALE_BROKER_EPOCH (77), NOT_CONTROLLER (41), FENCED_LEADER_EPOCH (74),
        // INVALID_REQUEST (42), INVALID_UPDATE_VERSION (95) and INELIGIBLE_REPLICA (107).
        correct: "if not sender_lives then 77 else if not epochs_are_known then 41 else if not \
            epoch_is_current then 74 else if not sender_leads then 42 else if not \
            version_is_current then 95 else if not sender_is_member then 42 else if \
            members_are_active and members_live then none else 107",
        example: "if version_is_current then none else invalid_update_version",
        result: |line| {
            line.error(Facts {
                sender_lives: proposal.sender_lives,
                epochs_are_known: proposal.epochs_are_known,
                epoch_is_current: proposal.epoch_is_current,
                sender_leads: proposal.sender_leads,
                version_is_current: proposal.version_is_current,
                sender_is_member: proposal.sender_is_member,
                members_are_active: proposal.members_are_active,
                members_live: proposal.members_live,
            })
            .unwrap_or(NO_ERROR)
        },
    },
    form! {
        rule: responds_before_commit(error: i16) -> bool,
        further: [at: ControllerFacts],
        facts: [error],
        gives: Truth,
        correct: "false",
        example: "error = 0",
        result: |line| line.truth(Facts { error }),
    },
    form! {
        rule: rejection_bumps_epoch(error: i16) -> bool,
        further: [at: ControllerFacts],
        facts: [error],
        gives: Truth,
        correct: "error = ineligible_replica",
        example: "false",
        result: |line| line.truth(Facts { error }),
    },
    form! {
        rule: eligible_after(change: IsrChange<'_>) -> Option<Vec<Node>>,
        further: [at: ControllerFacts],
        facts: [in_isr, in_elr, in_target, unclean, target, min_isr],
        gives: Truth,
        meaning: "whether a member of the old ISR or ELR is in the new ELR; none for no ELR at all",
        correct: "target < min_isr and not in_target and not unclean",
        example: "target < min_isr and not in_target",
        result: |line| {
            let value = |id: &Node| {
                line.value(Facts {
                    in_isr: change.isr.contains(id),
                    in_elr: change.elr.contains(id),
                    in_target: change.target.contains(id),
                    unclean: change.unclean.contains(id),
                    target: change.target.len(),
                    min_isr: change.min_isr,
                })
            };
            let old = isr::maximal_isr(&[change.isr, change.elr].concat(), None);
            let has_elr = old.iter().all(|id| value(id) != Value::None);
            has_elr.then(|| retain(old, &|id| value(id) == Value::Bool(true)))
        },
    },
    form! {
        rule: may_lead(replica: Candidate) -> bool,
        further: [at: ControllerFacts],
        facts: [in_isr, in_elr, isr_is_empty, is_active],
        gives: Truth,
        correct: "is_active and (in_isr or isr_is_empty and in_elr)",
        example: "is_active",
        result: |line| {
            line.truth(Facts {
                in_isr: replica.in_isr,
                in_elr: replica.in_elr,
                isr_is_empty: replica.isr_is_empty,
                is_active: replica.is_active,
            })
        },
    },
    form! {
        rule: may_elect_last_leader(state: Session) -> bool,
        further: [at: ControllerFacts],
        facts: [state],
        gives: Truth,
        correct: "state = active",
        example: "false",
        result: |line| line.truth(Facts { state }),
    },
    form! {
        rule: bumps_leader_epoch(was: Option<Node>, last: Option<Node>, now: Option<Node>) -> bool,
        further: [at: ControllerFacts],
        facts: [was, last, now],
        gives: Truth,
        correct: "was != now",
        example: "was != now and now != last",
        result: |line| line.truth(Facts { was, last, now }),
    },
    form! {
        rule: reassignment_completes(has_target: bool, has_added: bool, shrinks: bool) -> bool,
        further: [at: ControllerFacts],
        facts: [has_target, has_added, shrinks],
        gives: Truth,
        correct: "has_target",
        example: "has_added",
        result: |line| line.truth(Facts { has_target, has_added, shrinks }),
    },
    form! {
        rule: elr_after_min_isr(elr: Vec<Node>) -> Vec<Node>,
        further: [at: ControllerFacts],
        facts: [],
        gives: Truth,
        meaning: "whether the ELR is kept",
        correct: "false",
        example: "true",
        result: |line| if line.truth(Facts {}) { elr } else { Vec::new() },
    },
    form! {
        rule: awaits_log(standing: Standing) -> bool,
        further: [at: ControllerFacts],
        facts: [standing],
        gives: Truth,
        correct: "true",
        example: "standing != outside",
        result: |line| line.truth(Facts { standing }),
    },
];

fn retain<T>(mut items: Vec<T>, stays: &dyn Fn(&T) -> bool) -> Vec<T> {
    items.retain(stays);
    items
}
