import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.Assert.assertArrayEquals;

import java.io.IOException;
import java.net.URI;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.hdfs.DFSOutputStream;
import org.apache.hadoop.hdfs.client.HdfsDataInputStream;
import org.apache.hadoop.hdfs.client.HdfsDataOutputStream;
import org.apache.hadoop.ipc.RemoteException;
import org.junit.*;
import org.junit.runners.MethodSorters;

/** Three OMs serve the NameNode port, and six datanodes the data port. The tests that kill a daemon come last. */
@FixMethodOrder(MethodSorters.NAME_ASCENDING)
public class Embedded {
  private static final List<String> NAMENODES = List.of(System.getProperty("namenodes").split(","));
  private static final List<String> BUCKETS = List.of("fso", "coded");
  private static final int HALF = (5 << 20) / 2;
  private static final byte[] DATA = new byte[2 * HALF];

  static {
    new Random(1).nextBytes(DATA);
  }

  private static FileSystem nameservice() throws IOException {
    Configuration conf = new Configuration();
    conf.set("dfs.nameservices", "prod");
    conf.set("dfs.ha.namenodes.prod", "0,1,2");
    for (int n = 0; n < NAMENODES.size(); n++) {
      conf.set("dfs.namenode.rpc-address.prod." + n, NAMENODES.get(n));
    }
    conf.set("dfs.client.failover.proxy.provider.prod", "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider");
    return FileSystem.newInstance(URI.create("hdfs://prod"), conf);
  }

  private static List<String> active() throws IOException {
    List<String> active = new ArrayList<>();
    for (String address : NAMENODES) {
      try (FileSystem fs = FileSystem.newInstance(URI.create("hdfs://" + address), new Configuration())) {
        fs.getFileStatus(new Path("/vol1/fso"));
        active.add(address);
      } catch (RemoteException error) {
        assertThat(error.getClassName()).endsWith("StandbyException");
      }
    }
    return active;
  }

  private static void kill(String address) {
    assertThat(ProcessHandle.of(Long.getLong("pid." + address)).orElseThrow().destroyForcibly()).isTrue();
  }

  private static void verify(FileSystem fs, Path path) throws IOException {
    try (FSDataInputStream in = fs.open(path)) {
      assertArrayEquals(path.toString(), DATA, in.readAllBytes());
    }
  }

  @Test public void aFollowerIsAStandby() throws Exception {
    assertThat(active()).hasSize(1);
  }

  @Test public void aLegacyBucketRejectsWriters() throws Exception {
    Exception error = Assert.assertThrows(IOException.class, () -> nameservice().create(new Path("/vol1/leg/file")));
    assertThat(error).hasMessageContaining("FILE_SYSTEM_OPTIMIZED");
  }

  @Test public void blocksAreLocatedAtTheirReplicasAndOneMoreDatanode() throws Exception {
    FileSystem fs = nameservice();
    Path path = new Path("/vol1/fso/located");
    try (FSDataOutputStream out = fs.create(path)) {
      out.write(DATA);
    }
    Set<String> common = null;
    for (int n = 0; n < 20; n++) {
      List<String> ports = List.of(fs.getFileBlockLocations(path, 0, 1)[0].getNames());
      assertThat(ports).hasSize(4).doesNotHaveDuplicates();
      common = common == null ? new HashSet<>(ports.subList(0, 3)) : common;
      assertThat(ports.subList(0, 3)).containsExactlyInAnyOrderElementsOf(common);
    }
  }

  @Test public void filesOfEveryKindOutliveTheLeader() throws Exception {
    FileSystem fs = nameservice();
    Map<Path, FSDataOutputStream> open = new LinkedHashMap<>();
    for (String bucket : BUCKETS) {
      Path path = new Path("/vol1/" + bucket + "/across");
      open.put(path, fs.create(path));
      open.get(path).write(DATA, 0, HALF);
      open.get(path).hflush();
    }
    FSDataOutputStream empty = fs.create(new Path("/vol1/coded/empty")), late = fs.create(new Path("/vol1/coded/late"));
    Assert.assertTrue(fs.rename(new Path("/vol1/fso/across"), new Path("/vol1/fso/renamed")));
    open.put(new Path("/vol1/fso/renamed"), open.remove(new Path("/vol1/fso/across")));
    kill(active().get(0));
    empty.close();
    late.write(DATA, 0, HALF);
    open.put(new Path("/vol1/coded/late"), late);
    for (Map.Entry<Path, FSDataOutputStream> file : open.entrySet()) {
      ((HdfsDataOutputStream) file.getValue()).hsync(EnumSet.of(HdfsDataOutputStream.SyncFlag.UPDATE_LENGTH));
      file.getValue().write(DATA, HALF, HALF);
      file.getValue().close();
      verify(fs, file.getKey());
    }
    assertThat(fs.getFileStatus(new Path("/vol1/coded/empty")).getLen()).isZero();
  }

  @Test public void readersAndWritersOutliveTheirDatanode() throws Exception {
    FileSystem fs = nameservice();
    Path path = new Path("/vol1/fso/moved");
    try (FSDataOutputStream out = fs.create(path)) {
      out.write(DATA, 0, HALF);
      out.hflush();
      kill(((DFSOutputStream) out.getWrappedStream()).getPipeline()[0].getXferAddr());
      out.write(DATA, HALF, HALF);
    }
    try (HdfsDataInputStream in = (HdfsDataInputStream) fs.open(path)) {
      byte[] found = new byte[DATA.length];
      in.readNBytes(found, 0, 1);
      kill(in.getCurrentDatanode().getXferAddr());
      in.readNBytes(found, 1, found.length - 1);
      assertArrayEquals(DATA, found);
    }
  }

  @Test(timeout = 120_000) public void readersOutliveEveryOzoneManager() throws Exception {
    FileSystem fs = nameservice();
    Path path = new Path("/vol1/fso/last");
    try (FSDataOutputStream out = fs.create(path)) {
      out.write(DATA);
    }
    try (FSDataInputStream in = fs.open(path)) {
      NAMENODES.forEach(address -> ProcessHandle.of(Long.getLong("pid." + address)).ifPresent(ProcessHandle::destroyForcibly));
      assertArrayEquals(DATA, in.readAllBytes());
    }
  }
}
