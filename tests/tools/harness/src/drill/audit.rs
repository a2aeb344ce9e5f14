//! Decides from the clients' acknowledgements and reads whether a record is lost.
//!
//! A read counts only if it reaches a new, acknowledged record, which shows that the high watermark
//! has caught up. A record is lost if two such reads miss it, and the cluster settles between them.
//!
//! Each try to write record 3 has a value of its own: `r3`, then `r3-2`, and so on.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::thread::sleep;
use std::time::Duration;

use super::driver::Obstacle;
use super::operator::{Operator, listed};
use super::protocol::Request;
use super::record::{number, value};

/// The paces between a read that misses a record and the next write.
const SETTLING: u32 = 3;
const WRITE_TRIES: u32 = 16;
const READ_TRIES: u32 = 10;
/// The most reads that may each miss other records than the one before.
const MOST_READS: usize = 6;
/// The paces within which all brokers should be in the ISR.
const SYNC_PATIENCE: u32 = 12;

/// Notes the log and what it has lost. It fails if the cluster does not recover.
pub fn audit(operator: &mut Operator<'_>) -> Result<(), Obstacle> {
    // Every value that was ever acknowledged or read must be in the log.
    let mut promised = operator.record.read.clone();
    // The values that the previous read has missed.
    let mut suspected = BTreeSet::new();
    for _ in 0..MOST_READS {
        // Each round writes a new record, and reads the log up to it.
        operator.writes += 1;
        let log = write_and_read(operator).map_err(|obstacle| match obstacle {
            Obstacle::Missed(why) if !suspected.is_empty() => {
                let values = listed(&Vec::from_iter(suspected.clone()));
                Obstacle::Missed(format!("one read missed {values}, and then {why}"))
            }
            other => other,
        })?;
        operator.tell(if suspected.is_empty() { "read the log" } else { "read it again" });
        operator.add_news(&format!("it has {}", listed(&log)));

        promised.extend(operator.record.acknowledged.iter().chain(&log).cloned());
        // Say that the log has `r3`, and `r3-2` was acknowledged too. The read has then only shown
        // that the high watermark passed `r3`, so the later tries do not count as missing yet.
        let tries = (1..=WRITE_TRIES).rev().map(|tries| value(operator.writes, tries));
        let later: Vec<String> = tries.take_while(|value| !log.contains(value)).collect();
        let mut missing = promised.clone();
        missing.retain(|value| !log.contains(value) && !later.contains(value));

        // A value is lost if the previous read missed it too. Otherwise it is only suspected.
        operator.record.lost = missing.intersection(&suspected).cloned().collect();
        if missing.is_empty() || !operator.record.lost.is_empty() {
            operator.record.log = Some(log);
            return Ok(());
        }
        suspected = missing;
        sleep(operator.pace * SETTLING);
    }
    Err(Obstacle::Missed(format!("each of {MOST_READS} reads missed other records")))
}

/// Writes the current record until it is acknowledged. Every broker must run.
pub fn write(operator: &mut Operator<'_>) -> Result<(), Obstacle> {
    if !operator.until(operator.pace * SYNC_PATIENCE, |_| true)? {
        // `until` has had no status from the driver at all.
        return Err(Obstacle::Missed(operator.error.take().unwrap_or_default()));
    }
    write_until(operator, |_, _| Ok(Some(())))
}

fn write_and_read(operator: &mut Operator<'_>) -> Result<Vec<String>, Obstacle> {
    write_until(operator, |operator, patience| {
        for _ in 0..READ_TRIES {
            let acknowledged = operator.record.acknowledged.iter();
            let of_this_record =
                acknowledged.filter(|value| number(value) == Some(operator.writes));
            let new: Vec<String> = of_this_record.cloned().collect();
            let log = read(operator)?.unwrap_or_default();
            if log.iter().any(|value| new.contains(value)) {
                return Ok(Some(log));
            }
            sleep(patience / READ_TRIES);
        }
        Ok(None)
    })
}

/// Writes the current record until it is acknowledged and `then` succeeds, with growing patience.
/// Each try has its own value, so that no acknowledgement is taken for that of another.
fn write_until<T>(
    operator: &mut Operator<'_>,
    then: impl Fn(&mut Operator<'_>, Duration) -> Result<Option<T>, Obstacle>,
) -> Result<T, Obstacle> {
    // Wait for a leader and a full ISR, but go on in any case: a faulty replica may never rejoin
    // the ISR, and that must not hide a loss.
    operator.until(operator.pace * SYNC_PATIENCE, Operator::is_whole)?;
    let is_acknowledged = |now: &Operator<'_>| now.seen.acknowledged.contains(&now.writes);
    for tries in 1..=WRITE_TRIES {
        // The first two tries get half of this sum, and the last gets four times it. `is_led` holds
        // once there is a leader that is neither paused, cut off nor down.
        let patience = (operator.pace + operator.session / 8) * tries.max(2) / 4;
        if !operator.until(patience, Operator::is_led)? {
            continue;
        }

        let value = value(operator.writes, tries);
        operator.tell(&format!("write {value}"));
        let sent = operator.driver.ask(&Request::Write { broker: operator.roles.leader, value });
        tolerated(operator, sent)?;
        if operator.until(patience, is_acknowledged)?
            && let Some(found) = then(operator, patience)?
        {
            return Ok(found);
        }
    }

    let what = if is_acknowledged(operator) {
        "no consumer could read a new record"
    } else {
        "no write was acknowledged"
    };
    // This read proves no loss, because the high watermark may be behind.
    let log = read(operator)?;
    let mut why = format!("{what}; {}", operator.seen);
    if let Some(log) = log {
        let _ = write!(why, ", and a consumer gets {}", listed(&log));
    }
    if let Some(error) = &operator.error {
        let _ = write!(why, "; {error}");
    }
    Err(Obstacle::Missed(why))
}

fn read(operator: &mut Operator<'_>) -> Result<Option<Vec<String>>, Obstacle> {
    operator.look()?;
    let Some(leader) = operator.running_leader() else { return Ok(None) };
    let values = operator.driver.read(leader);
    tolerated(operator, values)
}

/// Notes an error of a request that can be repeated.
pub fn tolerated<T>(
    operator: &mut Operator<'_>,
    response: Result<T, Obstacle>,
) -> Result<Option<T>, Obstacle> {
    let Err(Obstacle::Missed(why)) = &response else { return response.map(Some) };
    operator.note_error(why);
    Ok(None)
}
