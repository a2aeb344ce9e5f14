//! The expression language of predicates, watches, invariants and one-line rules.
//!
//! ```
//! let behind = klog_lang::Predicate::parse("some broker: hw < leo and life = up");
//! assert!(behind.is_ok());
//! ```
//!
//! [`HELP`] has the grammar. Names and types are checked at parse time, so a typo is a
//! [`ParseError`] and never a silent `false`.
//!
//! Evaluation cannot fail. Whatever a state lacks (the epoch of a broker that is down, a record
//! past the log end) is `none`, which equals only `none`. Any `<`, `<=`, `>` or `>=` with it is
//! false, nothing is `in` it, and arithmetic with it gives `none`.

#![cfg_attr(not(test), forbid(clippy::disallowed_methods))]
#![allow(missing_docs, reason = "an internal crate")]

mod error;
mod evaluate;
pub mod formula;
mod invariant;
mod lookup;
mod parse;
mod path;
mod resolve;
mod term;
mod tokens;
mod value;

use std::collections::BTreeSet;
use std::fmt;

use klog_trace::World;
use klog_trace::action::Node;

use error::Mistake;
pub use error::{ParseError, any_of, suggestions};
use evaluate::Source;
pub use invariant::Invariant;
use parse::Syntax;
pub use path::Type;
use resolve::{Resolver, Vocabulary};
pub use term::Term;
pub use value::{Arithmetic, Operator, Value};

/// The grammar, for `--help`.
pub const HELP: &str = "\
A predicate compares fields of a state, and is true or false in that state:
  b1.hw < b2.hw and controller.leader = b1
  some broker: leo > 2 and life = up
  not committed-survives
  all broker f: f in controller.isr implies f.leo >= controller.leader.hw

  P and Q, P or Q, not P, (P)   `not` binds tightest, then `and`, `or` and `implies`
  P implies Q                   Q holds, or P does not
  some broker: P                P holds for at least one broker. P extends to the end
                                or to a `)`, and a bare `hw` in it is that broker's
  all broker f: P               P holds for every broker f, whose fields are f.hw and so on
  all offset o: P               P holds for every offset o of any log or committed record
  count(broker f: P)            for how many brokers, or offsets, P holds
  A = B, A != B                 two values of one type; a {set} is unordered
  A < B, A <= B, A > B, A >= B  two numbers
  A in B                        B is a list or a {set}
  A + B, A - B, A * B           numbers; also min(A, B), max(A, B), if P then A else B
  old(A)                        A in the previous state; only an invariant can read that
  PROPERTY                      an id such as `committed-survives`: true where it holds

Values are numbers, b1 (the same as 1), true, false, none, {1, 2}, and names as in
`life = up`. Paths are those of a trace: b1.log[0].value, b1.log[b2.hw - 1], b1.log.len.
A path goes on through a broker that it names: b1.leader.hw, controller.isr[0].leo.
A broker's `role.` and the controller's `image.` may be left out of a path.
  b1.          hw, leo, log, life, epoch, id, leads (whether it believes it does),
               leader (the broker it follows, or itself), isr (as it knows it, if it leads)
  controller.  leader, epoch, isr, elr, min_isr, assignment (the replicas)
  committed[0] the value committed at offset 0; `check help find` lists every field
A missing value is `none`, which equals only `none` and is neither less nor greater than
anything. A broker that is down has no epoch, and its hw is 0.
";

/// Every field with which a path can begin, for `check help find`. A test compares it with the
/// types of a state.
pub const FIELDS: &str = "\
Every field (docs/trace.schema.json describes those of the brokers and the controller):
  b1.          broker_epoch, checks, cut_off, diverged, doubts_log_start, epoch, epoch_start,
               epochs, flushed, flushes_appends, flushing, followers, hw, hw_checkpoint, id, is,
               isr, known, late_report, leader, leader_epoch, leads, leo, life, log, log_start,
               min_isr, objection, partition_epoch, pending, proposed_at, role, snapshot,
               truncating, waiting
  controller.  assignment, brokers, dispute, elr, epoch, epoch_starts, had_unclean_election,
               history, image, isr, last_broker_epoch, last_known_elr, last_leader, leader,
               leader_epoch, min_isr, old, partition_epoch
  (no prefix)  acknowledged, choice, committed, deleted, dishonest, disks, epoch_shared, excused,
               exemptions, floors, held, latest, leader_hw_fell, lost, read, read_differs,
               refused_written, sequences, surviving, unclean, unclean_epoch
";

/// A parsed predicate. It displays as its source text.
#[derive(Clone, Debug)]
pub struct Predicate {
    text: String,
    term: Term,
}

impl Predicate {
    /// Parses a predicate. See [`HELP`] for the grammar.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Self::parse_among(text, Node::MAX)
    }

    /// Like [`Self::parse`], but rejects broker ids above `brokers`.
    pub fn parse_among(text: &str, brokers: Node) -> Result<Self, ParseError> {
        let term = condition(text, Vocabulary::State(brokers));
        Ok(Self { text: text.into(), term: term.map_err(|mistake| mistake.within(text))? })
    }

    /// Evaluates the predicate in a state of a trace, a replay or the model.
    pub fn holds<W: World>(&self, world: &W) -> bool {
        Source::step(world, world).is_true(&self.term)
    }

    /// What the predicate reads, as in [`Invariant::fields`].
    pub fn fields(&self) -> BTreeSet<String> {
        self.term.fields()
    }
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// How an expression spells the name or the text of a fact that a user's own replica shows.
pub fn as_word(text: &str) -> String {
    text.to_ascii_lowercase().replace([' ', '-'], "_")
}

/// Parses an expression about a cluster that is true or false.
fn condition(text: &str, vocabulary: Vocabulary<'_>) -> Result<Term, Mistake> {
    let lower = text.to_ascii_lowercase();
    let syntax = Syntax::parse(&lower, &resolve::is_name)?;
    Resolver::new(vocabulary).of_type(&syntax, &Type::Bool)
}

/// An expression of any type, such as `b1.hw`, whose value is shown for each state.
#[derive(Clone, Debug)]
pub struct Watch {
    text: String,
    term: Term,
}

impl Watch {
    /// Parses an expression; `b1` alone is the broker's whole state.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Self::parse_among(text, Node::MAX)
    }

    /// Like [`Self::parse`], but rejects broker ids above `brokers`.
    pub fn parse_among(text: &str, brokers: Node) -> Result<Self, ParseError> {
        let lower = text.to_ascii_lowercase();
        let syntax = Syntax::parse(&lower, &resolve::is_name);
        let mut resolver = Resolver::new(Vocabulary::State(brokers));
        let term = syntax.and_then(|syntax| resolver.watched(&syntax));
        Ok(Self { text: text.into(), term: term.map_err(|mistake| mistake.within(text))? })
    }

    pub fn value<W: World>(&self, world: &W) -> Value {
        Source::step(world, world).value(&self.term)
    }
}

impl fmt::Display for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests;
