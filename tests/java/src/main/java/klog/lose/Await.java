package klog.lose;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/** Waits for conditions, so that no step depends on a guess of how long the previous one takes. */
public final class Await {
  private static final Duration PATIENCE = Duration.ofSeconds(90);
  private static final long POLL_MS = 25;

  private Await() {}

  /** Waits until the condition holds. On a timeout, the error says it waited for {@code what}. */
  public static void until(String what, Callable<Boolean> condition) throws Exception {
    if (!within(PATIENCE, condition)) {
      throw new NotSetUp("waited " + PATIENCE.toSeconds() + " s for " + what);
    }
  }

  public static <T> T result(String what, Future<T> future) throws Exception {
    until(what, future::isDone);
    try {
      return future.get();
    } catch (ExecutionException e) {
      throw new NotSetUp("waited for " + what + " and got " + e.getCause());
    }
  }

  public static boolean within(Duration limit, Callable<Boolean> condition) throws Exception {
    long start = System.nanoTime();
    while (!condition.call()) {
      if (System.nanoTime() - start > limit.toNanos()) {
        return false;
      }
      Thread.sleep(POLL_MS);
    }
    return true;
  }
}
