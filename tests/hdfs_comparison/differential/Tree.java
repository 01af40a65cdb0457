import java.io.IOException;
import java.io.InputStream;
import java.util.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.protocol.HdfsFileStatus;

/** The namespace of one cluster as the superuser last saw it. Translates ids and times, which differ between clusters, into comparable facts. */
final class Tree {
  /** Earlier times come from setTimes, and later ones from a clock. */
  static final long CHOSEN_TIME_MAX = 1_500_000_000_000L;

  record Entry(FileStatus status, String acl, Map<String, String> xattrs) {
    /** All that a snapshot keeps of an inode, except its name, entries and replication. */
    List<Object> state() {
      return List.of(toString(), status.getModificationTime(), status.isFile() ? status.getAccessTime() : 0, xattrs);
    }

    List<Object> attributes() {
      return List.of(toString(), xattrs);
    }

    long id() {
      return idOf(status);
    }

    @Override public String toString() {
      String type = status.isFile() ? "file(" + status.getLen() + ")" : "dir";
      return String.format("%s %s:%s %o %s", type, status.getOwner(), status.getGroup(), status.getPermission().toShort(), acl).strip();
    }
  }

  SortedMap<String, Entry> entries = new TreeMap<>();
  final SortedMap<String, SortedMap<String, Entry>> snapshots = new TreeMap<>();
  /** The ids of the files that are open, by snapshot. The empty name is the live tree. */
  private final Map<String, Set<Long>> open = new HashMap<>(Map.of("", new HashSet<>()));
  private final Map<Long, String> origins = new HashMap<>();
  /** The last state of each inode, also of a deleted one. */
  private final Map<Long, Entry> latest = new HashMap<>();
  /** The names of the snapshots, the newest last. A deleted one stays. */
  private final List<String> order = new ArrayList<>();
  private final DistributedFileSystem fs;
  boolean hasXattrs;
  int callNumber = -1;

  Tree(DistributedFileSystem fs) {
    this.fs = fs;
  }

  static long idOf(FileStatus status) {
    return ((HdfsFileStatus) status).getFileId();
  }

  static String digest(byte[] bytes) {
    return bytes.length + " bytes with hash " + Integer.toHexString(Arrays.hashCode(bytes));
  }

  static SortedMap<String, String> printable(Map<String, byte[]> xattrs) {
    SortedMap<String, String> printed = new TreeMap<>();
    xattrs.forEach((name, value) -> printed.put(name, value == null ? "null" : digest(value)));
    return printed;
  }

  SortedMap<String, Entry> view(String snapshot) {
    return snapshots.getOrDefault(snapshot, entries);
  }

  /** Whether the owner, mode or ACL of the root has changed since a snapshot. */
  boolean hasOtherRoot(String snapshot) {
    return snapshots.containsKey(snapshot) && !view(snapshot).get("/").toString().equals(entries.get("/").toString());
  }

  Set<Long> openFiles(String snapshot) {
    return open.getOrDefault(snapshot, Set.of());
  }

  boolean hasOpenFile(Target target) {
    Set<Long> ids = openFiles(target.snapshot());
    return view(target.snapshot()).entrySet().stream().anyMatch(it -> ids.contains(it.getValue().id()) && Target.isWithin(it.getKey(), target.path()));
  }

  boolean isOpenNow(Target target) {
    Entry entry = view(target.snapshot()).get(target.path());
    return entry != null && openFiles("").contains(entry.id());
  }

  Optional<String> pathOf(long id) {
    return entries.entrySet().stream().filter(it -> it.getValue().id() == id).map(Map.Entry::getKey).findFirst();
  }

  void snapshotCreated(String name) {
    snapshots.put(name, entries);
    order.remove(name);
    order.add(name);
    open.put(name, Set.copyOf(openFiles("")));
  }

  void snapshotRenamed(String from, String to) {
    if (snapshots.containsKey(from)) {
      snapshots.put(to, snapshots.remove(from));
      open.put(to, open.remove(from));
      order.removeIf(name -> name.equals(to) && !name.equals(from));
      Collections.replaceAll(order, from, to);
    }
  }

  private Entry known(String snapshot, long id) {
    return view(snapshot).values().stream().filter(entry -> entry.id() == id).findFirst().orElse(null);
  }

  /** The names and ids of the entries of a directory. */
  private List<String> children(String snapshot, long id) {
    return view(snapshot).entrySet().stream().filter(it -> view(snapshot).get(Target.parent(it.getKey())).id() == id)
        .map(it -> it.getKey().replaceFirst(".*/", "") + " " + it.getValue().id()).toList();
  }

  /** Its entries stand for its time, which every snapshot changes. */
  private List<Object> rootState(String snapshot) {
    var top = view(snapshot).entrySet().stream().filter(it -> it.getKey().lastIndexOf('/') == 0).map(it -> it.getKey() + " " + it.getValue().id());
    return List.of(view(snapshot).get("/").toString(), view(snapshot).get("/").xattrs, top.toList());
  }

  /** The circumstances of a path in the diff of two snapshots, in either of which it may have another name. */
  Set<String> inDiff(String path, String from, String to) {
    Set<String> found = new TreeSet<>();
    for (String snapshot : List.of(from, to)) {
      long id = view(snapshot).containsKey(path) ? view(snapshot).get(path).id() : 0;
      Entry earlier = known(from, id), later = known(to, id);
      if (path.equals("/") ? rootState(from).equals(rootState(to)) : earlier != null && later != null && earlier.state().equals(later.state())) {
        found.add("same in both");
      }
      if (earlier != null && later != null && earlier.attributes().equals(later.attributes())
          && earlier.status.getReplication() != later.status.getReplication()) {
        found.add("only the replication changed");
      }
      // Entries that came and went have changed only the time of their directory.
      if (earlier != null && later != null && earlier.status.isDirectory() && earlier.attributes().equals(later.attributes())
          && children(from, id).equals(children(to, id))) {
        found.add("same in both");
      }
      // HDFS compares the attributes of a directory in the older snapshot with its present ones, not with those in the newer snapshot.
      if (earlier != null && later != null && earlier.status.isDirectory() && order.containsAll(List.of(from, to))
          && children(from, id).equals(children(to, id))) {
        Entry older = order.indexOf(from) < order.indexOf(to) ? earlier : later;
        boolean isSame = earlier.attributes().equals(later.attributes());
        if (isSame != older.attributes().equals(latest.get(id).attributes())) {
          found.add(isSame ? "attributes changed only later" : "attributes changed back later");
        }
      }
      if (openFiles(from).contains(id) || openFiles(to).contains(id)) {
        found.add("open file");
      }
    }
    return found;
  }

  void describe(Facts facts, String subject, String snapshot, FileStatus status) {
    long id = idOf(status), time = status.getModificationTime();
    Entry known = known(snapshot, id);
    boolean isUnchanged = known != null && known.status.getModificationTime() == time;
    facts.put(subject, "type", status.isFile() ? "file" : "directory")
        .put(subject, "owner", status.getOwner())
        .put(subject, "group", status.getGroup())
        .put(subject, "mode", Integer.toOctalString(status.getPermission().toShort()))
        .put(subject, "ACL bit", status.hasAcl())
        .put(subject, openFiles(snapshot).contains(id) ? "length of open file" : "length", status.getLen())
        .put(subject, "mtime", isUnchanged ? "unchanged" : time < CHOSEN_TIME_MAX ? "set to " + time : "changed")
        .put(subject, "file id", origins.getOrDefault(id, "unknown"));
  }

  /** Reads back what a call may have changed. Whatever else it has changed shows later, at the latest at the end of the episode. */
  void refresh(Call call, Effect effect, Facts facts) throws IOException {
    List<String> targets = call.targets().stream().map(Target::path).toList();
    SortedSet<String> tops = new TreeSet<>(effect == Effect.ALL || targets.isEmpty() ? Set.of("/") : Set.of());
    for (String target : targets) {
      String top = effect.includes(Effect.ENTRIES) ? Target.parent(target) : target;
      while (!top.equals("/") && !entries.containsKey(top)) {
        top = Target.parent(top);
      }
      tops.add(top);
    }
    SortedMap<String, Entry> next = new TreeMap<>(entries);
    for (String top : tops) {
      if (tops.headSet(top).stream().noneMatch(higher -> Target.isWithin(top, higher))) {
        next.keySet().removeIf(path -> Target.isWithin(path, top));
        visit(top, fs.getFileStatus(new Path(top)), targets, effect, next, facts);
      }
    }
    entries = next;
    next.values().forEach(entry -> latest.put(entry.id(), entry));
  }

  private void visit(String path, FileStatus status, List<String> targets, Effect effect, Map<String, Entry> next, Facts facts)
      throws IOException {
    Entry old = entries.get(path);
    boolean isAffected = effect == Effect.ALL || old == null || old.id() != idOf(status) || targets.contains(path);
    origins.computeIfAbsent(idOf(status), id -> "that of " + path + " at call " + callNumber);
    describe(facts, path, "", status);
    next.put(path, isAffected ? inspect(path, status, effect, facts) : new Entry(status, old.acl, old.xattrs));
    if (status.isFile()) {
      return;
    }
    if (effect.includes(Effect.ENTRIES) && (isAffected || targets.stream().anyMatch(target -> Target.isWithin(target, path)))) {
      for (FileStatus child : fs.listStatus(status.getPath())) {
        visit(Target.child(path, child.getPath().getName()), child, targets, effect, next, facts);
      }
    } else {
      entries.subMap(Target.child(path, ""), Target.child(path, "\uffff")).forEach(next::putIfAbsent);
    }
  }

  private Entry inspect(String path, FileStatus status, Effect effect, Facts facts) throws IOException {
    String acl = status.hasAcl() ? fs.getAclStatus(status.getPath()).getEntries().toString().replace(" ", "") : "";
    Entry known = known("", idOf(status));
    boolean mayHaveXattrs = hasXattrs && (effect.includes(Effect.XATTRS) || known != null && !known.xattrs.isEmpty());
    SortedMap<String, String> xattrs = printable(mayHaveXattrs ? fs.getXAttrs(new Path("/.reserved/raw" + path)) : Map.of());
    facts.put(path, "ACL", acl).put(path, "xattrs", xattrs);
    if (status.isFile() && effect.includes(Effect.CONTENT)) {
      try (InputStream in = fs.open(status.getPath())) {
        facts.put(path, "bytes", digest(in.readAllBytes()));
      }
    }
    if (status.isDirectory() && !path.equals("/") && effect.includes(Effect.QUOTA)) {
      QuotaUsage usage = fs.getQuotaUsage(status.getPath());
      facts.put(path, "name quota", usage.getQuota()).put(path, "space quota", usage.getSpaceQuota());
    }
    return new Entry(status, acl, xattrs);
  }
}
