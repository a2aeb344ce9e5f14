package klog.lose;

import java.util.List;

/**
 * Gap X6: the controller accepts the first attempt at an ISR expansion after rejecting the retry.
 */
final class X6 implements Gap {

  @Override
  public Plan plan() {
    return new Plan(
        "the controller rejects a retried ISR expansion, then accepts the delayed first attempt.",
        "the first attempt is lost with its connection, and never arrives.",
        2,
        1,
        List.of());
  }

  @Override
  public Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception {
    Node b1 = cluster.broker(1);
    Node b2 = cluster.broker(2);

    cluster.pause(b2);
    operator.awaitFenced(b2, b1);
    operator.awaitIsr(b1);
    Hold firstTry = cluster.wire().holdRequests(Message.alterPartition());
    cluster.resume(b2);
    firstTry.awaitCaught("b1 to propose an ISR with b2");
    Narrator.say("b1 proposes to add b2. The relay holds this first AlterPartition attempt.");

    cluster.pause(b2);
    operator.awaitFenced(b2, b1);
    firstTry.disconnectSenders();
    Narrator.say("The relay breaks the connection on b1's side, and keeps the first attempt.");
    b1.awaitLog("have its retry rejected", "rejected the request with INELIGIBLE_REPLICA");
    Narrator.say("b1 retries, gets INELIGIBLE_REPLICA, and drops b2 from its maximal ISR.");

    cluster.wire().holdAnswers(Message.bringing(PRECIOUS, b2));
    clients.write(b1, PRECIOUS);
    clients.read(b1);
    Narrator.say("The relay holds any fetch response that carries '%s' to b2.", PRECIOUS);
    cluster.resume(b2);
    operator.awaitUnfenced(b2, b1);

    if (control) {
      firstTry.drop();
      Narrator.say("The first attempt is dropped.");
    } else {
      firstTry.release();
      Narrator.say("The first attempt reaches the controller.");
      operator.awaitIsr(b1, b2);
    }

    cluster.kill(b1);
    cluster.restart(b1);
    return clients.judge(cluster.awaitNewLeader());
  }
}
