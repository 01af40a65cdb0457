import java.io.IOException;
import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.*;
import java.util.concurrent.TimeoutException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.io.IOUtils;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.security.UserGroupInformation;

/** One cluster, with its clients and open streams. */
final class Side {
  static final Path ROOT = new Path("/");
  private static final long RECOVERY_MS_MAX = 20_000;

  record Stream(FSDataOutputStream out, long fileId, Call.Caller caller) { }

  record Response(Facts result, Facts state) { }

  /** What a call works with. */
  record Session(Side side, FileSystem fs, List<Path> paths, Facts facts) {
    Path path() {
      return paths.get(0);
    }

    DistributedFileSystem dfs() {
      return (DistributedFileSystem) fs;
    }

    Tree tree() {
      return side.tree;
    }
  }

  private record Client(UserGroupInformation user, FileSystem fs) { }

  private final Configuration defaults = new HdfsConfiguration();
  private final Map<Call.Caller, Client> clients = new HashMap<>();
  private final String[] addresses;
  private long lastChangeMs;
  final DistributedFileSystem superuser;
  final SortedMap<Integer, Stream> streams = new TreeMap<>();
  /** The streams whose lease was recovered. */
  final Set<Stream> revoked = new HashSet<>();
  Tree tree;

  Side(String addresses) throws Exception {
    this.addresses = addresses.split(",");
    try (FileSystem fs = FileSystem.newInstance(URI.create("hdfs://" + this.addresses[0]), defaults)) {
      defaults.setInt("dfs.bytes-per-checksum", fs.getServerDefaults(ROOT).getBytesPerChecksum());
    }
    superuser = (DistributedFileSystem) client(Call.Caller.SUPERUSER).fs;
    tree = new Tree(superuser);
  }

  private Client client(Call.Caller caller) throws Exception {
    if (!clients.containsKey(caller)) {
      Configuration conf = new Configuration(defaults);
      conf.set(FsPermission.UMASK_LABEL, caller.umask());
      FileSystem.setDefaultUri(conf, URI.create((caller.route() == Call.Route.WEBHDFS ? "webhdfs://" : "hdfs://") + addresses[caller.route().ordinal()]));
      UserGroupInformation user = UserGroupInformation.createRemoteUser(caller.user());
      clients.put(caller, new Client(user, user.doAs((PrivilegedExceptionAction<FileSystem>) () -> FileSystem.get(conf))));
    }
    return clients.get(caller);
  }

  Response send(Call call) throws Exception {
    Facts result = new Facts(), state = new Facts();
    tree.callNumber++;
    Client client = client(call.caller());
    // Two changes within a millisecond would have the same modification time.
    while (call.effect() != Effect.NONE && System.currentTimeMillis() == lastChangeMs) {
      Thread.yield();
    }
    client.user.doAs((PrivilegedExceptionAction<Void>) () -> {
      try {
        call.action().run(new Session(this, client.fs, call.targets().stream().map(target -> target.on(tree)).toList(), result));
      } catch (Exception error) {
        result.fail(error);
      }
      return null;
    });
    // A call that fails may have created parents. HDFS also deletes the file to overwrite before it checks the name quota.
    boolean failsCleanly = !call.name().startsWith("create") && call.targets().stream().noneMatch(target -> target.path().endsWith("/.snapshot"))
        && call.targets().stream().allMatch(target -> tree.entries.containsKey(Target.parent(target.path())));
    if (call.effect() != Effect.NONE && (Episode.IS_TRACED || !result.hasThrown() || !failsCleanly)) {
      lastChangeMs = System.currentTimeMillis();
      try {
        tree.refresh(call, Episode.IS_TRACED ? Effect.ALL : call.effect(), state);
      } catch (IOException | RuntimeException error) {
        state.fail(error);
      }
    }
    return new Response(result, state);
  }

  void awaitClosed(Path file) throws Exception {
    long end = System.currentTimeMillis() + RECOVERY_MS_MAX;
    while (!superuser.isFileClosed(file)) {
      if (System.currentTimeMillis() > end) {
        throw new TimeoutException(file + " is still open");
      }
      Thread.sleep(3);
    }
  }

  /** Removes all that an episode has left. */
  void reset(short mode) throws IOException {
    boolean hadXattrs = tree.hasXattrs;
    tree = new Tree(superuser);
    streams.values().forEach(stream -> IOUtils.closeStream(stream.out));
    streams.clear();
    revoked.clear();
    for (FileStatus snapshot : superuser.listStatus(new Path("/.snapshot"))) {
      try {
        superuser.deleteSnapshot(ROOT, snapshot.getPath().getName());
      } catch (RemoteException error) {
        // HDFS can fail after it has deleted the snapshot, when it lowers the replication of a block that it has just removed.
        if (!error.getMessage().contains("BlockCollection.getStoragePolicyID") || superuser.exists(snapshot.getPath())) {
          throw error;
        }
      }
    }
    for (FileStatus child : superuser.listStatus(ROOT)) {
      superuser.delete(child.getPath(), true);
    }
    Path raw = new Path("/.reserved/raw");
    for (String name : hadXattrs ? superuser.listXAttrs(raw) : List.<String>of()) {
      superuser.removeXAttr(raw, name);
    }
    if (superuser.getFileStatus(ROOT).hasAcl()) {
      superuser.removeAcl(ROOT);
    }
    superuser.setOwner(ROOT, Call.Caller.SUPERUSER.user(), "supergroup");
    superuser.setPermission(ROOT, new FsPermission(mode));
    superuser.setTimes(ROOT, System.currentTimeMillis(), -1);
  }
}
