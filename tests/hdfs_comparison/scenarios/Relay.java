import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/** Forwards Hadoop RPC. In place of the first reply to one method, it runs an action and closes the connection. */
final class Relay implements Closeable {
  private static final int CONNECTION_HEADER_BYTES = 7;

  interface Action {
    void run() throws Exception;
  }

  /** Completes when the reply has arrived and the action has run. */
  final CompletableFuture<Void> dropped = new CompletableFuture<>();
  private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
  private final String method;
  private final Action meanwhile;

  Relay(String server, String method, Action meanwhile) throws IOException {
    this.method = method;
    this.meanwhile = meanwhile;
    URI address = URI.create("hdfs://" + server);
    untilClosed(listener, () -> {
      while (true) {
        Socket client = listener.accept(), upstream = new Socket(address.getHost(), address.getPort());
        AtomicBoolean drops = new AtomicBoolean();
        untilClosed(upstream, () -> forwardRequests(new DataInputStream(client.getInputStream()), upstream.getOutputStream(), drops));
        untilClosed(client, () -> forwardReplies(new DataInputStream(upstream.getInputStream()), client.getOutputStream(), drops));
      }
    });
  }

  String address() {
    return listener.getInetAddress().getHostAddress() + ":" + listener.getLocalPort();
  }

  private static void untilClosed(Closeable socket, Action loop) {
    new Thread(() -> {
      try (socket) {
        loop.run();
      } catch (Exception closed) {
        System.err.println("relay ended: " + closed);
      }
    }).start();
  }

  private static byte[] frame(DataInputStream in) throws IOException {
    int length = in.readInt();
    return ByteBuffer.allocate(Integer.BYTES + length).putInt(length).put(in.readNBytes(length)).array();
  }

  private void forwardRequests(DataInputStream in, OutputStream out, AtomicBoolean drops) throws IOException {
    out.write(in.readNBytes(CONNECTION_HEADER_BYTES));
    while (true) {
      byte[] request = frame(in);
      // The name is field 1 of RequestHeaderProto.
      if (!dropped.isDone() && new String(request, ISO_8859_1).contains("\n" + (char) method.length() + method)) {
        drops.set(true);
      }
      out.write(request);
    }
  }

  private void forwardReplies(DataInputStream in, OutputStream out, AtomicBoolean drops) throws IOException {
    for (byte[] reply = frame(in); !drops.get(); reply = frame(in)) {
      out.write(reply);
    }
    try {
      meanwhile.run();
      dropped.complete(null);
    } catch (Exception error) {
      dropped.completeExceptionally(error);
    }
  }

  @Override public void close() throws IOException {
    listener.close();
  }
}
