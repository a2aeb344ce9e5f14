package klog.lose;

import java.util.List;

/**
 * Gap X1: a leader that skips a leader epoch trusts a follower's fetch offset from before that
 * epoch.
 */
final class X1 implements Gap {

  @Override
  public Plan plan() {
    return new Plan(
        "a leader that skips a leader epoch acknowledges a record that only it has.",
        "b1 is not paused, so it acts on every leader epoch.",
        3,
        2,
        List.of());
  }

  @Override
  public Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception {
    Node b1 = cluster.broker(1);
    Node b2 = cluster.broker(2);
    Node b3 = cluster.broker(3);
    operator.prefer(b3);

    cluster.pause(b3);
    clients.send(b1, PRECIOUS);
    b1.awaitFetch(b2, 2);
    Narrator.say("b1 learns that b2 has it too. The producer waits for b3.");

    if (!control) {
      cluster.pause(b1);
    }
    operator.electPreferred();
    if (control) {
      b1.awaitFollowing(1);
    }
    cluster.resume(b3);
    b3.awaitLeading(1);
    b2.awaitLog("truncate its log", "Truncating to offset 1\\b");
    Narrator.say("b3 leads in epoch 1 without the record, so b2 truncates it.");

    cluster.pause(b2);
    cluster.shutDown(b3);
    operator.awaitIsr(b1, b2);
    if (!control) {
      cluster.resume(b1);
    }
    Narrator.say("b1 leads in epoch 2. The last epoch it acted on was %d.", b1.awaitLeading(2));
    clients.lookFor(b1, PRECIOUS);

    cluster.kill(b1);
    cluster.resume(b2);
    cluster.restart(b1);
    return clients.judge(cluster.awaitNewLeader());
  }
}
