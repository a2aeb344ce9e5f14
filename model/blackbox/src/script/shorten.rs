//! Shortens the path of a walk.

use std::collections::BTreeMap;
use std::iter::successors;
use std::mem::discriminant;

use klog_trace::searched::{Action, Goal};
use levelwise::walks::{Follower, without_one, without_runs, without_two};

use super::{Followed, Setting, Way};
use crate::oracle::Halted;
use crate::recovery::{Outcome, Patience, pursue};
use crate::world::World;

impl Setting {
    /// Leaves out whatever the finding does not need, for as long as the oracle allows.
    pub fn shorten(&self, way: &Way) -> Result<Way, Halted> {
        match way {
            Way::Violation(path) => self.needed_by(path).shorten_violation(path),
            Way::Stall(path, Some((goal, outcome))) => self.shorten_stall(path, *goal, *outcome),
            Way::Stall(path, None) => match self.miss(&self.follow(path)?.state, None)? {
                Some(miss) => self.shorten(&miss.after(path.clone())),
                None => Ok(way.clone()),
            },
        }
    }

    /// Long attempts take too long to be made for each cut, so it first tries brief ones.
    fn shorten_stall(&self, path: &[Action], goal: Goal, outcome: Outcome) -> Result<Way, Halted> {
        let allowed = self.oracle.allowed();
        let last = if outcome == Outcome::Stalled { Patience::Usual } else { Patience::Attempts };
        for patience in [Patience::Glance, Patience::Brief, last] {
            let failure = if patience == last { outcome } else { Outcome::Undecided };
            self.oracle.allow(allowed);
            let shorter = self.cut(path, |world, end| {
                end.finding.is_none()
                    && self.sought.goals(world, &end.state).contains(&goal)
                    && pursue(world, &end.state, goal, patience)
                        .is_ok_and(|it| it.outcome == failure)
            });

            self.oracle.allow(u64::MAX);
            let miss = self.miss(&self.follow(&shorter)?.state, Some(goal))?;
            if let Some(miss) = miss.filter(|it| [outcome, Outcome::Stalled].contains(&it.outcome))
            {
                return Ok(miss.after(shorter));
            }
        }
        Ok(Way::Stall(path.to_vec(), Some((goal, outcome))))
    }

    fn shorten_violation(&self, path: &[Action]) -> Result<Way, Halted> {
        let kind = |end: &Followed| end.finding.as_ref().map(discriminant);
        let wanted = kind(&self.follow(path)?);
        Ok(Way::Violation(self.cut(path, |_, end| kind(end) == wanted)))
    }

    fn cut(
        &self,
        path: &[Action],
        is_hit: impl Fn(&mut World<'_>, &Followed) -> bool,
    ) -> Vec<Action> {
        let world = &mut self.roomy_world();
        let follow = &mut |script: &[Action]| {
            self.oracle.check().ok()?;
            let followed = self.follow_in(world, script).ok()?;
            is_hit(world, &followed).then_some(followed.path)
        };
        // A stall often begins long before its walk ends.
        let lengths = successors(Some(1), |length| Some(length + 1 + length / 3));
        let mut prefixes = lengths.take_while(|length| *length < path.len());
        let prefix = prefixes.find_map(|length| follow(&path[..length]));

        let mut path = without_runs(prefix.unwrap_or_else(|| path.to_vec()), follow);
        while let Some(shorter) = without_one(&path, follow)
            .or_else(|| self.without_a_cause(&path, follow))
            .or_else(|| without_two(&path, follow))
        {
            path = shorter;
        }
        path
    }

    /// Leaves out a step, with the deliveries of its messages, and of the replies to those.
    fn without_a_cause(
        &self,
        path: &[Action],
        follow: Follower<'_, Action>,
    ) -> Option<Vec<Action>> {
        let causes = self.causes(path)?;
        (0..path.len()).rev().find_map(|first| {
            let mut is_cut = vec![false; path.len()];
            for (step, cause) in causes.iter().enumerate() {
                is_cut[step] = step == first || cause.is_some_and(|cause| is_cut[cause]);
            }
            let kept = path.iter().zip(is_cut).filter(|(_, is_cut)| !is_cut);
            follow(&kept.map(|(action, _)| *action).collect::<Vec<_>>())
        })
    }

    /// For each delivery of a path, the step that has most likely sent its message, or has broken
    /// its link.
    fn causes(&self, path: &[Action]) -> Option<Vec<Option<usize>>> {
        let mut world = self.roomy_world();
        let mut state = world.start().ok()?;
        let mut senders = BTreeMap::new();
        let mut causes = Vec::new();

        for (step, &action) in path.iter().enumerate() {
            let before = state;
            world.take(&mut state, action).ok()?;
            causes.push(match action {
                Action::Deliver { from, to, place } => {
                    let message = world.queue(before.link(from, to))[usize::from(place)];
                    senders.get(&(to, message)).copied()
                }
                Action::Notice { broker, peer } => {
                    path[..step].iter().rposition(|earlier| match *earlier {
                        Action::Cut { one, other } => {
                            (one, other) == (broker.min(peer), broker.max(peer))
                        }
                        Action::Restart { broker, .. }
                        | Action::PowerLoss { broker, .. }
                        | Action::Doom { broker, .. } => broker == peer,
                        _ => false,
                    })
                }
                _ => None,
            });

            let Some(from) = action.broker() else { continue };
            for to in world.ids() {
                let earlier = world.queue(before.link(from, to));
                let later = world.queue(state.link(from, to));
                for message in later.iter().filter(|message| !earlier.contains(message)) {
                    senders.insert((to, *message), step);
                }
            }
        }
        Some(causes)
    }
}
