//! Enumerates the *branches* of expressions: the ways in which their comparisons can come out.
//!
//! Each fact is an integer variable, so a branch is a list of linear inequalities. An evaluation
//! follows one branch, and notes them. Negating one and solving for the facts leads to another
//! branch (concolic execution, Godefroid et al. 2005).

use std::ops::ControlFlow;

use klog_lang::{Arithmetic, Operator, Term, Value};
use klog_search::walks::linear::{Sum, Unsolved, solve};

use super::facts::{Definition, Gives};
use super::forms::Form;
use super::laws;

/// The most branches that one exploration follows.
const MAX_BRANCHES: usize = 2_000;

/// Arithmetic on larger numbers than this could saturate.
const MAX_EXACT: u64 = 1 << 30;

/// A fact as an integer. False and true are 0 and 1, a word is its position among the possible
/// ones, and none is just below the lowest value.
pub struct Variable {
    /// The index by which a formula reads the fact.
    pub index: usize,
    pub name: &'static str,
    gives: Gives,
    lowest: i64,
    may_be_none: bool,
}

impl Variable {
    pub fn of(form: &Form, index: usize, &(name, gives, _): &Definition) -> Self {
        let may_be_none = laws::may_be_none(form, name, gives);
        Self { index, name, gives, lowest: laws::lowest(form, name), may_be_none }
    }

    pub fn encode(&self, value: &Value) -> i64 {
        match (value, self.gives) {
            (Value::Bool(is_true), _) => (*is_true).into(),
            (Value::Number(number), _) => *number,
            (Value::Word(word), Gives::Word(words)) => {
                words.iter().take_while(|known| *known != word).count() as i64
            }
            _ => self.lowest - 1,
        }
    }

    pub fn decode(&self, number: i64) -> Value {
        match self.gives {
            _ if number < self.lowest => Value::None,
            Gives::Truth => Value::Bool(number == 1),
            Gives::Word(words) => Value::Word(words[number as usize].into()),
            _ => Value::Number(number),
        }
    }

    /// The least and, if there is one, the greatest integer that stands for a value.
    pub fn range(&self) -> (i64, Option<i64>) {
        let greatest = match self.gives {
            Gives::Word(words) => Some(words.len() as i64 - 1),
            Gives::Truth => Some(1),
            _ if self.name == "acks" => Some(1),
            _ => None,
        };
        (self.lowest - i64::from(self.may_be_none), greatest)
    }
}

/// The value of an expression for all facts of one branch.
#[derive(Clone)]
pub enum Symbolic {
    /// None, a truth value or a word.
    Plain(Value),
    Number(Sum),
    List(Vec<Symbolic>),
    Set(Vec<Symbolic>),
}

/// One evaluation, with the inequalities that it has relied on.
pub struct Branch<'a> {
    variables: &'a [Variable],
    /// Some of the smallest facts that take this branch.
    pub values: Vec<i64>,
    /// Those that were given or solved for, and then the others that it has relied on.
    pub inequalities: Vec<Sum>,
    /// Each one that it has relied on, in that order.
    pub decisions: Vec<Sum>,
    /// False if other facts that satisfy the inequalities might take another branch.
    is_exact: bool,
}

/// Lets `visit` evaluate expressions once for each of their branches within the `given`
/// inequalities, until it breaks. Returns false if some branch may have been missed.
pub fn explore(
    variables: &[Variable],
    given: &[Sum],
    visit: &mut dyn FnMut(&mut Branch<'_>) -> ControlFlow<()>,
) -> bool {
    let ranges = ranges(variables);
    let mut is_complete = true;
    let mut pending = vec![given.to_vec()];

    for _ in 0..MAX_BRANCHES {
        let Some(inequalities) = pending.pop() else { return is_complete };
        let values = match solve(&[&ranges[..], &inequalities].concat(), variables.len()) {
            Ok(values) => values,
            Err(reason) => {
                is_complete &= reason == Unsolved::Impossible;
                continue;
            }
        };

        let known = inequalities.len();
        let decisions = Vec::new();
        let mut branch = Branch { variables, values, inequalities, decisions, is_exact: true };
        if visit(&mut branch).is_break() {
            return is_complete;
        }
        is_complete &= branch.is_exact;

        for (index, inequality) in branch.inequalities.iter().enumerate().skip(known) {
            pending.push([&branch.inequalities[..index], &[inequality.negated()]].concat());
        }
    }
    false
}

fn ranges(variables: &[Variable]) -> Vec<Sum> {
    let constant = |number| Sum::constant(number, variables.len());
    let mut inequalities = Vec::new();
    for (position, variable) in variables.iter().enumerate() {
        let value = Sum::variable(position, variables.len());
        let (least, greatest) = variable.range();
        inequalities.push(constant(least).minus(&value));
        inequalities.extend(greatest.map(|greatest| value.minus(&constant(greatest))));
    }
    inequalities
}

impl Branch<'_> {
    pub fn is_true(&mut self, term: &Term) -> bool {
        matches!(self.value(term), Symbolic::Plain(Value::Bool(true)))
    }

    /// Evaluates a term of a rule, as [`Formula::value`](super::Formula::value) does.
    pub fn value(&mut self, term: &Term) -> Symbolic {
        match term {
            Term::Value(Value::Number(number)) => Symbolic::Number(self.constant(*number)),
            Term::Value(value) => Symbolic::Plain(value.clone()),
            Term::Fact(index) => self.fact(*index),
            Term::If(terms) => {
                let [condition, then, otherwise] = &**terms;
                let chosen = if self.is_true(condition) { then } else { otherwise };
                self.value(chosen)
            }
            Term::Compare(operator, terms) => {
                let [left, right] = terms.each_ref().map(|term| self.value(term));
                Symbolic::Plain(Value::Bool(self.holds(*operator, &left, &right)))
            }
            Term::Compute(function, terms) => match terms.each_ref().map(|term| self.value(term)) {
                [Symbolic::Number(left), Symbolic::Number(right)] => {
                    Symbolic::Number(self.compute(*function, left, right))
                }
                _ => Symbolic::Plain(Value::None),
            },
            Term::Pair(terms) => Symbolic::List(self.values_of(&**terms)),
            Term::Set(terms) => Symbolic::Set(self.values_of(terms)),
            Term::OfCluster(_) => unreachable!("a rule cannot read a cluster"),
        }
    }

    pub fn are_equal(&mut self, left: &Symbolic, right: &Symbolic) -> bool {
        use Symbolic::{List, Number, Plain, Set};
        match (left, right) {
            (Plain(left), Plain(right)) => left == right,
            (Number(left), Number(right)) => {
                self.is_at_most(left, right) && self.is_at_most(right, left)
            }
            (List(left), List(right)) => {
                let mut pairs = left.iter().zip(right);
                left.len() == right.len() && pairs.all(|(left, right)| self.are_equal(left, right))
            }
            (Set(one) | List(one), Set(other) | List(other)) => {
                one.iter().all(|member| self.contains(other, member))
                    && other.iter().all(|member| self.contains(one, member))
            }
            _ => false,
        }
    }

    pub fn constant(&self, number: i64) -> Sum {
        Sum::constant(number, self.variables.len())
    }

    fn values_of(&mut self, terms: &[Term]) -> Vec<Symbolic> {
        terms.iter().map(|term| self.value(term)).collect()
    }

    fn fact(&mut self, index: usize) -> Symbolic {
        let variables = self.variables;
        let position = variables.iter().position(|variable| variable.index == index);
        let position = position.expect("each fact that is read has a variable");
        let variable = &variables[position];
        let sum = Sum::variable(position, variables.len());

        if variable.may_be_none && !self.is_at_most(&self.constant(variable.lowest), &sum) {
            return Symbolic::Plain(Value::None);
        }
        let (_, greatest) = variable.range();
        let (Gives::Truth | Gives::Word(_), Some(greatest)) = (variable.gives, greatest) else {
            return Symbolic::Number(sum);
        };
        // Each truth value and each word has a branch of its own.
        let number = (0..greatest).find(|number| self.is_at_most(&sum, &self.constant(*number)));
        Symbolic::Plain(variable.decode(number.unwrap_or(greatest)))
    }

    fn holds(&mut self, operator: Operator, left: &Symbolic, right: &Symbolic) -> bool {
        use Symbolic::{List, Number, Set};
        match (operator, left, right) {
            (Operator::Eq, ..) => self.are_equal(left, right),
            (Operator::Ne, ..) => !self.are_equal(left, right),
            (Operator::In, _, List(members) | Set(members)) => self.contains(members, left),
            (Operator::Le, Number(left), Number(right)) => self.is_at_most(left, right),
            (Operator::Gt, Number(left), Number(right)) => !self.is_at_most(left, right),
            (Operator::Ge, Number(left), Number(right)) => self.is_at_most(right, left),
            (Operator::Lt, Number(left), Number(right)) => !self.is_at_most(right, left),
            _ => false,
        }
    }

    fn contains(&mut self, members: &[Symbolic], wanted: &Symbolic) -> bool {
        members.iter().any(|member| self.are_equal(member, wanted))
    }

    fn compute(&mut self, function: Arithmetic, left: Sum, right: Sum) -> Sum {
        let result = match function {
            Arithmetic::Add => left.plus(&right),
            Arithmetic::Subtract => left.minus(&right),
            Arithmetic::Min if self.is_at_most(&left, &right) => left,
            Arithmetic::Max if self.is_at_most(&right, &left) => left,
            Arithmetic::Min | Arithmetic::Max => right,
            Arithmetic::Multiply => match (left.as_constant(), right.as_constant()) {
                (Some(factor), _) => right.times(factor),
                (_, Some(factor)) => left.times(factor),
                // A product of two facts is not linear, so go on with one value of the first.
                (None, None) => {
                    self.is_exact = false;
                    right.times(left.at(&self.values))
                }
            },
        };
        self.is_exact &= result.magnitude() <= MAX_EXACT;
        result
    }

    fn is_at_most(&mut self, left: &Sum, right: &Sum) -> bool {
        let excess = left.minus(right);
        let holds = excess.at(&self.values) <= 0;

        let inequality = if holds { excess } else { excess.negated() };
        if inequality.as_constant().is_none() {
            for known in [&mut self.inequalities, &mut self.decisions] {
                if !known.contains(&inequality) {
                    known.push(inequality.clone());
                }
            }
        }
        holds
    }
}
