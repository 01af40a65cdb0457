import java.io.*;
import java.net.URI;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/**
 * For each line "PATH BYTES" on standard input, writes to that file, calls hflush and prints "flushed" or "failed". It closes no file.
 * The arguments are the file system's URI and settings of the form KEY=VALUE.
 */
public final class Flushes {
  public static void main(String[] args) throws Exception {
    Configuration conf = new Configuration();
    for (int i = 1; i < args.length; i++) {
      String[] setting = args[i].split("=", 2);
      conf.set(setting[0], setting[1]);
    }
    FileSystem fs = FileSystem.get(URI.create(args[0]), conf);
    Map<String, FSDataOutputStream> files = new HashMap<>();
    for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
      String path = in.next();
      byte[] data = new byte[in.nextInt()];
      if (!files.containsKey(path)) {
        files.put(path, fs.create(new Path(path)));
      }
      try {
        files.get(path).write(data);
        files.get(path).hflush();
        System.out.println("flushed");
      } catch (IOException error) {
        error.printStackTrace();
        System.out.println("failed");
      }
    }
    Runtime.getRuntime().halt(0);
  }
}
