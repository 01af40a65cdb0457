import java.util.*;
import org.apache.hadoop.ipc.RemoteException;

/** What one cluster returned, as fields of subjects such as paths, in a form that is equal where the clusters agree. */
final class Facts {
  /** Fields with few values, which therefore are part of the kind of a difference. */
  private static final Set<String> CATEGORIES = Set.of("outcome", "result", "exists", "mtime", "ACL bit", "exit code", "stderr", "change");

  record Difference(String subject, String field, String theirs, String ours) {
    String kind() {
      return CATEGORIES.contains(field) ? field + ": HDFS " + shape(theirs) + ", ours " + shape(ours) : field;
    }

    private String shape(String value) {
      String line = value.lines().findFirst().orElse("nothing").replaceAll("\\d{4,}", "N");
      return field.equals("stderr") ? line.replaceAll("\\S*[/=]\\S*|alice|bob|carol|\\d+", "_") : line;
    }
  }

  private final Map<String, Map<String, String>> subjects = new TreeMap<>();
  private String outcome = "ok";
  private String message = "";

  Facts put(String subject, String field, Object value) {
    subjects.computeIfAbsent(subject, absent -> new LinkedHashMap<>()).put(field, String.valueOf(value));
    return this;
  }

  Facts put(String field, Object value) {
    return put("", field, value);
  }

  void result(Object value) {
    put("result", value);
  }

  void fail(Throwable error) {
    outcome = (error instanceof RemoteException remote ? remote.getClassName() : error.getClass().getName()).replace("org.apache.hadoop.", "");
    message = String.valueOf(error.getMessage()).lines().findFirst().orElse("");
    subjects.clear();
  }

  boolean hasThrown() {
    return !outcome.equals("ok");
  }

  boolean hasFailed() {
    return hasThrown() || !field("exit code", "0").equals("0");
  }

  private String field(String name, String otherwise) {
    return subjects.getOrDefault("", Map.of()).getOrDefault(name, otherwise);
  }

  String summary() {
    return hasThrown() ? outcome.replaceAll(".*\\.", "") : hasFailed() ? "exit " + field("exit code", "") : field("result", "ok");
  }

  String message() {
    return field("stderr", message);
  }

  List<Difference> compare(Facts ours) {
    if (!outcome.equals(ours.outcome)) {
      return List.of(new Difference("", "outcome", outcome, ours.outcome));
    }
    if (hasFailed() != ours.hasFailed()) {
      return List.of(new Difference("", "exit code", field("exit code", ""), ours.field("exit code", "")));
    }
    List<Difference> found = new ArrayList<>();
    for (String subject : union(subjects, ours.subjects)) {
      Map<String, String> their = subjects.getOrDefault(subject, Map.of()), our = ours.subjects.getOrDefault(subject, Map.of());
      if (their.containsKey("type") != our.containsKey("type")) {
        found.add(new Difference(subject, "exists", their.getOrDefault("type", "no"), our.getOrDefault("type", "no")));
      } else if (!their.equals(our)) {
        union(their, our).stream().filter(field -> !Objects.equals(their.get(field), our.get(field)))
            .forEach(field -> found.add(new Difference(subject, field, their.getOrDefault(field, "none"), our.getOrDefault(field, "none"))));
      }
    }
    return found;
  }

  private static Set<String> union(Map<String, ?> first, Map<String, ?> second) {
    Set<String> keys = new LinkedHashSet<>(first.keySet());
    keys.addAll(second.keySet());
    return keys;
  }

  @Override public String toString() {
    return hasThrown() ? outcome + ": " + message : subjects.toString();
  }
}
