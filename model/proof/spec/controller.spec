# The controller's steps. Safety does not depend on some of the controller's policies, such as which
# broker it fences or which replicas it assigns. For those, a step allows every choice.

# Publishes the next metadata record, in leader epoch e.
action publish
  choose v, known(Node): Bool, asked_to_flush(Node): Bool
  let stays(n) = next_isr(n) or next_elr(n) or known(n)
  require next-version: number(v) = number(newest) + 1
  require only-replicas: all n: stays(n) => assigned(n)
  require last-known-elr: all n: known(n) => remembered(newest, n) and next_size < minimum
  set newest := v
  set epoch_of(v) := e
  set replica(v, each n) := assigned(n)
  set isr(v, each n) := next_isr(n)
  set elr(v, each n) := next_elr(n)
  set last_known_elr(v, each n) := known(n)
  set must_flush(v, each n) := asked_to_flush(n)
  set size(v) := next_size
  set min_isr(v) := minimum
  set candidate(e, each n) := next_isr(n) or next_elr(n)
  set witness(e, each n) := stays(n)
  set took_part(e, each n) := took_part(e, n) or stays(n)

# The ISR becomes `target`, which has `count` members. If the leader is not in `target`, the ISR
# contains only the leader instead. A `wanted` broker is left out only if it is not active, or if it
# is reassigned away.
action change
  choose m, has_leader: Bool, count: Int, minimum: Int, assigned(Node): Bool
  choose states(Node): Int, eligible(Node): Bool, unclean(Node): Bool
  require elr: all n: eligible(n) => listed(newest, n) and rule eligible_after(
    in_isr: isr(newest, n), in_elr: elr(newest, n), in_target: target(n), unclean: unclean(n),
    target: count, min_isr: minimum)
  let is_well(n) = states(n) = 'active' and assigned(n)
  require members-stay: all n: wanted(n) and is_well(n) => target(n) and count > 0
  let is_active = states(m) = 'active'
  let operator_may_move = is_active and target(m)
  require leader: has_leader => operator_may_move or rule may_lead(
    in_isr: target(m), in_elr: eligible(m), isr_is_empty: count = 0, is_active: is_active)
  let alone = has_leader and not target(m)
  let next_isr(n) = if alone then n = m else target(n)
  let next_elr(n) = eligible(n) and (alone => eligible(m) and n != m and minimum > 1)
  let next_size = if alone then 1 else count
  set session(each n) := states(n)
  set unharmed(each n) := unharmed(n) and is_well(n)
  do publish

action keep_replicas(condition)
  require none-removed: condition => all n: replica(newest, n) => assigned(n)

action change_within_epoch
  let e = now
  do change
  require same-leader: all n: elected(now, n) = (has_leader and n = m)
  do keep_replicas(rule drops_after_flush() or rule removal_bumps_epoch())

action drop_end_report
  set end_reported := false
  set report_log := empty
  set report_last := no_epoch
  set report_shown := empty

action begin_epoch
  choose e, old_id: Int, last_id: Int, new_id: Int
  require next-epoch: number(e) = number(now) + 1
  check new-leader-new-epoch "Every change of the leader begins a leader epoch."
    old_id != new_id and (old_id > 0 or new_id > 0) => rule bumps_leader_epoch(
      was: old_id when old_id > 0, last: last_id when last_id > 0, now: new_id when new_id > 0)
  do drop_end_report
  set records_reported := false
  set is_late(each n) := false
  set late_log(each n) := empty
  set late_hw(each n) := 0

action change_with_epoch
  do begin_epoch
  do change
  set elected(e, each n) := has_leader and n = m
  set last_leader := if has_leader then m else last_leader
  set closed(e) := not has_leader

# Broker m becomes the leader of a new epoch, and the only candidate.
action elect_alone
  let next_isr(n) = n = m
  let next_elr(n) = false
  let next_size = 1
  do begin_epoch
  do publish
  do keep_replicas(rule drops_after_flush())
  set elected(e, each n) := n = m
  set last_leader := m

action target_within_isr
  choose target(Node): Bool
  let wanted(n) = isr(newest, n)
  require no-new-member: all n: target(n) => wanted(n)

step shrink
  "The controller fences or registers a broker, or reassigns replicas, without changing the leader."
  do target_within_isr
  do change_within_epoch

step elect "The controller begins a leader epoch, with a leader or without one."
  do target_within_isr
  do change_with_epoch
  do keep_replicas(rule drops_after_flush())

step elect_uncleanly "No member of the ISR is active, so any replica is elected."
  choose m, minimum: Int, assigned(Node): Bool, states(Node): Int
  require is-needed: states(m) = 'active' and all n: isr(newest, n) => states(n) != 'active'
  assume unclean-keeps-all: (all v: version(m) <= v and v <= newest => replica(v, m))
    and deletable = 0 and (all n: log_start(n) = 0) and (all f: f_start(f) = 0)
    and all r: r_start(r) = 0
  do elect_alone
  set session(each n) := states(n)
  set unharmed(each n) := unharmed(n) and states(n) = 'active'
  set unclean_epoch := e
  set had_records := false
  set committed(each d, each x) := false

step complete_reassignment
  "The controller removes replicas, once the remaining ISR members flush every append."
  do target_within_isr
  do change_with_epoch
  choose n_kept
  require has-own-step: rule drops_after_flush()
  require one-remains: target(n_kept) and assigned(n_kept)
  require all-flush: all n: target(n) =>
    must_flush(newest, n) and up(n) and version(n) = newest and flushing(n)
  check removal-begins-epoch "The removal of a replica begins a leader epoch."
    rule removal_bumps_epoch()
  set dropped := now
  set keeper := n_kept

step change_session "A session begins or ends, and the partition stays as it is."
  choose n, state: Int
  require leader-stays-active: elected(now, n) => state = 'active'
  set session(n) := state
  set unharmed(n) := unharmed(n) and state = 'active'

action publish_same_isr
  let e = now
  let assigned(n) = replica(newest, n)
  let next_isr(n) = isr(newest, n)
  let next_size = size(newest)
  do publish

step change_min_isr "An operator changes the min ISR."
  choose minimum: Int, clears: Bool
  check min-isr-is-versioned "A change of the min ISR bumps the partition epoch."
    rule min_isr_change_bumps_epoch() or clears and rule clears_last_leader()
  let is_leaderless = size(newest) = 0 and minimum > 0
  let next_elr(n) = elr(newest, n)
    and (rule elr_after_min_isr() or is_leaderless and rule keeps_elr_without_leader())
  do publish_same_isr

# Computes the error code for proposal p, or 0 if p is valid. The controller is at version w.
action validate
  choose p, sender_lives: Bool, sender_leads: Bool, sender_is_member: Bool
  choose all_active: Bool, all_live: Bool
  require in-flight: proposal(p)
  let error = rule validate_proposal(
    sender_lives: sender_lives, sender_leads: sender_leads, sender_is_member: sender_is_member,
    epochs_are_known: p_epoch(p) <= epoch_of(w) and p_version(p) <= w,
    epoch_is_current: p_epoch(p) >= epoch_of(w),
    version_is_current: rule version_is_current(made: p_version(p), mine: w),
    members_are_active: all_active, members_live: all_live)
  let is_versioned = rule rejection_bumps_epoch(error: error)

# In Kafka a proposal can complete a reassignment. The new ISR then leaves out the removed replicas.
action approve
  let w = newest
  do validate
  choose target(Node): Bool
  require valid: error = 0
  let wanted(n) = p_member(p, n)
  require members: all n: target(n) => wanted(n)
  require active: all n: all_active and p_member(p, n) => rule member_is_active(state: session(n))
  require live: all n: all_live and p_member(p, n) => rule member_epoch_is_current(
    broker_epoch: p_life(p, n) when p_life(p, n) >= 0, registered: life(n))

action respond_with(code)
  set refused(p_version(p)) := refused(p_version(p)) or rule status_after_error(error: code) = 'void'

step accept "The controller accepts a proposal."
  do approve
  do change_within_epoch

step accept_and_remove "The controller accepts a proposal, and that ends the leader epoch."
  require removes-at-once: not rule drops_after_flush()
  do approve
  set candidate(now, each n) := candidate(now, n) or target(n)
  set witness(now, each n) := witness(now, n) or target(n)
  do change_with_epoch
  # Error 108 is NEW_LEADER_ELECTED.
  do respond_with(108)

step refuse "The controller rejects a proposal, and bumps the partition epoch."
  let w = newest
  do validate
  require invalid: error != 0 and is_versioned
  let next_elr(n) = elr(newest, n)
  let minimum = min_isr(newest)
  do publish_same_isr
  do respond_with(error)

step refuse_without_record "The controller rejects a proposal, and writes nothing."
  let w = newest
  do validate
  require invalid: error != 0 and not is_versioned
  do respond_with(error)

step ask_deposed "A proposal reaches a deposed controller, which can commit nothing."
  choose w
  do validate
  # A proposal always changes the ISR of the version that it is based on, so accepting it at that
  # version needs a metadata record. At another version, the ISR may already equal the proposed one.
  let needs_record = if error = 0 then p_version(p) = w else is_versioned
  let is_withheld = needs_record and not rule responds_before_commit(error: error)
  check accepted-is-committed "Only a committed change is reported as accepted."
    error != 0 or is_withheld
  # Error 41 is NOT_CONTROLLER.
  do respond_with(if is_withheld then 41 else error)

# In an election by logs (docs/recovery.md), the controller compares the replicas' logs.
define all_have_reported = all n:
  not listed(newest, n) and not elected(now, n)
  and (replica(newest, n) => (follows(n) or records_starts and is_late(n)) and epoch(n) = now)

# Broker m wins with log y, and the committed records that y lacks are given up.
action elect_winner(y)
  choose assigned(Node): Bool, minimum: Int
  require is-replica: replica(newest, m)
  do elect_alone
  let is_gone(d, x) = committed(d, x) and dropped < d and not prefix(x, y)
  set committed(each d, each x) := committed(d, x) and not is_gone(d, x)
  set given_up(each d, each x) := given_up(d, x) or is_gone(d, x)
  set closed(each d) := closed(d) or dropped < d and d <= now
  set passed_over(each d, each x, each n) := passed_over(d, x, n)
    or is_gone(d, x) and replica(newest, n) and has(n, x)

# Without epoch starts, the comparison begins with the log of the last leader.
define may_be_base(n) = n = last_leader or last_known_elr(newest, n)

# The controller sees only the leader epochs of the records that are not deleted. It takes the log
# of n for a prefix of the log of m only if this holds, and always if the log really is a prefix.
define continues(m, n) = some x: has(m, x) and length(x) = leo(n)
  and (log_start(m) < leo(n) and not is_emptied(n) => last(x) = last(log(n)))

# Broker n has deleted all its records, while m still has a record at the last of those offsets.
define may_diverge(m, n) = is_emptied(n) and log_start(m) < leo(n)

define extends_base(n, n_base) =
  replica(newest, n) and not may_be_base(n) and has(n, log(n_base)) and leo(n) > leo(n_base)

define wins(m, n_base) =
  replica(newest, last_leader) and replica(newest, n_base) and may_be_base(n_base)
  and leo(last_leader) <= leo(n_base)
  and (all n: replica(newest, n) and may_be_base(n) and has(n, log(last_leader))
    => leo(n) <= leo(n_base))
  and continues(m, n_base) and not may_diverge(m, n_base)
  and all n: extends_base(n, n_base) => continues(m, n)

define hides_nothing(m, n_base) = all n: extends_base(n, n_base) => not may_diverge(m, n)

step elect_by_logs
  "The ISR and ELR are empty, so a controller without epoch starts compares the whole logs."
  choose m, n_base
  require no-starts: not records_starts
  require reported: all_have_reported and replica(version(m), m) and session(m) = 'active'
  require best-log: wins(m, n_base)
  require comparable: rule doubts_emptied_logs() => hides_nothing(m, n_base)
  choose x_deleted
  require deleted: has(m, x_deleted) and length(x_deleted) = log_start(m)
  check winner-extends "The elected log has every record that no compared log diverges from."
    all x, n: replica(newest, n) and has(n, x)
      and comparable(x, log(n_base)) and comparable(x, log(last_leader))
      and comparable(x, x_deleted) => has(m, x)
    uses led-is-a-log, log-matching, epoch-cache, deleted-is-committed
  check winner-has-flushed "The elected log has every record that a removed leader may commit."
    may_commit and E <= dropped => has(m, X)
    uses epochs-rise, led-is-a-log, log-matching, replicas-stay, keeper-stays, committed-was-led,
      own-metadata, deleted-is-committed, keeper-has-flushed, later-leaders-began-with,
      later-witnesses-agree, removal-keeps-a-copy, winner-extends
  check winner-has-committed "The elected log has every committed record that a replica has."
    all d, x, n: committed(d, x) and replica(newest, n) and has(n, x) => has(m, x)
    uses deleted-is-committed, commits-agree, bases-agree, winner-extends
  do elect_winner(log(m))
