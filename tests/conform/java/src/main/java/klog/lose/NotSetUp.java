package klog.lose;

/** The run did not reach the situation of its story, so it says nothing about Kafka. */
final class NotSetUp extends RuntimeException {
  private static final long serialVersionUID = 1;

  NotSetUp(String message) {
    super(message);
  }
}
