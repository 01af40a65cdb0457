import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.util.Tool;
import org.apache.hadoop.util.ToolRunner;

/** Runs Hadoop's tools in one JVM. A line of standard input is a class and its arguments, separated by tabs; the response is `= EXIT-CODE`. */
public final class HadoopTools {
  private HadoopTools() { }

  public static void main(String[] ignored) throws Exception {
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      String[] words = line.split("\t");
      int code = 1;
      try {
        Tool tool = Class.forName(words[0]).asSubclass(Tool.class).getConstructor().newInstance();
        code = ToolRunner.run(new Configuration(), tool, Arrays.copyOfRange(words, 1, words.length));
      } catch (Exception | LinkageError error) {
        error.printStackTrace();
      }
      System.out.println("= " + code);
      System.out.flush();
    }
    System.exit(0);
  }
}
