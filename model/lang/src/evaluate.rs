//! Evaluates a term, on the facts of a rule or in a cluster.

use std::ops::Range;

use klog_trace::action::Node;
use klog_trace::property::Property;
use klog_trace::{BrokerView, ControllerView, Ghost, World};
use serde_json::Value as Json;

use super::path::{Path, Root};
use super::term::{Binding, ClusterTerm, Domain, Quantifier, Term};
use super::{Value, as_word};

/// The part of a [`World`] that expressions read, as a trait object.
pub trait State {
    fn size(&self) -> Node;
    fn broker_view(&self, id: Node) -> &BrokerView;
    fn controller_view(&self) -> &ControllerView;
    fn history(&self) -> &Ghost;
    fn satisfies(&self, property: Property) -> bool;
    fn fact(&self, id: Node, name: &str) -> Value;
}

impl<W: World> State for W {
    fn size(&self) -> Node {
        self.brokers()
    }

    fn broker_view(&self, id: Node) -> &BrokerView {
        self.broker(id)
    }

    fn controller_view(&self) -> &ControllerView {
        self.controller()
    }

    fn history(&self) -> &Ghost {
        self.ghost()
    }

    fn satisfies(&self, property: Property) -> bool {
        property.check(self).is_none()
    }

    fn fact(&self, id: Node, name: &str) -> Value {
        match self.own_fact(id, name) {
            Some(Json::Bool(flag)) => Value::Bool(*flag),
            Some(Json::Number(number)) => number.as_i64().map_or(Value::None, Value::Number),
            Some(Json::String(text)) => Value::Word(as_word(text).into()),
            _ => Value::None,
        }
    }
}

/// What gives the names of a term their values.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// Maps the index of a rule's fact to its value.
    Facts(&'a dyn Fn(usize) -> Value),
    Cluster(Cluster<'a>),
}

#[derive(Clone, Copy)]
pub struct Cluster<'a> {
    now: &'a dyn State,
    before: &'a dyn State,
    /// The value of each quantifier's variable, the outermost first.
    variables: &'a [i64],
}

impl<'a> Source<'a> {
    pub fn step(before: &'a dyn State, now: &'a dyn State) -> Self {
        Self::Cluster(Cluster { now, before, variables: &[] })
    }

    pub fn is_true(&self, term: &Term) -> bool {
        matches!(self.value(term), Value::Bool(true))
    }

    pub fn value(&self, term: &Term) -> Value {
        match (term, self) {
            (Term::Value(value), _) => value.clone(),
            (Term::If(terms), _) => {
                let [condition, then, otherwise] = &**terms;
                self.value(if self.is_true(condition) { then } else { otherwise })
            }
            (Term::Compare(operator, terms), _) => {
                Value::Bool(operator.holds(&self.value(&terms[0]), &self.value(&terms[1])))
            }
            (Term::Compute(function, terms), _) => {
                match (self.value(&terms[0]), self.value(&terms[1])) {
                    (Value::Number(left), Value::Number(right)) => {
                        Value::Number(function.of(left, right))
                    }
                    _ => Value::None,
                }
            }
            (Term::Pair(terms), _) => Value::List(self.values(&**terms)),
            (Term::Set(terms), _) => Value::Set(self.values(terms)),
            (Term::Fact(index), Self::Facts(fact)) => fact(*index),
            (Term::OfCluster(term), Self::Cluster(cluster)) => cluster.value(term),
            _ => unreachable!("a term is resolved either for a rule or for a cluster"),
        }
    }

    /// For a term that is false, describes the first member of each `all` for which it is.
    pub fn exceptions(&self, term: &Term) -> Vec<String> {
        match (term, self) {
            (Term::If(terms), _) => match &**terms {
                [condition, then, _] if self.is_true(condition) => self.exceptions(then),
                [condition, _, Term::Value(_)] => self.exceptions(condition),
                [_, _, otherwise] => self.exceptions(otherwise),
            },
            (Term::OfCluster(term), Self::Cluster(cluster)) => cluster.exceptions(term),
            _ => Vec::new(),
        }
    }

    fn values(&self, terms: &[Term]) -> Vec<Value> {
        terms.iter().map(|term| self.value(term)).collect()
    }

    /// Returns the value if it is a number of this type.
    fn number<T: TryFrom<i64>>(&self, term: &Term) -> Option<T> {
        let Value::Number(number) = self.value(term) else { return None };
        number.try_into().ok()
    }
}

impl Cluster<'_> {
    fn value(&self, term: &ClusterTerm) -> Value {
        match term {
            ClusterTerm::Variable(number) => Value::Number(self.variables[*number]),
            ClusterTerm::Field(path, operands) => self.field(path, operands).unwrap_or(Value::None),
            ClusterTerm::OwnFact(name, broker) => {
                let id = Source::Cluster(*self).number(broker);
                id.map_or(Value::None, |id| self.now.fact(id, name))
            }
            ClusterTerm::Holds(property) => Value::Bool(self.now.satisfies(*property)),
            ClusterTerm::Quantified(binding, body) => self.quantified(binding, body),
            ClusterTerm::Premise(term) => Source::Cluster(*self).value(term),
            ClusterTerm::Old(term) => {
                Source::Cluster(Self { now: self.before, ..*self }).value(term)
            }
        }
    }

    /// Returns `None` if the broker or an index is missing.
    fn field(&self, path: &Path, operands: &[Term]) -> Option<Value> {
        Some(match path.root {
            Root::Controller => path.read(self.now.controller_view(), &self.indices(operands)?),
            Root::Ghost => path.read(self.now.history(), &self.indices(operands)?),
            Root::Broker => {
                let (broker, indices) = operands.split_last()?;
                let id: Node = Source::Cluster(*self).number(broker)?;
                if id == 0 || id > self.now.size() {
                    return None;
                }
                path.read_broker(id, self.now.broker_view(id), &self.indices(indices)?)
            }
        })
    }

    fn indices(&self, terms: &[Term]) -> Option<Vec<usize>> {
        let mut indices = Vec::new();
        for term in terms {
            indices.push(Source::Cluster(*self).number(term)?);
        }
        Some(indices)
    }

    fn quantified(&self, binding: &Binding, body: &Term) -> Value {
        let innermost = self.variables.len();
        let mut variables = [self.variables, &[0]].concat();
        let mut truths = self.members(binding.domain).map(|member| {
            variables[innermost] = member;
            Source::Cluster(Cluster { variables: &variables, ..*self }).is_true(body)
        });

        match binding.quantifier {
            Quantifier::All => Value::Bool(truths.all(|is_true| is_true)),
            Quantifier::Some => Value::Bool(truths.any(|is_true| is_true)),
            Quantifier::Count => Value::Number(truths.map(i64::from).sum()),
        }
    }

    fn exceptions(&self, term: &ClusterTerm) -> Vec<String> {
        let ClusterTerm::Quantified(binding @ Binding { quantifier: Quantifier::All, .. }, body) =
            term
        else {
            return Vec::new();
        };

        for member in self.members(binding.domain) {
            let variables = [self.variables, &[member]].concat();
            let within = Source::Cluster(Cluster { variables: &variables, ..*self });
            if !within.is_true(body) {
                return [vec![binding.describe(member)], within.exceptions(body)].concat();
            }
        }
        Vec::new()
    }

    fn members(&self, domain: Domain) -> Range<i64> {
        match domain {
            Domain::Brokers => 1..i64::from(self.now.size()) + 1,
            // A step can remove the last record, which `old` must still see.
            Domain::Offsets => 0..end_offset(self.now).max(end_offset(self.before)),
        }
    }
}

/// The end of the longest log, or of the committed records.
fn end_offset(state: &dyn State) -> i64 {
    let log_ends = (1..=state.size()).map(|id| state.broker_view(id).log.len());
    log_ends.fold(state.history().committed.len(), usize::max) as i64
}
