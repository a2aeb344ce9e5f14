//! The text output of `klog compare`.
//!
//! It has four parts: the replicas, the cuts, the ranges of records that some replica lacks, and a
//! verdict.

use std::fmt;

use super::{Comparison, Fate, Range};

/// Replicas are numbered from 1 in the output.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_replicas(f)?;
        writeln!(f)?;
        self.write_cuts(f)?;
        self.write_ranges(f)?;
        self.write_verdict(f)
    }
}

impl Comparison {
    fn write_replicas(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, replica) in self.replicas.iter().enumerate() {
            let leads = if index == self.leader { ", counts as the leader" } else { "" };
            let hw = replica.high_watermark.map_or("unknown".to_owned(), |hw| hw.to_string());
            let epochs: Vec<_> = replica
                .epochs
                .iter()
                .map(|(epoch, start)| format!("{epoch} from {start}"))
                .collect();

            writeln!(f, "#{} {}{leads}", index + 1, replica.path)?;
            writeln!(
                f,
                "   log start {}, LEO {}, high watermark {hw}",
                replica.start, replica.leo
            )?;
            writeln!(f, "   leader epochs: {}", crate::cli::dump::join_or_none(&epochs))?;
        }
        Ok(())
    }

    fn write_cuts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for cut in &self.cuts {
            let follower = &self.replicas[cut.follower];
            write!(f, "#{} following #{} ", cut.follower + 1, cut.leader + 1)?;

            let first_truncated = follower.epochs.iter().rfind(|(_, start)| *start <= cut.offset);
            if cut.offset >= follower.leo {
                writeln!(f, "truncates nothing")?;
            } else if let Some((epoch, _)) = first_truncated {
                let last = follower.leo - 1;
                writeln!(f, "truncates {}..{last}, from its epoch {epoch} on", cut.offset)?;
            } else {
                writeln!(f, "truncates its whole log")?;
            }
        }
        Ok(())
    }

    fn write_ranges(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.ranges.is_empty() {
            writeln!(
                f,
                "\n{:<24} {:>6} {:>10}  {:<10} fate",
                "offsets", "epoch", "records", "only on"
            )?;
        }

        for Range { first, last, epoch, records, on, fate, in_open_transaction } in &self.ranges {
            let on = on.iter().map(|index| format!("#{}", index + 1)).collect::<Vec<_>>().join(" ");
            let fate = match fate {
                Fate::Lost => "LOST: committed, and not on the leader",
                Fate::Uncommitted => "not on the leader; not known to be committed",
                Fate::Aborted => "not on the leader; aborted",
                Fate::Unreplicated => "still to be replicated",
            };
            let open_note = if *in_open_transaction { "; in an open transaction" } else { "" };
            writeln!(
                f,
                "{:<24} {epoch:>6} {records:>10}  {on:<10} {fate}{open_note}",
                format!("{first}..{last}")
            )?;
        }
        Ok(())
    }

    fn write_verdict(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges_with = |fate| self.ranges.iter().filter(move |range| range.fate == fate);
        let lost: u64 = ranges_with(Fate::Lost).map(|range| range.records).sum();
        let uncommitted: u64 = ranges_with(Fate::Uncommitted).map(|range| range.records).sum();

        // The followers may be behind, but none has a record that the leader lacks.
        if !self.loses_records() {
            return writeln!(
                f,
                "\nThe leader has every record that the others have, or has deleted it."
            );
        }

        // A record is `Lost` if it lies below the checkpointed high watermark of a replica that has
        // it, and `Uncommitted` otherwise. The latter means nothing if that checkpoint was not
        // found, as when the directory was copied out of its data folder. `on` lists a range's
        // replicas.
        let mut holders = ranges_with(Fate::Uncommitted)
            .flat_map(|range| &range.on)
            .map(|index| &self.replicas[*index]);
        if let Some(without_hw) = holders.find(|replica| replica.high_watermark.is_none()) {
            return writeln!(
                f,
                "\nRecords that the leader lacks: {}. Any may have been committed: {} has no high \
                 watermark. Restore its name, and put replication-offset-checkpoint beside it.",
                lost + uncommitted,
                without_hw.path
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
