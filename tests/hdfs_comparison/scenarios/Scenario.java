import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URI;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.tools.DistCp;
import org.apache.hadoop.util.ToolRunner;
import org.junit.*;
import org.junit.function.ThrowingRunnable;
import org.junit.rules.TestName;
import org.junit.rules.Timeout;

/** What all tests have: a directory, and the superuser's clients {@code a} and {@code b} of two gateways, with default settings. */
public abstract class Scenario extends Assert {
  static final String SUPERUSER = System.getProperty("user.name");
  static final String FIRST = System.getProperty("first"), SECOND = System.getProperty("second"), WEB = System.getProperty("web");
  static final boolean IS_HDFS = System.getProperty("ozone") == null;
  static final int MB = 1 << 20;
  private static final Configuration DEFAULTS = new Configuration();
  private static final Queue<String> VICTIMS = new ArrayDeque<>(List.of(System.getProperty("victims", "").split(",")));

  /** A gateway that one test may kill. */
  record Victim(String address, long pid) {
    int dataPort() {
      return URI.create("hdfs://" + address).getPort() + 1;
    }

    void kill() throws Exception {
      assertTrue(ProcessHandle.of(pid).orElseThrow().destroyForcibly());
      await("the gateway's end", 30, () -> java.nio.file.Files.readString(java.nio.file.Path.of("/proc/" + pid + "/stat")).contains(") Z "));
    }
  }

  @Rule public final TestName name = new TestName();
  @Rule public final Timeout timeout = Timeout.seconds(150);
  DistributedFileSystem a, b;
  Path directory, file, other;

  @Before public void makeDirectory() throws Exception {
    a = connect(FIRST, SUPERUSER);
    b = connect(SECOND, SUPERUSER);
    directory = new Path("/" + getClass().getName() + "/" + name.getMethodName());
    file = new Path(directory, "file");
    other = new Path(directory, "other");
    assertTrue(a.mkdirs(directory));
  }

  private static Configuration configuration(String uri) {
    // A copy of a configuration that is loaded does not parse the files again.
    DEFAULTS.size();
    Configuration conf = new Configuration(DEFAULTS);
    FileSystem.setDefaultUri(conf, uri);
    return conf;
  }

  private static FileSystem connect(Configuration conf, String user) throws Exception {
    return FileSystem.newInstance(FileSystem.getDefaultUri(conf), conf, user);
  }

  static DistributedFileSystem connect(String address, String user) throws Exception {
    return (DistributedFileSystem) connect(configuration("hdfs://" + address), user);
  }

  static FileSystem web(String user) throws Exception {
    return connect(configuration("webhdfs://" + WEB), user);
  }

  /** A client that begins with {@code preferred} and fails over to the second gateway. */
  static DistributedFileSystem nameservice(String preferred) throws Exception {
    return nameservice(preferred, "ConfiguredFailoverProxyProvider");
  }

  static DistributedFileSystem nameservice(String preferred, String provider) throws Exception {
    Configuration conf = configuration("hdfs://prod");
    conf.set("dfs.nameservices", "prod");
    conf.set("dfs.ha.namenodes.prod", "a,b");
    conf.set("dfs.namenode.rpc-address.prod.a", preferred);
    conf.set("dfs.namenode.rpc-address.prod.b", SECOND);
    conf.setBoolean("dfs.client.failover.random.order", false);
    conf.set("dfs.client.failover.proxy.provider.prod", "org.apache.hadoop.hdfs.server.namenode.ha." + provider);
    return (DistributedFileSystem) connect(conf, SUPERUSER);
  }

  static Victim victim() {
    Assume.assumeFalse(IS_HDFS);
    String[] parts = VICTIMS.remove().split("/");
    return new Victim(parts[0], Long.parseLong(parts[1]));
  }

  /** A bucket is always snapshottable. */
  static void allowSnapshots(DistributedFileSystem fs, Path bucket) throws IOException {
    if (IS_HDFS) {
      fs.allowSnapshot(bucket);
    }
  }

  static void ozone(String... words) throws Exception {
    ProcessBuilder builder = new ProcessBuilder(System.getProperty("ozone"), "--config", System.getProperty("ozone.conf")).redirectErrorStream(true);
    builder.command().addAll(List.of(words));
    Process command = builder.start();
    assertEquals(new String(command.getInputStream().readAllBytes()), 0, command.waitFor());
  }

  static void distcp(Object... words) throws Exception {
    Configuration conf = configuration("hdfs://" + FIRST);
    assertEquals("DistCp's exit code", 0, ToolRunner.run(conf, new DistCp(conf, null), Arrays.stream(words).map(String::valueOf).toArray(String[]::new)));
  }

  static FsPermission mode(int bits) {
    return new FsPermission((short) bits);
  }

  /** Text of about this length in which no line repeats. */
  static String lines(int bytes) {
    StringBuilder text = new StringBuilder();
    while (text.length() < bytes) {
      text.append(text.length()).append('\n');
    }
    return text.toString();
  }

  static FSDataOutputStream flush(FSDataOutputStream out, String text) throws IOException {
    out.write(text.getBytes(UTF_8));
    out.hflush();
    return out;
  }

  static void finish(FSDataOutputStream out, String text) throws IOException {
    // Both may throw the same exception, which try-with-resources turns into an IllegalArgumentException.
    out.write(text.getBytes(UTF_8));
    out.close();
  }

  static String read(FileSystem fs, Path path) throws IOException {
    try (FSDataInputStream in = fs.open(path)) {
      return new String(in.readAllBytes(), UTF_8);
    }
  }

  static List<String> names(FileSystem fs, Path path) throws IOException {
    return Arrays.stream(fs.listStatus(path)).map(status -> status.getPath().getName()).toList();
  }

  void assertClosedWith(String text, Path path) throws IOException {
    assertTrue(path + " is still open", b.isFileClosed(path));
    assertEquals("length", text.length(), b.getFileStatus(path).getLen());
    assertArrayEquals(text.getBytes(UTF_8), read(b, path).getBytes(UTF_8));
  }

  /** The client leaves some of the server's exceptions in a RemoteException. */
  static void assertFails(Class<? extends IOException> expected, ThrowingRunnable call) {
    IOException error = assertThrows(IOException.class, call);
    String thrown = error instanceof RemoteException remote ? remote.getClassName() : error.getClass().getName();
    assertTrue("expected " + expected.getSimpleName() + ", got " + error, thrown.equals(expected.getName()));
  }

  static void await(String what, int seconds, Callable<Boolean> holds) throws Exception {
    for (long end = System.nanoTime() + seconds * 1_000_000_000L; !holds.call(); Thread.sleep(200)) {
      assertTrue("timed out waiting for " + what, System.nanoTime() < end);
    }
  }

  void recover(Path path) throws Exception {
    b.recoverLease(path);
    await("the recovery", 30, () -> b.isFileClosed(path));
  }
}
