import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.net.URI;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.client.HdfsDataInputStream;
import org.junit.*;

/** Gateways beside the datanodes on 127.0.0.1 (the client's host, {@code local.pid}), .2 and .3. The client names a fourth, on .9. */
public class Colocated {
  private static final Path FILE = new Path("/vol/bucket/file");

  /** Checks the bytes, and returns the gateway that served the last block. */
  private static String read(FileSystem fs, byte[] expected) throws IOException {
    try (HdfsDataInputStream in = (HdfsDataInputStream) fs.open(FILE)) {
      Assert.assertArrayEquals(expected, in.readAllBytes());
      return in.getCurrentDatanode().getIpAddr();
    }
  }

  @Test public void aClientReadsFromItsOwnHostAndElseBesideAnotherReplica() throws Exception {
    FileSystem fs = FileSystem.newInstance(URI.create(System.getProperty("hdfs")), new Configuration());
    byte[] data = new byte[(2 << 20) + 5];
    new Random(1).nextBytes(data);
    try (FSDataOutputStream out = fs.create(FILE)) {
      out.write(data);
    }
    // Engines plan their tasks with either call.
    BlockLocation[][] located = {fs.getFileBlockLocations(FILE, 0, data.length), fs.listFiles(FILE.getParent(), false).next().getBlockLocations()};
    for (BlockLocation[] blocks : located) {
      assertThat(blocks).hasSize(3);
      for (BlockLocation block : blocks) {
        assertThat(block.getHosts()).hasSize(4).startsWith("127.0.0.1").contains("127.0.0.2", "127.0.0.3").endsWith("127.0.0.9");
      }
    }
    assertThat(read(fs, data)).isEqualTo("127.0.0.1");
    ProcessHandle.of(Long.getLong("local.pid")).orElseThrow().destroyForcibly();
    for (long end = System.nanoTime() + 60_000_000_000L; read(fs, data).equals("127.0.0.1");) {
      assertThat(System.nanoTime()).as("the killed gateway still answers").isLessThan(end);
    }
    assertThat(read(fs, data)).isIn("127.0.0.2", "127.0.0.3");
  }
}
