//! What the judge remembers of a run, although the brokers may have forgotten it.

use klog_trace::action::Node;
use klog_trace::searched::{Ack, Entry, Finding, Served, View, Wants};
use levelwise::fingerprint::of_value;

use crate::oracle::Deeds;

/// Two brokers' steps give the same history in either order, unless one order has a finding.
#[derive(Clone, Default, PartialEq, Hash)]
pub struct History {
    /// The entry that some broker has first held to be committed at each offset, ascending. It
    /// lacks those that only snapshots have had.
    pub committed: Vec<(u64, Entry)>,
    /// The offset after the last committed entry.
    pub end: u64,
    /// The offset up to which the newest leader must have them.
    ///
    /// A broker says that it leads only once its log is ready, and may commit before that. Unless a
    /// controller or the entries' epochs show that an older leader is deposed then, it needs only
    /// what was committed by a broker that said so.
    pub owed: u64,
    /// Ascending.
    pub acks: Vec<Ack>,
    /// Each epoch that a broker has led, ascending.
    pub reigns: Vec<(u64, Node)>,
    /// For each read that has begun, the offset up to which it must see the log.
    pub floors: Vec<u64>,
    /// The offset after the last record that a read has seen.
    seen: u64,
    /// The newest read that was served.
    pub served: u8,
    /// The fingerprint of the state machine after each number of entries, ascending.
    states: Vec<(u64, u64)>,
    /// What is wrong with the history itself.
    pub finding: Option<Finding>,
}

impl History {
    /// The history once a broker has done this, and shows this view.
    pub fn after(&self, broker: Node, view: &View, deeds: &Deeds, wants: &Wants) -> Self {
        let mut history = self.clone();
        history.note_commits(view, deeds, wants);

        history.acks.extend(&deeds.ack);
        history.acks.sort_unstable();
        history.acks.dedup();

        history.reigns.extend(view.leads.map(|epoch| (epoch, broker)));
        history.reigns.sort_unstable();
        history.reigns.dedup();

        history.finding = (history.two_leaders())
            .or_else(|| history.repetition())
            .or_else(|| deeds.served.iter().find_map(|it| history.note_read(broker, view, *it)))
            .or_else(|| history.note_state(broker, view))
            .or_else(|| history.early_snapshot(broker, view).filter(|_| deeds.snapshots));
        history
    }

    /// The history once a new read has begun.
    pub fn with_a_read(&self) -> Self {
        let mut history = self.clone();
        history.floors.push(self.floor());
        history
    }

    /// The offset up to which a new read must see the log.
    pub fn floor(&self) -> u64 {
        self.seen.max(self.acknowledged())
    }

    /// The highest epoch that a broker has led, or that the last committed entry has.
    pub fn newest_epoch(&self) -> u64 {
        let led = self.reigns.last().map(|(epoch, _)| *epoch);
        led.max(self.committed.last().and_then(|(_, entry)| entry.epoch)).unwrap_or(0)
    }

    pub fn had_another_leader(&self, broker: Node) -> bool {
        self.reigns.iter().any(|(_, leader)| *leader != broker)
    }

    /// The first offset below `end` at which a broker lacks what is committed.
    pub fn first_gap(&self, view: &View, end: u64) -> Option<u64> {
        let mut needed = self.committed.iter().take_while(|(offset, _)| *offset < end);
        let gap = needed.find(|&&(offset, entry)| !view.holds(offset, entry));
        gap.map_or(Some(view.end()).filter(|own| *own < end), |gap| Some(gap.0.min(view.end())))
    }

    /// Whether a broker lacks something that is committed or acknowledged.
    pub fn is_ahead_of(&self, view: &View) -> bool {
        self.first_gap(view, self.end).is_some() || self.acks.iter().any(|ack| !view.has(*ack))
    }

    /// The offset after the last acknowledged record.
    fn acknowledged(&self) -> u64 {
        self.acks.iter().map(|ack| ack.offset.saturating_add(1)).max().unwrap_or(0)
    }

    /// What a read has seen counts as committed.
    fn note_commits(&mut self, view: &View, deeds: &Deeds, wants: &Wants) {
        let end = deeds.served.iter().map(|it| it.end).fold(view.hw, u64::max).min(view.end());
        self.committed.extend(&deeds.compacted);
        self.committed.extend(view.entries().take_while(|(offset, _)| *offset < end));
        self.committed.sort_by_key(|(offset, _)| *offset);
        self.committed.dedup_by_key(|(offset, _)| *offset);

        self.end = self.end.max(end);
        if wants.controller || !view.epochs.is_empty() || view.leads.is_some() {
            self.owed = self.owed.max(end);
        }
    }

    /// Nobody can tell whether a read has seen an entry without a record.
    fn note_read(&mut self, broker: Node, view: &View, served: Served) -> Option<Finding> {
        let Served { read, end } = served;
        let is_empty = |offset| view.entry(offset).is_some_and(|entry| entry.record == 0);
        let last_record = (0..end).rfind(|offset| !is_empty(*offset));
        self.seen = self.seen.max(last_record.map_or(0, |offset| offset + 1));
        self.served = self.served.max(read);

        let floor = *self.floors.get(usize::from(read).wrapping_sub(1))?;
        let missed = (end < floor).then(|| floor - 1);
        let offset = missed.or_else(|| self.first_gap(view, floor.min(view.end())))?;
        Some(Finding::StaleRead { broker, read, offset })
    }

    fn note_state(&mut self, broker: Node, view: &View) -> Option<Finding> {
        let applied = view.status.applied.as_ref()?;
        let (end, print) = (applied.end, of_value(&applied.state, 0));
        match self.states.binary_search_by_key(&end, |(end, _)| *end) {
            Ok(place) => {
                (self.states[place].1 != print).then_some(Finding::WrongState { broker, end })
            }
            Err(place) => {
                self.states.insert(place, (end, print));
                None
            }
        }
    }

    fn early_snapshot(&self, broker: Node, view: &View) -> Option<Finding> {
        let offset = self.end.max(self.acknowledged());
        (offset < view.status.log_start).then_some(Finding::EarlySnapshot { broker, offset })
    }

    fn two_leaders(&self) -> Option<Finding> {
        self.reigns.array_windows().find_map(|&[(epoch, one), (next, other)]| {
            (epoch == next).then_some(Finding::TwoLeaders { one, other, epoch })
        })
    }

    /// A replica may keep an uncommitted copy of a write that it has placed again.
    fn repetition(&self) -> Option<Finding> {
        let place = |&(offset, Entry { record, .. })| Ack { record, offset };
        let mut places: Vec<Ack> = self.committed.iter().map(place).collect();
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
