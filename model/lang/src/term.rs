//! An expression whose names are resolved and whose types are checked.

use std::collections::BTreeSet;
use std::slice;

use klog_trace::property::Property;

use super::path::Path;
use super::{Arithmetic, Operator, Value};

#[derive(Clone, Debug)]
pub enum Term {
    Value(Value),
    /// An index into the [facts](super::formula::Scope::facts) of a rule.
    Fact(usize),
    /// A conditional. `and`, `or`, `not` and `implies` are represented as conditionals too.
    If(Box<[Term; 3]>),
    Compare(Operator, Box<[Term; 2]>),
    Compute(Arithmetic, Box<[Term; 2]>),
    Pair(Box<[Term; 2]>),
    Set(Vec<Term>),
    /// A term that reads a cluster, which a rule cannot do.
    OfCluster(Box<ClusterTerm>),
}

#[derive(Clone, Debug)]
pub enum ClusterTerm {
    /// The variable of a quantifier. The outermost has the number 0.
    Variable(usize),
    /// A field. The operands are the path's computed indices, and then its broker, if it has one.
    Field(Path, Vec<Term>),
    /// A fact of a user's own replica, with its broker.
    OwnFact(String, Term),
    Holds(Property),
    Quantified(Binding, Term),
    /// The value in the previous state.
    Old(Term),
    /// The left side of an invariant's `implies`, which has the same value.
    Premise(Term),
}

/// The head of a quantifier.
#[derive(Clone, Debug)]
pub struct Binding {
    pub quantifier: Quantifier,
    pub domain: Domain,
    pub name: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantifier {
    All,
    Some,
    Count,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    Brokers,
    /// The offsets at which some broker has a record, or a record was committed.
    Offsets,
}

impl Binding {
    /// Says that the variable has this value, as in `f = b2`.
    pub fn describe(&self, member: i64) -> String {
        let prefix = if self.domain == Domain::Brokers { "b" } else { "" };
        match &self.name {
            Some(name) => format!("{name} = {prefix}{member}"),
            None => format!("{prefix}{member}"),
        }
    }
}

impl From<ClusterTerm> for Term {
    fn from(term: ClusterTerm) -> Self {
        Self::OfCluster(term.into())
    }
}

impl Term {
    /// Whether the term reads the fact with this index.
    pub fn reads(&self, fact: usize) -> bool {
        self.subterms().iter().any(|term| matches!(term, Self::Fact(index) if *index == fact))
    }

    pub(super) fn reads_previous(&self) -> bool {
        self.cluster_terms().any(|term| matches!(term, ClusterTerm::Old(_)))
    }

    /// Returns a term for each `implies` that is neither negated nor compared. That term is false
    /// wherever the `implies` is reached, and its premise is true.
    pub(super) fn premise_denials(&self) -> Vec<Self> {
        match self {
            Self::If(terms) => Self::premise_denials_in(terms),
            Self::OfCluster(term) => {
                let ClusterTerm::Quantified(binding, body) = &**term else { return Vec::new() };
                let all = Binding { quantifier: Quantifier::All, ..binding.clone() };
                let for_all = |denial| ClusterTerm::Quantified(all.clone(), denial).into();
                body.premise_denials().into_iter().map(for_all).collect()
            }
            _ => Vec::new(),
        }
    }

    fn premise_denials_in([condition, then, otherwise]: &[Self; 3]) -> Vec<Self> {
        let truth = |truth| Self::Value(Value::Bool(truth));
        let choice = |then, otherwise| Self::If([condition.clone(), then, otherwise].into());

        let mut denials = match (condition, then, otherwise) {
            (Self::OfCluster(term), ..) if matches!(**term, ClusterTerm::Premise(_)) => {
                vec![choice(truth(false), truth(true))]
            }
            // The condition is the left side of an `or` or an `and`.
            (_, Self::Value(Value::Bool(true)), _) | (.., Self::Value(Value::Bool(false))) => {
                condition.premise_denials()
            }
            _ => Vec::new(),
        };
        denials
            .extend(then.premise_denials().into_iter().map(|denial| choice(denial, truth(true))));
        denials.extend(
            otherwise.premise_denials().into_iter().map(|denial| choice(truth(true), denial)),
        );
        denials
    }

    /// The fields and the properties that the term reads.
    pub(super) fn fields(&self) -> BTreeSet<String> {
        let mut fields = BTreeSet::new();
        for term in self.cluster_terms() {
            match term {
                ClusterTerm::Field(path, _) => fields.extend(path.field()),
                ClusterTerm::OwnFact(name, _) => _ = fields.insert(format!("facts.{name}")),
                ClusterTerm::Holds(property) => {
                    fields.insert(format!("property:{}", property.id()));
                }
                ClusterTerm::Quantified(Binding { domain: Domain::Offsets, .. }, _) => {
                    fields.extend(["broker.log".to_owned(), "committed".to_owned()]);
                }
                _ => {}
            }
        }
        fields
    }

    /// The words that the term has as values.
    pub(super) fn words(&self) -> BTreeSet<String> {
        let word = |term: &Self| match term {
            Self::Value(Value::Word(word)) => Some(word.to_string()),
            _ => None,
        };
        self.subterms().into_iter().filter_map(word).collect()
    }

    fn cluster_terms(&self) -> impl Iterator<Item = &ClusterTerm> {
        self.subterms().into_iter().filter_map(|term| match term {
            Self::OfCluster(term) => Some(&**term),
            _ => None,
        })
    }

    /// This term, and all those within it.
    fn subterms(&self) -> Vec<&Self> {
        let mut all = vec![self];
        all.extend(self.parts().iter().flat_map(Self::subterms));
        all
    }

    fn parts(&self) -> &[Self] {
        match self {
            Self::Value(_) | Self::Fact(_) => &[],
            Self::If(parts) => &**parts,
            Self::Compare(_, parts) | Self::Compute(_, parts) | Self::Pair(parts) => &**parts,
            Self::Set(parts) => parts,
            Self::OfCluster(term) => match &**term {
                ClusterTerm::Variable(_) | ClusterTerm::Holds(_) => &[],
                ClusterTerm::Field(_, operands) => operands,
                ClusterTerm::OwnFact(_, body)
                | ClusterTerm::Quantified(_, body)
                | ClusterTerm::Premise(body)
                | ClusterTerm::Old(body) => slice::from_ref(body),
            },
        }
    }
}
