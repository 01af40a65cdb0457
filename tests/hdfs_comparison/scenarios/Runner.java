import java.util.*;
import java.util.concurrent.*;
import org.junit.runner.*;
import org.junit.runner.notification.Failure;

/** Runs the named tests in order. The next one starts when a test ends or begins a long wait. */
public final class Runner {
  private static final InheritableThreadLocal<CountDownLatch> TURN = new InheritableThreadLocal<>();

  private Runner() { }

  static void continueInBackground() {
    TURN.get().countDown();
  }

  public static void main(String[] tests) throws Exception {
    List<FutureTask<String>> started = new ArrayList<>();
    for (String test : tests) {
      TURN.set(new CountDownLatch(1));
      FutureTask<String> task = new FutureTask<>(() -> run(test));
      started.add(task);
      new Thread(task).start();
      TURN.get().await();
    }
    Map<String, Integer> counts = new TreeMap<>();
    for (FutureTask<String> task : started) {
      counts.merge(task.get(), 1, Integer::sum);
    }
    System.out.println(counts);
    // Hadoop's shutdown hooks would wait for the gateways that were killed.
    Runtime.getRuntime().halt(counts.containsKey("FAILED") ? 1 : 0);
  }

  private static String run(String test) throws ClassNotFoundException {
    try {
      Result result = new JUnitCore().run(Request.method(Class.forName(test.split("\\.")[0]), test.split("\\.")[1]));
      String outcome = !result.wasSuccessful() ? "FAILED" : result.getAssumptionFailureCount() > 0 ? "not for HDFS" : "passed";
      StringBuilder text = new StringBuilder(String.format("%s: %s (%.1f s)", outcome, test, result.getRunTime() / 1000.0));
      for (Failure failure : result.getFailures()) {
        System.err.println(test + ": " + failure.getTrace());
        text.append("\n    ").append(failure.getException().toString().lines().findFirst().orElseThrow());
        Arrays.stream(failure.getException().getStackTrace()).filter(frame -> test.startsWith(frame.getClassName() + "."))
            .forEach(frame -> text.append(" (").append(frame.getFileName()).append(':').append(frame.getLineNumber()).append(')'));
      }
      System.out.println(text);
      return outcome;
    } finally {
      continueInBackground();
    }
  }
}
