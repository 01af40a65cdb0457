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
  private FSDataOutputStream open;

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
    try (socket) {
      socket.setTcpNoDelay(true);
      DataInputStream in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
      DataOutputStream out = new DataOutputStream(new BufferedOutputStream(socket.getOutputStream()));
      while (true) {
        String[] words = new String(in.readNBytes(in.readInt())).split(" ");
        byte[] data = in.readNBytes(in.readInt());
        String status = "ok";
        try {
          data = run(words[0], new Path(words[1]), data);
        } catch (Exception e) {
          status = e instanceof FileNotFoundException && words[0].equals("get") ? "missing" : "failed";
          data = e.toString().getBytes();
          if (status.equals("failed")) {
            e.printStackTrace();
          }
        }
        for (byte[] part : new byte[][] {status.getBytes(), data}) {
          out.writeInt(part.length);
          out.write(part);
        }
        out.flush();
      }
    } catch (IOException disconnected) {
      return;
    }
  }

  public static void main(String[] args) throws IOException {
    try (ServerSocket listener = new ServerSocket(Integer.parseInt(args[0]), 0, InetAddress.getLoopbackAddress())) {
      while (true) {
        Socket socket = listener.accept();
        new Thread(() -> new Server().serve(socket)).start();
      }
    }
  }
}
