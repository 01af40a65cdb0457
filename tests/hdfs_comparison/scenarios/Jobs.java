import java.util.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.client.HdfsDataOutputStream;
import org.apache.hadoop.hdfs.protocol.HdfsFileStatus;
import org.apache.hadoop.io.LongWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapred.*;
import org.junit.Test;

/** The calls of MapReduce, Flink, DistCp and Hive. */
public class Jobs extends Scenario {
  @Test public void updateLengthShowsEveryRow() throws Exception {
    try (HdfsDataOutputStream out = (HdfsDataOutputStream) a.create(file)) {
      for (int row = 0; row < 100; row++) {
        out.writeBytes(String.format("%09d\n", row));
        out.hsync(EnumSet.of(HdfsDataOutputStream.SyncFlag.UPDATE_LENGTH));
      }
      assertEquals("rows", 100, rows());
      assertEquals(1000, b.getFileStatus(file).getLen());
      assertEquals(1000, web(SUPERUSER).listStatus(directory)[0].getLen());
    }
  }

  private int rows() throws Exception {
    JobConf job = new JobConf(b.getConf());
    FileInputFormat.setInputPaths(job, directory);
    TextInputFormat format = new TextInputFormat();
    format.configure(job);
    int rows = 0;
    for (InputSplit split : format.getSplits(job, 1)) {
      try (RecordReader<LongWritable, Text> reader = format.getRecordReader(split, job, Reporter.NULL)) {
        while (reader.next(new LongWritable(), new Text())) {
          rows++;
        }
      }
    }
    return rows;
  }

  @Test public void truncateAfterALeaseRecoveryResumesFromACheckpoint() throws Exception {
    FSDataOutputStream out = flush(a.create(file), "checkpointed;");
    out.hsync();
    long checkpoint = out.getPos();
    flush(out, "lost;");
    recover(file);
    if (!b.truncate(file, checkpoint)) {
      await("the truncation", 30, () -> b.isFileClosed(file));
    }
    FSDataOutputStream resumed = b.append(file);
    assertEquals(checkpoint, resumed.getPos());
    assertEquals("checkpointed;", read(a, file));
    finish(resumed, "resumed;");
    assertThrows(java.io.IOException.class, () -> finish(out, "stale;"));
    assertTrue(b.rename(file, other));
    assertClosedWith("checkpointed;resumed;", other);
  }

  @Test public void distcpJoinsItsChunks() throws Exception {
    Path copy = directory.suffix("-copy");
    String text = lines(3 * MB + 100);
    finish(a.create(file, false, 4096, (short) 3, MB), text);
    assertEquals("blocks", 4, a.getFileBlockLocations(file, 0, text.length()).length);
    distcp("-blocksperchunk", 1, directory, copy);
    assertEquals(List.of("file"), names(b, copy));
    assertClosedWith(text, new Path(copy, "file"));
  }

  @Test public void distcpToReservedRawWritesThePlainPath() throws Exception {
    finish(a.create(file), "data");
    a.setXAttr(file, "user.a", new byte[] {1});
    a.setXAttr(new Path("/.reserved/raw" + file), "raw.b", new byte[] {2});
    distcp("-px", "/.reserved/raw" + file, "/.reserved/raw" + other);
    assertClosedWith("data", other);
    assertEquals(Set.of("user.a"), b.getXAttrs(other).keySet());
    assertArrayEquals(new byte[] {2}, b.getXAttr(new Path("/.reserved/raw" + other), "raw.b"));
    assertFalse(names(b, new Path("/")).contains(".reserved"));
  }

  @Test public void aFileIdOpensTheFileAfterARename() throws Exception {
    finish(a.create(file), "first");
    long id = ((HdfsFileStatus) a.getFileStatus(file)).getFileId();
    Path byId = new Path("/.reserved/.inodes/" + id);
    assertTrue(a.rename(file, other));
    finish(a.create(file), "second");
    assertNotEquals(id, ((HdfsFileStatus) b.getFileStatus(file)).getFileId());
    assertEquals("first", read(b, byId));
    finish(a.create(other, true), "third");
    assertFalse(b.exists(byId));
  }
}
