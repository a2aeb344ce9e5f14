//! `check find`: the shortest path to a state that satisfies a predicate.

use std::cell::Cell;

use klog_lang::{ParseError, Predicate};
use klog_model::Protocol;
use klog_search::system::scope::Scope;
use klog_search::text::{self, counted, excluded, thousands};
use klog_terminal::colour::colourize;
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::screen::wrap;
use klog_terminal::ticker;
use klog_trace::ClusterView;
use klog_trace::bounds::Interleaving;
use klog_verify::names::protocol_spec;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::ModelSide;
use klog_verify::paths::navigator::{CachingNavigator, Navigator as _};
use klog_verify::paths::search::SearchResult;
use klog_verify::rule::NEEDS_RUST;
use klog_verify::rule::reductions::{may_hide_states, reads_hidden_field};

use super::args::Find;
use super::inspect::steps;

const STATES_BETWEEN_REPORTS: usize = 5000;

pub fn find(command: &Find) -> CommandResult {
    let text = &command.predicate;
    let model = command.model.question();
    let (scenario, protocol, bounds) = model.resolve()?;
    let predicate =
        Predicate::parse_among(text, bounds.brokers).map_err(|error| invalid_predicate(&error))?;

    // `facing` turns on klog's safeguards against wrong disks, if the scenario has such disks.
    let wrong_disks = scenario.scope().wrong_disks;
    let protocol = protocol.facing(wrong_disks);
    let scopes = model.scopes(bounds).into_iter();
    let scopes: Vec<Scope> = scopes.map(|scope| scope.with_wrong_disks(wrong_disks)).collect();

    let question = Question {
        predicate: &predicate,
        protocol: &protocol,
        scenario: scenario.name,
        max_states: command.max_states,
        searched: Cell::new(0),
    };
    let subject = format!("{} under {}", scenario.name, protocol_spec(&protocol));
    let within = wrap("within ", &text::scope(&scopes[0]));

    Ok(match question.answer(&scopes)? {
        Answer::True(navigator, path) => {
            let length = counted(path.len() as u64, "steps");
            let steps = steps(&navigator.narration(&path, usize::MAX), command.verbose);
            (exit::OK, colourize(format!("{text}\n{length} of {subject}\n\n{steps}")))
        }
        Answer::Bounded(states) => {
            let said = format!("false in the first {} states", thousands(states as u64));
            (exit::INCOMPLETE, format!("{text}: {said}; raise --max-states\n"))
        }
        Answer::False(states) => {
            let said = format!("false in all {} reachable states", thousands(states as u64));
            // This names the combinations of failures that none of the scopes covers.
            let excluded = excluded(&scopes).map(|sentence| wrap("", &sentence));
            let excluded = excluded.unwrap_or_default();
            (exit::NO_WITNESS, format!("{text}: {said}\n{within}{excluded}"))
        }
    })
}

fn invalid_predicate(error: &ParseError) -> String {
    if error.is_unknown_name() && error.suggestions.is_empty() {
        return format!("invalid predicate: {}; {NEEDS_RUST}", error.message);
    }
    format!("invalid predicate:\n{error}")
}

struct Question<'a> {
    predicate: &'a Predicate,
    protocol: &'a Protocol,
    scenario: &'a str,
    /// The limit of all searches together.
    max_states: usize,
    searched: Cell<usize>,
}

enum Answer {
    True(Box<CachingNavigator<ModelSide>>, Vec<StepCode>),
    /// The predicate is false in every state, and there are this many.
    False(usize),
    /// The predicate is false in this many states, but there are more.
    Bounded(usize),
}

impl Question<'_> {
    /// Merges steps only where that cannot change the answer.
    fn answer(&self, scopes: &[Scope]) -> Result<Answer, String> {
        let mut unmerged = scopes.to_vec();
        for scope in &mut unmerged {
            scope.bounds.interleaving = Interleaving::Full;
        }
        if reads_hidden_field(self.predicate) || unmerged == scopes {
            return self.search(&unmerged);
        }

        match self.search(scopes)? {
            Answer::False(_) if may_hide_states(self.protocol, &scopes[0]) => {
                self.search(&unmerged)
            }
            answer => Ok(answer),
        }
    }

    /// Judges one more state, and counts it.
    fn is_true_in(&self, view: &ClusterView) -> bool {
        self.searched.update(|searched| searched + 1);
        if self.searched.get().is_multiple_of(STATES_BETWEEN_REPORTS) {
            let [searched, limit] =
                [self.searched.get(), self.max_states].map(|n| thousands(n as u64));
            ticker::status(format!("{searched} of at most {limit} states"));
        }
        self.predicate.holds(view)
    }

    /// Each scope may have a path, and the shortest of all is the answer.
    fn search(&self, scopes: &[Scope]) -> Result<Answer, String> {
        let rules = protocol_spec(self.protocol);
        let mut found = Vec::new();
        let mut states = 0;
        let mut is_bounded = false;
        for (index, scope) in scopes.iter().enumerate() {
            // Each scope gets an equal share of what the earlier searches have left.
            let left = self.max_states.saturating_sub(self.searched.get());
            let share = left / (scopes.len() - index);
            if share < 2 {
                is_bounded = true;
                continue;
            }

            let side = ModelSide::new(&rules, self.scenario, scope.clone())?;
            let navigator = CachingNavigator::new(side);
            match navigator.find(&[], share, &|view| self.is_true_in(view)) {
                SearchResult::Path(path) => found.push((navigator, path)),
                SearchResult::Exhausted(reachable) => states += reachable,
                SearchResult::Bounded(explored) => {
                    states += explored;
                    is_bounded = true;
                }
            }
        }

        Ok(match found.into_iter().min_by_key(|(_, path)| path.len()) {
            Some((navigator, path)) => Answer::True(Box::new(navigator), path),
            None if is_bounded => Answer::Bounded(states),
            None => Answer::False(states),
        })
    }
}

#[cfg(test)]
mod tests;
