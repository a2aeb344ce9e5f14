//! Runs a plan: injects its failures under client load, heals the cluster, and checks the result.
//!
//! Three checks look at a run. The clients check their responses. `Copies` checks that no leader
//! lacks a committed record that still had a copy. The judge checks each broker's process log
//! against the model.

mod cluster;
mod day;
mod failures;
mod false_alarms;
mod hangs;
mod operator;
mod tampering;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use klog::process_log::line::{Ending, Line};
use klog::process_log::{Event, file_name};
use klog_host::limit::lowered;

use super::chance::{Nanos, stream};
use super::clients::Clients;
use super::copies::{Loss, Survival};
use super::disk::{FAILED_FLUSH, NO_SPACE};
use super::executor::{Termination, quietly};
use super::lock;
use super::network::{Lane, QUORUM_PORT};
use super::plan::{Failure, LastingCut, Plan, SlowDisks, What, millis};
use super::story::{Note, Rejection, Story};
use super::world::{LogEntry, World, address};
use crate::judge::{JudgeError, ProcessLog, judge_in_memory};
use crate::reach::Reach;
use crate::report::{Counts, Finding, Kind, Report};
use cluster::{Cluster, TICK};
use failures::{Focus, Start};

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The counts and findings, in the same form as for a run of real processes.
    pub report: Report,
    /// The simulated time, from the start of the brokers to the last read.
    pub simulated: Duration,
    /// A hash of all network and disk writes and their times. Identical runs have equal digests.
    pub digest: u64,
    /// The counts of client operations and observations, by name.
    pub tally: BTreeMap<&'static str, u64>,
    /// The counts of records that failures left with one copy or none.
    pub survival: Survival,
    /// How often the brokers reached each of their fixed limits, by name.
    pub limits_reached: BTreeMap<&'static str, u64>,
    /// The kinds of failure that the run planned and tried.
    pub reach: Reach,
    pub(super) plan: Plan,
    pub(super) story: Story,
    pub(super) logs: Vec<ProcessLog>,
}

/// Runs a plan. A healed cluster must recover within `patience` plus the brokers' own timeouts.
///
/// A misbehaving broker yields a finding in the outcome, never an `Err`.
pub fn run(plan: &Plan, patience: Duration) -> Result<Outcome, String> {
    let limits = plan.stage.lowered_limits()?;
    let (outcome, reached) = lowered(&limits, || run_lowered(plan, patience));
    let limits_reached = reached.into_iter().map(|(limit, times)| (limit.name(), times)).collect();
    Ok(Outcome { limits_reached, ..outcome? })
}

/// Runs a plan whose lowered limits are already in force.
fn run_lowered(plan: &Plan, patience: Duration) -> Result<Outcome, String> {
    // Machine 0 runs the clients and the simulator's own tasks.
    let world = World::new(plan.stage.seed);
    let machine = world.boot(0);
    let settings = plan.stage.settings_of(1, &plan.stage.folders(), QUORUM_PORT, "")?;
    let cluster = Cluster::new(world.clone(), machine.clone(), plan.stage.clone());
    let clients = Arc::new(OnceLock::new());
    let run = Run {
        cluster: cluster.clone(),
        clients: clients.clone(),
        patience: patience + settings.lag_max + settings.fetch_timeout,
        session: settings.session_timeout,
    };

    // Simulate the whole run. A plan with a `day` has no failures, only an operator's jobs.
    if let Some(day) = &plan.stage.day {
        day::prepare(&cluster, day);
    }
    // If a broker refuses to start, the simulated operator does what its message says.
    cluster.start(operator::remedy);
    let failures = plan.failures.clone();
    // The result is `Ok(None)` if a broker fails or the cluster stalls, and an error if the
    // simulation itself cannot go on.
    let result = world.run(&machine, async move {
        run.cluster.unless_one_fails(Box::pin(run.go(failures))).await.flatten()
    });
    let has_panicked = matches!(machine.life.termination.get(), Some(Termination::Panic(_)));
    let simulated = world.now();
    let digest = world.executor.digest();
    world.close();

    // Collect the findings of the supervisor and of the clients. A broker is altered if its files
    // were changed from outside.
    let altered: Vec<_> =
        cluster.brokers().filter(|broker| cluster.state().slot(*broker).is_altered).collect();
    cluster.judge_flapping();
    let (logs, times) = cluster.take_logs();
    let mut state = cluster.state();
    let mut report = Report { counts: state.counts, findings: std::mem::take(&mut state.findings) };
    match result {
        Ok(Some((counts, findings))) => {
            report.counts += counts;
            report.findings.extend(findings);
        }
        // A broker has failed or the cluster has stalled, so take what the clients have so far.
        Ok(None) => {
            if let Some(clients) = clients.get() {
                report.counts += clients.counts();
                report.findings.extend(clients.findings());
            }
            state.reach.has_acknowledged = report.counts.records_acknowledged > 0;
        }
        // A panic on machine 0 is the simulator's bug. Any other error says that every task waits
        // for ever, or that one never waits.
        Err(why) if has_panicked => return Err(why),
        Err(text) => report.findings.push(Finding { kind: Kind::Stalled, text }),
    }

    let mut story = Story {
        notes: std::mem::take(&mut state.notes),
        journal: std::mem::take(&mut lock(&world.journal)),
        began: state.began,
        rejection: None,
    };
    // Only a broker whose files were changed may give up compacting a log.
    let mut lines_of_unaltered_brokers =
        story.journal.iter().filter(|entry| !altered.contains(&entry.machine_id));
    report.findings.extend(lines_of_unaltered_brokers.find_map(abandoned_compaction));

    // Add the result of the check of the copies. Its finding goes first among those of its kind.
    let copies = lock(&world.copies);
    let partition_name = |(topic, index)| Some(format!("{}-{index}", state.names.get(&topic)?));
    story.notes.extend(lock(&copies.losses).iter().filter_map(note_of_loss));
    report.findings.splice(..0, copies.finding(partition_name));
    let mut survival =
        Survival { lost_majorities: state.has_lost_majority.into(), ..copies.survival() };

    // The model cannot judge a run in which the metadata was rolled back.
    if !state.has_lost_majority {
        // The judge may find as many records lost as failures and forced elections have excusably
        // taken. `quietly` turns a panic of the judge into an error.
        let rejected =
            quietly(|| judge(&logs, copies.offsets_excused(), &mut report, &mut survival))
                .map_err(|why| format!("the judge {why}"))?;
        story.rejection = rejected.map(|EventPosition { log, event }| Rejection {
            at: times[log][event],
            partition: logs[log].events[event].partition().and_then(partition_name),
        });
    }
    report.findings.sort_by_key(|finding| finding.kind);

    // Some failures wait for a disk call, so only the disk knows whether they have happened.
    let mut reach = std::mem::take(&mut state.reach);
    reach.planned.extend(plan.failures.iter().map(|failure| failure.what.kind()));
    for broker in cluster.brokers() {
        reach.tried.extend(&world.disk(broker).suffered);
    }

    Ok(Outcome {
        report,
        simulated,
        digest,
        tally: clients.get().map_or_default(Clients::tally),
        survival,
        limits_reached: BTreeMap::new(),
        reach,
        plan: plan.clone(),
        story,
        logs,
    })
}

/// Describes a loss for the timeline, unless no offset was lost.
fn note_of_loss(loss: &Loss) -> Option<Note> {
    let Loss { at, is_forced, topic, partition_id: (_, index), offsets, .. } = loss;
    if offsets.is_empty() {
        return None;
    }

    let first = offsets.start;
    let last = offsets.end - 1;
    let how = if *is_forced { "the operator has given up" } else { "no copy is left of" };
    Some(Note { at: *at, text: format!("{how} offsets {first} to {last} of {topic}-{index}") })
}

/// Returns a finding if this log line shows that a broker stopped compacting without a disk
/// failure.
fn abandoned_compaction(LogEntry { machine_id, line, .. }: &LogEntry) -> Option<Finding> {
    if !line.contains("\"uncleanable\"") {
        return None;
    }
    if line.contains(NO_SPACE) || line.contains(FAILED_FLUSH) {
        return None;
    }

    let fields: serde_json::Value = serde_json::from_str(line).ok()?;
    let message = fields["message"].as_str()?;
    Some(Finding { kind: Kind::BrokerFailed, text: format!("b{machine_id}: {message}") })
}

/// An index into the process logs, and an index into that log's events.
struct EventPosition {
    log: usize,
    event: usize,
}

/// Validates the logs against the model, and adds the result to `report`. At most `excused` records
/// may be lost. Returns the event that the model rejects, if any.
fn judge(
    logs: &[ProcessLog],
    excused: u64,
    report: &mut Report,
    survival: &mut Survival,
) -> Option<EventPosition> {
    report.counts.records_cut = records_cut(logs);
    match judge_in_memory(logs) {
        Ok(allowed) => {
            report.note_losses(allowed.lost.saturating_sub(excused));
            report.counts.events = allowed.events;
            report.counts.elections = allowed.elections;
            survival.inherited_compactions = allowed.inherited_compactions;
            survival.regained_fronts = allowed.regained_fronts;
            None
        }
        Err(JudgeError::Refused(refusal) | JudgeError::Unreadable(refusal)) => {
            report.findings.push(Finding { kind: Kind::Unexplained, text: refusal.to_string() });

            let log = logs
                .iter()
                .position(|log| refusal.file.ends_with(file_name(log.broker, log.incarnation)))?;
            // Lines count from 1, and the first line of a process log is its header.
            let event = (refusal.line as usize).checked_sub(2)?;
            (event < logs[log].events.len()).then_some(EventPosition { log, event })
        }
    }
}

/// Counts the records that power losses removed from the ends of logs.
fn records_cut(logs: &[ProcessLog]) -> u64 {
    /// The last known end of a replica's log.
    struct LogEnd {
        offset: u64,
        /// Whether the broker has lost power since.
        lost_power: bool,
    }

    let mut ends = BTreeMap::new();
    let mut cut = 0;
    for log in logs {
        for event in &log.events {
            let (partition, offset) = match event {
                Event::Line(Line::Restored(restored)) => (restored.of, restored.log.leo.0),
                Event::Line(Line::Step(step)) => (step.of, step.log.leo.0),
                _ => continue,
            };
            let before = ends.insert((log.broker, partition), LogEnd { offset, lost_power: false });
            if let Some(before) = before
                && before.lost_power
            {
                cut += before.offset.saturating_sub(offset);
            }
        }

        if log.ending == Ending::PowerLoss {
            for ((broker, _), end) in &mut ends {
                if *broker == log.broker {
                    end.lost_power = true;
                }
            }
        }
    }
    cut
}

/// Injects the failure at its start time after `origin`. Returns when the failure is undone.
async fn inflict(cluster: Arc<Cluster>, clients: Clients, origin: Duration, failure: Failure) {
    let Some(start) = failures::await_start(&cluster, origin, &failure).await else { return };
    let Start { brokers, time, .. } = &start;
    match failure.what {
        What::Tamper { how, stop } => tampering::tamper(&cluster, brokers, how, stop, *time).await,
        What::ChangeVoters => tampering::change_voters(&cluster, &clients, brokers[0], *time).await,
        What::LoseMajority => tampering::lose_majority(&cluster, brokers[0], *time).await,
        What::MoveVoters => tampering::move_voters(&cluster, &clients).await,
        _ => failures::inflict(&cluster, &clients, failure, start).await,
    }
}

struct Run {
    cluster: Arc<Cluster>,
    /// Set once the cluster has started.
    clients: Arc<OnceLock<Clients>>,
    /// How long the cluster may take to recover or to serve.
    patience: Duration,
    /// The brokers' session timeout.
    session: Duration,
}

impl Run {
    /// Runs the workload and the failures. Returns `None` if the cluster stalls before the end.
    async fn go(&self, failures: Vec<Failure>) -> Option<(Counts, Vec<Finding>)> {
        let cluster = &self.cluster;
        let stage = &cluster.stage;
        self.slow_down(stage.slow_disks.filter(|disks| disks.from_the_start));
        if !self.recovers("not-started").await {
            return None;
        }

        let addresses = cluster.brokers().map(address).collect();
        let host = cluster.host.clone();
        let losses = lock(&cluster.world.copies).losses.clone();
        let clients = Clients::start(host, addresses, &stage.work, stage.seed, losses).await;
        let clients = self.clients.get_or_init(|| clients);
        cluster.state().began = cluster.host.now();
        if let Some(day) = &stage.day {
            return Box::pin(day::live(self, clients, day)).await;
        }

        self.slow_down(stage.slow_disks.filter(|disks| !disks.from_the_start));
        self.inject(clients, failures, millis(stage.ms)).await;
        cluster.note("the failures end".to_owned());
        // From now on an operator does what the brokers' logs ask for, such as forcing an election.
        let operator = operator::attend(cluster.clone(), clients.clone());
        drop(cluster.host.spawn("operator", Box::pin(operator)));

        let mut is_live = true;
        if let Some(disks) = stage.slow_disks {
            is_live = self.serves_on_slow_disks(clients).await;
            self.speed_up(disks);
        }

        // An ISR must also fill without the help of writes, which can lead followers past a gap.
        let is_quiet = stream(stage.seed, "quiet healing", 0).ratio(1, 2);
        clients.set_producing(!is_quiet);
        is_live = is_live && self.recovers("not-healed").await;
        clients.set_producing(true);
        if is_live && let Some(hang) = stage.lasting_hang {
            is_live = self.check_lasting_hang(clients, hang).await;
        }
        if is_live && let Some(cut) = &stage.lasting_cut {
            self.check_lasting_cut(clients, cut).await;
        }

        let acknowledged = clients.counts().records_acknowledged;
        cluster.state().reach.has_acknowledged = acknowledged > 0;
        Some(clients.finish(self.patience).await)
    }

    /// Whether the cluster recovers and serves clients while its disks are still slow.
    async fn serves_on_slow_disks(&self, clients: &Clients) -> bool {
        // On slow disks a follower may be far behind, and cannot stay in the ISR until it has
        // caught up. So restart the timeout whenever more records are committed.
        let catches_up = self.recovers_after("not-healed", || self.cluster.last_commit());
        let brokers: Vec<_> = self.cluster.brokers().collect();
        clients.pausing_if_slow(catches_up).await
            && clients.serves_slowly(&brokers, self.patience).await.is_ok()
    }

    fn slow_down(&self, disks: Option<SlowDisks>) {
        let Some(SlowDisks { flush_ms, .. }) = disks else { return };
        self.cluster.note(format!("from now on every flush takes up to {flush_ms} ms"));
        self.cluster.note_tried("lasting-slow-flush");
        for broker in self.cluster.brokers() {
            self.cluster.begin_slow_flushes(broker, flush_ms, Nanos::MAX);
        }
    }

    fn speed_up(&self, SlowDisks { flush_ms, .. }: SlowDisks) {
        self.cluster.note("the disks are fast again".to_owned());
        for broker in self.cluster.brokers() {
            self.cluster.end_slow_flushes(broker, flush_ms);
        }
    }

    /// Injects the failures, and returns after `time`, by when all of them have ended.
    async fn inject(&self, clients: &Clients, failures: Vec<Failure>, time: Duration) {
        let cluster = &self.cluster;
        let host = &cluster.host;
        let origin = host.now();
        cluster.state().heals_at = origin + time;
        for failure in failures {
            let task = inflict(cluster.clone(), clients.clone(), origin, failure);
            drop(host.spawn("failure", Box::pin(task)));
        }

        while host.now() <= origin + time {
            // Cache the newest metadata, for use while no broker is running.
            cluster.state().metadata();
            host.sleep(TICK * 4).await;
        }
    }

    /// Cuts off a minority of the brokers, and checks that the majority keeps serving clients.
    async fn check_lasting_cut(&self, clients: &Clients, lasting_cut: &LastingCut) {
        let LastingCut { who, links, meanwhile } = lasting_cut;
        let cluster = &self.cluster;
        let minority = cluster.resolve(*who, Focus::default());
        let majority: Vec<_> =
            cluster.brokers().filter(|broker| !minority.contains(broker)).collect();
        let cut = cluster.cut(&minority, links, Focus::default(), "from now on");
        cluster.note_tried(links.lasting_kind());

        // Wait for longer than the session timeout, because the cut may have no effect until a
        // session expires.
        let starts = meanwhile.iter().map(|failure| millis(failure.at_ms) + TICK);
        let wait = starts.fold(self.session * 5 / 4, Duration::max);
        self.inject(clients, meanwhile.clone(), wait).await;

        // The results can be dropped, because the clients record their findings. A minority that is
        // cut off from the quorum is fenced, so every partition must move to the majority.
        // Otherwise the partitions that the minority leads are exempt at first.
        if links.lanes.contains(&Lane::Quorum) {
            drop(clients.serves(&majority, &[], self.patience).await);
        } else if clients.serves(&majority, &minority, self.patience).await.is_ok() {
            // A leader cut off only from its followers is not fenced, so an operator must stop it.
            drop(cluster.without(&minority, clients.serves(&majority, &[], self.patience)).await);
        }

        cluster.world.network().heal(cut);
        cluster.note("the cut is healed".to_owned());
    }

    /// Waits until every broker is active and in all its ISRs. Reports a stall on timeout.
    async fn recovers(&self, class: &str) -> bool {
        self.recovers_after(class, || Duration::ZERO).await
    }

    /// Like `recovers`, but progress restarts the timeout. `progress` returns the time at which the
    /// cluster last made progress.
    async fn recovers_after(&self, class: &str, progress: impl Fn() -> Duration) -> bool {
        let cluster = &self.cluster;
        let mut deadline = cluster.host.now() + self.patience;
        loop {
            let problem =
                cluster.brokers().find_map(|broker| cluster.state().why_unhealthy(broker));
            let Some(problem) = problem else { return true };

            if cluster.host.now() >= deadline {
                deadline = progress() + self.patience;
            }
            if cluster.host.now() >= deadline {
                let now = cluster.host.now().as_secs_f64();
                let waited = self.patience.as_secs();
                let text = format!("{class}: at {now:.3} s, after a wait of {waited} s, {problem}");
                cluster.state().findings.push(Finding { kind: Kind::Stalled, text });
                return false;
            }
            cluster.host.sleep(TICK).await;
        }
    }
}
