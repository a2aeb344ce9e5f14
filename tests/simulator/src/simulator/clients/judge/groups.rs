//! Checks the assignments and committed offsets that group members receive.
//!
//! Each commit uses its own number as the offset, so a fetched offset identifies the commit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klog::types::ErrorCode;

use super::super::Place;
use super::{At, Judge};
use crate::chaos::Kind;

#[derive(Default)]
pub struct Groups {
    commits: Vec<Commit>,
    /// Maps a group and generation to the id of its assignment, and the time at which a member
    /// first received that assignment.
    generations: BTreeMap<(String, i32), (String, Duration)>,
}

struct Commit {
    group: String,
    partition: i32,
    generation: i32,
    sent: Duration,
    acknowledged: Option<Duration>,
    is_rejected: bool,
    /// Whether failures have destroyed every copy of the commit.
    is_destroyed: bool,
}

impl Groups {
    /// Records that the offsets log of the groups matching `is_hit` has lost its tail, and holds
    /// only the commits in `left`. These groups may then reuse generations.
    pub(super) fn forget(&mut self, is_hit: impl Fn(&str) -> bool, left: &BTreeSet<usize>) {
        self.generations.retain(|(group, _), _| !is_hit(group));
        for (offset, it) in self.commits.iter_mut().enumerate() {
            it.is_destroyed |= is_hit(&it.group) && !left.contains(&offset);
        }
    }
}

impl Judge {
    /// Checks the assignment that a member received. The group leader writes assignments as `MEMBER
    /// NUMBER`, and never reuses a number.
    pub fn assigned(&mut self, (group, generation): (&str, i32), member: &str, assignment: &str) {
        let (owner, signature) = assignment.rsplit_once(' ').unwrap_or_default();
        let first = self.groups.generations.entry((group.to_owned(), generation));
        let (known, _) = first.or_insert_with(|| {
            self.verdict.note("rebalances");
            (signature.to_owned(), self.verdict.now)
        });
        if owner != member || known != signature {
            let text = format!(
                "member {member} of {group} gets `{assignment}` in generation {generation}, whose \
                 assignment is number {known}"
            );
            self.verdict.anomaly("two-assignments", &text);
        }
    }

    /// Records a new commit for this partition of the first topic. Returns the offset to commit.
    pub fn commits(&mut self, (group, generation): (&str, i32), partition: i32) -> usize {
        let (group, sent, acknowledged) = (group.to_owned(), self.verdict.now, None);
        let commit = Commit {
            group,
            partition,
            generation,
            sent,
            acknowledged,
            is_rejected: false,
            is_destroyed: false,
        };
        self.groups.commits.push(commit);
        self.groups.commits.len() - 1
    }

    /// Records the response to a commit. Reports a commit that succeeded with a stale generation.
    pub fn committed(&mut self, offset: usize, error: ErrorCode) {
        use ErrorCode::{IllegalGeneration, RebalanceInProgress, UnknownMemberId};
        let commit = &mut self.groups.commits[offset];
        commit.is_rejected =
            matches!(error, IllegalGeneration | RebalanceInProgress | UnknownMemberId);
        if error != ErrorCode::None {
            return;
        }
        commit.acknowledged = Some(self.verdict.now);
        self.verdict.counts.offset_commits += 1;
        let Commit { group, generation, sent, .. } = &*commit;
        let later = (group.clone(), generation + 1)..(group.clone(), i32::MAX);
        let mut later = self.groups.generations.range(later);
        if let Some(((_, newer), (_, since))) = later.find(|it| it.1.1 < *sent) {
            let text = format!(
                "{group} accepts a commit of generation {generation}, though {newer} was stable \
                 at {}",
                At(*since)
            );
            self.verdict.anomaly("fenced-commit", &text);
        }
    }

    /// Checks a fetched offset (−1 for none). The caller must ensure that the responding broker was
    /// the coordinator at some time after `as_of`.
    pub fn offset_fetched(&mut self, group: &str, partition: i32, offset: i64, as_of: Duration) {
        let (commits, place) = (&self.groups.commits, Place { topic: 0, partition });
        let is_here = |it: &&Commit| it.group == group && it.partition == partition;
        let told = usize::try_from(offset).ok().and_then(|it| commits.get(it)).filter(is_here);
        if offset != -1 && told.is_none_or(|it| it.is_rejected) {
            let text =
                format!("{group} has offset {offset} in {place}, which nobody has committed");
            return self.verdict.anomaly("commit-invented", &text);
        }
        // Look for a commit that must have overwritten the fetched offset. The order of two commits
        // is certain only if the second was sent after the first was acknowledged.
        let replaces =
            |it: &Commit| told.is_none_or(|told| told.acknowledged.is_some_and(|at| at < it.sent));
        let newer = commits.iter().enumerate().rev().filter(|it| is_here(&it.1) && replaces(it.1));
        let newer = newer.filter(|it| !it.1.is_destroyed);
        let mut newer = newer.filter_map(|(offset, it)| Some((offset, it.acknowledged?)));
        if let Some((newer, when)) = newer.find(|it| it.1 < as_of) {
            let text = format!(
                "{group} has offset {offset} in {place}, though {newer} was acknowledged at {}",
                At(when)
            );
            self.verdict.report(Kind::Lost, "commit-lost", &text);
        }
        self.verdict.note("group offsets checked");
    }
}
