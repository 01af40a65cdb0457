import java.nio.file.Files;
import java.util.*;
import java.util.function.Consumer;
import java.util.function.Function;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FsShell;
import org.apache.hadoop.hdfs.tools.DFSAdmin;
import org.apache.hadoop.hdfs.tools.snapshot.LsSnapshottableDir;
import org.apache.hadoop.hdfs.tools.snapshot.SnapshotDiff;
import org.apache.hadoop.util.Tool;

/** The commands of `hdfs dfs`, those of `hdfs dfsadmin` for quotas and snapshots, and `hdfs snapshotDiff`. */
final class ShellCalls extends Generator {
  ShellCalls(long seed, Side hdfs, Set<String> without) {
    super(seed, hdfs, without);
    addWrites();
    addReads();
    addPermissions(hasAcls ? 1 : 0);
    addXattrs(hasXattrs ? 1 : 0);
    addQuotas(hasQuotas ? 1 : 0);
    addSnapshots(hasSnapshots ? 1 : 0);
  }

  /** The shell derives names from the last component of a path, which therefore must not be an inode number. */
  private static Target named(Target target) {
    return target.form() == Target.Form.INODES && target.anchor().equals(target.path()) ? Target.of(target.path()) : target;
  }

  private static List<Target> targets(Object... words) {
    return Arrays.stream(words).filter(Target.class::isInstance).map(word -> named((Target) word)).toList();
  }

  /** A word is a Target, the bytes of a local file, or text that is split at spaces. */
  private Call command(Function<Configuration, Tool> tool, String user, Consumer<Tree> onSuccess, Object... words) {
    String name = name();
    List<String> shown = Arrays.stream(words).map(word -> word instanceof byte[] bytes ? "{" + bytes.length + " bytes}" : word instanceof Target ? "PATH" : "" + word).toList();
    Call.Caller caller = overRpc(user);
    return call(caller, targets(words), String.join(" ", shown).strip() + " (umask " + caller.umask() + ")", s -> {
      List<String> line = new ArrayList<>(name.startsWith("-") ? List.of(name) : List.of());
      for (Object word : words) {
        if (word instanceof Target target) {
          line.add(named(target).on(s.tree()).toString());
        } else if (word instanceof byte[] bytes) {
          java.nio.file.Path directory = Files.createDirectories(java.nio.file.Path.of(s.side() == hdfs ? "theirs" : "ours"));
          line.add(Files.write(directory.resolve("local"), bytes).toAbsolutePath().toString());
        } else if (!word.equals("")) {
          line.addAll(List.of(word.toString().split(" ")));
        }
      }
      ShellOutput.run(name, tool.apply(s.fs().getConf()), line, s.facts());
      if (!s.facts().hasFailed()) {
        onSuccess.accept(s.tree());
        // `-w` waits only for the length. HDFS's block recovery ends later, and sets the time again.
        if (name.equals("-truncate")) {
          s.side().awaitClosed(s.path());
        }
      }
    });
  }

  private Call dfs(Object... words) {
    return command(FsShell::new, user(pick(targets(words))), tree -> { }, words);
  }

  private Call privileged(Function<Configuration, Tool> tool, Object... words) {
    return command(tool, mostlySuperuser(), tree -> { }, words);
  }

  private String recursive() {
    return chance(20) ? "-R" : "";
  }

  private void addWrites() {
    add("-mkdir", 10, Effect.ENTRIES, () -> dfs(oneOf("", "-p"), fresh()));
    add("-put", 12, Effect.ENTRIES_AND_CONTENT, () -> dfs(oneOf("", "", "-f", "-d"), bytes(), chance(80) ? fresh() : any()));
    add("-touchz", 2, Effect.ENTRIES, () -> dfs(chance(80) ? fresh() : any()));
    add("-touch", 3, Effect.ENTRIES, () -> dfs(oneOf("", "-m", "-a", "-c"), "-t 201" + random.nextInt(7) + "0203:040506", chance(20) ? fresh() : any()));
    add("-appendToFile", 4, Effect.ENTRIES_AND_CONTENT, () -> dfs(bytes(), chance(85) ? file() : fresh()));
    add("-mv", 8, Effect.ENTRIES, () -> dfs(any(), chance(70) ? fresh() : any()));
    add("-cp", 5, Effect.ALL, () -> {
      Target from = chance(75) ? file() : any(), to = chance(80) ? fresh() : any();
      // Under another spelling, the shell would copy a directory into itself without end.
      return Target.isWithin(to.path(), from.path()) ? null : dfs(oneOf("", "-f", "-p", "-ptopax"), from, to);
    });
    add("-rm", 5, Effect.ENTRIES, () -> dfs(oneOf("", "-r", "-r -skipTrash", "-f"), any()));
    add("-rmdir", 2, Effect.ENTRIES, () -> dfs(oneOf("", "--ignore-fail-on-non-empty"), directory()));
    add("-setrep", 1, Effect.STATUS, () -> dfs(isBad() ? 1025 : oneOf(1, 2, 3), any()));
    // The shell waits a second for each block recovery.
    add("-truncate", 1, Effect.CONTENT, () -> {
      Target target = file();
      return dfs("-w", oneOf(0, length(target), length(target) + 1, length(target) / 2), target);
    });
    add("-concat", 4, Effect.ENTRIES_AND_CONTENT, () -> {
      List<Target> pieces = pieces(2);
      return pieces == null ? null : dfs(pieces.toArray());
    });
  }

  private void addReads() {
    add("-ls", 14, Effect.NONE, () -> dfs(oneOf("", "", "-R", "-d", "-C", "-h", "-S", "-r"), chance(15) ? Target.of(Target.child(directory().path(), "*")) : any()));
    for (String name : List.of("-cat", "-head", "-tail")) {
      add(name, 2, Effect.NONE, () -> dfs(file()));
    }
    add("-checksum", 2, Effect.NONE, () -> dfs(file()));
    add("-stat", 4, Effect.NONE, () -> dfs("%n,%F,%a,%A,%u,%g,%b,%y", any()));
    add("-test", 4, Effect.NONE, () -> dfs(oneOf("-e", "-d", "-f", "-s", "-z", "-r", "-w"), any()));
    add("-du", 4, Effect.NONE, () -> dfs(oneOf("", "-s", "-x"), any()));
    add("-count", 6, Effect.NONE, () -> dfs(oneOf("", "-q", "-u", "-q -v", "-x"), directory()));
    add("-find", 2, Effect.NONE, () -> dfs(directory(), oneOf("", "-name a*")));
  }

  private void addPermissions(int acls) {
    add("-chmod", 8, Effect.ALL, () -> {
      Target target = any();
      return dfs(recursive(), chance(60) ? String.format("%03o", mode(isDirectory(target))) : oneOf("g+w", "o-r", "a+rwX", "+t", "u=rwx,g=rx"), target);
    });
    add("-chown", 4, Effect.ALL, () -> privileged(FsShell::new, recursive(), pick(USERS) + oneOf("", ":" + pick(GROUPS)), any()));
    add("-chgrp", 4, Effect.ALL, () -> dfs(recursive(), pick(GROUPS), any()));
    add("-getfacl", 1 + 5 * acls, Effect.NONE, () -> dfs(recursive(), oneOf(any(), withAcl())));
    add("-setfacl", 10 * acls, Effect.ALL, () -> {
      Target target = any();
      String option = oneOf("-m", "-m", "-m", "--set", "-x", "-b", "-k");
      return dfs(recursive(), option, option.matches("-[bk]") ? "" : aclSpec(target, option.equals("--set"), !option.equals("-x")), target);
    });
  }

  private void addXattrs(int on) {
    add("-setfattr", 10 * on, Effect.XATTRS, () -> {
      boolean removes = chance(25);
      Target target = removes ? withXattrs() : any();
      String options = removes ? "-x " + xattrName(target, 90) : "-n " + xattrName(target, 30) + oneOf("", " -v text", " -v 0x00ff", " -v 0sAQID");
      return command(FsShell::new, user(target), tree -> tree.hasXattrs = true, options, target);
    });
    add("-getfattr", 6 * on, Effect.NONE, () -> {
      Target target = withXattrs();
      return dfs(recursive(), oneOf("-d", "-n " + xattrName(target, 85)), oneOf("", "-e hex", "-e base64"), target);
    });
  }

  private void addQuota(String name, int weight, Function<Target, Object> value) {
    add(name, weight, Effect.QUOTA, () -> {
      Target target = directory();
      // A quota of the root would outlast the episode.
      return target.path().equals("/") ? null : privileged(DFSAdmin::new, value.apply(target), target);
    });
  }

  private void addQuotas(int on) {
    addQuota("-setQuota", 6 * on, target -> isBad() ? 0 : nameQuota(target));
    addQuota("-clrQuota", 2 * on, target -> "");
    addQuota("-setSpaceQuota", 3 * on, target -> oneOf("1t", "2t"));
    addQuota("-clrSpaceQuota", 2 * on, target -> "");
  }

  private void addSnapshots(int on) {
    add("-allowSnapshot", on, Effect.STATUS, () -> privileged(DFSAdmin::new, "/"));
    add("-disallowSnapshot", on, Effect.STATUS, () -> hdfs.tree.snapshots.isEmpty() && chance(70) ? null : privileged(DFSAdmin::new, "/"));
    add("-createSnapshot", 4 * on, Effect.STATUS, () -> {
      String name = snapshotName();
      return command(FsShell::new, mostlySuperuser(), tree -> tree.snapshotCreated(name), "/", name);
    });
    add("-deleteSnapshot", 2 * on, Effect.STATUS, () -> {
      String name = snapshot();
      return command(FsShell::new, mostlySuperuser(), tree -> tree.snapshots.remove(name), "/", name);
    });
    add("-renameSnapshot", on, Effect.STATUS, () -> {
      String from = snapshot(), to = snapshotName();
      return command(FsShell::new, mostlySuperuser(), tree -> tree.snapshotRenamed(from, to), "/", from, to);
    });
    add("snapshotDiff", 8 * on, Effect.NONE, () -> hdfs.tree.snapshots.isEmpty() ? null : privileged(SnapshotDiff::new, "/", snapshot(), oneOf(".", snapshot())));
    add("lsSnapshottableDir", on, Effect.NONE, () -> privileged(conf -> {
      Tool tool = new LsSnapshottableDir();
      tool.setConf(conf);
      return tool;
    }));
  }
}
