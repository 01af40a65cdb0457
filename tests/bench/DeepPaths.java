import java.net.URI;
import java.util.*;
import java.util.concurrent.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;

/** The load of tests/bench/run permissions. For each line "ADDRESS OPERATION COUNT" of its input, it makes the calls and prints a line. */
public final class DeepPaths {
  private static final int THREADS = 32, FILES = 1000;
  private static final Path DIRECTORY = new Path("/data/warehouse/sales.db/orders/year=2026/month=12/day=30");

  private DeepPaths() { }

  /** The user does not own the directories, so that each check has to look at the groups. */
  private static FileSystem connect(String address) throws Exception {
    URI uri = URI.create("hdfs://" + address);
    FileSystem superuser = FileSystem.get(uri, new Configuration());
    superuser.mkdirs(DIRECTORY);
    superuser.setOwner(DIRECTORY, "bob", "staff");
    superuser.setPermission(DIRECTORY, new FsPermission("775"));
    return FileSystem.get(uri, new Configuration(), "alice");
  }

  private static boolean call(FileSystem fs, String operation, int number) throws Exception {
    Path file = new Path(DIRECTORY, "part-" + number), read = new Path(DIRECTORY, "part-" + number % FILES);
    switch (operation) {
      case "create" -> fs.create(file, false).close();
      case "status" -> fs.getFileStatus(read);
      case "open" -> fs.open(read).close();
      default -> {
        return operation.equals("rename") ? fs.rename(file, file.suffix(".done")) : fs.delete(file.suffix(".done"), false);
      }
    }
    return true;
  }

  public static void main(String[] arguments) throws Exception {
    Map<String, FileSystem> clusters = new HashMap<>();
    ExecutorService pool = Executors.newFixedThreadPool(THREADS);
    try (Scanner input = new Scanner(System.in)) {
      while (input.hasNext()) {
        String address = input.next(), operation = input.next();
        FileSystem fs = clusters.containsKey(address) ? clusters.get(address) : connect(address);
        clusters.put(address, fs);
        List<Future<Boolean>> calls = new ArrayList<>();
        for (int count = input.nextInt(); calls.size() < count;) {
          int number = calls.size();
          calls.add(pool.submit(() -> call(fs, operation, number)));
        }
        boolean hasPassed = true;
        for (Future<Boolean> call : calls) {
          hasPassed &= call.get();
        }
        System.out.println(hasPassed ? "done" : "failed");
      }
    } finally {
      pool.shutdownNow();
    }
  }
}
