//! Checks the assignments and committed offsets that group members receive.
//!
//! Each commit uses its own number as the offset, so a fetched offset identifies the commit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klog::types::ErrorCode;

use super::super::Place;
use super::{At, Judge};
use crate::report::Kind;

#[derive(Default)]
pub struct Groups {
    /// All commits, indexed by the offset that they commit.
    commits: Vec<Commit>,
    /// The assignment of each group and generation.
    generations: BTreeMap<(String, i32), Assignment>,
}

struct Assignment {
    /// The number with which the group leader marked the assignment.
    signature: String,
    /// When a member first received the assignment.
    since: Duration,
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
        for (offset, commit) in self.commits.iter_mut().enumerate() {
            if is_hit(&commit.group) && !left.contains(&offset) {
                commit.is_destroyed = true;
            }
        }
    }
}

impl Judge {
    /// Checks the assignment that a member received. The group leader writes assignments as `MEMBER
    /// NUMBER`, and never reuses a number.
    pub fn check_assignment(
        &mut self,
        group: &str,
        generation: i32,
        member: &str,
        assignment: &str,
    ) {
        let (owner, signature) = assignment.rsplit_once(' ').unwrap_or_default();
        let entry = self.groups.generations.entry((group.to_owned(), generation));
        let first = entry.or_insert_with(|| {
            self.verdict.note("rebalances");
            Assignment { signature: signature.to_owned(), since: self.verdict.now }
        });

        let known = &first.signature;
        if owner != member || known != signature {
            let text = format!(
                "member {member} of {group} gets `{assignment}` in generation {generation}, whose \
                 assignment is number {known}"
            );
            self.verdict.anomaly("two-assignments", &text);
        }
    }

    /// Records a new commit for this partition of the first topic. Returns the offset to commit.
    pub fn begin_commit(&mut self, group: &str, generation: i32, partition: i32) -> usize {
        let commit = Commit {
            group: group.to_owned(),
            partition,
            generation,
            sent: self.verdict.now,
            acknowledged: None,
            is_rejected: false,
            is_destroyed: false,
        };
        self.groups.commits.push(commit);
        self.groups.commits.len() - 1
    }

    /// Records the response to a commit. Reports a commit that succeeded with a stale generation.
    pub fn finish_commit(&mut self, offset: usize, error: ErrorCode) {
        use ErrorCode::{IllegalGeneration, RebalanceInProgress, UnknownMemberId};
        let commit = &mut self.groups.commits[offset];
        commit.is_rejected =
            matches!(error, IllegalGeneration | RebalanceInProgress | UnknownMemberId);
        if error != ErrorCode::None {
            return;
        }

        commit.acknowledged = Some(self.verdict.now);
        self.verdict.counts.offset_commits += 1;

        // The commit had to be rejected if a member had received the assignment of a later
        // generation before it was sent. A rebalance that ended while it was in flight proves
        // nothing.
        let Commit { group, generation, sent, .. } = &*commit;
        let later_keys = (group.clone(), generation + 1)..(group.clone(), i32::MAX);
        let mut later_generations = self.groups.generations.range(later_keys);
        let stable_before = later_generations.find(|(_, assignment)| assignment.since < *sent);
        if let Some(((_, newer), assignment)) = stable_before {
            let text = format!(
                "{group} accepts a commit of generation {generation}, though {newer} was stable \
                 at {}",
                At(assignment.since)
            );
            self.verdict.anomaly("fenced-commit", &text);
        }
    }

    /// Checks a fetched offset (−1 for none), whose request was sent at `as_of`.
    pub fn check_fetched_offset(
        &mut self,
        group: &str,
        partition: i32,
        offset: i64,
        as_of: Duration,
    ) {
        let commits = &self.groups.commits;
        let place = Place { topic: 0, partition };
        let is_of_this_partition =
            |commit: &Commit| commit.group == group && commit.partition == partition;

        let fetched = usize::try_from(offset).ok().and_then(|index| commits.get(index));
        let fetched = fetched.filter(|commit| is_of_this_partition(commit));
        if offset != -1 && fetched.is_none_or(|commit| commit.is_rejected) {
            let text =
                format!("{group} has offset {offset} in {place}, which nobody has committed");
            return self.verdict.anomaly("commit-invented", &text);
        }

        // Look for a commit that must have overwritten the fetched offset. The order of two commits
        // is certain only if the second was sent after the first was acknowledged. So a fetched
        // commit that was never acknowledged may have been applied last. If no offset was fetched,
        // any acknowledged commit should have been there.
        let follows_fetched = |commit: &Commit| match fetched {
            Some(fetched) => {
                fetched.acknowledged.is_some_and(|acknowledged_at| acknowledged_at < commit.sent)
            }
            None => true,
        };
        let overwriting = commits.iter().enumerate().rev().find_map(|(newer, commit)| {
            let when = commit.acknowledged?;
            // The broker need not know a commit that was acknowledged after `as_of`.
            let must_be_visible =
                is_of_this_partition(commit) && !commit.is_destroyed && when < as_of;
            (must_be_visible && follows_fetched(commit)).then_some((newer, when))
        });
        if let Some((newer, when)) = overwriting {
            let text = format!(
                "{group} has offset {offset} in {place}, though {newer} was acknowledged at {}",
                At(when)
            );
            self.verdict.report(Kind::Lost, "commit-lost", &text);
        }
        self.verdict.note("group offsets checked");
    }
}
