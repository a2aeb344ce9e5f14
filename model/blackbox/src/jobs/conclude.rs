//! Makes a short trace of a job's finding, with about as much work as finding it took.

use klog_trace::searched::{Size, Trace};
use levelwise::Options;

use super::{Done, Search};
use crate::exhaust::Cluster;
use crate::oracle::{Halted, INPUT};
use crate::program::{Halt, Watch};
use crate::recovery::{Outcome, Sought};
use crate::script::{Setting, Way};

/// Shortening a finding gets as much work as finding it took, or else this for each of its steps.
const TO_SHORTEN_A_STEP: u64 = 40 * INPUT;
/// Each cut of a stall takes fair runs.
const TO_SHORTEN_A_STALL: u64 = 250 * INPUT;

/// If at most this many steps are left, the search for a shortest way gets this much work.
const FEW_STEPS: usize = 16;
const WORK_FOR_SHORTEST: u64 = 4_000 * INPUT;

/// The most work that goes into finding it with three brokers, and the stream of those walks.
const WORK_WITH_THREE: u64 = 50_000 * INPUT;
const STREAM: u64 = u64::MAX;

impl Search<'_> {
    /// `work` is all that the search has done so far.
    pub(super) fn conclude(
        self,
        setting: Setting,
        way: Way,
        work: u64,
        watch: Watch,
    ) -> Result<Trace, Halt> {
        let smaller = self.with_three_brokers(&setting, &way, work / 2, watch)?;
        let (setting, way) = smaller.unwrap_or((setting, way));
        let (way, is_shortest) = shorten(&setting, &way, work);
        match setting.oracle.halt() {
            Some(halt @ (Halt::Broken(_) | Halt::ShuffledKeys)) => Err(halt),
            _ => setting.record(&way, is_shortest),
        }
    }

    /// A trace of three brokers is far easier to read than one of five.
    fn with_three_brokers(
        self,
        larger: &Setting,
        way: &Way,
        work: u64,
        watch: Watch,
    ) -> Result<Option<(Setting, Way)>, Halt> {
        let is_stall = matches!(way, Way::Stall(..));
        let is_doubt = matches!(way, Way::Stall(_, Some((_, Outcome::Undecided))));
        if larger.size.brokers <= 3 || is_doubt || self.plan.size.is_some() || !self.plan.admits(3)
        {
            return Ok(None);
        }
        larger.oracle.rest();
        let search = Self { sought: if is_stall { self.sought } else { Sought::NONE }, ..self };
        let found = search.setting(Size { brokers: 3, ..larger.size }, watch).and_then(|setting| {
            let way = self.walk(&setting, STREAM, work.min(WORK_WITH_THREE), &mut Done::default());
            Ok(setting.oracle.explain(way)?.map(|way| (setting, way)))
        });
        if matches!(found, Err(Halt::Stopped)) { Ok(None) } else { found }
    }
}

/// Cuts steps, and then searches the smallest size that has the others. Also returns whether the
/// way is a shortest one of that size.
fn shorten(setting: &Setting, way: &Way, work: u64) -> (Way, bool) {
    let oracle = &setting.oracle;
    let of_a_step =
        if matches!(way, Way::Stall(..)) { TO_SHORTEN_A_STALL } else { TO_SHORTEN_A_STEP };
    oracle.allow(work.max(of_a_step * way.path().len() as u64));
    let way = setting.shorten(way).unwrap_or_else(|Halted| way.clone());
    let (Way::Violation(path), Ok(start)) = (&way, setting.start()) else { return (way, false) };
    if path.len() > FEW_STEPS {
        return (way, false);
    }

    oracle.allow(WORK_FOR_SHORTEST);
    let setting = Setting { sought: Sought::NONE, ..setting.needed_by(path) };
    let cluster = Cluster { setting, start };
    let found = cluster.search(&Options { threads: 1, ..Options::default() }, &mut |_| {});
    let is_shortest = oracle.halt().is_none() && found.left_out == 0;
    found.way.map_or((way, false), |shortest| (shortest, is_shortest))
}
