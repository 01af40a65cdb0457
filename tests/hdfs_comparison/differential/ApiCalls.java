import java.io.IOException;
import java.util.*;
import java.util.function.Supplier;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.DFSOutputStream;
import org.apache.hadoop.hdfs.client.HdfsDataOutputStream;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.hdfs.web.WebHdfsFileSystem;

/** The calls of Hadoop's FileSystem. */
final class ApiCalls extends Generator {
  private static final int STREAMS_MAX = 3, BUFFER_BYTES = 4096, BLOCK_BYTES = 1 << 20;

  private int streamCount;

  ApiCalls(long seed, Side hdfs, Set<String> without) {
    super(seed, hdfs, without);
    addNamespace();
    addData();
    addAttributes();
    addStatus();
    addStreams(hasStreams ? 1 : 0);
    addAcls(hasAcls ? 1 : 0);
    addXattrs(hasXattrs ? 1 : 0);
    addQuotas(hasQuotas ? 1 : 0);
    addSnapshots(hasSnapshots ? 1 : 0);
  }

  private Call.Caller caller(String user) {
    return chance(8) && uses("webhdfs") ? new Call.Caller(user, Call.Route.WEBHDFS) : overRpc(user);
  }

  private Call on(Target target, Object arguments, Call.Action action) {
    return call(caller(user(target)), List.of(target), arguments, action);
  }

  @SuppressWarnings("deprecation")
  private void addNamespace() {
    add("mkdirs", 10, Effect.ENTRIES, () -> {
      Target target = fresh();
      Call.Caller caller = caller(user(target));
      FsPermission mode = new FsPermission(mode(true));
      return call(caller, List.of(target), mode + " umask " + caller.umask(), s -> s.facts().result(s.fs().mkdirs(s.path(), mode)));
    });
    add("rename", 8, Effect.ENTRIES, () -> {
      Target from = any(), to = chance(75) ? fresh() : any();
      return call(caller(user(oneOf(from, to))), List.of(from, to), "", s -> s.facts().result(s.fs().rename(s.path(), s.paths().get(1))));
    });
    add("rename2", 8, Effect.ENTRIES, () -> {
      Options.Rename option = oneOf(Options.Rename.NONE, Options.Rename.OVERWRITE);
      Target from = any();
      Target to = chance(option == Options.Rename.NONE ? 90 : 40) ? fresh() : isDirectory(from) ? directory() : file();
      return call(caller(user(oneOf(from, to))), List.of(from, to), option, s -> {
        if (s.fs() instanceof WebHdfsFileSystem web) {
          web.rename(s.path(), s.paths().get(1), option);
        } else {
          s.dfs().rename(s.path(), s.paths().get(1), option);
        }
      });
    });
    add("delete", 6, Effect.ENTRIES, () -> {
      boolean isRecursive = chance(55);
      return on(any(), "recursive=" + isRecursive, s -> s.facts().result(s.fs().delete(s.path(), isRecursive)));
    });
  }

  private Call create(boolean isRecursive, boolean staysOpen) {
    boolean overwrites = chance(45);
    Target target = overwrites && chance(50) ? file() : fresh();
    FsPermission mode = new FsPermission(mode(false));
    return write(target, mode + " overwrite=" + overwrites, staysOpen, s -> isRecursive
        ? s.fs().create(s.path(), mode, overwrites, BUFFER_BYTES, (short) 1, BLOCK_BYTES, null)
        : s.fs().createNonRecursive(s.path(), mode, overwrites, BUFFER_BYTES, (short) 1, BLOCK_BYTES, null));
  }

  private Call append(boolean staysOpen) {
    boolean startsBlock = chance(20);
    return write(file(), "newBlock=" + startsBlock, staysOpen, s -> startsBlock && !(s.fs() instanceof WebHdfsFileSystem)
        ? s.dfs().append(s.path(), EnumSet.of(CreateFlag.APPEND, CreateFlag.NEW_BLOCK), BUFFER_BYTES, null)
        : s.fs().append(s.path()));
  }

  private interface Opener {
    FSDataOutputStream open(Side.Session session) throws IOException;
  }

  private Call write(Target target, String arguments, boolean staysOpen, Opener opener) {
    Call.Caller caller = staysOpen ? overRpc(user(target)) : caller(user(target));
    String described = arguments + " umask " + caller.umask();
    if (staysOpen) {
      int number = ++streamCount;
      return hdfs.streams.size() >= STREAMS_MAX ? null : call(caller, List.of(target), described + ", stream " + number, s -> {
        FSDataOutputStream out = opener.open(s);
        long id = ((DFSOutputStream) out.getWrappedStream()).getFileId();
        s.side().streams.put(number, new Side.Stream(out, id, caller));
        s.tree().openFiles("").add(id);
        s.facts().put("position", out.getPos());
      });
    }
    // Apache's WebHDFS closes the connection when it rejects a write, so the client of a long body may miss the exception.
    byte[] drawn = bytes(), bytes = caller.route() == Call.Route.WEBHDFS ? Arrays.copyOf(drawn, Math.min(drawn.length, 1024)) : drawn;
    return call(caller, List.of(target), described + ", " + bytes.length + " bytes", s -> {
      try (FSDataOutputStream out = opener.open(s)) {
        out.write(bytes);
      }
    });
  }

  private void addData() {
    add("create", 12, Effect.ENTRIES, () -> create(true, false));
    add("createNonRecursive", 3, Effect.ENTRIES, () -> create(false, false));
    add("append", 5, Effect.CONTENT, () -> append(false));
    add("read", 10, Effect.NONE, () -> {
      Target target = file();
      int offset = chance(60) ? 0 : random.nextInt(Math.max(1, length(target)));
      return on(target, "from " + offset, s -> {
        try (FSDataInputStream in = s.fs().open(s.path())) {
          in.seek(offset);
          s.facts().put("bytes", Tree.digest(in.readAllBytes()));
        }
      });
    });
    add("truncate", 4, Effect.CONTENT, () -> {
      Target target = file();
      int old = length(target), length = isBad() ? oneOf(-1, old + 1) : chance(20) ? oneOf(0, old, old / 512 * 512) : random.nextInt(old + 1);
      return on(target, length, s -> {
        s.facts().result(s.fs().truncate(s.path(), length));
        s.side().awaitClosed(s.path());
      });
    });
    add("concat", 5, Effect.ENTRIES_AND_CONTENT, () -> {
      List<Target> pieces = pieces(1);
      return pieces == null ? null
          : call(caller(user(pieces.get(0))), pieces, "", s -> s.fs().concat(s.path(), s.paths().stream().skip(1).toArray(Path[]::new)));
    });
  }

  private interface StreamAction {
    void run(Side.Session session, int number, Side.Stream stream) throws IOException;
  }

  /** A stream is lost if its file was deleted or recovered. When HDFS's client notices that depends on timing, so it only writes a byte and closes. */
  private Call onStream(boolean isLost, StreamAction action) {
    if (hdfs.streams.isEmpty()) {
      return null;
    }
    int number = pick(hdfs.streams.keySet());
    Side.Stream stream = hdfs.streams.get(number);
    Optional<String> path = hdfs.tree.pathOf(stream.fileId());
    if (isLost != (path.isEmpty() || hdfs.revoked.contains(stream))) {
      return null;
    }
    byte[] bytes = isLost ? new byte[1] : bytes();
    return call(stream.caller(), path.map(Target::of).stream().toList(), "stream " + number + " after " + bytes.length + " more bytes", s -> {
      Side.Stream own = s.side().streams.get(number);
      if (!isLost) {
        own.out().write(bytes);
      }
      action.run(s, number, own);
    });
  }

  private void addStreams(int on) {
    Supplier<Target> openFile = () -> chance(30) ? file()
        : existing(entry -> hdfs.streams.isEmpty() ? entry.status().isFile() : hdfs.tree.openFiles("").contains(entry.id()));
    add("createStream", 4 * on, Effect.ENTRIES, () -> create(true, true));
    add("appendStream", 4 * on, Effect.CONTENT, () -> append(true));
    add("hflush", 6 * on, Effect.CONTENT, () -> onStream(false, (s, number, stream) -> stream.out().hflush()));
    add("hsync", 2 * on, Effect.CONTENT, () -> onStream(false, (s, number, stream) -> stream.out().hsync()));
    add("hsyncLength", 5 * on, Effect.CONTENT, () -> onStream(false, (s, number, stream) -> {
      ((HdfsDataOutputStream) stream.out()).hsync(EnumSet.of(HdfsDataOutputStream.SyncFlag.UPDATE_LENGTH));
      s.facts().put("updated length", s.side().superuser.getFileStatus(s.path()).getLen());
    }));
    add("close", 5 * on, Effect.CONTENT, () -> onStream(false, (s, number, stream) -> {
      s.side().streams.remove(number);
      s.tree().openFiles("").remove(stream.fileId());
      stream.out().close();
    }));
    add("closeLost", 12 * on, Effect.CONTENT, () -> onStream(true, (s, number, stream) -> {
      s.side().streams.remove(number);
      try {
        stream.out().write(1);
        stream.out().close();
        s.facts().result("accepted");
      } catch (IOException rejected) {
        s.facts().result("rejected");
        org.apache.hadoop.io.IOUtils.closeStream(stream.out());
      }
    }));
    add("recoverLease", 2 * on, Effect.CONTENT, () -> {
      Target target = openFile.get();
      return call(overRpc(user(target)), List.of(target), "", s -> {
        s.facts().result(s.dfs().recoverLease(s.path()));
        s.side().awaitClosed(s.path());
        long id = Tree.idOf(s.side().superuser.getFileStatus(s.path()));
        s.tree().openFiles("").remove(id);
        s.side().streams.values().stream().filter(stream -> stream.fileId() == id).forEach(s.side().revoked::add);
      });
    });
    add("isFileClosed", 3 * on, Effect.NONE, () -> {
      Target target = openFile.get();
      return call(overRpc(user(target)), List.of(target), "", s -> s.facts().result(s.dfs().isFileClosed(s.path())));
    });
  }

  private void addAttributes() {
    add("setPermission", 10, Effect.STATUS, () -> {
      Target target = any();
      FsPermission mode = new FsPermission(mode(isDirectory(target)));
      return on(target, mode, s -> s.fs().setPermission(s.path(), mode));
    });
    add("setOwner", 8, Effect.STATUS, () -> {
      Target target = any();
      String owner = chance(45) ? pick(USERS) : null, group = owner == null || chance(50) ? pick(GROUPS) : null;
      String user = owner != null && chance(70) ? superuser() : user(target);
      return call(caller(user), List.of(target), owner + ":" + group, s -> s.fs().setOwner(s.path(), owner, group));
    });
    add("setTimes", 4, Effect.STATUS, () -> {
      long mtime = chance(80) ? random.nextLong(Tree.CHOSEN_TIME_MAX) : -1, atime = chance(40) ? random.nextLong(Tree.CHOSEN_TIME_MAX) : -1;
      return on(any(), "mtime " + mtime + " atime " + atime, s -> {
        s.fs().setTimes(s.path(), mtime, atime);
        if (atime >= 0) {
          s.facts().put("atime", s.side().superuser.getFileStatus(s.path()).getAccessTime());
        }
      });
    });
    add("setReplication", 2, Effect.STATUS, () -> {
      int factor = isBad() ? oneOf(0, 1025) : oneOf(1, 2, 3);
      return on(file(), factor, s -> s.facts().result(s.fs().setReplication(s.path(), (short) factor)));
    });
  }

  private void addStatus() {
    add("access", 12, Effect.NONE, () -> {
      FsAction action = oneOf(FsAction.READ, FsAction.READ, FsAction.WRITE, oneOf(FsAction.values()));
      return call(caller(pick(USERS)), List.of(any()), action, s -> s.fs().access(s.path(), action));
    });
    add("getFileStatus", 10, Effect.NONE, () -> {
      Target target = any();
      return on(target, "", s -> {
        FileStatus status = s.fs().getFileStatus(s.path());
        s.tree().describe(s.facts(), "", target.snapshot(), status);
        s.facts().put("children", ((HdfsFileStatus) status).getChildrenNum());
        s.facts().put("replication", status.getReplication()).put("block size", status.getBlockSize());
      });
    });
    add("listStatus", 10, Effect.NONE, () -> {
      Target target = chance(85) ? directory() : file();
      return on(target, "", s -> describe(s, target, List.of(s.fs().listStatus(s.path()))));
    });
    add("listLocatedStatus", 3, Effect.NONE, () -> {
      Target target = directory();
      return call(overRpc(user(target)), List.of(target), "", s -> {
        List<FileStatus> listed = new ArrayList<>();
        for (RemoteIterator<LocatedFileStatus> entries = s.fs().listLocatedStatus(s.path()); entries.hasNext();) {
          listed.add(entries.next());
        }
        describe(s, target, listed);
      });
    });
  }

  private static void describe(Side.Session s, Target target, List<FileStatus> listed) {
    List<String> names = new ArrayList<>();
    for (FileStatus status : listed) {
      String name = status.getPath().toUri().getPath().replaceAll("inodes/\\d+", "inodes/ID");
      names.add(name);
      s.tree().describe(s.facts(), name, target.snapshot(), status);
      s.facts().put(name, "children", ((HdfsFileStatus) status).getChildrenNum());
    }
    s.facts().put("order", names.stream().filter(name -> name.matches(".*/[\\p{ASCII}&&[^/]]*")).toList()).put("order of non-ASCII names", names);
  }

  private void addAcls(int on) {
    add("setAcl", 5 * on, Effect.STATUS, () -> {
      Target target = any();
      String spec = aclSpec(target, true, true);
      return on(target, spec, s -> s.fs().setAcl(s.path(), AclEntry.parseAclSpec(spec, true)));
    });
    add("modifyAclEntries", 8 * on, Effect.STATUS, () -> {
      Target target = any();
      String spec = aclSpec(target, false, true);
      return on(target, spec, s -> s.fs().modifyAclEntries(s.path(), AclEntry.parseAclSpec(spec, true)));
    });
    add("removeAclEntries", 4 * on, Effect.STATUS, () -> {
      Target target = withAcl();
      String spec = aclSpec(target, false, false);
      return on(target, spec, s -> s.fs().removeAclEntries(s.path(), AclEntry.parseAclSpec(spec, false)));
    });
    add("removeDefaultAcl", 2 * on, Effect.STATUS, () -> on(withAcl(), "", s -> s.fs().removeDefaultAcl(s.path())));
    add("removeAcl", 2 * on, Effect.STATUS, () -> on(withAcl(), "", s -> s.fs().removeAcl(s.path())));
    add("getAclStatus", 6 * on, Effect.NONE, () -> on(oneOf(any(), withAcl()), "", s -> {
      AclStatus status = s.fs().getAclStatus(s.path());
      s.facts().put("ACL", status).put("mode", status.getPermission());
    }));
  }

  private void addXattrs(int on) {
    add("setXAttr", 12 * on, Effect.XATTRS, () -> {
      Target target = any();
      String name = xattrName(target, 30);
      byte[] value = chance(8) ? null : Arrays.copyOf(bytes(), random.nextInt(20));
      EnumSet<XAttrSetFlag> flags = chance(75) ? EnumSet.allOf(XAttrSetFlag.class) : EnumSet.of(oneOf(XAttrSetFlag.values()));
      byte[] sent = isBad() ? new byte[16_384] : value;
      Call.Caller caller = sent == value ? caller(user(target)) : overRpc(user(target));
      return call(caller, List.of(target), name + " " + (sent == null ? null : sent.length + " bytes") + " " + flags, s -> {
        s.fs().setXAttr(s.path(), name, sent, flags);
        s.tree().hasXattrs = true;
      });
    });
    add("removeXAttr", 3 * on, Effect.XATTRS, () -> {
      Target target = withXattrs();
      String name = xattrName(target, 90);
      return on(target, name, s -> s.fs().removeXAttr(s.path(), name));
    });
    add("getXAttr", 4 * on, Effect.NONE, () -> {
      Target target = withXattrs();
      String name = xattrName(target, 90);
      return on(target, name, s -> s.facts().put("value", Arrays.toString(s.fs().getXAttr(s.path(), name))));
    });
    add("getXAttrs", 4 * on, Effect.NONE, () -> {
      Target target = withXattrs();
      List<String> names = chance(60) ? List.of() : List.of(xattrName(target, 95), xattrName(target, 85));
      return on(target, names, s -> s.facts().put("xattrs", Tree.printable(names.isEmpty() ? s.fs().getXAttrs(s.path()) : s.fs().getXAttrs(s.path(), names))));
    });
    add("listXAttrs", 3 * on, Effect.NONE, () -> on(withXattrs(), "", s -> s.facts().put("names", new TreeSet<>(s.fs().listXAttrs(s.path())))));
  }

  private void addQuotas(int on) {
    add("setQuota", 6 * on, Effect.QUOTA, () -> {
      Target target = directory();
      long quota = isBad() ? oneOf(0, -5) : chance(20) ? HdfsConstants.QUOTA_RESET : nameQuota(target);
      // HDFS cannot clear the name quota of the root, so it would outlast the episode.
      return target.path().equals("/") ? null
          : call(caller(mostlySuperuser()), List.of(target), quota, s -> s.fs().setQuota(s.path(), quota, HdfsConstants.QUOTA_DONT_SET));
    });
    add("getQuotaUsage", 2 + 4 * on, Effect.NONE, () -> on(directory(), "", s -> describe(s.facts(), s.fs().getQuotaUsage(s.path()))));
    add("getContentSummary", 5, Effect.NONE, () -> on(oneOf(directory(), any()), "", s -> {
      ContentSummary summary = s.fs().getContentSummary(s.path());
      describe(s.facts(), summary);
      s.facts().put("length", summary.getLength()).put("files", summary.getFileCount()).put("directories", summary.getDirectoryCount());
    }));
  }

  private static void describe(Facts facts, QuotaUsage usage) {
    facts.put("names", usage.getFileAndDirectoryCount()).put("name quota", usage.getQuota());
    facts.put("space consumed", usage.getSpaceConsumed()).put("space quota", usage.getSpaceQuota());
  }

  private Call onSnapshots(Object arguments, Call.Action action) {
    return hdfs.tree.snapshots.isEmpty() && chance(90) ? null : call(caller(mostlySuperuser()), List.of(), arguments, action);
  }

  private void addSnapshots(int on) {
    add("createSnapshot", 4 * on, Effect.STATUS, () -> {
      String name = snapshotName();
      List<Target> other = isBad() ? List.of(any()) : List.of();
      return call(caller(mostlySuperuser()), other, name, s -> {
        s.facts().put("path", s.fs().createSnapshot(other.isEmpty() ? Side.ROOT : s.path(), name).toUri().getPath().replaceAll("inodes/\\d+", "inodes/ID"));
        s.tree().snapshotCreated(name);
      });
    });
    add("deleteSnapshot", 2 * on, Effect.STATUS, () -> {
      String name = snapshot();
      return onSnapshots(name, s -> {
        s.fs().deleteSnapshot(Side.ROOT, name);
        s.tree().snapshots.remove(name);
      });
    });
    add("renameSnapshot", on, Effect.STATUS, () -> {
      String from = snapshot(), to = snapshotName();
      return onSnapshots(from + " " + to, s -> {
        s.fs().renameSnapshot(Side.ROOT, from, to);
        s.tree().snapshotRenamed(from, to);
      });
    });
    add("listSnapshots", 2 * on, Effect.NONE, () -> onSnapshots("", s ->
        s.facts().put("names", Arrays.stream(s.fs().listStatus(new Path("/.snapshot"))).map(status -> status.getPath().getName()).toList())));
    add("snapshotDiff", 8 * on, Effect.NONE, () -> {
      String from = snapshot(), to = chance(40) ? "" : snapshot();
      return from.equals(to) && chance(90) ? null : onSnapshots("'" + from + "' '" + to + "'", s -> {
        SnapshotDiffReport report = s.fs() instanceof WebHdfsFileSystem web
            ? web.getSnapshotDiffReport(Side.ROOT, from, to) : s.dfs().getSnapshotDiffReport(Side.ROOT, from, to);
        report.getDiffList().forEach(entry -> s.facts().put(entry.toString().replace('\t', ' '), "change", entry.getType()));
      });
    });
    add("allowSnapshot-below-root", on, Effect.NONE, () -> {
      Target target = directory();
      // HDFS does not nest snapshottable directories.
      return !isDirectory(target) || target.path().equals("/") || !hdfs.tree.snapshots.isEmpty() ? null
          : call(Call.Caller.SUPERUSER, List.of(Target.of(target.path())), "", s -> {
            s.dfs().disallowSnapshot(Side.ROOT);
            try {
              s.dfs().allowSnapshot(s.path());
              s.dfs().disallowSnapshot(s.path());
            } finally {
              s.dfs().allowSnapshot(Side.ROOT);
            }
          });
    });
  }
}
