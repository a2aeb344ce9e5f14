import static io.microraft.MembershipChangeMode.*;

import io.microraft.*;
import io.microraft.executor.RaftNodeExecutor;
import io.microraft.impl.RaftNodeImpl;
import io.microraft.model.impl.log.DefaultSnapshotEntryOrBuilder;
import io.microraft.model.log.*;
import io.microraft.model.message.RaftMessage;
import io.microraft.model.persistence.*;
import io.microraft.persistence.*;
import io.microraft.statemachine.StateMachine;
import io.microraft.transport.Transport;
import java.time.*;
import java.util.*;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** MicroRaft behind the pipe of {@code conform search}. Its arguments turn features on. */
final class Adapter implements Pipe.Broker, RaftNodeExecutor, Transport, StateMachine {
  static final long TICK_MILLIS = 1000, TIMEOUT_SECS = 2;
  static final Pipe.Codec CODEC =
      new Pipe.Codec(
          "io.microraft.model.impl.message.Default*OrBuilder",
          "io.microraft.model.impl.log.Default*OrBuilder",
          "io.microraft.model.impl.groupop.Default*OrBuilder",
          "Adapter$*");
  static List<String> features;

  record Peer(Integer id) implements RaftEndpoint {
    public Object getId() {
      return id;
    }
  }

  record Timer(long dueTimestamp, Runnable task) {}

  final Peer me;
  final List<RaftEndpoint> brokers;
  final Disk disk = new Disk();
  final List<Timer> timers = new ArrayList<>();
  final Queue<Runnable> submitted = new ArrayDeque<>();
  final List<Object> records = new ArrayList<>();
  long nowTimestamp = 1_000_000;
  RaftNodeImpl node;

  static void main(String[] arguments) throws Exception {
    features = List.of(arguments);
    var actions = new Pipe.Json();
    if (has("compact")) actions.with("compact", Map.of("max", 3));
    if (has("transfer")) actions.with("transfer", Map.of("max", 3, "peer", true));
    if (has("remove")) actions.with("remove", Map.of("max", 2, "peer", true));
    if (has("add")) actions.with("add", Map.of("max", 1));
    if (has("promote")) actions.with("promote", Map.of("max", 2));
    var greeting = new Pipe.Json().with("controller", false).with("timers", List.of("tick"));
    greeting.with("actions", actions).with("reads", has("reads"));
    greeting.with("reordering", has("reorder")).with("duplicates", has("duplicates"));
    if (has("slow")) greeting.with("work", List.of("flush"));
    if (has("crashes")) greeting.with("writes", 4);
    if (!has("down")) greeting.with("tolerates", 0);
    var stalls = List.of("acknowledges-again", "outlives-a-minority", "catches-up", "serves-again");
    if (features.contains("may-stall")) greeting.with("accept", stalls);
    if (has("asserts")) Pipe.dieOfLoggedErrors();
    Pipe.serve(greeting, Adapter::new);
  }

  static boolean has(String feature) {
    return features.contains(feature) || features.contains("all");
  }

  Adapter(int id, List<Integer> ids) {
    me = new Peer(id);
    brokers = ids.stream().<RaftEndpoint>map(Peer::new).toList();
  }

  public void take(Pipe.Json input) {
    switch (input.<String>get("kind")) {
      case "start", "restart" -> start();
      case "timer" -> tick();
      case "message" -> node.handle(CODEC.decode(input.get("body"), RaftMessage.class));
      case "produce" -> {
        int record = input.get("record");
        node.replicate(record).thenAccept(done -> Pipe.ack(record, done.getCommitIndex() - 1));
      }
      case "read" -> {
        int read = input.get("read");
        node.query("read " + read, QueryPolicy.LINEARIZABLE, Optional.empty(), Optional.empty())
            .thenAccept(done -> Pipe.served(read, done.getCommitIndex()));
      }
      case "action" -> act(input.get("name"), new Peer(input.get("peer")));
      case "work" -> submitted.remove().run();
      default -> {}
    }
    while (!has("slow") && !submitted.isEmpty()) submitted.remove().run();
  }

  void start() {
    List.of(timers, submitted, records, disk.unflushed).forEach(Collection::clear);
    var config =
        RaftConfig.newBuilder()
            .setLeaderHeartbeatPeriodSecs(1)
            .setLeaderHeartbeatTimeoutSecs(TIMEOUT_SECS)
            .setRaftNodeReportPublishPeriodSecs(1)
            .setAppendEntriesRequestBatchSize(has("batches") ? 1 : 10)
            .setMaxPendingLogEntryCount(features.contains("one-pending") ? 1 : 20)
            // A tenth of this count stays in the log behind a snapshot.
            .setCommitCountToTakeSnapshot(has("snapshots") ? 3 : has("compact") ? 19 : 60);
    InstantSource clock = () -> Instant.ofEpochMilli(nowTimestamp);
    var builder = RaftNode.newBuilder().setGroupId("g").setConfig(config.build()).setStore(disk);
    builder.setExecutor(this).setTransport(this).setStateMachine(this);
    builder.setClock(clock.withZone(ZoneOffset.UTC)).setRandom(Random.from(() -> 0));
    if (disk.term != null) {
      builder.setRestoredState(disk.restore());
    } else {
      // Of three or more brokers, the last can begin as a spare or as a learner.
      var others = brokers.subList(0, Math.max(2, brokers.size() - 1));
      var voters = has("add") || has("learner") ? others : brokers;
      builder.setLocalEndpoint(me).setInitialGroupMembers(has("add") ? others : brokers, voters);
    }
    node = (RaftNodeImpl) builder.build();
    node.start();
  }

  void tick() {
    long end = nowTimestamp + TICK_MILLIS;
    while (!timers.isEmpty() && timers.getFirst().dueTimestamp <= end) {
      nowTimestamp = timers.getFirst().dueTimestamp;
      timers.removeFirst().task.run();
    }
    nowTimestamp = end;
  }

  void act(String action, Peer peer) {
    var last = brokers.getLast();
    long version = node.getCommittedMembers().getLogIndex();
    switch (action) {
      case "compact" -> node.takeSnapshot();
      case "transfer" -> node.transferLeadership(peer);
      case "remove" -> node.changeMembership(peer, REMOVE_MEMBER, version);
      case "add" -> {
        var mode = has("learner") ? ADD_LEARNER : ADD_OR_PROMOTE_TO_FOLLOWER;
        if (brokers.size() > 2) node.changeMembership(last, mode, version);
      }
      default -> {
        boolean isMember = node.getCommittedMembers().isKnownMember(last);
        if (isMember) node.changeMembership(last, ADD_OR_PROMOTE_TO_FOLLOWER, version);
      }
    }
  }

  public Pipe.Json show() {
    var state = node.state();
    var log = new ArrayList<Object>();
    var epochs = new ArrayList<Integer>();
    long start = state.log().snapshotIndex();
    for (long index = start + 1; index <= state.log().lastLogOrSnapshotIndex(); index++) {
      var entry = state.log().getLogEntry(index);
      log.add(entry.getOperation() instanceof Integer record ? record : 0);
      epochs.add(entry.getTerm());
    }
    var voters = state.votingMembers().stream().map(RaftEndpoint::getId).toList();
    var members = state.members().stream().map(RaftEndpoint::getId);
    String role = state.preCandidateState() != null ? "PRE_CANDIDATE" : state.role().name();
    if (node.getStatus() == RaftNodeStatus.TERMINATED) role = "TERMINATED";
    var view = new Pipe.Json().with("log", log).with("epochs", epochs).with("log_start", start);
    return view.with("hw", state.commitIndex())
        .with("leads", role.equals("LEADER") ? state.term() : null)
        .with("applied", new Pipe.Json().with("end", state.lastApplied()).with("state", records))
        .with("voters", voters)
        .with("learners", members.filter(id -> !voters.contains(id)).toList())
        .with("pending", submitted.isEmpty() ? List.of() : List.of("flush"))
        .with("facts", new Pipe.Json().with("term", state.term()).with("role", role))
        .with("digest", Pipe.digest(this, this::whatCounts));
  }

  /** Constants and statistics do not count. Of a timestamp, its age does, up to the timeout. */
  Object whatCounts(String field, Object value) {
    return switch (field) {
      case "config", "brokers", "initialGroupMembers" -> null;
      case "takeSnapshotCount", "installSnapshotCount", "terminalReport" -> null;
      case "nowTimestamp", "dueTimestamp", "responseTimestamp", "lastLeaderHeartbeatTimestamp" ->
          Math.min(nowTimestamp - (long) value, TIMEOUT_SECS * 1000);
      default -> value;
    };
  }

  public void execute(Runnable task) {
    task.run();
  }

  public void submit(Runnable task) {
    submitted.add(task);
  }

  public void schedule(Runnable task, long delay, TimeUnit unit) {
    timers.add(new Timer(nowTimestamp + unit.toMillis(delay), task));
    timers.sort(Comparator.comparingLong(Timer::dueTimestamp));
  }

  public void send(RaftEndpoint target, RaftMessage message) {
    Pipe.send((int) target.getId(), CODEC.encode(message));
  }

  public boolean isReachable(RaftEndpoint endpoint) {
    return true;
  }

  public Object getNewTermOperation() {
    return 0;
  }

  public Object runOperation(long index, Object operation) {
    return operation instanceof Integer record && record != 0 && records.add(record);
  }

  public void takeSnapshot(long index, Consumer<Object> chunks) {
    chunks.accept(List.copyOf(records.subList(0, records.size() / 2)));
    chunks.accept(List.copyOf(records.subList(records.size() / 2, records.size())));
  }

  public void installSnapshot(long index, List<Object> chunks) {
    records.clear();
    chunks.forEach(chunk -> records.addAll((List<?>) chunk));
  }

  /** Writes reach the disk in their order when they are flushed, and a restart loses the rest. */
  static final class Disk implements RaftStore {
    final Queue<Runnable> unflushed = new ArrayDeque<>();
    final TreeMap<Long, LogEntry> log = new TreeMap<>();
    final TreeMap<Long, TreeMap<Integer, SnapshotChunk>> snapshots = new TreeMap<>();
    RaftEndpointPersistentState endpoint;
    RaftGroupMembersView members;
    RaftTermPersistentState term;

    public void persistAndFlushLocalEndpoint(RaftEndpointPersistentState state) {
      Pipe.write(() -> endpoint = state);
    }

    public void persistAndFlushInitialGroupMembers(RaftGroupMembersView view) {
      Pipe.write(() -> members = view);
    }

    public void persistAndFlushTerm(RaftTermPersistentState state) {
      Pipe.write(() -> term = state);
    }

    public void persistLogEntries(List<LogEntry> entries) {
      entries.forEach(entry -> unflushed.add(() -> log.put(entry.getIndex(), entry)));
    }

    public void persistSnapshotChunk(SnapshotChunk chunk) {
      var chunks = snapshots.computeIfAbsent(chunk.getIndex(), _ -> new TreeMap<>());
      unflushed.add(() -> chunks.put(chunk.getSnapshotChunkIndex(), chunk));
    }

    public void truncateLogEntriesFrom(long index) {
      unflushed.add(() -> log.tailMap(index, true).clear());
    }

    public void truncateLogEntriesUntil(long index) {
      unflushed.add(() -> log.headMap(index, true).clear());
    }

    public void deleteSnapshotChunks(long index, int count) {
      unflushed.add(() -> snapshots.get(index).clear());
    }

    public void flush() {
      while (!unflushed.isEmpty()) Pipe.write(unflushed.remove());
    }

    RestoredRaftState restore() {
      snapshots.values().removeIf(chunks -> chunks.size() < 2);
      SnapshotEntry snapshot = null;
      if (!snapshots.isEmpty()) {
        var chunks = List.copyOf(snapshots.lastEntry().getValue().values());
        var first = chunks.getFirst();
        var builder = new DefaultSnapshotEntryOrBuilder().setSnapshotChunks(chunks);
        builder.setIndex(first.getIndex()).setTerm(first.getTerm());
        snapshot = builder.setGroupMembersView(first.getGroupMembersView()).build();
      }
      return new RestoredRaftState(endpoint, members, term, snapshot, List.copyOf(log.values()));
    }
  }
}
