# The steps by which the controller learns where each leader epoch starts, and that the partition
# has records (rules EP1 to EP6, W3 and W7).

# The smallest of the length of log x and the starts of all epochs after e, its last epoch.
define reach(x, e) =
  if e != no_epoch and e < last_started then min(length(x), limit(e)) else length(x)
define valid_end(x, e, mark) = if reach(x, e) < mark then length(x) else reach(x, e)

# The kept starts may not show where a log with last epoch e diverges.
define is_outdated(e) = e != no_epoch and e < oldest and e != chosen
# An unclean or forced election has chosen a leader, and no epoch has got a start since.
define is_choice_pending = last_started < unclean_epoch

step await_start "A broker learns that it is elected, and reports the end of its log."
  choose m, x
  do read_record(m)
  require records-starts: records_starts
  require elected: is_new_epoch and elected(e, m)
  require below-hw: is_below_hw(m, x)
  do resign(m)
  set end_reported := end_reported or e = now
  set report_log := if e = now then log(m) else report_log
  set report_last := if e = now then last_cached(m, log(m)) else report_last
  set report_shown := if e = now then x else report_shown

# If the starts do not describe the log, it is kept whole, and the starts begin anew.
step record_start "The controller records the valid end of a reported log as its epoch's start."
  choose x
  let end = reach(report_log, report_last)
  let begins_anew = end < length(report_shown) or is_outdated(report_last)
  require reported: records_starts and end_reported
  require checked: is_outdated(report_last) => is_choice_pending
  require valid-end: prefix(x, report_log)
    and length(x) = (if begins_anew then length(report_log) else end)
  check anew-is-unclean "The starts begin anew only after an unclean election."
    begins_anew => unclean_epoch != no_epoch
    uses led-is-a-log, log-matching, no-epoch-no-log, starts-rise, report-is-real,
      report-is-committed, line-is-valid, committed-is-valid
  check start-is-in-line "An epoch starts with records of the previous epoch that has a start."
    begins_anew or line(last_started, x)
    uses led-is-a-log, log-matching, starts-rise, line-is-led, line-is-a-log, line-is-valid,
      valid-is-in-line, report-is-real, report-is-committed, committed-is-valid
  check start-keeps-committed "An epoch starts with every record that an earlier one may commit."
    may_commit and E < now => prefix(X, x)
    uses led-is-a-log, log-matching, starts-rise, report-is-real, report-is-committed, line-is-led,
      line-is-valid, later-reports-carry, later-lines-carry
  check deleted-is-not-reused "No epoch starts among offsets that were deleted."
    deletable <= length(x)
    uses led-is-a-log, log-matching, report-is-real, report-is-committed, line-is-valid,
      deletion-stays, committed-is-valid
  do drop_end_report
  set has_start(now) := true
  set start(now) := length(x)
  set last_started := now
  set limit(each d) :=
    if begins_anew then length(x) else reach(x, if d = no_epoch then first_epoch else d)
  set line(now, each y) := prefix(y, x)
  set fork := if begins_anew and not line(last_started, x) then now else fork
  set oldest := if begins_anew then now else oldest
  set chosen := if begins_anew then report_last else chosen
  set anchor := if last(anchor) < last(report_shown) then report_shown else anchor

# The step needs no full ISR and keeps no number of starts, so the theorems depend on neither.
step forget_starts "The controller forgets the starts up to an epoch that has a committed record."
  choose e
  require committed: records_starts and first_epoch <= e and e <= last(anchor) and e < last_started
  set limit(each d) := limit(if d < e then e else d)
  set oldest := if oldest < e then e else oldest
  set chosen := no_epoch

# The model never takes this step while disks are honest, which `no-false-alarm` checks in a search.
step depose_outdated "An elected broker's log is outdated, so the logs of all replicas must decide."
  choose minimum: Int, assigned(Node): Bool
  require outdated: records_starts and end_reported and is_outdated(report_last)
  check outdated-is-harmed "A leader is deposed only if every replica has had a failure."
    all n: not unharmed(n)
    uses led-is-a-log, log-matching, no-epoch-no-log, report-is-real, report-is-committed,
      anchor-is-committed, committed-is-valid
  let next_isr(n) = false
  let next_elr(n) = false
  let next_size = 0
  do begin_epoch
  do publish
  do keep_replicas(true)
  set elected(e, each n) := false
  set closed(e) := true

step lead_from_start "An elected broker learns its epoch's start, truncates to it, and leads."
  choose m
  do read_record(m)
  require started: is_waiting(m) and e = epoch(m) and has_start(e)
  do cut(m, start(e))
  do replace_log(m, kept, e)
  do lead(kept, min(hw(m), length(kept)))

# The log and the HW that broker n has reported for an election.
define told(n) = if is_late(n) then late_log(n) else log(n)
define told_hw(n) = if is_late(n) then late_hw(n) else hw(n)

# The controller elects the longest of the logs that this step allows.
step elect_valid_log
  "The ISR and ELR are empty, so the controller compares the logs up to their valid ends."
  choose m, valid(Node): Log, x_cut, x_shown, x_deleted
  let told_last(n) = last_cached(n, told(n))
  let end(n) = reach(told(n), told_last(n))
  let is_older(n) = told_last(n) < unclean_epoch
  require records-starts: records_starts and not is_choice_pending
  require reported: all_have_reported and session(m) = 'active'
  require has-deleted: replica(version(m), m) or told(m) = empty
  require valid-ends: all n: replica(newest, n) => prefix(valid(n), told(n))
    and length(valid(n)) =
      (if is_older(n) then end(n) else valid_end(told(n), told_last(n), told_hw(n)))
  require needs-no-operator: not is_outdated(told_last(m)) and (is_older(m) => told_hw(m) <= end(m))
  require cut: prefix(x_cut, told(m)) and length(x_cut) = end(m)
  require below-hw: prefix(x_shown, told(m)) and length(x_shown) = told_hw(m)
  require deleted: has(m, x_deleted) and length(x_deleted) = log_start(m)
  let tail(n) = last_cached(n, valid(n))
  let is_continued(n) = some x: prefix(x, valid(m)) and length(x) = length(valid(n))
    and (log_start(m) < length(x) and tail(n) != no_epoch => last(x) = tail(n))
  let is_superseded(n) = tail(n) != no_epoch and tail(n) < tail(m)
  require replaces-all: all n: replica(newest, n) => is_continued(n) or is_superseded(n)
  require has-records: had_records => valid(m) != empty
  check shown-is-in-line "The latest epoch with a start has what the winner knows to be committed."
    line(last_started, x_deleted) and prefix(x_deleted, x_shown) and prefix(x_shown, valid(m))
      and (unclean_epoch <= last(x_shown) => line(last_started, x_shown))
    uses roles, starts-rise, line-is-a-log, hw-is-committed, deleted-is-committed, late-is-real,
      committed-is-valid
  check line-is-not-cut "No valid end excludes a record of the latest epoch with a start."
    all x, n: replica(newest, n) and prefix(x, told(n)) and line(last_started, x)
      => prefix(x, valid(n))
    uses led-is-a-log, log-matching, epoch-cache, late-is-real, line-is-valid
  check cut-is-in-line "The latest epoch with a start has the elected log up to the next start."
    line(last_started, x_cut)
    uses led-is-a-log, log-matching, no-epoch-no-log, epoch-cache, starts-rise, line-is-led,
      line-is-a-log, valid-is-in-line, late-is-real, shown-is-in-line
  check winner-is-in-line "The latest epoch with a start has the valid part of the elected log."
    unclean_epoch = no_epoch => line(last_started, valid(m))
    uses led-is-a-log, log-matching, no-epoch-no-log, epoch-cache, starts-rise, line-is-valid,
      hw-is-committed, late-is-real, shown-is-in-line, cut-is-in-line
  check valid-is-real "The valid part of each log comes from the leader of its last epoch."
    all n: replica(newest, n) => led(last(valid(n)), valid(n))
    uses led-is-a-log, log-matching, epoch-cache, late-is-real
  let is_spared(n) = all x: prefix(x, valid(n)) and line(last_started, x) => prefix(x, valid(m))
  check continued-is-spared "The winner has what a log that it continues has of the latest line."
    all n: replica(newest, n) and is_continued(n) => is_spared(n)
    uses led-is-a-log, log-matching, no-epoch-no-log, unclean-has-all, line-is-a-log,
      shown-is-in-line, winner-is-in-line, valid-is-real
  check superseded-is-spared "The winner has what a log that it supersedes has of the latest line."
    all n: replica(newest, n) and is_superseded(n) => is_spared(n)
    uses led-is-a-log, log-matching, starts-rise, line-is-led, line-is-a-log, line-is-valid,
      cut-is-in-line, valid-is-real
  check winner-has-line "The elected log has every surviving record of the latest line."
    all x, n: replica(newest, n) and prefix(x, told(n)) and line(last_started, x)
      => prefix(x, told(m))
    uses line-is-not-cut, continued-is-spared, superseded-is-spared
  check winner-has-flushed "The elected log has every record that a removed leader may commit."
    may_commit and E <= dropped => prefix(X, told(m))
    uses own-metadata, led-is-a-log, log-matching, epoch-cache, replicas-stay, keeper-stays,
      starts-rise, late-is-real, line-is-led, keeper-has-flushed, later-lines-carry, winner-has-line
  check winner-has-committed "The elected log has every committed record that a replica has."
    all d, x, n: committed(d, x) and replica(newest, n) and prefix(x, told(n)) => prefix(x, told(m))
    uses committed-is-valid, winner-has-line
  do elect_winner(told(m))

step report_records "A leader reports that its first record is committed."
  do as_leader
  choose x
  require committed: records_starts and hw(m) > 0 and has(m, x) and length(x) = 1
  set records_reported := records_reported or epoch(m) = now

step note_records "The controller notes that the partition has had records."
  require reported: records_starts and records_reported
  set records_reported := false
  set had_records := true
