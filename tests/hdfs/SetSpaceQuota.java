import java.net.URI;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.protocol.HdfsConstants;

/** {@code SetSpaceQuota URI BYTES}: the client jars lack {@code dfsadmin}. */
public final class SetSpaceQuota {
  public static void main(String[] words) throws Exception {
    try (FileSystem fs = FileSystem.get(URI.create(words[0]), new Configuration())) {
      fs.setQuota(new Path(words[0]), HdfsConstants.QUOTA_DONT_SET, Long.parseLong(words[1]));
    }
  }
}
