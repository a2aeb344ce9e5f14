//! A trace as a table: each replica's role, log and high watermark, and the ISR, after every step.

use klog_terms::action::Node;
use klog_terms::{Action, ClusterView, ProcessState, Role, Trace, World as _};

use crate::history::{History, Removal};
use crate::scene::Scene;
use crate::text::node;

/// Formats one row for each step, with the state after it. The ISR is the controller's.
pub fn table(trace: &Trace) -> String {
    let scenes: Vec<Scene> = Scene::along(trace).collect();
    let brokers = || scenes[0].view.nodes();
    let mut header = vec!["step".to_owned(), String::new()];
    header.extend(brokers().flat_map(|id| [node(id), "log".into(), "HW".into()]));
    header.push("ISR".to_owned());
    let mut rows = vec![header];
    for (step, pair) in trace.steps.iter().zip(scenes.windows(2)) {
        let Scene { view, history, .. } = &pair[1];
        let mut what = event(step.action, &pair[0].view, view);
        what.extend(milestone(history, step.step));
        let mut row = vec![format!("{:>4}", step.step), what];
        row.extend(brokers().flat_map(|id| replica(view, id)));
        row.push(view.controller.image.isr.iter().copied().map(node).collect::<Vec<_>>().join(" "));
        rows.push(row);
    }
    let width = |at| rows.iter().filter_map(|row| row.get(at)).map(String::len).max().unwrap_or(0);
    let line = |row: &Vec<String>| {
        let cells = row.iter().enumerate().map(|(at, cell)| format!("{cell:0$}", width(at)));
        // The gap between one broker's cells is narrower than the gap between brokers.
        let gaps = (0..).map(|at| if at < 2 || at % 3 == 1 { "  " } else { " " });
        let line: String = cells.zip(gaps).map(|(cell, gap)| cell + gap).collect();
        line.trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Describes an action briefly, and names the leader if the action elects or announces one.
fn event(action: Action, before: &ClusterView, after: &ClusterView) -> String {
    let led = before.controller.image.leader;
    let elected = after.controller.image.leader.filter(|leader| led != Some(*leader));
    let appended = |id| values(after, id, before.log(id).len());
    let event = match action {
        Action::Produce { broker, .. } if !appended(broker).is_empty() => {
            format!("a producer writes {} to b{broker}", appended(broker))
        }
        Action::DeliverFetch { from, .. } => format!("b{from} fetches"),
        Action::DeliverFetchAnswer { to, .. } if !appended(to).is_empty() => {
            format!("b{to} receives {}", appended(to))
        }
        Action::Verdict { broker } => format!("b{broker} replies"),
        Action::Crash { broker } => format!("b{broker} crashes"),
        Action::Fence { broker } => format!("b{broker} is fenced"),
        Action::ApplyMetadata { broker, .. } => match after.broker(broker).role {
            Role::Leader { .. } => format!("b{broker} leads"),
            Role::Follower { leader: Some(id), .. } => format!("b{broker} follows b{id}"),
            _ => action.to_string(),
        },
        _ => action.to_string(),
    };
    match elected {
        Some(leader) => format!("{event}: b{leader} is elected"),
        None => event,
    }
}

/// Lists the values in a broker's log, from this offset on.
fn values(view: &ClusterView, id: Node, from: usize) -> String {
    let records = view.broker(id).records().filter(|(offset, _)| *offset >= from);
    records.map(|(_, record)| format!("v{}", record.value)).collect::<Vec<_>>().join(" ")
}

fn replica(view: &ClusterView, id: Node) -> [String; 3] {
    let broker = view.broker(id);
    let role = match broker.role {
        _ if broker.life != ProcessState::Up => "down",
        Role::None => "starting",
        Role::Leader { .. } => "leader",
        Role::Follower { .. } => "follower",
    };
    let hw = if view.is_up(id) { broker.hw.to_string() } else { "-".to_owned() };
    [role.into(), format!("[{}]", values(view, id, 0)), hw]
}

/// Says what the history's last step does to a record, in words that continue the event.
fn milestone(history: &History, step: usize) -> Option<String> {
    history.fates().iter().find_map(|fate| {
        let value = fate.value;
        if history.loss_of(value).is_some_and(|(loss, _)| loss.step == step) {
            Some(format!(": v{value} is LOST"))
        } else if fate.copies.iter().any(|copy| copy.gone == Some((step, Removal::Truncated))) {
            Some(format!(" and TRUNCATES v{value}"))
        } else if fate.acknowledged == Some(step) {
            Some(format!(": v{value} is ACKNOWLEDGED"))
        } else {
            (fate.committed == Some(step)).then(|| format!(": v{value} is committed"))
        }
    })
}
