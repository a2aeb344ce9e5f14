package klog.lose;

/** Thrown when a run fails to set up its scenario. Such a run says nothing about Kafka. */
public final class NotSetUp extends RuntimeException {
  private static final long serialVersionUID = 1;

  public NotSetUp(String message) {
    super(message);
  }
}
