//! Custom rules that are written in one line, such as `joins: leo >= hw and caught_up`. This module
//! calls such a rule a *line*.
//!
//! For each rule, [`forms`] lists the [`facts`] (variables) that a line can use, and converts the
//! line's value into the rule's result.
//!
//! A `Formula` refers to a fact by its index, with the rule's own facts first.

mod branches;
pub mod difference;
pub mod facts;
pub mod forms;
mod laws;
pub mod reading;
pub mod reductions;
#[cfg(test)]
pub(crate) mod tests;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use klog_lang::formula::Formula;
use klog_lang::{ParseError, Value, any_of};
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_model::rules::{BrokerFacts, ControllerFacts, Knowledge};
use klog_proof::line as proof;
use klog_trace::EpochStart;
use klog_trace::view::Session;

use crate::names;
use facts::{Fact, Gives};
use forms::Form;

/// The remedy for a name that the model does not have.
pub const NEEDS_RUST: &str = "new state needs Rust (docs/extending.md#new-state)";

const MAX_BYTES: usize = 1_000;

/// A custom version of this rule also sets the rule [`IMPLIED`]; see
/// `model/src/implied.rs`.
const IMPLYING: &str = "reached_log_start";
pub(crate) const IMPLIED: &str = "drops_uncomparable_log";

/// The start of the panic message when a one-line rule evaluates to an invalid result.
pub(crate) const FAILED: &str = "the rule `";

/// Returns the rules that the tests run in both one-line and built-in form: five known faults, then
/// five correct rules.
pub fn samples() -> Vec<(String, Option<Fault>)> {
    let broken = [
        ("joins", Fault::JoinAtHwOnly),
        ("fence", Fault::UnfencedFetch),
        ("epoch_end", Fault::EpochLookupExact),
        ("maximal_isr", Fault::IgnorePendingExpand),
        ("readable", Fault::ServeConsumerPastHw),
    ];
    let correct =
        ["can_complete", "truncation_on_diverging", "counts_for_hw", "follower_hw", "may_lead"];
    let form = |name| Form::of(name).expect("it has a line");
    let broken =
        broken.map(|(name, fault)| (format!("{name}: {}", form(name).example), Some(fault)));
    [broken, correct.map(|name| (format!("{name}: {}", form(name).correct), None))].concat()
}

/// Is told of each evaluation of a line, with the rule's own facts and the answer.
type Watcher = dyn Fn(&Decision<'_>, &[&dyn Fact], &Value) + Send + Sync;

/// A parsed one-line rule.
#[derive(Clone)]
pub struct Line {
    form: &'static Form,
    /// `NAME: EXPRESSION` in lower case with single spaces. Traces, checkpoints and file names
    /// identify the line by this text.
    text: String,
    formula: Formula,
    /// The names of the facts, in the order in which the formula indexes them.
    facts: Vec<&'static str>,
    /// Whether each evaluation is logged; see [`reading`].
    is_traced: bool,
    watcher: Option<Arc<Watcher>>,
}

/// Why a text is no line.
pub enum Mistake {
    InExpression(&'static Form, ParseError),
    Other(String),
}

impl From<String> for Mistake {
    fn from(sentence: String) -> Self {
        Self::Other(sentence)
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InExpression(form, error) => f.write_str(&describe(form, error)),
            Self::Other(sentence) => f.write_str(sentence),
        }
    }
}

impl Line {
    pub fn parse(typed: &str) -> Result<Self, String> {
        Self::parse_with_place(typed).map_err(|mistake| mistake.to_string())
    }

    pub fn parse_with_place(typed: &str) -> Result<Self, Mistake> {
        if typed.len() > MAX_BYTES {
            return Err(format!("a rule has at most {MAX_BYTES} characters; shorten it").into());
        }
        let typed = typed.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_lowercase();
        let Some((name, expression)) = typed.split_once(':') else {
            let expected = "write NAME: EXPRESSION, as in `check list rules`";
            return Err(format!("`{}` is not a rule; {expected}", names::shown(&typed)).into());
        };
        // If the rule was typed as its alias, keep that spelling, so that stored traces
        // and file names still match.
        let name = names::rule_or_alias(name)?;
        let form = Form::of(name).ok_or_else(|| format!("`{name}` {}", forms::ONLY_IN_RUST))?;

        let formula = form
            .parse(expression.trim(), form.gives.ty())
            .map_err(|error| Mistake::InExpression(form, error))?;

        let facts = form.facts().chain(form.further_facts()).map(|(name, ..)| *name).collect();
        Ok(Self {
            form,
            text: format!("{name}: {}", expression.trim()),
            formula,
            facts,
            is_traced: false,
            watcher: None,
        })
    }

    pub fn expression(&self) -> &str {
        self.text.split_once(": ").map_or("", |(_, expression)| expression)
    }

    /// The name of the rule that this line replaces.
    pub fn rule(&self) -> &'static str {
        self.form.name
    }

    /// The further facts that the line reads. The proof does not know them.
    pub fn further_facts(&self) -> impl Iterator<Item = (usize, &'static str)> {
        let further = self.facts.iter().copied().enumerate().skip(self.form.facts().count());
        further.filter(|(index, _)| self.formula.term().reads(*index))
    }

    /// Converts the line into the form that the proof reads.
    pub fn for_proof(self) -> proof::Line {
        let gives = match self.form.gives {
            Gives::Truth => proof::Gives::Truth,
            Gives::Number | Gives::Word(_) => proof::Gives::Number,
            Gives::Optional | Gives::Pair => proof::Gives::Optional,
            Gives::Error(codes) => proof::Gives::Error(codes),
        };
        let facts = self.form.facts().map(|(name, ..)| *name).collect();
        proof::Line { rule: self.rule(), facts, gives, formula: self.formula }
    }

    /// Returns `protocol` with this line in place of the rule of the same name.
    pub fn add_to(self, mut protocol: Protocol) -> Result<Protocol, String> {
        let name = self.rule();
        // If the base protocol came with a line for this rule, the new line replaces it. If the
        // user has given one, that is an error below.
        let inherited = protocol.inherited.clone();
        names::remove_line(&mut protocol, name, &inherited);

        let added = protocol.added();
        let is_given = |rule| {
            added.iter().filter_map(|part| names::line_of(part)).any(|line| replaces(line, rule))
        };
        if is_given(name) {
            return Err(format!("the rule `{name}` is given twice; keep one"));
        }
        if name == IMPLYING && is_given(IMPLIED) {
            return Err(format!("the rule `{name}` also sets `{IMPLIED}`; give `{name}` first"));
        }
        if !self.keeps_rejecting() {
            return Err(format!(
                "this `{name}` first rejects a message of an older epoch that it would accept \
                 later, but the search drops rejected messages; let it accept at once, or never"
            ));
        }

        // From now on, a failed assertion of the model is blamed on the user's rule, and is not
        // reported as an internal bug.
        if !self.facts.is_empty() {
            WAS_USED.store(true, Relaxed);
        }
        let text = self.text.clone();
        let line = Arc::new(self);
        Ok(protocol.with_own_text(&text, move |rules| {
            (line.form.install)(rules, &line);
            // Tell the model what the line reads beyond its arguments, such as the broker's id.
            for knowledge in line.further_facts().filter_map(|(_, fact)| facts::knowledge(fact)) {
                rules.declare(name, knowledge);
            }

            // An election by logs would never ask this rule, so a line that elects an inactive
            // broker means the election of the last known leader.
            let elects = |state| rules.may_elect_last_leader(state, ControllerFacts::default());
            if name == "may_elect_last_leader"
                && (elects(Session::Fenced) || elects(Session::ShuttingDown))
            {
                rules.elects_by_logs = Arc::new(|| false);
            }
        }))
    }

    /// Whether a message that this rule rejects for an old leader epoch stays rejected in every
    /// later state. The search relies on that when it drops such messages
    /// (`model/search/src/system/reduce.rs`).
    fn keeps_rejecting(&self) -> bool {
        // The largest bound on leader epochs or on records that the command line accepts.
        const MAX: u8 = 20;

        // Each pair is the leader epoch in a message, and the receiver's newer one.
        let mut stale_pairs =
            (0..MAX).flat_map(|asked| (asked + 1..=MAX).map(move |epoch| (asked, epoch)));
        let line = Decision { line: self, further: &[] };
        match self.rule() {
            "fence" => stale_pairs.all(|(asked, epoch)| {
                let value = |epoch: u8| line.value(&[&asked, &epoch]);
                let accepts = |epoch| matches!(value(epoch), Value::None | Value::Number(0));
                let is_accepted_only_later = !accepts(epoch) && accepts(epoch + 1);
                !is_accepted_only_later
            }),
            "response_is_current" | "diverging_is_current" => stale_pairs.all(|(asked, epoch)| {
                (0..=MAX).all(|offset| {
                    let accepts = |epoch: u8, leo: u8| line.truth(&[&asked, &offset, &epoch, &leo]);
                    let at_any_leo = || (0..=MAX).any(|leo| accepts(epoch, leo));
                    // Later the follower may be in the next epoch, or have another log end.
                    let is_accepted_only_later =
                        !accepts(epoch, offset) && (accepts(epoch + 1, offset) || at_any_leo());
                    !is_accepted_only_later
                })
            }),
            _ => true,
        }
    }
}

/// A line at one place where its rule is decided. Each method takes the values of the rule's own
/// facts, in the order of [`Form::facts`].
struct Decision<'a> {
    line: &'a Line,
    /// The rule's further arguments, with their names.
    further: &'a [(&'static str, &'a dyn Fact)],
}

impl Decision<'_> {
    /// Returns the value of the fact with this index: an own one, or else a further one.
    fn fact(&self, facts: &[&dyn Fact], index: usize) -> Value {
        if let Some(fact) = facts.get(index) {
            return fact.value();
        }
        let name = self.line.facts[index];
        let found = self.further.iter().find_map(|(argument, fact)| fact.find(argument, name));
        found.expect("the form lists only facts that its rule is given")
    }

    fn value(&self, facts: &[&dyn Fact]) -> Value {
        let value = self.line.formula.value(&|index| self.fact(facts, index));
        if self.line.is_traced {
            reading::log(self, facts, &value);
        }
        if let Some(watcher) = &self.line.watcher {
            watcher(self, facts, &value);
        }
        value
    }

    fn truth(&self, facts: &[&dyn Fact]) -> bool {
        matches!(self.value(facts), Value::Bool(true))
    }

    fn number(&self, facts: &[&dyn Fact]) -> u8 {
        small(&self.value(facts)).unwrap_or_else(|| self.fail(facts))
    }

    fn optional(&self, facts: &[&dyn Fact]) -> Option<u8> {
        match self.value(facts) {
            Value::None => None,
            value => small(&value).or_else(|| self.fail(facts)),
        }
    }

    fn pair(&self, facts: &[&dyn Fact]) -> Option<EpochStart> {
        let pair = match self.value(facts) {
            Value::None => return None,
            Value::List(pair) => small(&pair[0]).zip(small(&pair[1])),
            _ => None,
        };
        pair.map(EpochStart::from).or_else(|| self.fail(facts))
    }

    fn error(&self, facts: &[&dyn Fact]) -> Option<i16> {
        let known = match (self.value(facts), self.line.form.gives) {
            (Value::None | Value::Number(0), _) => return None,
            (Value::Number(code), Gives::Error(codes)) => {
                codes.iter().copied().find(|known| i64::from(*known) == code)
            }
            _ => None,
        };
        known.or_else(|| self.fail(facts))
    }

    /// Evaluates a rule whose result is a keyword, such as `append`. Returns the keyword's index
    /// among the rule's possible results.
    fn choice(&self, facts: &[&dyn Fact]) -> usize {
        let position = match (self.value(facts), self.line.form.gives) {
            (Value::Word(word), Gives::Word(words)) => {
                words.iter().position(|known| *known == word)
            }
            _ => None,
        };
        position.unwrap_or_else(|| self.fail(facts))
    }

    /// Panics because the expression's value is not a valid result of this rule. Rules cannot
    /// return errors, so [`crate::abort`] converts the panic into an error message.
    fn fail(&self, facts: &[&dyn Fact]) -> ! {
        let own_facts = self.line.facts.iter().copied().enumerate().take(facts.len());
        let describe = |(index, name)| format!("{name} = {}", self.fact(facts, index));
        let named: Vec<_> = own_facts.chain(self.line.further_facts()).map(describe).collect();
        let place =
            if named.is_empty() { String::new() } else { format!(" for {}", named.join(", ")) };
        let Line { text, form, .. } = self.line;
        let value = self.value(facts);
        let expected = form.gives.describe();
        panic!("{FAILED}{text}` gives {value}{place}; make it give {expected}")
    }
}

/// Returns the value if it is a number from 0 to 255.
fn small(value: &Value) -> Option<u8> {
    if let Value::Number(number) = value { u8::try_from(*number).ok() } else { None }
}

/// Whether `line` replaces the rule called `name`.
pub fn replaces(line: &str, name: &str) -> bool {
    line.split_once(':').is_some_and(|(typed, _)| names::rule(typed) == Ok(name))
}

/// Returns a user's line, and any line that it implies in a search. The proof must read both.
pub(crate) fn with_implied(text: &str) -> Vec<String> {
    let line = Line::parse(text).ok().filter(|line| line.rule() == IMPLYING);
    let protocol = line.and_then(|line| line.add_to(Protocol::plain()).ok());
    let implied = protocol.map(|protocol| {
        format!("{IMPLIED}: {}", protocol.rules().drops_uncomparable_log(BrokerFacts::default()))
    });
    [text.to_owned()].into_iter().chain(implied).collect()
}

/// Whether a one-line rule has the same expression as the correct rule.
pub fn is_correct_line(line: &str) -> bool {
    let Some((name, expression)) = line.split_once(": ") else { return false };
    Form::of(name).is_some_and(|form| form.correct == expression)
}

/// Says where an expression is wrong, and what to write instead.
fn describe(form: &Form, error: &ParseError) -> String {
    let place = match &error.text[error.at..] {
        "" => "the end".to_owned(),
        rest => format!("`{}`", names::shown(rest)),
    };
    let facts: Vec<_> = form.facts().chain(form.further_facts()).map(|(name, ..)| *name).collect();
    let remedy = match (&error.suggestions[..], &facts[..]) {
        ([], _) if error.is_unknown_name() => {
            format!("`check list rules {}` has its facts, and {NEEDS_RUST}", form.name)
        }
        (similar, _) if error.is_unknown_name() => {
            format!("did you mean {}? If not, {NEEDS_RUST}", any_of(similar))
        }
        ([], []) => "it has no facts".to_owned(),
        ([], facts) => {
            format!("its facts are {} (see `check list rules {}`)", facts.join(", "), form.name)
        }
        (similar, _) => format!("did you mean {}?", any_of(similar)),
    };
    let message = error.message.replace(char::is_control, "?");
    format!("rule `{}`, at {place}: {message}; {remedy}", form.name)
}

/// Warns of a line that reads the deciding broker's `id`, where it may mean that of the `replica`.
pub fn note_on_id(text: &str) -> Option<String> {
    let line = Line::parse(text).ok()?;
    let reads = |wanted| line.further_facts().any(|(_, fact)| fact == wanted);
    let is_doubtful = line.facts.contains(&"replica") && reads("id") && !reads("replica");

    let rule = line.rule();
    is_doubtful.then(|| format!("in `{rule}`, `id` is the leader's; `replica` is the follower's"))
}

/// Says how the model simplifies what the rules of this protocol read, if it does.
pub fn simplification(protocol: &Protocol) -> Option<&'static str> {
    protocol.rules().reads(Knowledge::Logs).then_some(
        "Simplified: an election reads the logs of all running, active replicas in one step. No \
         report is late or lost, and reading a log does not stop its replica from fetching.",
    )
}

static WAS_USED: AtomicBool = AtomicBool::new(false);

/// Whether this process has ever used a one-line rule that has facts.
pub(crate) fn any_was_used() -> bool {
    WAS_USED.load(Relaxed)
}
