package klog.lose;

import java.util.List;

/**
 * Gap X2: metadata for an already known partition epoch cancels the leader's newer ISR expansion.
 */
final class X2 implements Gap {

  @Override
  public Plan plan() {
    return new Plan(
        "old metadata makes a leader forget a follower that it has just added to the ISR.",
        "the metadata reaches b1 before it proposes to add b2.",
        3,
        2,
        List.of(
            new Setting("replica.lag.time.max.ms", 8_000, "to shorten the wait for a shrink"),
            new Setting(
                "controller.quorum.request.timeout.ms",
                30_000,
                "so that a held metadata fetch does not time out on a busy machine"),
            new Setting("controller.quorum.fetch.timeout.ms", 30_000, "for the same reason")));
  }

  @Override
  public Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception {
    Node b1 = cluster.broker(1);
    Node b2 = cluster.broker(2);
    Node b3 = cluster.broker(3);
    Wire wire = cluster.wire();

    Hold shrink = wire.holdRequests(Message.alterPartition());
    Hold secondToB2 = wire.holdAnswers(Message.bringing("second", b2));
    clients.send(b1, "second");
    Narrator.say("The relay holds the fetch response that carries it to b2, so b2 begins to lag.");
    shrink.awaitCaught("b1 to propose an ISR without b2");
    Narrator.say(
        "b1 proposes an ISR without b2. The relay holds that request briefly, and also holds"
            + " b1's metadata updates.");

    // Hold b1's metadata fetch until the ISR shrink is committed, so that a single response carries
    // both the change and the high watermark that commits it.
    Hold metadataFetch = wire.holdRequests(Message.metadataFetch(b1));
    metadataFetch.awaitCaught("a metadata fetch of b1");
    shrink.release();
    operator.awaitIsr(b1, b3);
    clients.awaitAnswer("second");
    Hold metadata = wire.holdAnswers(Message.metadataFetch(b1));
    metadataFetch.release();
    metadata.awaitCaught("the metadata of the shrink");
    if (control) {
      deliverShrink(metadata, b1);
    }

    wire.holdAnswers(Message.bringing(PRECIOUS, b2));
    Hold preciousToB3 = wire.holdAnswers(Message.bringing(PRECIOUS, b3));
    clients.send(b1, PRECIOUS);
    Narrator.say("The relay holds the fetch responses that carry it to b2 and b3.");

    Hold acceptance = wire.holdAnswers(Message.alterPartition());
    secondToB2.release();
    acceptance.awaitCaught("b1 to propose an ISR with b2");
    Narrator.say(
        "b2 gets 'second' and reaches the high watermark, so b1 proposes to add b2 to the ISR. The"
            + " relay holds the controller's response.");
    operator.awaitIsr(b1, b2, b3);
    if (!control) {
      deliverShrink(metadata, b1);
    }

    acceptance.release();
    preciousToB3.release();
    b1.awaitFetch(b3, 3);
    Narrator.say("b1 gets the controller's response, and b3 gets '%s'. b2 does not.", PRECIOUS);
    clients.lookFor(b1, PRECIOUS);

    cluster.kill(b1);
    return clients.judge(cluster.awaitNewLeader());
  }

  private static void deliverShrink(Hold metadata, Node b1) throws Exception {
    metadata.letThrough();
    b1.awaitIsrFromMetadata("1,3");
    Narrator.say(
        "b1 applies the metadata update for the ISR shrink, which it already knew about. The relay"
            + " holds later updates.");
  }
}
