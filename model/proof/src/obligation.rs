//! The proof obligations: the invariant holds in the initial state, every step preserves it, and it
//! implies the theorems.
//!
//! A *clause* is one conjunct of the invariant.

use crate::smt::Query;
use crate::solver::{Answer, Solver};
use crate::spec::{Claim, Spec, Step};
use crate::term::{FREE, Op, Term};

#[derive(Clone, Copy, Debug)]
pub struct Obligation<'a> {
    spec: &'a Spec,
    about: About<'a>,
    pub claim: &'a Claim,
}

#[derive(Clone, Copy, Debug)]
enum About<'a> {
    Start,
    Theorem,
    Before(&'a Step),
    After(&'a Step),
}

impl Spec {
    /// Returns all obligations. A clause needs no obligation for a step that changes none of the
    /// clause's symbols.
    pub fn obligations(&self) -> Vec<Obligation<'_>> {
        let of = |about| move |claim| Obligation { spec: self, about, claim };
        let mut all: Vec<_> = self.clauses.iter().map(of(About::Start)).collect();
        for step in self.possible_steps() {
            let changes = |op| matches!(op, Op::Apply(it) if step.changes(it));
            let touched = self.clauses.iter().filter(|it| it.term.contains(&changes));
            all.extend(step.checks.iter().map(of(About::Before(step))));
            all.extend(touched.map(of(About::After(step))));
        }
        all.extend(self.theorems.iter().map(of(About::Theorem)));
        all
    }

    /// Returns the obligations that `other` does not have. `other` is the same system under
    /// different rules.
    pub fn obligations_beyond(&self, other: &Self) -> Vec<Obligation<'_>> {
        let known = other.obligations();
        let mut all = self.obligations();
        all.retain(|it| !known.iter().any(|known| it.is_same_as(known)));
        all
    }

    /// Whether the axioms are satisfiable. If they are, the invariant is satisfiable too, because
    /// it holds in the initial state.
    pub fn is_consistent(&self, solver: &Solver) -> Result<bool, String> {
        let hypotheses = self.axioms.iter().map(|it| ("axiom", it)).collect();
        let goal = ("false", &Term::truth(false));
        let query = Query { spec: self, hypotheses, goal, after: None };
        match solver.ask(&query.to_string())? {
            Answer::Holds => Ok(false),
            Answer::Fails => Ok(true),
            Answer::Unknown => Err(undecided(solver, "gave up", "the axioms")),
            Answer::Hung => Err(undecided(solver, "hung", "the axioms")),
        }
    }

    /// Returns the name of an obligation that fails if `clause` is removed from the invariant.
    pub fn needs(&self, clause: &str, solver: &Solver) -> Result<Option<String>, String> {
        let mut without = self.clone();
        without.clauses.retain(|it| it.name != clause);
        let mut users = without.obligations();
        users.retain(|it| it.claim.uses.contains(&clause));
        users.sort_by_key(|it| (it.step().is_some(), it.claim.uses.len()));
        let mut given_up = None;
        for obligation in users {
            match obligation.decide(solver)? {
                Answer::Holds => {}
                Answer::Fails => return Ok(Some(obligation.name())),
                Answer::Unknown => given_up = Some(obligation.name()),
                Answer::Hung => return Err(undecided(solver, "hung", &obligation.name())),
            }
        }
        given_up.map_or(Ok(None), |name| Err(undecided(solver, "gave up", &name)))
    }
}

fn undecided(solver: &Solver, how: &str, query: &str) -> String {
    format!("{} {how} on {query}; raise --max-seconds, or try another --solver", solver.name)
}

impl<'a> Obligation<'a> {
    pub fn step(&self) -> Option<&'a Step> {
        match self.about {
            About::Before(step) | About::After(step) => Some(step),
            About::Start | About::Theorem => None,
        }
    }

    /// Returns the name of the obligation's step, or `start` or `theorem`.
    pub fn place(&self) -> &'static str {
        let other = if matches!(self.about, About::Start) { "start" } else { "theorem" };
        self.step().map_or(other, |step| step.name)
    }

    pub fn name(&self) -> String {
        format!("{}.{}", self.place(), self.claim.name)
    }

    /// Returns the obligation in SMT-LIB, with the whole invariant as hypothesis. The obligation
    /// holds if a solver responds `unsat`.
    pub fn script(&self) -> String {
        self.query(&|_| true, |it| it.to_string())
    }

    #[expect(clippy::redundant_closure_for_method_calls, reason = "it must take any lifetime")]
    pub fn is_decidable(&self) -> bool {
        self.query(&|_| true, |it| it.is_stratified())
    }

    /// Asks the solver whether the obligation holds. The first attempt assumes only the clauses in
    /// `uses`, which is much faster. Only an attempt with the whole invariant can show a failure.
    pub fn decide(&self, solver: &Solver) -> Result<Answer, String> {
        let is_used = |name: &str| name == self.claim.name || self.claim.uses.contains(&name);
        match solver.ask(&self.query(&is_used, |it| it.to_string()))? {
            answer @ (Answer::Holds | Answer::Hung) => Ok(answer),
            Answer::Fails | Answer::Unknown => solver.ask(&self.script()),
        }
    }

    /// Whether two obligations are equivalent. The invariant's clauses are the same under all
    /// rules, so they are left out when the hypotheses are compared.
    fn is_same_as(&self, other: &Obligation<'_>) -> bool {
        let own = |it: &Obligation<'_>| it.query(&|_| false, |it| it.to_string());
        (self.place(), self.claim) == (other.place(), other.claim)
            && (self.step() == other.step() || own(self) == own(other))
    }

    /// Returns the theorems, for every `E` and `X`, and the step's assertions that may be assumed.
    /// No proof is circular, because a theorem or an assertion gets only those above it.
    fn lemmas(&self) -> Vec<(&'static str, Term)> {
        let spec = self.spec;
        let above = |all: &'a [Claim]| {
            &all[..all.iter().position(|claim| claim == self.claim).unwrap_or(all.len())]
        };
        let (theorems, checks): (&[Claim], &[Claim]) = match self.about {
            About::Start => (&[], &[]),
            About::Theorem => (above(&spec.theorems), &[]),
            About::Before(step) => (&spec.theorems, above(&step.checks)),
            About::After(step) => (&spec.theorems, &step.checks),
        };
        let theorems = theorems.iter().map(|theorem| (theorem, &FREE[..]));
        let all = theorems.chain(checks.iter().map(|check| (check, &[][..])));
        let lemmas = all.filter(|(claim, _)| spec.is_lemma(claim));
        lemmas.map(|(claim, free)| (claim.name, claim.term.clone().for_all(free))).collect()
    }

    fn query<T>(&self, is_used: &dyn Fn(&str) -> bool, with: fn(&Query<'_>) -> T) -> T {
        let spec = self.spec;
        let lemmas = self.lemmas();
        let mut hypotheses: Vec<_> = spec.axioms.iter().map(|it| ("axiom", it)).collect();
        if !matches!(self.about, About::Start) {
            let clauses = spec.clauses.iter().map(|it| (it.name, &it.term));
            let known = clauses.chain(lemmas.iter().map(|(name, term)| (*name, term)));
            hypotheses.extend(known.filter(|it| is_used(it.0)));
        }
        let guards = self.step().into_iter().flat_map(|step| &step.guards);
        hypotheses.extend(guards.map(|it| (it.name, &it.term)));
        let after = match self.about {
            About::Start => Some(&spec.start),
            About::After(step) => Some(step),
            About::Theorem | About::Before(_) => None,
        };
        with(&Query { spec, hypotheses, goal: (self.claim.name, &self.claim.term), after })
    }
}
