import java.util.*;
import java.util.function.Predicate;
import java.util.function.Supplier;
import org.apache.hadoop.fs.permission.FsAction;

/** Draws the calls of one episode. Its choices depend only on the seed and on HDFS's state, and favour calls that succeed. */
abstract class Generator {
  static final List<String> USERS = List.of("alice", "bob", "carol"), GROUPS = List.of("staff", "hr", "eng");
  private static final List<String> FEATURES = List.of("webhdfs", "raw", "inodes", "bad-arguments", "root");
  private static final List<String> SNAPSHOTS = List.of("s1", "Daily_1", "snap-3", "snap-4");
  private static final int ENTRIES_MAX = 25, DEPTH_MAX = 3;

  private record Kind(String name, Effect effect, Supplier<Call> draw) { }

  final Random random;
  final Side hdfs;
  /** Each episode leaves out some features, so that a defect in one does not hide the others. */
  final boolean hasSnapshots, hasQuotas, hasAcls, hasXattrs, hasStreams;
  /** Whether calls often name the root, whose attributes the OM stores apart from those of other directories. */
  private final boolean favoursRoot;
  private final Set<String> without;
  private final Set<String> names = new TreeSet<>(FEATURES);
  private final List<Kind> kinds = new ArrayList<>();
  private Kind kind;

  Generator(long seed, Side hdfs, Set<String> without) {
    // The first values of Random are alike for consecutive seeds.
    this.random = new Random(new SplittableRandom(seed).nextLong());
    this.hdfs = hdfs;
    this.without = without;
    favoursRoot = chance(15);
    hasSnapshots = favoursRoot || chance(30);
    hasQuotas = chance(35);
    hasAcls = chance(60);
    hasXattrs = chance(45);
    hasStreams = chance(55);
  }

  /** Adds a kind of call. {@code draw} returns null if the state offers no occasion for it. */
  void add(String name, int weight, Effect effect, Supplier<Call> draw) {
    names.add(name);
    kinds.addAll(Collections.nCopies(uses(name) ? weight : 0, new Kind(name, effect, draw)));
  }

  Call next() {
    if (!names.containsAll(without)) {
      throw new IllegalArgumentException("--hdfs-without takes some of " + names + ", got " + without);
    }
    for (int attempt = 0; attempt < 100_000; attempt++) {
      kind = pick(kinds);
      Call call = kind.draw.get();
      if (call != null && isWorthwhile(call)) {
        return call;
      }
    }
    throw new IllegalArgumentException("no call is possible without " + without);
  }

  private boolean isWorthwhile(Call call) {
    int size = hdfs.tree.entries.size();
    boolean namesRoot = call.targets().stream().anyMatch(target -> target.path().equals("/"));
    boolean creates = call.name().matches("mkdirs|create(NonRecursive|Stream)?|-mkdir|-put|-cp|-touchz");
    return (!namesRoot || uses("root")) && (creates ? size < ENTRIES_MAX || chance(20) : size > 7 || chance(10));
  }

  Call call(Call.Caller caller, List<Target> targets, Object arguments, Call.Action action) {
    return new Call(kind.name, kind.effect, caller, targets, arguments.toString(), action);
  }

  String name() {
    return kind.name;
  }

  boolean uses(String feature) {
    return !without.contains(feature);
  }

  boolean chance(int percent) {
    return random.nextInt(100) < percent;
  }

  boolean isBad() {
    return chance(3) && uses("bad-arguments");
  }

  <T> T pick(Collection<T> choices) {
    return (choices instanceof List<T> list ? list : new ArrayList<>(choices)).get(random.nextInt(choices.size()));
  }

  @SafeVarargs final <T> T oneOf(T... choices) {
    return pick(Arrays.asList(choices));
  }

  Tree.Entry entry(Target target) {
    return hdfs.tree.view(target.snapshot()).get(target.path());
  }

  int length(Target target) {
    return entry(target) == null ? 0 : (int) entry(target).status().getLen();
  }

  boolean isDirectory(Target target) {
    return entry(target) != null && entry(target).status().isDirectory();
  }

  /** Most often the owner of the path or of its closest ancestor. */
  String user(Target target) {
    String path = target.path();
    Map<String, Tree.Entry> view = hdfs.tree.view(target.snapshot());
    while (!view.containsKey(path)) {
      path = Target.parent(path);
    }
    String owner = view.get(path).status().getOwner();
    return chance(8) ? superuser() : chance(70) && (USERS.contains(owner) || !path.equals("/") && chance(50)) ? owner : pick(USERS);
  }

  String superuser() {
    return oneOf(Call.Caller.SUPERUSER.user(), "admin");
  }

  String mostlySuperuser() {
    return chance(85) ? superuser() : pick(USERS);
  }

  Call.Caller overRpc(String user) {
    return new Call.Caller(user, oneOf(Call.Route.FIRST, Call.Route.SECOND));
  }

  private String fileName() {
    return chance(4) ? oneOf("a b", "\u00e4", "k=v", "a.b", "A", "a-") : oneOf("a", "b", "c", "d", "e", "f", "g", "h");
  }

  private List<String> paths(String snapshot, Predicate<Tree.Entry> suits) {
    return hdfs.tree.view(snapshot).entrySet().stream().filter(it -> suits.test(it.getValue())).map(Map.Entry::getKey).toList();
  }

  /** A path that most often exists and suits. */
  Target existing(Predicate<Tree.Entry> suits) {
    String snapshot = !hdfs.tree.snapshots.isEmpty() && chance(kind.effect == Effect.NONE ? 35 : 2) ? pick(hdfs.tree.snapshots.keySet()) : "";
    List<String> all = paths(snapshot, entry -> true), suitable = paths(snapshot, suits);
    String path = pick(suitable.isEmpty() || chance(3) ? all : suitable);
    if (favoursRoot && suitable.contains("/") && chance(15)) {
      path = "/";
    } else if (path.equals("/") && kind.effect != Effect.NONE && chance(85)) {
      path = pick(all);
    }
    return spell(chance(3) ? Target.child(path, fileName()) : path, snapshot);
  }

  Target any() {
    return existing(entry -> true);
  }

  Target file() {
    return existing(entry -> entry.status().isFile());
  }

  Target directory() {
    return existing(entry -> entry.status().isDirectory());
  }

  Target withXattrs() {
    return existing(entry -> !entry.xattrs().isEmpty());
  }

  Target withAcl() {
    return existing(entry -> entry.status().hasAcl());
  }

  /** A path that most often is free, in a directory that exists. */
  Target fresh() {
    String parent = pick(paths("", entry -> entry.status().isDirectory() && entry.status().getPath().depth() < DEPTH_MAX || chance(2)));
    String path = Target.child(parent, fileName());
    for (int attempt = 0; attempt < 2 && hdfs.tree.entries.containsKey(path); attempt++) {
      path = Target.child(parent, fileName());
    }
    if (isBad()) {
      return Target.of(oneOf(Target.child(parent, oneOf(".snapshot", "n".repeat(256), "x:y")), "/.reserved", "/.reserved/x", "/.reserved/.inodes/x"));
    }
    return spell(chance(8) ? Target.child(path, fileName()) : path, !hdfs.tree.snapshots.isEmpty() && chance(2) ? snapshot() : "");
  }

  private Target spell(String path, String snapshot) {
    if (chance(3) && uses("raw")) {
      return new Target(path, snapshot, Target.Form.RAW, "");
    }
    String anchor = chance(70) && hdfs.tree.entries.containsKey(path) ? path : Target.parent(path);
    boolean isById = chance(3) && uses("inodes") && snapshot.isEmpty() && hdfs.tree.entries.containsKey(anchor);
    return new Target(path, snapshot, isById ? Target.Form.INODES : Target.Form.PLAIN, anchor);
  }

  /** The target of a concat and then at least {@code sources} sources, or null. */
  List<Target> pieces(int sources) {
    Target target = file();
    List<String> siblings = new ArrayList<>(paths("", entry -> entry.status().isFile()));
    siblings.removeIf(path -> path.equals(target.path()) || !Target.parent(path).equals(Target.parent(target.path())));
    Collections.shuffle(siblings, random);
    List<Target> pieces = new ArrayList<>(List.of(target));
    siblings.stream().limit(sources + random.nextInt(2)).map(Target::of).forEach(pieces::add);
    if (isBad()) {
      pieces.add(oneOf(any(), pick(pieces)));
    }
    return pieces.size() > sources ? pieces : null;
  }

  String snapshot() {
    return hdfs.tree.snapshots.isEmpty() || chance(5) ? snapshotName() : pick(hdfs.tree.snapshots.keySet());
  }

  String snapshotName() {
    return isBad() ? oneOf(".snapshot", "a/b") : pick(SNAPSHOTS);
  }

  /** A name quota close to the present usage. */
  long nameQuota(Target target) {
    return Math.max(1, hdfs.tree.entries.keySet().stream().filter(path -> Target.isWithin(path, target.path())).count() + random.nextInt(6) - 1);
  }

  short mode(boolean isDirectory) {
    int usual = isDirectory ? oneOf(0777, 0777, 0777, 01777, 01777, 0775, 0775, 0755, 0770, 0711) : oneOf(0666, 0666, 0664, 0644, 0660, 0600, 0755);
    return (short) (chance(7) ? random.nextInt(02000) : usual);
  }

  byte[] bytes() {
    byte[] bytes = new byte[chance(6) ? 0 : chance(85) ? 1 + random.nextInt(200) : chance(5) ? 70_000 : oneOf(511, 512, 513, 1024, 5000)];
    random.nextBytes(bytes);
    return bytes;
  }

  /** Entries in the syntax of setfacl. */
  String aclSpec(Target target, boolean isComplete, boolean hasPermissions) {
    Set<String> keys = new LinkedHashSet<>(isComplete && !isBad() ? List.of("user:", "group:", "other:") : List.of());
    for (int count = 1 + random.nextInt(3); count > 0; count--) {
      String scope = (isDirectory(target) ? chance(45) : isBad()) ? "default:" : "";
      boolean isNamed = chance(hasPermissions ? 70 : 92);
      keys.add(scope + (isNamed ? oneOf("user:" + pick(USERS), "group:" + pick(GROUPS)) : oneOf("mask:", "mask:", "user:", "group:", "other:")));
    }
    List<String> entries = new ArrayList<>(keys);
    if (isBad()) {
      entries.add(oneOf(pick(keys), "mask:bob", "other:bob"));
    }
    entries.replaceAll(key -> !hasPermissions ? key : key + ":" + (chance(key.endsWith("user:") ? 90 : 55) ? "rwx" : oneOf(FsAction.values()).SYMBOL));
    return String.join(",", entries);
  }

  String xattrName(Target target, int percentExisting) {
    if (entry(target) != null && !entry(target).xattrs().isEmpty() && chance(percentExisting)) {
      return pick(entry(target).xattrs().keySet());
    }
    if (isBad()) {
      return oneOf("plain", "user.", "system.a", "security.a", "raw.a");
    }
    return target.form() == Target.Form.RAW && chance(50) ? "raw.a" : chance(8) ? "trusted.a" : oneOf("user.a", "user.b", "user.A", "USER.c.d");
  }
}
