package klog.lose;

import java.util.List;

/** A story: the steps that reproduce one gap in the replication protocol on real Kafka. */
interface Gap {
  /** The value of the record that the story tries to lose or stall. */
  String PRECIOUS = "precious";

  /**
   * What a story claims, and the cluster that it needs.
   *
   * @param control what the control run does differently
   * @param settings where the story departs from Kafka's defaults
   */
  record Plan(String claim, String control, int brokers, int minIsr, List<Setting> settings) {}

  /** A setting of every node that is not Kafka's default, with the reason for it. */
  record Setting(String name, int value, String reason) {}

  Plan plan();

  /**
   * Plays the story. At its start b1 leads in epoch 0, every broker is in the ISR, and offset 0 is
   * committed.
   *
   * @param control whether this is the control run, which leaves out the gap's cause
   */
  Verdict play(Cluster cluster, Operator operator, Clients clients, boolean control)
      throws Exception;
}
