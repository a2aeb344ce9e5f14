//! Compares one-line rules with the Rust functions, for every combination of small arguments.

use klog_model::rules::{
    BrokerFacts, Candidate, FetchCheck, HwFacts, IsrChange, Join, LastResponse, LeaderLog,
    NOT_LEADER_OR_FOLLOWER, ProposalFacts, Rules, Standing, leader,
};
use klog_trace::view::{
    BrokerState, DelayedProduce, FetchRecency, FollowerState, Outcome, Proposal, Session,
};
use klog_trace::{Acks, Record};

use super::*;

/// Enumerates every combination of arguments for a rule, advancing like the digits of an odometer.
#[derive(Default)]
pub struct Odometer {
    /// For each choice, the current option and the number of options.
    digits: Vec<(usize, usize)>,
    /// The index in `digits` of the next choice to make for the current combination.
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
        // Drop the last choices that have run through their options. `below` starts them again at
        // 0.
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

impl Small for bool {
    fn pick(from: &mut Odometer) -> Self {
        from.below(2) == 1
    }
}

impl Small for u8 {
    fn pick(from: &mut Odometer) -> Self {
        from.below(3) as u8
    }
}

impl Small for usize {
    fn pick(from: &mut Odometer) -> Self {
        from.below(4)
    }
}

/// Every error code that a rule knows is in this range.
impl Small for i16 {
    fn pick(from: &mut Odometer) -> Self {
        from.below(128) as i16
    }
}

impl Small for (u8, u8) {
    fn pick(from: &mut Odometer) -> Self {
        (from.pick(), from.pick())
    }
}

impl Small for Acks {
    fn pick(from: &mut Odometer) -> Self {
        [Acks::None, Acks::Leader, Acks::All][from.below(3)]
    }
}

impl Small for Session {
    fn pick(from: &mut Odometer) -> Self {
        [Self::Active, Self::Fenced, Self::ShuttingDown][from.below(3)]
    }
}

impl Small for LastResponse {
    fn pick(from: &mut Odometer) -> Self {
        [Self::None, Self::Changed, Self::Empty][from.below(3)]
    }
}

impl Small for FetchCheck {
    fn pick(from: &mut Odometer) -> Self {
        let checks = [
            Self::Good,
            Self::Diverging(from.pick()),
            Self::OutOfRange,
            Self::Refused(NOT_LEADER_OR_FOLLOWER),
        ];
        checks[from.below(checks.len())]
    }
}

impl Small for EpochStart {
    fn pick(from: &mut Odometer) -> Self {
        Self { epoch: from.pick(), offset: from.pick() }
    }
}

/// Each subset of the brokers 1 to 3.
impl Small for Vec<u8> {
    fn pick(from: &mut Odometer) -> Self {
        (1..=3).filter(|_| from.pick()).collect()
    }
}

/// The members of a proposal, without broker epochs.
impl Small for Vec<(u8, Option<u8>)> {
    fn pick(from: &mut Odometer) -> Self {
        from.pick::<Vec<u8>>().into_iter().map(|id| (id, None)).collect()
    }
}

/// An epoch cache in which each of the epochs 0 to 2 is absent, or starts at any small offset.
impl Small for Vec<EpochStart> {
    fn pick(from: &mut Odometer) -> Self {
        (0..3).filter_map(|epoch| Some((epoch, from.pick::<Option<u8>>()?).into())).collect()
    }
}

/// Up to three records, each of any small epoch.
impl Small for Vec<Record> {
    fn pick(from: &mut Odometer) -> Self {
        (0..from.below(4)).map(|_| Record { epoch: from.pick(), value: 1 }).collect()
    }
}

impl Small for DelayedProduce {
    fn pick(from: &mut Odometer) -> Self {
        Self { offset: from.pick(), value: 1, epoch: from.pick() }
    }
}

impl Small for BrokerState {
    fn pick(from: &mut Odometer) -> Self {
        Self { epoch: from.pick(), state: from.pick() }
    }
}

impl Small for FetchRecency {
    fn pick(from: &mut Odometer) -> Self {
        Self { caught_up: from.pick(), previous: None }
    }
}

impl Small for FollowerState {
    fn pick(from: &mut Odometer) -> Self {
        Self { broker: 2, leo: from.pick(), broker_epoch: from.pick(), heard: from.pick() }
    }
}

impl Small for &Proposal {
    fn pick(from: &mut Odometer) -> Self {
        Box::leak(Box::new(Proposal { isr: from.pick(), outcome: Outcome::Open }))
    }
}

impl Small for LeaderLog<'_> {
    fn pick(from: &mut Odometer) -> Self {
        Self::new(from.pick(), from.pick(), &leader::epoch_end)
    }
}

impl Small for Standing {
    fn pick(from: &mut Odometer) -> Self {
        [Self::LastLeader, Self::LastKnownElr, Self::Outside][from.below(3)]
    }
}

impl Small for Join {
    fn pick(from: &mut Odometer) -> Self {
        Self {
            follower: from.pick(),
            known: from.pick(),
            hw: from.pick(),
            epoch_start: from.pick(),
        }
    }
}

impl Small for HwFacts<'_> {
    fn pick(from: &mut Odometer) -> Self {
        Self {
            follower: from.pick(),
            maximal: from.pick(),
            known: from.pick(),
            caught_up: from.pick(),
        }
    }
}

impl Small for Candidate {
    fn pick(from: &mut Odometer) -> Self {
        Self {
            in_isr: from.pick(),
            in_elr: from.pick(),
            isr_is_empty: from.pick(),
            is_active: from.pick(),
        }
    }
}

impl Small for IsrChange<'_> {
    fn pick(from: &mut Odometer) -> Self {
        Self {
            isr: from.pick(),
            elr: from.pick(),
            target: from.pick(),
            unclean: from.pick(),
            min_isr: from.pick(),
        }
    }
}

impl Small for ProposalFacts {
    fn pick(from: &mut Odometer) -> Self {
        Self {
            sender_lives: from.pick(),
            epochs_are_known: from.pick(),
            epoch_is_current: from.pick(),
            sender_leads: from.pick(),
            version_is_current: from.pick(),
            sender_is_member: from.pick(),
            members_are_active: from.pick(),
            members_live: from.pick(),
        }
    }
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

/// Whether the expression is accepted for this rule, and decides like the correct Rust function.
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

    // No fact is described without a rule that can read it.
    for (name, ..) in facts::FACTS {
        let mut used = Form::all().flat_map(|form| form.facts().chain(form.further_facts()));
        assert!(used.any(|(fact, ..)| fact == name), "{name}");
    }
}

/// `check list rules` prints the descriptions, so users will copy names from them into `--rule`.
#[test]
fn a_description_uses_only_names_that_its_rule_accepts() {
    for (name, description) in Rules::TABLE.iter().map(|rule| (rule.name, rule.doc)) {
        let Some(form) = Form::of(name) else { continue };
        // Every second piece is between backticks.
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

    // Each set of rules still adds its own number, although all were built before any is asked.
    let at = BrokerFacts::default();
    let upto = 1;
    let uncut = 0;
    assert!((upto..).zip(&all).all(|(expected, rules)| rules.flushed(upto, uncut, at) == expected));
}

#[test]
fn a_line_reads_the_facts_of_the_node_that_decides() {
    let rules = protocol_with("may_propose: target >= min_isr").expect("a line").rules();
    let at = BrokerFacts { min_isr: Some(2), ..BrokerFacts::default() };
    assert_eq!([1, 2].map(|target| rules.may_propose(false, false, target, at)), [false, true]);

    // `leo` and `hw` are own facts of `joins`, whereas `isr` and `min_isr` come from the broker.
    let further = |line| Line::parse(line).expect(line).further_facts().count();
    assert_eq!(["joins: leo >= hw", "joins: isr < min_isr"].map(further), [0, 2]);
}

/// `--rule`, suite files, links and the headers of traces all go through [`Line::parse`].
#[test]
fn an_alias_means_its_rule() {
    for rule in Rules::TABLE.iter().filter(|rule| rule.alias != rule.name) {
        let alias = rule.alias;
        let name = rule.name;
        let form = Form::of(alias).expect(alias);
        assert_eq!(names::decides(alias), names::decides(name));

        // Both spellings replace the same rule, and each is stored as it was typed.
        let stored = [alias, name].map(|spelling| format!("own:({spelling}: {})", form.example));
        for text in &stored {
            let protocol = names::protocol(&format!("klog+{text}")).expect(text);
            let expected = if name == IMPLYING { vec![IMPLIED, name] } else { vec![name] };
            assert_eq!(protocol.replaced_rules(), expected);
            assert_eq!(protocol.fault_names(), [text.as_str()]);
        }

        // Together they give that rule twice.
        let both = names::protocol(&format!("klog+{}", stored.join("+")));
        assert!(both.is_err_and(|error| error.contains("given twice")), "{name}");

        assert!(is_correct_line(&format!("{alias}: {}", form.correct)), "{name}");
        assert!(!is_correct_line(&format!("{alias}: {}", form.example)), "{name}");
    }
}

#[test]
fn operators_bind_as_usual() {
    let hw = 2;
    let leo = 5;
    for (expression, value) in [
        ("LEO-hw-1", 2),
        ("leo - (hw - -1) + 1_0", 12),
        ("if true or false and false then 1 else 0", 1),
        ("if not hw = 2 and false then 1 else 2 + 1", 3),
        ("if hw + none < 9 then 1 else max(1, leo, hw)", 5),
    ] {
        let protocol = protocol_with(&format!("HW at start : {expression}")).expect(expression);
        assert_eq!(
            protocol.rules().hw_at_start(hw, leo, BrokerFacts::default()),
            value,
            "{expression}"
        );
    }
}

#[test]
fn a_line_turns_symmetry_off_like_any_other_rule() {
    let asymmetric = |line| protocol_with(line).expect(line).asymmetric_rule();
    // `settles` and `tries_hw_on_tick` are aliases of the rules that are reported.
    assert_eq!(asymmetric("settles: image > 1"), Some("overwrites_isr"));
    assert_eq!(asymmetric("tries_hw_on_tick: false"), Some("recomputes_hw_on_tick"));
    assert_eq!(asymmetric("joins: eligible"), None);
}

#[test]
fn a_bad_line_gets_its_place_and_a_remedy() {
    for (line, expected) in [
        ("leo >= hw", "write NAME: EXPRESSION"),
        ("join: true", "did you mean `joins` (whether a follower"),
        ("joins:", "at the end: expected a name or a value"),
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
