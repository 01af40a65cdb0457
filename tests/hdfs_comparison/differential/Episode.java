import java.util.*;
import java.util.concurrent.*;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Calls from one seed, beginning with an empty file system. It ends early when the states of the clusters have diverged. */
final class Episode {
  static final int CALLS = 300;
  static final boolean IS_TRACED = Boolean.getBoolean("trace");
  private static final int CALL_SECONDS_MAX = 120, HISTORY_SHOWN = 5, LINE_LENGTH_MAX = 400;
  /** Differences of state that do not decide the outcome of later calls. */
  private static final Set<String> HARMLESS = Set.of("mtime", "length of open file");
  /** The circumstances that the messages of errors tell. */
  private static final Map<String, String> THEIR_WORDS = Map.of("HDFS names the sticky bit", "by sticky bit", "long name", "maximum path component",
      "HDFS names a quota", "NameSpace quota", "HDFS needs a superuser", "Superuser privilege", "HDFS needs READ", "access=READ,",
      "source in snapshot", "Concat: .* in (some )?snapshot");
  private static final Map<String, String> OUR_WORDS = Map.of("ours names the sticky bit", "by sticky bit", "read-only", "read-only snapshot",
      "no such snapshot", "Snapshot .* is not found", "ours needs a superuser", "Superuser privilege",
      "not snapshottable", "only a bucket is", "ours names the root", "Permission denied: .* inode=\"/\":",
      "reserved name", "has only raw|Invalid (snapshot name|inode path)|is a reserved name", "unreachable", "access=EXECUTE|is not a directory");
  private static final ExecutorService OUR_THREAD = Executors.newSingleThreadExecutor();

  private record Past(int number, Call call, String outcome) { }

  private final long seed;
  private final Side hdfs, ozonide;
  private final Report report;
  private final List<Past> history = new ArrayList<>();
  private final Set<Facts.Difference> lasting = new HashSet<>();

  Episode(long seed, Side hdfs, Side ozonide, Report report) {
    this.seed = seed;
    this.hdfs = hdfs;
    this.ozonide = ozonide;
    this.report = report;
  }

  /** Returns whether the episode ran to its end. */
  boolean run(Generator generator) throws Exception {
    int mode = generator.oneOf(0777, 0777, 01777);
    send(new Call("allowSnapshot", Effect.NONE, Call.Caller.SUPERUSER, List.of(), "/", s -> s.dfs().allowSnapshot(Side.ROOT)), false);
    boolean agrees = send(new Call("reset", Effect.ALL, Call.Caller.SUPERUSER, List.of(), "", s -> s.side().reset((short) mode)), false);
    while (agrees && history.size() < CALLS) {
      agrees = send(generator.next(), true);
    }
    return agrees && send(new Call("episode", Effect.ALL, Call.Caller.SUPERUSER, List.of(), "", s -> { }), false);
  }

  private boolean send(Call call, boolean isDrawn) throws Exception {
    Set<String> circumstances = circumstances(call);
    Map<String, Tree.Entry> before = hdfs.tree.entries;
    Future<Side.Response> pending = OUR_THREAD.submit(() -> ozonide.send(call));
    Side.Response theirs = hdfs.send(call), ours;
    try {
      ours = pending.get(CALL_SECONDS_MAX, TimeUnit.SECONDS);
    } catch (TimeoutException hangs) {
      throw new TimeoutException("seed " + seed + ": timed out: " + call);
    }
    if (IS_TRACED) {
      System.out.println(shorten(history.size() + " " + call + " -> " + theirs.result()));
    }
    if (theirs.state().hasFailed() || !isDrawn && theirs.result().hasFailed()) {
      throw new IllegalStateException("seed " + seed + ": failed to inspect HDFS after " + call + ": " + theirs);
    }
    if (isDrawn) {
      report.count(call, theirs.result());
    }
    circumstances.addAll(circumstances(call, theirs.result().message(), ours.result().message()));
    List<Facts.Difference> ofResult = theirs.result().compare(ours.result()), ofState = new ArrayList<>(theirs.state().compare(ours.state()));
    record(call.heading(), ofResult, call, circumstances, before, theirs.result(), ours.result());
    boolean agrees = call.effect() == Effect.NONE || theirs.result().hasFailed() == ours.result().hasFailed();
    if (agrees) {
      String heading = "after " + (theirs.result().hasFailed() ? "failed " : "") + call.heading();
      agrees = !ours.state().hasFailed() && ofState.stream().allMatch(it -> HARMLESS.contains(it.field()) || report.ignores(heading + ": " + it.kind()));
      // A difference that lasts belongs to the call that caused it.
      ofState.removeIf(it -> !it.field().equals("mtime") && !lasting.add(it));
      record(heading, ofState, call, circumstances, before, theirs.state(), ours.state());
    }
    if (isDrawn) {
      history.add(new Past(history.size(), call, theirs.result().summary()));
    }
    return agrees;
  }

  private Set<String> circumstances(Call call) {
    Set<String> found = new TreeSet<>(hdfs.tree.snapshots.isEmpty() ? Set.of() : Set.of("snapshots exist"));
    for (Target target : call.targets()) {
      Map.of("in snapshot", !target.snapshot().isEmpty(), "root", target.path().equals("/"), "open file", hdfs.tree.hasOpenFile(target),
          "open now", hdfs.tree.isOpenNow(target), "directory of snapshots", target.path().equals("/.snapshot"),
          "exists", hdfs.tree.entries.containsKey(target.path()), "raw", target.form() == Target.Form.RAW, "inodes", target.form() == Target.Form.INODES).forEach((name, holds) -> {
            if (holds) {
              found.add(name);
            }
          });
    }
    Stream<String> snapshots = call.name().equals("listSnapshots") ? hdfs.tree.snapshots.keySet().stream() : call.targets().stream().map(Target::snapshot);
    if (snapshots.anyMatch(hdfs.tree::hasOtherRoot)) {
      found.add("root changed since the snapshot");
    }
    return found;
  }

  private static Set<String> circumstances(Call call, String theirs, String ours) {
    Set<String> found = new TreeSet<>();
    THEIR_WORDS.forEach((name, words) -> found.addAll(Pattern.compile(words).matcher(theirs).find() ? Set.of(name) : Set.of()));
    OUR_WORDS.forEach((name, words) -> found.addAll(Pattern.compile(words).matcher(ours).find() ? Set.of(name) : Set.of()));
    if (ours.contains("multiple entries with same scope") && repeatsAclEntry(call)) {
      found.add("repeated ACL entry");
    }
    if (Set.of("alice", "bob", "carol").contains(call.caller().user())) {
      found.add("ordinary user");
    }
    if (call.arguments().matches(".*(''| \\. .umask.*)")) {
      found.add("to the present");
    }
    return found;
  }

  private static boolean repeatsAclEntry(Call call) {
    List<String> keys = Pattern.compile("(default:)?\\w+:\\w*:").matcher(call.arguments()).results().map(it -> it.group()).toList();
    return Set.copyOf(keys).size() < keys.size();
  }

  private Set<String> circumstances(Call call, Facts.Difference difference) {
    Set<String> found = new TreeSet<>();
    if (difference.field().equals("change") && difference.subject().startsWith("M .")) {
      String[] names = call.arguments().replaceFirst("^/ ", "").replace("'", "").replace(" . ", "  ").split(" ", -1);
      found.addAll(hdfs.tree.inDiff(difference.subject().replaceFirst("M \\./?", "/"), names[0], names[1]));
    }
    if (difference.subject().matches("R (.*) -> \\1")) {
      found.add("renamed to itself");
    }
    return found;
  }

  private void record(String heading, List<Facts.Difference> differences, Call call, Set<String> circumstances, Map<String, Tree.Entry> before,
      Facts theirs, Facts ours) {
    Set<String> kinds = new HashSet<>();
    for (Facts.Difference it : differences) {
      Set<String> all = new TreeSet<>(circumstances);
      all.addAll(circumstances(call, it));
      if (kinds.add(it.kind() + all)) {
        report.add(heading + ": " + it.kind(), all, history.size(), () -> String.join("\n",
            "seed " + seed + " call " + history.size() + ": " + call,
            "HDFS: " + shown(it, it.theirs(), it.ours(), theirs),
            "ours: " + shown(it, it.ours(), it.theirs(), ours),
            context(call, it.subject(), before)));
      }
    }
  }

  /** The value from its first line that differs. */
  private static String shown(Facts.Difference difference, String value, String other, Facts facts) {
    int start = value.lastIndexOf('\n', Arrays.mismatch(value.toCharArray(), other.toCharArray()) - 1) + 1;
    return shorten((difference.subject() + " " + value.substring(start) + " " + (difference.field().equals("stderr") ? "" : facts.message())).strip());
  }

  private static String shorten(String text) {
    String line = text.replace("\n", "\\n").replaceAll("n{200,}", "{256 bytes}");
    return line.length() > LINE_LENGTH_MAX ? line.substring(0, LINE_LENGTH_MAX) + "..." : line;
  }

  /** The components of the paths before the call, and the last changes to these paths. */
  private String context(Call call, String subject, Map<String, Tree.Entry> before) {
    List<Target> targets = new ArrayList<>(call.targets());
    if (subject.contains("/")) {
      targets.add(Target.of(subject.substring(subject.indexOf('/')).split(" -> ")[0]));
    }
    Set<String> lines = new LinkedHashSet<>();
    for (Target target : targets.isEmpty() ? List.of(Target.of("/")) : targets) {
      hdfs.tree.snapshots.getOrDefault(target.snapshot(), new TreeMap<>(before)).forEach((path, entry) -> {
        if (Target.isWithin(target.path(), path)) {
          lines.add("  " + target.snapshot() + path + " " + entry);
        }
      });
    }
    List<Past> related = history.stream().filter(past -> past.call.effect() != Effect.NONE && !past.outcome.matches(".*Exception|exit.*"))
        .filter(past -> past.call.name().endsWith("Snapshot") || past.call.targets().stream().anyMatch(
            earlier -> targets.stream().anyMatch(target -> Target.isWithin(earlier.path(), target.path())
                || past.call.name().matches("rename2?|-mv") && Target.isWithin(target.path(), earlier.path()))))
        .toList();
    related.stream().skip(Math.max(0, related.size() - HISTORY_SHOWN)).forEach(past -> lines.add("  #" + past.number + " " + past.call + " -> " + past.outcome));
    return String.join("\n", lines);
  }
}
