import java.util.List;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.protocol.DSQuotaExceededException;
import org.apache.hadoop.hdfs.protocol.HdfsConstants;
import org.junit.Test;

/** Space quotas of directories and of buckets. In HDFS, a directory stands for the bucket. */
public class Quotas extends Scenario {
  private boolean isBucket;

  private void useBucket(String bucket) throws Exception {
    a = connect(System.getProperty("rootless"), SUPERUSER);
    b = connect(System.getProperty("rootless"), SUPERUSER);
    directory = new Path("/quotas/" + bucket);
    file = new Path(directory, "file");
    other = new Path(directory, "other");
    assertTrue(a.mkdirs(directory));
    isBucket = !IS_HDFS;
  }

  private void limit(long bytes) throws Exception {
    if (!isBucket) {
      b.setQuota(directory, HdfsConstants.QUOTA_DONT_SET, bytes);
      return;
    }
    ozone("sh", "bucket", "setquota", "--space-quota", bytes + "B", directory.toString());
  }

  private void exceed() throws Exception {
    limit(4 * MB);
    assertFails(DSQuotaExceededException.class, () -> finish(a.create(file, false, 4096, (short) 3, MB), lines(5 * MB)));
    assertFails(DSQuotaExceededException.class, () -> flush(a.create(other), lines(5 * MB)).close());
  }

  private void lowerUnderOpenFiles() throws Exception {
    FSDataOutputStream closed = flush(a.create(file), "one;"), abandoned = flush(a.create(other), "one;");
    limit(1000);
    flush(closed, lines(2000)).close();
    flush(abandoned, lines(2000));
    recover(other);
    for (Path path : List.of(file, other)) {
      assertClosedWith("one;" + lines(2000), path);
    }
  }

  @Test public void aWriteBeyondADirectorysQuotaNamesTheQuota() throws Exception {
    exceed();
  }

  @Test public void aWriteBeyondABucketsQuotaNamesTheQuota() throws Exception {
    useBucket("exceeded");
    exceed();
  }

  @Test public void flushedDataIsClosedUnderALoweredDirectoryQuota() throws Exception {
    lowerUnderOpenFiles();
  }

  @Test public void flushedDataIsClosedUnderALoweredBucketQuota() throws Exception {
    useBucket("lowered");
    lowerUnderOpenFiles();
  }
}
