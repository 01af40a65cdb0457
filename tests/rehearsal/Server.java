import java.io.BufferedInputStream;
import java.io.BufferedOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Instant;
import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IOUtils;

/**
 * Hadoop's file systems, on the loopback port that the argument names. A request is "OPERATION URI" and data, and a response is "ok",
 * "missing" or "failed" and data. Each of these follows its length. A connection has a thread, and at most one open file.
 */
public final class Server {
  private static final Configuration CONF = new Configuration();
  private static final ScheduledExecutorService TIMER = Executors.newSingleThreadScheduledExecutor();
  /** A little less than any request may take. */
  private static final long SLOW_MILLIS = 800;
  private static final long SAMPLE_MILLIS = 50;
  private static final Set<Thread> THREADS = ConcurrentHashMap.newKeySet();
  private FSDataOutputStream open;

  /** Ozone's client sleeps for 100 ms or more to close each idle connection, and holds a lock that all of its requests need. */
  private static void logSleep() {
    if (THREADS.stream().anyMatch(Server::isClosingConnection)) {
      long now = System.nanoTime();
      System.err.println("closing a connection from " + (now - SAMPLE_MILLIS * 1_000_000) + " to " + now + " ns");
    }
  }

  private static boolean isClosingConnection(Thread thread) {
    return thread.getState() == Thread.State.TIMED_WAITING
        && Arrays.stream(thread.getStackTrace()).anyMatch(frame -> frame.toString().contains("XceiverClientGrpc.close("));
  }

  /** Logs where the current thread waits if it is slow, unless the result is cancelled before. */
  private static Future<?> traceIfSlow(String request) {
    Thread thread = Thread.currentThread();
    return TIMER.schedule(() -> {
      Throwable trace = new Throwable(Instant.now() + " slow request: " + request);
      trace.setStackTrace(thread.getStackTrace());
      trace.printStackTrace();
    }, SLOW_MILLIS, TimeUnit.MILLISECONDS);
  }

  private byte[] run(String operation, Path path, byte[] data) throws IOException {
    FileSystem fs = path.getFileSystem(CONF);
    switch (operation) {
      case "get" -> {
        // Ozone's client makes a request for each small read.
        try (InputStream in = new BufferedInputStream(fs.open(path), 1 << 20)) {
          return in.readAllBytes();
        }
      }
      case "put" -> {
        try (OutputStream out = fs.create(path, true)) {
          out.write(data);
        }
      }
      case "delete" -> fs.delete(path, false);
      case "create" -> {
        IOUtils.closeStream(open);
        open = fs.create(path, false);
      }
      case "hsync" -> {
        open.write(data);
        open.hsync();
      }
      case "close" -> open.close();
      default -> throw new IllegalArgumentException(operation);
    }
    return new byte[0];
  }

  private void serve(Socket socket) {
    THREADS.add(Thread.currentThread());
    try (socket) {
      socket.setTcpNoDelay(true);
      DataInputStream in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
      DataOutputStream out = new DataOutputStream(new BufferedOutputStream(socket.getOutputStream()));
      while (true) {
        String[] words = new String(in.readNBytes(in.readInt())).split(" ");
        byte[] data = in.readNBytes(in.readInt());
        String status = "ok";
        Future<?> tracing = traceIfSlow(String.join(" ", words));
        try {
          data = run(words[0], new Path(words[1]), data);
        } catch (Exception e) {
          status = e instanceof FileNotFoundException && words[0].equals("get") ? "missing" : "failed";
          data = e.toString().getBytes();
          if (status.equals("failed")) {
            e.printStackTrace();
          }
        }
        tracing.cancel(false);
        for (byte[] part : new byte[][] {status.getBytes(), data}) {
          out.writeInt(part.length);
          out.write(part);
        }
        out.flush();
      }
    } catch (IOException disconnected) {
      THREADS.remove(Thread.currentThread());
    }
  }

  public static void main(String[] args) throws IOException {
    TIMER.scheduleWithFixedDelay(Server::logSleep, 0, SAMPLE_MILLIS, TimeUnit.MILLISECONDS);
    try (ServerSocket listener = new ServerSocket(Integer.parseInt(args[0]), 0, InetAddress.getLoopbackAddress())) {
      while (true) {
        Socket socket = listener.accept();
        new Thread(() -> new Server().serve(socket)).start();
      }
    }
  }
}
