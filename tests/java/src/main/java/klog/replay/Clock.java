package klog.replay;

import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.config.ReplicationConfigs;

/** A clock that moves only when a step of the replay moves it. */
final class Clock implements Time {
  /** Kafka's default of replica.lag.time.max.ms. */
  private static final long LAG_LIMIT_MS = ReplicationConfigs.REPLICA_LAG_TIME_MAX_MS_DEFAULT;

  private volatile long now = TimeUnit.DAYS.toMillis(10_000);

  /** Advances the clock by more than the lag limit. */
  void jump() {
    now += LAG_LIMIT_MS + 1;
  }

  /** Sets the clock back to before every event so far. */
  void setBack() {
    now -= TimeUnit.DAYS.toMillis(1);
  }

  boolean isRecent(long then) {
    return now - then <= LAG_LIMIT_MS;
  }

  @Override
  public long milliseconds() {
    return now;
  }

  /** Returns a constant. Sessions use this clock, and must expire only in an explicit step. */
  @Override
  public long nanoseconds() {
    return TimeUnit.DAYS.toNanos(1);
  }

  @Override
  public void sleep(long ms) {
    throw new IllegalStateException("a replay must not sleep");
  }
}
