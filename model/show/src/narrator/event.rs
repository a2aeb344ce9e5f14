//! The beginning of a sentence: what happens in a step, before anybody reacts.

use klog_trace::Action;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::view::Session;
use klog_trace::{Acks, Connection, Message, Role, World as _};

use super::{Change, broker, controller};
use crate::text::{brokers, error_meaning, values};

pub struct Event {
    pub text: String,
    /// Leads from the event to the reaction of the broker at which it happens, as `, so b1 ` does.
    /// Without it, the reaction is one more predicate of the event's subject.
    pub link: Option<String>,
    /// The record that the event names, and that a reaction can call "it".
    pub record: Option<u8>,
    /// Whether the text has said who joins or leaves the ISR.
    pub mentions_isr: bool,
    /// The broker that the text begins with, which a later clause need not name again.
    pub subject: Option<Node>,
}

impl Event {
    fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), link: None, record: None, mentions_isr: false, subject: None }
    }

    /// An event in which a broker does or undergoes something.
    fn of(broker: Node, predicate: impl AsRef<str>) -> Self {
        Self { subject: Some(broker), ..Self::new(format!("b{broker} {}", predicate.as_ref())) }
    }

    fn linked(self, link: impl Into<String>) -> Self {
        Self { link: Some(link.into()), ..self }
    }

    /// Notes which record the event names, if it names exactly one.
    fn about(self, records: &[u8]) -> Self {
        let record = if let [record] = records { Some(*record) } else { None };
        Self { record, ..self }
    }
}

/// Describes the step's action. The narrator appends the broker's reactions and the controller's
/// decisions, so an event leaves out its consequences, such as who is elected.
pub fn of(change: &Change<'_>) -> Event {
    match change.step.action {
        // Producers and replication.
        Action::Produce { broker, acks } => write(change, broker, acks),
        Action::Send { broker, value } => send(change, broker, value),
        // The leader responds to its waiting acks=all writes. Its reaction says how, so the event
        // is only its name. `named` gives "b1", or "the deposed leader b1" if it was replaced and
        // does not know it.
        Action::Verdict { broker } => Event::new(change.named(broker)).linked(" "),
        Action::TimeOut { broker } => Event::of(broker, "stops waiting for its followers"),
        Action::DeliverFetch { from, to, connection } => fetch(change, from, to, connection),
        Action::DeliverFetchAnswer { from, to } => fetch_response(change, from, to),
        // In some protocols, a follower truncates in a later step than it learns where to.
        Action::Truncate { broker } => Event::of(broker, "acts on the divergence"),
        Action::DeleteRecords { broker, .. } => deletion(change, broker),

        // The ISR. `LagCheck` and `Tick` both run the leader's task that shrinks the ISR. In
        // `LagCheck`, the lag time passes first.
        Action::LagCheck { broker } => Event::of(broker, "sees lag"),
        Action::Tick { broker } => Event::of(broker, "checks for lag"),
        Action::Resend { broker } => Event::of(broker, "sends its ISR proposal again"),
        Action::DeliverAlterPartition { from, connection } => proposal(change, from, connection),
        Action::AskOldController { from } => proposal_to_old_controller(change, from),
        Action::DeliverAlterPartitionAnswer { to } => proposal_response(change, to),
        Action::ApplyMetadata { broker, .. } => Event::of(broker, metadata(change, broker)),

        // Brokers and their disks.
        Action::Crash { broker } => Event::of(broker, "crashes"),
        Action::PowerLoss { broker, .. } => power_loss(change, broker),
        Action::ShutDown { broker } => Event::of(broker, "begins to shut down"),
        Action::Stop { broker } => Event::of(broker, "stops cleanly"),
        Action::Restart { broker } => restart(change, broker),
        Action::Flush { broker } => Event::of(broker, "begins to flush its log"),
        Action::Checkpoint { broker } => {
            Event::of(broker, format!("saves its high watermark of {}", change.after.hw(broker)))
        }
        Action::Snapshot { broker } => Event::new(format!("b{broker}'s disk is backed up")),
        Action::RollBack { broker, .. } => wrong_disk(change, broker, "goes back to an old state"),
        Action::AlterDisk { broker, .. } => wrong_disk(change, broker, "is altered unnoticed"),

        // The controller and the operator.
        Action::Fence { broker } => Event::of(broker, "is fenced"),
        Action::FenceRunning { broker } => Event::of(broker, "is fenced while it still runs"),
        Action::Unfence { broker } => Event::of(broker, "is unfenced"),
        Action::Move { .. } => Event::new("the leadership moves"),
        Action::ElectByLogs => Event::new("the controller compares the logs"),
        Action::ForceElection { .. } => Event::new("an operator forces an election"),
        // These three are reports to the controller that guard against a disk which was altered or
        // has gone back. A broker objects if its leader lacks a committed record, for example.
        Action::Object { broker } => Event::of(broker, "objects to the controller"),
        Action::ReportRecords { broker } => Event::of(broker, "reports that records are committed"),
        Action::BeginEpoch { broker } => Event::of(broker, "reports where its epoch starts"),
        Action::ChangeMinIsr { to } => Event::new(format!("an operator sets the min ISR to {to}")),
        Action::Reassign { to } => reassignment(&to.nodes().collect::<Vec<_>>()),
        // The controller drops the old replicas only once the others have flushed.
        Action::CompleteReassignment => Event::new("the remaining replicas have flushed"),
        Action::ControllerFailover => Event::new("a new controller takes over, unknown to the old"),
        Action::StepDown => Event::new("the old controller steps down"),

        // The network and the clock.
        Action::Reset { one, other } => reset(change, one, other),
        Action::ClockJump => Event::new("more than replica.lag.time.max.ms passes"),
        Action::ClockSetback => Event::new("the clock is set back"),
    }
}

fn reset(change: &Change<'_>, one: Node, other: Node) -> Event {
    let connection = match one {
        CONTROLLER => format!("b{other}'s connection to the controller"),
        _ => format!("the connection between b{one} and b{other}"),
    };
    let loss =
        if change.scene.has_response_between(one, other) { " and drops a response" } else { "" };
    Event::new(format!("{connection} breaks{loss}")).linked(format!(", and b{other} "))
}

fn write(change: &Change<'_>, leader: Node, acks: Acks) -> Event {
    let mut records = change.added(leader);
    if records.is_empty() {
        records.extend(change.step.answers.first().map(|response| response.value));
    }

    let record = if records.is_empty() { "a record".to_owned() } else { values(&records) };
    let producer = match acks {
        Acks::All => "a producer".to_owned(),
        Acks::Leader | Acks::None => format!("an acks={} producer", acks.as_str()),
    };
    let text = format!("{producer} writes {record} to {}", change.named(leader));
    Event::new(text).linked(", which ").about(&records)
}

fn send(change: &Change<'_>, leader: Node, value: u8) -> Event {
    let leader = change.named(leader);
    let text = if change.scene.history.producer.has_sent(value) {
        format!("the producer sends v{value} again to {leader}")
    } else {
        format!("an idempotent producer sends v{value} to {leader}")
    };
    Event::new(text).linked(", which ").about(&[value])
}

fn fetch(change: &Change<'_>, follower: Node, leader: Node, connection: Connection) -> Event {
    let epoch = match change.message() {
        Some(Message::EpochEnd { asked, .. }) => {
            let question = format!("asks b{leader} where epoch {asked} ends");
            return Event::of(follower, question).linked(format!(", and b{leader} "));
        }
        Some(Message::Fetch { epoch, .. }) => Some(*epoch),
        _ => None,
    };

    // The fetch is old if its connection has broken since, or its sender has left that epoch.
    let is_old =
        connection == Connection::Broken || epoch != change.before.broker(follower).role.epoch();
    if is_old {
        let text = format!("an old fetch of b{follower} reaches b{leader}");
        return Event::new(text).linked(", which ");
    }

    // These are the records above its high watermark that the leader now believes the follower to
    // have. If it is mistaken, its reaction says so, and the event is a plain fetch.
    let confirmed = broker::confirmed(change, leader, follower);
    if !confirmed.values.is_empty() && confirmed.is_true {
        let text = format!("b{follower}'s fetch confirms {}", values(&confirmed.values));
        let link = format!(", so {} ", change.named(leader));
        return Event::new(text).linked(link).about(&confirmed.values);
    }

    // A broker without a role has the epoch `None`, which is less than any other. `leads_now` says
    // whether the receiver leads in the controller's newest epoch.
    let is_behind = epoch < change.before.broker(leader).role.epoch();
    let predicate = match (is_behind, change.after.leads_now(leader)) {
        (true, _) => format!("fetches from b{leader} in an old epoch"),
        (false, true) => "fetches".to_owned(),
        (false, false) => format!("fetches from {}", change.named(leader)),
    };
    Event::of(follower, predicate).linked(format!(", and b{leader} "))
}

fn fetch_response(change: &Change<'_>, leader: Node, follower: Node) -> Event {
    let message = change.message();
    let (epoch, error, is_diverging) = match message {
        Some(Message::FetchAnswer { of_epoch, error, diverging, .. }) => {
            (Some(*of_epoch), *error, diverging.is_some())
        }
        Some(Message::EpochEndAnswer { of_epoch, error, .. }) => (Some(*of_epoch), *error, false),
        _ => (None, 0, false),
    };

    let old = change.before.broker(follower);
    let new = change.after.broker(follower);
    // A response is old if its request is from an epoch that the follower has left. Only a faulty
    // follower acts on such a response.
    if epoch != old.role.epoch() {
        let verb = if old == new { "ignores" } else { "accepts" };
        return Event::of(follower, format!("{verb} an old response of b{leader}"));
    }
    if error != 0 {
        let why = error_meaning(error);
        return Event::of(follower, format!("learns that b{leader} rejects it: {why}"));
    }
    if is_diverging {
        return Event::of(follower, format!("learns where its log diverges from b{leader}'s"));
    }
    if let Some(Message::EpochEndAnswer { end, .. }) = message {
        let answer = match end {
            Some(end) => format!("epoch {} ends at offset {}", end.epoch, end.offset),
            None => format!("b{leader} does not know its epoch"),
        };
        return Event::of(follower, format!("learns that {answer}"));
    }

    if broker::reactions(change, follower, None).is_empty() {
        return Event::of(follower, "receives nothing new");
    }
    // The follower's reactions say it all, so the event is only its name.
    Event::new(format!("b{follower}")).linked(" ")
}

fn deletion(change: &Change<'_>, leader: Node) -> Event {
    let deleted = change.removed(leader);
    let is_early = deleted.iter().any(|value| !change.is_committed(*value));
    let caveat = if is_early { " before the commit" } else { "" };
    let records = if deleted.is_empty() { "nothing".to_owned() } else { values(&deleted) };
    Event::of(leader, format!("deletes {records}{caveat}, as retention would"))
}

/// The error code of the controller's response to a proposal, if it sends one.
fn controller_error(change: &Change<'_>) -> Option<i16> {
    change.step.sent.iter().find_map(|sent| match *sent.message {
        Message::AlterPartitionAnswer { error, .. } => Some(error),
        _ => None,
    })
}

fn proposal(change: &Change<'_>, leader: Node, connection: Connection) -> Event {
    // The request is old if its connection has broken, or its sender no longer awaits a response.
    let is_pending =
        matches!(change.before.broker(leader).role, Role::Leader { pending: Some(_), .. });
    let is_old = connection == Connection::Broken || !is_pending;
    let proposal = if is_old {
        format!("an old proposal of b{leader}")
    } else {
        format!("b{leader}'s proposal")
    };

    if let Some(error) = controller_error(change).filter(|error| *error != 0) {
        return Event::new(format!("the controller rejects {proposal}: {}", error_meaning(error)));
    }
    let text = match controller::isr_change(change) {
        Some(decision) if is_old => format!("on {proposal}, the controller {decision}"),
        Some(decision) => format!("the controller {decision}"),
        None => format!("the controller accepts {proposal}, which leaves the ISR as it is"),
    };
    Event { mentions_isr: true, ..Event::new(text) }
}

fn proposal_to_old_controller(change: &Change<'_>, leader: Node) -> Event {
    Event::new(match controller_error(change) {
        Some(0) => format!("the old controller accepts b{leader}'s proposal, but cannot commit it"),
        Some(error) => {
            format!("the old controller rejects b{leader}'s proposal: {}", error_meaning(error))
        }
        None => format!("b{leader}'s proposal reaches the old controller"),
    })
}

fn proposal_response(change: &Change<'_>, leader: Node) -> Event {
    let is_rejected = change.message().is_some_and(Message::is_error);
    let predicate = match isr_news(change, leader) {
        Some(news) => news,
        None if is_rejected => "learns that its proposal is rejected".to_owned(),
        None => "gets a response of the controller that has no news".to_owned(),
    };
    Event::of(leader, predicate)
}

/// Says what a leader learns about the members of its ISR, if anything.
fn isr_news(change: &Change<'_>, leader: Node) -> Option<String> {
    let Role::Leader { isr: old, .. } = &change.before.broker(leader).role else { return None };
    let Role::Leader { isr: new, .. } = &change.after.broker(leader).role else { return None };

    let joined = controller::without(new, old);
    let left = controller::without(old, new);
    Some(match (joined.is_empty(), left.is_empty()) {
        (true, true) => return None,
        (false, true) => format!("learns that {} joined the ISR", brokers(&joined)),
        (true, false) => format!("learns that {} left the ISR", brokers(&left)),
        (false, false) => format!("learns that the ISR is {}", brokers(new)),
    })
}

/// Says what a broker learns from the controller's metadata.
fn metadata(change: &Change<'_>, broker: Node) -> String {
    let old = change.before.broker(broker);
    let new = change.after.broker(broker);
    let image = &change.after.controller.image;

    // The first arm that matches decides. The first four are for a broker that leads afterwards.
    match (&old.role, &new.role) {
        (Role::Leader { epoch: was, .. }, Role::Leader { epoch, .. }) if was == epoch => {
            news_for_leader(change, broker)
        }
        (Role::Leader { .. }, Role::Leader { epoch, .. }) => {
            format!("leads again in epoch {epoch}")
        }
        // The broker applies its metadata late, and the controller is in a newer epoch by now.
        (_, Role::Leader { .. }) if !change.after.leads_now(broker) => {
            "acts on an outdated election".to_owned()
        }
        (_, Role::Leader { .. }) => "leads".to_owned(),

        // Nothing visible changes. `checks` has what the controller tells a broker to guard against
        // wrong disks, and can show an election that has not changed the role yet.
        (was, now) if was == now && new.checks == old.checks => "gets new metadata".to_owned(),
        (Role::Leader { .. }, Role::Follower { leader: Some(leader), .. }) => {
            format!("steps down to follow b{leader}")
        }
        (
            Role::Follower { leader: was, .. },
            Role::Follower { leader: Some(leader), epoch, .. },
        ) if *was == Some(*leader) => {
            format!("still follows b{leader} in epoch {epoch}")
        }
        (_, Role::Follower { leader: Some(leader), .. }) => format!("follows b{leader}"),

        // From here on, the broker neither leads nor follows anybody. It may be elected even so,
        // and either refuse to lead with an empty log (its `objection`), or wait until the
        // controller has recorded where its epoch starts.
        _ if new.objection.is_some() || new.checks.is_some_and(|checks| checks.awaits_start) => {
            "learns that it is elected".to_owned()
        }
        _ if !image.is_replica(broker) => "learns that it is no replica".to_owned(),
        (_, Role::Follower { .. }) => "learns that there is no leader".to_owned(),
        (_, Role::None) => "gets new metadata".to_owned(),
    }
}

/// Says what a leader learns from metadata that leaves its epoch as it is.
fn news_for_leader(change: &Change<'_>, leader: Node) -> String {
    let roles = [change.before, change.after].map(|view| &view.broker(leader).role);
    let [
        Role::Leader { min_isr: old_min_isr, known: old_known, followers: old_followers, .. },
        Role::Leader { min_isr, known, followers, .. },
    ] = roles
    else {
        unreachable!("the broker leads before and after the step")
    };

    let new_min_isr = (min_isr != old_min_isr).then(|| format!("the min ISR is {min_isr}"));
    match (isr_news(change, leader), new_min_isr) {
        (Some(news), Some(min_isr)) => return format!("{news} and {min_isr}"),
        (Some(news), None) => return news,
        (None, Some(min_isr)) => return format!("learns that {min_isr}"),
        (None, None) => {}
    }
    let [old, new] = [change.before, change.after].map(|view| view.broker(leader));
    // A reassignment shows in the number of followers, or in the order to flush every append, which
    // the remaining replicas get before another is dropped.
    if followers.len() != old_followers.len() || new.flushes_appends != old.flushes_appends {
        return "learns of the reassignment".to_owned();
    }

    // `known` has the registration of each broker, from b1 on, as the leader knows it.
    let mut registrations = (1..).zip(old_known.iter().zip(known));
    let Some((broker, (old, new))) = registrations.find(|(_, (old, new))| old != new) else {
        let is_known = new.partition_epoch == old.partition_epoch;
        let news =
            if is_known { "gets metadata that it knows already" } else { "gets new metadata" };
        return news.to_owned();
    };
    let broker: Node = broker;
    let news = match new.state {
        // This is the broker epoch, which changes with each registration.
        _ if new.epoch != old.epoch => "has restarted",
        Session::Active => "is unfenced",
        Session::Fenced => "is fenced",
        Session::ShuttingDown => "is shutting down",
    };
    format!("learns that b{broker} {news}")
}

fn power_loss(change: &Change<'_>, broker: Node) -> Event {
    let destroyed = change.removed(broker);
    let predicate = match (destroyed.is_empty(), change.after.log(broker).is_empty()) {
        (false, _) => format!("loses power, which destroys {}", copies(change, &destroyed)),
        (true, false) => "loses power, but keeps its log".to_owned(),
        (true, true) => "loses power".to_owned(),
    };
    Event::of(broker, predicate)
}

fn wrong_disk(change: &Change<'_>, broker: Node, how: &str) -> Event {
    let mut text = format!("b{broker}'s disk {how}");

    let destroyed = change.removed(broker);
    if !destroyed.is_empty() {
        text = format!("{text}, which destroys {}", copies(change, &destroyed));
    }
    let restored = change.added(broker);
    if !restored.is_empty() {
        text = format!("{text}, and has {} again", values(&restored));
    }
    Event::new(text)
}

/// Names destroyed records, and says so if no other broker has them.
fn copies(change: &Change<'_>, destroyed: &[u8]) -> String {
    let mut kept = change.after.brokers.iter().flat_map(klog_trace::BrokerView::records);
    let has_other_copy = kept.any(|(_, record)| destroyed.contains(&record.value));
    let is_in_flight = change.scene.in_flight.iter().any(|(_, sent)| match &*sent.message {
        Message::FetchAnswer { records, .. } => {
            records.iter().any(|record| destroyed.contains(&record.value))
        }
        _ => false,
    });

    let which = if has_other_copy || is_in_flight { "its" } else { "the last" };
    format!("{which} copy of {}", values(destroyed))
}

fn restart(change: &Change<'_>, broker: Node) -> Event {
    let is_in_session = change.before.controller.image.registered(broker).state != Session::Fenced;
    let when = if is_in_session { " before its session expires" } else { "" };
    Event::of(broker, format!("restarts{when}"))
}

fn reassignment(target: &[Node]) -> Event {
    Event::new(match target {
        [] => "an operator cancels the reassignment".to_owned(),
        [only] => format!("an operator reassigns the partition to b{only} alone"),
        _ => format!("an operator reassigns the partition to {}", brokers(target)),
    })
}
