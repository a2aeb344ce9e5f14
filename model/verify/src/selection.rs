//! Decides what a run checks, from its property and the invariants that it is given.

use klog_search::Goal;
use klog_trace::action::Node;
use klog_trace::property::Kind;

use crate::invariants::Invariants;
use crate::{Question, names};

/// What a run checks.
pub struct Selection {
    /// The id and the kind of the one property, witness or invariant to check, or `None` for all.
    pub only: Option<(&'static str, Kind)>,
    /// The user's invariants among what is checked.
    pub invariants: Invariants,
}

impl Selection {
    pub fn of(question: &Question, brokers: Node) -> Result<Self, String> {
        let Question { protocol, folder, property, invariants: stated, .. } = question;
        let of_file = names::invariants_of_file(protocol, folder.as_deref())?;
        let invariants = Invariants::parse(&[of_file, stated.clone()].concat(), brokers)?;
        let Some(property) = property else { return Ok(Self { only: None, invariants }) };

        if let Some((id, invariants)) = invariants.named(property) {
            return Ok(Self { only: Some((id, Kind::Always)), invariants });
        }
        let selection = if property.contains([':', '=', '<', '>', '.']) {
            Self::of_expression(property, brokers)?
        } else {
            Self::of_built_in(property, &invariants)?
        };

        if !stated.is_empty() {
            let property = names::shown(property);
            return Err(format!(
                "only `{property}` would be checked; remove that property, or the invariants"
            ));
        }
        Ok(selection)
    }

    fn of_expression(text: &str, brokers: Node) -> Result<Self, String> {
        let invariants = Invariants::parse(&[text.to_owned()], brokers)?;
        let only = invariants.ids().next().map(|id| (id, Kind::Always));
        Ok(Self { only, invariants })
    }

    /// The names of the `invariants` are among those that an error suggests.
    fn of_built_in(typed: &str, invariants: &Invariants) -> Result<Self, String> {
        let built_in = Goal::all().map(|goal| goal.row().0);
        let id = names::pick("property", typed, built_in.chain(invariants.ids()), "properties")?;
        Ok(Self { only: Goal::of(id).map(Goal::row), invariants: Invariants::default() })
    }

    pub fn id(&self) -> Option<&'static str> {
        self.only.map(|(id, _)| id)
    }
}
