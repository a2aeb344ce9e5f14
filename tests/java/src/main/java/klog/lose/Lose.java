package klog.lose;

/** Reproduces one gap on a new cluster. The exit code reflects what the clients observed. */
public final class Lose {
  private static final int EXPECTED = 0;
  private static final int OPPOSITE = 1;
  private static final int USAGE = 2;
  private static final int NOT_SET_UP = 3;

  private Lose() {}

  /** Takes {@code GAP [--control] [--keep DIR]}. */
  public static void main(String[] arguments) {
    // Turn logging off, or the clients would warn about each broker that is stopped on purpose.
    System.getProperties().putIfAbsent("org.slf4j.simpleLogger.defaultLogLevel", "off");
    System.exit(run(arguments));
  }

  private static int run(String[] arguments) {
    Options options;
    try {
      options = Options.parse(arguments);
    } catch (IllegalArgumentException e) {
      System.err.println(arguments.length == 0 ? Options.USAGE : "error: " + e.getMessage());
      return USAGE;
    }
    try {
      return play(options);
    } catch (Exception | LinkageError e) {
      if (!Janitor.isCleaningUp()) {
        System.err.println("error: could not set up the scenario: " + explain(e, options));
      }
      return NOT_SET_UP;
    }
  }

  private static int play(Options options) throws Exception {
    Gap gap = options.gap();
    Gap.Plan plan = gap.plan();
    Narrator.say("%s: %s", gap.getClass().getSimpleName(), plan.claim());
    if (options.control()) {
      Narrator.say("This is the control run: %s", plan.control());
    }
    options.keep().ifPresent(folder -> Narrator.say("Data and logs are kept in %s.", folder));
    Cluster cluster = new Cluster(new Janitor(options.keep()), plan);
    cluster.start();
    Operator operator = new Operator(cluster);
    operator.createTopic(plan.minIsr());
    Clients clients = new Clients();
    clients.write(cluster.broker(1), "first");

    Verdict verdict = gap.play(cluster, operator, clients, options.control());
    boolean expected = verdict.harm() != options.control();
    Narrator.say("%s", verdict.sentence());
    Narrator.say(
        "That is %swhat was expected%s.",
        expected ? "" : "NOT ", options.control() ? " of the control run" : "");
    return expected ? EXPECTED : OPPOSITE;
  }

  private static String explain(Throwable failure, Options options) {
    String what = failure instanceof NotSetUp ? failure.getMessage() : failure.toString();
    String advice =
        failure instanceof LinkageError
            ? "put kafka_2.13 4.x, its dependencies and slf4j-simple on the class path"
            : options
                .keep()
                .map(folder -> "see the logs in " + folder + ", or run it again")
                .orElse("run it again, with --keep DIR to see Kafka's logs");
    return what.replace('\n', ' ') + "; " + advice;
  }
}
