//! The habits of one walk.
//!
//! Each bug needs some things to happen often, and others never. So each walk draws its own odds,
//! and many of them are 0.

use klog_trace::searched::{MOST_BROKERS, Wants};
use levelwise::walks::Random;

/// All but `writes` and the sets of bits are odds in percent.
#[derive(Clone, Copy, Default)]
pub struct Mood {
    /// The most writes of a round.
    pub writes: usize,
    /// That a former leader is the next candidate.
    pub comebacks: usize,
    /// That a round is a crash.
    pub crashes: usize,
    /// That a round has random steps.
    pub disorder: usize,
    /// That a leader reaches at most one follower.
    pub isolation: usize,
    /// That the messages left between two brokers are lost when they next meet.
    pub losses: usize,
    /// That a broker's reply is held, after a step in which it shows a change.
    pub delays: usize,
    /// That a message arrives twice, or that metadata is stale.
    pub oddities: usize,
    /// That a leader's timer fires, although its follower has everything.
    pub heartbeats: usize,
    /// That the follower's does.
    pub timeouts: usize,
    /// That a round has reads.
    pub reads: usize,
    /// That a round is an operator's.
    pub operations: usize,
    /// One bit for each action that the operator prefers.
    pub actions: u8,
    /// That a broker dies within a step.
    pub dooms: usize,
    /// For each broker, one bit for each kind of work that stays pending.
    pub slow: [u8; MOST_BROKERS],
}

impl Mood {
    pub fn random(random: &mut Random, wants: &Wants, brokers: u8) -> Self {
        let mut mood = Self {
            writes: random.pick(&[0, 1, 2, 3, 3, 4]),
            comebacks: random.pick(&[0, 50, 100, 100, 100]),
            crashes: random.pick(&[0, 0, 20, 50]),
            disorder: random.pick(&[0, 0, 0, 10, 40]),
            isolation: random.pick(&[20, 60, 90, 100]),
            losses: random.pick(&[0, 0, 30, 70, 100]),
            delays: random.pick(&[0, 8, 20, 40]),
            oddities: random.pick(&[0, 5, 30]),
            heartbeats: random.pick(&[0, 20, 20, 80]),
            timeouts: random.pick(&[0, 0, 0, 40]),
            ..Self::default()
        };
        if wants.reads {
            mood.reads = random.pick(&[0, 0, 20, 50]);
        }
        if !wants.actions.is_empty() {
            mood.operations = random.pick(&[0, 15, 30, 50]);
            mood.actions = random.below(256) as u8;
        }
        if wants.writes > 0 {
            mood.dooms = random.pick(&[0, 0, 4, 20]);
        }
        if !wants.work.is_empty() {
            for _ in 0..random.pick(&[0, 0, 0, 1, 1, 1, 2, 3]) {
                let kinds = random.below(256) as u8 | 1 << random.below(wants.work.len());
                mood.slow[random.below(brokers.into())] = kinds;
            }
        }
        mood
    }
}
