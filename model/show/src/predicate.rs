//! A small language of state predicates: `b1.hw < b2.hw and controller.leader = b1`.
//!
//! ```
//! let behind = klog_show::predicate::Predicate::parse("some broker: hw < leo and life = up");
//! assert!(behind.is_ok());
//! ```
//!
//! [`HELP`] has the grammar. Paths are checked against the trace's types at parse time, so a typo
//! is a [`ParseError`] and never a silent `false`.
//!
//! Evaluation cannot fail. Whatever a state lacks (the epoch of a broker that is down, a record
//! past the log end) is `none`, which equals only `none`. Any `<`, `<=`,
//! `>` or `>=` with it is false, and nothing is `in` it.

pub mod formula;
mod lookup;
mod parse;
mod path;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::{fmt, slice};

use klog_trace::World;
use klog_trace::action::Node;
use klog_trace::property::Property;

use parse::Parser;
pub use parse::{ParseError, any_of, suggestions};
use path::Path;
pub use path::Type;

/// The grammar, for `--help`.
pub const HELP: &str = "\
A predicate compares fields of a state, and is true or false in that state:
  b1.hw < b2.hw and controller.leader = b1
  some broker: leo > 2 and life = up
  not committed-survives
  controller.isr = {1, 2} or b2 in controller.isr

  P and Q, P or Q, not P, (P)   `not` binds tightest, then `and`, then `or`
  some broker: P                P holds for at least one broker. P extends to the end
                                or to a `)`, and a bare `hw` in it is that broker's
  all broker: P                 P holds for every broker
  A = B, A != B                 two values of one type; a {set} is unordered
  A < B, A <= B, A > B, A >= B  two numbers
  A in B                        B is a list or a {set}
  PROPERTY                      an id such as `committed-survives`: true where it holds

Values are numbers, b1 (the same as 1), true, false, none, {1, 2}, and names as in
`life = up`. Paths are those of a trace: b1.log[0].value, b1.log.len, b1.waiting.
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
    expr: Expr,
}

impl Predicate {
    /// Parses a predicate. See [`HELP`] for the grammar.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Self::parse_among(text, Node::MAX)
    }

    /// Like [`Self::parse`], but rejects broker ids above `brokers`.
    pub fn parse_among(text: &str, brokers: Node) -> Result<Self, ParseError> {
        let expr = Parser::new(text, &text.to_ascii_lowercase(), brokers)?.expr()?;
        Ok(Self { text: text.into(), expr })
    }

    /// Evaluates the predicate in a state of a trace, a replay or the model.
    pub fn holds<W: World>(&self, world: &W) -> bool {
        self.expr.holds(world, None)
    }

    /// Whether the predicate reads this field of some broker, alone or as a part of its state.
    pub fn reads_of_broker(&self, field: &str) -> bool {
        self.expr.any(&|expr| expr.paths().any(|path| path.covers_broker_field(field)))
    }
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A watch expression: a field path, such as `b1.hw`, whose value is shown for each state.
#[derive(Clone, Debug)]
pub struct Watch {
    text: String,
    path: Path,
}

impl Watch {
    /// Parses a path such as `b1.hw`; `b1` alone is the broker's whole state.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Self::parse_among(text, Node::MAX)
    }

    /// Like [`Self::parse`], but rejects broker ids above `brokers`.
    pub fn parse_among(text: &str, brokers: Node) -> Result<Self, ParseError> {
        let path = Parser::new(text, &text.to_ascii_lowercase(), brokers)?.path()?;
        Ok(Self { text: text.into(), path })
    }

    pub fn value<W: World>(&self, world: &W) -> Value {
        self.path.value(world, None)
    }
}

impl fmt::Display for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The syntax tree of a predicate.
#[derive(Clone, Debug)]
enum Expr {
    Or(Vec<Expr>),
    And(Vec<Expr>),
    Not(Box<Expr>),
    /// `some broker: ...`
    Exists(Box<Expr>),
    /// `all broker: ...`
    ForAll(Box<Expr>),
    Holds(Property),
    /// A boolean operand on its own.
    True(Box<Operand>),
    /// Operands are boxed to keep the stack frames of the recursive parser small.
    Compare(Box<Operand>, Operator, Box<Operand>),
}

#[derive(Clone, Debug)]
enum Operand {
    Value(Value),
    Path(Path),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    In,
}

impl Expr {
    /// Evaluates the expression. `bound_broker` is the broker bound by the innermost quantifier.
    fn holds<W: World>(&self, world: &W, bound_broker: Option<Node>) -> bool {
        let mut brokers = world.nodes();
        match self {
            Self::Or(exprs) => exprs.iter().any(|expr| expr.holds(world, bound_broker)),
            Self::And(exprs) => exprs.iter().all(|expr| expr.holds(world, bound_broker)),
            Self::Not(expr) => !expr.holds(world, bound_broker),
            Self::Exists(expr) => brokers.any(|id| expr.holds(world, Some(id))),
            Self::ForAll(expr) => brokers.all(|id| expr.holds(world, Some(id))),
            // `check` returns the reason for a violation, if there is one.
            Self::Holds(property) => property.check(world).is_none(),
            Self::True(operand) => *operand.value(world, bound_broker) == Value::Bool(true),
            Self::Compare(left, operator, right) => {
                operator.holds(&left.value(world, bound_broker), &right.value(world, bound_broker))
            }
        }
    }
}

impl Expr {
    /// The expressions that this one is directly made of.
    fn parts(&self) -> &[Self] {
        match self {
            Self::Or(exprs) | Self::And(exprs) => exprs,
            Self::Not(expr) | Self::Exists(expr) | Self::ForAll(expr) => slice::from_ref(expr),
            Self::Holds(_) | Self::True(_) | Self::Compare(..) => &[],
        }
    }

    /// The paths that this expression reads itself, and not through its parts.
    fn paths(&self) -> impl Iterator<Item = &Path> {
        let operands = match self {
            Self::True(operand) => [Some(operand), None],
            Self::Compare(left, _, right) => [Some(left), Some(right)],
            _ => [None, None],
        };
        operands.into_iter().flatten().filter_map(|operand| match &**operand {
            Operand::Path(path) => Some(path),
            Operand::Value(_) => None,
        })
    }

    /// Whether this expression, or any within it, passes the test.
    fn any(&self, test: &dyn Fn(&Self) -> bool) -> bool {
        test(self) || self.parts().iter().any(|part| part.any(test))
    }

    fn is_quantifier(&self) -> bool {
        matches!(self, Self::Exists(_) | Self::ForAll(_))
    }

    /// Whether the expression reads the broker that the quantifier around it binds.
    fn reads_bound_broker(&self) -> bool {
        let is_read_by_part = || self.parts().iter().any(Self::reads_bound_broker);
        self.paths().any(Path::is_of_bound_broker) || !self.is_quantifier() && is_read_by_part()
    }
}

impl Operand {
    fn value<W: World>(&self, world: &W, bound_broker: Option<Node>) -> Cow<'_, Value> {
        match self {
            Self::Value(value) => Cow::Borrowed(value),
            Self::Path(path) => Cow::Owned(path.value(world, bound_broker)),
        }
    }
}

impl Operator {
    fn holds(self, left: &Value, right: &Value) -> bool {
        let order = || left.order(right);
        match self {
            Self::Eq => left.equals(right),
            Self::Ne => !left.equals(right),
            Self::Lt => order().is_some_and(Ordering::is_lt),
            Self::Le => order().is_some_and(Ordering::is_le),
            Self::Gt => order().is_some_and(Ordering::is_gt),
            Self::Ge => order().is_some_and(Ordering::is_ge),
            Self::In => right.contains(left),
        }
    }
}

/// The value of a path or a literal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// Absent in this state.
    None,
    Bool(bool),
    /// A broker is represented by its id.
    Number(i64),
    /// An enum variant, such as `power-lost`.
    Word(Cow<'static, str>),
    List(Vec<Value>),
    /// A set literal.
    Set(Vec<Value>),
    Fields(Vec<(&'static str, Value)>),
}

impl Value {
    /// Equality; a list compared with a set is treated as a set.
    pub fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Set(one), Self::Set(other) | Self::List(other))
            | (Self::List(one), Self::Set(other)) => {
                one.iter().all(|value| other.contains(value))
                    && other.iter().all(|value| one.contains(value))
            }
            _ => self == other,
        }
    }

    pub fn contains(&self, member: &Self) -> bool {
        matches!(self, Self::List(all) | Self::Set(all) if all.contains(member))
    }

    /// Compares two numbers. Other values have no order.
    pub fn order(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Number(one), Self::Number(other)) => Some(one.cmp(other)),
            _ => None,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |all: &[Self]| {
            let words: Vec<String> = all.iter().map(ToString::to_string).collect();
            words.join(", ")
        };
        match self {
            Self::None => write!(f, "none"),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Word(word) => write!(f, "{word}"),
            Self::List(all) => write!(f, "[{}]", joined(all)),
            Self::Set(all) => write!(f, "{{{}}}", joined(all)),
            Self::Fields(all) => {
                let fields = all.iter().map(|(name, value)| format!("{name}: {value}"));
                write!(f, "{{{}}}", fields.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests;
