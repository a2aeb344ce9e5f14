//! The text output of `klog compare`.

use std::fmt;

use super::{Comparison, Fate, Range};

/// Replicas are numbered from 1 in the output.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, replica) in self.replicas.iter().enumerate() {
            let leads = if at == self.leader { ", counts as the leader" } else { "" };
            let hw = replica.high_watermark.map_or("unknown".to_owned(), |hw| hw.to_string());
            let epochs: Vec<_> =
                replica.epochs.iter().map(|it| format!("{} from {}", it.0, it.1)).collect();
            writeln!(f, "#{} {}{leads}", at + 1, replica.path)?;
            writeln!(
                f,
                "   log start {}, LEO {}, high watermark {hw}",
                replica.start, replica.leo
            )?;
            writeln!(f, "   leader epochs: {}", crate::cli::dump::join_or_none(&epochs))?;
        }
        writeln!(f)?;
        for cut in &self.cuts {
            let (follower, leo) = (&self.replicas[cut.follower], self.replicas[cut.follower].leo);
            write!(f, "#{} following #{} ", cut.follower + 1, cut.leader + 1)?;
            let epoch = follower.epochs.iter().rfind(|it| it.1 <= cut.offset);
            match epoch.filter(|_| cut.offset < leo) {
                Some((epoch, _)) => {
                    writeln!(f, "truncates {}..{}, from its epoch {epoch} on", cut.offset, leo - 1)
                }
                None if cut.offset < leo => writeln!(f, "truncates its whole log"),
                None => writeln!(f, "truncates nothing"),
            }?;
        }
        if !self.ranges.is_empty() {
            writeln!(
                f,
                "\n{:<24} {:>6} {:>10}  {:<10} fate",
                "offsets", "epoch", "records", "only on"
            )?;
        }
        for Range { first, last, epoch, records, on, fate, in_open_transaction } in &self.ranges {
            let on = on.iter().map(|at| format!("#{}", at + 1)).collect::<Vec<_>>().join(" ");
            let fate = match fate {
                Fate::Lost => "LOST: committed, and not on the leader",
                Fate::Uncommitted => "not on the leader; not known to be committed",
                Fate::Aborted => "not on the leader; aborted",
                Fate::Unreplicated => "still to be replicated",
            };
            let open = if *in_open_transaction { "; in an open transaction" } else { "" };
            writeln!(
                f,
                "{:<24} {epoch:>6} {records:>10}  {on:<10} {fate}{open}",
                format!("{first}..{last}")
            )?;
        }
        self.verdict(f)
    }
}

impl Comparison {
    fn verdict(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |fate| {
            self.ranges.iter().filter(|it| it.fate == fate).map(|it| it.records).sum::<u64>()
        };
        let (lost, uncommitted) = (count(Fate::Lost), count(Fate::Uncommitted));
        if !self.loses_records() {
            return writeln!(
                f,
                "\nThe leader has every record that the others have, or has deleted it."
            );
        }
        let doubtful = self.ranges.iter().filter(|it| it.fate == Fate::Uncommitted);
        let mut holders = doubtful.flat_map(|it| &it.on).map(|at| &self.replicas[*at]);
        if let Some(blind) = holders.find(|it| it.high_watermark.is_none()) {
            return writeln!(
                f,
                "\nRecords that the leader lacks: {}. Any may have been committed: {} has no high \
                 watermark. Restore its name, and put replication-offset-checkpoint beside it.",
                lost + uncommitted,
                blind.path
            );
        }
        writeln!(f, "\nCommitted records that the leader lacks: {lost}.")?;
        if uncommitted > 0 {
            writeln!(
                f,
                "Others that it lacks: {uncommitted}. After a crash the checkpointed high \
                 watermark is a few seconds old, so consumers may have read these too."
            )?;
        }
        Ok(())
    }
}
