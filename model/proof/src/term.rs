//! Terms of many-sorted first-order logic with integers.

use std::collections::BTreeSet;
use std::ops::Not;

/// A type, such as the brokers or the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sort {
    Bool,
    Int,
    Node,
    Log,
    Epoch,
    Version,
    Fetch,
    Response,
    Proposal,
}

impl Sort {
    /// The sorts that a variable can have. Each is paired with the letters that can begin the name
    /// of a variable of that sort.
    pub const QUANTIFIED: [(Self, &str); 7] = [
        (Self::Node, "mn"),
        (Self::Log, "xyz"),
        (Self::Epoch, "de"),
        (Self::Version, "vw"),
        (Self::Fetch, "f"),
        (Self::Response, "r"),
        (Self::Proposal, "p"),
    ];

    /// Whether this is the sort of a message. Those sorts are declared last.
    pub fn is_message(self) -> bool {
        self >= Self::Fetch
    }
}

/// The position of a symbol in its specification.
pub type SymbolId = usize;

/// A variable, identified by the number of variables bound outside it (its de Bruijn level).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variable {
    pub level: usize,
    pub sort: Sort,
}

/// The variables `E` and `X`, which are free in the invariant. A clause is proved for arbitrary `E`
/// and `X`, assuming the invariant for the same two values. An existential quantifier over brokers
/// therefore depends on no bound variable, which keeps the query decidable.
pub const FREE: [Variable; 2] =
    [Variable { level: 0, sort: Sort::Epoch }, Variable { level: 1, sort: Sort::Log }];

/// The values of the two literals of sort `Bool`.
const FALSE: i64 = 0;
const TRUE: i64 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// A number, or 0 and 1 for false and true.
    Literal(i64),
    Variable(Variable),
    Apply(SymbolId),
    /// Converts an epoch or a version to an integer.
    Number,
    Not,
    And,
    If,
    Equal,
    AtMost,
    Add,
    Subtract,
    All(Variable),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    pub op: Op,
    pub sort: Sort,
    pub args: Vec<Term>,
}

impl Term {
    pub fn new(op: Op, sort: Sort, args: impl Into<Vec<Self>>) -> Self {
        Self { op, sort, args: args.into() }
    }

    pub fn truth(value: bool) -> Self {
        Self::new(Op::Literal(value.into()), Sort::Bool, [])
    }

    pub fn int(value: i64) -> Self {
        Self::new(Op::Literal(value), Sort::Int, [])
    }

    pub fn variable(variable: Variable) -> Self {
        Self::new(Op::Variable(variable), variable.sort, [])
    }

    /// Returns the value of a literal, or `None` for any other term.
    pub fn literal(&self) -> Option<i64> {
        if let Op::Literal(value) = self.op { Some(value) } else { None }
    }

    /// Converts an epoch or a version to its number. Returns any other term unchanged.
    pub fn number(self) -> Self {
        let is_ordered = matches!(self.sort, Sort::Epoch | Sort::Version);
        if is_ordered { Self::new(Op::Number, Sort::Int, [self]) } else { self }
    }

    /// Builds a conjunction. Literals are simplified away, and nested conjunctions are flattened.
    pub fn and(self, other: Self) -> Self {
        match (self.literal(), other.literal()) {
            (Some(FALSE), _) | (_, Some(TRUE)) => self,
            (Some(_), _) | (_, Some(_)) => other,
            _ => Self::new(Op::And, Sort::Bool, [self.conjuncts(), other.conjuncts()].concat()),
        }
    }

    fn conjuncts(self) -> Vec<Self> {
        if self.op == Op::And { self.args } else { vec![self] }
    }

    pub fn or(self, other: Self) -> Self {
        !(!self).and(!other)
    }

    pub fn implies(self, other: Self) -> Self {
        (!self).or(other)
    }

    /// Builds `if self then yes else no`, or a simpler term with the same value.
    pub fn if_else(self, yes: Self, no: Self) -> Self {
        match self.literal() {
            Some(FALSE) => return no,
            Some(_) => return yes,
            None if yes == no => return yes,
            None => {}
        }

        match (yes.sort, yes.literal(), no.literal()) {
            (Sort::Bool, Some(TRUE), _) => self.or(no),
            (Sort::Bool, Some(_), _) => (!self).and(no),
            (Sort::Bool, _, Some(FALSE)) => self.and(yes),
            (Sort::Bool, _, Some(_)) => self.implies(yes),
            _ => Self::new(Op::If, yes.sort, [self, yes, no]),
        }
    }

    pub fn equals(self, other: Self) -> Self {
        match (self.op, other.literal()) {
            (Op::Literal(left), Some(right)) => Self::truth(left == right),
            // Push the comparison into both branches. For symbolic constants and error codes the
            // branches are literals, so the result simplifies to the conditions alone.
            (Op::If, Some(_)) => {
                let [test, yes, no] = <[Self; 3]>::try_from(self.args).expect("three parts");
                test.if_else(yes.equals(other.clone()), no.equals(other))
            }
            _ => Self::new(Op::Equal, Sort::Bool, [self, other]),
        }
    }

    pub fn at_most(self, other: Self) -> Self {
        match self.literal().zip(other.literal()) {
            Some((left, right)) => Self::truth(left <= right),
            None => Self::new(Op::AtMost, Sort::Bool, [self.number(), other.number()]),
        }
    }

    pub fn min(self, other: Self) -> Self {
        self.clone().at_most(other.clone()).if_else(self, other)
    }

    pub fn max(self, other: Self) -> Self {
        self.clone().at_most(other.clone()).if_else(other, self)
    }

    /// Quantifies over those of the variables that occur in the term. The first is the outermost.
    pub fn for_all(self, variables: &[Variable]) -> Self {
        let mut body = self;
        for &variable in variables.iter().rev() {
            if body.contains(&|op| op == Op::Variable(variable)) {
                body = Self::new(Op::All(variable), Sort::Bool, [body]);
            }
        }
        body
    }

    /// Whether the term or one of its subterms has a wanted operator.
    pub fn contains(&self, wanted: &dyn Fn(Op) -> bool) -> bool {
        wanted(self.op) || self.args.iter().any(|arg| arg.contains(wanted))
    }

    pub fn has_quantifier(&self) -> bool {
        self.contains(&|op| matches!(op, Op::All(_)))
    }

    /// Adds every symbol that the term applies to `found`.
    pub fn add_symbols(&self, found: &mut BTreeSet<SymbolId>) {
        if let Op::Apply(symbol) = self.op {
            found.insert(symbol);
        }
        for arg in &self.args {
            arg.add_symbols(found);
        }
    }
}

impl Not for Term {
    type Output = Self;

    fn not(mut self) -> Self {
        match self.op {
            Op::Literal(value) => Self::truth(value == FALSE),
            Op::Not => self.args.remove(0),
            _ => Self::new(Op::Not, Sort::Bool, [self]),
        }
    }
}
