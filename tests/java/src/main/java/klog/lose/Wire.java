package klog.lose;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;

/** The network. Each node is behind a relay, which can delay messages but never changes them. */
public final class Wire {
  public static final String HOST = "127.0.0.1";

  private final List<Hold> holds = new CopyOnWriteArrayList<>();
  private final Set<Link> links = ConcurrentHashMap.newKeySet();

  /** Creates a network with no relays. */
  public Wire() {}

  static ServerSocket listen() throws IOException {
    return new ServerSocket(0, 0, InetAddress.getByName(HOST));
  }

  static void inBackground(Runnable work) {
    Thread thread = new Thread(work);
    thread.setDaemon(true);
    thread.start();
  }

  /** Opens a relay to the node's own port, and returns the port of the relay. */
  int relayTo(Node node, int port) throws IOException {
    ServerSocket relay = listen();
    inBackground(() -> accept(relay, node, port));
    return relay.getLocalPort();
  }

  private void accept(ServerSocket relay, Node node, int port) {
    try (relay) {
      while (true) {
        Link link = new Link(node, relay.accept(), holds);
        links.add(link);
        inBackground(() -> {
          link.run(port);
          links.remove(link);
        });
      }
    } catch (IOException e) {
      System.err.println("error: the relay for " + node + " has failed: " + e);
    }
  }

  Hold holdRequests(Predicate<Message> kind) {
    return hold(kind.and(message -> !message.isAnswer()));
  }

  Hold holdAnswers(Predicate<Message> kind) {
    return hold(kind.and(Message::isAnswer));
  }

  private Hold hold(Predicate<Message> kind) {
    Hold hold = new Hold(kind);
    holds.add(hold);
    return hold;
  }

  /** Ends every hold, drops the held messages and closes their connections. */
  void dropHeld() {
    holds.forEach(Hold::drop);
  }

  /** Returns whether a running node has yet to respond to a request of this kind. */
  boolean owesAnswer(Predicate<Message> kind) {
    return links.stream()
        .flatMap(Link::unanswered)
        .anyMatch(kind.and(request -> !request.server().isPaused()));
  }
}
