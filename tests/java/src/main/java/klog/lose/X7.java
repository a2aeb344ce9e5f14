package klog.lose;

import java.util.List;

/**
 * Gap X7: a follower whose log diverges below the leader's log start joins the ISR, and then leads.
 */
final class X7 implements Gap {
  private static final String GHOST = "ghost";

  @Override
  public Plan plan() {
    return new Plan(
        "after a deletion, a rejected record takes the offset of one that was acknowledged.",
        "b1 gets the response to its fetch before b2 is killed.",
        2,
        1,
        List.of());
  }

  @Override
  public Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception {
    Node b1 = cluster.broker(1);
    Node b2 = cluster.broker(2);
    operator.prefer(b2);

    cluster.holdFetches(b2);
    clients.sendOnce(b1, GHOST);
    cluster.pause(b1);
    operator.electPreferred();
    b2.awaitLeading(1);
    Narrator.say("b2 leads in epoch 1, without '%s'.", GHOST);
    operator.awaitFenced(b1, b2);

    clients.write(b2, PRECIOUS);
    clients.read(b2);
    operator.deleteBefore(b2, 2);
    clients.allowDeletedBefore(2);

    // b1 must join the ISR through its first fetch request, because the response to that request
    // would fix b1's divergent log.
    Hold fetch = cluster.wire().holdRequests(Message.replicaFetch(b1));
    Hold answer = cluster.wire().holdAnswers(Message.replicaFetch(b1));
    Narrator.say("The relay holds b1's first fetch until b1 is unfenced, then holds the response.");
    cluster.resume(b1);
    clients.awaitAnswer(GHOST);
    operator.awaitUnfenced(b1, b2);
    fetch.release();
    operator.awaitIsr(b1, b2);
    if (control) {
      answer.release();
      b1.awaitLog("move its log start", "Incremented log start offset to 2");
      Narrator.say("b1 gets the response, and moves its log start to offset 2.");
    }

    cluster.kill(b2);
    return clients.judge(cluster.awaitNewLeader());
  }
}
