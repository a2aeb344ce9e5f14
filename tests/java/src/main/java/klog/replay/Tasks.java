package klog.replay;

import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.server.util.Scheduler;

/**
 * A broker's scheduler. Immediate tasks run at the end of the step. Delayed and periodic tasks run
 * only when {@link #run} is called with their name.
 */
final class Tasks implements Scheduler {
  private final Queue<Runnable> due = new ConcurrentLinkedQueue<>();
  private final Map<String, Runnable> later = new ConcurrentHashMap<>();

  /** A dummy handle for all tasks. Kafka keeps some handles in order to cancel their tasks. */
  private static final ScheduledFuture<?> HANDLE = handle();

  private static ScheduledFuture<?> handle() {
    ScheduledExecutorService executor = Executors.newSingleThreadScheduledExecutor();
    ScheduledFuture<?> handle = executor.schedule(() -> {}, 0, TimeUnit.SECONDS);
    executor.shutdown();
    return handle;
  }

  void run(String name) {
    Runnable task = later.get(name);
    if (task == null) {
      throw new Refused("Kafka has not scheduled its task " + name + " yet");
    }
    task.run();
  }

  void runDue() {
    for (Runnable task = due.poll(); task != null; task = due.poll()) {
      task.run();
    }
  }

  @Override
  public ScheduledFuture<?> schedule(String name, Runnable task, long delayMs, long periodMs) {
    if (delayMs == 0 && periodMs <= 0) {
      due.add(task);
    } else {
      later.put(name, task);
    }
    return HANDLE;
  }

  @Override
  public void startup() {}

  @Override
  public void shutdown() {}

  @Override
  public void resizeThreadPool(int size) {}
}
