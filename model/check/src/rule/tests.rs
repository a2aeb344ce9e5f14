//! Compares one-line rules with the Rust functions, for every combination of small arguments.
//!
//! A *line* is a rule written as `NAME: EXPRESSION`. A `Form` has the correct line of a rule, and
//! the *facts*, or variables, that a line can read.

use klog_protocol::rules::{
    BrokerFacts, Candidate, FetchCheck, HwFacts, IsrChange, Join, LastResponse, LeaderLog,
    ProposalFacts, Rules, Standing, leader,
};
use klog_terms::view::{
    BrokerState, DelayedProduce, FetchRecency, FollowerState, Outcome, Proposal, Session,
};
use klog_terms::{Acks, Record};

use super::*;

/// Enumerates every combination of arguments for a rule, advancing like the digits of an odometer.
#[derive(Default)]
pub struct Odometer {
    /// For each choice, the current option and the number of options.
    digits: Vec<(usize, usize)>,
    next: usize,
}

impl Odometer {
    pub fn pick<T: Small>(&mut self) -> T {
        T::pick(self)
    }

    /// Returns the current option of the next choice, which has `count` options.
    fn below(&mut self, count: usize) -> usize {
        if self.next == self.digits.len() {
            self.digits.push((0, count));
        }
        self.next += 1;
        let (choice, _) = self.digits[self.next - 1];
        choice
    }

    /// Moves on to the next combination. Returns false if there is none.
    fn advance(&mut self) -> bool {
        self.next = 0;
        while self.digits.pop_if(|(choice, count)| *choice + 1 == *count).is_some() {}

        let Some((choice, _)) = self.digits.last_mut() else { return false };
        *choice += 1;
        true
    }
}

/// A type with a few values that an [`Odometer`] can enumerate.
pub trait Small {
    fn pick(from: &mut Odometer) -> Self;
}

macro_rules! small {
    (|$from:ident| $($ty:ty = $value:expr;)*) => {
        $(impl Small for $ty {
            fn pick($from: &mut Odometer) -> Self {
                $value
            }
        })*
    };
}

small! { |o|
    bool = o.below(2) == 1;
    u8 = o.below(3) as u8;
    usize = o.below(4);
    i16 = o.below(128) as i16;
    (u8, u8) = (o.pick(), o.pick());
    Acks = [Acks::None, Acks::Leader, Acks::All][o.below(3)];
    Session = [Self::Active, Self::Fenced, Self::ShuttingDown][o.below(3)];
    LastResponse = [Self::None, Self::Changed, Self::Empty][o.below(3)];
    FetchCheck =
        [Self::Good, Self::Diverging(o.pick()), Self::OutOfRange, Self::Refused(6)][o.below(4)];
    EpochStart = Self { epoch: o.pick(), offset: o.pick() };
    Vec<u8> = (1..=3).filter(|_| o.pick()).collect();
    Vec<(u8, Option<u8>)> = o.pick::<Vec<u8>>().into_iter().map(|id| (id, None)).collect();
    Vec<EpochStart> =
        (0..3).filter_map(|epoch| Some((epoch, o.pick::<Option<u8>>()?).into())).collect();
    Vec<Record> = (0..o.below(4)).map(|_| Record { epoch: o.pick(), value: 1 }).collect();
    DelayedProduce = Self { offset: o.pick(), value: 1, epoch: o.pick() };
    BrokerState = Self { epoch: o.pick(), state: o.pick() };
    FetchRecency = Self { caught_up: o.pick(), previous: None };
    FollowerState = Self { broker: 2, leo: o.pick(), broker_epoch: o.pick(), heard: o.pick() };
    &Proposal = Box::leak(Box::new(Proposal { isr: o.pick(), outcome: Outcome::Open }));
    LeaderLog<'_> = Self::new(o.pick(), o.pick(), &leader::epoch_end);
    Standing = [Self::LastLeader, Self::LastKnownElr, Self::Outside][o.below(3)];
    Join = Self { follower: o.pick(), known: o.pick(), hw: o.pick(), epoch_start: o.pick() };
    HwFacts<'_> =
        Self { follower: o.pick(), maximal: o.pick(), known: o.pick(), caught_up: o.pick() };
    Candidate =
        Self { in_isr: o.pick(), in_elr: o.pick(), isr_is_empty: o.pick(), is_active: o.pick() };
    IsrChange<'_> = Self {
        isr: o.pick(), elr: o.pick(), target: o.pick(), unclean: o.pick(), min_isr: o.pick(),
    };
    ProposalFacts = Self {
        sender_lives: o.pick(), epochs_are_known: o.pick(), epoch_is_current: o.pick(),
        sender_leads: o.pick(), version_is_current: o.pick(), sender_is_member: o.pick(),
        members_are_active: o.pick(), members_live: o.pick(),
    };
}

impl<T: Small> Small for Option<T> {
    fn pick(from: &mut Odometer) -> Self {
        from.pick::<bool>().then(|| from.pick())
    }
}

impl<T> Small for &[T]
where
    Vec<T>: Small,
{
    fn pick(from: &mut Odometer) -> Self {
        from.pick::<Vec<T>>().leak()
    }
}

fn protocol_with(line: &str) -> Result<Protocol, String> {
    Line::parse(line)?.add_to(Protocol::plain())
}

fn is_correct(form: &Form, expression: &str) -> bool {
    let line = format!("{}: {expression}", form.name);
    protocol_with(&line).expect(expression);
    decides_like(&line, &Rules::correct())
}

/// Whether `line` is valid, and equals the same rule of `other` on every small input.
pub fn decides_like(line: &str, other: &Rules) -> bool {
    let (Ok(protocol), Ok(Line { form, .. })) = (protocol_with(line), Line::parse(line)) else {
        return false;
    };

    let rules = protocol.rules();
    let mut odometer = Odometer::default();
    while (form.agrees)(&rules, other, &mut odometer) {
        if !odometer.advance() {
            return true;
        }
    }
    false
}

#[test]
fn each_correct_expression_is_its_function_and_no_example_is() {
    for form in Form::all() {
        assert!(is_correct(form, form.correct), "{}", form.name);
        assert!(!is_correct(form, form.example), "{}", form.name);
    }
    for (name, ..) in facts::FACTS {
        let mut used = Form::all().flat_map(|form| form.facts().chain(form.further_facts()));
        assert!(used.any(|(fact, ..)| fact == name), "{name}");
    }
}

/// `check list rules` prints the descriptions, so users will copy names from them into `--rule`.
#[test]
fn a_description_uses_only_names_that_its_rule_accepts() {
    for (name, description) in Rules::table().iter().map(|rule| (rule.name, rule.doc)) {
        let Some(form) = Form::of(name) else { continue };
        for word in description.split('`').skip(1).step_by(2) {
            let is_known = form.facts().chain(form.further_facts()).any(|(fact, ..)| *fact == word)
                || [form.correct, form.example].contains(&word)
                || Rules::names().any(|rule| rule == word);
            assert!(is_known, "{name}: {word}");
        }
    }
}

#[test]
fn any_number_of_lines_for_one_rule_live_side_by_side() {
    let plus = |n: u8| protocol_with(&format!("flushed: upto + {n}")).expect("a line").rules();
    let all: Vec<_> = (0..100).map(plus).collect();
    let at = BrokerFacts::default();
    assert!((1..).zip(&all).all(|(expected, rules)| rules.flushed(1, 0, at) == expected));
}

#[test]
fn a_line_reads_the_facts_of_the_node_that_decides() {
    let rules = protocol_with("may_propose: target >= min_isr").expect("a line").rules();
    let mut at = BrokerFacts::default();
    at.min_isr = Some(2);
    assert_eq!([1, 2].map(|target| rules.may_propose(false, false, target, at)), [false, true]);
    let further = |line| Line::parse(line).expect(line).further_facts().count();
    assert_eq!(["joins: leo >= hw", "joins: isr < min_isr"].map(further), [0, 2]);
}

/// `--rule`, suite files, links and the headers of traces all go through [`Line::parse`].
#[test]
fn an_alias_means_its_rule() {
    for rule in Rules::table().iter().filter(|rule| rule.alias != rule.name) {
        let alias = rule.alias;
        let name = rule.name;
        let form = Form::of(alias).expect(alias);
        assert_eq!((caveat(alias), names::decides(alias)), (caveat(name), names::decides(name)));
        let stored = [alias, name].map(|spelling| format!("own:({spelling}: {})", form.example));
        for text in &stored {
            let protocol = names::protocol(&format!("klog+{text}")).expect(text);
            let expected = if name == IMPLYING { vec![IMPLIED, name] } else { vec![name] };
            assert_eq!(protocol.replaced_rules(), expected);
            assert_eq!(protocol.fault_names(), [text.as_str()]);
        }
        let both = names::protocol(&format!("klog+{}", stored.join("+")));
        assert!(both.is_err_and(|error| error.contains("given twice")), "{name}");
        assert!(is_correct_line(&format!("{alias}: {}", form.correct)), "{name}");
        assert!(!is_correct_line(&format!("{alias}: {}", form.example)), "{name}");
    }
}

#[test]
fn operators_bind_as_usual() {
    for (expression, value) in [
        ("LEO-hw-1", 2),
        ("leo - (hw - -1) + 1_0", 12),
        ("if true or false and false then 1 else 0", 1),
        ("if not hw = 2 and false then 1 else 2 + 1", 3),
        ("if hw + none < 9 then 1 else max(1, leo, hw)", 5),
    ] {
        let protocol = protocol_with(&format!("HW at start : {expression}")).expect(expression);
        assert_eq!(
            protocol.rules().hw_at_start(2, 5, BrokerFacts::default()),
            value,
            "{expression}"
        );
    }
}

#[test]
fn a_line_turns_symmetry_off_like_any_other_rule() {
    let asymmetric = |line| protocol_with(line).expect(line).asymmetric_rule();
    assert_eq!(asymmetric("settles: image > 1"), Some("overwrites_isr"));
    assert_eq!(asymmetric("tries_hw_on_tick: false"), Some("recomputes_hw_on_tick"));
    assert_eq!(asymmetric("joins: eligible"), None);
}

#[test]
fn a_bad_line_gets_its_place_and_a_remedy() {
    for (line, expected) in [
        ("leo >= hw", "write NAME: EXPRESSION"),
        ("join: true", "did you mean `joins` (whether a follower"),
        ("joins:", "at the end: expected a fact or a value"),
        ("joins: leo >= hwm", "at `hwm`: unknown name `hwm`; did you mean `hw`?"),
        ("joins: b1.hw = 0", "`check list rules joins` has its facts"),
        ("joins: leo", "expected true or false, found a number"),
        ("joins: leo == hw", "did you mean `=`?"),
        ("joins: state = 1", "expected `active`, "),
        ("joins: é'", "`é` is not valid here"),
        ("raised: if true then hw", "expected `else`"),
        ("fence: if asked + 1 = epoch then 74 else none", "would accept later"),
        ("answer_is_mine: asked = epoch or offset < leo", "would accept later"),
        (&format!("joins: {}", "(".repeat(400)), "nested more than"),
        (&format!("joins: {}", "not ".repeat(240)), "at the end"),
        (&"x".repeat(9_999), "at most 1000"),
    ] {
        let error = protocol_with(line).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert!(names::protocol("klog+(waits: true)+(waits: false)").is_err());
}
