//! The habits of one walk.
//!
//! Each bug needs some things to happen often, and others never. So each walk draws its own odds,
//! and many of them are 0.

use levelwise::walks::Random;

/// All but `writes` are odds in percent.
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
}

impl Mood {
    pub fn random(random: &mut Random) -> Self {
        Self {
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
        }
    }
}
