package klog.lose;

import java.util.List;

/**
 * Gap X3: a leader commits alone under the old min ISR, while the controller keeps the follower in
 * the ELR under the new min ISR.
 */
final class X3 implements Gap {

  @Override
  public Plan plan() {
    return new Plan(
        "when min.insync.replicas rises, a replica stays eligible to lead without a committed"
            + " record.",
        "b1 is not paused, so it applies the new min ISR before the smaller ISR.",
        2,
        1,
        List.of());
  }

  @Override
  public Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception {
    Node b1 = cluster.broker(1);
    Node b2 = cluster.broker(2);
    operator.requireElr();

    cluster.holdFetches(b2);
    clients.send(b1, PRECIOUS);

    if (!control) {
      cluster.pause(b1);
    }
    operator.setMinIsr(2);
    if (control) {
      operator.awaitMinIsr(b1, 2);
    }
    cluster.shutDown(b2);
    operator.awaitIsr(b1);
    cluster.controller().awaitLog("put b2 into the ELR", "eligibleLeaderReplicas=\\[2\\]");
    Narrator.say("The ISR is below the new min ISR, so b2 stays eligible to lead.");
    if (!control) {
      cluster.resume(b1);
    }
    b1.awaitIsrFromMetadata("1");
    Narrator.say("b1 applies the smaller ISR.");
    clients.lookFor(b1, PRECIOUS);

    // Only a broker that has shut down cleanly stays in the ELR.
    b2.awaitExit();
    cluster.kill(b1);
    cluster.restart(b2);
    cluster.restart(b1);
    return clients.judge(cluster.awaitNewLeader());
  }
}
