//! Resolves what only an expression about a cluster has: paths, properties, quantifiers and `old`.

use klog_trace::property::Property;
use klog_trace::usage::spelled;

use super::{Resolved, Resolver, Vocabulary};
use crate::Type;
use crate::error::{Mistake, suggestions};
use crate::parse::{Binder, Form, KEYWORDS, Syntax};
use crate::path::{self, Name, Path, Root, Segment, broker};
use crate::term::{Binding, ClusterTerm, Domain, Quantifier, Term};

/// The variable of a quantifier.
pub struct Variable {
    /// A broker without a name is the one whose fields are written bare.
    name: Option<String>,
    domain: Domain,
    is_used: bool,
    /// Whether a quantifier within its scope has taken over the bare fields.
    is_hidden: bool,
}

/// Whether a word with dashes is one name, or a misspelled property.
pub fn is_name(word: &str) -> bool {
    path::is_known_word(word) || !suggestions(word, &property_ids()).is_empty()
}

fn property_ids() -> Vec<String> {
    Property::invariants().map(|property| property.id().to_owned()).collect()
}

impl Resolver<'_> {
    /// Resolves the expression of a watch, in which `b1` alone is the broker's whole state.
    pub fn watched(&mut self, syntax: &Syntax<'_>) -> Result<Term, Mistake> {
        let (term, _) = match syntax.word().and_then(broker) {
            Some(id) => self.field(Root::Broker, Some(self.broker_id(syntax.at, id)?), &[], &[])?,
            None => self.resolve(syntax, &[])?,
        };
        Ok(term)
    }

    pub(super) fn quantified(&mut self, binder: Binder<'_>, body: &Syntax<'_>) -> Resolved {
        let Binder { quantifier, domain, name, at } = binder;
        if let Vocabulary::Rule(_) = self.vocabulary {
            return Err(Mistake::new(at, "a rule reads only its facts, so it has no quantifiers"));
        }
        match (name, self.variable(None)) {
            (Some(name), _) if self.is_taken(name) => {
                return Err(Mistake::new(at, format!("`{name}` has a meaning; use another name")));
            }
            (None, Some(outer)) => self.variables[outer].is_hidden = true,
            _ => {}
        }

        let owned_name = name.map(str::to_owned);
        self.variables.push(Variable {
            name: owned_name,
            domain,
            is_used: false,
            is_hidden: false,
        });
        let body = self.of_type(body, &Type::Bool);
        let variable = self.variables.pop().expect("it was pushed");
        let body = body?;

        if let (Some(name), false) = (name, variable.is_used) {
            return Err(Mistake::new(at, format!("`{name}` is never used")));
        }
        if variable.is_hidden && !variable.is_used {
            let message = "the inner quantifier hides this broker; name it, as in `all broker f:`";
            return Err(Mistake::new(at, message));
        }

        let ty = if quantifier == Quantifier::Count { Type::Number } else { Type::Bool };
        let binding = Binding { quantifier, domain, name: variable.name };
        Ok((ClusterTerm::Quantified(binding, body).into(), ty))
    }

    pub(super) fn old(&mut self, at: usize, inner: &Syntax<'_>) -> Resolved {
        if !matches!(self.vocabulary, Vocabulary::Step(_) | Vocabulary::Own(_)) {
            return Err(Mistake::new(at, "only an invariant can read the previous state"));
        }
        if self.is_within_old {
            return Err(Mistake::new(at, "`old` goes back only one step"));
        }

        self.is_within_old = true;
        let inner = self.resolve(inner, &[]);
        self.is_within_old = false;

        let (term, ty) = inner?;
        Ok((ClusterTerm::Old(term).into(), ty))
    }

    /// Resolves a path whose first segment is `word`.
    pub(super) fn cluster_path(
        &mut self,
        word: &str,
        segments: &[Segment<'_>],
        indices: &[Syntax<'_>],
    ) -> Resolved {
        let at = segments[0].at;
        let rest = &segments[1..];
        if let Some(number) = self.variable(Some(word)) {
            let variable = self.read(number);
            return match (rest.first(), self.variables[number].domain) {
                (None, _) => Ok((variable, Type::Number)),
                (Some(_), Domain::Brokers) => {
                    self.field(Root::Broker, Some(variable), rest, indices)
                }
                (Some(field), Domain::Offsets) => {
                    Err(Mistake::new(field.at, format!("`{word}` has no fields")))
                }
            };
        }
        if let Some(id) = broker(word) {
            return self.field(Root::Broker, Some(self.broker_id(at, id)?), rest, indices);
        }
        if let Some(property) = property(word).filter(|_| rest.is_empty()) {
            return Ok((ClusterTerm::Holds(property).into(), Type::Bool));
        }
        if spelled(word, ["controller"]).is_some() {
            return self.field(Root::Controller, None, rest, indices);
        }

        // A bare field has no segment for its root, so all segments are passed on.
        let is_of_a_broker = Root::Broker.has_field(word) || self.fact_in(segments).is_some();
        if let Some(number) = self.variable(None).filter(|_| is_of_a_broker) {
            let variable = self.read(number);
            return self.field(Root::Broker, Some(variable), segments, indices);
        }
        if Root::Ghost.has_field(word) {
            return self.field(Root::Ghost, None, segments, indices);
        }
        Err(self.unknown(at, word))
    }

    /// Resolves the segments that follow a root. `broker` is the id, if the root is a broker.
    fn field(
        &mut self,
        root: Root,
        broker: Option<Term>,
        segments: &[Segment<'_>],
        indices: &[Syntax<'_>],
    ) -> Resolved {
        if let Some((name, broker)) = self.fact_in(segments).zip(broker.clone()) {
            return Ok((ClusterTerm::OwnFact(name.to_owned(), broker).into(), Type::Any));
        }
        let (own, of_next_broker) = path::split_after_broker(root, segments);
        let path = Path::below(root, own)?;

        let mut operands = Vec::new();
        for segment in own {
            if let Name::Computed(number) = segment.name {
                operands.push(self.of_type(&indices[number], &Type::Number)?);
            }
        }
        operands.extend(broker);

        let ty = path.ty.clone();
        let term = ClusterTerm::Field(path, operands).into();
        if of_next_broker.is_empty() {
            return Ok((term, ty));
        }
        self.field(Root::Broker, Some(term), of_next_broker, indices)
    }

    /// The name in a path such as `facts.term`.
    fn fact_in<'t>(&self, segments: &[Segment<'t>]) -> Option<&'t str> {
        let (Vocabulary::Own(_), [first, second]) = (self.vocabulary, segments) else {
            return None;
        };
        match (first.name, second.name) {
            (Name::Word("facts"), Name::Word(name)) => Some(name),
            _ => None,
        }
    }

    /// The words that are texts if a fact is compared with them: all but literals and variables.
    pub(super) fn texts_in(&self, syntax: &Syntax<'_>) -> Vec<String> {
        if let Form::Set(members) = &syntax.form {
            return members.iter().flat_map(|member| self.texts_in(member)).collect();
        }
        let is_text = |word: &&str| {
            !["true", "false", "none"].contains(word)
                && broker(word).is_none()
                && self.variable(Some(word)).is_none()
        };
        syntax.word().filter(is_text).map(str::to_owned).into_iter().collect()
    }

    /// The number of the innermost variable with this name.
    fn variable(&self, name: Option<&str>) -> Option<usize> {
        self.variables.iter().rposition(|variable| variable.name.as_deref() == name)
    }

    fn read(&mut self, number: usize) -> Term {
        self.variables[number].is_used = true;
        ClusterTerm::Variable(number).into()
    }

    /// Every name that a path can begin with here.
    fn names(&self) -> Vec<String> {
        let mut names = path::root_names(self.variable(None).is_some());
        names.extend(self.variables.iter().filter_map(|variable| variable.name.clone()));
        names
    }

    fn is_taken(&self, name: &str) -> bool {
        KEYWORDS.contains(&name)
            || ["all", "true", "false", "none"].contains(&name)
            || broker(name).is_some()
            || property(name).is_some()
            || self.names().iter().any(|known| known == name)
    }

    fn unknown(&self, at: usize, word: &str) -> Mistake {
        // If `hw` was written for `b1.hw`, say, suggest that.
        let brokers = self.variables.iter().filter(|variable| variable.domain == Domain::Brokers);
        let owner = brokers.filter_map(|variable| variable.name.as_deref()).next_back();
        let qualified = path::qualified(word, owner.unwrap_or("b1"));
        if !qualified.is_empty() {
            return Mistake::new(at, format!("`{word}` must be qualified")).suggesting(qualified);
        }
        Mistake::unknown_name(at, word, &[self.names(), property_ids()].concat())
    }
}

fn property(word: &str) -> Option<Property> {
    spelled(word, Property::invariants().map(Property::id)).and_then(Property::by_id)
}
