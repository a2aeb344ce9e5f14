//! An invariant that a user states: a name, and an expression that must be true in every state.

use std::collections::BTreeSet;
use std::fmt;

use klog_trace::World;
use klog_trace::action::Node;
use klog_trace::progress::PROGRESS;
use klog_trace::property::Property;
use klog_trace::usage::spelled;
use klog_trace::witness::Witness;

use super::error::Mistake;
use super::evaluate::Source;
use super::resolve::Vocabulary;
use super::{ParseError, Term, condition};

/// A parsed invariant. It displays as its expression.
#[derive(Clone, Debug)]
pub struct Invariant {
    name: String,
    expression: String,
    term: Term,
}

impl Invariant {
    /// The name of an invariant that is given as an expression alone.
    pub const UNNAMED: &str = "invariant";

    /// Parses `NAME: EXPRESSION`, or an expression alone, for at most `brokers` brokers.
    pub fn parse(text: &str, brokers: Node) -> Result<Self, ParseError> {
        Self::parse_in(text, Vocabulary::Step(brokers))
    }

    /// The same for a user's own replica, whose brokers also have `facts`.
    pub fn parse_with_facts(text: &str, brokers: Node) -> Result<Self, ParseError> {
        Self::parse_in(text, Vocabulary::Own(brokers))
    }

    fn parse_in(text: &str, vocabulary: Vocabulary<'_>) -> Result<Self, ParseError> {
        let (name, expression) = split(text).map_err(|mistake| mistake.within(text))?;

        let start = text.len() - expression.len();
        let term = condition(expression, vocabulary)
            .map_err(|mistake| Mistake { at: start + mistake.at, ..mistake }.within(text))?;

        let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
        Ok(Self { name: name.to_owned(), expression, term })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the expression has `old`, so that it must be checked on every transition.
    pub fn reads_previous(&self) -> bool {
        self.term.reads_previous()
    }

    /// `before` is `None` in the initial state, where `old` reads that state itself.
    pub fn holds<W: World>(&self, before: Option<&W>, now: &W) -> bool {
        Source::step(before.unwrap_or(now), now).is_true(&self.term)
    }

    /// Returns an invariant for each premise of an `implies`, which says that it is never true.
    pub fn premise_denials(&self) -> Vec<Self> {
        let denials = self.term.premise_denials().into_iter();
        denials.map(|term| Self { term, ..self.clone() }).collect()
    }

    /// Describes the brokers and offsets for which the invariant fails, such as `f = b2`. The list
    /// is empty unless it fails for a member of an `all`.
    pub fn exceptions<W: World>(&self, before: Option<&W>, now: &W) -> Vec<String> {
        if self.holds(before, now) {
            return Vec::new();
        }
        Source::step(before.unwrap_or(now), now).exceptions(&self.term)
    }

    /// What the expression reads, such as `broker.hw`, `controller.isr`, `committed` or
    /// `property:committed-survives`.
    ///
    /// Each field has one name, however it was written: `leo` reads `broker.log`, and both
    /// `role.epoch` and `leader_epoch` read `broker.epoch`. A broker's `id` is not listed.
    pub fn fields(&self) -> BTreeSet<String> {
        self.term.fields()
    }

    /// The texts with which it compares something, such as `leader` in `facts.role = leader`.
    pub fn texts(&self) -> BTreeSet<String> {
        self.term.words()
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.expression)
    }
}

/// Returns the name, and the end of the text that is the expression.
fn split(text: &str) -> Result<(&str, &str), Mistake> {
    let (name, expression) = text.split_once(':').unwrap_or_default();
    let name = name.trim();

    let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    if !is_word {
        return Ok((Invariant::UNNAMED, text));
    }

    let properties = Property::ALL.iter().map(|property| property.id());
    let witnesses = Witness::TABLE.iter().map(|(witness, ..)| witness.id());
    let of_progress = PROGRESS.iter().map(|(progress, ..)| progress.id());
    if let Some(id) = spelled(name, properties.chain(witnesses).chain(of_progress)) {
        return Err(Mistake::new(0, format!("`{id}` is built in; use another name")));
    }
    Ok((name, expression))
}
