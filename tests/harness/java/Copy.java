import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Paths;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdds.conf.OzoneConfiguration;

/**
 * One long-lived client of the file system that its first argument names. For each line "put PATH", "get PATH" or "delete PATH" on
 * standard input it prints "result ok" or "result EXCEPTION". The data come from, and go to, the local file of the second argument.
 */
public final class Copy {
  private Copy() {
  }

  private static void run(FileSystem fs, String operation, Path path, java.nio.file.Path local) throws Exception {
    if (operation.equals("put")) {
      try (OutputStream out = fs.create(path, true)) {
        Files.copy(local, out);
      }
    } else if (operation.equals("get")) {
      try (InputStream in = fs.open(path)) {
        Files.write(local, in.readAllBytes());
      }
    } else if (!fs.delete(path, false)) {
      throw new IllegalStateException("not deleted");
    }
  }

  public static void main(String[] args) throws Exception {
    FileSystem fs = FileSystem.get(URI.create(args[0]), new OzoneConfiguration());
    BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
    for (String line = requests.readLine(); line != null; line = requests.readLine()) {
      String[] words = line.split(" ");
      try {
        run(fs, words[0], new Path(words[1]), Paths.get(args[1]));
        System.out.println("result ok");
      } catch (Exception e) {
        e.printStackTrace();
        System.out.println("result " + e.toString().replace('\n', ' '));
      }
    }
    Runtime.getRuntime().halt(0);
  }
}
