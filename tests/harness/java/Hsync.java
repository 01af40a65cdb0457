import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdds.conf.OzoneConfiguration;

/**
 * Creates the file that its argument names. For each number on standard input it appends that many bytes, calls hsync and prints
 * "synced LENGTH". The byte at offset n is n % 251. The file is never closed.
 */
public final class Hsync {
  private Hsync() {
  }

  public static void main(String[] args) throws Exception {
    Path path = new Path(args[0]);
    FSDataOutputStream out = path.getFileSystem(new OzoneConfiguration()).create(path);
    BufferedReader sizes = new BufferedReader(new InputStreamReader(System.in));
    long length = 0;
    for (String line = sizes.readLine(); line != null; line = sizes.readLine()) {
      byte[] data = new byte[Integer.parseInt(line)];
      for (int i = 0; i < data.length; i++) {
        data[i] = (byte) (length++ % 251);
      }
      out.write(data);
      out.hsync();
      System.out.println("synced " + length);
    }
    Runtime.getRuntime().halt(0);
  }
}
