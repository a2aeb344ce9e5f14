//! A plain-language summary of a step, limited to what matters for a lost record: logs, high
//! watermarks, leadership and ISR. [`crate::text::changes`] has every field.

use klog_terms::action::Node;
use klog_terms::message::Image;
use klog_terms::view::{BrokerView, ProcessState, Role, World as _};
use klog_terms::{ClusterView, Record, Step};

use crate::text::{log, node, produce_outcome, session};

/// Returns one phrase for each relevant change that the step makes.
pub fn gist(before: &ClusterView, step: &Step) -> Vec<String> {
    let mut phrases = Vec::new();
    for (id, now) in &step.brokers {
        broker(*id, before.broker(*id), now, &mut phrases);
    }
    if let Some(now) = &step.controller {
        controller(&before.controller.image, &now.image, &mut phrases);
    }
    for response in &step.answers {
        phrases.push(format!(
            "the produce of value {}: {}",
            response.value,
            produce_outcome(*response)
        ));
    }
    for (offset, value) in &step.committed {
        phrases.push(format!("value {value} is committed at offset {offset}"));
    }
    let rejections = step.sent.iter().filter(|sent| sent.message.is_error());
    phrases.extend(rejections.map(|sent| format!("{} rejects the request", node(sent.from))));
    phrases
}

/// Describes how two replays of the same step differ, with one list of phrases per replay. Compares
/// only what affects records: logs, running brokers, high watermarks, commits, waiting produces,
/// leadership and the ISR. Epochs and proposals affect records only through these.
pub fn parting(before: [&ClusterView; 2], after: [&ClusterView; 2]) -> [Vec<String>; 2] {
    let mut rows: Vec<[String; 2]> = Vec::new();
    for id in after[0].nodes() {
        if after[0].log(id) != after[1].log(id) {
            rows.push([0, 1].map(|side| log_change(id, before[side].log(id), after[side].log(id))));
        }
        let state = |view: &ClusterView| if view.is_up(id) { "runs" } else { "is down" };
        rows.push(after.map(|view| format!("b{id} {}", state(view))));
        // A broker that is down has no high watermark, and no role.
        if after.iter().all(|view| view.is_up(id)) {
            rows.push(after.map(|view| format!("b{id}'s HW is {}", view.hw(id))));
            rows.push(after.map(|view| match view.leads(id) {
                Some(_) => format!("b{id} acts as leader"),
                None => format!("b{id} does not act as leader"),
            }));
            rows.push(after.map(|view| {
                let waiting = view.broker(id).waiting.iter().map(|it| it.value);
                format!("produces that wait on b{id}: {}", values(waiting))
            }));
        }
    }
    rows.push(after.map(|view| {
        format!("committed: {}", values(view.ghost.committed.iter().flatten().copied()))
    }));
    let images = after.map(|view| &view.controller.image);
    rows.push(images.map(|it| format!("the leader is {}", it.leader.map_or("none".into(), node))));
    rows.push(images.map(|it| format!("the ISR is {}", brokers(&it.isr))));
    rows.retain(|[one, other]| one != other);
    [0, 1].map(|side| rows.iter().map(|row| row[side].clone()).collect())
}

fn log_change(id: Node, old: &[Record], new: &[Record]) -> String {
    if old == new {
        format!("b{id} keeps its log {}", log(new))
    } else if old.starts_with(new) {
        format!("b{id} truncates its log to {}", log(new))
    } else {
        format!("b{id}'s log becomes {}", log(new))
    }
}

fn values(values: impl Iterator<Item = u8>) -> String {
    let values: Vec<String> = values.map(|value| value.to_string()).collect();
    match values.len() {
        0 => "no value".to_owned(),
        1 => format!("value {}", values[0]),
        _ => format!("values {}", values.join(", ")),
    }
}

fn broker(id: Node, old: &BrokerView, new: &BrokerView, phrases: &mut Vec<String>) {
    if old.life != new.life {
        phrases.push(format!("b{id} {}", life(new.life)));
    }
    let (before, after) = (crate::text::shown(old), crate::text::shown(new));
    if before != after {
        let what = if new.life == ProcessState::PowerLost {
            "shrinks to"
        } else if before.starts_with(&after) {
            "is truncated to"
        } else if after.starts_with(&before) {
            "grows to"
        } else {
            "becomes"
        };
        phrases.push(format!("b{id}'s log {what} {}", log(&after)));
    }
    if old.hw != new.hw && new.life == ProcessState::Up {
        phrases.push(format!("b{id}'s HW goes from {} to {}", old.hw, new.hw));
    }
    if old.hw_checkpoint != new.hw_checkpoint {
        phrases.push(format!("b{id}'s HW on disk is {}", new.hw_checkpoint));
    }
    let (then, now) = (role(&old.role), role(&new.role));
    if then != now && new.life == ProcessState::Up {
        phrases.push(format!("b{id} {now}"));
    }
}

fn life(life: ProcessState) -> &'static str {
    match life {
        ProcessState::Up => "runs",
        ProcessState::Crashed => "has crashed, its log intact",
        ProcessState::PowerLost => "has lost power, and keeps what reached the disk",
        ProcessState::Stopped => "has stopped cleanly",
    }
}

fn role(role: &Role) -> String {
    match role {
        Role::None => "has no metadata".to_owned(),
        Role::Leader { epoch, isr, pending, .. } => {
            let proposed = pending.as_ref().map(|open| {
                let proposed: Vec<Node> = open.isr.iter().map(|member| member.0).collect();
                format!(", and proposes {}", brokers(&proposed))
            });
            let proposed = proposed.unwrap_or_default();
            format!("leads in epoch {epoch} with ISR {}{proposed}", brokers(isr))
        }
        Role::Follower { epoch, leader: Some(leader), .. } => {
            format!("follows b{leader} in epoch {epoch}")
        }
        Role::Follower { epoch, leader: None, .. } => {
            format!("follows nobody in epoch {epoch}")
        }
    }
}

fn brokers(ids: &[Node]) -> String {
    let names: Vec<String> = ids.iter().map(|id| format!("b{id}")).collect();
    format!("{{{}}}", names.join(", "))
}

fn controller(old: &Image, new: &Image, phrases: &mut Vec<String>) {
    if (old.leader, old.leader_epoch) != (new.leader, new.leader_epoch) {
        phrases.push(match new.leader {
            Some(leader) => {
                format!("the controller makes b{leader} leader of epoch {}", new.leader_epoch)
            }
            None => format!("there is no leader in epoch {}", new.leader_epoch),
        });
    }
    if old.assignment != new.assignment {
        phrases.push(format!("the replicas are {}", new.assigned()));
    }
    if old.isr != new.isr {
        phrases.push(format!("the ISR is {}", brokers(&new.isr)));
    }
    if old.elr != new.elr {
        phrases.push(format!("the ELR is {}", brokers(&new.elr)));
    }
    if old.min_isr != new.min_isr {
        phrases.push(format!("the min ISR is {}", new.min_isr));
    }
    for (id, (old, new)) in (1..).zip(old.brokers.iter().zip(&new.brokers)) {
        if old.state != new.state {
            phrases.push(format!("b{id} is {}", session(new.state)));
        }
    }
}
