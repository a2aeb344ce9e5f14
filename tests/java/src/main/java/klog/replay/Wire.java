package klog.replay;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.IntPredicate;
import java.util.function.Predicate;
import org.apache.kafka.clients.ClientResponse;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.common.requests.RequestHeader;

/** The network. Kafka's requests and responses wait here until a step delivers them. */
final class Wire {
  static final int CONTROLLER = 0;

  /** Between two nodes, the messages of each kind are delivered in order. */
  enum Kind {
    REQUEST,
    /** A request whose connection broke. It may still be handled, but its response is lost. */
    ORPHANED_REQUEST,
    ANSWER
  }

  /**
   * A response. After OFFSET_OUT_OF_RANGE a follower asks for both ends of the log, so the leader's
   * ListOffsets responses are included, keyed by the requested timestamp.
   */
  record Reply(AbstractResponse response, Map<Long, ListOffsetsResponse> offsets) {
    Reply(AbstractResponse response) {
      this(response, Map.of());
    }
  }

  /** A request and, once it was served, its response. */
  static final class Exchange {
    final int client;
    final int server;
    final AbstractRequest request;
    Reply reply;

    /**
     * Receives the response, or an empty value if no response will come. The field is null after
     * that call.
     */
    private Consumer<Optional<Reply>> reader;

    Exchange(int client, int server, AbstractRequest request, Consumer<Optional<Reply>> reader) {
      this.client = client;
      this.server = server;
      this.request = request;
      this.reader = reader;
    }

    /** Delivers the response to the client, or reports a broken connection if there is none. */
    void read() {
      Consumer<Optional<Reply>> waiting = reader;
      reader = null;
      if (waiting != null) {
        waiting.accept(Optional.ofNullable(reply));
      }
    }

    int from() {
      return reply == null ? client : server;
    }

    int to() {
      return reply == null ? server : client;
    }

    private Kind kind() {
      if (reply != null) {
        return Kind.ANSWER;
      }
      return reader == null ? Kind.ORPHANED_REQUEST : Kind.REQUEST;
    }
  }

  private final List<Exchange> inFlight = new ArrayList<>();
  private final List<Map<String, Object>> sent = new ArrayList<>();
  private final List<Map<String, Object>> discarded = new ArrayList<>();

  /** Wraps a response as Kafka's network client does. */
  static ClientResponse received(AbstractRequest request, AbstractResponse response) {
    RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "", 0);
    return new ClientResponse(header, null, "", 0, 0, false, null, null, response);
  }

  void send(Exchange exchange) {
    sent.add(Messages.envelope(exchange));
    if (exchange.reader != null) {
      inFlight.add(exchange);
    }
  }

  void answer(Exchange exchange, Reply reply) {
    exchange.reply = reply;
    send(exchange);
  }

  /** Takes the oldest message of a kind between two nodes. */
  Exchange take(int from, int to, Kind kind) {
    String what = kind == Kind.ANSWER ? "answer" : "request";
    return takeFirst(it -> it.from() == from && it.to() == to && it.kind() == kind)
        .orElseThrow(() -> new Refused("Kafka has no such " + what + " in flight"));
  }

  /** Takes the oldest message with this sender, receiver and kind, if there is one. */
  Optional<Exchange> discard(JsonNode wanted) {
    Kind kind = Kind.valueOf(wanted.get("kind").asText());
    int from = wanted.get("from").asInt();
    int to = wanted.get("to").asInt();
    Optional<Exchange> found =
        takeFirst(it -> it.from() == from && it.to() == to && it.kind() == kind);
    found.ifPresent(it -> discarded.add(Messages.envelope(it)));
    return found;
  }

  private Optional<Exchange> takeFirst(Predicate<Exchange> wanted) {
    Optional<Exchange> first = inFlight.stream().filter(wanted).findFirst();
    first.ifPresent(inFlight::remove);
    return first;
  }

  /** Breaks the connections between two nodes. */
  void reset(int one, int other) {
    breakAll(
        it -> it.client == one && it.server == other || it.client == other && it.server == one);
  }

  /**
   * Disconnects a broker that has exited. Its messages to running nodes can still be delivered. A
   * fetch to it stays in flight, because the follower retries until the broker is back.
   */
  void cutOff(int broker, IntPredicate isUp) {
    breakAll(it -> it.client == broker);
    inFlight.removeIf(
        it -> it.kind() == Kind.ORPHANED_REQUEST && (it.server == broker || !isUp.test(it.server)));
  }

  private void breakAll(Predicate<Exchange> these) {
    for (Exchange exchange : inFlight.stream().filter(these).toList()) {
      if (exchange.reply != null) {
        inFlight.remove(exchange);
        exchange.reply = null;
      }
      exchange.read();
    }
  }

  List<Map<String, Object>> takeSent() {
    return takeAll(sent);
  }

  List<Map<String, Object>> takeDiscarded() {
    return takeAll(discarded);
  }

  private static <T> List<T> takeAll(List<T> list) {
    List<T> all = List.copyOf(list);
    list.clear();
    return all;
  }
}
