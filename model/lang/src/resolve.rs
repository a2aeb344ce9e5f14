//! Turns a syntax tree into a term: resolves its names, and checks its types.

mod cluster;

use klog_trace::action::Node;
use klog_trace::usage::spelled;

use super::error::{Mistake, any_of, suggestions};
use super::formula::Scope;
use super::parse::{Connective, Form, Syntax};
use super::path::{Name, Segment, broker};
use super::term::{ClusterTerm, Term};
use super::{Operator, Type, Value};
use cluster::Variable;
pub use cluster::is_name;

const TRUE: Term = Term::Value(Value::Bool(true));
const FALSE: Term = Term::Value(Value::Bool(false));

/// What an expression can name.
#[derive(Clone, Copy)]
pub enum Vocabulary<'a> {
    /// The facts of a rule.
    Rule(&'a Scope<'a>),
    /// The fields of a cluster with this many brokers.
    State(Node),
    /// The same, and `old`.
    Step(Node),
    /// The same, and the `facts` of a user's own replica.
    Own(Node),
}

type Resolved = Result<(Term, Type), Mistake>;

pub struct Resolver<'a> {
    vocabulary: Vocabulary<'a>,
    /// The variables of the quantifiers around the current place, the outermost first.
    variables: Vec<Variable>,
    is_within_old: bool,
}

impl<'a> Resolver<'a> {
    pub fn new(vocabulary: Vocabulary<'a>) -> Self {
        Self { vocabulary, variables: Vec::new(), is_within_old: false }
    }

    /// Returns the term if it has the expected type, and a type error otherwise.
    pub fn of_type(&mut self, syntax: &Syntax<'_>, expected: &Type) -> Result<Term, Mistake> {
        let (term, ty) = self.resolve(syntax, &[])?;
        check_type(syntax.at, &ty, expected)?;
        Ok(term)
    }

    /// `variants` are the words that the other side of a comparison can have as its value.
    fn resolve(&mut self, syntax: &Syntax<'_>, variants: &[String]) -> Resolved {
        match &syntax.form {
            Form::Number(number) => Ok((Term::Value(Value::Number(*number)), Type::Number)),
            Form::Path(segments, indices) => match syntax.word() {
                Some(word) => self.word(segments, word, variants),
                None => self.path(segments, indices),
            },
            Form::Set(members) => self.set(members, variants),
            Form::Pair(parts) => {
                Ok((Term::Pair(self.numbers(parts)?), Type::List(Type::Number.into())))
            }
            Form::Not(inner) => self.negation(inner),
            Form::Connect(connective, parts) => self.connection(*connective, parts),
            Form::If(parts) => self.conditional(parts, variants),
            Form::Compare(operator, parts) => self.comparison(*operator, parts),
            Form::Compute(function, parts) => {
                Ok((Term::Compute(*function, self.numbers(parts)?), Type::Number))
            }
            Form::Quantified(binder, body) => self.quantified(*binder, body),
            Form::Old(inner) => self.old(syntax.at, inner),
        }
    }

    fn numbers(&mut self, [left, right]: &[Syntax<'_>; 2]) -> Result<Box<[Term; 2]>, Mistake> {
        Ok([self.of_type(left, &Type::Number)?, self.of_type(right, &Type::Number)?].into())
    }

    /// A single word is a variant, a literal or a name, in that order.
    fn word(&mut self, segments: &[Segment<'_>], word: &str, variants: &[String]) -> Resolved {
        let at = segments[0].at;
        if let Some(variant) = spelled(word, variants.iter().map(String::as_str)) {
            let value = Value::Word(variant.to_owned().into());
            return Ok((Term::Value(value), Type::Word(variants.to_vec())));
        }
        if let Some(id) = broker(word) {
            return Ok((self.broker_id(at, id)?, Type::Number));
        }

        match word {
            "none" => Ok((Term::Value(Value::None), Type::None)),
            "true" => Ok((TRUE, Type::Bool)),
            "false" => Ok((FALSE, Type::Bool)),
            _ => self.path(segments, &[]).map_err(|mistake| match variants {
                [] => mistake,
                _ => Mistake::new(at, format!("expected {}", any_of(variants)))
                    .suggesting(suggestions(word, variants)),
            }),
        }
    }

    fn broker_id(&self, at: usize, id: Node) -> Result<Term, Mistake> {
        match self.vocabulary {
            Vocabulary::State(brokers) | Vocabulary::Step(brokers) | Vocabulary::Own(brokers)
                if id > brokers =>
            {
                Err(Mistake::new(
                    at,
                    format!("there is no b{id}: the brokers are b1 to b{brokers}"),
                ))
            }
            _ => Ok(Term::Value(Value::Number(id.into()))),
        }
    }

    fn path(&mut self, segments: &[Segment<'_>], indices: &[Syntax<'_>]) -> Resolved {
        let Segment { at, name: Name::Word(word) } = segments[0] else {
            unreachable!("a path begins with a word");
        };
        let Vocabulary::Rule(scope) = self.vocabulary else {
            return self.cluster_path(word, segments, indices);
        };

        let fact = scope.resolve(word).ok_or_else(|| scope.unknown(at, word))?;
        match segments.get(1) {
            Some(field) => Err(Mistake::new(field.at, format!("`{word}` has no fields"))),
            None => Ok(fact),
        }
    }

    fn set(&mut self, members: &[Syntax<'_>], variants: &[String]) -> Resolved {
        let mut terms = Vec::new();
        let mut element = Type::None;
        for member in members {
            let (term, ty) = self.resolve(member, variants)?;
            if !ty.is_comparable_to(&element) {
                let message =
                    format!("expected {}, as before, found {}", element.name(), ty.name());
                return Err(Mistake::new(member.at, message));
            }

            terms.push(term);
            // The first member other than `none` decides the type of all.
            if element == Type::None {
                element = ty;
            }
        }
        Ok((Term::Set(terms), Type::List(element.into())))
    }

    fn negation(&mut self, inner: &Syntax<'_>) -> Resolved {
        let inner = self.of_type(inner, &Type::Bool)?;
        Ok((Term::If([inner, FALSE, TRUE].into()), Type::Bool))
    }

    fn connection(&mut self, connective: Connective, [left, right]: &[Syntax<'_>; 2]) -> Resolved {
        let left = self.of_type(left, &Type::Bool)?;
        let right = self.of_type(right, &Type::Bool)?;
        let branches = match connective {
            Connective::And => [left, right, FALSE],
            Connective::Or => [left, TRUE, right],
            Connective::Implies if matches!(self.vocabulary, Vocabulary::Step(_)) => {
                [ClusterTerm::Premise(left).into(), right, TRUE]
            }
            Connective::Implies => [left, right, TRUE],
        };
        Ok((Term::If(branches.into()), Type::Bool))
    }

    fn conditional(&mut self, parts: &[Syntax<'_>; 3], variants: &[String]) -> Resolved {
        let [condition, then, otherwise] = parts;
        let condition = self.of_type(condition, &Type::Bool)?;
        let (then, then_type) = self.resolve(then, variants)?;
        let (other, other_type) = self.resolve(otherwise, variants)?;
        check_type(otherwise.at, &other_type, &then_type)?;

        // `none` fits any type, so the other branch decides.
        let ty = if then_type == Type::None { other_type } else { then_type };
        Ok((Term::If([condition, then, other].into()), ty))
    }

    fn comparison(&mut self, operator: Operator, [left, right]: &[Syntax<'_>; 2]) -> Resolved {
        // In `life = up`, only the type of `life` shows that `up` is a variant.
        let left_alone = self.resolve(left, &[]);
        let variants = left_alone.as_ref().map_or_default(|(_, ty)| match (ty, operator) {
            (Type::Any, Operator::Eq | Operator::Ne | Operator::In) => self.texts_in(right),
            _ => ty.words().to_vec(),
        });
        let right_side = self.resolve(right, &variants);
        let (left_term, left_type) = match &right_side {
            // The variant may be on the left, as in `up = life`.
            Ok((_, ty)) if is_literal(left) && !ty.words().is_empty() => {
                self.resolve(left, ty.words())?
            }
            _ => left_alone?,
        };

        // A struct can be compared only with a struct or `none`. Otherwise a field is missing.
        if let Type::Fields(names) = &left_type
            && !matches!(right_side, Ok((_, Type::Fields(_) | Type::List(_) | Type::None)))
        {
            let message = format!("expected one of its fields: {}", names.join(", "));
            return Err(Mistake::new(left.at, message));
        }

        let (right_term, right_type) = right_side?;
        check_operands(operator, (left.at, &left_type), (right.at, &right_type))?;
        Ok((Term::Compare(operator, [left_term, right_term].into()), Type::Bool))
    }
}

/// Whether the expression is a word or a set of words.
fn is_literal(syntax: &Syntax<'_>) -> bool {
    match &syntax.form {
        Form::Set(members) => members.iter().all(is_literal),
        _ => syntax.word().is_some(),
    }
}

fn check_type(at: usize, found: &Type, expected: &Type) -> Result<(), Mistake> {
    if found.is_comparable_to(expected) {
        return Ok(());
    }
    Err(Mistake::new(at, format!("expected {}, found {}", expected.name(), found.name())))
}

/// `=` and `!=` need comparable types, `in` needs a list, and the other operators need numbers.
fn check_operands(
    operator: Operator,
    (left_at, left): (usize, &Type),
    (right_at, right): (usize, &Type),
) -> Result<(), Mistake> {
    let (at, expected, found) = match (operator, right) {
        (Operator::In, Type::List(element)) if left.is_comparable_to(element) => return Ok(()),
        (Operator::In, Type::List(element)) => {
            (left_at, format!("{}, as in the list", element.name()), left)
        }
        (Operator::In, _) => (right_at, "a list".to_owned(), right),
        (Operator::Eq | Operator::Ne, _) if left.is_comparable_to(right) => return Ok(()),
        (Operator::Eq | Operator::Ne, _) => {
            (right_at, format!("{}, as on the left", left.name()), right)
        }
        _ if !matches!(left, Type::Number | Type::Any) => (left_at, Type::Number.name(), left),
        (_, Type::Number | Type::Any) => return Ok(()),
        _ => (right_at, Type::Number.name(), right),
    };
    Err(Mistake::new(at, format!("expected {expected}, found {}", found.name())))
}
