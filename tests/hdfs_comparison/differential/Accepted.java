import java.util.List;
import java.util.Optional;
import java.util.Set;

/** The differences from HDFS that stay. Each belongs in docs/reference/hdfs-differences.md. */
final class Accepted {
  /** {@code kind} is a regular expression for a whole heading of the report, and {@code circumstances} must all be present. */
  private record Row(String kind, String reason, String... circumstances) { }

  private static final String FAILURE = ": (outcome|exit code|stderr): .*", BOTH_FAIL = ".*: (outcome: HDFS \\S+Exception, ours \\S+Exception|stderr: .*)";
  // Block ids, block boundaries and inode numbers are not compared. No call uses symbolic links, encryption zones or storage policies.
  private static final List<Row> TABLE = List.of(
      new Row("truncate.*: result: HDFS false, ours true", "truncate needs no block recovery"),
      new Row("-truncate: waits", "truncate needs no block recovery"),
      new Row("recoverLease: result: HDFS false, ours true", "recoverLease needs no block recovery", "open file"),
      new Row(".*: length of open file", "the first flush in a block reports the length"),
      new Row("\\w+Status: children", "only WebHDFS counts the entries of a directory"),
      new Row("after failed .*|.*" + FAILURE, "a name may be longer than 255 bytes", "long name"),
      new Row(BOTH_FAIL, "a reserved name is rejected first", "reserved name"),
      new Row("rename( .WebHDFS.)?: outcome: HDFS ok, .*", "a reserved name is rejected first", "reserved name"),
      new Row(BOTH_FAIL, "a change in a snapshot is rejected first", "in snapshot", "read-only"),
      new Row(BOTH_FAIL, "a change in a snapshot is rejected first", "directory of snapshots", "read-only"),
      new Row("(modifyAclEntries|setAcl).*: outcome: HDFS ok, .*|-setfacl" + FAILURE, "an ACL entry must not be named twice", "repeated ACL entry"),
      new Row("rename2.*: outcome: HDFS ok, .*", "a rename cannot replace a file that the sticky bit protects", "ours names the sticky bit"),
      new Row("(getQuotaUsage|-count|snapshotDiff).*" + FAILURE, "the sticky bit restricts no read", "HDFS names the sticky bit"),
      new Row("-?concat.*" + FAILURE, "concat accepts sources that are in a snapshot", "source in snapshot"),
      new Row("(getContentSummary|getQuotaUsage).*: (length|files|directories|names)", "counts leave out what only snapshots have", "snapshots exist"),
      new Row("after \\S+Snapshot.*: mtime: HDFS changed, ours unchanged", "a snapshot leaves the time of the root"),
      new Row(".*: mtime: HDFS changed, ours unchanged", "nothing changes in a snapshot", "in snapshot"),
      new Row("read.*: bytes|isFileClosed: result: HDFS false, .*", "nothing changes in a snapshot", "in snapshot", "open file"),
      new Row("isFileClosed: result: HDFS false, .*", "nothing changes in a snapshot", "in snapshot", "open now"),
      new Row("snapshotDiff.*: change: HDFS none, ours MODIFY", "later changes do not affect a diff", "attributes changed back later"),
      new Row("snapshotDiff.*: change: HDFS MODIFY, ours none", "later changes do not affect a diff", "attributes changed only later"),
      new Row("snapshotDiff.*: change: .*", "nothing changes in a snapshot", "open file"),
      new Row("snapshotDiff.*: change: HDFS MODIFY, ours none", "a diff compares states, not calls", "same in both"),
      new Row("snapshotDiff.*: change: HDFS RENAME, ours none", "a diff compares states, not calls", "renamed to itself"),
      new Row(".*: (outcome: .*, ours security.AccessControlException|exit code: HDFS 0, .*|stderr: .*)", "the present root restricts a snapshot too",
          "ours names the root", "root changed since the snapshot"),
      new Row("snapshotDiff.*: (outcome: HDFS ok, ours \\S+AccessControlException|exit code: HDFS 0, .*)", "a diff needs read access to the present state", "to the present"),
      new Row(".*" + FAILURE, "counts leave out what only snapshots have", "snapshots exist", "HDFS names a quota"),
      new Row("-(count|du): stdout", "counts leave out what only snapshots have", "snapshots exist"),
      new Row(".*: order of non-ASCII names", "names are sorted by unsigned bytes"),
      new Row(".*: details of a denial", "a denial names no operation and no snapshot"),
      new Row("(-count|-du|-rm|snapshotDiff): stderr: HDFS \\w+: Permission denied.*, ours \\w+: Permission denied.*", "a denial may name another directory of a tree"),
      new Row("(-\\w+Snapshot|snapshotDiff): stderr: .*", "errors about snapshots have Ozone's words"),
      new Row("-disallowSnapshot" + FAILURE, "the root is always snapshottable"),
      new Row("(setReplication|-setrep|recoverLease).*" + FAILURE, "these calls need no superuser for a raw path", "raw", "HDFS needs a superuser"),
      new Row("append .WebHDFS." + FAILURE, "an append needs no read access", "HDFS needs READ"),
      new Row("(read.*|append .WebHDFS.): outcome: HDFS \\S+FileNotFoundException, .*", "an unreachable path is rejected first", "unreachable"),
      new Row("after failed .*", "a failed call changes nothing", "HDFS names a quota"),
      new Row("after failed .*", "a failed call changes nothing", "reserved name"),
      new Row("rename.*: outcome: HDFS \\S+NullPointerException, .*", "HDFS has an internal error", "root"),
      new Row(".*: (name|space) quota", "nothing changes in a snapshot", "in snapshot"),
      new Row("getQuotaUsage.*: names", "HDFS's cached count of the root drifts; getContentSummary agrees", "root"),
      new Row("create.*: outcome: .*, ours ok", "an overwrite adds no name", "HDFS names a quota", "exists"),
      new Row(BOTH_FAIL, "a missing snapshot is rejected first", "no such snapshot"),
      new Row(BOTH_FAIL, "an unreachable path is rejected first", "raw", "ours needs a superuser"),
      new Row(".*: stderr: .*is not a directory.*is not a directory.*", "a denial names no operation and no snapshot", "in snapshot"),
      new Row("-setfacl: stderr: .*Path: _ Path: _, ours .*Path: _", "a message names its path once"),
      new Row("lsSnapshottableDir: stdout", "users see the buckets that they do not own, where their trash may be", "ordinary user"),
      new Row(".*: replication", "the bucket decides the replication"),
      new Row("snapshotDiff.*: change: HDFS MODIFY, ours none", "the bucket decides the replication", "only the replication changed"),
      new Row(".*: block size", "the gateway decides the block size"),
      new Row(".*: space consumed", "space counts the replicated bytes that were written, and no reserved block"),
      new Row("\\w+Snapshot.*: outcome: HDFS (security.AccessControl|fs.InvalidPath)Exception, .*", "only the root is snapshottable", "not snapshottable"),
      new Row("allowSnapshot-below-root: outcome: HDFS ok, .*", "only the root is snapshottable"));

  private Accepted() { }

  static Optional<String> reason(String kind, Set<String> circumstances) {
    return TABLE.stream().filter(row -> circumstances.containsAll(List.of(row.circumstances)) && kind.matches(row.kind)).map(Row::reason).findFirst();
  }
}
