//! Explicitly listed spaces, and brute-force oracles for them that share no code with the engine.
//!
//! An action leads to a state, is a no-op (`Same`), or leaves the model's bounds (`Outside`). The
//! liveness formulas are about the state predicates `RED` and `BLUE`.

use levelwise::fingerprint::mix;
use levelwise::{Goal, Sink, Space};

/// Where an action leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    State(usize),
    Same,
    Outside,
}

/// An action of a state.
#[derive(Clone, Copy, Debug)]
pub struct Action {
    pub kind: usize,
    pub to: Target,
    /// Whether the action hits the goal `BAD_STEP`.
    pub is_bad: bool,
    /// Whether the action also reports a guard rejection.
    pub refused: bool,
}

/// A state, with a bit mask of the goals that it hits, and its actions.
#[derive(Clone, Debug, Default)]
pub struct State {
    pub hits: u64,
    pub actions: Vec<Action>,
}

/// A space whose states and actions are listed explicitly.
#[derive(Clone, Debug)]
pub struct ExplicitSpace {
    pub seed: u64,
    pub initial: Vec<usize>,
    pub states: Vec<State>,
    pub kinds: usize,
    /// The state in which the model panics, and the number of actions that it emits first.
    pub panics: Option<(usize, usize)>,
}

// The index of each goal: an invariant of states, a state to reach, an invariant of steps, and two
// predicates that the graph records.
pub const BAD: usize = 0;
pub const WITNESS: usize = 1;
pub const BAD_STEP: usize = 2;
pub const RED: usize = 3;
pub const BLUE: usize = 4;

/// A deterministic RNG (splitmix64).
pub struct Rng(pub u64);

impl Rng {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        (mix(self.0) % end as u64) as usize
    }

    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }
}

impl ExplicitSpace {
    /// Builds a random space of at most `size` states, some of which may be unreachable.
    pub fn random(seed: u64, size: usize) -> Self {
        let mut rng = Rng(seed << 20);
        let len = 1 + rng.below(size);
        let kinds = 1 + rng.below(3);
        let red_odds = 2 + rng.below(4);
        let most_actions = 1 + rng.below(4);
        let leaving_odds = 4 + rng.below(40);
        let idle_odds = 4 + rng.below(40);

        let state = |rng: &mut Rng| {
            let bit = |hit: bool, goal: usize| u64::from(hit) << goal;
            let hits = bit(rng.one_in(9), BAD)
                | bit(rng.one_in(9), WITNESS)
                | bit(rng.one_in(red_odds), RED)
                | bit(rng.one_in(3), BLUE);
            let action = |rng: &mut Rng| Action {
                kind: rng.below(kinds),
                to: if rng.one_in(leaving_odds) {
                    Target::Outside
                } else if rng.one_in(idle_odds) {
                    Target::Same
                } else {
                    Target::State(rng.below(len))
                },
                is_bad: rng.one_in(20),
                refused: rng.one_in(5),
            };
            let actions = (0..rng.below(most_actions + 1)).map(|_| action(rng)).collect();
            State { hits, actions }
        };

        let states = (0..len).map(|_| state(&mut rng)).collect();
        let initial = (0..=rng.below(3)).map(|_| rng.below(len)).collect();
        Self { seed, initial, states, kinds, panics: None }
    }

    /// Encodes a state together with its predecessor, to test that one state may have many rows.
    fn row(state: usize, from: usize) -> [u32; 2] {
        [state as u32, from as u32]
    }

    fn fingerprint(&self, state: usize) -> u64 {
        mix(self.seed ^ mix(state as u64))
    }
}

impl Space for ExplicitSpace {
    /// The source state, and the action's index in it.
    type Action = (usize, usize);
    type Worker = ();

    fn worker(&self) {}

    fn seed(&self) -> u64 {
        self.seed
    }

    fn kinds(&self) -> Vec<String> {
        (0..self.kinds).map(|kind| format!("kind {kind}")).collect()
    }

    fn guards(&self) -> Vec<String> {
        vec!["guard".to_owned()]
    }

    fn goals(&self) -> Vec<Goal> {
        vec![
            Goal::always("bad"),
            Goal::sometimes("witness"),
            Goal::always("bad step"),
            Goal::tally("red"),
            Goal::tally("blue"),
        ]
    }

    fn initial(&self, (): &mut (), sink: &mut impl Sink<Self::Action>) {
        for &state in &self.initial {
            sink.start(self.fingerprint(state), &Self::row(state, usize::MAX));
        }
    }

    fn visit(&self, (): &mut (), row: &[u32], sink: &mut impl Sink<Self::Action>) {
        let source = row[0] as usize;
        let state = &self.states[source];
        for goal in [BAD, WITNESS, RED, BLUE] {
            if sink.open() & state.hits & 1 << goal != 0 {
                sink.hit(goal);
            }
        }

        if !sink.expands() {
            return;
        }

        for (n, action) in state.actions.iter().enumerate() {
            assert_ne!(self.panics, Some((source, n)), "planted");
            match action.to {
                Target::State(to) => {
                    sink.step(action.kind, self.fingerprint(to), &Self::row(to, source), || {
                        (source, n)
                    });
                }
                Target::Same => sink.stays(action.kind, || (source, n)),
                Target::Outside => sink.leaves(action.kind, || (source, n)),
            }
            if action.is_bad && sink.open() & 1 << BAD_STEP != 0 {
                sink.hit_step(BAD_STEP);
            }
            if action.refused {
                sink.refused(0);
            }
        }
        assert_ne!(self.panics, Some((source, state.actions.len())), "planted");
    }
}

/// Which actions the oracle ignores. `closed` ignores the actions that leave the bounds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scope {
    pub closed: bool,
    pub skip_no_ops: bool,
}

/// Returns all reachable states in breadth-first order, each with its depth.
pub fn breadth_first(space: &ExplicitSpace) -> Vec<(usize, usize)> {
    let mut found: Vec<(usize, usize)> = Vec::new();
    let add = |found: &mut Vec<(usize, usize)>, state, depth| {
        if !found.iter().any(|(known, _)| *known == state) {
            found.push((state, depth));
        }
    };
    for &state in &space.initial {
        add(&mut found, state, 0);
    }

    let mut next = 0;
    while next < found.len() {
        let (state, depth) = found[next];
        for action in &space.states[state].actions {
            if let Target::State(to) = action.to {
                add(&mut found, to, depth + 1);
            }
        }
        next += 1;
    }
    found
}

/// The reflexive transitive closure, by Floyd-Warshall.
pub fn closure(space: &ExplicitSpace, allowed: impl Fn(&Action) -> bool) -> Vec<Vec<bool>> {
    let len = space.states.len();
    let mut reaches = vec![vec![false; len]; len];
    for (n, state) in space.states.iter().enumerate() {
        reaches[n][n] = true;
        for action in state.actions.iter().filter(|action| allowed(action)) {
            if let Target::State(to) = action.to {
                reaches[n][to] = true;
            }
        }
    }

    for via in 0..len {
        for from in 0..len {
            for to in 0..len {
                reaches[from][to] |= reaches[from][via] && reaches[via][to];
            }
        }
    }
    reaches
}

/// Whether the oracle counts this action, given what `scope` ignores.
pub fn is_in_scope(action: &Action, scope: Scope) -> bool {
    match action.to {
        Target::State(_) => true,
        Target::Same => !scope.skip_no_ops,
        Target::Outside => !scope.closed,
    }
}

/// Where an action leads, if it leads to a state.
pub fn target(from: usize, action: &Action) -> Option<usize> {
    match action.to {
        Target::State(to) => Some(to),
        Target::Same => Some(from),
        Target::Outside => None,
    }
}

/// A negated liveness property.
pub struct Query<'a> {
    pub scope: Scope,
    /// The kinds of action that are weakly fair.
    pub fair: &'a [usize],
    /// Whether fairness counts only the actions that change the state.
    pub changing: bool,
    /// Whether the part of a run that violates the property may start in this state.
    pub begins: &'a dyn Fn(usize) -> bool,
    /// Whether no state of that part may satisfy `RED`.
    pub avoids_red: bool,
    /// Whether a violating run must infinitely often visit a state that does not satisfy `RED`.
    pub lacks_red: bool,
}

impl Query<'_> {
    pub fn is_red(space: &ExplicitSpace, state: usize) -> bool {
        space.states[state].hits & 1 << RED != 0
    }

    fn allows(&self, space: &ExplicitSpace, state: usize) -> bool {
        !(self.avoids_red && Self::is_red(space, state))
    }

    /// The distance to each state that a violating suffix can reach, by relaxation to a fixpoint.
    pub fn distances(&self, space: &ExplicitSpace) -> Vec<Option<usize>> {
        let mut distances = vec![None; space.states.len()];
        for (state, depth) in breadth_first(space) {
            if (self.begins)(state) && self.allows(space, state) {
                distances[state] = Some(depth);
            }
        }

        loop {
            let before = distances.clone();
            for (n, state) in space.states.iter().enumerate() {
                for to in state.actions.iter().filter_map(|action| target(n, action)) {
                    if let Some(next) = distances[n].map(|depth| depth + 1)
                        && self.allows(space, to)
                        && distances[to].is_none_or(|known| next < known)
                    {
                        distances[to] = Some(next);
                    }
                }
            }
            if before == distances {
                return distances;
            }
        }
    }

    /// Whether the property is violated by a run that stays in `states` forever, and keeps taking
    /// every action between them.
    pub fn is_violation(&self, space: &ExplicitSpace, states: &[usize]) -> bool {
        let edges_within = |n: usize| {
            let all =
                space.states[n].actions.iter().filter(|action| is_in_scope(action, self.scope));
            all.filter_map(move |action| target(n, action).map(|to| (action, to)))
                .filter(|(_, to)| states.contains(to))
        };
        let has_edge = states.iter().any(|n| edges_within(*n).next().is_some());

        // Strongly connected: the first state reaches all, and all reach the first.
        let mut reached = vec![states[0]];
        let mut reaching = vec![states[0]];
        for _ in states {
            for &n in states {
                for (_, to) in edges_within(n) {
                    if reached.contains(&n) && !reached.contains(&to) {
                        reached.push(to);
                    }
                    if reaching.contains(&to) && !reaching.contains(&n) {
                        reaching.push(n);
                    }
                }
            }
        }
        let connected = reached.len() == states.len() && reaching.len() == states.len();

        // Weak fairness: each fair kind is taken in the cycle, or disabled in one of its states.
        let counts_for_fairness = |n: usize, action: &Action| {
            is_in_scope(action, self.scope) && !(self.changing && target(n, action) == Some(n))
        };
        let fair = self.fair.iter().all(|kind| {
            let is_of_kind =
                |n: usize, action: &Action| action.kind == *kind && counts_for_fairness(n, action);
            let is_taken_in = |&n: &usize| edges_within(n).any(|(action, _)| is_of_kind(n, action));
            let is_disabled_in =
                |&n: &usize| !space.states[n].actions.iter().any(|action| is_of_kind(n, action));
            states.iter().any(is_taken_in) || states.iter().any(is_disabled_in)
        });

        let leaves_red_if_required =
            !self.lacks_red || states.iter().any(|n| !Self::is_red(space, *n));
        has_edge && connected && fair && leaves_red_if_required
    }

    /// Returns the fewest steps in which a violating run reaches its cycle or terminal state. Tries
    /// every set of states as the cycle.
    pub fn nearest_violation(&self, space: &ExplicitSpace) -> Option<usize> {
        let distances = self.distances(space);
        let reachable: Vec<usize> =
            (0..distances.len()).filter(|n| distances[*n].is_some()).collect();

        let ends = reachable.iter().filter(|&&n| {
            let is_terminal =
                !space.states[n].actions.iter().any(|action| is_in_scope(action, self.scope));
            is_terminal && (!self.lacks_red || !Self::is_red(space, n))
        });
        let mut nearest = ends.filter_map(|n| distances[*n]).min();

        // Bit `n` of `set` says whether the cycle has the reachable state at index `n`.
        for set in 1_usize..1 << reachable.len() {
            let states: Vec<usize> =
                (0..reachable.len()).filter(|n| set & 1 << n != 0).map(|n| reachable[n]).collect();
            let distance = states.iter().filter_map(|n| distances[*n]).min();
            if distance < nearest.or(Some(usize::MAX)) && self.is_violation(space, &states) {
                nearest = distance;
            }
        }
        nearest
    }
}
