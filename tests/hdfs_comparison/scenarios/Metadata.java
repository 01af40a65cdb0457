import java.io.IOException;
import java.io.InputStream;
import java.net.Proxy;
import java.net.URL;
import java.util.List;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.protocol.HdfsFileStatus;
import org.apache.hadoop.hdfs.protocol.SnapshotAccessControlException;
import org.junit.Test;

/** Snapshots, times and status fields that scripts and tools read. */
public class Metadata extends Scenario {
  @Test public void aBucketWithSnapshotsIsNotEmptiedByAFailedDelete() throws Exception {
    DistributedFileSystem fs = connect(System.getProperty("rootless"), SUPERUSER);
    Path bucket = new Path("/snapshots/bucket"), kept = new Path(bucket, "file");
    assertTrue(fs.mkdirs(bucket));
    finish(fs.create(kept), "data");
    allowSnapshots(fs, bucket);
    fs.createSnapshot(bucket, "monday");
    try {
      assertThrows(IOException.class, () -> fs.delete(bucket, true));
      assertEquals("data", read(fs, kept));
    } finally {
      // HDFS does not nest snapshottable directories, and later tests need the root.
      fs.deleteSnapshot(bucket, "monday");
      if (IS_HDFS) {
        fs.disallowSnapshot(bucket);
      }
    }
  }

  @Test public void callsWithoutEffectAreRejectedInASnapshot() throws Exception {
    Path root = new Path("/"), frozen = new Path("/.snapshot/frozen" + file);
    finish(a.create(file), "data");
    allowSnapshots(a, root);
    a.createSnapshot(root, "frozen");
    try {
      assertFails(SnapshotAccessControlException.class, () -> a.setReplication(frozen, (short) 2));
      assertFails(SnapshotAccessControlException.class, () -> a.recoverLease(frozen));
    } finally {
      a.deleteSnapshot(root, "frozen");
    }
  }

  @Test public void snapshotsTakeTheNamesOfHdfs() throws Exception {
    Path root = new Path("/");
    finish(a.create(file), "data");
    allowSnapshots(a, root);
    for (String snapshot : List.of("s1", "Daily_1", "s20260102-030405.678")) {
      a.createSnapshot(root, snapshot);
      assertEquals("data", read(b, new Path("/.snapshot/" + snapshot + file)));
      a.deleteSnapshot(root, snapshot);
    }
  }

  private boolean touchesDirectory(Relay.Action change) throws Exception {
    a.setTimes(directory, 1000, -1);
    change.run();
    return b.getFileStatus(directory).getModificationTime() != 1000;
  }

  @Test public void aDirectorysTimeChangesWithItsEntries() throws Exception {
    assertTrue("create", touchesDirectory(() -> finish(a.create(file), "one;")));
    assertFalse("append", touchesDirectory(() -> finish(a.append(file), "two;")));
    assertTrue("rename", touchesDirectory(() -> a.rename(file, other)));
    assertTrue("delete", touchesDirectory(() -> a.delete(other, false)));
    assertTrue("mkdirs", touchesDirectory(() -> a.mkdirs(other)));
  }

  @Test public void aMissingExtendedAttributeIsAnError() throws Exception {
    for (FileSystem fs : List.of(a, web(SUPERUSER))) {
      assertThrows(IOException.class, () -> fs.getXAttr(directory, "user.missing"));
    }
  }

  @Test public void anExcessiveReplicationFactorIsAnError() throws Exception {
    finish(a.create(file), "data");
    for (FileSystem fs : List.of(a, web(SUPERUSER))) {
      assertTrue(fs.setReplication(file, (short) 3));
      assertFails(IOException.class, () -> fs.setReplication(file, (short) 1025));
    }
  }

  @Test public void webHdfsShowsFileIdsAndChildren() throws Exception {
    assertTrue(a.mkdirs(file) && a.mkdirs(other));
    HdfsFileStatus status = (HdfsFileStatus) web(SUPERUSER).getFileStatus(directory);
    assertNotEquals(0, status.getFileId());
    assertEquals(((HdfsFileStatus) a.getFileStatus(directory)).getFileId(), status.getFileId());
    assertEquals(2, status.getChildrenNum());
  }

  @Test public void jmxShowsAnActiveNameNode() throws Exception {
    URL query = new URL("http://" + WEB + "/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus");
    try (InputStream in = query.openConnection(Proxy.NO_PROXY).getInputStream()) {
      String beans = new String(in.readAllBytes()).replaceAll("\\s", "");
      assertTrue(beans, beans.contains("\"State\":\"active\""));
    }
  }
}
