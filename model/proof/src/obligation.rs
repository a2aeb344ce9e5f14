//! The proof obligations: the invariant holds in the initial state, every step preserves it, and it
//! implies the theorems.
//!
//! A claim's `uses` names the claims that its proof is expected to need. A theorem or an assertion
//! that another claim uses is a *lemma*. Claims may mention the free variables `E`, an epoch, and
//! `X`, a log.

use crate::smt::{NamedTerm, Query};
use crate::solver::{Answer, Solver};
use crate::spec::{Claim, Spec, Step};
use crate::term::{FREE, Op, Term};

#[derive(Clone, Copy, Debug)]
pub struct Obligation<'a> {
    spec: &'a Spec,
    about: About<'a>,
    pub claim: &'a Claim,
}

/// The state in which a claim must hold.
#[derive(Clone, Copy, Debug)]
enum About<'a> {
    /// The initial state.
    Start,
    /// Any state that satisfies the invariant.
    Theorem,
    /// Any such state in which the step is enabled.
    Before(&'a Step),
    /// The state after the step.
    After(&'a Step),
}

impl Spec {
    /// Returns all obligations. A clause needs no obligation for a step that changes none of the
    /// clause's symbols.
    pub fn obligations(&self) -> Vec<Obligation<'_>> {
        let mut obligations = Vec::new();
        let mut add = |about, claim| obligations.push(Obligation { spec: self, about, claim });

        for clause in &self.clauses {
            add(About::Start, clause);
        }
        for step in self.possible_steps() {
            for check in &step.checks {
                add(About::Before(step), check);
            }
            let is_changed = |op| matches!(op, Op::Apply(symbol) if step.changes(symbol));
            for clause in self.clauses.iter().filter(|clause| clause.term.contains(&is_changed)) {
                add(About::After(step), clause);
            }
        }
        for theorem in &self.theorems {
            add(About::Theorem, theorem);
        }
        obligations
    }

    /// Returns the obligations that `other` does not have. `other` is the same system under
    /// different rules.
    pub fn obligations_beyond(&self, other: &Self) -> Vec<Obligation<'_>> {
        let known = other.obligations();
        let mut obligations = self.obligations();
        obligations.retain(|obligation| !known.iter().any(|known| obligation.is_same_as(known)));
        obligations
    }

    /// Whether the axioms are satisfiable. If they are, the invariant is satisfiable too, because
    /// it holds in the initial state.
    pub fn is_consistent(&self, solver: &Solver) -> Result<bool, String> {
        // Only contradictory axioms imply `false`.
        let goal = NamedTerm { name: "false", term: &Term::truth(false) };
        let query = Query { spec: self, hypotheses: self.named_axioms(), goal, after: None };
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
        without.clauses.retain(|kept| kept.name != clause);

        let mut users = without.obligations();
        users.retain(|user| user.claim.uses.contains(&clause));
        // Try those without a step first, and then those with the fewest hypotheses.
        users.sort_by_key(|user| (user.step().is_some(), user.claim.uses.len()));

        // If the solver gives up on one obligation, a later one may still show the need.
        let mut given_up = None;
        for obligation in users {
            match obligation.decide(solver)? {
                Answer::Holds => {}
                Answer::Fails => return Ok(Some(obligation.name())),
                Answer::Unknown => given_up = Some(obligation.name()),
                Answer::Hung => return Err(undecided(solver, "hung", &obligation.name())),
            }
        }
        match given_up {
            Some(name) => Err(undecided(solver, "gave up", &name)),
            None => Ok(None),
        }
    }

    fn named_axioms(&self) -> Vec<NamedTerm<'_>> {
        self.axioms.iter().map(|term| NamedTerm { name: "axiom", term }).collect()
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
        match self.about {
            About::Start => "start",
            About::Theorem => "theorem",
            About::Before(step) | About::After(step) => step.name,
        }
    }

    pub fn name(&self) -> String {
        format!("{}.{}", self.place(), self.claim.name)
    }

    /// Returns the obligation in SMT-LIB, with the whole invariant as hypothesis. The obligation
    /// holds if a solver responds `unsat`.
    pub fn script(&self) -> String {
        self.script_assuming(&|_| true)
    }

    /// Like [`Self::script`], with only the clauses and lemmas whose names `is_assumed` accepts.
    fn script_assuming(&self, is_assumed: &dyn Fn(&str) -> bool) -> String {
        self.query(&self.lemmas(), is_assumed).to_string()
    }

    pub fn is_decidable(&self) -> bool {
        self.query(&self.lemmas(), &|_| true).is_stratified()
    }

    /// Asks the solver whether the obligation holds. The first attempt assumes only the clauses in
    /// `uses`, which is much faster. Only an attempt with the whole invariant can show a failure.
    pub fn decide(&self, solver: &Solver) -> Result<Answer, String> {
        let is_used = |name: &str| name == self.claim.name || self.claim.uses.contains(&name);
        match solver.ask(&self.script_assuming(&is_used))? {
            answer @ (Answer::Holds | Answer::Hung) => Ok(answer),
            Answer::Fails | Answer::Unknown => solver.ask(&self.script()),
        }
    }

    /// Whether two obligations are equivalent. The invariant's clauses are the same under all
    /// rules, so they are left out when the hypotheses are compared.
    fn is_same_as(&self, other: &Obligation<'_>) -> bool {
        if self.place() != other.place() || self.claim != other.claim {
            return false;
        }
        self.step() == other.step()
            || self.script_assuming(&|_| false) == other.script_assuming(&|_| false)
    }

    /// Returns the theorems, for every `E` and `X`, and the step's assertions that may be assumed.
    /// No proof is circular, because a theorem or an assertion gets only those above it.
    fn lemmas(&self) -> Vec<(&'static str, Term)> {
        let spec = self.spec;
        let (theorems, checks): (&[Claim], &[Claim]) = match self.about {
            About::Start => (&[], &[]),
            About::Theorem => (self.claims_above(&spec.theorems), &[]),
            About::Before(step) => (&spec.theorems, self.claims_above(&step.checks)),
            About::After(step) => (&spec.theorems, &step.checks),
        };

        let mut lemmas = Vec::new();
        for theorem in theorems.iter().filter(|theorem| spec.is_lemma(theorem)) {
            lemmas.push((theorem.name, theorem.term.clone().for_all(&FREE)));
        }
        for check in checks.iter().filter(|check| spec.is_lemma(check)) {
            lemmas.push((check.name, check.term.clone()));
        }
        lemmas
    }

    /// Returns the claims that precede this obligation's own.
    fn claims_above(&self, claims: &'a [Claim]) -> &'a [Claim] {
        let own = claims.iter().position(|claim| claim == self.claim);
        &claims[..own.unwrap_or(claims.len())]
    }

    /// Builds the query. Its hypotheses are the axioms, the clauses and lemmas whose names
    /// `is_assumed` accepts, and the guards of the step.
    fn query<'q>(
        &'q self,
        lemmas: &'q [(&'static str, Term)],
        is_assumed: &dyn Fn(&str) -> bool,
    ) -> Query<'q> {
        let spec = self.spec;
        let mut hypotheses = spec.named_axioms();

        // No state precedes the initial one, so there the invariant cannot be assumed.
        if !matches!(self.about, About::Start) {
            let clauses = spec.clauses.iter().map(|clause| (clause.name, &clause.term));
            let lemmas = lemmas.iter().map(|(name, term)| (*name, term));
            for (name, term) in clauses.chain(lemmas) {
                if is_assumed(name) {
                    hypotheses.push(NamedTerm { name, term });
                }
            }
        }
        if let Some(step) = self.step() {
            for guard in &step.guards {
                hypotheses.push(NamedTerm { name: guard.name, term: &guard.term });
            }
        }

        let goal = NamedTerm { name: self.claim.name, term: &self.claim.term };
        let after = match self.about {
            About::Start => Some(&spec.start),
            About::After(step) => Some(step),
            About::Theorem | About::Before(_) => None,
        };
        Query { spec, hypotheses, goal, after }
    }
}
