//! Generates a plan from a seed.
//!
//! A seed enables some kinds of failure, each at its own rate, and omits the rest (Groce et al.,
//! "Swarm Testing", 2012). No kind is tailored to a known bug.

use std::collections::BTreeMap;

use klog_host::Limit;

use super::chance::{Chance as _, stream};
use super::clients::Work;
use super::day::{self, ORDINARY_DAY};
use super::executor::MachineId;
use super::network::{CutEffect, Lane};
use super::plan::{Call, Cue, Death, Failure, LastingCut, Links, Plan, SlowDisks, Stage};
use super::plan::{HungDisks, HungFolders, LastingHang, Pick, Stop, Tamper, Way, What, Who};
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
    /// See [`LastingHang`].
    LastingHang,
}

/// A kind of failure that a run enables.
#[derive(Clone, Copy)]
struct Enabled {
    kind: Kind,
    /// How often this kind is drawn, relative to the others.
    rate: u64,
}

const ALL_LANES: &[Lane] = &[Lane::Quorum, Lane::Brokers, Lane::Clients];
const INNER_LANES: &[Lane] = &[Lane::Quorum, Lane::Brokers];

/// Every kind of failure: its name for `--episode`, its relative frequency, and how it is
/// generated.
const KINDS: [(&str, u64, Kind); 39] = [
    ("kill", 3, Kind::Passing(|_| What::Die { how: Death::Kill, at_call: None })),
    ("crash-at-write", 2, Kind::Passing(Dice::crash_at_write)),
    ("power-loss", 3, Kind::Passing(|dice| dice.death(Death::PowerLoss))),
    ("holes", 2, Kind::Passing(|dice| dice.death(Death::PowerLossWithHoles))),
    ("shutdown", 2, Kind::Passing(|_| What::ShutDown)),
    ("outage", 1, Kind::Total(Dice::outage)),
    ("pause", 3, Kind::Passing(|_| What::Pause)),
    ("slow-threads", 2, Kind::Passing(|dice| What::StallThreads { ms: dice.spread(2, 500) })),
    ("clock-step", 1, Kind::Passing(Dice::clock_step)),
    ("ended-session", 3, Kind::Passing(|_| What::EndSession)),
    ("leader-move", 4, Kind::Passing(|_| What::Lead)),
    ("cut", 8, Kind::Passing(|dice| What::Cut(dice.cut()))),
    ("delay", 4, Kind::Passing(Dice::delay)),
    ("packet-loss", 3, Kind::Passing(Dice::packet_loss)),
    ("lossy-network", 3, Kind::Total(Dice::packet_loss)),
    ("slow-flush", 2, Kind::Passing(|dice| What::SlowFlushes { ms: dice.spread(10, 2000) })),
    ("failed-flush", 1, Kind::Passing(|dice| dice.failed_flush(false))),
    ("full-disk", 1, Kind::Passing(|dice| What::FillDisk { room: dice.spread(1, 16_384) })),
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
    ("hung-disk", 2, Kind::Passing(|dice| What::Hang(dice.hung_disks()))),
    ("hung-disks-everywhere", 1, Kind::Total(|dice| What::Hang(dice.hung_disks()))),
    ("lasting-hang", 0, Kind::LastingHang),
];

impl Plan {
    /// Generates a seed's plan with the named kinds of failure. If `names` is empty or contains
    /// `everything`, the seed chooses among all kinds. An unknown name yields a one-line error.
    pub fn of_seed(seed: u64, names: &[String]) -> Result<Self, String> {
        if names.iter().any(|name| name == ORDINARY_DAY) {
            if names.len() > 1 {
                return Err(format!("`{ORDINARY_DAY}` has no failures; give no other --episode"));
            }
            return Ok(day::plan(seed));
        }

        let kinds = enabled_kinds(seed, names)?;
        let has_slow_disks = kinds.iter().any(|enabled| matches!(enabled.kind, Kind::SlowDisks));

        let has_lasting_hang =
            kinds.iter().any(|enabled| matches!(enabled.kind, Kind::LastingHang));

        // A run has at most one lasting cut. If both kinds are enabled, the later in `KINDS` wins.
        let lanes = kinds.iter().rev().find_map(|enabled| match enabled.kind {
            Kind::LastingCut(lanes) => Some(lanes),
            _ => None,
        });

        // Each part of the plan draws from a random stream of its own.
        let rng = |part| stream(seed, part, 0);
        let brokers = rng("brokers").one_of(&[3, 3, 3, 3, 4, 5]);
        let (settings, timeouts) = settings(&mut rng("settings"), has_slow_disks);
        let dice = |part| Dice { rng: rng(part), brokers, timeouts };
        let work = Work::of_seed(&mut rng("work"), brokers);

        let stage = Stage {
            seed,
            brokers,
            ms: RUN_MS,
            settings,
            has_quorum_disk: rng("folders").ratio(1, 2),
            more_folders: rng("log.dirs").one_of(&[0, 0, 1, 2]),
            // This is `klog.quorum.strict`, under which a voter's disk may go back unnoticed.
            is_strict: seed % 2 == 1,
            work,
            slow_disks: has_slow_disks.then(|| dice("slow disks").slow_disks()),
            lasting_cut: lanes.map(|lanes| dice("lasting cut").lasting_cut(lanes)),
            lasting_hang: has_lasting_hang.then(|| dice("lasting hang").lasting_hang()),
            day: None,
            limits: lowered_limits(seed),
        };
        Ok(Self { stage, failures: dice("failures").failures(&kinds) })
    }
}

/// Lowers each fixed limit in half of the runs, to its smallest value or twice that. The limit on
/// producers is lowered less often, because it excuses repeated batches.
fn lowered_limits(seed: u64) -> BTreeMap<String, usize> {
    let mut lowered = BTreeMap::new();
    for limit in Limit::ALL {
        let mut rng = stream(seed, limit.name(), 0);
        let one_in = if *limit == Limit::Producers { 8 } else { 2 };
        if rng.ratio(1, one_in) {
            lowered.insert(limit.name().to_owned(), limit.small() * rng.one_of(&[1, 1, 2]));
        }
    }
    lowered
}

/// Returns the kinds of failure that this run enables, each with its rate.
fn enabled_kinds(seed: u64, names: &[String]) -> Result<Vec<Enabled>, String> {
    check_names(names)?;
    let is_named = |wanted: &str| names.iter().any(|name| name == wanted);
    let seed_chooses = names.is_empty() || is_named(EVERYTHING);

    // A run enables about this many quarters of the ordinary kinds.
    let quarters = stream(seed, "share of kinds", 0).one_of(&[1, 2, 2, 3]);

    let mut enabled = Vec::new();
    for (name, weight, kind) in KINDS {
        let mut rng = stream(seed, name, 0);
        // The lasting failures and a lost majority have fixed odds of their own. Only the other
        // kinds count as ordinary.
        let is_drawn = match kind {
            Kind::SlowDisks | Kind::LastingCut([[Lane::Brokers]]) => rng.ratio(1, 8),
            _ if name == LOST_MAJORITY => rng.ratio(1, 8),
            Kind::LastingCut(_) => rng.ratio(1, 3),
            Kind::LastingHang => rng.ratio(1, 6),
            _ => rng.ratio(quarters, 4),
        };
        if is_named(name) || (seed_chooses && is_drawn) {
            enabled.push(Enabled { kind, rate: weight * rng.spread(1, 8) });
        }
    }
    Ok(enabled)
}

fn check_names(names: &[String]) -> Result<(), String> {
    let failures = || KINDS.iter().map(|(name, ..)| *name);
    let is_known = |name: &str| name == EVERYTHING || failures().any(|known| known == name);
    let Some(unknown) = names.iter().find(|name| !is_known(name)) else { return Ok(()) };

    let unknown = unknown.escape_debug();
    let known = failures().chain([EVERYTHING, ORDINARY_DAY]).collect::<Vec<_>>().join(", ");
    Err(format!("there is no kind of failure `{unknown}`; use one of {known}"))
}

/// The brokers' timeouts in milliseconds. Most failures last about as long as one of them.
#[derive(Clone, Copy)]
struct Timeouts {
    /// `controller.quorum.election.timeout.ms`
    election: u32,
    /// `replica.lag.time.max.ms`
    lag: u32,
    /// `broker.session.timeout.ms`
    session: u32,
}

/// A roughly log-uniform number in `low..=high`.
fn spread(rng: &mut SplitMix64, low: u32, high: u32) -> u32 {
    rng.spread(low.into(), high.into()) as u32
}

/// Picks the broker settings, and returns them with the timeouts that they result in. Short
/// timeouts pack more events into a run, but slow disks need long ones, such as the defaults.
fn settings(rng: &mut SplitMix64, has_slow_disks: bool) -> (BTreeMap<String, u32>, Timeouts) {
    let mut settings = vec![
        ("num.io.threads", rng.one_of(&[1, 1, 2, 3, 4])),
        ("replica.high.watermark.checkpoint.interval.ms", spread(rng, 200, 8000)),
    ];

    // These are the defaults. Slow disks keep the last two, and so does one in eight of the other
    // runs.
    let mut timeouts = Timeouts { election: 500, lag: 30_000, session: 9000 };
    if has_slow_disks {
        timeouts.election = rng.one_of(&[500, 1000]);
    } else if rng.ratio(7, 8) {
        timeouts = Timeouts {
            election: rng.one_of(&[300, 500]),
            lag: spread(rng, 300, 4000),
            session: spread(rng, 800, 4000),
        };
        let Timeouts { lag, session, .. } = timeouts;
        let wait_ms = spread(rng, 100, 500).min(lag / 2);
        settings.extend([
            ("replica.lag.time.max.ms", lag),
            ("broker.session.timeout.ms", session),
            ("broker.heartbeat.interval.ms", session / 4),
            ("replica.fetch.wait.max.ms", wait_ms),
            ("replica.fetch.backoff.ms", spread(rng, 20, lag / 2)),
            ("replica.socket.timeout.ms", wait_ms + spread(rng, 300, 4000)),
        ]);
    }
    settings.push(("controller.quorum.election.timeout.ms", timeouts.election));

    let optional = [
        ("replica.fetch.max.bytes", spread(rng, 256, 16_384)),
        ("fetch.max.bytes", spread(rng, 4096, 65_536)),
        ("leader.imbalance.check.interval.seconds", spread(rng, 1, 8)),
    ];
    settings.extend(optional.into_iter().filter(|_| rng.ratio(1, 3)));

    let settings = settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    (settings, timeouts)
}

/// Draws failures that suit a cluster's size and timeouts. The order of the draws decides a seed's
/// plan, so even a draw whose result is not used must stay.
struct Dice {
    rng: SplitMix64,
    brokers: MachineId,
    timeouts: Timeouts,
}

impl Dice {
    fn spread(&mut self, low: u32, high: u32) -> u32 {
        spread(&mut self.rng, low, high)
    }

    /// Generates failures in bursts that each target one partition, so that they overlap and race.
    fn failures(&mut self, kinds: &[Enabled]) -> Vec<Failure> {
        let mut failures = Vec::new();
        let cued_quarters = self.rng.below(3);
        let bursts = self.spread(3, 24);
        for _ in 0..bursts {
            self.add_burst(kinds, cued_quarters, &mut failures);
        }

        failures.retain(|failure| failure.at_ms < RUN_MS);
        failures.sort_by_key(|failure| failure.at_ms);
        failures
    }

    /// Adds up to eight failures that follow each other closely. `cued_quarters` of four wait for a
    /// cue.
    fn add_burst(&mut self, kinds: &[Enabled], cued_quarters: usize, failures: &mut Vec<Failure>) {
        let mut at_ms = self.rng.between(0, RUN_MS.into()) as u32;
        let partition = self.nth();
        let pace_ms = self.duration_ms();
        let length = self.spread(1, 8);

        for _ in 0..length {
            let drawn = self.rng.weighted(kinds, |enabled| enabled.rate as usize);
            let Some(Enabled { kind, .. }) = drawn else { continue };
            let (what, who) = match kind {
                Kind::Passing(what) => (what(self), self.who()),
                Kind::Total(what) => (what(self), Who::All),
                Kind::OutageWithNewDisks => (self.outage(), Who::All),
                Kind::Tampering(how) => self.tampering(how),
                Kind::SlowDisks | Kind::LastingCut(_) | Kind::LastingHang => continue,
            };
            // The failure's start waits for the first cue, and its end for the second.
            let cue = self.cue(cued_quarters);
            let last_cue = self.cue(cued_quarters);
            let for_ms = match what {
                // A broker acts on a hang only after several seconds, whatever its timeouts are.
                What::Hang(_) if self.rng.ratio(1, 2) => self.spread(5000, 25_000),
                _ => self.duration_ms(),
            };
            let failure = Failure { at_ms, cue, what, who, partition, for_ms, last_cue };

            failures.extend(self.outage_during(&failure));
            failures.push(failure);
            if matches!(kind, Kind::OutageWithNewDisks) {
                let what = What::ReplaceDisk;
                let who = self.who();
                let for_ms = self.duration_ms();
                failures.push(Failure { at_ms, cue, what, who, partition, for_ms, last_cue });
            }

            at_ms += self.spread(1 + pace_ms / 32, 1 + pace_ms);
        }
    }

    /// Picks a cue in `quarters` of four cases.
    fn cue(&mut self, quarters: usize) -> Option<Cue> {
        if self.rng.ratio(quarters, 4) { Some(self.rng.one_of(&Cue::ALL)) } else { None }
    }

    /// If `failure` stops brokers to tamper with their files, returns in one case of three a
    /// failure that stops all brokers in the same way.
    fn outage_during(&mut self, failure: &Failure) -> Option<Failure> {
        let What::Tamper { how, stop: Some(stop) } = failure.what else { return None };
        if !self.rng.ratio(1, 3) {
            return None;
        }

        // These two kinds stop their brokers only after `age_ms`.
        let delay_ms = match how {
            Tamper::RollBack { age_ms } | Tamper::FakeFlushes { age_ms } => age_ms,
            _ => 0,
        };
        Some(Failure {
            at_ms: failure.at_ms + delay_ms,
            what: stop.into(),
            who: Who::All,
            for_ms: self.duration_ms(),
            ..*failure
        })
    }

    /// Picks a duration that is either brief or near one of the brokers' timeouts.
    fn duration_ms(&mut self) -> u32 {
        let Timeouts { election, lag, session } = self.timeouts;
        match [election, lag, session].get(self.rng.below(4)) {
            Some(&timeout) => self.spread(timeout / 2, timeout * 3).min(RUN_MS / 2),
            None => self.spread(4, 400),
        }
    }

    fn broker(&mut self) -> MachineId {
        1 + self.rng.below(self.brokers.into()) as MachineId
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

    fn call(&mut self) -> Call {
        Call { after: self.spread(1, 64) - 1, skips_appends: self.rng.ratio(1, 2) }
    }

    fn crash_at_write(&mut self) -> What {
        What::Die { how: Death::Kill, at_call: Some(self.call()) }
    }

    fn death(&mut self, how: Death) -> What {
        let call = self.call();
        let at_call = if self.rng.ratio(1, 3) { Some(call) } else { None };
        What::Die { how, at_call }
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

        let stop = if keeps_running { None } else { Some(stop) };
        (What::Tamper { how, stop }, who)
    }

    /// Picks an index, which counts modulo the number of candidates when it is used.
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
        let distance_ms = self.spread(100, 60_000) as i32;
        let sign = self.rng.one_of(&[1, -1]);
        What::StepClock { ms: sign * distance_ms }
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
            effect: self.rng.one_of(&[
                CutEffect::Hold,
                CutEffect::Hold,
                CutEffect::Hold,
                CutEffect::Drop,
                CutEffect::Refuse,
            ]),
        };

        // Favour complete isolation from the other brokers, which would otherwise be rare.
        let split = Links { peers: Who::All, lanes: INNER_LANES.to_vec(), way: Both, ..links };
        if self.rng.ratio(1, 4) { split } else { links }
    }

    fn delay(&mut self) -> What {
        What::Cut(Links { effect: CutEffect::Delay(self.spread(10, 2000)), ..self.cut() })
    }

    fn packet_loss(&mut self) -> What {
        What::Cut(Links { effect: CutEffect::Loss(self.spread(2, 64) as u8), ..self.cut() })
    }

    /// Picks a flush time such that a vote, which needs one flush by the candidate and one by a
    /// voter, fits in the election timeout.
    fn slow_disks(&mut self) -> SlowDisks {
        let flush_ms = self.rng.between(100, u64::from(self.timeouts.election) * 2 / 5) as u32;
        SlowDisks { flush_ms, from_the_start: self.rng.ratio(1, 2) }
    }

    fn hung_disks(&mut self) -> HungDisks {
        use HungFolders::{All, Data, LastData, Metadata};

        let folders = self.rng.one_of(&[All, All, Data, LastData, Metadata]);
        HungDisks { folders, is_of_flushes: self.rng.ratio(1, 4) }
    }

    fn lasting_hang(&mut self) -> LastingHang {
        let broker = self.broker();
        let victims =
            [Who::Controller, Who::Leader, Who::Broker(broker), Who::Minority(broker), Who::All];
        LastingHang { who: self.rng.one_of(&victims), disks: self.hung_disks() }
    }

    /// Generates a network fault that isolates a minority of the brokers, and some leader changes
    /// that happen during it. These changes restart no broker, so they remove no replica from the
    /// ELR.
    fn lasting_cut(&mut self, lanes: &[&[Lane]]) -> LastingCut {
        let minorities =
            [Who::Controller, Who::Broker(self.broker()), Who::Minority(self.broker())];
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

        LastingCut { who: self.rng.one_of(&minorities), links, meanwhile }
    }
}
