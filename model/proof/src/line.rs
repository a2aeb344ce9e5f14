//! Translates a rule's expression, as `check list rules` prints it, into first-order logic. The
//! protocol step that uses the rule supplies its inputs (*facts*).
//!
//! An expression may be `none`, which logic lacks. So a translated `Value` pairs its terms with the
//! condition under which it is present.

use klog_lang::formula::Formula;
use klog_lang::{Arithmetic, Operator, Term as Syntax, Value as Literal};

use crate::term::{Op, Sort, Term};

/// A rule as `check list rules` prints it, or as a user has replaced it.
#[derive(Clone, Debug)]
pub struct Line {
    pub rule: &'static str,
    /// The names of the rule's inputs, in the order in which the formula indexes them.
    pub facts: Vec<&'static str>,
    pub gives: Gives,
    pub formula: Formula,
}

/// The type of a rule's result.
#[derive(Clone, Copy, Debug)]
pub enum Gives {
    Truth,
    /// A non-negative number, or a symbolic constant such as `active`.
    Number,
    /// A non-negative number, a pair of such numbers, or none.
    Optional,
    /// One of these error codes. The result `none` is passed to the step as 0.
    Error(&'static [i16]),
}

/// The symbolic constants of rules and steps. The proof represents each by its index.
const WORDS: &[&str] = &[
    "active",
    "fenced",
    "shutting-down",
    "nothing",
    "changed",
    "empty",
    "good",
    "diverging",
    "out-of-range",
    "refused",
    "append",
    "refuse",
    "append-and-refuse",
    "void",
    "unknown",
    "again",
    "accepted",
    "brokers",
    "tick",
];

/// Returns the number that stands for a symbolic constant.
pub(crate) fn word(word: &str) -> i32 {
    let position = WORDS.iter().position(|known| *known == word);
    position.unwrap_or_else(|| panic!("`{word}` is not among the proof's words")) as i32
}

/// An optional term or pair of terms.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    /// The condition under which the value is present. Otherwise it is `none`.
    pub is_some: Term,
    /// One term, or two for a pair. The literal `none` has no parts.
    pub parts: Vec<Term>,
}

impl From<Term> for Value {
    fn from(term: Term) -> Self {
        Self { is_some: Term::truth(true), parts: vec![term] }
    }
}

impl Value {
    /// Returns a part, whether or not the value is present. A missing part is 0.
    pub fn part(&self, index: usize) -> Term {
        self.parts.get(index).cloned().unwrap_or(Term::int(0))
    }

    /// Returns a part as a value that is present whenever this one is.
    pub fn optional_part(&self, index: usize) -> Self {
        Self { is_some: self.is_some.clone(), parts: vec![self.part(index)] }
    }

    /// Returns the first part if the value is present, and `default` otherwise.
    fn unwrap_or(&self, default: i64) -> Term {
        self.is_some.clone().if_else(self.part(0), Term::int(default))
    }

    fn is_true(&self) -> Term {
        match self.parts.first() {
            Some(condition) => self.is_some.clone().and(condition.clone()),
            None => Term::truth(false),
        }
    }

    /// The condition that the value is `none`, or contains no negative number.
    fn is_natural(&self) -> Term {
        let mut are_natural = Term::truth(true);
        for number in self.parts.iter().filter(|part| part.sort == Sort::Int) {
            are_natural = are_natural.and(Term::int(0).at_most(number.clone()));
        }
        self.is_some.clone().implies(are_natural)
    }

    /// The condition that both values are `none`, or that both are present and have equal parts.
    fn equals(&self, other: &Self) -> Term {
        let mut other_is_same = other.is_some.clone();
        for (own_part, other_part) in self.parts.iter().zip(&other.parts) {
            other_is_same = other_is_same.and(own_part.clone().equals(other_part.clone()));
        }
        self.is_some.clone().if_else(other_is_same, !other.is_some.clone())
    }
}

/// The maximum number of operators in a translated rule. Terms can grow quickly, because `min` and
/// `max` repeat their arguments.
const MAX_SIZE: usize = 20_000;

impl Line {
    /// Returns the rule's result for these inputs, and the condition under which that result is
    /// valid.
    pub(crate) fn apply(&self, facts: &[Value]) -> Result<(Value, Term), String> {
        let refuse = |why| format!("the proof cannot read this `{}`: {why}", self.rule);
        let value = translate(self.formula.term(), facts).map_err(refuse)?;

        // The result need only be non-negative if all inputs are.
        let facts_are_natural =
            facts.iter().map(Value::is_natural).fold(Term::truth(true), Term::and);
        let is_in_range = facts_are_natural.implies(value.is_natural());

        // Each arm gives the result and its condition of validity. A truth value or a number must
        // be present. An error code must be one of the rule's, or 0 for none.
        Ok(match self.gives {
            Gives::Truth => (value.is_true().into(), value.is_some),
            Gives::Number => (value.part(0).into(), value.is_some.and(is_in_range)),
            Gives::Optional => (value, is_in_range),
            Gives::Error(codes) => {
                let code = value.unwrap_or(0);
                let mut is_allowed = code.clone().equals(Term::int(0));
                for &allowed in codes {
                    is_allowed = is_allowed.or(code.clone().equals(Term::int(allowed.into())));
                }
                (code.into(), is_allowed)
            }
        })
    }
}

type Translated<T> = Result<T, &'static str>;

fn translate(syntax: &Syntax, facts: &[Value]) -> Translated<Value> {
    let value = match syntax {
        Syntax::Value(Literal::Bool(truth)) => Term::truth(*truth).into(),
        Syntax::Value(Literal::Number(number)) => Term::int(*number).into(),
        Syntax::Value(Literal::Word(text)) => Term::int(word(text).into()).into(),
        // The only other literal is `none`.
        Syntax::Value(_) => Value { is_some: Term::truth(false), parts: Vec::new() },
        Syntax::Fact(index) => facts[*index].clone(),
        Syntax::If(operands) => {
            let [test, yes, no] = &**operands;
            let test = translate(test, facts)?.is_true();
            if_else(&test, translate(yes, facts)?, translate(no, facts)?)
        }
        Syntax::Compare(operator, operands) => compare(*operator, operands, facts)?.into(),
        Syntax::Compute(arithmetic, operands) => {
            let [left, right] = &**operands;
            compute(*arithmetic, translate(left, facts)?, translate(right, facts)?)?
        }
        Syntax::Pair(operands) => {
            // A pair that contains `none` is invalid, just like a pair with a negative number.
            let [first, second] = &**operands;
            let first = translate(first, facts)?.unwrap_or(-1);
            let second = translate(second, facts)?.unwrap_or(-1);
            Value { is_some: Term::truth(true), parts: vec![first, second] }
        }
        Syntax::Set(_) => return Err("use a set only as in `x in {1, 2}`"),
        Syntax::OfCluster(_) => return Err("a rule reads only its facts"),
    };

    let total_size = size(&value.is_some) + value.parts.iter().map(size).sum::<usize>();
    if total_size > MAX_SIZE {
        return Err("it is too deeply nested; use fewer `min`, `max` and `if`");
    }
    Ok(value)
}

fn size(term: &Term) -> usize {
    1 + term.args.iter().map(size).sum::<usize>()
}

/// Applies an arithmetic operator. The result is `none` if either operand is.
fn compute(arithmetic: Arithmetic, left: Value, right: Value) -> Translated<Value> {
    let result = match arithmetic {
        Arithmetic::Add => Term::new(Op::Add, Sort::Int, [left.part(0), right.part(0)]),
        Arithmetic::Subtract => Term::new(Op::Subtract, Sort::Int, [left.part(0), right.part(0)]),
        Arithmetic::Multiply => return Err("write a product as a sum"),
        Arithmetic::Min => left.part(0).min(right.part(0)),
        Arithmetic::Max => left.part(0).max(right.part(0)),
    };
    Ok(Value { is_some: left.is_some.and(right.is_some), parts: vec![result] })
}

fn if_else(test: &Term, yes: Value, no: Value) -> Value {
    let parts = if yes.parts.is_empty() || no.parts.is_empty() {
        // One branch is the literal `none`, so only the parts of the other can matter.
        [yes.parts, no.parts].concat()
    } else {
        let branches = yes.parts.into_iter().zip(no.parts);
        branches.map(|(yes, no)| test.clone().if_else(yes, no)).collect()
    };
    Value { is_some: test.clone().if_else(yes.is_some, no.is_some), parts }
}

/// Translates an operand of a comparison, which must not be a pair.
fn operand(syntax: &Syntax, facts: &[Value]) -> Translated<Value> {
    let value = translate(syntax, facts)?;
    if value.parts.len() < 2 { Ok(value) } else { Err("compare numbers instead of pairs") }
}

fn compare(operator: Operator, [left, right]: &[Syntax; 2], facts: &[Value]) -> Translated<Term> {
    let left = operand(left, facts)?;
    if let (Operator::In, Syntax::Set(members)) = (operator, right) {
        let mut is_member = Term::truth(false);
        for member in members {
            is_member = is_member.or(left.equals(&operand(member, facts)?));
        }
        return Ok(is_member);
    }

    let right = operand(right, facts)?;
    let is_ordered = match operator {
        Operator::Eq => return Ok(left.equals(&right)),
        Operator::Ne => return Ok(!left.equals(&right)),
        Operator::In => return Err("write a set after `in`"),
        Operator::Lt => !right.part(0).at_most(left.part(0)),
        Operator::Le => left.part(0).at_most(right.part(0)),
        Operator::Gt => !left.part(0).at_most(right.part(0)),
        Operator::Ge => right.part(0).at_most(left.part(0)),
    };

    // `none` is neither less nor greater than anything.
    Ok(left.is_some.and(right.is_some).and(is_ordered))
}
