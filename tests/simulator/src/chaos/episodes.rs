//! Generates schedules. A run consists of a few *episodes*, which are short scripts of faults. Most
//! kinds of episode follow a counterexample of the model, and two kinds inject random faults.
//! Correct code and mutants get the same schedules.
//!
//! An episode gives the roles `a`, `b` and `c` to the first three brokers, and `a` leads at first.
//! It is written with the methods of `Script`, at the end of this file.
//!
//! Schedules contain only failures that the protocol promises to survive, so no record may be lost.
//! Only one broker per run ever loses power, and no other broker dies in the same episode. The
//! power loss removes records only from a topic whose min ISR is always 2.

use klog_trace::action::Node;

use super::cluster::{LAG_MS, SESSION_MS};
use super::schedule::Lane::{FetchResponses, Fetches, QuorumRequests, QuorumResponses};
use super::schedule::{Flow, Lane, Schedule, Step};
use crate::rng::SplitMix64;

/// A script of faults.
#[derive(Clone, Copy)]
struct Episode {
    name: &'static str,
    /// Writes the steps, given the brokers in the roles `a`, `b` and `c`.
    write: fn(&mut Script, [Node; 3]),
    /// The index of the role that loses power, if any.
    powerless_role: Option<usize>,
}

impl Episode {
    const fn new(name: &'static str, write: fn(&mut Script, [Node; 3])) -> Self {
        Self { name, write, powerless_role: None }
    }

    const fn with_power_loss_of(self, role: usize) -> Self {
        Self { powerless_role: Some(role), ..self }
    }
}

const ROLE_A: usize = 0;
const ROLE_B: usize = 1;

const EPISODES: [Episode; 21] = [
    Episode::new("deposed-leader", deposed_leader),
    Episode::new("fast-failovers", fast_failovers),
    Episode::new("long-tail", long_tail),
    Episode::new("late-fetch", late_fetch),
    Episode::new("left-alone", left_alone),
    Episode::new("isolated-leader", isolated_leader),
    Episode::new("unheard-shrink", unheard_shrink),
    Episode::new("unheard-expansion", unheard_expansion),
    Episode::new("lost-answer", lost_answer),
    Episode::new("refused-proposal", refused_proposal),
    Episode::new("late-proposal", late_proposal),
    Episode::new("pending-expansion", pending_expansion),
    Episode::new("stale-watermark", stale_watermark),
    Episode::new("rising-min-isr", rising_min_isr),
    Episode::new("last-replica", last_replica).with_power_loss_of(ROLE_A),
    Episode::new("forgetful-follower", forgetful_follower).with_power_loss_of(ROLE_B),
    Episode::new("fetch-of-the-dead", fetch_of_the_dead).with_power_loss_of(ROLE_B),
    Episode::new("proposal-of-the-dead", proposal_of_the_dead).with_power_loss_of(ROLE_B),
    Episode::new("bad-disk", bad_disk),
    Episode::new(STORM, storm),
    Episode::new("massacre", massacre),
];

/// The episode whose steps are drawn blindly, so that some of them are impossible.
pub const STORM: &str = "storm";

const EPISODES_A_RUN: usize = 3;
/// Every broker that a cluster can have.
const ALL: [Node; 5] = [1, 2, 3, 4, 5];
const QUORUM: [Lane; 2] = [QuorumRequests, QuorumResponses];
const LANES: [Lane; 4] = [Fetches, FetchResponses, QuorumRequests, QuorumResponses];
const HELD: Flow = Flow::HeldAfter(0);

/// Enough milliseconds for a few produces, polls and fetches.
const BEAT: u16 = 40;

/// A number of batches that lets a power loss take everything unflushed.
const WHOLE_TAIL: u16 = 1000;

/// Generates a seed's schedule. Seven consecutive seeds, starting at a multiple of seven, cover
/// every episode once.
pub fn generate(seed: u64) -> Schedule {
    // The seeds of one group deal from the same shuffled deck, and each takes another hand.
    let hands = (EPISODES.len() / EPISODES_A_RUN) as u64;
    let group = seed / hands;
    let hand = (seed % hands) as usize;

    let deck = shuffled(&mut SplitMix64::new(!group), EPISODES);
    compose(seed, &deck[hand * EPISODES_A_RUN..][..EPISODES_A_RUN])
}

/// Generates a schedule of only the named episodes. An unknown name yields a one-line error.
pub fn generate_only(seed: u64, names: &[String]) -> Result<Schedule, String> {
    let mut episodes = Vec::new();
    for name in names {
        let Some(episode) = EPISODES.into_iter().find(|episode| episode.name == name) else {
            let name = name.escape_debug();
            let known = EPISODES.map(|episode| episode.name).join(", ");
            return Err(format!("there is no episode `{name}`; use one of {known}"));
        };
        episodes.push(episode);
    }
    Ok(compose(seed, &episodes))
}

/// Draws the size of the cluster and each episode's roles, and joins the episodes' steps.
fn compose(seed: u64, episodes: &[Episode]) -> Schedule {
    let mut rng = SplitMix64::new(seed);
    let brokers = [3, 3, 3, 3, 4, 5][rng.below(6)];
    // This is the only broker that may lose power in this run.
    let fragile = 1 + rng.below(3) as Node;

    let mut script = Script { rng, brokers, steps: Vec::new() };
    for episode in episodes {
        let mut roles = shuffled(&mut script.rng, [1, 2, 3]);
        // Give the role that loses power to that broker.
        while episode.powerless_role.is_some_and(|role| roles[role] != fragile) {
            roles.rotate_left(1);
        }
        script.then(Step::Begin { episode: episode.name.to_owned() });
        (episode.write)(&mut script, roles);
    }

    // `FillDisk` limits the size of each file. A small segment would roll before reaching the
    // limit.
    let fills = script.steps.iter().any(|step| matches!(step, Step::FillDisk { .. }));
    let segment_bytes = if fills || script.rng.ratio(2, 3) { 1 << 30 } else { 4096 };
    Schedule { seed, brokers, segment_bytes, steps: script.steps }
}

// ---- Leaders that change quickly ----

/// The leader has records that nobody else has, and is replaced.
fn deposed_leader(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).hold(FetchResponses, a, &[b, c]).wait(BEAT * 2);
    match script.rng.below(4) {
        0 => script.then(Step::Kill { broker: a }).await_inactive(a),
        1 => script.then(Step::ShutDown { broker: a }),
        2 => script.then(Step::Pause { broker: a }).await_inactive(a),
        _ => script.move_to(b),
    };
    script.wait(BEAT);
}

/// The leader changes repeatedly before any follower has caught up (KIP-101, KIP-279).
fn fast_failovers(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).hold(FetchResponses, a, &[b]).wait(BEAT);
    script.hold(FetchResponses, a, &[c]).open(FetchResponses, a, &[b]).wait(BEAT / 4);
    script.link(&[FetchResponses], &ALL, &ALL, HELD).wait(BEAT / 2);

    let second = [a, a, c][script.rng.below(3)];
    let third = [a, b, c][script.rng.below(3)];
    for leader in [b, second, third, c] {
        script.move_to(leader).wait(BEAT);
    }
}

/// The old leader has a longer log than the new leader, and is re-elected before it has truncated.
fn long_tail(script: &mut Script, [a, b, c]: [Node; 3]) {
    script
        .lead(a)
        .hold(FetchResponses, a, &[b, c])
        .hold(FetchResponses, b, &[a])
        .wait(BEAT * 3 / 2);
    script.hold(Fetches, a, &[b]).move_to(b).wait(BEAT / 4).refetch(a, b);
    script.wait(BEAT * 3 / 2).move_to(a).wait(BEAT);
}

/// A fetch arrives two epochs late. Meanwhile its sender has truncated below the fetch offset.
fn late_fetch(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).hold(Fetches, b, &[a]).wait(BEAT * 3 / 2);
    script.hold(Fetches, c, &[a]).wait(BEAT / 2).stop_producers().strand(Fetches, c);

    // Broker `a` leads twice. In between it is paused, or keeps its log, or truncates and appends
    // again.
    let between = script.rng.below(4);
    match between {
        0 => script.then(Step::Pause { broker: a }),
        1 => script.hold(FetchResponses, b, &[a]),
        _ => script,
    };

    let producers_resume = between > 1;
    script.move_to(b).wait(BEAT).move_to(a).then(Step::Resume { broker: a }).wait(BEAT / 2);
    script
        .open(Fetches, b, &[a])
        .then(Step::Producers { on: producers_resume })
        .wait(BEAT)
        .then(Step::Release)
        .wait(BEAT / 2);
    script.move_to(c).start_producers().wait(BEAT);
}

/// A new leader's high watermark is below the committed offset, and so is a follower's log end.
fn stale_watermark(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).hold(FetchResponses, a, &[b]).wait(BEAT).stop_producers().wait(BEAT / 2);
    script.hold(FetchResponses, a, &[c]).await_out_of_isr(b).wait(BEAT);
    script.hold(FetchResponses, c, &[a, b]).hold(Fetches, a, &[c]).hold(Fetches, b, &[c]);
    script.move_to(c).wait(BEAT / 2).refetch(b, c).ambush(b).start_producers().wait(BEAT);
}

// ---- An ISR that shrinks ----

/// The ISR shrinks to the leader, min ISR may fall, and then the leader is fenced or killed.
fn left_alone(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).min_isr(2).hold(FetchResponses, a, &[b]).await_out_of_isr(b);
    script.hold(FetchResponses, a, &[c]).await_out_of_isr(c).wait(BEAT).min_isr(1).wait(BEAT);
    if script.rng.ratio(1, 3) {
        script.open(FetchResponses, a, &[c]).await_in_isr(c).wait(BEAT);
    }
    if script.rng.ratio(1, 2) {
        script.expire(a)
    } else {
        script.then(Step::Kill { broker: a })
    };
    script.await_inactive(a).wait(BEAT);
}

/// The leader is cut off from the other brokers until its session expires. Clients still reach it.
fn isolated_leader(script: &mut Script, [a, ..]: [Node; 3]) {
    let flow = [HELD, Flow::Cut][script.rng.below(2)];
    script.lead(a).isolate(&LANES, a, flow).await_inactive(a).wait(BEAT * 2);
}

/// Min ISR rises while the followers fall behind. The leader may learn of both at once.
fn rising_min_isr(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).min_isr(1).hold(FetchResponses, a, &[b]).await_out_of_isr(b);
    script.hold(FetchResponses, a, &[c]);
    if script.rng.ratio(1, 4) {
        script.min_isr(2).await_out_of_isr(c);
    } else {
        script.wait(BEAT).then(Step::Pause { broker: a }).min_isr(2).expire(c);
        script.then(Step::Resume { broker: a });
    }
    script.wait(BEAT * 2).then(Step::Kill { broker: a }).await_inactive(a).wait(BEAT);
}

// ---- ISR proposals (AlterPartition) whose outcome the leader does not know ----

/// The leader's proposal to drop a follower is held back, and the controller elects that follower.
fn unheard_shrink(script: &mut Script, [a, b, _]: [Node; 3]) {
    script.lead(a).link(&[QuorumRequests], &[a], &ALL, HELD).hold(FetchResponses, a, &[b]);
    script.wait(LAG_MS * 2).move_to(b).wait(BEAT);
}

/// The controller adds a follower to the ISR. The follower falls behind again before the leader
/// learns of the change.
fn unheard_expansion(script: &mut Script, [a, b, _]: [Node; 3]) {
    script.lead(a).hold(Fetches, b, &[a]).await_out_of_isr(b).wait(BEAT / 2);
    script.link(&QUORUM, &ALL, &[a], HELD).open(Fetches, b, &[a]).await_in_isr(b);
    script.hold(FetchResponses, a, &[b]).wait(LAG_MS + BEAT * 2).move_to(b).wait(BEAT);
}

/// Like `unheard_expansion`, but the response is lost. The other follower is in the ISR, or has
/// just caught up.
fn lost_answer(script: &mut Script, [a, b, c]: [Node; 3]) {
    let behind = if script.rng.ratio(1, 4) { vec![b, c] } else { vec![b] };
    script
        .control(c)
        .lead(a)
        .link(&[Fetches], &behind, &[a], HELD)
        .await_out_of_isr(b)
        .wait(BEAT / 2);
    script.link(&QUORUM, &ALL, &[a], HELD).refetch(b, a).wait(BEAT);
    script.hold(Fetches, b, &[a]).refetch(c, a).wait(LAG_MS);
    script.link(&[QuorumRequests], &[a], &ALL, Flow::Cut).wait(BEAT * 2).move_to(b).wait(BEAT);
}

/// A resent proposal to add a follower is rejected while the follower is fenced. Then the original
/// proposal arrives (gap X6).
fn refused_proposal(script: &mut Script, [a, b, c]: [Node; 3]) {
    script
        .control(c)
        .lead(a)
        .delay_expansion(a, b)
        .then(Step::Pause { broker: b })
        .strand(QuorumRequests, a);
    script.expire(b).await_inactive(b);
    script.link(&[QuorumRequests], &[a], &ALL, Flow::Open).wait(BEAT * 3);
    script.then(Step::Resume { broker: b }).await_active(b).wait(BEAT);
    script.then(Step::Release).ambush(b);
}

/// A proposal to add a follower arrives after the follower has fallen behind and the metadata has
/// changed.
fn late_proposal(script: &mut Script, [a, b, _]: [Node; 3]) {
    script.lead(a).min_isr(2).delay_expansion(a, b).min_isr(1).expire(b).wait(LAG_MS + BEAT / 2);
    script.link(&[QuorumRequests], &ALL, &[a], HELD);
    script.link(&[QuorumRequests], &[a], &ALL, Flow::Open);
    script.await_in_isr(b).move_to(b).wait(BEAT);
}

/// Below min ISR one follower catches up, but the proposal to add it never reaches the controller.
/// Then the other follower becomes leader.
fn pending_expansion(script: &mut Script, [a, b, c]: [Node; 3]) {
    script
        .lead(a)
        .hold(Fetches, b, &[a])
        .hold(Fetches, c, &[a])
        .await_out_of_isr(b)
        .await_out_of_isr(c);
    script.wait(BEAT / 2).link(&[QuorumRequests], &[a], &ALL, HELD).open(Fetches, b, &[a]);
    script.wait(BEAT * 3).expire(a).wait(BEAT);
}

// ---- Power losses ----

/// The last ISR member loses power, and returns before the ELR member does (KIP-966).
fn last_replica(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).hold(FetchResponses, a, &[b]).await_out_of_isr(b).wait(BEAT);
    script.isolate(&LANES, c, HELD).expire(c).await_out_of_isr(c);
    script.power_loss(a, WHOLE_TAIL).await_active(a).wait(BEAT * 2);
}

/// A caught-up follower loses power, and is asked to lead before it has refetched the lost records.
fn forgetful_follower(script: &mut Script, [a, b, _]: [Node; 3]) {
    script.lead(a).wait(BEAT).stop_producers().wait(BEAT);
    script.hold(FetchResponses, a, &[b]).hold(Fetches, b, &[a]);
    script.power_loss(b, WHOLE_TAIL).await_active(b).wait(BEAT / 2);
    script.open(Fetches, b, &[a]).ambush(b).start_producers().wait(BEAT);
}

/// A fetch arrives after its sender has lost records below the fetch offset (KIP-903).
fn fetch_of_the_dead(script: &mut Script, [a, b, c]: [Node; 3]) {
    script.lead(a).hold(FetchResponses, a, &[c]).await_out_of_isr(c).wait(BEAT / 2);
    script.hold(Fetches, b, &[a]).wait(BEAT).stop_producers().wait(BEAT / 4);
    script.link(&[Fetches], &[b], &[a], Flow::HeldAfter(1)).wait(BEAT / 2);
    script.strand(Fetches, b).hold(FetchResponses, a, &[b]);
    script.power_loss(b, 1).await_active(b).wait(BEAT / 2);
    script.open(Fetches, b, &[a]).wait(BEAT / 4).then(Step::Release).wait(BEAT);
    script.move_to(b).start_producers().wait(BEAT);
}

/// A proposal to add a follower arrives, or is resent, after the follower lost power (KIP-903).
fn proposal_of_the_dead(script: &mut Script, [a, b, _]: [Node; 3]) {
    script.lead(a).delay_expansion(a, b).power_loss(b, WHOLE_TAIL).await_active(b).wait(BEAT / 2);
    script.strand(QuorumRequests, a).link(&[QuorumRequests], &[a], &ALL, Flow::Open).ambush(b);
}

// ---- Everything else ----

/// One broker's disk fills up, and then a flush fails on another. One of them leads at first.
fn bad_disk(script: &mut Script, [a, b, _]: [Node; 3]) {
    let [full, failing] = shuffled(&mut script.rng, [a, b]);
    script.lead(a).then(Step::FillDisk { broker: full }).then(Step::Start { broker: full });
    script.await_active(full).wait(BEAT).then(Step::FailFlush { broker: failing }).wait(BEAT);
}

/// Brokers are killed at any moment, also while they start, and then all at once.
fn massacre(script: &mut Script, _: [Node; 3]) {
    for _ in 0..4 {
        let broker = script.any_broker();
        let ms = script.rng.below(100) as u16;
        script.wait(ms).then(Step::Kill { broker }).wait(ms / 2).then(Step::Start { broker });
    }
    script.wait(LAG_MS);
    for broker in 1..=script.brokers {
        script.then(Step::Kill { broker });
    }
}

/// Injects random faults into random brokers, without waiting for one fault to end before the next.
fn storm(script: &mut Script, _: [Node; 3]) {
    for _ in 0..12 {
        let broker = script.any_broker();
        let other = script.any_broker();
        let lane = LANES[script.rng.below(4)];
        let ms = script.rng.below(SESSION_MS as usize / 8) as u16;

        match script.rng.below(16) {
            0 => script.then(Step::Kill { broker }),
            1 | 2 => script.then(Step::Kill { broker }).wait(ms).then(Step::Start { broker }),
            3 => script.then(Step::Start { broker }).then(Step::Resume { broker }),
            4 => script.then(Step::Pause { broker }).wait(ms * 3).then(Step::Resume { broker }),
            5 => script.expire(broker),
            6 => script.link(&[lane], &[broker], &ALL, Flow::Slow(ms)),
            7 => script.link(&LANES, &[broker], &[other], Flow::Cut),
            8 => script.isolate(&LANES, broker, Flow::Cut).isolate(&LANES, broker, Flow::Open),
            9 => script.link(&[lane], &[broker], &[other], HELD),
            // Some requests arrive late, after their sender has reconnected.
            10 | 11 => {
                let lane = [Fetches, QuorumRequests][script.rng.below(2)];
                script.link(&[lane], &[broker], &ALL, HELD).wait(ms).strand(lane, broker);
                script.link(&[lane], &[broker], &ALL, Flow::Open).wait(ms).then(Step::Release)
            }

            // `other` serves only as a random number here.
            12 => script.min_isr(1 + other % 3),
            _ => script.move_to(broker),
        };
        script.wait(ms / 2);
    }
}

// ---- The building blocks of episodes ----

struct Script {
    rng: SplitMix64,
    brokers: Node,
    steps: Vec<Step>,
}

impl Script {
    fn any_broker(&mut self) -> Node {
        1 + self.rng.below(self.brokers.into()) as Node
    }

    fn then(&mut self, step: Step) -> &mut Self {
        self.steps.push(step);
        self
    }

    /// Waits for `ms` milliseconds, plus a random jitter of up to `min(ms, BEAT) / 2`.
    fn wait(&mut self, ms: u16) -> &mut Self {
        let more = self.rng.below(usize::from(ms.min(BEAT)) / 2 + 1) as u16;
        self.then(Step::Wait { ms: ms + more })
    }

    /// Sets the flow on these links. Brokers that the cluster does not have are left out.
    fn link(&mut self, lanes: &[Lane], from: &[Node], to: &[Node], flow: Flow) -> &mut Self {
        let present = |all: &[Node]| all.iter().copied().filter(|id| *id <= self.brokers).collect();
        self.then(Step::Link { lanes: lanes.to_vec(), from: present(from), to: present(to), flow })
    }

    /// Holds back the traffic on these links, until they are opened again.
    fn hold(&mut self, lane: Lane, from: Node, to: &[Node]) -> &mut Self {
        self.link(&[lane], &[from], to, HELD)
    }

    fn open(&mut self, lane: Lane, from: Node, to: &[Node]) -> &mut Self {
        self.link(&[lane], &[from], to, Flow::Open)
    }

    /// Closes the broker's connections. `Step::Release` later delivers their held requests.
    fn strand(&mut self, lane: Lane, from: Node) -> &mut Self {
        self.then(Step::Strand { lane, from })
    }

    fn isolate(&mut self, lanes: &[Lane], broker: Node, flow: Flow) -> &mut Self {
        self.link(lanes, &[broker], &ALL, flow).link(lanes, &ALL, &[broker], flow)
    }

    /// Asks to make this broker the leader of each partition that it hosts.
    fn move_to(&mut self, to: Node) -> &mut Self {
        self.then(Step::MoveLeaders { to })
    }

    /// For one lag time, makes this broker the leader as soon as it is in an ISR.
    fn ambush(&mut self, to: Node) -> &mut Self {
        self.then(Step::Ambush { to, ms: LAG_MS })
    }

    /// Like `move_to`, and then lets the new leader work for a moment.
    fn lead(&mut self, broker: Node) -> &mut Self {
        self.move_to(broker).wait(BEAT)
    }

    /// Lets only this broker request votes for a while, so that it becomes the active controller.
    fn control(&mut self, broker: Node) -> &mut Self {
        let others: Vec<_> = ALL.into_iter().filter(|other| *other != broker).collect();
        self.link(&[QuorumRequests], &others, &ALL, Flow::Cut).wait(SESSION_MS * 3 / 4);
        self.link(&[QuorumRequests], &others, &ALL, Flow::Open).wait(BEAT * 2)
    }

    fn min_isr(&mut self, to: u8) -> &mut Self {
        self.then(Step::MinIsr { to })
    }

    /// Fences the broker at once, as if its session had expired.
    fn expire(&mut self, broker: Node) -> &mut Self {
        self.then(Step::Expire { broker })
    }

    fn start_producers(&mut self) -> &mut Self {
        self.then(Step::Producers { on: true })
    }

    fn stop_producers(&mut self) -> &mut Self {
        self.then(Step::Producers { on: false })
    }

    fn await_in_isr(&mut self, broker: Node) -> &mut Self {
        self.then(Step::AwaitIsr { broker, member: true })
    }

    fn await_out_of_isr(&mut self, broker: Node) -> &mut Self {
        self.then(Step::AwaitIsr { broker, member: false })
    }

    fn await_active(&mut self, broker: Node) -> &mut Self {
        self.then(Step::AwaitActive { broker, active: true })
    }

    fn await_inactive(&mut self, broker: Node) -> &mut Self {
        self.then(Step::AwaitActive { broker, active: false })
    }

    /// Cuts the broker's power, which costs it up to `batches` batches, and starts it again.
    fn power_loss(&mut self, broker: Node, batches: u16) -> &mut Self {
        self.then(Step::PowerLoss { broker, batches }).then(Step::Start { broker })
    }

    /// Makes the follower fetch again on a new connection. Releasing the fetch that the proxy holds
    /// would not be enough, because that fetch may cover only some partitions.
    fn refetch(&mut self, follower: Node, leader: Node) -> &mut Self {
        self.strand(Fetches, follower).open(Fetches, follower, &[leader])
    }

    /// The follower leaves the ISR, catches up and lags again. The proposal to add it is delayed.
    fn delay_expansion(&mut self, leader: Node, follower: Node) -> &mut Self {
        self.hold(Fetches, follower, &[leader]).await_out_of_isr(follower).wait(BEAT / 2);
        self.link(&[QuorumRequests], &[leader], &ALL, HELD).open(Fetches, follower, &[leader]);
        self.wait(BEAT).hold(FetchResponses, leader, &[follower])
    }
}

fn shuffled<T, const N: usize>(rng: &mut SplitMix64, mut items: [T; N]) -> [T; N] {
    for end in (1..N).rev() {
        items.swap(end, rng.below(end + 1));
    }
    items
}
