//! Decides how a path ends, in the same way for `check explain`, the exports and the Explorer.

use klog_show::ending::Ending;
use klog_show::incident::Incident;
use klog_show::scene::Scene;
use klog_trace::Trace;
use klog_trace::progress::Progress;
use klog_trace::property::Property;

use super::blame::Blame;
use super::cause::{gap, violation_after};
use super::{Account, of_incidents, of_invariant, of_reason, of_stall, of_violation};
use crate::paths::link::StepCode;
use crate::paths::navigator::{Navigator, Position, Violation};
use crate::paths::stall::Settling;

/// What a search has found a path to violate. The steps alone do not tell that for a stall, a
/// user's invariant, or a property that is checked on request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violated {
    /// As the header of a trace has it.
    pub property: String,
    /// The protocol that was searched.
    pub rules: String,
}

impl Violated {
    /// Reads the header of a trace, which was recorded under `rules`.
    pub fn in_header(trace: &Trace, rules: &str) -> Option<Self> {
        let property = trace.header.property.clone();
        (trace.header.verdict == "violated").then(|| Self { property, rules: rules.to_owned() })
    }
}

#[derive(Clone, Debug)]
pub struct Conclusion {
    pub ending: Ending,
    /// The cause of a bad ending, if it has been found.
    pub blame: Option<Blame>,
    /// The loss, divergence or uncommitted record that a bad ending is about, if there is one.
    pub incident: Option<Incident>,
    /// The property that was said to be violated, if the path bears that out.
    pub confirmed: Option<String>,
}

impl From<Ending> for Conclusion {
    fn from(ending: Ending) -> Self {
        Self { ending, blame: None, incident: None, confirmed: None }
    }
}

impl Conclusion {
    /// Describes the violation that the path was recorded for, or else the worst that it shows.
    pub fn of(navigator: &dyn Navigator, path: &[StepCode], violated: Option<&Violated>) -> Self {
        let replay = Replay { navigator, path, end: navigator.follow(path, 0) };
        let Scene { view, history, .. } = &replay.end.scene;

        // A lost record says more than the invariant that it breaks.
        violated
            .and_then(|violated| replay.as_searched(violated))
            .or_else(|| Self::of_incidents(navigator, path, &history.incidents()))
            .or_else(|| replay.violation())
            .or_else(|| Ending::without_copy(view, history).map(Self::from))
            .or_else(|| replay.stall_of_gap())
            .or_else(|| replay.stall())
            .unwrap_or_else(|| replay.doubt(violated).map_or(Ending::Good, Ending::Open).into())
    }

    /// Describes the first of the incidents to which a path leads, and mentions the others.
    pub fn of_incidents(
        navigator: &dyn Navigator,
        path: &[StepCode],
        incidents: &[(usize, Incident)],
    ) -> Option<Self> {
        let (_, worst) = *incidents.first()?;
        let Scene { view, history, .. } = navigator.follow(path, 0).scene;
        let blame = |incident| navigator.blame(path, incident);
        let on_return = |incident| navigator.on_return(path, incident);

        let account = of_incidents((&view, &history), incidents, &blame, &on_return)?;
        Some(Self { incident: Some(worst), ..Self::bad(account, blame(worst)) })
    }

    fn bad(account: Account, blame: Blame) -> Self {
        Self { blame: Some(blame), ..Ending::Bad(account).into() }
    }
}

struct Replay<'a> {
    navigator: &'a dyn Navigator,
    path: &'a [StepCode],
    end: Position,
}

impl Replay<'_> {
    /// Describes a violation that the invariants of every search do not cover.
    fn as_searched(&self, Violated { property, rules }: &Violated) -> Option<Conclusion> {
        let system = self.navigator.system();
        let actions = self.navigator.actions(self.path);

        let conclusion = if let Some(progress) = Progress::by_id(property) {
            // No single state violates a progress property, so the search is taken at its word.
            if rules != self.navigator.name() || self.end.first_skipped.is_some() {
                return None;
            }
            self.stalled(progress)
        } else if let Some(account) = of_invariant(system, &actions, property) {
            Conclusion::bad(account, Blame::of_protocol(&system.protocol))
        } else {
            let property = Property::by_id(property).filter(|known| !known.is_invariant())?;
            violation_after(system, &actions, property)?;
            let blame = Blame::of_violation(system, &actions, property);
            Conclusion::bad(of_violation(system, &actions, property, &blame)?, blame)
        };
        Some(Conclusion { confirmed: Some(property.clone()), ..conclusion })
    }

    /// Describes an invariant that the last state violates, or else the last that any state did.
    fn violation(&self) -> Option<Conclusion> {
        let last = self.path.len();
        let at_the_end = || {
            let violation = |property: Property| {
                let reason = property.check(&self.end.scene.view)?;
                Some(Violation { step: last, property, reason })
            };
            Property::invariants().find_map(violation)
        };
        let current = self.end.violation.filter(|violation| violation.step == last);
        let Violation { step, property, reason } =
            current.or_else(at_the_end).or(self.end.violation)?;

        let path = &self.path[..step];
        let system = self.navigator.system();
        let actions = self.navigator.actions(path);
        let is_of_code =
            system.protocol.is_correct() && violation_after(system, &actions, property).is_none();
        let blame =
            if is_of_code { Blame::Code } else { Blame::of_violation(system, &actions, property) };

        let view = self.navigator.follow(path, 0).scene.view;
        let until = (step < last).then_some(step + 1);
        Some(Conclusion::bad(of_reason(reason, &view, until, &blame), blame))
    }

    /// Many paths simply end before their last record is committed. So an uncommitted record counts
    /// as stalled only if a gap in Kafka is what keeps it from being committed.
    fn stall_of_gap(&self) -> Option<Conclusion> {
        if self.navigator.protocol().faults.iter().all(|fault| gap(*fault).is_none()) {
            return None;
        }
        let records = self.end.scene.history.records().iter();
        let stalls: Vec<(usize, Incident)> = records
            .filter(|record| record.committed.is_none())
            .map(|record| (self.path.len(), Incident::Stalled { value: record.value }))
            .filter(|(_, stall)| self.navigator.blame(self.path, *stall).needs_gap())
            .collect();
        Conclusion::of_incidents(self.navigator, self.path, &stalls)
    }

    /// Describes a stall for which no search has vouched, such as one after further steps.
    fn stall(&self) -> Option<Conclusion> {
        let Scene { view, history, .. } = &self.end.scene;
        let open = |but| Some(Ending::Open(format!("{} But {but}.", history.outcome())).into());

        match self.navigator.settling(self.path) {
            Settling::Possible => None,
            Settling::Unknown => {
                open("the search for a way to get the replicas back in sync gave up")
            }
            // After some failures, the protocol does not promise to recover.
            Settling::Impossible if Progress::CanSettle.is_done(view) => {
                open("the replicas cannot get back in sync by themselves")
            }
            Settling::Impossible => Some(self.stalled(Progress::CanSettle)),
        }
    }

    fn stalled(&self, progress: Progress) -> Conclusion {
        let protocol = self.navigator.protocol();
        let steps = self.navigator.actions(self.path).len();
        let blame = Blame::of_stall(protocol);
        let account = of_stall(progress, steps, None, blame.as_ref());
        Conclusion::bad(account, blame.unwrap_or_else(|| Blame::of_protocol(protocol)))
    }

    /// Says why it means little that nothing has gone wrong, if there is a reason.
    fn doubt(&self, violated: Option<&Violated>) -> Option<String> {
        let name = self.navigator.name();
        if let Some(step) = self.end.first_skipped {
            return Some(format!(
                "Step {step} is not possible under {name}, so these are not the same steps. \
                 Nothing goes wrong in those that remain."
            ));
        }

        let Violated { property, rules } = violated?;
        // The header also counts a loss that the guarantee excuses, and that a later leader undid.
        let mut records = self.end.scene.history.records().iter();
        if *property == Property::CommittedSurvives.id()
            && records.any(|record| record.lost.is_some())
        {
            return None;
        }
        if rules == name {
            return Some(format!(
                "These steps are said to violate `{property}`, but their replay does not show it."
            ));
        }
        Progress::by_id(property).map(|_| {
            format!(
                "Under {rules} these steps end in a stall. Only a search can tell whether they \
                 do under {name}."
            )
        })
    }
}
