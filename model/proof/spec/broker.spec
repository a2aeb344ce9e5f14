# The steps of the brokers and the network. Clocks, lag and a leader's view of sessions are chosen
# nondeterministically, so the theorems do not depend on them.

action lower_checkpoint(n, x)
  let is_lowered = rule lowers_checkpoint() and length(x) < checkpoint(n)
  set checkpoint(n) := if is_lowered then length(x) else checkpoint(n)
  set saved(n) := if is_lowered then x else saved(n)

action set_log(n, x, e)
  set log(n) := x
  do lower_checkpoint(n, x)
  set flushed(n) := if flushing(n) then length(x) else min(flushed(n), length(x))
  set held(n, each d, each y) := if d >= e then prefix(y, x) else held(n, d, y)

# Like `set_log`, for a step in which a replica may give up records.
action replace_log(n, x, e)
  do set_log(n, x, e)
  set truncated(e, each y) := truncated(e, y) or records_starts and has(n, y) and not prefix(y, x)

# Chooses `kept`, which is the log of n truncated at `offset`. The HW and the log start offset are
# capped at the length of `kept`.
action cut(n, offset)
  choose kept: Log
  require truncated: has(n, kept) and length(kept) = max(0, min(offset, leo(n)))
  set hw(n) := min(hw(n), length(kept))
  set log_start(n) := min(log_start(n), length(kept))

# The epoch cache has no entries for deleted records.
define last_cached(n, x) = if length(x) > log_start(n) then last(x) else no_epoch

# Looks up an epoch in the epoch cache of n. `upto` is n's log without the records of newer epochs.
action look_up(n, asked)
  choose upto: Log
  require looked-up: has(n, upto) and (upto = empty or last(upto) <= asked)
    and all x: has(n, x) and last(x) <= asked => prefix(x, upto)
  let floor = if latest(n) <= asked then latest(n) else last_cached(n, upto)
  let next_start = max(length(upto), log_start(n))

action close_proposal(m)
  set pending(m) := false
  set proposed(m, each n) := false

action forget_leadership(m)
  do close_proposal(m)
  set leads(m) := false
  set epoch_start(m) := 0
  set own_isr(m, each n) := false
  set heard(m, each n) := false
  set ack(m, each n) := 0
  set ack_life(m, each n) := 0 - 1
  set at_start(m, each n) := false
  set known_life(m, each n) := 0

# Metadata

action read_record(n)
  choose v
  let e = epoch_of(v)
  let is_new_epoch = e > epoch(n) or not leads(n) and not follows(n)
  require running: up(n)
  assume one-metadata-log: version(n) <= v and v <= newest
  set version(n) := v
  set epoch(n) := e

action fail_delayed(m, condition)
  set delayed(m, each d, each x) := delayed(m, d, x)
    and not (condition and rule fails_with_leader_epoch(offset: length(x) - 1, record_epoch: d))

action resign(n)
  do forget_leadership(n)
  do fail_delayed(n, true)
  set follows(n) := true

# Broker m begins to lead in epoch e, with log y and the HW `mark`.
action lead(y, mark)
  let keeps(n) = leads(m) and replica(v, n)
    and rule progress_at_start(before: ack(m, n) when heard(m, n), in_isr: isr(v, n))
  do close_proposal(m)
  do fail_delayed(m, leads(m) => rule resets_on_re_election())
  set leads(m) := true
  set follows(m) := false
  set latest(m) := e
  set epoch_start(m) := length(y)
  set hw(m) := rule hw_at_start(hw: mark, leo: length(y))
  set own_isr(m, each n) := isr(v, n)
  set heard(m, each n) := keeps(n) and heard(m, n)
  set ack(m, each n) := if keeps(n) then ack(m, n) else 0
  set ack_life(m, each n) := if keeps(n) then ack_life(m, n) else 0 - 1
  set known_life(m, each n) := 0
  set at_start(m, each n) := false
  set begun(e) := true
  set led(e, each x) := prefix(x, y)

step become_leader "Without epoch starts, a broker leads as soon as it learns that it is elected."
  choose m
  do read_record(m)
  require no-starts: not records_starts
  require elected: is_new_epoch and elected(e, m)
  do lead(log(m), hw(m))

step become_follower "A broker learns of a new epoch in which it does not lead."
  choose n, has_leader: Bool
  do read_record(n)
  require not-elected: is_new_epoch and not elected(e, n)
  do resign(n)
  do cut(n, if has_leader then rule truncation_on_following(leo: leo(n), hw: hw(n)) else leo(n))
  do replace_log(n, kept, e)
  set latest(n) := if kept = log(n) then latest(n) else last_cached(n, kept)

step keep_following "A follower applies metadata that does not change its leader epoch."
  choose n, v
  require same-epoch: follows(n) and epoch_of(v) = epoch(n)
  assume one-metadata-log: version(n) <= v and v <= newest
  set version(n) := v

step delete_replica "A broker learns that it is not a replica, and deletes its log."
  choose n
  do read_record(n)
  require removed: not replica(v, n)
  do resign(n)
  do set_log(n, empty, e)
  set log_start(n) := 0
  set latest(n) := no_epoch
  set hw(n) := 0

step switch_flushing "A broker starts or stops flushing every append, as its metadata asks."
  choose n
  require has-metadata: leads(n) or follows(n)
  set flushing(n) := must_flush(version(n), n)
  set flushed(n) := if must_flush(version(n), n) then leo(n) else flushed(n)

action as_leader
  choose m
  require leads: leads(m)

step settle
  "A leader applies metadata of its current leader epoch. The metadata may be older than its ISR."
  do as_leader
  choose v, is_changed: Bool
  require same-epoch: v <= newest and epoch_of(v) = epoch(m) and (v > version(m) => is_changed)
  let settles = rule overwrites_isr(image: v, mine: version(m))
    and (is_changed or rule reads_whole_image())
  set own_isr(m, each n) := if settles then isr(v, n) else own_isr(m, n)
  set pending(m) := pending(m) and not settles
  set proposed(m, each n) := proposed(m, n) and not settles
  set version(m) := if v > version(m) then v else version(m)

step learn_lives "A leader learns of newer broker epochs."
  do as_leader
  choose lives(Node): Int
  assume one-metadata-log: all n: lives(n) >= known_life(m, n)
  set known_life(m, each n) := lives(n)

# Producers

action acknowledge_or_delay(x, is_all, waits)
  set delayed(m, epoch(m), x) := delayed(m, epoch(m), x) or is_all and waits
  set acknowledged(x) := acknowledged(x) or is_all and not waits

step append "A leader appends a record."
  do as_leader
  choose x, acks_all: Bool
  let admission = rule admits(isr: size(version(m)), min_isr: min_isr(version(m)))
  require admitted: acks_all => admission != 'refuse'
  require one-more: prefix(log(m), x) and length(x) = leo(m) + 1 and last(x) = epoch(m)
  do set_log(m, x, epoch(m))
  set led(epoch(m), x) := true
  set line(epoch(m), x) := line(epoch(m), x) or records_starts
  do acknowledge_or_delay(x, acks_all and admission = 'append', rule waits(acks: 0 - 1))

step retry "A producer retries a record that the leader already has."
  do as_leader
  choose x
  assume true-retries: has(m, x)
  do acknowledge_or_delay(x, true, rule retry_waits())

step complete_produce "A delayed produce succeeds, fails or times out."
  choose m, e, x, succeeds: Bool, maximal: Int, minimum: Int
  require delayed: delayed(m, e, x)
  require ready: succeeds => (leads(m) => rule completion_error(maximal: maximal, min_isr: minimum) = 0)
    and rule can_complete(
      offset: length(x) - 1, record_epoch: e, leads: epoch(m) when leads(m), hw: hw(m))
  set delayed(m, e, x) := false
  set acknowledged(x) := acknowledged(x) or succeeds

# As in the model, the controller's permission and the deletion are one step (rule W2).
step delete_records "A leader deletes the records below an offset."
  do as_leader
  choose to: Int
  require allowed: log_start(m) < to and to <= leo(m) and rule may_delete(to: to, hw: hw(m))
  assume unclean-keeps-all: unclean_epoch = no_epoch
  set log_start(m) := to
  choose x
  require deleted: has(m, x) and length(x) = to
  let asks = records_starts and deletable < to
  set deletable := if asks then to else deletable
  set deleted := if asks then x else deleted
  set deleter := if asks then m else deleter
  set deleted_in := if asks then epoch(m) else deleted_in

# Fetches

define or_none(value) = if given(value) then value else 0 - 1
define sent_epoch(n, after) =
  or_none(rule last_epoch(latest: latest(n) when latest(n) != no_epoch, after: after))

step send_fetch "A follower sends a fetch."
  choose f, after: Int, was_fenced: Bool
  let n = f_from(f)
  require fetching: follows(n) and not is_waiting(n) and replica(version(n), n)
    and (was_fenced => rule fetches_when_fenced())
  require own-state: f_epoch(f) = epoch(n) and f_log(f) = log(n) and f_life(f) = life(n)
    and f_start(f) = log_start(n) and number(f_last(f)) = sent_epoch(n, after)
  set fetch(f) := true
  set outstanding(f) := true
  set took_part(epoch(n), n) := true

action check_fetch
  do as_leader
  choose f, state: Int, is_unknown: Bool
  require in-flight: fetch(f)
  let n = f_from(f)
  let offset = length(f_log(f))
  do look_up(m, f_last(f))
  let end = rule epoch_end(
    asked: f_last(f), leo: leo(m), latest: latest(m), floor: floor when floor != no_epoch,
    next_start: next_start when latest(m) > f_last(f))
  let diverges = f_last(f) != no_epoch and rule diverging(
    offset: offset, last_epoch: f_last(f), end_epoch: first(end), end_offset: second(end),
    leader_leo: leo(m))
  let is_stale = rule is_stale_broker_epoch(broker_epoch: f_life(f), registered: known_life(m, n))
    and rule checks_broker_epoch(state: state)
  let checked =
    if is_unknown or rule fence(asked: f_epoch(f), epoch: epoch(m)) != 0 then 'refused'
    else if offset < log_start(m) then 'out-of-range'
    else if diverges and given(end) then 'diverging'
    else if diverges or offset > leo(m) then 'out-of-range'
    else if is_stale then 'refused'
    else 'good'

step count_fetch "A leader records a fetch offset as the follower's log end offset."
  do check_fetch
  require counts: rule counts_as_progress(checked: checked)
  set heard(m, n) := true
  set ack(m, n) := offset
  set ack_life(m, n) := f_life(f)
  set at_start(m, n) := rule reached_log_start(follower_start: f_start(f), leader_start: log_start(m))

step fail_fetch "A fetch fails at a leader."
  do as_leader
  choose n, asked: Int, own: Int
  check fenced-is-in-range "A fenced fetch does not get an out-of-range error."
    asked >= 0 => rule fence(asked: asked, epoch: own when own >= 0) != 1
  let left = rule after_failed_fetch(before: ack(m, n) when heard(m, n))
  set heard(m, n) := given(left)
  set ack(m, n) := if given(left) then left else 0

step respond_to_fetch "A leader responds with its records, a diverging epoch or its log start."
  do check_fetch
  choose r
  require connected: outstanding(f)
  require addressed: r_to(r) = n and r_epoch(r) = f_epoch(f) and r_offset(r) = offset
  require kind: r_kind(r) = checked and checked != 'refused' and r_start(r) = log_start(m)
  require diverging: r_kind(r) = 'diverging'
    => r_end_epoch(r) = first(end) and r_end(r) = second(end)
  require records:
    if r_kind(r) = 'good'
    then r_log(r) = log(m) and log_start(m) <= r_hw(r) and r_hw(r) <= hw(m)
      and (rule responds_with_new_hw() => r_hw(r) = hw(m))
    else has(m, r_log(r)) and length(r_log(r)) = log_start(m)
  set response(r) := true

# A follower has one request outstanding in a leader epoch, and a response ends that request.
action take_response
  choose r
  let n = r_to(r)
  let asked_in = r_epoch(r)
  require in-flight: response(r) and follows(n)
  require current: if r_kind(r) = 'diverging'
    then rule diverging_is_current(asked: asked_in, offset: r_offset(r), epoch: epoch(n), leo: leo(n))
    else rule response_is_current(asked: asked_in, offset: r_offset(r), epoch: epoch(n), leo: leo(n))
  set response(each r_other) :=
    response(r_other) and (r_to(r_other) != n or r_epoch(r_other) != r_epoch(r))
  set outstanding(each f) := outstanding(f) and (f_from(f) != n or f_epoch(f) != r_epoch(r))

# If the fetched records continue the follower's log, the new log is a prefix of the leader's log.
# The same holds if they start at the follower's LEO and the follower deletes all its older records.
# Otherwise the new log may be any extension of the follower's log.
step replicate
  "A follower appends fetched records, and deletes records that its leader has deleted."
  do take_response
  choose x, restarts: Bool, next_hw: Int
  require good: r_kind(r) = 'good' and (restarts => leo(n) = r_start(r))
  let own_start = if restarts then leo(n) else log_start(n)
  require hw: next_hw = rule follower_hw(
    hw: if restarts then leo(n) else hw(n), answered: max(r_hw(r), own_start), leo: length(x))
  let next_start = max(own_start, min(r_start(r), next_hw))
  let continues = r_offset(r) = leo(n) and (prefix(log(n), r_log(r)) or next_start >= leo(n))
  require appends: length(x) >= leo(n)
    and (if continues then prefix(x, r_log(r)) else prefix(log(n), x))
    and (length(x) > leo(n) => rule records_to_append(record_epoch: last(x), epoch: epoch(n)))
  do replace_log(n, x, epoch(n))
  set latest(n) := if length(x) = leo(n) then latest(n) else last(x)
  set hw(n) := next_hw
  set log_start(n) := next_start

step truncate "A follower truncates its log after a response with a diverging epoch."
  do take_response
  choose to: Int
  let asked = r_end_epoch(r)
  do look_up(n, asked)
  let is_cached = asked <= latest(n) and latest(n) != no_epoch
  require diverging: r_kind(r) = 'diverging' and to = rule truncation_on_diverging(
    leo: leo(n), end_epoch: asked, end_offset: r_end(r),
    own_epoch: (if floor = no_epoch then asked else number(floor)) when is_cached,
    own_end: (if asked < latest(n) then next_start else leo(n)) when is_cached)
  check truncation-spares-hw "No follower has grounds to object to a truncation (rule W1)."
    records_starts and unclean_epoch = no_epoch and log_start(n) < hw(n)
      => all x: is_below_hw(n, x) => length(x) <= to
    uses led-is-a-log, log-matching, epoch-cache, response-is-real, truncation-spares-common,
      hw-is-committed, deleted-is-committed, committed-survives
  let keeps_leo = rule drops_uncomparable_log() and is_emptied(n) and latest(n) != no_epoch
  do cut(n, if keeps_leo then leo(n) else to)
  do replace_log(n, kept, epoch(n))
  set latest(n) := last_cached(n, kept)

step restart_log "A follower truncates its whole log, and restarts at its leader's log start."
  do take_response
  choose x
  let by_rule = rule full_truncation_offset(leo: leo(n), leader_start: r_start(r))
  require offset:
    if r_kind(r) = 'diverging'
    then length(x) = r_start(r) and r_end(r) = r_start(r) and r_start(r) > log_start(n)
    else r_kind(r) = 'out-of-range' and if given(by_rule) then length(x) = by_rule
      else length(x) = r_start(r) and is_emptied(n) and r_start(r) < leo(n)
  require deleted: length(x) <= r_start(r) => prefix(x, r_log(r))
  check restart-passes-checkpoint "A log restarts at or beyond its checkpoint."
    prefix(saved(n), x)
    uses roles, led-is-a-log, epoch-cache, response-is-real, truncation-spares-common,
      out-of-range-is-behind, deleted-is-committed, response-is-committed, unclean-has-all,
      checkpoint-is-committed, committed-survives, commits-agree
  do replace_log(n, x, epoch(n))
  set log_start(n) := length(x)
  set latest(n) := no_epoch
  set hw(n) := length(x)

# The ISR and the high watermark

action judge_followers
  do as_leader
  choose states(Node): Int, recent(Node): Bool, set_back: Bool
  let eligible(n) = states(n) = 'active' and ack_life(m, n) = known_life(m, n)
  let caught_up(n, end) = rule caught_up(leo: end, leader_leo: leo(m),
    recent: if set_back then rule recent_after_setback(recent: recent(n)) else recent(n))

step propose "A leader proposes an ISR. Any members may leave, and any number may join."
  do judge_followers
  choose p, is_under_way: Bool, before: Int, is_same_life: Bool
  let end(n) = rule leo_for_expansion(
    before: before when before >= 0, offset: ack(m, n), is_same_life: is_same_life)
  require allowed: rule may_propose(is_open: pending(m), is_under_way: is_under_way)
  require own-epochs: p_epoch(p) = epoch(m) and p_version(p) = version(m)
  require joins: all n: p_member(p, n) and not own_isr(m, n) =>
    heard(m, n) and at_start(m, n) and p_life(p, n) = ack_life(m, n) and rule joins(
      leo: end(n), hw: hw(m), epoch_start: epoch_start(m), caught_up: caught_up(n, end(n)),
      eligible: eligible(n), state: states(n), broker_epoch: ack_life(m, n),
      registered: known_life(m, n))
  set proposal(p) := true
  set pending(m) := true
  set proposed(m, each n) := p_member(p, n)
  set unharmed(each n) := unharmed(n) and p_member(p, n)

define is_own_response(m, w) = pending(m)
  and rule response_matches_proposal(asked: epoch_of(w), made: w, epoch: epoch(m), mine: version(m))

step confirm "A leader learns from a response that a proposal was accepted."
  do as_leader
  choose v, w
  require accepted: number(v) = number(w) + 1 and v <= newest and epoch_of(v) = epoch_of(w)
  require own: is_own_response(m, w)
  do close_proposal(m)
  set own_isr(m, each n) := isr(v, n)
  set version(m) := v

step revert "A leader reverts a proposal that it considers rejected."
  do as_leader
  choose w
  require void: refused(w) and is_own_response(m, w) or rule status_after_lost_response() = 'void'
  do close_proposal(m)

step advance_hw "A leader commits up to an offset that every counted replica has reached."
  do judge_followers
  choose to: Int, cause: Int, shrinks: Bool, maximal: Int, minimum: Int
  let end(n) = ack(m, n) when heard(m, n)
  let in_maximal(n) = (own_isr(m, n) or proposed(m, n)) and rule maximal_isr(
    in_isr: own_isr(m, n), proposed: proposed(m, n), is_open: pending(m),
    shrinks: pending(m) and shrinks)
  let counts(n) = n != m and replica(version(m), n) and rule counts_for_hw(
    in_maximal: in_maximal(n), caught_up: caught_up(n, end(n)), eligible: eligible(n),
    state: states(n), leo: end(n))
  require tries: (cause = 'accepted' => rule recomputes_hw_on_accept())
    and (cause = 'refused' => rule recomputes_hw_on_reject())
    and (cause = 'brokers' => rule recomputes_hw_on_brokers())
    and (cause = 'tick' => rule recomputes_hw_on_tick())
  require known-minimum: (rule applies_higher_min_isr() => minimum >= min_isr(version(m)))
    and (rule applies_lower_min_isr() => minimum <= min_isr(version(m)))
  require may-move: rule hw_may_move(isr: size(version(m)), maximal: maximal, min_isr: minimum)
  require reached: 0 <= to and to <= leo(m) and all n: counts(n) => heard(m, n) and to <= ack(m, n)
  set hw(m) := rule advanced_hw(hw: hw(m), candidate: to)
  let commits(x) = has(m, x) and length(x) <= to and log_start(m) < to
    and unclean_epoch <= epoch(m)
  set committed(epoch(m), each x) := committed(epoch(m), x) or commits(x)
  set committed_at(version(m), each x) := committed_at(version(m), x)
    or commits(x) and not committed(epoch(m), x)

# Failures

step save_hw "A broker writes its high watermark checkpoint."
  choose n, x
  require below-hw: up(n) and is_below_hw(n, x)
  set checkpoint(n) := hw(n)
  set saved(n) := x

step crash "A broker stops, crashes or loses power. It can also lose power while it is down."
  choose n, kept: Log, loses_power: Bool
  assume honest-disks: has(n, kept) and length(kept) >= durable(n)
    and (kept = log(n) or loses_power)
  do forget_leadership(n)
  choose has_reported: Bool
  let is_sent = has_reported and records_starts and follows(n) and epoch(n) = now
  set is_late(n) := is_late(n) or is_sent
  set late_log(n) := if is_sent then log(n) else late_log(n)
  set late_hw(n) := if is_sent then hw(n) else late_hw(n)
  set up(n) := false
  set unharmed(n) := false
  set flushing(n) := false
  set follows(n) := false
  set lossy(n) := lossy(n) or loses_power
  set log(n) := kept
  set lost(n, each x) := lost(n, x) or has(n, x) and not prefix(x, kept)
  set latest(n) := last_cached(n, kept)
  set hw(n) := 0
  set delayed(n, each e, each x) := false
  set response(each r) := response(r) and r_to(r) != n
  set outstanding(each f) := outstanding(f) and f_from(f) != n

# If the registration changes the ELR, the controller makes that change in a separate, earlier step.
step restart "A broker starts again, and registers."
  choose n, next_life: Int, is_intact: Bool, was_in_isr: Bool, was_in_elr: Bool
  choose count: Int, minimum: Int
  let is_clean = rule is_clean(marker: life(n) when is_intact, registered: life(n))
  require may-register: not up(n) and next_life > life(n) and rule may_register(state: session(n))
  assume honest-disks: is_intact => not lossy(n)
  assume elr-is-on: session(n) = 'fenced' and lossy(n) => not isr(newest, n)
  require still-eligible: session(n) = 'fenced' and elr(newest, n) => rule eligible_after(
    in_isr: was_in_isr, in_elr: was_in_elr, in_target: false, unclean: not is_clean,
    target: count, min_isr: minimum)
  set is_late(n) := false
  set late_log(n) := empty
  set late_hw(n) := 0
  set up(n) := true
  set life(n) := next_life
  set lossy(n) := false
  set version(n) := newest
  set epoch(n) := now
  set hw(n) := max(log_start(n), rule hw_at_restart(checkpoint: checkpoint(n), leo: leo(n)))
  do lower_checkpoint(n, log(n))
  set held(n, each d, each y) := if d >= now then has(n, y) else held(n, d, y)
  set since(now, n) := if lossy(n) then next_life else since(now, n)

# Until it is lost, a request may arrive at any time, in any order, and more than once.
step lose_messages "The network loses any of its messages."
  choose fetches(Fetch): Bool, responses(Response): Bool, proposals(Proposal): Bool
  set fetch(each f) := fetch(f) and fetches(f)
  set outstanding(each f) := outstanding(f) and fetches(f)
  set response(each r) := response(r) and responses(r)
  set proposal(each p) := proposal(p) and proposals(p)
