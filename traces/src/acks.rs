//! The guarantee of each `acks` setting, and the detection of lost records.
//!
//! Unlike a [`Property`](crate::open::property::Property), these goals depend on what was produced. They
//! are checked even after [more failures than replication tolerates](crate::open::Ghost::outside_claim).

use std::fmt;

use crate::open::action::{Acks, Action, Node};
use crate::open::bounds::Unclean;
use crate::open::property::{Kind, first_missing};
use crate::open::trace::{Step, Trace};
use crate::open::view::{ClusterView, World};

/// A goal that either looks for a lost record or checks a guarantee to producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "`sentence` says it")]
pub enum AcksGoal {
    DataLoss,
    ReadDataLoss,
    LeaderKeeps,
    AtMostOnce,
    OneCopySuffices,
}

impl AcksGoal {
    /// Every goal, in declaration order.
    pub const ALL: &[Self] = &[
        Self::DataLoss,
        Self::ReadDataLoss,
        Self::LeaderKeeps,
        Self::AtMostOnce,
        Self::OneCopySuffices,
    ];

    /// The id used on the command line and in files.
    pub fn id(self) -> &'static str {
        match self {
            Self::DataLoss => "data-loss",
            Self::ReadDataLoss => "read-data-loss",
            Self::LeaderKeeps => "acks-1-leader-keeps",
            Self::AtMostOnce => "acks-0-at-most-once",
            Self::OneCopySuffices => "one-copy-suffices",
        }
    }

    /// The inverse of [`Self::id`].
    pub fn by_id(id: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|goal| goal.id() == id)
    }

    /// Returns whether the goal is an invariant or a witness (a situation to look for). A lost
    /// record is a witness and not a violation, because the configuration may allow the loss.
    pub fn kind(self) -> Kind {
        match self {
            Self::DataLoss | Self::ReadDataLoss => Kind::Witness,
            Self::LeaderKeeps | Self::AtMostOnce | Self::OneCopySuffices => Kind::Always,
        }
    }

    /// Describes the goal in one sentence.
    pub fn sentence(self) -> &'static str {
        match self {
            Self::DataLoss => {
                "a current leader lacks a record that was committed, or appended with acks=1 or \
                 acks=0, within the guarantee or outside it"
            }
            Self::ReadDataLoss => "a current leader lacks a record that consumers could read",
            Self::LeaderKeeps => {
                "a leader keeps its records while its leader epoch lasts: the first leader has \
                 every produced record, and a later leader has every record of its epoch that is \
                 in any log"
            }
            Self::AtMostOnce => "no log has a record twice, or before one that was sent earlier",
            Self::OneCopySuffices => {
                "a committed record is in some log and in every current leader's, however many \
                 brokers fail, unless a power loss or a reassignment took its last copy from the \
                 replicas, or an operator allowed an unclean election"
            }
        }
    }

    /// Whether the goal is checked by default when producers use these `acks` settings.
    pub fn applies_to(self, acks: &[Acks]) -> bool {
        match self {
            Self::DataLoss | Self::OneCopySuffices => true,
            // If all producers use acks=all, this goal is the same as `DataLoss`.
            Self::ReadDataLoss => weak_acks(acks).is_some(),
            Self::LeaderKeeps => acks.contains(&Acks::Leader),
            Self::AtMostOnce => acks.contains(&Acks::None),
        }
    }

    /// Whether the witness holds, or the invariant is violated, in this state. `appended` is the
    /// number of records that producers have appended so far.
    pub fn is_hit<W: World>(self, world: &W, appended: u8, acks: &[Acks]) -> bool {
        let mut leaders = world.nodes().filter(|n| world.leads_now(*n));
        // A log's length includes its deleted records.
        let lacks_one = |leader| world.log(leader).len() < appended.into();
        match self {
            Self::DataLoss => leaders.any(|leader| {
                weak_acks(acks).is_some() && lacks_one(leader)
                    || first_missing(world, leader).is_some()
            }),
            Self::ReadDataLoss => leaders.any(|leader| first_missing(world, leader).is_some()),
            Self::LeaderKeeps => leaders.any(|leader| {
                let (own, epoch) = (world.broker(leader), world.controller().image.leader_epoch);
                let mut copies = world.nodes().flat_map(|n| world.broker(n).records());
                epoch == 0 && lacks_one(leader)
                    || copies.any(|(offset, record)| {
                        let is_due = record.epoch == epoch && offset >= own.log_start.into();
                        is_due && own.log.get(offset) != Some(record)
                    })
            }),
            Self::AtMostOnce => world
                .nodes()
                .any(|n| !world.broker(n).records().is_sorted_by(|a, b| a.1.value < b.1.value)),
            Self::OneCopySuffices => given_up(world).is_some(),
        }
    }

    /// Evaluates the goal on a trace, and returns the verdict that its header must state.
    pub fn verdict(self, trace: &Trace) -> &'static str {
        let bounds = &trace.header.bounds;
        let (mut view, mut count) = (ClusterView::at(&trace.start, bounds.policy()), 0u8);
        let is_hit = trace.steps.iter().any(|step| {
            count = count.saturating_add(appended(&view, step).is_some().into());
            view = view.after(step);
            self.is_hit(&view, count, &bounds.acks)
        });
        match (self.kind(), is_hit) {
            (Kind::Witness, true) => "witnessed",
            (Kind::Witness, false) => "not shown",
            (_, true) => "violated",
            (_, false) => "holds",
        }
    }
}

/// Finds a committed record that the protocol itself has lost, and returns its offset and value.
/// Such a record is missing from a current leader or from every log, although no failure destroyed
/// its last copy.
pub fn given_up<W: World>(world: &W) -> Option<(u8, u8)> {
    let ghost = world.ghost();
    if ghost.unclean && world.policy().unclean == Unclean::Allowed {
        return None;
    }
    ghost.surviving().find(|&record| {
        let has = |n: Node| world.broker(n).has(record);
        let is_kept = |n: Node| has(n) && world.controller().image.is_settled_replica(n);
        !world.nodes().any(has)
            || world.nodes().any(|n| world.leads_now(n) && !has(n)) && world.nodes().any(is_kept)
    })
}

/// Returns the strongest of these `acks` settings other than acks=all.
pub fn weak_acks(acks: &[Acks]) -> Option<Acks> {
    acks.iter().copied().filter(|acks| *acks != Acks::All).max()
}

/// A record that a client relies on, and that a current leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Loss {
    pub value: u8,
    pub offset: u8,
    pub acks: Acks,
    /// Whether the producer received a successful response.
    pub acknowledged: bool,
    /// Whether the record was ever below a high watermark.
    pub readable: bool,
    /// The first leader that lacks the record.
    pub leader: Node,
    /// The step at which the record went missing, counted from 1.
    pub step: usize,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { value, offset, leader, .. } = self;
        let how = if self.acknowledged { "acknowledged" } else { "appended" };
        let read = if self.readable { " and readable" } else { "" };
        let acks = self.acks.as_str();
        write!(f, "value {value} was {how} (acks={acks}){read} at offset {offset}, ")?;
        write!(f, "and the current leader b{leader} lacks it")
    }
}

/// Returns the record that `step` appends, if any. The result's `step` field is 0, because the
/// record is not missing yet.
fn appended(before: &ClusterView, step: &Step) -> Option<Loss> {
    let (leader, acks) = match step.action {
        Action::Produce { broker, acks } => (broker, acks),
        Action::Send { broker, .. } => (broker, Acks::All),
        _ => return None,
    };
    let log = &step.brokers.get(&leader)?.log;
    let end = before.log(leader).len();
    let (value, offset) = (log.get(end)?.value, end as u8);
    Some(Loss { value, offset, acks, acknowledged: false, readable: false, leader, step: 0 })
}

/// Tracks the records that are appended along a trace.
#[derive(Clone, Debug, Default)]
pub struct Appended(Vec<Loss>);

impl Appended {
    /// Updates the records for the step that leads from `before` to `after`.
    pub fn advance(&mut self, before: &ClusterView, step: &Step, after: &ClusterView) {
        self.0.extend(appended(before, step));
        let leader = after.nodes().find(|n| after.leads_now(*n));
        for record in &mut self.0 {
            let (value, at) = (record.value, usize::from(record.offset));
            record.acknowledged |= step.answers.iter().any(|it| (it.value, it.error) == (value, 0));
            let has = |n| after.log(n).get(at).is_some_and(|it| it.value == value);
            record.readable |= after.nodes().any(|n| has(n) && record.offset < after.hw(n));
            let Some(leader) = leader else { continue };
            let deleted = after.broker(leader).log_start.min(after.ghost.deleted);
            let counts = record.acknowledged || record.readable || record.acks == Acks::None;
            if has(leader) || record.readable && record.offset < deleted {
                record.step = 0;
            } else if counts && record.step == 0 {
                (record.leader, record.step) = (leader, step.step);
            }
        }
    }

    /// Returns every record, in append order. `step` is 0 for a record that is not missing.
    pub fn records(&self) -> &[Loss] {
        &self.0
    }

    /// Returns the records that the most recent leader lacks. A record that was sent with acks=all
    /// counts only if it was acknowledged or readable.
    pub fn losses(&self) -> impl Iterator<Item = Loss> {
        self.0.iter().copied().filter(|record| record.step > 0)
    }
}

/// The [`Appended::losses`] at the end of this path.
pub fn losses(start: &ClusterView, steps: &[Step]) -> Vec<Loss> {
    let (mut view, mut records) = (start.clone(), Appended::default());
    for step in steps {
        let after = view.after(step);
        records.advance(&view, step, &after);
        view = after;
    }
    records.losses().collect()
}

/// The [`losses`] of a whole trace.
pub fn losses_in(trace: &Trace) -> Vec<Loss> {
    losses(&ClusterView::at(&trace.start, trace.header.bounds.policy()), &trace.steps)
}
