import java.util.*;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Counts the calls by outcome and the differences by kind. */
final class Report {
  private static final class Kind {
    int count;
    int exampleRank = Integer.MAX_VALUE;
    String example;
    Set<String> commonCircumstances;
  }

  private final Map<String, Map<String, Integer>> outcomes = new TreeMap<>();
  private final Map<String, Integer> accepted = new TreeMap<>();
  private final Map<String, Kind> kinds = new TreeMap<>();
  private final Pattern ignored;
  private int successes, webCalls;
  int calls;

  Report(String ignored) {
    this.ignored = Pattern.compile(ignored.isEmpty() ? "(?!)" : ignored);
  }

  void count(Call call, Facts result) {
    calls++;
    successes += result.hasFailed() ? 0 : 1;
    webCalls += call.caller().route() == Call.Route.WEBHDFS ? 1 : 0;
    outcomes.computeIfAbsent(call.name(), name -> new TreeMap<>()).merge(result.summary(), 1, Integer::sum);
  }

  boolean ignores(String heading) {
    return ignored.matcher(heading).find();
  }

  /** Keeps the example with the fewest circumstances, and of those the earliest in its episode. */
  void add(String heading, Set<String> circumstances, int position, Supplier<String> example) {
    Optional<String> reason = ignores(heading) ? Optional.of("--hdfs-ignore") : Accepted.reason(heading, circumstances);
    if (reason.isPresent()) {
      accepted.merge(reason.get(), 1, Integer::sum);
      return;
    }
    Kind kind = kinds.computeIfAbsent(heading, absent -> new Kind());
    if (kind.count++ == 0) {
      kind.commonCircumstances = new TreeSet<>(circumstances);
    }
    kind.commonCircumstances.retainAll(circumstances);
    int rank = circumstances.size() * Episode.CALLS + position;
    if (rank < kind.exampleRank) {
      kind.exampleRank = rank;
      kind.example = example.get();
    }
  }

  int differences() {
    return kinds.values().stream().mapToInt(kind -> kind.count).sum();
  }

  void print() {
    System.out.println("\nOutcomes on HDFS:");
    outcomes.forEach((name, counts) -> System.out.printf("  %-20s %s%n", name, counts.entrySet().stream()
        .sorted(Map.Entry.<String, Integer>comparingByValue().reversed())
        .map(it -> it.getValue() + " " + it.getKey().replaceAll("(?<=...)Exception", "")).collect(Collectors.joining(", "))));
    accepted.forEach((reason, count) -> System.out.printf("Accepted %d times: %s%n", count, reason));
    kinds.entrySet().stream().sorted(Comparator.comparingInt(it -> -it.getValue().count)).forEach(it -> {
      Kind kind = it.getValue();
      String always = kind.commonCircumstances.isEmpty() ? "" : "  always " + kind.commonCircumstances;
      System.out.printf("%nDIFFERENT %d x %s%s%n%s", kind.count, it.getKey(), always, kind.example.indent(4));
    });
    System.out.printf("%n%d calls, %d over WebHDFS, %d without an error on HDFS; %d differences of %d kinds%n", calls, webCalls, successes, differences(), kinds.size());
  }
}
