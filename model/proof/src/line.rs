//! Translates a rule's expression, as `check list rules` prints it, into first-order logic. The
//! protocol step that uses the rule supplies its inputs (*facts*).

use klog_show::predicate::formula::{Arithmetic, Formula, Term as Syntax};
use klog_show::predicate::{Operator, Value as Literal};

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

pub(crate) fn word(word: &str) -> i32 {
    let position = WORDS.iter().position(|it| *it == word);
    position.unwrap_or_else(|| panic!("`{word}` is not among the proof's words")) as i32
}

/// An optional term or pair of terms. The value is present if `given` holds, and `none` otherwise.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub given: Term,
    /// One term, or two for a pair. The literal `none` has no parts.
    pub parts: Vec<Term>,
}

impl From<Term> for Value {
    fn from(term: Term) -> Self {
        Self { given: Term::truth(true), parts: vec![term] }
    }
}

impl Value {
    pub fn part(&self, at: usize) -> Term {
        self.parts.get(at).cloned().unwrap_or(Term::int(0))
    }

    fn is_true(&self) -> Term {
        self.parts.first().map_or(Term::truth(false), |it| self.given.clone().and(it.clone()))
    }

    fn is_natural(&self) -> Term {
        let numbers = self.parts.iter().filter(|it| it.sort == Sort::Int);
        let natural = numbers.map(|it| Term::int(0).at_most(it.clone()));
        self.given.clone().implies(natural.fold(Term::truth(true), Term::and))
    }

    fn equals(&self, other: &Self) -> Term {
        let same = self.parts.iter().zip(&other.parts).map(|(a, b)| a.clone().equals(b.clone()));
        let both = same.fold(other.given.clone(), Term::and);
        self.given.clone().choose(both, !other.given.clone())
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
        let natural = facts.iter().map(Value::is_natural).fold(Term::truth(true), Term::and);
        let in_range = natural.implies(value.is_natural());
        Ok(match self.gives {
            Gives::Truth => (value.is_true().into(), value.given),
            Gives::Number => (value.part(0).into(), value.given.and(in_range)),
            Gives::Optional => (value, in_range),
            Gives::Error(codes) => {
                let code = value.given.clone().choose(value.part(0), Term::int(0));
                let is = |it: &i16| code.clone().equals(Term::int((*it).into()));
                let is_known = codes.iter().map(is).fold(is(&0), Term::or);
                (code.into(), is_known)
            }
        })
    }
}

type Translated<T> = Result<T, &'static str>;

fn translate(syntax: &Syntax, facts: &[Value]) -> Translated<Value> {
    let of = |it| translate(it, facts);
    let value = match syntax {
        Syntax::Value(Literal::Bool(it)) => Term::truth(*it).into(),
        Syntax::Value(Literal::Number(it)) => Term::int(*it).into(),
        Syntax::Value(Literal::Word(it)) => Term::int(word(it).into()).into(),
        Syntax::Value(_) => Value { given: Term::truth(false), parts: Vec::new() },
        Syntax::Fact(at) => facts[*at].clone(),
        Syntax::If(it) => choose(&of(&it[0])?.is_true(), of(&it[1])?, of(&it[2])?),
        Syntax::Compare(operator, it) => compare(*operator, it, facts)?.into(),
        Syntax::Compute(arithmetic, it) => {
            let (left, right) = (of(&it[0])?, of(&it[1])?);
            let (a, b) = (left.part(0), right.part(0));
            let result = match arithmetic {
                Arithmetic::Add => Term::new(Op::Add, Sort::Int, [a, b]),
                Arithmetic::Subtract => Term::new(Op::Subtract, Sort::Int, [a, b]),
                Arithmetic::Min => a.least(b),
                Arithmetic::Max => a.most(b),
            };
            Value { given: left.given.and(right.given), parts: vec![result] }
        }
        // A pair that contains `none` is invalid, just like a pair with a negative number.
        Syntax::Pair(it) => {
            let part = |it: Value| it.given.clone().choose(it.part(0), Term::int(-1));
            Value { given: Term::truth(true), parts: vec![part(of(&it[0])?), part(of(&it[1])?)] }
        }
        Syntax::Set(_) => return Err("use a set only as in `x in {1, 2}`"),
    };
    if value.parts.iter().chain([&value.given]).map(size).sum::<usize>() > MAX_SIZE {
        return Err("it is too deeply nested; use fewer `min`, `max` and `if`");
    }
    Ok(value)
}

fn size(term: &Term) -> usize {
    1 + term.args.iter().map(size).sum::<usize>()
}

fn choose(test: &Term, yes: Value, no: Value) -> Value {
    let parts = if yes.parts.is_empty() || no.parts.is_empty() {
        [yes.parts, no.parts].concat()
    } else {
        yes.parts.into_iter().zip(no.parts).map(|(a, b)| test.clone().choose(a, b)).collect()
    };
    Value { given: test.clone().choose(yes.given, no.given), parts }
}

fn compare(operator: Operator, [left, right]: &[Syntax; 2], facts: &[Value]) -> Translated<Term> {
    let single = |it| match translate(it, facts)? {
        value if value.parts.len() < 2 => Ok(value),
        _ => Err("compare numbers instead of pairs"),
    };
    let left = single(left)?;
    if let (Operator::In, Syntax::Set(all)) = (operator, right) {
        let add = |found: Term, it| Ok(found.or(left.equals(&single(it)?)));
        return all.iter().try_fold(Term::truth(false), add);
    }
    let right = single(right)?;
    let (a, b) = (left.part(0), right.part(0));
    let ordered = match operator {
        Operator::Eq => return Ok(left.equals(&right)),
        Operator::Ne => return Ok(!left.equals(&right)),
        Operator::In => return Err("write a set after `in`"),
        Operator::Lt => !b.at_most(a),
        Operator::Le => a.at_most(b),
        Operator::Gt => !a.at_most(b),
        Operator::Ge => b.at_most(a),
    };
    Ok(left.given.and(right.given).and(ordered))
}
