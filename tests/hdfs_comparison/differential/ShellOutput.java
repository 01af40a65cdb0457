import java.io.ByteArrayOutputStream;
import java.io.OutputStream;
import java.io.PrintStream;
import java.util.*;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.hadoop.util.Tool;

/** Runs a command in this JVM, and turns its output into facts without addresses, ids and clock times. */
final class ShellOutput {
  /** Both clusters run a command at the same time, each on its own thread. */
  private static final class Capture extends OutputStream {
    private final ThreadLocal<OutputStream> sink;

    Capture(PrintStream otherwise) {
      sink = ThreadLocal.withInitial(() -> otherwise);
    }

    @Override public void write(int value) throws java.io.IOException {
      sink.get().write(value);
    }
  }

  /** A part of a command's output, the second group, that is compared as a field of its own. */
  private record Column(String command, String field, String pattern) { }

  private static final List<Column> COLUMNS = List.of(
      new Column("-ls", "replication", "(?m)^(-\\S{9,10} )(\\d+ )"),
      new Column("-du", "space consumed", "(?m)^(\\d+ )(\\d+ )"),
      new Column("-count", "space consumed", "(?m)^( ?\\S+ \\S+ \\d{13} )(\\d+ )"),
      new Column("-truncate", "waits", "(?m)^()(Waiting for .*\n)"));
  private static final Pattern DETAILS = Pattern.compile(" for operation \\w+|(?<=inode=\"/)\\.snapshot/[^/\"]+/?");
  private static final Capture OUT = new Capture(System.out), ERR = new Capture(System.err);

  static {
    System.setOut(new PrintStream(OUT, true));
    System.setErr(new PrintStream(ERR, true));
  }

  private ShellOutput() { }

  static void run(String command, Tool tool, List<String> words, Facts facts) throws Exception {
    ByteArrayOutputStream out = new ByteArrayOutputStream(), err = new ByteArrayOutputStream();
    OUT.sink.set(out);
    ERR.sink.set(err);
    try {
      facts.put("exit code", tool.run(words.toArray(String[]::new)));
    } finally {
      OUT.sink.remove();
      ERR.sink.remove();
    }
    String text = Set.of("-cat", "-head", "-tail").contains(command) ? Tree.digest(out.toByteArray()) : normalize(out.toString());
    for (Column column : COLUMNS) {
      if (column.command.equals(command)) {
        facts.put(column.field, Pattern.compile(column.pattern).matcher(text).results().map(match -> match.group(2)).toList());
        text = text.replaceAll(column.pattern, "$1");
      }
    }
    if (command.equals("snapshotDiff")) {
      // The order of a diff follows the inode numbers.
      text.lines().forEach(line -> facts.put(line.replace('\t', ' '), "change", line.startsWith("M\t") ? "MODIFY" : "listed"));
    } else {
      putLines(facts, "stdout", text);
    }
    String errors = normalize(err.toString());
    facts.put("details of a denial", DETAILS.matcher(errors).results().map(match -> match.group()).toList());
    putLines(facts, "stderr", DETAILS.matcher(errors).replaceAll(""));
  }

  private static void putLines(Facts facts, String field, String text) {
    boolean isAscii = text.chars().allMatch(it -> it < 128);
    facts.put(field, isAscii ? text : text.lines().sorted().collect(Collectors.joining("\n")));
    facts.put(field, "order of non-ASCII names", isAscii ? "" : text);
  }

  private static String normalize(String text) {
    return text.replaceAll("(?m)^\t(at |\\.\\.\\. ).*\n", "")
        .replaceAll("\n+", "\n")
        .replaceAll("hdfs://[\\w.]+:\\d+", "hdfs://HOST")
        .replaceAll("(inodes/|inode )\\d+", "$1ID")
        .replaceAll("DFSClient_[\\w-]+", "CLIENT")
        .replaceAll("20[2-9]\\d-\\d\\d-\\d\\d \\d\\d:\\d\\d(:\\d\\d)?", "NOW")
        .replaceAll(" +", " ");
  }
}
