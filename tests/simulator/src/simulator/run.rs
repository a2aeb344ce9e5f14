//! Runs a plan: injects its failures under client load, heals the cluster, and checks the result.

mod cluster;
mod day;
mod failures;
mod operator;
mod peace;
mod tampering;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use klog::witness::line::{Ending, Line};
use klog::witness::{Event, file_name};
use klog_host::limit::lowered;

use super::chance::{MS, Nanos, stream};
use super::clients::Clients;
use super::copies::{Loss, Survival};
use super::disk::{FAILED_FLUSH, NO_SPACE};
use super::executor::{Fate, quietly};
use super::lock;
use super::network::{Lane, QUORUM_PORT};
use super::plan::{Failure, LastingCut, Plan, SlowDisks, What, millis};
use super::story::Story;
use super::world::{Said, World, address};
use crate::chaos::{Counts, Finding, Kind, Report};
use crate::judge::{JudgeError, ProcessLog, judge_in_memory};
use crate::reach::Reach;
use cluster::{Cluster, TICK};
use failures::Scene;

/// The result of a run.
#[derive(Debug)]
#[non_exhaustive]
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
    #[doc(hidden)]
    pub reach: Reach,
    pub(super) plan: Plan,
    pub(super) story: Story,
    pub(super) logs: Vec<ProcessLog>,
}

/// Runs a plan. A healed cluster must recover within `patience` plus the brokers' own timeouts.
///
/// A misbehaving broker yields a finding in the outcome, never an `Err`.
pub fn run(plan: &Plan, patience: Duration) -> Result<Outcome, String> {
    let (outcome, reached) = lowered(&plan.stage.lowered_limits()?, || run_lowered(plan, patience));
    let limits_reached = reached.into_iter().map(|(limit, times)| (limit.name(), times)).collect();
    Ok(Outcome { limits_reached, ..outcome? })
}

fn run_lowered(plan: &Plan, patience: Duration) -> Result<Outcome, String> {
    let world = World::new(plan.stage.seed);
    let (machine, settings) =
        (world.boot(0), plan.stage.settings_of(1, &plan.stage.folders(), QUORUM_PORT, "")?);
    let cluster = Cluster::new(world.clone(), machine.clone(), plan.stage.clone());
    let patience = patience + settings.lag_max + settings.fetch_timeout;
    let clients = Arc::new(OnceLock::new());
    let run = Run {
        cluster: cluster.clone(),
        clients: clients.clone(),
        patience,
        session: settings.session_timeout,
    };
    plan.stage.day.iter().for_each(|day| day::prepare(&cluster, day));
    cluster.start(operator::remedy);
    let failures = plan.failures.clone();
    let ran = world.run(&machine, async move {
        run.cluster.unless_one_fails(Box::pin(run.go(failures))).await
    });
    let has_panicked = matches!(machine.life.fate.get(), Some(Fate::Panic(_)));
    let (simulated, digest) = (world.now(), world.executor.digest());
    world.close();
    let altered: Vec<_> =
        cluster.brokers().filter(|broker| cluster.state().seat(*broker).is_altered).collect();
    let (logs, times) = cluster.take_logs();
    let mut state = cluster.state();
    let mut report = Report { counts: state.counts, findings: std::mem::take(&mut state.findings) };
    match ran {
        Ok(Some(Some((counts, findings)))) => {
            report.counts += counts;
            report.findings.extend(findings);
        }
        Ok(_) => {
            report.counts += clients.get().map(Clients::counts).unwrap_or_default();
            state.reach.has_acknowledged = report.counts.records_acknowledged > 0;
            report.findings.extend(clients.get().into_iter().flat_map(Clients::findings));
        }
        Err(why) if has_panicked => return Err(why),
        Err(text) => report.findings.push(Finding { kind: Kind::Stalled, text }),
    }
    let mut story = Story {
        notes: std::mem::take(&mut state.notes),
        journal: std::mem::take(&mut lock(&world.journal)),
        began: state.began,
        refusal: None,
    };
    let mut of_sound_disks = story.journal.iter().filter(|said| !altered.contains(&said.place));
    report.findings.extend(of_sound_disks.find_map(given_up));
    let copies = lock(&world.copies);
    let name = |(topic, index)| Some(format!("{}-{index}", state.names.get(&topic)?));
    story.notes.extend(lock(&copies.losses).iter().filter(|it| !it.offsets.is_empty()).map(note));
    report.findings.splice(..0, copies.finding(name));
    let mut survival =
        Survival { lost_majorities: state.has_lost_majority.into(), ..copies.survival() };
    let judged = if state.has_lost_majority {
        Ok(None)
    } else {
        quietly(|| judge(&logs, copies.offsets_excused(), &mut report, &mut survival))
    };
    story.refusal = judged.map_err(|why| format!("the judge {why}"))?.map(|(log, event)| {
        (times[log][event], logs[log].events[event].partition().and_then(name))
    });
    report.findings.sort_by_key(|it| it.kind);
    let tally = clients.get().map(Clients::tally).unwrap_or_default();
    let mut reach = std::mem::take(&mut state.reach);
    reach.planned.extend(plan.failures.iter().map(|failure| failure.what.kind()));
    for broker in cluster.brokers() {
        reach.tried.extend(&world.disk(broker).suffered);
    }
    let plan = plan.clone();
    let limits_reached = BTreeMap::new();
    Ok(Outcome {
        report,
        simulated,
        digest,
        tally,
        survival,
        limits_reached,
        reach,
        plan,
        story,
        logs,
    })
}

fn note(Loss { at, is_forced, topic, of: (_, index), offsets, .. }: &Loss) -> (Duration, String) {
    let (first, last) = (offsets.start, offsets.end - 1);
    let how = if *is_forced { "the operator has given up" } else { "no copy is left of" };
    (*at, format!("{how} offsets {first} to {last} of {topic}-{index}"))
}

/// Returns a finding if this log line shows that a broker stopped compacting without a disk
/// failure.
fn given_up(Said { place, line, .. }: &Said) -> Option<Finding> {
    let has_cause = || line.contains(NO_SPACE) || line.contains(FAILED_FLUSH);
    (line.contains("\"uncleanable\"") && !has_cause()).then_some(())?;
    let said: serde_json::Value = serde_json::from_str(line).ok()?;
    Some(Finding {
        kind: Kind::BrokerFailed,
        text: format!("b{place}: {}", said["message"].as_str()?),
    })
}

/// Validates the logs against the model, and adds the result to `report`. At most `excused` records
/// may be lost. Returns the indexes of the log and event that the model rejects, if any.
fn judge(
    logs: &[ProcessLog],
    excused: u64,
    report: &mut Report,
    survival: &mut Survival,
) -> Option<(usize, usize)> {
    report.counts.records_cut = records_cut(logs);
    match judge_in_memory(logs) {
        Ok(allowed) => {
            report.note_losses(allowed.lost.saturating_sub(excused));
            (report.counts.events, report.counts.elections) = (allowed.events, allowed.elections);
            survival.inherited_compactions = allowed.inherited_compactions;
            survival.regained_fronts = allowed.regained_fronts;
            None
        }
        Err(JudgeError::Refused(at) | JudgeError::Unreadable(at)) => {
            report.findings.push(Finding { kind: Kind::Unexplained, text: at.to_string() });
            let log = logs
                .iter()
                .position(|it| at.file.ends_with(file_name(it.broker, it.incarnation)))?;
            let event = (at.line as usize).checked_sub(2)?;
            (event < logs[log].events.len()).then_some((log, event))
        }
    }
}

/// Counts the records that power losses removed from the ends of logs.
fn records_cut(logs: &[ProcessLog]) -> u64 {
    let (mut ends, mut cut) = (BTreeMap::new(), 0);
    for log in logs {
        for event in &log.events {
            let (of, end) = match event {
                Event::Line(Line::Restored(it)) => (it.of, it.log.leo.0),
                Event::Line(Line::Step(it)) => (it.of, it.log.leo.0),
                _ => continue,
            };
            if let Some((before, true)) = ends.insert((log.broker, of), (end, false)) {
                cut += before.saturating_sub(end);
            }
        }
        let own = ends.iter_mut().filter(|it| it.0.0 == log.broker);
        own.for_each(|it| it.1.1 |= log.ending == Ending::PowerLoss);
    }
    cut
}

/// Injects the failure at its start time after `origin`. Returns when the failure is undone.
async fn inflict(cluster: Arc<Cluster>, clients: Clients, origin: Duration, failure: Failure) {
    let Some(start) = failures::await_start(&cluster, origin, &failure).await else { return };
    let (_, brokers, time) = &start;
    match failure.what {
        What::Tamper { how, stop } => {
            tampering::tamper(&cluster, brokers, (how, stop), *time).await;
        }
        What::ChangeVoters => tampering::change_voters(&cluster, &clients, brokers[0], *time).await,
        What::LoseMajority => tampering::lose_majority(&cluster, brokers[0], *time).await,
        What::MoveVoters => tampering::move_voters(&cluster, &clients).await,
        _ => failures::inflict(&cluster, &clients, failure, start).await,
    }
}

struct Run {
    cluster: Arc<Cluster>,
    clients: Arc<OnceLock<Clients>>,
    patience: Duration,
    /// The brokers' session timeout.
    session: Duration,
}

impl Run {
    /// Runs the workload and the failures. Returns `None` if the cluster stalls before the end.
    async fn go(&self, failures: Vec<Failure>) -> Option<(Counts, Vec<Finding>)> {
        let (cluster, stage) = (&self.cluster, &self.cluster.stage);
        self.slow_down(stage.slow_disks.filter(|it| it.from_the_start));
        if !self.recovers("not-started").await {
            return None;
        }
        let addresses = cluster.brokers().map(address).collect();
        let (host, losses) = (cluster.host.clone(), lock(&cluster.world.copies).losses.clone());
        let clients = Clients::start(host, addresses, &stage.work, stage.seed, losses).await;
        let clients = self.clients.get_or_init(|| clients);
        cluster.state().began = cluster.host.now();
        if let Some(day) = &stage.day {
            return Box::pin(day::live(self, clients, day)).await;
        }
        self.slow_down(stage.slow_disks.filter(|it| !it.from_the_start));
        self.suffer(clients, failures, millis(stage.ms)).await;
        cluster.note("the failures end".to_owned());
        let operator = operator::attend(cluster.clone(), clients.clone());
        drop(cluster.host.spawn("operator", Box::pin(operator)));
        let mut is_live = true;
        if let Some(SlowDisks { flush_ms, .. }) = stage.slow_disks {
            // On slow disks a follower may be far behind, and cannot stay in the ISR until it has
            // caught up. So restart the timeout whenever more records are committed.
            let catches_up = self.recovers_after("not-healed", || cluster.last_commit());
            let all: Vec<_> = cluster.brokers().collect();
            is_live = clients.relenting(catches_up).await
                && clients.serves_slowly(&all, self.patience).await.is_ok();
            cluster.note("the disks are fast again".to_owned());
            cluster
                .brokers()
                .for_each(|it| cluster.world.disk(it).speed_up(MS * u64::from(flush_ms)));
        }
        // An ISR must also fill without the help of writes, which can lead followers past a gap.
        let is_quiet = stream(stage.seed, "quiet healing", 0).ratio(1, 2);
        clients.set_producing(!is_quiet);
        is_live = is_live && self.recovers("not-healed").await;
        clients.set_producing(true);
        if let Some(cut) = stage.lasting_cut.as_ref().filter(|_| is_live) {
            self.endure(clients, cut).await;
        }
        let acknowledged = clients.counts().records_acknowledged;
        cluster.state().reach.has_acknowledged = acknowledged > 0;
        Some(clients.finish(self.patience).await)
    }

    fn slow_down(&self, disks: Option<SlowDisks>) {
        let Some(SlowDisks { flush_ms, .. }) = disks else { return };
        self.cluster.note(format!("from now on every flush takes up to {flush_ms} ms"));
        self.cluster.note_tried("lasting-slow-flush");
        for broker in self.cluster.brokers() {
            let slow = (MS * u64::from(flush_ms), Nanos::MAX);
            self.cluster.world.disk(broker).slow_flushes.push(slow);
        }
    }

    /// Injects the failures, and returns after `time`, by when all of them have ended.
    async fn suffer(&self, clients: &Clients, failures: Vec<Failure>, time: Duration) {
        let (cluster, host) = (&self.cluster, &self.cluster.host);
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
    async fn endure(&self, clients: &Clients, LastingCut { who, links, meanwhile }: &LastingCut) {
        let cluster = &self.cluster;
        let minority = cluster.resolve(*who, Scene::default());
        let core: Vec<_> = cluster.brokers().filter(|it| !minority.contains(it)).collect();
        let cut = cluster.cut(&minority, links, Scene::default(), "from now on");
        cluster.note_tried(links.lasting_kind());
        // Wait for longer than the session timeout, because the cut may have no effect until a
        // session expires.
        let times = meanwhile.iter().map(|it| millis(it.at_ms) + TICK);
        self.suffer(clients, meanwhile.clone(), times.fold(self.session * 5 / 4, Duration::max))
            .await;
        // The results can be dropped, because the clients record their findings.
        if links.lanes.contains(&Lane::Quorum) {
            drop(clients.serves(&core, &[], self.patience).await);
        } else if clients.serves(&core, &minority, self.patience).await.is_ok() {
            // A leader cut off only from its followers is not fenced, so an operator must stop it.
            drop(cluster.without(&minority, clients.serves(&core, &[], self.patience)).await);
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
        let (cluster, mut deadline) = (&self.cluster, self.cluster.host.now() + self.patience);
        loop {
            let ailment = cluster.brokers().find_map(|it| cluster.state().ailment(it));
            let Some(ailment) = ailment else { return true };
            if cluster.host.now() >= deadline {
                deadline = progress() + self.patience;
            }
            if cluster.host.now() >= deadline {
                let (at, waited) = (cluster.host.now().as_secs_f64(), self.patience.as_secs());
                let text = format!("{class}: at {at:.3} s, after a wait of {waited} s, {ailment}");
                cluster.state().findings.push(Finding { kind: Kind::Stalled, text });
                return false;
            }
            cluster.host.sleep(TICK).await;
        }
    }
}
