import java.util.List;
import java.util.Optional;
import java.util.Set;

/** The differences from HDFS that stay. Each belongs in "Differences from HDFS" of docs/hdfs.md. */
final class Accepted {
  /** {@code kind} is a regular expression for a whole heading of the report, and {@code circumstances} must all be present. */
  private record Row(String kind, String reason, String... circumstances) { }

  // Block ids, block boundaries and inode numbers are not compared. No call uses symbolic links, encryption zones or storage policies.
  private static final List<Row> TABLE = List.of(
      new Row("truncate.*: result: HDFS false, ours true", "truncate needs no block recovery"),
      new Row("-truncate: waits", "truncate needs no block recovery"),
      new Row(".*: replication", "the bucket decides the replication"),
      new Row(".*: block size", "the gateway decides the block size"),
      new Row(".*: space consumed", "space counts the replicated bytes that were written, and no reserved block"),
      new Row("allowSnapshot-below-root: outcome: HDFS ok, .*", "only the root is snapshottable"));

  private Accepted() { }

  static Optional<String> reason(String kind, Set<String> circumstances) {
    return TABLE.stream().filter(row -> circumstances.containsAll(List.of(row.circumstances)) && kind.matches(row.kind)).map(Row::reason).findFirst();
  }
}
