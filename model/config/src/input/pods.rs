//! Checks that the pods of a `StatefulSet` get the ids of the voters, and can start one by one.

use super::container::Container;
use super::properties::has_role;
use super::startup::{self, VOTERS};
use super::tree::Node;
use crate::evidence::Fact;
use crate::sources::Sources;

const POD_INDEX: &str = "apps.kubernetes.io/pod-index";

/// `container` is the definition of the set's node, and `described` is what was read from it.
pub fn check_quorum(
    sources: &mut Sources,
    set: &Node,
    container: &Node,
    described: &Container<'_>,
) {
    let mut doubt = |Node { place, .. }: &Node, why: &str| {
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    };
    let is_id = |variable: &&Node| {
        let name = variable.text_at(&["name"]).unwrap_or_default();
        name.ends_with("_NODE_ID") || name.ends_with("_BROKER_ID")
    };
    let id = container.list("env").filter(is_id).last();
    let id_field = id.and_then(|id| id.at(&["valueFrom", "fieldRef", "fieldPath"]));
    if let Some(field) = id_field.filter(|field| field.text() == Ok("metadata.name")) {
        doubt(field, &format!("a pod's name is not a whole number; use the label {POD_INDEX}"));
    }

    let voters = described.variable(VOTERS).and_then(startup::literal);
    let (Some((list, _)), Some(count)) = (voters, described.count) else { return };
    if !has_role("controller", described.variable("process.roles")) {
        return;
    }

    let first = set.text_at(&["spec", "ordinals", "start"]).map_or(Ok(0), str::parse::<usize>);
    let is_voter = |index: usize| startup::voters(list).any(|(id, _)| id.parse() == Ok(index));
    if let (Some(field), Ok(first)) = (id_field.filter(|field| field.mentions(POD_INDEX)), first)
        && !(first..first.saturating_add(count)).all(is_voter)
    {
        doubt(field, &format!("the pods count from {first}; list their ids in {VOTERS}"));
    }

    // Only the controller's own port opens before there is a quorum.
    let is_of_controller = |port: &str| {
        let ending = format!(":{port}");
        port.contains("controller") || list.split(',').any(|voter| voter.ends_with(&ending))
    };
    let is_ordered = set.text_at(&["spec", "podManagementPolicy"]) != Some("Parallel");
    for probe in container.list("readinessProbe").chain(container.list("startupProbe")) {
        if is_ordered
            && count > 1
            && !probe.text_at(&["tcpSocket", "port"]).is_some_and(is_of_controller)
        {
            let why = "the other pods wait for the first, which may not be ready without them; set \
                       podManagementPolicy: Parallel";
            doubt(probe, why);
        }
    }
}
