# The inductive invariant. Every clause holds in the initial state, and every step preserves it.
#
# `uses` names the other clauses that a clause's proof needs under klog's rules. The list only saves
# time: if it does not suffice, the solver is given the whole invariant.

# Metadata and roles

clause epochs-rise "The leader epoch never decreases in the metadata log."
  all v, w: v <= w and w <= newest => first_epoch <= epoch_of(v) and epoch_of(v) <= epoch_of(w)

clause one-leader "An epoch has at most one leader."
  all e, m, n: elected(e, m) and elected(e, n) => m = n and first_epoch <= e and e <= now

clause leader-has-session "The current leader has an active session, so it cannot register again."
  all n: elected(now, n) => session(n) = 'active'

clause leader-is-last "The current leader is in the ISR, and is recorded as the last leader."
  closed(now) = (not elected(now, last_leader))
    and all n: elected(now, n) => n = last_leader and isr(newest, n)
  uses one-leader, outage-deposes

clause candidates-now "The candidates and witnesses of the current epoch are those in the metadata."
  all n: candidate(now, n) = listed(newest, n) and witness(now, n) = remembered(newest, n)

clause candidates-are-witnesses "Every candidate is a witness."
  all e, n: candidate(e, n) => witness(e, n)

clause no-elr-at-min-isr
  "The ELR and the last known ELR are empty unless the ISR is below the min ISR."
  all v, n: v <= newest and (elr(v, n) or last_known_elr(v, n)) => size(v) < min_isr(v)

clause own-metadata "A broker's leader epoch comes from a published metadata record."
  all n: version(n) <= newest and epoch(n) = epoch_of(version(n))
    and first_epoch <= epoch(n) and epoch(n) <= now
  uses epochs-rise

clause roles "A running broker leads, or waits to, if and only if it was elected in its epoch."
  all n: (up(n) => not lossy(n) and (leads(n) or is_waiting(n)) = elected(epoch(n), n))
    and (is_waiting(n) => not begun(epoch(n)))
    and (follows(n) => up(n) and not leads(n)) and (leads(n) => up(n) and begun(epoch(n)))
  uses epochs-rise, one-leader, leader-has-session, own-metadata, begun-once, who-took-part,
    removed-stay-out

clause begun-once "An epoch begins only once, when its leader learns of it."
  begun(no_epoch) and (all e: begun(e) => e <= now) and (begun(now) => some n: elected(now, n))
    and all e, n: begun(e) and elected(e, n) => epoch(n) >= e
  uses epochs-rise, one-leader, own-metadata

clause lives "A broker that restarts after a power loss is not a candidate until it is proposed."
  all e, n: 0 <= since(e, n) and since(e, n) <= life(n)
    and (e > now or candidate(e, n) and not begun(e) => since(e, n) = 0)
  uses candidates-now, proposal-is-real

# Logs

clause led-is-a-log "The records that the leader of an epoch has had form a single log."
  all e, x, y: led(e, y) => (prefix(x, y) => led(e, x)) and (led(e, x) => comparable(x, y))
  uses leader-log

clause log-matching "A record comes from the leader of its epoch, with all records before it."
  all e, x: led(e, x) => begun(e) and last(x) <= e and led(last(x), x)
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, epoch-cache

clause no-epoch-no-log "Only the empty log has no epoch."
  all x: led(no_epoch, x) = (x = empty)
  uses epochs-rise, own-metadata

clause epoch-cache "A log is a prefix of the leader's log in its latest cached epoch."
  all n: (led(latest(n), log(n)) or is_emptied(n)) and latest(n) <= epoch(n)
    and led(last(log(n)), log(n)) and last(log(n)) <= epoch(n)
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, leader-log,
    records-extend, hw-is-committed, deleted-is-committed, response-is-committed

clause leader-log "A leader only appends, and records of older epochs are below its epoch start."
  all m, x: leads(m) => latest(m) = epoch(m) and led(epoch(m), x) = has(m, x)
    and (has(m, x) and last(x) < epoch(m) => length(x) <= epoch_start(m))
  uses one-leader, roles

clause held-is-log
  "Until a broker leaves an epoch or loses power, its log is exactly the records that it holds for
  that epoch."
  all n, e, x: e >= epoch(n) =>
    (has(n, x) => held(n, e, x)) and (held(n, e, x) => has(n, x) or lossy(n) and lost(n, x))
  uses epochs-rise, own-metadata

# Fetches

define was_committed(x, e) = x = empty or some d: d <= e and committed(d, x)
define committed_below(y, offset, e) =
  all x: prefix(x, y) and length(x) <= offset => was_committed(x, e)
# A record from before an unclean election may have been committed, although that no longer counts.
define may_be_shown(x, e) = was_committed(x, e) or last(x) < unclean_epoch
define shown_below(y, offset, e) =
  all x: prefix(x, y) and length(x) <= offset => may_be_shown(x, e)
# The latest epoch whose commits broker n can have learned of.
define horizon(n) = if replica(newest, n) then number(epoch(n)) else min(epoch(n), dropped)
define was_ever_committed(x) = may_be_shown(x, now) or some d: given_up(d, x)
define awaited(r) = r_epoch(r) = epoch(r_to(r))
define vouches(f, x) = prefix(x, f_log(f)) and (led(f_epoch(f), x) or not begun(f_epoch(f)))
# The leader does not check for a diverging epoch when a fetch is at its log start offset, so such a
# fetch may come from a follower whose log has diverged.
define has_acked(m, n, x) = leads(m) and heard(m, n) and has(m, x) and length(x) <= ack(m, n)
  and (ack(m, n) > log_start(m) or at_start(m, n))

clause fetch-is-real "A fetch has a log, leader epoch and broker epoch that its sender has had."
  all f: (led(f_last(f), f_log(f)) or f_start(f) = length(f_log(f)))
    and led(last(f_log(f)), f_log(f)) and f_last(f) <= f_epoch(f)
    and first_epoch <= f_epoch(f) and f_epoch(f) <= epoch(f_from(f))
    and 0 <= f_life(f) and f_life(f) <= life(f_from(f)) and not elected(f_epoch(f), f_from(f))
  uses epochs-rise, own-metadata, roles, begun-once, lives, log-matching, epoch-cache

clause own-connection "A follower's log does not change while its fetch is outstanding."
  all f, n: outstanding(f) and f_from(f) = n and f_epoch(f) = epoch(n) =>
    follows(n) and f_log(f) = log(n) and f_start(f) = log_start(n) and f_last(f) = latest(n)
  uses epochs-rise, own-metadata, roles, fetch-is-real, who-took-part, removed-stay-out

clause fetch-is-held "A follower keeps the records that it shared with the leader when it fetched."
  all f, x: vouches(f, x) and (f_life(f) >= since(f_epoch(f), f_from(f)) or not lost(f_from(f), x))
    => held(f_from(f), f_epoch(f), x)
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, held-is-log,
    fetch-is-real, truncation-spares-common, out-of-range-is-behind, who-took-part,
    removed-stay-out, response-is-committed

clause ack-is-real "A leader tracks the progress only of followers that have reached its epoch."
  all m, n: leads(m) and heard(m, n) => ack(m, n) <= leo(m) and epoch(n) >= epoch(m)
    and 0 <= ack_life(m, n) and ack_life(m, n) <= life(n)
  uses epochs-rise, own-metadata, roles, fetch-is-real

clause ack-is-held
  "A follower holds what it has acknowledged, unless a later power loss has destroyed it."
  all m, n, x: has_acked(m, n, x) and (ack_life(m, n) >= since(epoch(m), n) or not lost(n, x))
    => held(n, epoch(m), x)
  uses epochs-rise, own-metadata, roles, led-is-a-log, log-matching, no-epoch-no-log, leader-log,
    held-is-log, fetch-is-real, fetch-is-held, ack-is-real, truncation-spares-common,
    out-of-range-is-behind, who-took-part, removed-stay-out, fetch-start-is-committed,
    response-is-committed, outage-deposes, committed-survives

define rejects_before(m, n, first) =
  known_life(m, n) >= first and (heard(m, n) => ack_life(m, n) >= first)

clause old-lives-are-fenced "No fetch from before a candidate's last power loss counts."
  all m, n: leads(m) => known_life(m, n) >= 0
    and (candidate(epoch(m), n) => rejects_before(m, n, since(epoch(m), n)))
  uses epochs-rise, candidates-now, own-metadata, roles, begun-once, lives, joiner-is-known

clause response-is-real "A response comes from an epoch that has begun, and goes to a follower."
  all r: r_epoch(r) <= epoch(r_to(r)) and begun(r_epoch(r)) and (awaited(r) => follows(r_to(r)))
  uses epochs-rise, own-metadata, roles, fetch-is-real, own-connection

clause records-extend
  "Fetched records continue the follower's log, or begin at the leader's log start."
  all r: awaited(r) and r_kind(r) = 'good' => r_offset(r) = leo(r_to(r))
    and (prefix(log(r_to(r)), r_log(r)) or r_offset(r) = r_start(r))
  uses epochs-rise, own-metadata, roles, led-is-a-log, log-matching, no-epoch-no-log, leader-log,
    fetch-is-real, own-connection, response-is-real, who-took-part, removed-stay-out,
    deleted-is-committed, committed-survives

clause truncation-spares-common "A diverging epoch ends after every record that both logs have."
  all r, x: awaited(r) and r_kind(r) = 'diverging' and has(r_to(r), x) and led(r_epoch(r), x)
    => if is_emptied(r_to(r)) then latest(r_to(r)) != no_epoch
      else last(x) <= r_end_epoch(r) and length(x) <= r_end(r)
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, epoch-cache,
    leader-log, own-connection, response-is-real, who-took-part, removed-stay-out

clause out-of-range-is-behind "Only a log that ends below the leader's log start is out of range."
  all r: awaited(r) and r_kind(r) = 'out-of-range' => leo(r_to(r)) < r_start(r)
  uses epochs-rise, own-metadata, roles, no-epoch-no-log, epoch-cache, leader-log, own-connection,
    response-is-real, deleted-is-committed, committed-survives

# The ISR

define joining(p, n) = p_version(p) = newest and p_member(p, n) and not isr(newest, n)
define is_owed(x) = committed(now, x) or led(now, x) and last(x) < now

clause own-isr "A leader's ISR is that of its partition epoch."
  all m, n: leads(m) => own_isr(m, n) = isr(version(m), n) and (proposed(m, n) => pending(m))
  uses own-metadata, roles

clause maximal-isr-covers "A leader knows of every witness, from metadata or its pending proposal."
  all m, n: leads(m) and witness(epoch(m), n) => replica(version(m), n)
    and (remembered(version(m), n) or proposed(m, n) and not refused(version(m)))
  uses epochs-rise, candidates-now, own-metadata, roles, begun-once, own-isr, only-proposals-add,
    refusal-is-final, proposal-is-pending, who-took-part, removed-stay-out

clause only-proposals-add "Within an epoch, only its leader's proposals add a witness."
  all v, n: v <= newest and witness(epoch_of(v), n) and not (remembered(v, n) and replica(v, n))
    => begun(epoch_of(v)) and all m: leads(m) and epoch(m) = epoch_of(v) => v <= version(m)
  uses epochs-rise, candidates-now, own-metadata, roles, begun-once, proposal-is-real,
    proposal-is-pending

clause refusal-is-final "A proposal whose rejection is final cannot be accepted later."
  all v: refused(v) => v < newest

clause proposal-is-real
  "A proposal has a published partition epoch, and a leader epoch that has begun."
  all p: p_version(p) <= newest and p_epoch(p) = epoch_of(p_version(p)) and begun(p_epoch(p))
  uses own-metadata, roles

clause proposal-is-pending "While a proposal can be accepted, its leader counts its members."
  all p, m, n: leads(m) and epoch(m) = p_epoch(p) => p_version(p) <= version(m)
    and (p_version(p) = newest => pending(m) and (p_member(p, n) => proposed(m, n)))
  uses epochs-rise, one-leader, own-metadata, roles, begun-once, refusal-is-final, proposal-is-real

clause joiner-is-known "A leader that proposes a broker rejects that broker's older broker epochs."
  all p, n: joining(p, n) => 0 <= p_life(p, n) and p_life(p, n) <= life(n) and epoch(n) = now
    and all m: leads(m) and epoch(m) = now => rejects_before(m, n, p_life(p, n))
  uses epochs-rise, one-leader, own-metadata, roles, begun-once, ack-is-real, own-isr,
    proposal-is-real

clause joiner-is-complete
  "A proposed broker holds every record that the epoch began with or has committed."
  all p, n, x: joining(p, n) and p_life(p, n) >= since(now, n) and is_owed(x) => held(n, now, x)
  uses own-metadata, roles, begun-once, led-is-a-log, leader-log, held-is-log, ack-is-held,
    truncation-spares-common, out-of-range-is-behind, own-isr, proposal-is-real,
    proposal-is-pending, joiner-is-known, who-took-part, removed-stay-out, committed-below-hw,
    response-is-committed, committed-survives

clause unharmed-stays "A replica that no failure has hit is in every ISR and in every proposal."
  all n: unharmed(n) => up(n) and session(n) = 'active' and (all x: not lost(n, x))
    and (all v: v <= newest => isr(v, n)) and all p: p_member(p, n)
  uses outdated-is-harmed

# Reassignment

clause members-are-replicas "Every member of an ISR is a replica."
  all v, n: v <= newest and isr(v, n) => replica(v, n)

clause replicas-only-grow "No replica is removed within a leader epoch."
  all v, w, n: v <= w and w <= newest and epoch_of(v) = epoch_of(w) and replica(v, n)
    => replica(w, n)
  uses epochs-rise

clause who-took-part
  "Every broker that leads, fetches or is counted in an epoch is recorded as taking part in it."
  (all e, n: (witness(e, n) or elected(e, n) => took_part(e, n)) and (took_part(e, n) => e <= now))
    and (all f: took_part(f_epoch(f), f_from(f))) and (all r: took_part(r_epoch(r), r_to(r)))
    and (all m, n: leads(m) and heard(m, n) => took_part(epoch(m), n))
    and all p, n: joining(p, n) => took_part(now, n)
  uses candidates-now, own-metadata, roles, own-isr, proposal-is-real

clause removed-stay-out
  "A removed broker that may still delete its log has taken part in no epoch since its removal,
  unless it was added again and elected with an empty log."
  all v, e, n: version(n) <= v and v <= newest and not replica(v, n) and took_part(e, n)
    => e < epoch_of(v)
      or records_starts and log(n) = empty and epoch(n) = epoch_of(v) and epoch(n) < e
  uses epochs-rise, candidates-now, own-metadata, roles, replicas-only-grow, who-took-part,
    late-is-real

clause replicas-stay "Since the latest removal, no broker has stopped being a replica."
  dropped < now and (all n: remembered(newest, n) => replica(newest, n))
    and (all v, w, n: v <= w and w <= newest and dropped < epoch_of(v) and replica(v, n)
      => replica(w, n))
    and all v, e, n: dropped < e and took_part(e, n)
      and (v = newest or v <= newest and e < epoch_of(v)) => replica(v, n)
  uses epochs-rise, own-metadata, who-took-part

clause flushing-is-flushed "A broker that flushes every append has its whole log on disk."
  all n: flushed(n) <= leo(n) and (flushing(n) => up(n) and flushed(n) = leo(n))
  uses roles

clause keeper-stays "The ISR member that remained at the latest removal is still a replica."
  dropped <= epoch(keeper) and all v: version(keeper) <= v and v <= newest => replica(v, keeper)
  uses epochs-rise, own-metadata, replicas-stay

clause keeper-flushes
  "Until it leaves the epoch of the removal, the remaining member has on disk all that it holds."
  epoch(keeper) = dropped => candidate(dropped, keeper) and flushed(keeper) = leo(keeper)
    and (up(keeper) => flushing(keeper)) and must_flush(version(keeper), keeper)
    and (all v: v <= newest and epoch_of(v) = dropped => v <= version(keeper))
    and all x: held(keeper, dropped, x) => has(keeper, x)
  uses epochs-rise, candidates-now, own-metadata, roles, held-is-log, replicas-stay,
    flushing-is-flushed, keeper-stays, deleted-is-committed

# Commits

clause committed-was-led "An epoch commits a prefix of its leader's log."
  unclean_epoch <= now and all e, x, y: committed(e, y) => first_epoch <= e and unclean_epoch <= e
    and led(e, y) and (prefix(x, y) => committed(e, x))
  uses epochs-rise, own-metadata, roles, begun-once, log-matching, leader-log

clause committed-below-hw "The records that a leader has committed are below its HW."
  all m, x: leads(m) and committed(epoch(m), x) => length(x) <= hw(m)
  uses epochs-rise, one-leader, own-metadata, roles, begun-once, log-matching, committed-was-led

clause candidates-held "Every candidate of an epoch has held what that epoch has committed."
  all e, x, n: committed(e, x) and candidate(e, n) => held(n, e, x) and epoch(n) >= e
  uses epochs-rise, candidates-now, candidates-are-witnesses, no-elr-at-min-isr, own-metadata,
    roles, begun-once, lives, led-is-a-log, log-matching, held-is-log, ack-is-real, ack-is-held,
    old-lives-are-fenced, truncation-spares-common, out-of-range-is-behind, own-isr,
    maximal-isr-covers, joiner-is-known, joiner-is-complete, who-took-part, removed-stay-out,
    committed-was-led, response-is-committed

clause commit-has-version "Each commit of an epoch was made at one of its partition epochs."
  committed(E, X) or given_up(E, X) => some v: committed_at(v, X) and epoch_of(v) = E
  uses own-metadata, min-isr-held

clause min-isr-held
  "An ISR that commits a record has min ISR members, and each has held the record or has lost it."
  all v, x: committed_at(v, x) => v <= newest and led(epoch_of(v), x)
    and size(v) >= min_isr(v)
    and all n: isr(v, n) => took_part(epoch_of(v), n) and epoch(n) >= epoch_of(v)
      and (held(n, epoch_of(v), x) or lost(n, x))
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, leader-log,
    held-is-log, ack-is-real, ack-is-held, truncation-spares-common, out-of-range-is-behind,
    own-isr, members-are-replicas, who-took-part, removed-stay-out, committed-was-led,
    response-is-committed

clause hw-is-committed
  "Everything below a broker's HW is committed, or is older than an unclean election."
  all n: 0 <= hw(n) and hw(n) <= leo(n) and shown_below(log(n), hw(n), horizon(n))
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, leader-log,
    records-extend, who-took-part, replicas-stay, committed-was-led, deleted-is-committed,
    response-is-committed, checkpoint-is-committed, late-is-real, committed-is-valid,
    winner-has-committed

clause deleted-is-committed "Everything below a broker's log start is committed."
  all n: 0 <= log_start(n) and log_start(n) <= leo(n) and (up(n) => log_start(n) <= hw(n))
    and committed_below(log(n), log_start(n), horizon(n))
  uses epochs-rise, own-metadata, roles, records-extend, who-took-part, replicas-stay,
    hw-is-committed, response-is-committed, late-is-real, winner-has-committed

clause fetch-start-is-committed "Everything below the log start in a fetch is committed."
  all f: not closed(f_epoch(f)) => committed_below(f_log(f), f_start(f), f_epoch(f))
  uses own-metadata, fetch-is-real, deleted-is-committed

clause response-is-committed
  "Everything below the HW or the log start in a response is committed, or is older than an unclean
  election."
  all r: awaited(r) => led(r_epoch(r), r_log(r))
    and committed_below(r_log(r), r_start(r), r_epoch(r))
    and (r_kind(r) = 'good' => r_start(r) <= r_hw(r) and shown_below(r_log(r), r_hw(r), r_epoch(r)))
  uses epochs-rise, own-metadata, roles, begun-once, log-matching, leader-log, response-is-real,
    who-took-part, replicas-stay, committed-was-led, hw-is-committed, deleted-is-committed

clause unclean-has-all "After an unclean election, every log still starts at offset 0."
  unclean_epoch != no_epoch => (all n: log_start(n) = 0) and all r: r_start(r) = 0
  uses out-of-range-is-behind, response-is-real, hw-is-committed

clause checkpoint-is-committed
  "Everything below a broker's checkpoint is committed, or is older than an unclean election."
  all n: checkpoint(n) = length(saved(n)) and comparable(saved(n), log(n))
    and (up(n) => has(n, saved(n))) and shown_below(saved(n), checkpoint(n), horizon(n))
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, response-is-real,
    records-extend, who-took-part, replicas-stay, committed-was-led, hw-is-committed,
    response-is-committed, unclean-has-all, late-is-real, committed-survives, winner-has-committed,
    restart-passes-checkpoint

clause delayed-is-in-log "A produce is delayed only at a leader that has its record."
  all m, e, x: delayed(m, e, x) => leads(m) and has(m, x)
  uses roles

clause acknowledged-is-committed
  "A record that was acknowledged with acks=all is committed, or is older than an unclean election."
  all x: acknowledged(x) => was_ever_committed(x)
  uses roles, begun-once, log-matching, committed-was-led, hw-is-committed, delayed-is-in-log

# Recovery. A witness is a member of an epoch's last ISR, ELR or last known ELR. After a power loss
# it may lack a committed record, but its log does not diverge from that record.

clause fetch-agrees "A follower does not diverge from what it once had in common with the leader."
  all f, x: vouches(f, x) => agrees(f_from(f), f_epoch(f), x)
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, held-is-log,
    fetch-is-real, records-extend, response-is-committed

clause ack-agrees
  "A follower does not diverge from records that it acknowledged in any broker epoch."
  all m, n, x: has_acked(m, n, x) => agrees(n, epoch(m), x)
  uses epochs-rise, own-metadata, roles, led-is-a-log, log-matching, no-epoch-no-log, leader-log,
    held-is-log, fetch-is-real, ack-is-real, records-extend, fetch-start-is-committed,
    response-is-committed, fetch-agrees, outage-deposes, committed-survives

clause joiner-agrees "A proposed broker does not diverge from the records that it needed to join."
  all p, n, x: joining(p, n) and is_owed(x) => agrees(n, now, x)
  uses own-metadata, roles, begun-once, led-is-a-log, leader-log, held-is-log, records-extend,
    own-isr, proposal-is-real, proposal-is-pending, joiner-is-known, who-took-part,
    removed-stay-out, committed-was-led, committed-below-hw, response-is-committed, ack-agrees

clause witnesses-agree "No witness of an epoch diverges from what that epoch has committed."
  all e, x, n: committed(e, x) and witness(e, n) => agrees(n, e, x) and epoch(n) >= e
  uses epochs-rise, candidates-now, no-elr-at-min-isr, own-metadata, roles, begun-once,
    led-is-a-log, log-matching, held-is-log, ack-is-real, records-extend, own-isr,
    maximal-isr-covers, joiner-is-known, committed-was-led, response-is-committed, ack-agrees,
    joiner-agrees, committed-survives

clause outage-deposes "No broker leads in a closed epoch."
  all e: closed(e) => e <= now and all n: elected(e, n) => e < epoch(n)
  uses epochs-rise, one-leader, own-metadata, who-took-part, replicas-stay

# Epoch starts

clause starts-rise "Starts are recorded in the order of their epochs, and the kept ones rise."
  records_starts => has_start(last_started) and last_started <= now
    and first_epoch <= fork and fork <= oldest and oldest <= last_started
    and (unclean_epoch = no_epoch => fork = first_epoch)
    and (all e: has_start(e) => first_epoch <= e and e <= last_started)
    and all d, e: d <= e and e < last_started => 0 <= limit(d) and limit(d) <= limit(e)
  uses own-metadata, anew-is-unclean

clause anchor-is-committed
  "While some replica has had no failure, the starts cover every log with all committed records."
  records_starts => all n: unharmed(n) => unclean_epoch = no_epoch and was_committed(anchor, now)
    and (oldest = first_epoch or oldest <= last(anchor))
  uses epochs-rise, unharmed-stays, report-is-committed, anew-is-unclean

clause start-was-reported "An epoch gets a start only after its leader has learned of its election."
  records_starts => all e, n: has_start(e) and elected(e, n) => e <= epoch(n)
  uses epochs-rise, one-leader, own-metadata, starts-rise, report-is-real

clause report-is-real "A report describes the log of the elected broker, unless that has died."
  records_starts and end_reported => last_started < now
    and elected(now, last_leader) and epoch(last_leader) = now
    and led(last(report_log), report_log) and last(report_log) < now
    and prefix(report_shown, report_log)
    and (up(last_leader) => report_log = log(last_leader))
  uses epochs-rise, leader-has-session, leader-is-last, own-metadata, roles, begun-once,
    log-matching, epoch-cache, response-is-real, who-took-part, removed-stay-out, starts-rise,
    start-was-reported, line-is-led

clause report-is-committed "A reported log is committed up to its HW, and wholly if it is emptied."
  records_starts and end_reported => may_be_shown(report_shown, now)
    and if report_last = no_epoch then was_committed(report_log, now)
      else report_last = last(report_log)
  uses own-metadata, no-epoch-no-log, epoch-cache, hw-is-committed, deleted-is-committed

clause late-is-real "A dead broker's report describes its log, unless it has lost power since."
  records_starts =>
    all n: is_late(n) => not up(n) and prefix(log(n), late_log(n)) and prefix(saved(n), late_log(n))
    and (lossy(n) or log(n) = late_log(n)) and led(last(late_log(n)), late_log(n))
    and log_start(n) <= late_hw(n) and late_hw(n) <= length(late_log(n))
    and shown_below(late_log(n), late_hw(n), now)
  uses epochs-rise, own-metadata, roles, begun-once, log-matching, epoch-cache, hw-is-committed,
    deleted-is-committed, checkpoint-is-committed

clause waiting-has-line "A broker that waits to lead has the line of its epoch below the start."
  all n: is_waiting(n) and has_start(epoch(n)) => 0 <= start(epoch(n))
    and all x: line(epoch(n), x) = (has(n, x) and length(x) <= start(epoch(n)))
  uses epochs-rise, one-leader, own-metadata, roles, response-is-real, who-took-part,
    removed-stay-out, starts-rise, start-was-reported, report-is-real

clause line-is-led "An epoch begins only once it has a start, and its leader's log is its line."
  records_starts => all e: begun(e) and e != no_epoch =>
    has_start(e) and all x: line(e, x) = led(e, x)
  uses roles, starts-rise, report-is-real, waiting-has-line

clause line-is-a-log "The line of an epoch is a single log."
  records_starts => (all e: has_start(e) => line(e, empty)) and all e, x, y: line(e, y) =>
    has_start(e) and (prefix(x, y) => line(e, x)) and (line(e, x) => comparable(x, y))
  uses own-metadata, roles, leader-log, line-is-led

clause line-is-valid "Only the start of a later epoch can exclude a record in an epoch's line."
  records_starts => all d, e, x: line(e, x) and last(x) <= d and d < e =>
    length(x) <= limit(d) or e < last_started and limit(e) <= limit(d)
  uses led-is-a-log, log-matching, no-epoch-no-log, starts-rise, report-is-real,
    report-is-committed, line-is-led, line-is-a-log, committed-is-valid

clause deposed-is-past-limit "What a deposed leader appends lies beyond the start of a later epoch."
  records_starts =>
    all n: not is_outdated(epoch(n)) and epoch(n) < last_started and has_start(epoch(n)) =>
    (leads(n) or is_waiting(n) => limit(epoch(n)) <= leo(n))
    and (is_waiting(n) => limit(epoch(n)) <= start(epoch(n)))
  uses epochs-rise, own-metadata, roles, leader-log, response-is-real, who-took-part,
    removed-stay-out, starts-rise, start-was-reported, report-is-real, waiting-has-line,
    line-is-led, start-is-in-line, log-matching, report-is-committed

clause valid-is-in-line "The valid part of a log that is not outdated is in the latest line."
  records_starts =>
    all e, x: not is_outdated(e) and e < last_started and line(e, x) and length(x) <= limit(e)
    => line(last_started, x)
  uses roles, starts-rise, report-is-real, line-is-led, line-is-a-log, deposed-is-past-limit,
    start-is-in-line, log-matching, report-is-committed

clause nothing-returns "An older record that an epoch started without is in no later line."
  records_starts =>
    all d, e, x: line(e, x) and last(x) < d and d <= e and has_start(d) and fork <= d => line(d, x)
  uses starts-rise, report-is-real, line-is-a-log, start-is-in-line

clause truncated-is-off-line "A replica truncates only records that its epoch started without."
  records_starts => all e, x: truncated(e, x) => begun(e) and last(x) < e and not led(e, x)
  uses own-metadata, roles, led-is-a-log, log-matching, epoch-cache, response-is-real,
    records-extend, truncation-spares-common, out-of-range-is-behind, response-is-committed

clause none-passed-over "No election has given up a record that a replica had."
  records_starts => all e, x, n: not passed_over(e, x, n)
  uses late-is-real, winner-has-committed

# What replicas check

clause deletion-is-allowed "No log starts above the offset that the controller has allowed."
  records_starts => 0 <= deletable and (all n: log_start(n) <= deletable)
    and all r: r_start(r) <= deletable

clause deletion-stays "Deleted records are never given up, as a replica's log starts after them."
  records_starts => deletable = length(deleted) and was_committed(deleted, deleted_in)
    and (dropped < deleted_in => took_part(deleted_in, deleter) and deleted_in <= epoch(deleter)
      and has(deleter, deleted) and deletable <= log_start(deleter))
  uses epochs-rise, own-metadata, roles, led-is-a-log, response-is-real, truncation-spares-common,
    out-of-range-is-behind, who-took-part, removed-stay-out, replicas-stay, hw-is-committed,
    response-is-committed, late-is-real, waiting-has-line, committed-survives, committed-is-valid,
    winner-has-committed

define is_undisturbed = records_starts and unclean_epoch = no_epoch

clause first-record-stays "Once records are reported, the first of them is not given up."
  is_undisturbed and (had_records or records_reported)
    => some e, x: committed(e, x) and length(x) = 1
  uses hw-is-committed, line-is-a-log, committed-is-valid, winner-is-in-line

# These clauses relate an epoch to later epochs. A deposed leader may still commit, so they cover
# every record X that is committed in an epoch E, or may still be committed there.

# Broker n has lost power, or has record X, or is needed to commit X.
define carries(n) = lossy(n) or if epoch(n) > E then has(n, X) else candidate(E, n)

clause keeper-has-flushed
  "If an epoch may commit a record, and replicas were removed since, a remaining replica has the
  record on disk or can block its commit."
  may_commit and E <= dropped and E < epoch(keeper) =>
    has(keeper, X) and length(X) <= durable(keeper)
  uses epochs-rise, own-metadata, roles, led-is-a-log, log-matching, held-is-log, response-is-real,
    truncation-spares-common, out-of-range-is-behind, replicas-stay, flushing-is-flushed,
    keeper-stays, keeper-flushes, response-is-committed, outage-deposes, waiting-has-line,
    later-candidates-carry, later-lines-carry, later-leaders-began-with

clause holders-keep
  "If an epoch may commit a record, a replica that left the epoch with the record still has it,
  unless it has lost it in a power loss."
  may_commit and dropped < E => all n: took_part(E, n) and E < epoch(n) and held(n, E, X)
    => has(n, X) or lost(n, X)
  uses epochs-rise, own-metadata, roles, led-is-a-log, log-matching, held-is-log, response-is-real,
    truncation-spares-common, out-of-range-is-behind, who-took-part, removed-stay-out,
    replicas-stay, response-is-committed, outage-deposes, waiting-has-line, later-lines-carry,
    later-leaders-began-with

clause given-up-is-lost
  "A record is given up only if each member of the ISR that committed it has lost it."
  given_up(E, X) => closed(E)
    and all v, n: committed_at(v, X) and epoch_of(v) = E and isr(v, n) => lost(n, X)
  uses own-metadata, roles, begun-once, log-matching, held-is-log, replicas-stay, committed-was-led,
    candidates-held, min-isr-held, witnesses-agree, outage-deposes, late-is-real, line-is-led,
    holders-keep, winner-has-committed

clause later-candidates-carry
  "If an epoch may commit a record, each member of a later ISR or ELR has the record or can block
  its commit."
  may_commit and E < now => all n: listed(newest, n) => carries(n)
  uses epochs-rise, candidates-now, own-metadata, roles, begun-once, lives, led-is-a-log,
    log-matching, held-is-log, truncation-spares-common, out-of-range-is-behind, proposal-is-real,
    joiner-is-known, joiner-is-complete, who-took-part, removed-stay-out, replicas-stay,
    committed-was-led, response-is-committed, outage-deposes, late-is-real, waiting-has-line,
    later-lines-carry, later-leaders-began-with, later-witnesses-agree, winner-has-flushed,
    winner-has-committed

clause later-elected-carry
  "If an epoch may commit a record, a later leader that has not yet learned of its election has the
  record or can block its commit."
  may_commit => all e, n: E < e and elected(e, n) and epoch(n) < e => carries(n)
  uses epochs-rise, candidates-now, own-metadata, roles, begun-once, lives, led-is-a-log,
    log-matching, held-is-log, truncation-spares-common, out-of-range-is-behind, proposal-is-real,
    joiner-is-known, joiner-is-complete, who-took-part, removed-stay-out, replicas-stay,
    committed-was-led, response-is-committed, outage-deposes, late-is-real, waiting-has-line,
    later-candidates-carry, later-lines-carry, later-leaders-began-with, later-witnesses-agree,
    winner-has-flushed, winner-has-committed

clause later-reports-carry
  "If an epoch may commit a record, a broker that is elected later reports a log with that record."
  records_starts and may_commit and E < now and end_reported => prefix(X, report_log)
  uses epochs-rise, own-metadata, roles, held-is-log, outage-deposes, later-elected-carry

clause later-lines-carry
  "If an epoch may commit a record, the record is below the start of every later epoch."
  records_starts and may_commit => all e: E < e and has_start(e) => line(e, X) and last(X) < e
  uses epochs-rise, own-metadata, roles, led-is-a-log, log-matching, outage-deposes, starts-rise,
    report-is-real, start-keeps-committed

clause later-leaders-began-with
  "If an epoch may commit a record, every later epoch began with that record."
  may_commit => all e: E < e and begun(e) => led(e, X) and last(X) < e
  uses epochs-rise, own-metadata, roles, begun-once, led-is-a-log, log-matching, epoch-cache,
    held-is-log, outage-deposes, waiting-has-line, later-elected-carry, later-lines-carry

clause later-witnesses-agree
  "If an epoch may commit a record, a later witness or last leader either does not diverge from the
  record or can block its commit."
  may_commit and E < now => all n: remembered(newest, n) or n = last_leader =>
    if epoch(n) > E then comparable(X, log(n)) else witness(E, n)
  uses epochs-rise, leader-is-last, candidates-now, own-metadata, roles, begun-once, led-is-a-log,
    log-matching, leader-log, held-is-log, records-extend, only-proposals-add, proposal-is-real,
    joiner-is-known, committed-was-led, response-is-committed, joiner-agrees, outage-deposes,
    late-is-real, later-leaders-began-with, winner-has-flushed, winner-has-committed

# The theorems, which hold for every epoch E and record X. They follow from the invariant, so a
# clause may use a theorem about the state before a step. An unclean election ends every commit so
# far. A record that its leader keeps is committed again when the HW next advances.

theorem committed-survives
  "Every leader of a later epoch has a committed record, unless it has deleted it."
  committed(E, X) => (all e: E <= e and begun(e) => led(e, X))
    and all m: leads(m) and E <= epoch(m) => has(m, X)
  uses roles, log-matching, leader-log, committed-was-led, candidates-held, witnesses-agree,
    line-is-led, later-leaders-began-with

theorem failures-tolerated
  "A record is committed by an ISR of at least min ISR brokers. Until every one of them has lost it
  in a power loss, some replica has the record, and it is not given up. The other theorems hold for
  every record that is not given up, even if others are."
  committed(E, X) or given_up(E, X) => (some v: committed_at(v, X) and epoch_of(v) = E)
    and all v: committed_at(v, X) and epoch_of(v) = E => size(v) >= min_isr(v)
      and all n: isr(v, n) and not lost(n, X)
        => committed(E, X) and some m: replica(newest, m) and has(m, X)
  uses own-metadata, log-matching, held-is-log, replicas-stay, keeper-stays, keeper-flushes,
    committed-was-led, candidates-held, commit-has-version, min-isr-held, witnesses-agree,
    line-is-led, keeper-has-flushed, holders-keep, given-up-is-lost

theorem candidates-complete
  "Every member of the ISR and ELR has every committed record, unless it has deleted the record or
  has lost power since it last registered."
  committed(E, X) => all n: listed(newest, n) and not lossy(n) => has(n, X)
  uses candidates-now, own-metadata, begun-once, log-matching, held-is-log, committed-was-led,
    candidates-held, witnesses-agree, line-is-led, later-candidates-carry

theorem removal-keeps-a-copy
  "If a reassignment removes replicas, a remaining replica has on disk every record that is
  committed in that leader epoch or an earlier one."
  committed(E, X) and E <= dropped =>
    replica(newest, keeper) and has(keeper, X) and length(X) <= durable(keeper)
  uses own-metadata, log-matching, keeper-stays, keeper-flushes, committed-was-led, candidates-held,
    witnesses-agree, line-is-led, keeper-has-flushed

theorem one-unharmed-suffices
  "A replica that never stops, loses its session, lags or is reassigned away stays an active ISR
  member, and has every committed record. No record is then given up, and no unclean election is
  needed."
  all n: unharmed(n) => isr(newest, n) and session(n) = 'active'
    and not given_up(E, X) and (committed(E, X) => has(n, X))
  uses roles, unharmed-stays, commit-has-version, min-isr-held, given-up-is-lost,
    candidates-complete

theorem commits-agree "No two different records are committed at one offset."
  committed(E, X) => all e, y: E <= e and committed(e, y) => comparable(X, y)
  uses led-is-a-log, log-matching, committed-was-led, candidates-held, witnesses-agree,
    later-leaders-began-with, committed-survives

theorem only-commits-are-shown
  "A record that is acknowledged with acks=all, readable or deleted has been committed, unless it
  is from an epoch before an unclean election."
  (acknowledged(X) => was_ever_committed(X))
    and all n: has(n, X) and length(X) <= max(log_start(n), rule readable(hw: hw(n), leo: leo(n)))
      => may_be_shown(X, now)
  uses own-metadata, hw-is-committed, deleted-is-committed, acknowledged-is-committed

theorem bases-agree
  "Once every replica knows that there is no leader, neither the last leader nor a member of the
  last known ELR diverges from a committed record."
  committed(E, X) => all n: may_be_base(n) and epoch(n) = now and not elected(now, last_leader)
    => comparable(X, log(n))
  uses leader-is-last, begun-once, log-matching, committed-was-led, candidates-held,
    witnesses-agree, line-is-led, later-witnesses-agree

theorem best-log-is-complete
  "Without epoch starts, an election by logs keeps every committed record that some replica has at
  that moment."
  committed(E, X) and all_have_reported => all m, n_base, n:
    wins(m, n_base) and hides_nothing(m, n_base) and replica(newest, n) and has(n, X) => has(m, X)
  uses led-is-a-log, log-matching, epoch-cache, deleted-is-committed, commits-agree, bases-agree

theorem committed-is-valid
  "With epoch starts, every later epoch starts after a committed record."
  records_starts and committed(E, X) => line(last_started, X)
    and (all e: E <= e and has_start(e) => line(e, X)) and (end_reported => prefix(X, report_log))
  uses log-matching, committed-was-led, candidates-held, witnesses-agree, starts-rise,
    report-is-real, line-is-led, later-reports-carry, later-lines-carry

theorem one-copy-suffices
  "With epoch starts, a committed record that still has a copy is never given up. No election passes
  over it, and no replica truncates it, before or after the commit. The exception is a truncation in
  an epoch before a leader brought records back, which takes an unclean or forced election."
  records_starts => (all n: not passed_over(E, X, n))
    and (committed(E, X) => all e: truncated(e, X) => e < fork and unclean_epoch != no_epoch)
  uses starts-rise, log-matching, committed-was-led, line-is-led, nothing-returns, truncated-is-off-line,
    none-passed-over, committed-survives

theorem no-false-alarm
  "With epoch starts, no objection deposes a leader, unless there was an unclean or forced election."
  is_undisturbed => (all r: r_start(r) <= deletable)
    and (all n: had_records and elected(now, n) and up(n) => leo(n) > 0)
    and all r, x: awaited(r) and is_below_hw(r_to(r), x) => led(r_epoch(r), x)
  uses leader-is-last, roles, led-is-a-log, response-is-real, hw-is-committed,
    response-is-committed, deletion-is-allowed, first-record-stays, committed-survives,
    candidates-complete
