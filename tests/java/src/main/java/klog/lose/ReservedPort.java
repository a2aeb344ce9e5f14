package klog.lose;

import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;

/**
 * A loopback port that the system assigns to no other socket while this object is reachable.
 *
 * <p>An idle connection holds the port. A broker can still listen on the port, even after a
 * restart. While no broker listens, connections are refused.
 */
public record ReservedPort(Socket client, Socket accepted) {
  /** Reserves a free port. */
  public static ReservedPort reserve() throws IOException {
    try (ServerSocket listener = Wire.listen()) {
      return new ReservedPort(new Socket(Wire.HOST, listener.getLocalPort()), listener.accept());
    }
  }

  public int number() {
    return accepted.getLocalPort();
  }
}
