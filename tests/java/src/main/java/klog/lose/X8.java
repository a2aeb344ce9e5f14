package klog.lose;

import java.time.Duration;
import java.util.List;

/** Gap X8: lowering the min ISR does not complete a produce that only the min ISR blocked. */
final class X8 implements Gap {
  // How long to wait before declaring a stall. No event signals a stall, so the time is fixed.
  private static final Duration STALL = Duration.ofSeconds(10);

  @Override
  public Plan plan() {
    return new Plan(
        "a produce keeps waiting after min.insync.replicas was lowered to the size of the ISR.",
        "the min ISR is lowered before the ISR shrinks, not after.",
        2,
        2,
        List.of());
  }

  @Override
  public Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception {
    Node b1 = cluster.broker(1);
    Node b2 = cluster.broker(2);

    cluster.holdFetches(b2);
    clients.sendOnce(b1, PRECIOUS);

    if (control) {
      lowerMinimum(operator, b1);
    }
    cluster.shutDown(b2);
    operator.awaitIsr(b1);
    b1.awaitIsrFromMetadata("1");
    if (!control) {
      lowerMinimum(operator, b1);
    }
    Narrator.say("The ISR meets the min ISR, and its only member, b1, has the record.");
    return judge(clients, b1);
  }

  private static void lowerMinimum(Operator operator, Node b1) throws Exception {
    operator.setMinIsr(1);
    operator.awaitMinIsr(b1, 1);
  }

  private static Verdict judge(Clients clients, Node b1) throws Exception {
    boolean answered = clients.isAnsweredWithin(STALL, PRECIOUS);
    // Rule out a slow broker, by checking that it serves a consumer but withholds this record.
    boolean visible = clients.read(b1).containsValue(PRECIOUS);
    boolean stalled = !answered && !visible;
    if (stalled) {
      Narrator.say("The producer still has no response. Another producer writes to the partition.");
      clients.write(b1, "later");
    }
    if (!clients.awaitAnswer(PRECIOUS)) {
      throw new NotSetUp("waited for '" + PRECIOUS + "' to be acknowledged, but it was rejected");
    }
    if (!stalled) {
      return new Verdict(false, "NO STALL: the record was committed without another write.");
    }
    return new Verdict(
        true,
        "STALLED: the record was neither acknowledged nor readable for "
            + STALL.toSeconds()
            + " s, until another producer wrote. Nothing is lost.");
  }
}
