//! Would a lineage in the controller end the stale truncation, and the wait for an operator?
//!
//! A *lineage* gives the leader epoch that belongs at each offset. The proposal has three rules:
//!
//! 1. A new leader truncates its log to the stored lineage, and then registers its own.
//! 2. Until it hears that the controller has accepted it, it neither commits nor reports a
//!    divergence.
//! 3. The election by logs picks a log that follows the lineage furthest.
//!
//! Metadata, registrations and diverging responses are delayed, so a leader can fail between any
//! two parts of rule 1. A deposed leader goes on appending, serving fetches and committing, even on
//! the old fetch of a replica that has since lost power.
//!
//! These are single steps: a fetch of records with its acknowledgement, a power loss with the
//! restart, an ISR expansion, and the reports with their election. A follower learns of an epoch
//! only when it fetches or reports, since learning earlier would only disable steps. A fetch finds
//! the exact point of divergence, even among deleted records.
//!
//! The model leaves out reassignments, unclean and preferred elections, compaction, a follower's
//! own retention, a truncation that a power loss undoes, controller failures, and liveness.
//!
//! ```text
//! cargo run --example lineage              # the answer
//! cargo run --example lineage -- runs      # the same, with the steps of each shortest run
//! cargo run --example lineage -- larger    # the proposal within larger bounds
//! ```

use std::process::ExitCode;

use stateright::{Checker, Model, Path, Property};

const BROKERS: usize = 3;

type Id = usize;
type Epoch = u8;

#[derive(Clone, Copy, PartialEq)]
enum Rules {
    Klog,
    /// The leader registers its epoch cache, which begins at its log start.
    EpochCache,
    /// The leader registers where its epoch starts, and the controller keeps the lineage below.
    WholeLineage,
}

/// The leader epoch of each record. Those below `start` are deleted, and remain only as history.
#[derive(Clone, Default, PartialEq, Hash)]
struct Log {
    epochs: Vec<Epoch>,
    start: usize,
}

impl Log {
    fn end(&self) -> usize {
        self.epochs.len()
    }

    fn extends(&self, other: &Self) -> bool {
        self.epochs.starts_with(&other.epochs)
    }

    fn shared_with(&self, epochs: &[Epoch]) -> usize {
        self.epochs.iter().zip(epochs).take_while(|(own, other)| own == other).count()
    }

    fn truncate(&mut self, end: usize) {
        self.epochs.truncate(end);
        self.start = self.start.min(end);
    }
}

/// The log with which the leader of `epoch` began. Every later offset belongs to `epoch`.
#[derive(Clone, Default, PartialEq, Hash)]
struct Lineage {
    inherited: Log,
    epoch: Epoch,
}

impl Lineage {
    fn epoch_at(&self, offset: usize) -> Epoch {
        self.inherited.epochs.get(offset).copied().unwrap_or(self.epoch)
    }

    /// How far the log follows this lineage. An offset that either has deleted cannot be compared.
    fn followed_by(&self, log: &Log) -> usize {
        let mut comparable = log.start.max(self.inherited.start)..log.end();
        comparable.find(|&offset| log.epochs[offset] != self.epoch_at(offset)).unwrap_or(log.end())
    }
}

#[derive(Clone, Copy, PartialEq, Hash)]
enum Standing {
    Isr,
    Elr,
    Outside,
}

/// The controller's state, which it sends to the leader as metadata.
#[derive(Clone, PartialEq, Hash)]
struct Image {
    epoch: Epoch,
    /// While the ISR is empty, this is the last known leader.
    leader: Id,
    standings: [Standing; BROKERS],
    lineage: Lineage,
}

impl Image {
    fn isr(&self) -> impl Iterator<Item = Id> {
        (0..BROKERS).filter(|&id| self.standings[id] == Standing::Isr)
    }

    fn has_leader(&self) -> bool {
        self.standings[self.leader] == Standing::Isr
    }

    fn awaits_logs(&self) -> bool {
        !self.has_leader() && !self.standings.contains(&Standing::Elr)
    }
}

#[derive(Clone, PartialEq, Hash)]
struct Leader {
    is_registered: bool,
    epoch_start: usize,
    hw: usize,
    /// The last fetch offset of each follower in the ISR, as far as this leader knows the ISR.
    fetched: [Option<usize>; BROKERS],
}

#[derive(Clone, Default, PartialEq, Hash)]
struct Broker {
    log: Log,
    epoch: Epoch,
    leader: Option<Leader>,
    /// In flight: metadata that names this broker as the leader.
    metadata: Option<Image>,
    /// In flight: a fetch response that says where this log diverges.
    diverging: Option<usize>,
}

impl Broker {
    /// A new epoch ends a leadership, and makes earlier messages stale (rule Q2).
    fn enter(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        self.leader = None;
        self.diverging = None;
        self.metadata.take_if(|image| image.epoch <= epoch);
    }
}

/// How many of each event a run may still have.
#[derive(Clone, Copy, PartialEq, Hash)]
struct Budget {
    records: u8,
    /// A fence removes the leader from the ISR, and a shrink removes a follower.
    fences: u8,
    shrinks: u8,
    power_losses: u8,
    /// Whether each power loss takes the whole log, which makes a search smaller.
    loses_all: bool,
    deletions: u8,
}

#[derive(Clone, PartialEq, Hash)]
struct State {
    controller: Image,
    brokers: [Broker; BROKERS],
    budget: Budget,
    /// History: the committed records, except those whose last copy a power loss destroyed.
    committed: Vec<Epoch>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Append(Id),
    Delete(Id),
    Fetch { follower: Id, from: Id },
    Truncate(Id),
    ReceiveMetadata(Id),
    AcceptLineage(Id),
    JoinIsr(Id),
    Fence(Id),
    ShrinkIsr(Id),
    LosePower { broker: Id, keeps: usize },
    ElectFromElr(Id),
    ElectByLogs(Id),
}

#[derive(Clone, Copy, PartialEq)]
enum Harm {
    LastCopyTruncated,
    /// The leader lacks a committed record, or two records are committed at one offset.
    WrongLog,
    NeedsOperator,
}

struct Partition {
    rules: Rules,
    min_isr: usize,
    budget: Budget,
    /// The harm to search for, or `None` for any.
    sought: Option<Harm>,
}

impl Partition {
    /// Applies rule 1. A leader also learns here of its registration, and of a smaller ISR.
    fn receive_metadata(&self, broker: &mut Broker, id: Id, image: &Image) {
        if image.epoch > broker.epoch {
            broker.enter(image.epoch);
            if self.rules != Rules::Klog {
                broker.log.truncate(image.lineage.followed_by(&broker.log));
            }
        }
        let leader = broker.leader.get_or_insert(Leader {
            is_registered: false,
            epoch_start: broker.log.end(),
            hw: 0,
            fetched: [Some(0); BROKERS],
        });
        leader.is_registered = self.rules == Rules::Klog || image.lineage.epoch == image.epoch;
        for (other, fetched) in leader.fetched.iter_mut().enumerate() {
            fetched.take_if(|_| other == id || image.standings[other] != Standing::Isr);
        }
    }

    fn accept_lineage(&self, controller: &mut Image, broker: &Broker) {
        let Some(Leader { epoch_start, .. }) = broker.leader else { return };
        let mut inherited = broker.log.clone();
        inherited.truncate(epoch_start);
        if self.rules == Rules::WholeLineage {
            let epochs = (0..epoch_start).map(|offset| controller.lineage.epoch_at(offset));
            inherited = Log { epochs: epochs.collect(), start: 0 };
        }
        controller.lineage = Lineage { inherited, epoch: broker.epoch };
    }

    /// Whether a fetch would change anything. Rule 2 withholds a diverging response.
    fn may_fetch(state: &State, id: Id, from: Id) -> bool {
        let (follower, source) = (&state.brokers[id], &state.brokers[from]);
        let Some(leader) = &source.leader else { return false };
        if id == from || follower.epoch > source.epoch {
            return false;
        }
        if !source.log.extends(&follower.log) {
            let is_told = follower.epoch == source.epoch && follower.diverging.is_some();
            return !is_told && leader.is_registered;
        }
        let is_awaited = leader.fetched[id].is_some_and(|offset| offset < source.log.end());
        is_awaited || follower.log.end() < source.log.end() || follower.log.start < source.log.start
    }

    fn fetch(state: &mut State, id: Id, from: Id) {
        let [follower, source] = state.brokers.get_disjoint_mut([id, from]).expect("two brokers");
        follower.enter(source.epoch);
        if !source.log.extends(&follower.log) {
            follower.diverging = Some(source.log.shared_with(&follower.log.epochs));
            return;
        }
        let end = (follower.log.end() + 1).clamp(source.log.start, source.log.end());
        follower.log.epochs = source.log.epochs[..end].to_vec();
        follower.log.start = follower.log.start.max(source.log.start);
        let fetched = &mut source.leader.as_mut().expect("a leader").fetched[id];
        *fetched = fetched.and(Some(end));
    }

    /// Each leader advances its HW by the ISR that it knows, even if it is deposed (rules 2, H1).
    fn commit(&self, state: &mut State) {
        for Broker { log, leader, .. } in &mut state.brokers {
            let Some(leader) = leader else { continue };
            if !leader.is_registered || leader.hw == log.end() {
                continue;
            }
            let followers = leader.fetched.iter().flatten().copied();
            if followers.clone().count() + 1 < self.min_isr {
                continue;
            }
            leader.hw = leader.hw.max(followers.min().unwrap_or(log.end()));
            state.committed.extend(log.epochs[..leader.hw].iter().skip(state.committed.len()));
        }
    }

    /// Applies rule E1. The controller refuses a leader that has not seen its latest metadata.
    fn may_join(state: &State, id: Id) -> bool {
        let (follower, source) = (&state.brokers[id], &state.brokers[state.controller.leader]);
        let Some(leader) = &source.leader else { return false };
        state.controller.standings[id] != Standing::Isr
            && source.epoch == state.controller.epoch
            && source.metadata.is_none()
            && source.log.extends(&follower.log)
            && follower.log.end() >= leader.hw.max(leader.epoch_start)
    }

    fn add_to_isr(&self, controller: &mut Image, id: Id) {
        controller.standings[id] = Standing::Isr;
        if controller.isr().count() >= self.min_isr {
            let others = controller.standings.iter_mut().filter(|other| **other != Standing::Isr);
            others.for_each(|standing| *standing = Standing::Outside);
        }
    }

    /// The first remaining member of the ISR succeeds a fenced leader.
    fn remove_from_isr(&self, controller: &mut Image, id: Id) {
        if controller.standings[id] != Standing::Isr {
            return;
        }
        let stays_eligible = controller.isr().count() <= self.min_isr;
        controller.standings[id] = if stays_eligible { Standing::Elr } else { Standing::Outside };
        if controller.leader == id {
            let successor = controller.isr().next();
            controller.leader = successor.unwrap_or(id);
            controller.epoch += 1;
        }
    }

    /// The broker keeps any prefix of its log. With a new disk, it loses its log start too.
    fn lose_power(&self, state: &mut State, id: Id, keeps: usize) {
        self.remove_from_isr(&mut state.controller, id);
        state.controller.standings[id] = Standing::Outside;
        state.brokers[id].enter(state.controller.epoch);
        state.brokers[id].log.truncate(keeps);
        let copies = state.brokers.iter().map(|broker| broker.log.shared_with(&state.committed));
        state.committed.truncate(copies.max().unwrap_or(0));
    }

    fn elect(&self, controller: &mut Image, id: Id) {
        controller.epoch += 1;
        controller.leader = id;
        self.add_to_isr(controller, id);
    }

    /// The replicas that an election by logs may pick, by rule 3 or by klog's rules Y5 to Y7. The
    /// latter are given for min ISR 1 without deletions, where the base is the last leader's log.
    fn winners(&self, State { controller, brokers, .. }: &State) -> Vec<Id> {
        let log = |id: Id| &brokers[id].log;
        if self.rules != Rules::Klog {
            let reach = |id| controller.lineage.followed_by(log(id));
            let furthest = (0..BROKERS).map(reach).max();
            return (0..BROKERS).filter(|&id| Some(reach(id)) == furthest).collect();
        }
        let base = controller.leader;
        let mut extending = (0..BROKERS).filter(|&id| log(id).extends(log(base)));
        let longer = |best, id| if log(id).end() > log(best).end() { id } else { best };
        let best = extending.clone().fold(base, longer);
        let is_decided = extending.all(|id| log(best).extends(log(id)));
        if is_decided { vec![best] } else { Vec::new() }
    }

    fn harm(&self, state: &State) -> Option<Harm> {
        let State { controller, brokers, committed, .. } = state;
        let is_complete = |broker: &Broker| broker.log.epochs.starts_with(committed);
        let has_forked = |broker: &Broker| {
            let hw = broker.leader.as_ref().map_or(0, |leader| leader.hw);
            !committed.starts_with(&broker.log.epochs[..hw])
        };
        if !brokers.iter().any(is_complete) {
            return Some(Harm::LastCopyTruncated);
        }
        let lacks_record = controller.has_leader() && !is_complete(&brokers[controller.leader]);
        if lacks_record || brokers.iter().any(has_forked) {
            return Some(Harm::WrongLog);
        }
        (controller.awaits_logs() && self.winners(state).is_empty()).then_some(Harm::NeedsOperator)
    }
}

impl Model for Partition {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let standings = [Standing::Isr; BROKERS];
        let controller = Image { epoch: 0, leader: 0, standings, lineage: Lineage::default() };
        let mut brokers: [Broker; BROKERS] = Default::default();
        self.receive_metadata(&mut brokers[0], 0, &controller);
        vec![State { controller, brokers, budget: self.budget, committed: Vec::new() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let State { controller, budget, .. } = state;
        let winners = if controller.awaits_logs() { self.winners(state) } else { Vec::new() };
        let mut when = |guard: bool, action| {
            if guard {
                actions.push(action);
            }
        };
        for (id, broker) in state.brokers.iter().enumerate() {
            let standing = controller.standings[id];
            if let Some(leader) = &broker.leader {
                when(budget.records > 0, Action::Append(id));
                when(budget.deletions > 0 && broker.log.start < leader.hw, Action::Delete(id));
                // The controller refuses the registration of a deposed leader.
                let is_current = broker.epoch == controller.epoch;
                let is_new = !leader.is_registered && controller.lineage.epoch < broker.epoch;
                when(is_current && is_new, Action::AcceptLineage(id));
                for follower in 0..BROKERS {
                    let fetch = Action::Fetch { follower, from: id };
                    when(Self::may_fetch(state, follower, id), fetch);
                }
            }
            when(broker.diverging.is_some(), Action::Truncate(id));
            when(broker.metadata.is_some(), Action::ReceiveMetadata(id));
            when(Self::may_join(state, id), Action::JoinIsr(id));
            if standing == Standing::Isr {
                when(budget.fences > 0 && id == controller.leader, Action::Fence(id));
                when(budget.shrinks > 0 && id != controller.leader, Action::ShrinkIsr(id));
            }
            let most = if budget.loses_all { 0 } else { broker.log.end() };
            for keeps in 0..=most {
                when(budget.power_losses > 0, Action::LosePower { broker: id, keeps });
            }
            when(!controller.has_leader() && standing == Standing::Elr, Action::ElectFromElr(id));
            when(winners.contains(&id), Action::ElectByLogs(id));
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        let State { controller, brokers, budget, .. } = &mut state;
        match action {
            Action::Append(id) => {
                budget.records -= 1;
                brokers[id].log.epochs.push(brokers[id].epoch);
            }
            Action::Delete(id) => {
                budget.deletions -= 1;
                brokers[id].log.start = brokers[id].leader.as_ref()?.hw;
            }
            Action::Fetch { follower, from } => Self::fetch(&mut state, follower, from),
            Action::Truncate(id) => {
                let end = brokers[id].diverging.take()?;
                brokers[id].log.truncate(end);
            }
            Action::ReceiveMetadata(id) => {
                let image = brokers[id].metadata.take()?;
                self.receive_metadata(&mut brokers[id], id, &image);
            }
            Action::AcceptLineage(id) => self.accept_lineage(controller, &brokers[id]),
            Action::JoinIsr(id) => {
                self.add_to_isr(controller, id);
                brokers[id].enter(controller.epoch);
                let end = brokers[id].log.end();
                brokers[controller.leader].leader.as_mut()?.fetched[id] = Some(end);
            }
            Action::Fence(id) => {
                budget.fences -= 1;
                self.remove_from_isr(controller, id);
            }
            Action::ShrinkIsr(id) => {
                budget.shrinks -= 1;
                self.remove_from_isr(controller, id);
            }
            Action::LosePower { broker, keeps } => {
                budget.power_losses -= 1;
                self.lose_power(&mut state, broker, keeps);
            }
            Action::ElectFromElr(id) => self.elect(controller, id),
            Action::ElectByLogs(id) => {
                // A replica reports its log once it knows that there is no leader (rule Y4).
                for broker in brokers {
                    broker.enter(controller.epoch);
                }
                self.elect(controller, id);
            }
        }
        // The leader already knows of an expansion, which it has proposed.
        let is_news = state.controller != before.controller;
        if is_news && state.controller.has_leader() && !matches!(action, Action::JoinIsr(_)) {
            state.brokers[state.controller.leader].metadata = Some(state.controller.clone());
        }
        self.commit(&mut state);
        Some(state)
    }

    /// With a single property, stateright stops at the first violation, whose run is a shortest.
    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("harmless", |model: &Self, state| {
            model.harm(state).is_none_or(|harm| model.sought.is_some_and(|sought| sought != harm))
        })]
    }
}

/// These bounds are enough for each of the three harms.
const SMALL: Budget =
    Budget { records: 2, fences: 2, shrinks: 0, power_losses: 1, loses_all: true, deletions: 1 };

fn shortest_run(rules: Rules, budget: Budget, harm: Harm) -> Vec<Action> {
    let checker = Partition { rules, min_isr: 1, budget, sought: Some(harm) }.checker();
    checker.spawn_bfs().join().assert_any_discovery("harmless").into_actions()
}

/// Describes the bounds and the number of states. Panics with a shortest run if there is any harm.
fn exhaust((min_isr, budget): (usize, Budget)) -> String {
    let model = Partition { rules: Rules::WholeLineage, min_isr, budget, sought: None };
    let checker = model.checker().spawn_bfs().join();
    assert_eq!(checker.discovery("harmless").map(Path::into_actions), None, "a harmful run");
    let Budget { records, fences, shrinks, power_losses, loses_all, deletions } = budget;
    let losses = if loses_all { "lost disks" } else { "power losses" };
    format!(
        "  min ISR {min_isr}, records {records}, fences {fences}, shrinks {shrinks}, \
         {losses} {power_losses}, deletions {deletions}: {} states",
        checker.unique_state_count()
    )
}

fn main() -> ExitCode {
    let argument = std::env::args().nth(1);
    // With min ISR 2, an election by logs takes two power losses.
    let outage = Budget { fences: 1, power_losses: 2, loses_all: false, ..SMALL };
    let bounds = match argument.as_deref() {
        None | Some("runs") => [(1, SMALL), (2, Budget { records: 1, ..outage })],
        Some("larger") => [
            (1, Budget { shrinks: 1, loses_all: false, ..SMALL }),
            (2, Budget { shrinks: 1, ..outage }),
        ],
        Some(_) => {
            eprintln!("lineage: give no argument, `runs` or `larger`");
            return ExitCode::from(2);
        }
    };
    let undeleted = Budget { deletions: 0, ..SMALL };
    let runs = [
        ("klog's rules truncate a last copy", Rules::Klog, undeleted, Harm::LastCopyTruncated),
        ("klog's rules need an operator", Rules::Klog, undeleted, Harm::NeedsOperator),
        ("The epoch cache as lineage elects a wrong log", Rules::EpochCache, SMALL, Harm::WrongLog),
    ];
    let runs = runs.map(|(what, rules, budget, harm)| (what, shortest_run(rules, budget, harm)));
    let exhausted = bounds.map(exhaust).join("\n");

    println!("A lineage closes both cases, if the controller also keeps it for deleted records.");
    for (what, run) in runs {
        println!("{what} in {} steps.", run.len());
        if argument.as_deref() == Some("runs") {
            for action in run {
                println!("  {action:?}");
            }
        }
    }
    println!("The whole lineage does none of these. Exhausted with {BROKERS} brokers:");
    println!("{exhausted}");
    ExitCode::SUCCESS
}
