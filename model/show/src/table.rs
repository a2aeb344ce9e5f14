//! A trace as a table: each replica's log, high watermark and role after every step.

use klog_trace::open::action::Node;
use klog_trace::open::{Action, ClusterView, ProcessState, Role, Trace, World as _};

use crate::history::{History, Removal};
use crate::scene::Scene;

/// Formats one row for each step, with the state after it.
pub fn table(trace: &Trace) -> String {
    let scenes: Vec<Scene> = Scene::along(trace).collect();
    let brokers = || scenes[0].view.nodes();
    let mut header = vec!["step".to_owned(), String::new()];
    header.extend(brokers().flat_map(|id| [format!("b{id} log"), "HW".into(), "role".into()]));
    let mut rows = vec![header];
    for (number, (step, pair)) in (1..).zip(trace.steps.iter().zip(scenes.windows(2))) {
        let (before, after) = (&pair[0].view, &pair[1].view);
        let mut row = vec![format!("{number:>4}"), event(step.action, before, after)];
        row.extend(brokers().flat_map(|id| replica(after, id)));
        row.extend(milestone(&pair[1].history, number).map(|word| format!("< {word}")));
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

/// Describes an action, and names the leader if the action elects or announces one.
fn event(action: Action, before: &ClusterView, after: &ClusterView) -> String {
    let (led, leads) = (before.controller.image.leader, after.controller.image.leader);
    match action {
        Action::ApplyMetadata { broker, .. } => match after.broker(broker).role {
            Role::Leader { .. } => format!("b{broker} applies metadata: it leads"),
            Role::Follower { leader: Some(id), .. } => {
                format!("b{broker} applies metadata: it follows b{id}")
            }
            _ => action.to_string(),
        },
        Action::Unfence { broker } if led != leads && leads == Some(broker) => {
            format!("controller unfences and elects b{broker}")
        }
        _ => action.to_string(),
    }
}

fn replica(view: &ClusterView, id: Node) -> [String; 3] {
    let broker = view.broker(id);
    let values: Vec<String> = broker.records().map(|(_, it)| format!("v{}", it.value)).collect();
    let (hw, role) = match broker.role {
        _ if broker.life != ProcessState::Up => ("-".to_owned(), "down"),
        Role::None => (broker.hw.to_string(), "starting"),
        Role::Leader { .. } => (broker.hw.to_string(), "leader"),
        Role::Follower { .. } => (broker.hw.to_string(), "follower"),
    };
    [format!("[{}]", values.join(" ")), hw, role.into()]
}

/// Labels the history's last step if it truncates or commits a record.
fn milestone(history: &History, step: usize) -> Option<&'static str> {
    history.fates().iter().find_map(|fate| {
        let is_truncated = fate.copies.iter().any(|it| it.gone == Some((step, Removal::Truncated)));
        let truncated = is_truncated.then_some("TRUNCATED");
        truncated.or((fate.committed == Some(step)).then_some("committed"))
    })
}
