//! The expression of a one-line rule, which reads named facts instead of a state.

use klog_trace::usage::spelled;

use super::error::Mistake;
use super::evaluate::Source;
use super::parse::Syntax;
use super::resolve::{Resolver, Vocabulary};
use super::{ParseError, Term, Type, Value};

/// The names that a formula may use, and the type that it must have.
pub struct Scope<'a> {
    pub facts: &'a [(&'a str, Type)],
    pub constants: &'a [(&'a str, i16)],
    pub result: Type,
}

/// A parsed formula.
#[derive(Clone, Debug)]
pub struct Formula(Term);

impl Formula {
    pub fn parse(text: &str, scope: &Scope<'_>) -> Result<Self, ParseError> {
        let lower = text.to_ascii_lowercase();
        let syntax = Syntax::parse(&lower, &|word| scope.resolve(word).is_some());
        let mut resolver = Resolver::new(Vocabulary::Rule(scope));
        let term = syntax.and_then(|syntax| resolver.of_type(&syntax, &scope.result));
        term.map(Self).map_err(|mistake| mistake.within(text))
    }

    pub fn term(&self) -> &Term {
        &self.0
    }

    /// Evaluates the formula. `fact` maps an index into [`Scope::facts`] to that fact's value.
    pub fn value(&self, fact: &dyn Fn(usize) -> Value) -> Value {
        Source::Facts(fact).value(&self.0)
    }
}

impl Scope<'_> {
    fn names(&self) -> Vec<&str> {
        let types = self.facts.iter().map(|(_, ty)| ty).chain([&self.result]);
        let mut names = vec!["true", "false", "none"];
        names.extend(self.facts.iter().map(|(name, _)| *name));
        names.extend(self.constants.iter().map(|(name, _)| *name));
        names.extend(types.flat_map(Type::words).map(String::as_str));
        names
    }

    pub(super) fn unknown(&self, at: usize, word: &str) -> Mistake {
        let names: Vec<String> = self.names().into_iter().map(str::to_owned).collect();
        Mistake::unknown_name(at, word, &names)
    }

    pub(super) fn resolve(&self, word: &str) -> Option<(Term, Type)> {
        // `spelled` finds the name regardless of case, dashes and underscores.
        let name = spelled(word, self.names())?;
        if let Some(index) = self.facts.iter().position(|(fact, _)| *fact == name) {
            let (_, ty) = &self.facts[index];
            return Some((Term::Fact(index), ty.clone()));
        }
        if let Some(&(_, number)) = self.constants.iter().find(|(constant, _)| *constant == name) {
            return Some((Term::Value(Value::Number(number.into())), Type::Number));
        }

        let (value, ty) = match name {
            "none" => (Value::None, Type::None),
            "true" | "false" => (Value::Bool(name == "true"), Type::Bool),
            // Any other name is a word that a fact or the result can have as its value.
            _ => {
                let mut types = self.facts.iter().map(|(_, ty)| ty);
                let ty = types.find(|ty| ty.words().iter().any(|word| word == name));
                (Value::Word(name.to_owned().into()), ty.unwrap_or(&self.result).clone())
            }
        };
        Some((Term::Value(value), ty))
    }
}
