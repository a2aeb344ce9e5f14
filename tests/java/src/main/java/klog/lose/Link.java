package klog.lose;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/** One connection through a relay: its frames pass unchanged and in order. */
public final class Link {
  private final Node node;
  private final Socket client;
  private final Socket server = new Socket();
  private final List<Hold> holds;
  private final Map<Integer, Message> unanswered = new ConcurrentHashMap<>();

  Link(Node node, Socket client, List<Hold> holds) {
    this.node = node;
    this.client = client;
    this.holds = holds;
  }

  /** Connects to the node's own port, and forwards until the connection ends. */
  void run(int port) {
    try {
      server.connect(new InetSocketAddress(Wire.HOST, port));
      server.setTcpNoDelay(true);
      client.setTcpNoDelay(true);
      Wire.inBackground(this::forwardRequests);
      while (true) {
        byte[] frame = readFrame(server);
        int correlationId = ByteBuffer.wrap(frame).getInt();
        forward(unanswered.remove(correlationId).answer(frame), client);
      }
    } catch (IOException ended) {
      close();
    }
  }

  private void forwardRequests() {
    try {
      while (true) {
        Message request = Message.request(node, readFrame(client));
        int correlationId = ByteBuffer.wrap(request.bytes()).getInt(2 * Short.BYTES);
        unanswered.put(correlationId, request);
        forward(request, server);
      }
    } catch (IOException ended) {
      // The node still receives the requests that were forwarded before this close.
      close();
    }
  }

  private void forward(Message message, Socket to) throws IOException {
    for (Hold hold : holds) {
      hold.admit(this, message).join();
    }
    writeFrame(to, message.bytes());
  }

  Stream<Message> unanswered() {
    return unanswered.values().stream();
  }

  void closeClientSide() {
    closeQuietly(client);
  }

  void close() {
    closeQuietly(client);
    closeQuietly(server);
  }

  private static void closeQuietly(Socket socket) {
    try {
      socket.close();
    } catch (IOException ignored) {
      // The socket is unusable either way.
    }
  }

  public static byte[] readFrame(Socket from) throws IOException {
    DataInputStream in = new DataInputStream(from.getInputStream());
    byte[] frame = new byte[in.readInt()];
    in.readFully(frame);
    return frame;
  }

  public static void writeFrame(Socket to, byte[] frame) throws IOException {
    ByteBuffer sized = ByteBuffer.allocate(Integer.BYTES + frame.length);
    to.getOutputStream().write(sized.putInt(frame.length).put(frame).array());
  }
}
