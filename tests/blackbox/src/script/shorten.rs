//! Shortens the path of a walk.

use std::collections::BTreeMap;
use std::mem::discriminant;

use klog_trace::searched::Action;
use levelwise::walks::{Follower, without_one, without_runs, without_two};

use super::{Followed, Setting, Way};
use crate::oracle::Halted;
use crate::recovery::{Outcome, brief_recovery, recovery};
use crate::world::World;

impl Setting {
    /// Leaves out whatever the finding does not need, for as long as the oracle allows.
    pub fn shorten(&self, way: &Way) -> Result<Way, Halted> {
        let path = match way {
            Way::Violation(path) => return self.needed_by(path).shorten_violation(path),
            Way::Stall(path) => path,
        };

        let attempt = recovery(&mut self.world(), &self.follow(path)?.state)?;
        if attempt.outcome == Outcome::Wrong {
            return self.shorten(&Way::Violation([&path[..], &attempt.path].concat()));
        }

        // Long attempts take too long to be made for each cut.
        let outcome = attempt.outcome;
        let test = if outcome == Outcome::Undecided { brief_recovery } else { recovery };
        let shorter = self.cut(path, |world, end| {
            end.finding.is_none() && test(world, &end.state).is_ok_and(|it| it.outcome == outcome)
        });

        self.oracle.allow(u64::MAX);
        let holds = recovery(&mut self.world(), &self.follow(&shorter)?.state)?.outcome == outcome;
        Ok(Way::Stall(if holds { shorter } else { path.clone() }))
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
        let mut path = without_runs(path.to_vec(), follow);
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
                        Action::Restart { broker, .. } | Action::PowerLoss { broker, .. } => {
                            broker == peer
                        }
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
