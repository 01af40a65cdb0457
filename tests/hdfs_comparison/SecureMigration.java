import java.io.IOException;
import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.fs.permission.AclStatus;
import org.apache.hadoop.fs.permission.AclUtil;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.tools.DistCp;
import org.apache.hadoop.util.ToolRunner;

/**
 * Copies from the HDFS in the property "source" to the cluster in "hdfs", and prints how they differ.
 * Each interface has a SecureTree of its own, in the directory of its name.
 */
public class SecureMigration {
  private static final Configuration CONF = new Configuration();
  private static final List<String> INTERFACES = List.of(System.getProperty("interfaces").split(","));
  private static final String SNAPSHOT = "moved";
  private static final int PLACES_SHOWN_MAX = 6;

  private final FileSystem source = open("source");
  private final FileSystem target = open("hdfs");
  private final Map<String, SecureAccess> clients = new HashMap<>();
  /** The places of each kind of difference since the last report. */
  private final Map<String, List<String>> differences = new TreeMap<>();
  private boolean hasFailed;

  private SecureMigration() throws IOException {}

  public static void main(String[] arguments) {
    try {
      CONF.addResource("ozone-site.xml");
      CONF.setInt("dfs.replication", 1);
      // Closing a file otherwise often waits 400 ms for the DataNode's report.
      CONF.setInt("dfs.client.block.write.locateFollowingBlock.initial.delay.ms", 10);
      CONF.setInt("dfs.client.block.write.locateFollowingBlock.retries", 12);
      UserGroupInformation.loginUserFromKeytab("admin", keytab("admin"));
      SecureMigration migration = new SecureMigration();
      migration.move();
      migration.compareAccess();
      System.exit(migration.hasFailed ? 1 : 0);
    } catch (Throwable error) {
      error.printStackTrace(System.out);
      System.exit(1);
    }
  }

  private static String keytab(String user) {
    return System.getProperty("keytabs") + "/" + user + ".keytab";
  }

  private static FileSystem open(String name) throws IOException {
    return FileSystem.newInstance(URI.create(System.getProperty(name)), CONF);
  }

  /** As in the manual, DistCp runs twice, and the source changes in between. */
  private void move() throws Exception {
    byte[] large = new byte[(3 << 20) + 5];
    new Random(1).nextBytes(large);
    SecureTree.write(source, new Path("/live/large"), large, "alice hr 644 user:bob:rw-");
    SecureTree.write(source, new Path("/live/rewritten"), "before".getBytes(), "bob staff 644");
    SecureTree.write(source, new Path("/live/deleted/file"), SecureTree.CONTENT, "carol guests 600");
    distCp();
    SecureTree.protect(source, new Path("/live/large"), "carol staff 640 user:bob:---");
    SecureTree.write(source, new Path("/live/rewritten"), "behind".getBytes(), "bob staff 600");
    source.delete(new Path("/live/deleted"), true);
    for (String name : INTERFACES) {
      SecureTree.create(source, "/" + name);
    }
    distCp();
    compareTrees("after DistCp", "/", Set.of());
  }

  private void distCp() throws Exception {
    String[] words = {"-Ddfs.checksum.combine.mode=COMPOSITE_CRC", "-update", "-delete", "-pugpaxt", source.getUri() + "/", target.getUri() + "/"};
    Configuration conf = new Configuration(CONF);
    int code = ToolRunner.run(conf, new DistCp(conf, null), words);
    if (code != 0) {
      throw new IOException("DistCp failed with " + code);
    }
  }

  private void compareAccess() throws Exception {
    for (FileSystem fs : List.of(source, target)) {
      ((DistributedFileSystem) fs).allowSnapshot(new Path("/"));
      fs.createSnapshot(new Path("/"), SNAPSHOT);
    }
    for (String name : INTERFACES) {
      Set<SecureAccess.Action> actions = EnumSet.allOf(SecureAccess.Action.class);
      boolean isHdfs = name.endsWith("hdfs");
      actions.removeIf(action -> action == SecureAccess.Action.APPEND && !isHdfs || action == SecureAccess.Action.RENAME && name.equals("s3"));
      compareVerdicts(name, "/" + name, actions);
      // This finds an action that had an effect although it was denied, or none although it was allowed.
      compareTrees("after the actions over " + name, "/" + name, Set.of("time"));
      // A snapshot keeps the permissions that it was taken with.
      for (FileSystem fs : List.of(source, target)) {
        SecureTree.protect(fs, new Path("/" + name, "private"), "alice hr 755");
        SecureTree.protect(fs, new Path("/" + name, "home/file"), "carol guests 600");
      }
      compareVerdicts(name, "/.snapshot/" + SNAPSHOT + "/" + name, EnumSet.of(SecureAccess.Action.READ, SecureAccess.Action.LIST));
    }
  }

  private void compareVerdicts(String name, String root, Set<SecureAccess.Action> actions) throws Exception {
    int count = 0, denied = 0;
    for (SecureAccess.Action action : actions) {
      Set<String> outcomes = new HashSet<>();
      for (SecureTree.Directory directory : SecureTree.DIRECTORIES) {
        for (String user : SecureTree.USERS) {
          String path = root + "/" + directory.name() + switch (action) {
            case LIST -> "";
            case READ, APPEND, RENAME -> "/file";
            case CREATE, OVERWRITE, DELETE -> "/" + action.name().toLowerCase(Locale.ROOT) + "-" + user;
          };
          boolean sendsNoMode = action == SecureAccess.Action.OVERWRITE && Set.of("ofs", "s3").contains(name);
          String expected = sendsNoMode ? overwriteWithoutMode(user, new Path(path)) : attempt("source", user, action, path);
          compare(action.name(), user + "@" + directory.name(), expected, attempt(name, user, action, path));
          outcomes.add(expected.split(" ")[0]);
          denied += expected.equals(SecureAccess.DENIED) ? 1 : 0;
          count++;
        }
      }
      if (!outcomes.equals(Set.of(SecureAccess.ALLOWED, SecureAccess.DENIED))) {
        throw new AssertionError("HDFS must allow " + action + " in some cases and deny it in the others, got " + outcomes);
      }
    }
    report(name + " in " + root + ": " + count + " actions, of which HDFS denies " + denied);
  }

  /** The rule of docs/clients/permissions.md, applied to HDFS: an overwritten file keeps its owner, group, mode and ACL. */
  private String overwriteWithoutMode(String user, Path path) throws Exception {
    AclStatus old = source.getAclStatus(path);
    String verdict = attempt("source", user, SecureAccess.Action.OVERWRITE, path.toString());
    source.setOwner(path, old.getOwner(), old.getGroup());
    source.setAcl(path, AclUtil.getAclFromPermAndEntries(old.getPermission(), old.getEntries()));
    return verdict;
  }

  private String attempt(String name, String user, SecureAccess.Action action, String path) throws Exception {
    if (!clients.containsKey(name + user)) {
      clients.put(name + user, connect(name, user));
    }
    String verdict = clients.get(name + user).attempt(action, path);
    if (action == SecureAccess.Action.RENAME && verdict.equals(SecureAccess.ALLOWED)) {
      boolean isBack = (name.equals("source") ? source : target).rename(new Path(path + SecureAccess.RENAMED), new Path(path));
      return isBack ? verdict : "without effect";
    }
    return verdict;
  }

  private static SecureAccess connect(String name, String user) throws Exception {
    String root = System.getProperty(name);
    if (name.equals("s3")) {
      return new SecureAccess.S3(root, System.getProperty("s3." + user));
    }
    UserGroupInformation login = UserGroupInformation.loginUserFromKeytabAndReturnUGI(user, keytab(user));
    SecureAccess access = new SecureAccess.Hadoop(login.doAs((PrivilegedExceptionAction<FileSystem>) () -> open(name)), root);
    return (action, path) -> login.doAs((PrivilegedExceptionAction<String>) () -> access.attempt(action, path));
  }

  private void compareTrees(String when, String root, Set<String> ignored) throws IOException {
    Map<String, Map<String, String>> expected = SecureTree.describe(source, new Path(root)), found = SecureTree.describe(target, new Path(root));
    found.keySet().forEach(path -> compare("exists", path, expected.containsKey(path), true));
    expected.forEach((path, properties) -> {
      compare("exists", path, true, found.containsKey(path));
      found.getOrDefault(path, Map.of()).forEach((property, value) -> {
        if (!ignored.contains(property)) {
          compare(property, path, properties.get(property), value);
        }
      });
    });
    report(when + ": " + expected.size() + " files and directories");
  }

  private void compare(String what, String place, Object expected, Object found) {
    if (!expected.equals(found)) {
      String difference = what + ": HDFS " + expected + ", the copy " + found;
      System.err.println("DIFFERENCE " + place + ": " + difference);
      differences.computeIfAbsent(what.equals("time") ? what : difference, kind -> new ArrayList<>()).add(place);
    }
  }

  private void report(String title) {
    System.out.println(title + "; " + differences.values().stream().mapToInt(List::size).sum() + " differences");
    differences.forEach((kind, places) ->
        System.out.println("  " + places.size() + " x " + kind + ": " + places.stream().limit(PLACES_SHOWN_MAX).toList()));
    hasFailed |= !differences.isEmpty();
    differences.clear();
  }
}
