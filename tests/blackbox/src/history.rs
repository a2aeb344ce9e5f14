//! What the judge remembers of a run, although the brokers may have forgotten it.

use klog_trace::action::Node;
use klog_trace::searched::{Ack, Entry, Finding, View, Wants};

/// Two brokers' steps give the same history in either order, unless one order has a finding.
#[derive(Clone, Default, PartialEq, Hash)]
pub struct History {
    /// The entry that some broker has first held to be committed at each offset.
    pub committed: Vec<Entry>,
    /// How many of those the newest leader must have.
    ///
    /// A broker says that it leads only once its log is ready, and may commit before that. Unless a
    /// controller or the entries' epochs show that an older leader is deposed then, it needs only
    /// what was committed by a broker that said so.
    pub owed: usize,
    /// Ascending.
    pub acks: Vec<Ack>,
    /// Each epoch that a broker has led, ascending.
    pub reigns: Vec<(u64, Node)>,
    /// What is wrong with the history itself.
    pub finding: Option<Finding>,
}

impl History {
    /// The history once a broker shows this view, and has sent these acknowledgements.
    pub fn after(&self, broker: Node, view: &View, acks: &[Ack], wants: &Wants) -> Self {
        let mut history = self.clone();
        history.committed.extend(view.entries().take(view.committed()).skip(self.committed.len()));
        if wants.controller || !view.epochs.is_empty() || view.leads.is_some() {
            history.owed = self.owed.max(view.committed());
        }

        history.acks.extend(acks);
        history.acks.sort_unstable();
        history.acks.dedup();

        history.reigns.extend(view.leads.map(|epoch| (epoch, broker)));
        history.reigns.sort_unstable();
        history.reigns.dedup();

        history.finding = history.two_leaders().or_else(|| history.repetition());
        history
    }

    /// The highest epoch that a broker has led, or that the last committed entry has.
    pub fn newest_epoch(&self) -> u64 {
        let led = self.reigns.last().map(|(epoch, _)| *epoch);
        led.max(self.committed.last().and_then(|entry| entry.epoch)).unwrap_or(0)
    }

    pub fn had_another_leader(&self, broker: Node) -> bool {
        self.reigns.iter().any(|(_, leader)| *leader != broker)
    }

    fn two_leaders(&self) -> Option<Finding> {
        self.reigns.array_windows().find_map(|&[(epoch, one), (next, other)]| {
            (epoch == next).then_some(Finding::TwoLeaders { one, other, epoch })
        })
    }

    /// A replica may keep an uncommitted copy of a write that it has placed again.
    fn repetition(&self) -> Option<Finding> {
        let committed = (0..).zip(&self.committed);
        let mut places: Vec<Ack> =
            committed.map(|(offset, entry)| Ack { record: entry.record, offset }).collect();
        places.retain(|place| place.record != 0);
        places.extend(&self.acks);
        places.sort_unstable();
        places.dedup();

        places.array_windows().find_map(|&[Ack { record, offset: first }, next]| {
            let second = next.offset;
            (record == next.record).then_some(Finding::Repetition { record, first, second })
        })
    }
}
