# The constants, variables and assumptions of the specification. docs/contributing/notation.md
# explains the notation.
#
# Nothing is bounded. A log is any finite sequence of records, so logs form a tree under `prefix`,
# and "the record x" means the log that ends with it. A version is a partition epoch, and a life is
# a broker epoch. The first letter of a variable gives its sort:
#
#   m n  Node     x y z  Log      d e  Epoch     v w  Version
#   f    Fetch    r      Response p    Proposal

fixed no_epoch: Epoch
fixed first_epoch: Epoch
fixed first_version: Version
fixed empty: Log
fixed prefix(Log, Log): Bool
fixed length(Log): Int
# The leader epoch of the last record.
fixed last(Log): Epoch

fixed first_leader: Node
fixed first_replica(Node): Bool
fixed first_life(Node): Int
fixed first_size: Int
fixed first_min: Int

# Rules EP1 to EP6 and W1 to W7 are in force. The proof holds for either value: true is what
# `klog serve` runs, and false is the plain ISR protocol.
fixed records_starts: Bool

define comparable(x, y) = prefix(x, y) or prefix(y, x)

axiom all d, e: number(d) = number(e) => d = e
axiom all v, w: number(v) = number(w) => v = w
axiom number(no_epoch) = 0 - 1 and number(first_epoch) = 0 and all e: no_epoch <= e
axiom number(first_version) = 0 and all v: first_version <= v
axiom length(empty) = 0 and last(empty) = no_epoch
axiom all x: prefix(x, x) and prefix(empty, x)
axiom all x, y: prefix(x, y) and x != y => length(x) < length(y)
axiom all x, y, z: prefix(x, y) and prefix(y, z) => prefix(x, z)
axiom all x, y, z: prefix(x, z) and prefix(y, z) => comparable(x, y)
axiom first_replica(first_leader) and all n: first_life(n) >= 0

# The controller, with every metadata record that it has published.
state newest = first_version
state epoch_of(v) = first_epoch
state replica(v, n) = first_replica(n)
state isr(v, n) = first_replica(n)
state elr(v, n) = false
state last_known_elr(v, n) = false
# The size of the ISR. The proof never counts brokers, so this may be any number.
state size(v) = first_size
state min_isr(v) = first_min
state elected(e, n) = e = first_epoch and n = first_leader
# The current leader, or the last one if the partition has none.
state last_leader = first_leader
# The reassignment only waits for the remaining ISR members to flush, and n is one of them.
state must_flush(v, n) = false
state life(n) = first_life(n)
state session(n) = 'active'
# The latest epoch that began with an unclean election. Commits of earlier epochs do not count.
state unclean_epoch = no_epoch
# The recorded start of epoch e, and the latest epoch that has one.
state has_start(e) = e = first_epoch
state start(e) = 0
state last_started = first_epoch
# The smallest start that the controller keeps of an epoch after e, if e is before `last_started`.
state limit(e) = 0
# The starts cover a log whose last epoch is `chosen`, or at least `oldest`. Any other is *outdated*.
state oldest = first_epoch
state chosen = no_epoch
# The newest record that an elected broker has reported below its HW. The controller reads only its
# epoch.
state anchor = empty
# The offset below which records may be deleted.
state deletable = 0
state had_records = false

# The state of a broker. After a restart, `version` and `epoch` are lower bounds for the metadata
# that the broker applies next.
state up(n) = true
state leads(n) = n = first_leader
state follows(n) = n != first_leader
state version(n) = first_version
state epoch(n) = first_epoch
# A broker's records below its log start are unobservable. The proof treats them as equal to the
# committed records at those offsets.
state log(n) = empty
state log_start(n) = 0
# The last entry of the epoch cache. The other entries follow from the log.
state latest(n) = if n = first_leader then first_epoch else no_epoch
state hw(n) = 0
state checkpoint(n) = 0
# The offset below which the log is on disk.
state flushed(n) = 0
# Broker n flushes every append.
state flushing(n) = false
# Broker n has lost power, and has not registered since.
state lossy(n) = false

# The state of a leader m, including what it knows about each broker n.
state epoch_start(m) = 0
state own_isr(m, n) = m = first_leader and first_replica(n)
state pending(m) = false
state proposed(m, n) = false
state heard(m, n) = false
state ack(m, n) = 0
# The broker epoch in the last fetch of n that counted as progress, or negative if there was none.
state ack_life(m, n) = 0 - 1
# The last fetch of n had a log start offset that allows n to join the ISR.
state at_start(m, n) = false
state known_life(m, n) = 0
state delayed(m, e, x) = false

# The network. A quantifier over messages ranges over those in flight.
state fetch(f) = false
field f_from(Fetch): Node
field f_epoch(Fetch): Epoch
# The follower's log. A leader reads only its length, which is the fetch offset.
field f_log(Fetch): Log
field f_last(Fetch): Epoch
field f_life(Fetch): Int
field f_start(Fetch): Int
# A response travels on the connection of its request. It can reach the sender of fetch f only while
# f is outstanding.
state outstanding(f) = false

state response(r) = false
field r_to(Response): Node
field r_epoch(Response): Epoch
field r_offset(Response): Int
field r_kind(Response): Int
field r_end_epoch(Response): Int
field r_end(Response): Int
field r_hw(Response): Int
# The leader's log. A diverging or out-of-range response has only the part below the log start.
field r_log(Response): Log
field r_start(Response): Int

state proposal(p) = false
field p_epoch(Proposal): Epoch
field p_version(Proposal): Version
field p_member(Proposal, Node): Bool
# A member's broker epoch. It is negative if the proposal has none.
field p_life(Proposal, Node): Int

# The reports to the controller that are in flight. They may arrive after their sender has died. The
# controller ignores a report of an earlier leader epoch, so only those of the current one are kept.
state records_reported = false
state end_reported = false
# The elected broker's log, its last epoch, and its part below the HW. The controller reads only the
# lengths of these logs.
state report_log = empty
state report_last = no_epoch
state report_shown = empty
# Broker n has reported this log and HW for an election, and has died since.
state is_late(n) = false
state late_log(n) = empty
state late_hw(n) = 0

# A proposal at this version got an error that its leader treats as final.
state refused(v) = false

# History variables, which no step may depend on.
# Epoch e has committed record x. If an election by logs finds no copy of x, the record is given up
# instead, and only the theorem `failures-tolerated` says anything more about it.
ghost committed(e, x) = false
ghost given_up(e, x) = false
# A leader has committed x while its ISR was that of version v.
ghost committed_at(v, x) = false
# Broker n has lost record x in a power loss.
ghost lost(n, x) = false
# Replica n has never stopped, lost its session, been dropped for lag, or been reassigned away.
ghost unharmed(n) = first_replica(n)
ghost acknowledged(x) = false
ghost begun(e) = e <= first_epoch
# The leader of epoch e has had record x.
ghost led(e, x) = e <= first_epoch and x = empty
# Broker n has record x, or had it when n left epoch e or lost power.
ghost held(n, e, x) = x = empty
# Broker n was in the last ISR or ELR of epoch e.
ghost candidate(e, n) = e = first_epoch and first_replica(n)
# Broker n was in the last ISR, ELR or last known ELR of epoch e.
ghost witness(e, n) = e = first_epoch and first_replica(n)
# Broker n has fetched in epoch e, or has been in the ISR, ELR or last known ELR of that epoch.
ghost took_part(e, n) = e = first_epoch and first_replica(n)
# The first broker epoch of n after its latest power loss in epoch e.
ghost since(e, n) = 0
# The records that were below the HW checkpoint when it was written.
ghost saved(n) = empty
# Epoch e can commit nothing more: it has no leader, or its leader has reported a later epoch.
ghost closed(e) = false
# The latest epoch that ended with the removal of replicas, and one ISR member that remained.
ghost dropped = no_epoch
ghost keeper = first_leader
# The *line* of epoch e: the records below its recorded start, and those that its leader appended.
ghost line(e, x) = e = first_epoch and x = empty
# The latest epoch that started with a record outside the previous line, after an unclean election.
ghost fork = first_epoch
# A replica has truncated record x in epoch e. This is tracked only with epoch starts.
ghost truncated(e, x) = false
# An election has given up the commit of x in epoch e, although replica n had the record.
ghost passed_over(e, x, n) = false
# The records below `deletable`, and the leader that deleted them, with its epoch.
ghost deleted = empty
ghost deleter = first_leader
ghost deleted_in = no_epoch

define now = epoch_of(newest)
define leo(n) = length(log(n))
define has(n, x) = prefix(x, log(n))
define is_emptied(n) = log_start(n) = leo(n)
define is_below_hw(n, x) = has(n, x) and length(x) = max(0, min(hw(n), leo(n)))
# Broker n is elected, and waits for the start of its epoch. It neither leads nor fetches.
define is_waiting(n) = records_starts and follows(n) and elected(epoch(n), n)
define durable(n) = max(flushed(n), log_start(n))
define listed(v, n) = isr(v, n) or elr(v, n)
define remembered(v, n) = listed(v, n) or last_known_elr(v, n)

define agrees(n, e, x) = all y: held(n, e, y) => comparable(x, y)

# Record X is committed in epoch E, or may still be committed there.
define may_commit = E != no_epoch and unclean_epoch <= E and (closed(E) => committed(E, X))
  and (records_starts => if has_start(E) then line(E, X) or last(X) = E else now <= E)
  and all n: epoch(n) > E =>
    (candidate(E, n) => held(n, E, X)) and (witness(E, n) => agrees(n, E, X))

assumption unclean-keeps-all
  "If a partition has an unclean or forced election, none of its records is deleted, not even by
  retention, and the winner has learned that it is a replica."
assumption elr-is-on
  "The ELR is on, so a broker that has lost power does not stay in the ISR as its last member."
assumption honest-disks
  "A power loss destroys only an unflushed suffix of a log, and the broker does not then claim a
  clean shutdown when it registers."
assumption broker-epochs "Every fetch of a follower carries its broker epoch (KIP-903)."
assumption true-retries
  "A leader treats a batch as a retry only if the batch is in its log or is committed."
assumption one-metadata-log
  "The metadata log loses no committed record, and brokers apply it in order."
assumption no-compaction "Records are deleted only from the start of a log, and not by compaction."
