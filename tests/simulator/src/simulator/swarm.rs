//! Generates a plan from a seed.
//!
//! A seed enables some kinds of failure, each at its own rate, and omits the rest (Groce et al.,
//! "Swarm Testing", 2012). No kind is tailored to a known bug.

use std::collections::BTreeMap;

use klog_host::Limit;

use super::chance::{Chance as _, stream};
use super::clients::Work;
use super::day::{self, ORDINARY_DAY};
use super::executor::Place;
use super::network::{Harm, Lane};
use super::plan::{Call, Cue, Death, Failure, LastingCut, Links, Plan, SlowDisks, Stage};
use super::plan::{Pick, Stop, Tamper, Way, What, Who};
use crate::rng::SplitMix64;

/// The length of the period in which failures occur.
const RUN_MS: u32 = 30_000;

/// The value of `--episode` that lets the seed choose more kinds of failure than those named.
pub const EVERYTHING: &str = "everything";

/// A rare kind, because the model cannot judge a run in which the metadata is rolled back.
const LOST_MAJORITY: &str = "lost-majority";

#[derive(Clone, Copy)]
enum Kind {
    /// A temporary failure of one or more brokers, which the seed chooses.
    Passing(fn(&mut Dice) -> What),
    /// A failure of all brokers at once.
    Total(fn(&mut Dice) -> What),
    /// All brokers go down at once, and some come back with an empty disk.
    OutageWithNewDisks,
    /// The files of some brokers are changed, in one case of three during an outage of all.
    Tampering(fn(&mut Dice) -> Tamper),
    /// See [`SlowDisks`].
    SlowDisks,
    /// A [`LastingCut`]. The seed picks one of these sets of connection kinds to cut.
    LastingCut(&'static [&'static [Lane]]),
}

const ALL_LANES: &[Lane] = &[Lane::Quorum, Lane::Brokers, Lane::Clients];
const INNER_LANES: &[Lane] = &[Lane::Quorum, Lane::Brokers];

/// Every kind of failure: its name for `--episode`, its relative frequency, and how it is
/// generated.
const KINDS: [(&str, u64, Kind); 36] = [
    ("kill", 3, Kind::Passing(|_| What::Die { how: Death::Kill, at_call: None })),
    ("crash-at-write", 2, Kind::Passing(|it| What::Die { how: Death::Kill, at_call: it.call() })),
    ("power-loss", 3, Kind::Passing(|it| it.death(Death::PowerLoss))),
    ("holes", 2, Kind::Passing(|it| it.death(Death::PowerLossWithHoles))),
    ("shutdown", 2, Kind::Passing(|_| What::ShutDown)),
    ("outage", 1, Kind::Total(Dice::outage)),
    ("pause", 3, Kind::Passing(|_| What::Pause)),
    ("slow-threads", 2, Kind::Passing(|it| What::StallThreads { ms: it.spread(2, 500) })),
    ("clock-step", 1, Kind::Passing(Dice::clock_step)),
    ("ended-session", 3, Kind::Passing(|_| What::EndSession)),
    ("leader-move", 4, Kind::Passing(|_| What::Lead)),
    ("cut", 8, Kind::Passing(|it| What::Cut(it.cut()))),
    ("delay", 4, Kind::Passing(Dice::delay)),
    ("packet-loss", 3, Kind::Passing(Dice::packet_loss)),
    ("lossy-network", 3, Kind::Total(Dice::packet_loss)),
    ("slow-flush", 2, Kind::Passing(|it| What::SlowFlushes { ms: it.spread(10, 2000) })),
    ("failed-flush", 1, Kind::Passing(|dice| dice.failed_flush(false))),
    ("full-disk", 1, Kind::Passing(|it| What::FillDisk { room: it.spread(1, 16_384) })),
    ("replaced-disk", 1, Kind::Passing(|_| What::ReplaceDisk)),
    ("lasting-slow-flush", 0, Kind::SlowDisks),
    ("lasting-cut", 0, Kind::LastingCut(&[&[Lane::Quorum], INNER_LANES, ALL_LANES])),
    ("reckless-replacement", 1, Kind::OutageWithNewDisks),
    ("blackout", 1, Kind::Total(|_| What::Die { how: Death::PowerLoss, at_call: None })),
    ("lasting-cut-of-followers", 0, Kind::LastingCut(&[&[Lane::Brokers]])),
    ("dropped-pages", 1, Kind::Passing(|dice| dice.failed_flush(true))),
    ("flipped-bit", 2, Kind::Tampering(Dice::flipped_bit)),
    ("missing-file", 1, Kind::Tampering(|dice| Tamper::RemoveFile { file: dice.file() })),
    ("missing-log", 1, Kind::Tampering(|dice| Tamper::RemoveLog { nth: dice.nth() })),
    ("dead-folder", 1, Kind::Tampering(Dice::dead_folder)),
    ("unmounted-folder", 1, Kind::Tampering(|dice| Tamper::Unmount { nth: dice.nth() })),
    ("restored-backup", 1, Kind::Tampering(Dice::restored_backup)),
    ("voter-change", 1, Kind::Passing(|_| What::ChangeVoters)),
    (LOST_MAJORITY, 1, Kind::Passing(|_| What::LoseMajority)),
    ("silent-rollback", 1, Kind::Tampering(|dice| Tamper::RollBack { age_ms: dice.age_ms() })),
    ("false-flush", 1, Kind::Tampering(|dice| Tamper::FakeFlushes { age_ms: dice.age_ms() })),
    ("moved-voters", 1, Kind::Passing(|_| What::MoveVoters)),
];

impl Plan {
    /// Generates a seed's plan with the named kinds of failure. If `names` is empty or contains
    /// `everything`, the seed chooses among all kinds. An unknown name yields a one-line error.
    pub fn of_seed(seed: u64, names: &[String]) -> Result<Self, String> {
        if names.iter().any(|name| name == ORDINARY_DAY) {
            let mixed = || format!("`{ORDINARY_DAY}` has no failures; give no other --episode");
            return (names.len() == 1).then(|| day::plan(seed)).ok_or_else(mixed);
        }
        let kinds = kinds(seed, names)?;
        let dice = |part| Dice { rng: stream(seed, part, 0), brokers: 0, timers: [0; 3] };
        let brokers = dice("brokers").rng.one_of(&[3, 3, 3, 3, 4, 5]);
        let has_slow_disks = kinds.iter().any(|it| matches!(it.1, Kind::SlowDisks));
        let (settings, timers) = dice("settings").settings(has_slow_disks);
        let dice = |part| Dice { brokers, timers, ..dice(part) };
        let lanes = kinds.iter().rev().find_map(|it| match it.1 {
            Kind::LastingCut(lanes) => Some(lanes),
            _ => None,
        });
        let work = Work::of_seed(&mut stream(seed, "work", 0), brokers);
        let stage = Stage {
            seed,
            brokers,
            ms: RUN_MS,
            settings,
            has_quorum_disk: dice("folders").rng.ratio(1, 2),
            more_folders: dice("log.dirs").rng.one_of(&[0, 0, 1, 2]),
            is_strict: seed % 2 == 1,
            work,
            slow_disks: has_slow_disks.then(|| dice("slow disks").slow_disks()),
            lasting_cut: lanes.map(|lanes| dice("lasting cut").lasting_cut(lanes)),
            day: None,
            limits: lowered_limits(seed),
        };
        Ok(Self { stage, failures: dice("failures").failures(&kinds) })
    }
}

/// Lowers each fixed limit in half of the runs, to its smallest value or twice that. The limit on
/// producers is lowered less often, because it excuses repeated batches.
fn lowered_limits(seed: u64) -> BTreeMap<String, usize> {
    let lowered = |limit: &Limit| {
        let mut rng = stream(seed, limit.name(), 0);
        let is_lowered = rng.ratio(1, if *limit == Limit::Producers { 8 } else { 2 });
        is_lowered.then(|| (limit.name().to_owned(), limit.small() * rng.one_of(&[1, 1, 2])))
    };
    Limit::ALL.iter().filter_map(lowered).collect()
}

/// Returns the kinds of failure that this run enables, each with its rate.
fn kinds(seed: u64, names: &[String]) -> Result<Vec<(u64, Kind)>, String> {
    let all = || KINDS.iter();
    let is_named = |name: &str| names.iter().any(|it| it == name);
    if let Some(name) = names.iter().find(|it| *it != EVERYTHING && all().all(|k| k.0 != *it)) {
        let failures = all().map(|(name, ..)| *name);
        let known: Vec<_> = failures.chain([EVERYTHING, ORDINARY_DAY]).collect();
        let (name, known) = (name.escape_debug(), known.join(", "));
        return Err(format!("there is no kind of failure `{name}`; use one of {known}"));
    }
    let chooses = names.is_empty() || is_named(EVERYTHING);
    let quarters = stream(seed, "share of kinds", 0).one_of(&[1, 2, 2, 3]);
    let chosen = all().filter_map(|(name, weight, kind)| {
        let mut rng = stream(seed, name, 0);
        let is_drawn = match kind {
            Kind::SlowDisks | Kind::LastingCut([[Lane::Brokers]]) => rng.ratio(1, 8),
            _ if *name == LOST_MAJORITY => rng.ratio(1, 8),
            Kind::LastingCut(_) => rng.ratio(1, 3),
            _ => rng.ratio(quarters, 4),
        };
        (is_named(name) || chooses && is_drawn).then(|| (weight * rng.spread(1, 8), *kind))
    });
    Ok(chosen.collect())
}

struct Dice {
    rng: SplitMix64,
    brokers: Place,
    /// The quorum's election timeout, `replica.lag.time.max.ms` and the session timeout.
    timers: [u32; 3],
}

impl Dice {
    fn spread(&mut self, low: u32, high: u32) -> u32 {
        self.rng.spread(low.into(), high.into()) as u32
    }

    /// Picks the broker settings and timers. Short timers pack more events into a run, but slow
    /// disks need long ones, such as the defaults.
    fn settings(&mut self, has_slow_disks: bool) -> (BTreeMap<String, u32>, [u32; 3]) {
        let mut settings = vec![
            ("num.io.threads", self.rng.one_of(&[1, 1, 2, 3, 4])),
            ("replica.high.watermark.checkpoint.interval.ms", self.spread(200, 8000)),
        ];
        let mut timers = [500, 30_000, 9000];
        if has_slow_disks {
            timers[0] = self.rng.one_of(&[500, 1000]);
        } else if self.rng.ratio(7, 8) {
            timers = [self.rng.one_of(&[300, 500]), self.spread(300, 4000), self.spread(800, 4000)];
            let [_, lag, session] = timers;
            let wait = self.spread(100, 500).min(lag / 2);
            settings.extend([
                ("replica.lag.time.max.ms", lag),
                ("broker.session.timeout.ms", session),
                ("broker.heartbeat.interval.ms", session / 4),
                ("replica.fetch.wait.max.ms", wait),
                ("replica.fetch.backoff.ms", self.spread(20, lag / 2)),
                ("replica.socket.timeout.ms", wait + self.spread(300, 4000)),
            ]);
        }
        settings.push(("controller.quorum.election.timeout.ms", timers[0]));
        let sometimes = [
            ("replica.fetch.max.bytes", self.spread(256, 16_384)),
            ("fetch.max.bytes", self.spread(4096, 65_536)),
            ("leader.imbalance.check.interval.seconds", self.spread(1, 8)),
        ];
        settings.extend(sometimes.into_iter().filter(|_| self.rng.ratio(1, 3)));
        (settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(), timers)
    }

    /// Generates failures in bursts that each target one partition, so that they overlap and race.
    fn failures(&mut self, kinds: &[(u64, Kind)]) -> Vec<Failure> {
        let (mut failures, cued_quarters) = (Vec::new(), self.rng.below(3));
        for _ in 0..self.spread(3, 24) {
            let mut at_ms = self.rng.between(0, RUN_MS.into()) as u32;
            let (partition, pace) = (self.rng.next_u64() as u8, self.span());
            for _ in 0..self.spread(1, 8) {
                let kind = self.rng.weighted(kinds, |it| it.0 as usize);
                let (what, who) = match kind {
                    Some((_, Kind::Passing(what))) => (what(self), self.who()),
                    Some((_, Kind::Total(what))) => (what(self), Who::All),
                    Some((_, Kind::OutageWithNewDisks)) => (self.outage(), Who::All),
                    Some((_, Kind::Tampering(how))) => self.tampering(how),
                    _ => continue,
                };
                let mut cue =
                    || self.rng.ratio(cued_quarters, 4).then(|| self.rng.one_of(&Cue::ALL));
                let (cue, last_cue) = (cue(), cue());
                let for_ms = self.span();
                if let What::Tamper { how, stop: Some(stop) } = what
                    && self.rng.ratio(1, 3)
                {
                    let (what, who, for_ms) = (stop.into(), Who::All, self.span());
                    let at_ms = match how {
                        Tamper::RollBack { age_ms } | Tamper::FakeFlushes { age_ms } => {
                            at_ms + age_ms
                        }
                        _ => at_ms,
                    };
                    failures.push(Failure { at_ms, cue, what, who, partition, for_ms, last_cue });
                }
                failures.push(Failure { at_ms, cue, what, who, partition, for_ms, last_cue });
                if let Some((_, Kind::OutageWithNewDisks)) = kind {
                    let (what, who, for_ms) = (What::ReplaceDisk, self.who(), self.span());
                    failures.push(Failure { at_ms, cue, what, who, partition, for_ms, last_cue });
                }
                at_ms += self.spread(1 + pace / 32, 1 + pace);
            }
        }
        failures.retain(|it| it.at_ms < RUN_MS);
        failures.sort_by_key(|it| it.at_ms);
        failures
    }

    /// Picks a duration that is either brief or near one of the brokers' timeouts.
    fn span(&mut self) -> u32 {
        match self.timers.get(self.rng.below(4)) {
            Some(&timer) => self.spread(timer / 2, timer * 3).min(RUN_MS / 2),
            None => self.spread(4, 400),
        }
    }

    fn broker(&mut self) -> Place {
        1 + self.rng.below(self.brokers.into()) as Place
    }

    fn who(&mut self) -> Who {
        match self.rng.below(16) {
            0..4 => Who::Leader,
            4..7 => Who::Follower(self.rng.below(4) as u8),
            7 => Who::Followers,
            8..10 => Who::Controller,
            10..13 => Who::Same,
            13 => Who::Minority(self.broker()),
            _ => Who::Broker(self.broker()),
        }
    }

    #[expect(clippy::unnecessary_wraps, reason = "the type of `at_call`")]
    fn call(&mut self) -> Option<Call> {
        Some(Call { after: self.spread(1, 64) - 1, skips_appends: self.rng.ratio(1, 2) })
    }

    fn death(&mut self, how: Death) -> What {
        What::Die { how, at_call: self.call().filter(|_| self.rng.ratio(1, 3)) }
    }

    fn outage(&mut self) -> What {
        match self.rng.below(4) {
            0 => What::ShutDown,
            1 => What::Die { how: Death::PowerLoss, at_call: None },
            _ => What::Die { how: Death::Kill, at_call: None },
        }
    }

    fn failed_flush(&mut self, drops_pages: bool) -> What {
        What::FailFlush { after: self.spread(1, 32) - 1, drops_pages }
    }

    fn tampering(&mut self, how: fn(&mut Self) -> Tamper) -> (What, Who) {
        let how = how(self);
        let stop = self.rng.one_of(&[Stop::ShutDown, Stop::ShutDown, Stop::Kill, Stop::PowerLoss]);
        let keeps_running = matches!(how, Tamper::FlipBit { .. }) && self.rng.ratio(1, 3);
        let who = if self.rng.ratio(1, 8) { Who::All } else { self.who() };
        (What::Tamper { how, stop: (!keeps_running).then_some(stop) }, who)
    }

    fn nth(&mut self) -> u8 {
        self.rng.next_u64() as u8
    }

    fn file(&mut self) -> Pick {
        Pick { kind: Some(self.nth()), nth: self.nth().into() }
    }

    fn flipped_bit(&mut self) -> Tamper {
        Tamper::FlipBit { file: self.file(), bit: self.rng.next_u64() as u32 }
    }

    fn dead_folder(&mut self) -> Tamper {
        Tamper::LoseFolder { nth: self.nth(), is_replaced: self.rng.ratio(1, 2) }
    }

    fn age_ms(&mut self) -> u32 {
        self.spread(100, 16_000)
    }

    fn restored_backup(&mut self) -> Tamper {
        Tamper::Restore { age_ms: self.age_ms(), is_snapshot: self.rng.ratio(1, 2) }
    }

    fn clock_step(&mut self) -> What {
        What::StepClock { ms: self.spread(100, 60_000) as i32 * self.rng.one_of(&[1, -1]) }
    }

    fn cut(&mut self) -> Links {
        use Lane::{Brokers, Clients, Quorum};
        use Way::{Both, Incoming, Outgoing, Received, ResponsesReceived, ResponsesSent, Sent};
        let lanes: [&[Lane]; 8] = [
            &[Quorum],
            &[Quorum],
            &[Brokers],
            &[Brokers],
            &[Brokers],
            &[Clients],
            INNER_LANES,
            ALL_LANES,
        ];
        let ways =
            [Both, Both, Sent, Received, Outgoing, Incoming, ResponsesSent, ResponsesReceived];
        let links = Links {
            peers: if self.rng.ratio(3, 4) { Who::All } else { self.who() },
            lanes: self.rng.one_of(&lanes).to_vec(),
            way: self.rng.one_of(&ways),
            harm: self.rng.one_of(&[Harm::Hold, Harm::Hold, Harm::Hold, Harm::Drop, Harm::Refuse]),
        };
        // Favour complete isolation from the other brokers, which would otherwise be rare.
        let split = Links { peers: Who::All, lanes: INNER_LANES.to_vec(), way: Both, ..links };
        if self.rng.ratio(1, 4) { split } else { links }
    }

    fn delay(&mut self) -> What {
        What::Cut(Links { harm: Harm::Delay(self.spread(10, 2000)), ..self.cut() })
    }

    fn packet_loss(&mut self) -> What {
        What::Cut(Links { harm: Harm::Loss(self.spread(2, 64) as u8), ..self.cut() })
    }

    /// Picks a flush time such that a vote, which needs one flush by the candidate and one by a
    /// voter, fits in the election timeout.
    fn slow_disks(&mut self) -> SlowDisks {
        let flush_ms = self.rng.between(100, u64::from(self.timers[0]) * 2 / 5) as u32;
        SlowDisks { flush_ms, from_the_start: self.rng.ratio(1, 2) }
    }

    /// Generates a network fault that isolates a minority of the brokers, and some leader changes
    /// that happen during it. These changes restart no broker, so they remove no replica from the
    /// ELR.
    fn lasting_cut(&mut self, lanes: &[&[Lane]]) -> LastingCut {
        let who = [Who::Controller, Who::Broker(self.broker()), Who::Minority(self.broker())];
        let links = Links { peers: Who::All, lanes: self.rng.one_of(lanes).to_vec(), ..self.cut() };
        let change = |_| Failure {
            at_ms: self.spread(10, 3000),
            cue: None,
            what: if self.rng.ratio(1, 2) { What::Lead } else { What::EndSession },
            who: Who::Broker(self.broker()),
            partition: 0,
            for_ms: 0,
            last_cue: None,
        };
        let meanwhile = (0..3).map(change).collect();
        LastingCut { who: self.rng.one_of(&who), links, meanwhile }
    }
}
