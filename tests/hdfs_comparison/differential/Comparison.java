import java.util.*;

/** Runs episodes on two clusters and prints the report. test_random_calls.py passes its options as system properties. */
public final class Comparison {
  private static final int PROGRESS_EPISODES = 50;

  private Comparison() { }

  public static void main(String[] arguments) {
    Report report = new Report(System.getProperty("ignore"));
    boolean hasPassed = false;
    try {
      hasPassed = run(report);
    } catch (Exception error) {
      error.printStackTrace();
    }
    report.print();
    // Hadoop's shutdown hooks would wait for a cluster that hangs.
    Runtime.getRuntime().halt(hasPassed ? 0 : 1);
  }

  private static boolean run(Report report) throws Exception {
    Side hdfs = new Side(System.getProperty("theirs")), ozonide = new Side(System.getProperty("ours"));
    Set<String> without = new TreeSet<>(List.of(System.getProperty("without").split(",")));
    without.remove("");
    long first = Long.getLong("seed"), began = System.nanoTime();
    int episodes = 0, complete = 0;
    System.out.println("seed " + first);
    for (boolean isLast = false; !isLast;) {
      long seed = first + episodes++;
      Generator generator = System.getProperty("generator").equals("shell") ? new ShellCalls(seed, hdfs, without) : new ApiCalls(seed, hdfs, without);
      complete += new Episode(seed, hdfs, ozonide, report).run(generator) ? 1 : 0;
      isLast = report.calls >= Integer.getInteger("calls") || episodes >= Integer.getInteger("episodes");
      if (isLast || episodes % PROGRESS_EPISODES == 0) {
        System.out.printf("%d episodes, %d to their end, %d calls, %d differences, %.0f s%n",
            episodes, complete, report.calls, report.differences(), (System.nanoTime() - began) / 1e9);
      }
    }
    if (complete == 0) {
      System.out.println("FAILED: no episode ran to its end");
    }
    return complete > 0 && report.differences() == 0;
  }
}
